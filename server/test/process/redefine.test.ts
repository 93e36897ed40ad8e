/**
 * Changes the definition of a tag that has a backlog and running workers. With FULL_LENGTH=on, 100,000 jobs wait,
 * and no call may pause for more than 200 ms. That needs a quiet machine.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { t as m } from '@tuplet/client';
import test from 'ava';
import { connect } from '../patient-client.ts';
import { ServerProcess } from './server-process.ts';

const isFull = process.env['FULL_LENGTH'] === 'on';
const backlog = isFull ? 100_000 : 6_000;
const tenants = 500;
/** This many jobs run under each definition. */
const phaseJobs = isFull ? 5_000 : 1_000;
const total = backlog + 3 * phaseJobs;
const job = ['job', m.int, m.int] as const;

test('a tag becomes ordered, fair and limited, and plain again, while workers run [7.14]', async (t) => {
  const server = await ServerProcess.start();
  t.teardown(() => server.dispose());
  await using client = await connect(`tuplet://${server.address}`);
  const space = client.space('default');
  // The jobs of one tenant follow each other, so the oldest ones are neither fair nor of different keys.
  const jobs = Array.from({ length: total }, (_, id) => [
    'job',
    Math.floor((id * tenants) / total),
    id,
  ]);
  for (let from = 0; from < total; from += 1_000)
    await space.writeMany(jobs.slice(from, from + 1_000));

  const begun: { tenant: number; id: number; running: number; atMs: number }[] = [];
  let running = 0;
  const worker = space.worker(
    job,
    async ([, tenant, id]) => {
      running += 1;
      begun.push({ tenant, id, running, atMs: performance.now() });
      await pause(1);
      running -= 1;
    },
    { concurrency: 32 },
  );
  let longestMs = 0;
  const calls = (async () => {
    for (let at = 0; begun.length < 3 * phaseJobs + 200; at += 1) {
      const fromMs = performance.now();
      await (at % 2 === 0 ? space.write(['job', 'probe']) : space.readIfExists(['job', 'probe']));
      longestMs = Math.max(longestMs, performance.now() - fromMs);
      await pause(2);
    }
  })();
  const runJobs = async (count: number): Promise<typeof begun> => {
    const from = begun.length;
    while (begun.length < from + count) await pause(5);
    return begun.slice(from, from + count);
  };

  await runJobs(phaseJobs);
  // The first reads had no index yet.
  longestMs = 0;
  const limits = { concurrency: { total: 8 }, rate: { perKey: '1000/s' } };
  await space.define('job', { key: 1, ordered: true, fair: true, ...limits });
  // The worker may still have claims from before.
  await runJobs(100);
  const limited = await runJobs(phaseJobs);
  await space.define('job', { version: 2 });
  const plain = await runJobs(phaseJobs + 100);
  await calls;
  const pausesMs = begun.slice(1).map(({ atMs }, at) => atMs - (begun[at]?.atMs ?? 0));
  longestMs = pausesMs.slice(phaseJobs - 1).reduce((one, other) => Math.max(one, other), longestMs);
  await runJobs(total - begun.length);
  await worker.close();

  t.is(Math.max(...limited.map((each) => each.running)), 8);
  t.true(Math.max(...plain.map((each) => each.running)) > 8);
  const byTenant = new Map<number, number>();
  for (const { tenant, id } of limited) {
    t.true(id > (byTenant.get(tenant) ?? -1), 'each key is in order');
    byTenant.set(tenant, id);
  }
  t.true(byTenant.size > tenants / 2, `only ${byTenant.size} tenants have had a turn`);
  t.deepEqual([begun.length, new Set(begun.map(({ id }) => id)).size], [total, total]);
  t.is(await space.count(job), 0);
  t.log(`the longest pause of a call or of the worker took ${Math.round(longestMs)} ms`);
  if (isFull) t.true(longestMs <= 200);
});
