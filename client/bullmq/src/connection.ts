/** The connections of this process: backends with the same options share a client. */
import { type Client, type ConnectOptions, connect, TupletError } from '@tuplet/client';
import { Store } from './store.ts';
import { definitions } from './tuples.ts';
import { upgrade } from './upgrade.ts';

export interface TupletConnection extends ConnectOptions {
  /** Default: `TUPLET_SERVER`, or else `tuplet://127.0.0.1:7447`. */
  readonly url?: string;
  /** The space of all queues. It is created if it is missing. Default: `bullmq`. */
  readonly space?: string;
}

/** A client for all backends with the same options. */
class SharedConnection {
  /** How many backends use it. */
  users = 0;
  readonly #connect: () => Promise<Store>;
  #opened: Promise<Store> | undefined;

  constructor(connect: () => Promise<Store>) {
    this.#connect = connect;
  }

  /** Connects if necessary. If that fails, the next call tries it again. */
  opened(): Promise<Store> {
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
  readonly opened: () => Promise<Store>;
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
): Promise<Store> {
  // BullMQ has its own telemetry, and most tuples of a queue are not jobs.
  const all = { ...options, traces: false };
  const client = url === undefined ? await connect(undefined, all) : await connect(url, all);
  try {
    return await openStore(client, name);
  } catch (error) {
    await client.close();
    throw error;
  }
}

/** Creates the space and its definitions if they are missing, and converts the tuples of older versions. */
export async function openStore(client: Client, name: string): Promise<Store> {
  const limits = await prepare(client, name);
  const space = client.space(name);
  await Promise.all(
    Object.entries(definitions).map(([tag, definition]) => space.define(tag, definition)),
  );
  const store = new Store(client, space, limits.tupleBytesMax);
  await upgrade(store);
  return store;
}

/** Creates the space if it is missing. Only that needs the rights of an administrator. */
async function prepare({ admin }: Client, name: string): Promise<{ tupleBytesMax: number }> {
  try {
    const description = await admin.describeSpace(name);
    if (description.together) return description;
  } catch (error) {
    if (TupletError.from(error).reason !== 'SPACE_NOT_FOUND') throw error;
  }
  // All tuples are in one partition, because a flow can span queues.
  await admin.createSpace(name, { together: true, tupleBytesMax, ifNotExists: true });
  return { tupleBytesMax };
}
