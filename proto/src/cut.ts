/** What a split moves to its new partition (protocol, "Splits"). */
import { equalBytes } from './bytes.ts';
import type { FieldPath } from './field-path.ts';
import { hash32 } from './hash.ts';
import { keyOf, writeFieldKey } from './key.ts';
import { allHashes, type HashRange, KeyHasher } from './key-hash.ts';
import { noMeter } from './meter.ts';
import { tagsOf } from './slots.ts';
import type { FieldOffsets } from './stored.ts';
import type { Template } from './template.ts';
import type { Value } from './value.ts';
import { Writer } from './wire.ts';

export interface Cut {
  /** Without `tags`, all slots from this one on move. */
  readonly slot: number;
  /** Otherwise only tuples of these tags move. All are in one space. */
  readonly tags?: readonly TagCut[] | undefined;
}

/** The tuples with a tag whose keys have at least some hash. With the hash 0, that is all of them. */
export interface TagCut {
  readonly space: number;
  readonly slot: number;
  /** A tag, or all that share a definition. */
  readonly tags: readonly Value[];
  /** Empty if the hash is 0. */
  readonly key: readonly FieldPath[];
  readonly hash: number;
}

/** A partition has split into itself and a child. */
export interface Split {
  readonly parent: number;
  readonly child: number;
  readonly cut: Cut;
}

/** A tag as a cut sees it. `key` is its key encoding. */
export interface PlacedTag {
  readonly space: number;
  readonly slot: number;
  readonly key: Uint8Array;
}

const tagKey = new Writer(1_024);

/** Finds a value by the key encoding of a tag. */
export class TagMap<Item> {
  readonly #byHash = new Map<number, { readonly key: Uint8Array; readonly item: Item }[]>();

  get size(): number {
    return this.#byHash.size;
  }

  add(key: Uint8Array, item: Item): void {
    const hash = hash32(key);
    this.#byHash.set(hash, [...(this.#byHash.get(hash) ?? []), { key, item }]);
  }

  get(key: Uint8Array, length: number = key.length): Item | undefined {
    return this.#byHash
      .get(hash32(key, 0, length))
      ?.find((each) => equalBytes(each.key, 0, each.key.length, key, 0, length))?.item;
  }

  /** The value for the tag of a canonical tuple. */
  ofTuple(tuple: Uint8Array, offsets: FieldOffsets): Item | undefined {
    tagKey.reset();
    writeFieldKey(tagKey, tuple, offsets, 0);
    return this.get(tagKey.bytes, tagKey.position);
  }
}

const compiledCuts = new WeakMap<Cut, CompiledCut>();

/** Says which tuples a cut moves, if its parent has them. */
export class CompiledCut {
  /** Undefined for a cut between slots, which concerns all spaces. */
  readonly space: number | undefined;
  readonly #slot: number;
  readonly #tags = new TagMap<{ readonly cut: TagCut; readonly hasher: KeyHasher }>();

  static of(cut: Cut): CompiledCut {
    const compiled = compiledCuts.get(cut) ?? new CompiledCut(cut);
    compiledCuts.set(cut, compiled);
    return compiled;
  }

  private constructor({ slot, tags = [] }: Cut) {
    this.space = tags[0]?.space;
    this.#slot = slot;
    for (const cut of tags)
      for (const tag of cut.tags)
        this.#tags.add(keyOf(tag), { cut, hasher: new KeyHasher(cut.key) });
  }

  /** Whether it can move tuples of a space. */
  concerns(space: number): boolean {
    return (this.space ?? space) === space;
  }

  /** What it says about the tag with this key encoding. */
  ofTag(space: number, key: Uint8Array): TagCut | undefined {
    return this.space === space ? this.#tags.get(key)?.cut : undefined;
  }

  /** The same for the tag of a canonical tuple. */
  ofTuple(space: number, tuple: Uint8Array, offsets: FieldOffsets): TagCut | undefined {
    return this.space === space ? this.#tags.ofTuple(tuple, offsets)?.cut : undefined;
  }

  /** The lowest hash of a tag that it moves. Undefined if it moves none. */
  movesFrom({ space, slot, key }: PlacedTag): number | undefined {
    if (this.space !== undefined) return this.ofTag(space, key)?.hash;
    return slot >= this.#slot ? 0 : undefined;
  }

  /** Whether it moves a canonical tuple in this slot. */
  moves(space: number, slot: number, tuple: Uint8Array, offsets: FieldOffsets): boolean {
    if (this.space !== space) return this.space === undefined && slot >= this.#slot;
    const found = this.#tags.ofTuple(tuple, offsets);
    return found !== undefined && found.hasher.hashTuple(tuple, offsets, noMeter) >= found.cut.hash;
  }

  /** Whether a cut between tags or keys can move a match. */
  mayMoveMatch({ alternatives }: Template): boolean {
    return alternatives.some(
      (pattern) =>
        tagsOf(pattern.matchers[0])?.some((key) => {
          const found = this.#tags.get(key);
          return found && found.hasher.rangeOfPattern(pattern).to > found.cut.hash;
        }) ?? true,
    );
  }
}

/** The hashes of a tag in each partition that has some, after these splits. `root` had them all before. */
export function hashesByPartition(
  splits: readonly Split[],
  root: number,
  tag: PlacedTag,
): ReadonlyMap<number, HashRange> {
  const ranges = new Map([[root, allHashes]]);
  for (const { parent, child, cut } of splits) {
    // An earlier partition can have had the same number.
    ranges.delete(child);
    const range = ranges.get(parent);
    const hash = range && CompiledCut.of(cut).movesFrom(tag);
    if (range === undefined || hash === undefined || hash >= range.to) continue;
    if (hash > range.from) ranges.set(parent, { from: range.from, to: hash });
    else ranges.delete(parent);
    ranges.set(child, { from: Math.max(hash, range.from), to: range.to });
  }
  return ranges;
}

/** The partition that has the tags of a slot after these splits, except those that a cut names. `root` had it before. */
export function partitionOfSlot(splits: readonly Split[], root: number, slot: number): number {
  let partition = root;
  for (const { parent, child, cut } of splits)
    if (parent === partition && !cut.tags?.length && slot >= cut.slot) partition = child;
  return partition;
}
