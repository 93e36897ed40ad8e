/** Knows the transactions that wait here, from their wait through their next run (protocol Q). */
import type { Template } from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';
import type { SpaceId, TupleId } from '../../../base/ids.ts';
import type {
  EarlierIncrement,
  Effect,
  FairKey,
  Need,
  Place,
  ReadId,
} from '../../../schema/gen/log.ts';
import { isSameNeed } from '../../partition/jobs/wait-table.ts';
import type { Row } from '../../partition/store/rows.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { isBefore, type Ranked } from '../search/ranked-list.ts';
import { nameOfFixedValues } from '../search/waiting-index.ts';
import { FairShares } from '../wait-queue/fair-shares.ts';
import { aheadOf, type Contender, type Reservation } from '../wait-queue/reservations.ts';
import { plus } from '../wait-queue/reserved-amounts.ts';
import type { Demand, Waiter } from '../wait-queue/waiter-lane.ts';
import { KeptTurns } from './kept-turns.ts';
import { afterEarlier, amountOf, matches } from './needs.ts';
import { PeriodicReruns } from './periodic-reruns.ts';
import { Reruns } from './reruns.ts';
import { ownerOf, TransactionWaiter, type WaiterOptions } from './transaction-waiter.ts';
import { amountReserved, Turns } from './turns.ts';

/** What a waiter needs only when it enters. */
interface Entering {
  readonly kept: readonly Need[] | undefined;
  readonly fairKey: FairKey | undefined;
  /** Its reads in this partition. Undefined if they are lost, so that it must run again. */
  readonly reads: readonly ReadId[] | undefined;
  /** Set for a read of the router. It uses nothing up, so it need not run in turn. */
  readonly onlyReads?: boolean | undefined;
}

/** A transaction that reads or commits here. */
export interface Visitor extends Contender {
  readonly waiter?: TransactionWaiter | undefined;
}

/** What a read or an increment wants of a record. */
export interface RecordRequest {
  readonly template: Template;
  readonly demand: Demand;
  readonly earlier?: readonly EarlierIncrement[] | undefined;
}

/** The rank of a place. The serial of a call is only known where it waits. */
export function rankOfPlace({
  priority,
  sinceMs,
  owner,
}: Pick<Place, 'priority' | 'sinceMs' | 'owner'>): Ranked {
  return { priority: amountOf(priority), sinceMs, serial: Math.floor(owner / 256) % 2 ** 36 };
}

export class WaitingTransactions {
  readonly #context: LeaderContext;
  readonly #turns: Turns;
  readonly #shares: FairShares;
  readonly #reruns: Reruns;
  readonly #periodic: PeriodicReruns;
  /** By space, because a client can make up a place, and then by owner. */
  readonly #bySpace = new Map<SpaceId, Map<number, TransactionWaiter>>();
  readonly #kept: KeptTurns;
  #count = 0;

  constructor(context: LeaderContext) {
    this.#context = context;
    this.#turns = new Turns(context);
    this.#kept = new KeptTurns(this.#turns);
    this.#shares = new FairShares((share) => context.waitQueue.reorder(share));
    this.#reruns = new Reruns((waiter) => this.#turns.wake(waiter));
    this.#periodic = new PeriodicReruns(context, (waiter) => this.#turns.wake(waiter));
  }

  get count(): number {
    return this.#count;
  }

  get needsTicks(): boolean {
    const hasTimers = this.#reruns.size + this.#kept.size > 0;
    return hasTimers || this.#turns.needsTicks || this.#periodic.needsTicks;
  }

  get(space: SpaceId, owner: number): TransactionWaiter | undefined {
    return this.#bySpace.get(space)?.get(owner);
  }

  /** The waiters of all spaces. The iterator stays valid while they come and go. */
  *all(): Iterable<TransactionWaiter> {
    for (const byOwner of this.#bySpace.values()) yield* byOwner.values();
  }

  // Waits

  /** Pass the result to `enter`. */
  create(options: WaiterOptions): TransactionWaiter {
    const last = options.job === undefined ? this.get(options.space, options.owner) : undefined;
    const kept = last === undefined ? options : { ...options, serial: last.serial };
    return new TransactionWaiter(kept, this.#turns, this.#context.nowMs);
  }

  /** Begins a wait. It replaces the last one of the same transaction, without a gap in which others could pass. */
  enter(waiter: TransactionWaiter, entering: Entering): void {
    const last = this.get(waiter.space, waiter.owner);
    const isInVain = isSameNeed(last?.need, waiter.need);
    const blocksSinceMs = last?.lane?.head === last ? last?.lane?.blocksSinceMs : undefined;
    if (entering.fairKey !== undefined) {
      const thing = waiter.need ? nameOfFixedValues(waiter.query.template) : '';
      waiter.share = this.#shares.join(`${waiter.space} ${thing}`, entering.fairKey);
    }
    if (last !== undefined) {
      if (isInVain) waiter.seen = last.seen;
      else if (last.hasArrived) this.#turns.served(last, () => false);
      if (isInVain) waiter.beganMs = last.beganMs;
      if (isInVain && last.wokenFor !== undefined) last.share?.refund();
      waiter.kept = this.#kept.keep(last, entering.kept ?? [], isInVain, this.#context.nowMs);
      this.#remove(last, true);
      for (const each of waiter.kept) this.#turns.enqueue(each);
    }
    const byOwner = this.#bySpace.get(waiter.space) ?? new Map();
    this.#bySpace.set(waiter.space, byOwner.set(waiter.owner, waiter));
    if (last === undefined) this.#count += 1;
    this.#turns.enqueue(waiter);
    if (isInVain && blocksSinceMs !== undefined && waiter.lane?.head === waiter)
      this.#context.waitQueue.keepBlocking(waiter.lane, blocksSinceMs);
    this.#periodic.add(waiter, entering.reads);
    this.#watch(waiter, entering);
  }

  #watch(waiter: TransactionWaiter, { reads, onlyReads }: Entering): void {
    const { openReads, leadership } = this.#context;
    const changed = (cause: TupleId | 0): void => {
      waiter.isStale = true;
      if (onlyReads) this.#turns.wake(waiter);
      else this.#reruns.add(waiter, cause);
    };
    const isLost = reads?.some((read) => read.leadership !== leadership);
    if (reads === undefined || isLost) this.#turns.wake(waiter);
    else if (reads.length > 0)
      waiter.unwatch = openReads.watch(waiter.space, reads, changed, waiter.need !== undefined);
  }

  /** Treats a waiter as woken, because another partition has done that or its time is over. */
  wake(waiter: TransactionWaiter): void {
    this.#turns.wake(waiter);
  }

  /** Ends a woken call's kept turns. Without a reservation, it also leaves the queue until it runs here again. */
  passOver(waiter: TransactionWaiter): void {
    if (waiter.isGone) return;
    for (const keeper of waiter.kept ?? []) this.#kept.end(keeper);
    if (waiter.reservation === undefined) this.#turns.remove(waiter);
  }

  /** Call it when a woken transaction has got its tuples elsewhere, or now lacks something else. */
  movedOn(space: SpaceId, place: Place): void {
    const waiter = this.get(space, ownerOf(place));
    // A late message must not end the next wait.
    if (!waiter?.isWoken && !waiter?.hasArrived) return;
    this.#turns.served(waiter, () => false);
    this.leave(waiter, true);
  }

  /** `waitsAgain`: its transaction has not committed, but goes on waiting. */
  leave(waiter: TransactionWaiter | undefined, waitsAgain = false): void {
    if (waiter === undefined || waiter.isGone) return;
    const byOwner = this.#bySpace.get(waiter.space);
    if (byOwner?.delete(waiter.owner)) this.#count -= 1;
    if (byOwner?.size === 0) this.#bySpace.delete(waiter.space);
    this.#remove(waiter, waitsAgain);
  }

  #remove(waiter: TransactionWaiter, waitsAgain: boolean): void {
    waiter.isGone = true;
    this.#turns.remove(waiter);
    for (const keeper of waiter.kept ?? []) this.#kept.end(keeper);
    if (waiter.share !== undefined) this.#shares.leave(waiter.share);
    waiter.unwatch?.();
    this.#periodic.delete(waiter);
    waiter.waker.stop(waiter);
    this.#reruns.returned(waiter, waitsAgain);
  }

  /** Call it when the wait queue has been served. */
  flush(): void {
    this.#reruns.flush(this.#context.nowMs);
    if (!this.#context.waitQueue.hasDue) this.#turns.windows.closeEmpty();
  }

  tick(): void {
    const { nowMs } = this.#context;
    this.#turns.tick();
    this.#reruns.tick(nowMs);
    this.#periodic.tick();
    this.#kept.tick(nowMs);
  }

  // Runs

  /** Call it for each read and each commit of a transaction. */
  visit(space: SpaceId, age: number, place: Place | undefined, isQueued: boolean): Visitor {
    if (place === undefined) return { age, isQueued };
    const owner = ownerOf(place);
    const waiter = this.get(space, owner);
    if (waiter !== undefined) this.#turns.arrive(waiter);
    const reserved = waiter?.reservation?.age;
    const rank = waiter ?? rankOfPlace(place);
    return {
      age: reserved ?? age,
      owner,
      rank,
      waiter,
      isQueued,
      isServed: reserved !== undefined,
    };
  }

  /** Renews a served waiter's time when the leader answers its read, so that the leader's own delay does not count. */
  answered({ waiter, isServed }: Visitor): void {
    if (isServed && waiter?.isGone === false) this.#turns.arrive(waiter);
  }

  /** Q4: whether a woken reader should wait for those before it, because it would conflict with them. */
  readsInTurn({ waiter }: Visitor): boolean {
    const [tuple] = waiter?.reservation?.scope.tuples ?? [];
    return tuple !== undefined && this.#turns.windows.isExclusive(tuple);
  }

  /** Call it when a transaction has prepared these effects here. The end of its job's wait can precede the outcome. */
  prepared(space: SpaceId, place: Place, effects: readonly Effect[]): void {
    const waiter = this.get(space, ownerOf(place));
    if (waiter !== undefined)
      this.#turns.served(waiter, (tuple) => effects.some((each) => each.tuple === tuple));
  }

  /** Call it when a transaction has committed these effects here. */
  committed(space: SpaceId, place: Place | undefined, effects: readonly Effect[]): void {
    if (place === undefined) return;
    this.prepared(space, place, effects);
    this.leave(this.get(space, ownerOf(place)));
  }

  /** For `Asker`. */
  isBehind({ owner, rank, waiter }: Visitor, other: Waiter): boolean {
    if (other instanceof TransactionWaiter && other.owner === owner) return false;
    // The queue has chosen another waiter than this one, perhaps because of its fair share.
    return rank === undefined || isRival(waiter, other) || isBefore(other, rank);
  }

  /** Q3: whether a woken waiter ahead has this tuple, and may need the visitor's worker to come for it. */
  isOnItsWay(visitor: Visitor, tuple: TupleId): boolean {
    const isAhead = aheadOf(visitor);
    const isMissing = (each: Reservation): boolean => !each.waiter?.hasArrived && isAhead(each);
    return this.#context.reservations.ofWaiter(tuple, isMissing) !== undefined;
  }

  /** Q3: whether a read or an increment that would wait must leave a record to the waiters. */
  isPromised(visitor: Visitor, row: Row, request: RecordRequest): boolean {
    const tuple = this.#context.state.tuples.idOf(row);
    if (this.#hasReserved(visitor, tuple)) return false;
    return (
      this.isOnItsWay(visitor, tuple) ||
      !this.hasRoom(visitor, row, request) ||
      this.isKeptFrom(visitor, row, request.demand)
    );
  }

  isKeptFrom(visitor: Visitor, row: Row, demand: Demand, wouldFail = false): boolean {
    const isBehind = (other: Waiter): boolean => this.isBehind(visitor, other);
    return this.#context.waitQueue.keepsFrom(row, { demand, wouldFail, isBehind });
  }

  /** Whether a record will still match when the waiters ahead have made their increments. */
  hasRoom(visitor: Visitor, row: Row, { template, earlier }: RecordRequest): boolean {
    const { state, reservations } = this.#context;
    const tuple = state.tuples.idOf(row);
    const reserved = reservations.countedOn(tuple);
    if (reserved.size === 0 || this.#hasReserved(visitor, tuple)) return true;
    const stored = afterEarlier(
      earlier,
      tuple,
      state.tuples.bytesOf(row),
      this.#context.comparisons,
    );
    let bytes = this.#context.amounts.after(tuple, stored, this.#context.comparisons);
    if (visitor.rank === undefined || matches(template, bytes, this.#context.comparisons))
      return matches(template, bytes, this.#context.comparisons);
    const isAhead = aheadOf(visitor);
    for (const each of reserved) {
      const amount = isAhead(each) ? undefined : amountReserved(each);
      if (amount !== undefined)
        bytes = plus(bytes, amount.field, -amount.delta, this.#context.comparisons);
    }
    return matches(template, bytes, this.#context.comparisons);
  }

  #hasReserved({ waiter }: Visitor, tuple: TupleId): boolean {
    return waiter?.reservation?.scope.tuples[0] === tuple;
  }

  /** Checks what remains without any waiter. For tests. */
  verify(): void {
    if (this.count > 0) return;
    const { windows, needsTicks } = this.#turns;
    const { amounts } = this.#context;
    assert(amounts.size + windows.size === 0, 'a reservation must not outlast its waiter');
    assert(this.#kept.size === 0 && !needsTicks, 'a turn must not outlast its waiter');
  }
}

function isRival(waiter: TransactionWaiter | undefined, other: Waiter): boolean {
  return (
    waiter?.lane !== undefined &&
    other.share !== undefined &&
    other.share.rivals === waiter.share?.rivals
  );
}
