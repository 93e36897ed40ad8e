/**
 * Checks schedules and finds their next run. A schedule is checked before it is stored, and again at each
 * run, because clients can change it later.
 */
import {
  decodeTuple,
  durationMsMax,
  eventTag,
  Float,
  limits,
  scheduleTag,
  shortMessage,
  Timestamp,
  type Value,
} from '@tuplet/proto';
import { nextCronRun } from './cron.ts';

/** The shortest interval between two runs, in ms. Each run costs a few writes to disk. */
const everyMsMin = 1_000;
/**
 * Maximum size of a schedule, in bytes. A server decodes it in each run, many of them can be due at once,
 * and other calls must not wait for that.
 */
export const scheduleBytesMax = 16_384;
/** Maximum length of a name, a cron expression and a time zone, in characters. */
export const textLengthMax = 200;
/** Far below the numbers to which 1 can no longer be added. */
const versionMax = 2 ** 48;
/** The server stores only this many characters of a reason for a failure. */
const problemLengthMax = 500;

/** A schedule, with the values of its tuple. */
export interface StoredSchedule {
  readonly name: string;
  readonly version: number;
  /** A cron expression, or an interval in ms. */
  readonly when: Value;
  readonly timeZone: Value;
  /** The tuple that each run writes. */
  readonly tuple: readonly Value[];
  /** The next run. Null if no server has started the schedule yet, false if it is paused. */
  readonly planned: Timestamp | null | false;
}

/** Reads the tuple of a schedule. Throws an Error that says what is wrong. */
export function scheduleOf(bytes: Uint8Array): StoredSchedule {
  if (bytes.length > scheduleBytesMax)
    throw new Error(
      `a schedule can have at most ${scheduleBytesMax} bytes, got ${bytes.length}; store large data in another tuple`,
    );
  const [, name, version, when = null, timeZone = null, tuple, planned, ...more] = decodeTuple(
    bytes,
    limits,
  );
  if (typeof name === 'string' && name.length > textLengthMax)
    throw new Error(`a name can have at most ${textLengthMax} characters, got ${name.length}`);
  const isPlanned = planned === null || planned === false || planned instanceof Timestamp;
  if (typeof name !== 'string' || typeof version !== 'number' || !isPlanned || more.length > 0)
    throw new Error('a schedule needs a name, a version, its times, a time zone and a tuple');
  if (!Array.isArray(tuple) || tuple.length === 0)
    throw new Error('a schedule needs a tuple with at least one field');
  if (tuple[0] === scheduleTag) throw new Error('a schedule cannot write schedules');
  if (tuple[0] === eventTag) throw new Error('a schedule cannot write events');
  if (!Number.isInteger(version) || Math.abs(version) > versionMax)
    throw new Error(
      `the version of a schedule must be a whole number up to ${versionMax}, got ${version}`,
    );
  return { name, version, when, timeZone, tuple, planned };
}

/** Returns why a schedule cannot run, or undefined. `field` names what is wrong. */
export function scheduleProblem(
  bytes: Uint8Array,
): { readonly field: 'tuple' | 'when'; readonly message: string } | undefined {
  let field: 'tuple' | 'when' = 'tuple';
  try {
    const { when, timeZone } = scheduleOf(bytes);
    field = 'when';
    // Whether an expression matches a date does not depend on the present time.
    nextRunMs(when, timeZone, 0, 0);
    return undefined;
  } catch (error) {
    return { field, message: problemIn(error) };
  }
}

/** The reason for a failure, as servers store it. */
export function problemIn(error: unknown): string {
  return shortMessage(String((error as Error).message)).slice(0, problemLengthMax);
}

/**
 * Returns the first run after the planned one and after now, in whole Unix ms. So missed runs are not made
 * up for, and an interval does not drift. Throws if the schedule is invalid.
 */
export function nextRunMs(when: Value, timeZone: Value, plannedMs: number, nowMs: number): number {
  const interval = when instanceof Float ? when.value : when;
  if (typeof interval === 'number') {
    if (!(interval >= everyMsMin && interval <= durationMsMax))
      throw new Error(
        `every must be at least ${everyMsMin} ms and at most ${durationMsMax} ms (100 years), got ${interval}`,
      );
    // A fraction of a millisecond is rounded.
    const every = Math.round(interval);
    return plannedMs + every * (1 + Math.floor(Math.max(0, nowMs - plannedMs) / every));
  }
  for (const [what, text] of [
    ['cron expression', when],
    ['time zone', timeZone],
  ] as const)
    if (typeof text !== 'string' || text.length > textLengthMax)
      throw new Error(
        `the ${what} must be a text of up to ${textLengthMax} characters, got ${typeof text === 'string' ? text.length : text}`,
      );
  const next = nextCronRun(String(when), String(timeZone), Math.max(plannedMs, nowMs));
  if (next === undefined) throw new Error(`the cron expression "${when}" matches no date`);
  return next;
}
