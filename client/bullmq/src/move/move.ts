/** Moves the jobs of BullMQ from Redis to a space. Safe to kill and rerun. See DESIGN.md. */
import { randomUUID } from 'node:crypto';
import { computed } from '@tuplet/client';
import type { Redis } from 'ioredis';
import { noteKey } from '../adopt.ts';
import type { Store } from '../store.ts';
import { type Transaction, transact } from '../transaction.ts';
import { decodeMeta, type Entry, entryColumn, entryKey } from '../tuples.ts';
import {
  type Blocker,
  type Chunk,
  moveKey,
  pack,
  type Scanned,
  sets,
  type Wanted,
} from './chunk.ts';
import { type Arrival, deliver, type Receipt } from './deliver.ts';

/** How many jobs producers can add to Redis after the first run, and still keep their ids. */
const idsAhead = 1_000_000;
/** One pass can miss jobs that workers move between sets. Without a limit, it might never end. */
const passesMax = 3;
/** Share of a tuple that is kept free for a job's field names and for new ids. */
const spareShare = 0.05;

export interface Move {
  readonly redis: Redis;
  readonly store: Store;
  /** Queue names, with their prefixes. */
  readonly queues: readonly string[];
  /** Called after each transaction. */
  readonly onArrivals: (arrivals: readonly Arrival[]) => void;
}

/** Why jobs stay in Redis, by queue. */
export type Blockers = Map<string, Set<Blocker>>;

/** The queues with this prefix. */
export async function queuesIn(redis: Redis, prefix: string): Promise<string[]> {
  const match = `${prefix.replaceAll(/[*?[\]\\]/g, '\\$&')}:*:meta`;
  const found = new Set<string>();
  for await (const keys of redis.scanStream({ match, count: 1_000 }))
    for (const key of keys as string[]) found.add(key.slice(0, -':meta'.length));
  return [...found].filter((queue) => !queue.includes(':', prefix.length + 1)).sort();
}

/** The other prefixes that have jobs or schedulers to move. */
export async function otherPrefixesIn(redis: Redis, prefix: string): Promise<string[]> {
  const found = new Set<string>();
  const check = async (key: string): Promise<void> => {
    const queue = key.slice(0, -':meta'.length);
    const other = queue.slice(0, queue.lastIndexOf(':'));
    if (other === prefix || found.has(other)) return;
    // Redis deletes empty lists and sets.
    if ((await redis.exists(sets.map((set) => `${queue}:${set}`))) > 0) found.add(other);
  };
  for await (const keys of redis.scanStream({ match: '*:*:meta', count: 1_000 }))
    await Promise.all((keys as string[]).map(check));
  return [...found].sort();
}

export async function sizeOf(redis: Redis, queue: string, set: string): Promise<number> {
  const isList = ['active', 'wait', 'paused'].includes(set);
  return await (isList ? redis.llen(`${queue}:${set}`) : redis.zcard(`${queue}:${set}`));
}

/** Resolves with the reasons why jobs have stayed. */
export async function move(options: Move): Promise<Blockers> {
  const { redis, store, queues } = options;
  await redis.hsetnx(moveKey, 'source', randomUUID());
  const source = (await redis.hget(moveKey, 'source')) ?? '';
  const blocks = new Map<string, Entry | undefined>();
  for (const queue of queues) {
    await transact(store, async (transaction) => {
      await copySettings(transaction, redis, source, queue);
      await reserveBlock(transaction, redis, source, queue);
    });
    blocks.set(queue, await store.entry(noteKey(source, 'ids', queue)));
  }
  const courier = new Courier(options, source, await targetId(store, source), blocks);
  const bytesMax = Math.floor(store.tupleBytesMax * (1 - spareShare));
  // An earlier run can have left a chunk.
  await courier.carry();
  const blockers: Blockers = new Map();
  for (let pass = 0, before = -1; pass < passesMax && before < courier.deliveries; pass += 1) {
    before = courier.deliveries;
    for (const queue of queues) {
      const found = new Set<Blocker>();
      blockers.set(queue, found);
      for (const set of sets)
        for (let left = await sizeOf(redis, queue, set), skip = 0; left > 0; ) {
          const scanned = await courier.carry({ queue, set, skip, queues, bytesMax });
          if (scanned.count === 0) break;
          for (const blocker of scanned.blockers) found.add(blocker);
          left -= scanned.count;
          skip += scanned.blockers.length;
        }
    }
  }
  // Removes the last chunk from Redis.
  await courier.carry();
  return blockers;
}

/** Copies each setting once, so that a later run does not pause a resumed queue again. */
async function copySettings(
  transaction: Transaction,
  redis: Redis,
  source: string,
  queue: string,
): Promise<void> {
  const theirs = await redis.hgetall(`${queue}:meta`);
  const key = entryKey(queue, 'meta');
  for (const name of ['paused', 'concurrency', 'duration', 'max']) {
    const copied = noteKey(source, name, queue);
    if (theirs[name] === undefined || (await transaction.has(copied, false))) continue;
    const own = decodeMeta(await transaction.entry(key));
    transaction.put(key, { text: JSON.stringify({ [name]: theirs[name], ...own }) });
    transaction.put(copied);
  }
}

/** Makes the queue's counter skip a block of ids, once. Notes the id before the block, and its size as the text. */
async function reserveBlock(
  transaction: Transaction,
  redis: Redis,
  source: string,
  queue: string,
): Promise<void> {
  const [key, counter] = [noteKey(source, 'ids', queue), entryKey(queue, 'counter')];
  if (await transaction.has(key, false)) return;
  // Busy producers change the counter all the time, so the transaction must not depend on it.
  const ours = (await transaction.store.entry(counter))?.number ?? 0;
  const size = Math.max(0, Number(await redis.get(`${queue}:id`)) + idsAhead - ours);
  const number = computed.copy(transaction.before({ read: counter }), entryColumn.number);
  transaction.put(key, { number, text: String(size) });
  transaction.increment(counter, size);
}

/** A random name of the space. An address would not do, because a server can have several. */
function targetId(store: Store, source: string): Promise<string> {
  const key = noteKey(source, 'target');
  return transact(store, async (transaction) => {
    const text = (await transaction.entry(key))?.text ?? randomUUID();
    transaction.put(key, { text });
    return text;
  });
}

class Courier {
  /** How many transactions have written jobs. */
  deliveries = 0;
  readonly #move: Move;
  readonly #source: string;
  readonly #target: string;
  readonly #blocks: ReadonlyMap<string, Entry | undefined>;
  #chunk: Chunk | undefined;

  constructor(
    options: Move,
    source: string,
    target: string,
    blocks: ReadonlyMap<string, Entry | undefined>,
  ) {
    this.#move = options;
    this.#source = source;
    this.#target = target;
    this.#blocks = blocks;
  }

  /** Delivers the chunk in transit, and then a new one with the wanted jobs. */
  async carry(wanted?: Wanted): Promise<Scanned> {
    const { redis, store, onArrivals } = this.#move;
    const key = noteKey(this.#source, 'receipt');
    let scanned: Scanned | undefined;
    for (;;) {
      const delivery = await transact(store, async (transaction) => {
        transaction.isWork = false;
        // The receipt must be read first: with a newer one, a delivered chunk would look new.
        const last: Receipt = JSON.parse((await transaction.entry(key))?.text ?? '{}');
        const delivered = last.isComplete ? last.token : '';
        const packed = await pack(
          redis,
          this.#target,
          delivered,
          this.#chunk,
          scanned ? undefined : wanted,
        );
        this.#chunk = packed.chunk;
        scanned ??= packed.scanned;
        if (packed.chunk === undefined) return undefined;
        const delivery = await deliver(transaction, packed.chunk, last, this.#isReserved);
        transaction.put(key, { text: JSON.stringify(delivery.receipt) });
        return delivery;
      });
      if (delivery === undefined) return scanned ?? { count: 0, blockers: [] };
      this.deliveries += 1;
      onArrivals(delivery.arrivals);
      if (delivery.receipt.isComplete && scanned !== undefined) return scanned;
    }
  }

  readonly #isReserved = (queue: string, id: number): boolean => {
    const block = this.#blocks.get(queue);
    const before = block?.number ?? 0;
    return id > before && id <= before + Number(block?.text);
  };
}
