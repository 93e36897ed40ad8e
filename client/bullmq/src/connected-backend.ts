/** The part of a backend that all classes of BullMQ use: names, the connection, and events. */
import { EventEmitter } from 'node:events';
import { hostname } from 'node:os';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { metaOf, type Space, TupletError, t } from '@tuplet/client';
import type { WorkerOptions } from 'bullmq';
import { BackendConnection, closedMessage, type TupletConnection } from './connection.ts';
import { EventBatch, eventId, readEvents, timestampColumn } from './events.ts';
import { infoOf } from './info.ts';
import { isFull, pageTuples, type Store } from './store.ts';
import { entryKey, parseKey } from './tuples.ts';

export type Options = Partial<WorkerOptions<string | TupletConnection>>;

export interface BackendOptions {
  /** The backend belongs to a `QueueEvents`. */
  readonly blocking?: boolean;
  /** The backend belongs to a worker. */
  readonly withBlockingConnection?: boolean;
  /** True for the worker that `collectResults` starts. */
  readonly isCollector?: boolean;
}

/** BullMQ repeats a call whose error has this code. */
const connectionErrorCode = 'ECONNREFUSED';
const clientTag = 'bullmq/client';
/** Where the workers of this process run. */
const address = `${hostname()}:${process.pid}`;
/** For how long other processes see a worker that has died, in ms. */
const clientLeaseMs = 30_000;
/** How long `close` tries to remove a worker from that list, in ms. */
const unlistMs = 1_000;
/** The pause before a failed call is repeated, so that it cannot keep the process busy. In ms. */
const errorPauseMs = 1_000;
/** The SDK does not repeat a call after these errors, but a later one can succeed. */
const outageReasons: ReadonlySet<string> = new Set(['NEEDS_UPGRADE', 'SESSION_EXPIRED']);

export async function pauseAfterError(signal: AbortSignal): Promise<void> {
  await sleep(errorPauseMs, undefined, { signal }).catch(() => undefined);
}

export class ConnectedBackend extends EventEmitter {
  readonly keys = {};
  closing: Promise<void> | undefined;
  protected readonly options: Options;
  protected readonly connection: BackendConnection;
  protected readonly prefix: string;
  readonly #name: string;
  protected readonly kind: BackendOptions;
  readonly #isShared: boolean;
  readonly #closed = new AbortController();
  #interruption = new AbortController();
  /** For a `QueueEvents`: the id of the last event before it began to listen. */
  #startId = '0';
  #named: Promise<void> | undefined;
  #unlist: (() => Promise<void>) | undefined;

  /** `shared`: the connection of another backend, which closes it. */
  constructor(
    name: string,
    options: Options,
    kind: BackendOptions = {},
    shared?: BackendConnection,
  ) {
    super();
    this.#name = name;
    this.options = options;
    this.prefix = this.options.prefix ?? 'bull';
    this.kind = kind;
    this.#isShared = shared !== undefined;
    this.connection =
      shared ?? new BackendConnection(options.connection, kind.withBlockingConnection);
    if (shared === undefined)
      this.with(async () => undefined).then(
        () => this.emit('ready'),
        (error) => this.closing === undefined && this.#report(error),
      );
  }

  // Names

  get qualifiedName(): string {
    return `${this.prefix}:${this.#name}`;
  }

  toKey(type: string): string {
    return `${this.qualifiedName}:${type}`;
  }

  parseNodeKey(key: string): { prefix: string; queueName: string; id: string } {
    const { queue, id } = parseKey(key, this.qualifiedName);
    const at = queue.lastIndexOf(':');
    return { prefix: queue.slice(0, at), queueName: queue.slice(at + 1), id };
  }

  clientName(suffix = ''): string {
    return `${this.prefix}:${Buffer.from(this.#name).toString('base64')}${suffix}`;
  }

  // The connection

  /**
   * Runs a call, and gives errors of the connection the form that BullMQ expects. As with Redis, it waits for the first
   * connection, and in a worker or `QueueEvents` also for the end of an outage. `signal` ends these waits.
   */
  protected async with<Result>(
    call: (store: Store) => Promise<Result>,
    signal: AbortSignal = this.#closed.signal,
  ): Promise<Result> {
    for (;;)
      try {
        return await this.connection.run(call);
      } catch (error) {
        if (!(error instanceof TupletError)) throw error;
        if (error.reason === 'CLIENT_CLOSED') throw new Error(closedMessage, { cause: error });
        if (error.reason === 'TUPLE_BUSY')
          throw new Error('a worker without BullMQ has the job; try again when it has ended', {
            cause: error,
          });
        const isOutage = error.retryable || outageReasons.has(error.reason);
        if (!isOutage && !(this.#isConsumer && isFull(error))) throw error;
        // With this code, BullMQ does not take a job for failed.
        const failure = Object.assign(new Error(error.message, { cause: error }), {
          code: connectionErrorCode,
        });
        const isStarting = !this.connection.wasOpen && !this.options.skipWaitingForReady;
        if (!(this.#isConsumer || isStarting) || signal.aborted) throw failure;
        this.#report(failure);
        await pauseAfterError(signal);
        if (signal.aborted) throw failure;
      }
  }

  /** Whether it belongs to a worker or a `QueueEvents`. */
  get #isConsumer(): boolean {
    return this.kind.withBlockingConnection === true || this.kind.blocking === true;
  }

  #report(error: unknown): void {
    if (this.listenerCount('error') > 0) this.emit('error', error);
  }

  /** Aborts when a worker is paused or about to close. The calls of its running jobs must continue then. */
  protected get interruption(): AbortSignal {
    return this.#interruption.signal;
  }

  /** Runs a call that waits for jobs or events. */
  protected async blocking<Result>(
    call: (store: Store, signal: AbortSignal) => Promise<Result>,
  ): Promise<Result | 'interrupted'> {
    // After `pause` and `resume`, BullMQ can continue without this call.
    void this.reconnectBlocking();
    const signal = this.interruption;
    try {
      return await this.with((store) => call(store, signal), signal);
    } catch (error) {
      if (this.closing !== undefined) throw new Error(closedMessage, { cause: error });
      if (signal.aborted) return 'interrupted';
      throw error;
    }
  }

  async waitUntilReady(): Promise<void> {
    const { name } = this.options;
    if (this.kind.withBlockingConnection === true)
      await this.#register(this.clientName(name === undefined ? '' : `:w:${name}`));
    else await this.with(async () => undefined);
    await this.#named;
  }

  /** Unless `force` is set, waits for running calls. A worker has waited for its jobs already. */
  close(force = false): Promise<void> {
    if (this.#isShared) return Promise.resolve();
    this.closing ??= (async () => {
      this.#closed.abort();
      this.#interruption.abort();
      // An `add` has two steps: it waits for the connection, and then writes. Each begins within a turn.
      for (let round = 0; round < 2 && !force && !this.#isConsumer; round += 1) {
        await nextTurn();
        await this.connection.settled();
      }
      await this.#named?.catch(() => undefined);
      await this.#unlist?.();
      await this.connection.close();
      this.emit('close');
    })();
    return this.closing;
  }

  disconnect(): Promise<void> {
    return this.close(true);
  }

  async disconnectBlocking(): Promise<void> {
    this.#interruption.abort();
  }

  async reconnectBlocking(): Promise<void> {
    if (this.closing === undefined && this.#interruption.signal.aborted)
      this.#interruption = new AbortController();
  }

  /** `QueueEvents` calls it when it begins to listen. */
  setName(name: string): Promise<void> {
    return this.#register(name).catch((error) => {
      if (this.closing === undefined) throw error;
    });
  }

  /** Other processes see this name in `Queue.getWorkers` or `getQueueEvents`. The first name stays. */
  #register(name: string): Promise<void> {
    this.#named ??= this.with(async (store) => {
      if (this.closing !== undefined) return;
      if (this.kind.blocking === true) {
        const { timestampUs } = await store.atomic([
          { read: entryKey(this.qualifiedName, 'meta'), fields: 0 },
        ]);
        this.#startId = eventId(timestampUs - 1);
      }
      this.#unlist = await list(store.space, name);
    }, this.interruption);
    this.#named.catch(() => {
      this.#named = undefined;
    });
    return this.#named;
  }

  /** The clients in the form of Redis, as BullMQ and Bull Board expect it. */
  getClientList(): Promise<string[]> {
    return this.with(async ({ space }) => {
      const lines: string[] = [];
      const template = [clientTag, t.prefix(this.clientName()), t.string] as const;
      // Pages use an index, while `readEach` would look at every job.
      let cursor: string | undefined;
      do {
        const page = await space.readPage(template, { cursor, limit: pageTuples });
        for (const client of page.tuples) {
          const { id, writtenAt } = metaOf(client) ?? {};
          const ageMs = Date.now() - (writtenAt?.toMilliseconds() ?? Date.now());
          const age = Math.max(0, Math.round(ageMs / 1_000));
          lines.push(`id=${id} addr=${client[2]} name=${client[1]} age=${age}`);
        }
        cursor = page.cursor;
      } while (cursor !== undefined);
      return [lines.join('\n')];
    });
  }

  /** Bull Board shows a blank page if its "Redis details" box gets no answer to Redis's INFO. */
  get client(): Promise<{ info(): Promise<string> }> {
    return Promise.resolve({ info: () => this.with(({ client }) => infoOf(client)) });
  }

  // Events

  trimEvents(max: number): Promise<number> {
    return this.with((store) => store.trimEvents(this.qualifiedName, max));
  }

  publishEvent(event: Record<string, string | number>): Promise<string> {
    const events = new EventBatch(this.qualifiedName);
    events.add(
      Object.fromEntries(Object.entries(event).map(([name, value]) => [name, String(value)])),
    );
    const statement = { ...events.finish(), fields: timestampColumn + 1 };
    return this.with(async (store) => {
      const result = await store.atomic([statement], false);
      store.emitted(this.qualifiedName);
      return eventId(result.tuples(statement)[0]?.fields[timestampColumn] as number);
    });
  }

  async readEvents(id: string, waitMs: number): Promise<never> {
    const lastId = id === '$' ? this.#startId : id;
    const events = await this.blocking((store, signal) =>
      readEvents(store, this.qualifiedName, lastId, {
        waitMs: waitMs > 0 ? waitMs : Number.POSITIVE_INFINITY,
        signal,
      }),
    );
    return (events !== 'interrupted' && events.length > 0 ? [['events', events]] : null) as never;
  }
}

/** Keeps the tuple of a worker or listener in the space. Returns the function that removes it. */
async function list(space: Space, name: string): Promise<() => Promise<void>> {
  const tuple = [clientTag, name, address] as const;
  const leaseMs = clientLeaseMs;
  let id: number | undefined;
  // If the servers have lost their data, a job can have the id now.
  const find = async (timeoutMs: number) =>
    id === undefined ? undefined : await space.read(tuple, { id, waitMs: 0, timeoutMs });
  const renew = async (): Promise<void> => {
    const found = await find(leaseMs);
    // After an outage, the lease may be over.
    if (!(found && (await space.renew(found, leaseMs))))
      ({ id } = await space.write(tuple, { leaseMs }));
  };
  // A full space must not keep workers from emptying it.
  await renew().catch(() => undefined);
  const timer = setInterval(() => void renew().catch(() => undefined), leaseMs / 3).unref();
  return async () => {
    clearInterval(timer);
    // If this fails, the lease removes the tuple.
    const found = await find(unlistMs).catch(() => undefined);
    if (found) await space.cancel(found, { timeoutMs: unlistMs }).catch(() => undefined);
  };
}
