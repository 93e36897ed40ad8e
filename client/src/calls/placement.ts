import {
  compileTemplate,
  DecodeError,
  FieldOffsets,
  isProblem,
  partitionOfId,
  partitionOfSlot,
  Reader,
  type Routing,
  type TupleBytes,
} from '@tuplet/proto';
import type { CallKind } from '../engine/calls.ts';
import type { Body } from '../engine/operation.ts';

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
   * the first one. Reads only the first field of the request, which contains everything that is
   * needed.
   */
  partitionOf(kind: CallKind, body: Body): number {
    const reader = new Reader(body.bytes, body.start, body.end);
    try {
      switch (kind.name) {
        case 'renew':
        case 'cancel':
          return this.#ofId(reader);
        case 'watch_claim':
          return this.#ofVersion(reader);
        case 'settle_many':
          enter(reader);
          return this.#ofVersion(reader);
        case 'write':
        case 'write_if_absent':
          return this.#ofTuple(reader);
        case 'write_many':
          enter(reader);
          return this.#ofTuple(reader);
        case 'replace':
          return body.templateEnd > body.start ? this.#ofTemplate(reader) : this.#ofVersion(reader);
        default:
          return body.templateEnd > body.start ? this.#ofTemplate(reader) : 0;
      }
    } catch (error) {
      // Send the request anyway. The server explains what is wrong.
      if (error instanceof DecodeError) return 0;
      throw error;
    }
  }

  #ofId(reader: Reader): number {
    reader.tag();
    return partitionOfId(reader.uint64());
  }

  #ofVersion(reader: Reader): number {
    enter(reader);
    return this.#ofId(reader);
  }

  #ofTuple(reader: Reader): number {
    const end = enter(reader);
    const tuple = reader.bytes.subarray(reader.position, end) as TupleBytes;
    return this.#ofSlot(this.#routing.slotOfTuple(tuple, offsets.scan(tuple)));
  }

  #ofTemplate(reader: Reader): number {
    const end = enter(reader);
    const template = compileTemplate(reader.bytes, reader.position, end);
    if (isProblem(template)) return 0;
    const where = this.#routing.slotsOfTemplate(template);
    return where.kind === 'pinned' ? this.#ofSlot(where.slot) : 0;
  }

  #ofSlot(slot: number): number {
    return partitionOfSlot(slot, this.#partitions);
  }
}

/** Moves to the next field, and returns the offset of its end. */
function enter(reader: Reader): number {
  reader.tag();
  return reader.length() + reader.position;
}
