/**
 * `npm run torture -- --spikes N`: overloads one queue after the other until it splits, each in a new space, on three real
 * nodes with one replica. Drops most of these spaces. The cluster must then shrink by itself, and keep its layout under a steady load.
 */
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, connect, t } from '@tuplet/client';
import { ServerCluster } from '../test/cluster/server-cluster.ts';

const patiently = { timeoutMs: 120_000 };
/** A spike that has not split its queue after this many ms is a problem. */
const spikeMsMax = 90_000;
/** The same for the merges after the last spike. */
const shrinkMsMax = 600_000;
/** A steady load has this many ms to find its layout, and must then keep it for as long. */
const steadyMs = 90_000;
/** One of this many spaces is kept. Its partitions only merge because they are cold. */
const keptEvery = 4;

/** Writes and completes jobs as fast as the cluster allows, until `until` resolves. Returns what went wrong. */
async function underLoad(
  client: Client,
  name: string,
  until: (countPartitions: () => Promise<number>) => Promise<readonly string[]>,
): Promise<readonly string[]> {
  await client.admin.createSpace(name);
  const space = client.space(name);
  await space.define('job', { key: 1 });
  const runs: number[] = [];
  let isOver = false;
  const run = (id: number): void => {
    runs[id] = (runs[id] ?? 0) + 1;
  };
  const worker = space.worker(['job', t.int], ([, id]) => run(id), { concurrency: 512 });
  const write = async (): Promise<void> => {
    while (!isOver) await space.write(['job', runs.push(0) - 1], patiently);
  };
  const writers = Array.from({ length: 256 }, write);
  const problems = await until(
    async () => (await client.admin.explainTake(name, ['job', t.int], patiently)).length,
  );
  isOver = true;
  await Promise.all(writers);
  while ((await space.count(['job', t.int], patiently)) > 0) await sleep(200);
  await worker.close();
  const wrong = runs.filter((count) => count !== 1).length;
  return wrong === 0 ? problems : [...problems, `${name}: ${wrong} jobs have not run exactly once`];
}

/** Resolves with whether the condition has become true in time. */
async function within(msMax: number, condition: () => Promise<boolean>): Promise<boolean> {
  for (const endMs = performance.now() + msMax; performance.now() < endMs; await sleep(500))
    if (await condition()) return true;
  return false;
}

/** Prints each step. Resolves with what went wrong. */
export async function runSpikes(count: number, base: string): Promise<readonly string[]> {
  let changes = 0;
  const cluster = await ServerCluster.start(3, {
    folder: base,
    bootstrapArguments: ['--replicas', '1'],
    log: (node, text) => {
      appendFileSync(join(base, `node-${node}.log`), text);
      changes += text.match(/splitting it|merging partition/g)?.length ?? 0;
    },
  });
  const client = await connect(cluster.url(), { sessionLeaseMs: 120_000 });
  const countAll = async (): Promise<number> =>
    (await client.admin.describeCluster(patiently)).groups.length - 1;
  const report = async (what: string, sinceMs: number): Promise<void> => {
    const seconds = Math.round((performance.now() - sinceMs) / 1_000);
    process.stdout.write(`${what} after ${seconds} s; ${await countAll()} partitions\n`);
  };
  try {
    const initial = await countAll();
    const problems: string[] = [];
    for (let spike = 1; spike <= count; spike += 1) {
      const [name, beganMs] = [`spike-${spike}`, performance.now()];
      const untilSplit = async (countOwn: () => Promise<number>): Promise<string[]> => {
        const hasSplit = await within(spikeMsMax, async () => (await countOwn()) > 1);
        await report(`${name} has ${hasSplit ? '' : 'not '}split`, beganMs);
        return hasSplit ? [] : [`${name} has not split within ${spikeMsMax} ms`];
      };
      problems.push(...(await underLoad(client, name, untilSplit)));
      if (spike % keptEvery !== 1) await client.admin.dropSpace(name);
    }
    const quietMs = performance.now();
    if (!(await within(shrinkMsMax, async () => (await countAll()) === initial)))
      problems.push(`${await countAll()} partitions are left, instead of ${initial}`);
    await report('the merges have ended', quietMs);
    const steady = async (countOwn: () => Promise<number>): Promise<string[]> => {
      await sleep(steadyMs);
      const before = changes;
      await sleep(steadyMs);
      process.stdout.write(`a steady load keeps ${await countOwn()} partitions\n`);
      return changes === before ? [] : [`${changes - before} splits or merges under a steady load`];
    };
    return [...problems, ...(await underLoad(client, 'steady', steady))];
  } finally {
    await cluster.dispose();
    await client.close();
  }
}
