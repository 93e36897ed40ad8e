import { hash64 } from '@tuplet/proto';
import test, { type ExecutionContext } from 'ava';
import { HostWorld } from '../../../../../sim/host-world.ts';
import { exitCodes } from '../../../../base/exit-codes.ts';
import { FormatError } from '../../../../base/format-error.ts';
import type { GroupId, LogIndex, Term } from '../../../../base/ids.ts';
import { Entry, EntryKind } from '../../../../core/raft/message.ts';
import { explainStart } from '../../../../lifecycle/start-failure.ts';
import { levels } from '../../../../schema/levels.ts';
import { Storage } from '../../../storage/storage.ts';

const map = 0 as GroupId;
const partition = 1 as GroupId;

/** A node that was bootstrapped and stopped, and whose storage another version has then changed. */
async function written(write: (storage: Storage, next: LogIndex) => Promise<void>, group: GroupId) {
  const world = new HostWorld();
  const host = await world.start({ partitions: 1, snapshotTailBytes: 1 });
  await world.createSpace(host, 'more');
  await world.time.run(2_000);
  await world.close(host);
  const options = { ...world.hostOptions(), segmentBytes: 64 * 1024, reserveBytesMin: 16 * 1024 };
  const opened = await world.time.until(Storage.open(world.disk, world.clock, options));
  const { lastIndex = 0 } = opened.recovered.find((each) => each.group === group) ?? {};
  await world.time.until(write(opened.storage, (lastIndex + 1) as LogIndex));
  await world.time.until(opened.storage.close());
  return world;
}

function entry(group: GroupId, payload: Uint8Array) {
  return async (storage: Storage, index: LogIndex): Promise<void> => {
    const entries = [new Entry(9, index, EntryKind.normal, payload)];
    await storage.log.save({ group, entries });
  };
}

/** Writes the newest snapshot again, with a changed byte near its beginning. */
function snapshot(group: GroupId, change: (chunk: Uint8Array) => void) {
  return async (storage: Storage): Promise<void> => {
    const chunks: Uint8Array[] = [];
    for await (const chunk of storage.snapshots.chunksOf(group)) chunks.push(chunk.slice());
    const summary = storage.snapshots.newest(group);
    if (summary === undefined || chunks[0] === undefined) throw new Error('there is a snapshot');
    change(chunks[0]);
    const writer = await storage.snapshots.begin({ ...summary.mark, term: 8 as Term }, summary);
    for (const chunk of chunks) await writer.add(chunk);
    await storage.complete(writer, group === map ? hash64(chunks[0]) : summary.stateHash);
  };
}

async function rejected(t: ExecutionContext, world: HostWorld, told: RegExp): Promise<void> {
  const files = world.disk.files();
  const error = await t.throwsAsync(world.start(), { instanceOf: FormatError });
  t.regex(error?.message ?? '', told);
  const fix = 'lower the level first: `tuplet cluster downgrade`';
  const place = { dataDir: '/data', listens: {} };
  t.deepEqual(explainStart(error, place), {
    code: exitCodes.permanent,
    text: `data folder /data: ${error?.message}; start the version of tuplet that wrote it, or ${fix}`,
  });
  t.deepEqual(world.disk.files(), files);
}

test('an entry of another level is rejected with its file, both levels and a fix', async (t) => {
  // All that is known of another level is where its number is.
  const world = await written(entry(partition, Uint8Array.of(0x08, 77, 0xff, 0xff)), partition);
  const told =
    /^log\/00000000000\d: the log entry has level 77, this version reads levels? 1( to \d+)?$/;
  await rejected(t, world, told);
});

test('a cluster map entry of another level is rejected the same way', async (t) => {
  const world = await written(entry(map, Uint8Array.of(0x08, 77)), map);
  const told =
    /^log\/00000000000\d: the cluster map's log entry has level 77, this version reads levels? 1( to \d+)?$/;
  await rejected(t, world, told);
});

test('a snapshot of another level is rejected with its file, both levels and a fix', async (t) => {
  const world = await written(
    snapshot(partition, (chunk) => {
      chunk[chunk.findIndex((byte, at) => byte === levels.levelMax && chunk[at - 1] === 0x08)] = 77;
    }),
    partition,
  );
  const told =
    /^snapshots\/001-\d+-\d+8: the snapshot has level 77, this version reads levels? 1( to \d+)?$/;
  await rejected(t, world, told);
});

test('a cluster map snapshot of another level is rejected the same way', async (t) => {
  const world = await written(
    snapshot(map, (chunk) => {
      chunk[1] = 77;
    }),
    map,
  );
  const told =
    /^snapshots\/000-\d+-\d+8: the cluster map's snapshot has level 77, this version reads levels? 1( to \d+)?$/;
  await rejected(t, world, told);
});
