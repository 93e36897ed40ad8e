/** Fails if the bytes in files or between nodes change, but `dataFormat` stays. */

import { createHash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  encodeTuple,
  encodeValue,
  Float,
  fieldPaths,
  KeyHasher,
  keyOf,
  Routing,
  Timestamp,
} from '@tuplet/proto';
import test from 'ava';
import protobuf from 'protobufjs';
import { DiskWorld, entryOf, markOf } from '../../../sim/disk-world.ts';
import { repositoryRoot } from '../../../test/repository.ts';
import { dataFormat } from '../../base/format-error.ts';
import type { TimestampMs } from '../../base/ids.ts';
import { SnapshotCut } from '../../core/partition/snapshot/snapshot.ts';
import { away, Driver, home, op } from '../../core/partition/test/testing-driver.ts';
import { StepKind, Transition } from '../../core/raft/configuration-change.ts';
import { encodeChange } from '../../core/raft/configuration-change-codec.ts';
import { encodeConfiguration } from '../../core/raft/configuration-codec.ts';
import { packRecord } from '../../node/storage/file-store.ts';
import { serverReason } from '../job-reasons.ts';
import { levels } from '../levels.ts';

const pinned = '29 00a3deaabb0bd365';

/** A line for each field and enum value of the messages that are stored, or sent between nodes. */
function messageShapes(): readonly string[] {
  const root = new protobuf.Root();
  for (const folder of ['server/proto/tuplet/internal/v1', 'proto/tuplet/v1'])
    for (const name of readdirSync(join(repositoryRoot, folder)))
      protobuf.parse(readFileSync(join(repositoryRoot, folder, name), 'utf8'), root);
  const internal = (root.lookup('tuplet.internal.v1') as protobuf.Namespace).nestedArray;
  // These are stored as bytes. The loop adds the types that they use.
  const types = new Set([
    ...internal,
    ...['Tuple', 'Template', 'Access'].map((name) => root.lookup(`tuplet.v1.${name}`)),
  ]);
  const lines: string[] = [];
  for (const type of types) {
    if (type instanceof protobuf.Enum)
      for (const [name, number] of Object.entries(type.values))
        if (!type.valuesOptions?.[name]?.['(value_since)']) lines.push(`${name} ${number}`);
    if (!(type instanceof protobuf.Type)) continue;
    for (const field of type.fieldsArray) {
      const { fullName, id, repeated, partOf, options } = field;
      if (options?.['(since)']) continue;
      lines.push([fullName, id, repeated, partOf?.name, field.type, options?.['(type)']].join());
      types.add(type.lookup(field.type));
    }
  }
  return lines.sort();
}

/** The files of a log and a snapshot. */
async function storageSamples(): Promise<readonly Uint8Array[]> {
  const world = new DiskWorld();
  const { storage } = await world.openStorage();
  await world.append(storage.log, entryOf(1, 1));
  const writer = await world.time.until(storage.snapshots.begin(markOf(1, 1)));
  await world.time.until(writer.add(packRecord(1, Uint8Array.of(2))));
  await world.time.until(storage.complete(writer, 3n));
  await world.time.until(storage.close());
  return world.disk.files().flatMap((name) => world.disk.contents(name) ?? []);
}

/** The snapshot of a partition with tuples, a result, events and a finished job. */
function* partitionSamples(): Generator<Uint8Array> {
  const driver = new Driver();
  driver.level = levels.levelMin;
  driver.do({
    kind: 'keep-done',
    space: home,
    mapTimestampMs: 1 as TimestampMs,
    keepMs: 60_000,
    bytesMax: 2 ** 20,
  });
  driver.know(away);
  driver.hand(op(away, 1), driver.write('handed', { leaseMs: 1_000 }));
  driver.delete(driver.write('cancelled'));
  const cut = new SnapshotCut(driver.state, driver.level);
  for (let chunk = cut.next(); chunk !== undefined; chunk = cut.next()) yield chunk.slice();
}

function otherSamples(): readonly (Uint8Array | string)[] {
  const values = [
    null,
    true,
    -1,
    new Float(1.5),
    'a',
    Uint8Array.of(1),
    new Timestamp(1, 2),
    new Map([['b', [2]]]),
  ];
  const steps = Object.values(StepKind).map((kind) => ({ kind, replica: 1 }));
  return [
    encodeTuple(values),
    keyOf(values),
    serverReason('late', 1),
    ...[false, true].map((isSpread) => String(new Routing('space', isSpread).slotOfTag('tag'))),
    String(new KeyHasher(fieldPaths.slice(1, 4)).hashKey(encodeValue([1, 2, 3]))),
    encodeChange({ transition: Transition.auto, steps, context: Uint8Array.of(2) }),
    encodeConfiguration({
      voters: [1],
      outgoing: [2],
      learners: [3],
      learnersNext: [2],
      autoLeave: true,
    }),
  ];
}

test('the format rises whenever messages or files change without a level', async (t) => {
  const hash = createHash('sha256');
  for (const part of [
    ...messageShapes(),
    ...(await storageSamples()),
    ...partitionSamples(),
    ...otherSamples(),
  ])
    hash.update(part);
  t.is(
    `${dataFormat} ${hash.digest('hex').slice(0, 16)}`,
    pinned,
    'raise `dataFormat` in base/format-error.ts, unless you have only renamed something, or added a message for a field with (since). Then run this test again, and copy the new value to `pinned`',
  );
});
