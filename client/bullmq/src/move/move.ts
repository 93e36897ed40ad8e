/** Moves the jobs of BullMQ from Redis to a space. Safe to kill and rerun. See DESIGN.md. */
import { randomUUID } from 'node:crypto';
import { t } from '@tuplet/client';
import type { Redis } from 'ioredis';
import { reserveIdsUpTo } from '../connection.ts';
import { withReserved } from '../reservation.ts';
import { changeSettings, readSettings } from '../settings.ts';
import type { Space } from '../space.ts';
import { Step } from '../step.ts';
import {
  type Blocker,
  type Chunk,
  moveKey,
  pack,
  type Scanned,
  sets,
  type Wanted,
} from './chunk.ts';
import { type Arrival, deliver, type Receipt, withCustomIds } from './deliver.ts';

const tag = 'bullmq/move';
/** How many jobs producers can add to Redis after the first run, and still keep their ids. */
const idsAhead = 1_000_000;
/** One pass can miss jobs that workers move between sets. Without a limit, it might never end. */
const passesMax = 3;
/** Share of a tuple that is kept free for a job's field names and for new ids. */
const spareShare = 0.05;

export interface Move {
  readonly redis: Redis;
  readonly space: Space;
  /** Queue names, with their prefixes. */
  readonly queues: readonly string[];
  readonly tupleBytesMax: number;
  /** Called after each step. */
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
  const { redis, queues, tupleBytesMax } = options;
  await redis.hsetnx(moveKey, 'source', randomUUID());
  const source = (await redis.hget(moveKey, 'source')) ?? '';
  const blocks = new Map<string, Block>();
  for (const queue of queues) {
    await copySettings(options, source, queue);
    blocks.set(queue, await blockOf(options, source, queue));
  }
  const courier = new Courier(options, source, await targetOf(options.space, source), blocks);
  const bytesMax = Math.floor(tupleBytesMax * (1 - spareShare));
  // An earlier run can have left a chunk.
  await courier.carry();
  const blockers: Blockers = new Map();
  for (let pass = 0, before = -1; pass < passesMax && before < courier.steps; pass += 1) {
    before = courier.steps;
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
async function copySettings({ redis, space }: Move, source: string, queue: string): Promise<void> {
  const meta = await redis.hgetall(`${queue}:meta`);
  const own = await readSettings(space, queue);
  for (const name of ['paused', 'concurrency', 'duration', 'max']) {
    const copied = [tag, source, 'setting', queue, name];
    if (meta[name] === undefined || (await space.read(copied)) !== undefined) continue;
    await changeSettings(space, queue, { [name]: own[name] ?? meta[name] });
    await space.writeIfAbsent(copied, copied);
  }
}

/** A random name of the space. An address would not do, because a server can have several. */
async function targetOf(space: Space, source: string): Promise<string> {
  const template = [tag, source, 'target', t.string];
  await space.writeIfAbsent([tag, source, 'target', randomUUID()], template);
  return (await space.read(template))?.at(-1) as string;
}

/** Numbers that no producer on Tuplet uses as ids. */
type Block = readonly [first: number, end: number];

async function blockOf({ redis, space }: Move, source: string, queue: string): Promise<Block> {
  const noted = [tag, source, 'ids', queue];
  const template = [...noted, t.int, t.int];
  const tuple = await space.read(template);
  if (tuple !== undefined) return tuple.slice(noted.length) as unknown as Block;
  const last = Number(await redis.get(`${queue}:id`));
  const block = await reserveIdsUpTo(space, queue, last + idsAhead);
  await space.writeIfAbsent([...noted, ...block], template);
  return block;
}

class Courier {
  /** How many steps have written jobs. */
  steps = 0;
  readonly #move: Move;
  readonly #name: readonly string[];
  readonly #target: string;
  readonly #blocks: ReadonlyMap<string, Block>;
  #chunk: Chunk | undefined;

  constructor(options: Move, source: string, target: string, blocks: ReadonlyMap<string, Block>) {
    this.#move = options;
    this.#name = [tag, source, 'receipt'];
    this.#target = target;
    this.#blocks = blocks;
  }

  /** Delivers the chunk in transit, and then a new one with the wanted jobs. */
  async carry(wanted?: Wanted): Promise<Scanned> {
    const { redis, space } = this.#move;
    let scanned: Scanned | undefined;
    for (;;) {
      const step = new Step(space);
      try {
        const first = this.#tupleOf({ token: '', isComplete: true, units: 0 });
        const tuple = await step.takeOrCreate([...this.#name, t.string], first);
        const last = JSON.parse(tuple.at(-1) as string) as Receipt;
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
        if (packed.chunk === undefined) return scanned ?? { count: 0, blockers: [] };
        const { isComplete } = await this.#commit(step, packed.chunk, last);
        if (isComplete && scanned !== undefined) return scanned;
      } finally {
        await step.undo();
      }
    }
  }

  #commit(step: Step, chunk: Chunk, last: Receipt): Promise<Receipt> {
    return withReserved(step.space, withCustomIds(chunk, last), async (_, check) => {
      const { receipt, arrivals } = await deliver(step, chunk, last, (queue, id) => {
        const [first, end] = this.#blocks.get(queue) ?? [0, 0];
        return id >= first && id < end;
      });
      step.write(this.#tupleOf(receipt));
      check();
      await step.commit();
      this.steps += 1;
      this.#move.onArrivals(arrivals);
      return receipt;
    });
  }

  #tupleOf(receipt: Receipt): string[] {
    return [...this.#name, JSON.stringify(receipt)];
  }
}
