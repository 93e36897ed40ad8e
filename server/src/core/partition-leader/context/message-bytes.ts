/** Estimates how much memory a waiting message uses. */

import type { Template } from '@tuplet/proto';
import type { Change, ToLeader } from '../../../schema/gen/coordination.ts';
import type { ReplaceTarget, SettledClaim } from '../../../schema/gen/log.ts';

/** Fixed overhead of a message, in bytes. */
const overheadBytes = 512;

export function messageBytes(message: ToLeader): number {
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
  if (change.kind === 'write') {
    for (const tuple of change.tuples) bytes += tuple.bytes.length;
    if (change.replaces !== undefined) bytes += templateBytes(change.replaces);
  } else if (change.kind === 'write-if-absent')
    bytes += change.tuple.bytes.length + templateBytes(change.absent);
  else if (change.kind === 'replace') bytes += change.bytes.length + targetBytes(change.target);
  else if (change.kind === 'put') bytes += change.tuple.bytes.length;
  else if (change.kind === 'delete') bytes += change.key.length;
  else if (change.kind === 'increment') bytes += templateBytes(change.template);
  else if (change.kind === 'settle') for (const claim of change.claims) bytes += claimBytes(claim);
  return bytes;
}

function claimBytes({ settlement }: SettledClaim): number {
  let bytes = overheadBytes;
  if (settlement.kind === 'step')
    bytes += (settlement.result ?? settlement.wait?.template)?.length ?? 0;
  if (settlement.kind === 'wait') bytes += settlement.template.length;
  if (settlement.kind !== 'complete') return bytes;
  for (const tuple of settlement.tuples) bytes += tuple.bytes.length;
  for (const { tuples } of settlement.outboxMessages)
    for (const tuple of tuples) bytes += tuple.bytes.length;
  return bytes;
}

function targetBytes(target: ReplaceTarget): number {
  return target.kind === 'template' ? templateBytes(target.template) : 0;
}

function templateBytes({ start, end }: Template): number {
  return end - start;
}
