/** Adds single jobs, lists of jobs and flows to their queues. */
import { computed } from '@tuplet/client';
import type { JobJson, ParentKeyOpts } from 'bullmq';
import { deduplicate, ownerKey } from './deduplication.ts';
import { placeholder, placeholderOffset } from './events.ts';
import { type Code, codes } from './failure.ts';
import { addChild, childKey, parentOf, releaseIfDone } from './flows.ts';
import { toNumber } from './numbers.ts';
import { checkSize, delay, emitWaiting, enqueue, park } from './states.ts';
import type { Store } from './store.ts';
import { inChunks, type Transaction, transact } from './transaction.ts';
import {
  column,
  type EntryKey,
  entryColumn,
  entryKey,
  type Job,
  type JobKey,
  jobKey,
  keyText,
  parts,
  wellFormed,
} from './tuples.ts';

export interface Addition {
  readonly queue: string;
  readonly job: JobJson;
  /** Empty or undefined: the next number of the queue. */
  readonly jobId: string | undefined;
  readonly parentKeyOpts?: ParentKeyOpts | undefined;
}

type Template = Pick<JobJson, 'name' | 'data' | 'opts' | 'timestamp'> & Partial<JobJson>;

/** A job that is in no list yet. */
export function newJob({ queue, id }: JobKey, template: Template): Job {
  const { name, data, parent, parentKey, repeatJobKey } = template;
  // As in Redis, an option that is null is not set.
  const opts: JobJson['opts'] = JSON.parse(
    JSON.stringify(template.opts, (_, value) => value ?? undefined),
  );
  const deduplicationId = opts.deduplication?.id;
  const details = {
    opts,
    timestamp: toNumber(template.timestamp) ?? Date.now(),
    delay: toNumber(opts.delay) ?? 0,
    priority: toNumber(opts.priority) ?? 0,
    parent,
    parentKey,
    repeatJobKey,
    deduplicationId,
    bytes: Buffer.byteLength(String(name)) + Buffer.byteLength(data),
  };
  return {
    queue,
    id,
    state: 'waiting',
    rank: 0,
    place: null,
    token: null,
    lockedUs: 0,
    lockMs: 0,
    processedOn: null,
    processedBy: null,
    attemptsStarted: 0,
    name: wellFormed(name),
    data,
    details: details as Job['details'],
  };
}

/** Puts a new job into its first list. */
export async function insert(transaction: Transaction, job: Job, isParent = false): Promise<void> {
  const { queue, id: jobId, name, details } = job;
  transaction.emit(queue, { event: 'added', jobId, name });
  if (isParent) {
    park(transaction, job, 'waiting-children', details.timestamp);
    transaction.emit(queue, { event: 'waiting-children', jobId });
  } else if (details.delay > 0) delay(transaction, job, details.timestamp, details.delay);
  else {
    enqueue(transaction, job, details.opts.lifo ? 'lifo' : 'back');
    emitWaiting(transaction, job);
  }
  const parent = parentOf(job.details);
  if (parent !== undefined) await addChild(transaction, parent, job);
}

/** Takes the next ids of a queue in a call of its own, and returns the last one. */
export async function reserveIds(store: Store, queue: string, count: number): Promise<number> {
  const key = entryKey(queue, 'counter');
  const set = { [entryColumn.number]: computed.add(count) };
  const update = { update: key, set, fields: entryColumn.number + 1 };
  const result = await store.atomic([update, { put: [...key, count, ''], ifNone: [update] }]);
  return (result.tuples(update)[0]?.fields[entryColumn.number] as number | undefined) ?? count;
}

const dataLength = ({ job }: Addition): number => job.data.length;

/** Only the tuple of a job and its events can have a placeholder. Other jobs need several round trips. */
const isPlain = ({ job }: Addition): boolean =>
  (job.parentKey ?? job.opts.deduplication) === undefined;

/** No job of a call is added if one is invalid. */
function checkJobs(store: Store, all: readonly Addition[]): void {
  for (const { queue, job, jobId = '' } of all) {
    // In JSON it would be null, and the job would run at once.
    if (toNumber(job.opts.delay) === Number.POSITIVE_INFINITY)
      throw new RangeError('delay must be a finite number of ms, got Infinity');
    checkSize(store, newJob({ queue, id: jobId }, job));
  }
}

/**
 * Adds jobs to one queue. Returns for each its id, or BullMQ's code for why it was not added. Calls that need several
 * round trips are not overtaken, and those that wait for them share a transaction.
 */
export function addInOrder(
  store: Store,
  queue: string,
  all: readonly Addition[],
): Promise<(string | Code)[]> {
  checkJobs(store, all);
  const key = `add ${queue}`;
  if (all.every(isPlain) && store.queuesWithCounter.has(queue) && !store.isBusy(key))
    return addJobs(store, queue, all);
  return store.batched(key, all, async (calls) => {
    const ids = await addJobs(store, queue, calls.flat());
    store.queuesWithCounter.add(queue);
    return calls.map(({ length }) => ids.splice(0, length));
  });
}

/** Reads what the jobs depend on at once, instead of one after the other. */
async function prefetch(transaction: Transaction, chunk: readonly Addition[]): Promise<void> {
  const keys = chunk.flatMap(({ queue, jobId }) => (jobId ? { queue, id: wellFormed(jobId) } : []));
  const owners = chunk.map(async ({ queue, job: { opts } }) => {
    const owner =
      opts.deduplication?.id && (await transaction.entry(ownerKey(queue, opts.deduplication.id)));
    return owner ? { queue, id: owner.text } : [];
  });
  await transaction.load([
    ...(transaction.isGuessing ? [] : keys),
    ...(await Promise.all(owners)).flat(),
  ]);
}

function addJobs(
  store: Store,
  queue: string,
  all: readonly Addition[],
): Promise<(string | Code)[]> {
  /** The ids that are reserved, by position. A further attempt uses them again. */
  const reserved: string[] = [];
  return inChunks<Addition, string | Code>(
    store,
    all,
    async (transaction, chunk, start) => {
      transaction.isWork = false;
      const isCounted = chunk.some(({ jobId }) => !jobId);
      await prefetch(transaction, chunk);
      const counts =
        isCounted &&
        chunk.every(isPlain) &&
        transaction.isGuessing &&
        reserved[start] === undefined;
      const counter = counts ? transaction.countIds(queue, chunk.length) : undefined;
      const nextId = async (at: number): Promise<string> => {
        const left = chunk.length - at;
        if (counter !== undefined) return placeholder(left - 1);
        if (!isCounted) {
          transaction.skipId(queue);
          return '';
        }
        if (reserved[start + at] === undefined) {
          const last = await reserveIds(store, queue, left);
          for (let each = 0; each < left; each += 1)
            reserved[start + at + each] = String(last - left + 1 + each);
        }
        const id = reserved[start + at] ?? '';
        // An `obliterate` can have removed the counter, but not a job that was added meanwhile.
        if (transaction.failures < 2 || (await transaction.find({ queue, id })) === undefined)
          return id;
        delete reserved[start + at];
        return await nextId(at);
      };
      const ids: (string | Code)[] = [];
      for (const [at, addition] of chunk.entries())
        ids.push(await add(transaction, addition, () => nextId(at), false));
      if (counter === undefined) return ids;
      return () => {
        const last = transaction.result.tuples(counter)[0]?.fields[entryColumn.number] as number;
        return ids.map((id, at) =>
          chunk[at]?.jobId ? id : String(last + (placeholderOffset(id as string) ?? 0)),
        );
      };
    },
    dataLength,
  );
}

/**
 * Adds the jobs of flows, each parent before its children. If they need several calls, a parent has an extra pending
 * child until its last real one is added. So it cannot start too early.
 */
export async function addFlow(store: Store, all: readonly Addition[]): Promise<(string | Code)[]> {
  checkJobs(store, all);
  const lastChild = new Map(all.map(({ job }, at) => [job.parentKey, at]));
  /** The parents that lack a child because it has another one. */
  const incomplete = new Set<string | undefined>();
  return inChunks<Addition, string | Code>(
    store,
    all,
    async (transaction, chunk, start) => {
      transaction.isWork = false;
      const ids: (string | Code)[] = [];
      await prefetch(transaction, chunk);
      const parents = new Map<string, JobKey>();
      for (const addition of chunk) {
        const { queue, job, jobId } = addition;
        const nextId = async (): Promise<string> => {
          if (!jobId) return String(await reserveIds(store, queue, 1));
          transaction.skipId(queue);
          return jobId;
        };
        const id = await add(transaction, addition, nextId, true);
        ids.push(id);
        if (id === codes.otherParent) incomplete.add(job.parentKey);
        const parent = parentOf(job);
        if (parent !== undefined && id !== codes.missingParent)
          parents.set(keyText(parent), parent);
      }
      for (const [key, parent] of parents) {
        const more: EntryKey = [...parts(parent, 'child-pending'), ''];
        const isLast = (lastChild.get(key) ?? 0) < start + chunk.length;
        if (!isLast) transaction.put(more);
        else if (start > 0 && (await transaction.has(more, false))) transaction.delete(more);
        if (isLast && !incomplete.has(key)) await releaseIfDone(transaction, parent, Date.now());
      }
      return ids;
    },
    dataLength,
  );
}

async function add(
  transaction: Transaction,
  { queue, job: json, jobId, parentKeyOpts }: Addition,
  nextId: () => Promise<string>,
  isInFlow: boolean,
): Promise<string | Code> {
  const parent = parentOf(json);
  if (parent !== undefined && !(await markParent(transaction, parent))) return codes.missingParent;
  const counted = await nextId();
  const job = newJob({ queue, id: jobId ? wellFormed(jobId) : counted }, json);
  const present = jobId ? await transaction.find(job, true) : undefined;
  if (present !== undefined) return addAgain(transaction, present, job, isInFlow);
  const isParent = parentKeyOpts?.addToWaitingChildren === true;
  const other = await deduplicate(transaction, job, isParent);
  if (other === undefined) await insert(transaction, job, isParent);
  return other ?? job.id;
}

/** Returns whether the parent exists. A running one can keep changing, so many children must not depend on more. */
async function markParent(transaction: Transaction, key: JobKey): Promise<boolean> {
  const parent = await transaction.find(key);
  if (parent === undefined || parent.details.hasChildren) return parent !== undefined;
  parent.details.hasChildren = true;
  if (transaction.isStored(key))
    await transact(transaction.store, async (marking) => {
      const stored = await marking.job(key);
      if (stored !== undefined)
        marking.save({ ...stored, details: { ...stored.details, hasChildren: true } });
    });
  return true;
}

/** A job with this id exists. It only gets the new parent, unless it has another one. */
async function addAgain(
  transaction: Transaction,
  present: Job,
  job: Job,
  isInFlow: boolean,
): Promise<string | Code> {
  const [parent, oldParent] = [parentOf(job.details), parentOf(present.details)];
  if (parent !== undefined) {
    const isOther = oldParent !== undefined && keyText(oldParent) !== keyText(parent);
    if (isOther && (await transaction.job(oldParent)) !== undefined) return codes.otherParent;
    if (present.state === 'completed') {
      const stored = transaction.before({ read: jobKey(job), fields: 0 });
      transaction.put(childKey(parent, 'processed', job), {
        text: computed.copy(stored, column.result),
      });
      if (!isInFlow) await releaseIfDone(transaction, parent, job.details.timestamp);
    } else await addChild(transaction, parent, job);
    Object.assign(present.details, {
      parent: job.details.parent,
      parentKey: job.details.parentKey,
    });
    transaction.save(present);
  }
  transaction.emit(job.queue, { event: 'duplicated', jobId: job.id });
  return job.id;
}
