/** Hashes the keys of tuples, so that a split can divide a tag but keep related tuples together (semantics 6.17). */
import { equalBytes, type Run } from './bytes.ts';
import { type FieldPath, located, locateInside, writePathKey } from './field-path.ts';
import { hash32 } from './hash.ts';
import { KEY_END, writeKey } from './key.ts';
import type { Meter } from './meter.ts';
import { contentStart, type FieldOffsets, lengthAt, StoredTag } from './stored.ts';
import { type CompiledMatcher, type CompiledPattern, fixedValue } from './template.ts';
import { Writer } from './wire.ts';

/** Hashes are below this. */
export const hashEnd: number = 2 ** 32;

/**
 * Keys with the same first field have hashes in one aligned range of the first width. With the same two fields, it has
 * the second width.
 */
export const prefixWidths: readonly [number, number] = [2 ** 20, 2 ** 12];

/** The hashes from `from` up to, but without, `to`. */
export interface HashRange {
  readonly from: number;
  readonly to: number;
}

export const allHashes: HashRange = { from: 0, to: hashEnd };

const keys = new Writer(1_024);

/**
 * The hash of a key does not depend on its tag. It is H of the key encodings of all its fields, but its highest 12 bits
 * are those of H of the first field, and its next 8 bits those of H of the first two. A missing field counts as a 0 byte.
 */
export class KeyHasher {
  readonly #key: readonly FieldPath[];
  #hash = 0;
  /** How many fields `#hash` has. */
  #count = 0;

  constructor(key: readonly FieldPath[]) {
    this.#key = key;
  }

  hashTuple(tuple: Uint8Array, offsets: FieldOffsets, meter: Meter): number {
    this.#begin();
    for (const path of this.#key) {
      writePathKey(keys, path, tuple, offsets, meter);
      this.#addField();
    }
    return this.#hash;
  }

  /** The same for the stored argument of `get`, which is a list if the key has several fields. */
  hashKey(key: Uint8Array): number {
    this.#begin();
    if (this.#key.length === 1 || key[0] !== StoredTag.LIST) {
      writeKey(keys, key, 0, key.length);
      this.#addField();
    } else
      for (let at = contentStart(key, 0); at < key.length && this.#count < this.#key.length;) {
        const start = contentStart(key, at);
        at = start + lengthAt(key, at + 1);
        writeKey(keys, key, start, at);
        this.#addField();
      }
    return this.#hash;
  }

  /** The hash of all matches of an alternative. Undefined if it does not fix the key. */
  hashPattern(pattern: CompiledPattern): number | undefined {
    const { from, to } = this.rangeOfPattern(pattern);
    return to - from === 1 ? from : undefined;
  }

  /** The hashes that the matches of an alternative can have. */
  rangeOfPattern({ matchers, rest }: CompiledPattern): HashRange {
    this.#begin();
    for (const path of this.#key) {
      const matcher = matchers[path.field];
      const value = matcher === undefined && !rest ? 'missing' : fixedAt(matcher, path.keys);
      if (value === undefined) break;
      if (value === 'missing') keys.byte(KEY_END);
      else writeKey(keys, value.bytes, value.start, value.end);
      this.#addField();
    }
    const width = this.#count === this.#key.length ? 1 : widthAfter(this.#count);
    const from = this.#hash - (this.#hash % width);
    return { from, to: from + width };
  }

  #begin(): void {
    keys.reset();
    this.#hash = 0;
    this.#count = 0;
  }

  /** Lets the field that was just written decide the bits that the earlier ones leave open. */
  #addField(): void {
    const open = widthAfter(this.#count) - 1;
    this.#count += 1;
    // Each later field replaces the lowest bits again.
    if (this.#count > prefixWidths.length && this.#count < this.#key.length) return;
    this.#hash = ((this.#hash & ~open) | (hash32(keys.bytes, 0, keys.position) & open)) >>> 0;
  }
}

/** The number of hashes that a key can have, if so many of its first fields are known. */
function widthAfter(fields: number): number {
  return fields === 0 ? hashEnd : prefixWidths[fields === 1 ? 0 : 1];
}

/** The only value that a matcher accepts inside these keys of records. Undefined if it accepts several. */
function fixedAt(
  matcher: CompiledMatcher | undefined,
  recordKeys: readonly Uint8Array[],
): Run | 'missing' | undefined {
  const fixed = fixedValue(matcher);
  if (fixed !== null)
    return locateInside(fixed, recordKeys)
      ? { bytes: fixed.bytes, start: located.start, end: located.end }
      : 'missing';
  const [first, ...inner] = recordKeys;
  if (first === undefined || matcher?.kind !== 'record') return undefined;
  const entry = matcher.entries.find(({ key }) =>
    equalBytes(key.bytes, key.start, key.end, first, 0, first.length),
  );
  return fixedAt(entry?.matcher, inner);
}
