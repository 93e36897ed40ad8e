import { fileURLToPath } from 'node:url';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { loadSync, type MessageTypeDefinition } from '@grpc/proto-loader';
import { DecodeError, Reader } from '@tuplet/proto';
import test from 'ava';
import { nextLevel, supportLevelsUpTo } from '../../../../../test/supported-levels.ts';
import {
  idIn,
  type PartitionId,
  type SessionId,
  type SpaceId,
  type TupleId,
} from '../../../../base/ids.ts';
import { levels } from '../../../../schema/levels.ts';
import { decodeEvent } from '../../events/event-codec.ts';
import type { PartitionState } from '../../partition-state.ts';
import { attemptOf, partOf, putting, taking, writing } from '../../test/testing-changes.ts';
import {
  away,
  Driver,
  home,
  loadState,
  op,
  other,
  record,
  resultIn,
  tuple,
} from '../../test/testing-driver.ts';
import { SnapshotCut } from '../snapshot.ts';
import { stateHashOf } from '../state-hash.ts';

// Some tests need two levels.
supportLevelsUpTo(nextLevel);

const includeDirs = [fileURLToPath(new URL('../../../../../../proto/', import.meta.url))];
const loaded = loadSync('tuplet/internal/v1/snapshot.proto', {
  includeDirs,
  longs: Number,
  oneofs: true,
  defaults: true,
  enums: String,
});
interface Item {
  readonly item: string;
  readonly header?: object;
  readonly homeSession?: object;
  readonly events?: Buffer;
  readonly operation?: { readonly sequence: number; readonly handed: readonly number[] };
}
const runtime = loaded['tuplet.internal.v1.SnapshotItem'] as MessageTypeDefinition<object, Item>;

/** Small batches, so that the end of a session leaves tuples to give back. */
const bounds = { batchTuplesMax: 3 };

/** A space with every kind of content. */
function full(): Driver {
  const d = new Driver(bounds);
  const session = idIn(1 as PartitionId, 1) as SessionId;
  d.do({ kind: 'open-session', leaseMs: 5_000, name: 'worker' });
  d.know(away);
  d.know(session);
  const ids = ['a', 'b', 'c', 'd'].map((text) => d.write(text, { leaseMs: 5_000 })) as TupleId[];
  const [a, b, c, e] = ids as [TupleId, TupleId, TupleId, TupleId];
  d.hand(op(away, 2), c, a);
  d.giveBack(away, 3);
  d.commit([taking(b), writing(record(['B']))], op(session, 1));
  d.do({
    kind: 'renew',
    operation: { kind: 'request', requestId: 'aa', space: home },
    tuple: e,
    leaseMs: undefined,
    space: home,
  });
  d.do({
    kind: 'write',
    operation: { kind: 'request', requestId: 'bb', space: home },
    space: home,
    tuples: [tuple('x')],
  });
  d.delete(d.write('gone'), { kind: 'request', requestId: 'cc', space: home });
  d.write('y', { space: 2, slot: 9 });
  d.do({ kind: 'drop-space', space: home });
  d.end(other);
  const third = idIn(9 as PartitionId, 3) as SessionId;
  d.know(third);
  d.hand(op(third, 1), ...['k', 'l', 'm', 'n', 'o'].map((text) => d.write(text, { space: 3 })));
  d.end(third);
  const changes = [taking(d.write('prepared', { space: 3 }))];
  d.do({
    kind: 'old-prepare',
    attempt: attemptOf(2),
    age: 1,
    part: partOf(d.state, changes, {}, 3 as SpaceId),
  });
  return d;
}

function chunksOf(state: PartitionState, size: number): Uint8Array[] {
  const cut = new SnapshotCut(state);
  const chunks: Uint8Array[] = [];
  for (let chunk = cut.next(size); chunk !== undefined; chunk = cut.next(size)) chunks.push(chunk);
  return chunks;
}

test('chunks of any size load the same space', (t) => {
  const d = full();
  const whole = Buffer.concat(chunksOf(d.state, 1e9));
  for (const size of [1, 2, 3, 7, 64, 1_000, 1e6]) {
    const chunks = chunksOf(d.state, size);
    t.true(chunks.slice(0, -1).every((chunk) => chunk.length === size));
    t.true(Buffer.concat(chunks).equals(whole));
    const copy = loadState(chunks);
    copy.verify();
    t.is(stateHashOf(copy), stateHashOf(d.state));
  }
});

test('a snapshot at a lower level has the same content, also the results of requests', (t) => {
  const { state } = full();
  const cut = new SnapshotCut(state, levels.levelMin);
  const copy = loadState([cut.next(1e9) ?? new Uint8Array(0)]);
  t.is(copy.level, levels.levelMin);
  const request = { kind: 'request', requestId: 'cc', space: home } as const;
  t.truthy(resultIn(copy, request));
  t.deepEqual(resultIn(copy, request), resultIn(state, request));
});

test('a partition that was loaded from a snapshot at a higher level than its last entry continues like the others', (t) => {
  const d = new Driver();
  d.know(away);
  const job = d.write('job');
  const claim = { timeoutMs: undefined, failuresMax: 0, detached: false };
  d.do({ kind: 'hand', operation: op(away, 1), tuples: [job], claim });
  const { revision } = d.state.tuples.stored(d.state.tuples.rowOf(job));
  for (const settlement of [
    { kind: 'step', name: 'a', result: new Uint8Array([1]) },
    { kind: 'fail', reason: 'b', retryMs: 60_000, isFinal: false },
  ] as const) {
    const claims = [{ tuple: job, revision, settlement }];
    d.do({ kind: 'settle', operation: undefined, space: home, claims });
  }
  d.level = levels.levelMin;
  d.do({ kind: 'give-back' });
  const copy = new Driver();
  copy.state = loadState([
    new SnapshotCut(d.state, levels.levelMax).next(1e9) ?? new Uint8Array(0),
  ]);
  copy.timestampMs = d.timestampMs;
  t.is(copy.state.snapshotLevel, levels.levelMax);
  for (const level of [levels.levelMax, levels.levelMin, levels.levelMax]) {
    for (const each of [d, copy]) {
      each.level = level;
      each.do({ kind: 'give-back' });
    }
    t.is(stateHashOf(copy.state), stateHashOf(d.state));
  }
});

test('the protobufjs runtime reads every item, and writes the same bytes', (t) => {
  const reader = new Reader(Buffer.concat(chunksOf(full().state, 1e9)));
  const kinds = new Set<string>();
  let events = 0;
  while (reader.position < reader.end) {
    const raw = Buffer.from(reader.lengthDelimited());
    const item = runtime.deserialize(raw);
    kinds.add(item.item);
    if (item.item === 'header')
      t.like(item.header ?? {}, { level: levels.levelMax, partition: 1, droppedSpaces: [1, 1] });
    if (item.item === 'homeSession')
      t.like(item.homeSession ?? {}, { name: 'worker', leaseMs: 5_000 });
    if (item.item === 'operation' && item.operation?.sequence === 2) {
      t.deepEqual(item.operation?.handed, [idIn(1 as PartitionId, 3), idIn(1 as PartitionId, 1)]);
    }
    for (const event of item.events === undefined ? [] : eventsOf(item.events)) {
      const read = decodeEvent(event);
      // The events of a dropped space are blank.
      t.true(read.tuple.id > 2 ** 44 && (read.space > 0 || read.tuple.bytes.length === 0));
      events += 1;
    }
    const again = loadedWithoutDefaults.serialize(loadedWithoutDefaults.deserialize(raw));
    t.true(again.equals(raw), item.item);
  }
  t.is(kinds.size, 11);
  t.true(events > 10);
});

const withoutDefaults = loadSync('tuplet/internal/v1/snapshot.proto', {
  includeDirs,
  longs: Number,
});
const loadedWithoutDefaults = withoutDefaults[
  'tuplet.internal.v1.SnapshotItem'
] as MessageTypeDefinition<object, object>;

/** Splits an item into its events. */
function eventsOf(run: Buffer): Buffer[] {
  const events: Buffer[] = [];
  for (let at = 0; at < run.length;) {
    const end = at + 4 + run.readUInt32LE(at);
    events.push(run.subarray(at + 4, end));
    at = end;
  }
  return events;
}

test('an empty space survives its snapshot', (t) => {
  const d = new Driver();
  const copy = loadState(chunksOf(d.state, 100));
  t.is(stateHashOf(copy), stateHashOf(d.state));
  t.is(copy.partition, d.state.partition);
});

test('a snapshot that is truncated or has extra bytes is rejected', (t) => {
  const d = full();
  const whole = Buffer.concat(chunksOf(d.state, 1e9));
  for (let size = 0; size < whole.length; size += 13) {
    t.throws(() => loadState([whole.subarray(0, size)]), { instanceOf: DecodeError });
  }
  t.throws(() => loadState([whole, new Uint8Array([0])]), { instanceOf: DecodeError });
  t.throws(() => loadState([whole, whole]), { instanceOf: DecodeError });
});

test('a snapshot with a modified byte never loads as the same state', (t) => {
  const d = full();
  const whole = Buffer.concat(chunksOf(d.state, 1e9));
  const hash = stateHashOf(d.state);
  let rejected = 0;
  for (let at = 0; at < whole.length; at += 1) {
    const changed = Buffer.from(whole);
    changed[at] = (changed[at] as number) ^ 1;
    try {
      if (stateHashOf(loadState([changed])) === hash) t.fail(`byte ${at}`);
    } catch {
      // Rejected as malformed or by an assertion. In a file, the checksum would reject it first.
      rejected += 1;
    }
  }
  t.true(rejected > whole.length / 8, `${rejected} of ${whole.length}`);
});

test('only one snapshot is cut at a time, and abandoning it frees its memory', (t) => {
  const d = full();
  const cut = new SnapshotCut(d.state);
  cut.next(10);
  t.throws(() => new SnapshotCut(d.state), { message: /one snapshot/ });
  cut.abort();
  cut.abort();
  d.write('z', { space: 3 });
  const copy = loadState(chunksOf(d.state, 50));
  t.is(stateHashOf(copy), stateHashOf(d.state));
});

test('a space keeps no reference to a finished snapshot', async (t) => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const d = full();
  const begin = (): WeakRef<object> => {
    const cut = new SnapshotCut(d.state);
    while (cut.next() !== undefined);
    return new WeakRef(cut);
  };
  const cut = begin();
  // A WeakRef keeps its target until the current turn ends.
  await new Promise(setImmediate);
  collect();
  t.is(cut.deref(), undefined);
  t.true(d.state.appliedIndex > 0);
});

test('states that differ in a single detail have different hashes', (t) => {
  const seen = new Set<bigint>();
  const add = (change: (d: Driver) => void) => {
    const d = full();
    change(d);
    t.false(seen.has(stateHashOf(d.state)));
    seen.add(stateHashOf(d.state));
  };
  add(() => {});
  add((d) => d.do({ kind: 'lead' }));
  add((d) => d.do({ kind: 'lead' }, 1));
  add((d) => d.giveBack(away, 4));
  add((d) => d.giveBack(away, 1, 2));
  add((d) => d.know(idIn(9 as PartitionId, 77) as SessionId));
  add((d) => d.end(idIn(9 as PartitionId, 77) as SessionId));
  add((d) => d.do({ kind: 'give-back' }));
  add((d) => d.write('q', { space: 3 }));
  add((d) => d.write('r', { space: 3 }));
  add((d) => d.receipt(away, 2, idIn(1 as PartitionId, 1) as TupleId));
});

test('a loaded space assigns new ids, remembers requests, and gives back unacknowledged tuples [4.11]', (t) => {
  const d = full();
  const twin = new Driver();
  twin.state = loadState(chunksOf(d.state, 500), bounds);
  twin.timestampMs = d.timestampMs;
  for (const driver of [d, twin]) {
    driver.write('new', { space: 3 });
    driver.end(away);
    t.is(driver.state.returns.count, 1);
    driver.do({ kind: 'give-back' });
    driver.delete(1 as TupleId, { kind: 'request', requestId: 'cc', space: home });
    t.like(resultIn(driver.state, { kind: 'request', requestId: 'cc', space: home }), {
      kind: 'cancelled',
      found: true,
    });
  }
  t.deepEqual(twin.events(), d.events());
  t.deepEqual(twin.ready(), d.ready());
  t.is(stateHashOf(twin.state), stateHashOf(d.state));
});

test('tuples of 3 MiB and their replacements fit in a snapshot with small chunks', (t) => {
  const d = new Driver();
  const big = new Uint8Array(3 * 1024 * 1024 - 20).fill(1);
  d.defineKey('k');
  d.put(['k', 1, big]);
  d.put(['k', 1, big.slice(1)]);
  d.prepare(attemptOf(2), [putting(record(['k', 1, big.slice(2)]))]);
  const chunks = chunksOf(d.state, 262_144);
  t.true(chunks.every((chunk) => chunk.length <= 262_144));
  t.is(stateHashOf(loadState(chunks)), stateHashOf(d.state));
});
