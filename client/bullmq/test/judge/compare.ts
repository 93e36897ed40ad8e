/** Runs a program on Redis and on another store, and finds their first difference. */
import { type Outcome, type Program, run, show } from './program.ts';
import type { Store } from './stores.ts';

/** A value is not compared if the step's action, the value's path and Redis's value, if given, match a row. */
const accepted: readonly { action: RegExp; path: RegExp; redis?: unknown; reason: string }[] = [
  {
    action: /./,
    path: /\.nextDelayedAt$/,
    redis: 0,
    reason: 'in a paused or full queue, Redis tells a worker this time only when it waits',
  },
  {
    action: /./,
    path: /\.maxLenEvents$/,
    redis: 10_000,
    reason: 'after obliterate, Redis stores the default of this setting',
  },
  {
    action: /./,
    path: /getFlow.*:z\b/,
    reason: 'Redis gives a child with colons in its id another id and queue',
  },
  {
    action: /^obliterate$/,
    path: /\.events$/,
    reason: 'Redis deletes the events of the queue, so a listener may or may not get the last ones',
  },
];

/** A program ends before a step if its action and what Redis had before it both match a row. */
const redisBugs: readonly { action: RegExp; before: RegExp; reason: string }[] = [
  {
    action: /^drain$/,
    before: /"waiting":\[[^\]]*"repeat:/,
    reason: "beside a scheduler's waiting job, Redis trims the wrong ids from its list",
  },
  {
    action: /^obliterate$/,
    before: /"waiting-children":\["/,
    reason: 'Redis leaves the jobs behind that wait for children',
  },
];

/** Redis removes children in the order of a set, which changes with each start. */
const hasUnorderedEvents = /^remove(UnprocessedChildren)?$/;

export interface Difference {
  /** The index of the step. */
  readonly at: number;
  /** The calls of each step up to this one. */
  readonly listings: readonly (readonly string[])[];
  /** Where the values differ. */
  readonly values: readonly (readonly [path: string, expected: unknown, actual: unknown])[];
}

export interface Verdict {
  /** The number of compared steps that did something. */
  readonly steps: number;
  readonly difference?: Difference;
}

export async function judge(program: Program, redis: Store, subject: Store): Promise<Verdict> {
  const expected: Outcome[] = [];
  for await (const outcome of run(program, redis)) {
    if (typeof outcome.seen === 'string')
      throw new Error(`seed ${program.seed} on Redis, ${outcome.listing}: ${outcome.seen}`);
    const action = program.steps[expected.length]?.action ?? '';
    const before = JSON.stringify(expected.findLast(({ listing }) => listing.length > 0) ?? '');
    const meetsBug = redisBugs.some((row) => row.action.test(action) && row.before.test(before));
    if (meetsBug || isUndefinedBehavior(outcome) || removesItself(outcome)) break;
    expected.push(outcome);
  }
  const listings: (readonly string[])[] = [];
  let steps = 0;
  if (expected.length === 0) return { steps };
  for await (const { listing, seen } of run(program, subject)) {
    const at = listings.push(listing) - 1;
    if (listing.length > 0) steps += 1;
    const values = compare(program.steps[at]?.action ?? '', '', expected[at]?.seen, seen);
    if (values.length > 0 && values.every((value) => isParentsPlace(listing, value))) break;
    if (values.length > 0) return { steps, difference: { at, listings, values } };
    if (listings.length === expected.length) break;
  }
  return { steps };
}

/** A script of BullMQ has crashed or failed halfway, or Redis has ordered stalled jobs at random. */
function isUndefinedBehavior({ seen, listing }: Outcome): boolean {
  const calls = JSON.stringify(Object(seen).calls ?? '');
  // Redis removes the lock and stores the reason of a failure before it checks the state.
  const changesFirst = listing.some((call) => /moveToFailed|'token-/.test(call));
  const isHalfDone = changesFirst && calls.includes('not in the active state');
  return isHalfDone || /user_script|"stalled":\["[^"]*",/.test(calls);
}

/** A job is its own child, so Redis has removed it with its children. */
function removesItself({ seen, listing }: Outcome): boolean {
  const id = /job\('([^']+)'\)\.removeUnprocessedChildren/.exec(listing.join())?.[1];
  return id !== undefined && JSON.stringify(seen).includes(`"removed","jobId":"${id}"`);
}

/** Among the jobs that are due in the same ms, Redis puts a parent whose last child has just ended near the front. */
function isParentsPlace(
  listing: readonly string[],
  [path, expected, actual]: Difference['values'][number],
): boolean {
  const endsChild = listing.some((call) => /moveToCompleted|moveToFailed/.test(call));
  if (!endsChild || !path.endsWith('.order.delayed')) return false;
  return String((expected as string[]).toSorted()) === String((actual as string[]).toSorted());
}

function compare(
  action: string,
  path: string,
  expected: unknown,
  actual: unknown,
): Difference['values'] {
  if (expected === actual) return [];
  const rows = accepted.filter((row) => row.action.test(action) && row.path.test(path));
  if (rows.some(({ redis = expected }) => redis === expected)) return [];
  const whole = [[path, expected, actual] as const];
  if (!isObject(expected) || !isObject(actual)) return whole;
  if (Array.isArray(expected) !== Array.isArray(actual)) return whole;
  // Redis removes old failed jobs, which can release a parent, before it reports the new failure.
  const releases = /"prev":"waiting-children".*"event":"failed"/;
  if (
    path.endsWith('.events') &&
    (hasUnorderedEvents.test(action) || releases.test(JSON.stringify(expected)))
  )
    for (const events of [expected, actual] as unknown as { event: string; jobId?: string }[][])
      events.sort((a, b) => (`${a.event} ${a.jobId}` < `${b.event} ${b.jobId}` ? -1 : 1));
  const keys = [...new Set([...Object.keys(expected), ...Object.keys(actual)])];
  const parts = keys.flatMap((key) =>
    compare(action, `${path}.${key}`, expected[key], actual[key]),
  );
  // Short lists are easier to read as a whole.
  const isShortList = Array.isArray(expected) && parts.length > 0 && show(expected).length < 1_000;
  return isShortList ? whole : parts;
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null;
}

/** Removes steps and features while the program still differs. */
export async function shrink(
  first: readonly [Program, Difference],
  attempt: (program: Program) => Promise<Verdict>,
  limitMs: number,
): Promise<readonly [Program, Difference]> {
  const endMs = performance.now() + limitMs;
  const cut = (program: Program, difference: Difference): readonly [Program, Difference] => [
    { ...program, steps: program.steps.slice(0, difference.at + 1) },
    difference,
  ];
  let best = cut(...first);
  const improve = async (change: Partial<Program>): Promise<void> => {
    if (performance.now() > endMs) return;
    const program = { ...best[0], ...change };
    const { difference } = await attempt(program);
    if (difference) best = cut(program, difference);
  };
  for (let size = best[0].steps.length >> 1; size >= 1; size >>= 1)
    for (let end = best[0].steps.length - 1; end > 0; end -= size) {
      const { steps } = best[0];
      if (end < steps.length)
        await improve({ steps: steps.filter((_, at) => at < end - size || at >= end) });
    }
  for (const feature of best[0].features)
    await improve({ features: best[0].features.filter((each) => each !== feature) });
  return best;
}
