/** Gives a waiting transaction its turn: reserves what it needs, and wakes it (protocol Q2 to Q5). */

import { type Meter, numberOf } from '@tuplet/proto';
import type { Slot, TupleId } from '../../../base/ids.ts';
import type { Row } from '../../partition/store/rows.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { lookupBytes } from '../search/comparison-costs.ts';
import { compareRanked } from '../search/ranked-list.ts';
import { judgeForTake } from '../tuples/free-match-finder.ts';
import { noScope, type Reservation } from '../wait-queue/reservations.ts';
import type { Amount } from '../wait-queue/reserved-amounts.ts';
import type { Fit, Service } from '../wait-queue/waiter-lane.ts';
import { amountOf } from './needs.ts';
import { ReaderWindows } from './reader-windows.ts';
import { lapseMsMax, lapseMsOf, WorkerGroups } from './stalled-worker-groups.ts';
import { TransactionWaiter } from './transaction-waiter.ts';
import { WaiterSearches } from './waiter-searches.ts';

/** Each group that stalls wakes the first waiters of this many others, so that many dead ones cost logarithmic time. */
const groupsPerStall = 4;
/** Each waiter with a longer template has a lane of its own, because V8 does not hash long keys. In bytes. */
const sharedTemplateBytesMax = 4_096;

export class Turns implements Service<TransactionWaiter> {
  readonly windows: ReaderWindows = new ReaderWindows();
  readonly meter: Meter;
  readonly #context: LeaderContext;
  readonly #groups: WorkerGroups;
  readonly #searches: WaiterSearches;
  /** Q7: when a waiter has last had its turn in each slot with strict tuples, in monotonic ms. */
  readonly #strictTurnsMs = new Map<Slot, number>();

  constructor(context: LeaderContext) {
    this.#context = context;
    this.meter = context.comparisons;
    this.#searches = new WaiterSearches(context, (waiter, tuples) => this.#give(waiter, tuples));
    this.#groups = new WorkerGroups({
      stalled: (waiters) => this.#stall(waiters),
      absent: (waiter) => this.#withdraw(waiter),
      recheck: (lane) => context.waitQueue.recheck(lane),
    });
  }

  get needsTicks(): boolean {
    return this.#groups.size > 0;
  }

  tick(): void {
    this.#groups.tick(this.#context.nowMs);
  }

  /** Puts a waiter at its place in the queue, unless it is there or has a reservation. */
  enqueue(waiter: TransactionWaiter): void {
    const { waitQueue } = this.#context;
    if (waiter.need === undefined || waiter.lane || waiter.reservation) return;
    waitQueue.add(waiter, laneKeyOf(waiter));
    // The compiler cannot know that `add` sets the lane.
    const { lane } = waiter as TransactionWaiter;
    if (lane?.head === waiter) waitQueue.recheck(lane);
    else waiter.shrink();
  }

  /** Call it whenever the transaction of a waiter runs here. */
  arrive(waiter: TransactionWaiter): void {
    const { nowMs } = this.#context;
    waiter.hasArrived = true;
    this.#groups.arrived(waiter, nowMs);
    if (waiter.reservation === undefined) this.enqueue(waiter);
    else waiter.reservation.endMs = this.#endOfTurn(waiter);
  }

  /** When the reservation of a waiter lapses, unless its transaction runs here again. */
  #endOfTurn(waiter: TransactionWaiter): number {
    const { nowMs } = this.#context;
    waiter.turnEndMs ??= nowMs + lapseMsMax;
    return Math.min(nowMs + lapseMsOf(waiter), waiter.turnEndMs);
  }

  /** Takes a waiter out of the queue, and ends its reservation. */
  remove(waiter: TransactionWaiter): void {
    const { nowMs } = this.#context;
    this.#withdraw(waiter);
    this.#groups.arrived(waiter, nowMs);
    // The next waiter has not been first while this one kept its turn.
    if (waiter.keepsUntilMs !== undefined)
      for (const slot of this.#strictTurnsMs.keys()) this.#strictTurnsMs.set(slot, nowMs);
  }

  /** Tells a transaction to run again, once. */
  wake(waiter: TransactionWaiter): void {
    if (waiter.isWoken) return;
    waiter.isWoken = true;
    waiter.waker.ring(waiter);
  }

  // What the wait queue asks

  judge(waiter: TransactionWaiter, row: Row): Fit {
    if (waiter.search !== undefined || this.#groups.skips(waiter)) return 'none';
    const verdict = waiter.takes
      ? judgeForTake(this.#context, waiter, row, waiter.query.max > 1)
      : this.#judgeRecord(waiter, row);
    return verdict !== 'none' && waiter.keepsUntilMs !== undefined ? 'lacks' : verdict;
  }

  #judgeRecord(waiter: TransactionWaiter, row: Row): Fit {
    const { state, locks, reservations, waitQueue } = this.#context;
    const tuple = state.tuples.idOf(row);
    const bytes = state.tuples.bytesOf(row);
    // This record may replace the lost one. Only a rerun can tell.
    if (waiter.hasLostEarlier(state.tuples)) {
      if (waiter.keepsUntilMs === undefined) this.wake(waiter);
      return 'lacks';
    }
    if (!waiter.accepts(tuple, bytes)) return 'lacks';
    const later = this.#context.amounts.after(tuple, bytes, this.meter);
    if (later !== bytes && !waiter.accepts(tuple, later)) return 'lacks';
    const intent = state.intents.changerOf(row);
    if (intent !== undefined) locks.releaseAfter(intent, tuple);
    // A woken reader can still lack its amount, and a later one with a reservation would then overtake it.
    const followsReaders = waiter.isCounted || waitQueue.isStrict(row);
    const isBusy =
      (followsReaders ? this.windows.hasReaders(tuple) : this.windows.isFull(tuple)) ||
      (!waiter.isCounted && reservations.countedOn(tuple).size > 0);
    return isBusy || intent !== undefined || locks.isTaken(tuple) ? 'busy' : 'fits';
  }

  serve(waiter: TransactionWaiter, row: Row): void {
    if (waiter.takes) this.#searches.findTuples(waiter);
    else this.#give(waiter, [this.#context.state.tuples.idOf(row)]);
  }

  search(waiter: TransactionWaiter): void {
    const mayBeServed = waiter.keepsUntilMs === undefined && !this.#groups.skips(waiter);
    if (!mayBeServed || waiter.search !== undefined) return;
    if (waiter.takes) this.#searches.findTuples(waiter);
    else this.#searches.findRecord(waiter);
    if (waiter.lane !== undefined) waiter.shrink();
  }

  // Reservations

  #give(waiter: TransactionWaiter, tuples: readonly TupleId[]): void {
    const { waitQueue, nowMs } = this.#context;
    this.meter.add(lookupBytes);
    if (waiter.wokenFor === undefined) waiter.share?.charge();
    waiter.wokenFor = tuples[0];
    this.#noteStrictTurn(waiter, tuples);
    waitQueue.remove(waiter);
    // A stalled group only gets a probe, so that its tuples stay free for others.
    if (!this.#groups.isStalled(waiter)) this.#reserve(waiter, tuples);
    if (!waiter.hasArrived) this.#groups.expect(waiter, nowMs);
    this.wake(waiter);
  }

  #noteStrictTurn(waiter: TransactionWaiter, [tuple]: readonly TupleId[]): void {
    const { state, waitQueue, nowMs } = this.#context;
    const row = tuple && state.tuples.rowOf(tuple);
    if (row === undefined || !waitQueue.isStrict(row)) return;
    const slot = state.tuples.rows.slot(row);
    // An empty pool has no tuple that the waiter could have blocked.
    const sinceMs =
      waiter.lane?.blocksSinceMs ?? Math.max(waiter.enteredMs, this.#strictTurnsMs.get(slot) ?? 0);
    waiter.firstMs ??= nowMs - sinceMs;
    this.#strictTurnsMs.set(slot, nowMs);
  }

  #reserve(waiter: TransactionWaiter, tuples: readonly TupleId[]): void {
    const { reservations } = this.#context;
    waiter.turnEndMs = undefined;
    waiter.reservation = reservations.add({
      space: waiter.space,
      age: this.#context.nextAge(),
      scope: { ...noScope, tuples },
      taken: waiter.takes ? tuples : undefined,
      // Until it arrives, its group decides.
      endMs: waiter.hasArrived ? this.#endOfTurn(waiter) : Number.POSITIVE_INFINITY,
      owner: waiter.owner,
      waiter,
      onEnd: (hasLapsed) => {
        if (hasLapsed) this.served(waiter, () => false);
        this.#release(waiter);
        if (!hasLapsed) this.enqueue(waiter);
      },
    });
    this.#count(waiter, 1);
  }

  /** Call it when a waiter has found what it needs, before it is removed. */
  served(waiter: TransactionWaiter, isChanged: (tuple: TupleId) => boolean): void {
    const [tuple] = waiter.reservation?.scope.tuples ?? [];
    if (tuple === undefined || waiter.takes || waiter.isCounted || waiter.hasFound) return;
    waiter.hasFound = true;
    this.windows.grow(tuple, isChanged(tuple));
  }

  #count(waiter: TransactionWaiter, by: 1 | -1): void {
    const { reservation, takes } = waiter;
    const [tuple] = reservation?.scope.tuples ?? [];
    const amount = reservation && amountReserved(reservation);
    if (amount !== undefined) this.#context.amounts.count(amount, by);
    else if (tuple !== undefined && !takes) this.windows.count(tuple, by);
  }

  #release(waiter: TransactionWaiter): void {
    const { reservation } = waiter;
    if (reservation === undefined) return;
    this.#count(waiter, -1);
    waiter.reservation = undefined;
    reservation.onEnd = undefined;
    this.#context.reservations.end(reservation);
  }

  #withdraw(waiter: TransactionWaiter): void {
    const { lane } = waiter;
    this.#release(waiter);
    this.#searches.cancel(waiter);
    const wasHead = lane?.head === waiter;
    this.#context.waitQueue.remove(waiter);
    // It may have been due to search, or have known all matches.
    if (wasHead) this.#context.waitQueue.recheck(lane);
  }

  // Waiters that do not arrive

  #stall(waiters: readonly TransactionWaiter[]): void {
    const { waitQueue, state } = this.#context;
    for (const waiter of waiters) {
      this.#withdraw(waiter);
      if (waiter.group !== undefined) this.enqueue(waiter);
    }
    waitQueue.unblockAll();
    const firsts = [...Map.groupBy(waiters, (each) => each.group ?? each).values()].flatMap(
      ([first]) => first?.wokenFor ?? [],
    );
    for (const [tuple, { length }] of Map.groupBy(firsts, (each) => each))
      this.#wakeOtherGroups(state.tuples.rowOf(tuple), groupsPerStall * length);
  }

  #wakeOtherGroups(row: Row, count: number): void {
    const { waitQueue, state, nowMs } = this.#context;
    let left = count;
    for (const lane of waitQueue.lanesFor(row).toSorted(compareRanked))
      for (const waiter of lane) {
        if (left === 0) return;
        if (!(waiter instanceof TransactionWaiter) || this.judge(waiter, row) !== 'fits') break;
        if (!waiter.isWoken && this.#groups.isIdle(waiter)) {
          left -= 1;
          waiter.wokenFor = state.tuples.idOf(row);
          waiter.share?.charge();
          this.#groups.expect(waiter, nowMs);
          this.wake(waiter);
        }
        // The jobs of a lane are in one group.
        if (waiter.group !== undefined) break;
      }
  }
}

/** What the increments of a woken waiter will add to its record. Undefined for other reservations. */
export function amountReserved({ waiter, scope }: Reservation): Amount | undefined {
  const amount = waiter instanceof TransactionWaiter ? waiter.need?.amount : undefined;
  const [tuple] = scope.tuples;
  if (amount === undefined || tuple === undefined) return undefined;
  const { field, earlier = [] } = amount;
  let delta = amountOf(amount.delta);
  for (const each of earlier)
    if (each.tuple === tuple && each.field === field) delta += amountOf(each.delta);
  return { tuple, field, delta };
}

function laneKeyOf(waiter: TransactionWaiter): string | undefined {
  const { space, need, priority, group, share, spansPartitions } = waiter;
  if (need === undefined || waiter.keepsUntilMs !== undefined) return undefined;
  const { field, delta, earlier = [] } = need.amount ?? {};
  const before = earlier
    .map((each) => `${each.tuple} ${each.field} ${numberOf(each.delta)}`)
    .join();
  if (need.template.length + before.length > sharedTemplateBytesMax) return undefined;
  const wanted = [
    need.takes,
    need.count,
    spansPartitions,
    field,
    amountOf(delta) < 0,
    before,
    need.template,
  ];
  return [space, priority, group, share?.rivals.name, share?.key, ...wanted].join();
}
