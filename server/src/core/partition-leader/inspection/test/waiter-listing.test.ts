/** What a listing costs a leader with very many waiters. */
import { encodeTemplate, type MatcherSpec } from '@tuplet/proto';
import test from 'ava';
import type { LogIndex, SpaceId, TupleId } from '../../../../base/ids.ts';
import { toByteString } from '../../../../schema/fields.ts';
import type { AskWaiters } from '../../../../schema/gen/coordination.ts';
import { ComparisonMeter } from '../../../partition/store/comparison-meter.ts';
import { comparedBytes } from '../../../partition/store/test/testing-meter.ts';
import type { LeaderContext } from '../../context/leader-context.ts';
import { TransactionWaiter, type Waker } from '../../waiting-transactions/transaction-waiter.ts';
import { WaiterListing } from '../waiter-listing.ts';

const space = 1 as SpaceId;
const many = 100_000;
const sliceBytes = 64_000;
const comparisons = new ComparisonMeter();

/** A template with these values, and a minimum in its last field. */
function wanting(values: readonly (string | number)[], least: number): string {
  const fixed = values.map((value): MatcherSpec => ({ kind: 'actual', value }));
  const matchers = [...fixed, { kind: 'range', lower: { value: least } } as const];
  return toByteString(encodeTemplate([{ matchers }]));
}

function job(id: number, template: string, takes: boolean): TransactionWaiter {
  const options = {
    ...{ space, owner: id, job: { tuple: id as TupleId, revision: 1 as LogIndex } },
    ...{ priority: 0, sinceMs: id, serial: id, need: { template, count: 1, takes } },
    ...{ spansPartitions: false, group: 0, runMs: 0, waker: {} as Waker },
  };
  return new TransactionWaiter(options, { meter: comparisons } as never, 0);
}

function jobs(count: number, make: (id: number) => TransactionWaiter): TransactionWaiter[] {
  return Array.from({ length: count }, (_, at) => make(at + 1));
}

/** The answer, the work of the largest slice, and the work for each waiter. */
function list(all: readonly TransactionWaiter[], question: Partial<AskWaiters> = {}) {
  const transactions = { all: () => all, get: (_: SpaceId, id: number) => all[id - 1] };
  const listing = new WaiterListing(
    { comparisons } as LeaderContext,
    { transactions, jobs: { isLoading: false }, takes: { all: () => [] } },
    space,
    { kind: 'waiters', template: undefined, job: undefined, limit: 100, ...question },
  );
  const slices: number[] = [];
  for (let isDone = false; !isDone;) {
    const before = comparedBytes();
    isDone = listing.resume(sliceBytes);
    slices.push(comparedBytes() - before);
  }
  const bytesEach = slices.reduce((sum, bytes) => sum + bytes) / all.length;
  return { found: listing.found, sliceMax: Math.max(...slices), bytesEach };
}

test('the waiters for one thing are counted exactly, in small slices', (t) => {
  const all = jobs(many, (id) => job(id, wanting(['gpus', 'a100'], 1 + (id % 8)), false));
  const { found, sliceMax, bytesEach } = list(all, { job: many as TupleId });
  t.like(found, { ahead: many - 1, queues: [{ waiting: many, waiters: { length: 10 } }] });
  t.true(sliceMax < 2 * sliceBytes);
  t.true(bytesEach < 64);
});

test('workflows that each wait for their own tuple neither hide a record nor cost more', (t) => {
  const all = jobs(many, (id) =>
    id === many ? job(id, wanting(['gpus'], 1), false) : job(id, wanting(['paid', id], 1), true),
  );
  const whole = list(all);
  t.like(whole.found, { isTruncated: true, queues: [{ waiters: [{ job: many }] }] });
  const one = list(all, { job: (many - 1) as TupleId });
  t.like(one.found, { isTruncated: false, ahead: 0, queues: [{ waiting: 1 }] });
  t.true(Math.max(whole.bytesEach, one.bytesEach) < 64);
});

test('large templates make neither a large slice nor a large answer', (t) => {
  const padding = 'x'.repeat(4_000);
  const all = jobs(5_000, (id) => job(id, wanting(['stock', id % 200, padding], id), false));
  const { found, sliceMax } = list(all);
  t.true(sliceMax < 2 * sliceBytes);
  const waiters = found?.queues.flatMap((queue) => queue.waiters) ?? [];
  t.is(found?.queues.length, 100);
  t.true(waiters.length < 200);
});
