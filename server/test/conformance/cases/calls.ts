/** Cases for the calls of a client. */
import { metaOf } from '@tuplet/client';
import {
  allowMistake,
  type Case,
  done,
  type Features,
  job,
  numberedJobs,
  template,
} from '../fixture.ts';

const stock = ['stock', 5] as const;
const seat = ['seat', 7] as const;

export const callFeatures: Features = {
  'write, read and take': {
    async 'a read leaves the tuple, and a take removes the oldest one'(t, f) {
      const client = await f.connect();
      await client.call('writeMany', { tuples: numberedJobs(2) });
      t.deepEqual(await client.call('read', { template }), job);
      t.deepEqual(await client.call('readMany', { template: ['job', '...'] }), numberedJobs(2));
      t.is(await client.call('count', { template }), 2);
      t.deepEqual(await client.call('take', { template }), job);
      await f.expect([['job', 2]]);
    },

    async '`read` and `take` wait for a match, and `readIfExists` and `takeIfExists` do not'(t, f) {
      const client = await f.connect();
      const read = client.send('read', { template: seat });
      const take = client.send('take', { template });
      for (const verb of ['read', 'take']) {
        t.is(await client.call(`${verb}IfExists`, { template }), null);
        t.is(await client.call(verb, { template, waitMs: 300 }), null);
      }
      await client.call('writeMany', { tuples: [job, seat] });
      t.deepEqual([await read.value(), await take.value()], [seat, job]);
      t.deepEqual(await client.call('readIfExists', { template: seat }), seat);
      t.deepEqual(await client.call('takeIfExists', { template: seat }), seat);
    },

    async 'a tuple is absent as soon as its take has returned'(t, f) {
      const client = await f.connect();
      for (let round = 0; round < 10; round += 1) {
        await client.call('write', { tuple: job });
        await client.call('take', { template });
        t.is(await client.call('readIfExists', { template }), null);
      }
    },

    async 'a delay hides a tuple from takes, and a lease removes it'(_, f) {
      const client = await f.connect();
      await client.call('write', { tuple: job, delayMs: 600_000 });
      await client.call('write', { tuple: seat, leaseMs: 200 });
      await f.expect([job]);
      await f.expect([job], 'delayed');
    },
  },

  spaces: {
    async 'a client creates a space with its settings, and drops it'(t, f) {
      const name = `${f.name}-new`;
      await (await f.connect()).call('createSpace', { name, maxErrors: 3, maxTuples: 500 });
      t.like(await f.admin.describeSpace(name), { maxErrors: 3, maxTuples: 500 });
      const client = await f.connect({ space: name });
      await client.call('write', { tuple: job });
      t.is(await client.reject('createSpace', { name }), 'SPACE_EXISTS');
      await client.call('dropSpace', { name });
      t.is(await client.reject('write', { tuple: job }), 'SPACE_NOT_FOUND');
    },
  },

  claims: {
    async 'a release counts no failure, a failure counts an error, and results replace the job'(
      t,
      f,
    ) {
      const client = await f.connect();
      t.is(await client.call('claim', { template, waitMs: 0 }), null);
      await f.space.write(job);
      const claim = () => client.create('claim', { template });
      await (await claim()).call('claim.release');
      await (await claim()).call('claim.fail', { reason: 'no paper', retryInMs: 1 });
      const last = await claim();
      t.like(metaOf((await f.space.readIfExists(job)) ?? []), {
        failures: 1,
        job: { reasons: ['no paper'] },
      });
      await last.call('claim.complete', { results: [done] });
      await f.expect([done]);
    },

    async 'a claim that has timed out writes no results'(t, f) {
      const client = await f.connect();
      await f.space.write(job);
      const claim = await client.create('claim', { template, claimTimeoutMs: 1_000 });
      await f.expect([job], 'ready');
      t.is(await claim.reject('claim.complete', { results: [done] }), 'CLAIM_LOST');
      await f.expect([job]);
    },
  },

  schedules: {
    async 'a schedule writes its tuple again and again'(t, f) {
      const client = await f.connect();
      await client.call('schedules.set', { name: 'often', everyMs: 1_000, tuple: job });
      t.deepEqual([await f.space.take(job), await f.space.take(job)], [job, job]);
      await client.call('schedules.delete', { name: 'often' });
    },

    async 'a client replaces, lists and deletes a schedule'(t, f) {
      const client = await f.connect();
      const name = 'yearly';
      await client.call('schedules.set', { name, cron: '0 0 1 1 *', tuple: job });
      await client.call('schedules.set', { name, cron: '0 0 2 2 *', tuple: seat });
      t.like(await f.space.schedules.list(), [{ when: '0 0 2 2 *', tuple: seat }]);
      t.deepEqual(await client.call('schedules.list'), [name]);
      t.true(await client.call('schedules.delete', { name }));
      t.false(await client.call('schedules.delete', { name }));
      t.deepEqual(await client.call('schedules.list'), []);
    },
  },

  notifications: {
    async 'a take has the event `taken`, and a job the event `completed`'(t, f) {
      const client = await f.connect();
      const events = await client.create('notify', { template });
      await f.space.write(job);
      await client.call('take', { template });
      t.like(await events.next('notified'), { kind: 'written', tuple: job });
      t.like(await events.next('notified'), { kind: 'taken', tuple: job });
      (await f.startJob({}, client)).run.return();
      for (const kind of ['written', 'claimed', 'completed'])
        t.like(await events.next('notified'), { kind, tuple: job });
    },

    async '`delete` has the event and the outcome `deleted`'(t, f) {
      const client = await f.connect();
      await f.space.write(job);
      const events = await client.create('notify', { template });
      await client.call('delete', { template });
      t.like(await events.next('notified'), { kind: 'deleted', tuple: job });
      const history = () => client.call('jobs.history', { template });
      await f.until(history, [{ tuple: job, outcome: 'deleted' }]);
    },

    async 'events continue after a lost connection, without a gap or a repetition'(t, f) {
      const events = await (await f.connect()).create('notify', { template });
      for (const tuple of numberedJobs(3)) {
        f.proxy.dropAnswers();
        await f.space.write(tuple);
        f.proxy.cut();
        t.like(await events.next('notified'), { kind: 'written', tuple });
      }
    },
  },

  'named readers': {
    async 'a worker gets the events that a reader has kept'(t, f) {
      const client = await f.connect();
      const name = 'billing';
      await client.call('readers.create', { name, template, kinds: ['taken'] });
      for (const tuple of [seat, job]) {
        await f.space.write(tuple);
        await f.space.take(tuple);
      }
      const worker = await client.create('worker', { template: ['tuplet/event', name, '...'] });
      const run = await worker.run();
      t.deepEqual(run.tuples[0]?.slice(2, 4), ['taken', job]);
      run.return();
    },

    async 'a client lists and deletes a reader, and cannot change it'(t, f) {
      const client = await f.connect();
      const name = 'billing';
      await client.call('readers.create', { name, template, kinds: ['taken'] });
      const changed = { name, template, kinds: ['written'] };
      t.is(await client.reject('readers.create', changed), 'READER_DIFFERS');
      t.deepEqual(await client.call('readers.list'), [name]);
      t.true(await client.call('readers.delete', { name }));
      t.false(await client.call('readers.delete', { name }));
      t.deepEqual(await client.call('readers.list'), []);
    },
  },

  history: {
    async 'a take has the outcome `taken`, and a job the outcome `completed`'(_, f) {
      const client = await f.connect();
      await f.space.write(['job', 0]);
      await client.call('take', { template });
      await f.expect([]);
      (await f.startJob({}, client)).run.return();
      const newestFirst = [
        { tuple: job, outcome: 'completed' },
        { tuple: ['job', 0], outcome: 'taken' },
      ];
      await f.until(() => client.call('jobs.history', { template }), newestFirst);
    },
  },

  'closing a client': {
    async 'waiting and later calls fail with CLIENT_CLOSED'(t, f) {
      const client = await f.connect();
      const waiting = client.reject('take', { template });
      await allowMistake();
      await client.call('close');
      t.is(await waiting, 'CLIENT_CLOSED');
      t.is(await client.reject('write', { tuple: job }), 'CLIENT_CLOSED');
    },

    async 'taken tuples stay taken, and claimed ones return at once'(_, f) {
      await f.space.writeMany([stock, seat]);
      const { client, run } = await f.startJob();
      await client.call('claim', { template: stock });
      await client.call('take', { template: seat });
      const closing = client.send('close');
      await run.next('interrupted');
      run.throw('interrupted');
      await closing.value();
      await f.expect([job, stock], 'ready');
      await f.expect([job, stock]);
    },
  },

  'a server for tests': {
    async 'a test starts a server, uses it, and closes it'(t, f) {
      const server = f.driver.send('startServer');
      const client = await f.connect({ url: await server.value(), space: 'default' });
      await client.call('write', { tuple: job });
      t.deepEqual(await client.call('read', { template }), job);
      await server.call('close');
      await client.reject('write', { tuple: job, timeoutMs: 300 });
    },
  },
};

/** Needs too much CPU time for CI, so it only runs with FULL_LENGTH. */
export const takeThousands: Case = async (t, f) => {
  const client = await f.connect();
  await f.space.write(stock);
  const claim = await client.create('claim', { template: stock });
  const waiting = client.send('take', { template: seat });
  // A session has a window of 4,096 operations.
  for (let taken = 0; taken < 4_200; taken += 100) {
    const jobs = numberedJobs(100);
    await f.space.writeMany(jobs);
    await Promise.all(jobs.map(() => client.call('take', { template })));
  }
  await claim.call('claim.complete', { results: [seat] });
  t.deepEqual(await waiting.value(), seat);
  await f.expect([]);
};
