import test from 'ava';
import type { Slot, SpaceId, TimestampMs } from '../../../../base/ids.ts';
import type { ReaderChange } from '../../../../schema/gen/log.ts';
import type { PartitionState } from '../../partition-state.ts';
import { RestoredState } from '../../snapshot/restored-state.ts';
import { SnapshotCut } from '../../snapshot/snapshot.ts';
import { stateHashOf } from '../../snapshot/state-hash.ts';
import { Driver, home, loadState } from '../../test/testing-driver.ts';
import { decodeEvent, loggedEventKinds } from '../event-codec.ts';

const written = 1 << loggedEventKinds.written;
/** What an event of a tuple with one byte counts. */
const eventBytes = 321;

function change(d: Driver, made?: ReaderChange, bytesMax = 2 ** 20, mapTimestampMs = 5): void {
  d.do({
    kind: 'reader',
    space: home,
    bytesMax,
    mapTimestampMs: mapTimestampMs as TimestampMs,
    change: made,
  });
}

function create(d: Driver, name: string, id: number, slots?: number[], kinds = written): void {
  const options = { name, id, template: undefined, kinds };
  change(d, { kind: 'create', options, slots: slots && { slots: slots as Slot[] } });
}

/** The events of a reader, each as its number and its tuple. */
function eventsOf({ readers }: PartitionState, name: string): string[] | string {
  const reader = readers.get(home, name);
  if (reader === undefined) return 'none';
  if (reader.overflowed) return 'overflowed';
  return Array.from({ length: reader.count }, (_, at) => {
    const { number = 0, record = new Uint8Array() } = reader.at(at) ?? {};
    return `${number} ${Buffer.from(decodeEvent(record).tuple.bytes)}`;
  });
}

function* chunksOf(cut: SnapshotCut): Generator<Uint8Array> {
  for (let chunk = cut.next(50); chunk !== undefined; chunk = cut.next(50)) yield chunk;
}

test('a reader keeps the events of its space, kinds and slots for weeks, also without an event log [12.1, 12.5]', (t) => {
  const d = new Driver({ eventBytesMax: 0 });
  d.write('0');
  create(d, 'all', 1);
  create(d, 'seven', 2, [7]);
  d.delete(d.write('a', { slot: 7 }));
  d.write('b');
  d.write('c', { slot: 7, space: 2 });
  d.do({ kind: 'expire', tuples: [] }, 30 * 86_400_000);
  t.deepEqual(eventsOf(d.state, 'all'), ['1 a', '2 b']);
  t.deepEqual(eventsOf(d.state, 'seven'), ['1 a']);
  t.is(d.state.readers.bytes, 2 * eventBytes + 8);
});

test('repeated and late entries neither lose events nor bring them back [12.2, 12.7]', (t) => {
  const d = new Driver();
  create(d, 'it', 5);
  for (const text of 'abc') d.write(text);
  create(d, 'it', 5);
  create(d, 'it', 0);
  change(d, { kind: 'advance', name: 'it', id: 5, through: 2 });
  change(d, { kind: 'advance', name: 'it', id: 5, through: 1 });
  change(d, { kind: 'advance', name: 'it', id: 4, through: 3 });
  change(d, { kind: 'delete', name: 'it', id: 4 });
  t.deepEqual(eventsOf(d.state, 'it'), ['3 c']);
  change(d, { kind: 'advance', name: 'it', id: 5, through: 99 });
  d.write('d');
  t.deepEqual(eventsOf(loadState(chunksOf(new SnapshotCut(d.state))), 'it'), ['4 d']);
  create(d, 'it', 6);
  t.deepEqual(eventsOf(d.state, 'it'), [], 'a new reader replaces what a removal has left');
  d.write('e');
  d.do({ kind: 'drop-space', space: home });
  create(d, 'it', 7);
  t.is(d.state.readers.spaces.size, 0);
});

test('the reader with the most bytes overflows, and an older map changes no limit [12.6]', (t) => {
  const d = new Driver();
  create(d, 'rare', 1, [7]);
  create(d, 'forgotten', 2);
  change(d, undefined, 3 * eventBytes + 8, 6);
  change(d, undefined, 1, 5);
  d.write('a', { slot: 7 });
  for (const text of 'bc') d.write(text);
  t.deepEqual(eventsOf(d.state, 'forgotten'), ['1 a', '2 b', '3 c']);
  for (const text of 'def') d.write(text);
  t.is(eventsOf(d.state, 'forgotten').length, 6, 'only the leader knows whether there is room');
  change(d, undefined, 1, 5);
  t.is(eventsOf(loadState(chunksOf(new SnapshotCut(d.state))), 'forgotten'), 'overflowed');
  t.deepEqual(eventsOf(d.state, 'rare'), ['1 a']);
  t.is(d.state.readers.bytes, eventBytes);
});

test('snapshots and backups have the readers as they were at their start [12.4]', (t) => {
  const d = new Driver();
  create(d, 'slow', 1);
  create(d, 'fast', 2);
  for (const text of 'abc') d.write(text);
  change(d, { kind: 'advance', name: 'fast', id: 2, through: 2 });
  const hash = stateHashOf(d.state);
  const cut = new SnapshotCut(d.state);
  change(d, { kind: 'advance', name: 'slow', id: 1, through: 3 });
  d.write('d');
  const chunks = [...chunksOf(cut)];
  const loaded = loadState(chunks);
  loaded.verify();
  t.is(stateHashOf(loaded), hash);
  t.deepEqual(eventsOf(loaded, 'slow'), ['1 a', '2 b', '3 c']);
  t.deepEqual(eventsOf(loaded, 'fast'), ['3 c']);

  const restore = (...spaces: SpaceId[]): PartitionState => {
    const restoring = new RestoredState(new Set(spaces));
    for (const chunk of chunks) restoring.add(chunk);
    return restoring.finish();
  };
  t.is(eventsOf(restore(), 'slow'), 'none');
  const again = new Driver();
  again.state = restore(home);
  again.timestampMs = d.timestampMs;
  again.write('x');
  t.deepEqual(eventsOf(again.state, 'fast'), ['3 c', '4 x']);
  t.is(eventsOf(again.state, 'slow').length, 4);
});

test('the limit counts the memory that each additional reader of an event needs [12.6]', (t) => {
  const d = new Driver();
  for (const name of 'abc') create(d, name, 1);
  d.write('x');
  t.is(d.state.readers.bytes, eventBytes + 16);
  t.is(loadState(chunksOf(new SnapshotCut(d.state))).readers.bytes, eventBytes + 16);
  change(d, { kind: 'delete', name: 'a', id: 1 });
  t.is(d.state.readers.bytes, eventBytes + 8);
});

test('the reserve on the disk has room for the events that takes will give to readers', (t) => {
  const d = new Driver({ eventBytesMax: 0 });
  d.write('x'.repeat(50_000));
  const without = d.state.drainedBytes;
  create(d, 'it', 1, undefined, 1 << loggedEventKinds.taken);
  t.true(d.state.drainedBytes >= without + 50_000);
});

test('a restored reader does not share memory with the Buffer that its backup was read into', (t) => {
  const d = new Driver();
  const template = Uint8Array.of(1, 2, 3);
  const options = { name: 'it', id: 1, template, kinds: written };
  change(d, { kind: 'create', options, slots: undefined });
  d.write('a');
  const chunk = Buffer.concat([...chunksOf(new SnapshotCut(d.state))]);
  const restoring = new RestoredState(new Set([home]));
  restoring.add(chunk);
  chunk.fill(0);
  const restored = restoring.finish();
  t.deepEqual(restored.readers.get(home, 'it')?.options.template, template);
  t.deepEqual(eventsOf(restored, 'it'), ['1 a']);
});
