/** Runs an operation of a history through the SDK. */
import type { Space, TupletError } from '@tuplet/client';
import type { ArgumentsJson, OutcomeJson, ResultJson } from '../sim/check/history.ts';
import type { Asked } from '../sim/client.ts';
import { unreachable } from '../src/base/assert.ts';
import { foundJson, templateOf, tupleOf, writtenJson } from './convert.ts';

/** The outcome of an operation. */
export interface Ended {
  readonly outcome: OutcomeJson;
  readonly result: ResultJson;
}

/** Limits of a call. */
export interface CallLimits {
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

const nothing: Ended = { outcome: 'nothing', result: {} };

function ok(result: ResultJson): Ended {
  return { outcome: 'ok', result };
}

function manyFound(tuples: readonly unknown[]): Ended {
  return tuples.length === 0 ? nothing : ok({ found: tuples.map(foundJson) });
}

function oneFound(tuple: unknown): Ended {
  return manyFound(tuple === undefined ? [] : [tuple]);
}

/** Calls the SDK before it returns. The promise rejects with TupletError. */
export function call(
  space: Space,
  operation: Asked,
  asked: ArgumentsJson,
  limits: CallLimits,
): Promise<Ended> {
  const { tuple = [], tuples = [], leaseMs, waitMs, max = 1, min = 1 } = asked;
  const template = asked.template ? templateOf(asked.template) : [];
  const lease = leaseMs === undefined ? limits : { ...limits, leaseMs };
  const wait = { ...limits, waitMs: waitMs ?? Number.POSITIVE_INFINITY };
  switch (operation) {
    case 'write':
      return space
        .write(tupleOf(tuple), lease)
        .then((written) => ok({ written: writtenJson(written) }));
    case 'write-many':
      return space.writeMany(tuples.map(tupleOf), lease).then((ids) => ok({ ids }));
    case 'read':
      return space.read(template, wait).then(oneFound);
    case 'take':
      return space.take(template, wait).then(oneFound);
    case 'read-many':
      return space.readMany(template, { ...wait, limit: max, min }).then(manyFound);
    case 'take-many':
      return space.takeMany(template, { ...wait, limit: max, min }).then(manyFound);
    case 'increment':
      return space
        .increment(template, asked.field ?? 0, Number(asked.delta ?? 1), limits)
        .then((sum) => (sum === undefined ? nothing : ok({ sum: Number(sum) })));
    case 'count':
      return space
        .count(asked.template ? template : undefined, limits)
        .then((count) => ok({ count }));
    case 'renew':
      return space.renew(asked.tupleId ?? 0, leaseMs, limits).then((renewed) =>
        ok({
          renewed: renewed !== undefined,
          leaseEndMs: renewed?.leaseEnd?.toMilliseconds() ?? null,
        }),
      );
    case 'delete':
      return space
        .delete({ id: asked.tupleId ?? 0 }, limits)
        .then((count) => ok({ deleted: count > 0 }));
    default:
      return unreachable(operation);
  }
}

/** The outcome that an SDK error implies. */
export function endedBy({ reason, definite }: TupletError): Ended {
  const cancelled = reason === 'CANCELLED' && definite;
  return { outcome: cancelled ? 'cancelled' : definite ? 'failed' : 'unknown', result: { reason } };
}
