/** The shop's workers on the stream `Work`: writes their jobs, disturbs them, and checks what is left at rest. */
import { decodeTuple, encodeTuple } from '@tuplet/proto';
import { Prng } from '../../test/prng.ts';
import { workerName } from '../gateway.ts';
import type { ShopPlace } from './shop.ts';
import { SimWorker } from './worker.ts';
import { WorkerBooks, workSpace } from './worker-books.ts';
import type { ShopClients } from './workflows.ts';

/** The tag of each worker. A job is `[tag, number]`, and its result `['done', number]`. */
const tags = ['keyed', 'keyed', 'pinned'] as const;
/** How much longer than other clients the workers can need for their backlog, in ms. */
const settleMsMax = 300_000;

export const workerPaths: readonly string[] = [
  'a worker got a batch',
  'a job ended on a later stream',
  'a job that reached no worker returned',
  'a job of a worker counted a crash',
];

export class Workers {
  readonly #place: ShopPlace;
  readonly #clients: ShopClients;
  readonly #random: Prng;
  readonly #books: WorkerBooks;
  #workers: readonly SimWorker[] = [];
  /** The numbers of the jobs whose write was acknowledged. */
  readonly #written: number[] = [];
  #numbers = 0;
  /** What keeps the workers from coming to rest. */
  #left: string | undefined;

  constructor(place: ShopPlace, clients: ShopClients) {
    this.#place = place;
    this.#clients = clients;
    this.#random = new Prng(place.seed, 'workers');
    this.#books = new WorkerBooks(place);
  }

  /** Returns whether the space exists. */
  create(): boolean {
    const map = this.#place.leaderOf(0)?.map;
    if (map?.cluster.space(workSpace.name) !== undefined) {
      this.#place.tap.learn(map.cluster);
      return true;
    }
    const sizes = { tupleBytesMax: 65_536, failuresMax: 100 };
    const settings = { like: undefined, ...sizes };
    map?.change({ kind: 'create-space', name: workSpace.name, settings }, () => undefined);
    return false;
  }

  /** `repeat` runs a step until the shop closes. The workers then finish all jobs, and drain. */
  async run(repeat: (pauseMsMax: number, step: () => unknown) => Promise<void>): Promise<void> {
    await Promise.all([
      repeat(200, () => this.#write()),
      repeat(500, () => this.#random.pick(this.#living()).disturb()),
    ]);
    // The shop may have closed before the space was created.
    if (this.#numbers === 0) return;
    await this.#waitWhile(() => {
      this.#living();
      const job = this.#tuples().find(({ tag }) => tag !== 'done');
      return job && `job ${job.id} is ${job.state}`;
    });
    for (const worker of this.#workers) worker.end('drain');
    await this.#waitWhile(() => this.#leak());
  }

  /** Continues the run until the workers are at rest. */
  async settle(): Promise<void> {
    const { scheduler, record } = this.#place;
    if (this.#left === undefined) return;
    await scheduler.run(scheduler.nowUs + settleMsMax * 1_000, () => this.#left === undefined);
    if (this.#left !== undefined) record.say('stranded', `at rest, ${this.#left}`);
  }

  /** Each job has one result, or is still there. Call it when the outboxes are empty. */
  judge(): void {
    const tuples = this.#tuples();
    for (const number of this.#written) {
      const { length } = tuples.filter((each) => each.number === number);
      if (length !== 1) this.#place.record.say('once', `job ${number} has left ${length} tuples`);
    }
  }

  /** Replaces the workers that have ended. */
  #living(): readonly SimWorker[] {
    this.#workers = tags.map((tag, at) => {
      const worker = this.#workers[at];
      if (worker?.process.alive) return worker;
      return new SimWorker(this.#place, this.#books, this.#random, tag);
    });
    return this.#workers;
  }

  async #write(): Promise<void> {
    const number = ++this.#numbers;
    const tuple = { bytes: encodeTuple([this.#random.pick(tags), number]), leaseMs: undefined };
    const request = {
      kind: 'write',
      space: workSpace,
      operation: undefined,
      tuples: [tuple],
    } as const;
    if ((await this.#clients.call(request))?.kind === 'written') this.#written.push(number);
  }

  async #waitWhile(left: () => string | undefined): Promise<void> {
    for (;;) {
      this.#left = this.#place.seen() === undefined ? 'a partition has no leader' : left();
      if (this.#left === undefined) return;
      await this.#clients.pause(500);
    }
  }

  #leak(): string | undefined {
    if (this.#workers.some(({ process }) => process.alive)) return 'a worker still drains';
    if (this.#place.gateways().some(({ servesWorkers }) => servesWorkers))
      return 'a node has a stream or a call of a worker';
    const homes = this.#states().flatMap(({ sessions }) => [...sessions.allHome()]);
    const session = homes.find(({ name }) => name === workerName);
    return session && `session ${session.id} is ${session.state}`;
  }

  #states() {
    const seen = this.#place.seen();
    return seen?.partitions.map((partition) => seen.stateOfPartition(partition)) ?? [];
  }

  #tuples() {
    const space = this.#place.seen()?.map.space(workSpace.name)?.id;
    if (space === undefined) return [];
    const found = [];
    for (const { tuples } of this.#states())
      for (let row = tuples.oldest(space); row >= 0; row = tuples.rows.next(row)) {
        const { id, state, bytes } = tuples.stored(row);
        const [tag, number] = decodeTuple(bytes);
        found.push({ id, state, tag, number });
      }
    return found;
  }
}
