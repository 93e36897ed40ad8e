/** Applies the records of a log in order, and returns the state of each group. */
import { unreachable } from '../../base/assert.ts';
import type { GroupId, LogIndex, Term } from '../../base/ids.ts';
import { Entry, type HardState } from '../../core/raft/message.ts';
import { type DamagePlace, LogDamaged } from './damage.ts';
import { indexZero, type RecoveredGroup, type ReplicaRecord, type SnapshotBase } from './entry.ts';
import { type GroupSummary, type LogRecord, readRecords } from './frame.ts';
import { LogContents } from './log-contents.ts';
import { logFolder } from './segments.ts';

/** Small payloads share buffers of this size, in bytes, because each buffer has a large overhead. */
const copiesBytes = 65_536;

export class Replay {
  readonly contents: LogContents = new LogContents();
  readonly #bases: ReadonlyMap<GroupId, SnapshotBase>;
  /** The entries of each group, without gaps. */
  readonly #entries = new Map<GroupId, Entry[]>();
  #headDue = false;
  /** The unused part of the newest shared buffer. */
  #spare = new Uint8Array(copiesBytes);

  /** Ignores entries that the snapshots in `bases` contain. */
  constructor(bases: ReadonlyMap<GroupId, SnapshotBase>) {
    this.#bases = bases;
  }

  /** Starts a segment. Its first record must be its head. */
  enter(segment: number): void {
    this.contents.enter(segment);
    this.#headDue = true;
  }

  /** Applies the body of a frame. Its memory can be reused afterwards. Throws LogDamaged. */
  take(body: Uint8Array, place: DamagePlace): void {
    const see = (record: LogRecord): void => {
      const wrong = this.#see(record);
      if (wrong !== undefined) throw new LogDamaged(wrong, place);
    };
    if (!readRecords(body, 0, body.length, see)) {
      throw new LogDamaged('a frame has invalid records', place);
    }
    if (this.#headDue) throw new LogDamaged('a segment does not begin with its head', place);
  }

  /** Returns the groups with their entries. Throws LogDamaged if entries are missing. */
  finish(): readonly RecoveredGroup[] {
    return this.groups().map((group) => {
      const found = this.recover(group);
      if (typeof found === 'string') {
        throw new LogDamaged(`group ${group}: ${found}`, { file: logFolder, offset: 0 });
      }
      return found;
    });
  }

  /** The groups with records in the log or a snapshot. */
  groups(): readonly GroupId[] {
    for (const group of this.#bases.keys()) this.contents.of(group);
    return this.contents.states().map(({ group }) => group);
  }

  /** Returns a group with its entries, or a text that says what is missing. */
  recover(group: GroupId): RecoveredGroup | string {
    const state = this.contents.of(group);
    const base = this.#base(group);
    const { index = 0, replica: of = 0 } = this.#bases.get(group) ?? {};
    if (index > 0 && this.contents.count === 0)
      return 'the log has no records, although there is a snapshot';
    // The replica record is on disk before the replica can get a snapshot.
    if (of > (state.replica?.replica ?? 0))
      return `the log does not mention replica ${of}, although there is a snapshot of it`;
    // If a power failure has lost the mark of a snapshot from the leader, the log still continues
    // from that snapshot.
    const replaced = state.isReplacedBy(base);
    const found = replaced ? [] : (this.#entries.get(group) ?? []);
    const entries = found.filter((entry) => entry.index > base.index);
    const lastIndex = replaced ? base.index : state.lastIndex;
    const first = entries[0]?.index ?? lastIndex + 1;
    if (first > base.index + 1)
      return `entries ${base.index + 1} to ${first - 1} are missing from the log and from all usable snapshots`;
    const lastTerm = replaced ? base.term : state.lastTerm;
    return {
      group,
      replica: state.replica,
      hardState: hardStateFor(state.hardState, { base: base.index, lastIndex, lastTerm }),
      snapshotMark: state.mark,
      base: base.index,
      entries,
      lastIndex,
    };
  }

  /**
   * The snapshot that the group continues from, if known. Snapshots of other replicas do not count.
   */
  #base(group: GroupId): SnapshotBase {
    const { replica } = this.contents.of(group);
    const base = this.#bases.get(group);
    const counts = replica?.state !== 'removed' && (base?.replica ?? 0) === (replica?.replica ?? 0);
    return base !== undefined && counts ? base : { group, index: indexZero, term: 0 };
  }

  /** Applies a record. Returns what is wrong with it, or undefined. */
  #see(record: LogRecord): string | undefined {
    if (record.kind === 'head') return this.#seeHead(record.segment, record.groups);
    if (this.#headDue) return 'a segment does not begin with its head';
    switch (record.kind) {
      case 'entry':
        return this.#seeEntry(record.group, record.entry);
      case 'mark': {
        const { group } = record.mark;
        if (record.resets) this.#clear(group);
        this.contents.of(group).seeMark(record.mark, record.resets);
        return undefined;
      }
      case 'hard-state':
        this.contents.of(record.group).hardState = record.state;
        return undefined;
      case 'replica':
        return this.#seeReplica(record.replica);
      default:
        return unreachable(record);
    }
  }

  #seeReplica(record: ReplicaRecord): string | undefined {
    const { group, replica } = record;
    const state = this.contents.of(group);
    if (!state.admitsReplica(record)) return `replica ${replica} of group ${group} is out of order`;
    this.#clear(group);
    state.seeReplica(record);
    return undefined;
  }

  /** Drops all data of a group. */
  #clear(group: GroupId): void {
    this.#entries.delete(group);
    this.contents.void(group, 1);
  }

  #seeHead(segment: number, groups: readonly GroupSummary[]): string | undefined {
    if (!this.#headDue || this.contents.newest !== segment)
      return 'a segment head is in the wrong place';
    this.#headDue = false;
    if (this.contents.count === 1) {
      for (const summary of groups) this.contents.of(summary.group).restore(summary);
    }
    // The head contains the result of all earlier records, so it must match them.
    else if (!sameSummaries(groups, this.contents.states())) {
      return 'a segment head contradicts the frames before it';
    }
    return undefined;
  }

  #seeEntry(group: GroupId, entry: Entry): string | undefined {
    const state = this.contents.of(group);
    if (!state.admits(entry)) return `entry ${entry.index} of group ${group} is out of order`;
    if (entry.index <= state.lastIndex) this.contents.void(group, entry.index);
    state.add(entry);
    let entries = this.#entries.get(group);
    if (entries === undefined) {
      entries = [];
      this.#entries.set(group, entries);
    }
    const first = entries[0];
    if (first !== undefined && entry.index < first.index + entries.length) {
      entries.length = Math.max(0, entry.index - first.index);
    }
    // Snapshots contain most entries of a log. Copies of those would be garbage beside the full state.
    if (entry.index > this.#base(group).index)
      entries.push(new Entry(entry.term, entry.index, entry.kind, this.#copy(entry.payload)));
    return undefined;
  }

  #copy(payload: Uint8Array): Uint8Array {
    const { length } = payload;
    if (length > copiesBytes / 8) return payload.slice();
    if (length > this.#spare.length) this.#spare = new Uint8Array(copiesBytes);
    const copy = this.#spare.subarray(0, length);
    this.#spare = this.#spare.subarray(length);
    copy.set(payload);
    return copy;
  }
}

/**
 * Makes a hard state consistent with the log. The commit index must include the snapshot and must
 * not exceed the last entry. The log can have a later term than the hard state, if a snapshot from
 * the leader arrived before that term was written. The replica has not voted in that term.
 */
function hardStateFor(
  hardState: HardState,
  log: { base: LogIndex; lastIndex: LogIndex; lastTerm: Term | 0 },
): HardState {
  const commit = Math.min(Math.max(hardState.commit, log.base), log.lastIndex);
  if (log.lastTerm <= hardState.term) return { ...hardState, commit };
  return { ...hardState, term: log.lastTerm, vote: 0, commit };
}

function sameSummaries(ones: readonly GroupSummary[], others: readonly GroupSummary[]): boolean {
  const numbers = ({
    group,
    hardState,
    mark,
    previousMark,
    lastIndex,
    lastTerm,
    replica,
  }: GroupSummary): unknown => [
    [group, replica?.replica, replica?.state],
    [hardState.term, hardState.vote, hardState.commit],
    [mark.index, mark.term, previousMark.index, previousMark.term, lastIndex, lastTerm],
  ];
  return JSON.stringify(ones.map(numbers)) === JSON.stringify(others.map(numbers));
}
