import { Writer } from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';

/** Size of a shared buffer, in bytes. It has room for a few hundred small entries. */
const bufferBytes = 64 * 1024;
/** Size of a buffer if each group has its own, in bytes. */
const keptBufferBytes = 16 * 1024;
/**
 * If less than this is free, a new buffer is started, because the next payload would probably not
 * fit. In bytes.
 */
const roomBytes = 1_024;
/** A buffer that has grown beyond this size is freed after the turn, in bytes. */
const keptBytesMax = 4 * 1024 * 1024;

/**
 * Encodes the payloads of log entries one after the other into a shared buffer. Allocating memory
 * for each payload would take longer than encoding it.
 *
 * In a cluster, entries stay in memory for the other replicas, so buffers are never overwritten.
 * Each group has its own buffer. Otherwise one entry of an idle group would keep a large shared
 * buffer in memory.
 *
 * On a single node, the log has a copy of the entries, so `copied` allows the buffer to be used
 * again. New buffers would cost a tenth of the server's time with 64 clients that write.
 */
export class Payloads {
  #isKept: boolean;
  #writer: Writer;

  constructor(options: { readonly isKept: boolean }) {
    this.#isKept = options.isKept;
    this.#writer = new Writer(options.isKept ? keptBufferBytes : bufferBytes);
  }

  /** Call it when a single node accepts other nodes. Each group then needs `ofGroup` again. */
  keep(): void {
    this.#isKept = true;
  }

  /** Returns the payload buffer for a new group. */
  ofGroup(): Payloads {
    return this.#isKept ? new Payloads({ isKept: true }) : this;
  }

  /** Encodes a log entry with `write`, and returns its payload. */
  encode<T>(write: (writer: Writer, entry: T) => void, entry: T): Uint8Array {
    if (this.#isKept && this.#writer.position + roomBytes > keptBufferBytes) {
      this.#writer = new Writer(keptBufferBytes);
    }
    const writer = this.#writer;
    const start = writer.position;
    write(writer, entry);
    assert(writer.position > start, 'a payload must not be empty');
    // If the buffer has grown, it is a new one. Earlier payloads still refer to the old one.
    return writer.bytes.subarray(start, writer.position);
  }

  /** Call it when the log has copied all payloads. The buffer can then be used again. */
  copied(): void {
    if (this.#isKept) return;
    if (this.#writer.bytes.length > keptBytesMax) this.#writer = new Writer(bufferBytes);
    else this.#writer.reset();
  }
}
