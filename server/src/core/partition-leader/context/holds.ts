/**
 * The reads that newer transactions, writes and takes must wait for (protocol T11). Holds only prevent starvation, so
 * a search for one can give up.
 */
import { equalBytes, type Template } from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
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
  /** When each hold lapses, in monotonic ms. */
  readonly #endsMs = new Map<OpenRead, number>();
  readonly #bySpace = new SetMap<SpaceId, OpenRead>();

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  get count(): number {
    return this.#endsMs.size;
  }

  add(read: OpenRead, holdMs: number): void {
    const { nowMs, locks } = this.#context;
    read.state = 'offered';
    read.serial = this.#context.nextSerial();
    this.#endsMs.set(read, nowMs + holdMs);
    this.#bySpace.add(read.space, read);
    // Another call can have a tuple that the transaction has changed before it took it.
    const free = read.locked.filter((tuple) => !locks.isLocked(tuple));
    locks.take(read, free);
  }

  has(taker: object): taker is OpenRead {
    return this.#endsMs.has(taker as OpenRead);
  }

  /** Ends a hold. Returns false if the read has none, or is pinned. */
  end(read: OpenRead): boolean {
    if (read.pins > 0 || !this.#endsMs.delete(read)) return false;
    this.#bySpace.delete(read.space, read);
    if (read.state === 'offered') read.state = 'open';
    this.#context.locks.leave(read, read.locked);
    this.#context.blocked.ended(read);
    return true;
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
    for (const [read, endMs] of this.#endsMs) if (endMs <= this.#context.nowMs) this.end(read);
  }

  /** An older hold that these changes would break, if any. */
  against({ space, effects, changedKeys }: Footprint, age: number): OpenRead | undefined {
    if (this.count === 0) return undefined;
    const tuples = new Set(effects.map(({ tuple }) => tuple));
    return this.#find(space, olderThan(age), (set, matcher) => {
      matcher.count(changedKeys.length);
      return (
        set.tuples.some((tuple) => tuples.has(tuple)) ||
        changedKeys.some((key) => set.absentHashes.has(key)) ||
        matcher.matchesEffects(heldTemplates(set), effects)
      );
    });
  }

  /** An older hold on the same tuple, key or template, if any. Both transactions probably want to change it. */
  onSame(space: SpaceId, age: number, wanted: ReadSet): OpenRead | undefined {
    const tuples = new Set(wanted.tuples);
    return this.#find(space, olderThan(age), (set, matcher) => {
      matcher.countBytes(set.templates.reduce((sum, { start, end }) => sum + end - start, 0));
      return (
        set.tuples.some((tuple) => tuples.has(tuple)) ||
        [...set.absentHashes].some((key) => wanted.absentHashes.has(key)) ||
        set.templates.some((one) => wanted.templates.some((other) => areEqual(one, other)))
      );
    });
  }

  /** A hold that keeps a take from a tuple, if any. The tuples of takes are in `Locks`. */
  onTuple(row: Row, isAhead: IsAhead): OpenRead | undefined {
    if (this.count === 0) return undefined;
    const { tuples } = this.#context.state;
    const tuple = tuples.idOf(row);
    return this.#find(
      tuples.rows.space(row),
      isAhead,
      (set, matcher) =>
        (set.taken === undefined && set.tuples.includes(tuple)) ||
        matcher.matchesRow(heldTemplates(set), row),
    );
  }

  #find(
    space: SpaceId,
    isAhead: IsAhead,
    collides: (set: ReadSet, matcher: LockMatcher) => boolean,
  ): OpenRead | undefined {
    const matcher = new LockMatcher(this.#context.state.tuples);
    for (const read of this.#bySpace.get(space)) {
      const { tuples, absent, templates } = read.set;
      matcher.count(1 + tuples.length + absent.length + templates.length);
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
