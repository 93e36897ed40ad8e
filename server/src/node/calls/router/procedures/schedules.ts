/**
 * Sets and removes schedules (semantics 11.5). schedule-runner.ts has the form of their tuples, and runs
 * them. Each change writes a new version, and an older version no longer runs once the new one has started.
 */
import {
  canonicalTuple,
  decodeTuple,
  durationMsMax,
  encodeTemplate,
  encodeTuple,
  equalBytes,
  isProblem,
  limits,
  type MatcherSpec,
  manyMax,
  ProblemError,
  scheduleTag,
  Timestamp,
  type Value,
} from '@tuplet/proto';
import { untakenStates } from '../../../../core/partition/store/rows.ts';
import { type Failure, invalid } from '../../../../schema/failure.ts';
import type { StoredTuple } from '../../../../schema/gen/results.ts';
import { scheduleBytesMax } from '../../schedules/schedule.ts';
import {
  commitOf,
  type ReadRequest,
  type RequestedTuple,
  type SetScheduleRequest,
  type SpaceRef,
  transactionOf,
} from '../requests/request.ts';
import { type RoutedSpace, rejectedArgument } from '../routing/routing.ts';
import { fieldChecks } from './check-fields.ts';
import { ask, type Procedure } from './procedure.ts';

/** How long a call waits until a schedule has started, in ms. Less than the time limit of calls. */
const startMsMax = 8_000;

interface Version {
  readonly stored: StoredTuple;
  readonly number: number;
  /** Its times, its time zone and the tuple that it writes. */
  readonly form: readonly Value[];
  /** The next run. Null until it has started, false if it is paused. */
  readonly next: Value | undefined;
}

/** The last field of a new version, and the delay of its tuple. */
interface Run {
  readonly next: Value;
  readonly delayMs: number | undefined;
}
const paused: Run = { next: false, delayMs: durationMsMax };
const unstarted: Run = { next: null, delayMs: undefined };

/** The next run of a version, and when a server has computed it. */
interface Started {
  readonly next: Timestamp;
  readonly atMs: number;
}

/** Names a schedule. */
interface Named {
  readonly space: SpaceRef;
  readonly name: string;
}

export function* setSchedule(space: RoutedSpace, request: SetScheduleRequest): Procedure {
  const { name, when, timeZone, isPaused: requestedPause, ifSame } = request;
  const named = { space: { name: space.record.name }, name };
  const tuple = fieldsOf(request.tuple);
  if ('reason' in tuple) return tuple;
  const matchers = tuple.map((value): MatcherSpec => ({ kind: 'actual', value }));
  yield fieldChecks(space, encodeTemplate([{ matchers }]));
  const form = [when, timeZone, tuple];
  for (;;) {
    const versions = yield* read(named, { kind: 'any' });
    const newest = versions.at(-1);
    // An invalid version is dead, and has not replaced the one before.
    const current = versions.findLast(({ stored }) => stored.state !== 'dead');
    const isSame = current !== undefined && isEqual(current.form, form);
    if (ifSame && !isSame) {
      const message = `another client has changed or removed the schedule ${name}; read it again`;
      return { reason: 'REVISION_CHANGED', message };
    }
    const wasPaused = current?.next === false;
    const isPaused = requestedPause ?? wasPaused;
    const isKnown = isSame && current === newest && isPaused === wasPaused;
    const number = (newest?.number ?? 0) + (isKnown ? 0 : 1);
    // If the version exists, another client has changed the schedule at the same time.
    if (!isKnown && !(yield* write(named, number, form, isPaused ? paused : unstarted))) continue;
    const started = isPaused ? undefined : yield* start(named, number);
    if (started === 'replaced') continue;
    if (started !== undefined && 'reason' in started) return started;
    const earlier = isKnown ? undefined : earlierRun(started, request.nextMs);
    const isEarlier = earlier !== undefined && (yield* write(named, number + 1, form, earlier));
    yield* remove(named, { kind: 'range', upper: { value: number, exclusive: !isEarlier } });
    return { kind: 'scheduled', next: isEarlier ? earlier.next : started?.next };
  }
}

function earlierRun(
  started: Started | undefined,
  nextMs = Infinity,
): (Run & { readonly next: Timestamp }) | undefined {
  if (started === undefined || nextMs >= started.next.toMilliseconds()) return undefined;
  return { next: Timestamp.fromMilliseconds(nextMs), delayMs: Math.max(1, nextMs - started.atMs) };
}

export function* deleteSchedule({ record }: RoutedSpace, name: string): Procedure {
  const found = yield* remove({ space: { name: record.name }, name }, { kind: 'any' });
  return { kind: 'removed', found };
}

/** Returns false if this version or a newer one exists, or may exist. */
function* write(
  named: Named,
  number: number,
  form: readonly Value[],
  { next, delayMs }: Run,
): Procedure<boolean> {
  const bytes = encodeTuple([scheduleTag, named.name, number, ...form, next], limits);
  const newer = templateOf(named, { kind: 'range', lower: { value: number, exclusive: false } });
  return yield* writeUnless(named.space, newer, {
    bytes,
    leaseMs: undefined,
    delayMs,
    isSchedule: true,
  });
}

/** Writes a tuple, unless another one matches the template. Returns whether it has. */
function* writeUnless(
  space: SpaceRef,
  template: Uint8Array,
  tuple: RequestedTuple,
): Procedure<boolean> {
  const counted = yield* ask({
    kind: 'count',
    space,
    template,
    states: untakenStates,
    transaction: transactionOf([]),
  });
  if (counted.kind !== 'counted' || counted.count > 0) return false;
  const answer = yield* ask(
    commitOf(space, transactionOf([{ kind: 'write', tuple }], counted.reads)),
  );
  return answer.kind === 'committed';
}

/** Waits until a server has computed the next run. */
function* start(named: Named, number: number): Procedure<Started | Failure | 'replaced'> {
  const waiting = { states: ['delayed', 'dead'], waitMs: startMsMax } as const;
  // A newer version can have removed this one.
  const lower = { value: number, exclusive: false };
  const version = (yield* read(named, { kind: 'range', lower }, waiting)).at(-1);
  if (version?.number !== number) return 'replaced';
  if (version.stored.state !== 'dead' && version.next instanceof Timestamp)
    return { next: version.next, atMs: version.stored.writtenAtMs };
  yield* remove(named, { kind: 'actual', value: number });
  return invalid(
    'REQUEST_INVALID',
    'when',
    version.stored.job?.reasons.at(-1) ?? 'invalid schedule',
  );
}

/** Removes versions, and returns whether there were any. A run writes its version again, with a new id. */
function* remove(named: Named, numbers: MatcherSpec): Procedure<boolean> {
  const reason = 'the schedule was changed or removed';
  for (let found = false; ; found = true) {
    const versions = yield* read(named, numbers);
    if (versions.length === 0) return found;
    // The newest one last, because an older one would run again without it.
    for (const { stored } of versions)
      yield* ask({
        kind: 'cancel',
        space: named.space,
        operation: undefined,
        tuple: stored.id,
        reason,
        deletes: true,
      });
  }
}

/** The oldest version comes first. */
function* read(
  named: Named,
  numbers: MatcherSpec,
  how: Pick<ReadRequest, 'states' | 'waitMs'> = { states: untakenStates, waitMs: 0 },
): Procedure<readonly Version[]> {
  const query = { space: named.space, template: templateOf(named, numbers), min: 1, max: manyMax };
  const answer = yield* ask({ kind: 'read', ...query, ...how });
  const versions = (answer.kind === 'found' ? answer.tuples : []).map((stored): Version => {
    const [, , number, ...rest] = decodeTuple(stored.bytes);
    return { stored, number: Number(number), form: rest.slice(0, 3), next: rest[3] };
  });
  return versions.sort((one, other) => one.number - other.number);
}

function templateOf({ name }: Named, numbers: MatcherSpec): Uint8Array {
  const fixed = [scheduleTag, name].map((value): MatcherSpec => ({ kind: 'actual', value }));
  return encodeTemplate([{ matchers: [...fixed, numbers], rest: true }]);
}

/** Decodes the tuple that a schedule writes. */
function fieldsOf(tuple: Uint8Array): readonly Value[] | Failure {
  if (tuple.length > scheduleBytesMax) {
    const message = `a schedule can have at most ${scheduleBytesMax} bytes, got ${tuple.length}; store large data in another tuple`;
    return invalid('REQUEST_INVALID', 'tuple', message, scheduleBytesMax);
  }
  const bytes = canonicalTuple(tuple, limits);
  if (isProblem(bytes)) return rejectedArgument(bytes, 'tuple');
  const fields = decodeTuple(bytes);
  try {
    // In the schedule, the fields are nested one level deeper.
    encodeTuple([fields], limits);
    return fields;
  } catch (error) {
    if (!(error instanceof ProblemError)) throw error;
    return rejectedArgument(error.problem, 'tuple');
  }
}

function isEqual(one: readonly Value[], other: readonly Value[]): boolean {
  const [a, b] = [encodeTuple([...one, null], limits), encodeTuple([...other, null], limits)];
  return equalBytes(a, 0, a.length, b, 0, b.length);
}
