/** Converts between the operations in a history and the messages of the API. */

import {
  decodeStatus,
  decodeTuple,
  decodeValue,
  durationOfMs,
  encodeTemplate,
  encodeTuple,
  encodeValue,
  Float,
  Kind,
  type MatcherSpec,
  partitionOfId,
  type SecondsAndNanos,
  type TemplateSpec,
  Timestamp,
  type Value,
} from '@tuplet/proto';
import type * as contract from '@tuplet/proto/contract';
import { assert, present, unreachable } from '../src/base/assert.ts';
import type { TupleState } from '../src/schema/gen/results.ts';
import type { ArgumentsJson, FoundJson, OutcomeJson, ResultJson } from './check/history.ts';
import type { FieldJson, MatcherJson, TemplateJson, TupleJson } from './check/values.ts';
import type { AnyAsked, Settling } from './client.ts';

/** A field for the encoder. The simulator's histories contain no other kinds. */
function valueFrom(field: FieldJson): Value {
  if (field === null || typeof field !== 'object') return field;
  if ('float' in field) return new Float(Number(field.float));
  if ('list' in field) return field.list.map(valueFrom);
  if ('timestamp' in field) return Timestamp.fromNanoseconds(BigInt(field.timestamp));
  assert('int' in field, 'the simulator uses few kinds of fields');
  return BigInt(field.int);
}

/** A value in the form of a history. */
export function jsonOf(value: Value): FieldJson {
  if (value === null || typeof value === 'boolean' || typeof value === 'string') return value;
  if (typeof value === 'number') return Number.isSafeInteger(value) ? value : { float: value };
  if (typeof value === 'bigint') return { int: String(value) };
  if (value instanceof Float) return { float: value.value };
  if (value instanceof Timestamp) return { timestamp: String(value.toNanoseconds()) };
  if (value instanceof Uint8Array) return { bytes: Buffer.from(value).toString('hex') };
  if (value instanceof Map)
    return { record: Object.fromEntries([...value].map(([key, each]) => [key, jsonOf(each)])) };
  assert(Array.isArray(value), 'the simulator uses few kinds of fields');
  return { list: value.map(jsonOf) };
}

const kinds: Readonly<Record<string, Kind>> = {
  int: Kind.INT,
  string: Kind.STRING,
  number: Kind.NUMBER,
  float: Kind.FLOAT,
};

function matcherOf(matcher: MatcherJson): MatcherSpec {
  if ('any' in matcher) return { kind: 'any' };
  if ('actual' in matcher) return { kind: 'actual', value: valueFrom(matcher.actual) };
  if ('prefix' in matcher) return { kind: 'prefix', prefix: matcher.prefix };
  if ('in' in matcher) return { kind: 'any-of', values: matcher.in.map(valueFrom) };
  if ('not' in matcher) return { kind: 'negation', matcher: matcherOf(matcher.not) };
  if ('listOf' in matcher) return { kind: 'list-of', matcher: matcherOf(matcher.listOf) };
  if ('formal' in matcher) {
    const formal = kinds[matcher.formal];
    assert(formal !== undefined, 'the simulator uses few kinds of formals');
    return { kind: 'formal', formal };
  }
  const { lower, lowerExclusive, upper, upperExclusive } = matcher.range;
  return {
    kind: 'range',
    ...(lower === undefined
      ? {}
      : { lower: { value: valueFrom(lower), exclusive: lowerExclusive ?? false } }),
    ...(upper === undefined
      ? {}
      : { upper: { value: valueFrom(upper), exclusive: upperExclusive ?? false } }),
  };
}

/** A template for the encoder. */
export function specOf(template: TemplateJson): TemplateSpec {
  return template.map(({ matchers, rest }) => ({ matchers: matchers.map(matcherOf), rest }));
}

/** The calls that operations need. */
export type Called = Extract<
  contract.CallRequestInit,
  { kind: 'write' | 'read' | 'take' | 'count' | 'commit' | 'renew' | 'cancel' | 'settle' }
>;

/** The call of an operation, without its space, identity and wait. */
export function callOf(operation: AnyAsked, asked: ArgumentsJson): Called {
  const { tuple = [], tuples = [], max: limit, min, tupleId } = asked;
  const template = asked.template && encodeTemplate(specOf(asked.template));
  const claim = { tupleId: asked.version?.id, revision: asked.version?.revision };
  const [lease, delay] = [toDuration(asked.leaseMs), toDuration(asked.delayMs)];
  const toItem = (fields: TupleJson): contract.NewTupleInit => ({
    tuple: encodeTuple(fields.map(valueFrom)),
    lease,
    delay,
  });
  switch (operation) {
    case 'write':
      return { kind: 'write', value: { items: [toItem(tuple)] } };
    case 'write-many':
      return { kind: 'write', value: { items: tuples.map(toItem) } };
    case 'count':
      return { kind: 'count', value: { template } };
    case 'read':
      return { kind: 'read', value: { template } };
    case 'read-many': {
      const states = asked.states?.map(
        (state) => tupleStates.lastIndexOf(state) as contract.TupleState,
      );
      return { kind: 'read', value: { template, limit, min, states } };
    }
    case 'take':
    case 'take-many':
      return { kind: 'take', value: { template, limit, min } };
    case 'claim':
    case 'claim-many': {
      const claimOptions = { timeout: toDuration(asked.timeoutMs) };
      return { kind: 'take', value: { template, limit, min, claimOptions } };
    }
    case 'increment': {
      const delta = encodeValue(Number(asked.delta ?? 1));
      return commit({ kind: 'increment', value: { template, fieldIndex: asked.field, delta } });
    }
    case 'complete': {
      const writes = tuples.map((each) => ({ kind: 'write', value: toItem(each) }) as const);
      return commit({ kind: 'complete', value: claim }, ...writes);
    }
    case 'renew':
      return { kind: 'renew', value: { tupleId, lease } };
    case 'delete':
      return { kind: 'cancel', value: { tupleId, delete: true } };
    default:
      return {
        kind: 'settle',
        value: { settlement: { claim, action: actionOf(operation, asked) } },
      };
  }
}

function commit(...changes: readonly contract.ChangeKindInit[]): Called {
  return { kind: 'commit', value: { transaction: { changes: changes.map((kind) => ({ kind })) } } };
}

function actionOf(
  kind: Exclude<Settling, 'complete'>,
  { retryMs, timeoutMs = 0, step }: ArgumentsJson,
): contract.SettlementActionInit {
  switch (kind) {
    case 'fail':
      return { kind, value: { reason: 'no', retryIn: toDuration(retryMs) } };
    case 'release':
      return { kind, value: { retryIn: toDuration(retryMs) } };
    case 'extend':
      return { kind, value: durationOfMs(timeoutMs) };
    case 'step':
      return { kind, value: { name: step } };
    default:
      return unreachable(kind);
  }
}

/** Null and undefined both mean no limit. */
export function toDuration(ms: number | null | undefined): SecondsAndNanos | undefined {
  return typeof ms === 'number' ? durationOfMs(ms) : undefined;
}

/** A Timestamp in whole milliseconds; null if absent. */
export function timestampMsOf(at: SecondsAndNanos | null): number | null {
  return at === null ? null : at.seconds * 1000 + Math.round(at.nanos / 1_000_000);
}

/** A tuple's fields. */
export function tupleOf(bytes: Uint8Array | undefined): TupleJson {
  return bytes === undefined ? [] : decodeTuple(bytes).map(jsonOf);
}

/** The states, by their number in the API; a missing state means ready. */
export const tupleStates: readonly TupleState[] = [
  'ready',
  'ready',
  'handed',
  'claimed',
  'delayed',
  'dead',
  'waiting',
];

export function foundOf(stored: contract.StoredTuple): FoundJson {
  const { tupleId: id, revision, deliveries } = stored;
  const steps = stored.job?.steps.map(({ name }) => name) ?? [];
  return {
    ...(steps.length > 0 && { steps }),
    id,
    partition: partitionOfId(id),
    revision,
    deliveries,
    leaseEndMs: timestampMsOf(stored.leaseEnd),
    state: tupleStates[stored.state] ?? 'ready',
    tuple: tupleOf(stored.tuple ?? undefined),
  };
}

/** A decoded answer. */
export interface AnswerJson {
  readonly outcome: OutcomeJson;
  readonly result: ResultJson;
}

/** Reasons in proto/errors.json after which the operation may have taken effect. */
const indefinite = new Set(['OUTCOME_UNKNOWN', 'INTERNAL', 'TIMED_OUT']);

/** The reason in an encoded google.rpc.Status. */
export function reasonOf(status: Uint8Array): { reason: string; definite: boolean } {
  const reason = decodeStatus(status)?.reason;
  if (!reason) return { reason: 'UNKNOWN', definite: false };
  return { reason, definite: !indefinite.has(reason) };
}

/** Converts the response to the call of an operation. */
export function answerOf(operation: AnyAsked, { kind, value }: contract.ReplyResponse): AnswerJson {
  const ok = (result: ResultJson): AnswerJson => ({ outcome: 'ok', result });
  switch (kind) {
    case 'write': {
      const { tupleIds: ids, revision } = value;
      if (operation === 'write-many') return ok({ ids });
      const id = present(ids[0], 'a write has an id');
      const leaseEndMs = timestampMsOf(value.leaseEnd);
      return ok({ written: { id, partition: partitionOfId(id), revision, leaseEndMs } });
    }
    case 'read':
    case 'take':
      if (value.found.length === 0) return { outcome: 'nothing', result: {} };
      return ok({ found: value.found.map(foundOf) });
    case 'commit':
      if (operation !== 'increment') return ok({});
      assert(value.result?.kind === 'sum', 'an increment has a sum');
      return ok({ sum: Number(decodeValue(value.result.value)) });
    case 'count':
      return ok({ count: value.count });
    case 'renew':
      return ok({ renewed: value.renewed, leaseEndMs: timestampMsOf(value.leaseEnd) });
    case 'cancel':
      return ok({ deleted: value.cancelled });
    default:
      return ok({});
  }
}
