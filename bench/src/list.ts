/**
 * Lists a million tuples while others change and the connection is cut, and checks that nothing is
 * missing or repeated.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { type Client, connect, metaOf, type Space, t } from '@tuplet/client';
import { processCpuUs } from './process-cpu.ts';
import { say } from './report.ts';
import { checkout, MeasuredServer, residentBytes } from './server-process.ts';

const cuts = 10;
/** Longer than any pause of an overloaded machine, in ms. */
const sessionLeaseMs = 600_000;
/** Each change writes a tuple or takes one. */
const changesPerSecond = 1_000;
const paceMs = 10;
const batch = 1_000;
/** Number of batches that are written at the same time. */
const lanes = 16;
const memoryMaxBytes = 100e6;

interface Link {
  readonly address: string;
  cut(): void;
  close(): void;
}

/** See server/test/gateway/cuttable.ts. */
async function cuttable(address: string): Promise<Link> {
  const module = await import(`${checkout}/server/dist/test/gateway/cuttable.js`);
  return module.cuttable(address);
}

/** The result of one way to list. Memory is the growth of the resident set. */
interface Listed {
  readonly seconds: number;
  readonly changes: number;
  readonly serverBytes: number;
  readonly clientBytes: number;
  readonly serverCpuMs: number;
}

/** The results of `readEach`, and of `notify` from `all`. */
export interface ListResult {
  readonly tuples: number;
  readonly readEach: Listed;
  readonly notify: Listed;
}

/** Runs both ways to list. Throws if one of them is wrong. */
export async function list(folder: string, tuples: number): Promise<ListResult> {
  const server = await MeasuredServer.start(folder);
  const link = await cuttable(server.address);
  const writer = await connect(`tuplet://${server.address}`, { sessionLeaseMs });
  const client = await connect(`tuplet://${link.address}`, { sessionLeaseMs });
  try {
    const space = writer.space('default');
    const write = async (lane: number): Promise<void> => {
      for (let from = lane * batch; from < tuples; from += lanes * batch)
        await space.writeMany(Array.from({ length: batch }, (_, at) => [from + at, 'stays', 'x']));
    };
    await Promise.all(Array.from({ length: lanes }, (_, lane) => write(lane)));
    const run = async (of: typeof notify): Promise<Listed> => {
      const changer = new Changer(space);
      const seen = new Seen(tuples, () => link.cut());
      const before = [residentBytes(server.pid), residentBytes(process.pid)] as const;
      const startMs = performance.now();
      const startUs = processCpuUs(server.pid);
      const watch = setInterval(() => seen.measure(server.pid, before), 100);
      await of(client, seen, changer);
      clearInterval(watch);
      const seconds = (performance.now() - startMs) / 1_000;
      const serverCpuMs = (processCpuUs(server.pid) - startUs) / 1_000;
      await changer.end();
      const { serverBytes, clientBytes } = seen;
      const result = { seconds, changes: changer.count, serverBytes, clientBytes, serverCpuMs };
      seen.check();
      return result;
    };
    const result = { tuples, readEach: await run(readEach), notify: await run(notify) };
    print(result);
    return result;
  } finally {
    await client.close();
    await writer.close();
    link.close();
    await server.close();
  }
}

async function readEach(client: Client, seen: Seen): Promise<void> {
  for await (const [number] of client.space('default').readEach([t.int, 'stays', t.any]))
    seen.add(number);
}

/** Also follows the changes until the last one. */
async function notify(client: Client, seen: Seen, changer: Changer): Promise<void> {
  const changing = new Set<number>();
  const events = client.space('default').notify([t.int, t.string, t.any], { from: 'all' });
  for await (const { kind, tuple } of events) {
    if (kind === 'synced') changer.finish();
    if (kind === 'restarted') throw new Error('the reader was too slow for the event log');
    if (tuple === undefined) continue;
    const [number, what] = tuple;
    const { id = 0 } = metaOf(tuple) ?? {};
    if (what === 'stays') seen.add(number as number);
    else if (what === 'last') break;
    else if (kind === 'taken') {
      if (!changing.delete(id)) throw new Error(`${number} was taken, but never written`);
    } else if (changing.has(id)) throw new Error(`${number} came twice`);
    else changing.add(id);
  }
  const left = await client.space('default').count([t.int, 'changes', t.any]);
  if (left !== changing.size) throw new Error(`${changing.size} tuples instead of ${left}`);
}

/** The numbers of the tuples that a reader has received. Cuts its connection from time to time. */
class Seen {
  readonly #seen: Uint8Array;
  readonly #cut: () => void;
  #count = 0;
  serverBytes = 0;
  clientBytes = 0;

  constructor(tuples: number, cut: () => void) {
    this.#seen = new Uint8Array(tuples);
    this.#cut = cut;
  }

  add(number: number): void {
    if (this.#seen[number] === 1) throw new Error(`tuple ${number} came twice`);
    this.#seen[number] = 1;
    this.#count += 1;
    if (this.#count % Math.ceil(this.#seen.length / (cuts + 1)) === 0) this.#cut();
  }

  measure(server: number, [serverBytes, clientBytes]: readonly [number, number]): void {
    this.serverBytes = Math.max(this.serverBytes, residentBytes(server) - serverBytes);
    this.clientBytes = Math.max(this.clientBytes, residentBytes(process.pid) - clientBytes);
  }

  check(): void {
    const missing = this.#seen.length - this.#count;
    if (missing > 0) throw new Error(`${missing} tuples are missing`);
    const most = Math.max(this.serverBytes, this.clientBytes);
    if (most > memoryMaxBytes) say(`MISSED: ${(most / 1e6).toFixed(0)} MB more memory`);
  }
}

/** Writes and takes other tuples in the meantime. */
class Changer {
  readonly #space: Space;
  readonly #done: Promise<void>;
  #isOver = false;
  count = 0;

  constructor(space: Space) {
    this.#space = space;
    this.#done = this.#run();
  }

  /** The last change is a tuple of its own, in each partition that the others use. */
  finish(): void {
    this.#isOver = true;
  }

  async end(): Promise<void> {
    this.finish();
    await this.#done;
  }

  /** Starts changes at a fixed rate, even if earlier ones are still running. */
  async #run(): Promise<void> {
    const startMs = performance.now();
    const changes = new Set<Promise<unknown>>();
    while (!this.#isOver) {
      const due = ((performance.now() - startMs) * changesPerSecond) / 1_000;
      for (; this.count < due; this.count += 1) {
        const isWrite = this.count < changesPerSecond || this.count % 2 === 0;
        const change = isWrite
          ? this.#space.write([0, 'changes', this.count])
          : this.#space.takeIfExists([0, 'changes', t.any]);
        changes.add(change);
        change.finally(() => changes.delete(change));
      }
      await pause(paceMs);
    }
    await Promise.all(changes);
    // Tuples with the same tag share a partition, so its event comes after all others.
    await this.#space.write([0, 'last', '']);
    await this.#space.take([0, 'last', t.any]);
  }
}

function print({ tuples, readEach: each, notify: all }: ListResult): void {
  for (const [name, it] of [
    ['readEach', each],
    ['notify', all],
  ] as const) {
    const [server, own] = [it.serverBytes, it.clientBytes].map((bytes) => (bytes / 1e6).toFixed(0));
    const rate = (tuples / it.seconds / 1_000).toFixed(0);
    say(
      `${name}: ${tuples} tuples in ${it.seconds.toFixed(1)} s (${rate},000/s), ${it.changes} changes, ${it.serverCpuMs.toFixed(0)} ms of server CPU; at most ${server} MB more in the server, ${own} MB in the client`,
    );
  }
}
