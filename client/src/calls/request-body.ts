/** Encodes requests, and decides which of them share a buffer in memory. */
import {
  copyBytes,
  durationOfMs,
  limits,
  type SecondsAndNanos,
  type Value as StoredValue,
  Writer,
  writeTemplate,
  writeTuple,
} from '@tuplet/proto';
import { writeDuration } from '../engine/envelope.ts';
import type { Body } from '../engine/operation.ts';
import type { PreparedTemplate } from '../tuples/template.ts';
import { invalidArgument } from '../tuples/value.ts';

/**
 * Size of the buffers that small requests share, in bytes. One allocation is enough for some
 * hundred calls.
 */
const slabBytes = 65_536;
/** Maximum size of a request in a shared buffer, in bytes. A larger one gets its own. */
const slabBodyBytesMax = 8_192;
/**
 * Size of the shared buffers for calls that can wait for a long time, in bytes. In the worst
 * case, 4,096 calls keep 16 MiB in memory.
 */
const lastingSlabBytes = 4_096;
/** Maximum size of a request in such a buffer, in bytes. */
const lastingBodyBytesMax = 512;

const bounds = { tupleBytesMax: limits.tupleBytesMax };

/**
 * Memory for the requests of calls that can wait for a long time. It is freed when the last of its
 * calls has ended.
 */
class LastingSlab {
  bytes: Uint8Array = new Uint8Array(0);
  #used = 0;

  /** Copies a part of `source` and returns its offset in `bytes`. */
  keep(source: Uint8Array, from: number, size: number): number {
    if (this.#used + size > this.bytes.length) {
      this.bytes = new Uint8Array(lastingSlabBytes);
      this.#used = 0;
    }
    const start = this.#used;
    copyBytes(this.bytes, start, source, from, from + size);
    this.#used = start + size;
    return start;
  }
}

const lastingSlab = new LastingSlab();

/**
 * Encodes the fields of requests. Small requests share a buffer, because a separate one would cost
 * more than encoding a small tuple.
 */
export class BodyWriter {
  #writer = new Writer(slabBytes);
  /** The shared buffer, until the writer needs a larger one. */
  #slab: Uint8Array = this.#writer.bytes;
  /** Offset of the current request. The bytes before it belong to other calls. */
  #start = 0;
  #templateEnd = 0;

  /** Starts a new request, and drops an unfinished one. */
  begin(): this {
    const hasGrown = this.#writer.bytes !== this.#slab;
    if (hasGrown || this.#start + slabBodyBytesMax > this.#slab.length) {
      this.#writer = new Writer(slabBytes);
      this.#slab = this.#writer.bytes;
      this.#start = 0;
    }
    this.#writer.position = this.#start;
    this.#templateEnd = this.#start;
    return this;
  }

  /** Adds a Tuple. Throws EncodeError. */
  tuple(field: number, fields: readonly StoredValue[]): this {
    const writer = this.#writer;
    writer.uint32((field << 3) | 2);
    const mark = writer.open();
    writeTuple(writer, fields, bounds);
    writer.close(mark);
    return this;
  }

  /** Adds a Template. For a take it must come first. Throws EncodeError. */
  template(field: number, template: PreparedTemplate): this {
    const writer = this.#writer;
    writer.uint32((field << 3) | 2);
    const mark = writer.open();
    writeTemplate(writer, template.specs, template.prefersFirst);
    writer.close(mark);
    this.#templateEnd = writer.position;
    return this;
  }

  /** Adds a Duration in milliseconds, unless it is undefined. */
  duration(field: number, ms: number | undefined): this {
    if (ms !== undefined) writeDuration(this.#writer, field, ms);
    return this;
  }

  /** Adds an unsigned integer or a boolean, unless it is 0, false or undefined. */
  number(field: number, value: number | boolean | undefined): this {
    if (value === undefined || value === false || value === 0) return this;
    this.#writer.uint32(field << 3);
    this.#writer.uint64(Number(value));
    return this;
  }

  /** Adds a boolean of a `oneof`, where false differs from undefined. */
  flag(field: number, value: boolean | undefined): this {
    if (value === undefined) return this;
    this.#writer.uint32(field << 3);
    this.#writer.uint32(Number(value));
    return this;
  }

  /** Adds bytes or an encoded message. */
  bytes(field: number, bytes: Uint8Array): this {
    this.#writer.uint32((field << 3) | 2);
    this.#writer.lengthDelimited(bytes);
    return this;
  }

  string(field: number, text: string): this {
    if (text === '') return this;
    this.#writer.uint32((field << 3) | 2);
    this.#writer.string(text);
    return this;
  }

  /** Adds a nested message. */
  message(field: number, write: (body: BodyWriter) => void): this {
    this.#writer.uint32((field << 3) | 2);
    const mark = this.#writer.open();
    write(this);
    this.#writer.close(mark);
    return this;
  }

  /** Adds a nested message for each item. */
  messages<T>(
    field: number,
    items: readonly T[],
    write: (body: BodyWriter, item: T) => void,
  ): this {
    for (const item of items) this.message(field, (body) => write(body, item));
    return this;
  }

  /** Returns a copy of the bytes written. */
  finish(): Uint8Array {
    return this.#writer.bytes.slice(this.#start, this.#writer.position);
  }

  /**
   * Returns the encoded request. Set `lasting` for a call that can wait for a long time, so that it
   * does not keep a large buffer in memory.
   */
  body(lasting: boolean): Body {
    const { bytes, position } = this.#writer;
    const start = this.#start;
    const size = position - start;
    const templateSize = this.#templateEnd - start;
    if (size > (lasting ? lastingBodyBytesMax : slabBodyBytesMax) || bytes !== this.#slab) {
      return { bytes: this.finish(), start: 0, end: size, templateEnd: templateSize };
    }
    if (!lasting) {
      this.#start = position;
      return { bytes, start, end: position, templateEnd: this.#templateEnd };
    }
    const kept = lastingSlab.keep(bytes, start, size);
    return {
      bytes: lastingSlab.bytes,
      start: kept,
      end: kept + size,
      templateEnd: kept + templateSize,
    };
  }
}

/** Converts encoding errors to INVALID_ARGUMENT. */
export function checked<Result>(encode: () => Result): Result {
  try {
    return encode();
  } catch (error) {
    throw invalidArgument(error);
  }
}

export function toDuration(ms: number | undefined): SecondsAndNanos | undefined {
  return ms === undefined ? undefined : durationOfMs(ms);
}
