/** What the queues of a leader know about each job. Columns need a fifth of the memory of objects. */
import type { Row } from '../../../partition/store/rows.ts';
import type { Key } from './queue.ts';

/**
 * `delayed`: delayed or waiting, so that no take can get it, but it keeps its turn in an ordered key. `reserved`:
 * kept for a take. `running`: handed over or claimed.
 * `absent`: not in a queue.
 */
const statuses = ['absent', 'ready', 'delayed', 'reserved', 'running'] as const;
export type Status = (typeof statuses)[number];

export class JobColumns {
  /** The jobs that continue after a wait, in queues with a rate. The rate does not hold them back. */
  readonly resuming: Set<Row> = new Set();
  readonly #keys: (Key | undefined)[] = [];
  #priorities = new Float64Array(0);
  #statuses = new Uint8Array(0);

  /** Undefined if the row is in no queue. */
  key(row: Row): Key | undefined {
    const key = row >= 0 && row < this.#keys.length ? this.#keys[row] : undefined;
    return key?.queue.isClosed ? undefined : key;
  }

  priority(row: Row): number {
    return this.#priorities[row] as number;
  }

  status(row: Row): Status {
    return this.key(row) === undefined
      ? 'absent'
      : (statuses[this.#statuses[row] as number] as Status);
  }

  /** Adds a row. Call `setStatus` next. */
  add(row: Row, key: Key, priority: number): void {
    if (row >= this.#statuses.length) {
      const [priorities, numbers] = [this.#priorities, this.#statuses];
      this.#priorities = new Float64Array(2 * row + 64);
      this.#priorities.set(priorities);
      this.#statuses = new Uint8Array(2 * row + 64);
      this.#statuses.set(numbers);
    }
    // An array with a gap would become a slow dictionary.
    while (this.#keys.length < row) this.#keys.push(undefined);
    this.#keys[row] = key;
    this.#priorities[row] = priority;
  }

  setStatus(row: Row, status: Status): void {
    this.#statuses[row] = statuses.indexOf(status);
    if (status === 'absent') this.forget(row);
  }

  /** Also call it for the rows of a closed queue, which would keep its memory. */
  forget(row: Row): void {
    this.resuming.delete(row);
    if (row < this.#keys.length) this.#keys[row] = undefined;
  }
}
