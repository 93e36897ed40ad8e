/** The connections of this process: backends with the same options share a client. */
import {
  type Client,
  type ClientStatus,
  type ConnectOptions,
  connect,
  TupletError,
} from '@tuplet/client';
import { Store } from './store.ts';
import { definitions } from './tuples.ts';
import { upgrade } from './upgrade.ts';

export interface TupletConnection extends ConnectOptions {
  /** Default: `TUPLET_SERVER`, or else `tuplet://127.0.0.1:7447`. */
  readonly url?: string;
  /** The space of all queues. It is created if it is missing. Default: `bullmq`. */
  readonly space?: string;
}

/** BullMQ takes an error with this message for one of the connection. */
export const closedMessage = 'Connection is closed.';

/** How long a call can take unless it is that of a worker, in ms. */
const callTimeoutMs = 30_000;
/** These errors mean that the space was dropped, or that the servers have lost their data. */
const lostReasons: ReadonlySet<string> = new Set(['SPACE_NOT_FOUND', 'NO_UNIQUE_KEY']);

/** A client for all backends with the same options. */
class SharedConnection {
  /** How many backends use it. */
  users = 0;
  /** Whether it has ever reached the space. */
  wasOpen = false;
  readonly #connect: () => Promise<Client>;
  readonly #openStore: (client: Client) => Promise<Store>;
  #client: Promise<Client> | undefined;
  #store: Promise<Store> | undefined;

  constructor(connect: () => Promise<Client>, open: (client: Client) => Promise<Store>) {
    this.#connect = connect;
    this.#openStore = open;
  }

  /** Connects if necessary. If that fails, the next call tries it again. */
  async run<Result>(call: (store: Store) => Promise<Result>): Promise<Result> {
    const opened = this.#opened();
    try {
      return await call(await opened);
    } catch (error) {
      if (!(error instanceof TupletError && lostReasons.has(error.reason))) throw error;
      // With an empty Redis, programs continue too.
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
    const store = await this.#openStore(await this.#client);
    this.wasOpen = true;
    return store;
  }

  async close(): Promise<void> {
    await (await this.#client?.catch(() => undefined))?.close();
  }
}

const connections = new Map<string, SharedConnection>();

/** The connection of a backend, and of those that it creates for other queues. */
export class BackendConnection {
  readonly #key: string;
  readonly #shared: SharedConnection;
  readonly #running = new Set<Promise<unknown>>();
  #isClosed = false;

  /** The calls of a worker have no time limit. So after an outage, the SDK finds out whether they had their effect. */
  constructor(options: string | TupletConnection = {}, isForWorker = false) {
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
    const all = { onStatus: warnOfOutage, ...others, traces: false };
    const timeoutMs = isForWorker ? Number.POSITIVE_INFINITY : callTimeoutMs;
    this.#key = JSON.stringify([url, space, others, isForWorker]);
    this.#shared =
      connections.get(this.#key) ??
      new SharedConnection(
        async () => connect(url, all),
        (client) => openStore(client, space, timeoutMs),
      );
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

function warnOfOutage(status: ClientStatus): void {
  if (status.state === 'connecting')
    process.emitWarning(`still connecting to ${status.address}: ${status.reason}`, 'TupletWarning');
}

/** The largest tuples that a space can have, because jobs of BullMQ can be large. */
const tupleBytesMax = 3_145_728;

/** Creates the space and its definitions if they are missing, and converts the tuples of older versions. */
export async function openStore(
  client: Client,
  name: string,
  timeoutMs: number = callTimeoutMs,
): Promise<Store> {
  const limits = await prepare(client, name);
  const space = client.space(name);
  await Promise.all(
    Object.entries(definitions).map(([tag, definition]) => space.define(tag, definition)),
  );
  const store = new Store(client, space, limits.tupleBytesMax, timeoutMs);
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
