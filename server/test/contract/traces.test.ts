/** Traces beside tuples, and the spans of the SDK (semantics 5.30 and 5.31). */
import { context, createTraceState, ROOT_CONTEXT, trace } from '@opentelemetry/api';
import { Failure, t as m, metaOf, type Space } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { methods } from '../gateway/client.ts';
import { tuple } from '../router/bench.ts';
import { type Exported, recordSpans, treeOf } from '../spans.ts';
import { exactQuotas, type House, type HouseOptions, jobs, startHouse } from './house.ts';

const [traceId, spanId] = ['4bf92f3577b34da6a3ce929d0e0e4736', '00f067aa0ba902b7'];
const given = { traceparent: `00-${traceId}-${spanId}-01`, tracestate: 'a=1, b@c=x y' };
const job = ['job', m.rest] as const;
const allSpans = recordSpans();
let spaces = 0;

/** A space of its own, because the tests share their exporter. */
async function traced(
  t: ExecutionContext,
  options?: HouseOptions,
): Promise<House & { spans(): Exported[] }> {
  const house = await startHouse(t, options);
  spaces += 1;
  const name = `traced-${spaces}`;
  await house.client.admin.createSpace(name, { maxErrors: 0 });
  const spans = () => allSpans().filter(({ attributes }) => attributes['tuplet.space'] === name);
  return { ...house, space: house.client.space(name), spans };
}

function traceIdOf(found: readonly unknown[] | undefined): string | undefined {
  return metaOf(found)?.trace?.traceparent.split('-')[1];
}

test('a tuple keeps its trace in all states, and does not look like a job [5.30]', async (t) => {
  const { bare, sdkClient } = await startHouse(t);
  const space = (await sdkClient({ traces: false })).space(jobs);
  await bare.call(methods.write, {
    space: jobs,
    items: [{ tuple: tuple('job', 1) }],
    trace: given,
  });
  t.like(metaOf(await space.readIfExists(job)), { trace: given, job: undefined, failures: 0 });
  const first = await space.claim(job);
  t.like(metaOf(first.tuple), { trace: given, job: undefined });
  await first.transact('save', (tx) => tx.increment(['job', 1], 1));
  await first.fail('no luck', { retry: false });
  t.is(await space.jobs.redrive(job), 1);
  await (await space.claim(job)).release();
  const last = await space.claim(job);
  t.deepEqual(metaOf(last.tuple)?.trace, given);
  await last.complete();
  await bare.call(methods.write, {
    space: jobs,
    items: [{ tuple: tuple('job', 2) }],
    trace: given,
  });
  t.deepEqual(metaOf(await space.take(job))?.trace, given);
  await space.write(['job', 3]);
  t.is(metaOf(await space.take(job))?.trace, undefined);
});

test('concurrent writes keep their own traces [5.30]', async (t) => {
  const { space } = await traced(t);
  await Promise.all([1, 2, 3].map((id) => space.write(['job', id])));
  const traceIds = (await space.readMany(job)).map(traceIdOf);
  t.is(new Set(traceIds.filter((id) => id !== undefined)).size, 3);
});

test('a server rejects a trace that is not in the format of W3C, or too long [5.30]', async (t) => {
  const { bare, space } = await startHouse(t);
  const parents = [
    '',
    given.traceparent.toUpperCase(),
    `${given.traceparent}\n`,
    `ff-${traceId}-${spanId}-01`,
    `00-${'0'.repeat(32)}-${spanId}-01`,
    `00-${traceId}-${'0'.repeat(16)}-01`,
  ];
  const states = ['a', 'a=', 'a=b=c', 'a=ü', 'a=1\r\nb=2', `a=${'x'.repeat(255)}`];
  for (const wrong of [
    ...parents.map((traceparent) => ({ traceparent })),
    ...states.map((tracestate) => ({ tracestate })),
  ]) {
    const request = {
      space: jobs,
      items: [{ tuple: tuple('job') }],
      trace: { ...given, ...wrong },
    };
    const failure = await bare.failure(methods.write, request);
    t.is(failure.reason, 'REQUEST_INVALID', JSON.stringify(wrong));
  }
  t.is(await space.count(), 0);
});

test('the largest request has room for the longest trace beside each tuple [5.30]', async (t) => {
  const { bare, space } = await startHouse(t);
  const items = Array.from({ length: 1_000 }, () => ({ tuple: tuple('job', 'x'.repeat(3_645)) }));
  const longest = { ...given, tracestate: `a=${'x'.repeat(254)}` };
  await bare.call(methods.write, { space: jobs, items, trace: longest });
  t.is(await space.count(), 1_000);
  t.deepEqual(metaOf((await space.takeMany(job)).at(-1))?.trace, longest);
});

test('a read of many tags counts traces towards the size of its answer [1.20, 5.30]', async (t) => {
  const { bare, space } = await startHouse(t);
  const items = Array.from({ length: 1_000 }, (_, at) => ({
    tuple: tuple(`job ${at}`, 'x'.repeat(3_380)),
  }));
  const longest = { ...given, tracestate: `a=${'x'.repeat(254)}` };
  await bare.call(methods.write, { space: jobs, items, trace: longest });
  const all = [m.string, m.string] as const;
  t.like(await t.throwsAsync(space.readMany(all, { limit: 1_000 })), {
    reason: 'REQUEST_TOO_LARGE',
  });
  t.is((await space.readMany(all, { limit: 890 })).length, 890);
});

test('results continue the trace in all partitions, and updated tuples keep their own [5.30, 5.31]', async (t) => {
  const { space } = await traced(t);
  await space.write(['stock', 5]);
  await space.write(['job', 1]);
  const [stock, order] = [
    await space.readIfExists(['stock', 5]),
    await space.readIfExists(job),
  ].map(traceIdOf);
  const claim = await space.claim(job);
  await claim.complete((tx) => {
    tx.increment(['stock', m.int], 1, -1);
    tx.writeMany(Array.from({ length: 20 }, (_, at) => [`result ${at}`]));
  });
  const results = await space.readMany([m.string]);
  t.deepEqual([...new Set(results.map(traceIdOf))], [order ?? 'a trace']);
  t.is(traceIdOf(await space.readIfExists(['stock', 4])), stock);
});

test('a job with a retry is one tree, which shows no field but the tag [5.31]', async (t) => {
  const { space, spans } = await traced(t);
  const worker = space.worker(
    job,
    async (_, claim) => {
      await claim.step('charge', () => space.write(['paid', 'secret']).then(() => {}));
      if (claim.errors === 0) throw new Failure('secret', { retryInMs: 0 });
      await space.writeMany([['mail', 'secret'], ['mail']]);
      return [['done', 'secret']];
    },
    { onFailure: () => {} },
  );
  await space.write(['job', 'secret']);
  const done = await space.take(['done', m.any]);
  await worker.close();
  t.deepEqual(treeOf(spans()), [
    'write job',
    '  claim job',
    '    process job error.type=Failure',
    '    step charge',
    '    write paid',
    '  claim job tuplet.errors=1',
    '    process job',
    '    write mail',
  ]);
  // This span had ended before the result was written, so no kill can make the next job an orphan.
  const last = spans().findLast(({ name }) => name === 'claim job');
  for (const written of [done, await space.take(['mail'])])
    t.is(metaOf(written)?.trace?.traceparent, `00-${last?.trace}-${last?.id}-01`);
  t.notRegex(JSON.stringify(spans()), /secret/);
});

test('a batch has links to its jobs, and each result continues the trace of its job [5.31]', async (t) => {
  const { space, spans } = await traced(t);
  for (const n of [1, 2]) await space.write(['job', n]);
  const writes = spans();
  await using _ = space.worker(['job', m.int], (all) => all.map(([, n]) => [['done', n]]), {
    batch: 2,
    batchWaitMs: 60_000,
  });
  for (const [at, { trace: id }] of writes.entries())
    t.is(traceIdOf(await space.take(['done', at + 1])), id);
  const batch = spans().find(({ name }) => name === 'process job');
  t.deepEqual(
    batch?.links,
    writes.map(({ id }) => id),
  );
  t.like(batch, { parent: undefined, attributes: { 'messaging.batch.message_count': 2 } });
});

for (const [what, again] of Object.entries({
  'a chain of results': () => [['job']] as const,
  'a chain of writes': async (space: Space) => void (await space.write(['job'])),
  'a job that always returns': (_: Space, release: () => Promise<void>) => release(),
}))
  test(`${what} begins a new trace after 100 claims [5.31]`, async (t) => {
    const { space, spans } = await traced(t);
    let count = 0;
    await using _ = space.worker(job, async (_, claim) => {
      count += 1;
      return count < 100 ? ((await again(space, () => claim.release())) ?? []) : [['done']];
    });
    await space.write(['job']);
    await space.take(['done']);
    const claims = spans().filter(({ name }) => name === 'claim job');
    t.is(claims.filter((each) => each.trace === claims[0]?.trace).length, 99);
    t.is(claims[99]?.parent, undefined);
    t.is(claims[99]?.links.length, 1);
  });

test('schedules and their jobs have no trace [5.31]', async (t) => {
  const { node, space, spans } = await traced(t);
  await space.schedules.set('tick', { every: 1_000 }, ['job']);
  await node.advance(2_000);
  t.is(metaOf(await space.take(job))?.trace, undefined);
  t.deepEqual(spans(), []);
});

test('a write passes on that its trace is not sampled, and as much tracestate as fits [5.31]', async (t) => {
  const { space, spans } = await traced(t);
  const traceState = createTraceState(`a=1,b=${'x'.repeat(255)},c=3`);
  const parent = trace.setSpanContext(ROOT_CONTEXT, { traceId, spanId, traceFlags: 0, traceState });
  await context.with(parent, () => space.write(['job']));
  await using _ = space.worker(job, () => [['done']]);
  const { traceparent = '', tracestate } = metaOf(await space.take(['done']))?.trace ?? {};
  t.regex(traceparent, new RegExp(`^00-${traceId}-\\w{16}-00$`));
  t.is(tracestate, 'tuplet=1,a=1,c=3');
  t.deepEqual(spans(), []);
});

test('a write that fails rejects as it does without traces, and its span has the reason [5.31]', async (t) => {
  const { client, space, spans } = await traced(t, exactQuotas);
  await client.admin.setSpaceQuotas(space.name, { maxTuples: 1 });
  await space.write([17]);
  await t.throwsAsync(space.write([18]), { message: /^write: space .* is full/ });
  t.deepEqual(treeOf(spans()), ['write', 'write error.type=SPACE_FULL']);
});
