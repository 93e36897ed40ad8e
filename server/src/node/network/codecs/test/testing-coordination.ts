/** Batches of router and leader messages, and every kind of item, for tests. */

import { encodeTemplate, encodeTuple, Template } from '@tuplet/proto';
import type { Prng } from '../../../../../test/prng.ts';
import type { NodeId, PartitionId } from '../../../../base/ids.ts';
import type {
  Answer,
  BetweenLeaders,
  Change,
  CoordinationItem,
  EventsOutcome,
  MapOutcome,
  RpcRequest,
  RpcResponse,
  ToLeader,
} from '../../../../schema/gen/coordination.ts';
import type { MapCommand } from '../../../../schema/gen/map.ts';
import type { Result } from '../../../../schema/gen/results.ts';
import { type Batch, BatchWriter, readBatch } from '../batch.ts';
import { coordinationBatch } from '../coordination-batch.ts';
import { PayloadMemory } from '../payload-memory.ts';
import {
  answers,
  betweenLeaders,
  changes,
  eventsOutcomes,
  fromLeaderItem,
  items,
  mapOutcomes,
  placementCommands,
  requests,
  results,
  rpcResponses,
  spaceCommands,
  toLeaderItem,
  toLeaders,
} from './testing-items.ts';

const memory = new PayloadMemory();

export function read(bytes: Uint8Array): Batch<CoordinationItem> {
  return readBatch(coordinationBatch, bytes, memory);
}

/** A batch from node 3 to node 4. */
export function encode(...some: readonly CoordinationItem[]): Buffer {
  const writer = new BatchWriter(coordinationBatch, 3 as NodeId, 4 as NodeId);
  for (const item of some) if (!writer.add(item)) throw new Error('full');
  return writer.finish();
}

/**
 * Converts items into objects that can be compared: a template becomes its bytes, and fields that
 * are undefined or false are removed.
 */
export function plain(value: unknown): unknown {
  if (value instanceof Template) {
    return { template: Buffer.from(value.bytes.slice(value.start, value.end)).toString('hex') };
  }
  if (value instanceof Uint8Array) return { bytes: Buffer.from(value).toString('hex') };
  if (Array.isArray(value)) return value.map(plain);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(
    Object.entries(value)
      .filter(([, inner]) => inner !== undefined && inner !== false)
      .map(([name, inner]) => [name, plain(inner)]),
  );
}

/** One kind of item, and how to create it. */
export interface ItemKind {
  readonly name: string;
  readonly make: (prng: Prng) => CoordinationItem;
}

/** Every kind of item, with every kind of message, answer and change. */
export const everyKind: readonly ItemKind[] = [
  ...kindsOf<CoordinationItem>([], items, (_, item) => item),
  ...kindsOf<ToLeader>(['toLeader'], toLeaders, toLeaderItem),
  ...kindsOf<Change>(['toLeader', 'mutate'], changes, (prng, change) =>
    toLeaderItem(prng, { ...toLeaders.mutate(prng), change }),
  ),
  ...kindsOf<Answer>(['fromLeader'], answers, fromLeaderItem),
  ...kindsOf<Result>(['fromLeader', 'result'], results, (prng, result) =>
    fromLeaderItem(prng, { kind: 'result', result }),
  ),
  ...kindsOf<BetweenLeaders>(['betweenLeaders'], betweenLeaders, (_, message) => ({
    kind: 'between-leaders',
    partition: 7 as PartitionId,
    message,
  })),
  ...kindsOf<RpcRequest>(['rpcCall'], requests, (_, request) => ({
    kind: 'rpc-call',
    call: 7,
    request,
  })),
  ...kindsOf<RpcResponse>(['reply'], rpcResponses, replyOf),
  ...kindsOf<EventsOutcome>(['reply', 'readEvents'], eventsOutcomes, (prng, outcome) =>
    replyOf(prng, { kind: 'read-events', outcome }),
  ),
  ...kindsOf<MapCommand>(
    ['rpcCall', 'changeMap'],
    { ...spaceCommands, ...placementCommands } as never,
    (_, command) => ({ kind: 'rpc-call', call: 7, request: { kind: 'change-map', command } }),
  ),
  ...kindsOf<MapOutcome>(['reply', 'changeMap'], mapOutcomes, (prng, outcome) =>
    replyOf(prng, { kind: 'change-map', outcome }),
  ),
];

function replyOf(_: Prng, answer: RpcResponse): CoordinationItem {
  return { kind: 'reply', call: 7, answer };
}

function kindsOf<U extends { readonly kind: string }>(
  path: readonly string[],
  makers: Readonly<Record<U['kind'], (prng: Prng) => U>>,
  item: (prng: Prng, made: U) => CoordinationItem,
): ItemKind[] {
  return Object.entries<(prng: Prng) => U>(makers).map(([kind, make]) => {
    return {
      name: [...path, kind].join(' '),
      make: (prng) => item(prng, make(prng)),
    };
  });
}

/** A tuple with one field of bytes. Its encoded size is `size` or a few bytes less. */
export function bytesTuple(size: number): Uint8Array {
  return encodeTuple([new Uint8Array(size - 12).fill(7)], { tupleBytesMax: size });
}

/** A template whose encoded size is `size` or a few bytes less. */
export function prefixTemplate(size: number): Uint8Array {
  return encodeTemplate([{ matchers: [{ kind: 'prefix', prefix: 'x'.repeat(size - 30) }] }]);
}
