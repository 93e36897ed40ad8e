/** Cases in which connections, workers or the space fail. */
import { setTimeout as pause } from 'node:timers/promises';
import { metaOf } from '@tuplet/client';
import type { Remote } from '../driver.ts';
import { allowMistake, done, type Features, type Fixture, job, template } from '../fixture.ts';

/** For cases that outlast a lease. With a shorter one, a busy machine would end sessions. */
const shortLease = { sessionLeaseMs: 5_000 };
const overLeaseMs = 7_000;

/** Returns a client whose connection and session are open, but which gets no more answers. */
async function connectDeaf(f: Fixture): Promise<Remote> {
  const client = await f.connect();
  await client.call('write', { tuple: job });
  await client.call('take', { template });
  await f.expect([]);
  f.proxy.dropAnswers();
  return client;
}

/** Sends a take or a claim, and waits until the node has given it `job`. The answer is lost. */
async function loseAnswer(f: Fixture, op: 'take' | 'claim'): Promise<Remote> {
  const client = await connectDeaf(f);
  await f.space.write(job);
  const command = client.send(op, { template });
  await f.expect([], 'ready');
  return command;
}

/** Starts a worker, and waits until the node has sent it `job`, which never arrives. */
async function loseJob(f: Fixture): Promise<{ client: Remote; worker: Remote }> {
  const { client, worker, run } = await f.startJob();
  await run.call('claim.complete', { results: [] });
  run.return();
  f.proxy.dropAnswers();
  await f.space.write(job);
  await f.expect([job], 'claimed');
  return { client, worker };
}

export const faultFeatures: Features = {
  'lost answers': {
    async 'a write happens once'(t, f) {
      const write = (await connectDeaf(f)).send('write', { tuple: job });
      await f.expect([job]);
      f.proxy.cut();
      await write.value();
      t.is(await f.space.count(job), 1);
    },

    async 'a take loses no tuple'(t, f) {
      const take = await loseAnswer(f, 'take');
      f.proxy.cut();
      t.deepEqual(await take.value(), job);
      await f.expect([]);
    },

    async 'a claim gets its job, and completes it once'(t, f) {
      const claim = await loseAnswer(f, 'claim');
      f.proxy.cut();
      t.deepEqual(await claim.value(), job);
      f.proxy.dropAnswers();
      const completion = claim.send('claim.complete', { results: [done] });
      await f.expect([done]);
      f.proxy.cut();
      await completion.value();
      await f.expect([done]);
    },

    async 'a job that never reached its worker counts no failure'(t, f) {
      const { worker, run } = await f.startJob({ concurrency: 2 });
      f.proxy.dropAnswers();
      await f.space.write(['job', 2]);
      await f.expect([job, ['job', 2]], 'claimed');
      f.proxy.cut();
      const second = await worker.run();
      t.deepEqual(second.event.jobs, [{ tuple: ['job', 2], errors: 0, crashes: 0 }]);
      for (const each of [run, second]) each.return();
      await f.expect([]);
    },

    async 'a worker writes results once, and reports no failure'(t, f) {
      const { worker, run } = await f.startJob();
      f.proxy.dropAnswers();
      run.return([done]);
      await f.expect([done]);
      f.proxy.cut();
      await worker.call('close');
      await f.expect([done]);
      t.deepEqual(worker.received('failure'), []);
    },
  },

  'cancelled calls': {
    async 'a cancelled take does not get a later tuple'(t, f) {
      const take = (await f.connect()).send('take', { template });
      await allowMistake();
      await take.call('abort');
      await t.throwsAsync(take.value());
      await f.space.write(job);
      await allowMistake();
      await f.expect([job], 'ready');
    },

    async 'a take that is cancelled too late delivers its tuple, or returns it'(_, f) {
      const take = await loseAnswer(f, 'take');
      await take.call('abort');
      f.proxy.cut();
      const { value } = await take.next('answer');
      await (value ? f.expect([]) : f.expect([job], 'ready'));
    },

    async 'a claim that is cancelled too late delivers its job, or returns it'(t, f) {
      const claim = await loseAnswer(f, 'claim');
      await claim.call('abort');
      f.proxy.cut();
      if ((await claim.next('answer')).value) await claim.call('claim.release');
      t.is(metaOf(await f.space.take(job))?.failures, 0);
    },

    async '`timeoutMs` ends a call that gets no answer'(t, f) {
      const client = await connectDeaf(f);
      f.proxy.isRejecting = true;
      t.is(await client.reject('write', { tuple: job, timeoutMs: 300 }), 'DEADLINE');
    },
  },

  'lost connections': {
    async 'a running job and a claim continue for longer than a lease'(_, f) {
      const { client, worker, run } = await f.startJob({}, await f.connect(shortLease));
      await f.space.write(['seat']);
      const claim = await client.create('claim', { template: ['seat'] });
      f.proxy.cut();
      await pause(overLeaseMs);
      await claim.call('claim.complete', { results: [] });
      await f.finishOnlyRun(worker, run);
    },

    async 'a worker replaces a silent connection, and repeats its report'(_, f) {
      const { worker, run } = await f.startJob();
      f.proxy.dropRequests();
      f.proxy.dropAnswers();
      await f.finishOnlyRun(worker, run);
    },

    async 'a worker continues to close on its next connection'(_, f) {
      const { worker, run } = await f.startJob();
      const closing = worker.send('close');
      await allowMistake();
      f.proxy.cut();
      await f.finishOnlyRun(worker, run);
      await closing.value();
    },

    async 'a worker that closes while it is offline gets no other job'(t, f) {
      const { worker, run } = await f.startJob({ concurrency: 2 });
      f.proxy.isRejecting = true;
      f.proxy.cut();
      const closing = worker.send('close');
      await allowMistake();
      await f.space.write(['job', 2]);
      f.proxy.delayMs = 150;
      f.proxy.isRejecting = false;
      run.return();
      await closing.value();
      t.is(metaOf(await f.space.readIfExists(['job', 2]))?.deliveries, 0);
    },

    async 'a job that is lost on its way to a closing worker counts no failure'(t, f) {
      const { worker } = await loseJob(f);
      worker.send('close');
      await allowMistake();
      f.proxy.cut();
      t.is(metaOf(await f.space.take(job))?.failures, 0);
    },

    async 'a job that is on its way to a closing client counts no failure'(t, f) {
      (await loseJob(f)).client.send('close');
      t.is(metaOf(await f.space.take(job))?.failures, 0);
    },

    async 'a worker learns of a deletion that it has missed'(_, f) {
      const { run } = await f.startJob();
      f.proxy.dropAnswers();
      await f.space.delete(job);
      f.proxy.cut();
      await run.next('interrupted');
      run.return();
      await f.expect([]);
    },

    async 'a worker can start while no node is reachable, and warns'(_, f) {
      const client = await f.connect({}, f.startDriver());
      f.proxy.isRejecting = true;
      f.proxy.cut();
      const worker = await client.create('worker', { template });
      await f.space.write(job);
      await f.until(async () => /still retrying.*CONNECTION_LOST/.test(client.driver.log), true);
      f.proxy.isRejecting = false;
      await f.finishOnlyRun(worker, await worker.run());
    },

    async '`offlineTimeoutMs` interrupts handlers, and the worker continues later'(t, f) {
      const { worker, run } = await f.startJob({ offlineTimeoutMs: 2_000 });
      f.proxy.isRejecting = true;
      f.proxy.cut();
      await run.next('interrupted');
      run.throw('interrupted');
      f.proxy.isRejecting = false;
      const second = await worker.run();
      t.like(second.failures, { errors: 0 });
      second.return([done]);
      await f.expect([done]);
    },
  },

  'failed workers': {
    async 'a killed worker loses its job after the default lease of 10 s'(t, f) {
      const client = await f.connect({ sessionLeaseMs: undefined }, f.startDriver());
      const { run } = await f.startJob({ maxErrors: 1, maxCrashes: 2 }, client);
      // The step proves to the node that the worker has got the job.
      const step = run.send('claim.step', { name: 'charge' });
      (await step.run('step')).return('paid');
      await step.value();
      client.driver.signal('SIGKILL');
      const killedMs = performance.now();
      const second = await (await (await f.connect()).create('worker', { template })).run();
      const waitedMs = performance.now() - killedMs;
      t.true(waitedMs > 5_000 && waitedMs < 20_000, `the job has returned after ${waitedMs} ms`);
      t.deepEqual(second.failures, { errors: 0, crashes: 1 });
      t.is(await second.call('claim.step', { name: 'charge' }), 'paid');
      second.return();
    },

    async 'a frozen worker writes no results for a job that it has lost, and continues'(t, f) {
      const client = await f.connect(shortLease, f.startDriver());
      const { worker, run } = await f.startJob({}, client);
      await client.call('take', { template: done, waitMs: 0 });
      client.driver.signal('SIGSTOP');
      await f.space.take(job);
      client.driver.signal('SIGCONT');
      await run.next('interrupted');
      run.return([['late']]);
      await f.space.write(job);
      (await worker.run()).return([done]);
      t.deepEqual(await client.call('take', { template: done }), done);
      await f.expect([]);
    },

    async 'a handler that blocks its thread for longer than a lease keeps its job'(_, f) {
      const { worker, run } = await f.startJob({}, await f.connect(shortLease, f.startDriver()));
      await run.call('block', { ms: overLeaseMs });
      await f.finishOnlyRun(worker, run);
    },
  },

  'a full space': {
    async 'a write fails, and results wait for room without a second run'(t, f) {
      const { client, worker, run } = await f.startJob();
      const large = ['job', 'x'.repeat(1_000), 'result'];
      await f.space.writeMany([large, large]);
      // Results can use as much again as the quota (semantics 10.4).
      await f.admin.setSpaceQuotas(f.name, { maxBytes: 1_100 });
      t.is(await client.reject('write', { tuple: large }), 'SPACE_FULL');
      run.return([large]);
      await allowMistake();
      await f.expect([job], 'claimed');
      await f.admin.setSpaceQuotas(f.name, { maxBytes: 0 });
      await f.expect([large, large, large]);
      t.is(worker.received('handler').length, 1);
    },

    async '`claim.transact` waits for room'(t, f) {
      const large = ['job', 'x'.repeat(1_000), 'saved'];
      const filler = [...large, 'filler'];
      await f.space.writeMany([filler, filler]);
      const client = await f.connect();
      await f.space.write(job);
      await f.admin.setSpaceQuotas(f.name, { maxBytes: 1_100 });
      const worker = await client.create('worker', { template, claimTimeoutMs: 8_000 });
      const run = await worker.run();
      const step = run.send('claim.transact', { name: 'save' });
      const tx = await step.run('transaction');
      await tx.call('tx.write', { tuple: large });
      tx.return();
      await pause(2_000);
      t.deepEqual(step.received('answer'), []);
      await f.space.delete(filler);
      await step.value();
      await f.space.take(large);
      await f.finishOnlyRun(worker, run);
    },
  },
};
