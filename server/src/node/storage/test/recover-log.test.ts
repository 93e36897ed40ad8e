import test from 'ava';
import { DiskWorld, entryOf, markOf, show } from '../../../../sim/disk-world.ts';
import { present } from '../../../base/assert.ts';
import type { GroupId } from '../../../base/ids.ts';
import { LogDamaged } from '../damage.ts';
import { frameAt, frameHeaderBytes, sealFrame, seedOf } from '../frame.ts';

const segment = 'log/000000000001';

/** The start of each frame in the first segment, and the end of the last one. */
function framesOf(world: DiskWorld): readonly number[] {
  const identity = present(world.disk.contents('log/identity'), 'an identity');
  const salt = new DataView(identity.buffer, identity.byteOffset).getUint32(8, true);
  const bytes = present(world.disk.contents(segment), 'a segment');
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const offsets = [0];
  for (let at = 0; ;) {
    const frame = frameAt(bytes, view, at, seedOf(salt, 1));
    if (frame === undefined) return offsets;
    at = frame.end;
    offsets.push(at);
  }
}

async function write(
  world: DiskWorld,
  name: string,
  offset: number,
  bytes: Uint8Array,
): Promise<void> {
  const file = await world.time.until(world.disk.open(name));
  await world.time.until(file.write(offset, bytes));
  await world.time.until(file.sync());
}

test('a torn tail is cleared and reported, and the durable entries stay', async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open();
  await world.append(log, entryOf(1, 1));
  world.crash();
  const tail = present(framesOf(world).at(-1), 'a tail');
  await write(world, segment, tail + 40, new Uint8Array(1000).fill(7));
  world.crash();
  const { recovered, warnings } = await world.open();
  t.deepEqual(show(recovered[0]?.entries ?? []), show([entryOf(1, 1)]));
  t.is(warnings.length, 1);
  t.regex(warnings[0] ?? '', /1000 bytes .*log\/000000000001/);
  const bytes = present(world.disk.contents(segment), 'a segment');
  const end = present(framesOf(world).at(-1), 'a tail');
  t.true(bytes.subarray(end).every((byte) => byte === 0));
});

test('a damaged log is rejected at each start and stays unchanged', async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open();
  for (let index = 1; index <= 5; index++) await world.append(log, entryOf(1, index));
  world.crash();
  const third = present(framesOf(world)[3], 'a frame');
  world.disk.flipBit(segment, third + 3, 0);
  const before = world.disk.contents(segment);
  for (let start = 0; start < 3; start++) {
    await t.throwsAsync(world.open(), {
      instanceOf: LogDamaged,
      message: new RegExp(`${segment}, offset ${third}, frame 4`),
    });
    world.crash();
  }
  t.deepEqual(world.disk.contents(segment), before);
});

test('a missing page before a later frame counts as damage, even in the last segment', async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open();
  for (let index = 1; index <= 8; index++) {
    await world.append(log, entryOf(1, index, 1, new Uint8Array(4096).fill(1)));
  }
  world.crash();
  await write(world, segment, 8192, new Uint8Array(8192));
  await t.throwsAsync(world.open(), { instanceOf: LogDamaged });
});

test("a frame inside a client's payload is not mistaken for a real one, because its salt differs", async (t) => {
  const forged = new Uint8Array(frameHeaderBytes);
  const header = { sequence: 99, previous: 0, durable: 98 };
  sealFrame(forged, header, seedOf(0, 1));
  // One copy for each possible alignment with the frames.
  const payload = new Uint8Array(8 * 41);
  for (let copy = 0; copy < 8; copy++) payload.set(forged, copy * 41);
  const world = new DiskWorld();
  const { log } = await world.open();
  await world.append(log, entryOf(1, 1));
  await world.append(log, entryOf(1, 2, 1, payload));
  world.crash();
  const last = present(framesOf(world).at(-2), 'the last frame');
  world.disk.flipBit(segment, last + 9, 0);
  const { recovered } = await world.open();
  t.is(recovered[0]?.entries.length, 1, 'the damaged last frame is trimmed like a torn one');
});

test('a frame that does not follow the previous one is ignored', async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open();
  await world.append(log, entryOf(1, 1));
  world.crash();
  const [, second, end] = framesOf(world);
  const identity = present(world.disk.contents('log/identity'), 'an identity');
  const salt = new DataView(identity.buffer, identity.byteOffset).getUint32(8, true);
  const bytes = present(world.disk.contents(segment), 'a segment').slice(second, end);
  // Write the second frame again. It is valid except for the hash of its predecessor.
  const header = { sequence: 3, previous: 12345, durable: 2 };
  sealFrame(bytes, header, seedOf(salt, 1));
  await write(world, segment, present(end, 'an end'), bytes);
  world.crash();
  const { recovered, warnings } = await world.open();
  t.is(recovered[0]?.entries.length, 1);
  t.is(warnings.length, 1);
});

test('segments are removed only after the mark that releases them is durable', async (t) => {
  for (let seed = 1; seed <= 20; seed++) {
    const world = new DiskWorld(seed, { delays: { writeMs: [0.1, 0.2], syncMs: [0.5, 3] } });
    const { log } = await world.open();
    for (let index = 1; index <= 80; index++) {
      await world.append(log, entryOf(1, index, 1, new Uint8Array(4000)));
    }
    const writes = [70, 79].map((index) => ({ group: 1 as GroupId, mark: markOf(1, index) }));
    log.append(writes, () => undefined);
    await world.time.run(seed / 10);
    world.crash();
    const { recovered } = await world.open().catch(() => world.openFrom(markOf(1, 79)));
    t.true(
      recovered[0]?.entries.length === 80 || recovered[0]?.snapshotMark.index === 79,
      `seed ${seed}`,
    );
  }
});

test('a new segment size applies to spare segments, and those in use are kept', async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open({ segmentBytes: 128 * 1024 });
  for (let index = 1; index <= 20; index++) {
    await world.append(log, entryOf(1, index, 1, new Uint8Array(4000)));
  }
  await world.time.until(log.close());
  const second = await world.open({ segmentBytes: 64 * 1024 });
  for (let index = 21; index <= 60; index++) {
    await world.append(second.log, entryOf(1, index, 1, new Uint8Array(4000)));
  }
  world.crash();
  const { recovered } = await world.open({ segmentBytes: 256 * 1024 });
  t.is(recovered[0]?.entries.length, 60);
  t.is(world.disk.contents('log/000000000001')?.length, 128 * 1024);
  t.is(world.disk.contents('log/000000000002')?.length, 64 * 1024);
});

test('a start keeps no memory for the entries that snapshots contain', async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open();
  const large = entryOf(1, 1, 1, new Uint8Array(100_000));
  await world.append(log, large, entryOf(1, 2, 1, Uint8Array.of(7)));
  await world.mark(log, markOf(1, 1));
  world.crash();
  const { recovered } = await world.openFrom(markOf(1, 1));
  const payloads = recovered.flatMap(({ entries }) => entries.map(({ payload }) => payload));
  t.deepEqual(payloads, [Uint8Array.of(7)]);
  t.true(payloads.every(({ buffer }) => buffer.byteLength < 100_000));
});
