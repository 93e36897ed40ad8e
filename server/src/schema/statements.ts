/** What the gateway, the router and the leader must know about the statements of an atomic call. */
import { limits } from '@tuplet/proto';
import { atomicTuplesMax } from '../base/limits.ts';
import type { Assignment, Statement } from './gen/log.ts';

/** Upper bounds for what the encoding of a statement or an assignment adds to its values, in bytes. */
const statementOverheadBytes = 64;
const assignmentOverheadBytes = 20;

export function isReadOnly(statements: readonly Statement[]): boolean {
  return statements.every(({ action }) => action === 'read' || action === 'count');
}

/** How many statements can write tuples. */
export function countWrites(statements: readonly Statement[]): number {
  return statements.filter(({ action }) => action === 'put' || action === 'update').length;
}

/** The most tuples that the statements can change, and the most that they can only read. */
export function countSelectable(statements: readonly Statement[]): {
  readonly changed: number;
  readonly read: number;
} {
  let [changed, read] = [0, 0];
  for (const { action, range } of statements) {
    if (action === 'count') read += 1;
    else if (action === 'read') read += range?.limit ?? 1;
    else changed += range?.limit ?? 1;
  }
  return { changed: Math.min(changed, atomicTuplesMax), read: Math.min(read, atomicTuplesMax) };
}

/** An upper bound for the size of the encoded statements, in bytes. */
export function statementsBytes(statements: readonly Statement[]): number {
  let bytes = 0;
  for (const { tuple, computed, set, range, ifAny, ifNone } of statements) {
    bytes += statementOverheadBytes + tuple.length + 3 * (ifAny.length + ifNone.length);
    bytes += (range?.from?.length ?? 0) + (range?.to?.length ?? 0);
    for (const list of [computed, set])
      for (const { value } of list) bytes += assignmentOverheadBytes + (value?.length ?? 0);
  }
  return bytes;
}

/** Finds the first statement whose parts do not fit together, whatever tuples it will meet. */
export function statementsProblem(
  statements: readonly Statement[],
): { readonly field: string; readonly message: string } | undefined {
  for (const [position, statement] of statements.entries()) {
    const message = actionProblem(statement) ?? referenceProblem(statement, position);
    if (message !== undefined) return { field: `statements[${position}]`, message };
  }
  return undefined;
}

function actionProblem(statement: Statement): string | undefined {
  const { action, range, set, leaseMs, revision, fields } = statement;
  if (action === 'put' && range !== undefined) return 'put cannot have a range';
  if (action !== 'put' && leaseMs !== undefined) return `only put can have a lease, not ${action}`;
  if (action === 'update' && set.length === 0) return 'update needs a field to set';
  if (action !== 'update' && set.length > 0) return `only update can set fields, not ${action}`;
  if (action === 'count') {
    if (range === undefined) return 'count needs a range; to look for a key, use read';
    return fields > 0 || revision ? 'count finds no fields or revisions; use read' : undefined;
  }
  if (range !== undefined && (range.limit < 1 || range.limit > atomicTuplesMax))
    return `a range needs a limit from 1 to ${atomicTuplesMax}, got ${range.limit || 'none'}`;
  return undefined;
}

function referenceProblem(statement: Statement, position: number): string | undefined {
  const { computed, set, ifAny, ifNone } = statement;
  const isLater = (other: number): boolean => other >= position;
  if (ifAny.some(isLater) || ifNone.some(isLater))
    return 'a condition can only name an earlier statement';
  return assignmentsProblem(computed, position) ?? assignmentsProblem(set, position);
}

function assignmentsProblem(all: readonly Assignment[], position: number): string | undefined {
  let previous = 0;
  for (const { field, source, value, statement } of all) {
    if (field <= previous || field >= limits.arityMax)
      return `assignments must name fields from 1 to ${limits.arityMax - 1} in ascending order, got ${field}`;
    if (source === undefined && value === undefined)
      return `field ${field} needs a value or a source`;
    if (source === 'copy' && statement >= position)
      return `field ${field} can only be copied from an earlier statement`;
    previous = field;
  }
  return undefined;
}
