/**
 * The reads of transactions that have not committed yet (protocol T1, T9). The leader forgets a read as soon as
 * its answer changes. So a check is valid exactly while its read is here.
 */
import { FieldOffsets, hash32, matching, type Template } from '@tuplet/proto';
import type { CallUse, Charge } from '../../../base/call-memory.ts';
import { DeadlineHeap } from '../../../base/deadline-heap.ts';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import { SetMap } from '../../../base/set-map.ts';
import type { Query } from '../../../schema/gen/coordination.ts';
import type { ReadId } from '../../../schema/gen/log.ts';
import type { TupleState } from '../../../schema/gen/results.ts';
import { LockMatcher } from '../../partition/store/lock-matcher.ts';
import { noRow, type Row } from '../../partition/store/rows.ts';
import type { RowObserver } from '../../partition/store/tuple-store.ts';
import { type Place, placesBytes, type Waiting, WaitingIndex } from '../search/waiting-index.ts';
import type { LeaderContext } from './leader-context.ts';

/** A read is valid for this long, in ms, unless its transaction waits. */
const readMsMax = 30_000;
/** A transaction whose matches are held back by an order or a limit looks again after this time, in ms. */
const heldBackMs = 500;
/** If a new tuple is still there this long after it has woken a transaction, it wakes twice as many more. In ms. */
const wakeMoreMs = 50;
/** A transaction that has no room to wait runs again after this time, in ms. */
const noRoomMs = 5_000;
/** Memory of a read and its wait, in bytes. */
const readBytes = 2_048;
/** Memory of each tuple in a read, in bytes. A hold doubles it. */
const tupleBytes = 384;
/** Memory of each absent key in a read, without the key itself, in bytes. */
const keyBytes = 640;
/** `allOf` looks at this many tuples whose lease is over. With more, it assumes a conflict. */
const expiredRowsMax = 4_096;

const offsets = new FieldOffsets();

/** What a read depends on. */
export interface ReadSet {
  /** The tuples that it has found, unless a template covers them. */
  readonly tuples: readonly TupleId[];
  /** The keys without a tuple, each as `[tag, key]`, and their hashes. Two keys can have the same hash. */
  readonly absent: readonly Uint8Array[];
  readonly absentHashes: ReadonlySet<number>;
  /** Their matches must not be added, changed or removed. */
  readonly templates: readonly Template[];
  /** For a take: its tuples in order. For one that the transaction has added, see `additionsOf`. */
  readonly taken?: readonly (TupleId | { readonly addedBy: number })[];
  /** For a take that has found too few: its template. A match that becomes ready counts, too. */
  readonly lacks?: Template | undefined;
  /** Whether a hold covers `lacks`. It does only after a conflict, because most such takes wait for a match. */
  readonly holdsLack?: boolean;
  /** Whether an order or a limit may hold matches back from that take. */
  readonly isHeldBack?: boolean;
  /** Whether it has asked only for some states. A change of state is then no conflict, but ends a wait. */
  readonly hasStates?: boolean;
}

export class OpenRead {
  readonly space: SpaceId;
  /** T12: 0 once its hold no longer gives way to any transaction. */
  age: number;
  readonly counter: number;
  readonly set: ReadSet;
  /** The partition's clock when it got its answer. */
  readAtMs = 0;
  /** `offered` while it holds, like a take with an offer. */
  state: 'offered' | 'open' | 'closed' = 'open';
  /** Orders its hold among the waiting calls. */
  serial = 0;
  /** Number of entries in flight that rely on its hold. */
  pins = 0;
  /** Set while its transaction waits. It can then no longer commit. */
  onChanged: (() => void) | undefined;
  listeners: Listener[] = [];
  /** See `ReadSet.hasStates`. */
  hasNewStates = false;
  /** Its user, if that cannot change tuples. */
  readOnlyUser: string | undefined;

  constructor(space: SpaceId, age: number, counter: number, set: ReadSet) {
    this.space = space;
    this.age = age;
    this.counter = counter;
    this.set = set;
  }

  /** The stored tuples of a take. */
  get locked(): TupleId[] {
    return this.set.taken?.filter((each) => typeof each === 'number') ?? [];
  }
}

/** The place of a read among those that watch a template. */
interface Listener extends Waiting {
  readonly read: OpenRead;
  readonly index: WaitingIndex<Listener>;
  place: Place | undefined;
}

/** A tuple that has woken waiting takes. */
interface Waking {
  atMs: number;
  count: number;
  /** Newer reads have seen the tuple. */
  readonly counterMax: number;
}

export class OpenReads implements RowObserver {
  readonly #context: LeaderContext;
  readonly #all = new Map<number, OpenRead>();
  readonly #bySpace = new SetMap<SpaceId, OpenRead>();
  readonly #byTuple = new SetMap<TupleId, OpenRead>();
  readonly #byKey = new SetMap<number, OpenRead>();
  // If an entry changes too much to compare it all, these reads count as changed.
  readonly #byTemplate = new WaitingIndex<Listener>(({ read }) => this.#skipped.add(read));
  /** The takes of waiting transactions. A new match wakes only the first one. */
  readonly #waitingTakes = new WaitingIndex<Listener>(({ read }) => this.#skipped.add(read));
  readonly #skipped = new Set<OpenRead>();
  readonly #waking = new Map<TupleId, Waking>();
  /** When each read is forgotten, by its counter. */
  readonly #ends = new DeadlineHeap<number>();
  #counter = 0;
  /** Number of reads with `hasStates`. */
  #stateReads = 0;

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  /** Undefined if the read is no longer valid, or belongs to another leader or space. */
  get(space: SpaceId, { leadership, counter }: ReadId): OpenRead | undefined {
    const read = leadership === this.#context.leadership ? this.#all.get(counter) : undefined;
    return read?.space === space && read.onChanged === undefined ? read : undefined;
  }

  /** Like `get`, for all reads of a part. Also notices the leases that have ended without an entry. */
  allOf(space: SpaceId, ids: readonly ReadId[]): OpenRead[] | undefined {
    const found = ids.flatMap((id) => this.get(space, id) ?? []);
    if (found.length < ids.length) return undefined;
    // A client can repeat a check.
    const reads = found.length > 1 ? [...new Set(found)] : found;
    return reads.length > 0 && this.#hasLostTuple(reads) ? undefined : reads;
  }

  idOf({ counter }: OpenRead): ReadId {
    const { partition, leadership } = this.#context;
    return { partition, leadership, counter, taken: 0 };
  }

  /** With `holdMs`, newer transactions and takes must not change the read for that long. */
  open(space: SpaceId, age: number, set: ReadSet, holdMs: number, readOnlyUser?: string): OpenRead {
    const { state, nowMs, holds, charges } = this.#context;
    this.#counter += 1;
    const read = new OpenRead(space, age, this.#counter, set);
    read.readAtMs = state.timestampMs;
    read.readOnlyUser = readOnlyUser;
    this.#all.set(read.counter, read);
    this.#ends.set(read.counter, nowMs + readMsMax);
    this.#bySpace.add(space, read);
    for (const tuple of set.tuples) this.#byTuple.add(tuple, read);
    for (const key of set.absentHashes) this.#byKey.add(key, read);
    this.#listen(read, set.templates, this.#byTemplate);
    state.tuples.observers.add(this);
    if (holdMs > 0) holds.add(read, holdMs);
    charges.set(read, chargeOfRead(read, useOf(read)));
    if (set.hasStates) this.#stateReads += 1;
    return read;
  }

  /** A hold for a read that has no answer yet. Changes do not end it. */
  reserve(space: SpaceId, age: number, set: ReadSet, holdMs: number): OpenRead {
    const reservation = new OpenRead(space, age, 0, set);
    this.#context.holds.add(reservation, holdMs);
    return reservation;
  }

  close(read: OpenRead): void {
    this.#context.holds.end(read);
    if (!this.#all.delete(read.counter)) return;
    const { space, set } = read;
    this.#ends.delete(read.counter);
    this.#bySpace.delete(space, read);
    this.#context.charges.release(read);
    if (set.hasStates) this.#stateReads -= 1;
    for (const tuple of set.tuples) this.#byTuple.delete(tuple, read);
    for (const key of set.absentHashes) this.#byKey.delete(key, read);
    this.#unlisten(read);
    read.state = 'closed';
  }

  closeAll(space: SpaceId, ids: readonly ReadId[]): void {
    for (const read of ids.flatMap((id) => this.get(space, id) ?? [])) this.close(read);
  }

  /** Call it when keys of the space mean something else, or it is dropped. */
  invalidateSpace(space: SpaceId): void {
    for (const read of this.#bySpace.get(space)) this.#invalidate(read);
  }

  /** Call it after a split, because this leader no longer sees all changes of what was read. */
  invalidateAll(): void {
    for (const read of this.#all.values()) this.#invalidate(read);
  }

  /** T9: ends the holds of these reads, and calls `onChanged` once, when one has changed. Returns a way to stop. */
  watch(space: SpaceId, ids: readonly ReadId[], onChanged: () => void): () => void {
    const { charges } = this.#context;
    let reads = this.allOf(space, ids);
    if (reads?.some(({ hasNewStates }) => hasNewStates)) reads = undefined;
    let isStopped = false;
    const closeReads = (): void => {
      for (const read of reads ?? []) this.close(read);
      reads = undefined;
    };
    const changed = (): void => {
      closeReads();
      onChanged();
    };
    if (reads === undefined) this.closeAll(space, ids);
    if (reads === undefined) onChanged();
    else if (charges.rejection(space, 'waits') !== undefined) {
      closeReads();
      this.#context.later(noRoomMs, () => isStopped || onChanged());
    }
    for (const read of reads ?? []) {
      const { lacks, templates, isHeldBack } = read.set;
      read.onChanged = changed;
      this.#context.holds.end(read);
      charges.set(read, chargeOfRead(read, 'waits'));
      if (isHeldBack) this.#ends.set(read.counter, this.#context.nowMs + heldBackMs);
      else this.#ends.delete(read.counter);
      if (lacks === undefined) continue;
      this.#unlisten(read);
      this.#listen(
        read,
        templates.filter((each) => each !== lacks),
        this.#byTemplate,
      );
      this.#listen(read, [lacks], this.#waitingTakes);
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
    for (const [tuple, waking] of this.#waking)
      if (waking.atMs <= nowMs && !this.#wakeMore(state.tuples.rowOf(tuple), waking))
        this.#waking.delete(tuple);
    this.#invalidateSkipped();
    if (this.#all.size === 0) state.tuples.observers.delete(this);
  }

  /** Whether ticks have work. A transaction that only waits needs none. */
  get needsTicks(): boolean {
    return this.#ends.size + this.#waking.size > 0;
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
          matcher.matchesRow(set.templates, row);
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
    for (const { read, query } of this.#listenersOf(row, this.#byTemplate)) {
      read.hasNewStates ||= read.set.hasStates === true;
      const isLacked = query.template === read.set.lacks && tuples.rows.isReady(row);
      if (isEdit || isLacked || (read.hasNewStates && read.onChanged)) changed.add(read);
    }
    for (const read of changed) {
      if (read.onChanged === undefined && read.pins === 0)
        this.#context.conflicts.blame(read.counter, row);
      this.#invalidate(read);
    }
    if (!isLeaving && tuples.rows.isReady(row) && this.#waitingTakes.count > 0) {
      const waking = { atMs: 0, count: 1, counterMax: this.#counter };
      if (this.#wakeMore(row, waking)) this.#waking.set(tuples.idOf(row), waking);
    }
    this.#invalidateSkipped();
  }

  #invalidateSkipped(): void {
    for (const read of this.#skipped) this.#invalidate(read);
    this.#skipped.clear();
  }

  /** T9: wakes the next transactions that wait for a tuple. Returns false if there are none. */
  #wakeMore(row: Row, waking: Waking): boolean {
    const { state, nowMs } = this.#context;
    if (row === noRow || !state.tuples.rows.isReady(row)) return false;
    const space = state.tuples.rows.space(row);
    for (let woken = 0; woken < waking.count; woken += 1) {
      const bytes = this.#bytesFor(row, this.#waitingTakes);
      const first = bytes && this.#waitingTakes.first(space, bytes, offsets.scan(bytes));
      if (first === undefined || first.read.counter > waking.counterMax) return false;
      this.#invalidate(first.read);
    }
    waking.atMs = nowMs + wakeMoreMs;
    waking.count *= 2;
    return true;
  }

  #listenersOf(row: Row, index: WaitingIndex<Listener>): readonly Listener[] {
    const bytes = this.#bytesFor(row, index);
    return bytes
      ? index.all(this.#context.state.tuples.rows.space(row), bytes, offsets.scan(bytes))
      : [];
  }

  /** Reads a tuple from its file only if a template may match: one entry can change very many. */
  #bytesFor(row: Row, index: WaitingIndex<Listener>): Uint8Array | undefined {
    const { tuples } = this.#context.state;
    if (index.count === 0) return undefined;
    if (tuples.rows.stubBytes(row) > 0) {
      if (!index.wantsTuple(tuples.rows.space(row))) return undefined;
      matching.bytes += tuples.rows.size(row);
    }
    return tuples.bytesOf(row);
  }

  #invalidate(read: OpenRead): void {
    if (read.state === 'closed') return;
    this.close(read);
    read.onChanged?.();
  }

  #listen(read: OpenRead, templates: readonly Template[], index: WaitingIndex<Listener>): void {
    for (const template of templates) {
      const query: Query = { space: read.space, template, max: 1, min: 1 };
      const listener: Listener = {
        read,
        index,
        query,
        arrivalMs: 0,
        serial: read.counter,
        place: undefined,
      };
      index.add(listener);
      read.listeners.push(listener);
    }
  }

  #unlisten(read: OpenRead): void {
    for (const listener of read.listeners) listener.index.remove(listener);
    read.listeners = [];
  }
}

/** A user that can only read must not use up the memory for the transactions of writers. */
export function useOf({ readOnlyUser }: { readonly readOnlyUser?: string | undefined }): CallUse {
  return readOnlyUser === undefined ? 'requests' : 'readOnly';
}

function chargeOfRead({ space, set, state }: OpenRead, use: CallUse): Charge {
  const { tuples, absent, templates } = set;
  let bytes = readBytes + tuples.length * tupleBytes * (state === 'offered' ? 2 : 1);
  for (const key of absent) bytes += keyBytes + key.length;
  for (const template of templates) bytes += readBytes / 4 + placesBytes(template);
  return { space, use, bytes, templates };
}
