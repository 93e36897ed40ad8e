/**
 * Counts the bytes that a replica compares, and says when its current piece of work must end. It replaces a clock,
 * so that the same messages lead to the same decisions. Each `TupleStore` owns one.
 */
import type { Meter } from '@tuplet/proto';

/** The most that transactions compare with their locks in one piece of work, in bytes. Replicas must agree on it. */
const lockBytesMax = 4_194_304;

/** What is left to compare with locks, in bytes. */
export class LockBudget {
  bytesLeft: number = lockBytesMax;
}

export class ComparisonMeter implements Meter {
  #bytes = 0;
  #piece = 0;
  #end = Number.POSITIVE_INFINITY;
  /** For a leader's current piece of work, which can ask about thousands of tuples. A log entry has its own budget. */
  readonly lockBudget: LockBudget = new LockBudget();

  /** The count so far. Compare it before and after. */
  get bytes(): number {
    return this.#bytes;
  }

  /** When `bytes` reaches this, the current piece of work must compare no more tuples. */
  get end(): number {
    return this.#end;
  }

  /** The number of the current piece of work. */
  get piece(): number {
    return this.#piece;
  }

  get isSpent(): boolean {
    return this.#bytes >= this.#end;
  }

  /** Begins a piece of work, such as a message or a log entry. Other groups work between two pieces. */
  beginWork(bytesMax: number): void {
    this.#piece += 1;
    this.#end = this.#bytes + bytesMax;
    this.lockBudget.bytesLeft = lockBytesMax;
  }

  /** Runs a piece of work inside the current one. It has its own limit, and then counts towards that of the outer one. */
  nested<Result>(bytesMax: number, work: () => Result): Result {
    const [end, { bytesLeft }] = [this.#end, this.lockBudget];
    this.beginWork(bytesMax);
    const result = work();
    this.#piece += 1;
    this.#end = end;
    this.lockBudget.bytesLeft = bytesLeft;
    return result;
  }

  add(bytes: number): void {
    this.#bytes += bytes;
  }

  /** Counts bytes, and raises the limit of the current piece of work by as many. */
  addOutsideLimit(bytes: number): void {
    this.#bytes += bytes;
    this.#end += bytes;
  }

  /** Takes back work that has a limit of its own. */
  refund(bytes: number): void {
    this.#bytes -= bytes;
  }
}
