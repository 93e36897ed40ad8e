/**
 * Converts a snapshot's chunks to a stream of pieces of any size, and back. Each chunk is prefixed
 * with its length.
 */
import { malformed } from '@tuplet/proto';

/**
 * Maximum size of a snapshot chunk from another node, in bytes. The whole cluster map is a single
 * chunk.
 */
const snapshotChunkBytesMax = 64 * 1_024 * 1_024;

const lengthBytes = 4;

/** Yields the chunks, each prefixed with its length. */
export async function* framedChunks(
  chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
): AsyncIterable<Uint8Array> {
  for await (const chunk of chunks) {
    const head = new Uint8Array(lengthBytes);
    new DataView(head.buffer).setUint32(0, chunk.length);
    yield head;
    yield chunk;
  }
}

/** Yields the chunks again, as copies. Throws DecodeError if the stream is malformed. */
export async function* readChunks(pieces: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
  const head = new Uint8Array(lengthBytes);
  let headUsed = 0;
  let chunk: Uint8Array | undefined;
  let used = 0;
  for await (const piece of pieces) {
    for (let at = 0; at < piece.length;) {
      if (chunk === undefined) {
        head[headUsed] = piece[at] as number;
        headUsed += 1;
        at += 1;
        if (headUsed < lengthBytes) continue;
        const size = new DataView(head.buffer).getUint32(0);
        if (size === 0 || size > snapshotChunkBytesMax)
          throw malformed(
            `a snapshot chunk has ${size} bytes, limit 1 to ${snapshotChunkBytesMax}`,
          );
        chunk = new Uint8Array(size);
        headUsed = 0;
        used = 0;
        continue;
      }
      const part = piece.subarray(at, at + chunk.length - used);
      chunk.set(part, used);
      used += part.length;
      at += part.length;
      if (used < chunk.length) continue;
      yield chunk;
      chunk = undefined;
    }
  }
  if (chunk !== undefined || headUsed > 0) throw malformed('a snapshot ends within a chunk');
}
