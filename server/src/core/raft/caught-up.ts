/** Decides whether a replica has caught up with its leader. */
import { ProgressState } from './follower-progress.ts';
import type { RaftStatus } from './raft-node.ts';

/**
 * A replica counts as caught up if it lacks at most this many committed entries. A busy group
 * writes as many in a second.
 */
export const caughtUpEntriesMax = 2_000;

/**
 * Whether a replica responds and lacks at most `caughtUpEntriesMax` entries, according to the
 * leader. A replica that lags more would stall the group if it became the leader or if its vote
 * were needed. A few entries can be large, so the leader must also have sent it everything that is
 * committed, unless the replica is deferred. And it must have confirmed the entries that it lacked at
 * first: a node with an older version may be unable to read them, and then confirms none.
 */
export function isCaughtUp(
  { id, committed, members }: Pick<RaftStatus, 'id' | 'committed' | 'members'>,
  replica: number,
): boolean {
  const progress = members.find((each) => each.id === replica);
  if (progress === undefined) return false;
  const { active, state, next, match, backlogEnd, isDeferred } = progress;
  const wasSentAll = isDeferred || next > committed;
  const isFollowing =
    active && state === ProgressState.replicate && wasSentAll && match >= backlogEnd;
  return (replica === id || isFollowing) && committed - match <= caughtUpEntriesMax;
}
