/** Cases behind an nginx that is not set up for long streams (thresholds.md). */
import { t as m } from '@tuplet/client';
import type { ExecutionContext } from 'ava';
import { done, type Features, type Fixture, job, numberedJobs, template } from '../fixture.ts';
import { startNginx } from '../nginx.ts';

/** Together, they exceed the 1 MiB that nginx allows by default. */
export const largePages: unknown[][] = Array(4).fill(['page', 'x'.repeat(300_000)]);

async function connectBehindNginx(t: ExecutionContext, f: Fixture, settings = '') {
  const location = `location / { grpc_pass ${await f.address}; }`;
  const nginx = await startNginx(t, `server { listen 7447 http2; ${settings} ${location} }`);
  return { nginx, client: await f.connect({ url: `tuplet://${nginx.address}` }) };
}

export const proxyFeatures: Features = {
  proxies: {
    async 'results above the size limit fail their job with a reason, and no other'(t, f) {
      const { client } = await connectBehindNginx(t, f);
      const { worker, run } = await f.startJob({ concurrency: 2, maxErrors: 1 }, client);
      run.return(largePages);
      await f.space.write(['job', 2]);
      (await worker.run()).return([done]);
      t.regex((await worker.next('failure')).message ?? '', /12\d{5} bytes.*client_max_body_size/);
      await f.expect([job], 'dead');
      await f.expect([job, done]);
    },

    async 'a step above the size limit fails, and its worker continues'(t, f) {
      const { client } = await connectBehindNginx(t, f, 'client_max_body_size 32k;');
      const { worker, run } = await f.startJob({}, client);
      const step = run.send('claim.step', { name: 'scan' });
      (await step.run('step')).return('x'.repeat(50_000));
      t.is((await step.next('answer')).error?.reason, 'REQUEST_UNDELIVERABLE');
      (await worker.run()).return([done]);
      await f.expect([done]);
    },

    async 'a call above the size limit fails alone'(t, f) {
      const { client } = await connectBehindNginx(t, f);
      const take = client.call('take', { template });
      const large = client.reject('writeMany', { tuples: largePages });
      await client.call('write', { tuple: job });
      t.deepEqual(await Promise.all([large, take]), ['REQUEST_UNDELIVERABLE', job]);
      await f.expect([]);
    },

    async 'calls and results that exceed the limit only together all happen once'(t, f) {
      const { client } = await connectBehindNginx(t, f, 'client_max_body_size 128k;');
      const jobs = numberedJobs(16);
      const tuples = jobs.map(([, n]) => ['page', 'x'.repeat(n % 8 === 0 ? 100_000 : 20_000)]);
      await Promise.all(tuples.map((tuple) => client.call('write', { tuple })));
      await f.space.writeMany(jobs);
      const worker = await client.create('worker', { template, concurrency: jobs.length });
      const runs = await Promise.all(jobs.map(() => worker.run()));
      for (const [at, run] of runs.entries()) run.return([tuples[at]]);
      await f.until(() => f.space.count(['page', m.any]), 2 * jobs.length);
      await worker.call('close');
      t.is(await f.space.count(), 2 * jobs.length);
      t.deepEqual(worker.received('failure'), []);
    },

    async 'a job, a take and a notification outlast timeouts, GOAWAY and a reload'(t, f) {
      const settings = 'grpc_read_timeout 1s; keepalive_requests 2;';
      const { nginx, client } = await connectBehindNginx(t, f, settings);
      const { worker, run } = await f.startJob({}, client);
      const events = await client.create('notify', { template: ['late'] });
      const take = client.call('take', { template: ['late'] });
      t.is(await client.call('read', { template: ['never'], waitMs: 2_500 }), null);
      await nginx.reload();
      await client.call('write', { tuple: ['late'] });
      t.deepEqual(await take, ['late']);
      for (const kind of ['written', 'taken']) t.like(await events.next('notified'), { kind });
      await f.finishOnlyRun(worker, run);
    },
  },
};
