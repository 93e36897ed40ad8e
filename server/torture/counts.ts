/** Counts a round's operations from its history, and checks the required minimums. */
import { type History, type Operation, receivedBy } from '../sim/check/history.ts';
import { jobSpace } from './jobs.ts';

/** The successful operations that a round needs by default. */
export const operationsDefault = 2_000;

/** The other minimums of a round: with less work it shows nothing. */
export const floors = {
  operationsPerJob: 20,
  seconds: 10,
  blockingShare: 0.2,
  unpinnedShare: 0.2,
};

/** Numbers of one round, or of all. They include workers' operations only in `byKind`. */
export interface Counts {
  /** Completed jobs. */
  jobs: number;
  /** Started operations. */
  invoked: number;
  /** Those that succeeded. */
  ok: number;
  /** Successful operations that could wait, and those on many partitions. */
  blocking: number;
  unpinned: number;
  /** Tuples that applications received. */
  received: number;
  /** Those that had been delivered before. */
  redelivered: number;
  /** Events received through notifications. */
  events: number;
  /** By `operation outcome`. */
  readonly byKind: Map<string, number>;
}

/** Zero for all counts. */
export function noCounts(): Counts {
  return {
    jobs: 0,
    invoked: 0,
    ok: 0,
    blocking: 0,
    unpinned: 0,
    received: 0,
    redelivered: 0,
    events: 0,
    byKind: new Map(),
  };
}

function isByClient({ operation }: Operation): boolean {
  return operation !== 'notify' && operation !== 'survey';
}

/** Counts a round. */
export function countsOf(history: History): Counts {
  const counts = noCounts();
  for (const operation of history.operations) {
    if (!isByClient(operation)) continue;
    const { outcome, arguments: asked } = operation;
    if (asked.space === jobSpace.name) {
      bump(counts.byKind, `job: ${operation.operation} ${outcome}`, 1);
      if (operation.operation === 'complete' && outcome === 'ok') counts.jobs += 1;
      continue;
    }
    counts.invoked += 1;
    bump(counts.byKind, `${operation.operation} ${outcome}`, 1);
    const received = receivedBy(operation);
    counts.received += received.length;
    counts.redelivered += received.filter(({ deliveries }) => deliveries > 0).length;
    if (outcome !== 'ok') continue;
    counts.ok += 1;
    if (asked.waitMs === null || (asked.waitMs ?? 0) > 0) counts.blocking += 1;
    if (asked.pinned === false) counts.unpinned += 1;
  }
  counts.events = history.streams.reduce((sum, stream) => sum + stream.events.length, 0);
  return counts;
}

function bump(counts: Map<string, number>, name: string, by: number): void {
  counts.set(name, (counts.get(name) ?? 0) + by);
}

/** Adds a round to a total. */
export function addCounts(sum: Counts, more: Counts): void {
  sum.jobs += more.jobs;
  sum.invoked += more.invoked;
  sum.ok += more.ok;
  sum.blocking += more.blocking;
  sum.unpinned += more.unpinned;
  sum.received += more.received;
  sum.redelivered += more.redelivered;
  sum.events += more.events;
  for (const [name, count] of more.byKind) bump(sum.byKind, name, count);
}

/** The minimums that a round of `seconds` did not reach; empty: the round counts. */
export function belowFloors(
  counts: Counts,
  seconds: number,
  operations: number = operationsDefault,
): readonly string[] {
  const jobs = operations / floors.operationsPerJob;
  const low: string[] = [];
  const percent = (share: number): string => `${(share * 100).toFixed(1)}%`;
  const blocking = counts.blocking / Math.max(1, counts.ok);
  const unpinned = counts.unpinned / Math.max(1, counts.ok);
  if (seconds < floors.seconds) low.push(`only ${seconds.toFixed(1)} s of ${floors.seconds}`);
  if (counts.ok < operations) {
    low.push(`only ${counts.ok} successful operations of ${operations}`);
  }
  if (counts.jobs < jobs) low.push(`only ${counts.jobs} jobs of ${jobs}`);
  if (blocking < floors.blockingShare) low.push(`only ${percent(blocking)} blocking`);
  if (unpinned < floors.unpinnedShare) low.push(`only ${percent(unpinned)} unpinned`);
  return low;
}
