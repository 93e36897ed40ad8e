import { compareBytes, equalBytes, type Run } from './bytes.ts';
import { isCanonicalValue, problemOf } from './check.ts';
import { keyOfStored } from './key.ts';
import { limits } from './limits.ts';
import { matchesNull } from './match.ts';
import { type DecodeError, type Problem, reject, within } from './problem.ts';
import { type CompiledBound, compileRange } from './range.ts';
import { rewriteValue } from './rewrite.ts';
import { StoredTag } from './stored.ts';
import {
  type CompiledEntry,
  type CompiledMatcher,
  type CompiledPattern,
  Template,
} from './template.ts';
import { MatcherField } from './template-spec.ts';
import { isUtf8 } from './utf8.ts';
import { Kind } from './value.ts';
import { Reader, WireType } from './wire.ts';

/** Alternatives of a template (semantics 2.11). */
const alternativesMax = 8;
/** Values of an `any_of` matcher (semantics 2.1). */
const anyOfValuesMax = 256;
/** Matchers of a `contains` (semantics 2.15). Its values are searched like those of an `any_of`. */
const containsMatchersMax = anyOfValuesMax;
/**
 * Passes of a template over a tuple (semantics 2.16). A comparison cannot always pause, so `contains`
 * must not make it longer than the largest union does.
 */
const passesMax = alternativesMax;
/**
 * Total number of matchers and `any_of` values in a template, including nested ones. Enough for a
 * pattern with 256 values at every position. Keeps a compiled template within a few MiB.
 */
const templateMatchersMax = 16_384;

const ANY: CompiledMatcher = { kind: 'any' };
const NONE: readonly CompiledMatcher[] = [];
const FORMALS: readonly CompiledMatcher[] = Object.values(Kind)
  .sort((a, b) => a - b)
  .map((formal) => ({ kind: 'formal', formal }));

const formalTag = (MatcherField.FORMAL << 3) | WireType.VARINT;
/** The matchers that are messages of their own, with the names of their fields. */
const nestedNames: ReadonlyMap<number, string> = new Map([
  [MatcherField.ANY, '.any'],
  [MatcherField.ACTUAL, '.actual'],
  [MatcherField.RANGE, '.range'],
  [MatcherField.PREFIX, '.prefix'],
  [MatcherField.ANY_OF, '.any_of'],
  [MatcherField.NEGATION, '.negation'],
  [MatcherField.LIST, '.list'],
  [MatcherField.RECORD, '.record'],
  [MatcherField.LIST_OF, '.list_of'],
  [MatcherField.CONTAINS, '.contains'],
]);

/**
 * Checks the bytes of a template against all rules and limits in semantics §2, for example how many
 * alternatives it has, and prepares them for matching.
 * The result keeps `bytes`: pass a copy if they are part of a larger buffer. Returns errors instead
 * of throwing them.
 */
export function compileTemplate(
  bytes: Uint8Array,
  start = 0,
  end: number = bytes.length,
): Template | Problem {
  const compiler = new Compiler(bytes, start, end);
  try {
    return compiler.template();
  } catch (error) {
    return problemOf(within(error, compiler.place));
  }
}

/** Reads one template. `limits.matcherDepthMax` bounds the recursion. */
class Compiler extends Reader {
  /** The names of the messages around the current position, and their indexes or undefined. */
  readonly #path: (string | number | undefined)[] = [];
  #matcherCount = 0;

  template(): Template {
    const { bytes, position: start, end } = this;
    const size = end - start;
    if (size > limits.messageBytesMax) {
      const message = `template has ${size} bytes, limit ${limits.messageBytesMax}`;
      throw reject('TEMPLATE_TOO_LARGE', message, limits.messageBytesMax);
    }
    const alternatives: CompiledPattern[] = [];
    let prefersFirst: boolean | undefined;
    while (this.position < this.end) {
      const tag = this.tag();
      if (tag === 0x10 && prefersFirst === undefined) {
        prefersFirst = this.bool();
        continue;
      }
      if (tag !== 0x0a) throw unexpected(tag, tag === 0x10, 'template');
      if (alternatives.length === alternativesMax) throw rejectAlternatives('more');
      const outer = this.#enter('alternatives', alternatives.length);
      const pattern = this.#pattern(limits.arityMax, 0);
      if (pattern.matchers.length === 0 && !pattern.rest)
        throw reject('TEMPLATE_INVALID', 'pattern has neither matchers nor rest');
      alternatives.push(pattern);
      this.#leave(outer);
    }
    if (alternatives.length === 0) throw rejectAlternatives('0');
    // Copy the arrays to their exact size: templates may wait for long, and an array that grew by
    // `push` has room for 17 items.
    const template = new Template({ bytes, start, end }, alternatives.slice(), prefersFirst);
    if (template.passes > passesMax) {
      const message = `template needs ${template.passes} passes over a list, limit ${passesMax}; in contains, use plain values instead of matchers`;
      throw reject('TEMPLATE_TOO_LARGE', message, passesMax);
    }
    return template;
  }

  /** The path of the message that is being read, for errors. */
  get place(): string {
    let place = '';
    for (let at = 0; at < this.#path.length; at += 2) {
      const index = this.#path[at + 1];
      place += index === undefined ? this.#path[at] : `${this.#path[at]}[${index}]`;
    }
    return place;
  }

  /** Begins to read a nested message. Returns the end of the outer one, for `#leave`. */
  #enter(name: string, index?: number): number {
    this.#path.push(name, index);
    const size = this.length();
    const outer = this.end;
    this.end = this.position + size;
    return outer;
  }

  #leave(outer: number): void {
    this.end = outer;
    this.#path.length -= 2;
  }

  #pattern(lengthMax: number, depth: number): CompiledPattern {
    const matchers: CompiledMatcher[] = [];
    let rest: boolean | undefined;
    let pad: boolean | undefined;
    while (this.position < this.end) {
      const tag = this.tag();
      if (tag === 0x0a) {
        if (matchers.length === lengthMax) {
          const message = `pattern has more than ${lengthMax} matchers`;
          throw reject('TEMPLATE_INVALID', message, lengthMax);
        }
        const outer = this.#enter('.matchers', matchers.length);
        matchers.push(this.#matcher(depth));
        this.#leave(outer);
      } else if (tag === 0x10 && rest === undefined) rest = this.bool();
      else if (tag === 0x18 && pad === undefined && depth === 0) pad = this.bool();
      else throw unexpected(tag, tag === 0x10 || (tag === 0x18 && pad !== undefined), 'pattern');
    }
    if (pad !== true) return { matchers: matchers.slice(), rest: rest === true, padded: NONE };
    // Every tuple has a tag.
    const needed = 1 + matchers.findLastIndex((each, at) => at === 0 || !matchesNull(each));
    return { matchers: matchers.slice(0, needed), rest: true, padded: matchers.slice(needed) };
  }

  #matcher(depth: number): CompiledMatcher {
    this.#count(1);
    if (depth > limits.matcherDepthMax) {
      const message = `matcher nests ${depth} deep, limit ${limits.matcherDepthMax}`;
      throw reject('TEMPLATE_INVALID', message, limits.matcherDepthMax);
    }
    if (this.position >= this.end) throw reject('TEMPLATE_INVALID', 'matcher has no kind');
    const tag = this.tag();
    let matcher: CompiledMatcher | undefined;
    if (tag === formalTag) {
      matcher = FORMALS[this.int32() - 1];
      if (matcher === undefined) throw reject('TEMPLATE_INVALID', 'formal has an unknown kind');
    } else {
      const name = (tag & 7) === WireType.LENGTH ? nestedNames.get(tag >>> 3) : undefined;
      if (name === undefined) {
        const message = `matcher has the unknown field ${tag >>> 3}; use a newer server`;
        throw reject('UNKNOWN_FIELD', message);
      }
      const outer = this.#enter(name);
      matcher = this.#nested(tag >>> 3, depth);
      this.#leave(outer);
    }
    if (this.position < this.end) {
      throw reject('MALFORMED_MESSAGE', 'matcher has more than one kind');
    }
    return matcher;
  }

  #nested(field: number, depth: number): CompiledMatcher {
    switch (field) {
      case MatcherField.ACTUAL: {
        const { bytes, start, end } = this.#run();
        return { kind: 'actual', bytes, start, end };
      }
      case MatcherField.RANGE:
        return this.#range();
      case MatcherField.PREFIX:
        return this.#prefix();
      case MatcherField.ANY_OF:
        return this.#anyOf();
      case MatcherField.NEGATION:
        return negationOf(this.#matcher(depth + 1));
      case MatcherField.LIST:
        return { kind: 'list', pattern: this.#pattern(templateMatchersMax, depth + 1) };
      case MatcherField.RECORD:
        return this.#record(depth + 1);
      case MatcherField.LIST_OF:
        return { kind: 'list-of', matcher: this.#matcher(depth + 1) };
      case MatcherField.CONTAINS:
        return this.#contains(depth + 1);
      default:
        return this.#any();
    }
  }

  #any(): CompiledMatcher {
    if (this.position < this.end) throw reject('UNKNOWN_FIELD', 'any has an unknown field');
    return ANY;
  }

  /** Reads a value up to the end of its message. Converts it to canonical form if necessary. */
  #run(): Run {
    const { bytes, position: start, end } = this;
    this.position = end;
    if (isCanonicalValue(bytes, start, end, 0)) return { bytes, start, end };
    return whole(rewriteValue(bytes.subarray(start, end)));
  }

  #range(): CompiledMatcher {
    let family: number | undefined;
    let lower: CompiledBound | undefined;
    let upper: CompiledBound | undefined;
    while (this.position < this.end) {
      const tag = this.tag();
      if (tag === 0x08 && family === undefined) family = this.int32();
      else if (tag === 0x12 && lower === undefined) {
        lower = this.#bound('.lower');
      } else if (tag === 0x1a && upper === undefined) {
        upper = this.#bound('.upper');
      } else throw unexpected(tag, tag === 0x08 || tag === 0x12 || tag === 0x1a, 'range');
    }
    return compileRange(family ?? 0, lower ?? null, upper ?? null);
  }

  #bound(name: string): CompiledBound {
    const outer = this.#enter(name);
    let value: Run | undefined;
    let exclusive: boolean | undefined;
    while (this.position < this.end) {
      const tag = this.tag();
      if (tag === 0x0a && value === undefined) {
        const end = this.#enter('.value');
        value = this.#run();
        this.#leave(end);
      } else if (tag === 0x10 && exclusive === undefined) exclusive = this.bool();
      else throw unexpected(tag, tag === 0x0a || tag === 0x10, 'bound');
    }
    if (value === undefined) throw reject('VALUE_INVALID', 'bound has no value');
    this.#leave(outer);
    return { value, exclusive: exclusive === true };
  }

  #prefix(): CompiledMatcher {
    if (this.position >= this.end) {
      throw reject('TEMPLATE_INVALID', 'prefix is neither a string nor bytes');
    }
    const tag = this.tag();
    if (tag !== 0x0a && tag !== 0x12) throw unexpected(tag, false, 'prefix');
    const start = this.advance(this.length());
    const prefix = { bytes: this.bytes, start, end: this.position };
    if (this.position < this.end) throw unexpected(0, true, 'prefix');
    if (tag === 0x12) return { kind: 'prefix', tag: StoredTag.BYTES, prefix };
    if (!isUtf8(this.bytes, start, prefix.end)) {
      throw reject('VALUE_INVALID', 'string is not well-formed UTF-8');
    }
    return { kind: 'prefix', tag: StoredTag.STRING, prefix };
  }

  #anyOf(): CompiledMatcher {
    const { bytes, position: start, end } = this;
    const values: Run[] = [];
    while (this.position < this.end) {
      const tag = this.tag();
      if (tag !== 0x0a) throw unexpected(tag, false, 'any_of');
      if (values.length === anyOfValuesMax) throw rejectAnyOf('more');
      const outer = this.#enter('.values', values.length);
      values.push(this.#run());
      this.#leave(outer);
    }
    if (values.length === 0) throw rejectAnyOf('0');
    this.#count(values.length);
    return compileAnyOf(values, { bytes, start, end });
  }

  #contains(depth: number): CompiledMatcher {
    const matchers: CompiledMatcher[] = [];
    while (this.position < this.end) {
      const tag = this.tag();
      if (tag !== 0x0a) throw unexpected(tag, false, 'contains');
      if (matchers.length === containsMatchersMax) {
        const message = `contains has more than ${containsMatchersMax} matchers`;
        throw reject('TEMPLATE_INVALID', message, containsMatchersMax);
      }
      const outer = this.#enter('.matchers', matchers.length);
      matchers.push(this.#matcher(depth));
      this.#leave(outer);
    }
    const keys = sortedKeys(matchers.filter((each) => each.kind === 'actual')).filter(
      (key, at, all) => at === 0 || compareKeys(key, all[at - 1] as Uint8Array) !== 0,
    );
    const others = matchers.filter((each) => each.kind !== 'actual');
    return { kind: 'contains', matchers, keys, others };
  }

  #record(depth: number): CompiledMatcher {
    const entries: CompiledEntry[] = [];
    while (this.position < this.end) {
      const tag = this.tag();
      if (tag !== 0x0a) throw unexpected(tag, false, 'record pattern');
      const outer = this.#enter('.entries', entries.length);
      entries.push(this.#entry(depth));
      this.#leave(outer);
    }
    return { kind: 'record', entries: sortEntries(entries) };
  }

  #entry(depth: number): CompiledEntry {
    let key: Run | undefined;
    let matcher: CompiledMatcher | undefined;
    while (this.position < this.end) {
      const tag = this.tag();
      if (tag === 0x0a && key === undefined) {
        const size = this.length();
        const start = this.advance(size);
        key = { bytes: this.bytes, start, end: start + size };
        if (!isUtf8(this.bytes, start, start + size)) {
          throw reject('VALUE_INVALID', 'key is not well-formed UTF-8');
        }
      } else if (tag === 0x12 && matcher === undefined) {
        const outer = this.#enter('.value');
        matcher = this.#matcher(depth);
        this.#leave(outer);
      } else throw unexpected(tag, tag === 0x0a || tag === 0x12, 'entry');
    }
    if (matcher === undefined) throw reject('TEMPLATE_INVALID', 'entry has no matcher');
    return { key: key ?? whole(new Uint8Array(0)), matcher };
  }

  #count(more: number): void {
    this.#matcherCount += more;
    if (this.#matcherCount > templateMatchersMax) {
      const message = `template has more than ${templateMatchersMax} matchers and values`;
      throw reject('TEMPLATE_TOO_LARGE', message, templateMatchersMax);
    }
  }
}

/**
 * Shortens three negations in a row to one. Otherwise each element of a long list could be compared
 * 30 times. Two remain, because `not not "a"` does not fix a field for routing (semantics 6.8).
 */
function negationOf(matcher: CompiledMatcher): CompiledMatcher {
  if (matcher.kind === 'negation' && matcher.matcher.kind === 'negation') return matcher.matcher;
  return { kind: 'negation', matcher };
}

function whole(bytes: Uint8Array): Run {
  return { bytes, start: 0, end: bytes.length };
}

function unexpected(tag: number, isKnown: boolean, what: string): DecodeError {
  if (isKnown) return reject('MALFORMED_MESSAGE', `${what} has a field more than once`);
  return reject('UNKNOWN_FIELD', `${what} has the unknown field ${tag >>> 3}`);
}

function rejectAlternatives(count: string): DecodeError {
  const message = `template has ${count} alternatives, limit 1 to ${alternativesMax}`;
  return reject('TEMPLATE_INVALID', message, alternativesMax);
}

function rejectAnyOf(count: string): DecodeError {
  const message = `any_of has ${count} values, limit 1 to ${anyOfValuesMax}`;
  return reject('TEMPLATE_INVALID', message, anyOfValuesMax);
}

/** Stores the values as sorted keys, so that a lookup needs at most eight comparisons. */
function compileAnyOf(values: readonly Run[], encoded: Run): CompiledMatcher {
  const keys = sortedKeys(values);
  const first = keys[0] as Uint8Array;
  const last = keys[keys.length - 1] as Uint8Array;
  const isOne = equalBytes(first, 0, first.length, last, 0, last.length);
  return { kind: 'any-of', keys, only: isOne ? (values[0] as Run) : null, values: encoded };
}

function sortedKeys(values: readonly Run[]): Uint8Array[] {
  return values.map((run) => keyOfStored(run.bytes, run.start, run.end)).sort(compareKeys);
}

function compareKeys(a: Uint8Array, b: Uint8Array): number {
  return compareBytes(a, 0, a.length, b, 0, b.length);
}

function sortEntries(entries: CompiledEntry[]): readonly CompiledEntry[] {
  entries.sort((a, b) => compareRuns(a.key, b.key));
  for (let i = 1; i < entries.length; i += 1) {
    const entry = entries[i] as CompiledEntry;
    if (compareRuns((entries[i - 1] as CompiledEntry).key, entry.key) === 0) {
      throw reject('TEMPLATE_INVALID', 'duplicate key');
    }
  }
  return entries;
}

/** Compares two ranges byte by byte. */
function compareRuns(a: Run, b: Run): number {
  return compareBytes(a.bytes, a.start, a.end, b.bytes, b.start, b.end);
}
