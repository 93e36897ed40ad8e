/**
 * Keeps the first stages of a pipeline from using up the room that the later ones need (semantics 10.4). Each job has a
 * depth, and deeper jobs have a larger reserve. Networks avoid deadlocks in the same way, with buffer classes by hop
 * count (Merlin and Schweitzer 1980).
 */
import { FieldOffsets, reservedTagOf, scheduleTag } from '@tuplet/proto';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import { depthMax } from '../../../base/limits.ts';
import type { RequestedPart } from '../../../schema/gen/coordination.ts';
import type { PartChange } from '../../../schema/gen/log.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import { noRow } from '../../partition/store/rows.ts';
import type { LeaderBasics } from './leader-basics.ts';

/** In a full space or node, even the deepest job can use fewer than so many reserves (semantics 10.4). */
export const reservesMax = 3;
/** Within a quota, depths end here. Otherwise a long chain of jobs would begin a shortage with the narrowest reserves. */
const depthMaxWithRoom = 8;

const offsets = new FieldOffsets();

/** How many reserves a job of this depth can use: 1, 2, 2⅓, 2½ and so on, but always fewer than `reservesMax`. */
export function reservesAt(depth: number | undefined): number {
  return depth === undefined ? 0 : 1 + (2 * depth) / (depth + 1);
}

/** Without a limit on the size of a space, depths would only cost time and memory. */
export function countsDepths({ ports }: LeaderBasics, space: SpaceId): boolean {
  const quotas = ports.map.quotas.get(space);
  return ports.full() !== undefined || Boolean(quotas?.tuplesMax || quotas?.bytesMax);
}

/** Undefined if the job is not in this partition. */
export function depthOfJob(
  { tuples }: Pick<PartitionState, 'tuples'>,
  job: TupleId | undefined,
): number | undefined {
  const row = job === undefined ? noRow : tuples.rowOf(job);
  return row === noRow ? undefined : tuples.rows.depth(row);
}

/** The job that a commit completes or continues: that of its first claim. Undefined if it has none. */
export function jobOf(parts: readonly RequestedPart[]): TupleId | undefined {
  let first: { readonly position: number; readonly job: TupleId } | undefined;
  for (const { changes } of parts)
    for (const { position, action } of changes) {
      // A part begins with its claims.
      if (action.kind !== 'claim') break;
      if (position < (first?.position ?? Infinity)) first = { position, job: action.claim.tuple };
    }
  return first?.job;
}

/** The depth whose reserves the changes of a job can use in this partition. */
export function usableDepth(
  { ports }: LeaderBasics,
  space: SpaceId,
  jobDepth: number | undefined,
): number | undefined {
  if (jobDepth === undefined || jobDepth < depthMaxWithRoom) return jobDepth;
  return ports.full() !== undefined || ports.exceedsQuota(space) ? jobDepth : depthMaxWithRoom - 1;
}

/** Makes the tuples of some changes one deeper than `jobDepth`. */
export function withDepths(
  leader: LeaderBasics,
  space: SpaceId,
  changes: readonly PartChange[],
  jobDepth: number | undefined,
): readonly PartChange[] {
  if (jobDepth === undefined || !countsDepths(leader, space)) return changes;
  const depth = Math.min(jobDepth + 1, depthMax);
  return changes.map((change) => {
    const { action, position } = change;
    if (!('tuple' in action) || isSchedule(action.tuple.bytes)) return change;
    return { position, action: { ...action, tuple: { ...action.tuple, depth } } };
  });
}

/** A schedule writes its own next run, which must not be deeper than the last. */
function isSchedule(tuple: Uint8Array): boolean {
  return reservedTagOf(tuple, offsets.scan(tuple)) === scheduleTag;
}
