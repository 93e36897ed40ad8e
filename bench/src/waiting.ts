/** Many jobs wait for their approval without a worker. How soon does an approved one continue, also after a failover? */
import { setTimeout as delay } from 'node:timers/promises';
import { connect, type Space, t, type Worker } from '@tuplet/client';
import { FailoverNodes } from './failover-nodes.ts';
import { addTuples } from './jobs.ts';
import { Latency } from './latency.ts';
import { say, verdict } from './report.ts';
import { residentBytes } from './server-process.ts';

const concurrency = 8;
/** A second worker with so many slots lets the jobs begin their waits. Eight slots would need half an hour. */
const fillingSlots = 1_000;
/** The time from one approval to the next, in ms. At 20 ms, three nodes would fill two CPUs. */
const paceMs = 50;
/** The target from an acknowledged approval until its job continues, in ms. */
const wakeMsMax = 50;
/** A job that has not continued after this time is lost, in ms. */
const lostMs = 60_000;

/** When the handler of each order has continued after its wait. */
type Wakes = Map<number, number[]>;

/** Lets `jobs` wait on three nodes. Approves `samples` of them before a leader is killed, and as many after it. */
export async function waiting(folder: string, jobs: number, samples: number): Promise<unknown> {
  if (jobs % 1_000 !== 0 || jobs < 2 * samples)
    throw new Error(`--jobs must be a multiple of 1000, and at least twice --wakes, got ${jobs}`);
  const nodes = await FailoverNodes.start(folder, 3);
  try {
    await using client = await connect(nodes.url(1));
    const space = client.space('default');
    const { partition } = await space.write(['approval', -1]);
    await space.take(['approval', -1]);
    const memory = (): number[] => nodes.all.map((node) => residentBytes(nodes.pid(node)));
    const emptyBytes = Math.max(...memory());
    await addTuples(space, jobs, (id) => ['order', id]);

    const wakes: Wakes = new Map();
    const start = (slots: number): Worker =>
      space.worker(
        ['order', t.int],
        async ([, id], claim) => {
          await claim.waitFor('approval', ['approval', id]);
          wakes.set(id, [...(wakes.get(id) ?? []), performance.now()]);
        },
        { concurrency: slots },
      );
    const [worker, filler] = [start(concurrency), start(fillingSlots)];
    const beganMs = performance.now();
    while ((await space.count(undefined, { states: ['delayed'] })) < jobs) await delay(500);
    const seconds = (performance.now() - beganMs) / 1_000;
    await filler.close();
    const nodeBytes = Math.max(...memory());
    say(
      `${jobs} jobs wait after ${seconds.toFixed(0)} s; the largest node has ${(nodeBytes / 1e6).toFixed(0)} MB, ${((nodeBytes - emptyBytes) / jobs).toFixed(0)} bytes more for each job`,
    );

    // Old and new waits alternate, because a new leader reads them in the order of their age.
    const step = Math.floor(jobs / (2 * samples));
    const sample = (offset: number): number[] =>
      Array.from({ length: samples }, (_, at) => {
        const id = (2 * Math.floor(at / 2) + offset) * step;
        return at % 2 === 0 ? id : jobs - 1 - id;
      });
    const before = await approve('before the failover', space, wakes, sample(0));

    const leader = (await nodes.leaders()).get(partition)?.node ?? 0;
    const killedMs = performance.now();
    await nodes.end(leader, 'SIGKILL');
    const after = await approve('after the failover', space, wakes, sample(1));
    const firstMs = Math.min(...sample(1).flatMap((id) => wakes.get(id) ?? [])) - killedMs;
    say(`the first job continued ${firstMs.toFixed(0)} ms after the kill`);

    await worker.close();
    const continued = [...wakes.values()].flat().length;
    const left = await space.count();
    if (continued !== 2 * samples || left !== jobs - continued)
      throw new Error(
        `after ${2 * samples} approvals, ${continued} jobs continued, and ${left} tuples are left`,
      );
    say(`each of the ${continued} approved jobs continued exactly once, and no other job did`);
    return { jobs, seconds, emptyBytes, nodeBytes, before, after, firstMs };
  } finally {
    await nodes.close();
  }
}

/** Writes approvals at a fixed pace, even if earlier ones are still running, and waits for their jobs. */
async function approve(name: string, space: Space, wakes: Wakes, ids: readonly number[]) {
  const writes: Promise<{ id: number; writtenMs: number }>[] = [];
  for (const id of ids) {
    writes.push(space.write(['approval', id]).then(() => ({ id, writtenMs: performance.now() })));
    await delay(paceMs);
  }
  const latency = new Latency();
  for (const { id, writtenMs } of await Promise.all(writes)) {
    while (!wakes.has(id) && performance.now() < writtenMs + lostMs) await delay(paceMs);
    const wokeMs = wakes.get(id)?.[0];
    if (wokeMs === undefined) throw new Error(`job ${id} has not continued within ${lostMs} ms`);
    latency.record(wokeMs - writtenMs);
  }
  const [p50Ms, p99Ms, maxMs] = [latency.percentile(50), latency.percentile(99), latency.maxMs];
  say(
    `${name}: p50 ${p50Ms.toFixed(1)} ms, p99 ${p99Ms.toFixed(1)} ms, max ${maxMs.toFixed(1)} ms; target ${wakeMsMax} ms: ${verdict(maxMs <= wakeMsMax)}`,
  );
  return { p50Ms, p99Ms, maxMs };
}
