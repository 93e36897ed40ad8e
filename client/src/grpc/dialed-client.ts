/** The connection to one address, and what grpc-js needs to be able to end it at once. */
import type { Socket } from 'node:net';
import {
  type ChannelCredentials,
  type ChannelOptions,
  type connectivityState,
  experimental,
  Client as GrpcClient,
  type Metadata,
} from '@grpc/grpc-js';
import { timerMsMax } from '@tuplet/proto';
import { abortableAddress, watchSockets } from '@tuplet/proto/grpc-internals';
import { TupletError } from '../base/error.ts';
import { onAbort } from '../base/on-abort.ts';
import { type CallEvents, GrpcCall } from './call.ts';
import { isSocket } from './cluster-url.ts';
import { streamEnded } from './errors.ts';

/** Servers end a handshake after this many ms, so there is no use in waiting for longer. */
export const handshakeMs = 15_000;

/**
 * How gRPC keeps the connections to servers alive, how soon it reconnects, and which messages it
 * accepts. Times are in ms.
 */
const channelOptions: ChannelOptions = {
  // Each client needs its own TCP connection. By default grpc-js shares one per process.
  'grpc.use_local_subchannel_pool': 1,
  // Statistics that the client does not use.
  'grpc.enable_channelz': 0,
  'grpc.keepalive_time_ms': 20_000,
  'grpc.keepalive_timeout_ms': 5_000,
  'grpc.keepalive_permit_without_calls': 1,
  // An unanswered DNS query for the service config (TXT record) would keep the process running.
  'grpc.service_config_disable_resolution': 1,
  // Look up names again soon, because a server can get a new address.
  'grpc.dns_min_time_between_resolutions_ms': 1_000,
  'grpc.initial_reconnect_backoff_ms': 50,
  'grpc.min_reconnect_backoff_ms': 50,
  'grpc.max_reconnect_backoff_ms': 1_000,
  // Answers contain at most 3.5 MiB (semantics 1.20).
  'grpc.max_receive_message_length': 4_194_304,
  // Lets the server send a whole answer at once. With the default window of 64 KiB it would need
  // sixty round trips, and would seem silent.
  'grpc-node.flow_control_window': 4_194_304,
};

type ResolverParts = Parameters<typeof experimental.createResolver>;

/** The URI scheme and the channel option that lead to `EndableResolver`. */
const scheme = 'tuplet';
const socketsOption = 'tuplet.sockets';

/** For each address of a client, what ends its last socket. */
type Sockets = Map<string, AbortController>;

/**
 * Resolves names as grpc-js does, and adds an AbortSignal to each address. grpc-js itself never ends
 * sockets that are still connecting: a server that is cut off or frozen would keep the process running.
 *
 * Each socket has its own signal, because Node.js never removes the listener of a closed one.
 */
class EndableResolver implements experimental.Resolver {
  readonly #inner: experimental.Resolver;
  #isUsed = false;

  constructor(target: ResolverParts[0], listener: ResolverParts[1], options: ChannelOptions) {
    const sockets: Sockets = options[socketsOption];
    const endable: typeof listener = (endpoints, ...rest) => {
      // grpc-js would connect a closed client, and never stop trying.
      if (!this.#isUsed) return true;
      if (!endpoints.ok) return listener(endpoints, ...rest);
      const value = endpoints.value.map(({ addresses }) => ({
        addresses: addresses.map((address) =>
          abortableAddress(address, () => {
            const socket = new AbortController();
            sockets.set(JSON.stringify(Object.values(address)), socket);
            return socket.signal;
          }),
        ),
      }));
      return listener({ ok: true, value }, ...rest);
    };
    const scheme = isSocket(target.path) ? 'unix' : 'dns';
    this.#inner = experimental.createResolver({ ...target, scheme }, endable, options);
  }

  static getDefaultAuthority({ path }: ResolverParts[0]): string {
    return isSocket(path) ? 'localhost' : path;
  }

  updateResolution(): void {
    this.#isUsed = true;
    this.#inner.updateResolution();
  }

  /** grpc-js also calls this when a client becomes idle, and then uses the resolver again. */
  destroy(): void {
    this.#isUsed = false;
    this.#inner.destroy();
  }
}

experimental.registerResolver(scheme, EndableResolver);

/**
 * A gRPC client for one address, which can end its connections at once. It connects when it is
 * first used.
 */
export class DialedClient extends GrpcClient {
  readonly address: string;
  /** The open calls, with their paths. */
  readonly calls: Map<GrpcCall, string> = new Map();
  readonly #dialedMs = performance.now();
  readonly #metadata: () => Metadata;
  readonly #sockets: Sockets;
  /** The last connection, below TLS. */
  #connection: Socket | undefined;
  #use: 'open' | 'draining' | 'closed' = 'open';

  constructor(
    address: string,
    credentials: ChannelCredentials,
    metadata: () => Metadata,
    options: ChannelOptions = {},
  ) {
    const sockets: Sockets = new Map();
    super(`${scheme}:${address}`, credentials, {
      ...channelOptions,
      ...(isSocket(address) && { 'grpc.enable_http_proxy': 0 }),
      ...options,
      [socketsOption]: sockets,
    });
    this.address = address;
    this.#metadata = metadata;
    this.#sockets = sockets;
    watchSockets(credentials, (socket) => {
      this.#connection = socket;
    });
  }

  get state(): connectivityState {
    return this.getChannel().getConnectivityState(false);
  }

  get ageMs(): number {
    return performance.now() - this.#dialedMs;
  }

  get isClosed(): boolean {
    return this.#use === 'closed';
  }

  /** Whether the server's computer has accepted a connection. */
  get isAccepted(): boolean {
    return this.#connection !== undefined;
  }

  /** Number of bytes that the server has sent on the last connection, also those of the handshake. */
  get bytesReceived(): number {
    return this.#connection?.bytesRead ?? 0;
  }

  call(path: string, events: CallEvents, timeoutMs: number = Number.POSITIVE_INFINITY): GrpcCall {
    // grpc-js cannot handle a timeout of more than 24 days, and it rounds a long one up to whole seconds.
    const deadline =
      timeoutMs > timerMsMax - 1_000 ? Number.POSITIVE_INFINITY : Date.now() + timeoutMs;
    const inner = this.getChannel().createCall(path, deadline, null, null, null);
    const call = new GrpcCall(inner, this.#metadata(), events, () => {
      this.calls.delete(call);
      if (this.#use === 'draining') this.drain();
    });
    this.calls.set(call, path);
    return call;
  }

  /** Sends a unary call once. */
  unary(
    path: string,
    request: Uint8Array,
    timeoutMs: number,
    signal?: AbortSignal,
  ): Promise<Uint8Array> {
    if (signal?.aborted) return Promise.reject(TupletError.cancelled(signal.reason));
    return new Promise((resolve, reject) => {
      let answer: Uint8Array | undefined;
      const events: CallEvents = {
        message: (bytes) => {
          answer = bytes;
        },
        closed: (error) => {
          unlisten?.();
          if (signal?.aborted) reject(TupletError.cancelled(signal.reason).asIndefinite());
          else if (error === undefined && answer !== undefined) resolve(answer);
          else reject(error ?? streamEnded());
        },
      };
      const call = this.call(path, events, timeoutMs);
      const unlisten = signal && onAbort(signal, () => call.abort());
      call.sendOnly(request);
    });
  }

  /** Hangs up as soon as no call is open. */
  drain(): void {
    if (this.calls.size === 0) this.hangUp();
    else this.#use = 'draining';
  }

  /** Ends all calls and sockets, even if they are still connecting. `close` ends neither. */
  hangUp(): void {
    if (this.isClosed) return;
    this.#use = 'closed';
    for (const call of this.calls.keys()) call.abort();
    this.close();
    for (const socket of this.#sockets.values()) socket.abort();
  }
}
