/**
 * The reads of transactions that have not committed yet (protocol T1, Q8). The leader forgets a read as soon as
 * its answer changes. So a check is valid exactly while its read is here.
 */

import { FieldOffsets, hash32, type Template } from '@tuplet/proto';
import type { CallUse, Charge } from '../../../base/call-memory.ts';
import { DeadlineHeap } from '../../../base/deadline-heap.ts';
import { flatMap } from '../../../base/flat-map.ts';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import { SetMap } from '../../../base/set-map.ts';
import type { Query } from '../../../schema/gen/coordination.ts';
import type { ReadId } from '../../../schema/gen/log.ts';
import type { TupleState } from '../../../schema/gen/results.ts';
import { LockMatcher } from '../../partition/store/lock-matcher.ts';
import type { Row } from '../../partition/store/rows.ts';
import type { RowObserver } from '../../partition/store/tuple-store.ts';
import type { SortedRange } from '../search/sorted-range.ts';
import {
  type IndexEntry,
  placesBytes,
  type Waiting,
  WaitingIndex,
} from '../search/waiting-index.ts';
import { coversRow, noScope, type Reservation, type Scope } from '../wait-queue/reservations.ts';
import type { LeaderContext } from './leader-context.ts';

/** A read is valid for this long, in ms, unless its transaction waits. */
const readMsMax = 30_000;
/** A transaction whose matches are held back by an order or a limit looks again after this time, in ms. */
const heldBackMs = 500;
/** A transaction that has no room to wait runs again after this time, in ms. */
const noRoomMs = 5_000;
/** Memory of a read and its wait, in bytes. */
const readBytes = 2_048;
/** Memory of each tuple in a read, in bytes. A reservation doubles it. */
const tupleBytes = 384;
/** Memory of each absent key in a read, without the key itself, in bytes. */
const keyBytes = 640;
/** `allOf` looks at this many tuples whose lease is over. With more, it assumes a conflict. */
const expiredRowsMax = 4_096;

const offsets = new FieldOffsets();

/** What a read depends on. */
export interface ReadSet extends Scope {
  /** The tuples that it has found, unless a template covers them. */
  readonly tuples: readonly TupleId[];
  /** The keys without a tuple, each as `[tag, key]`, and their hashes. Two keys can have the same hash. */
  readonly absent: readonly Uint8Array[];
  readonly absentHashes: ReadonlySet<number>;
  /** Their matches must not be added, changed or removed. */
  readonly templates: readonly Template[];
  /** For a take: its tuples in order. For one that the transaction has added, see `additionsOf`. */
  readonly taken?: readonly (TupleId | { readonly addedBy: number })[];
  /** For a take: the tag of its `Subject`. */
  readonly takenTag?: number | undefined;
  /** For a take that has found too few: its template. A match that becomes ready counts, too. */
  readonly lacks?: Template | undefined;
  /** Whether an order or a limit may hold matches back from that take. */
  readonly isHeldBack?: boolean;
  /** Whether it has asked only for some states. A change of state is then no conflict, but ends a wait. */
  readonly hasStates?: boolean;
}

export const noReadSet: ReadSet = { ...noScope, absent: [] };

export class OpenRead {
  readonly space: SpaceId;
  readonly counter: number;
  readonly set: ReadSet;
  /** The partition's clock when it got its answer. */
  readAtMs = 0;
  isClosed = false;
  /** T11: keeps newer calls from changing the answer. Set for a take, and after a conflict. It may have lapsed. */
  reservation: Reservation | undefined;
  /** If a run after a conflict has begun with it: the id of that transaction. */
  rerunOf: number | undefined;
  /** Set while its transaction waits. It can then no longer commit. */
  onChanged: ((cause: TupleId | 0) => void) | undefined;
  /** Called when it can no longer commit, at least once. */
  onEnded: (() => void) | undefined;
  listeners: Listener[] = [];
  /** See `ReadSet.hasStates`. */
  hasNewStates = false;
  /** Its user, if that cannot change tuples. */
  readOnlyUser: string | undefined;

  constructor(space: SpaceId, counter: number, set: ReadSet) {
    this.space = space;
    this.counter = counter;
    this.set = set;
  }

  /** The stored tuples of a take. */
  get taken(): TupleId[] | undefined {
    return this.set.taken?.filter((each) => typeof each === 'number');
  }
}

/** The entry of a read among those that watch a template. */
interface Listener extends Waiting {
  readonly read: OpenRead;
  readonly range: SortedRange | undefined;
  entry: IndexEntry | undefined;
}

/** How a read keeps others from changing its answer. */
export type ReservationTerms = Pick<Reservation, 'age' | 'scope' | 'endMs' | 'owner' | 'onEnd'>;

export class OpenReads implements RowObserver {
  readonly #context: LeaderContext;
  readonly #all = new Map<number, OpenRead>();
  readonly #bySpace = new SetMap<SpaceId, OpenRead>();
  readonly #byTuple = new SetMap<TupleId, OpenRead>();
  readonly #byKey = new SetMap<number, OpenRead>();
  readonly #byTemplate: WaitingIndex<Listener>;
  /** The takes with a reservation, by the ids of their transactions. */
  readonly #takes = new SetMap<number, OpenRead>();
  /** The reservations that are kept for a rerun, by transaction id. */
  readonly #keptForReruns = new SetMap<number, Reservation>();
  readonly #skipped = new Set<OpenRead>();
  /** When each read is forgotten, by its counter. */
  readonly #ends = new DeadlineHeap<number>();
  #counter = 0;
  /** Number of reads with `hasStates`. */
  #stateReads = 0;

  constructor(context: LeaderContext) {
    this.#context = context;
    // If an entry changes too much to compare it all, these reads count as changed.
    this.#byTemplate = new WaitingIndex(({ read }) => this.#skipped.add(read), context.comparisons);
  }

  /** Undefined if the read is no longer valid, or belongs to another leader or space. */
  get(space: SpaceId, { leadership, counter }: ReadId): OpenRead | undefined {
    const read = leadership === this.#context.leadership ? this.#all.get(counter) : undefined;
    return read?.space === space && read.onChanged === undefined ? read : undefined;
  }

  /** Like `get`, for all reads of a part. Also notices the leases that have ended without an entry. */
  allOf(space: SpaceId, ids: readonly ReadId[]): OpenRead[] | undefined {
    const found = flatMap(ids, (id) => this.get(space, id) ?? []);
    if (found.length < ids.length) return undefined;
    // A client can repeat a check.
    const reads = found.length > 1 ? [...new Set(found)] : found;
    return reads.length > 0 && this.#hasLostTuple(reads) ? undefined : reads;
  }

  /** Whether nothing has changed what these reads depend on. */
  areValid(reads: readonly OpenRead[]): boolean {
    return !reads.some(({ isClosed }) => isClosed) && !this.#hasLostTuple(reads);
  }

  idOf({ counter }: OpenRead): ReadId {
    const { partition, leadership } = this.#context;
    return { partition, leadership, counter, taken: 0 };
  }

  open(space: SpaceId, set: ReadSet, readOnlyUser?: string): OpenRead {
    const { state, nowMs, charges } = this.#context;
    this.#counter += 1;
    const read = new OpenRead(space, this.#counter, set);
    read.readAtMs = state.timestampMs;
    read.readOnlyUser = readOnlyUser;
    this.#all.set(read.counter, read);
    this.#ends.set(read.counter, nowMs + readMsMax);
    this.#bySpace.add(space, read);
    for (const tuple of set.tuples) this.#byTuple.add(tuple, read);
    for (const key of set.absentHashes) this.#byKey.add(key, read);
    this.#listen(read);
    state.tuples.observers.add(this);
    charges.set(read, chargeOfRead(read, useOf(read)));
    if (set.hasStates) this.#stateReads += 1;
    return read;
  }

  /** T11: reserves the answer of a read. `transaction` is the id of its transaction. */
  reserve(read: OpenRead, transaction: number, terms: ReservationTerms): Reservation {
    const { reservations, charges } = this.#context;
    const { space, taken } = read;
    const { age, scope, endMs, owner } = terms;
    const onEnd = (hasLapsed: boolean): void => {
      this.#takes.delete(transaction, read);
      this.#keptForReruns.delete(transaction, reservation);
      charges.release(reservation);
      terms.onEnd?.(hasLapsed);
    };
    const reservation = reservations.add({ space, age, scope, taken, endMs, owner, onEnd });
    read.reservation = reservation;
    if (taken !== undefined) this.#takes.add(transaction, read);
    charges.set(read, chargeOfRead(read, useOf(read)));
    return reservation;
  }

  /**
   * T11: keeps the reservation of an invalidated read for the rerun, so that newer transactions do not read first and
   * conflict one after the other. Only for the first read of a run: the rerun may not repeat the others.
   */
  #keepForRerun(read: OpenRead): void {
    const { reservation, rerunOf } = read;
    if (rerunOf === undefined || read.taken !== undefined) return;
    if (!this.#context.reservations.has(reservation)) return;
    this.#keptForReruns.add(rerunOf, reservation);
    this.#context.charges.set(reservation, chargeOfRead(read, useOf(read)));
    read.reservation = undefined;
  }

  /** Ends the reservations that were kept for this run of a transaction. */
  beginRerun(space: SpaceId, transaction: number): void {
    for (const reservation of this.#keptForReruns.get(transaction))
      if (reservation.space === space) this.#context.reservations.end(reservation);
  }

  /**
   * Frees what a transaction's takes have reserved but not got, so that its next take does not pass over these tuples.
   * An answer can be lost, and the router can prefer the tuples of other partitions. `taken`: how many it has got, by
   * the counters of its reads. In rare cases, this also ends the reservations of another transaction with the same id.
   */
  keepOnly(space: SpaceId, transaction: number, taken: ReadonlyMap<number, number>): void {
    for (const read of this.#takes.get(transaction)) {
      if (read.space !== space || read.reservation === undefined) continue;
      const count = taken.get(read.counter);
      const surplus = read.set.taken?.slice(count).filter((each) => typeof each === 'number');
      if (count === undefined) this.#unreserve(read);
      else this.#context.locks.leave(read.reservation, surplus ?? []);
    }
  }

  #unreserve({ reservation }: OpenRead): void {
    if (reservation !== undefined) this.#context.reservations.end(reservation);
  }

  close(read: OpenRead): void {
    this.#unreserve(read);
    if (!this.#all.delete(read.counter)) return;
    const { space, set } = read;
    this.#ends.delete(read.counter);
    this.#bySpace.delete(space, read);
    this.#context.charges.release(read);
    if (set.hasStates) this.#stateReads -= 1;
    for (const tuple of set.tuples) this.#byTuple.delete(tuple, read);
    for (const key of set.absentHashes) this.#byKey.delete(key, read);
    for (const listener of read.listeners) this.#byTemplate.remove(listener);
    read.listeners = [];
    read.isClosed = true;
    read.onEnded?.();
  }

  closeAll(space: SpaceId, ids: readonly ReadId[]): void {
    for (const read of flatMap(ids, (id) => this.get(space, id) ?? [])) this.close(read);
  }

  /** Call it when keys of the space mean something else, or it is dropped. */
  invalidateSpace(space: SpaceId): void {
    for (const read of this.#bySpace.get(space)) this.#invalidate(read);
  }

  /**
   * Q8: ends the reservations of these reads, and calls `onChanged` once, when one has changed. Its argument is the
   * tuple that has done so, or 0. Returns a way to stop.
   */
  watch(
    space: SpaceId,
    ids: readonly ReadId[],
    onChanged: (cause: TupleId | 0) => void,
    hasNeed: boolean,
  ): () => void {
    const { charges, parked, nowMs } = this.#context;
    let reads = this.allOf(space, ids);
    if (reads?.some(({ hasNewStates }) => hasNewStates)) reads = undefined;
    let isStopped = false;
    const closeReads = (): void => {
      for (const read of reads ?? []) this.close(read);
      reads = undefined;
    };
    const changed = (cause: TupleId | 0): void => {
      closeReads();
      onChanged(cause);
    };
    if (reads === undefined) this.closeAll(space, ids);
    if (reads === undefined) onChanged(0);
    else if (charges.rejection(space, 'waits') !== undefined) {
      closeReads();
      parked.parkUntil(nowMs + noRoomMs, () => isStopped || onChanged(0));
    }
    for (const read of reads ?? []) {
      read.onChanged = changed;
      read.onEnded?.();
      this.#unreserve(read);
      charges.set(read, chargeOfRead(read, 'waits'));
      // Q9: the leader does not see when an order or a limit frees a match, so the read ends soon and its transaction
      // runs again. `PeriodicReruns` does that for a waiter with a need, but less often.
      if (read.set.isHeldBack && !hasNeed) this.#ends.set(read.counter, nowMs + heldBackMs);
      else this.#ends.delete(read.counter);
    }
    return () => {
      isStopped = true;
      closeReads();
    };
  }

  // Time

  tick(): void {
    const { nowMs, state } = this.#context;
    for (
      let counter = this.#ends.takeDue(nowMs);
      counter !== undefined;
      counter = this.#ends.takeDue(nowMs)
    ) {
      const read = this.#all.get(counter);
      if (read !== undefined) this.#invalidate(read);
    }
    this.#invalidateSkipped();
    if (this.#all.size === 0) state.tuples.observers.delete(this);
  }

  /** Whether ticks have work. A transaction that only waits needs none. */
  get needsTicks(): boolean {
    return this.#ends.size > 0;
  }

  #hasLostTuple(reads: readonly OpenRead[]): boolean {
    const { tuples, timestampMs } = this.#context.state;
    const { rows } = tuples;
    let hasLost = false;
    let left = expiredRowsMax;
    if (tuples.deadlines.nextMs > timestampMs) return false;
    const queries = reads.filter(({ set }) => set.templates.length > 0);
    const matcher = new LockMatcher(tuples);
    if (queries.length > 0)
      tuples.deadlines.visit(timestampMs, (row) => {
        const wasSeen = ({ space, readAtMs, set }: OpenRead): boolean =>
          rows.space(row) === space &&
          rows.leaseEndMs(row) > readAtMs &&
          coversRow(set, row, matcher);
        left -= 1;
        hasLost = left === 0 || (rows.isExpired(row, timestampMs) && queries.some(wasSeen));
        return !hasLost;
      });
    return (
      hasLost ||
      reads.some(({ set }) =>
        set.tuples.some((id) => rows.isExpired(tuples.rowOf(id), timestampMs)),
      )
    );
  }

  // The state calls the following methods from `apply`.

  changed(row: Row, from?: TupleState): void {
    const { rows } = this.#context.state.tuples;
    const wasPresent = from !== undefined && from !== 'handed' && from !== 'prepared';
    if (wasPresent !== rows.isPresent(row)) this.#notice(row, true);
    else if (rows.isReady(row) || this.#stateReads > 0) this.#notice(row, false);
  }

  removed(row: Row): void {
    if (this.#context.state.tuples.rows.isPresent(row)) this.#notice(row, true, true);
  }

  /** `isEdit`: the tuple has come or gone. Otherwise only its state has changed. */
  #notice(row: Row, isEdit: boolean, isLeaving = false): void {
    const { tuples, definitions } = this.#context.state;
    const space = tuples.rows.space(row);
    if (this.#bySpace.get(space).size === 0) return;
    const changed = new Set(isEdit ? this.#byTuple.get(tuples.idOf(row)) : []);
    const key =
      isEdit && !isLeaving && this.#byKey.size > 0
        ? definitions.ofRow(row)?.keys?.keyOfRow(row)
        : undefined;
    for (const read of key ? this.#byKey.get(hash32(key)) : [])
      if (read.space === space) changed.add(read);
    for (const { read, query, range } of this.#listenersOf(row)) {
      if (range?.excludesRow(row)) continue;
      read.hasNewStates ||= read.set.hasStates === true;
      const isLacked = query.template === read.set.lacks && tuples.rows.isReady(row);
      if (isEdit || isLacked || (read.hasNewStates && read.onChanged)) changed.add(read);
    }
    for (const read of changed) {
      if (read.onChanged === undefined) {
        this.#context.conflicts.blame(read.counter, row);
        this.#keepForRerun(read);
      }
      this.#invalidate(read, tuples.idOf(row));
    }
    this.#invalidateSkipped();
  }

  #invalidateSkipped(): void {
    for (const read of this.#skipped) this.#invalidate(read);
    this.#skipped.clear();
  }

  /** Reads a tuple from its file only if a template may match: one entry can change very many. */
  #listenersOf(row: Row): readonly Listener[] {
    const { tuples } = this.#context.state;
    const space = tuples.rows.space(row);
    if (this.#byTemplate.count === 0) return [];
    if (tuples.rows.stubBytes(row) > 0) {
      if (!this.#byTemplate.wantsTuple(space)) return [];
      this.#context.comparisons.add(tuples.rows.size(row));
    }
    const bytes = tuples.bytesOf(row);
    return this.#byTemplate.all(space, bytes, offsets.scan(bytes));
  }

  #invalidate(read: OpenRead, cause: TupleId | 0 = 0): void {
    if (read.isClosed) return;
    this.close(read);
    read.onChanged?.(cause);
  }

  #listen(read: OpenRead): void {
    const { space, set, counter: serial } = read;
    const limited = set.range && set.templates.indexOf(set.range.template);
    for (const [at, template] of set.templates.entries()) {
      const query: Query = { space, template, max: 1, min: 1 };
      const range = at === limited ? set.range : undefined;
      const listener = { read, query, range, priority: 0, sinceMs: 0, serial, entry: undefined };
      this.#byTemplate.add(listener);
      read.listeners.push(listener);
    }
  }
}

/** A user that can only read must not use up the memory for the transactions of writers. */
export function useOf({ readOnlyUser }: { readonly readOnlyUser?: string | undefined }): CallUse {
  return readOnlyUser === undefined ? 'requests' : 'readOnly';
}

function chargeOfRead({ space, set, reservation }: OpenRead, use: CallUse): Charge {
  const { tuples, absent, templates } = set;
  let bytes = readBytes + tuples.length * tupleBytes * (reservation ? 2 : 1);
  for (const key of absent) bytes += keyBytes + key.length;
  for (const template of templates) bytes += readBytes / 4 + placesBytes(template);
  return { space, use, bytes, templates };
}
