/** Asks the servers how many jobs wait for the workers of a unit, and for how long. */
import { type Client, metaOf } from '@tuplet/client';
import { runnableMax } from '../jobs/held-back.ts';
import { formatTemplate } from '../language/format-template.ts';
import type { Tuple } from '../language/output.ts';
import { decodeTemplate } from './decode-template.ts';
import type { WorkerInfo } from './messages.ts';
import type { Backlog } from './scaling.ts';

/** How long to wait for the servers, in ms. */
const timeoutMs = 5_000;

/** The template of a worker as on the command line. */
export function templateText({ template }: WorkerInfo): string {
  return formatTemplate(Buffer.from(template, 'base64'));
}

/** Returns the backlog of the worker whose jobs have waited longest. Rejects with TupletError. */
export async function backlogOf(client: Client, workers: readonly WorkerInfo[]): Promise<Backlog> {
  const all = await Promise.all(
    workers.map(async (info, worker) => ({ ...(await backlogOfWorker(client, info)), worker })),
  );
  const [oldest] = all
    .filter(({ ready }) => ready > 0)
    .sort((one, other) => other.oldestMs - one.oldestMs);
  return oldest ?? none;
}

const none: Backlog = { ready: 0, processes: 0, oldestMs: 0, worker: 0 };

async function backlogOfWorker(
  client: Client,
  worker: WorkerInfo,
): Promise<Omit<Backlog, 'worker'>> {
  const space = client.space(worker.space);
  const template = decodeTemplate(Buffer.from(worker.template, 'base64'));
  const options = { states: ['ready'], timeoutMs } as const;
  // If the jobs are spread over partitions, this is the oldest of one of them.
  const oldest = metaOf((await space.readIfExists(template, options)) as Tuple | undefined);
  if (oldest === undefined) return none;
  const oldestMs = Date.now() - (oldest.writtenAt?.toMilliseconds() ?? 0);
  const runnable = await runnableMax(client, space, template);
  const ready = Math.min(runnable, await space.count(template, options));
  return { ready, processes: ready / worker.slots, oldestMs };
}
