/** Listens for connections of other nodes. */
import { rmSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import type { SocketListeners } from '../peer-connections/socket-listeners.ts';
import { tlsServer } from '../tls/tls-server.ts';
import { peersAllowed } from './open-files.ts';

let callers = 0;

/** Gives the caller of a Unix socket an address. gRPC and the limits tell connections apart by it. */
function nameCaller(socket: Socket): void {
  callers += 1;
  Object.defineProperties(socket, {
    remoteAddress: { value: 'local' },
    remotePort: { value: callers },
  });
}

/** The sockets of this machine. */
export const hostSockets: SocketListeners = {
  get peersMax() {
    return peersAllowed();
  },

  async listen(options, accept) {
    const { host, port, socketFolder, onConnection, tls, onStranger = () => undefined } = options;
    const server =
      tls === undefined
        ? createServer({ noDelay: true }, accept)
        : tlsServer(tls, { accept, onStranger });
    const path = socketFolder && `${socketFolder}/${port}`;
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
  },
};
