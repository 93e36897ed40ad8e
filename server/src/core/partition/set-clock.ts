/** Sets the clock of a partition, without ending or prolonging its timers (semantics 4.33). */

import type { TimestampMs } from '../../base/ids.ts';
import type { GridParts } from './grid/definition-table.ts';
import { movedBy, moveTimers } from './grid/move-timers.ts';
import type { SplitParts } from './splits/split-parts.ts';

/** Sets the clock forward or back to `nowMs`. Reads all rows, but is rarely needed. */
export function setClock(
  state: GridParts & Pick<SplitParts, 'family' | 'requests' | 'timestampMs'>,
  nowMs: TimestampMs,
): void {
  const { timestampMs: oldMs } = state;
  const moved = movedBy(nowMs - oldMs);
  moveTimers(state, [oldMs, nowMs], () => true);
  for (const { takes } of state.definitions.all()) takes.moveTimes(oldMs, moved);
  state.sessions.moveTimes(moved);
  state.eventLog.cutFuture(nowMs);
  state.family.cutFuture(nowMs);
  // The leases and claims have moved, so the ends in this table no longer match them.
  state.intents.overdue.clear();
  state.requests.jumpedAtMs = nowMs;
  state.timestampMs = nowMs;
  state.finished.moveTimes(moved, nowMs < oldMs ? nowMs : 0);
}
