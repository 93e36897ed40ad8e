import { NumberMap } from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';
import type { SessionId, SpaceId } from '../../../base/ids.ts';
import type { Row, TupleRows } from '../store/rows.ts';
import { isEmpty, type Job, mayNeedCleanup, noJob } from './job.ts';
import { bytesOfSteps, bytesOfWait } from './steps.ts';

/**
 * While so many tuples of a partition have a trace, new ones get none. Unlike tuples, jobs are on the
 * JavaScript heap, and each snapshot copies their table in one turn. Replicas must agree, so it can only change
 * with a new format.
 */
const tracesMax = 50_000;

/** Approximate memory of a job without its reasons, in bytes. */
const jobBytes = 200;
/** The same for an attempt without its texts. */
const attemptBytes = 60;
/** The same for a wait without its template, and for a tuple that a wait has taken. */
const waitBytes = 150;
/** Memory of a step or of the reason of a failure, without its texts, in bytes. */
const detailBytes = 384;
const noRows: readonly Row[] = [];

type JobRows = Pick<TupleRows, 'space' | 'state' | 'setOutlastsLease'>;

/**
 * Stores the jobs of a partition, with their indexes and sizes. A tuple that was never claimed has no job,
 * unless it is cancelled, has a trace or comes from a schedule.
 */
export class JobTable {
  /** For the leader. Called when the job of a row changes. */
  onChanged: ((row: Row) => void) | undefined;
  readonly #rows: JobRows;
  readonly #jobs = new NumberMap<Job>();
  /** The size of all steps in each space, in bytes. */
  readonly #steps = new NumberMap<number>();
  /** The size of all traces in each space, in bytes. */
  readonly #traces = new NumberMap<number>();
  /** The memory of all steps, reasons, attempts and traces in each space, in bytes. */
  readonly #details = new NumberMap<number>();
  readonly #claims = new NumberMap<Set<Row>>();
  readonly #claimed = new Set<Row>();
  readonly #dueWaits = new Set<Row>();
  readonly #withoutRoom = new Map<SpaceId, Set<Row>>();
  /** The tuples that each schedule has written, by its space and name. */
  readonly #scheduled = new Map<string, Set<Row>>();
  #traceCount = 0;
  #bytes = 0;

  constructor(rows: JobRows) {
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
    return bytesOfSteps(this.of(row).steps);
  }

  /** Whether another tuple can have a trace. */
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

  /** Like `get`, but returns `noJob` for a tuple without a job. */
  of(row: Row): Job {
    return this.#jobs.get(row) ?? noJob;
  }

  rows(): readonly Row[] {
    return this.#jobs.keys() as Row[];
  }

  /** The jobs by their rows, as they are now. */
  cut(): NumberMap<Job> {
    return this.#jobs.copy();
  }

  /** The rows that are claimed, in all spaces, in no particular order. */
  get claimed(): ReadonlySet<Row> {
    return this.#claimed;
  }

  /** A3: the jobs whose step the server must try to finish, because they were woken or have timed out. */
  get dueWaits(): ReadonlySet<Row> {
    return this.#dueWaits;
  }

  /** The jobs that wait for room, by their spaces. */
  get withoutRoom(): ReadonlyMap<SpaceId, ReadonlySet<Row>> {
    return this.#withoutRoom;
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
    if (isEmpty(job)) return;
    const session = job.claim?.session ?? 0;
    const { schedule } = job.origin;
    this.onChanged?.(row);
    this.#jobs.set(row, job);
    this.#countBytes(row, job, 1);
    if (mayNeedCleanup(job)) this.#rows.setOutlastsLease(row, true);
    if (job.claim !== undefined) this.#claimed.add(row);
    if (job.wait?.name && (job.wait.isWoken || job.wait.hasTimedOut)) this.#dueWaits.add(row);
    if (job.lacks !== undefined) addTo(this.#withoutRoom, this.#rows.space(row), row);
    if (schedule !== undefined) addTo(this.#scheduled, this.#keyOf(row, schedule), row);
    if (session !== 0) addTo(this.#claims, session, row);
  }

  delete(row: Row): void {
    const job = this.#jobs.get(row);
    if (job === undefined) return;
    const session = job.claim?.session ?? 0;
    const { schedule } = job.origin;
    this.onChanged?.(row);
    this.#jobs.delete(row);
    this.#countBytes(row, job, -1);
    if (mayNeedCleanup(job)) this.#rows.setOutlastsLease(row, false);
    this.#claimed.delete(row);
    if (job.wait !== undefined) this.#dueWaits.delete(row);
    if (job.lacks !== undefined) removeFrom(this.#withoutRoom, this.#rows.space(row), row);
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
    if (job.steps.length > 0) this.#count(this.#steps, row, by * bytesOfSteps(job.steps));
    const { trace } = job.origin;
    if (trace === undefined) return;
    this.#traceCount += by;
    this.#count(this.#traces, row, by * trace.length);
  }

  #count(sizes: NumberMap<number>, row: Row, by: number): void {
    const space = this.#rows.space(row);
    const bytes = (sizes.get(space) ?? 0) + by;
    if (bytes > 0) sizes.set(space, bytes);
    else sizes.delete(space);
  }

  /** Checks all jobs. Expensive, for tests. */
  verify(): void {
    let claims = 0;
    let bytes = 0;
    let steps = 0;
    for (const row of this.rows()) {
      const job = this.#jobs.get(row) as Job;
      bytes += bytesOf(job);
      steps += bytesOfSteps(job.steps) + (job.origin.trace?.length ?? 0);
      const state = this.#rows.state(row);
      const session = job.claim?.session ?? 0;
      assert(
        (state === 'claimed') === (job.claim !== undefined),
        'only a claimed tuple can have a claim',
      );
      assert((state === 'claimed') === this.#claimed.has(row), 'claims must be listed');
      const { partitions = [], isWoken, name } = job.wait ?? {};
      const isRunning = isWoken === true && name === '';
      const isWaiting = partitions.length > 0 && !isRunning;
      assert((state === 'waiting') === isWaiting, 'a job is waiting while it waits for tuples');
      const sleeps = job.wait !== undefined && partitions.length === 0;
      assert(!sleeps || state === 'delayed', 'a job that sleeps must be delayed');
      assert(!isRunning || (state !== 'delayed' && state !== 'dead'), 'a wait ends with its claim');
      assert(job.lacks === undefined || state === 'delayed', 'a job without room must be delayed');
      if (session === 0) continue;
      claims += 1;
      assert(this.#claims.get(session)?.has(row) === true, 'a session must list its claims');
    }
    for (const rows of this.#claims.values()) claims -= rows.size;
    assert(claims === 0, 'a session must list only its own claims');
    assert(bytes === this.#bytes, 'wrong memory size of jobs');
    for (const space of this.#steps.keys()) steps -= this.stepBytesIn(space as SpaceId);
    for (const space of this.#traces.keys()) steps -= this.traceBytesIn(space as SpaceId);
    assert(steps === 0, 'wrong size of steps or traces');
  }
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

function bytesOf({ failures, steps, wait, ending, origin, attempts }: Job): number {
  let bytes = jobBytes + bytesOfSteps(steps) + 2 * (ending?.reason.length ?? 0);
  bytes += origin.trace?.length ?? 0;
  if (wait !== undefined) bytes += waitBytes + bytesOfWait(wait);
  for (const { tuples } of steps) bytes += detailBytes + waitBytes * (tuples?.length ?? 0);
  for (const reason of failures.reasons) bytes += detailBytes + 2 * reason.length;
  for (const { worker, reason } of attempts) bytes += attemptBytes + worker.length + reason.length;
  return bytes;
}
