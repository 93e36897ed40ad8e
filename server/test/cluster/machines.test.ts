import { connect } from '@tuplet/client';
import type { ClusterDescription } from '@tuplet/client/admin';
import test, { type ExecutionContext } from 'ava';
import type { NodeId } from '../../src/base/ids.ts';
import { type ClusterOptions, startNode } from '../../src/lifecycle/node.ts';
import { MemoryDisk } from '../../src/node/system/memory-disk.ts';
import { runCommand } from '../process/command.ts';
import { freePorts } from './free-ports.ts';

type Started = Awaited<ReturnType<typeof startNode>>;

async function start(
  t: ExecutionContext,
  listen: string,
  options: Pick<ClusterOptions, 'way' | 'machine'>,
): Promise<Started> {
  const node = await startNode({
    ...{ disk: new MemoryDisk(), partitions: 4, segmentBytes: 8_388_608, listen: '127.0.0.1:0' },
    cluster: { listen, advertise: listen, credentials: { kind: 'insecure' }, ...options },
  });
  t.teardown(() => node.close());
  return node;
}

/** Starts one initial member for each of `machines`. */
async function found(
  t: ExecutionContext,
  machines: readonly string[],
): Promise<{ readonly nodes: readonly Started[]; readonly seeds: readonly string[] }> {
  const seeds = (await freePorts(machines.length)).map((port) => `127.0.0.1:${port}`);
  const initialMembers = new Map(seeds.map((address, at) => [(at + 1) as NodeId, address]));
  const nodes = [...initialMembers].map(([node, listen]) =>
    start(t, listen, {
      way: { kind: 'initialMembers', node, initialMembers, replicaCount: 3 },
      machine: machines[node - 1] ?? '',
    }),
  );
  return { nodes: await Promise.all(nodes), seeds };
}

/** For each group, the machines of the replicas that are not learners, such as `a b c`. */
function machinesOf({ nodes, groups }: ClusterDescription): readonly string[] {
  return groups.map(({ replicas }) =>
    replicas
      .filter(({ role }) => role !== 'learner')
      .map(({ node }) => nodes[node - 1]?.machine)
      .sort()
      .join(' '),
  );
}

test('a new cluster has one voter of each group on each machine, and works without a machine [6.15]', async (t) => {
  const { nodes } = await found(t, ['a', 'a', 'a', 'b', 'c']);
  await using client = await connect(`tuplet://${nodes[3]?.address}`);
  t.deepEqual(machinesOf(await client.admin.describeCluster()), Array(5).fill('a b c'));
  await Promise.all(nodes.slice(0, 3).map((node) => node.close()));
  await client.admin.createSpace('later');
  const space = client.space('later');
  for (let job = 0; job < 12; job += 1) await space.write([`job ${job}`]);
});

test('the nodes of a single machine share its partitions, with one replica of each [6.15]', async (t) => {
  const { nodes, seeds } = await found(t, ['a']);
  await using client = await connect(`tuplet://${nodes[0]?.address}`);
  const space = client.space('default');
  for (let job = 0; job < 12; job += 1) await space.write([`job ${job}`]);
  const [port] = await freePorts(1);
  await start(t, `127.0.0.1:${port}`, { way: { kind: 'join', seeds }, machine: 'a' });
  const places = async (): Promise<string> => {
    const [, ...partitions] = (await client.admin.describeCluster()).groups;
    const each = partitions.map(({ replicas }) => replicas.map(({ node }) => node).join('+'));
    return each.sort().join(' ');
  };
  while ((await places()) !== '1 1 2 2') await new Promise((resolve) => setTimeout(resolve, 100));
  for (let job = 0; job < 12; job += 1)
    t.deepEqual(await space.take([`job ${job}`]), [`job ${job}`]);
});

test('commands take a machine for all its nodes', async (t) => {
  const { nodes } = await found(t, ['a', 'b', 'c', 'd', 'd']);
  const url = `tuplet://${nodes[0]?.address}`;
  await using client = await connect(url);
  const cluster = (...words: readonly string[]) =>
    runCommand(['cluster', ...words, '--server', url]);
  const states = async (): Promise<string> =>
    (await client.admin.describeCluster()).nodes.map(({ state }) => state[0]).join('');
  t.is((await cluster('remove', 'd')).code, 1);
  t.is(await states(), 'mmmmm');
  t.is((await cluster('drain', 'd')).code, 0);
  t.deepEqual(machinesOf(await client.admin.describeCluster()), Array(5).fill('a b c'));
  await Promise.all(nodes.slice(3).map((node) => node.close()));
  t.is((await cluster('remove', 'd')).code, 0);
  t.is(await states(), 'mmmrr');
});
