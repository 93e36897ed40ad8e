/** A test node that can restart, behind a port that stays the same, so that its clients survive. */
import { once } from 'node:events';
import { type AddressInfo, connect as connectSocket, createServer, type Socket } from 'node:net';
import { type Client, connect } from '@tuplet/client';
import type { NodeOptions } from '../../src/lifecycle/node.ts';
import { startTestNode, type TestNode } from '../../src/testing.ts';

/** Large tuples move to files at once. Frequent erasing makes snapshots, which a restart then reads. */
const options = { partitions: 2, largeMemoryBytes: 1, eraseMs: 60_000 } satisfies NodeOptions;

export class RestartingServer {
  #node: TestNode;
  readonly #sockets = new Set<Socket>();
  readonly #port = createServer({ noDelay: true }, (from) => {
    const { port } = new URL(this.#node.url);
    const to = connectSocket({ host: '127.0.0.1', port: Number(port), noDelay: true });
    for (const socket of [from, to]) this.#sockets.add(socket.on('error', () => from.destroy()));
    from.pipe(to).pipe(from);
  });

  private constructor(node: TestNode) {
    this.#node = node;
  }

  static async start(): Promise<RestartingServer> {
    const server = new RestartingServer(await startTestNode(options));
    await once(server.#port.listen(0, '127.0.0.1'), 'listening');
    return server;
  }

  connect(): Promise<Client> {
    const { port } = this.#port.address() as AddressInfo;
    // No program lasts that long.
    return connect(`tuplet://127.0.0.1:${port}`, { sessionLeaseMs: 3_600_000 });
  }

  advance(ms: number): Promise<void> {
    return this.#node.advance(ms);
  }

  async restart(): Promise<void> {
    await this.#node.close();
    this.#node = await startTestNode({ ...options, disk: this.#node.disk });
    this.#cut();
  }

  async close(): Promise<void> {
    this.#port.close();
    this.#cut();
    await this.#node.close();
  }

  #cut(): void {
    for (const socket of this.#sockets) socket.destroy();
    this.#sockets.clear();
  }
}
