import { connect } from '@tuplet/client';
import test from 'ava';
import type { NodeId } from '../../src/base/ids.ts';
import { startNode } from '../../src/lifecycle/node.ts';
import { freePorts } from './free-ports.ts';
import { SlowDisk } from './slow-disk.ts';

test('a node with a slow disk hands its leaderships over, so that clients do not wait for it', async (t) => {
  const ports = await freePorts(3);
  const initialMembers = new Map(
    ports.map((port, at) => [(at + 1) as NodeId, `127.0.0.1:${port}`]),
  );
  const disks = ports.map(() => new SlowDisk());
  const nodes = await Promise.all(
    [...initialMembers].map(([node, listen], at) =>
      startNode({
        ...{ disk: disks[at] ?? new SlowDisk(), partitions: 4, segmentBytes: 8_388_608 },
        listen: '127.0.0.1:0',
        cluster: {
          ...{ listen, advertise: listen, credentials: { kind: 'insecure' } },
          way: { kind: 'initialMembers', node, initialMembers, replicaCount: 3 },
        },
      }),
    ),
  );
  t.teardown(() => Promise.all(nodes.map((node) => node.close())));
  await using client = await connect(`tuplet://${nodes[0]?.address}`);
  /** How many partitions each node leads. */
  const led = async (): Promise<number[]> => {
    // The node only knows that its disk is slow while it writes.
    for (let job = 0; job < 20; job += 1) await client.space('default').write([`job ${job}`]);
    const { groups } = await client.admin.describeCluster();
    return [1, 2, 3].map(
      (node) => groups.filter(({ group, leader }) => group > 0 && leader === node).length,
    );
  };
  const until = async (holds: (counts: number[]) => boolean): Promise<void> => {
    while (!holds(await led())) await new Promise((resolve) => setTimeout(resolve, 200));
  };
  await until((counts) => Math.min(...counts) >= 1);
  const [, slow] = disks;
  if (slow === undefined) return t.fail();
  slow.syncMs = 150;
  await until(([, second]) => second === 0);
  t.pass();
});
