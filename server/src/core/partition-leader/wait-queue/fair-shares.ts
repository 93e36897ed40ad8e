/** Lets the keys of a fair definition take turns at a shared thing: self-clocked fair queueing (Golestani 1994). */
import type { FairKey } from '../../../schema/gen/log.ts';

/** The keys that compete with each other. */
interface Rivals {
  readonly name: string;
  readonly shares: Map<number, FairShare>;
  /** The turn of the last waiter that was served. */
  virtualTime: number;
  readonly onTurn: (share: FairShare) => void;
}

/** The waiters of one key. */
export class FairShare {
  readonly rivals: Rivals;
  readonly key: number;
  /** The virtual time at which its next waiter would be finished. The lowest one goes first. */
  turn: number;
  waiters = 0;
  /** What each waiter that is served adds to `turn`. */
  readonly step: number;

  constructor(rivals: Rivals, { key, weight }: FairKey) {
    this.rivals = rivals;
    this.key = key;
    this.step = 1 / weight;
    this.turn = rivals.virtualTime + this.step;
  }

  /** Call it when one of its waiters is served. A key that was passed for long must not save up turns. */
  charge(): void {
    this.rivals.virtualTime = Math.max(this.rivals.virtualTime, this.turn);
    this.turn = this.rivals.virtualTime + this.step;
    this.rivals.onTurn(this);
  }

  /** Call it if that waiter could not use its turn. */
  refund(): void {
    this.turn -= this.step;
    this.rivals.onTurn(this);
  }
}

export class FairShares {
  readonly #rivals = new Map<string, Rivals>();
  readonly #onTurn: Rivals['onTurn'];

  /** `onTurn` is called when the turn of a share has changed. */
  constructor(onTurn: Rivals['onTurn']) {
    this.#onTurn = onTurn;
  }

  /** `thing` names what the waiter needs. With one clock for all things, a key that gets one would starve at another. */
  join(thing: string, key: FairKey): FairShare {
    const name = `${key.definition} ${thing}`;
    const rivals = this.#rivals.get(name) ?? {
      name,
      shares: new Map(),
      virtualTime: 0,
      onTurn: this.#onTurn,
    };
    const share = rivals.shares.get(key.key) ?? new FairShare(rivals, key);
    this.#rivals.set(name, rivals);
    rivals.shares.set(key.key, share);
    share.waiters += 1;
    return share;
  }

  leave(share: FairShare): void {
    const { rivals, key } = share;
    share.waiters -= 1;
    if (share.waiters === 0) rivals.shares.delete(key);
    if (rivals.shares.size === 0) this.#rivals.delete(rivals.name);
  }
}
