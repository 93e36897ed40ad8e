/** Estimates the size of a message, and the memory that it needs while it waits. */

import type { Template } from '@tuplet/proto';
import type { CallUse, Charge } from '../../../base/call-memory.ts';
import { flatMap } from '../../../base/flat-map.ts';
import { noSpace, type SpaceId } from '../../../base/ids.ts';
import { listedBytesMax } from '../../../base/limits.ts';
import type { Change, ToLeader } from '../../../schema/gen/coordination.ts';
import type { PartChange, SettledClaim } from '../../../schema/gen/log.ts';
import { bytesOfUpdate } from '../../partition/grid/update.ts';
import { bytesOfNeeds } from '../../partition/jobs/wait-table.ts';

/** Fixed overhead of a message, in bytes. */
const overheadBytes = 512;

/** Memory of a decoded change or key without its contents, in bytes. */
const itemBytes = 512;
/** Memory of the callbacks that resume a waiting message, in bytes. */
const continuationBytes = 2_048;

/** The memory that a message holds while it waits at a leader. */
export function chargeOf(message: ToLeader, use: CallUse = 'requests'): Charge {
  const { space, template } = subjectOf(message);
  const changes = changesOf(message);
  const templates = guardsOf(changes);
  if (template !== undefined) templates.push(template);
  const items = changes.length + itemsOf(message);
  const bytes = messageBytes(message) + continuationBytes + items * itemBytes;
  return { space, use, bytes, templates };
}

/** The memory of changes that a leader keeps for a run. Their drafts can need as much again. */
export function chargeOfChanges(
  space: SpaceId,
  use: CallUse,
  changes: readonly PartChange[],
): Charge {
  const bytes = 2 * (partBytes(changes) + changes.length * itemBytes);
  return { space, use, bytes, templates: guardsOf(changes) };
}

/** The templates of the increments and updates. */
export function guardsOf(changes: readonly PartChange[]): Template[] {
  return flatMap(changes, ({ action }) => ('template' in action ? action.template : []));
}

function subjectOf(message: ToLeader): {
  readonly space: SpaceId;
  readonly template?: Template | undefined;
} {
  if ('query' in message) return message.query;
  if (message.kind === 'sweep') return message.selection;
  if (message.kind === 'mutate') return message.change;
  // Receipts and the ends of takes do not name their space.
  return 'space' in message ? message : { space: noSpace };
}

function changesOf(message: ToLeader): readonly PartChange[] {
  if ('transaction' in message) return message.transaction?.changes ?? [];
  const isCommit = message.kind === 'mutate' && message.change.kind === 'commit';
  return isCommit ? flatMap(message.change.parts, ({ changes }) => changes) : [];
}

/** The tuples, keys and ids of a message, besides the changes of a transaction. */
function itemsOf(message: ToLeader): number {
  if (message.kind === 'get') return message.keys.length;
  if (message.kind === 'validate') return message.reads.length;
  if (message.kind === 'acknowledge') return message.receipts.length + message.returned.length;
  if (message.kind !== 'mutate') return 0;
  const { change } = message;
  if (change.kind === 'commit')
    return change.parts.reduce((sum, { reads }) => sum + reads.length, 0);
  return change.kind === 'write' ? change.tuples.length : 0;
}

export function messageBytes(message: ToLeader): number {
  return (
    ownBytes(message) + ('transaction' in message ? partBytes(message.transaction?.changes) : 0)
  );
}

function ownBytes(message: ToLeader): number {
  switch (message.kind) {
    case 'mutate':
      return changeBytes(message.change);
    case 'take':
    case 'read':
      return overheadBytes + templateBytes(message.query.template);
    case 'count':
      return overheadBytes + (message.template ? templateBytes(message.template) : 0);
    case 'get':
      return message.keys.reduce((bytes, key) => bytes + key.length, overheadBytes);
    case 'validate':
      return overheadBytes + 2 * (message.place ? bytesOfNeeds(message.place) : 0);
    case 'inspect':
      return overheadBytes + listedBytesMax;
    case 'sweep':
      return overheadBytes + templateBytes(message.selection.template);
    default:
      return overheadBytes;
  }
}

function changeBytes(change: Change): number {
  let bytes = overheadBytes;
  if (change.kind === 'write') for (const tuple of change.tuples) bytes += tuple.bytes.length;
  else if (change.kind === 'commit')
    for (const part of change.parts) bytes += partBytes(part.changes);
  else if (change.kind === 'settle') for (const claim of change.claims) bytes += claimBytes(claim);
  return bytes;
}

function claimBytes({ settlement }: SettledClaim): number {
  let bytes = overheadBytes;
  if (settlement.kind === 'step')
    bytes += (settlement.result ?? settlement.wait?.template)?.length ?? 0;
  if (settlement.kind === 'wait') bytes += bytesOfNeeds(settlement);
  return bytes;
}

function partBytes(changes: readonly PartChange[] = []): number {
  let bytes = 0;
  for (const { action } of changes) {
    if ('tuple' in action) bytes += action.tuple.bytes.length;
    else if (action.kind === 'delete') bytes += action.key.length;
    else if (action.kind === 'increment') bytes += templateBytes(action.template);
    else if (action.kind === 'update')
      bytes += templateBytes(action.template) + bytesOfUpdate(action);
    else if (action.kind === 'cancel') bytes += overheadBytes + 3 * action.reason.length;
    else if (action.kind === 'claim') bytes += overheadBytes + (action.step?.result?.length ?? 0);
  }
  return bytes;
}

function templateBytes({ start, end }: Template): number {
  return end - start;
}
