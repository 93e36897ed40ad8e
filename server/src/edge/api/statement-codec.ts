/** Checks the statements of an atomic call, and converts them and their result. */
import { canonicalTuple, canonicalValue, isProblem, limits, type Problem } from '@tuplet/proto';
import type * as contract from '@tuplet/proto/contract';
import { Action, Source } from '@tuplet/proto/contract';
import { atomicTuplesMax } from '../../base/limits.ts';
import type { Assignment, Statement } from '../../schema/gen/log.ts';
import type { AtomicResult } from '../../schema/gen/results.ts';
import { statementsBytes, statementsProblem } from '../../schema/statements.ts';
import { checkSize, durationMs, reject } from './rejected.ts';

const actions: Readonly<Record<Action, Statement['action'] | undefined>> = {
  [Action.UNSPECIFIED]: undefined,
  [Action.READ]: 'read',
  [Action.COUNT]: 'count',
  [Action.PUT]: 'put',
  [Action.UPDATE]: 'update',
  [Action.DELETE]: 'delete',
};

const sources: Readonly<Record<Source, Assignment['source']>> = {
  [Source.UNSPECIFIED]: undefined,
  [Source.SAME]: 'same',
  [Source.COPY]: 'copy',
  [Source.TIMESTAMP]: 'timestamp',
  [Source.NEGATIVE_TIMESTAMP]: 'negative-timestamp',
};

/** Throws RejectedError. */
export function statementsOf(messages: readonly contract.Statement[]): readonly Statement[] {
  checkSize('statements', messages.length, [1, atomicTuplesMax], 'statements');
  const statements = messages.map(statementOf);
  const problem = statementsProblem(statements);
  if (problem !== undefined) reject('REQUEST_INVALID', problem.field, problem.message);
  const bytes = statementsBytes(statements);
  if (bytes <= limits.messageBytesMax) return statements;
  const message = `the encoded statements have ${bytes} bytes, limit ${limits.messageBytesMax}`;
  return reject('REQUEST_TOO_LARGE', 'statements', message, limits.messageBytesMax);
}

function statementOf(message: contract.Statement, position: number): Statement {
  const { tuple, range, lease, expect } = message;
  const field = (name: string): string => `statements[${position}]${name}`;
  const checked = (bytes: Uint8Array | Problem): Uint8Array =>
    isProblem(bytes) ? reject(bytes.reason, field(''), bytes.message, bytes.limit) : bytes;
  const value = (bytes: Uint8Array | null): Uint8Array | undefined =>
    bytes === null ? undefined : checked(canonicalValue(bytes));
  const assignment = (each: contract.FieldAssignment): Assignment => ({
    field: each.field,
    source: sources[each.source],
    value: value(each.value),
    statement: each.statement,
    copiedField: each.copiedField,
  });
  return {
    action: actions[message.action] ?? reject('REQUEST_INVALID', field('.action'), 'missing'),
    tuple: checked(
      canonicalTuple(tuple ?? reject('REQUEST_INVALID', field('.tuple'), 'missing'), limits),
    ),
    computed: message.computed.map(assignment),
    range:
      range === null
        ? undefined
        : {
            from: value(range.from),
            to: value(range.to),
            isDescending: range.descending,
            skip: range.skip,
            limit: range.limit,
          },
    set: message.set.map(assignment),
    leaseMs: lease === null ? undefined : durationMs(lease, field('.lease'), 1),
    ifAny: message.ifAny,
    ifNone: message.ifNone,
    revision: expect?.kind === 'revision' ? expect.value : undefined,
    expectsAny: expect?.kind === 'any' && expect.value,
    fields: message.fields,
  };
}

export function atomicResponse(result: AtomicResult): contract.AtomicResponseInit {
  const { counts, isUnmet, revision, timestampUs } = result;
  const tuples = result.tuples.map(({ statement, bytes, revision, leaseMs, isClaimed }) => ({
    statement,
    tuple: bytes.length === 0 ? undefined : bytes,
    revision,
    leaseMs,
    claimed: isClaimed,
  }));
  return { counts, tuples, unmet: isUnmet, revision, timestampUs };
}
