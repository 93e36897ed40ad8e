/** Jobs and calls that compete for scarce things through every way to wait. See DESIGN.md. */
import { decodeTuple, type Value } from '@tuplet/proto';
import type { Prng } from '../../test/prng.ts';
import type { ShopPlace } from '../shop/shop.ts';
import {
  definitions,
  space,
  type Thing,
  things,
  type Verb,
  type Want,
  type Wish,
} from './books.ts';
import { Calls, retryMs } from './calls.ts';
import { checkConservation, checkNoneLeft, checkOrder } from './checkers.ts';
import { Site } from './site.ts';
import { trials } from './trials.ts';

const sitesAtOnce = 10;
/** A site that sits out a storm continues after this much calm, in ms. */
const calmMs = 1_300;
/** A leader can still move, so a trial must fail this often. */
const triesMax = 3;
/** Longest time for the trials, and for the waiters to leave. In ms. */
const endMsMax = 60_000;
const allThings = Object.keys(things) as Thing[];

export class Waiting {
  readonly #place: ShopPlace;
  readonly #calls: Calls;
  readonly #isCalm: () => boolean;
  readonly #sites: Site[] = [];
  readonly #disturbancesMs: number[] = [];
  #isOpen = false;

  /** `isCalm`: whether the cluster has been free of faults and of changes of leaders since the last call. */
  constructor(place: ShopPlace, isCalm: () => boolean) {
    this.#place = place;
    this.#calls = new Calls(place);
    this.#isCalm = isCalm;
    // The tap compares the events of the spaces that it follows with their final tuples.
    place.tap.follow(space.name, () => undefined);
  }

  /** Starts the clients. Errors are reported as unhandled rejections. */
  open(): void {
    this.#isOpen = true;
    this.#poll();
    void this.#run();
  }

  /** Starts no more waiters and deliveries. */
  close(): void {
    this.#isOpen = false;
  }

  /** Runs the checkers, and continues the run with the trials. Call it at rest. */
  async settle(): Promise<void> {
    const { scheduler, record } = this.#place;
    if (this.#sites.length === 0) return;
    const tuples = this.#survey();
    for (const { books, running } of this.#sites) {
      const own = tuples.get(books.site) ?? [];
      checkConservation(books, own, record);
      checkOrder(books, this.#disturbancesMs, record);
      checkNoneLeft(books, own, running, record);
    }
    if (record.hasFailed) return;
    let isOver = false;
    void this.#end().then(() => {
      isOver = true;
    });
    await scheduler.run(scheduler.nowUs + endMsMax * 1_000, () => isOver || record.hasFailed);
    if (!isOver && !record.hasFailed) record.say('left waiting', 'some waiters cannot leave');
  }

  #poll(): void {
    if (!this.#isCalm()) this.#disturbancesMs.push(this.#calls.nowMs);
    this.#calls.poll();
    this.#place.scheduler.after(retryMs * 1_000, () => this.#poll());
  }

  async #run(): Promise<void> {
    const calls = this.#calls;
    while (this.#isOpen && !this.#create()) await calls.sleep(retryMs);
    const define = definitions().map(async (definition) => {
      const request = { kind: 'define', space, definition, canChange: true } as const;
      while (this.#isOpen && (await calls.open('waiting', request).answer)?.kind !== 'definitions')
        await calls.sleep(retryMs);
    });
    await Promise.all(define);
    const lane = async (): Promise<void> => {
      while (this.#isOpen) await this.#runSite();
    };
    await Promise.all(Array.from({ length: sitesAtOnce }, lane));
  }

  /** Returns whether the space exists. */
  #create(): boolean {
    const map = this.#place.leaderOf(0)?.map;
    if (map?.cluster.space(space.name) !== undefined) {
      this.#place.tap.learn(map.cluster);
      return true;
    }
    const settings = { like: undefined, tupleBytesMax: 65_536, failuresMax: 0 };
    map?.change({ kind: 'create-space', name: space.name, settings }, () => undefined);
    return false;
  }

  async #newSite(used: readonly Thing[]): Promise<Site> {
    const site = new Site(this.#calls);
    this.#sites.push(site);
    await site.open(used);
    return site;
  }

  /** Nothing happens at a site afterwards, so a waiter that was missed stays until the end. */
  async #runSite(): Promise<void> {
    const calls = this.#calls;
    const { random } = calls;
    const used = [...new Set([random.pick(allThings), random.pick(allThings)])];
    if (random.chance(1, 2)) used.length = 1;
    const site = await this.#newSite(used);
    const enter = (): unknown => site.enter(wishOf(random, used));
    for (let left = random.between(3, 7); left > 0 && this.#isOpen; left -= 1) {
      enter();
      await calls.sleep(random.below(500));
    }
    if (random.chance(1, 2)) await this.#sitOutStorm();
    for (let left = random.between(2, 10); left > 0 && this.#isOpen; left -= 1) {
      const at = random.below(10);
      if (at < 3) enter();
      else if (at < 4) void random.pick(site.contenders).quit();
      else {
        await site.deliver(random.pick(used), random.pick([1, 1, 1, 2, 3, 6]));
        // A newcomer races with the waiter that was woken.
        if (random.chance(1, 2) && this.#isOpen) enter();
      }
      await calls.sleep(random.pick([5, 300, 700, 1_200]));
    }
    if (random.chance(1, 3)) await site.postNotice();
  }

  async #sitOutStorm(): Promise<void> {
    const calls = this.#calls;
    const beganMs = calls.nowMs;
    const isOver = (lastMs = 0): boolean => lastMs > beganMs && lastMs + calmMs < calls.nowMs;
    while (this.#isOpen && !isOver(this.#disturbancesMs.at(-1))) await calls.sleep(retryMs);
  }

  /** Runs the trials, and lets all waiters leave. */
  async #end(): Promise<void> {
    const calls = this.#calls;
    const tried = Object.entries(trials).map(async ([violation, hasFailed]) => {
      for (let tries = 0; tries < triesMax; tries += 1)
        if (!(await hasFailed(await this.#newSite(allThings), (ms) => calls.sleep(ms)))) return;
      calls.record.say('turns', violation);
    });
    await Promise.all(tried);
    await Promise.all(this.#sites.map((site) => site.close()));
  }

  /** The tuples of the space, by their second field. */
  #survey(): ReadonlyMap<Value | undefined, readonly (readonly Value[])[]> {
    const seen = this.#place.seen();
    const id = seen?.map.space(space.name)?.id;
    if (seen === undefined || id === undefined) throw new Error('some partitions have no leader');
    const all: (readonly Value[])[] = [];
    for (const { tuples } of seen.partitions.map(seen.stateOfPartition))
      for (let row = tuples.oldest(id); row >= 0; row = tuples.rows.next(row))
        all.push(decodeTuple(tuples.bytesOf(row)));
    return Map.groupBy(all, ([, site]) => site);
  }
}

function wishOf(random: Prng, used: readonly Thing[]): Wish {
  const isJob = random.chance(3, 5);
  const needsAll = used.length > 1 && random.chance(1, 3);
  const wantOf = (thing: Thing): Want => {
    const own: Verb[] = things[thing].isCounter
      ? ['tx.increment', 'tx.read']
      : ['tx.take', needsAll ? 'tx.take' : isJob ? 'waitFor' : 'take'];
    const verb = random.chance(1, 10) ? 'tx.retry' : random.pick(own);
    return { thing, verb, amount: random.pick([1, 1, 1, 2, 4]) };
  };
  const wanted = needsAll ? random.pick([used, used.toReversed()]) : [random.pick(used)];
  const wants = wanted.map(wantOf);
  const isTransaction = wants.every(({ verb }) => verb.startsWith('tx.'));
  return {
    wants,
    isJob,
    runMs: random.pick([0, 0, 20, 100]),
    readsNotice: isTransaction && random.chance(1, 6),
    ...(isJob && { priority: random.pick([0, 0, 0, 1, 2, -1]) }),
    ...(isJob && random.chance(1, 5) && { team: random.below(2) }),
    ...(isJob && isTransaction && { isOrphan: random.chance(1, 12) }),
    ...(isJob && !isTransaction && random.chance(1, 4) && { timeoutMs: random.below(4_000) }),
  };
}
