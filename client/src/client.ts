/** `connect`: checks the options, creates the client, and reports the state of its connection. */

import { randomBytes } from 'node:crypto';
import { hostname } from 'node:os';
import { limits } from '@tuplet/proto';
import { Admin } from './admin/admin.ts';
import { checked, TupletError } from './base/error.ts';
import { failed, thrown } from './base/error-call-site.ts';
import {
  type Checks,
  checkedFunction,
  checkedMs,
  checkedName,
  checkFlag,
  checkOptions,
  rejectOption,
} from './base/options.ts';
import { SpaceAddress } from './calls/space-address.ts';
import type { NotifyHost, SpaceHost } from './calls/space-calls.ts';
import { Engine } from './engine/engine.ts';
import type { EngineClock } from './engine/environment.ts';
import type { Operation } from './engine/operation.ts';
import type { CallEvents } from './grpc/call.ts';
import { nodeClock, random, unrefClock } from './grpc/clock.ts';
import { defaultUrl, type Location, locationOf, serversOf } from './grpc/cluster-url.ts';
import type { Connection, WorkChannel } from './grpc/connection.ts';
import { ProcessRef, type Work } from './grpc/idle-exit.ts';
import { pause } from './grpc/pause.ts';
import { warnOfRetries } from './grpc/retry-warning.ts';
import {
  type Security,
  type SecurityOptions,
  securityChecks,
  securityOf,
} from './grpc/tls-and-tokens.ts';
import { HeartbeatThread } from './heartbeat/heartbeat.ts';
import { type OwedReceipts, sendReceiptsAtExit } from './heartbeat/last-receipts.ts';
import { Space } from './space.ts';
import type { StreamWorker, WorkerHost } from './workers/worker.ts';
import type { Worker } from './workers/worker-api.ts';

/** Options of `connect`. */
export interface ConnectOptions extends SecurityOptions {
  /**
   * Session lease in ms, 1,000 to 3,600,000. Default: 10,000. If the servers get no message from
   * the client for this long, its sessions expire, and other clients can get the tuples that it has
   * taken but not yet received. This also happens if the program blocks the event loop for this
   * long, unless the client has claims: see `stallTimeoutMs` in ClaimOptions. Choose a lease that is
   * longer than the pauses of a busy machine, or calls fail with SESSION_EXPIRED.
   */
  readonly sessionLeaseMs?: number;
  /**
   * Name of this client, up to 128 bytes. `tuplet jobs` shows it for each tuple that this client
   * has claimed, and `tuplet waiting` for its waiting calls. Default: host name and process id, such
   * as `web-1:4711`.
   */
  readonly name?: string;
  /**
   * How long `connect` waits for a server, for example while it restarts, in ms, at least 1.
   * Infinity means no limit. Default: 10,000. If `connect` still waits after a second, it calls
   * `onStatus` with the reason. Without `onStatus`, it prints a process warning.
   */
  readonly connectTimeoutMs?: number;
  /**
   * Whether the program can exit without calling `close`. The client then keeps it alive only while it has open calls, claims,
   * workers or notifications. Default: false.
   */
  readonly allowExitOnIdle?: boolean;
  /**
   * Whether calls return values exactly as they are stored, for programs that copy or show tuples.
   * Default: false.
   *
   * With true, the float 20.0 is returned as `float(20)` instead of 20. An int within ±(2^53−1) is
   * a number, even if the template has `t.bigint`. The TypeScript types of results do not reflect
   * this.
   */
  readonly exactValues?: boolean;
  /**
   * Whether to create spans and propagate trace context through tuples, if the program uses
   * OpenTelemetry. Default: true.
   */
  readonly traces?: boolean;
  /**
   * Called with the ids of tuples that your program has taken but that other clients may get as
   * well. This happens if the process is suspended or cut off for a whole session lease just after
   * a take: the session then expires before a server has confirmed the receipt. The call comes when
   * the client reaches a server again or is closed, so another client may have the tuples by then.
   * It also comes as the program exits, if no server confirms a receipt in time. Must not throw.
   */
  readonly onUnconfirmed?: (tupleIds: readonly number[]) => void;
  /**
   * Called when the client has lost its server, has reconnected, or was closed, and when `connect`
   * waits for more than a second. Must not throw.
   */
  readonly onStatus?: (status: ClientStatus) => void;
  /**
   * Called with each new worker of this client, for programs that supervise workers. If it returns a
   * promise, the worker takes no job until that resolves. Must not throw or reject.
   */
  readonly onWorker?: (worker: Worker) => unknown;
}

/** The state of a client's connection. */
export interface ClientStatus {
  /**
   * `connected`: the client is connected. `connecting`: the last attempt to connect has failed, and
   * the client keeps trying. Open calls wait. `closed`: `close` was called.
   */
  readonly state: 'connected' | 'connecting' | 'closed';
  /** `host:port` or the Unix socket of the server that the client uses or tries to connect to. */
  readonly address: string;
  /** Why `connect` still waits or the embedded node has stopped, and how to fix it. */
  readonly reason?: string;
}

/**
 * A connected client. Call `close` when you no longer need it, or declare it with `await using`.
 */
export interface Client extends AsyncDisposable {
  /**
   * Returns the space with this name. Sends no request: if the space does not exist, the first call
   * to it rejects with SPACE_NOT_FOUND.
   */
  space(name: string): Space;
  /** Manages spaces and the cluster. */
  readonly admin: Admin;
  /** Returns whether the client is connected, for health checks. Sends no request. */
  status(): ClientStatus;
  /**
   * Closes the client. Close workers first: the claims of running handlers end, and other workers get
   * their tuples at once, or after `sessionLeaseMs` if the client is disconnected.
   * Workers and `for await` loops over `notify` end normally.
   * Other calls that wait for a tuple reject with CLIENT_CLOSED. Calls that do not wait are completed
   * first, for up to 30 s, or until no server has answered for 2 s. If a server has not yet confirmed
   * that your program has received a tuple, `close` waits up to 30 s for it. Never rejects.
   */
  close(): Promise<void>;
}

/**
 * After this many ms without a message, a notify stream switches to another node. A little more
 * than two heartbeats.
 */
const silentMsMax = 12_000;
/** Enough for 262,144 waiting takes and as many reads. */
const enginesMax = 64;
/** Maximum number of spaces whose ids a client caches. */
const spacesMax = 1_000;
/** Maximum length of a client's name in bytes, as on the server. */
const nameBytesMax = 128;

const connectChecks: Checks<ConnectOptions> = {
  ...securityChecks,
  sessionLeaseMs: (name, ms) => checkedMs(name, ms, [1_000, 3_600_000]),
  name: (name, text) => {
    if (typeof text !== 'string' || Buffer.byteLength(text) > nameBytesMax)
      rejectOption(name, text, `a string of up to ${nameBytesMax} bytes`);
  },
  connectTimeoutMs: (name, ms) => checkedMs(name, ms, [1, Number.POSITIVE_INFINITY]),
  allowExitOnIdle: checkFlag,
  exactValues: checkFlag,
  traces: checkFlag,
  onUnconfirmed: checkedFunction,
  onStatus: checkedFunction,
  onWorker: checkedFunction,
};

class GrpcTuplet implements Client, SpaceHost, WorkerHost {
  readonly admin: Admin;
  readonly notifyHost: NotifyHost;
  readonly heartbeatThread: HeartbeatThread;
  readonly onUnconfirmed: ConnectOptions['onUnconfirmed'];
  readonly onWorker: ConnectOptions['onWorker'];
  readonly exactValues: boolean;
  readonly location: Location;
  readonly leaseMs: number;
  readonly random = random;
  readonly workers = new Set<StreamWorker>();
  #program: Program | undefined;
  readonly #options: ConnectOptions & { readonly name: string };
  readonly #clock: EngineClock;
  /** Undefined if the client's sockets and timers keep the process running. */
  readonly #processRef: ProcessRef | undefined;
  /** The first connection and its engine. Most clients need no others. */
  readonly #connection: Connection;
  readonly #engine: Engine;
  readonly #engines = new Map<Engine, Connection>();
  readonly #spaces = new Map<string, SpaceAddress>();
  readonly #security: Security;
  readonly #unlistenExit = sendReceiptsAtExit(this);
  #lastState: ClientStatus['state'];
  #closing: Promise<void> | undefined;

  /** `lastState`: the state that `onStatus` knows. */
  constructor(
    connection: Connection,
    security: Security,
    options: ConnectOptions & { readonly name: string },
    lastState: ClientStatus['state'],
  ) {
    const { exactValues = false, sessionLeaseMs = limits.sessionLeaseMsDefault } = options;
    this.#options = options;
    this.#security = security;
    this.#lastState = lastState;
    this.#clock = options.allowExitOnIdle ? unrefClock(nodeClock()) : nodeClock();
    this.#processRef = options.allowExitOnIdle ? new ProcessRef(() => this.#work()) : undefined;
    this.onUnconfirmed = options.onUnconfirmed;
    this.onWorker = options.onWorker;
    this.exactValues = exactValues;
    this.location = locationOf(connection.addresses);
    this.leaseMs = sessionLeaseMs;
    this.heartbeatThread = new HeartbeatThread({
      leaseMs: sessionLeaseMs,
      security,
      addresses: () => connection.addresses,
      leases: () => [...this.#engines.keys(), ...this.workers].flatMap((each) => each.leases()),
    });
    this.#connection = connection;
    connection.isBlocked = () => this.#program?.isLost === true;
    this.#engine = this.#addEngine(connection);
    connection.onChange = () => this.#reportStatus();
    this.#reportStatus();
    this.admin = new Admin(
      (path, request, call) => this.#awaited(this.#direct().unary(path, request, call)),
      (path, request, address) => this.#direct().openStream(path, request, { address }),
    );
    const client = this;
    this.notifyHost = {
      random,
      exactValues,
      get isClosed() {
        return client.isClosed;
      },
      openStream: (path, request) => this.#direct().openStream(path, request, { silentMsMax }),
      unary: (path, request, call) => this.#awaited(this.#direct().unary(path, request, call)),
      pause,
    };
  }

  get isClosed(): boolean {
    return this.#closing !== undefined;
  }

  space(name: string): Space {
    try {
      return new Space(this, this, this.#address(checkedName(name)), this.#options.traces ?? true);
    } catch (error) {
      throw thrown(error, this.space);
    }
  }

  status(): ClientStatus {
    const open = this.#connection.isConnected() ? 'connected' : 'connecting';
    return { state: this.isClosed ? 'closed' : open, address: this.#connection.address };
  }

  renewSessions(): void {
    for (const engine of this.#engines.keys()) engine.renew();
    for (const { stream } of this.workers) stream.pong();
  }

  get programId(): number {
    return this.#program?.id ?? 0;
  }

  setProgram(program: Program | undefined): void {
    if (this.#program !== undefined)
      for (const each of [...this.#engines.keys(), ...this.workers]) each.forgetSessions();
    this.#program = program;
  }

  /** Reports the status if it has changed. */
  #reportStatus(): void {
    const status = this.status();
    if (status.state === this.#lastState) return;
    this.#lastState = status.state;
    // Call it later, because an error of the listener must not reach grpc-js.
    queueMicrotask(() => this.#options.onStatus?.(status));
  }

  #work(): Work {
    const engines = [...this.#engines.keys()];
    if (this.workers.size > 0 || engines.some(({ isAwaited }) => isAwaited)) return 'calls';
    const leases = engines.flatMap((engine) => engine.leases());
    if (this.#connection.hasCalls || leases.some(({ oldestClaim }) => oldestClaim !== undefined))
      return 'calls';
    return engines.some(({ underWay }) => underWay > 0) ? 'receipts' : 'none';
  }

  owedReceipts(): OwedReceipts {
    const { address, addresses } = this.#connection;
    const requests = [...this.#engines.keys()].flatMap((engine) => engine.owedReceipts());
    return { security: this.#security, addresses: [...new Set([address, ...addresses])], requests };
  }

  #awaited<Result>(work: Promise<Result>): Promise<Result> {
    return this.#processRef?.until(work) ?? work;
  }

  /** The connection for calls outside the engines. They need the engine to learn of other nodes. */
  #direct(): Connection {
    this.#processRef?.wake();
    this.#engine.learn();
    return this.#connection;
  }

  openWork(events: CallEvents, address?: string): WorkChannel {
    return this.#direct().openWork(events, address);
  }

  get serverCount(): number {
    return this.#connection.addresses.length;
  }

  reaches(address: string): boolean {
    return this.#engine.reaches(address);
  }

  /**
   * A server limits the waiting calls on a connection, so additional ones get a new connection. They must
   * not be queued: the waiting calls may need a tuple that is only written after a queued call.
   */
  engineFor(call: Operation): Engine {
    this.#processRef?.wake();
    for (const engine of this.#engines.keys()) if (engine.hasRoomFor(call)) return engine;
    if (this.#engines.size >= enginesMax) return this.#engine;
    return this.#addEngine(this.#connection.fork());
  }

  #addEngine(connection: Connection): Engine {
    const environment = {
      clock: this.#clock,
      random,
      connect: connection.exchange,
      warnOfRetries,
      learned: connection.learned,
      requestId: () => randomBytes(16),
      programId: () => this.programId,
      leaseLeftMs: this.heartbeatThread.leaseLeftMs,
    };
    const engine = new Engine(environment, { leaseMs: this.leaseMs, name: this.#options.name });
    this.#engines.set(engine, connection);
    return engine;
  }

  close(): Promise<void> {
    this.#closing ??= this.#awaited(this.#close());
    this.#reportStatus();
    return this.#closing;
  }

  async #close(): Promise<void> {
    const heartbeat = this.heartbeatThread.close();
    this.#connection.leave();
    await Promise.all([
      ...[...this.workers].map((worker) => worker.disconnect()),
      ...[...this.#engines.keys()].map((engine) => new Promise<void>((done) => engine.close(done))),
    ]);
    this.#unlistenExit();
    for (const connection of this.#engines.values()) connection.close();
    await heartbeat;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #address(name: string): SpaceAddress {
    let address = this.#spaces.get(name);
    if (address === undefined) {
      address = new SpaceAddress(name, this.admin);
      this.#spaces.set(name, address);
      // Limit the cache, because some programs create a space for each job. Space objects keep
      // their address, even if the cache drops it.
      const [oldest = name] = this.#spaces.keys();
      if (this.#spaces.size > spacesMax) this.#spaces.delete(oldest);
    }
    return address;
  }
}

/**
 * Renews the sessions of a client now. `tuplet/testing` needs this, because it changes the server's
 * clock but not the client's.
 */
export function renewSessions(client: Client): void {
  if (client instanceof GrpcTuplet) client.renewSessions();
}

/** The lock that `open` holds in the data folder. */
interface Program {
  readonly id: number;
  /** Whether the folder was replaced. The new one can give the ids of this client's sessions to other clients. */
  readonly isLost: boolean;
}

/** While a lock is lost, the client does not reconnect. The next call of this function makes it forget its sessions. */
export function setProgram(client: Client, program: Program | undefined): void {
  if (client instanceof GrpcTuplet) client.setProgram(program);
}

/**
 * Connects to a cluster. The URL contains one or more of its nodes:
 * `tuplet://host[:port][,host[:port]…]` (default port 7447), or `tuplets://…` with TLS. The client
 * gets the addresses of the other nodes from them, and reconnects automatically. Default: the
 * environment variable `TUPLET_SERVER`, or else `tuplet://127.0.0.1:7447`.
 *
 * A path that begins with `.` or `/` connects to the node that runs in this data folder. To start that node too, use `open`
 * of the package `tuplet`.
 *
 * Rejects with TupletError: INVALID_ARGUMENT for invalid options, CONNECTION_LOST if no server
 * answers within `connectTimeoutMs`. If another service answers, or if a certificate is wrong, it
 * rejects at once.
 *
 * ```ts
 * const client = await connect('tuplet://10.0.0.1,10.0.0.2');
 * await client.close();
 * ```
 */
export function connect(url?: string, options: ConnectOptions = {}): Promise<Client> {
  return open(url === undefined ? defaultUrl() : url, options).catch((error: unknown) =>
    failed(TupletError.from(error), connect),
  );
}

async function open(url: string, options: ConnectOptions): Promise<Client> {
  checkOptions(options, connectChecks);
  const servers = serversOf(url);
  const security = securityOf(options, servers);
  const { connectTimeoutMs = 10_000, name = `${hostname().slice(0, 100)}:${process.pid}` } =
    options;
  // Load grpc-js only here, because that takes longer than running most commands that need no
  // server.
  const { Connection, Dialer, firstServer } = await import('./grpc/connection.ts');
  const dialer = checked(() => new Dialer(security, name, options.allowExitOnIdle));
  // Clients that start together begin with different servers.
  const start = random.uint32() % servers.addresses.length;
  const addresses = [...servers.addresses.slice(start), ...servers.addresses.slice(0, start)];
  let state: ClientStatus['state'] = 'connected';
  const first = await firstServer(addresses, dialer, connectTimeoutMs, (address, reason) => {
    state = 'connecting';
    if (options.onStatus !== undefined) options.onStatus({ state, address, reason });
    else process.emitWarning(`still connecting to ${address}: ${reason}`, 'TupletWarning');
  });
  const connection = new Connection(addresses, dialer, first);
  return new GrpcTuplet(connection, security, { ...options, name }, state);
}
