import test from 'ava';
import { DiskWorld, entryOf, markOf, show, writesOf } from '../../../../sim/disk-world.ts';
import { DiskError } from '../../../base/environment.ts';
import type { GroupId } from '../../../base/ids.ts';
import { LogDamaged, SnapshotDamaged } from '../damage.ts';
import { snapshotName } from '../snapshots.ts';
import type { Storage } from '../storage.ts';

const group = 1 as GroupId;

/** Appends entries of 2 kB up to an index, and writes a snapshot there. */
async function snapshotAt(
  world: DiskWorld,
  storage: Storage,
  from: number,
  index: number,
): Promise<void> {
  for (let at = from; at <= index; at++) {
    await world.append(storage.log, entryOf(1, at, 1, new Uint8Array(2000).fill(at)));
  }
  const writer = await world.time.until(storage.snapshots.begin(markOf(1, index)));
  await world.time.until(writer.add(new Uint8Array(100).fill(index)));
  await world.time.until(storage.complete(writer, BigInt(index)));
}

async function twoSnapshots(world: DiskWorld): Promise<void> {
  const { storage } = await world.openStorage();
  await snapshotAt(world, storage, 1, 100);
  await snapshotAt(world, storage, 101, 200);
  await world.append(storage.log, entryOf(1, 201));
  await world.time.until(storage.close());
}

test('the newest snapshot and the entries after it are recovered', async (t) => {
  const world = new DiskWorld();
  await twoSnapshots(world);
  const { storage, recovered, warnings } = await world.openStorage();
  t.is(storage.snapshots.newest(group)?.stateHash, 200n);
  t.deepEqual(show(recovered[0]?.entries ?? []), show([entryOf(1, 201)]));
  t.deepEqual(warnings, []);
});

test('if the newest snapshot is unreadable, the older one and the log are enough', async (t) => {
  const world = new DiskWorld();
  await twoSnapshots(world);
  world.disk.loseSector(snapshotName(markOf(1, 200)), 90);
  const { storage, warnings } = await world.openStorage();
  t.is(storage.snapshots.newest(group)?.stateHash, 100n);
  t.regex(warnings[0] ?? '', /it cannot be read: .*snapshots\/001-.*an older one is used/);
  await snapshotAt(world, storage, 202, 300);
  world.disk.loseSector(snapshotName(markOf(1, 300)), 90);
  const rejected = world.time.until(storage.confirm(group));
  await t.throwsAsync(
    rejected,
    { instanceOf: SnapshotDamaged },
    'the damaged snapshot is replaced by a new one',
  );
});

test('if the newest snapshot is damaged, the older one and the log are enough', async (t) => {
  const world = new DiskWorld();
  await twoSnapshots(world);
  world.disk.flipBit(snapshotName(markOf(1, 200)), 90, 1);
  const { storage, recovered, warnings } = await world.openStorage();
  t.is(storage.snapshots.newest(group)?.stateHash, 100n);
  t.is(recovered[0]?.base, markOf(1, 100).index);
  t.is(recovered[0]?.entries.length, 101);
  t.regex(warnings[0] ?? '', /an older one is used/);
  // The log is kept as long as the older snapshot is the only intact one.
  await snapshotAt(world, storage, 202, 300);
  world.crash();
  world.disk.flipBit(snapshotName(markOf(1, 300)), 90, 1);
  const again = await world.openStorage();
  t.is(again.storage.snapshots.newest(group)?.stateHash, 100n);
  t.is(again.recovered[0]?.entries.length, 200);
});

test('if both snapshots are damaged, the start is rejected with the names of both', async (t) => {
  const world = new DiskWorld();
  await twoSnapshots(world);
  for (const index of [100, 200]) world.disk.flipBit(snapshotName(markOf(1, index)), 90, 1);
  const error = await t.throwsAsync(world.openStorage(), { instanceOf: LogDamaged });
  t.regex(
    error?.message ?? '',
    /entries 1 to .* are missing from the log and from all usable snapshots/,
  );
  for (const index of [100, 200]) {
    t.true(error?.message.includes(snapshotName(markOf(1, index))));
  }
});

test('a snapshot whose mark was lost in a power cut is still used', async (t) => {
  const world = new DiskWorld();
  const { storage } = await world.openStorage();
  await snapshotAt(world, storage, 1, 50);
  const writer = await world.time.until(storage.snapshots.begin(markOf(1, 50)));
  await world.append(storage.log, entryOf(1, 51));
  await world.time.until(writer.finish(50n));
  const late = await world.time.until(storage.snapshots.begin(markOf(1, 51)));
  await world.time.until(late.finish(51n));
  world.crash();
  const { recovered } = await world.openStorage();
  t.is(recovered[0]?.base, markOf(1, 51).index);
  t.is(recovered[0]?.snapshotMark.index, markOf(1, 50).index);
  world.crash();
  t.is((await world.openStorage()).recovered[0]?.snapshotMark.index, markOf(1, 51).index);
});

test('an idle group releases the log once its snapshot is confirmed, unless that is damaged', async (t) => {
  const world = new DiskWorld();
  const { storage } = await world.openStorage();
  await world.append(storage.log, entryOf(2, 1));
  const writer = await world.time.until(storage.snapshots.begin(markOf(2, 1)));
  await world.time.until(storage.complete(writer, 1n));
  await snapshotAt(world, storage, 1, 100);
  await snapshotAt(world, storage, 101, 200);
  t.deepEqual(storage.log.holders(), [{ group: 2 as GroupId, needs: 'repeated-mark' }]);
  const before = storage.log.segmentCount();
  world.disk.flipBit(snapshotName(markOf(2, 1)), 40, 1);
  const rejected = world.time.until(storage.confirm(2 as GroupId));
  await t.throwsAsync(rejected, { instanceOf: SnapshotDamaged });
  t.is(storage.log.segmentCount(), before);
  world.disk.flipBit(snapshotName(markOf(2, 1)), 40, 1);
  await world.time.until(storage.confirm(2 as GroupId));
  t.true(storage.log.segmentCount() < before);
});

test('the replacement for a damaged snapshot releases the log only after it is verified', async (t) => {
  const world = new DiskWorld();
  const { storage } = await world.openStorage();
  await snapshotAt(world, storage, 1, 100);
  await snapshotAt(world, storage, 101, 200);
  const name = snapshotName(markOf(1, 200));
  world.disk.flipBit(name, 90, 1);
  await t.throwsAsync(world.time.until(storage.confirm(group)), { instanceOf: SnapshotDamaged });
  await snapshotAt(world, storage, 201, 200);
  world.disk.flipBit(name, 90, 1);
  await world.time.until(storage.close());
  const again = await world.openStorage();
  t.is(again.storage.snapshots.newest(group)?.stateHash, 100n);
  t.is(again.recovered[0]?.entries.length, 100);
});

test('log and snapshots share one reserve', async (t) => {
  const world = new DiskWorld();
  const { storage } = await world.openStorage();
  await world.time.run(10);
  t.is(storage.reserveState(), 'ok');
  world.disk.capacityBytes = world.disk.usedBytes();
  const writer = await world.time.until(storage.snapshots.begin(markOf(1, 0)));
  await world.time.until(writer.add(new Uint8Array(10_000)));
  await world.time.until(writer.finish(0n));
  await world.time.run(10);
  t.is(storage.log.reserveState(), 'ok');
  t.is(storage.reserveState(), 'reserve');
});

/**
 * Appends entries of 8 kB until one waits for space. Returns their number, and whether all are
 * durable.
 */
async function fill(world: DiskWorld, storage: Storage): Promise<() => [number, boolean]> {
  let appended = 0;
  let durable = 0;
  while (durable === appended) {
    appended += 1;
    const entry = entryOf(1, appended, 1, new Uint8Array(8_000));
    storage.log.append(writesOf(entry), () => (durable += 1));
    await world.time.run(10);
  }
  return () => [appended, durable === appended];
}

test('a log without room continues in the reserve for snapshots, which is restored once there is space', async (t) => {
  const world = new DiskWorld();
  const { storage } = await world.openStorage(100_000);
  await world.time.run(10);
  world.disk.capacityBytes = world.disk.usedBytes();
  const filled = await fill(world, storage);
  // The usual three segments, and one in the space of the reserve.
  t.true(filled()[0] > 4 * 7, `${filled()}`);
  t.is(storage.reserveState(), 'reserve');
  t.is(world.disk.contents('snapshots/reserve'), undefined);
  world.disk.capacityBytes += 1_000_000;
  await world.time.run(2_000);
  t.is(world.disk.contents('snapshots/reserve')?.length, 100_000);
  t.is(storage.reserveState(), 'ok');
  await world.time.until(storage.close());
});

test('a finished snapshot that waits for the log does not block it', async (t) => {
  const world = new DiskWorld();
  const { storage } = await world.openStorage(10_000);
  await world.time.run(10);
  world.disk.capacityBytes = world.disk.usedBytes();
  const writer = await world.time.until(storage.snapshots.begin(markOf(2, 1)));
  await world.time.until(writer.add(new Uint8Array(5_000)));
  const filled = await fill(world, storage);
  world.disk.capacityBytes += 70_000;
  await world.time.run(2_000);
  t.false(filled()[1], 'the snapshot is still incomplete and uses its own space');
  await world.time.until(writer.seal(1n));
  await world.time.run(2_000);
  t.true(filled()[1]);
  await world.time.until(writer.publish());
  await world.time.until(storage.close());
});

test('snapshots without their log are rejected, intact or damaged, because a new log would hide the loss', async (t) => {
  for (const damaged of [false, true]) {
    const world = new DiskWorld();
    await twoSnapshots(world);
    world.crash();
    for (const name of world.disk.files()) {
      if (name.startsWith('log/')) await world.time.until(world.disk.remove(name));
      else if (damaged && name.includes('001-')) world.disk.flipBit(name, 90, 1);
    }
    const before = world.disk.files();
    await t.throwsAsync(world.openStorage(), {
      name: 'LogDamaged',
      message: /there are snapshots/,
    });
    t.deepEqual(world.disk.files(), before, 'the files are unchanged');
  }
});

test('if a start fails after the log was opened, the log is closed', async (t) => {
  const world = new DiskWorld(1, { delays: { writeMs: [0.1, 0.2], syncMs: [0.5, 1] } });
  const { storage } = await world.openStorage();
  await snapshotAt(world, storage, 1, 10);
  // The power fails after a tombstone was written and before the replica's files are removed. The
  // spare segments are gone too.
  const tombstone = { group, replica: 1, state: 'removed' } as const;
  await world.write(storage.log, { group, replica: tombstone });
  await world.time.until(storage.close());
  for (const name of world.disk.files().filter((each) => /^log\/0*[23]$/.test(each)))
    await world.time.until(world.disk.remove(name));
  const remove = world.disk.remove.bind(world.disk);
  world.disk.remove = (name) =>
    name.startsWith('snapshots/')
      ? Promise.reject(new DiskError('io', 'the disk is bad'))
      : remove(name);
  await t.throwsAsync(world.openStorage(), { message: 'the disk is bad' });
  const calls: string[] = [];
  world.disk.onCall = (call, name) => void calls.push(`${call} ${name}`);
  await world.time.run(5_000);
  t.deepEqual(calls, []);
  t.false(world.disk.files().includes('log/new'));
  t.deepEqual(world.fatal, []);
});
