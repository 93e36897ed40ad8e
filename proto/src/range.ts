/** Checks the bounds of a range in a template. */
import { byteAt, type Run } from './bytes.ts';
import { reject, within } from './problem.ts';
import { numberAt, StoredTag } from './stored.ts';
import type { CompiledMatcher } from './template.ts';
import type { RangeFamily } from './template-spec.ts';
import { Kind } from './value.ts';

/** One end of a compiled range. */
export interface CompiledBound {
  readonly value: Run;
  readonly exclusive: boolean;
}

/** The family of a bound. Int and float bounds mean number. Undefined: this kind has no ranges. */
const familyOfTag: ReadonlyMap<number, RangeFamily> = new Map([
  [StoredTag.INT, Kind.NUMBER],
  [StoredTag.FLOAT, Kind.NUMBER],
  [StoredTag.STRING, Kind.STRING],
  [StoredTag.BYTES, Kind.BYTES],
  [StoredTag.TIMESTAMP, Kind.TIMESTAMP],
] as const);

const tagOfFamily: ReadonlyMap<number, number> = new Map([
  [Kind.STRING, StoredTag.STRING],
  [Kind.BYTES, StoredTag.BYTES],
  [Kind.TIMESTAMP, StoredTag.TIMESTAMP],
] as const);

/**
 * Checks a range: both bounds must have the same family and must not be NaN. `named` is the family
 * that the range names, or 0 if it names none.
 */
export function compileRange(
  named: number,
  lower: CompiledBound | null,
  upper: CompiledBound | null,
): CompiledMatcher {
  const below = lower === null ? undefined : familyOfBound(lower, '.lower');
  const above = upper === null ? undefined : familyOfBound(upper, '.upper');
  const implied = below ?? above;
  if (above !== undefined && above !== implied) {
    throw reject('TEMPLATE_INVALID', 'bounds belong to different families');
  }
  const family = named === 0 ? implied : (named as RangeFamily);
  if (family === undefined)
    throw reject('TEMPLATE_INVALID', 'range has neither a family nor a bound');
  const isNumeric = family === Kind.INT || family === Kind.FLOAT || family === Kind.NUMBER;
  const tag = tagOfFamily.get(family);
  if (!isNumeric && tag === undefined)
    throw reject('TEMPLATE_INVALID', 'ranges do not support this family');
  if (implied !== undefined && implied !== (isNumeric ? Kind.NUMBER : family)) {
    throw reject('TEMPLATE_INVALID', 'bounds do not belong to the family of the range');
  }
  const lowerExclusive = lower?.exclusive === true;
  const upperExclusive = upper?.exclusive === true;
  if (tag === undefined) {
    return {
      kind: 'number-range',
      family,
      lower: lower === null ? Number.NEGATIVE_INFINITY : numberOfBound(lower, '.lower'),
      lowerExclusive,
      upper: upper === null ? Number.POSITIVE_INFINITY : numberOfBound(upper, '.upper'),
      upperExclusive,
    };
  }
  return {
    kind: 'octet-range',
    tag,
    lower: lower === null ? null : lower.value,
    lowerExclusive,
    upper: upper === null ? null : upper.value,
    upperExclusive,
  };
}

function familyOfBound(bound: CompiledBound, place: string): RangeFamily {
  const { bytes, start } = bound.value;
  const family = familyOfTag.get(byteAt(bytes, start));
  if (family === undefined) {
    throw within(reject('TEMPLATE_INVALID', 'ranges do not support bounds of this kind'), place);
  }
  return family;
}

function numberOfBound({ value }: CompiledBound, place: string): number | bigint {
  const number = numberAt(value.bytes, value.start);
  if (Number.isNaN(number))
    throw within(reject('TEMPLATE_INVALID', 'bound must not be NaN'), place);
  return number;
}
