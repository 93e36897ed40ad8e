/** Writes the jobs of a chunk to Tuplet. See DESIGN.md. */
import { randomUUID } from 'node:crypto';
import { adoptId, familyWrites, logWrite, type Write } from '../adopt.ts';
import { ownerKey } from '../deduplication.ts';
import { delay, emitWaiting, enqueue, park } from '../states.ts';
import { inChunks, type Transaction } from '../transaction.ts';
import { entryKey, idValue, type Job, type JobKey, keyText, schedulerKey } from '../tuples.ts';
import type { Chunk, PackedJob, PackedScheduler, Unit } from './chunk.ts';
import { type NewIds, unpackFamily, unpackJob, unpackScheduler } from './unpack.ts';

/** The score of a delayed job is its time in ms, times this, plus a counter. */
const scorePerMs = 0x1000;

/** How much of a chunk has arrived. */
export interface Receipt {
  readonly token: string;
  readonly isComplete: boolean;
  /** Set if the chunk needs further transactions. */
  readonly begun?: { readonly writes: number; readonly plan: Plan };
}

/** The jobs that cannot keep their ids. */
interface Plan {
  readonly newIds: NewIds;
  /** Their keys. */
  readonly duplicates: readonly string[];
}

/** What has become of a job or a scheduler. */
export interface Arrival extends JobKey {
  readonly kind: PackedJob['state'] | 'scheduler' | 'duplicate';
  readonly newId?: string | undefined;
}

/** Whether no producer on Tuplet can give this number to a job. */
export type IsReserved = (queue: string, id: number) => boolean;

/** Adds as much of the chunk to the transaction as fits. */
export async function deliver(
  transaction: Transaction,
  chunk: Chunk,
  last: Receipt,
  isReserved: IsReserved,
): Promise<{ receipt: Receipt; arrivals: Arrival[] }> {
  const begun = last.token === chunk.token ? last.begun : undefined;
  const plan = begun?.plan ?? (await planIds(transaction, chunk, isReserved));
  const arrivals: Arrival[] = [];
  const writes = chunk.units.flatMap((unit) => unitWrites(unit, plan, arrivals));
  const start = begun?.writes ?? 0;
  const end = start + transaction.limit;
  for (const write of writes.slice(start, end)) await write(transaction);
  const isComplete = end >= writes.length;
  const progress = isComplete ? {} : { begun: { writes: end, plan } };
  return { receipt: { token: chunk.token, isComplete, ...progress }, arrivals };
}

/** Reads in transactions of its own, because a flow can have more jobs than one of them can check. */
async function planIds(
  { store }: Transaction,
  { token, units }: Chunk,
  isReserved: IsReserved,
): Promise<Plan> {
  const all = units.flatMap((unit) => (unit.jobs ?? []).map((job) => ({ unit, job })));
  const conflicts = await inChunks(store, all, (reader, some) =>
    Promise.all(some.map(({ unit, job }) => findConflict(reader, unit, job, isReserved))),
  );
  const newIds: Record<string, string> = {};
  const duplicates: string[] = [];
  for (const [at, { job }] of all.entries()) {
    if (conflicts[at] === 'id') newIds[keyText(job)] = `${job.id}-redis-${token.slice(0, 8)}`;
    if (conflicts[at] === 'duplicate') duplicates.push(keyText(job));
  }
  return { newIds, duplicates };
}

/** `id`: the job needs a new one. `duplicate`: Tuplet already has a job for the same purpose. */
async function findConflict(
  reader: Transaction,
  { scheduler }: Unit,
  job: PackedJob,
  isReserved: IsReserved,
): Promise<'id' | 'duplicate' | undefined> {
  const { parent, deduplicationId = '', opts } = unpackJob(job).details;
  const id = idValue(job.id);
  const isTaken =
    (await reader.job(job, true)) !== undefined ||
    (typeof id === 'number' && !isReserved(job.queue, id));
  // A parent would wait forever for a child that is left out.
  if (parent ?? job.dependencies) return isTaken ? 'id' : undefined;
  // A run that is overdue may have been missed by both schedulers.
  const isAhead = scheduler !== undefined && Number(scheduler.at) > Date.now();
  if (isAhead && (await reader.has(schedulerKey(scheduler), false))) return 'duplicate';
  // With these options, the job may have newer data than Tuplet's.
  const { replace, keepLastIfActive } = opts.deduplication ?? {};
  const yields =
    job.deduplicationMs !== undefined && job.state !== 'failed' && !replace && !keepLastIfActive;
  if (yields && (await reader.has(ownerKey(job.queue, deduplicationId), false))) return 'duplicate';
  if (!isTaken) return undefined;
  return typeof id === 'number' ? 'id' : 'duplicate';
}

/** The same list each time, because the receipt counts the writes. They report to `arrivals`. */
function unitWrites({ jobs = [], scheduler }: Unit, plan: Plan, arrivals: Arrival[]): Write[] {
  const { newIds, duplicates } = plan;
  const isDuplicate = (job: JobKey): boolean => duplicates.includes(keyText(job));
  const renamed = (job: JobKey): JobKey => ({ ...job, id: newIds[keyText(job)] ?? job.id });
  const newKeys = new Map(jobs.map((job) => [keyText(job), keyText(renamed(job))]));
  const writes = jobs
    .filter((job) => !isDuplicate(job))
    .flatMap((job) => [
      ...(job.logs ?? []).map((line) => logWrite(renamed(job), line)),
      ...familyWrites(renamed(job), unpackFamily(job, newKeys)),
    ]);
  if (scheduler !== undefined)
    writes.push((transaction) => addScheduler(transaction, scheduler, arrivals));
  for (const packed of jobs.toSorted((a, b) => a.depth - b.depth || +a.score - +b.score))
    writes.push(async (transaction) => {
      const { queue, id, state } = packed;
      const job = unpackJob(packed, newIds);
      const isNew = !isDuplicate(packed) && (await transaction.job(job, true)) === undefined;
      if (isNew) await addJob(transaction, job, packed);
      else keepDuplicate(transaction, job);
      arrivals.push({
        queue,
        id,
        kind: isNew ? state : 'duplicate',
        newId: newIds[keyText(packed)],
      });
    });
  return writes;
}

/** If a program has already created the scheduler on Tuplet, that one stays. */
async function addScheduler(
  transaction: Transaction,
  scheduler: PackedScheduler,
  arrivals: Arrival[],
): Promise<void> {
  const key = schedulerKey(scheduler);
  if (await transaction.has(key, false)) return;
  transaction.put(key, { number: Number(scheduler.at), text: unpackScheduler(scheduler) });
  arrivals.push({ queue: scheduler.queue, id: scheduler.id, kind: 'scheduler' });
}

async function addJob(transaction: Transaction, job: Job, packed: PackedJob): Promise<void> {
  const { queue, id: jobId, name, details } = job;
  const { state, score, deduplicationMs: leftMs } = packed;
  if (leftMs !== undefined)
    await adoptId(transaction, job, details.deduplicationId ?? '', leftMs < 0 ? undefined : leftMs);
  transaction.emit(queue, { event: 'added', jobId, name });
  if (state === 'delayed') delay(transaction, job, Math.floor(Number(score) / scorePerMs), 0);
  else if (state === 'failed' || state === 'waiting-children') {
    park(transaction, job, state, Number(score));
    // A job with a very long reason fills a request by itself.
    const failedReason = state === 'failed' ? details.failedReason?.slice(0, 10_000) : undefined;
    transaction.emit(queue, { event: state, jobId, failedReason });
  } else {
    enqueue(transaction, job, 'back');
    emitWaiting(transaction, job);
  }
}

function keepDuplicate(transaction: Transaction, job: Job): void {
  const { queue, id, name = '', data = '', details } = job;
  const key = entryKey(queue, 'duplicate', randomUUID());
  transaction.after({ put: [...key, 0, id, name, data, JSON.stringify(details)] });
}
