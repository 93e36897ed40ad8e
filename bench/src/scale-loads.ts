/** The programs of `npm run bench -- scale`. They know nothing about nodes or partitions. */
import { setTimeout as delay } from 'node:timers/promises';
import { type Client, connect, type Space, t } from '@tuplet/client';

/** A worker talks to one node, so there are more workers than nodes. */
const workerCount = 27;
/** For each open call, the workers have so many slots, and producers pause at this backlog. */
const perCall = { slots: 5, backlog: 16 };
const payload = 'x'.repeat(60);
const patiently = { timeoutMs: 120_000 };

export const scaleLoads = ['jobs', 'grid'] as const;
export type ScaleLoad = (typeof scaleLoads)[number];

/** Runs as fast as the cluster lets it. */
export class Load {
  /** Completed jobs, or puts and gets. */
  done = 0;
  /** The longest call since the caller has last reset it, in ms. */
  longestMs = 0;
  readonly #kind: ScaleLoad;
  readonly #calls: number;
  readonly #client: Client;
  readonly #space: Space;
  readonly #lanes: Promise<void>[] = [];
  /** For each job, how often it has run. For each record, its last version. */
  readonly #counts: number[] = [];
  readonly #waiting: (() => void)[] = [];
  #isRunning = true;

  private constructor(kind: ScaleLoad, calls: number, client: Client) {
    this.#calls = calls;
    this.#kind = kind;
    this.#client = client;
    this.#space = client.space('default');
  }

  static async start(url: string, kind: ScaleLoad, calls: number): Promise<Load> {
    const load = new Load(kind, calls, await connect(url, { sessionLeaseMs: 60_000 }));
    await load.#space.define(kind, { key: 1, unique: kind === 'grid' });
    const concurrency = Math.ceil((perCall.slots * calls) / workerCount);
    for (let worker = 0; kind === 'jobs' && worker < workerCount; worker += 1)
      load.#space.worker(['jobs', t.int, t.string], ([, id]) => load.#ran(id), { concurrency });
    load.addLanes(1);
    return load;
  }

  /** Adds as many open calls as the program has at first, so many times. */
  addLanes(times: number): void {
    for (let lane = 0; lane < times * this.#calls; lane += 1)
      this.#lanes.push(
        this.#kind === 'jobs' ? this.#produce(this.#space) : this.#putAndGet(this.#space),
      );
  }

  /** Ends the program, and returns how many jobs or records are lost, and how many jobs have run twice. */
  async stop(): Promise<{ readonly lost: number; readonly repeated: number }> {
    this.#isRunning = false;
    for (const resume of this.#waiting.splice(0)) resume();
    await Promise.all(this.#lanes);
    const space = this.#space;
    let lost = 0;
    if (this.#kind === 'jobs') {
      const states = ['ready', 'claimed', 'delayed'] as const;
      while ((await space.count(['jobs', t.rest], { states, ...patiently })) > 0) await delay(200);
      lost = this.#counts.filter((count) => count === 0).length;
    } else {
      const stored = new Map<number, number>();
      for await (const [, id, version] of space.readEach(['grid', t.int, t.int, t.string]))
        stored.set(id, version);
      lost = this.#counts.filter((version, id) => version > 0 && stored.get(id) !== version).length;
    }
    await this.#client.close();
    return {
      lost,
      repeated: this.#kind === 'jobs' ? this.#counts.filter((count) => count > 1).length : 0,
    };
  }

  async #produce(space: Space): Promise<void> {
    while (this.#isRunning) {
      if (this.#counts.length - this.done >= perCall.backlog * this.#calls + this.#lanes.length)
        await new Promise<void>((resume) => this.#waiting.push(resume));
      else await this.#timed(space.write(['jobs', this.#counts.push(0) - 1, payload], patiently));
    }
  }

  #ran(id: number): void {
    this.#counts[id] = (this.#counts[id] ?? 0) + 1;
    this.done += 1;
    this.#waiting.pop()?.();
  }

  /** Each lane has 16 records of its own. */
  async #putAndGet(space: Space): Promise<void> {
    const first = this.#counts.length;
    this.#counts.push(...Array.from({ length: 16 }, () => 0));
    for (let version = 1; this.#isRunning; version += 1) {
      const id = first + (version % 16);
      await this.#timed(space.put(['grid', id, version, payload], patiently));
      this.#counts[id] = version;
      const record = await this.#timed(space.get('grid', id, patiently));
      if (record?.[2] !== version)
        throw new Error(`record ${id} has version ${record?.[2]}, not ${version}`);
      this.done += 2;
    }
  }

  async #timed<Result>(call: Promise<Result>): Promise<Result> {
    const beganMs = performance.now();
    const result = await call;
    this.longestMs = Math.max(this.longestMs, performance.now() - beganMs);
    return result;
  }
}
