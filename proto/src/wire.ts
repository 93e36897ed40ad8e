/** Reads and writes the binary format of protobuf, in which messages and tuples are encoded. */
import { byteAt } from './bytes.ts';
import { DecodeError, EncodeError, type InvalidReason } from './problem.ts';
import { readUtf8, writeUtf8 } from './utf8.ts';

/** The wire types of fields (protobuf encoding, "message structure"). */
export const WireType = { VARINT: 0, FIXED64: 1, LENGTH: 2, FIXED32: 5 } as const;
/** One of `WireType`. */
export type WireType = (typeof WireType)[keyof typeof WireType];

const TWO_32 = 4_294_967_296;
/** The largest integer that V8 stores without a heap object on every machine. */
const SMALL = 0x3fff_ffff;
const INT64_MIN = -(2n ** 63n);
const INT64_MAX = 2n ** 63n - 1n;

function rejectValue(message: string): EncodeError {
  return new EncodeError({ reason: 'REQUEST_INVALID', field: '', message });
}

/**
 * Writes protobuf's wire format to a buffer that grows and is reused. The next use overwrites the
 * result of `view`. The result of `finish` is a copy that the caller owns.
 */
export class Writer {
  /** The buffer, valid up to `position`. A new one replaces it when it grows. */
  bytes: Uint8Array;
  /** Bytes written so far. */
  position = 0;
  /** For formats that change over time: the feature level to write. The contract does not use it. */
  level = 0;

  constructor(capacity = 1_024) {
    this.bytes = new Uint8Array(capacity);
  }

  /** Drops the content and keeps the buffer. */
  reset(): void {
    this.position = 0;
  }

  /** Returns a copy of the bytes written. */
  finish(): Uint8Array {
    return this.bytes.slice(0, this.position);
  }

  /** Returns the bytes written without copying them. Valid until the next use. */
  view(): Uint8Array {
    return this.bytes.subarray(0, this.position);
  }

  /** Makes room for `size` more bytes. */
  reserve(size: number): void {
    if (this.position + size <= this.bytes.length) return;
    const grown = new Uint8Array(Math.max(this.bytes.length * 2, this.position + size));
    grown.set(this.bytes.subarray(0, this.position));
    this.bytes = grown;
  }

  byte(value: number): void {
    this.reserve(1);
    this.bytes[this.position] = value;
    this.position += 1;
  }

  /** Writes a field's tag. */
  tag(field: number, type: WireType): void {
    this.uint32((field << 3) | type);
  }

  /** Writes an unsigned integer of up to 32 bits as a varint. */
  uint32(value: number): void {
    let rest = value >>> 0;
    if (rest !== value) throw rejectValue(`${value} is not an integer in 0..2^32-1`);
    this.reserve(5);
    const bytes = this.bytes;
    let at = this.position;
    while (rest > 0x7f) {
      bytes[at] = (rest & 0x7f) | 0x80;
      at += 1;
      rest >>>= 7;
    }
    bytes[at] = rest;
    this.position = at + 1;
  }

  /** Writes a safe integer of 0 or more as a varint. */
  uint64(value: number): void {
    if (!Number.isSafeInteger(value) || value < 0) {
      throw rejectValue(`${value} is not an integer in 0..2^53-1`);
    }
    if (value < TWO_32) this.uint32(value);
    else this.lanes(value >>> 0, Math.floor(value / TWO_32));
  }

  /** Writes a 32-bit integer as a two's complement varint. Negative ones take 10 bytes. */
  int32(value: number): void {
    if (value !== (value | 0)) throw rejectValue(`${value} is not a signed 32-bit integer`);
    this.int64(value);
  }

  /**
   * Writes a safe integer as a two's complement varint (int32 and int64). Negative ones take 10
   * bytes.
   */
  int64(value: number): void {
    if (!Number.isSafeInteger(value)) throw rejectValue(`${value} is not a safe integer`);
    if (value >= 0 && value < TWO_32) this.uint32(value);
    else this.lanes(value >>> 0, Math.floor(value / TWO_32) >>> 0);
  }

  /** Writes a signed 64-bit integer in zigzag form, from a safe number or a bigint. */
  sint64(value: number | bigint): void {
    if (typeof value === 'number') {
      if (!Number.isSafeInteger(value)) throw rejectValue(`${value} is not a safe integer`);
      if (value === (value | 0)) this.uint32(((value << 1) ^ (value >> 31)) >>> 0);
      else this.#zigzag(value >>> 0, Math.floor(value / TWO_32) | 0);
      return;
    }
    if (value < INT64_MIN || value > INT64_MAX) throw rejectValue(`${value} exceeds 64 bits`);
    this.#zigzag(Number(BigInt.asUintN(32, value)), Number(value >> 32n));
  }

  #zigzag(low: number, high: number): void {
    const sign = high >> 31;
    this.lanes(((low << 1) ^ sign) >>> 0, (((high << 1) | (low >>> 31)) ^ sign) >>> 0);
  }

  /** Writes 64 bits, given as two unsigned halves, as a varint. */
  lanes(low: number, high: number): void {
    this.reserve(10);
    const bytes = this.bytes;
    let lo = low;
    let hi = high;
    let at = this.position;
    while (hi !== 0 || lo > 0x7f) {
      bytes[at] = (lo & 0x7f) | 0x80;
      at += 1;
      lo = ((lo >>> 7) | (hi << 25)) >>> 0;
      hi >>>= 7;
    }
    bytes[at] = lo;
    this.position = at + 1;
  }

  /** Writes four bytes, little-endian. */
  fixed32(value: number): void {
    this.reserve(4);
    const { bytes, position } = this;
    bytes[position] = value;
    bytes[position + 1] = value >>> 8;
    bytes[position + 2] = value >>> 16;
    bytes[position + 3] = value >>> 24;
    this.position = position + 4;
  }

  /** Writes an IEEE 754 double, little-endian. */
  double(value: number): void {
    scratch.setFloat64(0, value, true);
    this.fixed32(scratch.getUint32(0, true));
    this.fixed32(scratch.getUint32(4, true));
  }

  /** Writes bytes without a length. */
  raw(source: Uint8Array): void {
    this.reserve(source.length);
    this.bytes.set(source, this.position);
    this.position += source.length;
  }

  /** Writes a length and the bytes. */
  lengthDelimited(source: Uint8Array): void {
    this.uint32(source.length);
    this.raw(source);
  }

  /** Writes a string with its length. Throws EncodeError if it has a lone surrogate. */
  string(text: string): void {
    const mark = this.open();
    this.utf8(text);
    const size = this.position - mark;
    if (size < 0x80) this.bytes[mark - 1] = size;
    else this.close(mark);
  }

  /** Writes a string without a length. Throws EncodeError if it has a lone surrogate. */
  utf8(text: string): void {
    this.reserve(text.length * 3);
    const end = writeUtf8(text, this.bytes, this.position);
    if (end < 0) {
      const message = 'string has a lone surrogate';
      throw new EncodeError({ reason: 'VALUE_INVALID', field: '', message });
    }
    this.position = end;
  }

  /** Starts a nested message of unknown length. Pass the returned mark to `close`. */
  open(): number {
    this.reserve(1);
    this.position += 1;
    return this.position;
  }

  /** Ends the nested message that started at `mark` and inserts its length. */
  close(mark: number): void {
    const size = this.position - mark;
    if (size < 0x80) {
      this.bytes[mark - 1] = size;
      return;
    }
    const extra = varintSize(size) - 1;
    this.reserve(extra);
    this.bytes.copyWithin(mark + extra, mark, this.position);
    this.position = mark - 1;
    this.uint32(size);
    this.position = mark + extra + size;
  }
}

/** Returns the size of an unsigned integer of up to 32 bits as a minimal varint. */
export function varintSize(value: number): number {
  if (value < 0x80) return 1;
  if (value < 0x4000) return 2;
  if (value < 0x20_0000) return 3;
  return value < 0x1000_0000 ? 4 : 5;
}

/** An empty field has 2 bytes, but needs 100 in memory. So many are decoded in about 20 ms. */
const requestFieldsMax = 131_072;

/** Creates the error for bytes that are not protobuf's wire format. */
export function malformed(
  message: string,
  reason: InvalidReason = 'MALFORMED_MESSAGE',
): DecodeError {
  return new DecodeError({ reason, field: '', message });
}

/**
 * Reads protobuf's wire format strictly. Throws DecodeError if a value is cut off, longer than 64
 * bits, not exactly representable or not UTF-8. Returned bytes are views of the source, not copies.
 */
export class Reader {
  /** The source. */
  readonly bytes: Uint8Array;
  /** Offset of the next byte to read. */
  position: number;
  /** End of the current message. The reader never reads beyond it. */
  end: number;
  /** The unsigned halves of the number that `lanes` read last. */
  low = 0;
  /** See `low`. */
  high = 0;
  /** True for requests: `unknown` then rejects fields instead of skipping them, and their number is limited. */
  rejectsUnknown = false;
  /** Number of fields that were read, also in nested messages. */
  #fields = 0;

  constructor(bytes: Uint8Array, start = 0, end: number = bytes.length) {
    this.bytes = bytes;
    this.position = start;
    this.end = end;
  }

  /** Reads a varint of up to 64 bits into `low` and `high`. */
  lanes(): void {
    let low = 0;
    let high = 0;
    let at = this.position;
    for (let shift = 0; shift < 70; shift += 7) {
      if (at >= this.end) throw malformed('message ends inside a varint');
      const byte = byteAt(this.bytes, at);
      const bits = byte & 0x7f;
      at += 1;
      if (shift < 28) low |= bits << shift;
      else if (shift === 28) {
        low |= bits << 28;
        high = bits >>> 4;
      } else if (shift < 63) high |= bits << (shift - 32);
      else if (byte > 1) throw malformed('varint exceeds 64 bits');
      else high |= bits << 31;
      if (byte < 0x80) {
        this.low = low >>> 0;
        this.high = high >>> 0;
        this.position = at;
        return;
      }
    }
  }

  /** Reads an unsigned integer of up to 32 bits. */
  uint32(): number {
    if (this.position < this.end) {
      const byte = byteAt(this.bytes, this.position);
      if (byte < 0x80) {
        this.position += 1;
        return byte;
      }
    }
    this.lanes();
    if (this.high !== 0) throw malformed('unsigned integer exceeds 32 bits');
    return this.low;
  }

  /** Reads a field's tag: number << 3 | wire type. Rejects field number 0. */
  tag(): number {
    this.#fields += 1;
    if (this.rejectsUnknown && this.#fields > requestFieldsMax)
      throw malformed(
        `a request can have at most ${requestFieldsMax} fields; split it`,
        'REQUEST_TOO_LARGE',
      );
    const tag = this.uint32();
    if (tag < 8) throw malformed('field number 0');
    return tag;
  }

  /** Reads an unsigned integer. Rejects numbers above 2^53-1. */
  uint64(): number {
    this.lanes();
    if (this.high > 0x1f_ffff) throw malformed('unsigned integer exceeds 2^53-1');
    // Most numbers are small, and V8 stores small integers without extra memory.
    if (this.high === 0 && this.low <= SMALL) return this.low | 0;
    return this.high * TWO_32 + this.low;
  }

  /** Reads a two's complement integer within ±(2^53-1). */
  int64(): number {
    this.lanes();
    const value = (this.high | 0) * TWO_32 + this.low;
    if (!Number.isSafeInteger(value)) throw malformed('integer exceeds 2^53-1');
    return value;
  }

  /** Reads a 32-bit two's complement integer. */
  int32(): number {
    this.lanes();
    const value = this.low | 0;
    if ((this.high | 0) !== value >> 31) throw malformed('integer exceeds 32 bits');
    return value;
  }

  /** Reads a 64-bit zigzag integer. Returns a number if it is safe, otherwise a bigint. */
  sint64(): number | bigint {
    this.lanes();
    return unzigzag(this.low, this.high);
  }

  /** Reads a boolean. As protobuf specifies, every number except 0 is true. */
  bool(): boolean {
    this.lanes();
    return this.low !== 0 || this.high !== 0;
  }

  /** Reads four bytes, little-endian, unsigned. */
  fixed32(): number {
    const at = this.advance(4);
    const { bytes } = this;
    const upper = byteAt(bytes, at + 3) * 0x100_0000;
    return (
      upper + (byteAt(bytes, at) | (byteAt(bytes, at + 1) << 8) | (byteAt(bytes, at + 2) << 16))
    );
  }

  /** Reads an IEEE 754 double. */
  double(): number {
    return doubleOf(this.fixed32(), this.fixed32());
  }

  /** Reads a length. Rejects it if it exceeds the message. */
  length(): number {
    const size = this.uint32();
    if (size > this.end - this.position) throw malformed('message ends inside a field');
    return size;
  }

  /** Reads a length and returns a view of that many bytes. */
  lengthDelimited(): Uint8Array {
    const size = this.length();
    this.position += size;
    return this.bytes.subarray(this.position - size, this.position);
  }

  /** Reads a length and a string. */
  string(): string {
    const size = this.length();
    const start = this.advance(size);
    const text = readUtf8(this.bytes, start, start + size);
    if (text === undefined) throw malformed('string is not well-formed UTF-8', 'VALUE_INVALID');
    return text;
  }

  /** Skips `size` bytes and returns their start. */
  advance(size: number): number {
    const start = this.position;
    if (size > this.end - start) throw malformed('message ends inside a field');
    this.position = start + size;
    return start;
  }

  /** Handles an unknown field: rejects or skips it. */
  unknown(tag: number): void {
    if (this.rejectsUnknown) throw malformed(`field ${tag >>> 3} is unknown`, 'UNKNOWN_FIELD');
    this.skip(tag);
  }

  /** Skips the content of an unknown field. Rejects groups. */
  skip(tag: number): void {
    const type = tag & 7;
    if (type === WireType.VARINT) this.lanes();
    else if (type === WireType.FIXED64) this.advance(8);
    else if (type === WireType.LENGTH) this.advance(this.length());
    else if (type === WireType.FIXED32) this.advance(4);
    else throw malformed(`wire type ${type} is not supported`);
  }
}

/**
 * Converts the halves of a zigzag varint to an integer: a number if it is safe, otherwise a bigint.
 */
export function unzigzag(low: number, high: number): number | bigint {
  if (high === 0) return low & 1 ? -(low >>> 1) - 1 : low >>> 1;
  const sign = -(low & 1);
  const lo = (((low >>> 1) | (high << 31)) ^ sign) >>> 0;
  const hi = (high >>> 1) ^ sign;
  const value = hi * TWO_32 + lo;
  return Number.isSafeInteger(value) ? value : (BigInt(hi) << 32n) | BigInt(lo);
}

const scratch = new DataView(new ArrayBuffer(8));

/** Converts two unsigned halves to a double. */
export function doubleOf(low: number, high: number): number {
  scratch.setUint32(0, low, true);
  scratch.setUint32(4, high, true);
  return scratch.getFloat64(0, true);
}
