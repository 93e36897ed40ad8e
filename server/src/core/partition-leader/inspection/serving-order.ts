/** Predicts the order in which the wait queue will serve the waiters of one thing (semantics 16.2), without changing it. */
import { listedWaitersMax } from '../../../base/limits.ts';
import { compareRanked, isBefore } from '../search/ranked-list.ts';
import type { FairShare } from '../wait-queue/fair-shares.ts';
import type { Waiter } from '../wait-queue/waiter-lane.ts';
import { TransactionWaiter } from '../waiting-transactions/transaction-waiter.ts';

/** Only the keys that come first can have the first waiters. The others are dropped whenever there are this many. */
const sharesMax = 8 * listedWaitersMax;

/** A waiter, and the virtual time of its turn. */
interface Turn {
  readonly waiter: Waiter;
  readonly turn: number;
}

/** Whether its turn has come already. */
export function hasTurn(waiter: Waiter): boolean {
  return waiter instanceof TransactionWaiter && waiter.reservation !== undefined;
}

function compareTurns({ waiter: one, turn }: Turn, { waiter: other, turn: itsTurn }: Turn): number {
  const lead = areRivals(one, other) ? turn - itsTurn : 0;
  // Sums of 1 / weight are not exact.
  return Math.abs(lead) > 1e-9 ? lead : compareRanked(one, other);
}

function areRivals({ priority, share }: Waiter, other: Waiter): boolean {
  return priority === other.priority && share !== undefined && share.rivals === other.share?.rivals;
}

/** Keeps the first of the waiters that it is shown. */
export class FirstWaiters {
  readonly #served: Waiter[] = [];
  /** The first waiters of each key. Those without a fair share are under undefined. */
  #byShare = new Map<FairShare | undefined, Waiter[]>();

  add(waiter: Waiter): void {
    const list = hasTurn(waiter) ? this.#served : this.#listOf(waiter.share);
    const at = list.findLastIndex((each) => isBefore(each, waiter)) + 1;
    if (at === listedWaitersMax) return;
    list.splice(at, 0, waiter);
    if (list.length > listedWaitersMax) list.pop();
  }

  /** In their order. Call it once, at the end. */
  list(): readonly Waiter[] {
    const first = [...this.#served];
    const chosen = new Map<FairShare | undefined, number>();
    while (first.length < listedWaitersMax) {
      const [next] = this.#heads(chosen);
      if (next === undefined) break;
      const { share } = next.waiter;
      first.push(next.waiter);
      this.#byShare.get(share)?.shift();
      chosen.set(share, (chosen.get(share) ?? 0) + 1);
    }
    return first;
  }

  /** The first waiter of each key, after some turns, in their order. */
  #heads(chosen?: ReadonlyMap<FairShare | undefined, number>): readonly Turn[] {
    return [...this.#byShare]
      .flatMap(([share, [waiter]]) => {
        const turn = share ? share.turn + share.step * (chosen?.get(share) ?? 0) : 0;
        return waiter === undefined ? [] : { waiter, turn };
      })
      .sort(compareTurns);
  }

  #listOf(share: FairShare | undefined): Waiter[] {
    const known = this.#byShare.get(share);
    if (known !== undefined) return known;
    if (this.#byShare.size === sharesMax) {
      const kept = this.#heads().slice(0, listedWaitersMax);
      this.#byShare = new Map(kept.map(({ waiter }) => [waiter.share, this.#listOf(waiter.share)]));
    }
    const list: Waiter[] = [];
    this.#byShare.set(share, list);
    return list;
  }
}

/** Counts the waiters that come before one of them. It needs to see them twice if that one has a fair share. */
export class WaitersAhead {
  count = 0;
  readonly #waiter: Waiter;
  /** How many turns its own key needs first. */
  #ownTurns = 0;
  /** How many waiters of each other key are counted. Keys with a single waiter need no entry. */
  readonly #counted = new Map<FairShare, number>();

  constructor(waiter: Waiter) {
    this.#waiter = waiter;
  }

  /** Whether `addRival` must see all waiters after `add` has. */
  get hasRivals(): boolean {
    return this.#waiter.share !== undefined && !hasTurn(this.#waiter);
  }

  add(other: Waiter): void {
    const own = this.#waiter;
    if (other === own || this.#isRival(other)) return;
    if (!(hasTurn(other) === hasTurn(own) ? isBefore(other, own) : hasTurn(other))) return;
    this.count += 1;
    if (other.share === own.share && !hasTurn(other)) this.#ownTurns += 1;
  }

  addRival(other: Waiter): void {
    const [waiter, { share }] = [this.#waiter, other];
    if (share === undefined || waiter.share === undefined || !this.#isRival(other)) return;
    const counted = this.#counted.get(share) ?? 0;
    const own = { waiter, turn: waiter.share.turn + waiter.share.step * this.#ownTurns };
    if (compareTurns({ waiter: other, turn: share.turn + share.step * counted }, own) >= 0) return;
    this.count += 1;
    if (share.waiters > 1) this.#counted.set(share, counted + 1);
  }

  #isRival(other: Waiter): boolean {
    const own = this.#waiter;
    return this.hasRivals && other.share !== own.share && areRivals(own, other) && !hasTurn(other);
  }
}
