import type { CallId, PartitionId, Term } from '../../base/ids.ts';
import type { Call } from './call.ts';

/** Functions of the router that `LeaderNews` uses. */
interface LeaderNewsPorts {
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
export class LeaderNews {
  readonly #ports: LeaderNewsPorts;
  /** Partitions with news. Only calls with a lower number were open when the link broke. */
  #news: Map<PartitionId, CallId> = new Map();
  #isTelling = false;

  constructor(ports: LeaderNewsPorts) {
    this.#ports = ports;
  }

  /** The partition has a new leader. */
  leads(partition: PartitionId): void {
    this.#add(partition, this.#news.get(partition) ?? 0);
  }

  /**
   * The link to a partition's leader broke. Calls from number `next` on are newer and have sent
   * nothing over that link.
   */
  linkBroken(partition: PartitionId, next: CallId): void {
    this.#add(partition, next);
  }

  #add(partition: PartitionId, brokenBefore: CallId): void {
    this.#news.set(partition, brokenBefore);
    if (this.#isTelling) return;
    this.#isTelling = true;
    this.#ports.soon(() => this.#tell());
  }

  #tell(): void {
    const news = this.#news;
    this.#news = new Map();
    this.#ports.visitAll(
      (number, call) => this.#tellOne(news, number, call),
      () => {
        this.#isTelling = this.#news.size > 0;
        if (this.#isTelling) this.#ports.soon(() => this.#tell());
      },
    );
  }

  #tellOne(news: ReadonlyMap<PartitionId, CallId>, number: CallId, call: Call): void {
    for (const [partition, brokenBefore] of news) {
      // Report the broken link first. The call then resends even if the same leader is back.
      if (number < brokenBefore) call.linkBroken?.(partition);
      if (!this.#ports.isOpen(number)) return;
      const epoch = this.#ports.epochOf(partition);
      if (epoch !== undefined) call.newEpoch?.(partition, epoch);
      if (!this.#ports.isOpen(number)) return;
    }
  }
}
