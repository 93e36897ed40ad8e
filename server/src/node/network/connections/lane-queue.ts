import { assert } from '../../../base/assert.ts';
import { frameBytesMax } from '../../../base/limits.ts';
import type { LaneRule } from './lane.ts';
import { writeFrames } from './peer-codec.ts';

/**
 * Maximum size of the frames in a message, in bytes. A larger frame is sent alone. Other lanes can
 * send between two messages.
 */
const linkMessageBytes = 1_024 * 1_024;

/** The queue of one lane to one peer. It keeps frames in order and limits their number and size. */
export class LaneQueue {
  readonly #rule: LaneRule;
  // Invariant: `#bytes` is the total size of `#frames`.
  #frames: Uint8Array[] = [];
  #bytes = 0;
  #writingBytes = 0;

  constructor(rule: LaneRule) {
    this.#rule = rule;
  }

  /** The number of waiting frames. */
  get size(): number {
    return this.#frames.length;
  }

  /** Size of the frames that wait or are being written, in bytes. */
  get bytes(): number {
    return this.#bytes + this.#writingBytes;
  }

  /** How full the queue is: 1 means that the limit in bytes is reached. */
  get fullness(): number {
    return this.bytes / this.#rule.bytesMax;
  }

  /**
   * Queues a frame without copying it, so it must not change until it is written. Returns false if
   * the lane is full and the link must break.
   */
  push(frame: Uint8Array): boolean {
    assert(frame.length > 0, 'a frame must not be empty');
    assert(frame.length < 2 * frameBytesMax, 'a frame must fit into a message');
    const { overflow } = this.#rule;
    if (overflow === 'drop-oldest') {
      while (this.#frames.length > 0 && !this.#hasRoom(frame))
        this.#bytes -= this.#frames.shift()?.length ?? 0;
    } else if (!this.#hasRoom(frame)) return overflow !== 'break';
    this.#frames.push(frame);
    this.#bytes += frame.length;
    return true;
  }

  /**
   * Returns the next message to write; undefined if no frame waits. Call `written` before the next
   * `take`.
   */
  take(): Buffer | undefined {
    assert(this.#writingBytes === 0, 'only one message of a lane can be written at a time');
    if (this.#frames.length === 0) return undefined;
    let count = 0;
    let bytes = 0;
    for (const frame of this.#frames) {
      if (count > 0 && bytes + frame.length > linkMessageBytes) break;
      bytes += frame.length;
      count += 1;
    }
    let taken = this.#frames;
    if (count === taken.length) this.#frames = [];
    else taken = this.#frames.splice(0, count);
    this.#bytes -= bytes;
    this.#writingBytes = bytes;
    return writeFrames(taken);
  }

  /** The connection has accepted the message. */
  written(): void {
    this.#writingBytes = 0;
  }

  #hasRoom(frame: Uint8Array): boolean {
    if (this.#frames.length === 0 && this.#writingBytes === 0) return true;
    const { framesMax, bytesMax } = this.#rule;
    return this.#frames.length < framesMax && this.bytes + frame.length <= bytesMax;
  }
}
