import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { Worker } from 'node:worker_threads';

/** The thread listens, and then blocks for ever: only the kernel accepts its connections. */
const code = `
const { parentPort } = require('node:worker_threads');
const server = require('node:net').createServer();
server.listen({ port: 0, host: '127.0.0.1', backlog: 1 }, () => {
  parentPort.postMessage(server.address().port);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
});`;

/** A server that never answers, like a frozen machine. */
export interface FrozenServer {
  /** `host:port`. */
  readonly address: string;
  /** Fills the queue of the kernel, so that additional connections get no answer at all. */
  cutOff(): Promise<void>;
  stop(): Promise<void>;
}

export async function startFrozen(): Promise<FrozenServer> {
  const thread = new Worker(code, { eval: true });
  const [port] = await once(thread, 'message');
  const waiting: Socket[] = [];
  return {
    address: `127.0.0.1:${port}`,
    cutOff: async () => {
      // Linux accepts one connection more than the backlog.
      for (let count = 0; count < 2; count += 1) {
        const socket = connect(port, '127.0.0.1').on('error', () => {});
        waiting.push(socket);
        await once(socket, 'connect');
      }
    },
    stop: async () => {
      for (const socket of waiting) socket.destroy();
      await thread.terminate();
    },
  };
}
