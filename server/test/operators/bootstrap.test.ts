/** A cluster can be bootstrapped in different ways, but only once. */

import { rmSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { t as formal } from '@tuplet/client';
import test from 'ava';
import { present } from '../../src/base/assert.ts';
import { freePorts } from '../cluster/free-ports.ts';
import { Heard } from '../cluster/heard.ts';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { connect } from '../patient-client.ts';
import { ServerProcess } from '../process/server-process.ts';

// Initial member 1, which the others join, and another initial member.
for (const at of [0, 2]) {
  test.serial(
    `initial member ${at + 1} joins as a new node if its disk was emptied, and does not bootstrap a second cluster`,
    async (t) => {
      const servers = await ServerCluster.start(3, { arguments: ['--partitions', '4'] });
      t.teardown(() => servers.dispose());
      const client = await connect(servers.url());
      const space = client.space('default');
      for (let each = 0; each < 40; each += 1) await space.write([`tag-${each}`, each]);
      const { clusterId } = await client.admin.describeCluster();
      const lost = present(servers.nodes[at], 'there are three');
      await lost.kill();
      rmSync(lost.folder, { recursive: true });
      // Restart it with the same command line.
      await lost.restart();
      let described = await client.admin.describeCluster();
      // The answering node may still be connecting to it.
      while (described.nodes[3]?.reachable !== true) {
        await pause(100);
        described = await client.admin.describeCluster();
      }
      t.is(described.clusterId, clusterId);
      t.deepEqual(
        described.nodes.map(({ node, reachable }) => [node, reachable]),
        [1, 2, 3, 4].map((node) => [node, node !== at + 1]),
      );
      const there = await connect(`tuplet://${lost.address}`);
      t.is(await there.space('default').count([formal.string, formal.int]), 40);
      await there.close();
      // It now knows its identity.
      await lost.stop();
      await lost.restart();
      t.is((await client.admin.describeCluster()).nodes.length, 4);
      await client.close();
    },
  );
}

test.serial(
  'initial members with the same command line wait for each other, and late ones join',
  async (t) => {
    const ports = await freePorts(4);
    const addresses = ports.map((port) => `127.0.0.1:${port}`);
    const initialMembers = addresses.slice(0, 3).map((address, at) => `${at + 1}=${address}`);
    const heard = new Heard();
    const start = (at: number): Promise<ServerProcess> =>
      ServerProcess.start({
        arguments: [
          ...['--initial-members', initialMembers.join(','), '--insecure', '--replicas', '3'],
          ...['--listen-peer', addresses[at] ?? '', '--name', `pod-${at}`, '--partitions', '4'],
        ],
        log: (text) => heard.add(text),
      });
    // The last initial member starts after the others have reported that they wait for it.
    const starting = [start(3), start(1), start(0)];
    await heard.until(RegExp(`no cluster yet; missing initial members: 3 \\(${addresses[2]}\\)`));
    const nodes = await Promise.all([...starting, start(2)]);
    t.teardown(() => Promise.all(nodes.map((node) => node.dispose())));
    const client = await connect(`tuplet://${nodes.map(({ address }) => address).join(',')}`);
    const { nodes: members } = await client.admin.describeCluster();
    t.deepEqual(
      members.map(({ node, name }) => [node, name]),
      [0, 1, 2, 3].map((at) => [at + 1, `pod-${at}`]),
    );
    await client.close();
  },
);
