import type { ClusterDescription, ClusterNode } from '@tuplet/client/admin';
import test from 'ava';
import type { ClusterSample } from '../rates.ts';
import { slownesses, slowProblems } from '../slow-nodes.ts';

/** The position of a duration in the counts of a node. Each position doubles the duration. */
type Bucket = number;

/** Nodes that have measured each kind 10 times, always with the same duration. */
function looked(kinds: Readonly<Record<string, readonly Bucket[]>>, count = 10): ClusterSample {
  const [first = []] = Object.values(kinds);
  const nodes = first.map((_, at) => ({
    ...{ node: at + 1, name: `node-${at + 1}`, uptimeMs: 5_000, alarms: [] },
    calls: Object.entries(kinds).map(([kind, buckets]) => ({
      kind,
      counts: Array.from({ length: 12 }, (_, each) => (each === buckets[at] ? count : 0)),
    })),
  }));
  const cluster = { nodes: nodes as unknown as readonly ClusterNode[] };
  return { cluster: cluster as ClusterDescription, atMs: 0 };
}

function slow(now: ClusterSample): readonly number[] {
  return slownesses(looked({ write: now.cluster.nodes.map(() => -1) }), now).map(
    ({ node }) => node,
  );
}

test('a node is slow if the same work takes much longer than on most others', (t) => {
  t.deepEqual(slow(looked({ write: [2, 2, 6] })), [3], '16 ms instead of 1 ms');
  t.deepEqual(slow(looked({ write: [0, 0, 5] })), [], '8 ms is not slow');
  t.deepEqual(slow(looked({ sync: [6, 6, 7] })), [], 'all disks are slow');
  t.deepEqual(slow(looked({ sync: [11, 11, 11] })), [], 'all disks hang');
  t.deepEqual(slow(looked({ write: [7, 2] })), [1]);
  t.deepEqual(slow(looked({ write: [9] })), [], 'there is nothing to compare with');
  t.deepEqual(slow(looked({ write: [2, 2, 6] }, 4)), [], 'a few slow writes say nothing');
  t.deepEqual(slow(looked({ read: [0, 0, -1], write: [-1, -1, 6] })), [], 'this is other work');
});

test('a slow node is one problem, with the likeliest cause and its fix', (t) => {
  const now = looked({ write: [2, 2, 8], sync: [2, 2, 7], loop: [1, 1, 1] });
  const found = slownesses(looked({ write: [-1, -1, -1] }), now);
  t.deepEqual(slowProblems(now.cluster, found), [
    {
      message: 'node-3 is slow: a write to its disk takes 32 ms, on the others 1 ms',
      fix: 'move other programs away from this disk, or replace it: start with tuplet cluster add',
    },
  ]);
  const [, , last] = now.cluster.nodes;
  const alarms = [{ kind: 'SLOW_FSYNC', message: '', fix: '' }];
  const nodes = last === undefined ? [] : [{ ...last, alarms }];
  t.deepEqual(slowProblems({ ...now.cluster, nodes }, found), [], 'its alarm says this already');
});
