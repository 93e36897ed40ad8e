/**
 * Counts the tuples of each tag by state, so that operators see each kind of job without a search.
 * Replicas can count differently: nothing here is replicated, and no log entry depends on it.
 */
import {
  countedTagsMax,
  equalBytes,
  FieldOffsets,
  hash32,
  NumberMap,
  type Run,
  StoredTag,
} from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';
import type { SpaceId, TimestampMs, TupleId } from '../../../base/ids.ts';
import type { PartitionTag, TagLoad } from '../../../schema/gen/coordination.ts';
import type { TupleState } from '../../../schema/gen/results.ts';
import { noRow, type Row } from './rows.ts';
import { isComplete } from './stub.ts';
import type { TupleStore } from './tuple-store.ts';

/** Maximum size of a tag that is counted by name: a string of 64 bytes with its kind and length. */
const countedTagBytesMax = 66;

/** Number of rows that one call scans for the oldest tuple of a tag. The next call continues. */
const scannedRowsMax = 50_000;
/** Added to the number of a row's tag while its tuple waits for another attempt. */
const retryingFlag = 128;

/** The load of a tag is its average over this many ms. */
const windowMs = 10_000;

const offsets = new FieldOffsets();

class Tag {
  /** The stored value. */
  readonly bytes: Uint8Array;
  readonly counts = {
    ready: 0,
    handed: 0,
    claimed: 0,
    delayed: 0,
    waiting: 0,
    dead: 0,
    prepared: 0,
  };
  tuples = 0;
  tupleBytes = 0;
  /** The tuples that a leader has changed or read in a window of the partition's clock, and in the one before. */
  readonly work = { window: 0, count: 0, before: 0 };
  retrying = 0;
  done = 0;
  kept = 0;
  /** No ready tuple has a lower id. */
  oldest = 0;
  /** False if older tuples with this tag may be among those that are not counted. */
  readonly isComplete: boolean;

  constructor(bytes: Uint8Array, isComplete: boolean) {
    this.bytes = bytes;
    this.isComplete = isComplete;
  }

  workAt(clockMs: number): Tag['work'] {
    const { work } = this;
    const window = Math.floor(clockMs / windowMs);
    // A late entry can have an earlier time than the last report. A clock that was set back is much earlier.
    if (window === work.window || window === work.window - 1) return work;
    return Object.assign(work, {
      window,
      count: 0,
      before: window === work.window + 1 ? work.count : 0,
    });
  }
}

/** A tag whose tuples are all counted. The object identifies it, until it has no tuples and gives way to another. */
export interface CountedTag {
  readonly counts: Readonly<Record<TupleState, number>>;
}

interface SpaceTags {
  /** The rows refer to these by position + 1. */
  readonly all: Tag[];
  /** Their positions, by the hash of their bytes. */
  readonly positions: Map<number, number>;
  /** The position that may give way to a new tag next. */
  hand: number;
  /** Whether a tag has ever found no position. */
  hasOverflowed: boolean;
  /** No ready tuple whose tag is not counted has a lower id. */
  readonly uncounted: { oldest: number };
}

export class TagCounts {
  readonly #store: TupleStore;
  readonly #spaces = new NumberMap<SpaceTags>();

  constructor(store: TupleStore) {
    this.#store = store;
  }

  /** Counts a new tuple, or the new contents of one. */
  add(row: Row): void {
    const { rows } = this.#store;
    rows.setTag(row, this.#numberFor(row));
    this.change(row, undefined, rows.state(row));
  }

  /** Counts another state. Undefined: the tuple is new, or will be removed. */
  change(row: Row, from: TupleState | undefined, to: TupleState | undefined): void {
    const { rows } = this.#store;
    const stored = rows.tag(row);
    const number = stored % retryingFlag;
    const tags = this.#spaces.get(rows.space(row));
    if (number === 0 && to === 'ready' && tags !== undefined)
      tags.uncounted.oldest = Math.min(tags.uncounted.oldest, rows.id(row));
    const tag = tags?.all[number - 1];
    if (number === 0 || tag === undefined) return;
    if (from === undefined) tag.tuples += 1;
    else tag.counts[from] -= 1;
    if (to === undefined) tag.tuples -= 1;
    else tag.counts[to] += 1;
    if (from === undefined) tag.tupleBytes += rows.size(row);
    if (to === undefined) tag.tupleBytes -= rows.size(row);
    if (to === 'ready' && (tag.counts.ready === 1 || rows.id(row) < tag.oldest))
      tag.oldest = rows.id(row);
    if (from === 'claimed' && to === 'ready' && rows.failures(row) === 0) tag.kept += 1;
    if (stored === number && to !== 'delayed') return;
    const isRetrying = to === 'delayed' && rows.failures(row) > 0;
    tag.retrying += Number(isRetrying) - Number(stored !== number);
    rows.setTag(row, isRetrying ? number + retryingFlag : number);
  }

  /** Counts a claimed or handed tuple as done. Call it before the tuple is removed. */
  end(row: Row): void {
    const state = this.#store.rows.state(row);
    if (state !== 'claimed' && state !== 'handed') return;
    const tag = this.#tagOf(row);
    if (tag !== undefined) tag.done += 1;
  }

  /** Call it before the contents of a tuple change, and `add` afterwards. */
  replace(row: Row): void {
    const { rows } = this.#store;
    const tag = this.#tagOf(row);
    if (tag === undefined) return;
    this.change(row, rows.state(row), undefined);
    if (rows.isReady(row)) tag.kept += 1;
  }

  /** A leader calls it for each tuple that it changes or reads. */
  countWork(row: Row, clockMs: number): void {
    const tag = this.#tagOf(row);
    if (tag !== undefined) tag.workAt(clockMs).count += 1;
  }

  /** The size and the load of each tag of a space, with its stored value. */
  sizes(
    space: SpaceId,
    clockMs: number,
  ): (Pick<PartitionTag, 'tuples' | 'bytes' | 'workPerS'> & { readonly tag: Uint8Array })[] {
    const pastShare = 1 - (clockMs % windowMs) / windowMs;
    return (this.#spaces.get(space)?.all ?? []).map((tag) => {
      const { count, before } = tag.workAt(clockMs);
      const workPerS = Math.round((1_000 * (count + pastShare * before)) / windowMs);
      return { tag: tag.bytes, tuples: tag.tuples, bytes: tag.tupleBytes, workPerS };
    });
  }

  /** Forgets a space that was dropped. */
  forget(space: SpaceId): void {
    this.#spaces.delete(space);
  }

  /** Looks up a stored tag. `unused` if no tuple has it, and undefined if its tuples are not all counted. */
  find(space: SpaceId, tag: Run): CountedTag | 'unused' | undefined {
    const { bytes, start, end } = tag;
    const tags = this.#spaces.get(space);
    const found = tags?.all[tags.positions.get(hash32(bytes, start, end)) ?? -1];
    if (found && equalBytes(found.bytes, 0, found.bytes.length, bytes, start, end))
      return found.isComplete ? found : undefined;
    return isCountable(tag) && tags?.hasOverflowed !== true ? 'unused' : undefined;
  }

  /** Undefined if the tag of the row is not counted. */
  ofRow(row: Row): CountedTag | undefined {
    return this.#tagOf(row);
  }

  /** Number of tuples with a stored tag in these states, without those expired at that time. Undefined if unknown. */
  count(
    space: SpaceId,
    stored: Run,
    states: readonly TupleState[],
    timestampMs = 0 as TimestampMs,
  ): number | undefined {
    const { rows, deadlines } = this.#store;
    const tag = this.find(space, stored);
    if (typeof tag !== 'object') return tag === 'unused' ? 0 : undefined;
    let count = states.reduce((sum, state) => sum + tag.counts[state], 0);
    deadlines.visit(timestampMs, (row) => {
      if (
        this.#tagOf(row) === tag &&
        states.includes(rows.state(row)) &&
        rows.isExpired(row, timestampMs)
      )
        count -= 1;
      return true;
    });
    return count;
  }

  /** The tags of a space. `clockMs`: the partition's clock. */
  loads(space: SpaceId, clockMs: number): TagLoad[] {
    return (this.#spaces.get(space)?.all ?? []).map((tag, at) => {
      const { bytes, counts, retrying, done, kept } = tag;
      const row = counts.ready === 0 ? noRow : this.#oldest(space, tag, at + 1);
      const oldestReadyMs = this.#readyMs(row, clockMs);
      // The caller knows which ready tuples are queued, or records.
      return { tag: bytes, ...counts, queued: 0, records: 0, retrying, done, kept, oldestReadyMs };
    });
  }

  /** `oldestReadyMs` of the tuples that `loads` leaves out. 0 if it returns no tags. */
  uncountedReadyMs(space: SpaceId, clockMs: number): number {
    const tags = this.#spaces.get(space);
    const counted = tags?.all.reduce((sum, { counts }) => sum + counts.ready, 0);
    if (tags === undefined || counted === this.#store.counts(space).ready) return 0;
    return this.#readyMs(this.#oldest(space, tags.uncounted, 0), clockMs);
  }

  /** Checks the counts of a space. Expensive, for tests. */
  verify(space: SpaceId): void {
    const { rows } = this.#store;
    const tags = this.#spaces.get(space)?.all ?? [];
    const left = tags.map(({ counts, retrying, tuples, tupleBytes }) => ({
      ...counts,
      retrying,
      tuples,
      tupleBytes,
    }));
    for (let row = this.#store.oldest(space); row !== noRow; row = rows.next(row)) {
      const at = (rows.tag(row) % retryingFlag) - 1;
      const [counts, state] = [left[at], rows.state(row)];
      if (counts === undefined) continue;
      counts[state] -= 1;
      counts.tuples -= 1;
      counts.tupleBytes -= rows.size(row);
      if (state === 'delayed' && rows.failures(row) > 0) counts.retrying -= 1;
      if (state === 'ready') assert(rows.id(row) >= (tags[at]?.oldest ?? 0), 'wrong oldest tuple');
    }
    assert(
      left.flatMap(Object.values).every((count) => count === 0),
      'wrong counts of a tag',
    );
  }

  #tagOf(row: Row): Tag | undefined {
    const { rows } = this.#store;
    return this.#spaces.get(rows.space(row))?.all[(rows.tag(row) % retryingFlag) - 1];
  }

  #readyMs(row: Row, clockMs: number): number {
    return row === noRow
      ? 0
      : Math.max(0, Math.floor(clockMs - this.#store.rows.readySinceMs(row)));
  }

  /** Returns `noRow` if it has scanned too many rows. */
  #oldest(space: SpaceId, tag: Pick<Tag, 'oldest'>, number: number): Row {
    const store = this.#store;
    const { rows } = store;
    let row = store.rowOf(tag.oldest as TupleId);
    if (row === noRow) row = store.after(space, tag.oldest);
    for (let left = scannedRowsMax; row !== noRow && left > 0; left -= 1) {
      tag.oldest = rows.id(row);
      if (rows.tag(row) === number && rows.isReady(row)) return row;
      row = store.nextReady(row);
    }
    return noRow;
  }

  /** The position of a row's tag + 1, or 0 if it is not counted. */
  #numberFor(row: Row): number {
    const store = this.#store;
    const chunk = store.scan(row, offsets);
    const [start, end] = [offsets.start(0), offsets.end(0)];
    if (!isCountable({ bytes: chunk, start, end })) return 0;
    // In a stub, a long tag is short, because its content is missing.
    if (!isComplete(chunk, start)) return 0;
    const space = store.rows.space(row);
    let tags = this.#spaces.get(space);
    if (tags === undefined) {
      tags = {
        all: [],
        positions: new Map(),
        hand: 0,
        hasOverflowed: false,
        uncounted: { oldest: 0 },
      };
      this.#spaces.set(space, tags);
    }
    const { all, positions } = tags;
    const hash = hash32(chunk, start, end);
    let position = positions.get(hash);
    if (position !== undefined) {
      const { bytes } = all[position] as Tag;
      if (equalBytes(bytes, 0, bytes.length, chunk, start, end)) return position + 1;
      tags.hasOverflowed = true;
      return 0;
    }
    position = all.length;
    if (position === countedTagsMax) {
      position = tags.hand;
      tags.hand = (position + 1) % countedTagsMax;
      // An id is used once. A kind of job stays, also while it has no tuples.
      const { bytes, tuples, done } = all[position] as Tag;
      if (tuples > 0 || done > 1) {
        tags.hasOverflowed = true;
        return 0;
      }
      positions.delete(hash32(bytes));
    }
    all[position] = new Tag(chunk.slice(start, end), !tags.hasOverflowed);
    positions.set(hash, position);
    return position + 1;
  }
}

function isCountable({ bytes, start, end }: Run): boolean {
  return bytes[start] === StoredTag.STRING && end - start <= countedTagBytesMax;
}
