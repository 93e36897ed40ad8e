import test from 'ava';
import { DiskWorld, entryOf, markOf } from '../../../../sim/disk-world.ts';
import { chained, modelGroups, StorageModel } from '../../../../sim/storage-model.ts';
import { StorageWorkload } from '../../../../sim/storage-workload.ts';
import { present } from '../../../base/assert.ts';
import type { GroupId } from '../../../base/ids.ts';
import { LogDamaged } from '../damage.ts';
import { withSnapshot } from '../find-snapshots.ts';
import { snapshotName } from '../snapshots.ts';
import { Storage } from '../storage.ts';
import { type KeptGroup, type Survey, survey } from '../survey-folder.ts';

const segment = 'log/000000000001';

async function poll(world: DiskWorld): Promise<Survey> {
  return await world.time.until(survey(world.disk));
}

/** The index of the last change that is left, by group. */
function lasts({ kept }: Survey): Readonly<Record<string, number>> {
  return Object.fromEntries([...kept].map(([group, found]) => [group, lastOf(found)]));
}

function lastOf({ snapshot, entries }: KeptGroup): number {
  return entries.at(-1)?.index ?? snapshot?.index ?? 0;
}

/** Damages the frame with an entry that contains `text`. */
function damage(world: DiskWorld, text: string): void {
  for (const name of world.disk.files().filter((each) => /^log\/\d{12}$/.test(each))) {
    const at = Buffer.from(world.disk.contents(name) ?? []).indexOf(text);
    if (at >= 0) world.disk.flipBit(name, at, 2);
  }
}

/** Writes entries 1 to `last` of groups 1 and 2, each in its own frame. */
async function written(last: number, bytes = 0): Promise<DiskWorld> {
  const world = new DiskWorld();
  const { storage } = await world.openStorage();
  for (let index = 1; index <= last; index++) {
    const text = `index ${index};`.padEnd(bytes, '.');
    const payload = new TextEncoder().encode(text);
    await world.append(storage.log, entryOf(1, index, 1, payload), entryOf(2, index, 1));
  }
  await world.time.until(storage.close());
  return world;
}

test('an intact folder is reported as intact, and stays unchanged', async (t) => {
  const world = await written(5);
  const before = world.disk.files().map((name) => [name, world.disk.contents(name)]);
  const found = await poll(world);
  t.is(found.damage, undefined);
  t.deepEqual(lasts(found), { 1: 5, 2: 5 });
  t.deepEqual(
    world.disk.files().map((name) => [name, world.disk.contents(name)]),
    before,
  );
});

test('an unfinished write does not count as damage', async (t) => {
  const world = await written(5);
  const file = await world.time.until(world.disk.open(segment));
  await world.time.until(file.write(40_000, new Uint8Array(100).fill(7)));
  t.is((await poll(world)).damage, undefined);
});

test('a damaged log is kept up to the damage', async (t) => {
  const world = await written(30, 4000);
  damage(world, 'index 12;');
  const found = await poll(world);
  t.regex(found.damage ?? '', /^the log is damaged: .* \(log\/000000000001, .*, frame 13\)$/);
  t.deepEqual(lasts(found), { 1: 11, 2: 11 });
});

test('a missing segment before the spare ones counts as damage', async (t) => {
  const world = await written(30, 4000);
  const segments = world.disk.files().filter((name) => /^log\/\d{12}$/.test(name));
  const begun = segments.filter((name) => world.disk.contents(name)?.some((byte) => byte !== 0));
  t.true(segments.length > begun.length, 'there are spare segments');
  const newest = present(begun.at(-1), 'a segment');
  await world.time.until(world.disk.remove(newest));
  const found = await poll(world);
  t.regex(found.damage ?? '', new RegExp(`a segment is missing \\(${newest}`));
  const { 1: last = 0 } = lasts(found);
  t.true(last > 0 && last < 30);
});

for (const [where, offset, last] of [
  ['among the frames', 60_000, 11],
  ['after the tail', 700_000, 100],
] as const) {
  test(`the frames before an unreadable sector ${where} are kept`, async (t) => {
    const world = new DiskWorld();
    const options = {
      ...world.options({ segmentBytes: 1_048_576 }),
      reserveBytesMin: 16 * 1024,
    };
    const { storage } = await world.time.until(Storage.open(world.disk, world.time.clock, options));
    for (let index = 1; index <= 100; index++)
      await world.append(storage.log, entryOf(1, index, 1, new Uint8Array(5_000)));
    await world.time.until(storage.close());
    world.disk.loseSector(segment, offset);
    const found = await poll(world);
    t.regex(
      found.damage ?? '',
      /it cannot be read: .* \(log\/000000000001, offset \d+, frame \d+\)/,
    );
    t.deepEqual(lasts(found), { 1: last });
  });
}

test('without a readable watermark, all frames are kept', async (t) => {
  const world = await written(5);
  world.disk.loseSector('log/identity', 4096);
  const found = await poll(world);
  t.regex(found.damage ?? '', /watermark .*log\/identity/);
  t.deepEqual(lasts(found), { 1: 5, 2: 5 });
});

test('a snapshot that is newer than the damage is kept', async (t) => {
  const world = await written(30, 4000);
  const { storage } = await world.openStorage();
  const writer = await world.time.until(storage.snapshots.begin(markOf(1, 25)));
  await world.time.until(storage.complete(writer, 1n));
  await world.time.until(storage.close());
  damage(world, 'index 12;');
  t.deepEqual(lasts(await poll(world)), { 1: 25, 2: 11 });
});

/** A log that starts after the older of two snapshots of group 1. */
async function confirmed(): Promise<DiskWorld> {
  const world = await written(30, 4000);
  const { storage } = await world.openStorage();
  for (const index of [10, 20]) {
    for (const each of [1, 2]) {
      const writer = await world.time.until(storage.snapshots.begin(markOf(each, index)));
      await world.time.until(storage.complete(writer, 1n));
    }
  }
  for (const each of [1, 2]) await world.time.until(storage.confirm(each as GroupId));
  for (let index = 1; index <= 20; index++) {
    await world.append(storage.log, entryOf(3, index, 1, new Uint8Array(4000)));
  }
  await world.time.until(storage.close());
  return world;
}

test('if the log does not replace a damaged snapshot, the older snapshot is kept', async (t) => {
  const world = await confirmed();
  world.disk.flipBit(snapshotName(markOf(1, 20)), 50, 1);
  const found = await poll(world);
  t.is(found.damage, 'the log lacks entries of partition 1');
  t.deepEqual(lasts(found), { 1: 10, 2: 30, 3: 20 });
  world.disk.flipBit(snapshotName(markOf(1, 10)), 50, 1);
  t.deepEqual(lasts(await poll(world)), { 2: 30, 3: 20 });
});

test('without a readable log, only the snapshots are kept', async (t) => {
  for (const [name, at] of [
    [segment, 2],
    ['log/identity', 9],
  ] as const) {
    const world = await written(5);
    const { storage } = await world.openStorage();
    const writer = await world.time.until(storage.snapshots.begin(markOf(1, 3)));
    await world.time.until(storage.complete(writer, 1n));
    await world.time.until(storage.close());
    world.disk.flipBit(name, at, 1);
    const found = await poll(world);
    t.regex(found.damage ?? '', /^the log is damaged/);
    t.deepEqual(lasts(found), { 1: 3 });
  }
  await t.throwsAsync(poll(new DiskWorld()), { name: 'NothingToSurvey' });
});

/** A storage after random work, now idle. */
async function randomStorage(seed: number): Promise<{ world: DiskWorld; model: StorageModel }> {
  const world = new DiskWorld(seed);
  const model = new StorageModel();
  const work = new StorageWorkload(world, model);
  const { storage } = await world.openStorage();
  for (let turn = 0; turn < 100; turn++) {
    if (turn % 12 === 0) {
      await world.time.run(8);
      work.manageRandom(storage);
    }
    work.appendRandom(storage);
  }
  await world.time.run(50);
  world.crash();
  return { world, model };
}

/** The last index of a group, the checksum of its entries and its last term, as in the model. */
async function logText(world: DiskWorld, kept: KeptGroup | undefined): Promise<string> {
  if (kept === undefined) return '0,0,0';
  const { snapshot, entries } = kept;
  let chain = 0;
  if (snapshot !== undefined) {
    const chunks: Uint8Array[] = [];
    const read = withSnapshot(world.disk, snapshot, (reader) =>
      reader.read(snapshot, (chunk) => void chunks.push(chunk.slice())),
    );
    await world.time.until(read);
    chain = Number(new TextDecoder().decode(chunks[0]));
  }
  for (const entry of entries) chain = chained(chain, entry);
  return [lastOf(kept), chain, entries.at(-1)?.term ?? snapshot?.term].join();
}

test('after random damage, what is kept equals an earlier state of each group', async (t) => {
  let damaged = 0;
  for (let seed = 1; seed <= 120; seed++) {
    const { world, model } = await randomStorage(seed);
    const below = (count: number): number => world.random.uint32() % count;
    const files = world.disk.files().filter((name) => /^(log\/\d|snapshots\/\d)/.test(name));
    for (let flips = 1 + below(2); flips > 0; flips--) {
      const name = present(files[below(files.length)], 'a file');
      world.disk.flipBit(name, below(world.disk.contents(name)?.length ?? 0), below(8));
    }
    const found = await poll(world);
    const histories = model.digests().map((digest) => digest.split(' '));
    for (const [position, group] of modelGroups.entries()) {
      const text = await logText(world, found.kept.get(group));
      const texts = [...histories.map((each) => each[position]), ...model.snapshotTexts];
      // A text of the model also has the replica, the term, the vote and the commit index.
      const isKnown = texts.some((each) => each?.split(/[:,]/).slice(4).join() === text);
      t.true(isKnown, `seed ${seed}: group ${group} was never ${text}`);
    }
    const start = world.openStorage();
    if (found.damage === undefined) await t.notThrowsAsync(start, `seed ${seed}`);
    else await t.throwsAsync(start, { instanceOf: LogDamaged }, `seed ${seed}`);
    damaged += found.damage === undefined ? 0 : 1;
  }
  t.true(damaged > 30);
});
