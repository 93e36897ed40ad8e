/** Compares tuples with templates, and says in words why they do not match. */
import { type Pattern, type Space, type Template, t, type Writable } from '@tuplet/client';
import { templateBytes } from '@tuplet/client/internal';
import {
  allMatchers,
  type CompiledMatcher,
  type CompiledPattern,
  compileTemplate,
  isProblem,
  matchValue,
  noMeter,
} from '@tuplet/proto';
import { formatValue } from '../language/format.ts';
import { formatMatcher, matcherKind, valueIn, valuesIn } from '../language/format-template.ts';
import { shortened, type Tuple } from '../language/output.ts';
import { readSome } from './find.ts';

/** What a condition is about: the field at a position, from 0, or the number of fields. */
type Subject = number | 'length';

/** A tuple, and the conditions of a template on which it fails. */
export interface Compared {
  readonly tuple: Tuple;
  readonly fields: readonly Subject[];
  /** The alternative of the template that comes closest. */
  readonly pattern: CompiledPattern;
}

/** The alternatives of an encoded template. None if it is hidden or invalid. */
export function patternsOf(template: Uint8Array): readonly CompiledPattern[] {
  const compiled = compileTemplate(template);
  return isProblem(compiled) ? [] : compiled.alternatives;
}

/** Returns the nearest of some patterns, or undefined if there are none. */
export function compare(patterns: readonly CompiledPattern[], tuple: Tuple): Compared | undefined {
  // In a template of plain values, each matcher has the stored form of its value.
  const values = patternsOf(templateBytes(tuple as Pattern))[0]?.matchers ?? [];
  return patterns
    .map((pattern) => ({ tuple, pattern, fields: failedFields(pattern, values) }))
    .sort((one, other) => one.fields.length - other.fields.length)[0];
}

function failedFields(pattern: CompiledPattern, values: readonly CompiledMatcher[]): Subject[] {
  const { matchers, rest } = pattern;
  const isOfLength = values.length === matchers.length || (rest && values.length > matchers.length);
  const failed = allMatchers(pattern).flatMap((matcher, at) => {
    const value = values[at];
    if (value?.kind !== 'actual') return [];
    return matchValue(matcher, value.bytes, value.start, value.end, noMeter) ? [] : [at];
  });
  return isOfLength ? failed : [...failed, 'length'];
}

/**
 * Compares a template with ready tuples that have the same first field, or with any if there are none.
 * Returns those that do not match: the nearest first, and of equally near ones the oldest.
 */
export async function compared(space: Space, template: Template): Promise<readonly Compared[]> {
  const patterns = patternsOf(templateBytes(template));
  const first = Array.isArray(template) ? (template as Pattern)[0] : undefined;
  const read = async (wanted: Template): Promise<readonly Tuple[]> =>
    (await readSome(space, wanted, 'ready')).tuples;
  const alike = first === undefined || first === t.rest ? [] : await read([first, t.rest]);
  const tuples = alike.length > 0 ? alike : await read([t.rest]);
  return tuples
    .flatMap((tuple) => compare(patterns, tuple) ?? [])
    .filter(({ fields }) => fields.length > 0)
    .sort((one, other) => one.fields.length - other.fields.length);
}

/** The texts that some patterns name as their first field. */
export function tagsIn(patterns: readonly CompiledPattern[]): readonly string[] {
  return patterns
    .flatMap(({ matchers: [first] }) => {
      if (first?.kind === 'any-of') return valuesIn(first.values);
      return first?.kind === 'actual' ? [valueIn(first)] : [];
    })
    .filter((tag) => typeof tag === 'string');
}

/** Kinds of values in words. The keys are those of templates, as in `?int`. */
const kindTexts: Readonly<Record<string, string>> = {
  string: 'a text',
  int: 'a whole number',
  float: 'a float',
  number: 'a number',
  bool: 'true or false',
  bytes: 'bytes',
  timestamp: 'a timestamp',
  list: 'a list',
  record: 'a record',
  null: 'null',
};

/** The kind that a matcher asks for instead of that of the value. Undefined if the kind is right. */
function otherKind(matcher: CompiledMatcher, value: Writable): string | undefined {
  const its = matcherKind(value);
  if (matcher.kind !== 'actual') {
    const wanted = /^\?(\w+)$/.exec(formatMatcher(matcher))?.[1] ?? matcher.kind;
    return wanted !== its && wanted in kindTexts ? wanted : undefined;
  }
  const wanted = matcherKind(valueIn(matcher));
  // An int can equal a float.
  const areNumbers = [its, wanted].every((kind) => kind === 'int' || kind === 'float');
  return wanted === its || areNumbers ? undefined : wanted;
}

/** Why a tuple does not match. */
export interface Mismatch {
  /** The positions of the fields that keep it out. */
  readonly differs: readonly number[];
  /** Such as `field 1 is a whole number (4711), but the template asks for a text`. */
  readonly why: string;
  /** Whether a kind or the number of fields is wrong, which is nearly always a mistake. */
  readonly isMistake: boolean;
}

/** `who` has the template, such as `the worker`. */
export function mismatchOf({ tuple, fields, pattern }: Compared, who = 'the template'): Mismatch {
  const { matchers, rest } = pattern;
  const differs = fields.filter((field) => field !== 'length');
  const reasons = differs.map((at) => {
    const [matcher, value] = [allMatchers(pattern)[at] as CompiledMatcher, tuple[at] as Writable];
    const kind = otherKind(matcher, value);
    const text = shortened(formatValue(value));
    const why =
      kind === undefined
        ? `field ${at} is ${text}, but ${who} asks for ${shortened(formatMatcher(matcher))}`
        : `field ${at} is ${kindTexts[matcherKind(value)]} (${text}), but ${who} asks for ${kindTexts[kind]}`;
    return { why, isMistake: kind !== undefined };
  });
  if (fields.includes('length')) {
    const why = `it has ${tuple.length} field${tuple.length === 1 ? '' : 's'}, but ${who} asks for ${matchers.length}${rest ? ' or more' : ''}`;
    reasons.push({ why, isMistake: true });
  }
  const why = reasons.map((each) => each.why).join('; ');
  return { differs, why, isMistake: reasons.some((each) => each.isMistake) };
}
