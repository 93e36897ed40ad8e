/** Computes the slot of a tuple, and the slots that a template can match. */
import { equalBytes, type Run } from './bytes.ts';
import { hash32, hashModulo } from './hash.ts';
import { keyOf, keyOfStored, writeFieldKey } from './key.ts';
import { limits } from './limits.ts';
import type { FieldOffsets } from './stored.ts';
import { type CompiledMatcher, fixedValue, type Template } from './template.ts';
import type { Value } from './value.ts';
import { Writer } from './wire.ts';

/** Tags that share a slot (semantics 6.13). */
interface TagGroup {
  readonly tags: readonly Value[];
}

/** The slots in which a template can match: exactly one, some, or any. */
type SlotsOfTemplate =
  | { readonly kind: 'pinned'; readonly slot: number }
  | { readonly kind: 'slots'; readonly slots: readonly number[] }
  | { readonly kind: 'all' };

const ALL: SlotsOfTemplate = { kind: 'all' };

/** The input of the slot hash. */
const slotInput = new Writer(1_024);

/**
 * Maps the tuples of a space to slots: slot = H(key(routing name) ‖ key(tag) ‖ 00 00) mod 4,096. For
 * a group of tags, the first one is hashed. If all tuples of the space are together, no tag is hashed.
 */
export class Routing {
  readonly #name: Uint8Array;
  /** The keys of the tags in groups with their slots, by the low bits of the key's hash. */
  readonly #grouped = new Map<
    number,
    readonly { readonly key: Uint8Array; readonly slot: number }[]
  >();
  /** The slot of all tuples, if they are together. */
  readonly #only: number | undefined;

  /** No tag may be in two groups. `together`: all tuples have the same slot. */
  constructor(routingName: string, tagGroups: readonly TagGroup[] = [], together = false) {
    this.#name = keyOf(routingName);
    this.#begin();
    this.#only = together ? this.#finish() : undefined;
    for (const { tags } of tagGroups) {
      const slot = this.slotOfTag(tags[0] ?? null);
      for (const key of tags.map(keyOf)) {
        const hash = hash32(key);
        this.#grouped.set(hash, [...(this.#grouped.get(hash) ?? []), { key, slot }]);
      }
    }
  }

  /** Returns the slot of a canonical tuple. */
  slotOfTuple(tuple: Uint8Array, offsets: FieldOffsets): number {
    if (this.#only !== undefined) return this.#only;
    this.#begin();
    writeFieldKey(slotInput, tuple, offsets, 0);
    return this.#finish();
  }

  /**
   * Returns the slots in which a template can match. Negations, ranges, prefixes and formal
   * matchers never pin a template to a slot.
   */
  slotsOfTemplate(template: Template): SlotsOfTemplate {
    if (this.#only !== undefined) return { kind: 'pinned', slot: this.#only };
    const slots = new Set<number>();
    for (const pattern of template.alternatives) {
      const tags = tagsOf(pattern.matchers[0]);
      if (tags === null) return ALL;
      for (const tag of tags) slots.add(this.slotOfKey(tag));
    }
    const sorted = [...slots].sort((a, b) => a - b);
    const [slot] = sorted;
    if (slot !== undefined && sorted.length === 1) return { kind: 'pinned', slot };
    return { kind: 'slots', slots: sorted };
  }

  /** The slot of all tuples with a tag. */
  slotOfTag(tag: Value): number {
    return this.slotOfKey(keyOf(tag));
  }

  /** The same for the key encoding of a tag. */
  slotOfKey(tagKey: Uint8Array): number {
    if (this.#only !== undefined) return this.#only;
    this.#begin();
    slotInput.raw(tagKey);
    return this.#finish();
  }

  #begin(): void {
    slotInput.reset();
    slotInput.raw(this.#name);
  }

  /** Returns the slot of the tag whose key was written since `#begin`. */
  #finish(): number {
    if (this.#grouped.size > 0) {
      const { bytes, position: end } = slotInput;
      const start = this.#name.length;
      const grouped = this.#grouped
        .get(hash32(bytes, start, end))
        ?.find(({ key }) => equalBytes(key, 0, key.length, bytes, start, end));
      if (grouped !== undefined) return grouped.slot;
    }
    slotInput.byte(0);
    slotInput.byte(0);
    return hashModulo(slotInput.bytes, 0, slotInput.position, limits.slotCount);
  }
}

/** Returns the keys of the tags that a matcher names, or null if it names none. */
export function tagsOf(matcher: CompiledMatcher | undefined): readonly Uint8Array[] | null {
  if (matcher?.kind === 'any-of') return matcher.keys;
  const fixed: Run | null = fixedValue(matcher);
  return fixed === null ? null : [keyOfStored(fixed.bytes, fixed.start, fixed.end)];
}
