/** Keeps the order of the tuples that one commit writes to several partitions (protocol M7). */
import type { CommitChange } from '../../../schema/gen/coordination.ts';
import type { PartChange } from '../../../schema/gen/log.ts';
import { counterAt } from '../../partition/tuples/write.ts';
import type { LeaderBasics } from '../context/leader-basics.ts';

/** Maximum number of counters to skip (32 ms of them), for other writes that reach a partition before this commit. */
const skippedMax = 256;

/** Gives the new tuples consecutive counters, in the order of the request. */
export function numberWrites({ state, ports }: LeaderBasics, change: CommitChange): CommitChange {
  const { parts } = change;
  if (parts.length === 1 || parts.filter(({ changes }) => changes.some(isWrite)).length < 2)
    return change;
  const count = parts.reduce((sum, { changes }) => sum + changes.length, 0);
  const next = Math.max(state.tupleCounter + 1, counterAt(ports.timestampMs()));
  const first = next + Math.min(count, skippedMax);
  const numbered = (each: PartChange): PartChange => {
    const { action, position } = each;
    if (!('tuple' in action)) return each;
    const { slot, bytes, leaseMs, delayMs, schedule, trace, original } = action.tuple;
    const counter = first + position;
    const tuple = { slot, bytes, leaseMs, delayMs, schedule, trace, original, counter };
    return { position, action: { ...action, tuple } };
  };
  return {
    ...change,
    parts: parts.map((part) => ({ ...part, changes: part.changes.map(numbered) })),
  };
}

function isWrite({ action }: PartChange): boolean {
  return 'tuple' in action;
}
