import {
  compileTemplate,
  FieldOffsets,
  isProblem,
  type Layout,
  partitionOfId,
  partitionOfRevision,
  type TupleBytes,
} from '@tuplet/proto';
import type { CallRequestInit, TupleVersionInit } from '@tuplet/proto/contract';

const offsets = new FieldOffsets();

/**
 * Computes the partition of a request from its tuple or template, so that it can go directly to the
 * leader.
 */
export class Placement {
  readonly #layout: Layout;

  constructor(layout: Layout) {
    this.#layout = layout;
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
        return ofClaim(value.claim);
      case 'settleMany':
        return ofClaim(value.items?.[0]?.claim);
      case 'write':
      case 'put':
      case 'writeIfAbsent':
        return this.#ofTuple(value.tuple);
      case 'get':
        return this.#ofKey(value.tag, value.keys?.[0]);
      case 'delete':
        return this.#ofKey(value.tag, value.key);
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
    const slot = this.#layout.routing.slotOfTuple(tuple, offsets.scan(tuple));
    return this.#layout.partitionOfTuple(slot, tuple, offsets);
  }

  #ofTemplate(bytes: Uint8Array): number {
    const template = compileTemplate(bytes);
    // Send the request anyway. The server explains what is wrong.
    if (isProblem(template)) return 0;
    const { slot, partitions } = this.#layout.placeOfTemplate(template);
    return slot === undefined ? 0 : (partitions?.[0] ?? 0);
  }

  #ofKey(tag: Uint8Array | null | undefined, key: Uint8Array | null | undefined): number {
    return tag && key ? this.#layout.partitionOfKey(tag, key) : 0;
  }
}

function ofClaim(claim: TupleVersionInit | null | undefined): number {
  return partitionOfRevision(claim?.tupleId ?? 0, claim?.revision ?? 0);
}
