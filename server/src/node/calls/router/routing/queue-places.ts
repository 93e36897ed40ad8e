/** Gives a transaction its place in a wait queue, and finds the partitions in which it waits (protocol Q). */
import { flatMap } from '../../../../base/flat-map.ts';
import type { CallId, PartitionId } from '../../../../base/ids.ts';
import { keptNeedsMax } from '../../../../base/limits.ts';
import { allNeeds, isSameNeed } from '../../../../core/partition/jobs/wait-table.ts';
import { type Failure, isFailure } from '../../../../schema/failure.ts';
import { fromByteString } from '../../../../schema/fields.ts';
import type { Need, Place } from '../../../../schema/gen/log.ts';
import type { CallPorts } from '../requests/call.ts';
import type { RoutedSpace, Target } from './routing.ts';

/** The place of a transaction that lacks something. `nowMs` is the clock of a partition. */
export function nextPlace(
  ports: CallPorts,
  call: CallId,
  space: RoutedSpace,
  last: Place | undefined,
  { need, nowMs }: { need: Need; nowMs: number },
): Place {
  if (last === undefined)
    return { owner: ports.uniqueId(call), isJob: false, sinceMs: nowMs, need };
  // Q7: it keeps an earlier turn only if both resources forbid overtaking.
  const isKept = (other: Need): boolean =>
    need.isStrict === true && other.isStrict === true && !isSameNeed(other, need);
  if (!isKept(last.need) && !isSameNeed(last.need, need)) leave(ports, call, space, last);
  return { ...last, need, kept: allNeeds(last).filter(isKept).slice(0, keptNeedsMax) };
}

/** Frees what is reserved for a transaction. Only saves time, so it is not repeated. */
export function leave(
  ports: CallPorts,
  call: CallId,
  space: RoutedSpace,
  place: Place,
  partitions: readonly PartitionId[] = partitionsOf(targetsOf(space, place)),
): void {
  for (const partition of partitions)
    if (ports.epochOf(partition) !== undefined)
      ports.send(partition, { kind: 'end-reads', call, space: space.id, reads: [], place });
}

/** Ends a wait in the partitions that the last run of its transaction has not used. The others see its commit. */
export function leaveUnused(
  ports: CallPorts,
  call: CallId,
  space: RoutedSpace,
  place: Place,
  used: readonly { readonly partition: PartitionId }[],
): void {
  const isUnused = (each: PartitionId): boolean =>
    !used.some(({ partition }) => partition === each);
  leave(ports, call, space, place, partitionsOf(targetsOf(space, place)).filter(isUnused));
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
  return isFailure(targets) ? [] : [...new Set(flatMap(targets, ({ partitions }) => partitions))];
}
