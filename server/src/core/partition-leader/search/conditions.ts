/** Finds what an index can use of a template: the fields with fixed values, and those with ranges. */

import {
  type CompiledMatcher,
  type CompiledPattern,
  compileTemplate,
  encodeTemplate,
  type FieldPath,
  fieldPaths,
  fixedValue,
  isSamePath,
  keyOf,
  keyOfStored,
  type Meter,
  matchValue,
  type Run,
  StoredTag,
  type Template,
  Writer,
  writeKey,
} from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import { sortKeyBytesMax } from '../../../base/limits.ts';
import { hashKeys, type KeyRange, type TupleIndex } from '../../partition/store/tuple-index.ts';

/** An index has at most this many fields. Additional ones rarely exclude more tuples. */
const fieldsMax = 9;
/** An alternative looks up at most this many combinations of values. */
const combinationsMax = 256;
/** Longer keys of records are data rather than names of fields, in bytes. */
const recordKeyBytesMax = 64;
/** Values in more deeply nested records get no index, because leaders remember the paths that searches want. */
const recordDepthMax = 8;

/** A field must have one value, or one of some. */
export interface Equality {
  readonly path: FieldPath;
  /** A stored value, or the key encodings of several. */
  readonly values: Run | readonly Uint8Array[];
}

export interface Range {
  readonly path: FieldPath;
  readonly matcher: CompiledMatcher;
}

export interface Conditions {
  /** In the order of the fields. */
  readonly equalities: readonly Equality[];
  readonly ranges: readonly Range[];
}

const keys = new Writer(1_024);
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

/** Every match of the alternative meets these conditions. */
export function conditionsOf({ matchers }: CompiledPattern): Conditions {
  const equalities: Equality[] = [];
  const ranges: Range[] = [];
  let combinations = 1;
  const visit = (path: FieldPath, matcher: CompiledMatcher): void => {
    if (equalities.length === fieldsMax) return;
    const fixed = fixedValue(matcher);
    if (fixed !== null) equalities.push({ path, values: fixed });
    else if (matcher.kind === 'any-of' && combinations * matcher.keys.length <= combinationsMax) {
      combinations *= matcher.keys.length;
      equalities.push({ path, values: matcher.keys });
    } else if (matcher.kind === 'record' && path.keys.length < recordDepthMax) {
      for (const entry of matcher.entries)
        if (entry.key.end - entry.key.start <= recordKeyBytesMax)
          visit(inside(path, entry.key), entry.matcher);
    } else if (isBounded(matcher)) ranges.push({ path, matcher });
  };
  for (const [field, matcher] of matchers.entries()) visit(fieldPaths[field] as FieldPath, matcher);
  return { equalities, ranges };
}

function inside({ text, field, keys: outer }: FieldPath, { bytes, start, end }: Run): FieldPath {
  const key = bytes.slice(start, end);
  const name = decoder.decode(key);
  const shown = /^[\p{L}\p{N}_-]+$/u.test(name) ? name : JSON.stringify(name);
  return { text: `${text}.${shown}`, field, keys: [...outer, key] };
}

function isBounded(matcher: CompiledMatcher): boolean {
  if (matcher.kind === 'octet-range') return (matcher.lower ?? matcher.upper) !== null;
  // The SDK's `t.int` is the range of all safe integers.
  if (matcher.kind === 'number-range')
    return matcher.lower > Number.MIN_SAFE_INTEGER || matcher.upper < Number.MAX_SAFE_INTEGER;
  return matcher.kind === 'prefix';
}

/** The stored tag of all matches, if there is only one. */
export function fixedTag([first]: readonly Equality[]): Run | undefined {
  return first !== undefined && first.path === fieldPaths[0] && 'bytes' in first.values
    ? first.values
    : undefined;
}

/** The hashes that the matches have in an index. All its fields must be fixed. */
export function hashesFor(
  equalities: readonly Equality[],
  { fields, salt }: TupleIndex,
  meter: Meter,
): number[] {
  const hashes: number[] = [];
  const extend = (at: number): void => {
    if (at === fields.length) {
      hashes.push(hashKeys(keys, salt, meter));
      return;
    }
    const equality = equalities.find(({ path }) => isSamePath(path, fields[at]));
    const { values } = present(equality, 'a template must fix each field of its index');
    if ('bytes' in values) {
      writeKey(keys, values.bytes, values.start, values.end);
      extend(at + 1);
      return;
    }
    const { position } = keys;
    for (const key of values) {
      keys.position = position;
      keys.raw(key);
      extend(at + 1);
    }
  };
  keys.reset();
  extend(0);
  return hashes.length === 1 ? hashes : [...new Set(hashes)];
}

/** Matches every tuple. */
export const everything = compileTemplate(
  encodeTemplate([{ matchers: [], rest: true }]),
) as Template;

/** The key encodings of the tags that an alternative can match. Undefined if it does not name them. */
export function tagKeys({
  matchers: [matcher],
}: CompiledPattern): readonly Uint8Array[] | undefined {
  if (matcher?.kind === 'actual') return [encoded(matcher)];
  return matcher?.kind === 'any-of' ? matcher.keys : undefined;
}

/** The lowest and the highest sort key that a value in a range can have. */
export function sortKeyRange({ matcher }: Range): KeyRange {
  const cut = (key: Uint8Array): Uint8Array => key.subarray(0, sortKeyBytesMax);
  if (matcher.kind === 'number-range') return [keyOf(matcher.lower), keyOf(matcher.upper)];
  if (matcher.kind === 'octet-range') {
    const [lower, upper] = [
      matcher.lower && encoded(matcher.lower),
      matcher.upper && encoded(matcher.upper),
    ];
    // The first byte of a key is its kind.
    const kind = (lower ?? upper ?? keyOf(null)).subarray(0, 1);
    return [cut(lower ?? kind), upper ? cut(upper) : lastWith(kind)];
  }
  const { tag = StoredTag.STRING, prefix } = matcher as Extract<
    CompiledMatcher,
    { kind: 'prefix' }
  >;
  keys.reset();
  keys.byte(tag);
  keys.lengthDelimited(
    prefix.bytes.subarray(prefix.start, Math.min(prefix.end, prefix.start + sortKeyBytesMax)),
  );
  // Leave out the two bytes that end the key of a string.
  const start = cut(keyOfStored(keys.bytes, 0, keys.position).subarray(0, -2));
  return [start, lastWith(start)];
}

function encoded({ bytes, start, end }: Run): Uint8Array {
  return keyOfStored(bytes, start, end);
}

/** The highest sort key with this beginning. */
function lastWith(start: Uint8Array): Uint8Array {
  const key = new Uint8Array(sortKeyBytesMax).fill(0xff);
  key.set(start);
  return key;
}

/** False if one template fixes a value that the other rejects. */
export function mayOverlap(one: Template, other: Template, meter: Meter): boolean {
  const allows = ({ matchers }: CompiledPattern, fixing: CompiledPattern): boolean =>
    matchers.every((matcher, field) => {
      const value = fixedValue(fixing.matchers[field]);
      return value === null || matchValue(matcher, value.bytes, value.start, value.end, meter);
    });
  return one.alternatives.some((mine) =>
    other.alternatives.some((its) => allows(mine, its) && allows(its, mine)),
  );
}
