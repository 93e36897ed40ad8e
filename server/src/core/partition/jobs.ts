import { NumberMap } from '@tuplet/proto';
import { assert } from '../../base/assert.ts';
import type { Sequence, SessionId, SpaceId, TimestampMs } from '../../base/ids.ts';
import type { ClaimKey, RequestRejection, Step } from '../../schema/gen/log.ts';
import type { Attempt, StoredTuple } from '../../schema/gen/results.ts';
import type { JobStop } from '../../schema/gen/snapshot.ts';
import type { Row, TupleRows } from './tuples/rows.ts';

/**
 * The claim, the failures and the finished steps of a tuple. Never changed, only replaced, because
 * snapshots share it.
 */
export interface Job {
  /**
   * The session that the claim belongs to, or that must still confirm the tuple. 0 if there is
   * none.
   */
  readonly session: SessionId | 0;
  /** The take that has claimed the tuple. 0 after the client has confirmed it. */
  readonly sequence: Sequence | 0;
  /** When the tuple was claimed. 0 if it is not claimed. */
  readonly claimedAtMs: TimestampMs | 0;
  /** After this many errors the tuple is dead. 0 means never. */
  readonly failuresMax: number;
  /** After this many crashes the tuple is dead. 0 means never. Undefined: see `crashLimitOf`. */
  readonly crashesMax: number | undefined;
  /** Whether the claim continues when the session ends. */
  readonly isDetached: boolean;
  /**
   * Whether the session ended during the claim. This counts as a failure when the tuple returns to
   * the space.
   */
  readonly isLost: boolean;
  /** How many of the tuple's failures were crashes. The others are errors. */
  readonly crashes: number;
  /** Reasons for the last failures, the oldest first. */
  readonly reasons: readonly string[];
  /** When it has last failed. Undefined if it has not, or before version 0.8.0. */
  readonly failedAtMs: TimestampMs | undefined;
  /** The claim that this one has joined. It ends only with that one (protocol J1). */
  readonly anchor: ClaimKey | undefined;
  /** The finished steps of the work. They survive every claim, and are removed with the tuple. */
  readonly steps: readonly Step[];
  /** The schedule that has written the tuple. Undefined if there is none. */
  readonly schedule: string | undefined;
  /** Set if a client has stopped the job. Nothing undoes that. */
  readonly stop: JobStop | undefined;
  /** The trace that the tuple was written with: see NewTuple. Undefined if there is none. */
  readonly trace: string | undefined;
  /**
   * The last claims that have failed, and then the present one. Empty unless the space has a history.
   */
  readonly attempts: readonly Attempt[];
}

/**
 * While so many tuples of a partition have a trace, new ones get none. Unlike tuples, jobs are on the
 * JavaScript heap, and each snapshot lists them in one turn. Replicas must agree, so it can only change
 * with a new level.
 */
const tracesMax = 50_000;

/**
 * After this many crashes a tuple is dead by default. Replicas must agree, so it can only change
 * with a new level.
 */
const crashesMaxDefault = 30;

/** After how many crashes a tuple is dead. 0 means never. */
export function crashLimitOf({ failuresMax, crashesMax }: Job): number {
  // `failuresMax` 1 forbids a second attempt, also after a crash.
  return crashesMax ?? (failuresMax > 1 ? crashesMaxDefault : failuresMax);
}

/** The job of a tuple without a claim. */
export const noClaim: Job = {
  session: 0,
  sequence: 0,
  claimedAtMs: 0,
  failuresMax: 0,
  crashesMax: undefined,
  isDetached: false,
  isLost: false,
  crashes: 0,
  reasons: [],
  failedAtMs: undefined,
  anchor: undefined,
  steps: [],
  schedule: undefined,
  stop: undefined,
  trace: undefined,
  attempts: [],
};

/** What remains of a job when its claim ends. */
export function unclaimed(job: Job = noClaim): Job {
  const { crashes, reasons, failedAtMs, steps, schedule, stop, trace, attempts } = job;
  return { ...noClaim, crashes, reasons, failedAtMs, steps, schedule, stop, trace, attempts };
}

/** How many attempts a job keeps. Replicas must agree, so it can only change with a new level. */
const attemptsMax = 10;

/** The attempts of a job after a claim has begun. */
export function withAttempt(
  { attempts }: Job,
  startedAtMs: TimestampMs,
  worker: string,
): Attempt[] {
  return [...failedOf(attempts), { startedAtMs, worker, reason: '' }].slice(-attemptsMax);
}

/** The attempts of a job after its claim has failed. */
export function withFailure(
  { attempts }: Job,
  failedAtMs: TimestampMs,
  reason: string,
): readonly Attempt[] {
  const last = attempts.at(-1);
  if (last === undefined || last.failedAtMs !== undefined) return attempts;
  return attempts.with(-1, { ...last, failedAtMs, reason });
}

/** Leaves out the present claim. One that is released does not count as an attempt. */
export function failedOf(attempts: readonly Attempt[]): readonly Attempt[] {
  const isOpen = attempts.length > 0 && attempts.at(-1)?.failedAtMs === undefined;
  return isOpen ? attempts.slice(0, -1) : attempts;
}

/**
 * How many bytes the steps of a tuple can have, so that the tuple and its steps fit into one answer.
 * Replicas must agree, so it cannot change.
 */
const stepsBytesMax = 256 * 1_024;
/**
 * Counts for each step, in addition to its name and its result. Each new step costs time for all others, so
 * a tuple can have about 1,000.
 */
const stepBytes = 256;

/** The size of each list of steps. Adding it up again for each new step would take long. */
const stepSizes = new WeakMap<readonly Step[], number>();

function bytesOfSteps(steps: readonly Step[]): number {
  const known = stepSizes.get(steps);
  if (known !== undefined) return known;
  const bytes = steps.reduce((sum, step) => sum + sizeOfStep(step), 0);
  stepSizes.set(steps, bytes);
  return bytes;
}

/** Maximum size that these details of a tuple add to an answer, in bytes. */
export function detailBytes(
  { reasons, steps }: Pick<Job, 'reasons' | 'steps'>,
  stopReason: string | undefined,
  trace: string | undefined,
): number {
  let bytes = bytesOfSteps(steps);
  // Its fields need 8 further bytes.
  if (trace !== undefined) bytes += trace.length + 8;
  for (const reason of reasons) bytes += 3 * reason.length + 3;
  // The time of the last failure.
  if (reasons.length > 0) bytes += 16;
  return stopReason === undefined ? bytes : bytes + 3 * stopReason.length + 3;
}

/** Maximum size of a tuple's fields and details in an answer, in bytes. */
export function contentBytes({ bytes, job, trace }: StoredTuple): number {
  return bytes.length + detailBytes(job ?? noClaim, job?.stopReason, trace);
}

function sizeOfStep({ name, result }: Step): number {
  return stepBytes + Buffer.byteLength(name) + (result?.length ?? 0);
}

/** Adds a step, or replaces the one with the same name. */
export function withStep(steps: readonly Step[], step: Step): readonly Step[] {
  const at = steps.findIndex(({ name }) => name === step.name);
  const others = at < 0 ? steps : steps.toSpliced(at, 1);
  const all = [...others, step];
  const replacedBytes = at < 0 ? 0 : sizeOfStep(steps[at] as Step);
  stepSizes.set(all, bytesOfSteps(steps) - replacedBytes + sizeOfStep(step));
  return all;
}

/** Returns why the steps of a tuple are too large, or undefined. */
export function stepsProblem(steps: readonly Step[]): RequestRejection | undefined {
  const bytes = bytesOfSteps(steps);
  if (bytes <= stepsBytesMax) return undefined;
  const { name = '' } = steps.at(-1) ?? {};
  const message = `with the result of step ${JSON.stringify(name)}, the steps of the tuple have ${bytes} bytes, limit ${stepsBytesMax}; return less from steps, or store the data elsewhere and return where it is`;
  return { reason: 'REQUEST_TOO_LARGE', message };
}

/** Approximate memory of a job without its reasons, in bytes. */
const jobBytes = 200;
/** The same for an attempt without its texts. */
const attemptBytes = 60;
const noRows: readonly Row[] = [];

/**
 * Stores the claims, failures and finished steps of tuples, with the limits for crashes and steps.
 * A tuple that was never claimed has no job, unless it has a trace or comes from a schedule.
 */
export class Jobs {
  readonly #rows: Pick<TupleRows, 'space'>;
  readonly #jobs = new NumberMap<Job>();
  /** The size of all steps in each space, in bytes. */
  readonly #steps = new NumberMap<number>();
  /** The size of all traces in each space, in bytes. */
  readonly #traces = new NumberMap<number>();
  /** The memory of all steps, reasons, attempts and traces in each space, in bytes. */
  readonly #details = new NumberMap<number>();
  readonly #claims = new NumberMap<Set<Row>>();
  readonly #claimed = new Set<Row>();
  readonly #joined = new Set<Row>();
  /** The same rows, by the claim that they have joined. */
  readonly #joinedTo = new Map<string, Set<Row>>();
  /** The tuples that each schedule has written, by its space and name. */
  readonly #scheduled = new Map<string, Set<Row>>();
  #traceCount = 0;
  #bytes = 0;

  constructor(rows: Pick<TupleRows, 'space'>) {
    this.#rows = rows;
  }

  get count(): number {
    return this.#jobs.size;
  }

  /** The size of all steps in a space, in bytes. */
  stepBytesIn(space: SpaceId): number {
    return this.#steps.get(space) ?? 0;
  }

  /** The size of a tuple's steps, in bytes. */
  stepBytesOf(row: Row): number {
    return bytesOfSteps((this.get(row) ?? noClaim).steps);
  }

  /** Whether a further tuple can have a trace. */
  get hasRoomForTrace(): boolean {
    return this.#traceCount < tracesMax;
  }

  /** The size of all traces in a space, in bytes. */
  traceBytesIn(space: SpaceId): number {
    return this.#traces.get(space) ?? 0;
  }

  /** Approximate memory of the steps, reasons, attempts and traces in a space, in bytes. */
  heldFor(space: SpaceId): number {
    return this.#details.get(space) ?? 0;
  }

  /** Approximate memory, in bytes. */
  get bytes(): number {
    return this.#bytes;
  }

  get(row: Row): Job | undefined {
    return this.#jobs.get(row);
  }

  rows(): readonly Row[] {
    return this.#jobs.keys() as Row[];
  }

  /** The rows that are claimed, in all spaces, in no particular order. */
  get claimed(): ReadonlySet<Row> {
    return this.#claimed;
  }

  /** The rows whose claims have joined others, in no particular order. */
  get joined(): ReadonlySet<Row> {
    return this.#joined;
  }

  /** The rows whose claims have joined this one, in no particular order. */
  joinedTo(anchor: ClaimKey): Iterable<Row> {
    return this.#joinedTo.get(textOf(anchor)) ?? noRows;
  }

  /** The rows that a schedule has written, in no particular order. */
  scheduledBy(space: SpaceId, schedule: string): Iterable<Row> {
    return this.#scheduled.get(`${space}/${schedule}`) ?? noRows;
  }

  /** The rows that a session has claimed, in no particular order. */
  claimedBy(session: SessionId): Iterable<Row> {
    return this.#claims.get(session) ?? noRows;
  }

  claimsOf(session: SessionId): number {
    return this.#claims.get(session)?.size ?? 0;
  }

  /** Sets the job of a row. Removes it if it contains no information. */
  set(row: Row, job: Job): void {
    this.delete(row);
    const { claimedAtMs, reasons, isLost, steps, schedule, stop, trace, attempts } = job;
    const isEmpty =
      reasons.length + steps.length + attempts.length === 0 &&
      (schedule ?? stop ?? trace) === undefined;
    if (claimedAtMs === 0 && isEmpty && !isLost) return;
    this.#jobs.set(row, job);
    this.#countBytes(row, job, 1);
    if (steps.length > 0) this.#count(this.#steps, row, bytesOfSteps(steps));
    if (trace !== undefined) this.#countTrace(row, trace, 1);
    if (claimedAtMs > 0) this.#claimed.add(row);
    if (job.anchor !== undefined) {
      this.#joined.add(row);
      addTo(this.#joinedTo, textOf(job.anchor), row);
    }
    if (schedule !== undefined) addTo(this.#scheduled, this.#keyOf(row, schedule), row);
    if (job.session !== 0) addTo(this.#claims, job.session, row);
  }

  delete(row: Row): void {
    const job = this.#jobs.get(row);
    if (job === undefined) return;
    this.#jobs.delete(row);
    this.#countBytes(row, job, -1);
    if (job.steps.length > 0) this.#count(this.#steps, row, -bytesOfSteps(job.steps));
    if (job.trace !== undefined) this.#countTrace(row, job.trace, -1);
    this.#claimed.delete(row);
    this.#joined.delete(row);
    const { anchor, schedule, session } = job;
    if (anchor !== undefined) removeFrom(this.#joinedTo, textOf(anchor), row);
    if (schedule !== undefined) removeFrom(this.#scheduled, this.#keyOf(row, schedule), row);
    if (session !== 0) removeFrom(this.#claims, session, row);
  }

  #keyOf(row: Row, schedule: string): string {
    return `${this.#rows.space(row)}/${schedule}`;
  }

  #countBytes(row: Row, job: Job, by: 1 | -1): void {
    const bytes = bytesOf(job);
    this.#bytes += by * bytes;
    if (bytes > jobBytes) this.#count(this.#details, row, by * (bytes - jobBytes));
  }

  #countTrace(row: Row, trace: string, by: 1 | -1): void {
    this.#traceCount += by;
    this.#count(this.#traces, row, by * trace.length);
  }

  #count(sizes: NumberMap<number>, row: Row, by: number): void {
    const space = this.#rows.space(row);
    const bytes = (sizes.get(space) ?? 0) + by;
    if (bytes > 0) sizes.set(space, bytes);
    else sizes.delete(space);
  }

  /** Forgets the attempts and the times of steps in some spaces, because only a history needs them. */
  forgetAttempts(isAffected: (space: SpaceId) => boolean): void {
    for (const row of this.rows()) {
      if (!isAffected(this.#rows.space(row))) continue;
      const job = this.#jobs.get(row) as Job;
      if (job.attempts.length === 0 && job.steps.every(({ atMs }) => atMs === undefined)) continue;
      const steps = job.steps.map(({ atMs: _, ...step }) => step);
      this.set(row, { ...job, steps, attempts: noClaim.attempts });
    }
  }

  /** Checks all jobs. Expensive, for tests. */
  verify(isClaimed: (row: Row) => boolean): void {
    let claims = 0;
    let bytes = 0;
    let joined = 0;
    let steps = 0;
    for (const row of this.rows()) {
      const job = this.#jobs.get(row) as Job;
      bytes += bytesOf(job);
      steps += bytesOfSteps(job.steps) + (job.trace?.length ?? 0);
      assert(isClaimed(row) === job.claimedAtMs > 0, 'only a claimed tuple can have a claim');
      assert(isClaimed(row) === this.#claimed.has(row), 'claims must be listed');
      if (job.anchor !== undefined) joined += 1;
      if (job.session === 0) continue;
      claims += 1;
      assert(this.#claims.get(job.session)?.has(row) === true, 'a session must list its claims');
    }
    for (const rows of this.#claims.values()) claims -= rows.size;
    assert(claims === 0, 'a session must list only its own claims');
    assert(joined === this.#joined.size, 'joined claims must be listed');
    assert(bytes === this.#bytes, 'wrong memory size of jobs');
    for (const space of this.#steps.keys()) steps -= this.stepBytesIn(space as SpaceId);
    for (const space of this.#traces.keys()) steps -= this.traceBytesIn(space as SpaceId);
    assert(steps === 0, 'wrong size of steps or traces');
  }
}

function textOf({ tuple, revision }: ClaimKey): string {
  return `${tuple}/${revision}`;
}

interface RowSets<Key> {
  get(key: Key): Set<Row> | undefined;
  set(key: Key, rows: Set<Row>): unknown;
  delete(key: Key): unknown;
}

function addTo<Key>(sets: RowSets<Key>, key: Key, row: Row): void {
  const rows = sets.get(key);
  if (rows === undefined) sets.set(key, new Set([row]));
  else rows.add(row);
}

function removeFrom<Key>(sets: RowSets<Key>, key: Key, row: Row): void {
  const rows = sets.get(key);
  rows?.delete(row);
  if (rows?.size === 0) sets.delete(key);
}

function bytesOf({ reasons, steps, stop, trace, attempts }: Job): number {
  let bytes =
    jobBytes + bytesOfSteps(steps) + 2 * (stop?.reason.length ?? 0) + (trace?.length ?? 0);
  for (const reason of reasons) bytes += 2 * reason.length;
  for (const { worker, reason } of attempts) bytes += attemptBytes + worker.length + reason.length;
  return bytes;
}
