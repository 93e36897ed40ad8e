/**
 * Removes the tuples from old results of sessions (semantics 4.32). A session keeps the result of a replace
 * until its next call in the partition, which can be long after the tuple was deleted.
 */
import type { Result } from '../../schema/gen/results.ts';
import type { PartitionState } from './partition-state.ts';
import { resultBytes } from './sessions.ts';

const noBytes = new Uint8Array();
const nothing: readonly Contents[] = [];

interface Contents {
  readonly bytes: Uint8Array;
}

/** The tuples in the result of a change. */
export function contentsOf(result: Result): readonly Contents[] {
  if (result.kind === 'replaced') return [result.old, result.new];
  return result.kind === 'atomic' ? result.tuples : nothing;
}

/** Empties the tuples of a change's result that have more than `bytesMax` bytes. */
export function withoutContents<Its extends Result>(result: Its, bytesMax: number): Its {
  const small = <Tuple extends Contents>(tuple: Tuple): Tuple =>
    tuple.bytes.length <= bytesMax ? tuple : { ...tuple, bytes: noBytes };
  if (result.kind === 'replaced')
    return { ...result, old: small(result.old), new: small(result.new) };
  return result.kind === 'atomic' ? { ...result, tuples: result.tuples.map(small) } : result;
}

/**
 * Call it after each entry, with the timestamp of the previous one. Scans the results at most once
 * per `requestResultMs`, and not soon after a new leader may have moved the clock.
 */
export function forgetOldContents(state: PartitionState, lastMs: number): void {
  const { sessions, timestampMs, requests } = state;
  const periodMs = state.limits.requestResultMs;
  const oldMs = timestampMs - periodMs;
  if (sessions.oldestResultMs > oldMs || requests.ledSinceMs > oldMs) return;
  if (Math.floor(lastMs / periodMs) === Math.floor(timestampMs / periodMs)) return;
  sessions.changeTimedResults((record) => {
    const { handed, change, space, atMs = timestampMs } = record;
    if (atMs > oldMs || change === undefined) return record;
    const empty = withoutContents(change, 0);
    return { handed, change: empty, bytes: resultBytes(empty), space };
  });
}

/** When an idle partition must apply an entry for this. Infinity if no result has tuples. */
export function contentsForgetMs({ sessions, requests, limits }: PartitionState): number {
  return Math.max(sessions.oldestResultMs, requests.ledSinceMs) + 2 * limits.requestResultMs;
}
