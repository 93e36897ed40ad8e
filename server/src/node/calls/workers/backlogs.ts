/**
 * Chooses the partition that a busy worker asks next (protocol X4). A take from all partitions costs an offer
 * of each, but shows which ones have a backlog. If age decides the order, the next takes ask one of these at a time.
 */
import type { PartitionId } from '../../../base/ids.ts';
import { compareAges, type TupleAge } from '../../../core/partition/tuples/write.ts';

/** With n partitions, each is asked at least once in `roundsMax` × n takes. */
const roundsMax = 4;
/** After this many ms, a worker asks all partitions again, because of new backlogs and new definitions. */
const refreshMs = 1_000;

/** What the last take from a partition has shown. */
interface Visit {
  /** The number of that take. */
  turn: number;
  /** The age of its newest job. The next one is usually not older. */
  age: TupleAge;
  /** Whether it has got fewer jobs than it wanted. */
  isEmptied: boolean;
}

export class Backlogs {
  readonly #visits = new Map<PartitionId, Visit>();
  /** The partitions that probably have jobs. */
  #backlogs = new Set<PartitionId>();
  /** The emptied partitions that have an open take. A second one would find nothing. */
  readonly #asked = new Set<PartitionId>();
  #turn = 0;
  #refreshedTurn = 0;
  #refreshedMs = 0;

  /** Whether no partition is known to have jobs. */
  get isEmpty(): boolean {
    return this.#backlogs.size === 0;
  }

  /** Returns the partition with the oldest job, or undefined to ask all `count` partitions. */
  next(count: number, nowMs: number): PartitionId | undefined {
    this.#turn += 1;
    if (this.#mustRefresh(count, nowMs)) return undefined;
    const neglected = this.#least('turn', this.#backlogs);
    if (neglected === undefined) return undefined;
    const isOverdue = this.#turn - this.#visit(neglected).turn > roundsMax * count;
    const promising = [...this.#backlogs].filter((partition) => !this.#asked.has(partition));
    const oldest = isOverdue ? undefined : this.#least('age', promising);
    const chosen = oldest ?? neglected;
    const visit = this.#visit(chosen);
    visit.turn = this.#turn;
    if (visit.isEmptied) this.#asked.add(chosen);
    return chosen;
  }

  /** A take from all partitions has shown that these have jobs. */
  refreshed(partitions: readonly PartitionId[], nowMs: number): void {
    this.#backlogs = new Set(partitions);
    this.#refreshedTurn = this.#turn;
    this.#refreshedMs = nowMs;
  }

  served(partition: PartitionId, age: TupleAge, isEmptied: boolean): void {
    this.#visits.set(partition, { turn: this.#turn, age, isEmptied });
    this.#asked.delete(partition);
  }

  /** The partition has no jobs, or does not answer. */
  drop(partition: PartitionId): void {
    this.#backlogs.delete(partition);
    this.#asked.delete(partition);
  }

  #mustRefresh(count: number, nowMs: number): boolean {
    const isOverdue = this.#turn - this.#refreshedTurn > roundsMax * count;
    return nowMs - this.#refreshedMs >= refreshMs || (isOverdue && this.#backlogs.size < count);
  }

  /** Among equal ones, returns the partition that has waited longest. */
  #least(field: 'turn' | 'age', partitions: Iterable<PartitionId>): PartitionId | undefined {
    let least: PartitionId | undefined;
    for (const partition of partitions) {
      least ??= partition;
      const [its, best] = [this.#visit(partition), this.#visit(least)];
      const byAge = field === 'age' ? compareAges(its.age, best.age) : 0;
      if ((byAge || its.turn - best.turn) < 0) least = partition;
    }
    return least;
  }

  #visit(partition: PartitionId): Visit {
    const known = this.#visits.get(partition);
    if (known !== undefined) return known;
    const visit = { turn: 0, age: { writtenAtMs: 0, id: 0 }, isEmptied: false };
    this.#visits.set(partition, visit);
    return visit;
  }
}
