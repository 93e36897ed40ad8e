/** Writes a template as TypeScript, so that a program can do the same as a command. */
import { Float, type Pattern, type Template, Timestamp, t } from '@tuplet/client';
import { Kind, type MatcherSpec, type PatternSpec, type Value } from '@tuplet/proto';

const formals: Readonly<Record<Kind, string>> = {
  [Kind.NULL]: 't.null',
  [Kind.BOOL]: 't.bool',
  [Kind.INT]: 't.bigint',
  [Kind.FLOAT]: 't.float',
  [Kind.NUMBER]: 't.number',
  [Kind.STRING]: 't.string',
  [Kind.BYTES]: 't.bytes',
  [Kind.TIMESTAMP]: 't.timestamp',
  [Kind.LIST]: 't.list(t.rest)',
  [Kind.RECORD]: 't.record({})',
};

/**
 * Returns an expression for a template that `parseTemplate` has returned. It can use `t`, `float` and
 * `Timestamp` of the SDK.
 */
export function templateSource(template: Template): string {
  if ('patterns' in template) return `t.union(${template.patterns.map(patternSource).join(', ')})`;
  return patternSource(template);
}

function patternSource(fields: Pattern): string {
  const sources = fields.map((field) => {
    if (field === t.rest) return 't.rest';
    if (field === t.pad) return 't.pad';
    const isMatcher = typeof field === 'object' && field !== null && 'spec' in field;
    return isMatcher ? matcherSource(field.spec as MatcherSpec) : valueSource(field as Value);
  });
  return `[${sources.join(', ')}]`;
}

function matcherSource(matcher: MatcherSpec): string {
  switch (matcher.kind) {
    case 'any':
      return 't.any';
    case 'formal':
      return formals[matcher.formal];
    case 'actual':
      return valueSource(matcher.value);
    case 'range': {
      const { lower, upper } = matcher;
      const [from, to] = [lower, upper].map((bound) => bound && valueSource(bound.value));
      if (from !== undefined && to !== undefined) return `t.between(${from}, ${to})`;
      if (from !== undefined) return `t.${lower?.exclusive ? 'greaterThan' : 'atLeast'}(${from})`;
      return `t.${upper?.exclusive ? 'lessThan' : 'atMost'}(${to})`;
    }
    case 'prefix':
      return `t.prefix(${valueSource(matcher.prefix)})`;
    case 'any-of':
      return `t.oneOf(${matcher.values.map(valueSource).join(', ')})`;
    case 'negation':
      return `t.not(${matcherSource(matcher.matcher)})`;
    case 'list':
      return `t.list(${listSource(matcher.pattern)})`;
    case 'list-of':
      return `t.listOf(${matcherSource(matcher.matcher)})`;
    case 'contains':
      return `t.contains(${matcher.matchers.map(matcherSource).join(', ')})`;
    case 'record':
      return `t.record(${recordSource([...matcher.entries], matcherSource)})`;
  }
}

function listSource({ matchers, rest }: PatternSpec): string {
  return [...matchers.map(matcherSource), ...(rest ? ['t.rest'] : [])].join(', ');
}

function valueSource(value: Value): string {
  if (typeof value === 'string') return JSON.stringify(value);
  if (typeof value === 'bigint') return `${value}n`;
  if (typeof value !== 'object' || value === null)
    return Object.is(value, -0) ? '-0' : String(value);
  if (value instanceof Float) return `float(${valueSource(value.value)})`;
  if (value instanceof Uint8Array) return `Uint8Array.of(${value.join(', ')})`;
  if (value instanceof Timestamp) return `new Timestamp(${value.seconds}, ${value.nanos})`;
  if (Array.isArray(value)) return `[${value.map(valueSource).join(', ')}]`;
  return recordSource(value instanceof Map ? [...value] : Object.entries(value), valueSource);
}

function recordSource<Value>(
  entries: readonly (readonly [string, Value])[],
  sourceOf: (value: Value) => string,
): string {
  const sources = entries.map(([key, value]) => {
    // A plain `__proto__` would set the prototype.
    const name = /^[a-z]\w*$/i.test(key) ? key : `[${JSON.stringify(key)}]`;
    return `${name}: ${sourceOf(value)}`;
  });
  return sources.length === 0 ? '{}' : `{ ${sources.join(', ')} }`;
}
