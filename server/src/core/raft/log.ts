/** The log of a replica in memory: which entries are written, committed and applied. */
import { assert, present } from '../../base/assert.ts';
import {
  type Entry,
  EntryKind,
  entryBytes,
  type HardState,
  noEntries,
  type Snapshot,
} from './message.ts';

/** The contents of the disk at the start. */
export interface StoredLog {
  readonly hardState: HardState;
  /** The index before the first entry, and its term. Both are 0 if nothing was compacted. */
  readonly baseIndex: number;
  readonly baseTerm: number;
  readonly entries: readonly Entry[];
  /** The newest snapshot. Null if there is none. */
  readonly snapshot: Snapshot | null;
}

/** Returned as the term of a compacted index. */
const compacted = -1;
/** Returned as the term of an index after the end of the log. */
const unavailable = -2;

/** The part of the log that must be written to the disk. */
export interface Unwritten {
  readonly entries: readonly Entry[];
  /** A snapshot from the leader to install. Null if there is none. */
  readonly snapshot: Snapshot | null;
  /** The end of the log when the write was created. */
  readonly lastIndex: number;
  /**
   * How often entries had been replaced by then. If none were since, everything up to `lastIndex` is
   * on disk when the write is complete. Otherwise a later write replaces some of these entries, and
   * only that write counts.
   */
  readonly cuts: number;
}

/**
 * The log of a replica, from some index on, in memory. The caller writes it to the disk.
 *
 * Invariant: entries[i] has index `base + 1 + i`; applied ≤ committed ≤ lastIndex; durable ≤
 * written ≤ lastIndex.
 */
export class RaftLog {
  #baseIndex: number;
  #baseTerm: number;
  #entries: Entry[];
  /** The newest snapshot of this replica's state machine. */
  #snapshot: Snapshot | null;
  #isSnapshotWanted = false;
  /** Entries up to this index are on the disks of a majority and never change. */
  committed: number;
  /** The state machine has applied the entries up to this index. */
  applied: number;
  /** Entries up to this index are on this replica's disk. */
  durable: number;
  /** The caller has received the entries up to this index to write them. */
  #written: number;
  /** How often entries were replaced. */
  #cuts = 0;
  /** A snapshot from the leader that is accepted and not installed yet. */
  incoming: Snapshot | null = null;
  #isIncomingNew = false;

  constructor(stored: StoredLog, applied: number) {
    const { baseIndex, hardState } = stored;
    this.#baseIndex = baseIndex;
    this.#baseTerm = stored.baseTerm;
    this.#entries = [...stored.entries];
    this.#snapshot = stored.snapshot;
    this.committed = Math.max(baseIndex, hardState.commit);
    this.applied = Math.max(baseIndex, applied);
    this.durable = this.lastIndex;
    this.#written = this.durable;
    assert(this.applied <= this.committed, 'only committed entries can be applied');
    assert(this.committed <= this.lastIndex, 'committed entries must be in the log');
  }

  get firstIndex(): number {
    return this.#baseIndex + 1;
  }

  get lastIndex(): number {
    return this.#baseIndex + this.#entries.length;
  }

  get lastTerm(): number {
    return this.term(this.lastIndex);
  }

  /** The term of the entry at an index. `compacted` or `unavailable` outside the log. */
  term(index: number): number {
    const at = index - this.#baseIndex;
    if (at <= 0) return at < 0 ? compacted : this.#baseTerm;
    return this.#entries[at - 1]?.term ?? unavailable;
  }

  /**
   * Whether a log that ends with this entry is at least as current as this one (Ongaro 2014
   * §3.6.1).
   */
  isUpToDate(lastIndex: number, lastTerm: number): boolean {
    const term = this.lastTerm;
    return lastTerm > term || (lastTerm === term && lastIndex >= this.lastIndex);
  }

  /** The entry at an index, which must be in the log. */
  entry(index: number): Entry {
    return present(this.#entries[index - this.#baseIndex - 1], 'the entry must be in the log');
  }

  /** The entries from `low` on that fit into `bytesMax`, but at least one if there is any. */
  entriesFrom(low: number, bytesMax: number): readonly Entry[] {
    const from = low - this.firstIndex;
    assert(from >= 0, 'the entries must not be compacted');
    const { length } = this.#entries;
    if (from >= length) return noEntries;
    let end = from;
    for (let bytes = 0; end < length; end += 1) {
      bytes += entryBytes(this.#entries[end] as Entry);
      if (bytes > bytesMax && end > from) break;
    }
    return this.#entries.slice(from, end);
  }

  /**
   * Adds entries, from position `start` of the array on. They replace existing entries from the
   * first of them on.
   */
  append(entries: readonly Entry[], start = 0): void {
    const from = present(entries[start], 'there must be an entry to append').index;
    const kept = from - this.firstIndex;
    assert(from > this.committed, 'a committed entry must not be replaced');
    assert(kept <= this.#entries.length, 'the log must have no gaps');
    if (kept < this.#entries.length) {
      this.#entries.length = kept;
      this.#written = Math.min(this.#written, from - 1);
      this.durable = Math.min(this.durable, from - 1);
      this.#cuts += 1;
    }
    for (let at = start; at < entries.length; at += 1) this.#entries.push(entries[at] as Entry);
  }

  /**
   * Adds a leader's entries after (`previous`, `previousTerm`). Returns the last index at which the
   * log now equals the leader's, or -1 if the logs differ at `previous`. Equal entries stay: a
   * delayed message must not remove entries that a newer one has added.
   */
  maybeAppend(
    previous: number,
    previousTerm: number,
    entries: readonly Entry[],
    leaderCommit: number,
  ): number {
    if (this.term(previous) !== previousTerm) return -1;
    for (let at = 0; at < entries.length; at += 1) {
      const { index, term } = entries[at] as Entry;
      assert(index === previous + 1 + at, 'the entries of a message must be consecutive');
      if (this.term(index) === term) continue;
      this.append(entries, at);
      break;
    }
    const last = previous + entries.length;
    this.commitTo(Math.min(leaderCommit, last));
    return last;
  }

  /**
   * Returns the highest index up to `index` at which this log can equal one that has `term` at
   * `index`.
   */
  lastPossibleMatch(index: number, term: number): number {
    let at = index;
    // Stops at compacted entries, because their term is -1.
    while (at > 0 && this.term(at) > term) at -= 1;
    return at;
  }

  /** Raises the commit index. */
  commitTo(index: number): void {
    if (index <= this.committed) return;
    assert(index <= this.lastIndex, 'only existing entries can be committed');
    this.committed = index;
  }

  /** Adds an entry of this replica as the leader. */
  push(entry: Entry): void {
    this.#entries.push(entry);
  }

  /** Number of entries that the caller has not received yet. */
  get unwrittenCount(): number {
    return this.lastIndex - this.#written;
  }

  /** Whether there are entries or a snapshot that the caller has not received yet. */
  get isUnwritten(): boolean {
    return this.#written < this.lastIndex || this.#isIncomingNew;
  }

  /**
   * Returns the entries and the snapshot that the caller has not received yet, to write them. Call
   * `stored` when the write is complete.
   */
  takeUnwritten(): Unwritten {
    const snapshot = this.#isIncomingNew ? this.incoming : null;
    const entries = this.#entries.slice(this.#written - this.#baseIndex);
    this.#isIncomingNew = false;
    this.#written = this.lastIndex;
    return { entries, snapshot, lastIndex: this.#written, cuts: this.#cuts };
  }

  /** A write and all earlier ones are on disk. */
  stored({ lastIndex, cuts }: Pick<Unwritten, 'lastIndex' | 'cuts'>): void {
    if (cuts === this.#cuts) this.durable = Math.max(this.durable, lastIndex);
  }

  /**
   * The last index that can be applied: committed, and on this replica's own disk. An accepted
   * snapshot must be installed first.
   */
  get appliable(): number {
    return this.incoming === null ? Math.min(this.committed, this.durable) : this.applied;
  }

  /** The last change of the configuration in a range of indexes. */
  lastChange(after: number, upTo: number): Entry | undefined {
    for (let index = upTo; index > after && index >= this.firstIndex; index -= 1) {
      const entry = this.entry(index);
      if (entry.kind === EntryKind.change) return entry;
    }
    return undefined;
  }

  /** A snapshot from the leader replaces the log. It is installed later. */
  restore(snapshot: Snapshot): void {
    this.incoming = snapshot;
    this.#isIncomingNew = true;
    this.#baseIndex = snapshot.index;
    this.#baseTerm = snapshot.term;
    this.#entries = [];
    this.#cuts += 1;
    this.committed = snapshot.index;
    this.durable = snapshot.index;
    this.#written = snapshot.index;
  }

  /** The accepted snapshot is on disk, and the state machine has loaded it. */
  installed(snapshot: Snapshot): void {
    if (this.incoming === snapshot) this.incoming = null;
    this.#snapshot = snapshot;
    this.#isSnapshotWanted = false;
    this.applied = snapshot.index;
  }

  /**
   * The newest snapshot, for a follower. Returns null if it ends before `indexMin`, or if the log does
   * not continue from it. The caller must then write a new one.
   */
  snapshot(indexMin = 0): Snapshot | null {
    const snapshot = this.#snapshot;
    if (snapshot !== null && snapshot.index >= Math.max(this.#baseIndex, indexMin)) return snapshot;
    this.#isSnapshotWanted = true;
    return null;
  }

  /** Whether a follower needed a snapshot when there was no usable one. */
  get isSnapshotWanted(): boolean {
    return this.#isSnapshotWanted;
  }

  /**
   * Uses a snapshot that this replica has written, and removes the entries up to `keptAfter`. Does
   * nothing if there is a newer one.
   */
  compact(snapshot: Snapshot, keptAfter: number = snapshot.index): void {
    assert(snapshot.index <= this.applied, 'only applied entries can be compacted');
    if (this.#snapshot !== null && snapshot.index <= this.#snapshot.index) return;
    const term = this.term(snapshot.index);
    assert(term === compacted || term === snapshot.term, 'the snapshot must belong to this log');
    this.#snapshot = snapshot;
    this.#isSnapshotWanted = false;
    this.trim(Math.min(keptAfter, snapshot.index));
  }

  /** Removes applied entries up to an index. Followers that still need them get a snapshot. */
  trim(index: number): void {
    if (index <= this.#baseIndex) return;
    assert(index <= this.applied, 'only applied entries can be compacted');
    this.#baseTerm = this.term(index);
    if (index === this.lastIndex) this.#entries = [];
    else this.#entries.splice(0, index - this.#baseIndex);
    this.#baseIndex = index;
  }
}
