/** Creates the changes of transactions, and the entries that carry them, for tests. */

import { encodeTuple, encodeValue, type Template, type Value } from '@tuplet/proto';
import type { PartitionId, SpaceId, TupleId } from '../../../base/ids.ts';
import type { CancelChange } from '../../../schema/gen/coordination.ts';
import type {
  AttemptId,
  Checks,
  ClaimKey,
  NewTuple,
  OldCommitCommand,
  Part,
  PartChange,
  PrepareCommand,
  Step,
} from '../../../schema/gen/log.ts';
import type { PartitionState } from '../partition-state.ts';
import { footprintOf } from '../transactions/commit.ts';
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

export function updating(
  template: Template,
  field: number,
  value: Value,
  target?: TupleId,
): TestChange {
  const fields = [{ field, value: encodeValue(value) }];
  return { target, action: { kind: 'update', template, fields, tupleBytesMax: 2 ** 20 } };
}

export function cancelling(job: TupleId): TestChange {
  return { action: { kind: 'cancel', job, reason: 'not wanted' } };
}

/** Deletes a tuple by its id. With an `operation`, it is also a command. */
export function deletion(tuple: TupleId, space = 1 as SpaceId): CancelChange {
  return { kind: 'cancel', space, tuple, reason: 'not needed', deletes: true };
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
  const nothing = { since: state.appliedIndex, tuples: [], absent: [], templates: [] };
  const plan = new Plan(state, space, false, () => [{ ...nothing, ...checks }]);
  for (const change of numbered(changes)) plan.add(change);
  return {
    space,
    changes: numbered(changes),
    checks: checks && { ...nothing, ...checks },
    locked: plan.effects.flatMap(({ tuple }) => tuple ?? []),
  };
}

/** Prepares changes of space 1 that have nothing in their way. */
export function preparing(
  state: PartitionState,
  attempt: AttemptId,
  ...changes: readonly TestChange[]
): PrepareCommand {
  const space = 1 as SpaceId;
  const plan = new Plan(state, space, false, () => []);
  for (const change of numbered(changes)) plan.add(change);
  return {
    kind: 'prepare',
    intent: { ...footprintOf(state, space, plan, undefined), attempt, age: 1 },
  };
}

/** Commits changes of space 1 that are all in this partition. */
export function committing(
  state: PartitionState,
  ...changes: readonly TestChange[]
): OldCommitCommand {
  return { kind: 'old-commit', operation: undefined, part: partOf(state, changes) };
}
