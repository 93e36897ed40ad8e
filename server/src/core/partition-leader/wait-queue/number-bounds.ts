/** The bound that a template sets on a number. It lets the wait queue pass over waiters that need more than is there. */
import {
  type CompiledMatcher,
  type FieldOffsets,
  isOfKind,
  numberAt,
  type RangeFamily,
  type Template,
} from '@tuplet/proto';

export interface Threshold {
  /** Thresholds of one kind differ only in `least`. */
  readonly kind: string;
  readonly field: number;
  readonly family: RangeFamily;
  readonly side: 'lower' | 'upper';
  readonly isExclusive: boolean;
  /** The bound. An upper one is negated, so that a larger one is always harder to meet. */
  readonly least: number | bigint;
}

/** Undefined unless a matcher is a range of numbers with exactly one bound. */
export function boundedSide(matcher: CompiledMatcher): 'lower' | 'upper' | undefined {
  if (matcher.kind !== 'number-range') return undefined;
  const [hasLower, hasUpper] = [matcher.lower > -Infinity, matcher.upper < Infinity];
  if (hasLower === hasUpper) return undefined;
  return hasLower ? 'lower' : 'upper';
}

/** Its bound on the preferred field, or else its first one. Undefined if it has none, or several alternatives. */
export function thresholdOf({ alternatives }: Template, preferred = -1): Threshold | undefined {
  const matchers = (alternatives.length === 1 && alternatives[0]?.matchers) || [];
  const isPreferred = matchers[preferred]?.kind === 'number-range';
  const field = isPreferred ? preferred : matchers.findIndex(boundedSide);
  const range = matchers[field];
  if (range?.kind !== 'number-range') return undefined;
  const side = boundedSide(range) ?? 'lower';
  const { family } = range;
  const isExclusive = side === 'lower' ? range.lowerExclusive : range.upperExclusive;
  const least = side === 'lower' ? range.lower : -range.upper;
  return {
    kind: [field, family, side, isExclusive].join(),
    field,
    family,
    side,
    isExclusive,
    least,
  };
}

/** Whether a tuple is within the bound. */
export function meets(threshold: Threshold, bytes: Uint8Array, offsets: FieldOffsets): boolean {
  const { field, family, side, isExclusive, least } = threshold;
  if (field >= offsets.arity || !isOfKind(family, bytes[offsets.start(field)] ?? 0)) return false;
  const number = numberAt(bytes, offsets.start(field));
  const amount = side === 'lower' ? number : -number;
  return isExclusive ? amount > least : amount >= least;
}
