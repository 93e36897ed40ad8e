import test from 'ava';
import { Prng } from '../../../../test/prng.ts';
import { present } from '../../../base/assert.ts';
import type { GroupId, LogIndex, NodeId, PartitionId, Slot } from '../../../base/ids.ts';
import { nodesMax, nodeTextBytesMax } from '../../../base/limits.ts';
import type {
  GroupPlacement,
  MapCommand,
  NodeRecord,
  ReplicaPlace,
  ReplicaRole,
} from '../../../schema/gen/map.ts';
import { levels } from '../../../schema/levels.ts';
import { emptyConfiguration } from '../../raft/configuration.ts';
import { ProgressState } from '../../raft/follower-progress.ts';
import { placeInitialReplicas } from '../initial-placement.ts';
import { type LeaderStatus, nextChange } from '../membership-change.ts';
import { nodeProblem } from '../nodes.ts';
import { isMoving, mapGroup, stayingOf } from '../placement-table.ts';
import { nextLeaderMove } from '../plan-leaders.ts';
import { nextMove } from '../plan-replica-moves.ts';
import { descriptionOf, PlannedCluster } from './testing-placement.ts';

/** The number of partition replicas on each member. */
function loads(cluster: PlannedCluster): number[] {
  return cluster.map
    .nodes()
    .filter(({ state }) => state === 'member')
    .map(
      ({ id }) =>
        cluster.map
          .placements()
          .filter(({ group, replicas }) => group !== 0 && replicas.some(({ node }) => node === id))
          .length,
    );
}

/** The first two replicas of a group. */
function placesOf({ map }: PlannedCluster, group: GroupId): [ReplicaPlace, ReplicaPlace] {
  const [first, second] = map.placement(group)?.replicas ?? [];
  return [present(first, 'it has one'), second ?? present(first, 'it has one')];
}

function spreadOf(counts: readonly number[]): number {
  return Math.max(...counts) - Math.min(...counts);
}

/** Checks the invariants of the plans. */
function check(cluster: PlannedCluster): void {
  for (const placement of cluster.map.placements()) {
    const { group, replicas } = placement;
    const nodes = replicas.map(({ node }) => node);
    if (new Set(nodes).size !== nodes.length) throw new Error(`two replicas of ${group} on a node`);
    const joining = replicas.filter(({ role }) => role === 'joining').length;
    const isOdd = stayingOf(placement).length % 2 === 1;
    if (joining > (isOdd ? 2 : 1)) throw new Error(`${joining} replicas of ${group} join at once`);
    const { voters } = cluster.configuration(group);
    if (voters.length === 0) throw new Error(`group ${group} has no voters`);
  }
}

test('initial members get equal shares, in different zones if possible', (t) => {
  for (const [zones, count] of [
    [['', '', ''], 3],
    [['', '', '', '', ''], 3],
    [['a', 'a', 'b', 'b', 'c'], 3],
    [['a', 'b'], 3],
    [['', '', '', '', '', '', ''], 5],
  ] as const) {
    for (const partitions of [1, 16, 256]) {
      const initialMembers = zones.map((zone, at) => ({ id: (at + 1) as NodeId, zone }));
      const places = placeInitialReplicas(initialMembers, partitions, count);
      const size = Math.min(count, initialMembers.length);
      t.true(places.every((nodes) => new Set(nodes).size === size));
      const load = initialMembers.map(
        ({ id }) => places.filter((nodes) => nodes.includes(id)).length,
      );
      const isEven = new Set(zones).size <= 1;
      if (isEven) t.true(spreadOf(load) <= 1, `zones ${zones}, replicas per node ${load}`);
      const zonesMost = Math.min(size, new Set(zones).size);
      if (zones[0] !== '')
        t.true(
          places.every((nodes) => new Set(nodes.map((id) => zones[id - 1])).size === zonesMost),
        );
      t.deepEqual(places, placeInitialReplicas(initialMembers, partitions, count));
    }
  }
});

test('a new node gets its share with as few moves as possible, then nothing moves', (t) => {
  for (const partitions of [7, 16, 64]) {
    const cluster = new PlannedCluster(['', '', ''], partitions, 3);
    cluster.settle();
    t.is(cluster.moves, 0);
    cluster.join();
    cluster.settle(() => check(cluster));
    t.true(spreadOf(loads(cluster)) <= 1, `${loads(cluster)}`);
    const share = Math.ceil((partitions * 3) / 4);
    t.true(cluster.moves <= share, `${cluster.moves} moves, at most ${share} are needed`);
    t.is(nextMove(cluster.map, cluster.alive), undefined);
  }
});

test('a drained node ends up empty, and can only then be removed', (t) => {
  const cluster = new PlannedCluster(['', '', '', ''], 16, 3);
  const node = 1 as NodeId;
  const remove = { kind: 'set-node', node, state: 'removed' } as const;
  t.like(cluster.apply(remove), { kind: 'rejected', problem: { reason: 'NODE_NOT_EMPTY' } });
  cluster.apply({ kind: 'set-node', node, state: 'draining' });
  cluster.settle(() => check(cluster));
  t.true(cluster.map.placements().every(({ replicas }) => !voters(replicas).includes(1)));
  t.is(cluster.apply(remove).kind, 'node');
  t.is(cluster.apply(remove).kind, 'node', 'a repeated removal gets the same answer');
  cluster.settle();
  t.is(
    cluster.map.placement(mapGroup)?.replicas.some((place) => place.node === node),
    false,
  );
  t.like(cluster.apply({ kind: 'set-node', node, state: 'member' }), {
    kind: 'rejected',
    problem: { reason: 'NODE_REMOVED' },
  });
});

test('five nodes can be drained to three, although all of them vote on the map', (t) => {
  const cluster = new PlannedCluster(['', '', '', '', ''], 16, 3);
  const voting = (): number[] => voters(cluster.map.placement(mapGroup)?.replicas ?? []);
  t.is(voting().length, 5);
  for (const node of [4, 1] as NodeId[]) {
    cluster.apply({ kind: 'set-node', node, state: 'draining' });
    cluster.settle(() => check(cluster));
    t.is(cluster.apply({ kind: 'set-node', node, state: 'removed' }).kind, 'node', `${node}`);
    cluster.settle(() => check(cluster));
  }
  t.deepEqual(voting().sort(), [2, 3, 5]);
});

test('nodes can be drained until only as many remain as partitions have replicas', (t) => {
  for (const replicas of [1, 2, 3]) {
    const cluster = new PlannedCluster(['', '', ''], 16, replicas);
    for (const node of [3, 2].slice(0, 3 - replicas) as NodeId[]) {
      cluster.apply({ kind: 'set-node', node, state: 'draining' });
      cluster.settle();
      t.is(cluster.apply({ kind: 'set-node', node, state: 'removed' }).kind, 'node', `${replicas}`);
    }
    t.is(cluster.configuration(mapGroup).voters.length, replicas);
    const node = 1 as NodeId;
    cluster.apply({ kind: 'set-node', node, state: 'draining' });
    cluster.settle();
    t.is(cluster.apply({ kind: 'set-node', node, state: 'removed' }).kind, 'rejected');
    t.is(cluster.configuration(mapGroup).voters.length, replicas);
  }
});

test('a node that is gone or draining loses its vote on the map, and gets it back when it returns', (t) => {
  for (const state of ['gone', 'draining'] as const) {
    const cluster = new PlannedCluster(['', '', '', '', ''], 16, 3);
    const voting = (): number[] => voters(cluster.map.placement(mapGroup)?.replicas ?? []);
    const node = 4 as NodeId;
    if (state === 'gone') cluster.alive.delete(node);
    cluster.apply({ kind: 'set-node', node, state });
    cluster.settle(() => check(cluster));
    t.is(voting().length, 3);
    t.false(voting().includes(node));
    cluster.alive.add(node);
    cluster.apply({ kind: 'set-node', node, state: 'member' });
    cluster.settle(() => check(cluster));
    t.is(voting().length, 5);
    cluster.apply({ kind: 'set-node', node, state });
    cluster.settle(() => check(cluster));
    t.is(cluster.apply({ kind: 'set-node', node, state: 'removed' }).kind, 'node');
  }
});

const voters = (replicas: readonly ReplicaPlace[]): number[] =>
  replicas.filter(({ role }) => role !== 'learner').map(({ node }) => node);

test('a vote that should end stays if two other nodes fail meanwhile, and these are replaced', (t) => {
  const cluster = new PlannedCluster(['', '', '', '', ''], 1, 3);
  const node = 5 as NodeId;
  cluster.apply({ kind: 'set-node', node, state: 'draining' });
  while (!isMoving(present(cluster.map.placement(mapGroup), 'the map has a placement')))
    cluster.step();
  for (const lost of [1, 3] as NodeId[]) {
    cluster.alive.delete(lost);
    cluster.apply({ kind: 'set-node', node: lost, state: 'gone' });
  }
  for (let each = 0; each < 2; each += 1) cluster.join();
  cluster.settle(() => check(cluster));
  const { replicas } = present(cluster.map.placement(mapGroup), 'the map has a placement');
  const voting = replicas.filter(({ role }) => role !== 'learner');
  t.deepEqual(
    voting.map((place) => [place.role, cluster.map.node(place.node)?.state]),
    Array(3).fill(['voter', 'member']),
  );
});

test('a node that is gone is replaced, even if it was the target of a move', (t) => {
  const cluster = new PlannedCluster(['', '', ''], 16, 3);
  const fourth = cluster.join();
  for (let steps = 0; steps < 30; steps += 1) cluster.step();
  cluster.alive.delete(fourth);
  cluster.settle();
  cluster.apply({ kind: 'set-node', node: fourth, state: 'gone' });
  const fifth = cluster.join();
  cluster.settle(() => check(cluster));
  t.true(cluster.map.placements().every(({ replicas }) => !voters(replicas).includes(fourth)));
  t.true(voters(cluster.map.placement(1 as GroupId)?.replicas ?? []).length === 3);
  t.true(spreadOf(loads(cluster)) <= 1);
  t.true(loads(cluster).length === 4 && fifth === 5);
});

test('a move whose target is lost costs no group a vote', (t) => {
  for (let round = 0; round < 16; round += 1) {
    const state = round % 2 === 0 ? 'draining' : 'gone';
    const cluster = new PlannedCluster(['', '', ''], 16, 3);
    const fourth = cluster.join();
    for (let steps = 0; steps < 2 + round / 2; steps += 1) cluster.step();
    if (state === 'gone') cluster.alive.delete(fourth);
    cluster.apply({ kind: 'set-node', node: fourth, state });
    cluster.settle(() => {
      for (const { group } of cluster.map.placements())
        if (cluster.configuration(group).voters.length < 3)
          throw new Error(`round ${round} group ${group}`);
    });
    t.deepEqual(loads(cluster), [16, 16, 16]);
    t.false(cluster.map.placements().some(isMoving));
  }
});

test('a draining node keeps its votes if the only other target is lost', (t) => {
  const cluster = new PlannedCluster(['', '', ''], 4, 3);
  const fourth = cluster.join();
  cluster.apply({ kind: 'set-node', node: 1 as NodeId, state: 'draining' });
  for (let steps = 0; steps < 6; steps += 1) cluster.step();
  t.true(cluster.map.placements().some(isMoving));
  cluster.alive.delete(fourth);
  cluster.apply({ kind: 'set-node', node: fourth, state: 'gone' });
  cluster.settle(() => {
    for (const { group } of cluster.map.placements())
      if (cluster.configuration(group).voters.length < 3) throw new Error(`group ${group}`);
  });
  const fifth = cluster.join();
  cluster.settle();
  t.true(cluster.map.placements().every(({ replicas }) => !voters(replicas).includes(1 as NodeId)));
  t.true(voters(cluster.map.placement(1 as GroupId)?.replicas ?? []).includes(fifth));
});

test('a move between two draining nodes completes, and a lost target can be removed', (t) => {
  for (const fate of ['stays', 'dies', 'gone'] as const) {
    for (let steps = 0; steps < 4; steps += 1) {
      const cluster = new PlannedCluster(['', '', ''], 1, 3);
      const node = cluster.join();
      cluster.apply({ kind: 'set-node', node: 1 as NodeId, state: 'draining' });
      const places = (): ReplicaPlace[] =>
        cluster.map.placements().flatMap(({ replicas }) => replicas);
      while (!places().some((place) => place.role === 'joining')) cluster.step();
      for (let step = 0; step < steps; step += 1) cluster.step();
      cluster.apply({ kind: 'set-node', node, state: 'draining' });
      if (fate !== 'stays') cluster.alive.delete(node);
      if (fate === 'gone') cluster.apply({ kind: 'set-node', node, state: fate });
      const label = `${fate} after ${steps} steps`;
      cluster.settle(() => check(cluster));
      t.false(cluster.map.placements().some(isMoving), label);
      if (steps > 0 || fate === 'stays') continue;
      t.is(cluster.apply({ kind: 'set-node', node, state: 'removed' }).kind, 'node', label);
    }
  }
});

test('groups without a quorum do not keep others from getting new replicas', (t) => {
  const cluster = new PlannedCluster(['', '', '', '', ''], 64, 3);
  const alive = ({ node }: ReplicaPlace): boolean => cluster.alive.has(node);
  for (const node of [4, 5] as NodeId[]) {
    cluster.alive.delete(node);
    cluster.apply({ kind: 'set-node', node, state: 'gone' });
  }
  const placements = (): GroupPlacement[] =>
    cluster.map.placements().filter(({ group }) => group !== mapGroup);
  const lost = placements().filter(({ replicas }) => replicas.filter(alive).length < 2);
  t.true(lost.length > 4);
  cluster.settle();
  for (const { group, replicas } of placements())
    t.is(replicas.every(alive), !lost.some((each) => each.group === group), `group ${group}`);
  // The nodes are back, and nothing that they need was taken from them.
  for (const node of [4, 5] as NodeId[]) {
    cluster.alive.add(node);
    cluster.apply({ kind: 'set-node', node, state: 'member' });
  }
  cluster.settle(() => check(cluster));
  t.true(spreadOf(loads(cluster)) <= 1);
});

test('after random changes, replicas are balanced, spread over zones and complete', (t) => {
  for (let seed = 1; seed <= 20; seed += 1) {
    const random = new Prng(seed, 'plans');
    const zones = random.chance(1, 2) ? [''] : ['a', 'b', 'c'];
    const initialMembers = Array.from({ length: random.between(1, 5) }, () => random.pick(zones));
    const cluster = new PlannedCluster(
      initialMembers,
      random.pick([1, 5, 16, 33]),
      random.pick([1, 3, 5]),
    );
    for (let change = 0; change < 6; change += 1) {
      for (let steps = random.below(40); steps > 0; steps -= 1) cluster.step();
      changeNodes(cluster, random, zones);
      check(cluster);
      if (random.chance(1, 3)) cluster.reload();
    }
    for (const { id, state } of cluster.map.nodes()) if (state === 'member') cluster.alive.add(id);
    cluster.settle(() => check(cluster));
    judge(cluster, seed);
  }
  t.pass();
});

test('after random losses and drains, new nodes give every group all its replicas', (t) => {
  for (let seed = 1; seed <= 50; seed += 1) {
    const random = new Prng(seed, 'losses');
    const initialMembers = Array.from({ length: random.between(1, 6) }, () => '');
    const replicas = random.between(1, Math.min(5, initialMembers.length));
    const cluster = new PlannedCluster(initialMembers, random.pick([1, 5]), replicas);
    const { map, alive } = cluster;
    for (let change = 0; change < 8; change += 1) {
      if (random.chance(1, 3)) cluster.settle();
      else for (let steps = random.below(12); steps > 0; steps -= 1) cluster.step();
      loseOrDrain(cluster, random);
    }
    for (const { id: node, state } of map.nodes())
      if (!alive.has(node) && state !== 'removed')
        cluster.apply({ kind: 'set-node', node, state: 'gone' });
    for (let each = 0; each < 6; each += 1) cluster.join();
    cluster.settle();
    for (const { group, replicas: places } of map.placements()) {
      const voting = places.filter(({ role }) => role !== 'learner');
      const label = `seed ${seed} group ${group} ${JSON.stringify(places)}`;
      t.is(voting.length, group === mapGroup ? 5 : replicas, label);
      t.true(
        voting.every(({ role, node }) => role === 'voter' && map.node(node)?.state === 'member'),
        label,
      );
    }
  }
});

/** Changes a node: it dies, is declared gone, returns, or is drained, restored or removed. */
function loseOrDrain(cluster: PlannedCluster, random: Prng): void {
  const { id: node, state } = random.pick(cluster.map.nodes());
  const set = (next: 'member' | 'draining' | 'gone' | 'removed'): void =>
    void cluster.apply({ kind: 'set-node', node, state: next });
  if (state === 'removed') return;
  if (!cluster.alive.has(node)) {
    if (random.chance(1, 2)) set('gone');
    else {
      cluster.alive.add(node);
      if (state === 'gone') set('member');
    }
  } else if (random.chance(1, 2)) {
    if (cluster.canLose(node)) cluster.alive.delete(node);
  } else if (state === 'member') set('draining');
  else set(random.pick(['member', 'removed']));
}

test('when the map has too many voters, those on unreachable nodes are removed first', (t) => {
  const cluster = new PlannedCluster(['', '', '', '', ''], 4, 3);
  for (const node of [4, 5] as NodeId[]) cluster.alive.delete(node);
  cluster.apply({ kind: 'set-node', node: 1 as NodeId, state: 'draining' });
  cluster.settle();
  t.deepEqual(voters(cluster.map.placement(mapGroup)?.replicas ?? []), [1, 2, 3]);
});

test("a single node's groups stay as they are until a third node allows three replicas", (t) => {
  const cluster = new PlannedCluster([''], 4, 3);
  const counts = (): number[] =>
    cluster.map.placements().map(({ replicas }) => voters(replicas).length);
  cluster.join();
  cluster.settle();
  t.deepEqual([...new Set(counts())], [1]);
  t.deepEqual(loads(cluster), [4, 0]);
  cluster.join();
  cluster.settle();
  t.deepEqual([...new Set(counts())], [3]);
});

test('a growing group always has an odd number of voters', (t) => {
  for (const replicas of [3, 5]) {
    const cluster = new PlannedCluster([''], 4, replicas);
    const checkOddVoters = (): void => {
      for (const { group } of cluster.map.placements()) {
        const { length } = cluster.configuration(group).voters;
        if (length % 2 === 0) throw new Error(`group ${group} has ${length} votes`);
      }
    };
    for (let nodes = 2; nodes <= 5; nodes += 1) {
      cluster.join();
      cluster.settle(checkOddVoters);
    }
    t.is(cluster.configuration(1 as GroupId).voters.length, replicas);
  }
});

test('a group that lacks two replicas gets one if the other target is lost', (t) => {
  for (const state of ['gone', 'draining'] as const) {
    for (const node of [2, 3] as NodeId[]) {
      const cluster = new PlannedCluster([''], 1, 3);
      cluster.join();
      cluster.join();
      for (let plans = 0; plans < 2; plans += 1)
        cluster.apply(
          present(nextMove(cluster.map, cluster.alive), 'both groups need two replicas'),
        );
      cluster.alive.delete(node);
      cluster.settle();
      // Until the lost node is declared gone, the only complete replica stays the only voter.
      t.is(cluster.configuration(1 as GroupId).voters.length, 1);
      cluster.apply({ kind: 'set-node', node, state });
      cluster.settle();
      t.false(cluster.map.placements().some(isMoving));
      t.is(cluster.apply({ kind: 'set-node', node, state: 'removed' }).kind, 'node');
      cluster.join();
      cluster.settle();
      t.is(cluster.configuration(1 as GroupId).voters.length, 3);
    }
  }
});

test('replicas that share a zone move to other zones, even if each of those has one already', (t) => {
  const cluster = new PlannedCluster(['a', 'a', 'a', 'b', 'c'], 4, 5);
  cluster.join('b');
  cluster.join('c');
  cluster.settle(() => check(cluster));
  for (const { replicas } of cluster.map.placements()) {
    const zones = voters(replicas).map((id) => cluster.map.node(id as NodeId)?.zone);
    const most = Math.max(...['a', 'b', 'c'].map((one) => zones.filter((it) => it === one).length));
    t.is(most, 2, `${zones}`);
  }
});

test('no two replicas of a group share a machine, while there are enough machines', (t) => {
  for (const zone of ['', 'a']) {
    const cluster = new PlannedCluster(new Array<string>(12).fill(zone), 64, 3);
    const machineOf = (node: number): number => Math.ceil(node / 4);
    const describe = (node: NodeId): void => {
      const peerAddress = `10.0.0.${machineOf(node)}:${7_448 + node}`;
      cluster.apply({ kind: 'describe-node', node, ...descriptionOf(node, zone), peerAddress });
    };
    const machinesMin = (): number =>
      Math.min(
        ...cluster.map
          .placements()
          .map(({ replicas }) => new Set(voters(replicas).map(machineOf)).size),
      );
    const settle = (): number => {
      cluster.settle(() => check(cluster));
      return machinesMin();
    };
    for (const { id } of cluster.map.nodes()) describe(id);
    t.true(machinesMin() < 3, 'bootstrap knows no machines');
    t.is(settle(), 3);
    cluster.apply({ kind: 'set-node', node: 1 as NodeId, state: 'draining' });
    t.is(settle(), 3);
    describe(cluster.join(zone));
    t.is(settle(), 3);
    for (const node of [5, 6, 7, 8, 13] as NodeId[])
      cluster.apply({ kind: 'set-node', node, state: 'draining' });
    t.is(settle(), 2, 'with too few machines, a group still has all its replicas');
  }
});

test('surplus replicas are removed first where they share a zone', (t) => {
  const cluster = new PlannedCluster(['a', 'b', 'c', 'a', 'a'], 4, 5);
  cluster.apply({ kind: 'set-replicas', count: 3 });
  cluster.settle(() => {
    for (const { group, replicas } of cluster.map.placements()) {
      const zones = voters(replicas).map((id) => cluster.map.node(id as NodeId)?.zone);
      if (new Set(zones).size < 3) throw new Error(`group ${group} is in ${zones}`);
    }
  });
  t.is(cluster.configuration(1 as GroupId).voters.length, 3);
});

test('with one replica per partition, the map still never has two voters', (t) => {
  const cluster = new PlannedCluster([''], 4, 1);
  cluster.join();
  cluster.settle();
  t.is(cluster.configuration(mapGroup).voters.length, 1);
  cluster.join();
  cluster.settle();
  t.is(cluster.configuration(mapGroup).voters.length, 3);
});

test('a lost node without a vote on the map does not keep others from being drained', (t) => {
  for (const replicas of [1, 2]) {
    const cluster = new PlannedCluster(['', '', ''], 4, replicas);
    const fourth = cluster.join();
    cluster.settle();
    const drain = (node: NodeId): string => {
      cluster.apply({ kind: 'set-node', node, state: 'draining' });
      cluster.settle();
      return cluster.apply({ kind: 'set-node', node, state: 'removed' }).kind;
    };
    // It has no vote, so draining it moves nothing.
    cluster.apply({ kind: 'set-node', node: fourth, state: 'draining' });
    cluster.settle();
    cluster.alive.delete(fourth);
    cluster.apply({ kind: 'set-node', node: fourth, state: 'gone' });
    for (const node of [3, 2].slice(0, 3 - replicas)) t.is(drain(node as NodeId), 'node');
  }
});

test('the map keeps a quorum if initial members repeatedly return as new nodes', (t) => {
  const cluster = new PlannedCluster(['', '', ''], 4, 3);
  for (let lost = 1 as NodeId, each = 0; each < 4; each += 1) {
    cluster.alive.delete(lost);
    lost = cluster.join();
    cluster.settle();
    const votes = voters(cluster.map.placement(mapGroup)?.replicas ?? []);
    const alive = votes.filter((replica) => cluster.alive.has(replica as NodeId));
    t.true(alive.length * 2 > votes.length, `${votes}`);
  }
});

/** A node joins, leaves, dies or returns, but no group ever loses its majority. */
function changeNodes(cluster: PlannedCluster, random: Prng, zones: readonly string[]): void {
  const members = cluster.map.nodes().filter(({ state }) => state === 'member');
  const node = random.pick(members).id;
  const kind = random.below(4);
  if (kind === 0 || members.length <= 3) {
    if (cluster.map.nodes().length < 9) cluster.join(random.pick(zones));
  } else if (kind === 1) cluster.apply({ kind: 'set-node', node, state: 'draining' });
  else if (kind === 2) {
    cluster.settle();
    if (!cluster.canLose(node)) return;
    cluster.alive.delete(node);
    cluster.apply({ kind: 'set-node', node, state: 'gone' });
  } else cluster.apply({ kind: 'set-replicas', count: random.pick([1, 3, 5]) });
}

function judge(cluster: PlannedCluster, seed: number): void {
  const { map } = cluster;
  const members = map.nodes().filter(({ state }) => state === 'member');
  const zones = new Set(members.map(({ zone }) => zone));
  for (const placement of map.placements()) {
    const { group } = placement;
    const staying = stayingOf(placement);
    const label = `seed ${seed} group ${group} ${JSON.stringify(placement.replicas)}`;
    if (staying.length !== placement.replicas.filter(({ role }) => role !== 'learner').length)
      throw new Error(`a move has not ended: ${label}`);
    if (group === mapGroup) continue;
    // A group grows from one to three replicas, or from three to five, in one step.
    const isHalfWay = members.length < map.replicaCount && members.length % 2 === 0;
    const most = Math.min(map.replicaCount, members.length) - (isHalfWay ? 1 : 0);
    if (staying.length < most) throw new Error(`too few replicas: ${label}`);
    if (members.length < map.replicaCount) continue;
    if (staying.length > map.replicaCount) throw new Error(`too many replicas: ${label}`);
    if (staying.some(({ node }) => map.node(node)?.state !== 'member'))
      throw new Error(`a replica on a node that is left: ${label}`);
    const used = new Set(staying.map(({ node }) => map.node(node)?.zone));
    if (used.size < Math.min(zones.size, map.replicaCount))
      throw new Error(`zones are not used: ${label}`);
  }
  const areComplete = members.length >= map.replicaCount;
  if (areComplete && zones.size === 1 && spreadOf(loads(cluster)) > 1)
    throw new Error(`seed ${seed} not even: ${loads(cluster)}`);
}

test('a node that asks to join twice is added once, and names are unique', (t) => {
  const cluster = new PlannedCluster(['', '', ''], 1, 3);
  const add = {
    kind: 'add-node',
    key: 'ab'.repeat(16),
    name: 'four',
    zone: '',
    peerAddress: 'four:7448',
    clientAddress: '',
    ...levels,
  } as const;
  const first = cluster.apply(add);
  t.like(first, { kind: 'node', node: { id: 4, state: 'member' } });
  t.deepEqual(cluster.apply(add), first);
  t.is(cluster.map.nodes().length, 4);
  t.is(cluster.map.placement(mapGroup)?.replicas.length, 4);
  const taken = cluster.apply({ ...add, key: 'cd'.repeat(16) });
  const message =
    'node 4 already has the name four: start this node with another --name, or remove node 4 first if it is lost';
  t.like(taken, { kind: 'rejected', problem: { reason: 'NODE_NAME_TAKEN', message } });
  const unfit = cluster.apply({ ...add, key: 'cd'.repeat(16), name: 'f our' });
  t.like(unfit, { kind: 'rejected', problem: { reason: 'NODE_DESCRIPTION', field: 'node.name' } });
});

test('a group has one move at a time, of existing replicas, to nodes that accept them', (t) => {
  const cluster = new PlannedCluster(['', '', '', ''], 4, 3);
  const placement = cluster.map.placement(1 as GroupId) as GroupPlacement;
  const group = placement.group;
  const away = [1, 2, 3, 4].find((id) => !voters(placement.replicas).includes(id)) as NodeId;
  const there = placement.replicas[0] as ReplicaPlace;
  const begin = (add: NodeId | undefined, remove: number | undefined): string => {
    const outcome = cluster.apply({ kind: 'begin-move', group, add, remove });
    return outcome.kind === 'rejected' ? outcome.problem.reason : outcome.kind;
  };
  t.is(begin(undefined, undefined), 'MOVE_STALE');
  t.is(begin(there.node, undefined), 'MOVE_STALE');
  t.is(begin(away, 999), 'MOVE_STALE');
  t.is(begin(away, there.replica), 'done');
  t.is(begin(undefined, placement.replicas[1]?.replica), 'MOVE_IN_PROGRESS');
  t.is(begin(undefined, there.replica), 'MOVE_STALE');
  const joining = cluster.map.placement(group)?.replicas.at(-1);
  t.like(joining, { role: 'joining', node: away, replica: 256 });
  // The move is cancelled: its replica is removed, and the replica's number is never reused.
  t.is(begin(undefined, 256), 'done');
  cluster.settle();
  t.true(cluster.map.placement(group)?.replicas.every(({ replica }) => replica !== 256));
});

test('an older or repeated report changes nothing', (t) => {
  const cluster = new PlannedCluster(['', '', '', ''], 1, 3);
  const group = 1 as GroupId;
  const placement = cluster.map.placement(group) as GroupPlacement;
  const away = [1, 2, 3, 4].find((id) => !voters(placement.replicas).includes(id)) as NodeId;
  const [one, two, three] = placement.replicas.map(({ replica }) => replica) as [
    number,
    number,
    number,
  ];
  const report = (index: number, ...now: number[]): void => {
    const placed = {
      kind: 'placed',
      group,
      index: index as LogIndex,
      voters: now,
      learners: [],
    } as const;
    cluster.apply(placed);
  };
  const roles = (): ReplicaRole[] | undefined =>
    cluster.map.placement(group)?.replicas.map(({ role }) => role);
  cluster.apply({ kind: 'begin-move', group, add: away, remove: one });
  report(20, two, three, 256);
  t.deepEqual(roles(), ['voter', 'voter', 'voter']);
  cluster.apply({ kind: 'begin-move', group, add: undefined, remove: two });
  report(19, three, 256);
  t.deepEqual(roles(), ['leaving', 'voter', 'voter']);
  t.is(cluster.map.placement(group)?.placedAt, 20 as LogIndex);
  report(21, three, 256);
  t.deepEqual(roles(), ['voter', 'voter']);
});

/** The status of replica 1 as a leader that has applied index 9. */
function statusOf(its: object): LeaderStatus {
  const indexes = { committed: 9, applied: 9, configurationIndex: 3 };
  const status = {
    id: 1,
    ...indexes,
    configuration: emptyConfiguration,
    isChangePending: false,
    members: [],
  };
  return { ...status, ...its };
}

const placeOf = (replica: number, role: ReplicaRole): ReplicaPlace => ({
  replica,
  node: (replica % 10) as NodeId,
  role,
});

test('a leader adds learners, waits, transfers leadership if it leaves, then changes all voters at once', (t) => {
  const replicas = [
    placeOf(1, 'leaving'),
    placeOf(2, 'voter'),
    placeOf(3, 'voter'),
    placeOf(256, 'joining'),
  ];
  const group = 1 as GroupId;
  const placement: GroupPlacement = {
    group,
    replicas,
    firstReplica: 1,
    nextReplica: 257,
    placedAt: 3 as LogIndex,
  };
  const active = new Set([1, 2, 3, 256]);
  const caughtUp = new Set([1, 2, 3]);
  const matches = new Map<number, number>();
  const next = (id: number, learners: number[], more: Partial<LeaderStatus> = {}): unknown => {
    const members = [1, 2, 3, 256].map((each) => ({
      id: each,
      match: matches.get(each) ?? 9,
      next: 10,
      active: active.has(each),
      state: caughtUp.has(each) ? ProgressState.replicate : ProgressState.probe,
      backlogEnd: 0,
    }));
    const configuration = { ...emptyConfiguration, voters: [1, 2, 3], learners };
    return nextChange(placement, statusOf({ id, configuration, members, ...more }), () => false);
  };
  t.deepEqual(next(2, []), { kind: 'change', voters: [], learners: [256], removed: [] });
  t.is(next(2, [256]), undefined, 'the new replica has not caught up');
  caughtUp.add(256);
  t.deepEqual(next(1, [256]), { kind: 'hand-over', to: 2 });
  matches.set(2, 8);
  t.deepEqual(next(1, [256]), { kind: 'hand-over', to: 3 }, 'to the replica with the longest log');
  matches.set(3, 7);
  caughtUp.delete(2);
  t.deepEqual(next(1, [256]), { kind: 'hand-over', to: 3 }, 'only to a replica that has caught up');
  caughtUp.add(2);
  t.deepEqual(next(2, [256]), { kind: 'change', voters: [256], learners: [], removed: [1] });
  t.is(next(2, [256, 300]), undefined, 'replica 300 is from a newer map');
  t.is(
    next(2, [256], { isChangePending: true }),
    undefined,
    'the last change is not committed yet',
  );
  t.is(
    next(2, [256], { configuration: { ...emptyConfiguration, outgoing: [1] } }),
    undefined,
    'another change is in progress',
  );
  active.clear();
  active.add(2);
  t.is(next(2, [256]), undefined, 'the new voters would have no majority');
});

test('a node on which a replica did not catch up is avoided if there is another one', (t) => {
  const cluster = new PlannedCluster([''], 1, 3);
  const group = 1 as GroupId;
  const add = [cluster.join(), cluster.join()] as const;
  cluster.apply({ kind: 'begin-pair', group, add });
  const failed = new Map<NodeId, ReadonlySet<GroupId>>();
  const blockers = { stuck: new Set([group]), unled: new Set<GroupId>(), failed };
  const retarget = (): MapCommand | undefined => nextMove(cluster.map, cluster.alive, blockers);
  const [, two, three] = present(cluster.map.placement(group), 'it is bootstrapped').replicas;
  failed.set(add[0], new Set([group]));
  const first = present(retarget(), 'the plan changes the move');
  t.like(first, { add: undefined, remove: two?.replica });
  cluster.apply(first);
  failed.set(add[1], new Set([group]));
  t.like(
    retarget(),
    { add: undefined, remove: three?.replica },
    'the plan does not return to the previous node',
  );
  const healthy = cluster.join();
  t.like(retarget(), { add: healthy, remove: three?.replica });
});

test('a replica that a leader with an old map added back is removed again: the undoing is reported too', (t) => {
  const cluster = new PlannedCluster(['', '', ''], 1, 3);
  const group = 1 as GroupId;
  cluster.apply({ kind: 'set-replicas', count: 2 });
  cluster.settle();
  const [one, two] = placesOf(cluster, group);
  const voters = [one.replica, two.replica];
  const placement = present(cluster.map.placement(group), 'the group is bootstrapped');
  t.is(placement.replicas.length, 2);
  // A leader with an old map added and removed it again. Its log has the first of these changes.
  const changedAt = (placement.placedAt + 2) as LogIndex;
  const index = (changedAt + 5) as LogIndex;
  const configuration = { ...emptyConfiguration, voters };
  const led = statusOf({ configuration, configurationIndex: changedAt, applied: index });
  const report = nextChange(placement, led, () => false);
  t.deepEqual(report, { kind: 'placed', group, index, voters, learners: [] });
  cluster.apply(report as MapCommand);
  const after = present(cluster.map.placement(group), 'the group is bootstrapped');
  t.true(after.placedAt >= changedAt);
  t.is(
    nextChange(after, led, () => false),
    undefined,
    'once',
  );
});

test('leaderships move from the node with most to the one with fewest, until they are balanced', (t) => {
  const cluster = new PlannedCluster(['', '', ''], 16, 3);
  const { map, alive } = cluster;
  const leaders = new Map<GroupId, NodeId>();
  for (const { group } of map.placements()) leaders.set(group, 1 as NodeId);
  for (let moves = 0; ; moves += 1) {
    const next = nextLeaderMove(map, leaders, { reachable: alive });
    if (next === undefined) break;
    t.is(leaders.get(next.group), next.from);
    leaders.set(next.group, map.nodeOf(next.group, next.to) as NodeId);
    if (moves > 16) t.fail('it does not end');
  }
  const counts = [1, 2, 3].map(
    (id) => [...leaders].filter(([group, node]) => group !== 0 && node === id).length,
  );
  t.true(spreadOf(counts) <= 1, `${counts}`);
  alive.delete(3 as NodeId);
  t.is(nextLeaderMove(map, leaders, { reachable: alive }), undefined);
});

test('the leaderships of a draining node go to the node with the fewest', (t) => {
  const cluster = new PlannedCluster(['', '', ''], 16, 3);
  const { map, alive } = cluster;
  const leaders = new Map<GroupId, NodeId>();
  for (const { group } of map.placements()) leaders.set(group, (1 + (group % 2)) as NodeId);
  cluster.apply({ kind: 'set-node', node: 1 as NodeId, state: 'draining' });
  t.like(nextLeaderMove(map, leaders, { reachable: alive }), { from: 1 as NodeId, to: 3 });
});

test('a node with a slow disk leads nothing, unless most voters are as slow', (t) => {
  const cluster = new PlannedCluster(['', '', ''], 16, 3);
  const { map, alive } = cluster;
  const leaders = new Map<GroupId, NodeId>();
  for (const { group } of map.placements()) leaders.set(group, (1 + (group % 3)) as NodeId);
  const ledBy = (id: number) => [...leaders].filter(([group, node]) => group !== 0 && node === id);
  const settle = (...slow: number[]): number[] => {
    for (let moves = 0; moves <= 16; moves += 1) {
      const now = { reachable: alive, slow: new Set(slow as NodeId[]) };
      const next = nextLeaderMove(map, leaders, now);
      if (next === undefined) return [1, 2, 3].map((id) => ledBy(id).length);
      leaders.set(next.group, map.nodeOf(next.group, next.to) as NodeId);
    }
    return [];
  };
  t.deepEqual(settle(2), [8, 0, 8]);
  t.true(Math.min(...settle()) >= 5, 'the disk is fast again');
  const before = [1, 2, 3].map((id) => ledBy(id).length);
  t.deepEqual(settle(1, 2), before);
  alive.delete(3 as NodeId);
  t.deepEqual(settle(1), before, 'node 2 alone is no majority');
});

test('leadership does not move while its group moves, and a draining node gives its own away', (t) => {
  const cluster = new PlannedCluster(['', '', '', ''], 4, 3);
  const { map, alive } = cluster;
  const group = 1 as GroupId;
  const [place, other] = placesOf(cluster, group);
  const leaders = new Map([[group, place.node]]);
  t.is(
    nextLeaderMove(map, leaders, { reachable: alive }),
    undefined,
    'a single leadership needs no balance',
  );
  cluster.apply({ kind: 'set-node', node: place.node, state: 'draining' });
  t.like(nextLeaderMove(map, leaders, { reachable: alive }), { group, from: place.node });
  const away = map
    .nodes()
    .find(({ id }) => !voters(map.placement(group)?.replicas ?? []).includes(id));
  cluster.apply({ kind: 'begin-move', group, add: away?.id, remove: other.replica });
  t.is(nextLeaderMove(map, leaders, { reachable: alive }), undefined);
});

test('only a few moves run at once, in total and per node, and only to reachable nodes', (t) => {
  const cluster = new PlannedCluster(['', '', ''], 64, 3);
  cluster.settle();
  const begin = (): number => {
    for (;;) {
      const next = nextMove(cluster.map, cluster.alive);
      if (next === undefined) break;
      t.is(cluster.apply(next).kind, 'done');
    }
    return cluster.map.placements().filter(isMoving).length;
  };
  const fourth = cluster.join();
  cluster.alive.delete(fourth);
  t.is(begin(), 0);
  cluster.alive.add(fourth);
  t.is(begin(), 2);
  cluster.join();
  cluster.join();
  t.is(begin(), 4);
});

test('a surplus replica on a lost node is removed first', (t) => {
  const cluster = new PlannedCluster(['', '', ''], 1, 3);
  const node = 2 as NodeId;
  cluster.apply({ kind: 'set-node', node, state: 'gone' });
  cluster.apply({ kind: 'set-replicas', count: 2 });
  t.like(nextMove(cluster.map, cluster.alive), { group: 1, add: undefined, remove: 2 });
});

test('a draining node gets no replicas, and no group loses its last one', (t) => {
  const cluster = new PlannedCluster(['', ''], 1, 1);
  const group = 1 as GroupId;
  const [place] = placesOf(cluster, group);
  const node = (3 - place.node) as NodeId;
  const remove = { kind: 'begin-move', group, add: undefined, remove: place.replica } as const;
  t.like(cluster.apply(remove), { problem: { reason: 'MOVE_STALE', field: 'remove' } });
  cluster.apply({ kind: 'set-node', node, state: 'draining' });
  t.like(cluster.apply({ ...remove, add: node }), {
    problem: { reason: 'MOVE_STALE', field: 'add' },
  });
});

test('a node cannot be removed while it votes on the map or has a replica', (t) => {
  const remove = (cluster: PlannedCluster, node: NodeId): string => {
    const outcome = cluster.apply({ kind: 'set-node', node, state: 'removed' });
    if (outcome.kind !== 'rejected') return outcome.kind;
    return `${outcome.problem.reason} ${outcome.problem.message}`;
  };
  const young = new PlannedCluster(['', '', '', ''], 1, 3);
  const idle = [1, 2, 3, 4].find(
    (id) => !voters(young.map.placement(1 as GroupId)?.replicas ?? []).includes(id),
  ) as NodeId;
  t.regex(remove(young, idle), /^NODE_NOT_EMPTY .* a vote in the cluster map:/);
  const grown = new PlannedCluster(['', '', ''], 16, 3);
  const fourth = grown.join();
  grown.settle();
  t.is(grown.map.placement(mapGroup)?.replicas.at(-1)?.role, 'learner');
  t.regex(remove(grown, fourth), /^NODE_NOT_EMPTY .* replicas of 12 partitions:/);
});

test('a removed node cannot rejoin with its key, and numbers and texts are limited', (t) => {
  const cluster = new PlannedCluster(['', '', ''], 1, 3);
  const fourth = cluster.join();
  cluster.apply({ kind: 'set-node', node: fourth, state: 'removed' });
  const { key } = cluster.map.node(fourth) as NodeRecord;
  const add = { kind: 'add-node', key, ...descriptionOf(4) } as const;
  t.like(cluster.apply(add), { problem: { reason: 'NODE_REMOVED' } });
  const long = { ...add, key: 'ab'.repeat(16), name: 'n'.repeat(nodeTextBytesMax) };
  t.is(cluster.apply(long).kind, 'node');
  t.like(nodeProblem({ ...long, name: `${long.name}n` }), {
    reason: 'NODE_DESCRIPTION',
    field: 'node.name',
    limit: nodeTextBytesMax,
  });
  t.like(cluster.apply({ kind: 'set-node', node: 99 as NodeId, state: 'gone' }), {
    problem: { reason: 'NODE_NOT_FOUND' },
  });
  while (cluster.map.nodes().length < nodesMax) cluster.join();
  t.like(cluster.apply({ ...add, key: 'ef'.repeat(16), name: 'more' }), {
    problem: { reason: 'NODES_EXHAUSTED', limit: nodesMax },
  });
});

test('a partition either splits or moves a replica, never both [6.17]', (t) => {
  const [group, cut] = [1 as PartitionId, { slot: 9 as Slot }];
  const split = { kind: 'begin-split', parent: group, cut } as const;
  const move = { kind: 'begin-move', group, add: undefined, remove: 1 } as const;
  for (const commands of [
    [split, move],
    [move, split],
  ]) {
    const cluster = new PlannedCluster(['', '', ''], 1, 3);
    t.like(
      commands.map((command) => cluster.apply(command)),
      [{ kind: 'done' }, { problem: { reason: 'MOVE_IN_PROGRESS' } }],
    );
  }
});
