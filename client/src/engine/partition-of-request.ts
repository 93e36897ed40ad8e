import {
  commitHomeRanks,
  compileTemplate,
  FieldOffsets,
  isProblem,
  type Layout,
  partitionOfId,
  partitionOfRevision,
  type TupleBytes,
} from '@tuplet/proto';
import type { CallRequestInit, ChangeInit, ClaimTokenInit } from '@tuplet/proto/contract';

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
   * Returns the partition of a request, or 0 if it can involve several. For a commit, it is the home.
   */
  partitionOf({ kind, value }: CallRequestInit): number {
    switch (kind) {
      case 'renew':
      case 'cancel':
        return partitionOfId(value.tupleId ?? 0);
      case 'watchClaim':
        return ofClaim(value.claim);
      case 'settle':
        return ofClaim(value.settlement?.claim);
      case 'write':
        return this.#ofTuple(value.items?.[0]?.tuple);
      case 'get':
        return this.#ofKey(value.tag, value.keys?.[0]);
      case 'importTuples':
        return this.#ofTuple(value.originals?.[0]?.tuple);
      case 'commit':
        return this.#ofChange(homeChange(value.transaction?.changes ?? []));
      default:
        return 'template' in value && value.template ? this.#ofTemplate(value.template) : 0;
    }
  }

  #ofChange({ kind: change }: ChangeInit = {}): number {
    switch (change?.kind) {
      case 'write':
      case 'put':
        return this.#ofTuple(change.value.tuple);
      case 'delete':
        return this.#ofKey(change.value.tag, change.value.key);
      case 'increment':
      case 'update':
        return change.value.template ? this.#ofTemplate(change.value.template) : 0;
      case 'cancel':
        return partitionOfId(change.value.tupleId ?? 0);
      case 'complete':
        return ofClaim(change.value);
      case 'saveStep':
        return ofClaim(change.value.claim);
      default:
        return 0;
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
    const partitions = this.#layout.partitionsOfTemplate(template);
    return partitions?.length === 1 ? (partitions[0] ?? 0) : 0;
  }

  #ofKey(tag: Uint8Array | null | undefined, key: Uint8Array | null | undefined): number {
    return tag && key ? this.#layout.partitionOfKey(tag, key) : 0;
  }
}

function ofClaim(claim: ClaimTokenInit | null | undefined): number {
  return partitionOfRevision(claim?.tupleId ?? 0, claim?.revision ?? 0);
}

function homeChange(changes: readonly ChangeInit[]): ChangeInit | undefined {
  const rankOf = (change: ChangeInit | undefined): number =>
    change?.kind ? commitHomeRanks[change.kind.kind] : 0;
  let home: ChangeInit | undefined;
  for (const change of changes) if (rankOf(change) > rankOf(home)) home = change;
  return home;
}
