/**
 * The jobs of a queue that match one template. A take needs this if the next job of the queue does not match,
 * for example because two kinds of workers share a limit.
 */
import { compileTemplate, equalBytes, MATCHES, type Template } from '@tuplet/proto';
import { noRow, type Row } from '../../../partition/store/rows.ts';
import type { TupleStore } from '../../../partition/store/tuple-store.ts';
import type { Key } from './queue.ts';
import type { QueueIndex } from './queue-index.ts';

export class TemplateIndex {
  readonly index: QueueIndex;
  /** When a take has last used it, in monotonic ms. */
  usedMs = 0;
  /** The oldest row of the space that it has not read yet. `noRow` if it has read all. */
  unread: Row = noRow;
  /** Whether it lacks a job, because comparing that would have taken too long. Takes then search by age. */
  isBroken = false;
  readonly #tuples: TupleStore;
  #whole: Template;
  /** The position of the only alternative that counts, or -1. */
  readonly #rank: number;
  /** Cached match results of the jobs that takes have reserved or skipped. A large take could not compare them all again. */
  readonly #knownMatches = new Map<Row, boolean>();

  constructor(index: QueueIndex, tuples: TupleStore, whole: Template, rank: number) {
    this.index = index;
    this.#tuples = tuples;
    this.#whole = whole;
    this.#rank = rank;
  }

  /** Memory of its template after `detach`, in bytes. */
  get templateBytes(): number {
    return this.#whole.memoryBytes - this.#whole.bytes.length;
  }

  /** Copies the template, so that it does not keep the memory of a whole request. */
  detach(): void {
    const { bytes, start, end } = this.#whole;
    this.#whole = compileTemplate(bytes.slice(start, end)) as Template;
  }

  isFor({ bytes, start, end }: Template, rank: number): boolean {
    const own = this.#whole;
    return rank === this.#rank && equalBytes(bytes, start, end, own.bytes, own.start, own.end);
  }

  /** Removes a job that no longer waits. `canReturn`: with the same contents, so `wants` need not compare it. */
  leave(key: Key, row: Row, canReturn: boolean): void {
    const wasListed = this.index.delete(key, row);
    if (canReturn && !this.#isUnread(row)) this.#knownMatches.set(row, wasListed);
  }

  /** Call it when a job that has left will not return as it was. */
  forget(row: Row): void {
    this.#knownMatches.delete(row);
  }

  #isUnread(row: Row): boolean {
    const { rows } = this.#tuples;
    return this.unread !== noRow && rows.id(row) >= rows.id(this.unread);
  }

  /** Whether a job matches, unless the index will read it later. */
  wants(row: Row): boolean {
    if (this.isBroken || this.#isUnread(row)) return false;
    const known = this.#knownMatches.get(row);
    this.#knownMatches.delete(row);
    if (known !== undefined) return known;
    const template = this.#whole.ranked?.[this.#rank] ?? this.#whole;
    const hasTime = !this.#tuples.comparisons.isSpent;
    const missed = hasTime
      ? this.#tuples.missedBy(template, row, 0, this.#tuples.comparisons.end)
      : 0;
    this.isBroken = missed !== MATCHES && missed < template.alternatives.length;
    return missed === MATCHES;
  }
}
