import type { GroupId, NodeId } from '../../base/ids.ts';
import { mapGroup } from '../../core/cluster/placement-table.ts';
import type { MoveBlockers } from '../../core/cluster/plan-replica-moves.ts';
import type { GroupPlacement } from '../../schema/gen/map.ts';

/**
 * If a new replica has not caught up after this time, another node gets it instead, in ms. Copying
 * gigabytes is much faster. Without this limit, a node with a full disk would block other moves
 * forever.
 */
const moveMsMax = 1_800_000;
/**
 * After a new replica has failed to catch up on a node, the node is the last choice for new
 * replicas for this long, in ms. It also gets none for balance. Otherwise every subsequent replica
 * there would block a move and fail as well. This ends earlier if the node was disconnected and
 * returns.
 */
const moveFailedMs = 21_600_000;
/**
 * If a partition's leader is not reachable for this long, the moves of that partition no longer
 * block others, in ms. Much longer than an election.
 */
const unledMsMax = 5_000;

/**
 * Finds moves of replicas that do not make progress. Runs on the leader of the map, which only
 * knows how long they take.
 */
export class BlockedMoves {
  /**
   * For each group that moves: its new replica, and since when a leader could have sent it data.
   */
  readonly #joining = new Map<GroupId, { readonly replica: number; readonly sinceMs: number }>();
  /** Since when each group has been without a known leader. */
  readonly #unledSinceMs = new Map<GroupId, number>();
  /** For each node and group: when a new replica failed to catch up there. */
  readonly #failedAtMs = new Map<NodeId, Map<GroupId, number>>();

  /** Forgets everything, because this node has just become the leader of the map. */
  clear(): void {
    this.#joining.clear();
    this.#unledSinceMs.clear();
    this.#failedAtMs.clear();
  }

  /** Forgets the failures of a node that has returned. It may have been repaired. */
  returned(node: NodeId): void {
    this.#failedAtMs.delete(node);
  }

  /** Updates and returns the blockers. `leaders`: the reachable leaders by group. */
  poll(
    placements: readonly GroupPlacement[],
    leaders: ReadonlyMap<GroupId, NodeId>,
    nowMs: number,
  ): MoveBlockers {
    const unled = new Set<GroupId>();
    const stuck = new Set<GroupId>();
    for (const placement of placements) {
      const { group } = placement;
      // This node leads the map, so that group has a leader.
      const isLed = group === mapGroup || leaders.has(group);
      const isUnled = this.#isUnled(group, isLed, nowMs);
      if (isUnled) unled.add(group);
      if (this.#isStuck(placement, isUnled, nowMs)) stuck.add(group);
    }
    return { unled, stuck, failed: this.#failed(nowMs) };
  }

  #failed(nowMs: number): MoveBlockers['failed'] {
    const failed = new Map<NodeId, ReadonlySet<GroupId>>();
    for (const [node, byGroup] of this.#failedAtMs) {
      for (const [group, atMs] of byGroup) if (nowMs - atMs >= moveFailedMs) byGroup.delete(group);
      if (byGroup.size > 0) failed.set(node, new Set(byGroup.keys()));
    }
    return failed;
  }

  /** Whether a group has been without a leader for longer than an election takes. */
  #isUnled(group: GroupId, isLed: boolean, nowMs: number): boolean {
    const sinceMs = this.#unledSinceMs.get(group) ?? nowMs;
    if (isLed) this.#unledSinceMs.delete(group);
    else this.#unledSinceMs.set(group, sinceMs);
    return !isLed && nowMs - sinceMs >= unledMsMax;
  }

  #isStuck({ group, replicas }: GroupPlacement, isUnled: boolean, nowMs: number): boolean {
    const joining = replicas.filter(({ role }) => role === 'joining');
    const [first] = joining;
    const known = this.#joining.get(group);
    if (first === undefined) this.#joining.delete(group);
    else if (isUnled || known?.replica !== first.replica)
      this.#joining.set(group, { replica: first.replica, sinceMs: nowMs });
    else if (nowMs - known.sinceMs >= moveMsMax) {
      // With two new replicas, either one may fail to catch up.
      if (joining.length > 1) return true;
      const byGroup = this.#failedAtMs.get(first.node) ?? new Map<GroupId, number>();
      this.#failedAtMs.set(first.node, byGroup.set(group, nowMs));
      return true;
    }
    return false;
  }
}
