import { connect } from '@tuplet/client';
import test from 'ava';
import type { NodeId } from '../../src/base/ids.ts';
import { report } from '../../src/cli/commands/support-command.ts';
import { startNode } from '../../src/lifecycle/node.ts';
import { MemoryDisk } from '../../src/node/system/memory-disk.ts';
import { freePorts } from '../cluster/free-ports.ts';

test('a node that is down is named, and the diagnostics of the others are there', async (t) => {
  const ports = await freePorts(3);
  const initialMembers = new Map(
    ports.map((port, at) => [(at + 1) as NodeId, `127.0.0.1:${port}`]),
  );
  const nodes = await Promise.all(
    [...initialMembers].map(([node, address]) =>
      startNode({
        disk: new MemoryDisk(),
        listen: '127.0.0.1:0',
        partitions: 1,
        cluster: {
          way: { kind: 'initialMembers', node, initialMembers, replicaCount: 3 },
          credentials: { kind: 'insecure' },
          listen: address,
          advertise: address,
        },
      }),
    ),
  );
  t.teardown(() => Promise.all(nodes.map((node) => node.close())));
  const [first, lost] = nodes;
  await using client = await connect(`tuplet://${first?.address}`);
  await lost?.close();
  const parts: string[] = [];
  const { signal } = new AbortController();
  await report(
    { client, signal, progress: () => {}, print: (text) => parts.push(text) },
    0,
    '1.2.3',
  );
  const files = parts.filter((part) => part.startsWith('===== configuration, metrics and log of '));
  t.deepEqual(
    files.map((part) => part.includes('--- metrics.txt ---')),
    [true, false, true],
  );
  t.regex(files[1] ?? '', /node-2 =====\nmissing: .+/);
  t.regex(parts[1] ?? '', /node-2 is not reachable/);
});
