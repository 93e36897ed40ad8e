import { createHash } from 'node:crypto';
import { DecodeError } from '@tuplet/proto';
import test from 'ava';
import { DiskWorld } from '../../../../sim/disk-world.ts';
import type { GroupId } from '../../../base/ids.ts';
import { FileDamaged } from '../damage.ts';
import { FileStore, FileWriter, packRecord, unpackRecord } from '../file-store.ts';

const text = new TextEncoder().encode('a job '.repeat(100));
const noise = new Uint8Array(createHash('shake256', { outputLength: 60 }).digest());

test('only contents that shrink are compressed', (t) => {
  t.true(packRecord(0, text).length < text.length / 10);
  t.deepEqual([...packRecord(0, noise).subarray(13)], [...noise]);
  for (const each of [text, noise]) t.deepEqual(unpackRecord(packRecord(0, each)), each);
});

test('a record is never decompressed beyond the size that it names, or the limit', (t) => {
  for (const size of [100, 2 ** 31]) {
    const record = Buffer.from(packRecord(0, new Uint8Array(1_000_000)));
    record.writeUInt32LE(size, 8);
    t.throws(() => unpackRecord(record), { instanceOf: DecodeError });
  }
});

test('each changed bit, a bad sector, a cut and the loss of a file are named [4.31]', async (t) => {
  const { disk, time } = new DiskWorld();
  const store = await time.until(FileStore.open(disk));
  const records = [text, noise].map((each) => packRecord(0, each));
  const addresses = await time.until(new FileWriter(store, 3 as GroupId).append(records));
  disk.crash();
  const readAll = () => addresses.map((address) => unpackRecord(store.record(address)));
  t.deepEqual(readAll(), [text, noise]);
  const name = 'files/003-0000000001';
  const named = { instanceOf: FileDamaged, message: /\(files\/003-0000000001, offset \d+\)/ };
  const size = disk.contents(name)?.length ?? 0;
  for (let bit = 0; bit < 8 * size; bit += 1) {
    disk.flipBit(name, bit >> 3, bit & 7);
    t.throws(readAll, named);
    disk.flipBit(name, bit >> 3, bit & 7);
  }
  for (const damage of [() => disk.shorten(name, size - 1), () => disk.loseFile(name)]) {
    const undo = damage();
    t.throws(readAll, named);
    undo();
  }
  disk.loseSector(name, 0);
  t.throws(readAll, named);
});

test('the link of a child survives a power failure [6.17]', async (t) => {
  // A crash keeps some unsynced names by chance.
  for (const seed of [1, 2, 3, 4, 5, 6, 7, 8]) {
    const { disk, time } = new DiskWorld(seed);
    const store = await time.until(FileStore.open(disk));
    await time.until(new FileWriter(store, 3 as GroupId).append([packRecord(0, text)]));
    await time.until(store.link(1, 4 as GroupId, new Set()));
    disk.crash();
    t.truthy(disk.contents('files/004-0000000002'));
  }
});
