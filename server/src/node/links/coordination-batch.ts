/** The messages between routers, leaders and nodes in a `CoordinationBatch`. */
import { isProblem, malformed, type Reader, type Template } from '@tuplet/proto';
import { frameBytesMax } from '../../base/limits.ts';
import { templates } from '../../schema/fields.ts';
import {
  type CoordinationItem,
  readCoordinationItem,
  type ToLeader,
  writeCoordinationItem,
} from '../../schema/gen/coordination.ts';
import type { BatchFormat } from './batch.ts';
import type { PayloadMemory } from './payload-memory.ts';

export const coordinationBatch: BatchFormat<CoordinationItem> = {
  // More than a turn of 2 ms creates for a node.
  itemsMax: 4_096,
  bytesMax: frameBytesMax,
  write: writeCoordinationItem,
  read: readItem,
};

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
  const lasting = templates.compiled(query.template, true);
  if (!isProblem(lasting)) query.template = lasting;
}
