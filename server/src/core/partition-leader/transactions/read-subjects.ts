/** Which tuples a read or a change can concern, so that a read plans only the changes that it can see. */
import { FieldOffsets, hash32, keyOf, keyOfStored, type Template } from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import type { Defined } from '../../partition/grid/definition-table.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import type { ComparisonMeter } from '../../partition/store/comparison-meter.ts';
import { tagKeys } from '../search/conditions.ts';

/** It has only hashes: a collision just plans a change without need. */
export interface Subject {
  /** Tags that share a definition count as one, because they share its limits. Undefined: any tag. */
  readonly tag: number | undefined;
  /** Undefined: any key. No change moves a tuple to another one. */
  readonly keys: ReadonlySet<number> | undefined;
}

export const anySubject: Subject = { tag: undefined, keys: undefined };

const offsets = new FieldOffsets();

/** Whether they can have a tuple in common. `change` has at most one key. */
export function overlaps(change: Subject, read: Subject): boolean {
  if (change.tag === undefined || read.tag === undefined) return true;
  if (change.tag !== read.tag) return false;
  if (change.keys === undefined || read.keys === undefined) return true;
  for (const key of change.keys) if (read.keys.has(key)) return true;
  return false;
}

/** The narrowest subject that has the tuples of both. */
export function union(one: Subject, other: Subject): Subject {
  if (one.tag === undefined || one.tag !== other.tag) return anySubject;
  const [own, more] = [one.keys, other.keys];
  if (own === undefined || more === undefined) return { tag: one.tag, keys: undefined };
  return [...more].every((key) => own.has(key))
    ? one
    : { tag: one.tag, keys: new Set([...own, ...more]) };
}

/** Finds the subjects in one space. They are valid until a definition changes. */
export class Subjects {
  readonly #definitions: PartitionState['definitions'];
  readonly #space: SpaceId;
  readonly #comparisons: ComparisonMeter;

  constructor({ definitions, tuples }: PartitionState, space: SpaceId) {
    this.#comparisons = tuples.comparisons;
    this.#definitions = definitions;
    this.#space = space;
  }

  ofTuple(tuple: Uint8Array): Subject {
    return this.#of(tagKeyOf(tuple), ({ keyed }) => [
      keyed.hashTuple(tuple, offsets.scan(tuple), this.#comparisons),
    ]);
  }

  /** Each is the canonical tuple `[tag, key]`, and all have the same tag. */
  ofKeys(all: readonly Uint8Array[]): Subject {
    const [first] = all;
    if (first === undefined) return anySubject;
    return this.#of(tagKeyOf(first), ({ keyed }) =>
      all.map((each) => keyed.hashKey(each.subarray(offsets.scan(each).start(1)))),
    );
  }

  /** It has at most one key. */
  ofTemplate({ alternatives }: Template): Subject {
    let all: Subject | undefined;
    for (const pattern of alternatives) {
      const tags = tagKeys(pattern);
      if (tags === undefined) return anySubject;
      for (const tag of tags) {
        const own = this.#of(tag, ({ keyed }) => {
          const key = keyed.hashPattern(pattern);
          return key === undefined ? undefined : [key];
        });
        all = all === undefined ? own : union(all, own);
        if (all.tag === undefined) return all;
        if (all.keys?.size !== 1) all = { tag: all.tag, keys: undefined };
      }
    }
    return all ?? anySubject;
  }

  #of(tagKey: Uint8Array, keysIn: (defined: Defined) => readonly number[] | undefined): Subject {
    const defined = this.#definitions.ofKey(this.#space, tagKey);
    if (defined === undefined) return { tag: hash32(tagKey), keys: undefined };
    const { tags, key } = defined.definition;
    const keys = key.length > 0 ? keysIn(defined) : undefined;
    const tag = hash32(tags.length > 1 ? keyOf(tags[0] ?? null) : tagKey);
    return { tag, keys: keys && new Set(keys) };
  }
}

function tagKeyOf(tuple: Uint8Array): Uint8Array {
  offsets.scan(tuple);
  return keyOfStored(tuple, offsets.start(0), offsets.end(0));
}
