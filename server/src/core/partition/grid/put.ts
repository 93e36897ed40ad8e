/** Puts and deletes tuples by their unique keys (semantics 7.3 to 7.6, protocol K2). */

import type { SpaceId, TimestampMs } from '../../../base/ids.ts';
import type { KeyedChange, NewTuple } from '../../../schema/gen/log.ts';
import type { WrittenTuple } from '../../../schema/gen/results.ts';
import { rejected } from '../../../schema/rejections.ts';
import { cancelJob, noticeDeadline, replaceJob, writeJob } from '../jobs/job-life.ts';
import { jobReasons } from '../jobs/reasons.ts';
import type { ChangeResult } from '../sessions/sessions.ts';
import { endOf, finite } from '../store/deadlines.ts';
import type { Row } from '../store/rows.ts';
import { noRow } from '../store/rows.ts';
import { rewriteTuple } from '../tuples/write.ts';
import type { GridParts } from './definitions.ts';
import type { Busy } from './key-checks.ts';
import { findByKey, findChanged } from './key-checks.ts';
import { comparedVersionsMax } from './unique-keys.ts';

const noRows: readonly Row[] = [];

/** K2: puts or deletes a tuple. */
export function changeByKey(state: GridParts, change: KeyedChange): ChangeResult | Busy {
  const { tuples } = state;
  // A delete must find all versions. Otherwise a revived one would become the present tuple.
  const found =
    change.kind === 'delete'
      ? findByKey(state, change.space, change.key, Number.POSITIVE_INFINITY)
      : findChanged(state, change);
  if ('cause' in found) return { kind: 'unchanged', rejection: found };
  const held = found.all.find((row) => tuples.rows.isHeld(row));
  if (held !== undefined) return { busy: tuples.idOf(held) };
  const revision = found.present === noRow ? 0 : tuples.rows.revision(found.present);
  if (change.revision !== undefined && change.revision !== revision)
    return { kind: 'unchanged', rejection: rejected('other-revision', revision, change.revision) };
  if (change.kind === 'put')
    return { kind: 'written', tuples: [overwrite(state, change.space, change.tuple, found.all)] };
  // The newest first, so that it does not become ready in between.
  for (const row of found.all.toReversed()) cancelJob(state, row, jobReasons.deleted);
  return { kind: 'cancelled', found: found.present !== noRow };
}

/** Writes a tuple that cannot be rejected. If its key is unique, it replaces the one with the same key. */
export function upsert(
  state: GridParts,
  space: SpaceId,
  tuple: NewTuple,
  writtenAtMs?: TimestampMs,
): WrittenTuple {
  const versions = state.definitions.ofTuple(space, tuple.bytes)?.keys?.versionsOf(tuple.bytes);
  return overwrite(state, space, tuple, versions ?? noRows, writtenAtMs);
}

function overwrite(
  state: GridParts,
  space: SpaceId,
  tuple: NewTuple,
  versions: readonly Row[],
  writtenAtMs?: TimestampMs,
): WrittenTuple {
  const { tuples, appliedIndex: revision } = state;
  const [row = noRow] = versions;
  if (versions.length !== 1 || !canOverwrite(state, row, tuple)) {
    // The oldest ones are already replaced, and have no price. The new tuple only waits for them.
    const older = versions
      .toReversed()
      .filter((each, at) => at >= comparedVersionsMax || replaceJob(state, each));
    return writeJob(state, space, tuple, writtenAtMs, older);
  }
  const leaseEndMs = endOf(state.timestampMs, tuple.leaseMs);
  // Deadlines count from here.
  tuples.rows.setWrittenAt(row, state.timestampMs);
  const old = rewriteTuple(state, row, { revision, bytes: tuple.bytes, leaseEndMs });
  return { id: old.id, revision, leaseEndMs: finite(leaseEndMs) };
}

/**
 * Whether a tuple can keep its id. The leader must have locked it, or a take in flight could get contents that
 * its template does not match. And a new job must not inherit the failures or steps of an old one.
 */
function canOverwrite(state: GridParts, row: Row, tuple: NewTuple): boolean {
  const { tuples, jobs } = state;
  if (tuple.replaces !== tuples.idOf(row) || (tuple.delayMs ?? tuple.original) !== undefined)
    return false;
  noticeDeadline(state, row);
  const { steps, ending, newer, isResuming } = jobs.of(row);
  const isFresh = tuples.rows.failures(row) + steps.length === 0 && (ending ?? newer) === undefined;
  return isFresh && !isResuming && tuples.rows.isReady(row);
}
