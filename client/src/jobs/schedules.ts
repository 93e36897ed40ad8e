/**
 * Creates, changes, lists and removes schedules (semantics §11). The servers run them: see
 * server/src/node/schedules/schedules.ts for the form of the tuples. Each change writes a new version, which
 * replaces the old one when a server has started it.
 */
import { durationMsMax, manyMax, type Timestamp, scheduleTag as tag } from '@tuplet/proto';
import type { BasicSpace } from '../calls/basic-space.ts';
import {
  type CallOptions,
  type Checks,
  callChecks,
  checkFlag,
  checkOptions,
  checkTuples,
  rejectOption,
  stateNumbers,
  type TupleState,
} from '../calls/options.ts';
import { timeLeft } from '../calls/time-left.ts';
import { TupletError } from '../error.ts';
import { pause } from '../grpc/pause.ts';
import { metaOf } from '../tuples/answers.ts';
import { t } from '../tuples/template.ts';
import type { WritableTuple } from '../tuples/typed.ts';
import type { Value } from '../tuples/value.ts';

/** When a schedule runs: a cron expression, or an interval in ms. */
export type When = string | { readonly every: number };

/** Options of `schedule`. */
export interface ScheduleOptions extends CallOptions {
  /** The time zone of the cron expression, such as `Europe/Berlin`. Default: UTC. */
  readonly timeZone?: string;
  /** True to pause the schedule, false to resume it. Default: no change. */
  readonly paused?: boolean;
  /**
   * True to reject with REVISION_CHANGED, unless the schedule exists with these times and this tuple. Use it
   * with `paused`, so that you do not undo a change of another client.
   */
  readonly ifSame?: boolean;
}

/** A schedule. */
export interface Schedule<Tuple = unknown[]> {
  readonly name: string;
  /** A cron expression, or an interval in ms. */
  readonly when: When;
  /** The time zone of the cron expression. */
  readonly timeZone: string;
  /** The tuple that each run writes. */
  readonly tuple: Tuple;
  /** The next run. Undefined if the schedule is paused. */
  readonly next: Timestamp | undefined;
}

const scheduleChecks: Checks<ScheduleOptions> = {
  ...callChecks,
  timeZone: (name, zone) => {
    if (typeof zone !== 'string') rejectOption(name, zone, 'a time zone such as "Europe/Berlin"');
  },
  paused: checkFlag,
  ifSame: checkFlag,
};
const states = Object.keys(stateNumbers) as TupleState[];
const live = states.filter((state) => state !== 'dead');
/**
 * How long to wait until a server has started a schedule, in ms. It usually takes milliseconds, but more
 * than ten seconds if that server fails.
 */
const startMsMax = 20_000;
/** Pause before another try if a server runs the schedule at this moment, in ms. */
const busyMs = 50;

type Row = [
  tag: string,
  name: string,
  version: number,
  when: unknown,
  timeZone: string,
  tuple: Value[],
  next: unknown,
];

/** See `Space.schedule`. */
export async function schedule(
  space: BasicSpace,
  name: string,
  when: When,
  tuple: WritableTuple,
  options: ScheduleOptions = {},
): Promise<Timestamp | undefined> {
  checkOptions(options, scheduleChecks);
  if (typeof name !== 'string') rejectOption('name', name, 'a string such as "sales"');
  const interval = typeof when === 'object' ? when?.every : undefined;
  if (typeof when !== 'string' && typeof interval !== 'number')
    rejectOption('when', when, 'a cron expression such as "0 9 * * 1", or { every: 60_000 }');
  checkTuples('tuple', [tuple]);
  const { timeZone = 'UTC', paused, ifSame, ...calls } = options;
  const left = timeLeft(calls);
  const form = [interval ?? when, timeZone, tuple] as const;
  for (;;) {
    const versions = (await space.readMany([tag, name, t.int, t.rest], {
      ...left(),
      states,
    })) as Row[];
    const version = Math.max(0, ...versions.map(([, , each]) => each));
    const known = versions.find(([, , each]) => each === version);
    if (ifSame === true) {
      // An invalid version is dead, and has not replaced the one before.
      const valid = versions.filter((each) => metaOf(each)?.state !== 'dead');
      const newest = Math.max(0, ...valid.map(([, , each]) => each));
      const expected = [tag, name, newest, ...form, t.any] as const;
      if ((await space.count(expected, { ...left(), states: live })) === 0) throw changed(name);
    }
    const isPaused = paused ?? known?.[6] === false;
    const same = [tag, name, version, ...form, isPaused ? false : t.not(false)] as const;
    const isKnown = (await space.count(same, { ...left(), states: live })) > 0;
    const next = isKnown ? version : version + 1;
    if (!isKnown) {
      const absent = [tag, name, t.atLeast(next), t.rest] as const;
      const delayMs = isPaused ? durationMsMax : 0;
      const row = [tag, name, next, ...form, isPaused ? false : null] as const;
      // Another client has changed the schedule at the same time.
      if ((await space.writeIfAbsent(row, absent, { ...left(), delayMs })) === undefined) continue;
    }
    const started = isPaused ? undefined : await start(space, name, next, left(false));
    // Without this, the old versions would disappear at their next run.
    await Promise.all(
      versions.filter((each) => each[2] < next).map((old) => space.cancel(old, left(false))),
    );
    return started;
  }
}

function changed(name: string): TupletError {
  return new TupletError({
    reason: 'REVISION_CHANGED',
    code: 'ABORTED',
    definite: true,
    retryable: false,
    message: `another client has changed or removed the schedule ${name}; read it again`,
  });
}

/** Waits until a server has computed the next run. */
async function start(
  space: BasicSpace,
  name: string,
  version: number,
  calls: CallOptions,
): Promise<Timestamp> {
  const template = [tag, name, version, t.rest] as const;
  const waiting = { ...calls, waitMs: startMsMax, states: ['delayed', 'dead'] } as const;
  const row = (await space.read(template, waiting)) as Row | undefined;
  if (row === undefined)
    throw new TupletError({
      reason: 'DEADLINE',
      code: 'DEADLINE_EXCEEDED',
      definite: false,
      retryable: true,
      message: 'no server has started the schedule yet; see `tuplet cluster status`',
    });
  const { state, job } = metaOf(row) ?? {};
  if (state !== 'dead') return row[6] as Timestamp;
  await space.cancel(row, calls);
  throw new TupletError({
    reason: 'REQUEST_INVALID',
    code: 'INVALID_ARGUMENT',
    definite: true,
    retryable: false,
    message: job?.reasons.at(-1) ?? 'invalid schedule',
    field: 'when',
  });
}

/** See `Space.schedules`. */
export async function schedules(space: BasicSpace, options?: CallOptions): Promise<Schedule[]> {
  checkOptions(options, callChecks);
  const template = [tag, t.string, t.int, t.any, t.string, t.list(t.rest), t.not(null)] as const;
  const rows = (await space.readMany(template, {
    ...options,
    states: live,
    max: manyMax,
  })) as Row[];
  const newest = new Map<string, Row>();
  for (const row of rows) {
    const [, name, version] = row;
    if (version > (newest.get(name)?.[2] ?? 0)) newest.set(name, row);
  }
  return [...newest.values()].map(([, name, , when, timeZone, tuple, next]) => ({
    name,
    when: typeof when === 'string' ? when : { every: Number(when) },
    timeZone,
    tuple,
    next: next === false ? undefined : (next as Timestamp),
  }));
}

/** See `Space.unschedule`. */
export async function unschedule(
  space: BasicSpace,
  name: string,
  options?: CallOptions,
): Promise<boolean> {
  checkOptions(options, callChecks);
  const left = timeLeft(options);
  for (let isFound = false; ; isFound = true) {
    const versions = await space.readMany([tag, name, t.int, t.rest], {
      ...left(!isFound),
      states,
    });
    if (versions.length === 0) return isFound;
    // The newest one last, because an older one would run again without it.
    for (const row of (versions as Row[]).toSorted((a, b) => a[2] - b[2]))
      if (!(await space.cancel(row, left(!isFound)))) await pause(busyMs, options?.signal);
  }
}
