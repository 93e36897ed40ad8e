import {
  compileTemplate,
  encodeTemplate,
  encodeTuple,
  Float,
  hash32,
  type MatcherSpec,
  type Template,
  type Value,
  Writer,
} from '@tuplet/proto';
import test from 'ava';
import * as fc from 'fast-check';
import type { HistoryQuery } from '../../../../schema/gen/coordination.ts';
import { type FinishedJob, writeFinishedJob } from '../../../../schema/gen/results.ts';
import { home } from '../../test/testing-driver.ts';
import { filterOf, filterTestOf } from '../block-filter.ts';
import { jobTestOf } from '../block-search.ts';

const all: HistoryQuery = {
  ...{ space: home, template: undefined, sinceMs: 0, untilMs: 2, outcomes: [] },
  ...{ tuple: 0, values: [], reason: '' },
};

function jobOf(fields: readonly Value[], id = 1): FinishedJob {
  const times = { revision: 1, writtenAtMs: 1, leaseEndMs: undefined };
  const tuple = { id: 2 ** 44 + id, bytes: encodeTuple(fields), deliveries: 0, state: 'ready' };
  const job = { endedAtMs: 1, outcome: 'completed', reason: '', attempts: [], steps: [] };
  return { ...job, tuple: { ...tuple, ...times } } as unknown as FinishedJob;
}

function filterFor(jobs: readonly FinishedJob[]): Uint8Array {
  const writer = new Writer();
  for (const job of jobs) {
    const mark = writer.open();
    writeFinishedJob(writer, job);
    writer.close(mark);
  }
  return filterOf(writer.finish());
}

function queryOf(...alternatives: readonly (readonly MatcherSpec[])[]): HistoryQuery {
  const patterns = alternatives.map((matchers) => ({ matchers }));
  return { ...all, template: compileTemplate(encodeTemplate(patterns)) as Template };
}

const is = (value: Value): MatcherSpec => ({ kind: 'actual', value });
const has = (key: string, matcher: MatcherSpec): MatcherSpec => ({
  kind: 'record',
  entries: new Map([[key, matcher]]),
});

const scalar = fc.constantFrom<Value>(
  ...[null, true, 0, 1, new Float(1), 1.5, 'a', '', Uint8Array.of(0)],
  ...[124, 125, 126, 127, 300].map((length) => 'x'.repeat(length)),
);
const { value } = fc.letrec<{ value: Value }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 3 },
    scalar,
    fc.array(tie('value'), { maxLength: 2 }),
    fc.array(fc.tuple(fc.constantFrom('a', 'b'), tie('value'))).map((pairs) => new Map(pairs)),
  ),
}));

/** A matcher that accepts the value. */
function matcherFor(wanted: Value, pick: () => number): MatcherSpec {
  const way = pick() % 5;
  if (way === 0) return is(wanted === 1 ? new Float(1) : wanted);
  if (way === 1) return { kind: 'any-of', values: ['other', wanted] };
  if (way === 2) return { kind: 'negation', matcher: is('other') };
  if (Array.isArray(wanted)) {
    const matchers = wanted.map((each) => matcherFor(each, pick));
    if (way === 3) return { kind: 'list', pattern: { matchers } };
    return { kind: 'contains', matchers: matchers.slice(-1) };
  }
  if (!(wanted instanceof Map)) return is(wanted);
  const entries = [...wanted].slice(way - 3).map(([key, each]) => [key, matcherFor(each, pick)]);
  return { kind: 'record', entries: new Map(entries as [string, MatcherSpec][]) };
}

test('a filter never hides a job that matches', async (t) => {
  const fields = fc.array(value, { minLength: 1, maxLength: 3 });
  const property = fc.property(fields, fc.iterator(fc.nat()), scalar, (its, numbers, one) => {
    const job = jobOf(its);
    const matchers = its.map((field) => matcherFor(field, () => numbers.next().value ?? 0));
    const byTemplate = queryOf([is('other')], matchers);
    if (!jobTestOf(byTemplate)(job)) return false;
    return [byTemplate, { ...all, values: ['other', one] }].every(
      (query) => !jobTestOf(query)(job) || filterTestOf(query)?.(filterFor([job])) !== false,
    );
  });
  await t.notThrowsAsync(fc.assert(property, { numRuns: 500 }));
});

test('a filter skips nearly all blocks without the value, also if it is inside a record', (t) => {
  const jobs = Array.from({ length: 800 }, (_, at) =>
    jobOf(['order', new Map([['id', at]]), 1_000 + at], 1 + at),
  );
  const filter = filterFor(jobs);
  const passed = (queryFor: (at: number) => HistoryQuery): number =>
    jobs.filter((_, at) => filterTestOf(queryFor(at))?.(filter) !== false).length;
  const byId = (id: number): HistoryQuery => queryOf([is('order'), has('id', is(id))]);
  t.is(passed(byId), 800);
  t.true(passed((at) => byId(1_000 + at)) < 20, 'these values are in another field');
  t.true(passed((at) => ({ ...all, values: [5_000 + at] })) < 20);
  t.true(passed((at) => ({ ...all, tuple: 2 ** 44 + 900 + at })) < 20);
  t.is(
    passed((at) => ({ ...all, tuple: 2 ** 44 + 1 + at })),
    800,
  );
  t.false(filterTestOf({ ...all, outcomes: ['dead'] })?.(filter));
  t.is(hash32(filter), 2_606_270_436, 'files have such filters, so they must never change');
});

test('a block with too many values passes every search', (t) => {
  const list = Array.from({ length: 1_000 }, (_, at) => at);
  const filter = filterFor([jobOf([new Array(100).fill(list)]), jobOf(['last'])]);
  t.true(filterTestOf(queryOf([is('last')]))?.(filter));
});
