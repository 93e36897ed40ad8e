/** Fair sharing: what it costs, and how long a new tenant waits behind a large backlog. */
import { setTimeout as delay } from 'node:timers/promises';
import { connect, type Space, t } from '@tuplet/client';
import { addTuples, workOff } from './jobs.ts';
import { Latency } from './latency.ts';
import { processCpuUs } from './process-cpu.ts';
import { say } from './report.ts';
import { MeasuredServer } from './server-process.ts';
import { filler } from './target.ts';

/** The tenants beside the large one, and the jobs of each. */
const small = { tenants: 10_000, jobs: 10 };
/** Each space is worked off in this many parts, in turn with the other. */
const parts = 10;
/** The worker that new tenants wait for, and their number. */
const slow = { concurrency: 16, jobMs: 100, newcomers: 30 };

/** Works off the same jobs with and without `fair`. One tenant has `backlog` of them. */
export async function fair(folder: string, backlog: number): Promise<unknown> {
  const server = await MeasuredServer.start(folder);
  try {
    await using client = await connect(`tuplet://${server.address}`);
    await client.admin.createSpace('plain');
    await client.admin.createSpace('fair');
    await client.space('fair').define('job', { key: 1, fair: true });
    const runs = [client.space('plain'), client.space('fair')].map((space) => ({
      space,
      cpuUs: 0,
    }));
    const count = backlog + small.tenants * small.jobs;
    for (const { space } of runs)
      await addTuples(space, count, (at) => [
        'job',
        at < backlog ? 0 : 1 + (at % small.tenants),
        filler,
      ]);
    // Leaves jobs for the new tenants to compete with, and for workers that take a few too many.
    const part = Math.floor((0.95 * count) / parts);
    let newcomers: unknown;
    for (let round = 1; round <= parts; round += 1) {
      for (const run of round % 2 === 0 ? runs : runs.toReversed()) {
        const beforeUs = processCpuUs(server.pid);
        await workOff(run.space, round === 1 ? Math.min(part, 5 * small.tenants) : part);
        run.cpuUs += processCpuUs(server.pid) - beforeUs;
      }
      say(`part ${round} of ${parts}`);
      // The small tenants still have half of their jobs.
      if (round === 1) newcomers = await newTenants(client.space('fair'));
    }
    const done = Math.min(part, 5 * small.tenants) + (parts - 1) * part;
    const [plainUs = 0, fairUs = 0] = runs.map(({ cpuUs }) => cpuUs / done);
    say(
      `server CPU per job: ${fairUs.toFixed(1)} µs with fairness, ${plainUs.toFixed(1)} µs without: ${(fairUs / plainUs).toFixed(2)} times`,
    );
    return { backlog, plainUs, fairUs, newcomers };
  } finally {
    await server.close();
  }
}

async function newTenants(space: Space): Promise<unknown> {
  const waits = new Latency();
  let started: (() => void) | undefined;
  let busyMs = 0;
  const beganMs = performance.now();
  const worker = space.worker(
    ['job', t.rest],
    async ([, tenant]) => {
      if (typeof tenant === 'string') started?.();
      const startMs = performance.now();
      await delay(slow.jobMs);
      busyMs += performance.now() - startMs;
    },
    { concurrency: slow.concurrency },
  );
  for (let each = 0; each < slow.newcomers; each += 1) {
    await delay(slow.jobMs * (1 + each / slow.newcomers));
    const sentMs = performance.now();
    const start = new Promise<void>((resolve) => {
      started = resolve;
    });
    await Promise.all([space.write(['job', `new-${each}`, filler]), start]);
    waits.record(performance.now() - sentMs);
  }
  await worker.close();
  const busyPercent = (100 * busyMs) / (slow.concurrency * (performance.now() - beganMs));
  const [medianMs, maxMs] = [waits.percentile(50), waits.maxMs];
  say(
    `jobs of ${slow.jobMs} ms: a new tenant waits ${medianMs.toFixed(0)} ms (at most ${maxMs.toFixed(0)}); workers are ${busyPercent.toFixed(0)}% busy`,
  );
  return { ...slow, medianMs, maxMs, busyPercent };
}
