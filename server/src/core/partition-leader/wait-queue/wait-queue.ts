/**
 * Decides which waiter gets a tuple (protocol Q1, Q6). Takes, transactions and jobs all wait here, and differ only in
 * their `Service`. After `serve`, no waiter has a free match, so a new tuple is only compared with the waiters, and a
 * new waiter only with the tuples.
 */
import { FieldOffsets } from '@tuplet/proto';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import { SetMap } from '../../../base/set-map.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import type { ComparisonMeter } from '../../partition/store/comparison-meter.ts';
import { noRow, type Row } from '../../partition/store/rows.ts';
import { rowBytes } from '../search/comparison-costs.ts';
import type { Queue } from '../search/job-queues/queue.ts';
import type { Queues } from '../search/job-queues/queues.ts';
import { compareRanked, isBefore, isEarlier } from '../search/ranked-list.ts';
import { WaitingIndex } from '../search/waiting-index.ts';
import type { FairShare } from './fair-shares.ts';
import type { Locks } from './locks.ts';
import { meets } from './number-bounds.ts';
import type { ReservedAmounts } from './reserved-amounts.ts';
import { type Demand, Lane, type Waiter, wholeTuples } from './waiter-lane.ts';

/** Finding the waiter for one job costs about as much as the searches of this many lanes. */
const lanesPerHead = 4;
/** A lane forgets the blocked tuples that are gone whenever it has this many more. */
const pruneEvery = 4_096;

/** `serveEarlier` gives up if so many of its calls are nested, because the stack is limited. */
const depthMax = 100;
/** It also gives up if no more than this share of the comparisons is left. */
const offersShare = 3 / 4;

/** What the wait queue needs of its leader. */
interface QueueContext {
  readonly state: PartitionState;
  readonly comparisons: ComparisonMeter;
  readonly queues: Queues;
  readonly locks: Locks;
  readonly amounts: ReservedAmounts;
  /** Tuples that are new, changed or released. */
  readonly freed: TupleId[];
  readonly nowMs: number;
}

/** A call that asks whether it may have a tuple. */
export interface Asker {
  readonly demand: Demand;
  /** Set if it would fail instead of waiting. It then yields only to waiters that use up the same. */
  readonly wouldFail?: boolean;
  /** Whether a waiter comes before it at a tuple. That is never true of itself. */
  isBehind(waiter: Waiter, tuple: TupleId): boolean;
}

/** The offer of a tuple. */
interface Offer {
  readonly tuple: TupleId;
  /** The tuples that became free with it, by age. Undefined if it is offered alone. */
  readonly delivery: readonly TupleId[] | undefined;
  /** Where the rest of the delivery begins. */
  readonly next: number;
  /** If set, only the waiters before this one get the offer. */
  readonly before: Waiter | undefined;
  /** How many other offers wait for its end. */
  readonly depth: number;
}

/**
 * What a waiter can do with the tuples that it has chosen. `free`: take them. `changed`: nothing, because other waiters
 * were served; the offer asks it again. `unknown`: it was too much work to find out whether earlier ones want them.
 */
export type Choice = 'free' | 'changed' | 'unknown';

const anyDemand: Demand = -1n;

const offsets = new FieldOffsets();
const laterOffsets = new FieldOffsets();

export class WaitQueue {
  readonly #context: QueueContext;
  readonly #lanes = new Map<string, Lane>();
  readonly #index: WaitingIndex<Lane>;
  /** The lanes that must search, because they may have missed a match. */
  readonly #due = new SetMap<SpaceId, Lane>();
  readonly #byQueue = new SetMap<Queue, Lane>();
  readonly #byShare = new SetMap<FairShare, Lane>();
  readonly #blocking = new Set<Lane>();
  /** The reverse index of `Lane.blocked`, cleared at each offer of the tuple. Arrays need a third of the memory of Sets. */
  readonly #blockers = new Map<TupleId, readonly Lane[]>();
  readonly #needingSeveral = new Set<Lane>();
  /** The waiters whose record could not be offered to all others. */
  readonly #cutShort = new WeakSet<Waiter>();
  #current: Offer | undefined;
  #count = 0;
  /** How many waiters have left so far. */
  #removals = 0;
  #recordWaiters = 0;

  constructor(context: QueueContext) {
    this.#context = context;
    this.#index = new WaitingIndex((lane) => this.recheck(lane), context.comparisons);
  }

  /** Number of waiters. */
  get count(): number {
    return this.#count;
  }

  /** Whether lanes must search in the next turn. */
  get hasDue(): boolean {
    return this.#due.size > 0;
  }

  /** Q6: the lanes whose first waiters block later ones. */
  get blocking(): ReadonlySet<Lane> {
    return this.#blocking;
  }

  /** Whether a waiter may want a tuple in this state. Only takes need a ready one. */
  mayWant(row: Row): boolean {
    const { rows } = this.#context.state.tuples;
    return rows.isReady(row) ? this.#count > 0 : this.#recordWaiters > 0 && rows.isPresent(row);
  }

  /** Waiters with the same key must want the same, and have the same priority and share. */
  add(waiter: Waiter, key: string | undefined): void {
    const known = key === undefined ? undefined : this.#lanes.get(key);
    const lane = known ?? new Lane(key, waiter);
    waiter.lane = lane;
    waiter.link = { item: waiter, previous: undefined, next: undefined };
    lane.insert(waiter.link);
    this.#countWaiter(waiter, 1);
    if (known === undefined) {
      if (key !== undefined) this.#lanes.set(key, lane);
      if (lane.needsSeveral) this.#needingSeveral.add(lane);
      if (lane.share !== undefined) this.#byShare.add(lane.share, lane);
      this.#index.add(lane);
      this.followQueues(lane);
    } else if (lane.head === waiter) this.#index.move(lane);
  }

  /** Does nothing if the waiter is not in the queue. */
  remove(waiter: Waiter): void {
    const { lane, link } = waiter;
    if (lane === undefined || link === undefined) return;
    const wasHead = lane.first === link;
    lane.remove(link);
    waiter.lane = undefined;
    waiter.link = undefined;
    this.#countWaiter(waiter, -1);
    this.#removals += 1;
    if (wasHead) this.#unblock(lane);
    if (lane.first === undefined) this.#drop(lane);
    else if (wasHead) this.#index.move(lane);
  }

  /** Call it when the turn of a share has changed. */
  reorder(share: FairShare): void {
    for (const lane of this.#byShare.get(share)) {
      lane.turn = share.turn;
      this.#index.move(lane);
    }
  }

  /** Lets the first waiter of a lane search soon. */
  recheck(lane: Lane): void {
    if (lane.first !== undefined) this.#due.add(lane.space, lane);
  }

  /** Call it when the first waiter of a lane replaces one of the same transaction, which has blocked since this time. */
  keepBlocking(lane: Lane, sinceMs: number): void {
    lane.blocksSinceMs = sinceMs;
    this.#blocking.add(lane);
  }

  /** Call it when waiters that have kept tuples from others may no longer do so. */
  unblockAll(): void {
    for (const lane of this.#blocking) this.#unblock(lane);
  }

  // Tuples

  /** Q1: gives the freed tuples to their waiters. */
  serve(): void {
    const tuples = this.#context.freed.splice(0);
    if (this.#count === 0) return;
    const distinct = byAge(tuples);
    // A waiter that needs several must see the whole delivery before a later one gets a part of it.
    if (this.#needingSeveral.size > 0)
      for (const tuple of distinct)
        for (const lane of this.lanesFor(this.#context.state.tuples.rowOf(tuple)))
          lane.lacking -= 1;
    for (const [at, tuple] of distinct.entries())
      this.#offer({ tuple, delivery: distinct, next: at + 1, before: undefined, depth: 0 });
  }

  /** Serves the waiters that a tuple fits, in their order, until it is used up. */
  offer(tuple: TupleId): void {
    this.#offer({ tuple, delivery: undefined, next: 0, before: undefined, depth: 0 });
  }

  /**
   * Offers a record that a waiter has found. If that needs too many comparisons, the waiter searches again. The second
   * time, it gets the record.
   */
  offerFound(waiter: Waiter, row: Row): void {
    const { state, comparisons } = this.#context;
    const tuple = state.tuples.idOf(row);
    this.#index.withoutSkips(() => this.offer(tuple));
    if (!comparisons.isSpent || waiter.lane?.head !== waiter) return;
    const isLast = this.#cutShort.has(waiter) && state.tuples.rowOf(tuple) === row;
    if (isLast && waiter.service.judge(waiter, row) === 'fits') waiter.service.serve(waiter, row);
    else this.recheck(waiter.lane);
    this.#cutShort.add(waiter);
  }

  /**
   * Q1: call it if a waiter has chosen tuples during an offer. If earlier waiters want some of them, this offers them
   * the rest of the delivery first.
   */
  serveEarlier(waiter: Waiter, chosen: readonly TupleId[]): Choice {
    const current = this.#current;
    if (current === undefined || this.#index.count < 2) return 'free';
    const wanted: TupleId[] = [];
    for (const tuple of chosen) {
      if (tuple === current.tuple) continue;
      if (current.depth === depthMax || !this.#hasSpareWork) return 'unknown';
      const first = this.nextFor(this.#context.state.tuples.rowOf(tuple));
      if (precedes(first?.lane, waiter.lane)) wanted.push(tuple);
    }
    return wanted.length === 0 ? 'free' : this.#offerRest(current, waiter, wanted);
  }

  #offerRest(current: Offer, before: Waiter, wanted: readonly TupleId[]): Choice {
    const { locks, freed } = this.#context;
    const delivery = current.delivery ?? byAge([...freed, ...wanted]);
    const newest = wanted.reduce((max: number, tuple) => Math.max(max, tuple), 0);
    const removals = this.#removals;
    for (let at = current.next; at < delivery.length && this.#hasSpareWork; at += 1) {
      const tuple = delivery[at] as TupleId;
      if (locks.isTaken(tuple)) continue;
      const earlier = this.#removals;
      this.#offer({ tuple, delivery, next: at + 1, before, depth: current.depth + 1 });
      // Going on while waiters are served spares the chooser a search for each of them.
      if (tuple >= newest && this.#removals === earlier) break;
    }
    if (this.#removals > removals) return 'changed';
    return this.#hasSpareWork ? 'free' : 'unknown';
  }

  /** `serveEarlier` must leave most comparisons to the offers themselves. */
  get #hasSpareWork(): boolean {
    const { comparisons, state } = this.#context;
    return comparisons.end - comparisons.bytes > offersShare * state.limits.comparedBytesMax;
  }

  #offer(offer: Offer): void {
    const outer = this.#current;
    this.#current = offer;
    try {
      this.#serveWith(offer);
    } finally {
      this.#current = outer;
    }
  }

  #serveWith({ tuple, before }: Offer): void {
    const { state, locks } = this.#context;
    const row = state.tuples.rowOf(tuple);
    // The tuple may have changed, so this offer must find its blockers again.
    this.#blockers.delete(tuple);
    let bytes = locks.isTaken(tuple) ? undefined : this.#bytesOf(row);
    if (bytes === undefined) return;
    const isStrict = this.isStrict(row);
    let passed: Set<Lane> | undefined;
    let blocked: Demand = 0n;
    const isNext = (lane: Lane): boolean => {
      if (passed?.has(lane) || (!isStrict && isLaterRival(lane, before?.lane))) return false;
      const verdict = lane.head.service.judge(lane.head, row);
      return verdict !== 'none' && (isStrict || verdict !== 'lacks');
    };
    while (bytes !== undefined && this.#count > 0 && !locks.isTaken(tuple)) {
      const lane = this.#first(row, bytes, isNext, isStrict ? anyDemand : 0n, blocked);
      if (lane === undefined || (before !== undefined && !precedes(lane, before.lane))) return;
      const { head } = lane;
      const removals = this.#removals;
      const verdict = head.service.judge(head, row);
      if (verdict === 'busy') return;
      if (verdict === 'fits') bytes = this.#serveHead(head, row, bytes);
      if (this.#removals > removals || bytes === undefined) continue;
      passed ??= new Set();
      passed.add(lane);
      if (!isStrict) continue;
      blocked |= head.demand;
      this.#block(lane, tuple);
    }
  }

  /** Returns the contents of the tuple afterwards. Undefined if a hand-over has used it up. */
  #serveHead(head: Waiter, row: Row, bytes: Uint8Array): Uint8Array | undefined {
    const { state } = this.#context;
    const [tuple, { revision }] = [state.tuples.idOf(row), state];
    head.service.serve(head, row);
    if (state.revision === revision) return bytes;
    const isReady = state.tuples.rowOf(tuple) === row && state.tuples.rows.isReady(row);
    return isReady ? this.#bytesOf(row) : undefined;
  }

  /** Lets lanes search, until they have compared about `bytesMax`. Spaces take turns. */
  resume(bytesMax: number): void {
    const end = this.#context.comparisons.bytes + bytesMax;
    for (const space of this.#due.keys())
      for (const lane of this.#due.get(space)) {
        // A search costs something even if it finds no tuple to compare.
        this.#context.comparisons.add(rowBytes);
        this.#due.delete(space, lane);
        const { head } = lane;
        head.service.search(head);
        if (head.lane === undefined) this.recheck(lane);
        if (this.#context.comparisons.bytes < end) continue;
        this.#due.moveToEnd(space);
        return;
      }
  }

  /** The first waiter that matches a tuple which an intent will write, unless it must search. */
  firstFor(space: SpaceId, bytes: Uint8Array): Waiter | undefined {
    const lacks = ({ demand, threshold }: Lane): boolean =>
      demand === wholeTuples && threshold !== undefined && !meets(threshold, bytes, offsets);
    const lane = this.#index.first(space, bytes, offsets.scan(bytes), undefined, lacks);
    return lane === undefined || this.#due.get(space).has(lane) ? undefined : lane.head;
  }

  /** Whether a waiter matches a tuple that is about to be written. An idle worker does not count: it waits for new work. */
  needs(space: SpaceId, bytes: Uint8Array): boolean {
    const isWaiter = ({ query }: Lane): boolean => query.claim === undefined;
    return this.#index.first(space, bytes, offsets.scan(bytes), isWaiter) !== undefined;
  }

  /** The first waiter that a tuple can serve, now or when it is released. */
  nextFor(row: Row): Waiter | undefined {
    const bytes = this.#bytesOf(row);
    return bytes && this.#first(row, bytes, (lane) => canBeServed(lane, row))?.head;
  }

  /** Q3, Q6: whether a call must leave a tuple to a waiter. */
  keepsFrom(row: Row, asker: Asker): boolean {
    return this.#index.withoutSkips(() => this.#keepsFrom(row, asker));
  }

  #keepsFrom(row: Row, asker: Asker): boolean {
    const bytes = this.#bytesOf(row);
    if (bytes === undefined) return false;
    const isStrict = this.isStrict(row);
    const strict = isStrict ? asker.demand : 0n;
    const keeps = (each: Lane): boolean => {
      if ((each.demand & strict) !== 0n) return each.head.service.judge(each.head, row) !== 'none';
      // A waiter that uses up something else can be blocked itself, perhaps until this call refills the record.
      const mayBeBlocked = isStrict && each.demand !== 0n;
      return !asker.wouldFail && !mayBeBlocked && canBeServed(each, row);
    };
    const lane = this.#first(row, bytes, keeps, strict);
    const tuple = this.#context.state.tuples.idOf(row);
    if (lane === undefined || !asker.isBehind(lane.head, tuple)) return false;
    this.#block(lane, tuple);
    return true;
  }

  /** Whether an earlier waiter is known to block a tuple for this one. The tuple is offered again when that waiter leaves. */
  isBlocked({ lane, demand }: Waiter, tuple: TupleId): boolean {
    const isInTheWay = (each: Lane): boolean =>
      (each.demand & demand) !== 0n && precedes(each, lane);
    return this.#blockers.get(tuple)?.some(isInTheWay) === true;
  }

  /** Whether the definition of a tuple forbids overtaking. */
  isStrict(row: Row): boolean {
    const { definitions, tuples } = this.#context.state;
    if (!definitions.hasStrict(tuples.rows.space(row))) return false;
    return definitions.ofRow(row)?.definition.forbidsOvertaking === true;
  }

  /** The lanes whose templates match a tuple, in no particular order. */
  lanesFor(row: Row): readonly Lane[] {
    const bytes = this.#bytesOf(row);
    const { rows } = this.#context.state.tuples;
    return bytes ? this.#index.all(rows.space(row), bytes, offsets.scan(bytes)) : [];
  }

  // Queues of jobs

  /** Makes a lane search again whenever an order or a limit may let one of its matches run. */
  followQueues(lane: Lane): void {
    if (lane.head.demand !== wholeTuples) return;
    const queues = this.#context.queues.plan(lane.space, lane.query.template)?.queues;
    if (queues === lane.queues) return;
    this.#leaveQueues(lane);
    lane.queues = queues;
    for (const queue of queues ?? []) this.#byQueue.add(queue, lane);
  }

  /** W1: a job of this queue may have become able to run. */
  open(queue: Queue): void {
    const lanes = this.#byQueue.get(queue);
    if (lanes.size === 0 || !queue.hasNext) return;
    const { tuples } = this.#context.state;
    for (const lane of this.#needingSeveral) if (lanes.has(lane)) lane.lacking = 0;
    // Most waiters match every job of their queue.
    for (let row = queue.next(queue.all), last = noRow; row !== noRow && row !== last;) {
      this.offer(tuples.idOf(row));
      [last, row] = [row, queue.next(queue.all)];
    }
    if (!queue.hasNext) return;
    // Of ordered keys, only the heads can run. If they are few, it is cheaper to look up their waiters.
    const heads = queue.definition.isOrdered && queue.all.heads(lanes.size / lanesPerHead);
    if (heads) for (const tuple of heads.map((row) => tuples.idOf(row))) this.offer(tuple);
    else this.#searchInOrder(queue, [...lanes].sort(compareRanked));
  }

  /** The queues of a space have changed. */
  rebuilt(space: SpaceId): void {
    const queues = [...this.#byQueue.keys()].filter(({ defined }) => defined.space === space);
    const lanes = new Set(queues.flatMap((queue) => [...this.#byQueue.get(queue)]));
    for (const lane of [...lanes].sort(compareRanked)) {
      this.followQueues(lane);
      this.recheck(lane);
    }
  }

  #searchInOrder(queue: Queue, lanes: readonly Lane[]): void {
    for (const lane of lanes)
      for (let last: Waiter | undefined; queue.hasNext && lane.first && lane.head !== last;) {
        last = lane.head;
        this.#context.comparisons.add(rowBytes);
        if (!this.#context.comparisons.isSpent) last.service.search(last);
        else this.recheck(lane);
      }
  }

  /**
   * The first lane that matches a tuple and passes `accepts`. Skips lanes whose demand overlaps `blocked`. Also skips
   * lanes that need more than the tuple has, unless their demand overlaps `strict`.
   */
  #first(
    row: Row,
    bytes: Uint8Array,
    accepts: (lane: Lane) => boolean,
    strict: Demand = 0n,
    blocked: Demand = 0n,
  ): Lane | undefined {
    const { state, amounts } = this.#context;
    const later = amounts.after(state.tuples.idOf(row), bytes, this.#context.comparisons);
    const lacks = ({ demand, threshold }: Lane): boolean => {
      if (blocked !== 0n && (demand & blocked) !== 0n) return true;
      if (threshold === undefined) return false;
      if (demand === wholeTuples) return !meets(threshold, bytes, offsets);
      if ((demand & strict) !== 0n) return false;
      return (
        !meets(threshold, bytes, offsets) || !meets(threshold, later, laterOffsets.scan(later))
      );
    };
    const space = state.tuples.rows.space(row);
    return this.#index.first(space, bytes, offsets.scan(bytes), accepts, lacks);
  }

  /** Undefined if no waiter can want the tuple. */
  #bytesOf(row: Row): Uint8Array | undefined {
    const { tuples, timestampMs } = this.#context.state;
    if (row === noRow || !this.mayWant(row) || tuples.rows.isExpired(row, timestampMs))
      return undefined;
    // One entry can free the next job of every key, so large ones must fit into the limit for comparisons.
    if (tuples.canSpill(row) && !this.#index.wantsTuple(tuples.rows.space(row))) return undefined;
    if (tuples.rows.stubBytes(row) > 0) this.#context.comparisons.add(tuples.rows.size(row));
    return tuples.bytesOf(row);
  }

  #block(lane: Lane, tuple: TupleId): void {
    const { state, nowMs } = this.#context;
    const blocked = lane.blocked ?? new Set();
    lane.blocked = blocked;
    lane.blocksSinceMs ??= nowMs;
    this.#blocking.add(lane);
    const others = this.#blockers.get(tuple) ?? [];
    if (!others.includes(lane)) this.#blockers.set(tuple, others.concat(lane));
    if (blocked.has(tuple) || blocked.add(tuple).size % pruneEvery !== 0) return;
    for (const each of blocked) {
      if (state.tuples.rowOf(each) !== noRow) continue;
      blocked.delete(each);
      this.#blockers.delete(each);
    }
  }

  #unblock(lane: Lane): void {
    if (!this.#blocking.delete(lane)) return;
    for (const tuple of lane.blocked ?? []) {
      // The next offer finds the other lanes again.
      this.#blockers.delete(tuple);
      this.#context.freed.push(tuple);
    }
    lane.blocked = undefined;
    lane.blocksSinceMs = undefined;
  }

  #drop(lane: Lane): void {
    if (lane.key !== undefined) this.#lanes.delete(lane.key);
    this.#index.remove(lane);
    this.#due.delete(lane.space, lane);
    this.#needingSeveral.delete(lane);
    if (lane.share !== undefined) this.#byShare.delete(lane.share, lane);
    this.#leaveQueues(lane);
  }

  #leaveQueues(lane: Lane): void {
    for (const queue of lane.queues ?? []) this.#byQueue.delete(queue, lane);
  }

  #countWaiter({ demand }: Waiter, by: 1 | -1): void {
    this.#count += by;
    if (demand !== wholeTuples) this.#recordWaiters += by;
  }
}

/** Sorts the tuples, and returns each one once. */
function byAge(tuples: TupleId[]): readonly TupleId[] {
  if (tuples.length > 1) tuples.sort((one, other) => one - other);
  return tuples.filter((tuple, at) => tuple !== tuples[at - 1]);
}

/** Such a lane must not end an offer: by age, it can hide one that precedes `other`. */
function isLaterRival(lane: Lane, other: Lane | undefined): boolean {
  return other?.rivals !== undefined && lane.rivals === other.rivals && !precedes(lane, other);
}

/** Whether `one` is served first (semantics 16.2). False if one of them is not in the queue. */
function precedes(one: Lane | undefined, other: Lane | undefined): boolean {
  if (one === undefined || other === undefined) return false;
  return one.rivals === other.rivals ? isEarlier(one, other) : isBefore(one, other);
}

function canBeServed({ head }: Lane, row: Row): boolean {
  const verdict = head.service.judge(head, row);
  return verdict === 'fits' || verdict === 'busy';
}
