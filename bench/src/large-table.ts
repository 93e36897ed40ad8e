/** Fills nine nodes with a table that is twice as large as the memory of one. No operator acts. */
import { setTimeout as delay } from 'node:timers/promises';
import { connect, type Space, TupletError, t } from '@tuplet/client';
import { GrowingCluster } from './growing-cluster.ts';
import { say, verdict } from './report.ts';

/** Smaller than 1 KiB, so that the records stay in memory. */
const payload = 'x'.repeat(900);
/** The memory of a record, see docs/guides/cluster.md. */
const recordBytes = payload.length + 140;
const batch = 500;
const lanes = 4;
/** If the nodes reject a write for so long, the table does not fit, in ms. */
const fullMsMax = 120_000;
const patiently = { timeoutMs: 120_000 };

export async function largeTable(folder: string, memoryMb: number): Promise<unknown> {
  const cluster = await GrowingCluster.start(folder, [
    '--memory-bytes',
    `${memoryMb}MB`,
    '--log-level',
    'error',
  ]);
  const records = batch * Math.ceil((2 * memoryMb * 1e6) / recordBytes / batch);
  let [next, fullMs] = [0, 0];
  const describe = async (): Promise<string> => {
    const { nodes, groups } = await cluster.describe();
    const used = nodes.map(({ memoryUsedBytes }) => Math.round(memoryUsedBytes / 1e6));
    return `${next} records in ${groups.length - 1} partitions; MB on the nodes: ${used.join(', ')}`;
  };
  const timer = setInterval(() => describe().then(say, () => undefined), 15_000);
  try {
    while (cluster.cpuUs().length < 9) await cluster.join();
    await using client = await connect(cluster.url, { sessionLeaseMs: 120_000 });
    const space = client.space('default');
    await space.define('record', { key: 1, unique: true });
    const beganMs = performance.now();
    const fill = async (): Promise<void> => {
      while (next < records) {
        const from = next;
        next += batch;
        const waitedMs = await writeBatch(space, from);
        fullMs = Math.max(fullMs, waitedMs);
      }
    };
    await Promise.all(Array.from({ length: lanes }, fill));
    const seconds = Math.round((performance.now() - beganMs) / 1_000);
    const count = await space.count(['record', t.rest], patiently);
    const state = await describe();
    say(
      `${state}; written in ${seconds} s, rejected for at most ${fullMs} ms: ${verdict(count === records)}`,
    );
    return { memoryMb, records, count, seconds, fullMs, state };
  } finally {
    clearInterval(timer);
    await cluster.close();
  }
}

/** Returns for how many ms a full node has rejected some of the records. */
async function writeBatch(space: Space, from: number): Promise<number> {
  const records = Array.from({ length: batch }, (_, at) => ['record', from + at, payload]);
  const isFull = (error: unknown): false => {
    if (error instanceof TupletError && error.code === 'RESOURCE_EXHAUSTED') return false;
    throw error;
  };
  if (await space.writeMany(records, patiently).catch(isFull)) return 0;
  const beganMs = performance.now();
  for (const record of records)
    while (!(await space.put(record, patiently).catch(isFull))) {
      if (performance.now() - beganMs > fullMsMax)
        throw new Error(`record ${record[1]} does not fit`);
      await delay(500);
    }
  return Math.round(performance.now() - beganMs);
}
