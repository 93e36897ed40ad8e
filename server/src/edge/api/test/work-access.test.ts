/** The rights and the account of a worker's user. */

import { t as m } from '@tuplet/client';
import type { Right } from '@tuplet/client/admin';
import type { WorkStartInit } from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import { BareWorker } from '../../../../test/contract/bare-worker.ts';
import { completion } from '../../../../test/contract/house.ts';
import { startSecured } from '../../../../test/gateway/secured.ts';
import { tuple } from '../../../../test/router/bench.ts';

/** A space with a quota of 2 MB and one job. `user` returns a function that starts its workers. */
async function setUp(t: ExecutionContext) {
  const node = await startSecured(t);
  await node.admin.admin.createSpace('jobs', { maxBytes: 2e6 });
  const space = node.admin.space('jobs');
  await space.write(['job', 0]);
  const user = async (name: string, rights: readonly Right[] = ['take', 'write']) => {
    const token = await node.user(name, rights, 'jobs*');
    return (start: WorkStartInit = {}) => new BareWorker(t, node.address, start, token);
  };
  return { client: node.admin, admin: node.admin.admin, space, user };
}

test('the results of a worker need the right to write [10.8]', async (t) => {
  const { space, user } = await setUp(t);
  const worker = (await user('taker', ['take']))();
  t.is(await worker.complete(await worker.job(), tuple('done')), 'PERMISSION_DENIED');
  t.is(await space.count(['done']), 0);
  t.is(await space.count(['job', m.rest], { states: ['claimed'] }), 0);
});

test('a worker can neither resume nor end the session of another user [10.9]', async (t) => {
  const { user } = await setUp(t);
  const [alice, bob] = [await user('alice'), await user('bob')];
  const worker = alice();
  const job = await worker.job();
  for (const running of [[], [job]]) {
    const thief = bob({ lastSessionId: job.sessionId, running });
    thief.send({ quit: true });
    await thief.ended;
  }
  t.is(await worker.complete(job), undefined);
});

test('the messages of a worker leave its account when they are handled [10.10]', async (t) => {
  const { user } = await setUp(t);
  const worker = (await user('alice'))();
  const job = await worker.job();
  await worker.complete(job);
  const outcome = { kind: 'fail', value: { reason: 'x'.repeat(1e6) } } as const;
  for (let sentMb = 0; sentMb < 40; sentMb += 1)
    t.is(await Promise.race([worker.settle(job, outcome), worker.ended]), 'CLAIM_LOST');
});

test('results that wait for room end their stream if they overdraw the account [10.10]', async (t) => {
  const { admin, space, user } = await setUp(t);
  await space.writeMany([1, 2, 3, 4].map((number) => ['job', number]));
  const start = await user('alice');
  const workers = Array.from({ length: 5 }, () => start());
  const jobs = await Promise.all(workers.map((worker) => worker.job()));
  const large = ['job', new Uint8Array(900_000)] as const;
  await space.writeMany([large, large]);
  // No result must fit, and results can use as much again as the quota (semantics 10.4).
  await admin.setSpaceQuotas('jobs', { maxBytes: 1e6 });
  const ended = Promise.race(workers.map((worker) => worker.ended));
  const extend = { kind: 'extend', value: { seconds: 3_600 } } as const;
  for (const [at, job] of jobs.entries())
    for (let each = 0; each < 8; each += 1) {
      workers[at]?.send({ reports: [{ commit: completion(job.claim, tuple(...large)) }] });
      // Waits until the node has read the report. A burst would exceed the limit for requests first.
      await Promise.race([workers[at]?.settle(job, extend), ended]);
    }
  t.regex((await ended).details, /of user alice use \d+ bytes/);
});
