/** Three hosts with simulated disks and connections. */

import test from 'ava';
import { HostCluster } from '../../../../sim/host-cluster.ts';
import { defaultSpace, operationOf, type TestRouter, tupleOf } from '../../../../sim/host-world.ts';
import type { ClusterNode } from '../../../../sim/partition/cluster-node.ts';
import { present } from '../../../base/assert.ts';
import type {
  CallId,
  GroupId,
  LogIndex,
  PartitionId,
  SessionId,
  Term,
  TimestampMs,
} from '../../../base/ids.ts';
import { raftTickMs, tickMs } from '../../../base/limits.ts';
import { encodeMessage } from '../../../base/wire-fields.ts';
import { StepKind } from '../../../core/raft/configuration-change.ts';
import { Message, MessageKind } from '../../../core/raft/message.ts';
import { Role } from '../../../core/raft/state.ts';
import type { FromLeader } from '../../../schema/gen/coordination.ts';
import { type SessionOperation, writeEntry } from '../../../schema/gen/log.ts';
import { levels } from '../../../schema/levels.ts';
import { LogDamaged } from '../../storage/damage.ts';

const diskHungMs = 10 * raftTickMs;

const p1 = 1 as PartitionId;
const p2 = 2 as PartitionId;

/** The number of ready tuples in a node's own replica. */
function readyCount(node: ClusterNode, partition = p1): number {
  return node.host?.stateOfPartition(partition).tuples.counts(defaultSpace).ready ?? -1;
}

/** Writes one tuple in a session. */
function writeIn(router: TestRouter, operation: SessionOperation): CallId {
  const epoch = router.epochs.get(p1) as Term;
  const tuples = [tupleOf(p1, ['once', operation.sequence])];
  const change = { kind: 'write', space: defaultSpace, tuples } as const;
  return router.send(p1, { kind: 'mutate', operation, epoch, change });
}

/** Opens a session whose home is partition 1. */
async function sessionAt(cluster: HostCluster, leader: ClusterNode): Promise<SessionId> {
  const router = cluster.router(leader);
  const opened = await cluster.answer(router, router.openSession(p1, 60_000));
  if (opened.kind !== 'session-opened') throw new Error(opened.kind);
  return opened.session;
}

/** Writes `count` tuples of about 200 bytes through a leader. */
async function load(
  cluster: HostCluster,
  leader: ClusterNode,
  count: number,
  leaseMs?: number,
): Promise<void> {
  const router = cluster.router(leader);
  for (let from = 0; from < count; from += 10) {
    let call = 0;
    for (let each = from; each < from + 10; each += 1) {
      call = router.write(
        p1,
        ['job', each, 'x'.repeat(200)],
        leaseMs === undefined ? {} : { leaseMs },
      );
    }
    await cluster.answer(router, call);
    await cluster.run(20);
  }
  router.detach();
}

test('a write is answered once a majority has it, and never by a leader without quorum', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const [first, second] = cluster.others(leader) as [ClusterNode, ClusterNode];
  const router = cluster.router(leader);
  cluster.wires.cut(leader.id, first.id, 500);
  const call = router.write(p1, ['a']);
  t.is((await cluster.answer(router, call)).kind, 'result');
  t.is(second.host?.replicaOf(p1)?.lastIndex, leader.host?.replicaOf(p1)?.lastIndex);
  cluster.isolate(leader);
  const alone = router.write(p1, ['b']);
  await cluster.run(5_000);
  t.notDeepEqual(router.kinds(alone), ['result']);
  t.is(leader.host?.epochOf(p1), undefined, 'a leader without a majority does not serve');
  t.deepEqual(cluster.fatal, []);
});

test('if the follower in the majority falls silent, a write waits only for the next tick', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const router = cluster.router(leader);
  const writeMs = async (): Promise<number> => {
    const beganMs = cluster.scheduler.nowMs;
    await cluster.answer(router, router.write(p1, ['a']));
    return cluster.scheduler.nowMs - beganMs;
  };
  const { id, tracker } = present(cluster.host(leader).replicaOf(p1), 'a leader has a replica');
  for (let round = 0; round < 10; round += 1) {
    // After a pause, so that no tick is due for other reasons.
    await cluster.run(raftTickMs + 7 * round);
    let usualMs = await writeMs();
    while (!tracker.members.some(({ isDeferred }) => isDeferred)) usualMs = await writeMs();
    for (const member of tracker.members)
      if (member.id !== id && !member.isDeferred) cluster.blockAppends(p1, member.id);
    const tookMs = await writeMs();
    t.true(tookMs < 2 * (usualMs + tickMs), `${tookMs} ms, and ${usualMs} before`);
    for (const node of cluster.nodes) cluster.place(p1, node.id, node);
    await cluster.agree(p1);
  }
});

test('a deferred follower with a shorter log does not delay a failover', async (t) => {
  for (let seed = 1; seed <= 8; seed += 1) {
    const cluster = await HostCluster.start({ seed });
    const leader = await cluster.leaderOf(p1);
    const others = cluster.others(leader);
    const router = cluster.router(leader);
    const logEnds = (): unknown[] => others.map(({ host }) => host?.replicaOf(p1)?.lastIndex);
    await cluster.run(500);
    while (new Set(logEnds()).size === 1) await cluster.answer(router, router.write(p1, ['a']));
    leader.crash(false);
    await cluster.run(1);
    const beganMs = cluster.scheduler.nowMs;
    cluster.lose(leader, others);
    await cluster.leaderOf(p1, others);
    t.true(cluster.scheduler.nowMs - beganMs < 50, `seed ${seed}`);
  }
});

test('an entry that the other nodes cannot read stops neither them nor the partition', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const others = cluster.others(leader);
  // As if a newer version had written a field without a level.
  const entry = {
    level: levels.levelMax,
    timestampMs: 1 as TimestampMs,
    command: { kind: 'lead' },
  } as const;
  const payload = Uint8Array.of(...encodeMessage(writeEntry, entry), 0xf8, 0x01, 1);
  const replica = cluster.host(leader).replicaOf(p1);
  const index = replica?.propose(payload) as LogIndex;
  const next = await cluster.leaderOf(p1, others);
  const router = cluster.router(next);
  t.is((await cluster.answer(router, router.write(p1, ['a']))).kind, 'result');
  await cluster.agree(p1);
  t.not(replica?.log.entry(index).payload, payload, 'the entry is replaced');
  t.deepEqual(cluster.fatal, []);
});

test('after a leader crash, the next leader returns the result of a resent operation [4.11]', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const session = await sessionAt(cluster, leader);
  const operation = operationOf(session, 1);
  const router = cluster.router(leader);
  const result = await cluster.answer(router, writeIn(router, operation));
  t.is(result.kind, 'result');
  leader.crash(true);
  const next = await cluster.leaderOf(p1, cluster.others(leader));
  const again = cluster.router(next);
  const found = await cluster.answer(again, writeIn(again, operation));
  t.is(found.kind, 'result');
  if (found.kind !== 'result' || result.kind !== 'result') return;
  t.deepEqual(found.result, result.result, 'the result is the same as before');
  t.is(readyCount(next), 1);
});

test('nodes that start together have leaders soon after they connect', async (t) => {
  const cluster = await HostCluster.start();
  for (const node of cluster.nodes) node.crash(true);
  await cluster.boot(...cluster.nodes);
  const connectedUs = cluster.scheduler.nowUs;
  for (const node of cluster.nodes) cluster.host(node).nodeFound();
  await cluster.leaderOf(p1);
  // The election timeout is 1 to 2 s.
  t.true(cluster.scheduler.nowUs - connectedUs < 500_000);
});

test('groups that had no quorum for a while have leaders soon after the nodes connect', async (t) => {
  const cluster = await HostCluster.start({ partitions: 8 });
  for (const node of cluster.nodes) cluster.isolate(node);
  await cluster.run(5_000);
  cluster.heal();
  const connectedUs = cluster.scheduler.nowUs;
  for (const node of cluster.nodes) cluster.host(node).nodeFound();
  for (let id = 1; id <= 8; id += 1) await cluster.leaderOf(id as PartitionId);
  t.true(cluster.scheduler.nowUs - connectedUs < 500_000);
});

test('groups without work rest, and still replace a lost leader soon', async (t) => {
  const cluster = await HostCluster.start();
  const rests = (node: ClusterNode): boolean =>
    [0, p1, p2].every((group) => cluster.host(node).replicaOf(group as GroupId)?.rests === true);
  await cluster.until(() => cluster.nodes.every(rests), 'all groups rest');
  const turns = (): number[] => cluster.nodes.map((node) => cluster.host(node).stats().turns);
  const before = turns();
  await cluster.run(10_000);
  // A tick, the heartbeats of two leaders, and their answers. Ten ticks a second would be 100 turns.
  for (const [at, count] of turns().entries()) t.true(count - (before[at] ?? 0) <= 80);
  const leader = await cluster.leaderOf(p1);
  const others = cluster.others(leader);
  const lostUs = cluster.scheduler.nowUs;
  leader.crash(true);
  cluster.lose(leader, others);
  await cluster.leaderOf(p1, others);
  // The election timeout is 1 to 2 s, and ten times as long for a replica that rests.
  t.true(cluster.scheduler.nowUs - lostUs < 500_000);
});

test('if a leader crashes before it replicates a write, the resent write happens once', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const session = await sessionAt(cluster, leader);
  const operation = operationOf(session, 1);
  const router = cluster.router(leader);
  cluster.isolate(leader);
  const lost = writeIn(router, operation);
  await cluster.run(50);
  t.deepEqual(router.kinds(lost), []);
  leader.crash(false);
  cluster.heal();
  const next = await cluster.leaderOf(p1, cluster.others(leader));
  const again = cluster.router(next);
  t.is((await cluster.answer(again, writeIn(again, operation))).kind, 'result');
  await cluster.boot(leader);
  const [hash, ...others] = await cluster.agree(p1);
  t.true(others.every((other) => other === hash));
  t.is(readyCount(leader), 1);
});

test('a replica with a shortened log does not start, so its vote cannot lose acknowledged writes', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const [behind, cut] = cluster.others(leader) as [ClusterNode, ClusterNode];
  cluster.isolate(behind);
  await load(cluster, leader, 100);
  await cluster.until(() => readyCount(cut) === 100, 'a majority has applied everything');
  for (const node of cluster.nodes) node.crash(true);
  cluster.heal();
  cut.disk.shorten('log/000000000001', 20_000);
  const rejected: unknown[] = [];
  cut.boot().catch((error: unknown) => rejected.push(error));
  await cluster.boot(behind);
  await cluster.run(5_000);
  t.is(behind.host?.epochOf(p1), undefined, 'there is no majority');
  t.true(rejected[0] instanceof LogDamaged);
  await cluster.boot(leader);
  const next = await cluster.leaderOf(p1);
  t.is(readyCount(next), 100);
  t.deepEqual(cluster.fatal, []);
});

test('a read index comes from the current leader, and never from a deposed one', async (t) => {
  const cluster = await HostCluster.start();
  const old = await cluster.leaderOf(p1);
  const told: (LogIndex | undefined)[] = [];
  const ask = (node: ClusterNode): void =>
    cluster.host(node).readIndex(p1, (index) => told.push(index));
  ask(old);
  await cluster.until(() => told.length === 1, 'the leader answers');
  t.is(told[0], old.host?.stateOfPartition(p1).appliedIndex);
  const [follower] = cluster.others(old);
  if (follower === undefined) return t.fail();
  ask(follower);
  t.deepEqual(told.splice(0)[1], undefined, 'a follower gives no index');
  cluster.isolate(old);
  await cluster.run(10);
  ask(old);
  const next = await cluster.leaderOf(p1, cluster.others(old));
  const newer = cluster.router(next);
  t.is((await cluster.answer(newer, newer.write(p1, ['new']))).kind, 'result');
  await cluster.until(() => told.length === 1, 'the old leader steps down');
  t.deepEqual(told, [undefined]);
  ask(next);
  await cluster.until(() => told.length === 2, 'the next leader answers');
  t.is(told[1], next.host?.stateOfPartition(p1).appliedIndex);
});

test('a deposed leader answers no read, even if it does not know that it was deposed (L2)', async (t) => {
  const cluster = await HostCluster.start();
  const old = await cluster.leaderOf(p1);
  const router = cluster.router(old);
  t.is((await cluster.answer(router, router.count(p1))).kind, 'counted');
  cluster.isolate(old);
  await cluster.run(10);
  const asked = router.count(p1);
  const next = await cluster.leaderOf(p1, cluster.others(old));
  const newer = cluster.router(next);
  t.is((await cluster.answer(newer, newer.write(p1, ['new']))).kind, 'result');
  cluster.heal();
  await cluster.run(3_000);
  t.false(router.kinds(asked).includes('counted'), router.kinds(asked).join());
  t.is(old.host?.epochOf(p1), undefined);
  const later = router.count(p1);
  const rejected = await cluster.answer(router, later);
  t.is(rejected.kind, 'not-leader');
  t.is(rejected.epoch, next.host?.epochOf(p1) ?? (0 as Term));
});

test('Raft messages that arrive before a turn take effect before its requests', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const [other] = cluster.others(leader) as [ClusterNode];
  const router = cluster.router(leader);
  const call = router.write(p1, ['a']);
  const host = cluster.host(leader);
  const later = (host.epochOf(p1) ?? 0) + 1;
  host.receiveRaft(p1, new Message(MessageKind.heartbeat, other.id, leader.id, later));
  const answer = await cluster.answer(router, call);
  t.is(answer.kind, 'not-leader');
  t.true(answer.kind === 'not-leader' && answer.definite);
  await cluster.leaderOf(p1);
  t.is(new Set(await cluster.agree(p1)).size, 1);
  t.is(readyCount(leader), 0);
});

test('a follower that is far behind gets a snapshot and converges', async (t) => {
  // Without events, snapshots are smaller than the log that they replace.
  const cluster = await HostCluster.start({ snapshotTailBytes: 4_000, eventBytesMax: 0 });
  const leader = await cluster.leaderOf(p1);
  const [behind] = cluster.others(leader) as [ClusterNode];
  behind.crash(true);
  // Most of the log concerns removed tuples, so the snapshot is much smaller.
  await load(cluster, leader, 1_500, 50);
  await load(cluster, leader, 200);
  t.true((leader.host?.stats().snapshots ?? 0) >= 2);
  await cluster.boot(behind);
  const [hash, ...others] = await cluster.agree(p1);
  t.is(behind.host?.installedCount(p1), 1);
  t.true(others.every((other) => other === hash));
  t.is(readyCount(behind), 200);
  // It also starts from the installed snapshot.
  behind.crash(true);
  await cluster.boot(behind);
  const again = await cluster.agree(p1);
  t.deepEqual(new Set(again), new Set([hash]));
  t.is(behind.host?.installedCount(p1), 0, 'the replica recovers from its own disk');
  t.deepEqual(cluster.fatal, []);
});

test('a follower can continue from the log even if the leader has written another snapshot', async (t) => {
  const cluster = await HostCluster.start({ snapshotTailBytes: 8_000, eventBytesMax: 0 });
  const leader = await cluster.leaderOf(p1);
  const [behind] = cluster.others(leader) as [ClusterNode];
  const newest = (): string | undefined =>
    leader.disk.files().findLast((name) => /^snapshots\/001-.*\d$/.test(name));
  behind.crash(true);
  await load(cluster, leader, 1_500, 50);
  await cluster.boot(behind);
  const host = cluster.host(behind);
  const receive = host.receiveSnapshot.bind(host);
  const arriving: (() => void)[] = [];
  host.receiveSnapshot = async (...args) => void arriving.push(() => void receive(...args));
  await cluster.until(() => arriving.length > 0, 'a snapshot arrives');
  const sent = newest();
  while (newest() === sent) await load(cluster, leader, 10, 50);
  host.receiveSnapshot = receive;
  for (const arrive of arriving) arrive();
  await load(cluster, leader, 10, 50);
  await cluster.agree(p1);
  t.is(host.installedCount(p1), 1);
  t.deepEqual(cluster.fatal, []);
});

test('a node can get a partition of which a crash during a split has left an empty replica', async (t) => {
  const cluster = await HostCluster.start({ nodes: 3 });
  const [node, child] = [cluster.node(3), 9 as PartitionId];
  const create = async (replica: number): Promise<void> => {
    let isMade = false;
    void cluster
      .host(node)
      .replicas.create(child, replica)
      .then((result) => {
        isMade = result;
      });
    await cluster.until(() => isMade, 'the replica is created');
  };
  await cluster.leaderOf(p1);
  await create(3);
  node.crash(true);
  await cluster.boot(node);
  t.is(cluster.host(node).replicaOf(child), undefined, 'an empty child does not start');
  await create(4);
  t.is(cluster.host(node).replicaOf(child)?.id, 4);
  t.deepEqual(cluster.fatal, []);
});

test('a replica can be added as a learner, promoted, and removed without leaving files', async (t) => {
  const cluster = await HostCluster.start({
    nodes: 4,
    initialMembers: 3,
    snapshotTailBytes: 4_000,
  });
  const joiner = cluster.node(4);
  await load(cluster, await cluster.leaderOf(p1), 60);
  await cluster.boot(joiner);
  const create = async (replica: number): Promise<void> => {
    cluster.place(1, replica, joiner);
    let isMade = false;
    void cluster
      .host(joiner)
      .replicas.create(p1, replica)
      .then((result) => {
        isMade = result;
      });
    await cluster.until(() => isMade, 'the replica is created');
    await cluster.change(p1, { kind: StepKind.learner, replica });
    await cluster.change(p1, { kind: StepKind.voter, replica });
  };
  await create(4);
  t.is(new Set(await cluster.agree(p1)).size, 1);
  t.is(readyCount(joiner), 60);
  const { configuration } = cluster.host(joiner).replicaOf(p1) ?? {};
  t.deepEqual(configuration?.voters, [1, 2, 3, 4]);

  t.true(filesOf(joiner).length > 0, 'the new replica has a snapshot');
  joiner.crash(true);
  await cluster.boot(joiner);
  await cluster.change(p1, { kind: StepKind.remove, replica: 4 });
  await cluster.run(3_000);
  await bury(cluster, joiner);
  t.is(joiner.host?.replicaOf(p1), undefined);
  t.deepEqual(filesOf(joiner), []);

  // A later replica has a higher id and starts empty, in a process that had recovered the first
  // one.
  await create(5);
  t.is(new Set(await cluster.agree(p1)).size, 1);
  t.is(readyCount(joiner), 60);
  t.deepEqual(cluster.host(joiner).replicaOf(p1)?.configuration.voters, [1, 2, 3, 5]);
  joiner.crash(true);
  await cluster.boot(joiner);
  t.is(new Set(await cluster.agree(p1)).size, 1);

  // An initial member whose replica was removed does not create a new one.
  const initialMember = cluster.node(3);
  await cluster.change(p1, { kind: StepKind.remove, replica: 3 });
  await cluster.run(3_000);
  await bury(cluster, initialMember);
  t.deepEqual(filesOf(initialMember), []);
  initialMember.crash(true);
  await cluster.boot(initialMember);
  await cluster.run(2_000);
  t.is(initialMember.host?.replicaOf(p1), undefined);
  t.deepEqual(filesOf(initialMember), []);
  t.deepEqual(cluster.fatal, []);
});

/** Removes a node's replica of partition 1. */
async function bury(cluster: HostCluster, node: ClusterNode): Promise<void> {
  let isBuried = false;
  const burial = cluster.host(node).replicas.remove(p1);
  void burial.then(() => {
    isBuried = true;
  });
  await cluster.until(() => isBuried, 'the replica is removed');
}

/** Snapshots of partition 1 in a node's data folder. */
function filesOf(node: ClusterNode): readonly string[] {
  return node.disk.files().filter((name) => name.startsWith('snapshots/001-'));
}

for (const machine of [false, true]) {
  const how = machine ? 'after a power cut of all nodes' : 'after all processes were killed';
  test(`${how}, all acknowledged writes exist, and terms continue`, async (t) => {
    const cluster = await HostCluster.start({ snapshotTailBytes: 4_000 });
    for (let life = 1; life <= 3; life += 1) {
      const leader = await cluster.leaderOf(p1);
      const epoch = leader.host?.epochOf(p1) ?? 0;
      await load(cluster, leader, 40);
      for (const node of cluster.nodes) node.crash(machine);
      await cluster.boot(...cluster.nodes);
      const next = await cluster.leaderOf(p1);
      t.true((next.host?.epochOf(p1) ?? 0) > epoch);
      t.is(new Set(await cluster.agree(p1)).size, 1);
      t.is(readyCount(next), 40 * life);
    }
    t.deepEqual(cluster.fatal, []);
  });
}

test('a cluster is bootstrapped once, with one id, in whatever order its initial members start', async (t) => {
  const cluster = new HostCluster({ seed: 5 });
  await cluster.boot(cluster.node(2));
  await cluster.run(5_000);
  t.false(
    cluster.host(cluster.node(2)).map.cluster.bootstrapped,
    'a single initial member of three bootstraps no cluster',
  );
  await cluster.boot(cluster.node(1));
  await cluster.leaderOf(p1);
  await cluster.boot(cluster.node(3));
  const ids = (): Set<string> =>
    new Set(cluster.nodes.map(({ host }) => host?.map.cluster.clusterId ?? ''));
  await cluster.until(() => ids().size === 1 && !ids().has(''), 'all nodes know the cluster id');
  const [id] = ids();
  for (const node of cluster.nodes) node.crash(true);
  await cluster.boot(...cluster.nodes);
  await cluster.leaderOf(p2);
  t.deepEqual([...ids()], [id]);
  // A repeated bootstrap adds no entries: the initial members are voters in both groups.
  for (const node of cluster.nodes) {
    t.deepEqual(node.host?.replicaOf(0 as GroupId)?.configuration.voters, [1, 2, 3]);
    t.deepEqual(node.host?.replicaOf(p1)?.configuration.voters, [1, 2, 3]);
  }
});

test('initial members that lose power at any disk call of their first start still bootstrap one cluster', async (t) => {
  const cuts = { starting: 0, bootstrap: 0, electing: 0 };
  for (let cut = 1; ; cut += 1) {
    const cluster = new HostCluster({ seed: cut, partitions: 1 });
    const [one, two] = [cluster.node(1), cluster.node(2)];
    let calls = 0;
    for (const { disk } of [one, two]) {
      disk.onCall = () => {
        calls += 1;
      };
    }
    for (const node of cluster.nodes) void node.boot();
    const isServed = (): boolean =>
      cluster.nodes.some(({ host }) => host?.epochOf(p1) !== undefined);
    await cluster.until(() => calls >= cut || isServed(), 'the step of the power cut is reached');
    if (calls < cut) break;
    if (cluster.nodes.some(({ host }) => host === undefined)) cuts.starting += 1;
    else if (cluster.nodes.every(({ host }) => host?.replicaOf(p1) === undefined))
      cuts.bootstrap += 1;
    else cuts.electing += 1;
    for (const node of [one, two]) {
      node.disk.onCall = undefined;
      node.crash(true);
    }
    await cluster.boot(one, two);
    const leader = await cluster.leaderOf(p1);
    const router = cluster.router(leader);
    t.is((await cluster.answer(router, router.write(p1, ['a']))).kind, 'result', `cut ${cut}`);
    const hasAll = ({ host }: ClusterNode): boolean => host?.replicaOf(p1) !== undefined;
    await cluster.until(() => cluster.nodes.every(hasAll), 'all nodes have the partition');
    t.is(new Set(await cluster.agree(p1)).size, 1);
    const ids = new Set(cluster.nodes.map(({ host }) => host?.map.cluster.clusterId));
    t.is(ids.size, 1, `cut ${cut}: ${[...ids].join()}`);
    t.deepEqual(cluster.fatal, []);
  }
  t.true(cuts.starting > 20);
  t.true(cuts.bootstrap > 10);
  t.true(cuts.electing > 10);
});

test('a joining node bootstraps nothing, and the commit index is written in time', async (t) => {
  const cluster = await HostCluster.start({ nodes: 4, initialMembers: 3 });
  const leader = await cluster.leaderOf(p1);
  const router = cluster.router(leader);
  await cluster.answer(router, router.write(p1, ['a']));
  await cluster.run(2_500);
  const committed = cluster.nodes.slice(0, 3).map((node) => node.host?.replicaOf(p1)?.committed);
  t.is(new Set(committed).size, 1);
  for (const node of cluster.nodes.slice(0, 3)) node.crash(true);
  await cluster.boot(...cluster.nodes.slice(0, 2));
  // Before any election, the commit index is read from disk.
  for (const node of cluster.nodes.slice(0, 2)) {
    t.is(node.host?.stateOfPartition(p1).appliedIndex, committed[0] as LogIndex);
  }
});

test("a leadership's timestamps start at the median of the voters' clocks [4.24]", async (t) => {
  const base = 1_700_000_000_000;
  const cluster = await HostCluster.start({ wallMs: [base, base + 1_000_000_000, base + 500] });
  for (let life = 0; life < 4; life += 1) {
    const leader = await cluster.leaderOf(p1);
    const router = cluster.router(leader);
    await cluster.answer(router, router.write(p1, [life]));
    const timestampMs = leader.host?.stateOfPartition(p1).timestampMs ?? 0;
    const trueMs = base + cluster.scheduler.nowMs;
    t.true(timestampMs > trueMs - 5_000, `${timestampMs - trueMs}`);
    t.true(timestampMs < trueMs + 5_000, `${timestampMs - trueMs}`);
    const [target] = cluster.others(leader) as [ClusterNode];
    leader.host?.handOver(p1, target.id);
    await cluster.until(
      () => target.host?.epochOf(p1) !== undefined,
      'the leadership is transferred',
    );
  }
});

/** The kinds of the answers to these calls. */
function kindsOf(
  router: TestRouter,
  calls: readonly CallId[],
): Set<FromLeader['kind'] | undefined> {
  return new Set(calls.map((call) => router.last(call)?.kind));
}

test('a leadership transfer under load answers all admitted calls, and rejects others with not-leader', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const [target] = cluster.others(leader) as [ClusterNode];
  const router = cluster.router(leader);
  const before = [1, 2, 3, 4, 5].map((each) => router.write(p1, ['before', each]));
  await cluster.run(0.3);
  leader.host?.handOver(p1, target.id);
  const after = [1, 2, 3].map((each) => router.write(p1, ['after', each]));
  await cluster.until(
    () => target.host?.epochOf(p1) !== undefined,
    'the leadership is transferred',
  );
  await cluster.run(500);
  t.deepEqual(kindsOf(router, before), new Set(['result'] as const));
  t.deepEqual(kindsOf(router, after), new Set(['not-leader'] as const));
  t.is(new Set(await cluster.agree(p1)).size, 1);
  t.is(readyCount(target), 5);
});

test('an isolated leader can close, and leaves calls in doubt unanswered', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const router = cluster.router(leader);
  cluster.isolate(leader);
  const call = router.write(p1, ['a']);
  await cluster.run(20);
  let isClosed = false;
  void cluster
    .host(leader)
    .close()
    .then(() => {
      isClosed = true;
    });
  await cluster.until(() => isClosed, 'the host is closed');
  t.false(router.kinds(call).includes('result'));
  t.deepEqual(cluster.fatal, []);
});

test("the map's leader announces itself, and the next one does so when it begins to serve", async (t) => {
  const cluster = await HostCluster.start();
  const leading = (): ClusterNode[] =>
    cluster.nodes.filter(({ host }) => host?.map.epoch() !== undefined);
  await cluster.until(() => leading().length === 1, 'the map has a leader');
  const [leader] = leading() as [ClusterNode];
  const epoch = cluster.host(leader).map.epoch() as Term;
  const heard: { readonly id: number; readonly epoch: Term; readonly now: Term | undefined }[] = [];
  const cancels = cluster.nodes.map((node) => {
    const { map } = cluster.host(node);
    return map.onServing((begun) => heard.push({ id: node.id, epoch: begun, now: map.epoch() }));
  });
  leader.crash(true);
  await cluster.until(() => leading().length === 1, 'the map has a new leader');
  const [next] = leading() as [ClusterNode];
  t.not(next, leader);
  const now = cluster.host(next).map.epoch() as Term;
  t.true(now > epoch);
  t.deepEqual(heard, [{ id: next.id, epoch: now, now }]);
  for (const cancel of cancels) cancel();
  await cluster.boot(leader);
  next.crash(true);
  await cluster.until(() => leading().length === 1, 'the map has a third leader');
  t.is(heard.length, 1, 'a cancelled callback does not run');
});

/** Milliseconds until one of these nodes serves a partition. */
async function servedAfterMs(
  cluster: HostCluster,
  among: readonly ClusterNode[],
  partition = p1,
): Promise<number> {
  const fromUs = cluster.scheduler.nowUs;
  await cluster.leaderOf(partition, among);
  return (cluster.scheduler.nowUs - fromUs) / 1000;
}

for (const seed of [1, 2, 3, 4, 5]) {
  test(`a leader whose connections broke is replaced long before an election timeout (${seed})`, async (t) => {
    const cluster = await HostCluster.start({ seed });
    await cluster.run(seed * 170);
    const leader = await cluster.leaderOf(p1);
    const others = cluster.others(leader);
    leader.crash(true);
    cluster.lose(leader, others);
    t.true((await servedAfterMs(cluster, others)) < 200);
  });
}

test('a broken connection to a living leader changes nothing', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const [other] = cluster.others(leader) as [ClusterNode];
  const epoch = cluster.host(leader).epochOf(p1);
  cluster.lose(leader, [other]);
  t.is(cluster.host(other).replicaOf(p1)?.lead, 0);
  await cluster.run(3_000);
  t.is(cluster.host(leader).epochOf(p1), epoch);
  t.is(cluster.host(other).replicaOf(p1)?.lead, leader.id);
});

test('groups that lose the same leader spread evenly over the remaining nodes', async (t) => {
  const cluster = await HostCluster.start({ partitions: 8, seed: 3 });
  const [first, ...others] = cluster.nodes as [ClusterNode, ClusterNode, ClusterNode];
  for (let id = 1; id <= 8; id += 1) {
    const partition = id as PartitionId;
    const leader = await cluster.leaderOf(partition);
    if (leader !== first) leader.host?.handOver(partition, first.id);
    await cluster.leaderOf(partition, [first]);
  }
  first.crash(true);
  cluster.lose(first, others);
  const counts = new Map<ClusterNode, number>();
  for (let id = 1; id <= 8; id += 1) {
    const leader = await cluster.leaderOf(id as PartitionId, others);
    counts.set(leader, (counts.get(leader) ?? 0) + 1);
  }
  t.deepEqual([...counts.values()], [4, 4]);
});

test('a leader with a hung disk loses its leaderships, and follows again when the disk recovers', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const others = cluster.others(leader);
  const router = cluster.router(leader);
  await cluster.answer(router, router.write(p1, ['before']));
  leader.disk.hang();
  router.write(p1, ['in flight']);
  const tookMs = await servedAfterMs(cluster, others);
  t.true(tookMs >= diskHungMs, `${tookMs}`);
  t.true(tookMs < diskHungMs + 200, `${tookMs}`);
  const next = await cluster.leaderOf(p1, others);
  const there = cluster.router(next);
  await cluster.answer(there, there.write(p1, ['after']));
  // It could campaign and win for a long time, but must not.
  const term = cluster.host(next).replicaOf(p1)?.term;
  await cluster.run(8_000);
  t.is(cluster.host(next).replicaOf(p1)?.term, term);
  t.is(cluster.host(leader).epochOf(p1), undefined);
  leader.disk.answer();
  await cluster.until(() => readyCount(leader) === 3, 'the replica catches up');
  t.is(new Set(await cluster.agree(p1)).size, 1);
});

test('with a longer heartbeat, a leader survives a longer silence of its network or disk', async (t) => {
  const silentMs = 2_500;
  for (const [heartbeatMs, survives] of [
    [raftTickMs, false],
    [300, true],
  ] as const) {
    for (const fault of ['network', 'disk']) {
      const cluster = await HostCluster.start({ heartbeatMs });
      const leader = await cluster.leaderOf(p1);
      const epoch = cluster.host(leader).epochOf(p1);
      if (fault === 'network') cluster.isolate(leader);
      else leader.disk.hang();
      cluster.router(leader).write(p1, ['in flight']);
      await cluster.run(silentMs);
      cluster.heal();
      leader.disk.answer();
      await cluster.run(silentMs);
      const next = await cluster.leaderOf(p1);
      t.is(cluster.host(next).epochOf(p1) === epoch, survives, `${fault}, ${heartbeatMs} ms`);
    }
  }
});

test('a busy disk that makes progress costs no leadership', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const epoch = cluster.host(leader).epochOf(p1);
  const router = cluster.router(leader);
  const large = new Uint8Array(20_000);
  const calls = Array.from({ length: 100 }, (_, each) => router.write(p1, [each, large]));
  // Each call takes a small part of the timeout of a hung disk, and all together far more.
  for (let each = 0; each < 200; each += 1) {
    leader.disk.hang();
    await cluster.run(0.02 * diskHungMs);
    leader.disk.answer();
  }
  for (const call of calls) await cluster.answer(router, call);
  t.is(cluster.host(leader).epochOf(p1), epoch);
});

test('if no other node can lead, a leader with a hung disk continues when the disk recovers', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const others = cluster.others(leader);
  for (const other of others) other.crash(true);
  leader.disk.hang();
  const router = cluster.router(leader);
  router.write(p1, ['a']);
  await cluster.run(5_000);
  leader.disk.answer();
  await cluster.boot(...others);
  const next = await cluster.leaderOf(p1);
  const there = cluster.router(next);
  await cluster.answer(there, there.write(p1, ['b']));
  t.deepEqual(cluster.fatal, []);
});

test('a replica with a hung disk does not campaign, because it could not store its own vote', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const [hung, other] = cluster.others(leader) as [ClusterNode, ClusterNode];
  hung.disk.hang();
  const router = cluster.router(leader);
  await cluster.answer(router, router.write(p1, ['a']));
  await cluster.run(2 * diskHungMs);
  leader.crash(true);
  const replica = cluster.host(hung).replicaOf(p1);
  for (let each = 0; each < 50; each += 1) {
    await cluster.run(100);
    t.is(replica?.status().role, Role.follower);
  }
  hung.disk.answer();
  t.true([hung, other].includes(await cluster.leaderOf(p1, [hung, other])));
});

test('a follower from which events are read applies committed entries quickly, without more entries or a heartbeat', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const router = cluster.router(leader);
  // A heartbeat was just sent, so the next one is far away.
  await cluster.answer(router, router.write(p1, ['first']));
  await cluster.run(raftTickMs);
  const [read, other] = cluster.others(leader).map((node) => cluster.host(node));
  read?.onApplied(p1, () => undefined);
  const call = router.write(p1, ['a']);
  await cluster.answer(router, call);
  const index = cluster.host(leader).stateOfPartition(p1).appliedIndex;
  const applied = () =>
    [read, other].map((host) => host?.stateOfPartition(p1).appliedIndex === index);
  t.deepEqual(applied(), [false, false]);
  await cluster.run(12);
  t.deepEqual(applied(), [true, false]);
});

test('any node can restart as soon as a failed entry is reported as skipped [10.16]', async (t) => {
  const cluster = await HostCluster.start({ onBug: () => undefined });
  const leader = await cluster.leaderOf(p1);
  const stateOn = (node: ClusterNode) => cluster.host(node).stateOfPartition(p1);
  for (const node of cluster.nodes)
    stateOn(node).tuples.add = () => {
      throw new TypeError('a bug');
    };
  cluster.router(leader).write(p1, ['job', 1]);
  await cluster.until(() => cluster.nodes.every((node) => stateOn(node).isStopped), 'all stop');
  const isSkipped = (): boolean =>
    cluster.nodes.some((node) => cluster.host(node).skipFailedEntry(p1) !== undefined);
  while (!isSkipped()) await cluster.run(1);

  for (const node of cluster.nodes) node.crash(false);
  await cluster.boot(...cluster.nodes);
  await cluster.leaderOf(p1);
  await cluster.agree(p1);
  t.deepEqual(
    cluster.nodes.map((node) => [readyCount(node), cluster.host(node).installedCount(p1)]),
    cluster.nodes.map(() => [0, 0]),
  );
});
