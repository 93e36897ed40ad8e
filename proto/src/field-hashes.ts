/** Hashes the fields that a template fixes, so that a tuple finds the waiting templates that may match it. */
import { hash32 } from './hash.ts';
import { KEY_END, writeFieldKey, writeKey } from './key.ts';
import { countBytes, type Meter } from './meter.ts';
import type { FieldOffsets } from './stored.ts';
import { type CompiledPattern, fixedValue } from './template.ts';
import { Writer } from './wire.ts';

/** All longer keys have the same hash, so that a large field need not be read. In bytes. */
const hashedKeyBytesMax = 16_384;
const longKeyHash = 1;
/** A stored value is at most 4 times as large as its key, so a larger field has a long key. 8 leaves a margin. */
const readFieldBytesMax = 8 * hashedKeyBytesMax;

const keys = new Writer(1_024);

/** The hashes of one canonical tuple. It encodes each field only once, however many shapes contain it. */
export class FieldHashes {
  readonly #tuple: Uint8Array;
  readonly #offsets: FieldOffsets;
  readonly #meter: Meter;
  readonly #hashes: (number | undefined)[] = [];

  constructor(tuple: Uint8Array, offsets: FieldOffsets, meter: Meter) {
    this.#meter = meter;
    this.#tuple = tuple;
    this.#offsets = offsets;
  }

  /**
   * The hash of some fields, in 32 bits. It is 0 without fields, and `hashOfKey` of the key encoding for one
   * field. A missing field counts as a 0 byte.
   */
  of(fields: readonly number[]): number {
    let hash = 0;
    for (const field of fields) hash = combine(hash, this.#hashes[field] ?? this.#hashField(field));
    return hash;
  }

  #hashField(field: number): number {
    const offsets = this.#offsets;
    const size = field < offsets.arity ? offsets.end(field) - offsets.start(field) : 0;
    if (size > readFieldBytesMax) return longKeyHash;
    keys.reset();
    writeFieldKey(keys, this.#tuple, offsets, field);
    countBytes(this.#meter, keys.position);
    const hash = hashOfKey(keys.bytes, keys.position);
    this.#hashes[field] = hash;
    return hash;
  }
}

/** The hash of one field, from its key encoding in the first `size` bytes of `key`. */
export function hashOfKey(key: Uint8Array, size: number = key.length): number {
  return size > hashedKeyBytesMax ? longKeyHash : hash32(key, 0, size);
}

/**
 * Returns the hash over `fields` that every tuple matched by an alternative has. The fields must
 * belong to the alternative's shape.
 */
export function hashOfPattern(pattern: CompiledPattern, fields: readonly number[]): number {
  let hash = 0;
  for (const field of fields) {
    const fixed = fixedValue(pattern.matchers[field]);
    keys.reset();
    if (fixed === null) keys.byte(KEY_END);
    else writeKey(keys, fixed.bytes, fixed.start, fixed.end);
    hash = combine(hash, hashOfKey(keys.bytes, keys.position));
  }
  return hash;
}

function combine(hash: number, next: number): number {
  return (Math.imul(hash, 31) + next) >>> 0;
}
