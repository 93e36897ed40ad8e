/** Removes jobs: single ones with their children, and whole lists. */
import { jobRemoved } from './deduplication.ts';
import { codes, failure } from './failure.ts';
import { childKey, dropChild, hasPending, parentOf } from './flows.ts';
import { emitWaiting, enqueue, lockOf } from './states.ts';
import type { Store } from './store.ts';
import { inChunks, type Transaction, transact } from './transaction.ts';
import {
  column,
  decodeEntry,
  decodeJob,
  entryColumn,
  headFields,
  type Job,
  type JobKey,
  type JobList,
  jobKey,
  jobTag,
  keyText,
  listName,
  lists,
  type PartKind,
  parseKey,
  parts,
  scheduledJob,
  schedulerKey,
} from './tuples.ts';

/**
 * Removes a child from its parent's pending ones, and returns whether it was there. If that was its last child, the parent runs. With
 * `removesParent`, a parent in the same queue is removed instead.
 */
export async function detach(
  transaction: Transaction,
  child: JobKey,
  key: JobKey | undefined,
  removesParent = false,
): Promise<boolean> {
  if (!key || !(await dropChild(transaction, childKey(key, 'child-pending', child)))) return false;
  const parent = (await hasPending(transaction, key)) ? undefined : await transaction.job(key);
  if (parent?.state !== 'waiting-children') return true;
  if (removesParent && parent.queue === child.queue) await removeHard(transaction, parent);
  else {
    enqueue(transaction, parent, 'front', 0);
    if (!removesParent) emitWaiting(transaction, parent, 'waiting-children');
  }
  return true;
}

/** For a finished job that is no longer kept. */
export async function discard(transaction: Transaction, job: Job): Promise<void> {
  await detach(transaction, job, parentOf(job.details));
  transaction.remove(job);
}

/** For `drain`, `clean` and `obliterate`, which emit no events for single jobs. */
export async function removeHard(transaction: Transaction, job: Job): Promise<void> {
  await detach(transaction, job, parentOf(job.details), true);
  await jobRemoved(transaction, job);
  transaction.remove(job);
}

/** Such a job cannot be removed, because its scheduler would stop. */
export async function isNextOfScheduler(
  transaction: Transaction,
  { queue, id, details }: Job,
): Promise<boolean> {
  if (details.repeatJobKey === undefined) return false;
  const scheduler = { queue, id: details.repeatJobKey };
  const entry = await transaction.entry(schedulerKey(scheduler));
  return entry !== undefined && scheduledJob(scheduler, entry.number).id === id;
}

/** A list of up to this many jobs is always visited in its order. */
const shortListMax = 100;

export interface Sweep {
  /** How many jobs to look at, the first of the list first. Default: all. */
  readonly max?: number | undefined;
  /** Whether a long list can be visited from its end, away from the workers that keep changing its beginning. */
  readonly isReversible?: boolean;
  /** Returns whether it has taken the job out of the list. */
  readonly visit: (transaction: Transaction, job: Job) => Promise<boolean>;
}

/** Visits the jobs of a list, in as many transactions as that needs. Returns the ids of those that have left it. */
export async function sweep(
  store: Store,
  queue: string,
  list: JobList,
  { max, isReversible = false, visit }: Sweep,
): Promise<string[]> {
  const { state, from, to } = list;
  // Later jobs do not count. Reading from the end misses none while workers take the first ones.
  const range = {
    from,
    to,
    descending: max === undefined,
    ...(max !== undefined && { limit: max }),
  };
  const tuples = await store.range([jobTag, queue, state], range, column.id + 1);
  const ids = [...new Set(tuples.map(({ fields }) => String(fields[column.id])))];
  if (range.descending) ids.reverse();
  const keys = (isReversible && ids.length > shortListMax ? ids.toReversed() : ids).map((id) => ({
    queue,
    id,
  }));
  const gone = await inChunks(store, keys, async (transaction, chunk) => {
    const visited: string[] = [];
    for (const job of await transaction.load(chunk)) {
      const isListed =
        job.state === state && job.rank >= (from ?? job.rank) && job.rank <= (to ?? job.rank);
      if (isListed && !transaction.isClaimed(job) && (await visit(transaction, job)))
        visited.push(job.id);
    }
    return visited;
  });
  const set = new Set(gone);
  return ids.filter((id) => set.has(id));
}

/** Removes the jobs of a list for which `isKept` is false. */
export function removeAll(
  store: Store,
  queue: string,
  list: JobList,
  isKept: (transaction: Transaction, job: Job) => Promise<boolean> | boolean = () => false,
  max?: number,
): Promise<string[]> {
  const visit = async (transaction: Transaction, job: Job): Promise<boolean> => {
    if (await isKept(transaction, job)) return false;
    await removeHard(transaction, job);
    return true;
  };
  return sweep(store, queue, list, { max, isReversible: true, visit });
}

/** Removes the jobs of a list that are not newer than `untilMs`. Looks at up to `limit` jobs, or with 0 at all. */
export async function clean(
  store: Store,
  queue: string,
  name: string,
  untilMs: number,
  limit: number,
): Promise<string[]> {
  const list = lists[name];
  const isFinished = name === 'completed' || name === 'failed' || name === 'waiting-children';
  const isKept = async (transaction: Transaction, job: Job): Promise<boolean> => {
    if (isFinished) return false;
    const { finishedOn, timestamp } = job.details;
    const atMs = name === 'prioritized' ? timestamp : (finishedOn ?? job.processedOn ?? timestamp);
    if (atMs > untilMs || (name === 'active' && lockOf(store, job) !== undefined)) return true;
    return await isNextOfScheduler(transaction, job);
  };
  const ids = list
    ? await removeAll(
        store,
        queue,
        isFinished ? { ...list, to: untilMs } : list,
        isKept,
        limit || undefined,
      )
    : [];
  await transact(store, async (transaction) =>
    transaction.emit(queue, { event: 'cleaned', count: ids.length }),
  );
  // Redis goes through these two from the newest job on.
  return name === 'wait' || name === 'active' ? ids.reverse() : ids;
}

/** A job leaves its parent, then its children are removed, and then the job itself. */
interface Removal {
  readonly step: 'detach' | 'remove';
  readonly key: JobKey;
  readonly parent: JobKey | undefined;
}

/** Lists the removals for the descendants of a job. `keeps` can exclude a child with its own descendants. */
async function descendants(
  store: Store,
  parent: JobKey,
  kinds: readonly PartKind[],
  keeps: (child: Job, isClaimed: boolean) => boolean,
  seen = new Set([keyText(parent)]),
): Promise<Removal[]> {
  const removals: Removal[][] = [];
  for (const kind of kinds) {
    const tuples = await store.range(parts(parent, kind), {}, entryColumn.name + 1);
    const names = tuples
      .map((tuple) => decodeEntry(tuple).name)
      .filter((name) => name !== '' && !seen.has(name));
    for (const name of names) seen.add(name);
    const below = names.map(async (name): Promise<Removal[]> => {
      const key = parseKey(name, parent.queue);
      const [stored] = await store.select({
        read: jobKey(key),
        fields: headFields,
      });
      if (stored !== undefined && keeps(decodeJob(stored.fields), stored.isClaimed)) return [];
      const own = await descendants(store, key, kinds, keeps, seen);
      return [{ step: 'detach', key, parent }, ...own, { step: 'remove', key, parent }];
    });
    removals.push((await Promise.all(below)).flat());
  }
  return removals.flat();
}

/** Returns false, and changes nothing, if a worker has one of the jobs. */
async function removeAllOrNone(
  transaction: Transaction,
  removals: readonly Removal[],
): Promise<boolean> {
  if (removals.length > 2) await transaction.load(removals.map(({ key }) => key));
  const jobs = await Promise.all(removals.map(({ key }) => transaction.job(key)));
  const isRunning = (job: Job): boolean =>
    transaction.isClaimed(job) || lockOf(transaction.store, job) !== undefined;
  if (jobs.some((job) => job !== undefined && isRunning(job))) return false;
  for (const { step, key, parent } of removals) {
    const job = await transaction.job(key);
    if (step === 'detach') await detach(transaction, key, parent ?? (job && parentOf(job.details)));
    else if (job !== undefined) {
      await jobRemoved(transaction, job);
      transaction.remove(job);
      transaction.emit(key.queue, { event: 'removed', jobId: key.id, prev: listName(job) });
    }
  }
  return true;
}

/** Resolves with false if it has stopped, because a worker has got one of the jobs. */
async function removeEach(store: Store, removals: readonly Removal[]): Promise<boolean> {
  let isFree = true;
  await inChunks(store, removals, async (transaction, chunk) => {
    const isRemoved = isFree && (await removeAllOrNone(transaction, chunk));
    return () => {
      isFree = isRemoved;
      return [];
    };
  });
  return isFree;
}

const allChildren = ['processed', 'ignored', 'child-failed', 'child-pending'] as const;

/** Resolves with false if a worker has the job, or one of the children that would be removed. */
export async function removeJob(
  store: Store,
  key: JobKey,
  withChildren: boolean,
): Promise<boolean> {
  const detachment: Removal = { step: 'detach', key, parent: undefined };
  const removal: Removal = { ...detachment, step: 'remove' };
  const outcome = await transact(store, async (transaction) => {
    const job = await transaction.job(key);
    if (job === undefined) return true;
    if (await isNextOfScheduler(transaction, job))
      throw failure(codes.scheduled, { command: 'removeJob', id: key.id });
    const kinds = withChildren && lockOf(store, job) === undefined ? allChildren : [];
    const has = await Promise.all(kinds.map((kind) => transaction.hasAny(parts(key, kind), false)));
    return has.includes(true)
      ? 'has children'
      : removeAllOrNone(transaction, [detachment, removal]);
  });
  if (outcome !== 'has children') return outcome;
  let isLocked = false;
  const children = await descendants(store, key, allChildren, (child, isClaimed) => {
    isLocked ||= isClaimed || lockOf(store, child) !== undefined;
    return isLocked;
  });
  return !isLocked && removeEach(store, [detachment, ...children, removal]);
}

/** Leaves out those that are running or have failed. */
export async function removeUnprocessedChildren(store: Store, key: JobKey): Promise<void> {
  const keeps = (child: Job, isClaimed: boolean): boolean =>
    isClaimed || child.state === 'failed' || lockOf(store, child) !== undefined;
  while (!(await removeEach(store, await descendants(store, key, ['child-pending'], keeps))));
}
