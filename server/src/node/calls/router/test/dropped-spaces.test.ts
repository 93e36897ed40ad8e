/**
 * Dropped spaces are removed even if the map and the partitions have leaders on different nodes.
 */

import test from 'ava';
import { HostCluster } from '../../../../../sim/host-cluster.ts';
import type { ClusterNode } from '../../../../../sim/partition/cluster-node.ts';
import { HandClock } from '../../../../../test/router/bench.ts';
import { present } from '../../../../base/assert.ts';
import type { PartitionId, SpaceId, Term } from '../../../../base/ids.ts';
import { Lineage } from '../../../../core/cluster/lineage.ts';
import { partitionIds } from '../../../../core/cluster/partition-ids.ts';
import type { DropSpace, FromLeader, ToLeader } from '../../../../schema/gen/coordination.ts';
import { DroppedSpaces } from '../dropped-spaces.ts';

/** Handles dropped spaces on one node, and records its messages to partitions. */
function handleDrops(
  cluster: HostCluster,
  node: ClusterNode,
): { to: PartitionId; message: ToLeader }[] {
  const asked: { to: PartitionId; message: ToLeader }[] = [];
  const host = cluster.host(node);
  const drops = new DroppedSpaces({
    id: 10_000 + node.id,
    partitions: {
      send: (to, from, message) => {
        asked.push({ to, message });
        const leader = cluster.nodes.find((each) => each.host?.epochOf(to) !== undefined);
        leader?.host?.dispatcher.send(to, from, message);
      },
      attach: (router) => {
        const detach = cluster.nodes.map((each) => each.host?.dispatcher.attach(router));
        return () => {
          for (const each of detach) each?.();
        };
      },
    },
    map: host.map,
    clock: node.process.clock,
  });
  void drops;
  return asked;
}

/** Starts three nodes and waits for a leader of the map. */
async function start(partitions: number): Promise<HostCluster> {
  const cluster = await HostCluster.start({ partitions });
  await cluster.until(
    () => cluster.nodes.some(({ host }) => host?.map.epoch() !== undefined),
    'the map has a leader',
  );
  return cluster;
}

function leaderOfMap(cluster: HostCluster): ClusterNode {
  const leader = cluster.nodes.find(({ host }) => host?.map.epoch() !== undefined);
  return present(leader, 'the map has a leader');
}

async function create(cluster: HostCluster, name: string): Promise<SpaceId> {
  let space = 0 as SpaceId;
  const settings = { like: undefined, tupleBytesMax: 1_000 };
  cluster
    .host(leaderOfMap(cluster))
    .map.change({ kind: 'create-space', name, settings }, (outcome) => {
      if (outcome.kind === 'created') space = outcome.space.id;
    });
  await cluster.until(() => space > 0, 'the space is created');
  return space;
}

/** Creates a space with a tuple in each partition, then drops it. */
async function dropOne(cluster: HostCluster, partitions: readonly PartitionId[]): Promise<SpaceId> {
  const map = cluster.host(leaderOfMap(cluster)).map;
  const space = await create(cluster, 'jobs');
  for (const partition of partitions) {
    const router = cluster.router(await cluster.leaderOf(partition));
    await cluster.answer(router, router.write(partition, ['a'], { space }));
    router.detach();
  }
  map.change({ kind: 'drop-space', name: 'jobs' }, () => undefined);
  await cluster.until(() => map.cluster.dropped().length === 1, 'the space is dropped');
  return space;
}

/** Moves the partitions' leaders to different nodes. */
async function spread(cluster: HostCluster, partitions: readonly PartitionId[]): Promise<void> {
  const map = leaderOfMap(cluster);
  for (const [at, partition] of partitions.entries()) {
    const others = cluster.others(map);
    const target = present(others[at % others.length], 'there is another node');
    const leader = await cluster.leaderOf(partition);
    if (leader === target) continue;
    cluster.host(leader).handOver(partition, target.id);
    await cluster.until(
      () => target.host?.epochOf(partition) !== undefined,
      'the leadership is transferred',
    );
  }
}

function left(cluster: HostCluster, partition: PartitionId, space: SpaceId): number[] {
  return cluster.nodes
    .filter(({ host }) => host !== undefined)
    .map((node) => cluster.host(node).stateOfPartition(partition).tuples.counts(space).ready);
}

test("only the map's leader asks the leaders of all partitions to drop a space", async (t) => {
  const partitions = partitionIds(4);
  const cluster = await start(4);
  await spread(cluster, partitions);
  const asked = new Map(cluster.nodes.map((node) => [node, handleDrops(cluster, node)]));
  const leader = leaderOfMap(cluster);
  const space = await dropOne(cluster, partitions);
  await cluster.run(1_000);
  for (const each of partitions) t.deepEqual(left(cluster, each, space), [0, 0, 0]);
  for (const node of cluster.nodes) {
    t.deepEqual(cluster.host(node).map.cluster.dropped(), []);
    t.is((asked.get(node)?.length ?? 0) > 0, node === leader);
  }
  t.is(asked.get(leader)?.length, 4, 'one request per partition');
});

test('a new leader of the map continues the drops of the old one', async (t) => {
  const cluster = await start(2);
  const partitions = partitionIds(2);
  await spread(cluster, partitions);
  for (const node of cluster.nodes) handleDrops(cluster, node);
  const first = leaderOfMap(cluster);
  const space = await dropOne(cluster, partitions);
  first.crash(false);
  await cluster.until(
    () => cluster.others(first).some(({ host }) => host?.map.epoch() !== undefined),
    'the map has a new leader',
  );
  t.deepEqual(cluster.host(leaderOfMap(cluster)).map.cluster.dropped(), [space]);
  await cluster.run(3_000);
  for (const node of cluster.others(first)) {
    t.deepEqual(cluster.host(node).map.cluster.dropped(), []);
    t.is(left(cluster, partitions[0] as PartitionId, space)[0], 0);
  }
});

test('a leader rejects writes to a dropped space, even if its own map is older [6.12]', async (t) => {
  const partitions = partitionIds(1);
  const cluster = await start(1);
  await spread(cluster, partitions);
  const leader = await cluster.leaderOf(partitions[0] as PartitionId);
  const map = cluster.host(leaderOfMap(cluster)).map;
  const old = await create(cluster, 'jobs');
  await cluster.until(
    () => cluster.host(leader).map.cluster.space('jobs') !== undefined,
    'the space is known',
  );
  cluster.blockAppends(0, leader.id);
  for (const node of cluster.nodes) handleDrops(cluster, node);
  map.change({ kind: 'drop-space', name: 'jobs' }, () => undefined);
  await cluster.until(() => map.cluster.space('jobs') === undefined, 'the space is dropped');
  await cluster.until(() => !map.cluster.isDropping('jobs'), 'the name is free');
  t.not(await create(cluster, 'jobs'), old);

  t.is(cluster.host(leader).map.cluster.space('jobs')?.id, old, 'the map of this node is outdated');
  const router = cluster.router(leader);
  const write = router.write(partitions[0] as PartitionId, ['a'], { space: old });
  t.like(await cluster.answer(router, write), { kind: 'rejected', reason: 'STALE_MAP' });
  t.is(left(cluster, partitions[0] as PartitionId, old)[0], 0);
});

test('silent partitions are asked again, and then the map, until it has forgotten the space', (t) => {
  const clock = new HandClock();
  const space = 300 as SpaceId;
  let remembered = [space];
  let sent: [PartitionId, DropSpace][] = [];
  let forgotten = 0;
  let deliver: (messages: readonly FromLeader[]) => void = () => undefined;
  const drops = new DroppedSpaces({
    id: 1,
    partitions: {
      send: (to, _from, message) => sent.push([to, message as DropSpace]),
      attach: (router) => {
        deliver = router.deliver;
        return () => undefined;
      },
    },
    map: {
      cluster: { lineage: new Lineage(256), dropped: () => remembered },
      epoch: () => 1 as Term,
      onChange: () => () => undefined,
      change: () => {
        forgotten += 1;
      },
    },
    clock,
  });
  const answer = ([partition, { call }]: [PartitionId, DropSpace]): void =>
    deliver([{ kind: 'done', call, partition, epoch: 1 as Term }]);
  const [late, ...others] = sent;
  if (late === undefined) return t.fail('somebody is asked');
  t.is(others.length, 255);
  t.is(new Set(sent.map(([, { call }]) => call)).size, 256);
  sent = [];
  for (const each of others) answer(each);
  clock.advance(1_000);
  t.deepEqual(sent, [late]);
  t.is(forgotten, 0, 'a partition may still have tuples');
  answer(late);
  answer(late);
  t.is(forgotten, 1);
  clock.advance(1_000);
  t.deepEqual(sent, [late]);
  t.is(forgotten, 2);
  remembered = [];
  clock.advance(10_000);
  t.is(forgotten, 2);
  t.is(clock.timers, 0);
  drops.close();
});
