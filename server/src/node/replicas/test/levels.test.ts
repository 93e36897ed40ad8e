/** Clusters whose level changes. A level is in effect on each node when it has applied the change. */

import test from 'ava';
import { HostCluster } from '../../../../sim/host-cluster.ts';
import {
  defaultSpace,
  HostWorld,
  operationOf,
  taggedWith,
  tupleOf,
} from '../../../../sim/host-world.ts';
import type { ClusterNode } from '../../../../sim/partition/cluster-node.ts';
import { nextLevel, supportLevelsUpTo } from '../../../../test/supported-levels.ts';
import { present } from '../../../base/assert.ts';
import type { CallId, PartitionId, SessionId, TimestampMs } from '../../../base/ids.ts';
import { encodeMessage } from '../../../base/wire-fields.ts';
import type { Row } from '../../../core/partition/store/rows.ts';
import { completing, numbered, writing } from '../../../core/partition/test/testing-changes.ts';
import type { MapOutcome } from '../../../schema/gen/coordination.ts';
import { writeEntry } from '../../../schema/gen/log.ts';
import type { MapCommand } from '../../../schema/gen/map.ts';
import { LevelTooLow, levels } from '../../../schema/levels.ts';

const p1 = 1 as PartitionId;
const p2 = 2 as PartitionId;
supportLevelsUpTo(nextLevel);
const { levelMin: low, levelMax: high } = levels;

/** Changes the map through its leader, which is one of these nodes. */
async function change(
  cluster: HostCluster,
  command: MapCommand,
  nodes: readonly ClusterNode[] = cluster.nodes,
): Promise<MapOutcome | undefined> {
  const leader = (): ClusterNode | undefined =>
    nodes.find(({ host }) => host?.map.epoch() !== undefined);
  await cluster.until(() => leader() !== undefined, 'the map has a leader');
  let outcome: MapOutcome | undefined;
  leader()?.host?.map.change(command, (found) => {
    outcome = found;
  });
  await cluster.until(() => outcome !== undefined, 'the map is changed');
  return outcome;
}

async function setLevel(
  cluster: HostCluster,
  level: number,
  nodes: readonly ClusterNode[] = cluster.nodes,
): Promise<void> {
  await change(cluster, { kind: 'set-level', level, held: false }, nodes);
  await cluster.until(
    () => nodes.every(({ host }) => host?.dataLevel === level),
    `the data of all nodes has level ${level}`,
  );
}

test('a node that was away while the level was lowered gets no data of the higher level', async (t) => {
  const cluster = await HostCluster.start();
  t.is(cluster.nodes[0]?.host?.map.cluster.level, high, 'a new cluster has the highest level');
  await setLevel(cluster, low);
  const leader = await cluster.leaderOf(p1);
  const [away] = cluster.others(leader) as [ClusterNode];
  const others = cluster.others(away);
  cluster.isolate(away);
  await setLevel(cluster, high, others);
  const router = cluster.router(await cluster.leaderOf(p1, others));
  await cluster.answer(router, router.write(p1, ['a']));
  await setLevel(cluster, low, others);
  t.is(away.host?.dataLevel, low);
  cluster.heal();
  const { host } = away;
  let highest = 0;
  await cluster.until(() => {
    highest = Math.max(highest, host?.dataLevel ?? 0);
    const applied = cluster.nodes.map((node) => node.host?.stateOfPartition(p1).appliedIndex);
    return new Set(applied).size === 1;
  }, 'the node has caught up');
  t.is(highest, low);
  t.deepEqual(cluster.fatal, []);
});

test('a single node knows its level while it writes', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 1 });
  const router = world.router(host);
  const seen = new Set<number>();
  for (let each = 0; each < 100; each += 1) {
    // The second payload of each turn begins elsewhere in the buffer.
    for (const size of [each, 1]) router.write(p1, ['x'.repeat(size)]);
    await world.time.run(0.1);
    seen.add(host.dataLevel);
  }
  t.deepEqual([...seen], [high]);
  await world.close(host);
});

test('a single node applies its own entries at a lower level, although their buffer is used again', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 1 });
  let isLow = false;
  host.map.change({ kind: 'set-level', level: low, held: false }, () => {
    isLow = true;
  });
  while (!isLow) await world.time.run(1);
  const router = world.router(host);
  for (let each = 0; each < 100; each += 1) {
    for (const size of [each, 1]) router.write(p1, ['x'.repeat(size)]);
    await world.time.run(0.1);
  }
  while (host.stateOfPartition(p1).tuples.counts().ready < 200) await world.time.run(1);
  const { tuples } = host.stateOfPartition(p1);
  // No tuple was removed, so the rows are in the order of the writes.
  const sizes = Array.from({ length: 200 }, (_, at) => tuples.rows.size(at as Row));
  const [empty = 0, one] = sizes;
  t.is(one, empty + 1);
  t.deepEqual(
    sizes.filter((_, at) => at % 2 === 0).slice(0, 100),
    Array.from({ length: 100 }, (_, size) => empty + size),
  );
  await world.close(host);
});

test('S1: a session whose calls arrived before the level was lowered writes nothing of the higher level', async (t) => {
  const cluster = await HostCluster.start();
  const home = cluster.router(await cluster.leaderOf(p1));
  const leader = await cluster.leaderOf(p2);
  const router = cluster.router(leader);
  const sessions: SessionId[] = [];
  const takes: CallId[] = [];
  for (const tag of ['a', 'b']) {
    const opened = await cluster.answer(home, home.openSession(p1, 600_000));
    if (opened.kind !== 'session-opened') throw new Error(opened.kind);
    sessions.push(opened.session);
    takes.push(router.take(p2, operationOf(opened.session, 1), tag, { waitEnded: false }));
  }
  const host = cluster.host(leader);
  await cluster.until(() => host.leaderStats(p2)?.waiters === 2, 'both takes wait');
  await setLevel(cluster, low);
  const epoch = present(router.epochs.get(p2), 'the partition has a leader');
  // The write of the second session also hands its tuple over to the first one.
  const change = { kind: 'write', space: defaultSpace, tuples: [tupleOf(p2, ['a'])] } as const;
  const operation = operationOf(sessions[1] as SessionId, 2);
  const written = router.send(p2, { kind: 'mutate', operation, epoch, change });
  t.is((await cluster.answer(router, written)).kind, 'result');
  const [taken] = takes;
  t.like(await cluster.answer(router, taken as CallId), { result: { kind: 'handed' } });
  await cluster.agree(p2);
  t.deepEqual(
    cluster.nodes.map((node) => node.host?.dataLevel),
    [low, low, low],
  );
});

test('entries that are not applied count as data, because an older version could not read them', async (t) => {
  const cluster = await HostCluster.start();
  await setLevel(cluster, low);
  const leader = await cluster.leaderOf(p1);
  cluster.isolate(leader);
  const entry = { level: high, timestampMs: 1 as TimestampMs, command: { kind: 'lead' } } as const;
  leader.host?.replicaOf(p1)?.propose(encodeMessage(writeEntry, entry));
  t.is(leader.host?.dataLevel, high);
});

test('a change of the map that needs a higher level is rejected, and does not end its leader', async (t) => {
  const cluster = await HostCluster.start();
  await setLevel(cluster, low);
  const command = {
    kind: 'set-quotas',
    name: 'default',
    get quotas(): undefined {
      throw new LevelTooLow('a new quota', high, low);
    },
  } as const;
  t.like(await change(cluster, command), { problem: { reason: 'NEEDS_UPGRADE' } });
});

test('a leader applies only what the level allows in the log, as its followers do', async (t) => {
  const cluster = await HostCluster.start();
  await setLevel(cluster, low);
  const leader = await cluster.leaderOf(p1);
  const router = cluster.router(leader);
  const opened = await cluster.answer(router, router.openSession(p1));
  if (opened.kind !== 'session-opened') throw new Error(opened.kind);
  const query = { space: defaultSpace, template: taggedWith('job'), max: 1, min: 1 };
  const claim = { timeoutMs: undefined, failuresMax: 0, detached: false };
  const result = writing({ ...tupleOf(p1, ['due']), schedule: 'nightly' });
  for (const sequence of [1, 2]) {
    await cluster.answer(router, router.write(p1, ['job']));
    const operation = operationOf(opened.session, sequence);
    const epoch = present(router.epochs.get(p1), 'the partition has a leader');
    const taken = await cluster.answer(
      router,
      router.send(p1, {
        ...{ kind: 'take', operation, epoch, direct: true, waitEnded: true },
        query: { ...query, claim },
      }),
    );
    if (taken.kind !== 'result' || taken.result.kind !== 'handed') throw new Error(taken.kind);
    const claims = taken.result.tuples.map(({ id: tuple, revision }) =>
      completing({ tuple, revision }),
    );
    const parts = [{ partition: p1, changes: numbered([...claims, result]), reads: [] }];
    await cluster.answer(
      router,
      router.mutate(p1, { kind: 'commit', space: defaultSpace, age: 1, parts }),
    );
  }
  t.is(new Set(await cluster.agree(p1)).size, 1);
});
