import type { Random } from '../../../base/environment.ts';
import { votersOf } from '../../../core/raft/configuration.ts';
import { noReplica } from '../../../core/raft/message.ts';
import type { AnyGroup } from '../raft-groups/groups.ts';

/**
 * When a leader fails, its followers start elections one after the other, with this interval, in
 * ms. An election on a busy machine takes about as long, so the first one usually succeeds.
 */
const failoverStepMs = 60;
/** Maximum random delay in addition to this interval, in ms: two ticks of a busy node. */
const failoverJitterMs = 20;
/**
 * How often a replica tries this after a leader has failed. After that, the regular election
 * timeout is close.
 */
const failoverTriesMax = 5;

/** The planned election of a replica. */
interface FastFailover {
  atMs: number;
  /** Term of the lost leader. */
  readonly lostTerm: number;
  /**
   * The last term that this replica has seen. A later one means that another replica has started an
   * election.
   */
  term: number;
  triesLeft: number;
}

/**
 * Starts elections without waiting for the election timeout of Raft: soon after the connection to a
 * leader's node breaks, or after nodes connect while a group has no leader. The replicas of a group
 * start one after the other, so that they do not split the vote. The order differs between groups,
 * which spreads the leaderships over the nodes. If this fails, Raft's own timeout still applies.
 */
export class FastFailovers {
  readonly #random: Random;
  readonly #letsOthersLead: (group: AnyGroup) => boolean;
  readonly #due = new Map<AnyGroup, FastFailover>();

  /**
   * `letsOthersLead`: whether this node is full and another replica has room. Its elections then
   * start after those of the others.
   */
  constructor(random: Random, letsOthersLead: (group: AnyGroup) => boolean) {
    this.#random = random;
    this.#letsOthersLead = letsOthersLead;
  }

  /** Number of groups that wait for their election. */
  get size(): number {
    return this.#due.size;
  }

  /**
   * Plans an election for a group that has lost its leader. `noReplica`: it has none, and an election
   * that is already planned stays as it is.
   */
  begin(group: AnyGroup, lost: number, nowMs: number): void {
    if (lost === noReplica && this.#due.has(group)) return;
    const { term } = group.replica;
    const voters = votersOf(group.replica.configuration).length;
    const rank = rankOf(group, lost) + (this.#letsOthersLead(group) ? voters : 0);
    const atMs = nowMs + rank * failoverStepMs + this.#jitterMs();
    this.#due.set(group, { atMs, lostTerm: term, term, triesLeft: failoverTriesMax });
  }

  /** Call it when a replica with a shorter log asks for a pre-vote. It is unlikely to win, so this one campaigns a step earlier. */
  skipCandidate(group: AnyGroup): void {
    const failover = this.#due.get(group);
    if (failover?.triesLeft === failoverTriesMax) failover.atMs -= failoverStepMs;
  }

  /** Starts the elections that are due. Drops groups that have a leader again. */
  tick(nowMs: number): void {
    for (const [group, failover] of this.#due) {
      const { replica } = group;
      if (group.isRemoved || replica.lead !== noReplica || failover.triesLeft === 0) {
        this.#due.delete(group);
      } else if (replica.term > failover.lostTerm && replica.isWriting) {
        // A vote is being saved. A new election now would make it useless.
        failover.term = replica.term;
        failover.atMs = Math.max(failover.atMs, nowMs + failoverStepMs);
      } else if (replica.term > failover.term) {
        // Another replica has started an election. Give it time to win.
        failover.term = replica.term;
        failover.atMs = nowMs + this.#againMs(group, failover);
      } else if (nowMs >= failover.atMs) {
        failover.triesLeft -= 1;
        failover.atMs = nowMs + this.#againMs(group, failover);
        replica.campaign();
        failover.term = replica.term;
      }
    }
  }

  /**
   * Delay before the next attempt. It is random, so that replicas that have split the vote do not
   * collide again. It doubles with each attempt, because an election on starved nodes can take seconds,
   * and the next one would end it.
   */
  #againMs(group: AnyGroup, { triesLeft }: FastFailover): number {
    const voters = Math.max(1, votersOf(group.replica.configuration).length);
    const stepMs = failoverStepMs * 2 ** Math.max(0, failoverTriesMax - triesLeft - 1);
    return stepMs + (this.#random.uint32() % (voters * stepMs));
  }

  #jitterMs(): number {
    return this.#random.uint32() % failoverJitterMs;
  }
}

/** Position of a replica in the order of elections. Each group starts with a different voter. */
function rankOf({ id, replica }: AnyGroup, lost: number): number {
  const left = votersOf(replica.configuration).filter((voter) => voter !== lost);
  // Learners are not in the list and cannot start elections. A new replica does not know any voters
  // yet.
  return (left.indexOf(replica.id) + id) % Math.max(1, left.length);
}
