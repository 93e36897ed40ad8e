/**
 * Removes the tuples from old results of sessions (semantics 4.32). A session keeps the result of a replace
 * until its next call in the partition, which can be long after the tuple was deleted.
 */
import type { TimestampMs } from '../../../base/ids.ts';
import type { StateLimits } from '../../../base/limits.ts';
import type { RequestResults } from './request-results.ts';
import { resultBytes, type Sessions } from './sessions.ts';

interface SessionParts {
  readonly sessions: Sessions;
  readonly requests: RequestResults;
  readonly limits: StateLimits;
  readonly timestampMs: TimestampMs;
}

const noBytes = new Uint8Array();

/**
 * Call it after each entry, with the timestamp of the previous one. Scans the results at most once
 * per `requestResultMs`, and not soon after a new leader may have moved the clock.
 */
export function forgetOldContents(state: SessionParts, lastMs: number): void {
  const { sessions, timestampMs, requests } = state;
  const periodMs = state.limits.requestResultMs;
  const oldMs = timestampMs - periodMs;
  if (sessions.oldestResultMs > oldMs || requests.ledSinceMs > oldMs) return;
  if (Math.floor(lastMs / periodMs) === Math.floor(timestampMs / periodMs)) return;
  sessions.changeTimedResults((record) => {
    const { handed, change, space, atMs = timestampMs } = record;
    if (atMs > oldMs || change?.kind !== 'replaced') return record;
    const old = { ...change.old, bytes: noBytes };
    const empty = { ...change, old, new: { ...change.new, bytes: noBytes } };
    return { handed, change: empty, bytes: resultBytes(empty), space };
  });
}

/** When an idle partition must apply an entry for this. Infinity if no result has tuples. */
export function contentsForgetMs({ sessions, requests, limits }: SessionParts): number {
  return Math.max(sessions.oldestResultMs, requests.ledSinceMs) + 2 * limits.requestResultMs;
}
