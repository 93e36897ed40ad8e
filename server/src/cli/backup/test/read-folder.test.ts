/** Backups from the folder of a stopped node. */

import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { encodeTuple } from '@tuplet/proto';
import test, { type ExecutionContext } from 'ava';
import {
  type GroupId,
  idIn,
  type LogIndex,
  type PartitionId,
  type Slot,
  type SpaceId,
  type TimestampMs,
  type TupleId,
} from '../../../base/ids.ts';
import { encodeMessage } from '../../../base/wire-fields.ts';
import { ClusterMap } from '../../../core/cluster/cluster-map.ts';
import { PartitionState } from '../../../core/partition/partition-state.ts';
import { restoredIdsSkipped } from '../../../core/partition/snapshot/restored-state.ts';
import { SnapshotCut } from '../../../core/partition/snapshot/snapshot.ts';
import { stateHashOf } from '../../../core/partition/snapshot/state-hash.ts';
import { away, loadState, op, other } from '../../../core/partition/test/testing-driver.ts';
import { Entry, EntryKind } from '../../../core/raft/message.ts';
import { bootstrapTerm, bootstrapWrite, lone } from '../../../node/replicas/recovery/bootstrap.ts';
import type { LogWrite } from '../../../node/storage/entry.ts';
import { Storage } from '../../../node/storage/storage.ts';
import { hostClock } from '../../../node/system/clock.ts';
import { HostDisk } from '../../../node/system/disk.ts';
import { hostRandom } from '../../../node/system/random.ts';
import { type Command, writeEntry } from '../../../schema/gen/log.ts';
import { writeMapEntry } from '../../../schema/gen/map.ts';
import { levels } from '../../../schema/levels.ts';
import type { Manifest } from '../manifest.ts';
import { openBackup } from '../open-backup.ts';
import { readFolder } from '../read-folder.ts';
import { writeBackup } from '../write-backup.ts';

const timestamp = { level: levels.levelMax, timestampMs: 1_000 as TimestampMs };
const map = 0 as GroupId;
const first = 1 as PartitionId;
const initialMembers = [1, 2, 3];

function temporaryFolder(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-folder-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  return folder;
}

/** The folder of one of three nodes. Only the bootstrap entries are known to be committed. */
async function nodeFolder(
  t: ExecutionContext,
  fill: (storage: Storage, append: (write: LogWrite) => Promise<void>) => Promise<void>,
): Promise<string> {
  const folder = temporaryFolder(t);
  const { storage } = await Storage.open(await HostDisk.open(folder), hostClock, {
    ...{ random: hostRandom, onFatal: (error) => t.fail(error.message) },
    ...{ segmentBytes: 1_048_576, reserveBytesMin: 4_096 },
  });
  await fill(storage, (write) => storage.log.save(write));
  await storage.close();
  return folder;
}

/** Bootstraps a cluster of two partitions that was restored once before. */
function bootstrapped(): LogWrite {
  const begin = { kind: 'bootstrap', clusterId: 'c'.repeat(32), partitions: 2, ...lone } as const;
  const fresh = new ClusterMap();
  fresh.apply(1 as LogIndex, { ...timestamp, command: begin });
  const { spaces, nextSpaceId } = fresh.state();
  const restored = {
    backup: 'b',
    epoch: restoredIdsSkipped,
    idsSkipped: restoredIdsSkipped,
    nextSpaceId,
    spaces,
  };
  const payload = encodeMessage(writeMapEntry, { ...timestamp, command: { ...begin, restored } });
  return entry(map, 4, payload);
}

/** An entry of the first partition. */
function logged(index: number, command: Command, level: number = levels.levelMax): LogWrite {
  return entry(first, index, encodeMessage(writeEntry, { ...timestamp, level, command }));
}

function written(index: number, space = 1): LogWrite {
  const tuple = { slot: 0 as Slot, bytes: encodeTuple([`number ${index}`]), leaseMs: undefined };
  const conditions = { operation: undefined };
  const command = {
    kind: 'write',
    space: space as SpaceId,
    tuples: [tuple],
    ...conditions,
  } as const;
  return entry(first, index, encodeMessage(writeEntry, { ...timestamp, command }));
}

function entry(group: GroupId, index: number, payload: Uint8Array): LogWrite {
  return { group, entries: [new Entry(bootstrapTerm, index, EntryKind.normal, payload)] };
}

async function backedUp(
  t: ExecutionContext,
  data: string,
  losses?: string[],
): Promise<{ readonly folder: string; readonly manifest: Manifest }> {
  const onLoss = (what: string): void => {
    if (losses === undefined) throw new Error(what);
    losses.push(what);
  };
  const folder = temporaryFolder(t);
  const options = { folder, signal: new AbortController().signal, onGroup: () => undefined };
  await writeBackup((reader) => readFolder(data, onLoss, reader), options);
  return { folder, manifest: (await openBackup(folder)).manifest };
}

test('a backup from a folder has the newest snapshot and all entries, and changes nothing', async (t) => {
  const data = await nodeFolder(t, async (storage, append) => {
    for (const group of [map, first, 2 as GroupId])
      await append(bootstrapWrite(group, 1, initialMembers));
    await append(bootstrapped());
    for (const index of [4, 5]) await append(written(index));
    const state = new PartitionState({ partition: first });
    for (const index of [1, 2, 3]) state.pass(index as LogIndex);
    const mark = { group: first, index: 3 as LogIndex, term: bootstrapTerm };
    const writer = await storage.snapshots.begin(mark, { replica: 1, context: new Uint8Array(0) });
    const cut = new SnapshotCut(state);
    for (let chunk = cut.next(); chunk !== undefined; chunk = cut.next()) await writer.add(chunk);
    await storage.complete(writer, stateHashOf(state));
  });
  const files = (): readonly (readonly [string, string])[] =>
    (readdirSync(data, { recursive: true }) as string[])
      .filter((name) => /\d|identity/.test(name))
      .map((name) => [name, readFileSync(join(data, name), 'latin1')]);
  const before = files();
  const { manifest } = await backedUp(t, data);
  t.deepEqual(files(), before);
  t.deepEqual(
    manifest.groups.map(({ index }) => index),
    [4, 5, 3],
  );
  t.is(manifest.tuples, 2);
  t.deepEqual(
    Object.keys(manifest.groups[0] ?? {}),
    ['group', 'file', 'bytes', 'sha256', 'index', 'timestampMs'],
    'these names are part of the format, which other versions and scripts read',
  );
});

test('after the level was lowered, a backup from a folder contains the data that needs the higher one', async (t) => {
  const data = await nodeFolder(t, async (_storage, append) => {
    for (const group of [map, first, 2 as GroupId])
      await append(bootstrapWrite(group, 1, initialMembers));
    await append(bootstrapped());
    await append(logged(4, { kind: 'know', session: away }));
    await append(written(5));
    const tuple = idIn(1 as PartitionId, 1) as TupleId;
    const anchor = { tuple: idIn(2 as PartitionId, 1) as TupleId, revision: 9 as LogIndex };
    const claim = { timeoutMs: undefined, failuresMax: 0, detached: false, anchor };
    await append(logged(6, { kind: 'hand', operation: op(away, 1), tuples: [tuple], claim }));
    await append(logged(7, { kind: 'know', session: other }, levels.levelMin));
  });
  const { manifest } = await backedUp(t, data);
  t.is(manifest.tuples, 1);
});

test('a missing partition is only accepted explicitly, and the empty one repeats no number', async (t) => {
  const data = await nodeFolder(t, async (_, append) => {
    for (const group of [map, first]) await append(bootstrapWrite(group, 1, initialMembers));
    await append({ group: 2 as GroupId, replica: { replica: 1, state: 'living' } });
    await append(bootstrapped());
    await append(written(4));
  });
  await t.throwsAsync(backedUp(t, data), { message: '1 of 2 partitions are missing (2)' });
  const losses: string[] = [];
  const { folder, manifest } = await backedUp(t, data, losses);
  t.deepEqual(losses, ['1 of 2 partitions are missing (2)']);
  t.is(manifest.tuples, 1);
  const empty = loadState([readFileSync(join(folder, 'partition-002.snapshot'))]);
  t.is(empty.appliedIndex, (restoredIdsSkipped + 1) as LogIndex);
  // The restore of this backup skips as many again.
  t.is(empty.outbox.add(first, { space: 1 as SpaceId, tuples: [] }).number, restoredIdsSkipped + 1);
});

test('damaged data, and tuples whose space is not known yet, are only left out explicitly', async (t) => {
  const data = await nodeFolder(t, async (_, append) => {
    for (const group of [map, first, 2 as GroupId])
      await append(bootstrapWrite(group, 1, initialMembers));
    await append(bootstrapped());
    for (const [index, space] of [[4], [5, 99], [6], [7]] as const)
      await append(written(index, space));
  });
  await t.throwsAsync(backedUp(t, data), { message: /^1 tuples are in spaces that/ });
  const segment = join(data, 'log/000000000001');
  const bytes = readFileSync(segment);
  bytes[bytes.indexOf('number 6')] = 0;
  writeFileSync(segment, bytes);
  await t.throwsAsync(backedUp(t, data), { message: /^the log is damaged: .*, frame \d+\)$/ });
  const { manifest } = await backedUp(t, data, []);
  t.is(manifest.groups[1]?.index, 5);
  t.is(manifest.tuples, 1);
});

test('a folder that is in use, has no data or no cluster map is rejected', async (t) => {
  const data = temporaryFolder(t);
  const release = await (await HostDisk.open(data)).lock();
  await t.throwsAsync(backedUp(t, data), { message: /\(pid \d+\) uses the .*; stop it first$/ });
  release();
  await t.throwsAsync(backedUp(t, data), {
    message: `data folder ${data}: it contains no log and no snapshots`,
  });
  const young = await nodeFolder(t, (_, append) =>
    append(bootstrapWrite(first, 1, initialMembers)),
  );
  await t.throwsAsync(backedUp(t, young), { message: /has no cluster map/ });
});
