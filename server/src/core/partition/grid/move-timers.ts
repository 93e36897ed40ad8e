/** Converts the timers of tuples to another clock, so that they keep their remaining time (semantics 4.33). */
import {
  compileTemplate,
  encodeTemplate,
  Kind,
  type MatcherSpec,
  scheduleTag,
  type Template,
} from '@tuplet/proto';
import type { TimestampMs } from '../../../base/ids.ts';
import { outageMsMax } from '../../../base/limits.ts';
import { deadlineOf, moveJobTimers } from '../jobs/job-life.ts';
import { endOf } from '../store/deadlines.ts';
import type { Row } from '../store/rows.ts';
import type { GridParts } from './definition-table.ts';

const any: MatcherSpec = { kind: 'any' };
const cron: MatcherSpec = { kind: 'formal', formal: Kind.STRING };
const nextRun: MatcherSpec = { kind: 'formal', formal: Kind.TIMESTAMP };
/** The schedules that wait for the next time of a cron expression. node/calls/schedule-runner.ts lists their fields. */
const cronSchedules = compileTemplate(
  encodeTemplate([
    { matchers: [{ kind: 'actual', value: scheduleTag }, any, any, cron, any, any, nextRun] },
  ]),
) as Template;

/** Converts a time to a clock that is so many ms ahead. In a row, the time 0 means "never". */
export function movedBy(byMs: number): (timeMs: number) => number {
  return (timeMs) =>
    timeMs === Number.POSITIVE_INFINITY ? timeMs : Math.max(1, endOf(timeMs as TimestampMs, byMs));
}

/**
 * Converts the leases and delays of some rows from one clock to another. Cron schedules become due, so that they find their
 * next run by the new clock (semantics 11.1).
 */
export function moveTimers(
  state: GridParts,
  [oldMs, nowMs]: readonly [number, number],
  isChosen: (row: Row) => boolean,
): void {
  const { tuples } = state;
  const { rows } = tuples;
  const byMs = nowMs - oldMs;
  // A larger step forward was no outage for timers: an earlier entry of this kind has moved them.
  const undoesOutage = byMs < 0 && -byMs <= outageMsMax;
  const moved = movedBy(byMs);
  // Such a tuple was written before the clock went ahead, so its lease and delay have the right dates.
  const isOlder = (row: Row): boolean => undoesOutage && rows.writtenAtMs(row) <= nowMs;
  rows.changeTimes('leases', (row, ms) =>
    !isChosen(row) || (ms > oldMs && isOlder(row)) ? ms : moved(ms),
  );
  rows.changeTimes('dues', (row, ms) => {
    if (!isChosen(row)) return ms;
    if (rows.state(row) === 'delayed' && tuples.matches(row, cronSchedules)) return nowMs;
    if (isOlder(row) && hasFirstDelay(state, row)) return ms;
    return rows.isDelayedOrWaiting(row)
      ? endOfPause(state, row, [ms, moved(ms)], nowMs)
      : moved(ms);
  });
  tuples.deadlines.reorder();
  for (const row of state.jobs.rows())
    if (isChosen(row)) moveJobTimers(state, row, moved, undoesOutage ? nowMs : 0);
}

/** When a delay or a wait ends by the new clock. The job's deadline and `until` limit it, and they are dates. */
function endOfPause(
  state: GridParts,
  row: Row,
  [oldEndMs, movedEndMs]: readonly [number, number],
  nowMs: number,
): number {
  const { wait } = state.jobs.of(row);
  const limits = wait?.hasTimedOut ? undefined : wait;
  const dateMs = Math.min(deadlineOf(state, row), limits?.untilMs ?? Number.POSITIVE_INFINITY);
  if (oldEndMs > dateMs) return movedEndMs;
  if (oldEndMs < dateMs) return Math.min(movedEndMs, dateMs);
  if (wait !== undefined) return Math.min(dateMs, endOf(nowMs as TimestampMs, limits?.timeoutMs));
  // The length of a retry's pause is not stored. It must not wait for a deadline that counts from a date in the future.
  return state.tuples.rows.writtenAtMs(row) > nowMs ? Math.min(movedEndMs, dateMs) : dateMs;
}

function hasFirstDelay(
  { tuples: { rows }, jobs }: Pick<GridParts, 'tuples' | 'jobs'>,
  row: Row,
): boolean {
  const isNew = rows.deliveries(row) === 0 && jobs.of(row).ending === undefined;
  return isNew && rows.state(row) === 'delayed';
}
