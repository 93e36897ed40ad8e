/** Fills queues, and lets workers complete their jobs. */
import { type Space, t, type WritableTuple } from '@tuplet/client';
import type { JobQueue, Target, TargetClient } from './target.ts';
import { lanes } from './workload.ts';

/** Number of tuples per call that adds jobs. */
const batch = 1_000;

/** Takes and acknowledges messages, with the same prefetch as the other workloads. */
export function queueOf(target: Target): JobQueue {
  const repeat = async (run: (client: TargetClient) => Promise<void>, count: number) => {
    const client = await target.connect();
    let left = count;
    const lane = async (): Promise<void> => {
      while (left > 0) {
        left -= 1;
        await run(client);
      }
    };
    await Promise.all(Array.from({ length: lanes }, lane));
    await client.close();
  };
  return {
    fill: async (count) => {
      await target.clear();
      await repeat((client) => client.write(), count);
    },
    work: (count) => repeat((client) => client.takeAny(), count),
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
    await space.writeMany(
      Array.from({ length: Math.min(batch, count - at) }, (_, i) => tuple(at + i)),
    );
  }
}

/** Resolves when a worker has completed `count` jobs. */
export async function workOff(space: Space, count: number): Promise<void> {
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
    { concurrency: lanes },
  );
  await done;
  await worker.close();
}
