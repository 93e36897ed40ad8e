/** A single node is restarted as the first node of a cluster, and keeps its data. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { t as formal } from '@tuplet/client';
import test from 'ava';
import { freePorts } from '../cluster/free-ports.ts';
import { grown } from '../cluster/grown.ts';
import { connect } from '../patient-client.ts';
import { ServerProcess } from '../process/server-process.ts';

const some = [formal.string, formal.int] as const;

async function countAt({ address }: ServerProcess): Promise<number> {
  const client = await connect(`tuplet://${address}`);
  try {
    return await client.space('default').count(some);
  } finally {
    await client.close();
  }
}

test('a single node becomes a cluster with its tuples, which survive the loss of that node', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const alone = await ServerProcess.start({ folder, arguments: ['--partitions', '4'] });
  t.teardown(() => alone.dispose());
  const before = await connect(`tuplet://${alone.address}`);
  for (let each = 0; each < 40; each += 1)
    await before.space('default').write([`tag-${each}`, each]);
  const { clusterId, nodes } = await before.admin.describeCluster();
  t.deepEqual(
    nodes.map(({ peerAddress }) => peerAddress),
    [''],
  );
  await before.close();
  await alone.stop();

  const [own, second, third] = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
  const start = (args: readonly string[], data?: string): Promise<ServerProcess> =>
    ServerProcess.start({
      arguments: [...args, '--insecure'],
      ...(data === undefined ? {} : { folder: data }),
    });
  // The other nodes may start first, and then wait for it.
  const servers = await Promise.all([
    start(['--join', `${own}`, '--listen-peer', `${second}`]),
    start(['--join', `${own}`, '--listen-peer', `${third}`]),
    start(['--node', '1', '--initial-members', `1=${own}`], folder),
  ]);
  t.teardown(() => Promise.all(servers.map((server) => server.dispose())));
  const client = await connect(`tuplet://${servers.map(({ address }) => address).join(',')}`);
  t.teardown(() => client.close());
  t.is((await grown(client)).clusterId, clusterId);

  const [, , first] = servers;
  await first.kill();
  t.is(await client.space('default').count(some), 40);
  // It keeps its identity, with the same command line as before and with the options to join.
  await first.restart();
  t.is(await countAt(first), 40);
  await first.stop();
  const joined = await start(['--join', `${second},${third}`, '--listen-peer', `${own}`], folder);
  t.teardown(() => joined.dispose());
  t.is(await countAt(joined), 40);
  const { nodes: members, replicaCount } = await client.admin.describeCluster();
  t.deepEqual([members.length, replicaCount], [3, 3]);
});
