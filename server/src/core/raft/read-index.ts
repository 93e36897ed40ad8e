/**
 * Linearizable reads without a log entry (Ongaro 2014 §6.4). A leader stores its commit index and
 * sends a round of heartbeats. When a majority has answered this round or a later one in the same
 * term, the replica knows that it was still the leader when it stored the index. All reads between
 * two Readys share a round. The leader numbers the rounds, so that callers cannot mix them up.
 */

/**
 * Maximum number of rounds of heartbeats that confirm reads at the same time, so that round trips can
 * overlap. Additional reads share the next round.
 */
const readRoundsMax = 8;

/** Receives the index that the state machine must have applied before the read. */
export type ReadAnswer = (index: number) => void;

/** A read that the caller can answer now, by calling `answer` with `index`. */
export interface AnsweredRead {
  readonly index: number;
  readonly answer: ReadAnswer;
}

/** Reads that share a round. */
interface ReadBatch {
  readonly round: number;
  /** The commit index at the start of the round. */
  readonly index: number;
  readonly reads: readonly ReadAnswer[];
}

/**
 * The reads of a leader in one term.
 *
 * Invariant: the rounds in `#batches` are sorted, and each is above `#confirmed`.
 */
export class ReadQueue {
  /** The last round of this term. */
  round = 0;
  /** A majority has answered the rounds up to this one. */
  #confirmed = 0;
  #batches: ReadBatch[] = [];
  /** Reads that do not belong to a round yet. */
  #waiting: ReadAnswer[] = [];
  /** Reads that can be answered. The next Ready contains them. */
  answered: AnsweredRead[] = [];

  /** Adds a read, which waits for the next round. */
  add(read: ReadAnswer): void {
    this.#waiting.push(read);
  }

  /** Whether reads are waiting and another round can start. */
  get wantsRound(): boolean {
    return this.#waiting.length > 0 && this.round - this.#confirmed < readRoundsMax;
  }

  /**
   * Starts a round and returns its number. `readable`: the leader has committed an entry in its
   * term, so reads can use `index`, its commit index.
   */
  begin(index: number, readable: boolean): number {
    this.round += 1;
    if (readable && this.#waiting.length > 0) {
      this.#batches.push({ round: this.round, index, reads: this.#waiting });
      this.#waiting = [];
    }
    return this.round;
  }

  /** A majority has answered `round`, which also confirms the earlier ones. */
  confirm(round: number): void {
    this.#confirmed = Math.max(this.#confirmed, round);
    while ((this.#batches[0]?.round ?? Number.POSITIVE_INFINITY) <= round) {
      const { index, reads } = this.#batches.shift() as ReadBatch;
      for (const answer of reads) this.answered.push({ index, answer });
    }
  }

  /** Drops all reads. They get no answer. */
  drop(): void {
    this.#batches = [];
    this.#waiting = [];
    this.answered = [];
  }

  /** Starts a new term. */
  clear(): void {
    this.drop();
    this.round = 0;
    this.#confirmed = 0;
  }
}
