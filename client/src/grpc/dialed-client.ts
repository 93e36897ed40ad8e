import type { Socket } from 'node:net';
import { setImmediate } from 'node:timers';
import {
  type ChannelCredentials,
  type ChannelOptions,
  experimental,
  Client as GrpcClient,
} from '@grpc/grpc-js';
import { deferCallEnds } from '@tuplet/proto';
import { channelOptions } from './channel.ts';

type ResolverParts = Parameters<typeof experimental.createResolver>;

/** The URI scheme and the channel option that lead to `EndableResolver`. */
const scheme = 'tuplet';
const socketsOption = 'tuplet.sockets';

/** For each address of a client, what ends its last socket. */
type Sockets = Map<string, AbortController>;

/**
 * Resolves names as grpc-js does, and adds an AbortSignal to each address. grpc-js passes the address
 * to `net.connect`, so that the signal also ends sockets that are still connecting. grpc-js itself
 * never ends them: a server that is cut off or frozen would keep the process running.
 *
 * Each socket has its own signal, because Node.js never removes the listener of a closed one.
 */
class EndableResolver implements experimental.Resolver {
  readonly #dns: experimental.Resolver;
  #isUsed = false;

  constructor(target: ResolverParts[0], listener: ResolverParts[1], options: ChannelOptions) {
    const sockets: Sockets = options[socketsOption];
    const endable: typeof listener = (endpoints, ...rest) => {
      // grpc-js would connect a closed client, and never stop trying.
      if (!this.#isUsed) return true;
      if (!endpoints.ok) return listener(endpoints, ...rest);
      const value = endpoints.value.map(({ addresses }) => ({
        addresses: addresses.map((address) => ({
          ...address,
          get signal() {
            const socket = new AbortController();
            sockets.set(JSON.stringify(Object.values(address)), socket);
            return socket.signal;
          },
        })),
      }));
      return listener({ ok: true, value }, ...rest);
    };
    this.#dns = experimental.createResolver({ ...target, scheme: 'dns' }, endable, options);
  }

  static getDefaultAuthority({ path }: ResolverParts[0]): string {
    return path;
  }

  updateResolution(): void {
    this.#isUsed = true;
    this.#dns.updateResolution();
  }

  /** grpc-js also calls this when a client becomes idle, and then uses the resolver again. */
  destroy(): void {
    this.#isUsed = false;
    this.#dns.destroy();
  }
}

experimental.registerResolver(scheme, EndableResolver);

/**
 * A gRPC client for one address, which can end its connections at once. It connects when it is
 * first used.
 */
export class DialedClient extends GrpcClient {
  /** When it was created, by the monotonic clock. */
  readonly dialedMs: number = performance.now();
  readonly #sockets: Sockets;
  /** The last connection, below TLS. */
  #connection: Socket | undefined;

  constructor(address: string, credentials: ChannelCredentials, options: ChannelOptions = {}) {
    const sockets: Sockets = new Map();
    super(`${scheme}:${address}`, credentials, {
      ...channelOptions,
      ...options,
      [socketsOption]: sockets,
    });
    this.#sockets = sockets;
    deferCallEnds(this.getChannel(), setImmediate);
    // Called when the client connects. By then, this object exists.
    const create = credentials._createSecureConnector;
    credentials._createSecureConnector = (...options) => {
      const connector = create.apply(credentials, options);
      const secure = connector.connect;
      connector.connect = (socket) => {
        this.#connection = socket;
        return secure.call(connector, socket);
      };
      return connector;
    };
  }

  /** Whether the server's computer has accepted a connection. */
  get isAccepted(): boolean {
    return this.#connection !== undefined;
  }

  /** Number of bytes that the server has sent on the last connection, also those of the handshake. */
  get bytesReceived(): number {
    return this.#connection?.bytesRead ?? 0;
  }

  /**
   * Closes the client and all its sockets, even if they are still connecting. `close` would let open
   * calls finish.
   */
  hangUp(): void {
    this.close();
    for (const socket of this.#sockets.values()) socket.abort();
  }
}
