/** Writes the jobs of a chunk to Tuplet, in steps that also write the receipt. See DESIGN.md. */
import { writeJob } from '../alarm.ts';
import { adoptId, winnerOf } from '../deduplication.ts';
import { familyTuple } from '../flows.ts';
import { type Job, keyOf, tupleOf } from '../job.ts';
import { findJob, logTuple } from '../queries.ts';
import { adoptScheduler } from '../schedulers.ts';
import type { Space, Tuple } from '../space.ts';
import type { Step } from '../step.ts';
import type { Chunk, PackedJob, PackedScheduler, Unit } from './chunk.ts';
import { type NewIds, unpackFamily, unpackJob, unpackScheduler } from './unpack.ts';

/** The tag of jobs that are skipped because Tuplet already has them. The fields are a job's. */
export const duplicateTag = 'bullmq/duplicate';
/** A step writes at most 100 tuples, one of which is the receipt, and 3 MiB. */
const stepTuplesMax = 90;
const stepBytesMax = 1_000_000;

/** How much of a chunk has arrived. */
export interface Receipt {
  readonly token: string;
  readonly isComplete: boolean;
  readonly units: number;
  /** Progress within the next unit, if it needs several steps. */
  readonly begun?: { readonly parts: number; readonly plan: Plan };
}

interface Plan {
  readonly newIds: NewIds;
  readonly isDuplicate: boolean;
}

/** What has become of a job or a scheduler. */
export interface Arrival {
  readonly queue: string;
  readonly kind: Job['state'] | 'scheduler' | 'duplicate';
  readonly id: string;
  readonly newId?: string | undefined;
}

/** Whether no producer on Tuplet can give this number to a job. */
export type IsReserved = (queue: string, id: number) => boolean;

/** Tuples that must be written in the same step. */
interface Part {
  readonly tuples: number;
  readonly bytes: number;
  readonly write: (step: Step) => Promise<Arrival[]>;
}

const restOf = ({ token, units }: Chunk, last: Receipt): readonly Unit[] =>
  units.slice(last.token === token ? last.units : 0);

/** The jobs whose ids must be reserved until the next step has ended. */
export function withCustomIds(chunk: Chunk, last: Receipt): PackedJob[] {
  const jobs = restOf(chunk, last).flatMap((unit) => unit.jobs ?? []);
  return jobs.filter((job) => unpackJob(job).details.opts?.jobId).slice(0, stepTuplesMax);
}

/** Adds as much of the chunk to the step as fits. */
export async function deliver(
  step: Step,
  chunk: Chunk,
  last: Receipt,
  isReserved: IsReserved,
): Promise<{ receipt: Receipt; arrivals: Arrival[] }> {
  const { token, units } = chunk;
  const { units: from, begun } = last.token === token ? last : { units: 0, begun: undefined };
  const rest = restOf(chunk, last);
  const plans = await Promise.all(
    rest.map(
      (unit, at) => (at === 0 && begun?.plan) || planOf(step.space, unit, token, isReserved),
    ),
  );
  const chosen: Part[] = [];
  let receipt: Receipt = { token, isComplete: true, units: units.length };
  let [tuples, bytes] = [0, 0];
  for (let at = 0; at < rest.length && receipt.isComplete; at += 1) {
    const plan = plans[at] as Plan;
    let parts = at === 0 ? (begun?.parts ?? 0) : 0;
    for (const part of partsOf(rest[at] as Unit, plan).slice(parts)) {
      [tuples, bytes] = [tuples + part.tuples, bytes + part.bytes];
      if (chosen.length > 0 && (tuples > stepTuplesMax || bytes > stepBytesMax)) {
        receipt = {
          token,
          isComplete: false,
          units: from + at,
          ...(parts > 0 && { begun: { parts, plan } }),
        };
        break;
      }
      chosen.push(part);
      parts += 1;
    }
  }
  const arrivals: Arrival[] = [];
  for (const part of chosen) arrivals.push(...(await part.write(step)));
  return { receipt, arrivals };
}

/** BullMQ allows no custom ids that are integers. */
const isCounted = (id: string): boolean => /^\d+$/.test(id);

/** Finds out which ids of a unit are in use on Tuplet. */
async function planOf(
  space: Space,
  { jobs = [], scheduler }: Unit,
  token: string,
  isReserved: IsReserved,
): Promise<Plan> {
  // The tuple of a scheduler guards the id of its next job.
  if (scheduler !== undefined && jobs.length <= 1) return { newIds: {}, isDuplicate: false };
  const isFlow = jobs.some((job) => job.dependencies ?? unpackJob(job).details.parent);
  const newIds: Record<string, string> = {};
  for (const job of jobs) {
    const { queue, id } = job;
    if (!isFlow && (await isDeduplicated(space, job))) return { newIds, isDuplicate: true };
    const isOurs = !isCounted(id) || isReserved(queue, Number(id));
    const isFree = isOurs && (await findJob(space, queue, id)) === undefined;
    if (isFree) continue;
    // A parent would wait forever for a child that is left out.
    if (!isCounted(id) && !isFlow) return { newIds, isDuplicate: true };
    newIds[keyOf(job)] = `${id}-redis-${token.slice(0, 8)}`;
  }
  return { newIds, isDuplicate: false };
}

/** Whether `add` would reject the job. False if it may have newer data than Tuplet's job. */
async function isDeduplicated(space: Space, packed: PackedJob): Promise<boolean> {
  if (packed.deduplicationMs === undefined || packed.state === 'failed') return false;
  const { deduplicationId = '', opts } = unpackJob(packed).details;
  const { replace, keepLastIfActive } = opts?.deduplication ?? {};
  if (replace || keepLastIfActive) return false;
  return (await winnerOf(space, packed.queue, deduplicationId)) !== undefined;
}

function bytesOf(tuple: Tuple): number {
  return tuple.reduce<number>((sum, field) => sum + Buffer.byteLength(`${field}`), 0);
}

function plain(tuple: Tuple, ...arrivals: Arrival[]): Part {
  const write = (step: Step): Promise<Arrival[]> => {
    step.write(tuple);
    return Promise.resolve(arrivals);
  };
  return { tuples: 1, bytes: bytesOf(tuple), write };
}

const duplicate = (job: Job): Part =>
  plain([duplicateTag, ...tupleOf(job).slice(1)], {
    queue: job.queue,
    id: job.id,
    kind: 'duplicate',
  });

/** The same list each time, because the receipt counts its parts. */
function partsOf({ jobs = [], scheduler }: Unit, { newIds, isDuplicate }: Plan): Part[] {
  if (isDuplicate) return jobs.map((job) => duplicate(unpackJob(job)));
  const newKeys = new Map(
    jobs.map((job) => [keyOf(job), keyOf({ ...job, id: newIds[keyOf(job)] ?? job.id })]),
  );
  const before = jobs.flatMap((job) => {
    const place = { queue: job.queue, id: newIds[keyOf(job)] ?? job.id };
    const family = unpackFamily(job, (key) => newKeys.get(key) ?? key);
    const logs = (job.logs ?? []).map((line) => logTuple(place, line));
    return family === undefined ? logs : [...logs, familyTuple(place, family)];
  });
  const parts = jobs
    .toSorted((a, b) => a.depth - b.depth || Number(a.score) - Number(b.score))
    .map((job) => jobPart(job, newIds));
  if (scheduler === undefined) return [...before.map((tuple) => plain(tuple)), ...parts];
  const next = jobs.length === 1 ? jobs[0] : undefined;
  const others = next === undefined ? parts : [];
  return [...before.map((tuple) => plain(tuple)), schedulerPart(scheduler, next), ...others];
}

function jobPart(packed: PackedJob, newIds: NewIds): Part {
  const { queue, id, state, deduplicationMs } = packed;
  const job = unpackJob(packed, newIds);
  return {
    tuples: 1 + Number(state === 'delayed') + Number(deduplicationMs !== undefined),
    bytes: bytesOf(tupleOf(job)),
    write: async (step) => {
      if (deduplicationMs !== undefined) await adoptId(step, job, deduplicationMs);
      await writeJob(step, job);
      return [{ queue, kind: state, id, newId: newIds[keyOf(packed)] }];
    },
  };
}

/** If a program has already created the scheduler on Tuplet, that one stays. */
function schedulerPart(scheduler: PackedScheduler, next: PackedJob | undefined): Part {
  const { queue, id, at } = scheduler;
  const info = unpackScheduler(scheduler);
  const job = next && unpackJob(next);
  return {
    tuples: 3,
    bytes: bytesOf([JSON.stringify(info), ...(job ? tupleOf(job) : [])]),
    write: async (step) => {
      const isNew = await adoptScheduler(step, queue, id, Number(at), info);
      const arrivals: Arrival[] = isNew ? [{ queue, id, kind: 'scheduler' }] : [];
      if (job === undefined) return arrivals;
      // A run that is overdue may have been missed by both schedulers.
      const isReplaced = !isNew && Number(at) > Date.now();
      if (isReplaced || (await findJob(step.space, queue, job.id)) !== undefined)
        return [...arrivals, ...(await duplicate(job).write(step))];
      await writeJob(step, job);
      return [...arrivals, { queue, id: job.id, kind: job.state }];
    },
  };
}
