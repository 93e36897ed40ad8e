/** The work of changing a stored tuple. It is the same on all replicas (decision 0017). */
import type { TupleId } from '../../../base/ids.ts';
import { noRow, type Row } from '../store/rows.ts';
import { tupleWork } from '../store/work-meter.ts';
import type { JobParts } from './job-parts.ts';

type PricedState = Pick<JobParts, 'tuples' | 'jobs'>;

/** Includes what the end of a job causes: its history, and the end of its wait. */
export function jobWork({ tuples, jobs }: PricedState, row: Row): number {
  if (row === noRow) return tupleWork;
  const messages = jobs.of(row).wait?.partitions.length ?? 0;
  return tuples.workOf(row) + jobs.stepBytesOf(row) + messages * tupleWork;
}

/** See `jobWork`. */
export function jobsWork(state: PricedState, ids: readonly TupleId[]): number {
  return ids.reduce((work, id) => work + jobWork(state, state.tuples.rowOf(id)), 0);
}
