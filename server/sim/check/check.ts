/** All checkers of what clients saw. */

import { bankSpace } from '../workload.ts';
import { claims } from './claims.ts';
import { conservation, handOver } from './conservation.ts';
import { cursors } from './cursors.ts';
import { delays, lateReady } from './delays.ts';
import { empty, linearizable } from './empty.ts';
import { groups } from './groups.ts';
import {
  type Checker,
  type History,
  hasSetClock,
  historyOf,
  type Line,
  type Violation,
  withoutSpace,
} from './history.ts';
import { increments } from './increments.ts';
import { keyLimits } from './key-limits.ts';
import { notify } from './notify.ts';
import { lateExpiry, leases, timestamps } from './timestamps.ts';
import { transfers } from './transfers.ts';
import { views } from './views.ts';
import { firstCome, starved, waitEnds, waiters } from './waiters.ts';

/** In the order in which their violations are printed, the simplest first. */
export const checkers: readonly Checker[] = [
  conservation,
  handOver,
  increments,
  linearizable,
  claims,
  groups,
  keyLimits,
  delays,
  lateReady,
  empty,
  leases,
  lateExpiry,
  timestamps,
  notify,
  views,
  cursors,
  waiters,
  starved,
  waitEnds,
  firstCome,
  transfers,
];

/**
 * These compare the timestamps of different entries, which means nothing if the clock was set
 * between them.
 */
const comparingTimestamps: ReadonlySet<Checker> = new Set([timestamps, delays, keyLimits]);

/** A history has no transactions, so only these can judge the space with them. */
const judgingBank: ReadonlySet<Checker> = new Set([timestamps, notify, views, transfers]);

/** Checks a parsed history, with all checkers by default. */
export function checkHistory(
  history: History,
  chosen: readonly Checker[] = checkers,
): readonly Violation[] {
  const others = withoutSpace(history, bankSpace.name);
  const valid = hasSetClock(history)
    ? chosen.filter((checker) => !comparingTimestamps.has(checker))
    : chosen;
  return valid.flatMap((checker) => checker.check(judgingBank.has(checker) ? history : others));
}

/** Checks the lines of a history. */
export function checkLines(lines: Iterable<Line>): readonly Violation[] {
  return checkHistory(historyOf(lines));
}
