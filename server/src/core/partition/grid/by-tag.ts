/** A table whose keys are a space and a tag. A lookup allocates nothing, because every write does one. */
import {
  equalBytes,
  type FieldOffsets,
  hash32,
  keyOf,
  NumberMap,
  type Value,
  Writer,
  writeFieldKey,
} from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import { tagBytesMax } from '../../../base/limits.ts';

interface Tagged<Item> {
  readonly key: Uint8Array;
  readonly item: Item;
}

const keys = new Writer(1_024);

export class ByTag<Item> {
  /** By space, and then by the hash of the tag's key encoding. */
  readonly #spaces = new NumberMap<NumberMap<readonly Tagged<Item>[]>>();

  hasSpace(space: SpaceId): boolean {
    return this.#spaces.size > 0 && this.#spaces.has(space);
  }

  /** Replaces all items of a space. */
  setSpace(space: SpaceId, items: readonly Item[], tagsOf: (item: Item) => readonly Value[]): void {
    const tags = new NumberMap<readonly Tagged<Item>[]>();
    for (const item of items)
      for (const key of tagsOf(item).map(keyOf))
        tags.set(hash32(key), [...(tags.get(hash32(key)) ?? []), { key, item }]);
    if (tags.size === 0) this.#spaces.delete(space);
    else this.#spaces.set(space, tags);
  }

  /** The item of the tag whose key encoding is at the beginning of `key`. */
  ofKey(space: SpaceId, key: Uint8Array, length: number = key.length): Item | undefined {
    const candidates = this.#spaces.get(space)?.get(hash32(key, 0, length));
    if (candidates === undefined) return undefined;
    for (const each of candidates)
      if (equalBytes(each.key, 0, each.key.length, key, 0, length)) return each.item;
    return undefined;
  }

  /** The item of a tuple's tag. */
  ofTuple(space: SpaceId, bytes: Uint8Array, offsets: FieldOffsets): Item | undefined {
    // The first field can have megabytes. No value is this much longer than an equal one.
    if (offsets.end(0) - offsets.start(0) > 4 * tagBytesMax) return undefined;
    keys.reset();
    writeFieldKey(keys, bytes, offsets, 0);
    return this.ofKey(space, keys.bytes, keys.position);
  }
}
