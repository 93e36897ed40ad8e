/** Conversions between the SDK and the history: templates, tuples, answers, events. */

import {
  type EventKind,
  type Matcher,
  metaOf,
  type Pattern,
  type Template,
  type Timestamp,
  type TupleEvent,
  t,
  type Written,
} from '@tuplet/client';
import { partitionOfId } from '@tuplet/proto';
import type { EventJson, EventKindJson, FoundJson, WrittenJson } from '../sim/check/history.ts';
import type {
  FieldJson,
  MatcherJson,
  PatternJson,
  TemplateJson,
  TupleJson,
} from '../sim/check/values.ts';

const formals: Readonly<Record<string, Matcher<unknown>>> = {
  null: t.null,
  bool: t.bool,
  int: t.bigint,
  float: t.float,
  number: t.number,
  string: t.string,
  bytes: t.bytes,
  timestamp: t.timestamp,
};

/** A field of this workload that is not a list: a string or a safe integer. */
function plainOf(field: unknown): string | number {
  if (typeof field === 'bigint') return Number(field);
  if (typeof field === 'string' || typeof field === 'number') return field;
  throw new TypeError(`a field is neither a string nor a number: ${String(field)}`);
}

/** Values in the form of the history. */
export function tupleJson(values: readonly unknown[]): TupleJson {
  return values.map((value) =>
    Array.isArray(value) ? { list: tupleJson(value) } : plainOf(value),
  );
}

/** A tuple for the SDK. */
export function tupleOf(tuple: TupleJson): (string | number | (string | number)[])[] {
  return tuple.map((field) =>
    typeof field === 'object' && field !== null && 'list' in field
      ? field.list.map(plainOf)
      : plainOf(field),
  );
}

function matcherOf(matcher: MatcherJson): Matcher<unknown> | string | number {
  if ('any' in matcher) return t.any;
  if ('actual' in matcher) return plainOf(matcher.actual);
  if ('prefix' in matcher) return t.prefix(matcher.prefix);
  if ('in' in matcher) return t.oneOf(...matcher.in.map(plainOf));
  if ('not' in matcher) return t.not(matcherOf(matcher.not));
  if ('listOf' in matcher) return t.listOf(matcherOf(matcher.listOf));
  if ('range' in matcher) return rangeOf(matcher.range);
  const formal = formals[matcher.formal];
  if (formal === undefined) throw new TypeError(`there is no kind ${matcher.formal}`);
  return formal;
}

function rangeOf(range: Extract<MatcherJson, { range: unknown }>['range']): Matcher<unknown> {
  const bound = (field: FieldJson | undefined): number => {
    if (typeof field !== 'number') throw new TypeError('bounds are ints');
    return field;
  };
  if (range.lowerExclusive || range.upperExclusive) throw new TypeError('bounds are inclusive');
  if (range.upper === undefined) return t.atLeast(bound(range.lower));
  if (range.lower === undefined) return t.atMost(bound(range.upper));
  return t.between(bound(range.lower), bound(range.upper));
}

function patternOf(pattern: PatternJson): Pattern {
  const fields = pattern.matchers.map(matcherOf);
  return pattern.rest ? [...fields, t.rest] : fields;
}

/** A template for the SDK. */
export function templateOf(template: TemplateJson): Template {
  const [first, ...others] = template.map(patternOf);
  if (first === undefined) throw new TypeError('a template has an alternative');
  return others.length === 0 ? first : t.union(first, ...others);
}

function eventTimestampMs(timestamp: Timestamp | undefined): number | null {
  return timestamp === undefined ? null : timestamp.toMilliseconds();
}

/** The result of a write. */
export function writtenJson({ id, revision, leaseEnd }: Written): WrittenJson {
  return { id, partition: partitionOfId(id), revision, leaseEndMs: eventTimestampMs(leaseEnd) };
}

/** A tuple that the SDK returned. */
export function foundJson(values: unknown): FoundJson {
  if (!Array.isArray(values)) throw new TypeError('a tuple is a list');
  const meta = metaOf(values);
  if (meta === undefined) throw new TypeError('a tuple of the SDK has its meta');
  const { id, revision, deliveries, leaseEnd, state } = meta;
  const partition = partitionOfId(id);
  const leaseEndMs = eventTimestampMs(leaseEnd);
  return { id, partition, revision, deliveries, leaseEndMs, state, tuple: tupleJson(values) };
}

/** The history's event kinds, by those of the SDK. */
export function kindOf(kind: EventKindJson): EventKind {
  return kind.toLowerCase() as EventKind;
}

/** An event from the SDK; `last`: whether it is the last of its revision. */
export function eventJson(event: TupleEvent<unknown[]>, space: string, last: boolean): EventJson {
  const { kind, place, tuple, old, at } = event;
  const { revision: tupleRevision, ...found } = foundJson(tuple);
  return {
    kind: kind.toUpperCase() as EventKindJson,
    space,
    ...place,
    last,
    atMs: eventTimestampMs(at) ?? 0,
    id: found.id,
    tupleRevision,
    deliveries: found.deliveries,
    leaseEndMs: found.leaseEndMs,
    state: found.state,
    tuple: found.tuple,
    old: old === undefined ? null : tupleJson(old),
  };
}
