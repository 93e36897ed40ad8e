/**
 * The new contents of a tuple that a client replaces or increments. Every replica computes them when
 * the entry is applied, from the contents that the tuple has then. So any number of changes of one
 * tuple can be in flight.
 *
 * The messages of rejections are stored with the results, so they are part of the log format.
 */

import type {
  ContentChange,
  NewTuple,
  ReplaceChange,
  RequestRejection,
} from '../../schema/gen/log.ts';
import { changesKey } from './definitions/keyed-changes.ts';
import { incremented } from './increment.ts';
import { roomBytes } from './jobs/steps.ts';
import type { PartitionState } from './partition-state.ts';
import { noRow, type Row } from './tuples/rows.ts';

/** The client's version of a tuple no longer exists. */
export const revisionChanged: RequestRejection = {
  reason: 'REVISION_CHANGED',
  message: 'the tuple has changed since this revision',
};

/** The worker has lost its claim. */
const claimEnded: RequestRejection = { reason: 'CLAIM_LOST', message: 'the claim has ended' };

const otherKey: RequestRejection = {
  reason: 'ROUTE_CHANGES',
  message:
    'the new tuple has another key than the old one; take the old tuple and write the new one',
};

/** A job cannot take new contents because of its steps. */
export const outgrown: RequestRejection = {
  reason: 'TUPLE_TOO_LARGE',
  message: 'with the tuples that its waits have taken, the job would have more than 3 MiB',
};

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
  state: PartitionState,
  row: Row,
  change: ContentChange,
): NewContents | RequestRejection | undefined {
  const contents = contentsOf(state, row, change);
  if (contents === undefined || 'reason' in contents) return contents;
  if (outgrows(state, row, contents)) return outgrown;
  if (changesKey(state, row, contents.bytes)) return otherKey;
  return contents;
}

/** Whether a result can take the place of a claimed tuple. Otherwise it is a new tuple. */
export function staysInPlace(state: PartitionState, row: Row, result: NewTuple): boolean {
  if (moved(state, row, result) !== undefined || outgrows(state, row, result)) return false;
  return !changesKey(state, row, result.bytes);
}

/** Whether a job would no longer fit into an answer. */
export function outgrows({ jobs }: PartitionState, row: Row, { bytes }: NewContents): boolean {
  const { steps } = jobs.of(row);
  return steps.some(({ tuples }) => tuples?.length) && roomBytes(bytes.length, steps) < 0;
}

function contentsOf(
  state: PartitionState,
  row: Row,
  change: ContentChange,
): NewContents | RequestRejection | undefined {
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
    if (!isHere || !state.isClaimed(target) || state.jobs.joined.has(row)) return claimEnded;
  } else if (!isHere || rows.revision(row) !== target.revision || !isVisible) {
    const isSame = isHere && rows.revision(row) === target.revision;
    if (!isSame || rows.isReady(row)) return revisionChanged;
    const message = `the tuple is ${rows.state(row)}, and only ready tuples can be replaced`;
    return { ...revisionChanged, message };
  }
  return moved(state, row, change) ?? change;
}

/** Rejects new contents that belong to another slot than the old ones. */
function moved(
  { tuples: { rows } }: PartitionState,
  row: Row,
  { slot }: Pick<ReplaceChange, 'slot'>,
): RequestRejection | undefined {
  if (rows.slot(row) === slot) return undefined;
  const message = `the new tuple belongs to slot ${slot}, but the old one to slot ${rows.slot(row)}`;
  return { reason: 'ROUTE_CHANGES', message };
}
