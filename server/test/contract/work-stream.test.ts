/** The stream `Work`, without an SDK (semantics §14). */

import { status } from '@grpc/grpc-js';
import { t as m, metaOf, type Space, type TupleState } from '@tuplet/client';
import { templateBytes } from '@tuplet/client/internal';
import { decodeTuple, encodeTuple, readStatus } from '@tuplet/proto';
import type { Assignment, ReportInit, WorkStartInit } from '@tuplet/proto/contract';
import test from 'ava';
import { counterOf, idIn, type PartitionId } from '../../src/base/ids.ts';
import { BareWorker } from './bare-worker.ts';
import { advanceUntil, completion, exactQuotas, splitTag, startHouse } from './house.ts';

const job = ['job', m.rest] as const;
const jobs = (count: number, from = 0) =>
  Array.from({ length: count }, (_, at) => ['job', from + at]);
const numberOf = ({ stored: tuple }: Assignment) => decodeTuple(tuple?.tuple as Uint8Array)[1];
const count = (space: Space, state: TupleState) => space.count(job, { states: [state] });

/** A report without an id. */
function completed({ claim }: Assignment, ...tuples: Uint8Array[]): ReportInit {
  return { commit: completion(claim, ...tuples) };
}

test('a job keeps its slot until the worker reports its end, also after a delete [14.1, 14.5]', async (t) => {
  const { node, space } = await startHouse(t, {
    needsOneLayout: 'a new leader does not know why a claim has ended',
  });
  await space.writeMany(jobs(4));
  const worker = new BareWorker(t, node.address, { concurrency: 2 });
  const first = await worker.job();
  await space.delete(['job', 0], { reason: 'not needed' });
  const why = await worker.first(({ interruptions }) => interruptions[0]?.why ?? undefined);
  t.like(readStatus(why), { reason: 'TUPLE_DELETED', message: 'not needed' });
  t.is(await count(space, 'ready'), 2);
  t.is(await worker.complete(first), 'TUPLE_DELETED');
  t.deepEqual([await worker.job(), await worker.job()].map(numberOf), [1, 2]);
  t.is(await count(space, 'ready'), 1);
});

test('no job is claimed for a handler that continues after the end of its own [14.1]', async (t) => {
  const { space } = await startHouse(t);
  await space.writeMany(jobs(2));
  const worker = space.worker(job, async ([, number], claim) => {
    await claim.complete();
    await space.write(['claimed', Number(number), await count(space, 'claimed')]);
  });
  for (const number of [0, 1]) t.is((await space.take(['claimed', number, m.int]))[2], 0);
  await worker.close();
});

test('one slow job does not stop thousands of others [14.1]', async (t) => {
  const { node, space } = await startHouse(t);
  for (let from = 0; from < 5_000; from += 1_000) await space.writeMany(jobs(1_000, from));
  const worker = new BareWorker(t, node.address, { concurrency: 2 });
  const slow = await worker.job();
  // Without pongs, the slow job gets no receipt, so its session runs out of sequence numbers.
  worker.answersPings = false;
  for (let done = 1; done < 5_000; done += 1)
    worker.send({ reports: [completed(await worker.job())], pong: 1 });
  t.is(await worker.complete(slow), undefined);
  t.is(await space.count(), 0);
});

test('a worker that answers no pings loses its stream, and its jobs after its lease [14.2]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.writeMany(jobs(1));
  const worker = new BareWorker(t, node.address, { lease: { seconds: 2 } });
  await worker.job();
  worker.answersPings = false;
  t.regex((await worker.ended).details, /send each `ping` back/);
  t.is(await count(space, 'claimed'), 1, 'the clock of the partition has not moved');
  t.like(await advanceUntil(node, space.claim(job)), { crashes: 1 });
});

test('a new stream keeps the named jobs, and the others return without a failure [14.3]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.writeMany(jobs(2));
  // The old node never learns that its stream is lost.
  const old = new BareWorker(t, node.address, { concurrency: 2 });
  old.answersPings = false;
  const [kept] = [await old.job(), await old.job()];
  const start = { concurrency: 2, lastSessionId: kept.sessionId, running: [kept] };
  const next = new BareWorker(t, node.address, start);
  const again = await next.job();
  t.deepEqual([numberOf(again), again.stored?.failures], [1, 0]);
  await space.write(['job', 2]);
  t.is(await count(space, 'ready'), 1, 'the kept job has a slot');
  t.is(await next.complete(kept), undefined);
});

test('a job that a worker forgets to name returns with the last job of its session [14.3]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.writeMany(jobs(2));
  const old = new BareWorker(t, node.address, { concurrency: 2 });
  const [kept] = [await old.job(), await old.job()];
  const seen = old.responses.length;
  await old.first((response) => old.responses.indexOf(response) >= seen && response.ping);
  await old.settle(kept, { kind: 'step', value: { name: 'after the pong' } });
  old.cut();
  const next = new BareWorker(t, node.address, { lastSessionId: kept.sessionId, running: [kept] });
  t.is(await next.complete(kept), undefined);
  t.like(await advanceUntil(node, next.job()), { stored: { failures: 1 } });
});

test('an invalid result fails only its own job, and the worker gets a warning [14.4]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.writeMany(jobs(2));
  const worker = new BareWorker(t, node.address, { concurrency: 2 });
  const results = [new Uint8Array(), encodeTuple(['done'])];
  const both = [await worker.job(), await worker.job()];
  worker.send({ reports: both.map((each, at) => completed(each, ...results.slice(at, at + 1))) });
  t.regex(await worker.first(({ warnings }) => warnings[0]), /changes\[1\]\.write/);
  await space.take(['done']);
  t.regex(
    String(metaOf(await space.readIfExists(job, { states: ['dead'] }))?.job?.reasons),
    /changes\[1\]\.write/,
  );
});

test('the node repeats a report without an id until there is room [14.4]', async (t) => {
  const { node, client, space } = await startHouse(t, exactQuotas);
  await space.writeMany([...jobs(1), ['filler', 'x'.repeat(5_000)]]);
  await client.admin.setSpaceQuotas('jobs', { maxBytes: 1_000 });
  const worker = new BareWorker(t, node.address);
  const first = await worker.job();
  const tuple = encodeTuple(['done', 'x'.repeat(500)]);
  worker.send({ reports: [completed(first, tuple)] });
  t.is(await worker.complete(first, tuple), 'SPACE_FULL');
  await space.take(['filler', m.any]);
  await space.take(['done', m.any]);
});

test('a worker that drains finishes its jobs, and one that quits gives them up [14.6]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.writeMany(jobs(2));
  const draining = new BareWorker(t, node.address);
  draining.send({ reports: [completed(await draining.job())], drain: true });
  t.is((await draining.ended).code, status.OK);
  const quitting = new BareWorker(t, node.address);
  const { claim, stored: tuple } = await quitting.job();
  t.is(tuple?.deliveries, 0);
  quitting.send({ quit: true, begun: [{ ...claim }] });
  t.is((await quitting.ended).code, status.OK);
  t.like(await space.claim(job), { tuple: ['job', 1], crashes: 1 });
});

test('a node that shuts down still accepts the end of a running job [14.6]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.writeMany(jobs(1));
  const worker = new BareWorker(t, node.address);
  const running = await worker.job();
  const closed = node.close();
  t.is(await worker.complete(running), undefined);
  t.is((await worker.ended).code, status.UNAVAILABLE);
  await closed;
});

test('an invalid start ends the stream, and names its field [14.1]', async (t) => {
  const { node } = await startHouse(t);
  const starts: readonly (readonly [WorkStartInit, RegExp])[] = [
    [{ concurrency: 4_097 }, /concurrency: must be at most 4096, got 4097/],
    [{ batchWait: { seconds: 1 } }, /batch_wait: needs/],
    [{ template: new Uint8Array() }, /template/],
    [{ running: [{}] }, /running.claim/],
    [{ space: 'jbos' }, /jbos/],
  ];
  for (const [start, message] of starts)
    t.regex((await new BareWorker(t, node.address, start).ended).details, message);
});

test('a queue that has split runs its oldest jobs first [14.7]', async (t) => {
  const { node, client, changes } = await startHouse(t, { partitions: 16 });
  await client.admin.createSpace('spread');
  await splitTag(client, 'spread', 'job');
  const before = changes();
  const space = client.space('spread');
  for (let tenant = 0; tenant < 40; tenant += 1) {
    await space.writeMany(Array(50).fill(['job', tenant]));
    await node.advance(20);
  }
  const order: number[] = [];
  const worker = space.worker(['job', m.int], ([, tenant]) => void order.push(tenant), {
    concurrency: 8,
  });
  while (order.length < 2_000) await space.count();
  await worker.close();
  // If the partitions only took turns, the oldest tenants would end near job 800.
  const seen = order.findLastIndex((tenant) => tenant < 3);
  // While a partition splits or merges, the worker passes over its jobs (3.24).
  t.true(seen < 300 || changes() > before, `${seen}`);
});

test('very many small results end neither the stream nor the other jobs [14.4]', async (t) => {
  const { space } = await startHouse(t);
  await space.writeMany(jobs(9));
  const results = ([, at]: readonly unknown[]) => Array(at === 0 ? 70_000 : 9_000).fill([true]);
  const worker = space.worker(job, results, { concurrency: 36, onFailure: () => {} });
  // A worker that closes returns the jobs whose handlers have not begun.
  while ((await space.count(job, { states: ['ready', 'claimed'] })) > 0);
  await Promise.all([worker.close(), worker.done]);
  t.deepEqual([await count(space, 'dead'), await space.count([true])], [1, 72_000]);
});

test('two claims of one job keep two slots on a new stream [14.1, 14.3]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.writeMany(jobs(1));
  const old = new BareWorker(t, node.address, { concurrency: 2 });
  const lost = await old.job();
  await old.settle(lost, { kind: 'release', value: {} });
  const running = [lost, await old.job()];
  old.cut();
  const template = templateBytes(['next']);
  await space.writeMany([['next'], ['next']]);
  const next = new BareWorker(t, node.address, { concurrency: 3, running, template });
  await next.job();
  t.is(await space.count(['next'], { states: ['ready'] }), 1);
});

test('a job that never arrived also returns from a session before the last one [14.3]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.writeMany(jobs(2));
  const old = new BareWorker(t, node.address, { concurrency: 2 });
  old.answersPings = false;
  const [kept] = [await old.job(), await old.job()];
  // This stream has opened its session, but has reached no partition of the jobs.
  const short = new BareWorker(t, node.address, { template: templateBytes(['none']) });
  const lastSessionId = await short.first(({ sessionId }) => sessionId);
  const next = new BareWorker(t, node.address, { lastSessionId, running: [kept] });
  await next.complete(kept);
  t.is((await next.job()).stored?.failures, 0);
});

test('a worker that names a future session only loses its stream [14.3]', async (t) => {
  const { node } = await startHouse(t, { partitions: 1 });
  const last = await new BareWorker(t, node.address).first(({ sessionId }) => sessionId);
  const idAfter = (count: number): number => idIn(1 as PartitionId, counterOf(last) + count);
  const running = Array.from({ length: 100 }, (_, at) => ({
    claim: { tupleId: idAfter(at), revision: 1 },
    sessionId: idAfter(1 + at),
    sequence: 1,
  }));
  const worker = new BareWorker(t, node.address, { concurrency: 101, running });
  const opened = worker.first(({ sessionId }) => sessionId);
  t.like(await Promise.race([worker.ended, opened]), { code: status.UNAVAILABLE });
});

test('a new stream keeps a job of a queue that has split [14.3]', async (t) => {
  const { node, client } = await startHouse(t);
  await client.admin.createSpace('spread');
  await splitTag(client, 'spread', 'job');
  for (const tuple of jobs(4)) {
    await client.space('spread').write(tuple);
    const old = new BareWorker(t, node.address, { space: 'spread' });
    old.answersPings = false;
    const kept = await old.job();
    const start = { space: 'spread', lastSessionId: kept.sessionId, running: [kept] };
    const next = new BareWorker(t, node.address, start);
    next.send({ drain: true });
    t.is(await next.complete(kept), undefined);
  }
});

test('a job that is cancelled or deleted while it waits for its batch does not run [14.5]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.writeMany(jobs(3));
  const start = { claimOptions: { batch: 4 }, batchWait: { seconds: 3_600 } };
  const worker = new BareWorker(t, node.address, start);
  for (const each of jobs(3)) await space.read(each, { states: ['claimed'], waitMs: Infinity });
  await space.delete(['job', 0]);
  await space.cancel(['job', 1], { reason: 'no longer needed' });
  await advanceUntil(node, space.read(job, { states: ['dead'], waitMs: 20_000 }));
  await space.writeMany(jobs(3, 3));
  const batch = [await worker.job(), await worker.job(), await worker.job(), await worker.job()];
  t.deepEqual(batch.map(numberOf).sort(), [2, 3, 4, 5]);
});

test('a batch does not wait until the deadline of a job [14.5]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.write(['job']);
  const start = {
    claimOptions: { batch: 9, deadline: { seconds: 60 } },
    batchWait: { seconds: 90 },
  };
  const worker = new BareWorker(t, node.address, start);
  await space.read(['job'], { states: ['claimed'], waitMs: Infinity });
  t.is(await worker.complete(await advanceUntil(node, worker.job())), undefined);
});

test('a batch that is full at once has only its own timeout [14.8]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.writeMany(jobs(2));
  const start = {
    claimOptions: { batch: 2, timeout: { seconds: 5 } },
    batchWait: { seconds: 3_000 },
  };
  const worker = new BareWorker(t, node.address, start);
  await worker.job();
  await advanceUntil(
    node,
    worker.first(({ interruptions }) => interruptions[0]),
  );
  const { writtenAt, job: failed } =
    metaOf(await space.readIfExists(job, { states: ['ready', 'delayed'] })) ?? {};
  t.true(
    Number(failed?.failedAt?.toMilliseconds()) - Number(writtenAt?.toMilliseconds()) < 3_000_000,
  );
});

test('a busy worker does not continue in a new space with the name of its own [14.1]', async (t) => {
  const { node, client, space } = await startHouse(t);
  await space.writeMany(jobs(1));
  const worker = new BareWorker(t, node.address);
  const running = await worker.job();
  await client.admin.dropSpace('jobs');
  await client.admin.createSpace('jobs');
  await space.writeMany(jobs(1));
  worker.send({ reports: [completed(running)] });
  t.like(await Promise.race([worker.ended, worker.job()]), { code: status.NOT_FOUND });
});
