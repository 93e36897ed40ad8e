import { Float, Timestamp, type Writable } from '@tuplet/client';
import {
  allMatchers,
  type CompiledMatcher,
  type CompiledPattern,
  compileTemplate,
  decodeValue,
  decodeValues,
  isProblem,
  Kind,
  type Run,
  StoredTag,
} from '@tuplet/proto';
import { formatValue } from './format.ts';

/** Formats a value in a template. */
type ShowValue = (value: Writable) => string;

/** Prints an encoded template as it is typed on the command line. */
export function formatTemplate(bytes: Uint8Array, show: ShowValue = formatValue): string {
  const template = compileTemplate(bytes);
  if (isProblem(template)) return '(unknown template)';
  return template.alternatives.map((pattern) => formatPattern(pattern, show)).join('; ');
}

/** Like `formatTemplate`, but with the kinds of the values in place of the values. */
export function templateShape(bytes: Uint8Array): string {
  return formatTemplate(bytes, kindOfValue);
}

/** The kind of a value, such as `string`. */
export function kindOfValue(value: Writable): string {
  if (value === null) return 'null';
  if (value instanceof Uint8Array) return 'bytes';
  if (value instanceof Timestamp || value instanceof Date) return 'timestamp';
  if (Array.isArray(value)) return 'list';
  if (typeof value === 'object' && !(value instanceof Float)) return 'record';
  return typeof value === 'string' || typeof value === 'boolean' ? typeof value : 'number';
}

/** The kind of a value as in a template, such as `int` for `?int`. */
export function matcherKind(value: Writable): string {
  const kind = kindOfValue(value);
  if (kind === 'boolean') return 'bool';
  if (kind !== 'number') return kind;
  return typeof value === 'bigint' || Number.isSafeInteger(value) ? 'int' : 'float';
}

function formatPattern(pattern: CompiledPattern, show: ShowValue): string {
  const { padded, rest } = pattern;
  const fields = allMatchers(pattern).map((each) => formatMatcher(each, show));
  return [...fields, ...(rest ? [padded.length > 0 ? '...null' : '...'] : [])].join(',');
}

export function formatMatcher(matcher: CompiledMatcher, show: ShowValue = formatValue): string {
  switch (matcher.kind) {
    case 'any':
      return '*';
    case 'formal':
      return `?${kindName(matcher.formal)}`;
    case 'actual':
      return show(valueIn(matcher));
    case 'number-range': {
      const { family, lower, upper, lowerExclusive, upperExclusive } = matcher;
      // The SDK's `t.int`.
      if (
        family === Kind.INT &&
        lower === Number.MIN_SAFE_INTEGER &&
        upper === Number.MAX_SAFE_INTEGER
      )
        return '?int';
      const from = lower === Number.NEGATIVE_INFINITY ? undefined : show(lower);
      const to = upper === Number.POSITIVE_INFINITY ? undefined : show(upper);
      return formatRange({ from, to, lowerExclusive, upperExclusive });
    }
    case 'octet-range': {
      const { lower, upper, lowerExclusive, upperExclusive } = matcher;
      const from = lower === null ? undefined : show(valueIn(lower));
      const to = upper === null ? undefined : show(valueIn(upper));
      return formatRange({ from, to, lowerExclusive, upperExclusive });
    }
    case 'prefix':
      return `^${show(prefixIn(matcher))}`;
    case 'any-of':
      // In `templateShape`, most of them look alike.
      return [...new Set(valuesIn(matcher.values).map(show))].join('|');
    case 'negation':
      return `!${formatMatcher(matcher.matcher, show)}`;
    case 'list':
      return `[${formatPattern(matcher.pattern, show)}]`;
    case 'list-of':
      return `[]${formatMatcher(matcher.matcher, show)}`;
    case 'contains':
      return `contains[${matcher.matchers.map((each) => formatMatcher(each, show)).join(',')}]`;
    case 'record':
      return `{${matcher.entries
        .map(({ key, matcher: inner }) => {
          const name = Buffer.from(key.bytes.subarray(key.start, key.end)).toString();
          return `${show(name)}: ${formatMatcher(inner, show)}`;
        })
        .join(', ')}}`;
  }
}

function formatRange({
  from,
  to,
  lowerExclusive,
  upperExclusive,
}: {
  readonly from: string | undefined;
  readonly to: string | undefined;
  readonly lowerExclusive: boolean;
  readonly upperExclusive: boolean;
}): string {
  if (from === undefined) return `${upperExclusive ? '<' : '<='}${to ?? ''}`;
  if (to === undefined) return `${lowerExclusive ? '>' : '>='}${from}`;
  return `${from}..${to}`;
}

/** The text or the bytes of a `t.prefix`. */
export function prefixIn({
  tag,
  prefix,
}: CompiledMatcher & { kind: 'prefix' }): string | Uint8Array {
  const bytes = prefix.bytes.subarray(prefix.start, prefix.end);
  return tag === StoredTag.BYTES ? bytes : Buffer.from(bytes).toString();
}

/** The value in a part of an encoded template. */
export function valueIn({ bytes, start, end }: Run): Writable {
  return decodeValue(bytes.subarray(start, end)) as Writable;
}

/** The values of a `t.oneOf`. */
export function valuesIn({ bytes, start, end }: Run): readonly Writable[] {
  return decodeValues(bytes.subarray(start, end)) as readonly Writable[];
}

/** The name of a kind as in `?int`. */
export function kindName(kind: Kind): string {
  const name = Object.entries(Kind).find(([, value]) => value === kind)?.[0];
  return (name ?? 'unknown').toLowerCase();
}
