/** Transfers the leaderships of a node to other nodes before it shuts down. */
import type { Cancel, Clock } from '../../base/environment.ts';
import { every } from '../../base/every.ts';
import type { GroupId } from '../../base/ids.ts';
import type { PartitionHost } from '../replicas/partition-host.ts';

/** How often a node checks whether the new leaders have taken over, in ms. */
const handedPollMs = 20;
/**
 * How long a node waits at shutdown for other nodes to take over its leaderships, in ms. About the
 * time of an election.
 */
const leaveMsMax = 2_000;
/**
 * How long a stopping node continues to lead a group that has no quorum without it, in ms. Otherwise
 * the group would reject work until its other replicas have caught up. That happens when nodes are
 * restarted quickly, one after the other.
 */
const catchUpMsMax = 3_000;

export interface HandOverOptions {
  readonly clock: Clock;
  readonly host: Pick<PartitionHost, 'map' | 'replicaOf' | 'handOver'>;
  /**
   * `ready`: the replica could lead at once. `behind`: its node is reachable, but it has not caught up.
   * `away`: neither.
   */
  readonly standingOf: (group: GroupId, replica: number) => 'ready' | 'behind' | 'away';
  /**
   * Whether the node of a replica has room. Full nodes get leaderships only if no node has room.
   */
  readonly hasRoom: (group: GroupId, replica: number) => boolean;
  /**
   * Whether a replica is on the machine of this node, where it is probably stopping too. It gets a
   * leadership only if no other one can.
   */
  readonly isNear: (group: GroupId, replica: number) => boolean;
}

/**
 * Hands over all leaderships of a node that is shutting down, spread over the other nodes. Groups
 * without a suitable replica elect a leader later.
 *
 * `done` resolves when all are handed over, at the latest after `leaveMsMax`. If a group must wait for
 * its other replicas, this can take up to `catchUpMsMax` longer. New leaderships are also handed over,
 * until `end` is called: other nodes may send some, because this node now leads the fewest groups.
 */
export function transferLeaderships({
  clock,
  host,
  standingOf,
  hasRoom,
  isNear,
}: HandOverOptions): {
  readonly done: Promise<void>;
  readonly end: Cancel;
} {
  const begunMs = clock.monotonicMs();
  let untilMs = begunMs + leaveMsMax;
  /** The replica that was chosen for each group. 0: the group waits for its other replicas. */
  const targets = new Map<GroupId, number>();
  let turn = 0;
  const handOver = (group: GroupId): void => {
    const replica = host.replicaOf(group);
    if (replica?.leads !== true) {
      targets.delete(group);
      return;
    }
    const { voters } = replica.configuration;
    const among = (standing: string): readonly number[] =>
      voters.filter((voter) => voter !== replica.id && standingOf(group, voter) === standing);
    const reached = among('ready');
    const nowMs = clock.monotonicMs();
    const mustWait = reached.length * 2 <= voters.length && among('behind').length > 0;
    if (mustWait && nowMs < begunMs + catchUpMsMax) {
      targets.set(group, 0);
      untilMs = nowMs + leaveMsMax;
      return;
    }
    const far = preferring(reached, (voter) => !isNear(group, voter));
    const others = preferring(far, (voter) => hasRoom(group, voter));
    const known = others.find((voter) => voter === targets.get(group));
    const to = known ?? others[turn % Math.max(1, others.length)];
    if (to === undefined) {
      targets.delete(group);
      return;
    }
    if (known === undefined) turn += 1;
    targets.set(group, to);
    // Repeat the request while this node leads, because a new leader cannot hand over at once.
    host.handOver(group, to);
  };
  let cancel: Cancel = () => undefined;
  const done = new Promise<void>((resolve) => {
    const poll = (): void => {
      for (const { group } of host.map.cluster.placements()) handOver(group);
      if (targets.size === 0 || clock.monotonicMs() >= untilMs) resolve();
      cancel = clock.after(handedPollMs, poll);
    };
    poll();
  });
  return { done, end: () => cancel() };
}

function preferring(
  voters: readonly number[],
  isBetter: (voter: number) => boolean,
): readonly number[] {
  return voters.some(isBetter) ? voters.filter(isBetter) : voters;
}

/**
 * Hands over all leaderships while `isDue` returns true. Checks it every `pollMs`. Runs until
 * cancelled.
 */
export function handOverWhile(
  isDue: () => boolean,
  pollMs: number,
  options: HandOverOptions,
): Cancel {
  let end: Cancel | undefined;
  const poll = (): void => {
    if (!isDue()) {
      end?.();
      end = undefined;
    } else end ??= transferLeaderships(options).end;
  };
  poll();
  const cancel = every(options.clock, pollMs, poll);
  return () => {
    cancel();
    end?.();
  };
}
