import { Lane, openPerLaneMax } from './lane.ts';
import type { Operation } from './operation.ts';

/**
 * Maximum number of operations that wait to be sent. At a million operations per second, this is
 * a fifteenth of a second.
 */
const queuedDefault = 65_536;
/** Maximum total size of operations that wait to be sent, in bytes. */
const queuedBytesMax = 67_108_864;

/** Assigns each operation to a lane, and limits how many of them can wait to be sent. */
export class Lanes {
  /** The lanes. They send in this order. */
  readonly all: readonly Lane[];
  readonly #promptReads = new Lane(false);
  readonly #waitingReads = new Lane(false);
  readonly #changes = new Lane(true);
  readonly #waitingTakes = new Lane(true);
  readonly #queuedMax: number;
  /** Number of all operations so far. */
  #added = 0;
  #queued = 0;
  #queuedBytes = 0;

  constructor(queuedMax: number = queuedDefault) {
    this.#queuedMax = queuedMax;
    this.all = [this.#promptReads, this.#changes, this.#waitingReads, this.#waitingTakes];
  }

  /**
   * Number of operations that are not finished: they wait to be sent, for their answer, or for the
   * confirmation of their receipts.
   */
  get underWay(): number {
    return this.all.reduce((sum, lane) => sum + lane.open.size, this.#queued);
  }

  /** Whether operations wait to be sent. */
  get areQueued(): boolean {
    return this.#queued > 0;
  }

  /** Returns why the lanes cannot accept a request of this size now, or undefined. */
  fullness(bytes: number): string | undefined {
    const isFull = this.#queued >= this.#queuedMax || this.#queuedBytes + bytes > queuedBytesMax;
    return isFull
      ? `${this.#queued} calls with ${this.#queuedBytes} bytes wait to be sent, limit ${this.#queuedMax} calls or ${queuedBytesMax} bytes`
      : undefined;
  }

  /** Whether the operation could be sent at once. */
  hasRoomFor(operation: Operation): boolean {
    return this.#laneOf(operation).size < openPerLaneMax;
  }

  /** Assigns a new operation to a lane. It is queued when its space is known. */
  add(operation: Operation): void {
    this.#added += 1;
    operation.number = this.#added;
    operation.lane = this.#laneOf(operation);
    this.#count(operation);
    if (operation.space.isKnown === false) operation.lane.unplaced.set(operation.number, operation);
    else this.place(operation);
  }

  /** Keeps an operation that is not open until `place` adds it to its queue again. */
  hold(operation: Operation): void {
    this.#count(operation);
    operation.lane?.unplaced.set(operation.number, operation);
  }

  /** Adds an operation to the end of its queue. Its space must be known. */
  place(operation: Operation): void {
    operation.stage = 'queued';
    operation.lane?.unplaced.delete(operation.number);
    operation.lane?.queue.push(operation);
  }

  /**
   * Returns operations to the front of their queue. They must be in the same lane and must not be
   * open.
   */
  putBack(operations: readonly Operation[]): void {
    for (const operation of operations) {
      operation.stage = 'queued';
      this.#count(operation);
    }
    operations[0]?.lane?.queue.pushFront(operations);
  }

  #count(operation: Operation): void {
    this.#queued += 1;
    this.#queuedBytes += operation.requestBytes;
  }

  /** Call it for an operation that was sent or never will be. The queue then skips it. */
  dequeued(operation: Operation): void {
    this.#queued -= 1;
    this.#queuedBytes -= operation.requestBytes;
  }

  #laneOf(operation: Operation): Lane {
    const waits = operation.kind.canWait && operation.waitMs > 0;
    if (operation.kind.mutates) return waits ? this.#waitingTakes : this.#changes;
    return waits ? this.#waitingReads : this.#promptReads;
  }
}
