/** Turns an encoded template back into one that the SDK accepts. Its text would not be exact. */
import { float, type Matcher, type Pattern, type Template, t, type Writable } from '@tuplet/client';
import type { Orderable } from '@tuplet/client/internal';
import {
  allMatchers,
  type CompiledMatcher,
  type CompiledPattern,
  compileTemplate,
  isProblem,
  Kind,
} from '@tuplet/proto';
import { kindName, prefixIn, valueIn, valuesIn } from '../language/format-template.ts';
import { formals } from '../language/matcher.ts';

/** With simpler types, because the fields are only known at run time. */
const list: (...fields: Pattern) => Matcher<unknown> = t.list;
const union: (...patterns: readonly Pattern[]) => Template = t.union;

/** The opposite of `templateBytes`. Throws if the template is invalid. */
export function decodeTemplate(bytes: Uint8Array): Template {
  const compiled = compileTemplate(bytes);
  if (isProblem(compiled)) throw new Error(`invalid template: ${compiled.message}`);
  return union(...compiled.alternatives.map(patternOf));
}

function patternOf(pattern: CompiledPattern): Pattern {
  const end = pattern.padded.length > 0 ? t.pad : t.rest;
  return [...allMatchers(pattern).map(fieldOf), ...(pattern.rest ? [end] : [])];
}

function fieldOf(matcher: CompiledMatcher): Matcher<unknown> | Writable {
  switch (matcher.kind) {
    case 'any':
      return t.any;
    case 'formal':
      return formals.get(kindName(matcher.formal)) ?? t.any;
    case 'actual':
      return writable(valueIn(matcher));
    case 'number-range':
      // The type of the limits decides whether ints, floats or both match.
      return rangeOf(matcher, (limit) => {
        if (!Number.isFinite(Number(limit))) return undefined;
        if (matcher.family === Kind.INT) return BigInt(limit);
        return matcher.family === Kind.FLOAT ? float(Number(limit)) : Number(limit);
      });
    case 'octet-range':
      return rangeOf(matcher, (limit) =>
        limit === null ? undefined : (valueIn(limit) as Orderable),
      );
    case 'prefix':
      return t.prefix(prefixIn(matcher));
    case 'any-of':
      return t.oneOf(...valuesIn(matcher.values).map(writable));
    case 'negation':
      return t.not(fieldOf(matcher.matcher));
    case 'list':
      return list(...patternOf(matcher.pattern));
    case 'list-of':
      return t.listOf(fieldOf(matcher.matcher));
    case 'contains':
      return t.contains(...matcher.matchers.map(fieldOf));
    case 'record':
      return t.record(
        Object.fromEntries(
          matcher.entries.map(({ key: { bytes, start, end }, matcher: inner }) => [
            Buffer.from(bytes.subarray(start, end)).toString(),
            fieldOf(inner),
          ]),
        ),
      );
  }
}

/** The SDK only excludes the limit of a range that is open at its other end. */
function rangeOf<Limit>(
  range: Readonly<
    Record<'lower' | 'upper', Limit> & Record<'lowerExclusive' | 'upperExclusive', boolean>
  >,
  limitOf: (limit: Limit) => Orderable | undefined,
): Matcher<unknown> {
  const [lower, upper] = [limitOf(range.lower), limitOf(range.upper)];
  if (lower !== undefined && upper !== undefined) return t.between(lower, upper);
  if (lower !== undefined) return range.lowerExclusive ? t.greaterThan(lower) : t.atLeast(lower);
  if (upper !== undefined) return range.upperExclusive ? t.lessThan(upper) : t.atMost(upper);
  return t.number;
}

/** A decoded record is a Map, but the SDK needs an object. */
export function writable(value: Writable): Writable {
  if (Array.isArray(value)) return value.map(writable);
  if (!(value instanceof Map)) return value;
  return Object.fromEntries([...value].map(([key, inner]) => [key, writable(inner)]));
}
