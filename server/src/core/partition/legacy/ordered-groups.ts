import { NumberMap } from '@tuplet/proto';
import { assert, present } from '../../../base/assert.ts';
import type { LogIndex } from '../../../base/ids.ts';
import { noRow, type Row } from '../tuples/rows.ts';
import type { TupleStore } from '../tuples/tuple-store.ts';
import { AgeQueue } from './age-queue.ts';

interface Group {
  /** The oldest tuple of the group. All others are queued. */
  head: Row;
  readonly waiting: AgeQueue;
}

/**
 * The ordered groups of versions up to 0.12.0: see convert-rules.ts. Only the oldest tuple of a
 * group, its *head*, can be taken. The others are queued. Dead tuples belong to no group. Snapshots
 * do not contain this object, because it can be computed from the tuples.
 */
export class OrderedGroups {
  readonly #tuples: TupleStore;
  readonly #groups = new NumberMap<Group>();
  /** The last entry that has given turns, and the size of their tuples in bytes. */
  #turns = { entry: 0 as LogIndex, bytes: 0 };

  constructor(tuples: TupleStore) {
    this.#tuples = tuples;
  }

  get count(): number {
    return this.#groups.size;
  }

  clear(): void {
    this.#groups.clear();
  }

  /** Whether a new tuple of this group must be queued. */
  isBusy(group: number): boolean {
    return this.#groups.has(group);
  }

  /** Adds a tuple. If the group is busy, the tuple must be queued. Its place depends on its age. */
  join(row: Row): void {
    const { rows } = this.#tuples;
    const key = rows.group(row);
    const group = this.#groups.get(key);
    if (group === undefined) this.#groups.set(key, { head: row, waiting: new AgeQueue() });
    else group.waiting.add(rows.counter(row));
  }

  /**
   * Removes a tuple that will be removed or has died. If the next tuple of the group can now be
   * taken, returns its row. Otherwise returns `noRow`.
   */
  leave(row: Row): Row {
    const { rows } = this.#tuples;
    const key = rows.group(row);
    const group = this.#groups.get(key);
    if (group === undefined) return noRow;
    const isHere = (counter: number): boolean => this.#waitsBehind(row, counter);
    const { waiting } = group;
    if (group.head !== row) {
      waiting.remove(rows.counter(row), isHere);
      return noRow;
    }
    const next = waiting.first(isHere);
    if (next === undefined) {
      this.#groups.delete(key);
      return noRow;
    }
    waiting.remove(next, isHere);
    group.head = this.#tuples.rowOfCounter(next);
    return group.head;
  }

  /** Size of the tuple that has its turn if this one leaves, in bytes. Its event copies it. */
  nextBytes(row: Row): number {
    const { rows } = this.#tuples;
    const group = this.#groups.get(rows.group(row));
    if (group?.head !== row) return 0;
    const next = group.waiting.first((counter) => this.#waitsBehind(row, counter));
    return next === undefined ? 0 : rows.size(this.#tuples.rowOfCounter(next));
  }

  /** Counts a tuple that gets its turn. Returns the size of those that got one before in this entry. */
  countTurn(entry: LogIndex, row: Row): number {
    const before = this.#turns.entry === entry ? this.#turns.bytes : 0;
    this.#turns = { entry, bytes: before + this.#tuples.rows.size(row) };
    return before;
  }

  #waitsBehind(leaving: Row, counter: number): boolean {
    const found = this.#tuples.rowOfCounter(counter);
    // A copy can die while it waits.
    return found !== noRow && found !== leaving && this.#tuples.rows.state(found) === 'queued';
  }

  /** The first tuple of a group. `noRow` if the group is empty. */
  headOf(group: number): Row {
    return this.#groups.get(group)?.head ?? noRow;
  }

  /** Makes a queued tuple the head of its group. The caller must queue the old head. */
  promote(row: Row): void {
    const { rows } = this.#tuples;
    const group = present(this.#groups.get(rows.group(row)), 'a queued tuple has a group');
    const { head } = group;
    this.leave(row);
    group.head = row;
    this.join(head);
  }

  /** Builds the groups after all tuples were loaded. Returns false if a group has two heads. */
  load(): boolean {
    const { rows } = this.#tuples;
    const queued: number[] = [];
    for (let row = 0 as Row; row < rows.rowCount; row = (row + 1) as Row) {
      if (rows.isFree(row) || rows.group(row) === 0 || rows.state(row) === 'dead') continue;
      if (rows.state(row) === 'queued') queued.push(rows.counter(row));
      else if (this.isBusy(rows.group(row))) return false;
      else this.join(row);
    }
    queued.sort((a, b) => a - b);
    for (const counter of queued) {
      const row = this.#tuples.rowOfCounter(counter);
      if (!this.isBusy(rows.group(row))) return false;
      this.join(row);
    }
    return true;
  }

  /** Checks all groups. Expensive, for tests. */
  verify(): void {
    const { rows } = this.#tuples;
    const heads = new Map<number, Row>();
    const queued = new Map<number, number>();
    for (let row = 0 as Row; row < rows.rowCount; row = (row + 1) as Row) {
      if (rows.isFree(row) || rows.group(row) === 0 || rows.state(row) === 'dead') continue;
      const key = rows.group(row);
      if (rows.state(row) === 'queued') queued.set(key, (queued.get(key) ?? 0) + 1);
      else {
        assert(!heads.has(key), 'a group must have only one head');
        heads.set(key, row);
      }
    }
    assert(heads.size === this.#groups.size, 'each group must have a head');
    for (const [key, head] of heads) {
      const group = this.#groups.get(key);
      assert(group?.head === head, 'a group must refer to its head');
      assert(group.waiting.size === (queued.get(key) ?? 0), 'a group must list its waiting tuples');
      assert(!group.waiting.isTooLong, 'a group must drop removed tuples');
    }
  }
}
