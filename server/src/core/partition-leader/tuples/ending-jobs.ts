/** Finds the jobs that a take must end instead of getting them (semantics 5.27, 15.7). */
import { FieldOffsets, matchTuple } from '@tuplet/proto';
import type { TupleId } from '../../../base/ids.ts';
import type { Query } from '../../../schema/gen/coordination.ts';
import { inputOf } from '../../partition/jobs/job.ts';
import { canBeTaken, isLeftToWorkers } from '../../partition/jobs/job-life.ts';
import { jobsWork } from '../../partition/jobs/job-work.ts';
import { batches } from '../../partition/store/batches.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { FreeMatchFinder } from './free-match-finder.ts';

const offsets = new FieldOffsets();

/**
 * Returns a batch of ending jobs without steps, if `found` has one. The batch includes later matches, because after a
 * large cancel, each of them would otherwise cost a log entry.
 */
export function endingJobs(
  context: LeaderContext,
  query: Query,
  found: readonly TupleId[],
): TupleId[] | undefined {
  const { state, limits } = context;
  if (state.jobs.count === 0) return undefined;
  const isEnding = (id: TupleId): boolean => {
    const row = state.tuples.rowOf(id);
    return !canBeTaken(state, row) && !isLeftToWorkers(state.jobs.of(row), undefined);
  };
  if (!found.some(isEnding)) return undefined;
  const plain = { ...query, min: 1, max: limits.batchTuplesMax, claim: undefined };
  const all = new Set([...found, ...(new FreeMatchFinder(context).free(plain)?.tuples ?? [])]);
  const [batch] = batches(limits, [...all].filter(isEnding), (id) => jobsWork(state, [id]));
  return batch;
}

/**
 * Whether a claim would get an unfinished run that belongs to another worker. Its template matches the fields of a
 * debounced put, but the run has the old ones. So it would complete the run without doing or undoing its steps.
 */
export function isMisfit(
  { state }: LeaderContext,
  { template, claim }: Query,
  id: TupleId,
): boolean {
  const job = state.jobs.get(state.tuples.rowOf(id));
  const input = job && claim && (job.ending === undefined || claim.canEnd) && inputOf(job);
  return (
    input instanceof Uint8Array &&
    !matchTuple(template, input, offsets.scan(input), state.tuples.comparisons)
  );
}
