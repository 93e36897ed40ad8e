import { randomBytes } from 'node:crypto';
import { limits } from '@tuplet/proto';
import { Engine, type EngineOptions } from '../engine/engine.ts';
import type { EngineRandom } from '../engine/environment.ts';
import type { Operation } from '../engine/operation.ts';
import { clientClosed } from '../engine/reasons.ts';
import { HeartbeatThread } from '../heartbeat/heartbeat.ts';
import type { StreamWorker, WorkerHost } from '../workers/worker.ts';
import { nodeClock, patientClock } from './clock.ts';
import type { Connection } from './connection.ts';
import type { WorkChannel, WorkEvents } from './exchange.ts';
import type { Security } from './security.ts';

/**
 * Maximum number of connections of a client. Enough for 262,144 waiting takes and as many reads.
 */
export const connectionsMax = 64;

interface PoolOptions {
  /** Number of connections that calls use in turn. */
  readonly count: number;
  /** Creates the connection with this index, from 0. */
  readonly dial: (index: number) => Connection;
  /** The addresses in the URL. */
  readonly addresses: readonly string[];
  readonly security: Security;
  readonly engine: EngineOptions;
  readonly random: EngineRandom;
  readonly onWorker: WorkerHost['onWorker'];
}

/**
 * The connections of a client, each with its own engine: assigns calls to them, and opens more when
 * they are full, which `engine/lanes.ts` decides. Calls use the first `count` in turn.
 *
 * A server limits the waiting calls on a connection. Further ones get a new connection. They must
 * not be queued: the waiting calls may need a tuple that is only written after a queued call.
 */
export class Pool implements WorkerHost {
  readonly workers: Set<StreamWorker> = new Set();
  readonly leaseMs: number;
  readonly random: EngineRandom;
  readonly onWorker: WorkerHost['onWorker'];
  /** Keeps the claims of all connections while the event loop is blocked. */
  readonly heartbeatThread: HeartbeatThread;
  readonly #options: PoolOptions;
  readonly #clock: ReturnType<typeof nodeClock>;
  readonly #connections: Connection[] = [];
  readonly #engines: Engine[] = [];
  /** Addresses of the nodes, as last reported by a server. */
  #nodes: readonly string[] = [];
  #next = 0;
  #isClosed = false;

  constructor(options: PoolOptions) {
    this.#options = options;
    this.leaseMs = options.engine.leaseMs ?? limits.sessionLeaseMsDefault;
    this.random = options.random;
    this.onWorker = options.onWorker;
    this.heartbeatThread = new HeartbeatThread({
      leaseMs: this.leaseMs,
      security: options.security,
      addresses: () => [...new Set([...options.addresses, ...this.#nodes])],
      leases: () => [...this.#engines, ...this.workers].flatMap((each) => each.leases()),
    });
    this.#clock = options.count === 1 ? nodeClock() : patientClock(nodeClock());
    for (let index = 0; index < options.count; index += 1) this.#add();
  }

  /** Resolves when all connections are open. See `Connection.ready`. */
  async ready(timeoutMs: number): Promise<void> {
    await Promise.all(this.#connections.map((connection) => connection.ready(timeoutMs)));
  }

  /** Why `ready` still waits. */
  get blocker(): string {
    return at(this.#connections, 0).blocker;
  }

  /** See `Connection.isConnected`. */
  isConnected(): boolean {
    return this.#connections.every((connection) => connection.isConnected());
  }

  /** Renews all sessions now. */
  renew(): void {
    for (const engine of this.#engines) engine.renew();
    for (const { stream } of this.workers) stream.pong();
  }

  /** Address of the server on the first connection. */
  get address(): string {
    return at(this.#connections, 0).address;
  }

  /** The connection for calls outside the engines. */
  first(): Connection {
    this.#engines[0]?.learn();
    return at(this.#connections, 0);
  }

  openWork(events: WorkEvents): WorkChannel {
    if (this.#isClosed) throw clientClosed(true);
    return this.first().openWork(events);
  }

  engineFor(call: Operation): Engine {
    this.#next = (this.#next + 1) % this.#options.count;
    const engine = at(this.#engines, this.#next);
    if (engine.hasRoomFor(call)) return engine;
    const other = this.#engines.find((each) => each.hasRoomFor(call));
    return other ?? (this.#engines.length < connectionsMax ? this.#add() : engine);
  }

  #add(): Engine {
    const { dial, engine: options, random } = this.#options;
    const connection = dial(this.#connections.length);
    connection.learned(this.#nodes);
    const learned = (addresses: readonly string[]): void => {
      this.#nodes = addresses;
      connection.learned(addresses);
      this.heartbeatThread.moved();
    };
    const { leaseLeftMs } = this.heartbeatThread;
    const connect = connection.exchange;
    const requestId = (): Uint8Array => randomBytes(16);
    const environment = { clock: this.#clock, random, connect, requestId, learned, leaseLeftMs };
    const engine = new Engine(environment, options);
    this.#connections.push(connection);
    this.#engines.push(engine);
    return engine;
  }

  /** Closes all workers and engines, then their connections. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.heartbeatThread.close();
    for (const connection of this.#connections) connection.leave();
    await Promise.all([
      ...[...this.workers].map((worker) => worker.disconnect()),
      ...this.#engines.map((engine) => new Promise<void>((done) => engine.close(done))),
    ]);
    for (const connection of this.#connections) connection.close();
  }
}

function at<Item>(items: readonly Item[], index: number): Item {
  const item = items[index];
  if (item === undefined) throw new TypeError('a client must have a connection');
  return item;
}
