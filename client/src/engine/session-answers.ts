/**
 * Decodes the answers of OpenSession and KeepSession, and says how often a session is renewed.
 * Imports only the wire format, because the heartbeat thread loads this file as well.
 */
import { Reader } from '@tuplet/proto/wire';

/** Number of keep-alives per lease. Two can be lost. */
export const keepsPerLease = 3;

const VARINT_1 = 0x08;
const VARINT_2 = 0x10;
const LENGTH_1 = 0x0a;
const LENGTH_2 = 0x12;

/** Reads a Duration in milliseconds. Throws DecodeError. */
function readDuration(bytes: Uint8Array, start: number, end: number): number {
  const reader = new Reader(bytes, start, end);
  let ms = 0;
  while (reader.position < end) {
    const tag = reader.tag();
    if (tag === VARINT_1) ms += reader.int64() * 1_000;
    else if (tag === VARINT_2) ms += reader.int32() / 1_000_000;
    else reader.skip(tag);
  }
  return ms;
}

interface SessionAnswer {
  /** The session's id. 0 in the answer of KeepSession. */
  readonly id: number;
  readonly leaseMs: number;
}

/** Reads the answer of OpenSession (id 1, lease 2). Throws DecodeError. */
export function readOpened(bytes: Uint8Array, start: number, end: number): SessionAnswer {
  const reader = new Reader(bytes, start, end);
  let id = 0;
  let leaseMs = 0;
  while (reader.position < end) {
    const tag = reader.tag();
    if (tag === VARINT_1) id = reader.uint64();
    else if (tag === LENGTH_2) leaseMs = readNestedDuration(reader);
    else reader.skip(tag);
  }
  return { id, leaseMs };
}

/** Reads the answer of KeepSession (lease 1). Throws DecodeError. */
export function readKept(bytes: Uint8Array, start: number, end: number): SessionAnswer {
  const reader = new Reader(bytes, start, end);
  let leaseMs = 0;
  while (reader.position < end) {
    const tag = reader.tag();
    if (tag === LENGTH_1) leaseMs = readNestedDuration(reader);
    else reader.skip(tag);
  }
  return { id: 0, leaseMs };
}

function readNestedDuration(reader: Reader): number {
  const size = reader.length();
  const start = reader.advance(size);
  return readDuration(reader.bytes, start, start + size);
}
