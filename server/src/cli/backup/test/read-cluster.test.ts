/** Reading a cluster whose leader is lost in the meantime. */

import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Client, TupletError } from '@tuplet/client';
import type { ClusterSnapshot } from '@tuplet/client/admin';
import { encodeTuple, errorRow } from '@tuplet/proto';
import test from 'ava';
import {
  idIn,
  type LogIndex,
  type NodeId,
  type PartitionId,
  type Slot,
  type TimestampMs,
  type TupleId,
} from '../../../base/ids.ts';
import { encodeMessage } from '../../../base/wire-fields.ts';
import { ClusterMap } from '../../../core/cluster/cluster-map.ts';
import { PartitionState } from '../../../core/partition/partition-state.ts';
import { SnapshotCut } from '../../../core/partition/snapshot/snapshot.ts';
import {
  attemptOf,
  committing,
  completing,
  incrementing,
  putting,
  writing,
} from '../../../core/partition/test/testing-changes.ts';
import {
  away,
  Driver,
  home,
  op,
  record,
  templateOf,
} from '../../../core/partition/test/testing-driver.ts';
import { writeClusterMapState } from '../../../schema/gen/map.ts';
import { levels } from '../../../schema/levels.ts';
import { exportCluster } from '../export-file.ts';
import { openBackup } from '../open-backup.ts';
import { checkClusterFormat, readCluster } from '../read-cluster.ts';
import { writeBackup } from '../write-backup.ts';

const partition = 1;
const tuples = 40;

function mapState(partitions: number): Uint8Array {
  const map = new ClusterMap();
  const initialMember = {
    id: 1 as NodeId,
    name: 'one',
    zone: '',
    peerAddress: 'a:1',
    clientAddress: '',
    ...levels,
  };
  const command = {
    kind: 'bootstrap',
    clusterId: 'ab'.repeat(16),
    partitions,
    replicaCount: 1,
    initialMembers: [initialMember],
  } as const;
  map.apply(1 as LogIndex, { level: levels.levelMax, timestampMs: 5 as TimestampMs, command });
  return encodeMessage(writeClusterMapState, map.state());
}

function partitionState(): Uint8Array {
  const d = new Driver();
  const gone = Array.from({ length: tuples / 2 }, () => d.write('gone'));
  for (let each = 0; each < tuples; each += 1) {
    // From the middle on, delete earlier tuples so that new ones reuse their places, last one
    // first.
    if (each === tuples / 2) for (const id of gone) d.delete(id);
    const bytes = encodeTuple(['tuple', each, 'x'.repeat(50)]);
    const written = { slot: 0 as Slot, bytes, leaseMs: undefined };
    const conditions = { operation: undefined };
    d.do({ kind: 'write', space: home, tuples: [written], ...conditions });
  }
  return stateOf(d);
}

function stateOf({ state }: Driver): Uint8Array {
  const cut = new SnapshotCut(state);
  const chunks: Uint8Array[] = [];
  for (let chunk = cut.next(); chunk !== undefined; chunk = cut.next()) chunks.push(chunk);
  return Buffer.concat(chunks);
}

/** A snapshot that the nodes keep until the client stops. */
async function* snapshotCluster(
  { signal }: { readonly signal: AbortSignal },
  partitions = 1,
): AsyncGenerator<ClusterSnapshot> {
  yield { snapshot: 7, nodes: Array.from({ length: partitions }, () => 1) };
  await once(signal, 'abort');
}

function failure(reason: 'NO_LEADER' | 'SNAPSHOT_ENDED'): TupletError {
  const { code, definite, retryable } = errorRow(reason);
  const of = { reason, code: code as TupletError['code'], definite, retryable };
  return new TupletError({ ...of, message: reason });
}

/** A client whose first `failures` attempts to read the partition break halfway. */
function clientOf(
  failures: number,
  retryable = true,
  partitions = [partitionState()],
): { client: Client; readings: () => number } {
  const states = [mapState(partitions.length), ...partitions];
  let readings = 0;
  async function* readGroup(group: number): AsyncGenerator<Uint8Array> {
    const state = states[group] ?? new Uint8Array(0);
    if (group === partition) readings += 1;
    const isCut = group === partition && readings <= failures;
    const end = isCut ? state.length / 2 : state.length;
    for (let at = 0; at < end; at += 1_000) yield state.subarray(at, at + 1_000);
    if (isCut)
      throw new TupletError({
        reason: 'NO_LEADER',
        code: 'UNAVAILABLE',
        definite: true,
        retryable,
        message: 'it leads no more',
      });
  }
  const group = { term: 1, committed: 1, leader: 1, replicas: [] };
  const described = {
    nodes: [],
    groups: [...states.keys()].map((each) => ({ ...group, group: each })),
  };
  const admin = {
    describeCluster: async () => described,
    readGroup,
    snapshotCluster: (options: { readonly signal: AbortSignal }) =>
      snapshotCluster(options, partitions.length),
  };
  return { client: { admin } as unknown as Client, readings: () => readings };
}

const { signal } = new AbortController();
const onGroup = (): void => undefined;

/** Reads a cluster for `writeBackup`. */
function from(client: Client): Parameters<typeof writeBackup>[0] {
  return (reader) => readCluster(client, reader);
}

test('a partition whose leader is lost is read again and counted once', async (t) => {
  const { client, readings } = clientOf(2);
  const ends: number[] = [];
  const { groups } = await readCluster(client, {
    signal,
    end: async ({ group }) => void ends.push(group),
  });
  t.is(readings(), 3);
  t.deepEqual(groups, (await readCluster(clientOf(0).client, { signal })).groups);
  t.is(groups[1]?.bySpace.get(home), tuples);
  t.is(groups[1]?.bytes, partitionState().length);
  t.deepEqual(ends, [1, 0]);
});

test('a cluster of another format is rejected', async (t) => {
  const client = { admin: { describeCluster: async () => ({ dataFormat: 99 }) } };
  await t.throwsAsync(checkClusterFormat(client as never, signal), { message: /has format 99/ });
});

/** The start mark, the space and the end mark of an export. */
const otherLines = 3;

test('an export and a backup contain each tuple once, even if a leader was lost meanwhile', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-read-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const file = join(folder, 'all.ndjson');
  const { client } = clientOf(1);
  t.is(await exportCluster(client, { file, space: undefined, signal, onGroup }), tuples);
  const lines = readFileSync(file, 'utf8').trimEnd().split('\n');
  t.is(lines.length, otherLines + tuples);
  t.is(new Set(lines).size, lines.length);
  t.deepEqual(
    lines.slice(2, -1).map((line) => JSON.parse(line).tuple[1]),
    Array.from({ length: tuples }, (_, each) => each),
    'oldest tuples first',
  );
  t.deepEqual(readdirSync(folder), ['all.ndjson']);
  const backup = join(folder, 'backup');
  const manifest = await writeBackup(from(clientOf(1).client), { folder: backup, signal, onGroup });
  t.is(manifest.tuples, tuples);
  t.deepEqual((await openBackup(backup)).manifest, manifest);
});

test('an export that fails leaves no file, and a complete one is not overwritten', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-read-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const options = { file: join(folder, 'all.ndjson'), space: undefined, signal, onGroup };
  await t.throwsAsync(exportCluster(clientOf(1, false).client, options));
  t.deepEqual(readdirSync(folder), []);
  await exportCluster(clientOf(0).client, options);
  t.deepEqual(readdirSync(folder), ['all.ndjson']);
  t.is(readFileSync(options.file, 'utf8').split('\n').length, otherLines + tuples + 1);
  await t.throwsAsync(exportCluster(clientOf(0).client, options), { message: /already exists/ });
  t.deepEqual(readdirSync(folder), ['all.ndjson']);
});

test('of two exports to one file, or two backups to one folder, one succeeds and one is rejected', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-read-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const file = join(folder, 'all.ndjson');
  const backup = join(folder, 'backup');
  const both = async (run: () => Promise<unknown>): Promise<readonly string[]> => {
    const ends = await Promise.allSettled([run(), run()]);
    return ends.map((end) => (end.status === 'rejected' ? end.reason.message : 'whole')).sort();
  };
  const [exportRejected, exported] = await both(() =>
    exportCluster(clientOf(0).client, { file, space: undefined, signal, onGroup }),
  );
  t.is(exported, 'whole');
  t.regex(exportRejected ?? '', /all.ndjson.part already exists: if no other export is writing it/);
  t.is(readFileSync(file, 'utf8').split('\n').length, otherLines + tuples + 1);
  const [backupRejected, backedUp] = await both(() =>
    writeBackup(from(clientOf(0).client), { folder: backup, signal, onGroup }),
  );
  t.is(backedUp, 'whole');
  t.regex(backupRejected ?? '', /has an unfinished backup: if no other backup is writing it/);
  t.is((await openBackup(backup)).manifest.tuples, tuples);
});

test('a restore detects a backup that changed after it was checked', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-read-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  await writeBackup(from(clientOf(0).client), { folder, signal, onGroup });
  const { restore } = await openBackup(folder);
  const read = async (): Promise<Buffer> => {
    const chunks: Uint8Array[] = [];
    for await (const chunk of restore.chunksOf(partition as PartitionId)) chunks.push(chunk);
    return Buffer.concat(chunks);
  };
  t.deepEqual(await read(), Buffer.from(partitionState()));
  // An intact file of another backup.
  writeFileSync(join(folder, 'partition-001.snapshot'), stateOf(new Driver()));
  await t.throwsAsync(read(), { message: /its size or SHA-256 differs from manifest.json/ });
});

test('a backup that fails leaves no files, and a folder with files is rejected', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-read-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const backup = (client: Client): Promise<unknown> =>
    writeBackup(from(client), { folder, signal, onGroup });
  await t.throwsAsync(backup(clientOf(1, false).client), { message: 'it leads no more' });
  t.deepEqual(readdirSync(folder), []);
  writeFileSync(join(folder, 'manifest.json'), '');
  await t.throwsAsync(backup(clientOf(0).client), { message: /is not empty/ });
  t.deepEqual(readdirSync(folder), ['manifest.json']);
});

test('if a node has lost the snapshot, everything is read again from a new one', async (t) => {
  const { client } = clientOf(0);
  const { readGroup } = client.admin;
  const reads: string[] = [];
  let snapshots = 0;
  Object.assign(client.admin, {
    async *snapshotCluster(options: { readonly signal: AbortSignal }) {
      snapshots += 1;
      for await (const each of snapshotCluster(options)) yield { ...each, snapshot: snapshots };
    },
    async *readGroup(group: number, options: { readonly snapshot?: number }) {
      reads.push(`${group} of ${options.snapshot}`);
      if (snapshots === 1 && group > 0) throw failure('SNAPSHOT_ENDED');
      yield* readGroup(group);
    },
  });
  let restarts = 0;
  const restart = async (): Promise<void> => {
    restarts += 1;
  };
  const { groups } = await readCluster(client, { signal, restart });
  t.is(groups[1]?.tuples, tuples);
  t.is(restarts, 1);
  t.deepEqual(reads, ['0 of undefined', '1 of 1', '0 of undefined', '1 of 2']);
});

test('an export has the changes of an intent exactly if its transaction has committed [9.6]', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-read-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const jobs = new Driver();
  jobs.state = new PartitionState({ partition: 2 as PartitionId });
  const stock = new Driver();
  stock.defineKey('stock');
  const tea = stock.put(['stock', 'tea', 5]);
  for (const name of ['milk', 'rice']) stock.put(['stock', name, 5]);
  stock.know(away);
  stock.commit([writing(record(['job']))]);
  const job = stock.claim(op(away, 1), idIn(stock.state.partition, 4) as TupleId);
  const less = incrementing(templateOf('stock', 'tea', 5), 2, -1, tea);
  stock.prepare(attemptOf(2, 1), [completing(job), less, writing(record(['sold']))]);
  stock.prepare(attemptOf(2, 2), [
    putting(record(['stock', 'milk', 0])),
    writing(record(['aborted'])),
  ]);
  stock.prepare(attemptOf(2, 3), [
    putting(record(['stock', 'rice', 0])),
    writing(record(['undecided'])),
  ]);
  const abort = (counter: number) =>
    ({
      kind: 'abort',
      attempt: attemptOf(2, counter),
      space: home,
      partitions: [1 as PartitionId],
    }) as const;
  jobs.do({ ...committing(jobs.state, writing(record(['invoice']))), prepared: abort(1) });
  jobs.do(abort(2));

  const exported = async (): Promise<readonly string[]> => {
    const { client } = clientOf(0, true, [stock, jobs].map(stateOf));
    const file = join(folder, `${stock.state.appliedIndex}.ndjson`);
    const count = await exportCluster(client, { file, space: undefined, signal, onGroup });
    const lines = readFileSync(file, 'utf8').trimEnd().split('\n');
    const found = lines.flatMap((line) => JSON.parse(line).tuple?.join(' ') ?? []);
    t.is(found.length, count);
    return found.sort();
  };
  const expected = ['invoice', 'sold', 'stock milk 5', 'stock rice 5', 'stock tea 4'];
  t.deepEqual(await exported(), expected);
  // The receiver has applied the outcomes, but not confirmed them yet.
  const sent = jobs.state.outbox.to(1 as PartitionId);
  stock.do({ kind: 'deliver', from: 2 as PartitionId, outboxMessages: sent });
  t.deepEqual(await exported(), expected);
});

test('reading stops at an error that a retry cannot fix', async (t) => {
  const { client, readings } = clientOf(1, false);
  await t.throwsAsync(readCluster(client, { signal }), { message: 'it leads no more' });
  t.is(readings(), 1);
});
