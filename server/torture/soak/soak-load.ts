/**
 * The load of a soak test. It removes all that it writes, so the cluster's data has a constant size, and it checks each
 * answer at once, so that it needs no history.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, type Space, t } from '@tuplet/client';
import type { Prng } from '../../test/prng.ts';

const customers = Array.from({ length: 16 }, (_, customer) => customer);
/** What has not arrived after this time counts as lost. */
const patiently = { timeoutMs: 180_000 };
/** The pause of each loop, in ms. It limits the load. */
const pauseMs = 1_000;
const batchSize = 200;
/** So many requests always wait for stock. */
const waitingRequests = 500;
/** So many are added and served in each turn. */
const requestsPerTurn = 5;

export class SoakLoad {
  readonly problems: string[] = [];
  /** The number of receipts of each customer. */
  readonly #turns = customers.map(() => 0);
  /** The ids of the requests without a grant. */
  readonly #requests = new Set<number>();
  #lastRequest = 0;
  readonly #space: Space;
  readonly #url: string;
  readonly #random: Prng;
  readonly #loops: Promise<void>[] = [];
  #isStopping = false;

  constructor(space: Space, url: string, random: Prng) {
    this.#space = space;
    this.#url = url;
    this.#random = random;
  }

  /** The number of completed orders. */
  get orders(): number {
    return this.#turns.reduce((sum, turns) => sum + turns, 0);
  }

  async start(): Promise<void> {
    const space = this.#space;
    await space.define('order', { key: 1, ordered: true });
    for (const tag of ['approval', 'receipt', 'item', 'request', 'grant'])
      await space.define(tag, { key: 1 });
    for (const tag of ['spent', 'earned', 'document', 'stock'])
      await space.define(tag, { key: 1, unique: true });
    for (const customer of customers)
      for (const tag of ['spent', 'earned']) await space.put([tag, customer, 0]);
    await space.put(['stock', 'tea', 0]);
    await space.writeMany([1, 2].map((tool) => ['tool', tool]));
    await this.#request(waitingRequests);
    const documents = space.notify(['document', t.int, t.int, t.string]);
    await documents.ready;

    for (const customer of customers) this.#repeat((turn) => this.#order(customer, turn));
    this.#repeat((turn) => this.#passBatch(turn));
    this.#repeat(async () => {
      await this.#request(requestsPerTurn);
      await this.#deliver(requestsPerTurn);
    });
    this.#repeat((turn) => this.#visit(turn));
    this.#repeat(() => this.#audit());
    this.#repeat(async (turn) => {
      // Large enough for a file.
      await space.put(['document', 0, turn, 'x'.repeat(20_000)], patiently);
      const event = await documents.next();
      expect(event.value?.tuple[2], turn, 'the next event of the document');
    });
  }

  /** Ends the loops, and checks that each order has been paid once and that nothing is left over. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#loops);
    await this.#noteProblem(async () => {
      expect(await this.#audit(), this.orders, 'the sum of all payments');
      await this.#deliver(this.#requests.size);
      expect(Number(await this.#space.sum(['stock', t.rest], 2, patiently)), 0, 'the stock');
      expect(await this.#space.count(['tool', t.int], patiently), 2, 'the number of tools');
      const passing = t.oneOf('order', 'approval', 'receipt', 'item', 'visit', 'request', 'grant');
      const states = ['ready', 'claimed', 'delayed', 'waiting', 'dead'] as const;
      const left = await this.#space.count([passing, t.rest], { ...patiently, states });
      expect(left, 0, 'the number of remaining tuples');
    });
  }

  /** A job with a step, a wait and a transaction: see soak-worker.ts. */
  async #order(customer: number, turn: number): Promise<void> {
    const space = this.#space;
    await space.write(['order', customer, turn, this.#random.pick(customers)], patiently);
    await sleep(this.#random.below(pauseMs));
    await space.write(['approval', customer, turn], { ...patiently, delayMs: 50 });
    const [, , paid] = await space.take(['receipt', customer, t.int], patiently);
    expect(paid, turn, `the next receipt of customer ${customer}`);
    this.#turns[customer] = turn + 1;
  }

  /** Jobs that borrow a tool and wait for stock: see soak-worker.ts. */
  async #request(count: number): Promise<void> {
    const ids = Array.from({ length: count }, (_, at) => this.#lastRequest + 1 + at);
    this.#lastRequest += count;
    for (const id of ids) this.#requests.add(id);
    await this.#space.writeMany(
      ids.map((id) => ['request', id]),
      patiently,
    );
  }

  /** Each piece must serve exactly one request. Faults can change the order, but no request may starve. */
  async #deliver(pieces: number): Promise<void> {
    await this.#space.increment(['stock', 'tea', t.int], 2, pieces, patiently);
    for (let piece = 0; piece < pieces; piece += 1) {
      const [, id] = await this.#space.take(['grant', t.int], patiently);
      if (!this.#requests.delete(id)) throw new Error(`request ${id} was granted twice`);
    }
    const [oldest = this.#lastRequest] = this.#requests;
    if (this.#lastRequest - oldest > 2 * waitingRequests)
      throw new Error(`request ${oldest} starves: the newest one is ${this.#lastRequest}`);
  }

  /** Many small tuples, and one that expires. */
  async #passBatch(turn: number): Promise<void> {
    const items = Array.from({ length: batchSize }, (_, key) => ['item', key, turn] as const);
    await this.#space.writeMany(items, patiently);
    await this.#space.write(['heartbeat', turn], { ...patiently, leaseMs: 5_000 });
    const missing = new Set(items.keys());
    while (missing.size > 0) {
      const options = { ...patiently, min: 1, limit: batchSize };
      for (const [, key, batch] of await this.#space.takeMany(['item', t.int, t.int], options))
        if (batch !== turn || !missing.delete(key))
          throw new Error(`item ${key} of batch ${batch} was taken twice`);
    }
  }

  /** A short-lived client, which leaves with a waiting read and an open stream. */
  async #visit(turn: number): Promise<void> {
    const { timeoutMs } = patiently;
    await using client = await connect(this.#url, { connectTimeoutMs: timeoutMs });
    const space = client.space('default');
    space.read([t.string, `nothing ${turn}`]).catch(() => 'the client has closed');
    await space.notify(['visit', t.int]).ready;
    await space.write(['visit', turn], patiently);
    const [, seen] = await this.#space.take(['visit', t.int], patiently);
    expect(seen, turn, 'the next visit');
  }

  /** Checks that the books balance at one instant. Returns the sum of all payments. */
  async #audit(): Promise<number> {
    const [spent, earned] = await this.#space.transact(async (tx) => {
      const sumOf = async (tag: string): Promise<number> => {
        const accounts = await tx.readMany([tag, t.int, t.int]);
        return accounts.reduce((sum, [, , amount]) => sum + amount, 0);
      };
      return [await sumOf('spent'), await sumOf('earned')] as const;
    }, patiently);
    expect(earned, spent, 'the sum that was earned');
    return spent;
  }

  #repeat(step: (turn: number) => Promise<unknown>): void {
    const loop = async (): Promise<void> => {
      for (let turn = 0; !this.#isStopping; turn += 1) {
        await step(turn);
        await sleep(pauseMs);
      }
    };
    this.#loops.push(this.#noteProblem(loop));
  }

  #noteProblem(run: () => Promise<void>): Promise<void> {
    return run().catch((error: Error) => void this.problems.push(error.stack ?? String(error)));
  }
}

function expect(found: unknown, expected: number, what: string): void {
  if (found !== expected) throw new Error(`${what} is ${found}, but should be ${expected}`);
}
