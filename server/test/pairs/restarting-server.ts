/** A test node that can restart, behind a port that stays the same, so that its clients survive. */
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { type AddressInfo, connect as connectSocket, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Client, connect, t } from '@tuplet/client';
import { openBackup } from '../../src/cli/backup/open-backup.ts';
import { readCluster } from '../../src/cli/backup/read-cluster.ts';
import { writeBackup } from '../../src/cli/backup/write-backup.ts';
import { type NodeOptions, startNode } from '../../src/lifecycle/node.ts';
import {
  startTestNode,
  type TestNode,
  type TestNodeOptions,
} from '../../src/lifecycle/test-node.ts';

/** Large tuples move to files at once. Frequent erasing makes snapshots, which a restart then reads. */
const options = { partitions: 2, largeMemoryBytes: 1, eraseMs: 60_000 } satisfies NodeOptions;

interface Memory {
  othersBytes: number;
}

function startWith(memory: Memory, more: TestNodeOptions = {}): Promise<TestNode> {
  const othersMemoryBytes = (): number => memory.othersBytes;
  // The model must know when a tag splits.
  return startTestNode({ ...more, spreadsKeys: false }, (all) =>
    startNode({ ...all, ...options, othersMemoryBytes }),
  );
}

/** Backs up the client's cluster, restores that into a new node, and returns the tuples of a space there. */
export async function backedUp(client: Client, space: string): Promise<readonly unknown[][]> {
  const folder = await mkdtemp(join(tmpdir(), 'tuplet-pairs-'));
  try {
    const { signal } = new AbortController();
    await writeBackup((reader) => readCluster(client, reader), { folder, signal, onGroup() {} });
    const { restore } = await openBackup(folder);
    await using node = await startTestNode({}, ({ partitions: _, ...all }) =>
      startNode({ ...all, restore }),
    );
    // A partition asks the home of an intent only after a while (protocol T5).
    await node.advance(2_000);
    return await (await node.connect()).space(space).readMany([t.rest]);
  } finally {
    await rm(folder, { recursive: true });
  }
}

export class RestartingServer {
  /** What other processes use. The node notices a change within a tick. */
  readonly memory: Memory;
  #node: TestNode;
  readonly #sockets = new Set<Socket>();
  readonly #port = createServer({ noDelay: true }, (from) => {
    const { port } = new URL(this.#node.url);
    const to = connectSocket({ host: '127.0.0.1', port: Number(port), noDelay: true });
    for (const socket of [from, to]) this.#sockets.add(socket.on('error', () => from.destroy()));
    from.pipe(to).pipe(from);
  });

  private constructor(node: TestNode, memory: Memory) {
    this.#node = node;
    this.memory = memory;
  }

  static async start(): Promise<RestartingServer> {
    const memory = { othersBytes: 0 };
    const server = new RestartingServer(await startWith(memory), memory);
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
    this.#node = await startWith(this.memory, { disk: this.#node.disk });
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
