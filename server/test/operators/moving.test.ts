/** Nodes that restart with their data at addresses that the others do not know. */
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { freePorts } from '../cluster/free-ports.ts';
import { grown } from '../cluster/grown.ts';
import { Heard } from '../cluster/heard.ts';
import { connect } from '../patient-client.ts';
import { runCommand } from '../process/command.ts';
import { ServerProcess } from '../process/server-process.ts';

/** The options to start a node. */
interface Start {
  readonly way: readonly string[];
  /** The port for other nodes. */
  readonly port: number | undefined;
  readonly folder?: string;
  readonly log?: (text: string) => void;
}

async function start(
  t: ExecutionContext,
  { way, port, folder, log }: Start,
): Promise<ServerProcess> {
  const server = await ServerProcess.start({
    arguments: [...way, '--listen-peer', `127.0.0.1:${port}`, '--insecure'],
    ...(folder === undefined ? {} : { folder }),
    ...(log === undefined ? {} : { log }),
  });
  t.teardown(() => server.dispose());
  return server;
}

/** Starts three nodes, two of which have joined, with three replicas per partition. */
async function threeNodes(
  t: ExecutionContext,
  ports: readonly number[],
): Promise<[ServerProcess, ServerProcess, ServerProcess]> {
  const first = `127.0.0.1:${ports[0]}`;
  const initialMember = ['--node', '1', '--initial-members', `1=${first}`, '--partitions', '4'];
  const nodes = await Promise.all([
    start(t, { way: initialMember, port: ports[0] }),
    start(t, { way: ['--join', first], port: ports[1] }),
    start(t, { way: ['--join', first], port: ports[2] }),
  ]);
  const client = await connect(urlOf(nodes));
  await grown(client);
  await client.close();
  return nodes;
}

function urlOf(nodes: readonly ServerProcess[]): string {
  return `tuplet://${nodes.map(({ address }) => address).join(',')}`;
}

/** Writes to all partitions. Each write needs two of three replicas. */
async function checkWrites(t: ExecutionContext, nodes: readonly ServerProcess[]): Promise<void> {
  const client = await connect(urlOf(nodes));
  const space = client.space('default');
  for (let each = 0; each < 20; each += 1)
    await space.write([`tag-${each}`, each], { timeoutMs: 120_000 });
  await client.close();
  t.pass();
}

test.serial('a node that restarts at another address rejoins', async (t) => {
  const [port, ...others] = await freePorts(4);
  const [one, two, three] = await threeNodes(t, [port ?? 0, ...others.slice(0, 2)]);
  await three.stop();
  const way = ['--join', `127.0.0.1:${port}`];
  const moved = await start(t, { way, port: others[2], folder: three.folder });
  await one.stop();
  await checkWrites(t, [two, moved]);
});

test.serial(
  'nodes that have all moved find each other through the addresses in --join',
  async (t) => {
    const ports = await freePorts(6);
    const nodes = await threeNodes(t, ports.slice(0, 3));
    await Promise.all(nodes.map((node) => node.stop()));
    const moved = ports.slice(3);
    const way = ['--join', moved.map((port) => `127.0.0.1:${port}`).join(',')];
    const back = await Promise.all(
      nodes.map(({ folder }, at) => start(t, { way, port: moved[at], folder })),
    );
    await checkWrites(t, back);
    // All nodes are connected.
    await back[1]?.stop();
    await checkWrites(
      t,
      [back[0], back[2]].flatMap((node) => node ?? []),
    );
  },
);

test.serial('two nodes that have moved find each other through the third', async (t) => {
  const ports = await freePorts(5);
  const [one, two, three] = await threeNodes(t, ports.slice(0, 3));
  await Promise.all([one.stop(), three.stop()]);
  const way = ['--join', `127.0.0.1:${ports[1]}`];
  const first = await start(t, { way, port: ports[3], folder: one.folder });
  // If the node that did not move leads the map, the other learns of the change from it.
  const client = await connect(urlOf([first]));
  await client.admin.transferLeadership(0, 1);
  await client.close();
  const heard = new Heard();
  const log = (text: string): void => heard.add(text);
  const other = await start(t, { way, port: ports[4], folder: three.folder, log });
  await heard.until(/connected to node-1"/);
  await two.stop();
  await checkWrites(t, [first, other]);
});

test.serial('a copy of a running node stops by itself', async (t) => {
  const [port = 0, ...others] = await freePorts(4);
  const nodes = await threeNodes(t, [port, ...others.slice(0, 2)]);
  const [one, , three] = nodes;
  await three.stop();
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-copy-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  cpSync(three.folder, folder, { recursive: true });
  await three.restart();
  await checkWrites(t, [three]);
  const way = ['--join', `127.0.0.1:${port}`, '--listen-peer', `127.0.0.1:${others[2]}`];
  const place = ['--listen', '127.0.0.1:0', '--data', folder, '--insecure'];
  const copy = await runCommand(['serve', ...place, ...way]);
  t.is(copy.code, 78, copy.said.join('\n'));
  await one.stop();
  await checkWrites(t, [three]);
});
