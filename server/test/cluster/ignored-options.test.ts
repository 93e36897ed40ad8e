import test from 'ava';
import { pino } from 'pino';
import type { NodeId } from '../../src/base/ids.ts';
import { type ClusterOptions, type NodeOptions, startNode } from '../../src/lifecycle/node.ts';
import { MemoryDisk } from '../../src/node/system/memory-disk.ts';
import { freePorts } from './free-ports.ts';

test('a node warns if its cluster has other numbers of replicas and partitions than its options', async (t) => {
  const [first = '', second = ''] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const warningsOf = async (
    listen: string,
    way: ClusterOptions['way'],
    options: Pick<NodeOptions, 'replicas' | 'partitions'>,
  ): Promise<string[]> => {
    const said: string[] = [];
    const node = await startNode({
      ...options,
      disk: new MemoryDisk(),
      segmentBytes: 8_388_608,
      listen: '127.0.0.1:0',
      logger: pino({}, { write: (line: string) => void said.push(JSON.parse(line).msg) }),
      cluster: { listen, advertise: listen, credentials: { kind: 'insecure' }, way },
    });
    t.teardown(() => node.close());
    return said.filter((line) => line.startsWith('ignored --'));
  };
  const node = 1 as NodeId;
  const way = {
    kind: 'initialMembers',
    node,
    initialMembers: new Map([[node, first]]),
    replicaCount: 1,
  } as const;
  t.deepEqual(await warningsOf(first, way, { replicas: 1, partitions: 1 }), []);
  const join = { kind: 'join', seeds: [first] } as const;
  const [replicas = '', partitions = ''] = await warningsOf(second, join, {
    replicas: 2,
    partitions: 4,
  });
  t.regex(replicas, /^ignored --replicas 2, .* keeps 1; .*tuplet cluster replicas 2/);
  t.regex(partitions, /^ignored --partitions 4: the cluster began with 1, .*leave it out/);
});
