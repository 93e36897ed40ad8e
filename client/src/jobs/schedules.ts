/** Sets, lists and removes schedules (semantics §11). The servers run them. */
import { durationOfMs, scheduleTag, Timestamp } from '@tuplet/proto';
import type { SetScheduleRequestInit } from '@tuplet/proto/contract';
import {
  type CallOptions,
  type Checks,
  callChecks,
  checkedDuration,
  checkFlag,
  checkText,
  rejectOption,
} from '../base/options.ts';
import { checkTuples, tupleBytes } from '../calls/request-fields.ts';
import type { SpaceCalls } from '../calls/space-calls.ts';
import { readPage } from '../grid/queries.ts';
import { metaOf, timestampOf } from '../tuples/answers.ts';
import type { GivenTuple, Storable } from '../tuples/argument-types.ts';
import { t } from '../tuples/template.ts';
import type { Value } from '../tuples/value.ts';

/** When a schedule runs: a cron expression, or an interval in ms. */
export type When = string | { readonly every: number };

/** Options of `schedules.set`. */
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
  /**
   * For tools that copy schedules: the next run, if this call changes the schedule and its times give a later one.
   * If that time has passed, the schedule runs at once.
   */
  readonly next?: Timestamp | undefined;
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
  /** The next run. Undefined if the schedule is paused or has stopped. */
  readonly next: Timestamp | undefined;
  /** Why it has stopped, for example because its tuple no longer fits the definition of its tag. Set it again. */
  readonly error?: string;
}

const scheduleChecks: Checks<ScheduleOptions> = {
  ...callChecks,
  timeZone: checkText,
  paused: checkFlag,
  ifSame: checkFlag,
  next: (name, next: unknown) => {
    if (!(next instanceof Timestamp)) rejectOption(name, next, 'a Timestamp');
  },
};

/** The schedules of a space. */
export class SpaceSchedules {
  readonly #calls: SpaceCalls;

  /** Use `Space.schedules`. */
  constructor(calls: SpaceCalls) {
    this.#calls = calls;
  }

  /**
   * Writes a tuple at the times of a cron expression, or every so many ms. The servers do this, also
   * when no client is connected. Resolves with the time of the next run, or undefined if the schedule
   * is paused.
   *
   * It is idempotent, so call it whenever your program starts. A
   * schedule with the same name but other arguments is replaced.
   *
   * After an outage, the tuple is written once, however many runs were missed. A run is skipped
   * while the tuple of the previous run is still in the space.
   *
   * ```ts
   * const monday = '0 9 * * 1'; // minute, hour, day, month, weekday
   * await space.schedules.set('sales', monday, ['report', 'sales'], { timeZone: 'Europe/Berlin' });
   * await space.schedules.set('poll', { every: 60_000 }, ['poll', 'mail']);
   * ```
   */
  set<const Fields extends GivenTuple>(
    name: string,
    when: When,
    tuple: Storable<Fields>,
    options?: ScheduleOptions,
  ): Promise<Timestamp | undefined> {
    return this.#calls.run(methods.set, options, scheduleChecks, () => {
      const every = typeof when === 'object' ? when?.every : undefined;
      if (typeof when !== 'string' && typeof every !== 'number')
        rejectOption('when', when, 'a cron expression such as "0 9 * * 1", or { every: 60_000 }');
      checkedDuration('every', every);
      checkTuples('tuple', [tuple]);
      const { timeZone, paused, ifSame } = options ?? {};
      checkText('name', name);
      const request: SetScheduleRequestInit = {
        name,
        when:
          typeof when === 'string'
            ? { kind: 'cron', value: when }
            : { kind: 'every', value: durationOfMs(Math.round(when.every)) },
        timeZone,
        tuple: tupleBytes(tuple),
        change: paused === undefined ? null : { kind: 'paused', value: paused },
        ifSame,
        next: options?.next,
      };
      return this.#calls.send('setSchedule', request, options, ({ next }) => timestampOf(next));
    });
  }

  /** Returns the schedules of the space. */
  list(options?: CallOptions): Promise<Schedule[]> {
    return this.#calls.run(methods.list, options, callChecks, () =>
      readSchedules(this.#calls, options),
    );
  }

  /** Removes a schedule. Resolves with false if there is none with this name. */
  delete(name: string, options?: CallOptions): Promise<boolean> {
    return this.#calls.run(methods.delete, options, callChecks, () => {
      checkText('name', name);
      return this.#calls.send('deleteSchedule', { name }, options, ({ deleted }) => deleted);
    });
  }
}

/** The public methods. Errors contain their names. */
const methods: SpaceSchedules = SpaceSchedules.prototype;

/** The tuple of a schedule. While it is changed, a schedule has several versions. */
type Row = [
  tag: string,
  name: string,
  version: number,
  when: unknown,
  timeZone: string,
  tuple: Value[],
  next: unknown,
];

async function readSchedules<Tuple>(
  calls: SpaceCalls,
  options?: CallOptions,
): Promise<Schedule<Tuple>[]> {
  const template = [scheduleTag, t.string, t.int, t.any, t.string, t.list(t.rest), t.not(null)];
  const states = ['ready', 'handed', 'claimed', 'delayed', 'waiting', 'dead'] as const;
  const rows: Row[] = [];
  let cursor: string | undefined;
  do {
    const page = await readPage<Row>(calls, template, { ...options, states, cursor });
    rows.push(...page.tuples);
    cursor = page.cursor;
  } while (cursor !== undefined);
  const newest = new Map<string, Row>();
  for (const row of rows) {
    const [, name, version] = row;
    if (version > (newest.get(name)?.[2] ?? 0)) newest.set(name, row);
  }
  return Array.from(newest.values(), scheduleOf<Tuple>);
}

function scheduleOf<Tuple>(row: Row): Schedule<Tuple> {
  const [, name, , when, timeZone, tuple, next] = row;
  const { state, job } = metaOf(row) ?? {};
  const error = state === 'dead' ? (job?.reasons.at(-1) ?? '') : undefined;
  return {
    name,
    when: typeof when === 'string' ? when : { every: Number(when) },
    timeZone,
    tuple: tuple as Tuple,
    next: next === false || error !== undefined ? undefined : (next as Timestamp),
    ...(error !== undefined && { error }),
  };
}
