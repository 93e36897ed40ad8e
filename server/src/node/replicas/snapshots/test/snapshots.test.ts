import test from 'ava';
import { defaultSpace, HostWorld } from '../../../../../sim/host-world.ts';
import type { PartitionId, SpaceId } from '../../../../base/ids.ts';
import { stateHashOf } from '../../../../core/partition/snapshot/state-hash.ts';
import type { PartitionHost } from '../../partition-host.ts';
import type { HostOptions } from '../../ports/host-options.ts';
import { openData } from '../../recovery/recover-replicas.ts';

const p1 = 1 as PartitionId;
const p2 = 2 as PartitionId;
const often: Partial<HostOptions> = { snapshotTailBytes: 4_000, hashesCuts: true };

/** Writes `count` tuples of a few hundred bytes, in batches of ten. */
async function load(
  world: HostWorld,
  host: PartitionHost,
  count: number,
  space: SpaceId = defaultSpace,
): Promise<void> {
  const router = world.router(host);
  for (let from = 0; from < count; from += 10) {
    let call = 0;
    for (let each = from; each < from + 10; each += 1) {
      call = router.write(p1, ['job', each, 'x'.repeat(200)], { space });
    }
    await world.answer(router, call);
    await world.time.run(2);
  }
  router.detach();
}

/**
 * Repeatedly fills a space, drops it, and waits ten minutes until its events are evicted. So the
 * log grows, but little data remains.
 */
async function churn(world: HostWorld, host: PartitionHost, cycles: number): Promise<void> {
  for (let cycle = 0; cycle < cycles; cycle += 1) {
    const created = await world.createSpace(host, 'scratch');
    await load(world, host, 100, created.kind === 'created' ? created.space.id : defaultSpace);
    await world.dropSpace(host, 'scratch');
    await world.time.run(2_000);
    world.pause(600_000);
  }
}

/** The log's segments, including spare ones. */
function segmentsOf(world: HostWorld): readonly string[] {
  return world.disk.files().filter((name) => /^log\/\d+$/.test(name));
}

/** The names of the snapshots of a group, oldest first. */
function snapshotsOf(world: HostWorld, group: number): readonly string[] {
  const prefix = `snapshots/${String(group).padStart(3, '0')}-`;
  return world.disk.files().filter((name) => name.startsWith(prefix) && !name.endsWith('.new'));
}

test('a busy group keeps two snapshots, an idle one keeps one, and both keep the log since then', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 2, ...often });
  await churn(world, host, 40);
  t.true(host.stats().snapshots >= 5, String(host.stats().snapshots));
  // The last space is erased first, which also removes older snapshots.
  await world.time.run(3_000);
  await load(world, host, 1_000);
  t.is(snapshotsOf(world, 1).length, 2);
  await world.time.run(2_000);
  t.is(snapshotsOf(world, 1).length, 1);
  // A megabyte of entries was written to segments of 64 KiB, and each frame also has a commit
  // index.
  const segments = segmentsOf(world);
  t.true(segments.length <= 12, segments.join());
  t.not(segments[0], 'log/000000000001');
  t.deepEqual(world.fatal, []);
  await world.close(host);
});

test('a snapshot plus the later entries gives the original state (same hash)', async (t) => {
  for (let seed = 1; seed <= 5; seed += 1) {
    const world = new HostWorld(seed);
    const host = await world.start({ partitions: 2, ...often });
    await load(world, host, 200 + 37 * seed);
    await world.close(host);
    t.true(snapshotsOf(world, 1).length > 0);
    const options = { ...world.hostOptions(), segmentBytes: 64 * 1024, reserveBytesMin: 16 * 1024 };
    const data = await world.time.until(openData(world.disk, world.clock, options));
    for (const partition of [p1, p2]) {
      const state = data.recovered.stateOfPartition(partition);
      t.is(state.appliedIndex, host.stateOfPartition(partition).appliedIndex);
      t.is(stateHashOf(state), stateHashOf(host.stateOfPartition(partition)));
    }
    t.deepEqual(data.recovered.map.state(), host.map.cluster.state());
  }
});

test('a power cut at any point of a snapshot loses nothing', async (t) => {
  let duringCut = 0;
  for (let seed = 1; seed <= 32; seed += 1) {
    const world = new HostWorld(seed);
    const host = await world.start({ partitions: 1, ...often });
    const router = world.router(host);
    const calls: number[] = [];
    const isCutting = (): boolean => world.disk.files().some((name) => name.endsWith('.new'));
    // Stop shortly after a snapshot has begun, or at any time.
    let left = seed % 4 === 0 ? 1_500 : Number.POSITIVE_INFINITY;
    for (let step = 0; left > 0; step += 1) {
      if (step % 8 === 0) calls.push(router.write(p1, ['job', step, 'x'.repeat(200)]));
      await world.time.step();
      left -= 1;
      if (left > 1_500 && isCutting()) left = 1 + (world.random.uint32() % 40);
    }
    if (isCutting()) duringCut += 1;
    const kept = calls.filter((call) => router.last(call)?.kind === 'result').length;
    world.crash();
    const again = await world.start(often);
    const { ready } = again.stateOfPartition(p1).tuples.counts(defaultSpace);
    t.true(
      ready >= kept && ready <= calls.length,
      `seed ${seed}: ${kept} of ${calls.length}, ${ready}`,
    );
    await world.close(again);
  }
  t.true(duringCut >= 6, `${duringCut} cuts met a snapshot on its way`);
});

test('if the newest snapshot is damaged, the older one and the log after it are used', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 1, ...often });
  let count = 0;
  for (; snapshotsOf(world, 1).length < 2; count += 100) await load(world, host, 100);
  await world.close(host);
  const names = snapshotsOf(world, 1);
  t.is(names.length, 2);
  world.disk.flipBit(names[1] ?? '', 1_000, 3);
  const again = await world.start(often);
  t.is(again.stateOfPartition(p1).tuples.counts(defaultSpace).ready, count);
  t.regex(world.warnings.join(), /damaged/);
  await world.close(again);
});

test('if all snapshots are damaged and the log does not reach back, the start is rejected', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 1, ...often });
  await churn(world, host, 40);
  await world.close(host);
  for (const name of snapshotsOf(world, 1)) world.disk.flipBit(name, 100, 3);
  await t.throwsAsync(world.start(often), { name: 'LogDamaged' });
  // The folder is unlocked and unchanged.
  await t.throwsAsync(world.start(often), { name: 'LogDamaged' });
});

test('idle groups also write snapshots, so that old log segments can be deleted', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 4, snapshotTailBytes: 20_000 });
  const router = world.router(host);
  await world.answer(router, router.write(p2, ['alone']));
  await churn(world, host, 40);
  const segments = segmentsOf(world);
  t.true(segments.length <= 12, segments.join());
  t.not(segments[0], 'log/000000000001');
  for (const group of [0, 2, 3, 4]) t.true(snapshotsOf(world, group).length > 0, `group ${group}`);
  await world.close(host);
  const again = await world.start(often);
  t.is(again.stateOfPartition(p2).tuples.counts(defaultSpace).ready, 1);
  t.truthy(again.map.cluster.space('default'));
  await world.close(again);
});

test('the logs of all groups in memory share a limit, beyond which the largest gets a snapshot', async (t) => {
  const world = new HostWorld();
  // The entries of one tuple use about 450 bytes of memory. The size of the log alone requires no
  // snapshot.
  let isFull = false;
  const options = {
    segmentBytes: 2 ** 20,
    snapshotTailsMemoryBytes: 400_000,
    isMemoryFull: () => isFull,
  };
  const host = await world.start({ partitions: 2, ...options });
  const router = world.router(host);
  const write = async (to: PartitionId, count: number): Promise<void> => {
    for (let each = 0; each < count; each += 1)
      await world.answer(router, router.write(to, ['job', each, 'x'.repeat(200)]));
    await world.time.run(1_000);
  };
  await write(p2, 300);
  await write(p1, 500);
  t.is(host.stats().snapshots, 0);
  await write(p2, 200);
  t.deepEqual([snapshotsOf(world, 1).length, snapshotsOf(world, 2).length], [1, 0]);
  t.is(host.stats().snapshots, 1, 'the rest is within the limit');
  isFull = true;
  await world.time.run(2_000);
  t.is(host.stats().snapshots, 2, 'the limit is lower while the memory is full');
  await world.close(host);
});

test('closing abandons an unfinished snapshot and removes its file', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 1, snapshotTailBytes: 500_000 });
  await load(world, host, 2_000);
  const router = world.router(host);
  while (!world.disk.files().some((name) => name.endsWith('.new'))) {
    await world.answer(router, router.write(p1, ['more', 'x'.repeat(2_000)]));
  }
  await world.close(host);
  t.false(world.disk.files().some((name) => name.endsWith('.new')));
  await world.close(await world.start());
});

test('a snapshot is abandoned if the disk is full, and written later when there is room', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 1, snapshotTailBytes: 100_000 });
  await load(world, host, 300);
  world.disk.capacityBytes = world.disk.usedBytes();
  const router = world.router(host);
  for (let each = 0; each < 300; each += 1) {
    await world.answer(router, router.write(p1, ['more', 'x'.repeat(500)]));
  }
  await world.time.run(3_000);
  world.disk.capacityBytes = Number.POSITIVE_INFINITY;
  await world.time.run(5_000);
  t.is((await world.answer(router, router.write(p1, ['after']))).kind, 'result');
  await load(world, host, 500);
  await world.time.run(3_000);
  t.true(host.stats().snapshots > 0);
  t.deepEqual(world.fatal, []);
  await world.close(host);
});
