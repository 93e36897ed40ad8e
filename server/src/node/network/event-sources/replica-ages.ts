import type { Cancel, Clock } from '../../../base/environment.ts';
import { every } from '../../../base/every.ts';
import type { LogIndex, PartitionId } from '../../../base/ids.ts';

/**
 * How often a node asks the leaders how far the replicas that are being read lag behind, in ms. If the
 * node is cut off, it continues to use the last answer.
 */
const replicaAgeMs = 5_000;
/**
 * If a replica may lag by more than this, events are read from another node, in ms. Longer than two
 * such requests take.
 */
const replicaBehindMs = 10_000;

/** Called once with the index; undefined if the leader could not be asked. */
export type IndexAnswer = (index: LogIndex | undefined) => void;

/** Functions to determine the age of the local replicas. */
interface ReplicaAgesOptions {
  readonly clock: Clock;
  /** Partitions whose local replica is being read. Requests about others would wake idle groups. */
  readonly replicas: () => readonly PartitionId[];
  /** The applied state of a local replica. */
  readonly stateOfPartition: (partition: PartitionId) => { readonly appliedIndex: LogIndex };
  /** Asks the partition's leader for its committed index (ReadIndex). */
  readonly invoke: (partition: PartitionId, answer: IndexAnswer) => void;
}

/** A replica that has applied `index` has all writes that were acknowledged before `sinceMs`. */
interface Proof {
  readonly sinceMs: number;
  /** Undefined until the leader has answered. */
  readonly index: LogIndex | undefined;
}

/**
 * Finds out which local replicas keep up with their leaders. Heartbeats do not prove this, because
 * they can be delayed or come from a deposed leader. So this node asks the leaders periodically for
 * their committed index.
 */
export class ReplicaAges {
  readonly #options: ReplicaAgesOptions;
  readonly #proven = new Map<PartitionId, Proof>();
  /** Requests without an answer, or whose index is not applied here yet. */
  readonly #asked = new Map<PartitionId, Proof>();
  #cancelTick: Cancel | undefined;
  #beganMs = 0;

  constructor(options: ReplicaAgesOptions) {
    this.#options = options;
  }

  /** Starts to ask leaders periodically. Call this before the first read. */
  begin(): void {
    if (this.#cancelTick !== undefined) return;
    const { clock, replicas } = this.#options;
    this.#beganMs = clock.monotonicMs();
    this.#cancelTick = every(clock, replicaAgeMs, () => {
      const present = replicas();
      // A new partition can get the number of a removed one, and has a shorter log.
      for (const partition of this.#asked.keys())
        if (!present.includes(partition)) this.#asked.delete(partition);
      for (const partition of present) {
        this.#settle(partition);
        this.#invoke(partition);
      }
    });
  }

  /**
   * Whether the local replica keeps up with its leader. After a start it has `replicaBehindMs` to
   * show that.
   */
  keepsUp(partition: PartitionId): boolean {
    this.#settle(partition);
    const sinceMs = this.#provenOf(partition)?.sinceMs ?? this.#beganMs;
    const keepsUp = this.#options.clock.monotonicMs() - sinceMs < replicaBehindMs;
    // Ask now, so that a replica is usable soon if it is new, reconnected or read for the first time.
    if (!keepsUp) this.#invoke(partition);
    return keepsUp;
  }

  close(): void {
    this.#cancelTick?.();
  }

  /** Ignores a proof from a previous replica that had applied more than the current one. */
  #provenOf(partition: PartitionId): Proof | undefined {
    const proven = this.#proven.get(partition);
    const { appliedIndex } = this.#options.stateOfPartition(partition);
    return (proven?.index ?? appliedIndex + 1) <= appliedIndex ? proven : undefined;
  }

  /** Only one request at a time. The next starts once this one has proven an age. */
  #invoke(partition: PartitionId): void {
    if (this.#asked.has(partition)) return;
    const { clock, invoke } = this.#options;
    const sinceMs = clock.monotonicMs();
    this.#asked.set(partition, { sinceMs, index: undefined });
    invoke(partition, (index) => {
      if (index === undefined) this.#asked.delete(partition);
      else this.#asked.set(partition, { sinceMs, index });
    });
  }

  #settle(partition: PartitionId): void {
    const asked = this.#asked.get(partition);
    if (asked?.index === undefined) return;
    if (asked.index > this.#options.stateOfPartition(partition).appliedIndex) return;
    this.#asked.delete(partition);
    this.#proven.set(partition, asked);
  }
}
