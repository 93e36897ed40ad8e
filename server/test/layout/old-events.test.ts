/** Streams that begin in the past, after random splits, merges and removals of events (semantics 8). */
import { t as m, type Space } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { type House, startHouse } from '../contract/house.ts';
import { Prng } from '../prng.ts';

const seeds = process.env['FULL_LENGTH'] === 'on' ? 100 : 4;
const stepCount = 12;
const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at);
const keys = numbers(6);
const users = (key?: number) => ['user', key ?? m.int, m.rest] as const;
const eventBytesMax = 64_000;
const stepNames = ['split', 'split', 'merge', 'merge', 'flood', 'wait'] as const;

/** Gives each key rising versions, and changes the layout between them. */
class Past {
  readonly steps: string[] = [];
  /** The last version of each key. */
  readonly versions = keys.map(() => 0);
  readonly #house: House;
  readonly #random: Prng;

  constructor(house: House, seed: number) {
    this.#house = house;
    this.#random = new Prng(seed, 'past');
  }

  async step(): Promise<void> {
    const { node, client, server, merge } = this.#house;
    const name = this.#random.pick(stepNames);
    const last = server.map.lineage.splits.at(-1);
    this.steps.push(name);
    if (name === 'split') await client.admin.splitPartition({ space: 'jobs', tag: 'user' });
    else if (name === 'merge' && last !== undefined) await merge(last.child);
    else if (name === 'wait') await node.advance(this.#random.pick([3, 6, 11]) * 60_000);
    else if (name === 'flood') {
      // Only the partition of this key removes its events.
      const key = this.#random.pick(keys);
      for (const _ of numbers(5)) await this.#put(key, 'x'.repeat(eventBytesMax / 4));
    }
    for (const key of keys) await this.#put(key, '');
  }

  /** The versions of a key that follow this one. */
  after(key: number, version: number): number[] {
    return numbers((this.versions[key] ?? 0) + 1).slice(version + 1);
  }

  /** The versions that a stream delivers for each key, or only for one, up to the last. */
  async read(from: string, only?: number): Promise<Map<number, number[]>> {
    const got = new Map((only === undefined ? keys : [only]).map((key) => [key, [] as number[]]));
    await using events = this.#house.space.notify(users(only), { from });
    for await (const { tuple } of events) {
      got.get(Number(tuple?.[1]))?.push(Number(tuple?.[2]));
      if (got.entries().every(([key, all]) => all.at(-1) === this.versions[key])) break;
    }
    return got;
  }

  async #put(key: number, payload: string): Promise<void> {
    const version = (this.versions[key] ?? 0) + 1;
    this.versions[key] = version;
    await this.#house.space.put(['user', key, version, payload]);
  }
}

async function start(t: ExecutionContext, seed: number): Promise<[Past, Space]> {
  const house = await startHouse(t, {
    partitions: 1,
    eventBytesMax,
    needsOneNode: 'it takes long',
  });
  await house.space.define('user', { key: 1, unique: true });
  return [new Past(house, seed), house.space];
}

/** Follows all tuples, with a new stream for each event. */
class Replica {
  readonly versions = new Map<number, number>();
  #from = 'all';

  async readOne(t: ExecutionContext, space: Space): Promise<void> {
    await using events = space.notify(users(), { from: this.#from });
    const { kind, tuple } = (await events.next()).value ?? t.fail();
    this.#from = events.position ?? t.fail();
    if (kind === 'restarted') this.versions.clear();
    if (tuple === undefined) return;
    const [key, version] = [Number(tuple[1]), Number(tuple[2])];
    t.is(this.versions.get(key), kind === 'present' ? undefined : version - 1, `key ${key}`);
    this.versions.set(key, version);
  }
}

for (const seed of numbers(seeds)) {
  test(`seed ${seed}: the oldest events of a key come in order and without a gap [8.3, 8.4]`, async (t) => {
    const [past] = await start(t, seed);
    for (const at of numbers(stepCount)) {
      await past.step();
      for (const only of [undefined, at % keys.length])
        for (const [key, got] of await past.read('oldest', only))
          t.deepEqual(got, past.after(key, (got[0] ?? 1) - 1), `key ${key} after ${past.steps}`);
    }
  });

  test(`seed ${seed}: a cursor gets all later events, unless some were removed [8.4, 8.9]`, async (t) => {
    const [past, space] = await start(t, seed);
    const cursors = [];
    for (const at of numbers(stepCount)) {
      const only = at % 2 === 0 ? undefined : at % keys.length;
      await using now = space.notify(users(only));
      await now.ready;
      cursors.push({ at, only, from: now.position ?? t.fail(), versions: [...past.versions] });
      await now.return();
      await past.step();
      for (const { at, only, from, versions } of cursors.slice(-5)) {
        const mayExpire = past.steps.slice(at).some((each) => each === 'flood' || each === 'wait');
        const read = await past.read(from, only).catch((error) => {
          if (mayExpire && error.reason === 'CURSOR_COMPACTED') return [];
          throw error;
        });
        for (const [key, got] of read)
          t.deepEqual(got, past.after(key, versions[key] ?? 0), `key ${key} after ${past.steps}`);
      }
    }
  });

  test(`seed ${seed}: a slow stream of all tuples gets each once, and then its changes [8.11, 8.14]`, async (t) => {
    const [past, space] = await start(t, seed);
    const replicas: Replica[] = [];
    for (const at of numbers(stepCount)) {
      await past.step();
      if (at % 3 === 0) replicas.push(new Replica());
      for (const replica of replicas) await replica.readOne(t, space);
    }
    for (const replica of replicas)
      while (keys.some((key) => replica.versions.get(key) !== past.versions[key]))
        await replica.readOne(t, space);
  });
}
