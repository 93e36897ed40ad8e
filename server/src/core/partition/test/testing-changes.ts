/** Creates the changes of transactions, and the entries that carry them, for tests. */

import { encodeTuple, encodeValue, type Template, type Value } from '@tuplet/proto';
import type { PartitionId, SpaceId, TupleId } from '../../../base/ids.ts';
import type {
  AttemptId,
  Checks,
  ClaimKey,
  CommitCommand,
  NewTuple,
  Part,
  PartChange,
  Step,
} from '../../../schema/gen/log.ts';
import type { PartitionState } from '../partition-state.ts';
import { Plan } from '../transactions/plan.ts';

/** A change without its position. */
export type TestChange = Omit<PartChange, 'position'>;

export function writing(tuple: NewTuple): TestChange {
  return { action: { kind: 'write', tuple } };
}

/** A tuple with a delay is debounced, even if that is 0. */
export function putting(tuple: NewTuple, delayMsMax?: number): TestChange {
  const restarts = tuple.delayMs !== undefined;
  const stored = { ...tuple, delayMs: tuple.delayMs || undefined };
  return { action: { kind: 'put', tuple: stored, restarts, delayMsMax } };
}

export function deleting(tag: Value, key: Value): TestChange {
  return { action: { kind: 'delete', key: encodeTuple([tag, key]) } };
}

/** Only an entry needs the `target`. A leader chooses it. */
export function incrementing(
  template: Template,
  field: number,
  delta: number | bigint,
  target?: TupleId,
): TestChange {
  return { target, action: { kind: 'increment', template, field, delta: encodeValue(delta) } };
}

export function taking(target: TupleId): TestChange {
  return { target, action: { kind: 'take' } };
}

/** With a step, the claim continues. */
export function completing({ tuple, revision }: ClaimKey, step?: Step): TestChange {
  return { action: { kind: 'claim', claim: { tuple, revision }, step, holders: 1 } };
}

export function numbered(changes: readonly TestChange[]): PartChange[] {
  return changes.map((change, position) => ({ ...change, position }));
}

export function attemptOf(home: number, counter = 1): AttemptId {
  return { home: home as PartitionId, leadership: 1, counter };
}

/** The part that a leader would log for these changes now. */
export function partOf(
  state: PartitionState,
  changes: readonly TestChange[],
  checks?: Partial<Checks>,
  space = 1 as SpaceId,
): Part {
  const plan = new Plan(state, space);
  for (const change of numbered(changes)) plan.add(change);
  const nothing = { since: state.appliedIndex, tuples: [], absent: [], templates: [] };
  return {
    space,
    changes: numbered(changes),
    checks: checks && { ...nothing, ...checks },
    locked: plan.effects.flatMap(({ tuple }) => tuple ?? []),
  };
}

/** Commits changes of space 1 that are all in this partition. */
export function committing(
  state: PartitionState,
  ...changes: readonly TestChange[]
): CommitCommand {
  return { kind: 'commit', operation: undefined, part: partOf(state, changes) };
}
