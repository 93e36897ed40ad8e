/** Shows what jobs and transactions wait for. */
import { decodeValue, numberOf, type SecondsAndNanos, Timestamp } from '@tuplet/proto';
import type * as contract from '@tuplet/proto/contract';
import { type CallOptions, type Checks, callChecks, checkedCount } from '../base/options.ts';
import { prepare } from '../calls/request-fields.ts';
import type { SpaceCalls } from '../calls/space-calls.ts';
import { timestampOf, valuesOf } from '../tuples/answers.ts';
import type { Template } from '../tuples/template.ts';
import type { Value } from '../tuples/value.ts';

/** Options of `Space.waitQueues`. */
export interface WaitQueueOptions extends CallOptions {
  /** The id of a job. The answer then has only its queue, and its place there. */
  readonly job?: number;
  /** Maximum number of queues, up to 100. Default: 20. */
  readonly limit?: number;
}

export const waitQueueChecks: Checks<WaitQueueOptions> = {
  ...callChecks,
  job: (name, id) => checkedCount(name, id, [1, Number.MAX_SAFE_INTEGER]),
  limit: (name, limit) => checkedCount(name, limit, [1, 100]),
};

/** The answer of `Space.waitQueues`. */
export interface WaitQueues {
  /** Queues for records come first, then queues for takes. Each kind is sorted by most waiters, then by longest wait. */
  readonly queues: readonly WaitQueue[];
  /** Whether queues or waiters are left out, because there are too many or their templates are large. */
  readonly isTruncated: boolean;
  /** The job of the option `job`, with the number of waiters before it. Undefined if it does not wait. */
  readonly job: (Waiter & { readonly ahead: number }) | undefined;
}

/** The waiters for one shared thing. */
export interface WaitQueue {
  /** The encoded Template message of the thing: that of its waiters, without minimums and maximums. */
  readonly template: Uint8Array;
  /** Number of waiters. */
  readonly waiting: number;
  /** When the longest wait began. */
  readonly since: Timestamp;
  /** The first 10 waiters, in the order in which they will be served. */
  readonly waiters: readonly Waiter[];
  /** With `overtake: false`: since when the first waiter keeps the supply from the others. */
  readonly blockedSince: Timestamp | undefined;
  /** Number of free tuples that match `template`. */
  readonly supply: number;
  /** Whether there may be more than `supply`. */
  readonly isSupplyTruncated: boolean;
  /** One of these tuples, such as the record. Undefined if there is none, or it is large. */
  readonly example: readonly Value[] | undefined;
  /** If no tuple matches: the most similar one with the same tag, and the positions of the fields that differ. */
  readonly nearest:
    | { readonly tuple: readonly Value[]; readonly fields: readonly number[] }
    | undefined;
}

/** A job or a call in a wait queue. */
export interface Waiter {
  /** The id of the job. Undefined for a call. */
  readonly id: number | undefined;
  /** The fields of the job, or only its tag if it is large. */
  readonly tuple: readonly Value[] | undefined;
  /** The name of its `waitFor`. Undefined for a transaction and a call. */
  readonly step: string | undefined;
  /** The encoded Template message of what it needs. Undefined for `Transaction.retry`, and if it is large. */
  readonly template: Uint8Array | undefined;
  /** How many matches it needs at once. 0 for `Transaction.retry`. */
  readonly count: number;
  /** Whether it takes them. Otherwise it reads or increments a record. */
  readonly takes: boolean;
  /** What its increment adds. */
  readonly amount: number | undefined;
  readonly priority: number;
  /** When its wait began. */
  readonly since: Timestamp;
  /** When the wait of the job ends, because of its timeout or its deadline. */
  readonly due: Timestamp | undefined;
  /** Whether it was told to run again, but has not come yet. A job then needs a free worker. */
  readonly isWoken: boolean;
}

export function waitQueues(
  calls: SpaceCalls,
  template: Template | undefined,
  options: WaitQueueOptions | undefined,
): Promise<WaitQueues> {
  const { job: jobId, limit } = options ?? {};
  const request = { template: template && prepare(template).encode(), jobId, limit };
  return calls.send('listWaitQueues', request, options, ({ queues, truncated, job, ahead }) => ({
    queues: queues.map(toQueue),
    isTruncated: truncated,
    job: job === null ? undefined : { ...toWaiter(job), ahead },
  }));
}

function toQueue(queue: contract.WaitQueue): WaitQueue {
  const nearest = toFields(queue.nearest);
  return {
    template: queue.template?.slice() ?? new Uint8Array(0),
    waiting: queue.waiting,
    since: toTime(queue.since),
    waiters: queue.waiters.map(toWaiter),
    blockedSince: timestampOf(queue.blockedSince),
    supply: queue.supply,
    isSupplyTruncated: queue.supplyTruncated,
    example: toFields(queue.example),
    nearest: nearest && { tuple: nearest, fields: queue.differingFields },
  };
}

function toWaiter(waiter: contract.Waiter): Waiter {
  return {
    id: waiter.jobId || undefined,
    tuple: toFields(waiter.job),
    step: waiter.step || undefined,
    template: waiter.template?.slice(),
    count: waiter.count,
    takes: waiter.takes,
    amount: toNumber(waiter.amount),
    priority: toNumber(waiter.priority) ?? 0,
    since: toTime(waiter.since),
    due: timestampOf(waiter.due),
    isWoken: waiter.woken,
  };
}

function toFields(tuple: Uint8Array | null): Value[] | undefined {
  return tuple === null ? undefined : valuesOf(tuple, undefined);
}

function toNumber(value: Uint8Array | null): number | undefined {
  return value === null ? undefined : Number(numberOf(decodeValue(value)));
}

function toTime(message: SecondsAndNanos | null): Timestamp {
  return timestampOf(message) ?? new Timestamp(0, 0);
}
