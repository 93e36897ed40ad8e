/** Sets the clock of a partition, without ending or prolonging its timers (semantics 4.33). */

import type { TimestampMs } from '../../base/ids.ts';
import { outageMsMax } from '../../base/limits.ts';
import type { GridParts } from './grid/definitions.ts';
import { deadlineOf } from './jobs/job-life.ts';
import type { SplitParts } from './splits/split-parts.ts';
import { endOf } from './store/deadlines.ts';
import type { Row } from './store/rows.ts';

/** Sets the clock forward or back to `nowMs`. Reads all rows, but is rarely needed. */
export function setClock(
  state: GridParts & Pick<SplitParts, 'requests' | 'timestampMs'>,
  nowMs: TimestampMs,
): void {
  const { tuples, timestampMs: oldMs } = state;
  const { rows } = tuples;
  const byMs = nowMs - oldMs;
  // A larger step forward was no outage for timers: an earlier entry of this kind has moved them.
  const undoesOutage = byMs < 0 && -byMs <= outageMsMax;
  // In a row, the time 0 means "never".
  const moved = (timeMs: number): number =>
    timeMs === Number.POSITIVE_INFINITY ? timeMs : Math.max(1, endOf(timeMs as TimestampMs, byMs));
  // Such a tuple was written before the clock went ahead, so its lease and delay have the right dates.
  const isOlder = (row: Row): boolean => undoesOutage && rows.writtenAtMs(row) <= nowMs;
  // A deadline and `until` are dates. If a wait ended before them, its job would continue too early.
  const isDate = (row: Row, ms: number): boolean =>
    rows.state(row) === 'delayed' &&
    (ms === deadlineOf(state, row) || ms === state.jobs.of(row).wait?.untilMs);
  rows.changeTimes('leases', (row, ms) => (ms > oldMs && isOlder(row) ? ms : moved(ms)));
  rows.changeTimes('dues', (row, ms) =>
    isDate(row, ms) || (isOlder(row) && hasFirstDelay(state, row)) ? ms : moved(ms),
  );
  tuples.deadlines.reorder();
  for (const { takes } of state.definitions.all()) takes.moveTimes(oldMs, moved);
  state.sessions.moveTimes(moved);
  state.finished.moveTimes(moved, byMs < 0 ? nowMs : 0);
  state.eventLog.cutFuture(nowMs);
  state.requests.ledSinceMs = nowMs;
  state.timestampMs = nowMs;
}

function hasFirstDelay(
  { tuples: { rows }, jobs }: Pick<GridParts, 'tuples' | 'jobs'>,
  row: Row,
): boolean {
  const isNew = rows.deliveries(row) === 0 && jobs.of(row).ending === undefined;
  return isNew && rows.state(row) === 'delayed';
}
