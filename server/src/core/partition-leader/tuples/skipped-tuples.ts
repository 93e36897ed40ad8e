/** Keeps copies of new tuples that were not compared with waiting reads, so that no read misses one that is gone. */
import { FieldOffsets, MATCHES, missedBy } from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import type { SpaceId } from '../../../base/ids.ts';
import type { Query } from '../../../schema/gen/coordination.ts';
import type { StoredTuple, TupleState } from '../../../schema/gen/results.ts';
import { described, rowContentBytes } from '../../partition/jobs/describe-tuples.ts';
import type { Row } from '../../partition/store/rows.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { rowBytes } from '../search/comparison-costs.ts';

/** Memory for the copies of one space, in bytes. It holds two of the largest requests, or 10,000 small tuples. */
const copiesBytesMax = 8 * 1_024 * 1_024;
/** Memory of a copy without its contents, in bytes. */
const copyBytes = 768;
/** A tuple from a file counts as this many more bytes, so that one entry reads at most 500 of them. */
const fileCopyBytes = 16 * 1_024;
/** A copy that needs no comparison costs as much as comparing this many bytes. */
const passedCopyBytes = rowBytes / 8;

const offsets = new FieldOffsets();

/** What a read waits for. */
export interface Wanting {
  readonly query: Query;
  readonly states: readonly TupleState[];
}

/** Whether a read accepts a tuple with this state and number of failures, if it matches. */
export function accepts({ query, states }: Wanting, state: TupleState, failures: number): boolean {
  return states.includes(state) && (query.failed !== true || failures > 0);
}

/** A tuple as it was when its comparison was skipped. */
interface Copy {
  readonly row: Row;
  readonly tuple: StoredTuple;
  readonly bytes: number;
  readonly after: Link;
}

/** A position between two copies. */
interface Link {
  /** Number of cursors at this position. */
  cursors: number;
  next: Copy | undefined;
}

/** The copies of a space, oldest first. It exists while it has cursors, and begins at the first of them. */
interface Backlog {
  head: Link;
  tail: Link;
  bytes: number;
}

/** The copies that a read has not been compared with. */
interface Cursor {
  readonly backlog: Backlog;
  at: Link;
  /** The tail at the end of the read's last search. The copies before it can be compared. */
  end: Link;
  /** Number of alternatives that do not match the next copy, if its comparison was paused. */
  missed: number;
  /** Whether the read was skipped since its last search. */
  isSkipped: boolean;
}

/**
 * If an entry has compared too much, the remaining reads are skipped and search later. A search finds only the tuples
 * that are still there. So a read whose search finds nothing is also compared with the copies of those that have
 * left or changed (semantics 3.27). The others need no comparison, which keeps a large write cheap.
 */
export class SkippedTuples<Read extends Wanting> {
  readonly #context: LeaderContext;
  readonly #compared: (read: Read, match: StoredTuple | undefined) => void;
  readonly #backlogs = new Map<SpaceId, Backlog>();
  readonly #cursors = new Map<Read, Cursor>();
  /** The reads that are being compared. They take turns, so that a costly template does not hold up the others. */
  readonly #comparing = new Set<Read>();

  /** `compared` gets the first match of a read, or undefined when the comparisons that `compare` began have ended. */
  constructor(
    context: LeaderContext,
    compared: (read: Read, match: StoredTuple | undefined) => void,
  ) {
    this.#context = context;
    this.#compared = compared;
  }

  /** Whether `resume` has work. */
  get hasSlices(): boolean {
    return this.#comparing.size > 0;
  }

  /** Whether a read may match a tuple that it was not compared with. */
  has(read: Read): boolean {
    return this.#cursors.has(read);
  }

  /** Notes that a read was skipped. Call it before `keep`. The read must search, and then call `compare`. */
  add(read: Read): void {
    const cursor = this.#cursors.get(read);
    if (cursor !== undefined) {
      cursor.isSkipped = true;
      return;
    }
    const { space } = read.query;
    const backlog = this.#backlogs.get(space) ?? newBacklog();
    this.#backlogs.set(space, backlog);
    const at = backlog.tail;
    at.cursors += 1;
    this.#cursors.set(read, { backlog, at, end: at, missed: 0, isSkipped: true });
  }

  /** Copies a tuple for the skipped reads of its space. Without room, they find it only if it stays. */
  keep(row: Row): void {
    const { state, charges } = this.#context;
    const { rows } = state.tuples;
    const space = rows.space(row);
    const backlog = this.#backlogs.get(space);
    if (backlog === undefined) return;
    const bytes =
      copyBytes + rowContentBytes(state, row) + (rows.stubBytes(row) > 0 ? fileCopyBytes : 0);
    if (backlog.bytes + bytes > copiesBytesMax || charges.rejection(space, 'requests')) return;
    const tuple = { ...described(state, row), bytes: state.tuples.kept(row).bytes };
    const after = { cursors: 0, next: undefined };
    backlog.tail.next = { row, tuple, bytes, after };
    backlog.tail = after;
    backlog.bytes += bytes;
    charges.set(backlog, { space, use: 'requests', bytes: backlog.bytes });
  }

  /** Call it when the search of a read has found nothing. Returns whether the read must wait for `compared`. */
  compare(read: Read): boolean {
    const cursor = this.#cursors.get(read);
    if (cursor === undefined) return false;
    if (cursor.isSkipped) cursor.end = cursor.backlog.tail;
    cursor.isSkipped = false;
    this.#comparing.add(read);
    return true;
  }

  /** Compares until the meter reaches `end`, but at least once. */
  resume(end: number): void {
    const turnBytes = this.#context.limits.searchSliceRows * rowBytes;
    for (const read of this.#comparing) {
      const cursor = present(this.#cursors.get(read), 'a read that is compared must have a cursor');
      const match = this.#advance(
        read,
        cursor,
        Math.min(end, this.#context.comparisons.bytes + turnBytes),
      );
      this.#comparing.delete(read);
      if (match === undefined && cursor.at !== cursor.end) this.#comparing.add(read);
      else {
        if (match !== undefined || !cursor.isSkipped) this.remove(read);
        this.#compared(read, match);
      }
      if (this.#context.comparisons.bytes >= end) return;
    }
  }

  /** Forgets a read, and the copies that no other one needs. */
  remove(read: Read): void {
    const cursor = this.#cursors.get(read);
    if (cursor === undefined) return;
    this.#cursors.delete(read);
    this.#comparing.delete(read);
    cursor.at.cursors -= 1;
    this.#trim(read.query.space, cursor.backlog);
  }

  /** Moves a cursor towards its end, and returns the first match on the way. */
  #advance(read: Read, cursor: Cursor, end: number): StoredTuple | undefined {
    const { space, template } = read.query;
    cursor.at.cursors -= 1;
    let match: StoredTuple | undefined;
    this.#context.comparisons.add(rowBytes);
    while (match === undefined && cursor.at !== cursor.end) {
      const copy = present(cursor.at.next, 'a cursor must not pass its end');
      const { bytes, state, failures = 0 } = copy.tuple;
      const isCompared = !this.#isUnchanged(copy) && accepts(read, state, failures);
      this.#context.comparisons.add(isCompared ? rowBytes : passedCopyBytes);
      cursor.missed = isCompared
        ? missedBy(
            template,
            bytes,
            offsets.scan(bytes),
            this.#context.comparisons,
            cursor.missed,
            end,
          )
        : template.alternatives.length;
      if (cursor.missed === MATCHES) match = copy.tuple;
      else if (cursor.missed === template.alternatives.length) {
        cursor.at = copy.after;
        cursor.missed = 0;
      }
      if (this.#context.comparisons.bytes >= end) break;
    }
    cursor.at.cursors += 1;
    this.#trim(space, cursor.backlog);
    return match;
  }

  /** Whether searches still see the tuple as it was copied. If it has left and returned, that was a new change. */
  #isUnchanged({ row, tuple }: Copy): boolean {
    const { tuples, timestampMs } = this.#context.state;
    const { rows } = tuples;
    return (
      !rows.isFree(row) &&
      rows.id(row) === tuple.id &&
      rows.revision(row) === tuple.revision &&
      rows.state(row) === tuple.state &&
      !rows.isExpired(row, timestampMs)
    );
  }

  /** Frees the copies before the first cursor. */
  #trim(space: SpaceId, backlog: Backlog): void {
    if (backlog.head.cursors > 0) return;
    const { charges } = this.#context;
    while (backlog.head.cursors === 0 && backlog.head.next !== undefined) {
      backlog.bytes -= backlog.head.next.bytes;
      backlog.head = backlog.head.next.after;
    }
    if (backlog.bytes === 0) charges.release(backlog);
    else charges.set(backlog, { space, use: 'requests', bytes: backlog.bytes });
    if (backlog.head.cursors === 0) this.#backlogs.delete(space);
  }
}

function newBacklog(): Backlog {
  const link = { cursors: 0, next: undefined };
  return { head: link, tail: link, bytes: 0 };
}
