import type { Socket } from 'node:net';
import type { MutualTls } from './peer-credentials.ts';

/** Where to listen, and which connections to accept. */
export interface ListenOptions {
  readonly host: string;
  /** Port 0 picks any free port. */
  readonly port: number;
  /** Listens at a Unix socket in this folder instead, whose name is the port. Replaces an old one. */
  readonly socketFolder?: string | undefined;
  /** Called with each accepted connection, before TLS. It can destroy the connection. */
  readonly onConnection?: (socket: Socket) => void;
  /**
   * Accepts only connections with a certificate signed by this CA. Undefined: accepts all, without
   * TLS.
   */
  readonly tls?: MutualTls;
  /** Called when a connection failed before `accept`, with its address and the reason. */
  readonly onStranger?: (host: string, message: string) => void;
}

export interface SocketListener {
  readonly port: number;
  /** Stops listening and closes all connections. Resolves when they are closed. */
  close(): Promise<void>;
}

/**
 * Accepts connections as Node sockets, because grpc-js cannot limit them. The real implementation
 * is in `node/system/`.
 */
export interface SocketListeners {
  /** Maximum number of peer connections, given the process's limit of open files. */
  readonly peersMax: number;
  /** Passes each connection to `accept`. Rejects if the address is not available. */
  listen(options: ListenOptions, accept: (socket: Socket) => void): Promise<SocketListener>;
}
