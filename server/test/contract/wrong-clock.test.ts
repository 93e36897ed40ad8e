/** A server that starts with a wrong system clock, or whose clock is set while it runs. */
import { setTimeout as pause } from 'node:timers/promises';
import { type Client, connect, metaOf, type Space } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { startNode } from '../../src/lifecycle/node.ts';
import { hostClock } from '../../src/node/system/clock.ts';
import { MemoryDisk } from '../../src/node/system/memory-disk.ts';
import { waitForTurn } from '../gateway/turn.ts';
import { setup } from '../setup.ts';
import { type ContractServer, startServer } from './setups.ts';

const followAfterMs = 5 * 60_000;
const followsWithinMs = 5_000;
const pollMs = 100;
const hourMs = 3_600_000;
const dayMs = 24 * hourMs;
const beganMs = Date.UTC(2026, 0, 1, 8);

/** A single server, life after life. The test can skip real time. */
class Server {
  /** How far the system clock is ahead. */
  wrongMs = 0;
  /** A cluster needs no option for its protection. */
  ignoreLongOutage = setup === 'one-partition' || setup === 'one-node';
  readonly warnings: string[] = [];
  readonly #t: ExecutionContext;
  readonly #start: typeof startServer;
  readonly #turn: Promise<void>;
  readonly #disk = new MemoryDisk();
  #skippedMs = -hostClock.monotonicMs();
  #life: { readonly node: ContractServer; readonly client: Client } | undefined;

  constructor(t: ExecutionContext, start = startServer) {
    this.#start = start;
    this.#t = t;
    this.#turn = waitForTurn(t);
    t.teardown(() => this.#stop());
  }

  /** The true time. */
  get nowMs(): number {
    return beganMs + hostClock.monotonicMs() + this.#skippedMs;
  }

  get #node(): ContractServer {
    return this.#life?.node as ContractServer;
  }

  get #client(): Client {
    return this.#life?.client as Client;
  }

  get shop(): Space {
    return this.#client.space('shop');
  }

  async start(wrongMs: number): Promise<void> {
    await this.#turn;
    const isFirst = this.#life === undefined;
    await this.#stop();
    this.wrongMs = wrongMs;
    const clock = {
      ...hostClock,
      monotonicMs: () => this.nowMs - beganMs,
      wallMs: () => this.nowMs + this.wrongMs,
    };
    const node = await this.#start(this.#t, {
      disk: this.#disk,
      clock,
      listen: '127.0.0.1:0',
      partitions: 1,
      ignoreLongOutage: this.ignoreLongOutage,
      onLongOutage: (text) => void this.warnings.push(text),
    });
    const client = await connect(`tuplet://${node.address}`, { sessionLeaseMs: hourMs });
    this.#life = { node, client };
    if (isFirst) await client.admin.createSpace('shop', { keepDone: '30d' });
  }

  async #stop(): Promise<void> {
    await this.#life?.client.close();
    await this.#life?.node.close();
  }

  /** Never skips time during a merge, because some timers would not count it (protocol M3). */
  async skip(ms: number): Promise<void> {
    const { map, withoutChurn = (run) => run() } = this.#node;
    await withoutChurn(async () => {
      while (map.pendingChange !== undefined) await pause(pollMs);
      this.#skippedMs += ms;
    });
  }

  /** Waits for the alarm about the clocks. */
  async alarm(): Promise<string> {
    for (;;) {
      const found = await this.#findAlarm();
      if (found !== undefined) return found;
      await pause(pollMs);
    }
  }

  async #findAlarm(): Promise<string | undefined> {
    const { nodes } = await this.#client.admin.describeCluster();
    const messages = nodes.flatMap(({ alarms }) => alarms.map(({ message }) => message));
    return messages.find((message) => /clock.*partition/.test(message));
  }

  /** Waits until all partitions follow the system clock. */
  async follow(): Promise<void> {
    await this.alarm();
    // A node that has become the leader since then begins its own wait.
    const isDone = async (): Promise<boolean> =>
      (await this.#shows(this.wrongMs)) && (await this.#findAlarm()) === undefined;
    while (!(await isDone())) {
      await this.skip(followAfterMs);
      const endMs = this.nowMs + followsWithinMs;
      while (this.nowMs < endMs && !(await isDone())) await pause(pollMs);
    }
  }

  /** Waits until the partition's clock is so far ahead of the true time. */
  async shows(aheadMs: number): Promise<void> {
    while (!(await this.#shows(aheadMs))) await pause(pollMs);
  }

  async #shows(aheadMs: number): Promise<boolean> {
    return Math.abs((await this.aheadMs()) - aheadMs) <= 60_000;
  }

  /** How far the date of a new tuple is ahead of the true time. */
  async aheadMs(): Promise<number> {
    await this.#client.space('default').write(['now']);
    const tuple = await this.#client.space('default').take(['now']);
    return (metaOf(tuple)?.writtenAt?.toMilliseconds() ?? 0) - this.nowMs;
  }

  /** Writes a tuple with a lease and one with a delay, both of 3 hours, and finishes a job. */
  async fill(): Promise<void> {
    await this.shop.write(['leased'], { leaseMs: 3 * hourMs });
    await this.shop.write(['delayed'], { delayMs: 3 * hourMs });
    await this.shop.write(['done']);
    await (await this.shop.claim(['done'])).complete();
  }

  /** What is left of `fill`. */
  async left(): Promise<{ leased: number; ready: number; done: number }> {
    // Each entry moves the partition's clock, and the second one follows what has become due.
    for (const _ of [1, 2]) await this.aheadMs();
    let done = 0;
    for await (const _ of this.shop.jobs.history(['done'])) done += 1;
    const leased = await this.shop.count(['leased']);
    const ready = await this.shop.count(['delayed'], { states: ['ready'] });
    return { leased, ready, done };
  }

  /** Checks that the lease and the delay of `fill` end between 2.5 and 3.5 hours after it. */
  async endsOnTime(t: ExecutionContext, filledMs: number): Promise<void> {
    await this.skip(filledMs + 2.5 * hourMs - this.nowMs);
    t.deepEqual(await this.left(), whole);
    await this.skip(hourMs);
    await this.hasEnded(t);
  }

  /** Checks that the lease and the delay of `fill` are over. */
  async hasEnded(t: ExecutionContext): Promise<void> {
    await this.shop.read(['delayed'], { states: ['ready'], waitMs: 30_000 });
    // The lease can be in another partition, which notices the skipped time only at its next tick.
    const endMs = this.nowMs + 30_000;
    while (this.nowMs < endMs && (await this.shop.count(['leased'])) > 0) await pause(pollMs);
    t.deepEqual(await this.left(), { leased: 0, ready: 1, done: 1 });
  }
}

const whole = { leased: 1, ready: 0, done: 1 };

for (const [name, wrongMs] of [
  ['400 days ahead', 400 * dayMs],
  ['2 hours ahead', 2 * hourMs],
  ['2 hours behind', -2 * hourMs],
  ['400 days behind', -400 * dayMs],
] as const) {
  test(`a start with a clock ${name} loses nothing, and the time is right again afterwards [4.33]`, async (t) => {
    const server = new Server(t);
    await server.start(0);
    const filledMs = server.nowMs;
    await server.fill();
    await server.start(wrongMs);
    if (wrongMs > 0) await server.shows(wrongMs);
    t.deepEqual(await server.left(), whole);
    await server.start(0);
    // A clock that is ahead looks like an outage.
    if (wrongMs > 0) await server.follow();
    t.true(Math.abs(await server.aheadMs()) < 60_000);
    await server.endsOnTime(t, filledMs);
  });

  if (wrongMs === -2 * hourMs) continue;
  test(`after a first start with a clock ${name}, dates, timers and schedules become right [4.33, 11.1]`, async (t) => {
    const server = new Server(t);
    await server.start(wrongMs);
    const filledMs = server.nowMs;
    await server.fill();
    await server.shop.schedules.set('daily', '0 9 * * *', ['report']);
    await server.start(0);
    if (wrongMs > 0) {
      const alarm = /^the system clock shows 2026-01-01T08:\d\d:\d\dZ, but the clock of/;
      t.regex(await server.alarm(), alarm);
      await server.follow();
    } else await server.shows(0);
    while (String((await server.shop.schedules.list())[0]?.next) !== '2026-01-01T09:00:00Z')
      await pause(pollMs);
    await server.endsOnTime(t, filledMs);
    await server.shop.take(['report']);
  });
}

test('a wrong clock that the server has followed loses nothing when it is corrected [4.33]', async (t) => {
  const server = new Server(t);
  await server.start(0);
  const filledMs = server.nowMs;
  await server.fill();
  for (const wrongMs of [400 * dayMs, -400 * dayMs, 0]) {
    server.wrongMs = wrongMs;
    await server.follow();
    t.deepEqual(await server.left(), whole);
  }
  await server.endsOnTime(t, filledMs);
});

test('after an outage of a week, new tuples have the right date from the start [4.33]', async (t) => {
  // In a cluster, the leader already serves while it asks the others for their clocks.
  const server = new Server(t, (_, options) => startNode(options));
  server.ignoreLongOutage = true;
  await server.start(0);
  await server.fill();
  await server.start(7 * dayMs);
  t.true(Math.abs((await server.aheadMs()) - 7 * dayMs) < 60_000);
  t.deepEqual(await server.left(), whole);
});

test('on a single server, an outage of a week counts, with a warning [4.33]', async (t) => {
  const server = new Server(t, (_, options) => startNode(options));
  server.ignoreLongOutage = false;
  await server.start(0);
  await server.fill();
  await server.start(7 * dayMs);
  t.is(await server.shop.count(['leased']), 0);
  await server.hasEnded(t);
  t.regex(server.warnings.join('|'), /^the data was last used 7 days ago[^|]*$/);
});

test('an outage of two days counts for leases and delays [4.33]', async (t) => {
  const server = new Server(t);
  await server.start(0);
  await server.fill();
  await server.start(2 * dayMs);
  await server.hasEnded(t);
});
