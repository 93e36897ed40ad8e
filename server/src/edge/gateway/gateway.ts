import type { Socket } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import {
  Server,
  ServerCredentials,
  type ServerInterceptingCall,
  type ServerInterceptor,
} from '@grpc/grpc-js';
import { HealthImplementation } from 'grpc-health-check';
import { addressOf } from '../../base/address.ts';
import { assert } from '../../base/assert.ts';
import type { Cancel, Clock } from '../../base/environment.ts';
import { connectionsMax, grpcMessageBytesMax, keepalive } from '../../base/limits.ts';
import type { ClusterView } from '../../core/cluster/cluster-view.ts';
import type { Starts } from '../../node/calls/notify/cursor.ts';
import type { Router } from '../../node/calls/router/router.ts';
import { ConnectionLimit } from '../../node/network/connections/connection-limit.ts';
import type { EventSources } from '../../node/network/event-sources/event-sources.ts';
import { hostClock } from '../../node/system/clock.ts';
import { listenInFolder } from '../../node/system/folder-socket.ts';
import type { PinnedFolder } from '../../node/system/pinned-folder.ts';
import { type Failure, isFailure } from '../../schema/failure.ts';
import type { AccessControl } from '../access/access-control.ts';
import type { Caller } from '../access/caller-rights.ts';
import type { AdminPorts } from '../admin/admin.ts';
import type { Diagnostics, StreamPorts } from '../admin/admin-streams.ts';
import { gateInterceptor } from '../api/authenticate.ts';
import type { CallMeters } from '../api/call-meters.ts';
import { templateChecker } from '../api/check-template.ts';
import { type SendAway, watchQuorum } from '../api/end-streams-without-quorum.ts';
import type { Exchange, ExchangeLimits } from '../api/exchange.ts';
import type { HistoryPorts } from '../api/history-handler.ts';
import { TopologyFeed } from '../api/topology.ts';
import type { UnaryPorts } from '../api/unary.ts';
import type { WorkStream } from '../api/work-stream.ts';
import { limitResets } from '../limits/cancelled-calls.ts';
import { type ClientBounds, ClientLimits } from '../limits/client-limits.ts';
import { FailedLogins } from '../limits/failed-logins.ts';
import { UnsentBytes } from '../limits/unsent-bytes.ts';
import { ClientPort, type ClientTls } from './client-port.ts';
import { addReflection } from './reflection.ts';
import { addServices, interceptors } from './service.ts';

/**
 * Maximum number of open calls of an Exchange. 16 streams are enough for 100,000 waiting takes.
 */
const callsPerStreamMax = 16_384;
/**
 * Maximum number of streams per connection, including unary calls. They cost more than calls of an
 * Exchange.
 */
const streamsPerConnectionMax = 1_024;
/**
 * If this many bytes of replies wait for a slow client, the server stops reading calls on its
 * Exchange.
 */
const replyBytesPause = 4 * 1_024 * 1_024;
/**
 * If this many bytes of replies wait for a slow client, the server ends the Exchange. Calls that do
 * not wait for tuples cannot reach this (256 of 1 MiB at a time), so only many waiting calls that
 * are answered together can.
 */
const replyBytesMax = 320 * 1_024 * 1_024;
/**
 * Maximum size of unary replies with tuples that wait for a client on one connection, in bytes.
 * Above this, additional ones are rejected.
 */
const unaryReplyBytesMax = 64 * 1_024 * 1_024;
/**
 * Maximum size of these replies on all connections, in bytes. Above this, each connection can have
 * only one.
 */
const unaryReplyBytesTotalMax = 1_024 * 1_024 * 1_024;
/**
 * Maximum size of the replies in a message of an Exchange, in bytes. A larger reply is sent alone.
 */
const replyMessageBytes = 1_024 * 1_024;
assert(replyBytesMax > replyBytesPause, 'a stream must be paused before it is closed');

/** Limits that tests can lower. The defaults are in this file. */
export interface GatewayLimits extends ExchangeLimits, ClientBounds {
  readonly connectionsMax: number;
  /** Maximum size of unary replies with tuples that wait for a slow connection, in bytes. */
  readonly unaryReplyBytesMax: number;
}

export interface GatewayOptions {
  readonly router: Router;
  readonly eventSources: EventSources;
  /** Set on a single node with a folder. */
  readonly starts?: Starts | undefined;
  readonly historyPage: HistoryPorts['page'];
  readonly admin: Omit<AdminPorts, 'call' | 'failed' | 'spaces' | keyof StreamPorts>;
  /** The data of groups, for backups. */
  readonly stateOf: StreamPorts['stateOf'];
  readonly snapshotCluster: StreamPorts['snapshotCluster'];
  /** Default: nothing is known. */
  readonly diagnostics?: Diagnostics;
  /** The source of the cluster topology. */
  readonly view: ClusterView;
  readonly clock: Clock;
  /** Whether this node has lost quorum. Default: never. */
  readonly hasLostQuorum?: (() => boolean) | undefined;
  /** `host:port`. Port 0 picks any free port. Undefined: only `listenInFolder` opens it. */
  readonly listen: string | undefined;
  /** TLS for client connections. Undefined for unencrypted connections. */
  readonly tls?: ClientTls | undefined;
  /** Authenticates clients. If undefined, every client can do everything. */
  readonly access?: AccessControl | undefined;
  /** Called when a client connects or disconnects, with its `host:port`. */
  readonly onConnection?: (client: string, isOpen: boolean) => void;
  /** Measures calls. Undefined if metrics are off. */
  readonly meters?: CallMeters | undefined;
  /** Logs an internal error. */
  readonly failed: (error: unknown) => void;
  /**
   * Called when clients reach a limit or have wrong credentials, with a log message that names the
   * fix.
   */
  readonly onLimit: (message: string) => void;
  readonly limits?: Partial<GatewayLimits>;
}

const services = [
  'tuplet.v1.TupleSpaceService',
  'tuplet.v1.WorkerService',
  'tuplet.v1.SessionService',
  'tuplet.v1.GridService',
  'tuplet.v1.JobService',
  'tuplet.v1.AdminService',
];

/**
 * The gRPC server of a node: connections, limits, health checks, reflection and the API services.
 */
export class Gateway {
  readonly #server: Server;
  readonly #port: ClientPort;
  readonly #access: AccessControl | undefined;
  readonly #sockets: Set<Socket> = new Set();
  readonly #health: HealthImplementation;
  readonly #streams = new Set<Exchange>();
  readonly #workers = new Set<WorkStream>();
  readonly #notifications = new Set<SendAway>();
  #isServing: boolean | undefined;
  #address = '';
  #unwatch: Cancel | undefined;

  private constructor(options: GatewayOptions) {
    const bounds: GatewayLimits = { ...defaultLimits, ...options.limits };
    const { router, failed, view, clock, meters } = options;
    this.connectionsMax = bounds.connectionsMax;
    const topology = new TopologyFeed(view, clock);
    const clients = new ClientLimits(bounds, () => clock.monotonicMs());
    const streams = this.#streams;
    const full = `rejected a client connection: ${bounds.connectionsMax} are open, which is the limit of this node`;
    const limit = new ConnectionLimit({
      clock: hostClock,
      max: bounds.connectionsMax,
      onClosed: () =>
        options.onLimit(
          `${full}; close idle clients, share one client in each process, or add nodes`,
        ),
    });
    const unsent = new UnsentBytes({
      perConnectionMax: bounds.unaryReplyBytesMax,
      max: unaryReplyBytesTotalMax,
    });
    const shared = { router, clients, view, topology, streams, meters, unsent };
    // Streams use the real clock, so that connections make progress even if a test stops the node's
    // clock.
    const exchange = { ...shared, clock: hostClock, failed, limits: bounds, soon: afterTurn };
    const port = new ClientPort({
      tls: options.tls,
      clock: hostClock,
      onConnection: (socket) => {
        this.#follow(socket, options, clients);
        limit.add(socket);
      },
      accept: (socket) => injector.injectConnection(socket),
      onStranger: (host, why) =>
        options.onLimit(`rejected a client connection from ${host}: ${why}`),
    });
    this.#port = port;
    this.#access = options.access;
    this.#server = new Server({
      interceptors: [
        // Before the others, so that it also counts rejected calls.
        ...(meters === undefined ? [] : [meters.interceptor]),
        this.#entrance(options, limit, clients),
        ...interceptors({
          ...exchange,
          workers: this.#workers,
          isLeaving: () => !port.isListening,
          hasLostQuorum: options.hasLostQuorum,
        }),
      ],
      // Disables the channelz counters of grpc-js, which nothing reads.
      'grpc.enable_channelz': 0,
      'grpc.max_receive_message_length': grpcMessageBytesMax,
      'grpc.max_send_message_length': grpcMessageBytesMax,
      'grpc.max_concurrent_streams': streamsPerConnectionMax,
      ...keepalive,
    });
    limitResets(this.#server);
    this.#addAll(options, { clients, unsent });
    this.#health = new HealthImplementation({});
    this.#isHealthy(options.hasLostQuorum?.() !== true);
    this.#health.addToServer(this.#server);
    addReflection(this.#server);
    const injector = this.#server.createConnectionInjector(ServerCredentials.createInsecure());
  }

  /**
   * Checks each call before it starts. A connection with an admitted call is in use, so it is not
   * closed as idle.
   */
  #entrance(
    { tls, access, onLimit, failed }: GatewayOptions,
    limit: ConnectionLimit,
    clients: ClientLimits,
  ): ServerInterceptor {
    const isAsked = tls !== undefined && tls.clientAuth !== 'none';
    if (access === undefined && !isAsked && !clients.isOn) {
      return (_method, call) => {
        limit.keep(call.getPeer());
        return call as unknown as ServerInterceptingCall;
      };
    }
    const rejectionOf = (caller: Caller | undefined, peer: string): Failure | undefined => {
      const rejection = clients.rejectionOf(caller, peer);
      if (rejection !== undefined) onLimit(`rejected a client connection: ${rejection.message}`);
      else limit.keep(peer);
      return rejection;
    };
    const logins = new FailedLogins(() => hostClock.monotonicMs());
    const rejected = async (peer: string, failure: Failure): Promise<Failure> => {
      // Without the port, so that repeated attempts are one kind of line.
      const host = peer.slice(0, peer.lastIndexOf(':'));
      onLimit(`rejected a call from ${host}: ${failure.message}`);
      const delayMs = failure.reason === 'UNAUTHENTICATED' ? logins.failed(host) : 0;
      if (delayMs > 0) await pause(delayMs, undefined, { ref: false });
      return failure;
    };
    return gateInterceptor(async ({ peer, metadata }) => {
      const { problem, name } = this.#port.identityOf(peer) ?? {};
      if (problem !== undefined) return rejected(peer, problem);
      if (access === undefined) return rejectionOf(undefined, peer);
      const authorization = metadata.get('authorization')[0]?.toString();
      const admitted = await access.admit({ authorization, certificate: name });
      if (isFailure(admitted)) return rejected(peer, admitted);
      return rejectionOf(admitted.caller, peer) ?? admitted;
    }, failed);
  }

  #follow(socket: Socket, { onConnection }: GatewayOptions, clients: ClientLimits): void {
    this.#sockets.add(socket);
    const client = `${socket.remoteAddress}:${socket.remotePort}`;
    clients.opened(client);
    onConnection?.(client, true);
    socket.on('close', () => {
      this.#sockets.delete(socket);
      clients.closed(client);
      onConnection?.(client, false);
    });
  }

  /** Starts to listen. Rejects if the address is not available. */
  static async open(options: GatewayOptions): Promise<Gateway> {
    const gateway = new Gateway(options);
    await gateway.#listen(options);
    return gateway;
  }

  /** Also accepts clients at the socket in a data folder, whose lock the node must have. */
  async listenInFolder(folder: PinnedFolder, failed: GatewayOptions['failed']): Promise<void> {
    await listenInFolder(this.#port.local, folder, connectionsMax);
    this.#port.local.on('error', failed);
  }

  /** Begins to send clients away while the node has lost quorum. A single node need not check that. */
  watchQuorum(clock: Clock, hasLostQuorum: () => boolean): void {
    const streams = (): SendAway[] => [...this.#streams, ...this.#workers, ...this.#notifications];
    this.#unwatch = watchQuorum(clock, hasLostQuorum, streams, (isSo) => this.#isHealthy(!isSo));
  }

  /** `host:port` that it listens on. Empty if it has no port. */
  get address(): string {
    return this.#address;
  }

  get connections(): number {
    return this.#sockets.size;
  }

  /** Maximum number of connections. */
  readonly connectionsMax: number;

  /** Number of open notify streams. */
  get notifications(): number {
    return this.#notifications.size;
  }

  /**
   * Call it when the shutdown begins. Health checks then report NOT_SERVING, and no more
   * connections are accepted.
   */
  leave(): void {
    this.#unwatch?.();
    this.#isHealthy(false);
    this.#access?.close();
    this.#port.close();
  }

  /** Call it after `leave`. Resolves when the streams of all workers have ended. */
  async drainWorkers(): Promise<void> {
    await Promise.all(
      [...this.#workers].map((worker) => new Promise<void>((done) => worker.leave(done))),
    );
  }

  /**
   * Shuts down. Waiting calls on Exchange streams end at once, and the clients resend them to other
   * nodes. Other calls have `withinMs` to finish. Then all connections are closed.
   */
  async close(withinMs: number): Promise<void> {
    for (const stream of [...this.#streams]) stream.leave();
    // gRPC reports its end at once, although calls continue.
    this.#server.tryShutdown(() => undefined);
    // Connections that never sent anything have no calls.
    const used = [...this.#sockets].filter(({ bytesRead }) => bytesRead > 0);
    const drained = Promise.all(
      used.map((socket) => new Promise((resolve) => socket.once('close', resolve))),
    );
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<void>((resolve) => {
      timer = setTimeout(resolve, withinMs);
    });
    await Promise.race([drained, late]);
    clearTimeout(timer);
    this.#server.forceShutdown();
    for (const socket of this.#sockets) socket.destroy();
    if (this.#port.server.listening)
      await new Promise<void>((resolve) => this.#port.server.close(() => resolve()));
  }

  /**
   * Sets the health status. A rolling update waits until this node is healthy before it stops the
   * next one.
   */
  #isHealthy(isServing: boolean): void {
    // Watching clients expect only changes.
    if (isServing === this.#isServing) return;
    this.#isServing = isServing;
    const status = isServing ? 'SERVING' : 'NOT_SERVING';
    for (const service of ['', ...services]) this.#health.setStatus(service, status);
  }

  #addAll(options: GatewayOptions, limits: Pick<UnaryPorts, 'clients' | 'unsent'>): void {
    const { router, clock, failed, stateOf, snapshotCluster, view } = options;
    const checkTemplate = templateChecker(router);
    addServices(this.#server, {
      unary: { router, failed, ...limits },
      notify: {
        spaces: router.spaces,
        checkTemplate,
        eventSources: options.eventSources,
        starts: options.starts,
        unsent: limits.unsent,
        charges: router.charges,
        clock,
        failed,
        streams: this.#notifications,
      },
      history: {
        spaces: router.spaces,
        checkTemplate,
        page: options.historyPage,
        unsent: limits.unsent,
        failed,
      },
      admin: {
        ...options.admin,
        spaces: router.spaces,
        call: (...call) => router.call(...call),
        stateOf,
        snapshotCluster,
        view,
        failed,
        diagnostics: options.diagnostics ?? (async () => []),
      },
    });
  }

  async #listen({ listen, failed }: GatewayOptions): Promise<void> {
    if (listen === undefined) return;
    const { host, port } = addressOf(listen);
    await new Promise<void>((resolve, reject) => {
      this.#port.server.once('error', reject);
      // Large accept backlog: after an outage all clients reconnect at once.
      this.#port.server.listen({ host, port, backlog: connectionsMax }, () => {
        this.#port.server.off('error', reject);
        // Accepting a connection failed, for example because the process has too many open files.
        // The client will retry.
        this.#port.server.on('error', failed);
        resolve();
      });
    });
    const bound = this.#port.server.address();
    const boundPort = typeof bound === 'object' && bound !== null ? bound.port : port;
    this.#address = `${host.includes(':') ? `[${host}]` : host}:${boundPort}`;
  }
}

/**
 * Runs after the current turn, but in the same iteration of the event loop. `setImmediate` would
 * delay answers by one more poll.
 */
function afterTurn(run: () => void): void {
  process.nextTick(run);
}

const defaultLimits: GatewayLimits = {
  callsPerStreamMax,
  connectionsMax,
  clientConnectionsMax: Number.POSITIVE_INFINITY,
  clientSessionsMax: Number.POSITIVE_INFINITY,
  replyBytesPause,
  replyBytesMax,
  replyMessageBytes,
  unaryReplyBytesMax,
};
