/** Pauses, resumes and removes schedules. */
import { type Schedule, type Space, type Timestamp, TupletError } from '@tuplet/client';
import type { When } from '@tuplet/client/internal';
import { instant } from '../language/output.ts';
import { formatDuration } from '../terminal/durations-and-sizes.ts';

/** A changed schedule is listed only when a server has started it, usually after a few round trips. */
const pauseTriesMax = 100;

/** What can be done with an existing schedule. Each function returns what it has done. */
export const scheduleChanges: Readonly<
  Record<'pause' | 'resume' | 'remove', (space: Space, schedule: Schedule) => Promise<string>>
> = {
  pause: async (space, schedule) => {
    await setPaused(space, schedule, true);
    return `paused ${schedule.name}`;
  },
  resume: async (space, schedule) => {
    const next = await setPaused(space, schedule, false);
    return `${schedule.name} runs next at ${instant(next)}`;
  },
  remove: async (space, { name }) => {
    await space.schedules.delete(name);
    return `removed ${name}`;
  },
};

/** Keeps the times and the tuple, even if another client changes them at the same time. */
async function setPaused(
  space: Space,
  { name, when, tuple, timeZone }: Schedule,
  paused: boolean,
  triesLeft = pauseTriesMax,
): Promise<Timestamp | undefined> {
  try {
    return await space.schedules.set(name, when, tuple, { timeZone, paused, ifSame: true });
  } catch (error) {
    if (TupletError.from(error).reason !== 'REVISION_CHANGED' || triesLeft === 0) throw error;
    const current = (await space.schedules.list()).find((each) => each.name === name);
    if (current === undefined) throw error;
    return await setPaused(space, current, paused, triesLeft - 1);
  }
}

export function whenText(when: When): string {
  return typeof when === 'string' ? when : `every ${formatDuration(when.every)}`;
}
