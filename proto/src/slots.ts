/** Computes the slot of a tuple, and the slots that a template can match. */
import type { Run } from './bytes.ts';
import { hashModulo } from './hash.ts';
import { keyOf, keyOfStored, writeFieldKey } from './key.ts';
import { limits } from './limits.ts';
import type { FieldOffsets } from './stored.ts';
import { type CompiledMatcher, fixedValue, type Template } from './template.ts';
import type { Value } from './value.ts';
import { Writer } from './wire.ts';

/** The slots form *blocks* of this many. Neither the initial partitions nor a split divide a block. */
export const blockSlots = 64;
export const blockCount: number = limits.slotCount / blockSlots;

/** The input of the slot hash. */
const slotInput = new Writer(1_024);

/**
 * Maps the tuples of a space to slots (semantics 6.1). With T = H(key(routing name) ‖ key(tag) ‖ 00 00), the slot is
 * T mod 64 in the block H(key(routing name) ‖ 00 00) mod 64. In a space that is spread, it is T mod 4,096.
 */
export class Routing {
  /** The lowest slot of its block. Undefined if the space is spread over all blocks. */
  readonly firstSlot: number | undefined;
  readonly #name: Uint8Array;

  constructor(routingName: string, isSpread: boolean) {
    this.#name = keyOf(routingName);
    this.#begin();
    this.firstSlot = isSpread ? undefined : blockSlots * hashOfInput(blockCount);
  }

  /** Returns the slot of a canonical tuple. */
  slotOfTuple(tuple: Uint8Array, offsets: FieldOffsets): number {
    this.#begin();
    writeFieldKey(slotInput, tuple, offsets, 0);
    return this.#finish();
  }

  /**
   * Returns the slots in which a template can match, sorted. Undefined if it does not name its tags: negations, ranges,
   * prefixes and formal matchers never do.
   */
  slotsOfTemplate({ alternatives }: Template): readonly number[] | undefined {
    const slots = new Set<number>();
    for (const pattern of alternatives) {
      const tags = tagsOf(pattern.matchers[0]);
      if (tags === null) return undefined;
      for (const tag of tags) slots.add(this.slotOfKey(tag));
    }
    return [...slots].sort((one, other) => one - other);
  }

  /** The slot of all tuples with a tag. */
  slotOfTag(tag: Value): number {
    return this.slotOfKey(keyOf(tag));
  }

  /** The same for the key encoding of a tag. */
  slotOfKey(tagKey: Uint8Array): number {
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
    const { firstSlot } = this;
    return firstSlot === undefined
      ? hashOfInput(limits.slotCount)
      : firstSlot + hashOfInput(blockSlots);
  }
}

function hashOfInput(modulus: number): number {
  slotInput.byte(0);
  slotInput.byte(0);
  return hashModulo(slotInput.bytes, 0, slotInput.position, modulus);
}

/** The partition that had a slot when the cluster was created, from 1. These have about equal numbers of blocks. */
export function initialPartitionOf(slot: number, initialPartitions: number): number {
  return 1 + Math.floor((Math.floor(slot / blockSlots) * initialPartitions) / blockCount);
}

/** Returns the keys of the tags that a matcher names, or null if it names none. */
export function tagsOf(matcher: CompiledMatcher | undefined): readonly Uint8Array[] | null {
  if (matcher?.kind === 'any-of') return matcher.keys;
  const fixed: Run | null = fixedValue(matcher);
  return fixed === null ? null : [keyOfStored(fixed.bytes, fixed.start, fixed.end)];
}
