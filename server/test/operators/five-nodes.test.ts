import { setTimeout as pause } from 'node:timers/promises';
import { t as formal } from '@tuplet/client';
import test from 'ava';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { connect } from '../patient-client.ts';

test.serial('five nodes bootstrap a cluster, and each serves all partitions', async (t) => {
  const cluster = await ServerCluster.start(5);
  try {
    const clients = await Promise.all(cluster.nodes.map((node) => connect(cluster.url([node]))));
    await clients[0]?.admin.createSpace('spread', { spread: true });
    const spaces = clients.map((client) => client.space('spread'));
    for (let each = 0; each < 40; each += 1) await spaces[each % 5]?.write([`tag-${each}`, each]);
    for (const space of spaces) t.is(await space.count([formal.string, formal.int]), 40);
    const replicas = async (): Promise<string> => {
      const nodes = await Promise.all(clients.map(({ admin }) => admin.describeNode()));
      return nodes
        .map(({ partitions }) => partitions.length)
        .sort()
        .join();
    };
    // A partition for each node, with three replicas. On a busy machine, one may be moving.
    while ((await replicas()) !== '3,3,3,3,3') await pause(100);
    await Promise.all(clients.map((client) => client.close()));
  } finally {
    await cluster.dispose();
  }
});

test.serial(
  'an initial member that was down while others joined finds them, even if all nodes it knew are lost',
  async (t) => {
    const cluster = await ServerCluster.start(3, { bootstrapArguments: ['--partitions', '2'] });
    try {
      const [first, second, third] = cluster.nodes;
      await third?.stop();
      for (const _ of [4, 5]) await cluster.join();
      await using client = await connect(cluster.url());
      const votes = async (): Promise<number> => {
        const { groups } = await client.admin.describeCluster();
        const map = groups.find(({ group }) => group === 0);
        return map?.replicas.filter(({ role }) => role === 'voter').length ?? 0;
      };
      while ((await votes()) < 5) await pause(100);
      await Promise.all([first?.kill(), second?.kill()]);
      await third?.restart();
      // Only these three nodes can change the map, and none of them was named to both of the
      // others.
      await client.admin.createSpace('after');
      t.pass();
    } finally {
      await cluster.dispose();
    }
  },
);
