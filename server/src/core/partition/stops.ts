/**
 * Stops jobs without removing them, so that a worker can undo their steps (semantics 5.26 and 5.27).
 */
import type { ClaimOptions } from '../../schema/gen/log.ts';
import { noClaim } from './jobs.ts';
import type { PartitionState } from './partition-state.ts';
import { becomeReady, failTuple } from './tuple-lifecycle.ts';
import type { Row } from './tuples/rows.ts';

/** Marks a tuple as stopped, and ends its delay. The first reason counts. */
export function stopJob(state: PartitionState, row: Row, reason: string): void {
  const { tuples, jobs } = state;
  const { rows } = tuples;
  const job = jobs.get(row) ?? noClaim;
  if (job.stop !== undefined) return;
  jobs.set(row, { ...job, stop: { reason, isEnding: false } });
  state.eventLog.addChanged(state, row);
  // In an ordered group, the delay of a tuple can last beyond its turn.
  if (rows.state(row) === 'queued' && rows.group(row) > 0) tuples.setState(row, 'queued');
  if (rows.state(row) !== 'delayed') return;
  tuples.setState(row, 'delayed', state.timestampMs);
  becomeReady(state, row);
}

/**
 * Lets the stopped ones among these ready tuples die, unless the take can end them. Otherwise a client that
 * knows nothing about stops would do their work. Returns whether one has died.
 */
export function failStopped(
  state: PartitionState,
  rows: readonly Row[],
  options: ClaimOptions | undefined,
): boolean {
  if (state.jobs.count === 0 || options?.endsStopped === true) return false;
  let hasDied = false;
  for (const row of rows) {
    const stop = state.jobs.get(row)?.stop;
    if (stop === undefined) continue;
    failTuple(state, row, { reason: stop.reason, isFinal: true });
    hasDied = true;
  }
  return hasDied;
}
