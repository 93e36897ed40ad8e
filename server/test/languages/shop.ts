/**
 * Kills each part of the shop in client/java/examples, and checks its books. The parts can begin in one
 * language, and be replaced by those in another, which needs fewer JVMs than one run for each language.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { connect, t as m, type Space } from '@tuplet/client';
import type { ExecutionContext } from 'ava';
import { freePorts } from '../cluster/free-ports.ts';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { Example } from '../example.ts';

/** The commands that start the two managers, and the options of all JVMs. */
export interface ShopCommands {
  readonly first: readonly string[];
  readonly second: readonly string[];
  readonly options: readonly string[];
}

const goods = { book: { cents: 1_200, stock: 1_000 }, lamp: { cents: 4_500, stock: 5 } };
/** What the balancer and the two units print in the middle of an order. */
type Doing = 'received' | 'reserving' | 'billing';

/** Runs the shop on three nodes. */
export async function checkShop(t: ExecutionContext, commands: ShopCommands): Promise<void> {
  // With four partitions, orders, stock and bills are still in different ones.
  const grid = await ServerCluster.start(3, { arguments: ['--partitions', '4'] });
  t.teardown(() => grid.dispose());
  await using client = await connect(grid.url());
  const [port = 0] = await freePorts(1);
  const env = {
    TUPLET_SERVER: grid.url(),
    PORT: `${port}`,
    JAVA_TOOL_OPTIONS: [...commands.options, `-Dshop.port=${port}`].join(' '),
  };
  const shop = new Shop(t, client.space('default'), port);

  await shop.addBacklog();
  const first = await shop.manage(commands.first, env);
  await shop.buy('lamp', 8);
  await shop.hasScaled(first);

  // The shop continues without a manager. The next one finds the parts that still run.
  void first.end('SIGKILL');
  const { answers } = await shop.killDuring('billing');
  await shop.addBacklog();
  const second = await shop.manage(commands.second, env);
  await answers;
  await shop.hasScaled(second);
  await (await shop.killDuring('reserving', 'received')).answers;

  const duringFailover = shop.buy('book', 8);
  await grid.lose(0);
  await duringFailover;
  await (await shop.killDuring('billing', 'reserving', 'received')).answers;
  void second.end('SIGKILL');
  await shop.buy('lamp', 2);
  await shop.checkBooks();
}

class Shop {
  readonly #t: ExecutionContext;
  readonly #space: Space;
  readonly #port: number;
  /** The parts print through the manager that started them, also after its death. */
  readonly #managers: Example[] = [];
  readonly #killed = new Set<number>();
  /** The final state of each order, as its customer knows it. */
  readonly #answers = new Map<string, string>();
  #orders = 0;

  constructor(t: ExecutionContext, space: Space, port: number) {
    this.#t = t;
    this.#space = space;
    this.#port = port;
    t.teardown(() => {
      const ended = this.#processes(/ stopped /);
      for (const pid of this.#processes(/ started /)) if (!ended.includes(pid)) this.#kill(pid);
    });
  }

  async manage(command: readonly string[], env: NodeJS.ProcessEnv): Promise<Example> {
    const manager = await Example.run(this.#t, command, env);
    this.#managers.push(manager);
    return manager;
  }

  /** Call it while no unit bills, so that the next manager surely sees these orders. */
  async addBacklog(): Promise<void> {
    const ids = Array.from({ length: 22 }, () => `${this.#orders++}`);
    for (const id of ids) this.#answers.set(id, 'billed');
    await this.#space.writeMany(ids.map((id) => ['order', id, `c${id}`, 'tip', 7, 'billing']));
  }

  /** Resolves when a second process for billing has come and gone. */
  async hasScaled(manager: Example): Promise<void> {
    await manager.printed(/ stopped billing 2$/);
    while ((await this.#space.count(['alive', 'billing', 2, m.any])) > 0) await pause(200);
  }

  /** Sends orders. Like a careful customer, repeats each request until it has a final answer. */
  async buy(item: keyof typeof goods, count: number): Promise<void> {
    const order = async (id: number): Promise<void> => {
      const url = `http://127.0.0.1:${this.#port}/${id}/c${id % 3}/${item}`;
      for (; ; await pause(500)) {
        const answer = await fetch(url, { method: 'PUT' })
          .then(async (response) => ({ status: response.status, text: await response.text() }))
          .catch(() => undefined);
        if (answer === undefined || answer.status === 202) continue;
        this.#answers.set(`${id}`, answer.text.trim());
        return;
      }
    };
    await Promise.all(Array.from({ length: count }, () => order(this.#orders++)));
  }

  /**
   * For each word, sends orders, and kills the process that first prints the word for one of them.
   * If the last part of an order's way comes first, no kill waits for a replacement.
   */
  async killDuring(...words: Doing[]): Promise<{ readonly answers: Promise<unknown> }> {
    const answers: Promise<void>[] = [];
    for (const doing of words) {
      const ids = Array.from({ length: 4 }, (_, at) => this.#orders + at);
      const line = new RegExp(`^\\d+ ${doing} (${ids.join('|')})$`);
      answers.push(this.buy('book', ids.length));
      await Promise.race(this.#managers.map((manager) => manager.printed(line)));
      for (const pid of this.#processes(line).slice(0, 1)) this.#kill(pid);
    }
    return { answers: Promise.all(answers) };
  }

  /** Each order exists once, in the state that its customer was told. Stock and bills agree with them. */
  async checkBooks(): Promise<void> {
    const [t, space] = [this.#t, this.#space];
    const unfinished = ['order', m.any, m.any, m.any, m.any, m.oneOf('stock', 'billing')] as const;
    while (
      (await space.count(unfinished, { states: ['ready', 'claimed', 'delayed', 'waiting'] })) > 0
    )
      await pause(200);
    const all = { limit: 1_000 };
    const orders = await space.readMany(
      ['order', m.string, m.string, m.string, m.int, m.string],
      all,
    );
    t.deepEqual(orders.map(([, id, , , , state]) => [id, state]).sort(), [...this.#answers].sort());
    const billed = orders.filter(([, , , , , state]) => state === 'billed');
    // Five of ten lamps.
    t.is(orders.length - billed.length, 5);
    for (const [item, { cents, stock }] of Object.entries(goods)) {
      const sold = billed.filter((order) => order[3] === item);
      t.true(sold.every((order) => order[4] === cents));
      const left = await space.readMany(['stock', item, m.int, m.int], all);
      t.deepEqual(left, [['stock', item, cents, stock - sold.length]]);
    }
    const owed = new Map<string, number>();
    for (const [, , customer, , cents] of billed)
      owed.set(customer, (owed.get(customer) ?? 0) + cents);
    const bills = await space.readMany(['bill', m.string, m.int], all);
    t.deepEqual(bills.map(([, customer, cents]) => [customer, cents]).sort(), [...owed].sort());
  }

  /** The ids of the processes that have printed such a line. */
  #processes(pattern: RegExp): number[] {
    const lines = this.#managers.flatMap((manager) => manager.lines);
    return lines.filter((line) => pattern.test(line)).map((line) => Number.parseInt(line, 10));
  }

  #kill(pid: number): void {
    if (this.#killed.has(pid)) return;
    this.#killed.add(pid);
    try {
      process.kill(pid, 'SIGKILL');
    } catch {
      // On an overloaded machine, it can have been replaced, and have ended.
    }
  }
}
