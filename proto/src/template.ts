/** Compiled templates, and the fields for which they accept a single value. */
import type { Run } from './bytes.ts';
import type { RangeFamily } from './template-spec.ts';
import type { Kind } from './value.ts';

/**
 * A matcher that works on stored bytes. Its values stay in the template's bytes, so that a waiting
 * template needs little more memory than its encoding.
 */
export type CompiledMatcher =
  | { readonly kind: 'any' }
  | { readonly kind: 'formal'; readonly formal: Kind }
  // The range of the value's bytes. In the same object to save memory: most matchers are of this kind.
  | ({ readonly kind: 'actual' } & Run)
  | {
      readonly kind: 'number-range';
      readonly family: RangeFamily;
      readonly lower: number | bigint;
      readonly lowerExclusive: boolean;
      readonly upper: number | bigint;
      readonly upperExclusive: boolean;
    }
  | {
      readonly kind: 'octet-range';
      /** The required stored tag: string, bytes or timestamp. */
      readonly tag: number;
      /** Canonical stored values. */
      readonly lower: Run | null;
      readonly lowerExclusive: boolean;
      readonly upper: Run | null;
      readonly upperExclusive: boolean;
    }
  | { readonly kind: 'prefix'; readonly tag: number; readonly prefix: Run }
  | {
      readonly kind: 'any-of';
      readonly keys: readonly Uint8Array[];
      readonly only: Run | null;
      /** The encoded values as the template has them, to show them to people. */
      readonly values: Run;
    }
  | { readonly kind: 'negation'; readonly matcher: CompiledMatcher }
  | { readonly kind: 'list'; readonly pattern: CompiledPattern }
  | { readonly kind: 'list-of'; readonly matcher: CompiledMatcher }
  | {
      readonly kind: 'contains';
      /** All matchers as the template has them, to show them to people. */
      readonly matchers: readonly CompiledMatcher[];
      /** The actual values among them as sorted, distinct keys. */
      readonly keys: readonly Uint8Array[];
      /** Those that are not actual values. */
      readonly others: readonly CompiledMatcher[];
    }
  | { readonly kind: 'record'; readonly entries: readonly CompiledEntry[] };

/** The condition for one key of a record. */
export interface CompiledEntry {
  /** The key's UTF-8 bytes. Entries are sorted by them. */
  readonly key: Run;
  readonly matcher: CompiledMatcher;
}

/** One alternative of a template, or the pattern of a list. */
export interface CompiledPattern {
  /** One matcher for each field, from 0. */
  readonly matchers: readonly CompiledMatcher[];
  /** True if more fields may follow. */
  readonly rest: boolean;
  /**
   * The matchers for the fields after `matchers`, which a tuple can lack. Each of them matches null, and `rest` is
   * true. Indexes ignore them.
   */
  readonly padded: readonly CompiledMatcher[];
}

/**
 * A template that has passed all checks and is ready for matching. It keeps a view of its bytes and
 * is itself the range of them, so it can be forwarded as it is.
 */
export class Template implements Run {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
  /** 1 to 8 alternatives. A tuple matches if one of them matches. */
  readonly alternatives: readonly CompiledPattern[];
  /**
   * For callers that compare one tuple with many templates, some of which may be the same object:
   * the number of the last tuple that was compared with this template, negative if it does not match.
   * Encoding ignores it.
   */
  compared = 0;
  /**
   * If takes prefer earlier alternatives: one template for each. They are only for matching, not for
   * encoding.
   */
  readonly ranked: readonly Template[] | undefined;
  #memoryBytes = 0;
  #passes = 0;

  constructor(run: Run, alternatives: readonly CompiledPattern[], prefersFirst = false) {
    this.bytes = run.bytes;
    this.start = run.start;
    this.end = run.end;
    this.alternatives = alternatives;
    this.ranked =
      prefersFirst && alternatives.length > 1
        ? alternatives.map((alternative) => new Template(run, [alternative]))
        : undefined;
  }

  /** How often a match can read each value of a tuple (semantics 2.16). Replicas must agree on it. */
  get passes(): number {
    this.#passes ||= this.alternatives.reduce(
      (sum, each) => sum + mostPasses(allMatchers(each)),
      0,
    );
    return this.#passes;
  }

  /** An upper bound of its memory in bytes, including all of `bytes`. It can be 60 times the encoded size. */
  get memoryBytes(): number {
    // Values can be stored twice more: in their canonical form, and as keys, which escape each 0.
    this.#memoryBytes ||= this.alternatives.reduce(
      (sum, pattern) => sum + arrayBytes + patternBytes(pattern),
      arrayBytes + this.bytes.length + 3 * (this.end - this.start),
    );
    return this.#memoryBytes;
  }
}

/** For matchers that each read another value. */
function mostPasses(matchers: readonly CompiledMatcher[]): number {
  return matchers.reduce((most, each) => Math.max(most, countPasses(each)), 1);
}

function countPasses(matcher: CompiledMatcher): number {
  switch (matcher.kind) {
    case 'negation':
    case 'list-of':
      return countPasses(matcher.matcher);
    case 'list':
      return mostPasses(matcher.pattern.matchers);
    case 'record':
      return mostPasses(matcher.entries.map((entry) => entry.matcher));
    case 'contains':
      return matcher.others.reduce(
        (sum, each) => sum + countPasses(each),
        matcher.keys.length > 0 || matcher.others.length === 0 ? 1 : 0,
      );
    default:
      return 1;
  }
}

/** Memory of a small object with its place in an array, and of a Uint8Array without its contents, in bytes. */
const objectBytes = 96;
const arrayBytes = 256;

function patternBytes(pattern: CompiledPattern): number {
  return allMatchers(pattern).reduce((sum, each) => sum + matcherBytes(each), 2 * objectBytes);
}

/** A value that was not canonical has its own array, so each one counts as that. */
function matcherBytes(matcher: CompiledMatcher): number {
  switch (matcher.kind) {
    case 'any':
    case 'formal':
      return objectBytes / 4;
    case 'number-range':
    case 'prefix':
      return 2 * objectBytes;
    case 'actual':
      return objectBytes + arrayBytes;
    case 'octet-range':
      return 3 * objectBytes + 2 * arrayBytes;
    case 'any-of':
      return 4 * objectBytes + (1 + matcher.keys.length) * arrayBytes;
    case 'negation':
    case 'list-of':
      return objectBytes + matcherBytes(matcher.matcher);
    case 'list':
      return objectBytes + patternBytes(matcher.pattern);
    case 'contains':
      return matcher.matchers.reduce(
        (sum, each) => sum + matcherBytes(each),
        objectBytes + (3 + matcher.keys.length) * arrayBytes,
      );
    case 'record':
      return matcher.entries.reduce(
        (sum, entry) => sum + objectBytes + arrayBytes + matcherBytes(entry.matcher),
        3 * objectBytes,
      );
  }
}

/** The matcher for each position of a pattern, including those that a tuple can lack. */
export function allMatchers({ matchers, padded }: CompiledPattern): readonly CompiledMatcher[] {
  return padded.length === 0 ? matchers : [...matchers, ...padded];
}

/**
 * Returns the single value that a matcher accepts: an actual value, or an `any_of` whose values are
 * all equal.
 */
export function fixedValue(matcher: CompiledMatcher | undefined): Run | null {
  if (matcher?.kind === 'actual') return matcher;
  return matcher?.kind === 'any-of' ? matcher.only : null;
}

/**
 * Returns the fields for which an alternative accepts a single value, in ascending order. This is
 * the *shape* that indexes use.
 */
export function shapeOf(pattern: CompiledPattern): readonly number[] {
  const shape: number[] = [];
  for (let i = 0; i < pattern.matchers.length; i += 1) {
    if (fixedValue(pattern.matchers[i]) !== null) shape.push(i);
  }
  return shape;
}
