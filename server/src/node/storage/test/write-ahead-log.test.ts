import test from 'ava';
import { DiskWorld, entryOf, markOf, show, writesOf } from '../../../../sim/disk-world.ts';
import { DiskError } from '../../../base/environment.ts';
import type { GroupId, LogIndex } from '../../../base/ids.ts';
import type { Entry } from '../../../core/raft/message.ts';
import { checksum } from '../../system/checksum.ts';
import { LogDamaged } from '../damage.ts';
import type { WriteAheadLog } from '../write-ahead-log.ts';

test('appended entries are recovered per group, in order', async (t) => {
  const world = new DiskWorld();
  const { log, recovered } = await world.open();
  t.deepEqual(recovered, []);
  await world.append(log, entryOf(1, 1), entryOf(2, 1), entryOf(1, 2));
  await world.append(log, entryOf(2, 2), entryOf(1, 3));
  world.crash();
  const again = await world.open();
  t.deepEqual(
    again.recovered.map(({ entries }) => show(entries)),
    [show([entryOf(1, 1), entryOf(1, 2), entryOf(1, 3)]), show([entryOf(2, 1), entryOf(2, 2)])],
  );
});

test('a log continues correctly after many restarts', async (t) => {
  const world = new DiskWorld();
  for (let start = 0; start < 20; start++) {
    const { log, recovered } = await world.open();
    t.is(recovered[0]?.entries.length ?? 0, start);
    await world.append(log, entryOf(1, start + 1));
    if (start % 2 === 0) world.crash();
    else await world.time.until(log.close());
  }
});

test('callbacks run in order, and only when their write is synced', async (t) => {
  const world = new DiskWorld(1, { delays: { writeMs: [0.1, 0.2], syncMs: [1, 2] } });
  const { log } = await world.open();
  const order: number[] = [];
  const syncs: number[] = [];
  for (let index = 1; index <= 20; index++) {
    log.append(writesOf(entryOf(1, index)), () => {
      order.push(index);
      syncs.push(world.disk.counts.syncs);
    });
    if (index % 3 === 0) await world.time.run(0.5);
  }
  const before = world.disk.counts.syncs;
  await world.time.run(100);
  t.deepEqual(
    order,
    Array.from({ length: 20 }, (_, index) => index + 1),
  );
  t.true(syncs.every((count) => count > 0));
  t.true(before < (syncs[19] ?? 0));
});

test('batches that arrive during a write share the next one', async (t) => {
  const world = new DiskWorld(1, { delays: { writeMs: [0.1, 0.1], syncMs: [1, 1] } });
  const { log } = await world.open();
  await world.time.run(1000);
  const before = world.disk.counts.writes;
  let done = 0;
  for (let index = 1; index <= 64; index++) {
    log.append(writesOf(entryOf(1, index)), () => done++);
  }
  await world.time.run(4);
  t.is(done, 64);
  t.is(world.disk.counts.writes - before, 2);
});

test('the bytes that wait for the disk are counted, in however many frames they are', async (t) => {
  const world = new DiskWorld(1, { delays: { writeMs: [0.1, 0.1], syncMs: [1, 1] } });
  const { log } = await world.open();
  await world.time.run(1000);
  let index = 0;
  const append = (bytes: number): void => {
    index += 1;
    log.append(writesOf(entryOf(1, index, 1, new Uint8Array(bytes))), () => undefined);
  };
  // The second round shows whether the first one left a difference.
  for (let round = 0; round < 2; round++) {
    t.is(log.pendingBytes(), 0);
    append(2000);
    t.is(log.pendingBytes(), 0, 'the write has started');
    const between = (count: number): void => {
      const pending = log.pendingBytes();
      t.true(pending > count * 2000, `${pending} of ${count}`);
      // The overhead of frames and segments is less than one entry per frame.
      t.true(pending < count * 2000 * 1.05 + 2000, `${pending} of ${count}`);
    };
    for (let count = 1; count <= 200; count++) {
      append(2000);
      between(count);
    }
    let before = log.pendingBytes();
    let falls = 0;
    for (let steps = 0; before > 0 && steps < 1000; steps++) {
      await world.time.step();
      const pending = log.pendingBytes();
      t.true(pending <= before);
      if (pending < before) falls += 1;
      before = pending;
    }
    t.true(falls >= 6, `${falls} frames`);
    await world.time.run(1000);
  }
  await world.time.until(log.close());
  t.is(log.pendingBytes(), 0);
});

test('the log reports how much it can still write on a full disk, even after a restart', async (t) => {
  const world = new DiskWorld();
  let { log } = await world.open();
  await world.time.run(1000);
  world.disk.capacityBytes = world.disk.usedBytes();
  const entryBytes = 2000;
  let durable = 0;
  for (let index = 1; durable === index - 1; index += 1) {
    if (index === 40) {
      const before = log.roomBytes();
      world.crash();
      ({ log } = await world.open());
      t.true(Math.abs(log.roomBytes() - before) < entryBytes, `${before}, ${log.roomBytes()}`);
    }
    const before = log.roomBytes();
    log.append(writesOf(entryOf(1, index, 1, new Uint8Array(entryBytes))), () => {
      durable = index;
    });
    t.true(log.roomBytes() <= before - entryBytes);
    await world.time.run(100);
    t.is(durable === index, log.roomBytes() >= 0, `${log.roomBytes()} bytes at ${index}`);
  }
  t.true(durable > 80, `${durable} entries`);
});

test('an entry at or below the last index replaces the tail', async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open();
  await world.append(log, entryOf(1, 1, 1), entryOf(1, 2, 1), entryOf(1, 3, 1), entryOf(2, 1, 1));
  await world.append(log, entryOf(1, 2, 2));
  world.crash();
  const { recovered } = await world.open();
  t.deepEqual(show(recovered[0]?.entries ?? []), show([entryOf(1, 1, 1), entryOf(1, 2, 2)]));
  t.is(recovered[0]?.lastIndex, 2 as LogIndex);
  t.is(recovered[1]?.entries.length, 1);
});

test('replacing a committed entry throws an InvariantError', async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open();
  await world.append(log, entryOf(1, 1), entryOf(1, 2));
  const hardState = { term: 1, vote: 0, commit: 2 };
  log.append([{ group: 1 as GroupId, hardState }], () => undefined);
  t.throws(() => log.append(writesOf(entryOf(1, 2, 2)), () => undefined), {
    name: 'InvariantError',
  });
});

test('an entry that leaves a gap throws an InvariantError', async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open();
  t.throws(() => log.append(writesOf(entryOf(1, 2)), () => undefined), {
    name: 'InvariantError',
  });
});

test('hard states and marks are recovered across many segments', async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open();
  const state = { term: 7, vote: 3, commit: 1 };
  await world.append(log, entryOf(1, 1));
  const marked = { group: 2 as GroupId, mark: markOf(2, 0) };
  log.append([{ group: 1 as GroupId, hardState: state }, marked], () => undefined);
  for (let index = 1; index <= 100; index++) {
    await world.append(log, entryOf(3, index, 1, new Uint8Array(4000).fill(index)));
  }
  await world.mark(log, markOf(1, 1));
  t.true(log.segmentCount() > 5);
  world.crash();
  const { recovered, log: next } = await world.openFrom(markOf(1, 1));
  t.deepEqual(recovered[0]?.hardState, state);
  t.deepEqual(recovered[0]?.snapshotMark, markOf(1, 1));
  t.deepEqual(recovered[0]?.entries, []);
  t.is(recovered[2]?.entries.length, 100);
  t.true(recovered[2]?.entries.every(({ payload, index }) => payload[0] === index));
  t.is(next.segmentCount(), log.segmentCount());
});

test('segments whose entries are older than the older snapshot are removed', async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open();
  for (let index = 1; index <= 200; index++) {
    await world.append(log, entryOf(1, index, 1, new Uint8Array(2000)));
  }
  const before = log.segmentCount();
  await world.mark(log, markOf(1, 150));
  await world.time.run(100);
  t.is(log.segmentCount(), before, 'the older snapshot needs the log');
  await world.mark(log, markOf(1, 190));
  await world.time.run(100);
  t.true(log.segmentCount() < before - 3);
  const files = world.disk.files().filter((name) => /\d{12}$/.test(name));
  t.is(files.length, log.segmentCount() + 2);
  world.crash();
  const { recovered } = await world.openFrom(markOf(1, 190));
  t.deepEqual(
    recovered[0]?.entries.map(({ index }) => index as number),
    [191, 192, 193, 194, 195, 196, 197, 198, 199, 200],
  );
});

test('an idle group keeps the oldest segment until its mark is repeated', async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open();
  await world.append(log, entryOf(9, 1));
  let index = 1;
  const fill = async (): Promise<void> => {
    for (let count = 0; count < 60; count++) {
      await world.append(log, entryOf(1, index++, 1, new Uint8Array(4000)));
    }
    await world.mark(log, markOf(1, index - 1));
  };
  await fill();
  await fill();
  t.deepEqual(log.holders(), [{ group: 9 as GroupId, needs: 'snapshot' }]);
  await world.mark(log, markOf(9, 1));
  t.deepEqual(log.holders(), [{ group: 9 as GroupId, needs: 'repeated-mark' }]);
  const before = log.segmentCount();
  await world.mark(log, markOf(9, 1));
  t.true(log.segmentCount() < before);
  world.crash();
  const { recovered } = await world.openFrom(markOf(1, 120), markOf(9, 1));
  t.deepEqual(recovered[1]?.snapshotMark, markOf(9, 1));
});

/**
 * A log whose oldest segments contain five large entries of one group, one of them committed, and
 * later entries of other groups.
 */
async function heldLog(world: DiskWorld): Promise<{
  readonly log: WriteAheadLog;
  readonly tail: readonly Entry[];
}> {
  const { log } = await world.open();
  const entries = [1, 2, 3, 4, 5].map((index) => entryOf(1, index, index, new Uint8Array(30_000)));
  await world.append(log, ...entries);
  const hardState = { term: 5, vote: 0, commit: 1 };
  await world.write(log, { group: 1 as GroupId, mark: markOf(1, 1), hardState });
  for (let index = 1; index <= 40; index += 1) {
    await world.append(log, entryOf(2, index, 1, new Uint8Array(6_000)));
  }
  await world.mark(log, markOf(2, 39));
  await world.mark(log, markOf(2, 39));
  await world.mark(log, markOf(1, 1));
  return { log, tail: entries.slice(1) };
}

test('old segments can be removed once their entries are appended again', async (t) => {
  const world = new DiskWorld();
  const { log, tail } = await heldLog(world);
  t.deepEqual(log.holders(), [{ group: 1 as GroupId, needs: 'snapshot' }]);
  const before = log.segmentCount();
  await world.time.until(log.repeat(1 as GroupId, tail));
  t.true(log.segmentCount() <= 3, `${before} segments before, ${log.segmentCount()} now`);
  await world.time.run(100);
  t.is(world.disk.files().filter((name) => /^log\/\d/.test(name)).length, log.segmentCount() + 2);
  for (const end of ['crash', 'close'] as const) {
    const again = await world.openFrom(markOf(1, 1), markOf(2, 39));
    t.deepEqual(show(again.recovered[0]?.entries ?? []), show(tail), end);
    t.like(again.recovered[0]?.hardState, { term: 5, commit: 1 });
    if (end === 'crash') world.crash();
    else await world.time.until(again.log.close());
  }
});

test('a power cut during a repeated append loses no entry', async (t) => {
  let early = 0;
  for (let steps = 0; steps < 24; steps += 1) {
    const world = new DiskWorld(steps + 1);
    const { log, tail } = await heldLog(world);
    let isDurable = false;
    void log.repeat(1 as GroupId, tail).then(() => {
      isDurable = true;
    });
    for (let step = 0; step < steps; step += 1) await world.time.step();
    if (!isDurable) early += 1;
    world.crash();
    const { recovered } = await world.openFrom(markOf(1, 1), markOf(2, 39));
    t.deepEqual(show(recovered[0]?.entries ?? []), show(tail), `after ${steps} steps`);
  }
  t.true(early > 3 && early < 24, `${early} before it was durable`);
});

test('repeating only a part of the log throws an InvariantError, because it would cut off the rest', async (t) => {
  const world = new DiskWorld();
  const { log, tail } = await heldLog(world);
  const repeat = (entries: readonly Entry[]) => () => log.repeat(1 as GroupId, entries);
  t.throws(repeat(tail.slice(0, -1)), { name: 'InvariantError' });
  t.throws(repeat([]), { name: 'InvariantError' });
});

test('a full disk is not fatal: the log uses its reserve, and new space when there is some', async (t) => {
  const world = new DiskWorld();
  const warnings: string[] = [];
  const { log } = await world.open({ onWarning: (message) => warnings.push(message) });
  await world.time.run(10);
  t.is(log.reserveState(), 'ok');
  world.disk.capacityBytes = world.disk.usedBytes();
  let index = 1;
  let durable = 0;
  const append = (): void => {
    log.append(writesOf(entryOf(1, index++, 1, new Uint8Array(4000))), () => durable++);
  };
  while (log.reserveState() === 'ok') {
    append();
    await world.time.run(1);
  }
  // The reserve has room for at least one whole segment.
  for (let count = 0; count < 16; count++) {
    append();
    await world.time.run(1);
  }
  t.is(durable, index - 1);
  t.deepEqual(warnings, []);
  for (let count = 0; count < 30; count++) append();
  await world.time.run(5000);
  t.true(durable < index - 1, 'entries without room wait');
  t.is(warnings.length, 1);
  t.regex(warnings[0] ?? '', /^the log waits for free disk space: no space left/);
  t.deepEqual(world.fatal, []);
  world.disk.capacityBytes = Number.POSITIVE_INFINITY;
  await world.time.run(5000);
  t.is(durable, index - 1);
  t.is(log.reserveState(), 'ok');
  world.crash();
  const { recovered } = await world.open();
  t.is(recovered[0]?.entries.length, index - 1);
});

test('a log without room cannot be created, but can be once there is room', async (t) => {
  const world = new DiskWorld();
  world.disk.capacityBytes = 5_000;
  await t.throwsAsync(world.open(), { instanceOf: DiskError });
  world.crash();
  world.disk.capacityBytes = Number.POSITIVE_INFINITY;
  const { log } = await world.open();
  await world.append(log, entryOf(1, 1, 1, new Uint8Array(4000)));
  t.deepEqual(world.fatal, []);
});

test('space freed by a snapshot refills the reserve at once', async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open();
  await world.time.run(10);
  world.disk.capacityBytes = world.disk.usedBytes();
  let index = 1;
  while (log.reserveState() === 'ok') {
    await world.append(log, entryOf(1, index++, 1, new Uint8Array(4000)));
    await world.time.run(1);
  }
  await world.mark(log, markOf(1, index - 1));
  await world.mark(log, markOf(1, index - 1));
  await world.time.run(50);
  t.is(log.reserveState(), 'ok');
});

for (const call of ['write', 'sync'] as const) {
  test(`a failed ${call} of a frame is fatal, and later writes are not acknowledged`, async (t) => {
    const world = new DiskWorld();
    const { log } = await world.open();
    await world.time.run(100);
    world.disk.failNext(call, 'io');
    let answered = 0;
    log.append(writesOf(entryOf(1, 1)), () => answered++);
    log.append(writesOf(entryOf(1, 2)), () => answered++);
    await world.time.run(100);
    log.append(writesOf(entryOf(1, 3)), () => answered++);
    await world.time.run(100);
    t.is(answered, 0);
    t.is(world.fatal.length, 1);
  });
}

test('after a failed sync, the next start writes the unsynced data to disk again', async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open();
  await world.time.run(100);
  world.disk.failNext('sync', 'io');
  log.append(writesOf(entryOf(1, 1)), () => t.fail('it was not durable'));
  await world.time.run(100);
  world.disk.kill();
  world.time.forget();
  const second = await world.open();
  t.is(
    second.recovered[0]?.entries.length,
    1,
    'the next process reads the entry from the page cache',
  );
  world.crash();
  const third = await world.open();
  t.is(third.recovered[0]?.entries.length, 1, 'the second start made the entry durable');
});

test('slow writes need one sync each, and only files that are already open', async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open();
  await world.time.run(1000);
  world.disk.open = () => Promise.reject(new DiskError('io', 'too many open files'));
  const { syncs } = world.disk.counts;
  for (let index = 1; index <= 100; index++) {
    await world.append(log, entryOf(1, index));
    await world.time.run(20);
  }
  await world.time.run(1000);
  t.true(world.disk.counts.syncs - syncs <= 104, `${world.disk.counts.syncs - syncs} syncs`);
  t.deepEqual(world.fatal, []);
});

test('within a second, the last frame is recorded as durable, once', async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open();
  await world.append(log, entryOf(1, 1));
  await world.time.run(1_000);
  const { writes } = world.disk.counts;
  await world.time.run(2000);
  t.is(world.disk.counts.writes, writes);
  const bytes = world.disk.contents('log/000000000001') ?? new Uint8Array();
  const at = Buffer.from(bytes).indexOf('group 1 index 1');
  world.disk.flipBit('log/000000000001', at, 3);
  world.crash();
  await t.throwsAsync(world.open(), { instanceOf: LogDamaged, message: /frame 2.*restore/ });
});

test('a log without its identity or its oldest segment is rejected', async (t) => {
  for (const name of ['log/identity', 'log/000000000001']) {
    const world = new DiskWorld();
    const { log } = await world.open();
    for (let index = 1; index <= 60; index++) {
      await world.append(log, entryOf(1, index, 1, new Uint8Array(4000)));
    }
    await world.time.until(world.disk.remove(name));
    await world.time.until(world.disk.syncFolder('log'));
    world.crash();
    await t.throwsAsync(world.open(), { instanceOf: LogDamaged }, name);
  }
});

test("a log of another format is rejected with the format's number", async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open();
  await world.time.until(log.close());
  const identity = world.disk.contents('log/identity') ?? new Uint8Array();
  identity[4] = 1;
  new DataView(identity.buffer).setUint32(28, checksum(identity.subarray(0, 28), 0), true);
  const file = await world.time.until(world.disk.open('log/identity'));
  await world.time.until(file.write(0, identity));
  await t.throwsAsync(world.open(), {
    name: 'FormatError',
    message: /^log\/identity: the log has format 1, this version reads formats \d+ to \d+; /,
  });
});

test('entries after a given base can be read, and missing ones are rejected', async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open();
  for (let index = 1; index <= 100; index++) {
    await world.append(log, entryOf(1, index, 1, new Uint8Array(4000)));
  }
  await world.mark(log, markOf(1, 60));
  await world.mark(log, markOf(1, 90));
  await world.time.until(log.close());
  const from = async (base: number): Promise<number[]> => {
    const bases = new Map([[1 as GroupId, markOf(1, base)]]);
    const { recovered, log: next } = await world.open({ bases });
    await world.time.until(next.close());
    return recovered[0]?.entries.map(({ index }) => index) ?? [];
  };
  t.is((await from(90))[0], 91);
  t.is((await from(60))[0], 61, 'the log reaches back to the older snapshot');
  await t.throwsAsync(from(2), { instanceOf: LogDamaged, message: /entries 3 to/ });
  await t.throwsAsync(world.open({ bases: new Map() }), { instanceOf: LogDamaged });
});

test('a log continues after a received snapshot that is ahead of it', async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open();
  await world.append(log, entryOf(1, 1), entryOf(1, 2));
  world.crash();
  const bases = new Map([[1 as GroupId, markOf(1, 500, 9)]]);
  const { recovered, log: next } = await world.open({ bases });
  t.is(recovered[0]?.lastIndex, 500 as LogIndex);
  await world.append(next, entryOf(1, 501, 9));
  world.crash();
  const third = await world.open({ bases });
  t.deepEqual(third.recovered[0]?.snapshotMark, markOf(1, 500, 9));
  t.deepEqual(show(third.recovered[0]?.entries ?? []), show([entryOf(1, 501, 9)]));
});

test('close waits for writes in flight', async (t) => {
  const world = new DiskWorld(1, { delays: { writeMs: [0.1, 0.2], syncMs: [1, 2] } });
  const { log } = await world.open();
  let durable = 0;
  for (let index = 1; index <= 5; index++) {
    log.append(writesOf(entryOf(1, index)), () => durable++);
  }
  await world.time.until(log.close());
  t.is(durable, 5);
});

test('payloads of every size up to the limit fit in segments of the normal size', async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open({ segmentBytes: 64 * 1024 * 1024 });
  const sizes = [0, 1, 7, 8, 9, 4096, 1024 * 1024, 4 * 1024 * 1024];
  for (const [position, size] of sizes.entries()) {
    log.append(writesOf(entryOf(1, position + 1, 1, new Uint8Array(size).fill(1))), () => {});
  }
  await world.append(log);
  world.crash();
  const { recovered } = await world.open({ segmentBytes: 64 * 1024 * 1024 });
  t.deepEqual(
    recovered[0]?.entries.map(({ payload }) => payload.length),
    sizes,
  );
});

test('an entry larger than a segment gets a segment of its own size', async (t) => {
  const world = new DiskWorld();
  const { log } = await world.open();
  const sizes = [100, 70_000, 300_000, 100, 64_000, 65_536];
  for (const [position, size] of sizes.entries()) {
    await world.append(log, entryOf(1, position + 1, 1, new Uint8Array(size).fill(1)));
  }
  world.crash();
  const { recovered, log: next } = await world.open();
  t.deepEqual(
    recovered[0]?.entries.map(({ payload }) => payload.length),
    sizes,
  );
  await world.append(next, entryOf(1, 7));
});
