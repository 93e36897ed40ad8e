/** Empty and very large values, which the messages between nodes and the log must carry, or never get. */
import { t as m } from '@tuplet/client';
import { durationMsMax, durationOfMs } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import test from 'ava';
import { present } from '../../src/base/assert.ts';
import { decodeCursor, encodeCursor } from '../../src/node/calls/notify/cursor.ts';
import { tuple } from '../router/bench.ts';
import { BareWorker } from './bare-worker.ts';
import { exactQuotas, fromNow, jobs, startHouse } from './house.ts';

const admin = contract.AdminService.methods;

test('the second page of all partitions without an order follows the first [3.40]', async (t) => {
  const { space } = await startHouse(t);
  const rows = Array.from({ length: 50 }, (_, n): [string, number] => ['row', n]);
  await space.writeMany(rows);
  const { cursor } = await space.readPage([m.any, m.int], { limit: 10 });
  const second = await space.readPage([m.any, m.int], { limit: 10, cursor });
  t.deepEqual(second.tuples, rows.slice(10, 20));
});

test('a question about session 0 is rejected [1.21]', async (t) => {
  const { bare } = await startHouse(t);
  const failure = await bare.failure(admin.describeCluster, { sessions: [1, 0] });
  t.is(failure.reason, 'REQUEST_INVALID');
  t.is(failure.metadata.get('field'), 'sessions[1]');
});

test('quotas for a name that is too long for a space find no space [10.10]', async (t) => {
  const { bare } = await startHouse(t);
  const failure = await bare.failure(admin.setSpaceQuotas, { name: 'x'.repeat(129), quotas: {} });
  t.is(failure.reason, 'SPACE_NOT_FOUND');
});

test('a cursor with a partition that cannot exist is rejected [8.7]', async (t) => {
  const { bare } = await startHouse(t, { partitions: 1 });
  const first = bare.notify({ space: jobs, from: fromNow });
  await first.until(() => first.cursors.length > 0);
  first.stream.cancel();
  const real = present(first.cursors[0] && decodeCursor(first.cursors[0].cursor), 'a cursor');
  const [id, place] = present([...real.places][0], 'a place');
  for (const places of [
    new Map([[257 as typeof id, place]]),
    new Map(Array.from({ length: 200_000 }, (_, at) => [(id + at) as typeof id, place])),
  ]) {
    const value = encodeCursor({ ...real, places });
    const forged = bare.notify({ space: jobs, from: { kind: 'cursor', value } });
    t.is((await forged.failed).reason, 'CURSOR_INVALID');
  }
});

test('a job with the longest timeout can wait for room [14.4]', async (t) => {
  const { node, client, space } = await startHouse(t, exactQuotas);
  await space.writeMany([['job'], ['filler', 'x'.repeat(5_000)]]);
  await client.admin.setSpaceQuotas('jobs', { maxBytes: 1_000 });
  await node.advance(2_000);
  const claimOptions = { timeout: durationOfMs(durationMsMax) };
  const worker = new BareWorker(t, node.address, { claimOptions });
  const job = await worker.job();
  t.is(await worker.complete(job, tuple('done', 'x'.repeat(500))), 'SPACE_FULL');
  await node.advance(3_000);
  t.is(await worker.complete(job), undefined);
});

test('a schedule with an empty name still knows its unfinished run after a restart [11.4]', async (t) => {
  const first = await startHouse(t);
  await first.space.schedules.set('', { every: 10_000 }, ['import', 0]);
  await first.node.advance(11_000);
  const claim = await first.space.claim(['import', 0]);
  await claim.transact('page', (tx) => tx.increment(['import', 0], 1, 500));
  await claim.release();
  await first.client.close();
  await first.node.close();
  const { node, space } = await startHouse(t, { disk: first.node.disk });
  await node.advance(30_000);
  t.is(await space.count(['import', m.int]), 1);
});
