/** The messages between routers, leaders and nodes in a `CoordinationBatch`. */
import { DecodeError, isProblem, malformed, Reader, type Template } from '@tuplet/proto';
import { frameBytesMax } from '../../../base/limits.ts';
import { templates } from '../../../schema/fields.ts';
import {
  type CoordinationItem,
  readCoordinationItem,
  type ToLeader,
  writeCoordinationItem,
} from '../../../schema/gen/coordination.ts';
import { type BatchFormat, readBatch } from './batch.ts';
import { type Envelope, readEnvelope } from './envelope.ts';
import type { PayloadMemory } from './payload-memory.ts';

export const coordinationBatch: BatchFormat<CoordinationItem> = {
  // More than a turn of 2 ms creates for a node.
  itemsMax: 4_096,
  bytesMax: frameBytesMax,
  write: writeCoordinationItem,
  read: readItem,
};

/** An item whose contents cannot be decoded. */
interface InvalidItem {
  readonly kind: 'invalid';
  readonly envelope: Envelope;
  readonly error: DecodeError;
}

const tolerantBatch = { ...coordinationBatch, read: readOrReject };

/** Decodes a batch. Throws DecodeError only if an invalid part of it belongs to no call. */
export function readCoordinationItems(
  bytes: Uint8Array,
  memory: PayloadMemory,
): readonly (CoordinationItem | InvalidItem)[] {
  return readBatch(tolerantBatch, bytes, memory).items;
}

function readOrReject(reader: Reader, memory: PayloadMemory): CoordinationItem | InvalidItem {
  const { bytes, position, end } = reader;
  try {
    return readItem(reader, memory);
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
    return { kind: 'invalid', envelope: readEnvelope(new Reader(bytes, position, end)), error };
  }
}

function readItem(reader: Reader, memory: PayloadMemory): CoordinationItem {
  const copy = memory.takeRest(reader);
  const item = readCoordinationItem(copy);
  if (copy.position !== copy.end) throw malformed('an item has unexpected bytes at its end');
  if (item.kind === 'to-leader') shareTemplate(item.message);
  return item;
}

/** Lets a call that can wait share its template with others, see `TemplateCache`. */
function shareTemplate(message: ToLeader): void {
  if ((message.kind !== 'take' && message.kind !== 'read') || message.waitEnded) return;
  const query: { template: Template } = message.query;
  const lasting = templates.compiled(query.template, 'shared');
  if (!isProblem(lasting)) query.template = lasting;
}
