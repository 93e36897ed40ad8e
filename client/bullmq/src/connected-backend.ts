/** The part of a backend that all classes of BullMQ use: names, the connection, and events. */
import { EventEmitter } from 'node:events';
import { hostname } from 'node:os';
import { metaOf, TupletError, t } from '@tuplet/client';
import type { WorkerOptions } from 'bullmq';
import {
  closedMessage,
  type Opened,
  open,
  type QueueConnection,
  type TupletConnection,
} from './connection.ts';
import { EventReader, publishNow } from './event.ts';
import { infoOf } from './info.ts';
import { placeOf } from './queries.ts';

export type Options = Partial<WorkerOptions<string | TupletConnection>>;

export interface BackendOptions {
  /** The backend belongs to a `QueueEvents`. */
  readonly blocking?: boolean;
  /** The backend belongs to a worker. */
  readonly withBlockingConnection?: boolean;
  /** True for the worker that `collectResults` starts. */
  readonly isCollector?: boolean;
}

const rejected = 'ECONNREFUSED';
const clientTag = 'bullmq/client';
/** Where the workers of this process run. */
const address = `${hostname()}:${process.pid}`;
/** For how long other processes see a worker that has died, in ms. */
const clientLeaseMs = 30_000;

export class ConnectedBackend extends EventEmitter {
  readonly keys = {};
  closing: Promise<void> | undefined;
  protected readonly options: Options;
  protected readonly opened: Opened;
  protected readonly prefix: string;
  readonly #name: string;
  protected readonly kind: BackendOptions;
  readonly #isShared: boolean;
  #ready: Promise<void> | undefined;
  #events: EventReader | undefined;
  #named: Promise<void> | undefined;
  #renewing: NodeJS.Timeout | undefined;
  #client: { readonly id: number } | undefined;

  /** `shared`: the connection of another backend, which closes it. */
  constructor(name: string, options: Options, kind: BackendOptions = {}, shared?: Opened) {
    super();
    this.#name = name;
    this.options = options;
    this.prefix = this.options.prefix ?? 'bull';
    this.kind = kind;
    this.#isShared = shared !== undefined;
    this.opened = shared ?? open(options.connection);
    if (shared === undefined)
      this.opened.opened().then(
        () => this.emit('ready'),
        (error) => this.listenerCount('error') > 0 && this.emit('error', error),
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
    const { queue, id } = placeOf(key);
    const at = queue.lastIndexOf(':');
    return { prefix: queue.slice(0, at), queueName: queue.slice(at + 1), id };
  }

  clientName(suffix = ''): string {
    return `${this.prefix}:${Buffer.from(this.#name).toString('base64')}${suffix}`;
  }

  // The connection

  /** Runs a call, and gives errors of the connection the form that BullMQ expects. */
  protected async with<Result>(
    call: (connection: QueueConnection) => Promise<Result>,
  ): Promise<Result> {
    try {
      return await call(await this.opened.opened());
    } catch (error) {
      if (!(error instanceof TupletError)) throw error;
      if (error.reason === 'CLIENT_CLOSED') throw new Error(closedMessage, { cause: error });
      if (!error.retryable) throw error;
      // With this code, a worker repeats the call. Otherwise it would take its job for failed.
      const failure = Object.assign(new Error(error.message, { cause: error }), { code: rejected });
      if (this.kind.withBlockingConnection === true && this.listenerCount('error') > 0)
        this.emit('error', failure);
      throw failure;
    }
  }

  waitUntilReady(): Promise<void> {
    this.#ready ??= this.with(async ({ space }) => {
      if (this.kind.blocking === true) {
        const { lastEventId = '$' } = this.options as { lastEventId?: string };
        this.#events ??= new EventReader(space, this.qualifiedName, lastEventId);
        await this.#events.ready;
        await this.setName(this.clientName(':qe'));
      }
      const { name } = this.options;
      if (this.kind.withBlockingConnection === true)
        await this.setName(this.clientName(name === undefined ? '' : `:w:${name}`));
    });
    // The next call tries it again.
    this.#ready.catch(() => {
      this.#ready = undefined;
    });
    return this.#ready;
  }

  close(): Promise<void> {
    if (this.#isShared) return Promise.resolve();
    this.closing ??= (async () => {
      this.interrupt();
      await this.#named?.catch(() => undefined);
      clearInterval(this.#renewing);
      const client = this.#client;
      if (client !== undefined)
        await this.with(async (connection) => {
          await connection.abandon(this);
          await connection.space.cancel(client as never);
        }).catch(() => undefined);
      await this.opened.close();
      this.emit('close');
    })();
    return this.closing;
  }

  async disconnect(): Promise<void> {
    this.interrupt();
  }

  /** Ends all calls that wait. */
  protected interrupt(): void {
    this.#events?.stop();
  }

  /** Other processes see this name in `Queue.getWorkers`. The first name stays. */
  setName(name: string): Promise<void> {
    this.#named ??= this.with(async ({ space }) => {
      if (this.closing !== undefined) return;
      const leaseMs = clientLeaseMs;
      const renew = async (): Promise<void> => {
        const renewed = this.#client && (await space.renew(this.#client, leaseMs));
        // After an outage, the lease may be over.
        if (renewed === undefined)
          this.#client = await space.write([clientTag, name, address], { leaseMs });
      };
      await renew();
      this.#renewing = setInterval(() => void renew().catch(() => undefined), leaseMs / 3).unref();
    });
    this.#named.catch(() => {
      this.#named = undefined;
    });
    return this.#named;
  }

  /** The clients in the form of Redis, as BullMQ and Bull Board expect it. */
  getClientList(): Promise<string[]> {
    return this.with(async ({ space }) => {
      const clients = await space.readMany([clientTag, t.string, t.string]);
      const lines = clients.map((client) => {
        const { id, writtenAt } = metaOf(client) ?? {};
        const ageMs = Date.now() - (writtenAt?.toMilliseconds() ?? Date.now());
        return `id=${id} addr=${client[2]} name=${client[1]} age=${Math.max(0, Math.round(ageMs / 1_000))}`;
      });
      return [lines.join('\n')];
    });
  }

  /** Bull Board shows a blank page if its "Redis details" box gets no answer to Redis's INFO. */
  get client(): Promise<{ info(): Promise<string> }> {
    return Promise.resolve({ info: () => this.with(({ client }) => infoOf(client)) });
  }

  // Events

  /** Always 0: the servers remove old events by themselves. */
  trimEvents(): Promise<number> {
    return Promise.resolve(0);
  }

  publishEvent(fields: Record<string, string | number>): Promise<string> {
    const { event, ...others } = fields;
    return this.with(({ space }) => publishNow(space, this.qualifiedName, `${event}`, others));
  }

  async readEvents(id: string, waitMs: number): Promise<never> {
    if (this.closing !== undefined) return null as never;
    const events = await this.with(async ({ space }) => {
      this.#events ??= new EventReader(space, this.qualifiedName, id);
      try {
        return await this.#events.next(waitMs);
      } catch (error) {
        // BullMQ asks again, and names the last event that it got.
        this.#events = undefined;
        throw error;
      }
    });
    return (events.length === 0 ? null : [['events', events]]) as never;
  }
}
