import { decodeTuple } from '@tuplet/proto';
import test from 'ava';
import { HostCluster } from '../../../../sim/host-cluster.ts';
import { defaultSpace, HostWorld } from '../../../../sim/host-world.ts';
import type { PartitionId } from '../../../base/ids.ts';
import { RestoredState } from '../../../core/partition/snapshot/restored-state.ts';
import type { PartitionHost } from '../partition-host.ts';

const p1 = 1 as PartitionId;
const p2 = 2 as PartitionId;

/** The first fields of a partition's tuples in a snapshot. */
async function words(host: PartitionHost, snapshot: number, partition = p1): Promise<unknown> {
  const chunks = await host.stateOf(partition, snapshot);
  if (typeof chunks === 'string') return chunks;
  const restoring = new RestoredState(new Set([defaultSpace]));
  for await (const chunk of chunks) restoring.add(chunk);
  const state = restoring.finish();
  const found: unknown[] = [];
  for (let row = state.tuples.oldest(defaultSpace); row >= 0; row = state.tuples.rows.next(row))
    found.push(decodeTuple(state.tuples.bytesOf(row))[0]);
  return found;
}

function kept(host: PartitionHost, snapshot: number): Promise<boolean> {
  return new Promise((resolve) => host.clusterSnapshots.keep(snapshot, resolve));
}

test('changes after the start of a snapshot are not in it, and are answered when all nodes have begun it [9.6]', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 2, snapshotTailBytes: 4_000, hashesCuts: true });
  const router = world.router(host);
  await world.answer(router, router.write(p1, ['before']));
  t.deepEqual(host.clusterSnapshots.begin(7)?.partitions, [1, 2]);
  t.is(host.clusterSnapshots.begin(8), undefined);
  const call = router.write(p1, ['after']);
  await world.time.run(100);
  t.deepEqual(router.kinds(call), []);
  t.true(await world.time.until(kept(host, 7)));
  t.is((await world.answer(router, call)).kind, 'result');
  t.deepEqual(await world.time.until(words(host, 7)), ['before']);

  // Later snapshots of the partition replace the file.
  const names = (): readonly string[] =>
    world.disk.files().filter((name) => name.startsWith('snapshots/001-'));
  const first = names();
  for (let each = 0; each < 100 && first.some((name) => names().includes(name)); each += 1)
    await world.answer(router, router.write(p1, ['more', 'x'.repeat(2_000 * each)]));
  t.notDeepEqual(names(), first);
  t.deepEqual(await world.time.until(words(host, 7)), ['before']);
  host.clusterSnapshots.end(7);
  t.is(await words(host, 7), 'ended');
  t.false(await kept(host, 7));
  await world.close(host);
  t.deepEqual(world.fatal, []);
});

test('a node stops waiting for the others after half a second, and frees a snapshot that nothing keeps', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 2 });
  const router = world.router(host);
  host.clusterSnapshots.begin(7);
  const call = router.write(p1, ['a']);
  await world.time.run(600);
  t.deepEqual(router.kinds(call), ['result']);
  t.false(await kept(host, 7));
  t.deepEqual(host.clusterSnapshots.begin(8)?.partitions, [1, 2]);
  t.true(await world.time.until(kept(host, 8)));
  await world.time.run(25_000);
  t.true(await kept(host, 8));
  await world.time.run(25_000);
  t.deepEqual(await world.time.until(words(host, 8)), ['a']);
  await world.time.run(10_000);
  t.is(await words(host, 8), 'ended');
  await world.close(host);
});

test('a snapshot succeeds although the memory is full, but ends if it fills the memory [9.6]', async (t) => {
  let isMemoryFull = false;
  const world = new HostWorld();
  const host = await world.start({ partitions: 2, isMemoryFull: () => isMemoryFull });
  const router = world.router(host);
  await world.answer(router, router.write(p1, ['one']));
  await world.answer(router, router.write(p2, ['two']));
  isMemoryFull = true;
  host.clusterSnapshots.begin(7);
  t.true(await world.time.until(kept(host, 7)));
  t.deepEqual(await world.time.until(words(host, 7, p2)), ['two']);
  host.clusterSnapshots.end(7);

  isMemoryFull = false;
  await world.answer(router, router.write(p1, ['more']));
  await world.answer(router, router.write(p2, ['more']));
  world.disk.hang();
  host.clusterSnapshots.begin(8);
  t.true(await world.time.until(kept(host, 8)));
  const ends: unknown[] = [];
  const written = host.stateOf(p1, 8).then((found) => ends.push(typeof found));
  const waiting = host.stateOf(p2, 8).then((found) => ends.push(found));
  isMemoryFull = true;
  await world.time.run(300);
  t.deepEqual(ends, ['ended'], 'the memory is freed before the first partition is written');
  world.disk.answer();
  await world.time.until(Promise.all([written, waiting]));
  t.deepEqual(ends, ['ended', 'object']);
  await world.close(host);
});

test('a snapshot fails if a partition got another leader while the nodes began it', async (t) => {
  const cluster = await HostCluster.start();
  const leader = await cluster.leaderOf(p1);
  const [other] = cluster.others(leader);
  const host = cluster.host(leader);
  host.clusterSnapshots.begin(7);
  host.handOver(p1, other?.id ?? 0);
  await cluster.until(() => other?.host?.epochOf(p1) !== undefined, 'the other node leads');
  let isKept: boolean | undefined;
  host.clusterSnapshots.keep(7, (found) => {
    isKept = found;
  });
  await cluster.until(() => isKept !== undefined, 'an answer');
  t.false(isKept);
});
