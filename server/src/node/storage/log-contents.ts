/** What the log contains: the current state of each group, and the entries of each segment. */
import type { GroupId, LogIndex, Term } from '../../base/ids.ts';
import { groupMax } from '../../base/limits.ts';
import type { Entry, HardState } from '../../core/raft/message.ts';
import { indexZero, type ReplicaRecord, type SnapshotMark } from './entry.ts';
import type { GroupSummary } from './frame.ts';
import { logFolder, segmentName } from './segments.ts';

/** A group that still needs the oldest segment. */
export interface Holder {
  readonly group: GroupId;
  /**
   * What must happen before the segment can be removed. `snapshot`: the group needs a newer
   * snapshot. If it has applied nothing since the newest one, call `repeat` with its uncommitted
   * entries instead. `repeated-mark`: the newest snapshot is enough. Verify it and append its mark
   * again.
   */
  readonly needs: 'snapshot' | 'repeated-mark';
}

interface SegmentContent {
  readonly number: number;
  /** Highest index of each group's valid entries in this segment. 0 if there are none. */
  readonly highest: Float64Array;
  /** The offset after its last durable frame. */
  end: number;
  /** Whether it has an entry, also a replaced one. */
  hasEntries: boolean;
}

/**
 * All groups in a log, and its segments. They show which segments can be removed. The last segment
 * may not have a file yet.
 */
export class LogContents {
  readonly #groups: (GroupState | undefined)[] = new Array(groupMax + 1).fill(undefined);
  /** The segments with frames, the oldest first. */
  readonly #segments: SegmentContent[] = [];
  /** For each group, the index up to which its log is no longer needed. */
  readonly #floors = new Map<GroupId, LogIndex>();

  find(group: GroupId): GroupState | undefined {
    return this.#groups[group];
  }

  /** Adds the group if it is unknown. The next head then lists it, so a record of it must come first. */
  of(group: GroupId): GroupState {
    const known = this.#groups[group];
    if (known !== undefined) return known;
    const state = new GroupState(group, this.#segments);
    this.#groups[group] = state;
    return state;
  }

  /** The states of all groups, sorted by group. */
  states(): readonly GroupSummary[] {
    return this.#groups.filter((state) => state !== undefined);
  }

  /** Number of segments. */
  get count(): number {
    return this.#segments.length;
  }

  /** Number of the oldest segment. Undefined if there is none. */
  get oldest(): number | undefined {
    return this.#segments[0]?.number;
  }

  /** Number of the newest segment. 0 if there is none. */
  get newest(): number {
    return this.#segments.at(-1)?.number ?? 0;
  }

  /** Whether the newest segment has an entry, also a replaced one. */
  get hasNewEntries(): boolean {
    return this.#segments.at(-1)?.hasEntries === true;
  }

  /** From now on, frames are written to this segment. */
  enter(number: number): void {
    this.#segments.push({
      number,
      highest: new Float64Array(groupMax + 1),
      end: 0,
      hasEntries: false,
    });
  }

  /** A frame that ends at this offset of a segment is on disk. */
  setEnd(segment: number, end: number): void {
    const found = this.#segments.findLast(({ number }) => number === segment);
    if (found !== undefined) found.end = end;
  }

  /** The offset after the last durable frame of a segment. 0 if it has none. */
  endOf(segment: number): number {
    return this.#segments.find(({ number }) => number === segment)?.end ?? 0;
  }

  dropOldest(): void {
    this.#segments.shift();
  }

  /**
   * Marks a group's entries from an index on as replaced, in the segments from `from` to `to`
   * (exclusive). For older segments, call this only when the record that replaces them is on disk.
   * Otherwise such a segment could be removed too early, and a power failure could then lose that
   * record.
   */
  void(group: GroupId, index: number, segments: { from?: number; to?: number } = {}): void {
    const { from = 0, to = Number.POSITIVE_INFINITY } = segments;
    for (const { number, highest } of this.#segments) {
      if (number < from || number >= to) continue;
      if ((highest[group] ?? 0) >= index) highest[group] = index - 1;
    }
  }

  /**
   * Sets the index up to which a group's log is no longer needed. Call it when the record that
   * allows this is on disk.
   */
  setFloor(group: GroupId, index: LogIndex): void {
    this.#floors.set(group, index);
  }

  /** The file that contains an entry of a group. The log folder if there is none. */
  fileOf(group: GroupId, index: LogIndex): string {
    const found = this.#segments.find(({ highest }) => (highest[group] ?? 0) >= index);
    return found === undefined ? logFolder : segmentName(found.number);
  }

  /** The groups that still need the oldest segment. Empty if it is the only segment. */
  holders(): readonly Holder[] {
    const oldest = this.#segments[0];
    if (oldest === undefined || this.#segments.length === 1) return [];
    const holders: Holder[] = [];
    for (const { group, mark } of this.states()) {
      const highest = oldest.highest[group] ?? 0;
      if (highest <= (this.#floors.get(group) ?? 0)) continue;
      holders.push({ group, needs: mark.index >= highest ? 'repeated-mark' : 'snapshot' });
    }
    return holders;
  }
}

/** Entries next to each other with the same term, from an index on. */
interface TermRun {
  readonly from: LogIndex;
  readonly term: Term | 0;
}

const noState: HardState = { term: 0, vote: 0, commit: 0 };

/** The state of one group. Invariant: previousMark.index <= mark.index <= lastIndex. */
class GroupState implements GroupSummary {
  readonly group: GroupId;
  readonly #segments: readonly SegmentContent[];
  replica: ReplicaRecord | undefined;
  hardState: HardState = noState;
  mark: SnapshotMark;
  previousMark: SnapshotMark;
  lastIndex: LogIndex = indexZero;
  lastTerm: Term | 0 = 0;
  /**
   * The terms of the entries above `mark`, sorted. Heads of segments do not contain them: entries
   * above the newest mark are still in the log, so recovery finds all their terms.
   */
  #terms: TermRun[] = [];

  constructor(group: GroupId, segments: readonly SegmentContent[]) {
    this.group = group;
    this.#segments = segments;
    this.mark = { group, index: indexZero, term: 0 };
    this.previousMark = this.mark;
  }

  /**
   * Whether an entry can come next. It must leave no gap, and must not replace entries that a
   * snapshot contains.
   */
  admits(entry: Entry): boolean {
    if (!this.isLiving) return false;
    return entry.index <= this.lastIndex + 1 && entry.index > this.mark.index;
  }

  /** Whether the group accepts entries, hard states and marks. False after a tombstone. */
  get isLiving(): boolean {
    return this.replica?.state !== 'removed';
  }

  /** Adds an entry, which is in the newest segment. It can replace the last ones. */
  add({ index, term }: Entry): void {
    const newest = this.#segments[this.#segments.length - 1];
    if (newest !== undefined) {
      newest.highest[this.group] = index;
      newest.hasEntries = true;
    }
    if (index <= this.lastIndex) {
      while ((this.#terms.at(-1)?.from ?? 0) >= index) this.#terms.pop();
      this.lastTerm = this.#terms.at(-1)?.term ?? 0;
    }
    if (term !== this.lastTerm) this.#terms.push({ from: index, term });
    this.lastIndex = index;
    this.lastTerm = term;
  }

  /**
   * Whether a mark replaces the whole log. That is so if the log ends before the mark, or has an
   * entry with another term there (Ongaro 2014 §5.1). Entries up to the newest mark are committed,
   * so they cannot differ.
   */
  isReplacedBy(mark: SnapshotMark): boolean {
    if (mark.index <= this.mark.index) return false;
    if (mark.index > this.lastIndex) return true;
    const term = this.#terms.findLast(({ from }) => from <= mark.index)?.term;
    return term !== undefined && term !== mark.term;
  }

  /**
   * Applies a mark. If it is above the newest one, it becomes the newest. If it has the same index,
   * the previous snapshot is no longer needed. If it is lower, the newer snapshot cannot be used.
   */
  seeMark(mark: SnapshotMark, resets: boolean): void {
    if (resets) {
      this.lastIndex = mark.index;
      this.lastTerm = mark.term;
      this.#terms = [{ from: mark.index, term: mark.term }];
    }
    if (mark.index >= this.mark.index) this.previousMark = this.mark;
    else if (mark.index < this.previousMark.index) this.previousMark = mark;
    this.mark = mark;
    while ((this.#terms[1]?.from ?? Number.POSITIVE_INFINITY) <= mark.index + 1)
      this.#terms.shift();
  }

  /**
   * Whether this record can come next. Replica numbers must grow, the previous replica must have
   * been removed, and a group with data but without a replica cannot get one.
   */
  admitsReplica({ replica, state }: ReplicaRecord): boolean {
    const known = this.replica?.replica ?? 0;
    if (state === 'removed') return replica >= known;
    return replica > known && (known > 0 ? !this.isLiving : this.#isEmpty());
  }

  /**
   * Applies a replica record. The group is empty when a replica starts and after it was removed.
   */
  seeReplica(record: ReplicaRecord): void {
    this.replica = record;
    this.hardState = noState;
    this.mark = { group: this.group, index: indexZero, term: 0 };
    this.previousMark = this.mark;
    this.lastIndex = indexZero;
    this.lastTerm = 0;
    this.#terms = [];
  }

  /** Replaces the state by the one in a segment's head. */
  restore(summary: GroupSummary): void {
    this.replica = summary.replica;
    this.hardState = summary.hardState;
    this.mark = summary.mark;
    this.previousMark = summary.previousMark;
    this.lastIndex = summary.lastIndex;
    this.lastTerm = summary.lastTerm;
    this.#terms = [{ from: summary.lastIndex, term: summary.lastTerm }];
  }

  #isEmpty(): boolean {
    return this.lastIndex === 0 && this.hardState.term === 0;
  }
}
