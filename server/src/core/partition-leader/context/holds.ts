/**
 * The reads that newer transactions, writes and takes must wait for (protocol T11). Holds only prevent starvation, so
 * a search for one can give up.
 */
import { equalBytes, type Template } from '@tuplet/proto';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import { SetMap } from '../../../base/set-map.ts';
import type { Footprint } from '../../partition/store/intents.ts';
import { LockMatcher } from '../../partition/store/lock-matcher.ts';
import type { Row } from '../../partition/store/rows.ts';
import type { LeaderContext } from './leader-context.ts';
import type { OpenRead, ReadSet } from './open-reads.ts';

/** Whether a call must wait for a hold. */
export type IsAhead = (hold: OpenRead) => boolean;

/** A transaction or a change waits for older transactions. */
export function olderThan(age: number): IsAhead {
  return (hold) => hold.age < age;
}

export class Holds {
  readonly #context: LeaderContext;
  /** When each hold lapses, in monotonic ms, and the age with which it began. */
  readonly #all = new Map<OpenRead, { readonly endMs: number; readonly age: number }>();
  readonly #byAge = new SetMap<number, OpenRead>();
  readonly #byTuple = new SetMap<TupleId, OpenRead>();
  /** The holds on templates or absent keys, by space. Each call is compared with all of them. */
  readonly #broad = new SetMap<SpaceId, OpenRead>();

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  get count(): number {
    return this.#all.size;
  }

  add(read: OpenRead, holdMs: number): void {
    const { nowMs, locks } = this.#context;
    read.state = 'offered';
    read.serial = this.#context.nextSerial();
    const { space, age, set } = read;
    this.#all.set(read, { endMs: nowMs + holdMs, age });
    this.#byAge.add(age, read);
    for (const tuple of set.tuples) this.#byTuple.add(tuple, read);
    if (set.templates.length + set.absentHashes.size > 0) this.#broad.add(space, read);
    // Another call can have a tuple that the transaction has changed before it took it.
    const free = read.locked.filter((tuple) => !locks.isLocked(tuple));
    locks.take(read, free);
  }

  has(taker: object): taker is OpenRead {
    return this.#all.has(taker as OpenRead);
  }

  /** Ends a hold. Returns false if the read has none, or is pinned. */
  end(read: OpenRead): boolean {
    const began = this.#all.get(read);
    if (began === undefined || read.pins > 0) return false;
    this.#all.delete(read);
    this.#byAge.delete(began.age, read);
    for (const tuple of read.set.tuples) this.#byTuple.delete(tuple, read);
    this.#broad.delete(read.space, read);
    if (read.state === 'offered') read.state = 'open';
    this.#context.locks.leave(read, read.locked);
    this.#context.blocked.ended(read);
    return true;
  }

  /**
   * Frees what a transaction's takes hold but have not got, so that its next take does not pass over these tuples. An
   * answer can be lost, and the router can prefer the tuples of other partitions. `taken`: how many it has got, by the
   * counters of its reads. In rare cases, this also ends the holds of another transaction with the same age.
   */
  keepOnly(space: SpaceId, age: number, taken: ReadonlyMap<number, number>): void {
    for (const read of this.#byAge.get(age)) {
      if (read.space !== space || read.set.taken === undefined) continue;
      const count = taken.get(read.counter);
      const surplus = read.set.taken.slice(count).filter((each) => typeof each === 'number');
      if (count === undefined) this.end(read);
      else this.#context.locks.leave(read, surplus);
    }
  }

  /** Keeps the holds of these reads while an entry that relies on them is in flight. */
  pin(reads: readonly OpenRead[]): void {
    for (const read of reads) read.pins += 1;
  }

  unpin(reads: readonly OpenRead[]): void {
    for (const read of reads) {
      read.pins -= 1;
      if (read.state === 'closed') this.end(read);
    }
  }

  tick(): void {
    for (const [read, { endMs }] of this.#all) if (endMs <= this.#context.nowMs) this.end(read);
  }

  /** An older hold that these changes would break, if any. */
  against({ space, effects, changedKeys }: Footprint, age: number): OpenRead | undefined {
    if (this.count === 0) return undefined;
    const isAhead = olderThan(age);
    return (
      this.#onAny(
        effects.flatMap(({ tuple }) => tuple ?? []),
        isAhead,
      ) ??
      this.#findBroad(space, isAhead, (set, matcher) => {
        matcher.count(changedKeys.length);
        return (
          changedKeys.some((key) => set.absentHashes.has(key)) ||
          matcher.matchesEffects(heldTemplates(set), effects)
        );
      })
    );
  }

  /** An older hold on the same tuple, key or template, if any. Both transactions probably want to change it. */
  onSame(space: SpaceId, age: number, wanted: ReadSet): OpenRead | undefined {
    const isAhead = olderThan(age);
    return (
      this.#onAny(wanted.tuples, isAhead) ??
      this.#findBroad(space, isAhead, (set, matcher) => {
        matcher.countBytes(set.templates.reduce((sum, { start, end }) => sum + end - start, 0));
        return (
          [...set.absentHashes].some((key) => wanted.absentHashes.has(key)) ||
          set.templates.some((one) => wanted.templates.some((other) => areEqual(one, other)))
        );
      })
    );
  }

  /** A hold that keeps a take from a tuple, if any. The tuples of takes are in `Locks`. */
  onTuple(row: Row, isAhead: IsAhead): OpenRead | undefined {
    if (this.count === 0) return undefined;
    const { tuples } = this.#context.state;
    return (
      this.#onAny([tuples.idOf(row)], (hold) => hold.set.taken === undefined && isAhead(hold)) ??
      this.#findBroad(tuples.rows.space(row), isAhead, (set, matcher) =>
        matcher.matchesRow(heldTemplates(set), row),
      )
    );
  }

  #onAny(tuples: readonly TupleId[], isAhead: IsAhead): OpenRead | undefined {
    const matcher = new LockMatcher(this.#context.state.tuples);
    for (const tuple of tuples)
      for (const read of this.#byTuple.get(tuple)) {
        matcher.count(1);
        if (matcher.isExhausted) return undefined;
        if (isAhead(read)) return read;
      }
    return undefined;
  }

  #findBroad(
    space: SpaceId,
    isAhead: IsAhead,
    collides: (set: ReadSet, matcher: LockMatcher) => boolean,
  ): OpenRead | undefined {
    const matcher = new LockMatcher(this.#context.state.tuples);
    for (const read of this.#broad.get(space)) {
      const { absent, templates } = read.set;
      matcher.count(1 + absent.length + templates.length);
      const isFound = isAhead(read) && collides(read.set, matcher);
      if (matcher.isExhausted) break;
      if (isFound) return read;
    }
    return undefined;
  }
}

function heldTemplates({ templates, lacks, holdsLack }: ReadSet): readonly Template[] {
  return lacks === undefined || holdsLack ? templates : templates.filter((each) => each !== lacks);
}

function areEqual(one: Template, other: Template): boolean {
  return equalBytes(one.bytes, one.start, one.end, other.bytes, other.start, other.end);
}
