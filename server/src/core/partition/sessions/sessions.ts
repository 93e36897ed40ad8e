/**
 * The replicated state of sessions in a partition (protocol S1): the sessions that it serves with
 * their operations, the sessions that have ended recently, and the sessions whose home it is.
 */

import { NumberMap } from '@tuplet/proto';
import { assert, unreachable } from '../../../base/assert.ts';
import type { Sequence, SessionId, SpaceId, TimestampMs } from '../../../base/ids.ts';
import type { StateLimits } from '../../../base/limits.ts';
import type { SessionOperation } from '../../../schema/gen/log.ts';
import type { HandedResult, Rejection, Result } from '../../../schema/gen/results.ts';
import type { Row } from '../store/rows.ts';

/**
 * An unacknowledged tuple adds this many bytes to the total for `sessionBytesMax`, in addition to
 * its contents. So a session can have at most 131,072 of them. Some operations scan all of them,
 * and small tuples take as long as large ones.
 */
const handedTupleBytes = 512;
/** Size of each tuple in the result of a write, in bytes. */
export const writtenTupleBytes = 32;
/** Approximate memory of the objects of a stored result, in bytes. */
const recordBytes = 448;
/**
 * If a session's low watermark rises by at most this many numbers, the partition looks up each one
 * instead of scanning all operations of the session. 64 lookups cost no more than the sorting after
 * a scan.
 */
const lowWatermarkCountedMin = 64;
/**
 * For each operation that the session has in the partition, this is added to
 * `lowWatermarkCountedMin`. A session's operations are spread over all partitions, so most numbers
 * are not found.
 */
const lowWatermarkCountedShare = 8;

/** The stored result of an operation that did not hand over tuples. */
export type ChangeResult = Exclude<Result, HandedResult>;

/** The result of an operation. Never changed, only replaced, because snapshots share it. */
interface OperationRecord {
  /** Rows of tuples that were handed over and are not confirmed by a receipt. */
  readonly handed: readonly Row[];
  /** The result of a change. Never set together with `handed`. */
  readonly change: ChangeResult | undefined;
  /** Size of the result, plus `handedBytes` for each tuple that was handed over. */
  readonly bytes: number;
  /** See SessionOperation. */
  readonly digest?: number | undefined;
  /** The space whose budget `change` counts towards, if known. Snapshots do not contain it. */
  readonly space?: SpaceId | undefined;
}

/**
 * Stored for an operation that the client has closed although its low watermark has not passed it.
 * It can get no result any more.
 */
export const closedOperation: OperationRecord = {
  handed: [],
  change: undefined,
  bytes: 0,
};

/** A session that this partition serves, with its operations. */
export interface KnownSession {
  readonly id: SessionId;
  lowWatermark: Sequence;
  /** By sequence number. Contains the operations that have a result, or are closed. */
  readonly operations: NumberMap<OperationRecord>;
  /** Total size of all operations, in bytes. */
  bytes: number;
  /** Y3: a split may have divided the tuples of the takes up to this one. 0: none. */
  dividedTake: Sequence | 0;
}

/**
 * home[s]: the record of a session at its home partition. Never changed, only replaced, because
 * snapshots share it.
 */
export interface HomeSession {
  readonly id: SessionId;
  readonly leaseMs: number;
  readonly name: string;
  /** The only user that can use the session. Undefined if only administrators can. */
  readonly owner?: string | undefined;
  /** The program that it ends with (semantics 4.34). */
  readonly program?: number | undefined;
  readonly state: 'open' | 'ended';
}

/** How many bytes an unconfirmed tuple of this size adds to the load of its session. */
export function handedBytes(size: number): number {
  return size + handedTupleBytes;
}

const firstSequence = 1 as Sequence;
const noRows: readonly Row[] = [];
const noLists: readonly (readonly Row[])[] = [];

/** How many bytes a result adds to the load of its session: its tuples and a fixed overhead. */
export function resultBytes(result: ChangeResult): number {
  switch (result.kind) {
    case 'written':
      return result.tuples.length * writtenTupleBytes;
    case 'committed':
      return (
        writtenTupleBytes + result.outboxMessages.length * 16 + (result.batch?.ids.length ?? 0) * 8
      );
    case 'cancelled':
    case 'renewed':
      return 16;
    case 'settled':
      return 16 + (result.lost.length + (result.stopped?.length ?? 0)) * 8;
    case 'unchanged':
      return 16 + (result.rejection?.values.join().length ?? 0);
    default:
      return unreachable(result);
  }
}

/**
 * The sessions of a partition. This class does not change tuples. Some methods return rows that the
 * caller must return to the space.
 */
export class Sessions {
  readonly #known = new Map<SessionId, KnownSession>();
  readonly #home = new Map<SessionId, HomeSession>();
  // Invariant: sorted by timestamp. A session is never both known and ended.
  readonly #ended = new Map<SessionId, TimestampMs>();
  /** Memory of the results in each space, in bytes. */
  readonly #held = new NumberMap<number>();
  readonly #markMs: number;
  readonly #operationsMax: number;
  #oldestEndMs = Number.POSITIVE_INFINITY;
  /** Called before a session of `allKnown` changes or ends, while a snapshot is written. */
  beforeChange: ((known: KnownSession) => void) | undefined;
  /** The last session that was looked up, because one entry needs its session about five times. */
  #recent: KnownSession | undefined;

  constructor(limits: Pick<StateLimits, 'endedMarkMs' | 'sessionOperationsMax'>) {
    this.#markMs = limits.endedMarkMs;
    this.#operationsMax = limits.sessionOperationsMax;
  }

  state(session: SessionId): 'known' | 'ended' | 'unknown' {
    if (this.#known.has(session)) return 'known';
    return this.#ended.has(session) ? 'ended' : 'unknown';
  }

  known(session: SessionId): KnownSession | undefined {
    const recent = this.#recent;
    if (recent !== undefined && recent.id === session) return recent;
    const known = this.#known.get(session);
    if (known !== undefined) this.#recent = known;
    return known;
  }

  home(session: SessionId): HomeSession | undefined {
    return this.#home.get(session);
  }

  /** The rows that were handed over to a session, and are not confirmed by a receipt. */
  *handedTo(session: SessionId): Generator<Row> {
    for (const { handed } of this.#known.get(session)?.operations.values() ?? []) yield* handed;
  }

  allKnown(): IterableIterator<KnownSession> {
    return this.#known.values();
  }

  allHome(): IterableIterator<HomeSession> {
    return this.#home.values();
  }

  /** The sessions that have ended, with the time of their end, the oldest first. */
  allEnded(): ReadonlyMap<SessionId, TimestampMs> {
    return this.#ended;
  }

  /** Number of sessions of each kind. The leader rejects new sessions above its limits. */
  get counts(): { readonly known: number; readonly home: number; readonly ended: number } {
    return { known: this.#known.size, home: this.#home.size, ended: this.#ended.size };
  }

  /**
   * Size of a session's results and unconfirmed tuples, in bytes (see `handedBytes`): now, or after
   * its low watermark has risen to `lowWatermark`.
   */
  bytesOf(session: SessionId, lowWatermark: Sequence = firstSequence): number {
    const known = this.known(session);
    if (known === undefined) return 0;
    let { bytes } = known;
    if (lowWatermark <= known.lowWatermark) return bytes;
    for (const sequence of known.operations.keys())
      if (sequence < lowWatermark) bytes -= known.operations.get(sequence)?.bytes ?? 0;
    return bytes;
  }

  /** Approximate memory of the results of all sessions in a space, in bytes. */
  heldFor(space: SpaceId): number {
    return this.#held.get(space) ?? 0;
  }

  /** The same for one session. Scans its operations. */
  heldBy(session: SessionId, space: SpaceId): number {
    let bytes = 0;
    for (const record of this.known(session)?.operations.values() ?? [])
      if (record.space === space) bytes += recordBytes + record.bytes;
    return bytes;
  }

  /**
   * Whether the operation is allowed (protocol E1). The session's low watermark must already be up
   * to date.
   */
  admit(operation: SessionOperation): 'ok' | Rejection {
    const known = this.known(operation.session);
    if (known === undefined)
      return this.#ended.has(operation.session) ? 'ended' : 'unknown-session';
    const { sequence } = operation;
    const lowWatermark = Math.max(known.lowWatermark, operation.lowWatermark);
    if (sequence < lowWatermark) return 'closed';
    const record = known.operations.get(sequence);
    if (sequence <= known.dividedTake && record !== undefined && record.change === undefined)
      return 'divided';
    if (record === closedOperation) return 'closed';
    if (record !== undefined && record.digest !== operation.digest) return 'reused';
    return sequence - lowWatermark < this.#operationsMax ? 'ok' : 'busy';
  }

  /**
   * Raises a session's low watermark, as every entry of the session does. Drops the records of
   * operations below it. Returns the rows that they had, one list per operation, sorted by sequence
   * number. The caller must return them to the space.
   */
  raiseLowWatermark(session: SessionId, lowWatermark: Sequence): readonly (readonly Row[])[] {
    const known = this.known(session);
    if (known === undefined || lowWatermark <= known.lowWatermark) return noLists;
    this.beforeChange?.(known);
    const { operations } = known;
    const held: (readonly Row[])[] = [];
    // Looking up each sequence number is usually cheaper than listing all operations.
    if (
      lowWatermark - known.lowWatermark <=
      lowWatermarkCountedMin + operations.size * lowWatermarkCountedShare
    ) {
      for (
        let at = known.lowWatermark;
        at < lowWatermark && operations.size > 0;
        at = (at + 1) as Sequence
      )
        held.push(this.#forget(known, at));
    } else {
      for (const at of operations.keys() as Sequence[])
        if (at < lowWatermark) held.push(this.#forget(known, at));
    }
    known.lowWatermark = lowWatermark;
    return held.filter((rows) => rows.length > 0);
  }

  /** E1, E2: stores the result of an operation. */
  add(
    { session, sequence }: Pick<SessionOperation, 'session' | 'sequence'>,
    record: OperationRecord,
  ): void {
    const known = this.known(session);
    assert(known !== undefined, 'the session must be known');
    assert(!known.operations.has(sequence), 'an operation must have only one result');
    this.beforeChange?.(known);
    known.operations.set(sequence, record);
    known.bytes += record.bytes;
    this.#hold(record, 1);
  }

  /**
   * E3: if the row was handed over to this operation, removes it from the result and returns true.
   * After the last one, the operation is closed.
   */
  receive(session: SessionId, sequence: Sequence, row: Row, bytes: number): boolean {
    const known = this.known(session);
    const record = known?.operations.get(sequence);
    if (known === undefined || record === undefined) return false;
    const at = record.handed.indexOf(row);
    if (at < 0) return false;
    this.beforeChange?.(known);
    const handed = record.handed.toSpliced(at, 1);
    known.bytes -= bytes;
    const rest = { handed, change: undefined, bytes: record.bytes - bytes, digest: record.digest };
    known.operations.set(sequence, handed.length === 0 ? closedOperation : rest);
    return true;
  }

  /** A tuple that was handed over to this operation has grown by this many bytes, or shrunk. */
  resize(session: SessionId, sequence: Sequence, row: Row, byBytes: number): void {
    const known = this.known(session);
    const record = known?.operations.get(sequence);
    if (known === undefined || !record?.handed.includes(row)) return;
    this.beforeChange?.(known);
    known.bytes += byBytes;
    known.operations.set(sequence, { ...record, bytes: record.bytes + byBytes });
  }

  /**
   * E3: closes an operation and returns the rows that it had. The caller must return them to the
   * space.
   */
  recall(session: SessionId, sequence: Sequence): readonly Row[] {
    const known = this.known(session);
    if (known === undefined || sequence < known.lowWatermark) return noRows;
    if (sequence - known.lowWatermark >= this.#operationsMax) return noRows;
    this.beforeChange?.(known);
    const held = this.#forget(known, sequence);
    known.operations.set(sequence, closedOperation);
    return held;
  }

  /** Y3: stores that this partition may have only some tuples of a take, so that it rejects a repetition. */
  divideTake(session: SessionId, sequence: Sequence | 0): void {
    const known = this.known(session);
    if (known === undefined || sequence <= known.dividedTake) return;
    this.beforeChange?.(known);
    known.dividedTake = sequence;
  }

  /** S1: stores that the session is open, unless it has ended. Returns whether it is open. */
  know(id: SessionId, lowWatermark: Sequence = firstSequence): boolean {
    if (this.#ended.has(id)) return false;
    const operations = new NumberMap<OperationRecord>();
    if (!this.#known.has(id))
      this.#known.set(id, { id, lowWatermark, operations, bytes: 0, dividedTake: 0 });
    return true;
  }

  /**
   * E4: ends a session. Drops its results, marks it as ended, and updates its home
   * record. Returns the rows that it had, one list per operation, sorted by sequence number.
   */
  end(session: SessionId, timestampMs: TimestampMs): readonly (readonly Row[])[] {
    const returned: (readonly Row[])[] = [];
    const known = this.known(session);
    if (known !== undefined) {
      this.beforeChange?.(known);
      for (const record of known.operations.values()) {
        this.#hold(record, -1);
        if (record.handed.length > 0) returned.push(record.handed);
      }
      this.#known.delete(session);
      this.#recent = undefined;
    }
    const home = this.#home.get(session);
    if (home !== undefined) this.#home.set(session, { ...home, state: 'ended' });
    this.mark(session, timestampMs);
    return returned;
  }

  /** Stores that a session has ended. Repeating this does not change the time. */
  mark(session: SessionId, timestampMs: TimestampMs): void {
    if (this.#ended.has(session)) return;
    if (this.#ended.size === 0) this.#oldestEndMs = timestampMs;
    this.#ended.set(session, timestampMs);
  }

  /** Call it when the partition's clock is set. `moved` converts a time to the new clock. */
  moveTimes(moved: (timeMs: number) => number): void {
    for (const [session, endedMs] of this.#ended)
      this.#ended.set(session, moved(endedMs) as TimestampMs);
    this.#oldestEndMs = moved(this.#oldestEndMs);
  }

  /** Opens a session at its home. */
  open(session: HomeSession): void {
    assert(!this.#home.has(session.id), 'a session id must not be reused');
    this.#home.set(session.id, session);
  }

  /** Only for a partition that serves no calls any more. */
  forgetEnded(): void {
    this.#ended.clear();
    this.#oldestEndMs = Number.POSITIVE_INFINITY;
  }

  /** Deletes the home record of an ended session. Does nothing if the session is open. */
  forget(session: SessionId): void {
    const home = this.#home.get(session);
    if (home === undefined || home.state === 'open') return;
    this.#home.delete(session);
  }

  /** S3: forgets sessions that ended long enough ago. */
  endEntry(timestampMs: TimestampMs): void {
    if (this.#oldestEndMs + this.#markMs > timestampMs) return;
    this.#oldestEndMs = Number.POSITIVE_INFINITY;
    for (const [session, endedMs] of this.#ended) {
      if (endedMs + this.#markMs > timestampMs) {
        this.#oldestEndMs = endedMs;
        break;
      }
      this.#ended.delete(session);
    }
  }

  /**
   * Checks counters and records. Expensive, for tests. `bytesOf` returns the `handedBytes` of a
   * row.
   */
  verify(bytesOf: (row: Row) => number): void {
    for (const known of this.#known.values()) {
      assert(!this.#ended.has(known.id), 'an ended session must not be known');
      let bytes = 0;
      for (const sequence of known.operations.keys() as Iterable<Sequence>) {
        const record = known.operations.get(sequence) ?? closedOperation;
        assert(
          sequence >= known.lowWatermark,
          'operations below the low watermark must be removed',
        );
        if (record === closedOperation) continue;
        const handed = record.handed.length > 0;
        assert(handed !== (record.change !== undefined), 'an operation must have one result');
        let own = record.change === undefined ? 0 : resultBytes(record.change);
        for (const row of record.handed) own += bytesOf(row);
        assert(own === record.bytes, 'wrong size of an operation');
        bytes += own;
      }
      assert(bytes === known.bytes, 'wrong size of a session');
    }
    let last = 0;
    for (const endedMs of this.#ended.values()) {
      assert(endedMs >= last, 'marks must be sorted by timestamp');
      last = endedMs;
    }
  }

  /** Deletes the record of an operation. Returns the rows that it had. */
  #forget(known: KnownSession, sequence: Sequence): readonly Row[] {
    const record = known.operations.get(sequence);
    if (record === undefined) return noRows;
    known.bytes -= record.bytes;
    known.operations.delete(sequence);
    this.#hold(record, -1);
    return record.handed;
  }

  #hold({ space, bytes }: OperationRecord, by: 1 | -1): void {
    if (space === undefined) return;
    const held = this.heldFor(space) + by * (recordBytes + bytes);
    if (held === 0) this.#held.delete(space);
    else this.#held.set(space, held);
  }
}
