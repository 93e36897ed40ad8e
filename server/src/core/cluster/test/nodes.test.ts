import test from 'ava';
import { type NodeId, routerIds } from '../../../base/ids.ts';
import { nodeIdMax, nodesMax } from '../../../base/limits.ts';
import type { NodeState } from '../../../schema/gen/map.ts';
import { hasLostQuorum } from '../nodes.ts';
import { descriptionOf, PlannedCluster } from './testing-placement.ts';

test('a node without links to a majority is isolated', (t) => {
  const [one, two] = [1 as NodeId, 2 as NodeId];
  const nodesOf = (states: readonly NodeState[]) =>
    states.map((state, at) => ({ id: (at + 1) as NodeId, state }));
  const hasLostQuorumOf = (linked: readonly NodeId[], ...states: NodeState[]): boolean =>
    hasLostQuorum(nodesOf(states), [], new Set([one, ...linked]));
  t.false(hasLostQuorumOf([two], 'member', 'member', 'member'), 'two of three are linked');
  t.true(hasLostQuorumOf([two], 'member', 'member', 'member', 'member'));
  t.false(
    hasLostQuorumOf([two], 'member', 'member', 'draining', 'gone'),
    'draining and removed nodes do not count',
  );
  t.false(hasLostQuorumOf([], 'member'));
  t.true(hasLostQuorumOf([], 'member', 'member'));
  t.true(hasLostQuorumOf([], 'draining', 'member'));
  const both = nodesOf(['member', 'member']);
  const alone = new Set([one]);
  t.false(hasLostQuorum(both, [one], alone), 'this node has every replica that the other one has');
  t.true(hasLostQuorum(both, [one, two], alone));
});

function remove(cluster: PlannedCluster, node: NodeId): void {
  cluster.apply({ kind: 'set-node', node, state: 'draining' });
  cluster.settle();
  cluster.apply({ kind: 'set-node', node, state: 'removed' });
  cluster.alive.delete(node);
  cluster.settle();
}

const oneMore = { kind: 'add-node', key: 'f'.repeat(32), ...descriptionOf(0) } as const;

test('a cluster can replace its nodes a thousand times, and its map stops growing [6.22]', (t) => {
  const cluster = new PlannedCluster(['', '', ''], 2, 3);
  // Node 1 stays, so the map must skip it when it forgets a node.
  for (let oldest = 2; oldest < 1_002; oldest += 1) {
    t.is<number, number>(cluster.join(), oldest + 2);
    remove(cluster, oldest as NodeId);
    if (oldest % 100 === 0) cluster.reload();
  }
  const { map } = cluster;
  t.is(map.nodes().length, nodesMax);
  for (const { replicas } of map.placements())
    t.deepEqual(new Set<number>(replicas.map(({ node }) => node)), new Set([1, 1_002, 1_003]));
  t.is(map.node(2 as NodeId), undefined);
  t.deepEqual(
    [1, 2, 1_001, 1_002, 1_004].map((node) => map.wasRemoved(node as NodeId)),
    [false, true, true, false, false],
  );
});

test('a full map keeps a removed node until it has lost its replica of the map', (t) => {
  const cluster = new PlannedCluster(['', '', ''], 1, 3);
  while (cluster.map.nodes().length < nodesMax) cluster.join();
  cluster.apply({ kind: 'set-node', node: 9 as NodeId, state: 'removed' });
  t.like(cluster.apply(oneMore), { problem: { reason: 'NODES_EXHAUSTED' } });
  cluster.settle();
  t.like(cluster.apply(oneMore), { node: { id: 256 } });
});

test('routers of different nodes have different ids', (t) => {
  const nodes = [...Array.from({ length: 2_000 }, (_, at) => at + 1), nodeIdMax - 1, nodeIdMax];
  const ids = nodes.flatMap((node) =>
    [0, 2 ** 11, 2 ** 32 - 1].flatMap((value) =>
      routerIds({ uint32: () => value }, node as NodeId),
    ),
  );
  t.is(new Set(ids).size, ids.length);
  t.true(ids.every(Number.isSafeInteger));
});
