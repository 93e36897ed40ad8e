/** Adds jobs: one, many, or whole flows. */
import type { JobJson } from 'bullmq';
import { writeAlarm, writeJob } from './alarm.ts';
import { changeJob } from './calls.ts';
import type { QueueConnection } from './connection.ts';
import { deduplicate } from './deduplication.ts';
import { publish } from './event.ts';
import { type Code, codes } from './failure.ts';
import {
  afterChildren,
  type Family,
  familyOf,
  familyTuple,
  noFamily,
  parentOf,
  readFamily,
  resume,
  settleChild,
} from './flows.ts';
import {
  delayed,
  detailsWith,
  type Job,
  type JobPlace,
  keyOf,
  tupleOf,
  waiting,
  withId,
} from './job.ts';
import { notePriority } from './priority.ts';
import { findJob } from './queries.ts';
import { takenId, withReserved } from './reservation.ts';
import { Step } from './step.ts';

export interface Addition {
  readonly queue: string;
  readonly job: JobJson;
  /** Empty if the job gets the next number. */
  readonly id: string;
  /** True if no other job can have this id. */
  readonly isRandomId?: boolean;
  readonly parentKey?: string | undefined;
  readonly waitsForChildren?: boolean | undefined;
}

/**
 * Adds the jobs, in one step if there are up to about 1,000 and 3 MiB. Returns for each its id, or a code
 * if it cannot be added.
 */
export async function add(
  connection: QueueConnection,
  additions: readonly Addition[],
): Promise<(string | Code)[]> {
  const ids = await idsFor(connection, additions);
  const jobs = additions.map((addition, at) => newJob(addition, ids[at] as string));
  const { space } = connection;
  const custom = jobs.filter((_, at) => additions[at]?.id !== '' && !additions[at]?.isRandomId);
  const [only] = custom;
  if (jobs.length === 1 && only !== undefined && isPlain(only) && (await addOnce(connection, only)))
    return [only.id];
  const { adding, results } = await withReserved(space, custom, (found, check) =>
    new Step(space).run(async (step) => {
      const adding = new Adding(connection, step, found);
      const results = await adding.all(jobs, check);
      return { adding, results };
    }),
  );
  await adding.finish();
  return results;
}

/** A step that takes tuples can write 100 others, and each job needs up to 4 of them. */
const relatedMax = 25;

/** Adds any number of jobs. If they have relations to others, or their own ids, not in one step. */
export async function addMany(
  connection: QueueConnection,
  additions: readonly Addition[],
): Promise<(string | Code)[]> {
  const arePlain = additions.every((addition) => isPlain(newJob(addition, '')));
  if (arePlain && additions.every(({ id }) => id === '')) return await add(connection, additions);
  const size = arePlain ? 1 : relatedMax;
  const batches = Array.from({ length: Math.ceil(additions.length / size) }, (_, at) =>
    additions.slice(at * size, (at + 1) * size),
  );
  if (arePlain) return (await Promise.all(batches.map((batch) => add(connection, batch)))).flat();
  const results: (string | Code)[] = [];
  for (const batch of batches) results.push(...(await add(connection, batch)));
  return results;
}

/** Adds a job with a custom id, unless it exists. Returns false if the id is only reserved. */
async function addOnce({ space }: QueueConnection, job: Job): Promise<boolean> {
  const { queue, id } = job;
  await notePriority(space, job);
  const written = await space.writeIfAbsent(tupleOf(job), takenId(job));
  if (written !== undefined && job.state !== 'delayed') return true;
  if (written === undefined && (await findJob(space, queue, id)) === undefined) return false;
  await new Step(space).run(async (step) => {
    if (written === undefined) publish(step, queue, 'duplicated', { jobId: id });
    // Also for a duplicate: the first call may have failed before its alarm was written.
    if (job.state === 'delayed') writeAlarm(step, job);
  });
  return true;
}

/** Gives an active job a parent, which already waits for it. */
async function joinParent(
  connection: QueueConnection,
  { queue, id }: Job,
  details: Record<string, unknown>,
): Promise<void> {
  await changeJob(connection, { queue, id }, 'addJob', { details });
  const now = await findJob(connection.space, queue, id);
  if (now?.state !== 'completed') return;
  // It has ended before it knew its parent.
  const value = now.details.returnvalue ?? 'null';
  await new Step(connection.space).run((step) =>
    settleChild(step, now, { kind: 'completed', value }),
  );
}

const isPlain = (job: Job): boolean =>
  !job.details.deduplicationId && parentOf(job) === undefined && job.state !== 'waiting-children';

async function idsFor(
  connection: QueueConnection,
  additions: readonly Addition[],
): Promise<string[]> {
  const missing = new Map<string, number>();
  for (const { queue, id } of additions)
    if (id === '') missing.set(queue, (missing.get(queue) ?? 0) + 1);
  const found = new Map<string, string[]>();
  for (const [queue, count] of missing) found.set(queue, await connection.ids(queue, count));
  return additions.map(({ queue, id }) => (id === '' ? (found.get(queue)?.shift() as string) : id));
}

export function newJob(addition: Addition, id: string): Job {
  const { queue, job: json, parentKey, waitsForChildren = false } = addition;
  const { id: _, name, data, priority, ...others } = json;
  const opts = json.opts ?? {};
  const delay = json.delay ?? opts.delay ?? 0;
  const timestamp = json.timestamp ?? Date.now();
  const details = { ...others, delay, timestamp, ...(parentKey ? { parentKey } : {}) };
  const job: Job = {
    queue,
    id,
    name,
    details,
    state: 'wait',
    at: timestamp,
    priority: priority ?? opts.priority ?? 0,
    data: data ?? '{}',
  };
  if (waitsForChildren) return { ...job, state: 'waiting-children' };
  if (delay > 0) return delayed(job, undefined, timestamp + delay);
  return waiting(job, undefined, opts.lifo === true);
}

class Adding {
  readonly #connection: QueueConnection;
  readonly #step: Step;
  readonly #found: ReadonlyMap<string, Job>;
  readonly #jobs = new Map<string, Job>();
  readonly #families = new Map<string, readonly [JobPlace, Family]>();
  /** By deduplication id. */
  readonly #winners = new Map<string, string>();
  readonly #later: (() => Promise<void>)[] = [];

  /** `found`: the jobs that already have one of the custom ids. */
  constructor(connection: QueueConnection, step: Step, found: ReadonlyMap<string, Job>) {
    this.#found = found;
    this.#connection = connection;
    this.#step = step;
  }

  /** What must happen after the step. */
  async finish(): Promise<void> {
    for (const each of this.#later) await each();
  }

  /** Calls `check` before anything is written. */
  async all(jobs: readonly Job[], check: () => void): Promise<(string | Code)[]> {
    const results: (string | Code)[] = [];
    for (const job of jobs) results.push(await this.#one(job));
    // A large flow does not fit into a step that has taken tuples, so it is written just before.
    // Jobs that end meanwhile wait for their parent's family, which the step holds.
    const parents = [...this.#families.keys()].filter((key) => !this.#jobs.has(key));
    const isLarge =
      this.#jobs.size > relatedMax && Math.max(this.#winners.size, parents.length) <= relatedMax;
    const own = isLarge ? new Step(this.#connection.space) : this.#step;
    // Before the jobs: a child that ends while others are still being written must find its family.
    for (const [key, [parent, family]] of this.#families)
      (this.#jobs.has(key) ? own : this.#step).write(familyTuple(parent, family));
    for (const [key, job] of this.#jobs) {
      const waits = job.state === 'waiting-children';
      const isOver = waits && this.#families.get(key)?.[1].pending.length === 0;
      await writeJob(own, isOver ? afterChildren(job, undefined) : job);
    }
    check();
    if (isLarge) await own.commit();
    return results;
  }

  async #one(job: Job): Promise<string | Code> {
    const winner = await this.#winner(job);
    if (winner !== undefined) return winner;
    const parent = parentOf(job);
    const family = parent && (await this.#family(parent));
    if (parent !== undefined && family === undefined) return codes.missingParent;
    const known = this.#found.get(keyOf(job));
    // Read it again: the job may have ended before this step took the family.
    const now = known && parent && (await findJob(this.#connection.space, job.queue, job.id));
    const same = this.#jobs.get(keyOf(job)) ?? now ?? known;
    if (same !== undefined) return await this.#again(same, job, parent, family);
    this.#jobs.set(keyOf(job), job);
    if (job.state === 'waiting-children')
      this.#families.set(keyOf(job), [{ queue: job.queue, id: job.id }, noFamily()]);
    family?.pending.push(keyOf(job));
    return job.id;
  }

  /** The job that is there already, perhaps among those of this step. */
  async #winner(job: Job): Promise<string | undefined> {
    const { deduplicationId } = job.details;
    const key = keyOf({ queue: job.queue, id: deduplicationId ?? '' });
    const known = this.#winners.get(key);
    if (known !== undefined) {
      const fields = { jobId: known, deduplicationId, deduplicatedJobId: job.id };
      publish(this.#step, job.queue, 'deduplicated', fields);
      return known;
    }
    const winner = await deduplicate(this.#connection, this.#step, job);
    if (deduplicationId) this.#winners.set(key, winner ?? job.id);
    return winner;
  }

  /** The family of a parent. Undefined if there is no such parent. */
  async #family(parent: JobPlace): Promise<Family | undefined> {
    const known = this.#families.get(keyOf(parent))?.[1];
    if (known !== undefined) return known;
    const { space } = this.#connection;
    await this.#connection.mark(parent);
    const isThere = await findJob(space, parent.queue, parent.id);
    if (isThere === undefined && !this.#jobs.has(keyOf(parent))) return undefined;
    const initial = familyTuple(parent, noFamily());
    const family = readFamily(await this.#step.takeOrCreate(familyOf(parent), initial));
    this.#families.set(keyOf(parent), [parent, family]);
    return family;
  }

  /** A job with this id exists. It can get a parent. */
  async #again(
    same: Job,
    job: Job,
    parent: JobPlace | undefined,
    family: Family | undefined,
  ): Promise<string | Code> {
    const { queue, id } = same;
    if (parent !== undefined && family !== undefined) {
      const { space } = this.#connection;
      const old = parentOf(same);
      const isOther = old !== undefined && keyOf(old) !== keyOf(parent);
      if (isOther && (await space.read(withId(old.queue, old.id))) !== undefined)
        return codes.otherParent;
      const key = keyOf(same);
      if (same.state === 'completed') {
        family.processed[key] = same.details.returnvalue ?? 'null';
        if (family.pending.length === 0) await resume(this.#step, parent);
      } else if (!family.pending.includes(key)) family.pending.push(key);
      const { parent: link, parentKey } = job.details;
      const details = detailsWith(same, { parent: link, parentKey });
      if (this.#jobs.has(key)) this.#jobs.set(key, { ...same, details });
      else if (same.state === 'active')
        this.#later.push(() => joinParent(this.#connection, same, { parent: link, parentKey }));
      else if ((await this.#step.take(withId(queue, id, same.state), 0)) !== undefined)
        await writeJob(this.#step, { ...same, details: { ...details, from: same.state } });
    }
    publish(this.#step, queue, 'duplicated', { jobId: id });
    return id;
  }
}
