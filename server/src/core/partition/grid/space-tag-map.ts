/** A table whose keys are a space and a tag. A lookup allocates nothing, because every write does one. */
import {
  compareBytes,
  type FieldOffsets,
  keyOf,
  NumberMap,
  type Value,
  Writer,
  writeFieldKey,
} from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import { tagBytesMax } from '../../../base/limits.ts';
import { isComplete } from '../store/stub.ts';

interface Tagged<Item> {
  readonly key: Uint8Array;
  readonly item: Item;
}

const keys = new Writer(1_024);

export class SpaceTagMap<Item> {
  /** Sorted by the tag's key encoding. In a hash table, a client could choose tags that collide. */
  readonly #spaces = new NumberMap<readonly Tagged<Item>[]>();

  hasSpace(space: SpaceId): boolean {
    return this.#spaces.size > 0 && this.#spaces.has(space);
  }

  /** Replaces all items of a space. */
  setSpace(space: SpaceId, items: readonly Item[], tagsOf: (item: Item) => readonly Value[]): void {
    this.#spaces.delete(space);
    this.add(space, items, tagsOf);
  }

  /** Adds items whose tags the space does not have yet. */
  add(space: SpaceId, items: readonly Item[], tagsOf: (item: Item) => readonly Value[]): void {
    const added = items.flatMap((item) => tagsOf(item).map((tag) => ({ key: keyOf(tag), item })));
    const tags = [...(this.#spaces.get(space) ?? []), ...added];
    tags.sort(({ key: one }, { key: other }) =>
      compareBytes(one, 0, one.length, other, 0, other.length),
    );
    if (tags.length > 0) this.#spaces.set(space, tags);
  }

  /** The item of the tag whose key encoding is at the beginning of `key`. */
  ofKey(space: SpaceId, key: Uint8Array, length: number = key.length): Item | undefined {
    const tags = this.#spaces.get(space);
    if (tags === undefined) return undefined;
    for (let low = 0, high = tags.length; low < high;) {
      const middle = (low + high) >>> 1;
      const each = tags[middle] as Tagged<Item>;
      const order = compareBytes(each.key, 0, each.key.length, key, 0, length);
      if (order === 0) return each.item;
      if (order < 0) low = middle + 1;
      else high = middle;
    }
    return undefined;
  }

  /** The item of the tag of a tuple or a stub. */
  ofTuple(space: SpaceId, bytes: Uint8Array, offsets: FieldOffsets): Item | undefined {
    const start = offsets.start(0);
    if (offsets.end(0) - start > tagBytesMax || !isComplete(bytes, start)) return undefined;
    keys.reset();
    writeFieldKey(keys, bytes, offsets, 0);
    return this.ofKey(space, keys.bytes, keys.position);
  }
}
