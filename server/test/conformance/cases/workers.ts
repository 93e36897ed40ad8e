/** Cases for workers: their handlers, retries, batches and ends. */
import { metaOf } from '@tuplet/client';
import { allowMistake, done, type Features, job, numberedJobs, template } from '../fixture.ts';

export const workerFeatures: Features = {
  workers: {
    async 'the results of a handler replace its job'(t, f) {
      const { worker, run } = await f.startJob();
      t.deepEqual(run.event.jobs, [{ tuple: job, errors: 0, crashes: 0 }]);
      await f.finishOnlyRun(worker, run);
    },

    async '`concurrency` limits the handlers, also those that have completed their claim'(t, f) {
      await f.space.writeMany(numberedJobs(2));
      const { worker, run } = await f.startJob({ concurrency: 2 });
      const second = await worker.run();
      await run.call('claim.complete', { results: [done] });
      await allowMistake();
      t.is(worker.received('handler').length, 2);
      run.return();
      (await worker.run()).return();
      second.return();
      await f.expect([done]);
      t.deepEqual(worker.received('failure'), []);
    },

    async 'no job is claimed for the slot of a handler that continues after its claim'(t, f) {
      await f.space.write(job);
      const { worker, run } = await f.startJob();
      await run.call('claim.complete', { results: [] });
      await allowMistake();
      f.proxy.cut();
      await allowMistake();
      t.is(await f.space.count(job, { states: ['ready'] }), 1);
      run.return();
      (await worker.run()).return([done]);
      await f.expect([done]);
    },

    async '`claim.extend` sets a new timeout'(t, f) {
      const { run } = await f.startJob({ claimTimeoutMs: 600_000 });
      await run.call('claim.extend', { ms: 100 });
      t.truthy(await run.next('interrupted'));
      run.return();
    },

    async '`claim.extend` does nothing without `claimTimeoutMs`'(_, f) {
      const { worker, run } = await f.startJob();
      await run.call('claim.extend', { ms: 1 });
      await allowMistake();
      await f.finishOnlyRun(worker, run);
    },

    async '`claimTimeoutMs` interrupts a handler, and its results are not written'(t, f) {
      const { worker, run } = await f.startJob({ claimTimeoutMs: 2_000 });
      await run.next('interrupted');
      const closing = worker.send('close');
      await allowMistake();
      run.return([done]);
      await closing.value();
      await f.expect([job]);
      t.is(metaOf(await f.space.take(job))?.failures, 1);
    },

    async 'a handler that ignores its interruption is reported, and loses its slot'(t, f) {
      const { worker, run } = await f.startJob();
      await f.space.delete(job);
      await f.space.write(['job', 2]);
      await worker.next('failure');
      const next = await worker.run();
      t.deepEqual(next.tuples, [['job', 2]]);
      run.return([['late']]);
      next.return([done]);
      await f.expect([done]);
    },

    async 'a worker ends with SPACE_NOT_FOUND if its space is dropped'(t, f) {
      const { worker, run } = await f.startJob();
      run.return();
      await f.expect([]);
      await f.admin.dropSpace(f.name);
      t.is(await worker.reject('done'), 'SPACE_NOT_FOUND');
    },

    async '`close` waits for the running handler, and starts no other'(t, f) {
      const { worker, run } = await f.startJob({ concurrency: 2 });
      const wantsJob = async (): Promise<boolean> => {
        const { waiting } = await f.admin.describeCluster({ withWaiting: true });
        return waiting.some(({ space }) => space === f.name);
      };
      await f.until(wantsJob, true);
      const closing = worker.send('close');
      await f.until(wantsJob, false);
      await f.space.write(['job', 2]);
      await allowMistake();
      t.deepEqual([...closing.received('answer'), ...run.received('interrupted')], []);
      t.is(worker.received('handler').length, 1);
      run.return([done]);
      await closing.value();
      t.is(await f.space.count(job), 0);
      t.is(metaOf(await f.space.take(['job', 2]))?.failures, 0);
      await f.expect([done]);
    },

    async 'a handler can close its own worker'(_, f) {
      const { worker, run } = await f.startJob();
      await run.call('close', worker.address);
      run.return([done]);
      await worker.call('done');
      await f.expect([done]);
    },
  },

  retries: {
    async 'a job is dead after `maxErrors` exceptions, and `redrive` runs it again'(t, f) {
      const { client, worker, run } = await f.startJob({ maxErrors: 2 });
      run.throw('no paper');
      t.regex((await worker.next('failure')).message ?? '', /no paper/);
      const second = await worker.run();
      t.deepEqual(second.failures, { errors: 1, crashes: 0 });
      second.throw('no ink');
      await f.expect([job], 'dead');
      const dead = await f.space.readIfExists(job, { states: ['dead'] });
      t.regex(String(metaOf(dead ?? [])?.job?.reasons), /no ink/);
      t.is(await client.call('jobs.redrive', { template }), 1);
      (await worker.run()).return([done]);
      await f.expect([done]);
    },

    async 'a `Failure` chooses the pause, or that there is no retry'(t, f) {
      const { client, worker, run } = await f.startJob();
      run.throw('busy', { retryInMs: 600_000 });
      await f.expect([job], 'delayed');
      const delayed = metaOf((await f.space.readIfExists(job, { states: ['delayed'] })) ?? []);
      t.true(Number(delayed?.job?.due?.toDate()) > Date.now() + 500_000);
      await client.call('jobs.redrive', { template });
      (await worker.run()).throw('no such user', { retry: false });
      await f.expect([job], 'dead');
    },

    async 'a job is dead at once if its results can never be stored'(_, f) {
      const { worker, run } = await f.startJob();
      // The node rejects the first result. The second one does not fit into a message.
      run.return([['done', 'x'.repeat(2_000_000)]]);
      await f.space.write(job);
      (await worker.run()).return([['done', 'x'.repeat(5_000_000)]]);
      await f.expect([job, job], 'dead');
      await worker.next('failure');
      await worker.next('failure');
    },
  },

  batches: {
    async 'a batch waits until it is full, and each job has its own outcome'(t, f) {
      const client = await f.connect();
      const options = { template, batch: 3, batchWaitMs: 600_000, maxErrors: 1 };
      const worker = await client.create('worker', options);
      for (const tuple of numberedJobs(3)) {
        await allowMistake();
        await f.space.write(tuple);
      }
      const run = await worker.run();
      t.deepEqual(run.tuples, numberedJobs(3));
      run.return([[done], 'no paper', []]);
      await f.expect([['job', 2]], 'dead');
      await f.expect([['job', 2], done]);
    },

    async 'a batch that is not full begins after `batchWaitMs`'(_, f) {
      const { run } = await f.startJob({ batch: 3, batchWaitMs: 200 });
      run.return();
      await f.expect([]);
    },

    async 'if the handler throws, only a job that fails alone counts an error'(t, f) {
      await f.space.write(['job', 2]);
      const { worker, run } = await f.startJob({ batch: 2, maxErrors: 1 });
      t.is(run.tuples.length, 2);
      run.throw('one of them is bad');
      for (const _ of run.tuples) {
        const alone = await worker.run();
        t.is(alone.tuples.length, 1);
        if (alone.tuples[0]?.[1] === 1) alone.throw('this one');
        else alone.return([[done]]);
      }
      await f.expect([job], 'dead');
      await f.expect([job, done]);
    },

    async 'a `Failure` with a pause counts for each job, and the batch stays full'(t, f) {
      await f.space.write(['job', 2]);
      const { worker, run } = await f.startJob({ batch: 2, batchWaitMs: 600_000 });
      run.throw('busy', { retryInMs: 1 });
      const again = await worker.run();
      t.like(again.event.jobs, [{ errors: 1 }, { errors: 1 }]);
      again.return();
    },

    async 'a job that needs a step runs again alone, without a failure'(t, f) {
      await f.space.write(['job', 2]);
      const { worker, run } = await f.startJob({ batch: 2 });
      run.send('claim.step', { name: 'charge' });
      const alone = await worker.run();
      t.is(alone.tuples.length, 1);
      t.deepEqual(alone.failures, { errors: 0, crashes: 0 });
      (await alone.send('claim.step', { name: 'charge' }).run('step')).return('paid');
      alone.return([[done]]);
      (await worker.run()).return();
      await f.expect([done]);
    },
  },

  delete: {
    async '`delete` removes jobs in any state, and interrupts their handlers'(t, f) {
      const { client, worker, run } = await f.startJob();
      await f.space.writeMany(numberedJobs(2), { delayMs: [0, 600_000] });
      t.is(await client.call('delete', { template }), 3);
      await run.next('interrupted');
      run.throw('interrupted');
      await f.space.write(job);
      (await worker.run()).return([done]);
      await f.expect([done]);
      t.deepEqual(worker.received('failure'), []);
    },

    async '`delete`, `cancel` and `jobs.redrive` can change one of two equal jobs'(t, f) {
      const { client, worker, run } = await f.startJob();
      const one = {
        tupleId: metaOf((await f.space.readIfExists(job)) ?? [])?.id,
        reason: 'refund',
      };
      await f.space.write(job, { delayMs: 600_000 });
      t.is(await client.call('jobs.redrive', one), 0);
      run.throw('no paper', { retry: false });
      await f.expect([job], 'dead');
      t.is(await client.call('jobs.redrive', one), 1);
      const again = await worker.run();
      t.is(await client.call('cancel', one), 1);
      await again.next('interrupted');
      t.is(await client.call('cancel', one), 0);
      t.is(await client.call('delete', one), 1);
      t.is(await client.call('delete', one), 0);
      again.return();
      await f.expect([job]);
      await f.expect([job], 'delayed');
    },

    async '`delete` removes more jobs than one request can'(t, f) {
      for (const count of [1_000, 1_000, 500]) await f.space.writeMany(numberedJobs(count));
      t.is(await (await f.connect()).call('delete', { template }), 2_500);
      await f.expect([]);
    },
  },
};
