/** Large tuples in files, on simulated disks. */

import { decodeValue, FieldOffsets, fieldPaths } from '@tuplet/proto';
import test from 'ava';
import { HostCluster } from '../../../../../sim/host-cluster.ts';
import { defaultSpace, HostWorld, operationOf } from '../../../../../sim/host-world.ts';
import type { ClusterNode } from '../../../../../sim/partition/cluster-node.ts';
import { comparedBytes } from '../../../../core/partition/store/test/testing-meter.ts';
import { deletion } from '../../../../core/partition/test/testing-changes.ts';
import {
  backlog,
  filesOn,
  job,
  jobsIn,
  p1,
  remove,
  small,
  spilling,
  tupleBytes,
  write,
} from './testing-files.ts';

test('large tuples leave the memory, and a start does not read them [4.1]', async (t) => {
  const world = new HostWorld();
  const options = { ...small, hashesCuts: false };
  const host = await world.start(options);
  await write(world, world.router(host), 200);
  await world.time.run(3_000);
  t.true(host.stateOfPartition(p1).tuples.slabs.liveBytes < 200 * 50);
  world.crash();
  const readNow = world.disk.readNow.bind(world.disk);
  world.disk.readNow = () => t.fail('a file was read');
  const again = await world.start(options);
  t.true(again.stateOfPartition(p1).tuples.spilledBytes > 190 * tupleBytes);
  world.disk.readNow = readNow;
  t.is(jobsIn(again).length, 200);
  await world.close(again);
});

test('a start counts the longest tag of a tuple in a file', async (t) => {
  const world = new HostWorld();
  const router = world.router(await world.start(small));
  const tag = 't'.repeat(64);
  for (let number = 0; number < 30; number += 1)
    await world.answer(router, router.write(p1, job(number).with(0, tag)));
  await world.time.run(3_000);
  world.crash();
  const host = await world.start(small);
  const loads = host.stateOfPartition(p1).tuples.tags.loads(defaultSpace, 0);
  t.deepEqual(
    loads.map((load) => [decodeValue(load.tag), load.ready]),
    [[tag, 30]],
  );
  await world.close(host);
});

test('reading a field from a file counts as work, so that a search pauses in time', async (t) => {
  const { world, host } = await backlog(2);
  const { tuples } = host.stateOfPartition(p1);
  const workFor = (field: number): number => {
    const before = comparedBytes();
    tuples.scanWith(
      tuples.oldest(defaultSpace),
      fieldPaths.slice(field, field + 1),
      new FieldOffsets(),
    );
    return comparedBytes() - before;
  };
  t.is(workFor(1), 0);
  t.true(workFor(2) > tupleBytes);
  await world.close(host);
});

test('disk space returns although one tuple of each file stays [4.1]', async (t) => {
  const { world, host, router, ids } = await backlog(200);
  await remove(
    world,
    router,
    ids.filter((_, at) => at % 10 > 0),
  );
  await world.time.run(5_000);
  t.true(host.fileBytes < 30 * tupleBytes, `${host.fileBytes} bytes`);
  t.is(jobsIn(host).length, 20);
  await remove(world, router, ids);
  await world.time.run(5_000);
  t.deepEqual(filesOn(world.disk), []);
  await world.close(host);
});

// With some sizes, the reserve is complete, but there is no room to copy all files at once.
for (const capacityKb of [1_450, 1_500, 1_550, 1_600])
  test(`a full disk of ${capacityKb} kB accepts writes again after every second tuple was taken [10.4]`, async (t) => {
    const full = new HostWorld(1, { capacityBytes: capacityKb * 1_000 });
    const { world, host, router, ids } = await backlog(Number.POSITIVE_INFINITY, full);
    // Another program takes the room that is left.
    world.disk.capacityBytes = world.disk.usedBytes();
    t.true(ids.length > 300, `${ids.length} tuples`);
    await remove(
      world,
      router,
      ids.filter((_, at) => at % 2 === 0),
    );
    await world.time.run(10_000);
    t.is((await write(world, router, 20)).length, 20);
    t.is(jobsIn(host).length, 20 + (ids.length >> 1));
    t.deepEqual(world.fatal, []);
    await world.close(host);
  });

test('a power cut at any change of a file loses no tuple [4.1]', async (t) => {
  for (let cutAt = 1, isCut = true; isCut; cutAt += 1) {
    const { world, router, ids } = await backlog(24, new HostWorld(cutAt));
    let calls = 0;
    world.disk.onCall = (_, name) => {
      if (!name.startsWith('log')) calls += 1;
    };
    // The rest is copied, two snapshots are written, and the old files are removed.
    await remove(world, router, ids.slice(0, 1));
    const tuples = ids.filter((_, at) => at % 4 > 0);
    for (const tuple of tuples) router.mutate(p1, deletion(tuple));
    const endMs = world.nowMs + 4_000;
    while (calls < cutAt && world.nowMs < endMs) await world.time.step();
    isCut = calls >= cutAt;
    world.crash();
    const host = await world.start(small);
    t.deepEqual(
      jobsIn(host).filter((number) => number % 4 === 0),
      [4, 8, 12, 16, 20],
    );
    await world.close(host);
  }
});

test('a follower that catches up gets only the tuples that it lacks [4.1]', async (t) => {
  const cluster = await HostCluster.start({
    partitions: 1,
    snapshotTailBytes: 4_000,
    eventBytesMax: 0,
    spilling: { ...spilling, largeBytesMin: 1_024 },
  });
  const leader = await cluster.leaderOf(p1);
  const router = cluster.router(leader);
  const [behind] = cluster.others(leader) as [ClusterNode];
  const old = await write(cluster, router, 150);
  await cluster.run(3_000);
  behind.crash(true);
  await remove(cluster, router, old.slice(0, 10));
  await write(cluster, router, 50);
  // The leader drops the entries that it has kept for the follower.
  await cluster.run(70_000);
  await cluster.boot(behind);
  const host = cluster.host(behind);
  const receive = host.receiveSnapshot.bind(host);
  let bytes = 0;
  host.receiveSnapshot = (group, message, chunks) => {
    for (const { length } of chunks as Uint8Array[]) bytes += length;
    return receive(group, message, chunks);
  };
  t.is(new Set(await cluster.agree(p1)).size, 1);
  t.is(host.installedCount(p1), 1);
  t.true(bytes > 40 * tupleBytes && bytes < 70 * tupleBytes, `${bytes} bytes`);
  await cluster.run(3_000);
  behind.crash(true);
  await cluster.boot(behind);
  t.is(new Set(await cluster.agree(p1)).size, 1);
  t.is(jobsIn(cluster.host(behind)).length, 190);
  t.deepEqual(cluster.fatal, []);
});

test('a tuple does not get the contents of a removed one, if its leader changes while that is spilled [4.1]', async (t) => {
  const cluster = await HostCluster.start({
    partitions: 1,
    spilling: { ...spilling, largeBytesMin: 1_024 },
  });
  const old = await cluster.leaderOf(p1);
  const [next] = cluster.others(old) as [ClusterNode];
  const open = old.disk.open.bind(old.disk);
  let resume: (() => void) | undefined;
  old.disk.open = async (name) => {
    if (name.startsWith('files/') && resume === undefined)
      await new Promise<void>((resolve) => {
        resume = resolve;
      });
    return await open(name);
  };
  const ids = await write(cluster, cluster.router(old), 1);
  await cluster.until(() => resume !== undefined, 'the tuple is written to a file');
  cluster.host(old).handOver(p1, next.id);
  const router = cluster.router(await cluster.leaderOf(p1, [next]));
  await remove(cluster, router, ids);
  await cluster.answer(router, router.write(p1, job(7)));
  await cluster.agree(p1);
  resume?.();
  await cluster.run(1_000);
  t.deepEqual(cluster.fatal, []);
  t.deepEqual(jobsIn(cluster.host(old)), [7]);
});

test('a take reads each of its tuples from the file only once', async (t) => {
  const { world, host, router } = await backlog(10);
  const { files } = host.stateOfPartition(p1);
  const read = files.read.bind(files);
  let reads = 0;
  files.read = (address) => {
    reads += 1;
    return read(address);
  };
  const opened = await world.answer(router, router.openSession(p1));
  if (opened.kind !== 'session-opened') return t.fail(opened.kind);
  const takes = [1, 2, 3].map((sequence) =>
    router.take(p1, operationOf(opened.session, sequence), 'job'),
  );
  for (const take of takes) t.is((await world.answer(router, take)).kind, 'result');
  t.is(reads, 3);
  await world.close(host);
});
