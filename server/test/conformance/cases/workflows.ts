/** Cases for long jobs: steps, waits, and the ways in which they end early. */
import { metaOf } from '@tuplet/client';
import { allowMistake, done, type Features, type Fixture, job, template } from '../fixture.ts';

const charge = { name: 'charge' };
const undone = ['undone', 1];

/** A job that has finished the step `pay`. */
async function writePaidJob({ space }: Fixture): Promise<void> {
  await space.write(job);
  const claim = await space.claim(job);
  await claim.step('pay', () => 'paid');
  await claim.release();
}

export const workflowFeatures: Features = {
  steps: {
    async 'a retry repeats a failed step with the same key, and skips a finished one'(t, f) {
      const { worker, run } = await f.startJob();
      const failing = await run.send('claim.step', charge).run('step');
      failing.throw('busy', { retryInMs: 1 });
      const second = await worker.run();
      const step = second.send('claim.step', charge);
      const repeated = await step.run('step');
      t.regex(repeated.event.key ?? '', /^\d+-\d+-charge$/);
      t.is(repeated.event.key, failing.event.key);
      repeated.return('paid');
      t.is(await step.value(), 'paid');
      second.throw('busy', { retryInMs: 1 });
      const third = await worker.run();
      t.is(await third.call('claim.step', charge), 'paid');
      third.return();
    },

    async 'a job is dead at once if its handler uses the name of a step twice'(_, f) {
      const { run } = await f.startJob();
      const step = run.send('claim.step', charge);
      (await step.run('step')).return('paid');
      await step.value();
      await run.reject('claim.step', charge);
      await f.expect([job], 'dead');
    },

    async 'a job whose step was renamed without `stepChanges` is dead, without `onDead`'(_, f) {
      await writePaidJob(f);
      const client = await f.connect();
      const worker = await client.create('worker', { template, maxErrors: 1, onDead: true });
      await (await worker.run()).reject('claim.step', charge);
      await f.expect([job], 'dead');
    },

    async 'a step that `stepChanges` has renamed keeps its result'(t, f) {
      await writePaidJob(f);
      const client = await f.connect();
      const stepChanges = { renamed: { pay: 'charge' } };
      const worker = await client.create('worker', { template, stepChanges });
      const run = await worker.run();
      t.is(await run.call('claim.step', charge), 'paid');
      await f.finishOnlyRun(worker, run);
    },
  },

  waits: {
    async '`claim.snooze` runs the job again, without a failure'(t, f) {
      const { worker, run } = await f.startJob();
      run.send('claim.snooze', { ms: 1 });
      (await worker.run()).send('claim.snooze', { ms: 1 });
      const third = await worker.run();
      t.deepEqual(third.failures, { errors: 0, crashes: 0 });
      third.return([done]);
      await f.expect([done]);
    },

    async '`claim.sleep` continues the job later, without a failure'(t, f) {
      const { worker, run } = await f.startJob();
      const nap = { name: 'nap', ms: 1_500 };
      const beganMs = performance.now();
      run.send('claim.sleep', nap);
      const second = await worker.run();
      t.true(performance.now() - beganMs > 1_000);
      t.deepEqual(second.failures, { errors: 0, crashes: 0 });
      await second.call('claim.sleep', nap);
      second.return([done]);
      await f.expect([done]);
      t.deepEqual(worker.received('failure'), []);
    },

    async '`claim.waitFor` frees the worker, and takes the tuple when it arrives'(t, f) {
      const approval = { name: 'approval', template: ['approval', 1, '?'] };
      const worker = await f.serveJob(async (run) => {
        if (run.tuples[0]?.[1] === 2) return [];
        t.deepEqual(await run.call('claim.waitFor', approval), ['approval', 1, 'yes']);
        return [done];
      });
      await f.expect([job], 'waiting');
      await f.space.write(['job', 2]);
      await f.expect([job]);
      await f.space.write(['approval', 1, 'yes']);
      await f.expect([done]);
      f.expectRuns(worker, 'handler', 3);
    },

    async '`claim.waitFor` returns no tuple after `waitMs`'(t, f) {
      const approval = { name: 'approval', template: ['approval', 1], waitMs: 300 };
      const worker = await f.serveJob(async (run) => {
        t.is(await run.call('claim.waitFor', approval), null);
        return [done];
      });
      await f.expect([done]);
      f.expectRuns(worker, 'handler', 2);
    },

    async 'a wait lasts `until` a date, and stays finished if its time changes'(t, f) {
      const { worker, run } = await f.startJob();
      const until = Date.now() + 800;
      const approval = { name: 'approval', template: ['approval', 1] };
      run.send('claim.sleep', { name: 'nap', until });
      const second = await worker.run();
      t.true(Date.now() > until - 200);
      await second.call('claim.sleep', { name: 'nap', until: until + 3_600_000 });
      second.send('claim.waitFor', { ...approval, until });
      worker.serve('handler', async (next) => {
        t.is(await next.call('claim.waitFor', { ...approval, waitMs: -5 }), null);
        return [done];
      });
      await f.expect([done]);
      f.expectRuns(worker, 'handler', 3);
    },

    async 'a wait whose time is over takes a match that is there'(t, f) {
      const veto = { name: 'veto', template: ['veto', 1], waitMs: -5 };
      await f.space.write(['veto', 1]);
      await f.serveJob(async (run) => {
        t.deepEqual(await run.call('claim.waitFor', veto), ['veto', 1]);
        return [done];
      });
      await f.expect([done]);
    },

    async 'a stored match answers a wider template, but no other question'(t, f) {
      const { worker, run } = await f.startJob();
      const name = 'approval';
      await f.space.write(['approval', 1]);
      run.send('claim.waitFor', { name, template: ['approval', 1] });
      const wider = await worker.run();
      t.deepEqual(await wider.call('claim.waitFor', { name, template: ['approval', '...'] }), [
        'approval',
        1,
      ]);
      wider.throw('again', { retryInMs: 1 });
      for (const op of ['claim.waitFor', 'claim.sleep', 'claim.step']) {
        const changed = await worker.run();
        t.is(await changed.reject(op, { name, template: ['approval', 2], ms: 1 }), 'STEP_CHANGED');
      }
    },
  },

  '`onDead`, `cancel` and deadlines': {
    async '`onDead` gets a job that has failed too often, and runs again if it throws'(t, f) {
      const { worker, run } = await f.startJob({ onDead: true, maxErrors: 1 });
      run.throw('no paper');
      (await worker.run('dead')).throw('busy', { retryInMs: 1 });
      const ending = await worker.run('dead');
      t.deepEqual(ending.tuples, [job]);
      t.regex(ending.event.reason ?? '', /no paper/);
      ending.return([undone]);
      await f.expect([undone]);
    },

    async '`cancel` interrupts the handler, and only `onDead` writes results'(t, f) {
      const { client, worker, run } = await f.startJob({ onDead: true });
      t.is(await client.call('cancel', { template, reason: 'refund' }), 1);
      await run.next('interrupted');
      run.return([done]);
      const ending = await worker.run('dead');
      t.is(ending.event.reason, 'refund');
      ending.return([undone]);
      await f.expect([undone]);
      t.deepEqual(worker.received('failure'), []);
    },

    async 'after a cancel, a running step stores its result, and only `onDead` begins steps'(t, f) {
      const { worker, run } = await f.startJob({ onDead: true });
      const running = await run.send('claim.step', charge).run('step');
      await f.space.cancel(job, { reason: 'refund' });
      await allowMistake();
      running.return('paid');
      const next = run.send('claim.step', { name: 'ship' });
      const ending = await worker.run('dead');
      t.deepEqual(next.received('step'), []);
      t.is(await ending.call('claim.step', charge), 'paid');
      (await ending.send('claim.step', { name: 'refund' }).run('step')).return('refunded');
      ending.return([undone]);
      await f.expect([undone]);
    },

    async 'a cancel lets a step that waits finish, and also interrupts its handler'(t, f) {
      const { worker, run } = await f.startJob({ onDead: true });
      const running = await run.send('claim.step', charge).run('step');
      await Promise.all([
        running.call('pause', { ms: 2_000 }),
        f.space.cancel(job, { reason: 'refund' }),
      ]);
      running.return('paid');
      await run.next('interrupted');
      run.return();
      const ending = await worker.run('dead');
      t.is(await ending.call('claim.step', charge), 'paid');
      ending.return();
    },

    async 'without `onDead`, a cancelled job is removed'(t, f) {
      const { client, worker, run } = await f.startJob();
      await f.space.cancel(job, { reason: 'refund' });
      await run.next('interrupted');
      run.throw('interrupted');
      await f.expect([]);
      const history = () => client.call('jobs.history', { template });
      await f.until(history, [{ tuple: job, outcome: 'cancelled' }]);
      t.deepEqual(worker.received('failure'), []);
    },

    async 'without `onDead`, a cancelled job is dead if a step has begun'(t, f) {
      const { run } = await f.startJob();
      const running = await run.send('claim.step', charge).run('step');
      await f.space.cancel(job, { reason: 'refund' });
      running.throw('no answer');
      await f.expect([job], 'dead');
      const dead = await f.space.readIfExists(job, { states: ['dead'] });
      t.deepEqual(metaOf(dead ?? [])?.job?.begunSteps, ['charge']);
    },

    async '`onDead` gets the jobs that have missed `deadlineMs`, those of a batch at once'(t, f) {
      const client = await f.connect();
      await f.space.writeMany([job, job], { delayMs: 300 });
      const options = { template, onDead: true, deadlineMs: 100, batch: 2, batchWaitMs: 600_000 };
      const worker = await client.create('worker', options);
      const both = [await worker.run('dead'), await worker.run('dead')];
      for (const each of both) each.return([undone]);
      await f.expect([undone, undone]);
      t.deepEqual(worker.received('handler'), []);
    },
  },
};
