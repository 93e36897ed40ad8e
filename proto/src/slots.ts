/**
 * Computes the slot and the ordered group of a tuple, and the slots that a template
 * can match.
 */
import type { Run } from './bytes.ts';
import { compareBytes, equalBytes } from './bytes.ts';
import { type Hash64, hash32, hashInto, hashModulo } from './hash.ts';
import { KEY_END, keyOf, keyOfStored, writeFieldKey, writeKey } from './key.ts';
import { limits } from './limits.ts';
import type { Problem } from './problem.ts';
import type { FieldOffsets } from './stored.ts';
import {
  type CompiledMatcher,
  type CompiledPattern,
  fixedValue,
  type Template,
} from './template.ts';
import { numberOf, type Value } from './value.ts';
import { Writer } from './wire.ts';

/** Spreads the tuples of one or more tags over several slots. */
export interface RoutingRule {
  /** The tag: a tuple's first field. */
  readonly tag: Value;
  /** Further tags. Their tuples are hashed as if they had the first tag (semantics 6.13). */
  readonly moreTags?: readonly Value[];
  /** Number of buckets, 2 to 4,096. Several buckets can share a slot. */
  readonly spread: number;
  /** The 1 to 8 other fields whose keys are hashed, in this order, from 1 (0 is the tag). */
  readonly fields: readonly number[];
  /** True if the tuples with equal values in these fields form an ordered group (semantics 7.4). */
  readonly ordered?: boolean | undefined;
}

interface CompiledRule {
  /** The key of its first tag. */
  readonly key: Uint8Array;
  readonly spread: number;
  readonly fields: readonly number[];
  readonly ordered: boolean;
  /** The slots of all its buckets. Computed when first needed. */
  slots: readonly number[] | undefined;
}

/** The slots in which a template can match: exactly one, some, or any. */
type SlotsOfTemplate =
  | { readonly kind: 'pinned'; readonly slot: number }
  | { readonly kind: 'slots'; readonly slots: readonly number[] }
  | { readonly kind: 'all' };

const ALL: SlotsOfTemplate = { kind: 'all' };

/** The input of the slot hash: key of the routing name, key of the tag, bucket. */
const slotInput = new Writer(1_024);
const bucketInput = new Writer(1_024);
const groupHash: Hash64 = { low: 0, high: 0 };

/**
 * Maps the tuples of a space to slots: slot = H(key(routing name) ‖ key(tag) ‖ b as two bytes,
 * big-endian) mod 4,096, with b = H(keys of the rule's fields, a missing one as a 0) mod spread.
 * For a tag without a rule, b = 0. For a rule with several tags, the first one is hashed. If all
 * tuples of the space are together, no tag is hashed, and b = 0.
 */
export class Routing {
  readonly #name: Uint8Array;
  /** Tags with their rules, by the low bits of the hash of the tag's key. */
  readonly #rules = new Map<
    number,
    readonly { readonly tag: Uint8Array; readonly rule: CompiledRule }[]
  >();
  readonly #hasOrder: boolean;
  /** Whether there is a rule for a tag that is a number. */
  readonly #hasNumberedTag: boolean;
  /** The slot of all tuples, if they are together. */
  readonly #only: number | undefined;

  /** The rules must have passed `checkRouting`. `together`: all tuples have the same slot. */
  constructor(routingName: string, rules: readonly RoutingRule[], together = false) {
    this.#name = keyOf(routingName);
    this.#hasOrder = rules.some(({ ordered }) => ordered === true);
    this.#hasNumberedTag = rules.flatMap(tagsOfRule).some((tag) => numberOf(tag) !== undefined);
    for (const { spread, fields, ordered = false, ...tags } of rules) {
      const rule = { key: keyOf(tags.tag), spread, fields, ordered, slots: undefined };
      for (const tag of tagsOfRule(tags).map(keyOf)) {
        const hash = hash32(tag);
        this.#rules.set(hash, [...(this.#rules.get(hash) ?? []), { tag, rule }]);
      }
    }
    this.#begin();
    this.#only = together ? finishSlot(0) : undefined;
  }

  /** Returns the slot of a canonical tuple. */
  slotOfTuple(tuple: Uint8Array, offsets: FieldOffsets): number {
    if (this.#only !== undefined) return this.#only;
    this.#begin();
    const tagStart = slotInput.position;
    writeFieldKey(slotInput, tuple, offsets, 0);
    const rule = this.#rule(tagStart);
    return finishSlot(rule === undefined ? 0 : bucketOfTuple(rule, tuple, offsets));
  }

  /**
   * Returns a hash of a canonical tuple's space and ordered group, or undefined if it is in none. If
   * two groups have the same hash, they wait for each other, and their order stays correct.
   */
  groupOfTuple(space: number, tuple: Uint8Array, offsets: FieldOffsets): number | undefined {
    if (!this.#hasOrder) return undefined;
    this.#begin();
    const tagStart = slotInput.position;
    writeFieldKey(slotInput, tuple, offsets, 0);
    const rule = this.#rule(tagStart);
    if (rule?.ordered !== true) return undefined;
    for (const field of rule.fields) writeFieldKey(slotInput, tuple, offsets, field);
    slotInput.uint32(space);
    hashInto(slotInput.bytes, 0, slotInput.position, groupHash);
    return (groupHash.high % 2 ** 20) * 2 ** 32 + groupHash.low + 1;
  }

  /**
   * Returns the slots in which a template can match. Negations, ranges, prefixes and formal
   * matchers never pin a template to a slot.
   */
  slotsOfTemplate(template: Template): SlotsOfTemplate {
    if (this.#only !== undefined) return { kind: 'pinned', slot: this.#only };
    const slots = new Set<number>();
    // A set, because a template may name the same tag a thousand times.
    const open = new Set<CompiledRule>();
    for (const pattern of template.alternatives) {
      const tags = tagsOf(pattern.matchers[0]);
      if (tags === null) return ALL;
      for (const tag of tags) {
        const found = this.#slotOf(pattern, tag);
        if (typeof found === 'number') slots.add(found);
        else open.add(found);
      }
    }
    for (const rule of open) for (const slot of this.#slotsOf(rule)) slots.add(slot);
    const isFixed = open.size === 0;
    const sorted = [...slots].sort((a, b) => a - b);
    const [slot] = sorted;
    if (isFixed && slot !== undefined && sorted.length === 1) return { kind: 'pinned', slot };
    return { kind: 'slots', slots: sorted };
  }

  /** The slots of all tuples with a tag. */
  slotsOfTag(tag: Value): readonly number[] {
    if (this.#only !== undefined) return [this.#only];
    const found = this.#slotOf({ matchers: [], rest: true }, keyOf(tag));
    return typeof found === 'number' ? [found] : this.#slotsOf(found);
  }

  /**
   * True if a number in this field can affect the slot or the ordered group of the tuples that a
   * template matches. The template must be pinned.
   */
  routesBy(template: Template, field: number): boolean {
    if (field === 0) return this.#only === undefined || this.#hasNumberedTag;
    return template.alternatives.some(({ matchers }) => {
      const tags = tagsOf(matchers[0]);
      // All tuples are together, so the template need not fix the tag.
      if (tags === null)
        return [...this.#rules.values()].flat().some(({ rule }) => rule.fields.includes(field));
      return tags.some((tag) => {
        this.#begin();
        const tagStart = slotInput.position;
        slotInput.raw(tag);
        return this.#rule(tagStart)?.fields.includes(field) === true;
      });
    });
  }

  /**
   * Returns the slot in which an alternative matches tuples of one tag, or the tag's rule if it may
   * match in several buckets.
   */
  #slotOf(pattern: CompiledPattern, tagKey: Uint8Array): number | CompiledRule {
    this.#begin();
    const tagStart = slotInput.position;
    slotInput.raw(tagKey);
    const rule = this.#rule(tagStart);
    if (rule === undefined) return finishSlot(0);
    const bucket = bucketOfPattern(rule, pattern);
    return bucket === null ? rule : finishSlot(bucket);
  }

  #slotsOf(rule: CompiledRule): readonly number[] {
    if (rule.slots !== undefined) return rule.slots;
    this.#begin();
    slotInput.raw(rule.key);
    const end = slotInput.position;
    const slots = new Set<number>();
    for (let bucket = 0; bucket < rule.spread; bucket += 1) {
      slotInput.position = end;
      slots.add(finishSlot(bucket));
    }
    rule.slots = [...slots];
    return rule.slots;
  }

  #begin(): void {
    slotInput.reset();
    slotInput.raw(this.#name);
  }

  /**
   * Returns the rule of the tag whose key starts at `start`, and replaces this key with that of the
   * rule's first tag.
   */
  #rule(start: number): CompiledRule | undefined {
    if (this.#rules.size === 0) return undefined;
    const { bytes, position: end } = slotInput;
    const rule = this.#rules
      .get(hash32(bytes, start, end))
      ?.find(({ tag }) => equalBytes(tag, 0, tag.length, bytes, start, end))?.rule;
    if (rule === undefined) return undefined;
    slotInput.position = start;
    slotInput.raw(rule.key);
    return rule;
  }
}

/** All tags of a rule. */
export function tagsOfRule({
  tag,
  moreTags = [],
}: Pick<RoutingRule, 'tag' | 'moreTags'>): readonly Value[] {
  return [tag, ...moreTags];
}

function finishSlot(bucket: number): number {
  slotInput.byte(bucket >> 8);
  slotInput.byte(bucket);
  return hashModulo(slotInput.bytes, 0, slotInput.position, limits.slotCount);
}

function bucketOfTuple(rule: CompiledRule, tuple: Uint8Array, offsets: FieldOffsets): number {
  bucketInput.reset();
  for (const field of rule.fields) writeFieldKey(bucketInput, tuple, offsets, field);
  return hashModulo(bucketInput.bytes, 0, bucketInput.position, rule.spread);
}

/**
 * Returns the bucket of all tuples that an alternative matches, or null if it does not fix a hashed
 * field. A pattern without rest also fixes the fields after its end, because they are missing.
 */
function bucketOfPattern(rule: CompiledRule, pattern: CompiledPattern): number | null {
  bucketInput.reset();
  for (const field of rule.fields) {
    const fixed = fixedValue(pattern.matchers[field]);
    if (fixed !== null) writeKey(bucketInput, fixed.bytes, fixed.start, fixed.end);
    else if (field >= pattern.matchers.length && !pattern.rest) bucketInput.byte(KEY_END);
    else return null;
  }
  return hashModulo(bucketInput.bytes, 0, bucketInput.position, rule.spread);
}

/** Returns the keys of the tags that a matcher names, or null if it names none. */
export function tagsOf(matcher: CompiledMatcher | undefined): readonly Uint8Array[] | null {
  if (matcher?.kind === 'any-of') return matcher.keys;
  const fixed: Run | null = fixedValue(matcher);
  return fixed === null ? null : [keyOfStored(fixed.bytes, fixed.start, fixed.end)];
}

/**
 * Checks a space's routing rules. Returns the problem with the rule's position (from 0), or null.
 */
export function checkRouting(rules: readonly RoutingRule[]): Problem | null {
  const keys: Uint8Array[] = [];
  for (const [index, rule] of rules.entries()) {
    const message = ruleProblem(rule);
    if (message !== null) return { reason: 'ROUTING_RULE', field: `rules[${index}]`, message };
    keys.push(...tagsOfRule(rule).map(keyOf));
  }
  keys.sort((a, b) => compareBytes(a, 0, a.length, b, 0, b.length));
  for (let i = 1; i < keys.length; i += 1) {
    const a = keys[i - 1] as Uint8Array;
    const b = keys[i] as Uint8Array;
    if (equalBytes(a, 0, a.length, b, 0, b.length)) {
      return { reason: 'ROUTING_RULE', field: 'rules', message: 'a tag occurs twice' };
    }
  }
  return null;
}

function ruleProblem({ spread, fields }: RoutingRule): string | null {
  const { spreadMin, slotCount, spreadFieldsMax, arityMax } = limits;
  if (!Number.isInteger(spread) || spread < spreadMin || spread > slotCount) {
    return `spread is ${spread}, limit ${spreadMin} to ${slotCount}`;
  }
  if (fields.length < 1 || fields.length > spreadFieldsMax) {
    return `rule has ${fields.length} fields, limit 1 to ${spreadFieldsMax}`;
  }
  if (new Set(fields).size !== fields.length) return 'a field is listed twice';
  const isPosition = (field: number) => Number.isInteger(field) && field >= 1 && field < arityMax;
  return fields.every(isPosition) ? null : `a field is outside 1 to ${arityMax - 1}`;
}
