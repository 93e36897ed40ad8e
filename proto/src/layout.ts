/** Finds the partitions of tuples and templates in a cluster whose partitions can have split (semantics 6.6). */
import { equalBytes, type Run } from './bytes.ts';
import { type FieldPath, located, locateInside, writePathKey } from './field-path.ts';
import { hash32 } from './hash.ts';
import { KEY_END, keyOf, keyOfStored, writeFieldKey, writeKey } from './key.ts';
import { limits } from './limits.ts';
import { type Routing, tagsOf } from './slots.ts';
import type { FieldOffsets } from './stored.ts';
import {
  type CompiledMatcher,
  type CompiledPattern,
  fixedValue,
  type Template,
} from './template.ts';
import type { Value } from './value.ts';
import { Writer } from './wire.ts';

/** What a split moves to the new partition. */
export interface Cut {
  /** Without `keys`, all slots from this one on move. Otherwise this is the slot of the tag. */
  readonly slot: number;
  /** Set if only some keys of one definition move: those whose hash is at least `hash`. */
  readonly keys?:
    | {
        readonly space: number;
        readonly tags: readonly Value[];
        readonly key: readonly FieldPath[];
        readonly hash: number;
      }
    | undefined;
}

/** A partition has split into itself and a child. */
export interface Split {
  readonly parent: number;
  readonly child: number;
  readonly cut: Cut;
}

/** The partitions in which a template can match. */
export interface TemplatePlace {
  /** Sorted. Undefined: all. */
  readonly partitions: readonly number[] | undefined;
  /** Set if the template is pinned (semantics 6.8). */
  readonly slot: number | undefined;
}

const keys = new Writer(1_024);
const anywhere: TemplatePlace = { partitions: undefined, slot: undefined };

/** Recognizes the tuples of a definition, and hashes their keys to 32 bits. */
export class KeyedTags {
  readonly #tags: readonly Uint8Array[];
  readonly #key: readonly FieldPath[];

  constructor({ tags, key }: Pick<NonNullable<Cut['keys']>, 'tags' | 'key'>) {
    this.#tags = tags.map(keyOf);
    this.#key = key;
  }

  /** Whether one of the tags has this key encoding. */
  hasTag(key: Uint8Array, length: number = key.length): boolean {
    return this.#tags.some((tag) => equalBytes(tag, 0, tag.length, key, 0, length));
  }

  /** Whether a canonical tuple has one of the tags. */
  has(tuple: Uint8Array, offsets: FieldOffsets): boolean {
    keys.reset();
    writeFieldKey(keys, tuple, offsets, 0);
    return this.hasTag(keys.bytes, keys.position);
  }

  /** H of the key encodings of the key's fields. A missing field counts as a 0 byte. */
  hashTuple(tuple: Uint8Array, offsets: FieldOffsets): number {
    keys.reset();
    for (const path of this.#key) writePathKey(keys, path, tuple, offsets);
    return hash32(keys.bytes, 0, keys.position);
  }

  /** The same for the argument of `get`, which is a list if the key has several fields. */
  hashKey(key: Uint8Array): number {
    const encoded = keyOfStored(key, 0, key.length);
    // The key encoding of a list is those of its elements, between two bytes.
    return this.#key.length === 1 ? hash32(encoded) : hash32(encoded.subarray(1, -1));
  }

  /** The hash of all matches of an alternative. Undefined if it does not fix the key. */
  hashPattern({ matchers, rest }: CompiledPattern): number | undefined {
    keys.reset();
    for (const path of this.#key) {
      const matcher = matchers[path.field];
      const value = matcher === undefined && !rest ? 'missing' : fixedAt(matcher, path.keys);
      if (value === undefined) return undefined;
      if (value === 'missing') keys.byte(KEY_END);
      else writeKey(keys, value.bytes, value.start, value.end);
    }
    return hash32(keys.bytes, 0, keys.position);
  }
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

/** A definition whose tuples are in several partitions. */
interface SplitTags {
  readonly slot: number;
  readonly tags: KeyedTags;
  /** The splits between its keys. */
  readonly splits: Split[];
}

/** Where the tuples of one space are. */
export class Layout {
  readonly routing: Routing;
  readonly #initialPartitions: number;
  /** Those that can move tuples of this space, the oldest first. */
  readonly #splits: readonly Split[];
  readonly #splitTags: SplitTags[] = [];

  /** `splits` are those of the cluster, the oldest first. */
  constructor(
    space: { readonly id: number; readonly routing: Routing },
    initialPartitions: number,
    splits: readonly Split[],
  ) {
    this.routing = space.routing;
    this.#initialPartitions = initialPartitions;
    this.#splits = splits.filter(({ cut }) => (cut.keys?.space ?? space.id) === space.id);
    for (const split of this.#splits) {
      const { slot, keys: moved } = split.cut;
      if (moved === undefined) continue;
      const known = this.#splitTagsOf(keyOf(moved.tags[0] ?? null));
      if (known !== undefined) known.splits.push(split);
      else this.#splitTags.push({ slot, tags: new KeyedTags(moved), splits: [split] });
    }
  }

  /** The partition of a canonical tuple in this slot. */
  partitionOfTuple(slot: number, tuple: Uint8Array, offsets: FieldOffsets): number {
    for (const split of this.#splitTags)
      if (split.slot === slot && split.tags.has(tuple, offsets))
        return this.#find(slot, split, split.tags.hashTuple(tuple, offsets));
    return this.#find(slot);
  }

  /** The partition of the tuple with a unique key. Both arguments are canonical stored values. */
  partitionOfKey(tag: Uint8Array, key: Uint8Array): number {
    const tagKey = keyOfStored(tag, 0, tag.length);
    const split = this.#splitTagsOf(tagKey);
    if (split !== undefined) return this.#find(split.slot, split, split.tags.hashKey(key));
    return this.#find(this.routing.slotOfKey(tagKey));
  }

  /** The partitions that can have tuples with a tag. The first one has the lowest hashes. */
  partitionsOfTag(tag: Value): readonly number[] {
    const first = this.#find(this.routing.slotOfTag(tag));
    const others = this.#splitTagsOf(keyOf(tag))?.splits.map(({ child }) => child) ?? [];
    return [first, ...others];
  }

  /** The partitions in which a template can match. */
  placeOfTemplate(template: Template): TemplatePlace {
    const where = this.routing.slotsOfTemplate(template);
    if (where.kind === 'all' || (where.kind === 'slots' && where.slots.length === 0))
      return anywhere;
    const slots = where.kind === 'pinned' ? [where.slot] : where.slots;
    const slot = where.kind === 'pinned' ? where.slot : undefined;
    if (this.#splitTags.some((split) => slots.includes(split.slot)))
      return this.#placeAmongKeys(template, slots, slot);
    if (slot !== undefined) return { partitions: [this.#find(slot)], slot };
    return { partitions: sorted(slots.map((each) => this.#find(each))), slot };
  }

  #placeAmongKeys(
    { alternatives }: Template,
    slots: readonly number[],
    slot: number | undefined,
  ): TemplatePlace {
    const partitions = slots
      .filter((each) => !this.#splitTags.some((split) => split.slot === each))
      .map((each) => this.#find(each));
    const hashes = new Set<number | undefined>();
    for (const pattern of alternatives)
      for (const tag of tagsOf(pattern.matchers[0]) ?? []) {
        const split = this.#splitTagsOf(tag);
        const hash = split?.tags.hashPattern(pattern);
        hashes.add(split === undefined ? -1 : hash);
        // Another tag can have the same slot as one that has split.
        if (split === undefined) partitions.push(...slots.map((each) => this.#find(each)));
        else if (hash !== undefined) partitions.push(this.#find(split.slot, split, hash));
        else partitions.push(this.#find(split.slot), ...split.splits.map(({ child }) => child));
      }
    const hasOneKey = hashes.size === 1 && !hashes.has(undefined);
    return { partitions: sorted(partitions), slot: hasOneKey ? slot : undefined };
  }

  #splitTagsOf(tag: Uint8Array): SplitTags | undefined {
    return this.#splitTags.find(({ tags }) => tags.hasTag(tag));
  }

  /** Follows a tuple from its initial partition through all splits. */
  #find(slot: number, tags?: SplitTags, hash = 0): number {
    let partition = initialPartitionOf(slot, this.#initialPartitions);
    for (const split of this.#splits) {
      if (split.parent !== partition) continue;
      const { cut } = split;
      const hasMoved =
        cut.keys === undefined
          ? slot >= cut.slot
          : hash >= cut.keys.hash && tags?.splits.includes(split);
      if (hasMoved) partition = split.child;
    }
    return partition;
  }
}

/**
 * The partition of the first change with the highest rank is the home of a commit (protocol T3). The home usually commits
 * without an intent, so the changes that are most likely to hit contended records rank highest. Only the home
 * can offset its growth against what other parts remove, so writes rank above deletes.
 */
export const homeRanks = {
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

function sorted(partitions: readonly number[]): number[] {
  return [...new Set(partitions)].sort((one, other) => one - other);
}

/** The partition that had a slot when the cluster was created, from 1. These have equal blocks of slots. */
export function initialPartitionOf(slot: number, initialPartitions: number): number {
  return 1 + Math.floor((slot * initialPartitions) / limits.slotCount);
}

/**
 * An id is this, plus 256 times a counter, plus the number of the partition that has assigned it. So is a revision,
 * unless it is a plain log index below this.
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
