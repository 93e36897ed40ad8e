/**
 * Wakes the workers of a queue when a delayed job is due. Each delayed job has an alarm: a tuple that
 * the servers hide until shortly before that time. So no worker has to look through all delayed jobs.
 */
import { t } from '@tuplet/client';
import { due, inQueue, type Job, jobOf, tupleOf, withId } from './job.ts';
import { notePriority } from './priority.ts';
import { isTooLarge, readSome, replaced, type Space } from './space.ts';
import { briefly, releaseAll, Step } from './step.ts';

const tag = 'bullmq/alarm';
/** How much earlier than its job an alarm appears, in ms. Servers can be late by as much. */
const earlyMs = 100;
/** When an alarm appears again if another step has its job, in ms. */
const againMs = 100;
/** Maximum number of delayed jobs that are promoted at once. */
const dueMax = 500;
/** Maximum number of alarms that a waiting worker compares to find the next one. */
const soonMax = 20;
/** How often an idle worker looks for late jobs without an alarm, in ms. */
const lateMs = 5_000;

const alarmsOf = (queue: string, at: unknown): unknown[] => [tag, queue, t.string, at];

/** Writes a job, with its alarm if it is delayed. */
export async function writeJob(step: Step, job: Job): Promise<void> {
  await notePriority(step.space, job);
  step.write(tupleOf(job));
  if (job.state === 'delayed') writeAlarm(step, job);
}

export function writeAlarm(step: Step, { queue, id, at }: Job): void {
  const delayMs = Math.max(0, Math.trunc(at - Date.now() - earlyMs));
  step.write([tag, queue, id, at], { delayMs });
}

/** Matches the alarms of jobs that are due. */
export const dueAlarms = (queue: string): unknown[] => alarmsOf(queue, t.atMost(Date.now()));

/** Promotes the delayed jobs that are due. Skips those that another client is promoting. */
export async function ring(space: Space, queue: string): Promise<void> {
  const alarms = await space.claimMany(dueAlarms(queue), dueMax, briefly);
  alarms.sort((a, b) => (a.tuple[3] as number) - (b.tuple[3] as number));
  try {
    const steps = await Promise.all(
      alarms.map(async (alarm) => {
        const [, , id, at] = alarm.tuple as [string, string, string, number];
        const step = new Step(space, alarm);
        // The job may have a later time now, and another alarm.
        const template = withId(queue, id, 'delayed', t.atMost(at));
        // Never wait here: a job can have several alarms, and their steps would wait for each other.
        const tuple = await step.take(template, 0);
        if (tuple !== undefined) await writeJob(step, due(jobOf(tuple)));
        else if ((await space.read(template)) !== undefined) {
          await alarm.release({ retryInMs: againMs });
          return undefined;
        }
        return step;
      }),
    );
    // At the same time, so that they keep their order.
    await Promise.all(
      steps.map((step, at) =>
        step?.commit().catch(async (error) => {
          if (!isTooLarge(error)) throw error;
          // The job stays delayed, and `promoteLate` reports it. Its alarm would stop the queue.
          await step.undo();
          await alarms[at]?.complete();
        }),
      ),
    );
  } finally {
    await releaseAll(alarms);
  }
}

/** Resolves when a job is due, or a tuple matches one of the templates. */
export async function dueOr(
  space: Space,
  queue: string,
  templates: readonly unknown[][],
  signal: AbortSignal,
): Promise<void> {
  for (;;) {
    const alarms = await readSome(space, alarmsOf(queue, t.number), {
      states: ['ready'],
      max: soonMax,
    });
    const at = Math.min(...alarms.map((alarm) => alarm[3] as number));
    const waitMs = at - Date.now();
    if (waitMs <= 0) return;
    const sooner = alarmsOf(queue, Number.isFinite(at) ? t.lessThan(at) : t.number);
    const template = t.union(...([...templates, sooner] as never[]));
    const found = await space.read(template, { waitMs, signal, states: ['ready'] });
    if (found === undefined || found[0] !== tag) return;
  }
}

/** When this process last checked each queue for late jobs, by wall clock and monotonic clock. */
const looked = new WeakMap<Space, Map<string, readonly [wallMs: number, monotonicMs: number]>>();

/**
 * Finds delayed jobs that are due but have no alarm. A process can die after it has written a job
 * with its own id, and other programs can write jobs, too. If the clock jumps, alarms fire at the
 * wrong time. Resolves with true if it found any.
 */
export async function promoteLate(space: Space, queue: string): Promise<boolean> {
  const queues = looked.get(space) ?? new Map<string, readonly [number, number]>();
  looked.set(space, queues);
  const now = Date.now();
  const [wallMs, monotonicMs] = queues.get(queue) ?? [0, 0];
  const passedMs = performance.now() - monotonicMs;
  // This compares all delayed jobs.
  if (passedMs < lateMs && now - wallMs < passedMs + earlyMs) return false;
  queues.set(queue, [now, performance.now()]);
  const late = inQueue(queue, 'delayed', { at: t.atMost(now) });
  const tuples = await readSome(space, late, { states: ['ready'], max: 1_000 });
  await Promise.all(tuples.map((tuple) => replaced(space, tuple, tupleOf(due(jobOf(tuple))))));
  return tuples.length > 0;
}
