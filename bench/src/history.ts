/** The history: what a finished job costs, and how long a search for one of `--tuples` takes. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { connect, type HistorySearch, type Space, t } from '@tuplet/client';
import { addTuples, workOff } from './jobs.ts';
import { Latency, median } from './latency.ts';
import { processCpuUs } from './process-cpu.ts';
import { say } from './report.ts';
import { MeasuredServer } from './server-process.ts';

/** Jobs are written and completed in parts of this size, so that only the history grows. */
const part = 20_000;
/** So many parts also run in a space without a history, first to warm up, and then to compare. */
const warmParts = 3;
const plainParts = 5;
const searchesEach = 5;

const jobOf = (at: number) => ['job', at, { customer: `c${at}@example.com`, eur: at % 500 }];

export async function history(folder: string, count: number): Promise<unknown> {
  let server = await MeasuredServer.start(folder, { probe: true });
  try {
    const filled = await fill(server, count);
    const running = await searches(server, count);
    await server.kill();
    const beganMs = performance.now();
    server = await MeasuredServer.start(folder, { probe: true, data: server.folder });
    const restartMs = performance.now() - beganMs;
    say(`after kill -9, the server is back in ${restartMs.toFixed(0)} ms`);
    return { count, ...filled, running, restartMs, restarted: await searches(server, count) };
  } finally {
    await server.close();
  }
}

async function fill(server: MeasuredServer, count: number): Promise<object> {
  await using client = await connect(`tuplet://${server.address}`);
  // Both spaces use the same partition, so its recent events are full before the measurement.
  await client.admin.createSpace('plain');
  await client.admin.createSpace('kept', { like: 'plain', keepDone: '30d' });
  const cpuUsOf = async (name: string, from: number): Promise<number> => {
    const beforeUs = processCpuUs(server.pid);
    await addTuples(client.space(name), part, (at) => jobOf(from + at));
    await workOff(client.space(name), part);
    return (processCpuUs(server.pid) - beforeUs) / part;
  };
  for (let each = 0; each < warmParts; each += 1) await cpuUsOf('plain', 0);
  const before = await server.ask('memory');
  const [plain, kept]: [number[], number[]] = [[], []];
  for (let from = 0; from < count; from += part) {
    if (plain.length < plainParts) plain.push(await cpuUsOf('plain', from));
    kept.push(await cpuUsOf('kept', from));
  }
  await delay(2_000);
  const after = await server.ask('memory');
  const files = join(server.folder, 'files');
  const fileBytes = readdirSync(files).reduce(
    (sum, name) => sum + statSync(join(files, name)).size,
    0,
  );
  const [plainUs, keptUs] = [median(plain), median(kept.slice(0, plainParts))];
  const rssBytes = after.rss - before.rss;
  const liveBytes = after.heapUsed + after.external - before.heapUsed - before.external;
  say(
    `server CPU to write and do a job: ${keptUs.toFixed(1)} µs, ${plainUs.toFixed(1)} µs without a history`,
  );
  say(
    `${count} jobs: ${megabytes(fileBytes)} in files; memory has grown by ${megabytes(rssBytes)}, live data by ${megabytes(liveBytes)}`,
  );
  return { plainUs, keptUs, fileBytes, rssBytes, liveBytes };
}

async function searches(server: MeasuredServer, count: number): Promise<object> {
  await using client = await connect(`tuplet://${server.address}`);
  const space = client.space('kept');
  const ways: Record<string, (at: number) => HistorySearch<unknown>> = {
    'a field': (at) => space.jobs.history(['job', at, t.any]),
    'inside a record': (at) =>
      space.jobs.history(['job', t.int, t.record({ customer: `c${at}@example.com` })]),
    anywhere: (at) => space.jobs.history(undefined, { containing: [`c${at}@example.com`] }),
    'a prefix': (at) =>
      space.jobs.history(['job', t.int, t.record({ customer: t.prefix(`c${at}@`) })]),
  };
  const results: Record<string, object> = {};
  for (const [name, search] of Object.entries(ways)) {
    const times: number[] = [];
    const writes = await writingDuring(client.space('plain'), async () => {
      for (let each = 0; each < (name === 'a prefix' ? 1 : searchesEach); each += 1) {
        const beganMs = performance.now();
        let found = 0;
        for await (const _ of search(Math.floor((each * count) / searchesEach))) found += 1;
        if (found !== 1) throw new Error(`the search for ${name} has found ${found} jobs`);
        times.push(performance.now() - beganMs);
      }
    });
    const [medianMs, maxMs, writeP99Ms] = [
      median(times),
      Math.max(...times),
      writes.percentile(99),
    ];
    say(
      `search by ${name}: ${medianMs.toFixed(0)} ms (at most ${maxMs.toFixed(0)}); 99% of the writes meanwhile: ${writeP99Ms.toFixed(1)} ms`,
    );
    results[name] = { medianMs, maxMs, writeP99Ms };
  }
  return results;
}

/** Measures a write every 10 ms while `work` runs. */
async function writingDuring(space: Space, work: () => Promise<void>): Promise<Latency> {
  const latency = new Latency();
  let isOver = false;
  const write = async (): Promise<void> => {
    for (; !isOver; await delay(10)) {
      const beganMs = performance.now();
      await space.write(['job', 0], { leaseMs: 1_000 });
      latency.record(performance.now() - beganMs);
    }
  };
  await space.write(['job', 0], { leaseMs: 1_000 });
  await Promise.all([write(), work().finally(() => (isOver = true))]);
  return latency;
}

function megabytes(bytes: number): string {
  return `${(bytes / 1e6).toFixed(1)} MB`;
}
