/**
 * Workers claim and complete jobs, 64 at a time: Tuplet compared with RabbitMQ (a quorum queue with
 * manual acknowledgement) and BullMQ on Redis. Each round fills every queue
 * and then measures how fast its jobs are done.
 */
import { mkdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { Space, WritableTuple } from '@tuplet/client';
import * as sdk from '@tuplet/client';
import { lossyBullmq, startBullmq } from './bullmq.ts';
import { startRabbitmq } from './cluster/rabbitmq.ts';
import { startTupletNodes } from './cluster/tuplet.ts';
import { median } from './latency.ts';
import { processCpuUs } from './process-cpu.ts';
import { say } from './report.ts';
import { MeasuredServer } from './server-process.ts';
import { filler, type JobQueue, type Target, type TargetClient } from './target.ts';

/** Number of jobs in progress at the same time. */
const inFlight = 64;
/** Number of tuples per call that adds jobs. */
const batch = 1_000;

/** The options of the measurement. */
export interface JobsOptions {
  /** Number of nodes of Tuplet and of RabbitMQ. BullMQ takes part only with a single node. */
  readonly nodes: number;
  readonly rounds: number;
  /** Number of jobs per round. */
  readonly jobs: number;
  /** Another built checkout. Its server and its SDK are measured on one node, instead of other systems. */
  readonly before?: string | undefined;
}

/** One round of one queue. */
export interface JobsRow {
  readonly round: number;
  readonly target: string;
  readonly perSecond: number;
  readonly serverCpuUs: number;
}

/** Warm-up rounds, which do not count. */
const warmUpRounds = 3;

/** Measures all rounds, and prints the ratio to the best other system. */
export async function jobs(folder: string, options: JobsOptions): Promise<readonly JobsRow[]> {
  const { nodes, rounds, jobs: count, before } = options;
  const targets =
    before === undefined
      ? await startQueues(folder, nodes)
      : [await startTupletQueue(folder, 1), await startTupletQueue(folder, 1, before)];
  const rows: JobsRow[] = [];
  // A Redis that syncs later would use the disk while the next system is measured.
  const lossy = targets.filter(({ name }) => name === lossyBullmq);
  const durable = targets.filter((target) => !lossy.includes(target));
  try {
    for (const group of [durable, lossy])
      for (let round = 1 - warmUpRounds; round <= rounds; round += 1) {
        for (const target of group) {
          const row = { round, target: target.name, ...(await measure(target, count)) };
          if (round > 0) rows.push(row);
          say(lineOf(row));
        }
        group.reverse();
      }
  } finally {
    for (const target of targets) await target.close();
  }
  summary(rows);
  return rows;
}

async function startQueues(folder: string, nodes: number): Promise<JobQueue[]> {
  const own = join(folder, 'rabbitmq');
  mkdirSync(own);
  const rabbitmq = await startRabbitmq(own, nodes);
  if (rabbitmq === undefined) say('rabbitmq is not installed: skipped');
  const bullmqs =
    nodes === 1 ? [await startBullmq(folder, 'always'), await startBullmq(folder, 'everysec')] : [];
  return [
    await startTupletQueue(folder, nodes),
    ...(rabbitmq === undefined ? [] : [queueOf(rabbitmq)]),
    ...bullmqs.filter((each) => each !== undefined),
  ];
}

async function startTupletQueue(
  folder: string,
  nodes: number,
  checkout?: string,
): Promise<JobQueue> {
  const { connect, t }: typeof sdk =
    checkout === undefined ? sdk : await import(resolve(checkout, 'client/dist/src/index.js'));
  const servers =
    nodes === 1
      ? [await MeasuredServer.start(folder, checkout === undefined ? {} : { checkout })]
      : await startTupletNodes(folder, { nodes });
  const client = await connect(`tuplet://${servers.map(({ address }) => address).join(',')}`);
  let space = client.space('default');
  return {
    name: checkout === undefined ? 'tuplet' : 'before',
    fill: async (count) => {
      if (space.name !== 'default') await client.admin.dropSpace(space.name);
      const name = `jobs-${performance.now()}`;
      await client.admin.createSpace(name, { like: 'default' });
      space = client.space(name);
      await addTuples(space, count, () => ['job', filler]);
    },
    work: (count) => workOff(space, count, t),
    cpuUs: () => sum(servers.map(({ pid }) => processCpuUs(pid))),
    close: async () => {
      await client.close();
      await Promise.all(servers.map((server) => server.close()));
    },
  };
}

/** Takes and acknowledges messages, with the same prefetch as the other workloads. */
export function queueOf(target: Target): JobQueue {
  const lanes = async (run: (client: TargetClient) => Promise<void>, count: number) => {
    const client = await target.connect();
    let left = count;
    const lane = async (): Promise<void> => {
      while (left > 0) {
        left -= 1;
        await run(client);
      }
    };
    await Promise.all(Array.from({ length: inFlight }, lane));
    await client.close();
  };
  return {
    name: target.name,
    fill: async (count) => {
      await target.clear();
      await lanes((client) => client.write(), count);
    },
    work: (count) => lanes((client) => client.takeAny(), count),
    cpuUs: () => sum(target.serverCpuUs()),
    close: () => target.close(),
  };
}

/** Writes tuples in calls of 1,000. */
export async function addTuples(
  space: Space,
  count: number,
  tuple: (at: number) => WritableTuple,
): Promise<void> {
  for (let at = 0; at < count; at += batch) {
    await space.writeMany(Array.from({ length: batch }, (_, i) => tuple(at + i)));
  }
}

/** Resolves when a worker has completed `count` jobs. */
export async function workOff(space: Space, count: number, t: typeof sdk.t = sdk.t): Promise<void> {
  let left = count;
  let finish: () => void = () => undefined;
  const done = new Promise<void>((resolve) => {
    finish = resolve;
  });
  const worker = space.worker(
    ['job', t.rest],
    () => {
      left -= 1;
      if (left === 0) finish();
      return undefined;
    },
    { concurrency: inFlight },
  );
  await done;
  await worker.close();
}

async function measure(
  queue: JobQueue,
  count: number,
): Promise<Pick<JobsRow, 'perSecond' | 'serverCpuUs'>> {
  await queue.fill(count);
  const cpu = queue.cpuUs();
  const begun = performance.now();
  await queue.work(count);
  const seconds = (performance.now() - begun) / 1_000;
  return { perSecond: count / seconds, serverCpuUs: (queue.cpuUs() - cpu) / count };
}

function summary(rows: readonly JobsRow[]): void {
  const names = [...new Set(rows.map(({ target }) => target))];
  say('');
  for (const name of names) {
    const own = rows.filter(({ target }) => target === name);
    const rate = median(own.map(({ perSecond }) => perSecond));
    const cpu = median(own.map(({ serverCpuUs }) => serverCpuUs));
    say(
      `${name.padEnd(14)} ${rate.toFixed(0).padStart(7)} jobs/s, ${cpu.toFixed(0)} µs of server CPU per job`,
    );
  }
  const ratios = rows
    .filter(({ target }) => target === 'tuplet')
    .map(({ round, perSecond }) => {
      // Only compare with systems that are as durable.
      const others = rows.filter(
        (row) => row.round === round && row.target !== 'tuplet' && row.target !== lossyBullmq,
      );
      return perSecond / Math.max(...others.map((row) => row.perSecond));
    });
  if (names.length < 2) return;
  const [least, most] = [Math.min(...ratios), Math.max(...ratios)];
  say(
    `tuplet compared with the best other system: ${median(ratios).toFixed(2)} (${least.toFixed(2)} to ${most.toFixed(2)})`,
  );
}

/** Compares ordered jobs with unordered ones, on one node. */
export async function groupedJobs(
  folder: string,
  { jobs: count, groups, rounds }: { jobs: number; groups: number; rounds: number },
): Promise<readonly JobsRow[]> {
  const server = await MeasuredServer.start(folder);
  const rows: JobsRow[] = [];
  try {
    await using client = await sdk.connect(`tuplet://${server.address}`);
    for (let round = 1 - warmUpRounds; round <= rounds; round += 1) {
      for (const ordered of round % 2 === 0 ? [true, false] : [false, true]) {
        const target = ordered ? 'in groups' : 'without groups';
        const name = `round-${round + warmUpRounds}-${ordered}`;
        await client.admin.createSpace(name);
        const space = client.space(name);
        await space.define('job', { key: 1, ordered });
        await addTuples(space, count, (at) => ['job', at % groups, filler]);
        const begun = performance.now();
        const cpuUs = processCpuUs(server.pid);
        await workOff(space, count);
        const perSecond = (count * 1_000) / (performance.now() - begun);
        const serverCpuUs = (processCpuUs(server.pid) - cpuUs) / count;
        const row = { round, target, perSecond, serverCpuUs };
        if (round > 0) rows.push(row);
        say(lineOf(row));
        await client.admin.dropSpace(name);
      }
    }
  } finally {
    await server.close();
  }
  const rate = (name: string): number =>
    median(rows.filter(({ target }) => target === name).map(({ perSecond }) => perSecond));
  say(
    `ratio of jobs in groups to jobs without: ${(rate('in groups') / rate('without groups')).toFixed(2)}`,
  );
  return rows;
}

function lineOf({ round, target, perSecond, serverCpuUs }: JobsRow): string {
  const rate = perSecond.toFixed(0).padStart(7);
  return `round ${round}  ${target.padEnd(14)} ${rate} jobs/s  server ${serverCpuUs.toFixed(0)} µs`;
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
