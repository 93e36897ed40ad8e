/** Accepts the connections of other nodes, and their requests to join the cluster. */

import type { Socket } from 'node:net';
import {
  Server,
  ServerCredentials,
  status,
  type UntypedServiceImplementation,
} from '@grpc/grpc-js';
import type { Clock } from '../../../base/environment.ts';
import { frameBytesMax, keepalive } from '../../../base/limits.ts';
import { decodeMessage } from '../../../base/wire-fields.ts';
import {
  type Hello,
  type JoinRequest,
  type JoinResponse,
  readJoinRequest,
  readSendSnapshotRequest,
  type SendSnapshotRequest,
  type Welcome,
  writeJoinResponse,
} from '../../../schema/gen/peer.ts';
import { peersAllowed } from '../../system/open-files.ts';
import { type PeerCredentials, socketFolderOf } from '../tls/peer-credentials.ts';
import { ConnectionLimit } from './connection-limit.ts';
import { formatRejection, type Rejection, rejectionOfError } from './handshake.ts';
import { type IncomingCall, peerInterceptor } from './incoming-call.ts';
import { IncomingConnection } from './incoming-connection.ts';
import { lanes, snapshotLane } from './lane.ts';
import { decodeHello, encodeBuffer, encodeWelcome, helloOf } from './peer-codec.ts';
import { peerService } from './peer-service.ts';
import { type ListenOptions, listenForPeers, type SocketListener } from './socket-listeners.ts';

/**
 * Timeout of a join request, in ms. The cluster map must change before the answer, which can take
 * an election.
 */
export const linkJoinMs = 12_000;
/** How many snapshots are sent to a peer at the same time. Others wait. */
export const linkSnapshotsAtOnce = 2;
/**
 * Timeout of the TLS handshake and hello of an incoming peer connection, in ms. The other side
 * times out earlier.
 */
const linkHelloMs = 15_000;
/**
 * How many bytes of a stream a peer can send before this node reads them. HTTP/2 starts with 64 KiB,
 * which allows only 2 MB/s if a busy node reads its sockets every 30 ms.
 */
const streamBytes = 256 * 1_024;
/**
 * The same for all streams of a connection. Heartbeats wait behind these bytes: a second at 1 MB/s. Since
 * version 24, Node.js sends one message after the other, so some room must be left for heartbeats when
 * all other streams are full.
 */
const connectionBytes = (lanes.length - 1 + linkSnapshotsAtOnce) * streamBytes + 65_536;

/** The answer to a node that asks to join. `unavailable`: why this node cannot answer now. */
export type JoinVerdict = JoinResponse | Rejection | { readonly unavailable: string };

interface PeerServerOptions {
  readonly listen: Pick<ListenOptions, 'host' | 'port'>;
  readonly credentials: PeerCredentials;
  readonly clock: Clock;
  /** Checks a caller's hello. Returns why it is rejected, or undefined if it is accepted. */
  admits(hello: Hello): Rejection | undefined;
  /** The answer to an accepted hello. */
  welcome(): Welcome;
  /** Handles a request to join the cluster. Never rejects. */
  join(request: JoinRequest): Promise<JoinVerdict>;
  /** Called when all lanes of a connection are open. */
  onConnection(connection: IncomingConnection): void;
  /** Called when a peer was rejected. `host`: its address. */
  onRejected(rejection: Rejection, hello: Hello | undefined, host: string): void;
  /** Called when a connection was closed before a valid hello, with its address and the reason. */
  readonly onStranger: (host: string, message: string) => void;
}

/** A socket and the connection that uses it. */
interface Seat {
  readonly socket: Socket;
  connection: IncomingConnection | undefined;
}

/** Accepts the connections of peers and answers their hellos. */
export class PeerServer {
  readonly #options: PeerServerOptions;
  readonly #server: Server;
  readonly #limit: ConnectionLimit;
  /** By the caller's address, as gRPC reports it. */
  readonly #seats: Map<string, Seat> = new Map();
  #listener: SocketListener | undefined;

  private constructor(options: PeerServerOptions) {
    this.#options = options;
    const { clock, onStranger } = options;
    this.#limit = new ConnectionLimit({
      clock,
      max: peersAllowed(),
      newMs: linkHelloMs,
      // Do not report connections of known peers: after a failed attempt, grpc-js reconnects once,
      // although the peer no longer uses that channel.
      onClosed: (host, why) => {
        if (!this.#isPeer(host)) onStranger(host, why);
      },
    });
    this.#server = new Server({
      interceptors: [peerInterceptor((call) => this.#begin(call))],
      'grpc.enable_channelz': 0,
      'grpc.max_receive_message_length': 2 * frameBytesMax,
      // Allow twice the number of snapshots, because the streams of aborted ones may still be
      // closing.
      'grpc.max_concurrent_streams': lanes.length + 2 * linkSnapshotsAtOnce,
      ...keepalive,
    });
    this.#server.addService(peerService, notOffered);
  }

  /** Starts to listen. Rejects if the address is not available. */
  static async open(options: PeerServerOptions): Promise<PeerServer> {
    const server = new PeerServer(options);
    await server.#listen();
    return server;
  }

  get port(): number {
    return this.#listener?.port ?? 0;
  }

  /** Closes all connections without notifying their owners. */
  async close(): Promise<void> {
    const closed = this.#listener?.close();
    this.#server.forceShutdown();
    await closed;
  }

  async #listen(): Promise<void> {
    const { listen, credentials, onStranger } = this.#options;
    // The listener handles TLS instead of grpc-js, because it can report rejected connections.
    const injector = this.#server.createConnectionInjector(ServerCredentials.createInsecure());
    const options = {
      ...listen,
      onConnection: (socket: Socket) => this.#limit.add(socket),
      onStranger,
      ...(credentials.kind === 'insecure' ? {} : { tls: credentials }),
      socketFolder: socketFolderOf(credentials),
    };
    this.#listener = await listenForPeers(options, (socket) => {
      this.#seat(socket);
      injector.injectConnection(socket);
    });
  }

  /** Whether a node at this address is connected. */
  #isPeer(host: string): boolean {
    for (const { socket, connection } of this.#seats.values())
      if (socket.remoteAddress === host && connection?.isWhole === true) return true;
    return false;
  }

  #seat(socket: Socket): void {
    const peer = nameOf(socket);
    const seat: Seat = { socket, connection: undefined };
    this.#seats.set(peer, seat);
    socket.on('close', () => {
      if (this.#seats.get(peer) === seat) this.#seats.delete(peer);
    });
  }

  /** Handles a new stream. Its first message identifies the caller. */
  #begin(call: IncomingCall): void {
    call.start({
      message: (bytes) => {
        let hello: Hello | undefined;
        let part: SendSnapshotRequest = {};
        try {
          if (call.kind === 'join') {
            void this.#join(call, decodeMessage(readJoinRequest, bytes));
            return;
          }
          if (call.kind === 'snapshot') part = decodeMessage(readSendSnapshotRequest, bytes);
          hello = call.kind === 'snapshot' ? helloOf(part) : decodeHello(bytes);
        } catch (error) {
          this.#reject(call, rejectionOfError(error), undefined);
          return;
        }
        const rejection = this.#options.admits(hello) ?? this.#place(call, hello, part);
        if (rejection !== undefined) this.#reject(call, rejection, hello);
      },
      ended: () => {},
      gone: () => {},
    });
  }

  async #join(call: IncomingCall, request: JoinRequest): Promise<void> {
    // Allow more time, because the cluster map must add the node first.
    this.#limit.extend(call.peer, linkJoinMs);
    const outcome = formatRejection('the new node', request) ?? (await this.#options.join(request));
    if ('reason' in outcome) this.#reject(call, outcome, undefined);
    else if ('unavailable' in outcome) call.end(status.UNAVAILABLE, outcome.unavailable);
    else {
      call.send(encodeBuffer(writeJoinResponse, outcome));
      call.end(status.OK, 'OK');
    }
  }

  #reject(call: IncomingCall, rejection: Rejection, hello: Hello | undefined): void {
    call.reject(rejection);
    this.#options.onRejected(
      rejection,
      hello,
      this.#seats.get(call.peer)?.socket.remoteAddress ?? '',
    );
  }

  /** Adds a stream to its connection. Returns a rejection if it does not belong there. */
  #place(call: IncomingCall, hello: Hello, part: SendSnapshotRequest): Rejection | undefined {
    const seat = this.#seats.get(call.peer);
    // The connection has closed in the meantime.
    if (seat === undefined) return undefined;
    if (hello.lane === snapshotLane) {
      const { connection } = seat;
      if (connection?.isWhole !== true || part.header === undefined) {
        return {
          reason: 'MALFORMED',
          message: 'a snapshot has no header, or its connection is not complete',
        };
      }
      connection.addSnapshot(call, part.header);
      return undefined;
    }
    seat.connection ??= new IncomingConnection(hello, () => seat.socket.destroy());
    const rejection = seat.connection.add(call, hello);
    if (rejection !== undefined) return rejection;
    call.send(encodeWelcome(this.#options.welcome()));
    if (seat.connection.isWhole) {
      this.#limit.keep(call.peer);
      call.setWindows(connectionBytes, streamBytes);
      this.#options.onConnection(seat.connection);
    }
    call.read();
    return undefined;
  }
}

/** The name of a connection. gRPC uses the same one. */
function nameOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress}:${remotePort}`;
}

function rejectCall(): never {
  throw new Error('calls of peers must be handled before they reach this method');
}

const notOffered: UntypedServiceImplementation = {
  link: rejectCall,
  sendSnapshot: rejectCall,
  join: rejectCall,
};
