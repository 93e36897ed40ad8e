/** A few scarce things with their own waiters, so that a run has many independent queues. */
import { encodeTuple, encodeValue, type Value } from '@tuplet/proto';
import {
  commitOf,
  type RequestedChange,
  transactionOf,
} from '../../src/node/calls/router/requests/request.ts';
import { outcomeOf } from '../router-client.ts';
import {
  describe,
  type SiteBooks,
  space,
  type Thing,
  templateOf,
  things,
  type Waiter,
  type Wish,
} from './books.ts';
import { type Calls, retryMs } from './calls.ts';
import { Contender } from './contender.ts';

export class Site {
  readonly books: SiteBooks;
  readonly contenders: Contender[] = [];
  /** The waiters whose programs have not ended. */
  readonly running: Set<Waiter> = new Set();
  readonly #calls: Calls;

  constructor(calls: Calls) {
    this.#calls = calls;
    const site = calls.nextNumber();
    this.books = { site, waiters: [], delivered: new Map(), failuresMs: [], hasNotice: false };
  }

  /** Creates its counters, which are empty. */
  async open(used: readonly Thing[]): Promise<void> {
    for (const { isCounter, tags } of used.map((thing) => things[thing]))
      if (isCounter) await this.#commit([writeOf(tags[0], this.books.site, 0)]);
  }

  /** Starts a waiter. Errors are reported as unhandled rejections. */
  enter(wish: Wish): Waiter {
    const calls = this.#calls;
    const times = { placedMs: Infinity, waitsMs: Infinity, leftMs: Infinity, servedMs: Infinity };
    const waiter = { ...wish, id: calls.nextNumber(), beganMs: calls.nowMs, ...times, runs: 0 };
    const contender = new Contender(calls, this.books, waiter);
    calls.record.note(`site ${this.books.site} enters ${describe(waiter)} ${JSON.stringify(wish)}`);
    this.books.waiters.push(waiter);
    this.contenders.push(contender);
    if (wish.readsNotice && this.books.hasNotice) waiter.leftMs = calls.nowMs;
    this.running.add(waiter);
    void contender.run().then(() => this.running.delete(waiter));
    return waiter;
  }

  async deliver(thing: Thing, amount: number): Promise<void> {
    const { site, delivered } = this.books;
    const { tags, isCounter } = things[thing];
    const template = templateOf(site, thing);
    this.#calls.record.note(`site ${site} delivers ${amount} ${thing}`);
    await this.#commit(
      isCounter
        ? [{ kind: 'increment', template, field: 2, delta: encodeValue(amount) }]
        : Array.from({ length: amount }, () =>
            writeOf(this.#calls.random.pick<string>(tags), site),
          ),
    );
    delivered.set(thing, (delivered.get(thing) ?? 0) + amount);
  }

  /** Lets the waiters that read the notice end without their things. */
  async postNotice(): Promise<void> {
    const { books } = this;
    books.hasNotice = true;
    for (const waiter of books.waiters)
      if (waiter.readsNotice) waiter.leftMs = Math.min(waiter.leftMs, this.#calls.nowMs);
    await this.#commit([writeOf('notice', books.site)]);
  }

  /** Ends all its waiters. */
  async close(): Promise<void> {
    const left = this.contenders.filter(({ waiter }) => this.running.has(waiter));
    await Promise.all(left.map((contender) => contender.quit()));
    while (this.running.size > 0) await this.#calls.sleep(retryMs);
  }

  async #commit(changes: readonly RequestedChange[]): Promise<void> {
    const request = commitOf(space, transactionOf(changes));
    for (let outcome = ''; outcome !== 'committed';)
      outcome = outcomeOf(await this.#calls.decide(`site ${this.books.site}`, request));
  }
}

function writeOf(...fields: Value[]): RequestedChange {
  return { kind: 'write', tuple: { bytes: encodeTuple(fields), leaseMs: undefined } };
}
