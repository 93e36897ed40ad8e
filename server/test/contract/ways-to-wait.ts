/** Every way to wait for a scarce thing, and a market in which tests let named waiters compete in any of them. */
import { setTimeout as pause } from 'node:timers/promises';
import {
  type Claim,
  type Definition,
  type Matchers,
  t as m,
  type Space,
  type Transaction,
  type TupletError,
  type Worker,
} from '@tuplet/client';
import type { ExecutionContext } from 'ava';
import { present } from '../../src/base/assert.ts';
import { type House, type HouseOptions, jobs, startHouse } from './house.ts';

export const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at);

/** A pool has the tuples `['seat', key, label]`. A counter is the record `['stock', 'tea', left]`. */
export type Thing = 'pool' | 'counter';

export const seats: readonly ['seat', Matchers['int'], Matchers['int']] = ['seat', m.int, m.int];
const stock = (least: number) => ['stock', 'tea', m.atLeast(least)] as const;
const orders = ['order', m.string, m.string, m.int] as const;

/** What a waiter asks for, and how. */
export interface Request {
  readonly space: Space;
  readonly amount: number;
  readonly options: { readonly signal?: AbortSignal; readonly waitMs?: number };
  /** Runs a transaction: in a job, as a part of that job. */
  transact(body: (tx: Transaction) => ReturnType<Way['obtain']>): ReturnType<Way['obtain']>;
  readonly claim: Claim<unknown> | undefined;
}

export interface Way {
  readonly name: string;
  readonly thing: Thing;
  /** How much it asks for by default. Only ways with more than 1, and those of counters, can ask for other amounts. */
  readonly amount: number;
  /** Whether a job waits, without its worker. */
  readonly isJob: boolean;
  /** Whether the program has a function that runs again when its turn has come. */
  readonly hasFunction: boolean;
  /** Whether it waits for any change, so that the server cannot reserve anything for it. */
  readonly retries: boolean;
  /** Resolves with the tuples that it has taken from a pool, or with undefined after a timeout. */
  obtain(request: Request): Promise<readonly (readonly unknown[])[] | undefined>;
}

type Body = (tx: Transaction, amount: number) => ReturnType<Way['obtain']>;

const plain = { amount: 1, isJob: false, hasFunction: false, retries: false };
const listOf = <Item>(item: Item | undefined): Item[] | undefined => item && [item];
const forever = { waitMs: Number.POSITIVE_INFINITY };

/** A transaction, as a call and inside a job. */
function transactions(name: string, thing: Thing, body: Body, more: Partial<Way> = {}): Way[] {
  const obtain: Way['obtain'] = ({ transact, amount }) => transact((tx) => body(tx, amount));
  const call = { ...plain, name, thing, hasFunction: true, obtain, ...more };
  return [call, { ...call, name: `${name} in a job`, isJob: true }];
}

/** A job that calls `space.take` or `space.increment` keeps its worker, so that is the same as the call. */
export const ways: readonly Way[] = [
  {
    ...plain,
    name: 'take',
    thing: 'pool',
    obtain: async ({ space, options }) => listOf(await space.take(seats, options)),
  },
  {
    ...plain,
    name: 'takeMany',
    thing: 'pool',
    amount: 2,
    obtain: async ({ space, amount, options }) => {
      const all = await space.takeMany(seats, {
        ...forever,
        ...options,
        min: amount,
        limit: amount,
      });
      return all.length > 0 ? all : undefined;
    },
  },
  {
    ...plain,
    name: 'claim',
    thing: 'pool',
    obtain: async ({ space, options }) => {
      const claim = await space.claim(seats, options);
      await claim?.complete();
      return listOf(claim?.tuple);
    },
  },
  ...transactions('tx.take', 'pool', async (tx) => [await tx.take(seats)]),
  ...transactions('tx.takeMany', 'pool', (tx, min) => tx.takeMany(seats, { min, limit: min }), {
    amount: 2,
  }),
  ...[1, 2].map(
    (count): Way => ({
      ...plain,
      name: count === 1 ? 'waitFor' : 'waitFor with a count',
      thing: 'pool',
      amount: count,
      isJob: true,
      obtain: ({ claim, amount, options: { waitMs = 3_600_000 } }) =>
        present(claim, 'only a job can wait').waitFor('seats', seats, {
          count: amount,
          waitMs,
        }),
    }),
  ),
  {
    ...plain,
    name: 'increment',
    thing: 'counter',
    obtain: async ({ space, amount, options }) => {
      const left = await space.increment(stock(amount), 2, -amount, { wait: true, ...options });
      return left === undefined ? undefined : [];
    },
  },
  ...transactions('tx.increment', 'counter', async (tx, amount) => {
    tx.increment(stock(amount), 2, -amount, { wait: true });
    return [];
  }),
  ...transactions('tx.read with put', 'counter', async (tx, amount) => {
    const [, , left] = await tx.read(stock(amount));
    tx.put(['stock', 'tea', Number(left) - amount]);
    return [];
  }),
  ...transactions(
    'tx.retry',
    'counter',
    async (tx, amount) => {
      const left = Number((await tx.get('stock', 'tea'))?.[2]);
      if (left < amount) await tx.retry();
      tx.put(['stock', 'tea', left - amount]);
      return [];
    },
    { retries: true },
  ),
];

export function wayNamed(name: string): Way {
  return present(
    ways.find((way) => way.name === name),
    'the way must exist',
  );
}

export interface WaiterOptions {
  /** Default: the way of the market. */
  readonly way?: Way;
  readonly amount?: number;
  readonly waitMs?: number;
  /** The fields of its job. By default, each has a key of its own, and priority 0. */
  readonly key?: string;
  readonly priority?: number;
  readonly delayMs?: number;
  /** Runs at the start of each run of its function. If it resolves with true, the run ends without the thing. */
  readonly needsNothing?: (tx: Transaction) => Promise<boolean>;
  /** Runs at the end of each run of its function. */
  readonly alsoDoes?: (tx: Transaction) => unknown;
}

/** Stops the runs of a function. */
export class Barrier {
  isReached = false;
  #open = (): void => {};
  readonly #opened = new Promise<void>((resolve) => {
    this.#open = resolve;
  });

  pass(): Promise<void> {
    this.isReached = true;
    return this.#opened;
  }

  open(): void {
    this.#open();
  }
}

export interface Waiter extends WaiterOptions {
  readonly name: string;
  readonly way: Way;
  readonly amount: number;
  readonly aborter: AbortController;
  /** Set it to delay the start of its function. */
  barrier?: Barrier;
  /** The labels of the tuples that it has got. */
  labels?: number[];
  end?: 'served' | 'timed out' | 'cancelled';
}

export interface MarketOptions {
  /** More options for the definitions of the thing and of the jobs. */
  readonly supply?: Definition;
  readonly jobs?: Definition;
  readonly house?: HouseOptions;
}

/** A step of the clock is short, so that the client's timers, which run in real time, keep up. In ms. */
const stepMs = 20;
/**
 * Waiters join this many ms apart. If the clock takes a step while a vote is on its way, the new leader's clock is behind by
 * that step (semantics 4.24), and a take that is resent to it looks that much older.
 */
const ageGapMs = 4 * stepMs;
/** `until` fails after this many ms of the node's clock. */
const patienceMs = 20_000;
/** Semantics 16: after a change of leader, waiters need this long to be back in their places, in ms. */
const returnMs = 1_000;

export class Market {
  readonly house: House;
  readonly space: Space;
  readonly way: Way;
  /** The names of the waiters that have got what they asked for, in that order. */
  readonly served: string[] = [];
  /** How far `until` and `advance` have moved the clock, in ms. */
  elapsedMs = 0;
  readonly #waiters = new Map<string, Waiter>();
  readonly #errors: unknown[] = [];
  #worker: Worker | undefined;
  #seats = 0;

  private constructor(house: House, way: Way) {
    this.house = house;
    this.space = house.space;
    this.way = way;
  }

  /** Runs a test in an empty market. On a churning cluster, only `reshape` begins splits and merges meanwhile. */
  static async run(
    t: ExecutionContext,
    way: Way,
    options: MarketOptions,
    body: (market: Market) => Promise<void>,
  ): Promise<void> {
    const market = new Market(await startHouse(t, options.house), way);
    const { space, server } = market.house;
    const run = async (): Promise<void> => {
      await market.until('the last change has ended', () => !market.house.isChanging());
      const isPool = way.thing === 'pool';
      await market.finish(
        space.define(isPool ? 'seat' : 'stock', { key: 1, unique: !isPool, ...options.supply }),
      );
      await market.finish(space.define('order', { key: 2, ...options.jobs }));
      if (!isPool) await market.finish(space.put(['stock', 'tea', 0]));
      await market.finish(space.takeIfExists(seats));
      await body(market).finally(() => market.#close());
      t.deepEqual(market.#errors, []);
    };
    await (server.withoutChurn?.(run) ?? run());
  }

  async #close(): Promise<void> {
    for (const waiter of this.#waiters.values()) waiter.aborter.abort();
    await this.#worker?.abandon();
  }

  // Time

  async advance(ms: number): Promise<void> {
    this.elapsedMs += ms;
    await this.house.node.advance(ms);
  }

  /** Moves the clock only while nothing else happens, so that a busy machine lets no reservation lapse. */
  async until(what: string, isSo: () => boolean | Promise<boolean>): Promise<void> {
    const endMs = this.elapsedMs + patienceMs;
    for (let looks = 0; !(await isSo()); looks += 1) {
      if (this.#errors.length > 0) throw this.#errors[0];
      if (this.elapsedMs > endMs)
        throw new Error(`timed out until ${what}; served: ${this.served.join(', ')}`);
      if (looks > 1) await pause(1);
      await this.advance(looks > 1 ? stepMs : 0);
    }
  }

  /** Resolves like a call that may need the clock. */
  async finish<Result>(call: Promise<Result>): Promise<Result> {
    let isOver = false;
    const end = (): void => {
      isOver = true;
    };
    call.then(end, end);
    await this.until('a call has ended', () => isOver);
    return call;
  }

  /** On a churning cluster, splits or merges a partition. */
  async reshape(): Promise<void> {
    const { server, changes, isChanging } = this.house;
    const { tryChange } = server;
    if (tryChange === undefined) return;
    const before = changes();
    await this.until('a change has begun', async () => {
      if (changes() === before) await this.finish(tryChange());
      await this.advance(0);
      return changes() > before;
    });
    await this.until('the change has ended', () => !isChanging());
  }

  /** Gives each partition with a defined tag another leader. It needs a cluster. */
  async failOver(): Promise<void> {
    const { client, server } = this.house;
    const { groups } = await this.finish(client.admin.describeCluster());
    const used = server.states().filter(({ definitions }) => definitions.all().length > 0);
    for (const { group, leader } of groups)
      if (used.some(({ partition }) => partition === group))
        await this.finish(client.admin.transferLeadership(group, leader === 1 ? 2 : 1));
  }

  /** Divides the pool into four partitions. */
  async splitPool(): Promise<void> {
    for (const _ of numbers(3))
      await this.finish(this.house.client.admin.splitPartition({ space: jobs, tag: 'seat' }));
  }

  /** Lets every waiter that was woken in vain, or has lost its leader, return to its place. */
  async settle(): Promise<void> {
    await this.advance(returnMs);
  }

  // Waiters

  waiter(name: string): Waiter {
    return present(this.#waiters.get(name), 'the waiter must exist');
  }

  /** Starts a call, or writes a job. */
  async start(name: string, options: WaiterOptions = {}): Promise<Waiter> {
    const { way = this.way, amount = way.amount, key = name, priority = 0, delayMs } = options;
    const waiter = { ...options, name, way, amount, aborter: new AbortController() };
    this.#waiters.set(name, waiter);
    if (way.isJob) {
      this.#worker ??= this.space.worker(
        orders,
        ([, its], claim) => this.#obtain(this.waiter(its), claim),
        {
          concurrency: 8,
          onFailure: (error, { tuple }) => this.#failed(this.waiter(tuple[1]), error),
        },
      );
      await this.finish(
        this.space.write(['order', name, key, priority], delayMs ? { delayMs } : {}),
      );
    } else this.#obtain(waiter, undefined).catch((error) => this.#failed(waiter, error));
    return waiter;
  }

  /** Starts a waiter, and resolves when it waits or was served. The next one is younger. */
  async join(name: string, options?: WaiterOptions): Promise<Waiter> {
    const waiter = await this.start(name, options);
    if (waiter.way.isJob) await this.untilWaiting(name);
    await this.advance(ageGapMs);
    return waiter;
  }

  async joinAll(names: readonly string[], options?: WaiterOptions): Promise<void> {
    for (const name of names) await this.join(name, options);
  }

  untilWaiting(name: string): Promise<void> {
    const count = () => this.space.count(['order', name, m.rest], { states: ['waiting'] });
    return this.until(
      `${name} waits`,
      async () => this.waiter(name).end !== undefined || (await this.finish(count())) > 0,
    );
  }

  /** Aborts a call, or removes a job. */
  async remove(name: string): Promise<void> {
    const waiter = this.waiter(name);
    waiter.aborter.abort();
    if (waiter.way.isJob) await this.finish(this.space.delete(['order', name, m.rest]));
    await this.advance(0);
  }

  async cancel(name: string): Promise<void> {
    this.waiter(name).aborter.abort();
    await this.finish(this.space.cancel(['order', name, m.rest], { reason: 'withdrawn' }));
  }

  async #obtain(waiter: Waiter, claim: Claim<unknown> | undefined): Promise<void> {
    const { space } = this;
    const { name, way, amount, waitMs, aborter } = waiter;
    const options = { signal: aborter.signal, ...(waitMs !== undefined && { waitMs }) };
    const transact: Request['transact'] = async (body) => {
      const run = async (tx: Transaction) => {
        await waiter.barrier?.pass();
        if (await waiter.needsNothing?.(tx)) return undefined;
        const result = await body(tx);
        await waiter.alsoDoes?.(tx);
        return result;
      };
      if (claim === undefined) return await space.transact(run, options);
      // A completion would write the tuples that its function returns.
      return (await claim.complete(async (tx) => ({ result: await run(tx) }))).result;
    };
    const tuples = await way.obtain({ space, amount, options, transact, claim });
    waiter.end = tuples === undefined ? 'timed out' : 'served';
    if (tuples === undefined) return;
    waiter.labels = tuples.map(([, , label]) => Number(label)).sort((one, other) => one - other);
    this.served.push(name);
  }

  #failed(waiter: Waiter, error: unknown): void {
    if (waiter.aborter.signal.aborted) waiter.end = 'cancelled';
    else if (waiter.waitMs && (error as TupletError).reason === 'TUPLE_MISSING')
      waiter.end = 'timed out';
    else this.#errors.push(error);
  }

  // Supply

  /** Adds to the pool or the counter, in one commit. */
  async supply(amount: number = this.way.amount): Promise<void> {
    const { space } = this;
    const keys = numbers(amount).map((at) => this.#seats + at);
    this.#seats += amount;
    await this.finish<unknown>(
      this.way.thing === 'pool'
        ? space.writeMany(keys.map((key) => ['seat', key, 0]))
        : space.increment(['stock', 'tea', m.int], 2, amount),
    );
  }

  /** How much no waiter has got. */
  async left(): Promise<number> {
    const { space, way } = this;
    if (way.thing === 'pool') return await this.finish(space.count(seats, { states: ['ready'] }));
    return Number((await this.finish(space.get('stock', 'tea')))?.[2]);
  }

  untilServed(count: number): Promise<void> {
    return this.until(`${count} are served`, () => this.served.length >= count);
  }

  /** Makes one delivery for each of these waiters, after a split or a merge. Resolves with those that got them. */
  async deliverFor(...names: readonly string[]): Promise<string[]> {
    await this.reshape();
    const before = this.served.length;
    for (const [at, name] of names.entries()) {
      await this.settle();
      await this.supply(this.waiter(name).amount);
      await this.untilServed(before + at + 1);
    }
    return this.served.slice(before);
  }
}
