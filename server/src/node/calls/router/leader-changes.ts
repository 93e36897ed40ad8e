import type { CallId, PartitionId, Term } from '../../../base/ids.ts';
import type { Call } from './requests/call.ts';

/** Functions of the router that `LeaderChanges` uses. */
interface LeaderChangesPorts {
  /** Calls `run` at the end of the turn. */
  soon(run: () => void): void;
  /** The epoch of the partition's leader. Undefined if no leader is known. */
  epochOf(partition: PartitionId): Term | undefined;
  isOpen(number: CallId): boolean;
  /**
   * Visits all open calls, the oldest first, and then calls `done`. Skips calls that have ended.
   * Can take several turns.
   */
  visitAll(visit: (number: CallId, call: Call) => void, done: () => void): void;
}

/**
 * Tells open calls about new leaders and broken links. When a node fails, many partitions change
 * their leader at about the same time, while 100,000 calls may be open. So all changes that are
 * known when a round starts are reported together in that round.
 */
export class LeaderChanges {
  readonly #ports: LeaderChangesPorts;
  /** Partitions with changes. Only calls with a lower number were open when the link broke. */
  #changes: Map<PartitionId, CallId> = new Map();
  #isTelling = false;

  constructor(ports: LeaderChangesPorts) {
    this.#ports = ports;
  }

  /** The partition has a new leader. */
  leads(partition: PartitionId): void {
    this.#add(partition, this.#changes.get(partition) ?? 0);
  }

  /**
   * The link to a partition's leader broke. Calls from number `next` on are newer and have sent
   * nothing over that link.
   */
  linkBroken(partition: PartitionId, next: CallId): void {
    this.#add(partition, next);
  }

  #add(partition: PartitionId, brokenBefore: CallId): void {
    this.#changes.set(partition, brokenBefore);
    if (this.#isTelling) return;
    this.#isTelling = true;
    this.#ports.soon(() => this.#tell());
  }

  #tell(): void {
    const changes = this.#changes;
    this.#changes = new Map();
    this.#ports.visitAll(
      (number, call) => this.#tellOne(changes, number, call),
      () => {
        this.#isTelling = this.#changes.size > 0;
        if (this.#isTelling) this.#ports.soon(() => this.#tell());
      },
    );
  }

  #tellOne(changes: ReadonlyMap<PartitionId, CallId>, number: CallId, call: Call): void {
    for (const [partition, brokenBefore] of changes) {
      // Report the broken link first. The call then resends even if the same leader is back.
      if (number < brokenBefore) call.linkBroken?.(partition);
      if (!this.#ports.isOpen(number)) return;
      const epoch = this.#ports.epochOf(partition);
      if (epoch !== undefined) call.newEpoch?.(partition, epoch);
      if (!this.#ports.isOpen(number)) return;
    }
  }
}
