import {
  compileTemplate,
  decodeValue,
  FieldOffsets,
  initialPartitionOf,
  isProblem,
  partitionOfId,
  type Routing,
  type TupleBytes,
} from '@tuplet/proto';
import type { CallRequestInit } from '@tuplet/proto/contract';

const offsets = new FieldOffsets();

/**
 * Computes the partition of a request from its tuple or template, so that it can go directly to the
 * leader.
 */
export class Placement {
  readonly #routing: Routing;
  readonly #partitions: number;

  /** `partitions` is the number of partitions in the cluster. */
  constructor(routing: Routing, partitions: number) {
    this.#routing = routing;
    this.#partitions = partitions;
  }

  /**
   * Returns the partition of a request, or 0 if it can involve several. For a list of tuples, uses
   * the first one.
   */
  partitionOf({ kind, value }: CallRequestInit): number {
    switch (kind) {
      case 'renew':
      case 'cancel':
        return partitionOfId(value.tupleId ?? 0);
      case 'watchClaim':
        return partitionOfId(value.claim?.tupleId ?? 0);
      case 'settleMany':
        return partitionOfId(value.items?.[0]?.claim?.tupleId ?? 0);
      case 'write':
      case 'put':
      case 'writeIfAbsent':
        return this.#ofTuple(value.tuple);
      case 'get':
      case 'delete':
        return value.tag
          ? this.#ofSlot(this.#routing.slotsOfTag(decodeValue(value.tag))[0] ?? 0)
          : 0;
      case 'writeMany':
        return this.#ofTuple(value.items?.[0]?.tuple);
      case 'replace':
        return value.target?.kind === 'template'
          ? this.#ofTemplate(value.target.value)
          : partitionOfId(value.target?.value.tupleId ?? 0);
      default:
        return 'template' in value && value.template ? this.#ofTemplate(value.template) : 0;
    }
  }

  #ofTuple(bytes: Uint8Array | null | undefined): number {
    if (!bytes) return 0;
    const tuple = bytes as TupleBytes;
    return this.#ofSlot(this.#routing.slotOfTuple(tuple, offsets.scan(tuple)));
  }

  #ofTemplate(bytes: Uint8Array): number {
    const template = compileTemplate(bytes);
    // Send the request anyway. The server explains what is wrong.
    if (isProblem(template)) return 0;
    const where = this.#routing.slotsOfTemplate(template);
    return where.kind === 'pinned' ? this.#ofSlot(where.slot) : 0;
  }

  #ofSlot(slot: number): number {
    return initialPartitionOf(slot, this.#partitions);
  }
}
