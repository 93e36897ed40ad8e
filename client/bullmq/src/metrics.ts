/** BullMQ's option `metrics`: how many jobs have finished in each minute. */
import type { Store } from './store.ts';
import type { Transaction } from './transaction.ts';
import { entryKey } from './tuples.ts';

const minuteMs = 60_000;

interface Points {
  /** The count at the time of the newest point. */
  readonly count: number;
  /** The newest first. */
  readonly data: readonly number[];
}

interface Finished {
  readonly queue: string;
  readonly state: string;
  readonly nowMs: number;
}

/** No transaction depends on the count, so jobs that finish at once do not conflict. */
export async function countFinished(
  transaction: Transaction,
  { queue, state, nowMs }: Finished,
  pointsMax: number,
): Promise<void> {
  const [countKey, pointsKey] = [
    entryKey(queue, 'metrics-count', state),
    entryKey(queue, 'metrics', state),
  ];
  transaction.increment(countKey, 1);
  const last = await transaction.entry(pointsKey, true);
  let points: Points = { count: 0, data: [] };
  if (last !== undefined) {
    const minutes = Math.floor(nowMs / minuteMs) - Math.floor(last.number / minuteMs);
    if (minutes <= 0) return;
    const before: Points = JSON.parse(last.text);
    const count = (await transaction.store.entry(countKey))?.number ?? 0;
    const idle = new Array(Math.min(minutes, pointsMax) - 1).fill(0);
    points = { count, data: [...idle, count - before.count, ...before.data].slice(0, pointsMax) };
  }
  transaction.put(pointsKey, { number: nowMs, text: JSON.stringify(points) });
}

/** The count, the time and count of the newest point, and all points. */
export async function readMetrics(
  store: Store,
  queue: string,
  state: string,
): Promise<[string[], string[]]> {
  const [count, last] = await Promise.all([
    store.entry(entryKey(queue, 'metrics-count', state)),
    store.entry(entryKey(queue, 'metrics', state)),
  ]);
  if (count === undefined || last === undefined) return [[], []];
  const points: Points = JSON.parse(last.text);
  return [[count.number, last.number, points.count].map(String), points.data.map(String)];
}
