/**
 * What a run reached: operations, faults, and rare paths by name, each with a minimum for a number
 * of seeds. A checker that finds nothing because nothing happened proves nothing.
 */

import { bankPaths } from './bank/checkers.ts';
import { shopPaths } from './shop/settings.ts';

/** Counts by name. */
export type Counts = Map<string, number>;

/**
 * The names that must be reached at least 100 times in 3,000 seeds (and in proportion from 300 on).
 */
export const faultNames = [
  'crash',
  'crash with torn writes',
  'crash before a sync',
  'client killed',
  'client paused',
  'client paused beyond its lease',
  'connection broken',
  'connection stalled',
  'gateway killed',
  'slow sync',
  'disk full',
  'disk freed',
  'disk error',
  'file shortened',
  'file lost',
  'node paused',
  'wall clock jumped',
  'message delayed',
] as const;

/** Events of takes without a session, in every world with clients. */
export const callerPaths = [
  'a take without a session got its tuple',
  'a take without a session was dropped',
] as const;

/** Events of claimed tuples. */
export const jobPathOf: Readonly<Record<string, string>> = {
  COMPLETED: 'a claim was completed',
  FAILED: 'a claim failed',
  DEAD: 'a tuple has failed too often',
  READY: 'a tuple became ready after a delay, or in its turn',
};

/** Events of workers and their claims, in every world with clients. */
export const jobPaths: readonly string[] = [
  ...Object.values(jobPathOf),
  'a worker died with its claims',
  'a worker died as it received a claim',
  'a worker learned that it had lost its claim',
];

/** Rare paths that the schedule reaches without help. */
export const pathNames = [
  'a late message after the end of its session',
  'a receipt was lost',
  'an offer lapsed',
  'an offer was declined',
  'a miss after another offer was declined',
  'a hand-over to a session that had ended',
  'a timestamp across a restart',
  'a torn tail was trimmed',
  'a take while the disk was full',
  'a session ended and gave back',
  'a take was returned',
  'a repeated call found its result',
  'a blocked take was cancelled',
  'a cancelled take already had its tuple',
  'two routers raced for one tuple',
  'a take right after the write of its tuple',
  'a waiter waited across a restart',
  'a notify resumed',
  'a notify resumed before it had all tuples',
  'a space was listed',
  'a cursor had been compacted',
  'a snapshot was cut',
  'a start from a snapshot',
  'a snapshot during a write',
  'a snapshot during a hand-over',
  'a snapshot during a receipt',
  'a snapshot during an expiry',
  'a snapshot during a replace',
  'a snapshot during the end of a session',
  'a session of a node ended before a receipt',
  'a file was removed',
  'a full disk was drained',
  'a crash with undelivered results',
] as const;

/** The coverage that the runs of a world must reach. */
export interface Coverage {
  readonly faults: readonly string[];
  readonly paths: readonly string[];
  /** The minimum for each name in this many seeds. 0 if there are too few seeds. */
  readonly floorFor: (seeds: number) => number;
  /** Average number of operations per seed, if there is a minimum. */
  readonly operationsLeast: number;
}

/** The minimum in this many seeds. 0 if there are too few seeds. */
export function floorFor(seeds: number): number {
  return seeds < 300 ? 0 : Math.floor((100 * seeds) / 3000);
}

/** The coverage that the world with one node must reach. */
export const nodeCoverage: Coverage = {
  faults: faultNames,
  paths: [...pathNames, ...callerPaths, ...jobPaths, ...shopPaths, ...bankPaths],
  floorFor,
  operationsLeast: 500,
};

/** Adds to a count. */
export function bump(counts: Counts, name: string, by = 1): void {
  counts.set(name, (counts.get(name) ?? 0) + by);
}

/** Adds one set of counts to another. */
export function addCounts(to: Counts, from: ReadonlyMap<string, number>): void {
  for (const [name, count] of from) bump(to, name, count);
}
