/**
 * Keeps the first stages of a pipeline from using up the room that the later ones need (semantics 10.4). Each job has a
 * depth, and deeper jobs have a larger reserve. Networks avoid deadlocks in the same way, with buffer classes by hop
 * count (Merlin and Schweitzer 1980).
 */
import { FieldOffsets, reservedTagOf } from '@tuplet/proto';
import { merge } from '../../../base/collections.ts';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import { depthMax } from '../../../base/limits.ts';
import type { RequestedPart } from '../../../schema/gen/coordination.ts';
import type { PartChange } from '../../../schema/gen/log.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import { noRow } from '../../partition/store/rows.ts';
import type { LeaderBasics } from './leader-basics.ts';

/** In a full space or node, even the deepest job can use fewer than so many reserves (semantics 10.4). */
export const reservesMax = 3;

const offsets = new FieldOffsets();

/** How many reserves a job of this depth can use: 1, 2, 2⅓, 2½ and so on, but always fewer than `reservesMax`. */
export function reservesAt(depth: number | undefined): number {
  return depth === undefined ? 0 : 1 + (2 * depth) / (depth + 1);
}

/** Whether results may be using a reserve. Only then does the depth of their job matter. */
export function usesReserves({ ports }: LeaderBasics, space: SpaceId): boolean {
  return ports.full() !== undefined || ports.exceedsQuota(space);
}

/** Undefined if the job is not in this partition. */
export function depthOfJob(
  { tuples }: Pick<PartitionState, 'tuples'>,
  job: TupleId | undefined,
): number | undefined {
  const row = job === undefined ? noRow : tuples.rowOf(job);
  return row === noRow ? undefined : tuples.rows.depth(row);
}

/** The job that a commit completes or continues. Undefined if it has none. */
export function jobOf(parts: readonly RequestedPart[]): TupleId | undefined {
  // Claims are the first changes of a part.
  for (const { changes } of parts)
    if (changes[0]?.action.kind === 'claim') return changes[0].action.claim.tuple;
  return undefined;
}

/**
 * Returns the depth that counts for the changes of a job, and makes their tuples one deeper. While there is room, it
 * is 0, so that a long chain of jobs does not end up with the narrow reserves.
 */
export function withDepths(
  leader: LeaderBasics,
  space: SpaceId,
  changes: readonly PartChange[],
  jobDepth: number | undefined,
): { readonly changes: readonly PartChange[]; readonly depth: number | undefined } {
  if (jobDepth === undefined) return { changes, depth: undefined };
  if (usesReserves(leader, space))
    return { changes: atDepth(changes, Math.min(jobDepth + 1, depthMax)), depth: jobDepth };
  // Without a limit, depths would only cost time and memory.
  return { changes: leader.ports.map.quotas.has(space) ? atDepth(changes, 1) : changes, depth: 0 };
}

function atDepth(changes: readonly PartChange[], depth: number): readonly PartChange[] {
  return changes.map((change) => {
    const { action, position } = change;
    if (!('tuple' in action)) return change;
    // Otherwise each run of a schedule would be deeper than the last.
    const { bytes } = action.tuple;
    if (reservedTagOf(bytes, offsets.scan(bytes)) !== undefined) return change;
    return { position, action: merge(action, { tuple: merge(action.tuple, { depth }) }) };
  });
}
