/** Backs up a cluster, and bootstraps other clusters from the backup. */

import { decodeTuple } from '@tuplet/proto';
import test from 'ava';
import { HostCluster } from '../../../../../sim/host-cluster.ts';
import {
  defaultSpace,
  HostWorld,
  operationOf,
  type TestRouter,
} from '../../../../../sim/host-world.ts';
import type { GroupId, PartitionId, SessionId } from '../../../../base/ids.ts';
import { decodeMessage } from '../../../../base/wire-fields.ts';
import { readClusterMapState } from '../../../../schema/gen/map.ts';
import { SnapshotDamaged } from '../../../storage/damage.ts';
import { StartError } from '../../../system/start-error.ts';
import type { PartitionHost } from '../../partition-host.ts';
import type { Restore } from '../../ports/host-options.ts';

const p1 = 1 as PartitionId;
const p2 = 2 as PartitionId;
const all = [0 as GroupId, p1, p2];

/** The complete state of a group as its host returns it. */
async function stateOf(world: HostWorld, host: PartitionHost, group: GroupId): Promise<Buffer> {
  const collect = async (): Promise<Buffer> => {
    const state = await host.stateOf(group);
    if (typeof state === 'string') throw new Error(state);
    const chunks: Buffer[] = [];
    for await (const chunk of state) chunks.push(Buffer.from(chunk));
    return Buffer.concat(chunks);
  };
  return await world.time.until(collect());
}

/**
 * A backup of one node with three tuples in the first partition, one of them handed over, and one
 * tuple in the second.
 */
async function backup(): Promise<{ readonly restore: Restore; readonly host: PartitionHost }> {
  const world = new HostWorld();
  const host = await world.start({ partitions: 2 });
  await world.createSpace(host, 'more');
  const router = world.router(host);
  const opened = await world.answer(router, router.openSession(p1));
  for (const word of ['a', 'b', 'c']) await world.answer(router, router.write(p1, [word]));
  await world.answer(router, router.write(p2, ['x']));
  const session: SessionId = Reflect.get(opened, 'session');
  const taken = await world.answer(router, router.take(p1, operationOf(session, 1), 'b'));
  if (taken.kind !== 'result') throw new Error(taken.kind);
  const files = new Map<GroupId, Buffer>();
  for (const group of all) files.set(group, await stateOf(world, host, group));
  const map = decodeMessage(readClusterMapState, files.get(0 as GroupId) ?? Buffer.alloc(0));
  const { spaces, nextSpaceId, epoch, partitions } = map;
  return {
    host,
    restore: restoreOf(
      files,
      { spaces, nextSpaceId, epoch, idsSkipped: 2 ** 32, backup: 'b1' },
      partitions,
    ),
  };
}

function restoreOf(
  files: ReadonlyMap<GroupId, Buffer>,
  map: Restore['map'],
  partitions: number,
): Restore {
  return {
    map,
    partitions,
    async *chunksOf(partition) {
      const file = files.get(partition) ?? Buffer.alloc(0);
      for (let at = 0; at < file.length; at += 50) yield file.subarray(at, at + 50);
    },
  };
}

/** The first fields of a partition's ready tuples, oldest first. */
function words(host: PartitionHost, partition: PartitionId): unknown[] {
  const state = host.stateOfPartition(partition);
  const found: unknown[] = [];
  for (
    let row = state.tuples.oldestReady(defaultSpace);
    row >= 0;
    row = state.tuples.nextReady(row)
  )
    found.push(decodeTuple(state.tuples.bytesOf(row))[0]);
  return found;
}

async function writes(world: HostWorld, router: TestRouter, word: string): Promise<string> {
  return (await world.answer(router, router.write(p1, [word]))).kind;
}

test('a backup contains every operation that was answered before it, and can start a new partition', async (t) => {
  const { restore, host: before } = await backup();
  const world = new HostWorld(2);
  const host = await world.start({ restore });
  t.deepEqual(words(host, p1), ['a', 'b', 'c']);
  t.deepEqual(words(host, p2), ['x']);
  t.not(host.map.cluster.clusterId, before.map.cluster.clusterId);
  t.deepEqual(host.map.cluster.spaces(), before.map.cluster.spaces());
  t.is(await writes(world, world.router(host), 'd'), 'result');
  await world.close(host);
  const later = await world.start();
  t.deepEqual(words(later, p1), ['a', 'b', 'c', 'd']);
  t.deepEqual([host.starter.wasRestored, later.starter.wasRestored], [false, false]);
  // The same command line also works for a restart, which restores nothing.
  await world.close(later);
  const again = await world.start({ restore });
  t.true(again.starter.wasRestored);
  await world.close(again);
  t.deepEqual(world.fatal, []);
});

test('all initial members start with the same state, and a late one joins them', async (t) => {
  const { restore } = await backup();
  const cluster = await HostCluster.start({ nodes: 5, restoreOf: () => restore });
  for (const partition of [p1, p2])
    t.is(new Set(await cluster.agree(partition)).size, 1, String(partition));
  const [first] = cluster.nodes;
  t.deepEqual(words(cluster.host(first as never), p1), ['a', 'b', 'c']);
  const leader = await cluster.leaderOf(p1);
  const router = cluster.router(leader);
  t.is((await cluster.answer(router, router.write(p1, ['d']))).kind, 'result');
  const [other] = cluster.others(leader);
  other?.crash(true);
  await cluster.boot(other as never);
  t.is(new Set(await cluster.agree(p1)).size, 1);
  t.deepEqual(words(cluster.host(other as never), p1), ['a', 'b', 'c', 'd']);
  t.deepEqual(cluster.fatal, []);
});

test('an initial member without the common backup, or with a different one, does not start', async (t) => {
  const { restore } = await backup();
  const own: Restore = { ...restore, map: { ...restore.map, backup: 'b2' } };
  for (const [third, told] of [
    [
      undefined,
      /created from backup b1, but this node was started without --restore; use that backup with --restore$/,
    ],
    [own, /created from backup b1, but this node was started with backup b2; use that backup with/],
  ] as const) {
    const restoreOf = (node: number): Restore | undefined => (node === 3 ? third : restore);
    // Node 3 may lead the map first and bootstrap the cluster from its own backup. Then the others
    // stop.
    const cluster = new HostCluster({ nodes: 3, restoreOf, seed: 1 });
    await cluster.boot(cluster.node(1), cluster.node(2));
    await cluster.leaderOf(p1);
    await cluster.boot(cluster.node(3));
    await cluster.until(() => cluster.fatal.length > 0, 'it stops');
    t.is(cluster.fatal.length, 1);
    t.regex(cluster.fatal[0] ?? '', told);
    t.is(cluster.node(3).host?.replicaOf(p1), undefined);
  }
});

test('a backup is rejected for a cluster that was bootstrapped without one', async (t) => {
  const { restore } = await backup();
  const world = new HostWorld(3);
  await world.close(await world.start({ partitions: 2 }));
  const error = await t.throwsAsync(world.start({ restore }), { instanceOf: StartError });
  t.is(error?.reason, 'BACKUP_OTHER');
  t.regex(
    error?.message ?? '',
    /without a backup, but this node was started with backup b1; leave --resto/,
  );
});

test('if an initial member without the backup came first, the others explain how to start over', async (t) => {
  const { restore } = await backup();
  const restoreOf = (node: number): Restore | undefined => (node === 3 ? restore : undefined);
  const cluster = new HostCluster({ nodes: 3, restoreOf, seed: 1 });
  await cluster.boot(cluster.node(1), cluster.node(2));
  await cluster.leaderOf(p1);
  await cluster.boot(cluster.node(3));
  await cluster.until(() => cluster.fatal.length > 0, 'it stops');
  t.regex(
    cluster.fatal[0] ?? '',
    /empty the data folders of all initial members and start each with/,
  );
});

test('after a crash at any point, a restore either has not begun or is completed by the next start', async (t) => {
  const { restore } = await backup();
  let [rejected, whole] = [0, 0];
  for (let afterMs = 1; afterMs < 60; afterMs += 1) {
    const world = new HostWorld(afterMs);
    const opening = world.start({ restore });
    opening.catch(() => undefined);
    await world.time.run(afterMs);
    world.crash();
    // Without the backup, the node either has everything, explains what it needs, or has
    // bootstrapped nothing yet.
    try {
      const host = await world.start({ partitions: 2, ifEmpty: 'reject' });
      if (host.map.cluster.backup === 'b1') {
        t.deepEqual(words(host, p1), ['a', 'b', 'c'], String(afterMs));
        whole += 1;
      }
      await world.close(host);
      continue;
    } catch (error) {
      t.true(error instanceof StartError, String(error));
      rejected += Number((error as StartError).reason === 'BACKUP_OTHER');
    }
    const host = await world.start({ restore });
    t.false(host.starter.wasRestored, String(afterMs));
    t.deepEqual(words(host, p1), ['a', 'b', 'c'], String(afterMs));
    t.deepEqual(words(host, p2), ['x'], String(afterMs));
    await world.close(host);
  }
  t.true(rejected > 3, `only ${rejected} starts were rejected`);
  t.true(whole > 3, `only ${whole} restores were complete`);
});

test('a snapshot that was damaged at rest is written again, and the next reader gets a valid one', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 2 });
  const router = world.router(host);
  await world.answer(router, router.write(p1, ['a']));
  const state = await stateOf(world, host, p1);
  const [name = ''] = world.disk.files().filter((file) => file.startsWith('snapshots/001-'));
  world.disk.flipBit(name, 90, 1);
  await t.throwsAsync(stateOf(world, host, p1), { instanceOf: SnapshotDamaged });
  t.deepEqual(await stateOf(world, host, p1), state);
  t.regex(world.warnings.join('\n'), /a snapshot is damaged: .*; writing a new snapshot$/);
  t.is(world.warnings.length, 1);
  t.deepEqual(world.fatal, []);
  await world.close(host);
});

test('if a backup changes during a restore, the affected partition is left to the next start', async (t) => {
  const { restore } = await backup();
  const world = new HostWorld(4);
  const changed: Restore = {
    ...restore,
    async *chunksOf(partition) {
      yield* restore.chunksOf(partition);
      if (partition === p2) throw new Error('it has changed');
    },
  };
  await t.throwsAsync(world.start({ restore: changed }), { message: 'it has changed' });
  world.crash();
  const host = await world.start({ restore });
  t.deepEqual([words(host, p1), words(host, p2)], [['a', 'b', 'c'], ['x']]);
  await world.close(host);
});

test('only the leader of a group hands out its state', async (t) => {
  const cluster = await HostCluster.start({ nodes: 3 });
  const leader = await cluster.leaderOf(p1);
  for (const node of cluster.nodes) {
    let outcome: unknown;
    void cluster
      .host(node)
      .stateOf(p1)
      .then((state) => {
        outcome = typeof state === 'string' ? state : 'state';
      });
    await cluster.until(() => outcome !== undefined, 'the router has an answer');
    t.is(outcome, node === leader ? 'state' : 'not-led');
  }
});
