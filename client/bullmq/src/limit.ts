/** The rate limit of a queue: how many jobs were taken in the current window, and when it ends. */

import { t } from '@tuplet/client';
import type { Settings } from './settings.ts';
import type { Space } from './space.ts';
import { Step } from './step.ts';

const tag = 'bullmq/limit';

export interface Limit {
  readonly taken: number;
  readonly untilMs: number;
}

export const limitOf = (queue: string): unknown[] => [tag, queue, t.int, t.int];
export const limitTuple = (queue: string, { taken, untilMs }: Limit): unknown[] => [
  tag,
  queue,
  taken,
  untilMs,
];
export const noLimit: Limit = { taken: 0, untilMs: 0 };

export function readLimit(tuple: readonly unknown[] | undefined): Limit {
  const [, , taken = 0, untilMs = 0] = (tuple ?? []) as [string?, string?, number?, number?];
  return untilMs > Date.now() ? { taken, untilMs } : noLimit;
}

/** By so many ms, the clocks of workers can differ without an effect on their common window. */
const skewMs = 60_000;

/** Shortens a window that a worker with a wrong clock has begun. That of `setLimit` has any length. */
export function withinWindow(limit: Limit, durationMs: number): Limit {
  const untilMs = Math.ceil(Date.now() + durationMs);
  const isCounted = durationMs > 0 && limit.taken < Number.MAX_SAFE_INTEGER;
  return isCounted && limit.untilMs > untilMs + skewMs ? { ...limit, untilMs } : limit;
}

/** How long no further job can be taken, in ms. 0: one can. */
export function leftMs({ taken, untilMs }: Limit, max: number | undefined): number {
  return max === undefined || taken < max ? 0 : Math.max(0, untilMs - Date.now());
}

export async function setLimit(space: Space, queue: string, ms: number): Promise<void> {
  await new Step(space).run(async (step) => {
    await step.takeOrCreate(limitOf(queue), limitTuple(queue, noLimit));
    const untilMs = Math.ceil(Date.now() + ms);
    step.write(limitTuple(queue, { taken: Number.MAX_SAFE_INTEGER, untilMs }));
  });
}

/** How long the queue stays rate limited, in ms, as BullMQ reports it. -2: there is no limit. */
export async function limitedMs(
  space: Space,
  queue: string,
  settings: Settings,
  max = 0,
): Promise<number> {
  const limit = readLimit(await space.read(limitOf(queue)));
  const most = max > 0 ? max : settings['max'] === undefined ? undefined : Number(settings['max']);
  if (most !== undefined) return leftMs(limit, most);
  return limit.untilMs > 0 ? limit.untilMs - Date.now() : -2;
}
