import type { StateLimits } from '../../../base/limits.ts';

/**
 * Divides work that cannot be rejected into batches for one command each, in order. An item above the limit is
 * alone in its batch. Without items, there is no batch.
 */
export function* batches<Item>(
  { batchTuplesMax, batchWorkMax }: StateLimits,
  items: Iterable<Item>,
  workOf: (item: Item) => number,
): Generator<Item[]> {
  let batch: Item[] = [];
  let work = 0;
  for (const item of items) {
    const own = workOf(item);
    if (batch.length === batchTuplesMax || (batch.length > 0 && work + own > batchWorkMax)) {
      yield batch;
      batch = [];
      work = 0;
    }
    batch.push(item);
    work += own;
  }
  if (batch.length > 0) yield batch;
}
