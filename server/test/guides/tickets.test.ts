/** Runs the ticket sale of docs/guides/space-based.md on three nodes and in a folder, kills its parts, and audits its books. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { connect, t as m, type Space } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { freePorts } from '../cluster/free-ports.ts';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { Example } from '../example.ts';
import { repositoryRoot } from '../repository.ts';

/** These must match the example. */
const [seatsInHall, seatsPerCustomer, price, firstCredit] = [100, 4, 30, 100];
const orders = ['order', m.string, m.string, m.int, m.listOf(m.int), m.string] as const;

test('the ticket sale keeps right books through kills and splits, and sells each seat once', async (t) => {
  t.timeout(230_000);
  const grid = await ServerCluster.start(3, { arguments: ['--partitions', '3'] });
  t.teardown(() => grid.dispose());
  await using client = await connect(grid.url());
  const [port = 0] = await freePorts(1);
  const space = client.space('default');
  const sale = new Sale(t, space, { TUPLET_SERVER: grid.url(), PORT: `${port}`, HOLD_MS: '4000' });
  const split = (tag: string) => client.admin.splitPartition({ space: 'default', tag });

  const first = await sale.manage();
  await space.read(['hall', m.int], { waitMs: 60_000 });
  let isOpen = true;
  const auditing = (async () => {
    for (; isOpen; await pause(500)) await sale.audit();
  })();

  // Each order takes 100 ms, so these are a backlog.
  const crowd = Array.from({ length: 60 }, (_, at) => sale.order(`crowd${at % 6}`, 1 + (at % 3)));
  await Promise.all([...crowd, first.printed(/ started seating 2$/)]);
  await sale.settled();
  // A hold can lapse before a slow machine has confirmed it.
  while ((await sale.buy('poor', 4)) !== 'no money');

  // The next manager finds the parts that still run.
  void first.end('SIGKILL');
  await sale.manage();
  await Promise.all([sale.killDuring('charging'), split('order').then(() => split('wallet'))]);
  await Promise.all([sale.killDuring('seating'), split('free seat')]);
  await Promise.all([sale.killDuring('received'), grid.lose(0)]);

  for (let round = 0; (await space.count(['free seat', m.int])) > 0; round += 1)
    await Promise.all(
      Array.from({ length: 30 }, (_, at) => sale.buy(`rush${round}-${at % 20}`, 1 + (at % 3))),
    );
  t.is(await sale.buy('late', 1), 'sold out');
  await sale.settled();
  isOpen = false;
  await auditing;

  const states = new Set((await sale.checkAnswers()).map(([, , , , , state]) => state));
  t.deepEqual([...states].sort(), ['lapsed', 'no money', 'over the limit', 'paid', 'sold out']);
  t.is(await space.sum(['order', m.any, m.any, m.int, m.any, 'paid'], 3), seatsInHall);
});

test.serial(
  'the same program sells from a folder, also after its first process has died',
  async (t) => {
    t.timeout(120_000);
    const folder = mkdtempSync(join(tmpdir(), 'tickets-'));
    t.teardown(() => rmSync(folder, { recursive: true, maxRetries: 5 }));
    const [port = 0] = await freePorts(1);
    const connecting = connect(folder, { connectTimeoutMs: 60_000 });
    const sale = new Sale(
      t,
      connecting.then((client) => client.space('default')),
      { TUPLET_SERVER: folder, PORT: `${port}` },
    );
    const manager = await sale.manage();
    await using _ = await connecting;
    t.is(await sale.buy('ann', 3), 'paid 1 2 3');
    void manager.end('SIGKILL');
    // The parts that have lost their sessions are replaced.
    await sale.manage();
    t.is(await sale.buy('bob', 2), 'paid 4 5');
    t.is(await sale.buy('ann', 2), 'over the limit');
    await sale.checkAnswers();
  },
);

class Sale {
  readonly #t: ExecutionContext;
  readonly #space: Space | Promise<Space>;
  readonly #env: NodeJS.ProcessEnv;
  /** The parts print through the manager that started them, also after its death. */
  readonly #managers: Example[] = [];
  readonly #killed = new Set<number>();
  /** The last answer for each order. Its index is its id. */
  readonly #answers: string[] = [];

  constructor(t: ExecutionContext, space: Space | Promise<Space>, env: NodeJS.ProcessEnv) {
    this.#t = t;
    this.#space = space;
    this.#env = env;
    t.teardown(() => {
      const ended = this.#processes(/ stopped /);
      for (const pid of this.#processes(/ started /)) if (!ended.includes(pid)) this.#kill(pid);
    });
  }

  async manage(): Promise<Example> {
    const command = [process.execPath, `${repositoryRoot}/server/dist/examples/tickets.js`];
    const manager = await Example.run(this.#t, command, this.#env);
    this.#managers.push(manager);
    return manager;
  }

  /** Orders seats without confirming them, and resolves with the id. */
  async order(customer: string, count: number): Promise<number> {
    const id = this.#answers.push('') - 1;
    await this.#send('PUT', id, `/${customer}/${count}`);
    return id;
  }

  /** Orders and confirms. Resolves with the final answer. */
  async buy(customer: string, count: number): Promise<string> {
    return await this.#send('POST', await this.order(customer, count));
  }

  /** Like a careful customer, repeats a request until it has an answer. */
  async #send(method: string, id: number, rest = ''): Promise<string> {
    const { PORT } = this.#env;
    for (; ; await pause(500)) {
      const answer = await fetch(`http://127.0.0.1:${PORT}/${id}${rest}`, { method })
        .then(async (response) => (await response.text()).trim())
        .catch(() => 'pending');
      if (answer === 'pending') continue;
      this.#answers[id] = answer;
      return answer;
    }
  }

  /** Buys seats, and kills the process that first prints this word for one of the orders. */
  async killDuring(doing: 'received' | 'seating' | 'charging'): Promise<void> {
    const ids = Array.from({ length: 4 }, (_, at) => this.#answers.length + at);
    const line = new RegExp(`^\\d+ ${doing} (${ids.join('|')})$`);
    let hasEnded = false;
    const answers = Promise.all(ids.map((id) => this.buy(`${doing}${id}`, 2))).finally(() => {
      hasEnded = true;
    });
    while (!hasEnded && this.#processes(line).length === 0) await pause(2);
    const [pid] = this.#processes(line);
    if (pid !== undefined) this.#kill(pid);
    await answers;
    if (pid === undefined) await this.killDuring(doing); // all holds have lapsed
  }

  /** Resolves when each hold is paid or has lapsed. */
  async settled(): Promise<void> {
    const open = ['order', m.any, m.any, m.any, m.any, m.oneOf('new', 'held')] as const;
    while ((await (await this.#space).transact((tx) => tx.count(open))) > 0) await pause(200);
  }

  /** At one instant, each seat is free or in one order, and each customer has paid for exactly its tickets. */
  async audit(): Promise<void> {
    const t = this.#t;
    const [all, free, wallets] = await (await this.#space).transact((tx) =>
      Promise.all([
        tx.readMany(orders),
        tx.readMany(['free seat', m.int]),
        tx.readMany(['wallet', m.string, m.int]),
      ]),
    );
    const seats = [...free.map(([, seat]) => seat), ...all.flatMap((order) => order[4])];
    t.deepEqual(
      seats.sort((a, b) => a - b),
      Array.from({ length: seatsInHall }, (_, at) => at + 1),
    );
    for (const [, id, , count, own, state] of all)
      t.is(own.length, state === 'held' || state === 'paid' ? count : 0, `order ${id}`);
    t.is(wallets.length, new Set(all.map((order) => order[2])).size);
    for (const [, customer, euros] of wallets) {
      const own = all.filter((order) => order[2] === customer);
      const paid = own.flatMap((order) => (order[5] === 'paid' ? order[4] : []));
      t.true(own.flatMap((order) => order[4]).length <= seatsPerCustomer, customer);
      t.true(euros >= 0, customer);
      t.is(euros, firstCredit - price * paid.length, customer);
    }
  }

  /** Each order exists once, in the state that its customer was told. Resolves with the orders. */
  async checkAnswers(): Promise<(readonly unknown[])[]> {
    await this.audit();
    const all = await (await this.#space).readMany(orders);
    all.sort((a, b) => Number(a[1]) - Number(b[1]));
    this.#t.deepEqual(
      all.map(([, , , , seats, state]) => [state, ...seats].join(' ')),
      this.#answers.map((answer) => (answer.startsWith('held') ? 'lapsed' : answer)),
    );
    return all;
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
