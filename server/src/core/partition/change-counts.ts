/**
 * Stores how many jobs each entry of a ChangeJobs call has changed, among the results of requests. A retry finds these
 * jobs already changed, and must still count them (semantics 5.29).
 */
import type { PartitionId } from '../../base/ids.ts';
import type { RequestOperation } from '../../schema/gen/log.ts';
import type { SplitParts } from './splits/split-parts.ts';

export function addCount(state: SplitParts, request: RequestOperation, count: number): void {
  const { length } = countsOf(state, request, state.partition);
  const result = { kind: 'cancelled', found: true, count } as const;
  state.requests.add(entryOf(request, state.partition, length), state, result);
}

/** The sum for each partition whose results are here. Splits copy results, and merges move them. */
export function totalsOf(state: SplitParts, request: RequestOperation): [PartitionId, number][] {
  const { splits, merges } = state.family;
  const parents = splits.map(({ parent }) => parent);
  const partitions = new Set([
    state.partition,
    ...parents,
    ...merges.map(({ split }) => split.child),
  ]);
  return Array.from(partitions, (partition) => [
    partition,
    countsOf(state, request, partition).reduce((sum, count) => sum + count, 0),
  ]);
}

function countsOf(
  { requests }: SplitParts,
  request: RequestOperation,
  partition: PartitionId,
): number[] {
  for (const counts: number[] = []; ;) {
    const result = requests.get(entryOf(request, partition, counts.length));
    if (result?.kind !== 'cancelled') return counts;
    counts.push(result.count ?? 0);
  }
}

function entryOf(
  request: RequestOperation,
  partition: PartitionId,
  entry: number,
): RequestOperation {
  const suffix = [partition, entry].map((number) => number.toString(16).padStart(8, '0'));
  return { ...request, requestId: request.requestId + suffix.join('') };
}
