/** Applies a write that replaces older versions of its job (semantics 3.35). */

import type { SpaceId, TimestampMs, TupleId } from '../../../base/ids.ts';
import type { Debounce, NewTuple } from '../../../schema/gen/log.ts';
import type { WrittenTuple } from '../../../schema/gen/results.ts';
import { noRow, type Row } from '../store/rows.ts';
import { newMatches } from '../tuples/write-if-absent.ts';
import { replaceJob, writeJob } from './job-life.ts';
import type { JobParts } from './job-parts.ts';

/** Replaces the `older` versions, and writes the new one. */
export function writeVersion(
  state: JobParts,
  space: SpaceId,
  tuple: NewTuple,
  debounce: Debounce,
  older: readonly Row[],
): WrittenTuple {
  const { tuples, timestampMs } = state;
  const { delayMsMax } = debounce;
  const waiting = delayMsMax === undefined ? [] : older.filter((row) => isUnstarted(state, row));
  const firstMs = Math.min(timestampMs, ...waiting.map((row) => tuples.rows.writtenAtMs(row)));
  const leftMs = firstMs + (delayMsMax ?? Number.POSITIVE_INFINITY) - timestampMs;
  const delayMs = Math.max(0, Math.min(tuple.delayMs ?? 0, leftMs)) || undefined;
  const staying = older.filter((row) => replaceJob(state, row));
  staying.push(...aliveRows(state, debounce.surplus));
  return writeJob(state, space, { ...tuple, delayMs }, firstMs as TimestampMs, staying);
}

function aliveRows({ tuples }: Pick<JobParts, 'tuples'>, ids: readonly TupleId[]): readonly Row[] {
  const rows = ids.map((id) => tuples.rowOf(id));
  return rows.filter((row) => row !== noRow && tuples.rows.state(row) !== 'dead');
}

/** Whether no client has taken, claimed or stopped a tuple yet. */
function isUnstarted(
  { tuples: { rows }, jobs, timestampMs }: Pick<JobParts, 'tuples' | 'jobs' | 'timestampMs'>,
  row: Row,
): boolean {
  if (rows.isHeld(row) || rows.deliveries(row) > 0 || rows.leaseEndMs(row) <= timestampMs)
    return false;
  return jobs.of(row).ending === undefined;
}

/** The matches that the leader has found, and those that it could not know. Undefined if it must search again. */
export function olderVersions(
  state: JobParts,
  space: SpaceId,
  { matches, others }: Debounce,
): readonly Row[] | undefined {
  const newer = newMatches(state, space, others, Number.POSITIVE_INFINITY);
  const known = matches.map((id) => state.tuples.rowOf(id)).filter((row) => row !== noRow);
  return newer && [...new Set([...known, ...newer])];
}
