/** Listens for connections of other nodes. */
import { rmSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { setRemoteAddress } from '@tuplet/proto/grpc-internals';
import { PinnedFolder } from '../../system/pinned-folder.ts';
import type { MutualTls } from '../tls/peer-credentials.ts';
import { tlsServer } from '../tls/tls-server.ts';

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

/** The host in the address of each caller of a Unix socket. */
export const localHost = 'local';
let callers = 0;

/** Gives the caller of a Unix socket an address. gRPC and the limits tell connections apart by it. */
export function nameCaller(socket: Socket): void {
  callers += 1;
  setRemoteAddress(socket, localHost, callers);
}

/**
 * Passes each connection to `accept` as a Node socket, because grpc-js cannot limit connections.
 * Rejects if the address is not available.
 */
export async function listenForPeers(
  options: ListenOptions,
  accept: (socket: Socket) => void,
): Promise<SocketListener> {
  const { host, port, socketFolder, onConnection, tls, onStranger = () => undefined } = options;
  const server =
    tls === undefined
      ? createServer({ noDelay: true }, accept)
      : tlsServer(tls, { accept, onStranger });
  // Node.js removes the path when the server closes. By then, the data folder can have been replaced.
  const folder = socketFolder === undefined ? undefined : new PinnedFolder(socketFolder);
  server.once('close', () => folder?.close());
  const path = folder?.reach(String(port));
  if (path !== undefined) {
    rmSync(path, { force: true });
    server.prependListener('connection', nameCaller);
  }
  if (onConnection !== undefined) server.on('connection', onConnection);
  const open = new Set<Socket>();
  server.on('connection', (socket: Socket) => {
    open.add(socket);
    socket.once('close', () => open.delete(socket));
  });
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject);
    server.listen(path === undefined ? { host, port } : { path }, () => {
      server.off('error', reject);
      // A connection could not be accepted because file descriptors or memory ran out. The peer
      // retries.
      server.on('error', (error) => onStranger('', error.message));
      resolve();
    });
  });
  const bound = server.address();
  return {
    port: typeof bound === 'object' && bound !== null ? bound.port : port,
    close: () => {
      const closed = new Promise<void>((resolve) => server.close(() => resolve()));
      for (const socket of open) socket.destroy();
      return closed;
    },
  };
}
