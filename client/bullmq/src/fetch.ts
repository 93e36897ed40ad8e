/** Gives a worker its next job, which the server selects, so that workers do not compete for the first one. */
import {
  type Computed,
  computed,
  type IndexRange,
  type SelectedTuple,
  type Statement,
  t,
  type Value,
} from '@tuplet/client';
import type { JobJson } from 'bullmq';
import { EventBatch, placeholder } from './events.ts';
import { toLeaseMs, toLimit, toNumber } from './numbers.ts';
import { noToken, promote } from './states.ts';
import { pageTuples, type Store } from './store.ts';
import { findMarker, newMarker, type Transaction, transact } from './transaction.ts';
import {
  column,
  decodeJob,
  decodeMeta,
  entries,
  entryColumn,
  entryKey,
  headFields,
  jobJson,
  jobTag,
  keyText,
} from './tuples.ts';

export interface Fetcher {
  readonly queue: string;
  readonly token: string;
  readonly name: string | undefined;
  readonly lockMs: number;
  readonly limiter: { readonly max: number; readonly duration: number } | undefined;
  /** Set for the worker of `collectResults`, which takes ended jobs. It gets their reports, by their ids. */
  readonly reports: Map<string, Value> | undefined;
}

/** What BullMQ expects: a job and its id, or how long a rate limit lasts, or when a delayed job is due. */
export type Next = [job: JobJson | null, id: string | 0, limitedMs: number, dueMs: number];

/** What has happened before a fetch. */
interface FetchContext {
  /** `ending`: the same transaction ends an active job of the queue. `ended`: the call before has done that. */
  readonly job?: 'ending' | 'ended';
  /** The delayed jobs that were due have just begun to wait. */
  readonly isPromoted?: boolean;
}

export function fetchJob(
  store: Store,
  fetcher: Fetcher,
  context: FetchContext = {},
): Promise<Next> {
  return transact(store, (transaction) => planFetch(transaction, fetcher, context));
}

/** Adds the statements of a fetch. Returns the function that reads their result after the commit. */
export async function planFetch(
  transaction: Transaction,
  fetcher: Fetcher,
  context: FetchContext,
): Promise<() => Promise<Next>> {
  const { store } = transaction;
  const { queue, limiter, reports } = fetcher;
  const isEnding = context.job === 'ending';
  const nowMs = Date.now();
  // Ended jobs have passed the limits already.
  const meta = reports ? {} : decodeMeta(await transaction.entry(entryKey(queue, 'meta'), true));
  const max = toNumber(meta['max'] ?? limiter?.max);
  const find = (read: readonly Value[], range: IndexRange, fields = 0): Statement =>
    transaction.before({ read, range, fields });
  const due = context.isPromoted
    ? undefined
    : find([jobTag, queue, 'delayed'], { to: nowMs, limit: 1 });
  const limited =
    max === undefined ? undefined : find(entries(queue, 'limiter'), { from: max, limit: 1 }, 1);
  const concurrency = toLimit(meta['concurrency']);
  const maxed = concurrency
    ? find([jobTag, queue, 'active'], { skip: concurrency - (isEnding ? 0 : 1), limit: 1 })
    : undefined;
  const blockers = [due, limited, maxed].filter((each) => each !== undefined);
  const isOpen = meta['paused'] === undefined && concurrency !== 0;
  const take = isOpen ? planTake(transaction, fetcher, blockers, nowMs, isEnding) : undefined;
  if (take !== undefined && max !== undefined) {
    const leaseMs = toLeaseMs(meta['duration'] ?? limiter?.duration);
    transaction.increment(entryKey(queue, 'limiter'), 1, { ifAny: [take], leaseMs });
  }
  // In a backlog, skip the statements for an empty queue. A second call runs them if there was no job.
  const isBrief = isEnding && store.backlogs.has(queue);
  const delayed = isBrief ? undefined : planWakeUp(transaction, queue, take);
  if (context.job !== undefined && take !== undefined && delayed !== undefined)
    planDrained(transaction, queue, [take, delayed, ...blockers], isEnding);
  return async () => {
    const first = (statement: Statement | undefined) =>
      statement && transaction.result.tuples(statement)[0];
    const taken = first(take);
    if (isEnding) store.backlogs[taken === undefined ? 'delete' : 'add'](queue);
    if (taken !== undefined) return await receive(store, fetcher, taken, max !== undefined);
    if (due !== undefined && transaction.result.count(due) > 0) {
      await promoteDue(store, queue);
      return await fetchJob(store, fetcher, { isPromoted: true });
    }
    const limitedMs = first(limited)?.leaseMs;
    if (limitedMs !== undefined) return [null, 0, limitedMs, 0];
    if (isBrief) return await fetchJob(store, fetcher, { job: 'ended' });
    return [null, 0, 0, (first(delayed)?.fields[column.rank] as number | undefined) ?? 0];
  };
}

function planTake(
  transaction: Transaction,
  fetcher: Fetcher,
  ifNone: Statement[],
  nowMs: number,
  isEnding: boolean,
): Statement {
  const { queue, token, name, lockMs, reports } = fetcher;
  const set: Record<number, Value | Computed> = {
    [column.state]: 'active',
    [column.rank]: 0,
    [column.place]: computed.timestamp,
    [column.token]: token === noToken ? null : token,
    [column.lockedUs]: computed.timestamp,
    [column.lockMs]: lockMs,
    [column.processedOn]: nowMs,
    [column.attemptsStarted]: computed.add(1),
  };
  if (name !== undefined) set[column.processedBy] = name;
  const update = [jobTag, queue, reports ? 'ended' : 'waiting'];
  const take = transaction.before({
    update,
    range: { limit: 1 },
    set,
    ifNone,
    fields: column.result + 1,
  });
  const events = transaction.eventsOf(queue);
  events.id = computed.copy(take, column.id);
  events.add({ event: 'active', jobId: placeholder(), prev: 'waiting' });
  if (!isEnding) events.statement.ifAny = [take];
  return take;
}

/**
 * If further jobs wait or are delayed, the worker that gets a job wakes another one. A worker that gets none learns
 * when the next one is due, also in a paused queue. Returns the statement for that.
 */
function planWakeUp(
  transaction: Transaction,
  queue: string,
  take: Statement | undefined,
): Statement {
  const firstDelayed = {
    read: [jobTag, queue, 'delayed'],
    range: { limit: 1 },
    fields: column.rank + 1,
  };
  if (take === undefined) return transaction.after(firstDelayed);
  const marker = transaction.after({ ...findMarker(queue), ifAny: [take] });
  const delayed = transaction.after({ ...firstDelayed, ifNone: [marker] });
  const read = [jobTag, queue, 'waiting'];
  const waiting = transaction.after({
    read,
    range: { skip: 1, limit: 1 },
    fields: 0,
    ifNone: [marker, delayed],
  });
  for (const other of [delayed, waiting])
    transaction.after({ put: newMarker(queue), ifAny: [take, other] });
  return delayed;
}

/** Emits `drained` if none of the `findings` selects a tuple, and no job is active but the one that is ending. */
export function planDrained(
  transaction: Transaction,
  queue: string,
  findings: readonly Statement[],
  isEnding: boolean,
): void {
  const range = { skip: Number(isEnding), limit: 1 };
  const active = transaction.after({
    read: [jobTag, queue, 'active'],
    range,
    fields: 0,
    ifNone: findings,
  });
  const events = new EventBatch(queue);
  events.add({ event: 'drained' });
  events.statement.ifNone = [...findings, active];
  transaction.after(events.finish());
}

async function receive(
  store: Store,
  { queue, reports }: Fetcher,
  taken: SelectedTuple,
  isLimited: boolean,
): Promise<Next> {
  const job = decodeJob(taken.fields);
  store.remember(keyText(job), { ...taken, fields: taken.fields.slice(0, headFields) });
  reports?.set(job.id, job.result as Value);
  // A job with a deferred failure does not count towards the rate limit. The worker must get it in any case.
  if (isLimited && job.details.deferredFailure !== undefined) {
    const set = { [entryColumn.number]: computed.add(-1) };
    await store.atomic([{ update: entryKey(queue, 'limiter'), set }]).catch(() => undefined);
  }
  return [jobJson(job), job.id, 0, 0];
}

/** After this many failed attempts, upkeep is left to the other processes that keep causing the conflicts. */
export const upkeepFailuresMax = 8;

/** Lets the delayed jobs that are due wait for a worker. */
export function promoteDue(store: Store, queue: string): Promise<unknown> {
  return store.shared(`promote ${queue}`, () =>
    transact(store, async (transaction) => {
      if (transaction.failures >= upkeepFailuresMax) return;
      const due = { state: 'delayed', to: Date.now() } as const;
      for (const job of await transaction.list(queue, due, { limit: pageTuples }))
        promote(transaction, job);
    }),
  );
}

interface Wait {
  readonly waitMs: number;
  readonly signal: AbortSignal;
}

/** Resolves with 0 when a job may be waiting, or with undefined at the end of the wait. */
export async function awaitMarker(
  { space }: Store,
  queue: string,
  wait: Wait,
): Promise<0 | undefined> {
  const marker = await space.take([...entries(queue, 'marker'), t.rest], wait);
  return marker && 0;
}

/**
 * The same for a collector, which leaves the markers to workers. Also resolves with the time of a delayed job that is
 * due before the wait ends.
 */
export async function awaitEnded(
  { space }: Store,
  queue: string,
  { waitMs, signal }: Wait,
): Promise<number | undefined> {
  // The next wait ends at that time, and must not find the job again.
  const early = t.lessThan(Date.now() + waitMs - 10);
  // One template for both would look at every delayed job.
  const over = new AbortController();
  const options = { waitMs, signal: AbortSignal.any([signal, over.signal]) };
  const job = await Promise.race([
    space.read([jobTag, queue, 'ended', t.rest], options),
    space.read([jobTag, queue, 'delayed', t.any, early, t.rest], {
      ...options,
      orderBy: column.rank,
    }),
  ]).finally(() => over.abort());
  return job && (job[column.state] === 'ended' ? 0 : (job[column.rank] as number));
}
