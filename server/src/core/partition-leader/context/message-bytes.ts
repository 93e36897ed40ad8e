/** Estimates how much memory a waiting message uses. */

import type { Template } from '@tuplet/proto';
import type { Change, ToLeader } from '../../../schema/gen/coordination.ts';
import type { PartChange, SettledClaim } from '../../../schema/gen/log.ts';

/** Fixed overhead of a message, in bytes. */
const overheadBytes = 512;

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
  if (settlement.kind === 'wait') bytes += settlement.template.length;
  return bytes;
}

function partBytes(changes: readonly PartChange[] = []): number {
  let bytes = 0;
  for (const { action } of changes) {
    if ('tuple' in action) bytes += action.tuple.bytes.length;
    else if (action.kind === 'delete') bytes += action.key.length;
    else if (action.kind === 'increment') bytes += templateBytes(action.template);
    else if (action.kind === 'claim') bytes += overheadBytes + (action.step?.result?.length ?? 0);
  }
  return bytes;
}

function templateBytes({ start, end }: Template): number {
  return end - start;
}
