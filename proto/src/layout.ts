/** Finds the partitions of tuples and templates in a cluster whose partitions can have split (semantics 6.6). */
import { CompiledCut, hashesByPartition, partitionOfSlot, type Split, TagMap } from './cut.ts';
import { keyOf, keyOfStored } from './key.ts';
import { allHashes, type HashRange, KeyHasher } from './key-hash.ts';
import { noMeter } from './meter.ts';
import { initialPartitionOf, type Routing, tagsOf } from './slots.ts';
import type { FieldOffsets } from './stored.ts';
import type { Template } from './template.ts';
import type { Value } from './value.ts';

/** The tuples of a tag that one partition has. */
export interface TagPart extends HashRange {
  readonly partition: number;
}

/** A tag that a cut names. */
interface MovedTag {
  readonly hasher: KeyHasher;
  /** The lowest hashes first. */
  readonly parts: readonly TagPart[];
}

/** Where the tuples of one space are. */
export class Layout {
  readonly routing: Routing;
  readonly #initialPartitions: number;
  /** Those that can move tuples of this space, the oldest first. */
  readonly #splits: readonly Split[];
  readonly #moved = new TagMap<MovedTag>();
  /** All partitions that can have its tuples, sorted. Undefined if it is spread. */
  readonly #all: readonly number[] | undefined;

  /** `splits` are those of the cluster, the oldest first. */
  constructor(
    { id: space, routing }: { readonly id: number; readonly routing: Routing },
    initialPartitions: number,
    splits: readonly Split[],
  ) {
    this.routing = routing;
    this.#initialPartitions = initialPartitions;
    this.#splits = splits.filter(({ cut }) => CompiledCut.of(cut).concerns(space));
    const cuts = this.#splits.flatMap(({ cut }) => cut.tags ?? []);
    const holders: number[] = [];
    // Only the cuts between keys have the key.
    for (const cut of cuts.sort((one, other) => other.hash - one.hash))
      for (const key of cut.tags.map(keyOf)) {
        if (this.#moved.get(key) !== undefined) continue;
        const slot = routing.slotOfKey(key);
        const root = initialPartitionOf(slot, initialPartitions);
        const ranges = hashesByPartition(this.#splits, root, { space, slot, key });
        const parts = Array.from(ranges, ([partition, range]) => ({ partition, ...range }));
        parts.sort((one, other) => one.from - other.from);
        this.#moved.add(key, { hasher: new KeyHasher(cut.key), parts });
        holders.push(...ranges.keys());
      }
    const { firstSlot } = routing;
    this.#all = firstSlot === undefined ? undefined : sorted([this.#ofSlot(firstSlot), ...holders]);
  }

  /** The partition of a canonical tuple in this slot. */
  partitionOfTuple(slot: number, tuple: Uint8Array, offsets: FieldOffsets): number {
    const moved = this.#moved.size > 0 ? this.#moved.ofTuple(tuple, offsets) : undefined;
    if (moved === undefined) return this.#ofSlot(slot);
    return partitionWith(moved, moved.hasher.hashTuple(tuple, offsets, noMeter));
  }

  /** The partition of the tuple with a unique key. Both arguments are canonical stored values. */
  partitionOfKey(tag: Uint8Array, key: Uint8Array): number {
    const tagKey = keyOfStored(tag, 0, tag.length);
    const moved = this.#moved.get(tagKey);
    if (moved === undefined) return this.#ofSlot(this.routing.slotOfKey(tagKey));
    return partitionWith(moved, moved.hasher.hashKey(key));
  }

  /** The partitions that can have tuples with a tag, the lowest hashes first. */
  partsOfTag(tag: Value): readonly TagPart[] {
    const key = keyOf(tag);
    const parts = this.#moved.get(key)?.parts;
    return parts ?? [{ partition: this.#ofSlot(this.routing.slotOfKey(key)), ...allHashes }];
  }

  /** The same without the hashes. */
  partitionsOfTag(tag: Value): readonly number[] {
    return this.partsOfTag(tag).map(({ partition }) => partition);
  }

  /** The partitions in which a template can match: at least one, sorted. Undefined: all of the cluster. */
  partitionsOfTemplate({ alternatives }: Template): readonly number[] | undefined {
    if (this.#all?.length === 1) return this.#all;
    const partitions: number[] = [];
    for (const pattern of alternatives) {
      const tags = tagsOf(pattern.matchers[0]);
      if (tags === null) return this.#all;
      for (const tag of tags) {
        const moved = this.#moved.get(tag);
        if (moved === undefined) partitions.push(this.#ofSlot(this.routing.slotOfKey(tag)));
        else {
          const { from, to } = moved.hasher.rangeOfPattern(pattern);
          for (const part of moved.parts)
            if (moved.parts.length === 1 || (part.from < to && from < part.to))
              partitions.push(part.partition);
        }
      }
    }
    return partitions.length === 0 ? this.#all : sorted(partitions);
  }

  #ofSlot(slot: number): number {
    return partitionOfSlot(this.#splits, initialPartitionOf(slot, this.#initialPartitions), slot);
  }
}

function partitionWith({ parts }: MovedTag, hash: number): number {
  return parts.find(({ to }) => hash < to)?.partition ?? 0;
}

function sorted(partitions: readonly number[]): readonly number[] {
  if (partitions.length === 1) return partitions;
  return [...new Set(partitions)].sort((one, other) => one - other);
}

/**
 * The partition of the first change with the highest rank is the home of a commit (protocol T3). The home usually commits
 * without an intent, so the changes that are most likely to hit contended records rank highest. Only the home
 * can offset its growth against what other parts remove, so writes rank above deletes.
 */
export const commitHomeRanks = {
  increment: 4,
  update: 4,
  put: 3,
  write: 3,
  delete: 2,
  cancel: 2,
  take: 1,
  complete: 1,
  saveStep: 1,
} as const;

/**
 * An id is this, plus 256 times a counter, plus the number of the partition that has assigned it. So is a revision,
 * unless it is a plain revision below this.
 */
export const idBase: number = 2 ** 44;

/** Returns the partition, from 1, that has written a tuple or opened a session. 0: none. */
export function partitionOfId(id: number): number {
  return id > idBase ? ((id - 1) & 0xff) + 1 : 0;
}

/** Returns the partition in which a tuple has got a revision, such as that of a claim (protocol Y5). */
export function partitionOfRevision(id: number, revision: number): number {
  return partitionOfId(revision) || partitionOfId(id);
}
