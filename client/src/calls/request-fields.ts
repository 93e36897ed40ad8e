/** Converts the arguments of calls to the fields of requests. */

import { durationOfMs, limits, type SecondsAndNanos, Writer, writeTuple } from '@tuplet/proto';
import type { WriteItemInit } from '@tuplet/proto/contract';
import type { WritableTuple } from '../tuples/typed.ts';
import { invalidArgument, toStoredFields } from '../tuples/value.ts';
import { timesOfEach, type WriteManyOptions } from './options.ts';

/** Small tuples share a buffer of this size, because one for each would cost more than encoding them. */
const slabBytes = 65_536;
/** A larger tuple gets its own buffer. In bytes. */
const sharedBytesMax = 8_192;
let slab = new Writer(slabBytes);

/** Encodes a tuple of the program. Throws EncodeError. */
export function tupleBytes(tuple: unknown): Uint8Array {
  // Read the tuple first, because a getter in it could call the space again.
  const fields = toStoredFields(tuple as WritableTuple);
  if (slab.position + sharedBytesMax > slabBytes) slab = new Writer(slabBytes);
  const start = slab.position;
  writeTuple(slab, fields, limits);
  const { bytes, position } = slab;
  if (position - start <= sharedBytesMax) return bytes.subarray(start, position);
  slab.position = start;
  // Small tuples must not keep a buffer that has grown in memory.
  if (bytes.length > slabBytes) slab = new Writer(slabBytes);
  return bytes.slice(start, position);
}

/** Encodes tuples, each with its lease and delay. Throws EncodeError. */
export function toWriteItems(
  tuples: readonly unknown[],
  options: WriteManyOptions | undefined,
): WriteItemInit[] {
  const times = timesOfEach(options, tuples.length);
  return tuples.map((tuple, at) => {
    const { leaseMs, delayMs } = times(at);
    return { tuple: tupleBytes(tuple), lease: toDuration(leaseMs), delay: toDuration(delayMs) };
  });
}

/** Converts encoding errors to INVALID_ARGUMENT. */
export function checked<Result>(encode: () => Result): Result {
  try {
    return encode();
  } catch (error) {
    throw invalidArgument(error);
  }
}

/** Rounds up to whole milliseconds, as servers count. */
export function toDuration(ms: number | undefined): SecondsAndNanos | undefined {
  return ms === undefined ? undefined : durationOfMs(Math.ceil(ms));
}
