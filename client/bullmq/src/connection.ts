/** The connections of this process: backends with the same options share a client and its claims. */

import { randomUUID } from 'node:crypto';
import { type Client, type ConnectOptions, connect, TupletError, t } from '@tuplet/client';
import { type Held, tryMark } from './active-jobs.ts';
import { type JobPlace, keyOf } from './job.ts';
import type { Space, Tuple } from './space.ts';

export interface TupletConnection extends ConnectOptions {
  /** Default: `TUPLET_SERVER`, or else `tuplet://127.0.0.1:7447`. */
  readonly url?: string;
  /** The space of all queues. It is created if it is missing. Default: `bullmq`. */
  readonly space?: string;
}

const idTag = 'bullmq/id';
/** Maximum number of ids that a producer reserves at once. */
const reservedMax = 256;

interface Reserved {
  next: number;
  end: number;
  size: number;
}

export class QueueConnection {
  /** The name under which other processes find the worker that has a job. */
  readonly id: string = randomUUID();
  readonly client: Client;
  readonly space: Space;
  #number = 0;
  readonly #held = new Map<string, Held>();
  readonly #ids = new Map<string, Reserved>();
  readonly #reserving = new Map<string, Promise<unknown>>();

  constructor(client: Client, space: Space) {
    this.client = client;
    this.space = space;
  }

  /** Numbers the requests to other processes. */
  nextNumber(): number {
    this.#number += 1;
    return this.#number;
  }

  hold(held: Held): void {
    this.#held.set(keyOf(held.job), held);
  }

  held(queue: string, id: string): Held | undefined {
    const held = this.#held.get(keyOf({ queue, id }));
    if (held?.claim.isLost !== true) return held;
    this.drop(held);
    return undefined;
  }

  /** Marks the job if a worker of this process has it. */
  async mark({ queue, id }: JobPlace): Promise<void> {
    const held = this.held(queue, id);
    if (held?.isMarked === false) await tryMark(held);
  }

  drop(held: Held): void {
    const key = keyOf(held.job);
    if (this.#held.get(key) === held) this.#held.delete(key);
  }

  /** Forgets the jobs of a worker that is closed by force. They stall when their claims end. */
  async abandon(owner: object): Promise<void> {
    const left = [...this.#held.values()].filter((held) => held.owner === owner);
    for (const held of left) this.drop(held);
    await Promise.all(left.map(tryMark));
  }

  /** Returns new ids: 1, 2, 3 and so on. A producer that dies leaves a gap. */
  ids(queue: string, count: number): Promise<string[]> {
    const before = this.#reserving.get(queue) ?? Promise.resolve();
    const reserving = before.then(() => this.#reserve(queue, count));
    this.#reserving.set(
      queue,
      reserving.catch(() => undefined),
    );
    return reserving;
  }

  async #reserve(queue: string, count: number): Promise<string[]> {
    const reserved = this.#ids.get(queue) ?? { next: 1, end: 1, size: 0 };
    this.#ids.set(queue, reserved);
    const ids: string[] = [];
    while (ids.length < count) {
      if (reserved.next < reserved.end) {
        ids.push(`${reserved.next}`);
        reserved.next += 1;
        continue;
      }
      reserved.size = Math.max(count - ids.length, Math.min(2 * reserved.size, reservedMax), 1);
      const template = [idTag, queue, t.int] as const;
      let raised: Tuple | undefined = await this.space.increment(template, 2, reserved.size);
      if (raised === undefined) {
        const first = [idTag, queue, 1 + reserved.size];
        const isFirst = (await this.space.writeIfAbsent(first, template)) !== undefined;
        raised = isFirst ? first : await this.space.increment(template, 2, reserved.size);
      }
      reserved.end = raised?.[2] as number;
      reserved.next = reserved.end - reserved.size;
    }
    return ids;
  }
}

/** Raises a queue's id counter to at least `end`. Returns the range that producers will skip. */
export async function reserveIdsUpTo(
  space: Space,
  queue: string,
  end: number,
): Promise<readonly [first: number, end: number]> {
  const template = [idTag, queue, t.int];
  await space.writeIfAbsent([idTag, queue, 1], template);
  const next = (await space.read(template))?.[2] as number;
  if (next >= end) return [0, 0];
  const raised = (await space.increment(template, 2, end - next))?.[2] as number;
  return [raised - (end - next), raised];
}

/** A client for all backends with the same options. */
class SharedConnection {
  /** How many backends use it. */
  users = 0;
  readonly #connect: () => Promise<QueueConnection>;
  #opened: Promise<QueueConnection> | undefined;

  constructor(connect: () => Promise<QueueConnection>) {
    this.#connect = connect;
  }

  /** Connects if necessary. If that fails, the next call tries it again. */
  opened(): Promise<QueueConnection> {
    if (this.#opened === undefined) {
      const opened = this.#connect();
      this.#opened = opened;
      opened.catch(() => {
        this.#opened = undefined;
      });
    }
    return this.#opened;
  }

  async close(): Promise<void> {
    const connection = await this.#opened?.catch(() => undefined);
    await connection?.client.close();
  }
}

const connections = new Map<string, SharedConnection>();

/** The connection of a backend. */
export interface Opened {
  readonly opened: () => Promise<QueueConnection>;
  readonly close: () => Promise<void>;
}

export function open(options: string | TupletConnection = {}): Opened {
  if (
    typeof options === 'object' &&
    ('host' in options || 'port' in options || 'duplicate' in options)
  )
    throw new TypeError(
      "connection has the options of a Redis server. Replace it with { url: 'tuplet://localhost:7447' }, or use setDefaultBackendFactory(tupletBackend(url)), which ignores it",
    );
  const {
    url,
    space = 'bullmq',
    ...others
  } = typeof options === 'string' ? { url: options } : options;
  const key = JSON.stringify([url, space, others]);
  const shared = connections.get(key) ?? new SharedConnection(() => connected(url, space, others));
  connections.set(key, shared);
  shared.users += 1;
  let closing: Promise<void> | undefined;
  const close = async (): Promise<void> => {
    shared.users -= 1;
    if (shared.users > 0) return;
    if (connections.get(key) === shared) connections.delete(key);
    await shared.close();
  };
  return {
    opened: async () => {
      if (closing !== undefined) throw new Error(closedMessage);
      return await shared.opened();
    },
    close: () => (closing ??= close()),
  };
}

/** BullMQ knows this message. */
export const closedMessage = 'Connection is closed.';
/** The largest tuples that a space can have, because jobs of BullMQ can be large. */
const tupleBytesMax = 3_145_728;

async function connected(
  url: string | undefined,
  name: string,
  options: ConnectOptions,
): Promise<QueueConnection> {
  // BullMQ has its own telemetry, and most tuples of a queue are not jobs.
  const all = { ...options, traces: false };
  const client = url === undefined ? await connect(undefined, all) : await connect(url, all);
  try {
    await prepare(client, name);
  } catch (error) {
    await client.close();
    throw error;
  }
  return new QueueConnection(client, client.space(name) as unknown as Space);
}

/** Creates the space if it is missing. Only that needs the rights of an administrator. */
async function prepare({ admin }: Client, name: string): Promise<void> {
  try {
    if ((await admin.describeSpace(name)).together) return;
  } catch (error) {
    if (TupletError.from(error).reason !== 'SPACE_NOT_FOUND') throw error;
  }
  // All tuples in one partition: each step is one log entry.
  await admin.createSpace(name, { together: true, tupleBytesMax, ifNotExists: true });
}
