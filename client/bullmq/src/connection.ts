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

/** BullMQ knows this message. */
export const closedMessage = 'Connection is closed.';

/** A client for all backends with the same options. */
class SharedConnection {
  /** How many backends use it. */
  users = 0;
  /** Whether it has ever reached the space. */
  wasOpen = false;
  readonly #connect: () => Promise<Client>;
  readonly #space: string;
  #client: Promise<Client> | undefined;
  #store: Promise<Store> | undefined;

  constructor(connect: () => Promise<Client>, space: string) {
    this.#connect = connect;
    this.#space = space;
  }

  /** Connects if necessary. If that fails, the next call tries it again. */
  async run<Result>(call: (store: Store) => Promise<Result>): Promise<Result> {
    const opened = this.#opened();
    try {
      return await call(await opened);
    } catch (error) {
      if (!(error instanceof TupletError && error.reason === 'SPACE_NOT_FOUND')) throw error;
      // The space was dropped, or the servers have lost their data. With Redis, programs then continue.
      if (this.#store === opened) this.#store = undefined;
      return await call(await this.#opened());
    }
  }

  #opened(): Promise<Store> {
    this.#store ??= this.#open().catch((error) => {
      this.#store = undefined;
      throw error;
    });
    return this.#store;
  }

  async #open(): Promise<Store> {
    this.#client ??= this.#connect().catch((error) => {
      this.#client = undefined;
      throw error;
    });
    const store = await openStore(await this.#client, this.#space);
    this.wasOpen = true;
    return store;
  }

  async close(): Promise<void> {
    await (await this.#client?.catch(() => undefined))?.close();
  }
}

const connections = new Map<string, SharedConnection>();

/** The connection of a backend, and of those that it creates for other queues. */
export class Connection {
  readonly #key: string;
  readonly #shared: SharedConnection;
  readonly #running = new Set<Promise<unknown>>();
  #isClosed = false;

  constructor(options: string | TupletConnection = {}) {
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
    // BullMQ has its own telemetry, and most tuples of a queue are not jobs.
    const connectClient = async (): Promise<Client> => connect(url, { ...others, traces: false });
    this.#key = JSON.stringify([url, space, others]);
    this.#shared = connections.get(this.#key) ?? new SharedConnection(connectClient, space);
    connections.set(this.#key, this.#shared);
    this.#shared.users += 1;
  }

  get wasOpen(): boolean {
    return this.#shared.wasOpen;
  }

  async run<Result>(call: (store: Store) => Promise<Result>): Promise<Result> {
    if (this.#isClosed) throw new Error(closedMessage);
    const running = this.#shared.run(call);
    this.#running.add(running);
    try {
      return await running;
    } finally {
      this.#running.delete(running);
    }
  }

  /** Resolves when the calls have ended that have begun so far. */
  async settled(): Promise<void> {
    await Promise.allSettled(this.#running);
  }

  /** Call it only once. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#shared.users -= 1;
    if (this.#shared.users > 0) return;
    connections.delete(this.#key);
    await this.#shared.close();
  }
}

/** The largest tuples that a space can have, because jobs of BullMQ can be large. */
const tupleBytesMax = 3_145_728;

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
