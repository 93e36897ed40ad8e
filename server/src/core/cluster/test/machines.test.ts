import test from 'ava';
import type { GroupId, NodeId } from '../../../base/ids.ts';
import type { NodeState } from '../../../schema/gen/map.ts';
import { hasLostQuorum, isCutOff } from '../nodes.ts';
import { mapGroup } from '../placement-table.ts';
import { nextMove } from '../plan-replica-moves.ts';
import { descriptionOf, PlannedCluster } from './testing-placement.ts';

/** `machines`: one letter for each initial member. */
function bootstrapped(machines: string, partitions = 12): PlannedCluster {
  return new PlannedCluster(Array(machines.length).fill(''), partitions, 3, [...machines]);
}

/** The machines of the voters, such as `abc`. Groups with the same ones appear once. */
function spreadOf(cluster: PlannedCluster): readonly string[] {
  const { map } = cluster;
  const each = map.placements().map(({ group }) =>
    cluster
      .configuration(group)
      .voters.map((replica) => map.node(map.nodeOf(group, replica) as NodeId)?.machine)
      .sort()
      .join(''),
  );
  return [...new Set(each)];
}

/** Throws if a machine has two votes in a group at any step. */
function settle(cluster: PlannedCluster): readonly string[] {
  cluster.settle(() => {
    const crowded = spreadOf(cluster).find((machines) => /(.)\1/.test(machines));
    if (crowded !== undefined) throw new Error(`a group has voters on ${crowded}`);
  });
  return spreadOf(cluster);
}

function set(cluster: PlannedCluster, state: NodeState, ...nodes: readonly number[]): void {
  for (const node of nodes as NodeId[]) {
    cluster.apply({ kind: 'set-node', node, state });
    if (state === 'gone') cluster.alive.delete(node);
  }
}

/** Number of replicas of partitions on each node. */
function loadsOf({ map }: PlannedCluster): readonly number[] {
  const places = map
    .placements()
    .flatMap(({ group, replicas }) => (group === mapGroup ? [] : replicas));
  return map.nodes().map(({ id }) => places.filter(({ node }) => node === id).length);
}

function name(cluster: PlannedCluster, node: number, machine: string): void {
  cluster.apply({ kind: 'describe-node', node: node as NodeId, ...descriptionOf(node), machine });
}

test('bootstrap gives each machine one voter of each group, and its nodes equal shares [6.15]', (t) => {
  const cluster = bootstrapped('aaaabbbbcccc', 64);
  t.deepEqual(spreadOf(cluster), ['abc']);
  t.deepEqual(loadsOf(cluster), Array(12).fill(16));
  t.is(nextMove(cluster.map, cluster.alive), undefined);
  t.deepEqual(spreadOf(bootstrapped('aaaaa')), ['a']);
});

test('the replicas of a lost machine are not replaced on the machines of the others [6.15]', (t) => {
  const cluster = bootstrapped('aabbcc');
  set(cluster, 'gone', 5, 6);
  t.deepEqual(settle(cluster), ['abc']);
  t.like(cluster.apply({ kind: 'begin-move', group: mapGroup, add: 2 as NodeId, remove: 5 }), {
    problem: { message: 'machine a already has a replica of group 0' },
  });
  cluster.join('', 'd');
  t.deepEqual(settle(cluster), ['abd']);
});

test('the replicas of a lost or draining node move to the other nodes of its machine [6.15]', (t) => {
  const cluster = bootstrapped('aabbcc');
  set(cluster, 'gone', 1);
  set(cluster, 'draining', 3);
  t.deepEqual(settle(cluster), ['abc']);
  t.deepEqual(loadsOf(cluster), [0, 12, 0, 12, 6, 6]);
});

test('a replica that failed to join does not return beside its successor [6.15]', (t) => {
  const cluster = bootstrapped('a', 1);
  const group = 1 as GroupId;
  const [first, second, other] = [...'bbc'].map((machine) => cluster.join('', machine)) as [
    NodeId,
    NodeId,
    NodeId,
  ];
  cluster.apply({ kind: 'begin-pair', group, add: [first, other] });
  cluster.apply({ kind: 'begin-move', group, add: second, remove: 256 });
  set(cluster, 'gone', other);
  t.like(nextMove(cluster.map, cluster.alive), { group, remove: 257, add: undefined });
});

test('a single machine gets three replicas when two more machines have joined', (t) => {
  const cluster = bootstrapped('a');
  for (const machine of 'aab') cluster.join('', machine);
  cluster.settle();
  t.deepEqual(spreadOf(cluster), ['a']);
  t.deepEqual(loadsOf(cluster), [4, 4, 4, 0]);
  for (const machine of 'bc') cluster.join('', machine);
  cluster.settle();
  t.deepEqual(spreadOf(cluster), ['abc']);
  t.deepEqual(loadsOf(cluster), [4, 4, 4, 6, 6, 12]);
});

test('naming the machines of running nodes moves replicas, but never removes any', (t) => {
  const cluster = new PlannedCluster(['', '', '', ''], 12, 3);
  for (const node of [1, 2, 3, 4]) name(cluster, node, 'a');
  set(cluster, 'draining', 1);
  cluster.settle();
  t.deepEqual(loadsOf(cluster), [0, 12, 12, 12]);
  for (const machine of 'bc') cluster.join('', machine);
  cluster.settle();
  t.deepEqual(spreadOf(cluster), ['abc']);
});

test('quorum counts machines, so a large one does not outweigh two small ones', (t) => {
  const nodes = bootstrapped('aaaaabc').map.nodes();
  const [large, small, voters] = [
    [1, 2, 3, 4, 5],
    [6, 7],
    [1, 6, 7],
  ] as [NodeId[], NodeId[], NodeId[]];
  t.deepEqual([isCutOff(nodes, new Set(large)), isCutOff(nodes, new Set(small))], [true, false]);
  t.true(hasLostQuorum(nodes, voters, new Set(large)));
});
