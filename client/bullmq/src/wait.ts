/** Lets a worker wait until there may be a job. */
import { dueOr } from './alarm.ts';
import { inQueue, readable, waitingStates } from './job.ts';
import { readSettings, withPause } from './settings.ts';
import type { Space } from './space.ts';
import type { Blocker } from './take.ts';

/** Resolves when the worker should poll again. */
export async function waitForJob(
  space: Space,
  queue: string,
  blocker: Blocker,
  isCollector: boolean,
  signal: AbortSignal,
): Promise<void> {
  if (isCollector) return await dueOr(space, queue, [inQueue(queue, 'ended')], signal);
  if (blocker === 'full') return await lessActive(space, queue, signal);
  // A worker that knows of a pause does not claim the next job only to give it back.
  const isPaused = blocker === 'paused';
  const templates = isPaused
    ? [withPause(queue, false)]
    : [withPause(queue, true), ...waitingStates.map((state) => inQueue(queue, state))];
  await dueOr(space, queue, templates, signal);
}

/** Resolves when fewer jobs are active than the queue allows. */
async function lessActive(space: Space, queue: string, signal: AbortSignal): Promise<void> {
  const active = inQueue(queue, 'active');
  const kinds = ['completed', 'returned', 'cancelled'] as const;
  const ends = space.notify(active, { kinds, signal });
  await ends.ready;
  const { concurrency } = await readSettings(space, queue);
  if (concurrency === undefined || (await space.count(active, readable)) < Number(concurrency))
    return;
  for await (const _ of ends) return;
}
