import { copyBytes, Reader } from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';

/** Size of the chunks for received payloads, in bytes. A chunk is freed with its last payload. */
const raftPayloadChunkBytes = 16 * 1_024;
/**
 * Payloads up to this size share a chunk with others, in bytes. Larger ones get their own array.
 */
const raftPayloadSharedMax = 2 * 1_024;
assert(raftPayloadSharedMax < raftPayloadChunkBytes, 'small payloads must share a chunk');

/** Stands for data that belongs to no group. Group 0 is the cluster map. */
const noGroup = -1;

/** A buffer shared by several payloads. */
interface Chunk {
  readonly bytes: Uint8Array;
  used: number;
}

/**
 * Memory for the payloads and tuples of received messages. They outlive their batch, and without a
 * copy they would keep the larger buffers of grpc-js alive. Small payloads share a chunk, because
 * allocating an array for each costs more than decoding the rest of the message (1.5 µs, measured,
 * Node 20). A chunk lives as long as any of its payloads, so each owner has its own chunks.
 * Otherwise the long-lived entries of an idle group would keep those of busy groups in memory.
 */
export class PayloadMemory {
  readonly #chunks = new Map<number, Chunk>();

  /**
   * Copies the unread bytes of a reader, moves it to its end and returns a reader of the copy. `owner`
   * is a group, or absent for data that is released soon.
   */
  takeRest(reader: Reader, owner: number = noGroup): Reader {
    const { bytes, position, end } = reader;
    const size = end - position;
    reader.position = end;
    if (size > raftPayloadSharedMax) {
      const own = new Uint8Array(size);
      own.set(bytes.subarray(position, end));
      return new Reader(own);
    }
    let chunk = this.#chunks.get(owner);
    if (chunk === undefined || chunk.used + size > chunk.bytes.length) {
      chunk = { bytes: new Uint8Array(raftPayloadChunkBytes), used: 0 };
      this.#chunks.set(owner, chunk);
    }
    const start = chunk.used;
    chunk.used += size;
    copyBytes(chunk.bytes, start, bytes, position, end);
    return new Reader(chunk.bytes, start, chunk.used);
  }
}
