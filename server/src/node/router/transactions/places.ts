/** Gives a transaction its place in a wait queue, and finds the partitions in which it waits (protocol Q). */
import type { CallId, PartitionId } from '../../../base/ids.ts';
import { keptNeedsMax } from '../../../base/limits.ts';
import { allNeeds, isSameNeed } from '../../../core/partition/jobs/wait-table.ts';
import { fromByteString } from '../../../schema/fields.ts';
import type { Need, Place, ReadId } from '../../../schema/gen/log.ts';
import type { CallPorts } from '../call.ts';
import { type Failure, isFailure } from '../failure.ts';
import type { RoutedSpace, Target } from '../routing.ts';

/** The place of a transaction that lacks something. `nowMs` is the clock of a partition. */
export function nextPlace(
  ports: CallPorts,
  call: CallId,
  space: RoutedSpace,
  last: Place | undefined,
  { need, nowMs, hasTaken }: { need: Need; nowMs: number; hasTaken?: boolean },
): Place {
  if (last === undefined)
    return { owner: ports.uniqueId(call), isJob: false, sinceMs: nowMs, need, hasTaken };
  // Q7: it keeps an earlier turn only if both resources forbid overtaking.
  const isKept = (other: Need): boolean =>
    need.isStrict === true && other.isStrict === true && !isSameNeed(other, need);
  if (!isKept(last.need) && !isSameNeed(last.need, need)) leave(ports, call, space, last);
  return { ...last, need, kept: allNeeds(last).filter(isKept).slice(0, keptNeedsMax), hasTaken };
}

/** Frees what is reserved for a transaction. Only saves time, so it is not repeated. */
export function leave(
  ports: CallPorts,
  call: CallId,
  space: RoutedSpace,
  place: Place,
  partitions: readonly PartitionId[] | Failure = partitionsOf(targetsOf(space, place)),
): void {
  for (const partition of isFailure(partitions) ? [] : partitions)
    if (ports.epochOf(partition) !== undefined)
      ports.send(partition, { kind: 'end-reads', call, space: space.id, reads: [], place });
}

/** Where the matches of each need can be, beginning with the present one. */
export function targetsOf(
  space: RoutedSpace,
  wait: { readonly need: Need | undefined; readonly kept?: Place['kept'] },
  field = 'place',
): readonly Target[] | Failure {
  const all = allNeeds(wait).map(({ template }) => space.target(fromByteString(template), field));
  return all.find(isFailure) ?? (all as Target[]);
}

export function partitionsOf(targets: readonly Target[] | Failure): readonly PartitionId[] {
  return isFailure(targets) ? [] : [...new Set(targets.flatMap(({ partitions }) => partitions))];
}

/**
 * Q8: whether a change of this read wakes the transaction. A successful `tx.read` or `tx.take` is not watched, because
 * the transaction still lacks something else. The exception is a take whose tuples count towards the need.
 */
export function isWatched(read: ReadId, place: Place | undefined): boolean {
  return place === undefined || !read.isNeed || place.hasTaken === true;
}
