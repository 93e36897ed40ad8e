/**
 * The new contents of a tuple that a client replaces or increments. Every replica computes them when
 * the entry is applied, from the contents that the tuple has then. So any number of changes of one
 * tuple can be in flight.
 */

import type {
  ContentChange,
  NewTuple,
  ReplaceChange,
  StoredRejection,
} from '../../../schema/gen/log.ts';
import { rejected } from '../../../schema/rejections.ts';
import { claimExists } from '../jobs/job-life.ts';
import { roomBytes } from '../jobs/steps.ts';
import { noRow, type Row } from '../store/rows.ts';
import type { GridParts } from './definitions.ts';
import { incremented } from './increment.ts';
import { changesKey } from './key-checks.ts';

/** The new contents, and the new lease unless the tuple keeps its old one. */
interface NewContents {
  readonly bytes: Uint8Array;
  readonly leaseMs?: number | undefined;
}

/**
 * Returns the new contents of the tuple in this row, or why the change is rejected. Undefined if the
 * tuple does not match the change's template any more: then the leader must search again.
 */
export function newContents(
  state: GridParts,
  row: Row,
  change: ContentChange,
): NewContents | StoredRejection | undefined {
  const contents = contentsOf(state, row, change);
  if (contents === undefined || 'cause' in contents) return contents;
  if (outgrows(state, row, contents)) return rejected('job-too-large');
  if (changesKey(state, row, contents.bytes)) return rejected('other-key');
  return contents;
}

/** Whether a result can take the place of a claimed tuple. Otherwise it is a new tuple. */
export function staysInPlace(state: GridParts, row: Row, result: NewTuple): boolean {
  if (moved(state, row, result) !== undefined || outgrows(state, row, result)) return false;
  return !changesKey(state, row, result.bytes);
}

/** Whether a job would no longer fit into an answer. */
export function outgrows(
  { jobs }: Pick<GridParts, 'jobs'>,
  row: Row,
  { bytes }: NewContents,
): boolean {
  const { steps } = jobs.of(row);
  return steps.length > 0 && roomBytes(bytes.length, steps) < 0;
}

function contentsOf(
  state: GridParts,
  row: Row,
  change: ContentChange,
): NewContents | StoredRejection | undefined {
  const { tuples } = state;
  const { rows } = tuples;
  const isHere = row !== noRow && rows.space(row) === change.space;
  const isVisible = isHere && rows.visible(row, state.timestampMs);
  if (change.kind === 'increment') {
    if (!isVisible || !tuples.matches(row, change.template)) return undefined;
    return incremented(tuples.bytesOf(row), change.field, change.delta);
  }
  const { target } = change;
  if (target.kind === 'template') {
    if (!isVisible || !tuples.matches(row, target.template)) return undefined;
  } else if (target.kind === 'claim') {
    // A joined tuple returns unchanged, unless the first claim is completed.
    if (!isHere || !claimExists(state, target) || state.jobs.joined.has(row))
      return rejected('claim-ended');
  } else if (!isHere || rows.revision(row) !== target.revision || !isVisible) {
    const isSame = isHere && rows.revision(row) === target.revision;
    if (!isSame || rows.isReady(row)) return rejected('tuple-changed');
    return rejected('not-ready', rows.state(row));
  }
  return moved(state, row, change) ?? change;
}

/** Rejects new contents that belong to another slot than the old ones. */
function moved(
  { tuples: { rows } }: Pick<GridParts, 'tuples'>,
  row: Row,
  { slot }: Pick<ReplaceChange, 'slot'>,
): StoredRejection | undefined {
  return rows.slot(row) === slot ? undefined : rejected('other-slot', slot, rows.slot(row));
}
