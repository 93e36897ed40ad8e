/** Full nodes in a cluster of three. */
import test from 'ava';
import { HostCluster } from '../../../../../sim/host-cluster.ts';
import type { ClusterNode } from '../../../../../sim/partition/cluster-node.ts';
import type { GroupId, PartitionId } from '../../../../base/ids.ts';
import { mapGroup } from '../../../../core/cluster/placement-table.ts';
import type { PartitionState } from '../../../../core/partition/partition-state.ts';
import { configurationOf } from '../../../../core/raft/configuration.ts';
import {
  Entry,
  EntryKind,
  entriesBytes,
  Message,
  MessageKind,
  noBytes,
} from '../../../../core/raft/message.ts';
import type { Full } from '../../../../schema/gen/coordination.ts';
import type { Peers } from '../../ports/peers.ts';
import type { AnyGroup } from '../../raft-groups/groups.ts';
import { FullNode } from '../full-disk-or-memory.ts';

const p1 = 1 as PartitionId;
const p2 = 2 as PartitionId;
const text = 'x'.repeat(8_000);
/** A lease that lasts longer than any test. */
const longMs = 3_600_000;

/**
 * Writes a tuple through the leader, and retries if that has changed. Returns `result` or the
 * rejection.
 */
async function write(cluster: HostCluster, leaseMs = longMs): Promise<string> {
  for (;;) {
    const router = cluster.router(await cluster.leaderOf(p1));
    const answer = await cluster.answer(router, router.write(p1, [text], { leaseMs }));
    router.detach();
    if (answer.kind === 'rejected') return answer.reason;
    if (answer.kind !== 'not-leader') return answer.kind;
  }
}

/** Writes until a write is rejected, or `countMax` are done. Returns the last answer. */
async function writeMany(
  cluster: HostCluster,
  countMax: number,
  leaseMs = longMs,
): Promise<string> {
  let answer = 'result';
  for (let each = 0; each < countMax && answer === 'result'; each += 1)
    answer = await write(cluster, leaseMs);
  return answer;
}

function fill({ disk }: ClusterNode): void {
  disk.capacityBytes = disk.usedBytes();
}

function drain({ disk }: ClusterNode): void {
  disk.capacityBytes = Number.POSITIVE_INFINITY;
}

test('a node with a full disk transfers its leaderships before it rejects a write', async (t) => {
  const cluster = await HostCluster.start();
  const full = await cluster.leaderOf(p1);
  const others = cluster.others(full);
  if ((await cluster.leaderOf(p2)) !== full) {
    cluster.host(await cluster.leaderOf(p2)).handOver(p2, full.id);
    await cluster.leaderOf(p2, [full]);
  }
  fill(full);
  t.is(await writeMany(cluster, 100), 'result');
  t.is(cluster.host(full).full, 'disk');
  t.true(others.includes(await cluster.leaderOf(p1)));
  t.true(others.includes(await cluster.leaderOf(p2)), 'idle groups also transfer their leadership');
});

test('if all disks are full, writes fail at once, and leaders stay', async (t) => {
  const cluster = await HostCluster.start();
  for (const node of cluster.nodes) fill(node);
  t.is(await writeMany(cluster, 200), 'DISK_FULL');
  await cluster.run(1_000);
  const epochs = (): unknown[] => cluster.nodes.map(({ host }) => host?.epochOf(p1));
  const before = epochs();
  await cluster.run(10_000);
  t.deepEqual(epochs(), before);
  const fromMs = cluster.scheduler.nowMs;
  t.is(await write(cluster), 'DISK_FULL');
  t.true(cluster.scheduler.nowMs - fromMs < 100);
  for (const node of cluster.nodes) drain(node);
  await cluster.run(3_000);
  t.is(await write(cluster), 'result');
});

test('if only one of three nodes has room, writes fail and takes work', async (t) => {
  const cluster = await HostCluster.start();
  const [one, two, three] = cluster.nodes as [ClusterNode, ClusterNode, ClusterNode];
  fill(one);
  fill(two);
  t.is(await writeMany(cluster, 200), 'DISK_FULL');
  t.is(await cluster.leaderOf(p1), three, 'the full nodes have transferred their leaderships');
  t.is(cluster.host(three).full, undefined);
  const router = cluster.router(three);
  const opened = await cluster.answer(router, router.openSession(p1));
  t.is(opened.kind, 'session-opened', 'an entry without data is accepted');
  drain(one);
  await cluster.run(3_000);
  t.is(await write(cluster), 'result');
});

test('while a node is away, the caller retries until it is clear that room is lacking', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const [full, away] = cluster.others(leader) as [ClusterNode, ClusterNode];
  fill(full);
  t.is(await writeMany(cluster, 100), 'result');
  await cluster.until(() => cluster.host(full).full === 'disk', 'the disk is full');
  away.crash(false);
  t.is(await write(cluster), 'NO_LEADER');
  await cluster.run(11_000);
  t.is(await write(cluster), 'DISK_FULL');
  await cluster.boot(away);
  await cluster.run(3_000);
  t.is(await write(cluster), 'result');
});

test('a full follower does not block commits, and catches up when it has room', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const [full] = cluster.others(leader) as [ClusterNode];
  fill(full);
  t.is(await writeMany(cluster, 400), 'result');
  drain(full);
  t.is(new Set(await cluster.agree(p1)).size, 1);
  t.deepEqual(cluster.fatal, []);
});

test('a follower that its own replicas have filled catches up once their tuples are gone', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const [small] = cluster.others(leader) as [ClusterNode];
  small.disk.capacityBytes = small.disk.usedBytes() + 1_000_000;
  const leaseMs = 10_000;
  t.is(await writeMany(cluster, 400, leaseMs), 'result');
  t.is(cluster.host(small).full, 'disk');
  const applied = (node: ClusterNode): number =>
    cluster.host(node).stateOfPartition(p1).appliedIndex;
  t.true(applied(small) < applied(leader) - 100, 'the full node is behind');
  // Its leader keeps entries for it for a minute, then sends a snapshot.
  await cluster.run(leaseMs + 60_000);
  await cluster.until(() => cluster.host(small).full === undefined, 'the disk has room');
  t.is(new Set(await cluster.agree(p1)).size, 1);
  t.deepEqual(cluster.fatal, []);
});

test('a full follower that its group needs keeps room for the snapshot that frees its disk', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const [small, other] = cluster.others(leader) as [ClusterNode, ClusterNode];
  small.disk.capacityBytes = small.disk.usedBytes() + 1_000_000;
  const leaseMs = 10_000;
  t.is(await writeMany(cluster, 400, leaseMs), 'result');
  t.is(cluster.host(small).full, 'disk');
  // Without the other node, the group waits until the full follower has caught up.
  other.crash(false);
  await cluster.run(5_000);
  await cluster.boot(other);
  await cluster.run(leaseMs + 60_000);
  await cluster.until(() => cluster.host(small).full === undefined, 'the disk has room');
  t.is(new Set(await cluster.agree(p1)).size, 1);
  t.deepEqual(cluster.fatal, []);
});

test('tuples can still be removed if all disks are full and one follower is behind', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const [small] = cluster.others(leader) as [ClusterNode];
  small.disk.capacityBytes = small.disk.usedBytes() + 1_000_000;
  const leaseMs = 20_000;
  t.is(await writeMany(cluster, 300, leaseMs), 'result');
  for (const node of cluster.others(small)) fill(node);
  t.is(await writeMany(cluster, 200, leaseMs), 'DISK_FULL');
  await cluster.run(leaseMs + 5_000);
  const state = cluster.host(await cluster.leaderOf(p1)).stateOfPartition(p1);
  t.is(state.tuples.counts().ready, 0);
  t.deepEqual(cluster.fatal, []);
});

/**
 * What a full node does with the entries of a group with three replicas, of which it has the first.
 */
function fullFollower(rooms: Record<number, ReturnType<Peers['roomAt']>>, logRoomBytes = 10_000) {
  const peers = {
    roomChanged: () => undefined,
    roomAt: (_: GroupId, voter: number) => rooms[voter],
  } as unknown as Peers;
  const room = new FullNode({
    fullNow: () => 'disk',
    logRoomBytes: () => logRoomBytes,
    segmentBytes: 10_000,
    groups: () => [],
    states: () => [],
    peers,
    onWarning: () => undefined,
  });
  room.poll(0);
  return (nowMs: number, index: number, commit: number, id: number = p1): boolean => {
    const append = new Message(MessageKind.append, 2, 1, 5);
    append.entries = [new Entry(5, index, EntryKind.normal, noBytes)];
    append.commit = commit;
    const replica = { id: 1, configuration: configurationOf([1, 2, 3]) };
    return room.ignores({ id, replica } as unknown as AnyGroup, append, nowMs);
  };
}

test('a full follower ignores entries that the others commit without it', (t) => {
  const ignores = fullFollower({ 2: 'room', 3: 'room' });
  t.true(ignores(0, 10, 9));
  t.true(ignores(200, 10, 10));
  t.true(ignores(5_000, 11, 10), 'the others have committed all earlier entries');
  t.false(ignores(5_000, 10, 10, mapGroup), 'the cluster map is always stored');
});

test('a full follower stores entries that the others do not commit', (t) => {
  const ignores = fullFollower({ 2: 'room', 3: 'room' });
  t.true(ignores(0, 10, 9));
  t.false(ignores(1_000, 10, 9));
  t.false(ignores(1_100, 11, 10), 'it continues to store for a while');
  t.true(ignores(30_000, 12, 11), 'it tries again to ignore entries');
});

test('a full follower stores entries if the others are full or unreachable', (t) => {
  const oneFull = fullFollower({ 2: 'room', 3: 'disk' });
  t.false(oneFull(0, 10, 9));
  t.true(oneFull(0, 10, 10), 'it ignores entries that the others have committed');
  const oneAway = fullFollower({ 2: 'room', 3: 'away' });
  t.false(oneAway(0, 10, 9));
  t.false(oneAway(0, 10, 10), 'if a node is away, it must catch up');
});

test('a full follower stores new entries, but does not use its last log space to catch up', (t) => {
  const rooms = { 2: 'room', 3: 'away' } as const;
  const bytes = entriesBytes([new Entry(5, 1, EntryKind.normal, noBytes)]);
  const ignores = fullFollower(rooms, 5_000 + 2 * bytes);
  t.deepEqual(
    [1, 2, 3].map((index) => ignores(0, index, 9)),
    [false, false, true],
  );
  t.false(ignores(0, 10, 9));
});

test('a full follower that its group needs uses its last log space to catch up if it lacks little', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const [full, other] = cluster.others(leader) as [ClusterNode, ClusterNode];
  fill(full);
  t.is(await writeMany(cluster, 10), 'result');
  const router = cluster.router(leader);
  const open = async (): Promise<string> => {
    const session = { kind: 'open-session', leaseMs: longMs, name: 'x'.repeat(100) } as const;
    return (await cluster.answer(router, router.send(p1, session))).kind;
  };
  const applied = (node: ClusterNode): number =>
    cluster.host(node).stateOfPartition(p1).appliedIndex;
  // Without the other node, the full one stores new entries in its last log space.
  other.crash(false);
  for (let each = 0; each < 400; each += 1) await open();
  await cluster.boot(other);
  await cluster.run(2_000);
  await open();
  await cluster.run(2_000);
  t.is(cluster.host(full).full, 'disk');
  t.is(applied(full), applied(leader) - 1, 'the full node lacks one entry');
  other.crash(false);
  t.is(await open(), 'session-opened');
});

test('the reserve for workers counts what was added since the node became full [10.4]', (t) => {
  const slabs = { liveBytes: 5_000 };
  const state = {
    tuples: { slabs, count: 0 },
    jobs: { bytes: 0 },
    waits: { bytes: 0 },
  } as unknown as PartitionState;
  let full: Full | undefined = 'disk';
  let logRoomBytes = 10_000;
  const room = new FullNode({
    fullNow: () => full,
    logRoomBytes: () => logRoomBytes,
    segmentBytes: 10_000,
    groups: () => [{} as AnyGroup],
    states: () => [state],
    peers: undefined,
    onWarning: () => undefined,
  });
  const usedAfter = (bytes: number, now: Full | undefined): number => {
    slabs.liveBytes += bytes;
    full = now;
    room.poll(0);
    return room.usedReserveBytes;
  };
  t.is(usedAfter(0, 'memory'), 0);
  t.is(usedAfter(700, 'memory'), 700);
  t.is(usedAfter(-200, 'disk'), 500);
  usedAfter(900, undefined);
  t.is(usedAfter(0, 'disk'), 0);
  logRoomBytes = 1_000;
  t.is(usedAfter(0, 'disk'), Number.POSITIVE_INFINITY);
});
