/** The programs of `npm run bench -- scale`. They know nothing about nodes or partitions. */
import { setTimeout as delay } from 'node:timers/promises';
import { type Client, connect, type Space, type Transaction, t } from '@tuplet/client';

/** A worker talks to one node, so there are more workers than nodes. */
const workers = { count: 27, concurrency: 192 };
/** A transaction is slower. With more slots, three starved nodes would need longer for each than its timeout of 30 s. */
const recordsConcurrency = 16;
/** Producers pause at this backlog, in addition to their open calls. */
const backlogMax = 16_384;
/**
 * The program has at least so many calls open. With fewer, they hardly get faster, so one slow moment would
 * throttle the program for minutes.
 */
const callsMin = 384;
const adjustMs = 1_000;
/** Each lane of the grid has so many records of its own. */
const laneRecords = 4;
/** Jobs change this many records in turn. */
const recordCount = 8_000;
const recordBatch = 1_000;
const payload = 'x'.repeat(60);
const patiently = { timeoutMs: 120_000 };

/** The space of the load that only lets V8 compile the servers. */
export const warmUpSpace = 'warm-up';
/**
 * There, only one job in this many completes in its transaction. Its result is stored for minutes, and a partition with
 * many cannot merge. The nodes would wait for that, and idle nodes discard their compiled code.
 */
const warmUpCompletions = 16;

/** `records`: each job changes the record with its own key. */
export const scaleLoads = ['jobs', 'grid', 'records'] as const;
export type ScaleLoad = (typeof scaleLoads)[number];

/**
 * Opens as many calls as the cluster can answer in `answerMs` on average. With a fixed number, a larger cluster
 * would answer sooner instead of doing more.
 */
export class Load {
  /** Completed jobs, or puts and gets. */
  done = 0;
  /** The longest call since the caller has last reset it, in ms. */
  longestMs = 0;
  readonly #kind: ScaleLoad;
  readonly #client: Client;
  readonly #space: Space;
  /** Each lane has one open call. Undefined if it rests. */
  readonly #lanes: (Promise<void> | undefined)[] = [];
  readonly #timer: NodeJS.Timeout;
  /** For each job, how often it has run. For each record, its last version. */
  readonly #counts: number[] = [];
  readonly #waiting: (() => void)[] = [];
  #wanted = callsMin;
  #doneBefore = 0;

  private constructor(kind: ScaleLoad, answerMs: number, client: Client, space: Space) {
    this.#kind = kind;
    this.#client = client;
    this.#space = space;
    this.#timer = setInterval(() => {
      const fitting = ((this.done - this.#doneBefore) * answerMs) / adjustMs;
      this.#doneBefore = this.done;
      this.#open(Math.max(callsMin, Math.round(0.8 * this.#wanted + 0.2 * fitting)));
    }, adjustMs);
  }

  /** Creates the space `name` for it. */
  static async start(url: string, name: string, kind: ScaleLoad, answerMs: number): Promise<Load> {
    const client = await connect(url, { sessionLeaseMs: 60_000 });
    await client.admin.createSpace(name);
    const space = client.space(name);
    await space.define(kind === 'grid' ? 'grid' : 'jobs', { key: 1, unique: kind === 'grid' });
    // A job and its record have equal keys, so a split keeps them in one partition.
    if (kind === 'records') await space.define('record', { key: 1, unique: true });
    for (let first = 0; kind === 'records' && first < recordCount; first += recordBatch)
      await space.writeMany(
        Array.from({ length: recordBatch }, (_, at) => ['record', first + at, 0]),
        patiently,
      );
    const load = new Load(kind, answerMs, client, space);
    for (let worker = 0; kind !== 'grid' && worker < workers.count; worker += 1) load.#work();
    return load;
  }

  #work(): void {
    const concurrency = this.#kind === 'records' ? recordsConcurrency : workers.concurrency;
    this.#space.worker(
      ['jobs', t.int, t.int, t.string],
      async ([, key, id], claim) => {
        const change = async (tx: Transaction): Promise<void> => {
          const [, , count] = await tx.take(['record', key, t.int]);
          tx.write(['record', key, count + 1]);
        };
        const isApart = this.#space.name === warmUpSpace && id % warmUpCompletions !== 0;
        if (this.#kind === 'records')
          await (isApart ? this.#space.transact(change) : claim.complete(change));
        this.#ran(id);
      },
      { concurrency },
    );
  }

  #open(wanted: number): void {
    this.#wanted = wanted;
    for (let lane = 0; lane < wanted; lane += 1) this.#lanes[lane] ??= this.#run(lane);
  }

  /** Ends the program, and returns how many jobs or records are lost, and how many jobs have run twice. */
  async stop(): Promise<{ readonly lost: number; readonly repeated: number }> {
    clearInterval(this.#timer);
    this.#open(0);
    for (const resume of this.#waiting.splice(0)) resume();
    await Promise.all(this.#lanes);
    const space = this.#space;
    let lost = 0;
    if (this.#kind !== 'grid') {
      const states = ['ready', 'claimed', 'delayed'] as const;
      while (await space.readIfExists(['jobs', t.rest], { states, ...patiently })) await delay(200);
      lost = this.#counts.filter((count) => count === 0).length;
      if (this.#kind === 'records')
        lost = Math.abs(
          this.#counts.length - Number(await space.sum(['record', t.rest], 2, patiently)),
        );
    } else {
      const stored = new Map<number, number>();
      for await (const [, id, version] of space.readEach(['grid', t.int, t.int, t.string]))
        stored.set(id, version);
      lost = this.#counts.filter((version, id) => version > 0 && stored.get(id) !== version).length;
    }
    await this.#client.close();
    return {
      lost,
      repeated: this.#kind !== 'grid' ? this.#counts.filter((count) => count > 1).length : 0,
    };
  }

  async #run(lane: number): Promise<void> {
    while (lane < this.#wanted)
      await (this.#kind === 'grid' ? this.#putAndGet(lane) : this.#produce());
    this.#lanes[lane] = undefined;
  }

  async #produce(): Promise<void> {
    if (this.#counts.length - this.done >= backlogMax + this.#wanted)
      await new Promise<void>((resume) => this.#waiting.push(resume));
    else {
      const id = this.#counts.push(0) - 1;
      await this.#timed(this.#space.write(['jobs', id % recordCount, id, payload], patiently));
    }
  }

  #ran(id: number): void {
    this.#counts[id] = (this.#counts[id] ?? 0) + 1;
    this.done += 1;
    this.#waiting.pop()?.();
  }

  async #putAndGet(lane: number): Promise<void> {
    const id = lane * laneRecords + Math.floor(Math.random() * laneRecords);
    const version = (this.#counts[id] ?? 0) + 1;
    await this.#timed(this.#space.put(['grid', id, version, payload], patiently));
    this.#counts[id] = version;
    this.done += 1;
    const record = await this.#timed(this.#space.get('grid', id, patiently));
    if (record?.[2] !== version)
      throw new Error(`record ${id} has version ${record?.[2]}, not ${version}`);
    this.done += 1;
  }

  async #timed<Result>(call: Promise<Result>): Promise<Result> {
    const beganMs = performance.now();
    const result = await call;
    this.longestMs = Math.max(this.longestMs, performance.now() - beganMs);
    return result;
  }
}
