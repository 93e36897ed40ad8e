/**
 * Keeps the first stages of a pipeline from using up the room that the later ones need (semantics 10.4). Each job has a
 * depth, and deeper jobs have a larger reserve. Networks avoid deadlocks in the same way, with buffer classes by hop
 * count (Merlin and Schweitzer 1980).
 */
import { merge } from '../../../base/collections.ts';
import type { TupleId } from '../../../base/ids.ts';
import { depthMax } from '../../../base/limits.ts';
import type { CommitChange } from '../../../schema/gen/coordination.ts';
import type { PartChange } from '../../../schema/gen/log.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import { noRow } from '../../partition/store/rows.ts';
import type { LeaderBasics } from './leader-basics.ts';

/** How many reserves a job of this depth can use: 1, 2, 2⅓, 2½ and so on, but always fewer than `reservesMax`. */
export function reservesAt(depth: number | undefined): number {
  return depth === undefined ? 0 : 1 + (2 * depth) / (depth + 1);
}

/** 0 if the job is not in this partition. */
export function depthOfJob({ tuples }: Pick<PartitionState, 'tuples'>, job: TupleId): number {
  const row = tuples.rowOf(job);
  return row === noRow ? 0 : tuples.rows.depth(row);
}

/** The depth of the job that a commit completes or continues. Undefined for a commit without a job. */
export function depthOfCommit(
  state: Pick<PartitionState, 'tuples'>,
  { parts, depth }: CommitChange,
): number | undefined {
  for (const { changes } of parts)
    for (const { action } of changes)
      if (action.kind === 'claim') return depth ?? depthOfJob(state, action.claim.tuple);
  return undefined;
}

/** Makes the results of a job one deeper than the job. Without a limit, depths would only cost time and memory. */
export function withDepths({ state, ports }: LeaderBasics, change: CommitChange): CommitChange {
  const isLimited = ports.map.quotas.has(change.space) || ports.full() !== undefined;
  const ofJob = isLimited ? depthOfCommit(state, change) : undefined;
  if (ofJob === undefined) return change;
  const depth = Math.min(ofJob + 1, depthMax);
  const deeper = (each: PartChange): PartChange => {
    const { action, position } = each;
    if (!('tuple' in action)) return each;
    return { position, action: merge(action, { tuple: merge(action.tuple, { depth }) }) };
  };
  return merge(change, {
    parts: change.parts.map((part) => merge(part, { changes: part.changes.map(deeper) })),
  });
}
