import test from 'ava';
import {
  counterOf,
  countersMax,
  idIn,
  type LogIndex,
  type PartitionId,
  type Slot,
  type SpaceId,
  type TimestampMs,
  type TupleId,
} from '../../../../base/ids.ts';
import { noRow, type Row } from '../rows.ts';
import { TupleStore } from '../tuple-store.ts';

const space = 1 as SpaceId;
const fresh = {
  state: 'ready',
  deliveries: 0,
  failures: 0,
  leaseEndMs: Number.POSITIVE_INFINITY,
  dueMs: Number.POSITIVE_INFINITY,
} as const;

function idOf(counter: number): TupleId {
  return idIn(2 as PartitionId, counter) as TupleId;
}

/** A store of `count` tuples of different sizes. Each tuple contains its counter. */
function filled(count: number, leaseMs?: (counter: number) => number): TupleStore {
  const tuples = new TupleStore();
  for (let counter = 1; counter <= count; counter += 1) {
    tuples.add(
      {
        id: idOf(counter),
        revision: counter as LogIndex,
        writtenAtMs: 5 as TimestampMs,
        space,
        slot: 0 as Slot,
        ...fresh,
        leaseEndMs: leaseMs === undefined ? Number.POSITIVE_INFINITY : leaseMs(counter),
      },
      content(counter),
    );
  }
  return tuples;
}

function content(counter: number): Uint8Array {
  const bytes = new Uint8Array(40 + (counter % 90));
  new DataView(bytes.buffer).setUint32(0, counter);
  return bytes;
}

function rowOf(tuples: TupleStore, counter: number): Row {
  return tuples.rowOf(idOf(counter));
}

/** A fixed sequence of seemingly random numbers below `max` (Numerical Recipes' generator). */
function* scattered(max: number): Generator<number> {
  for (let x = 12_345; ; x = (Math.imul(x, 1_664_525) + 1_013_904_223) >>> 0) {
    yield Math.floor((x / 2 ** 32) * max);
  }
}

test('a hundred thousand tuples are found by id, and removed ones are not', (t) => {
  const count = 100_000;
  const tuples = filled(count);
  const gone = new Set<number>();
  for (const at of scattered(count)) {
    if (gone.size === count / 2) break;
    if (gone.has(at + 1)) continue;
    gone.add(at + 1);
    tuples.remove(rowOf(tuples, at + 1));
  }
  for (let counter = 1; counter <= count; counter += 1) {
    const row = rowOf(tuples, counter);
    if ((row === noRow) !== gone.has(counter)) t.fail(`tuple ${counter}`);
  }
  t.is(tuples.rowOf(idIn(3 as PartitionId, 1) as TupleId), noRow);
  t.is(tuples.rowOf(idOf(count + 1)), noRow);
  tuples.verify();
});

test('tuples that are loaded in any order are listed by age, a few lists at a time', (t) => {
  const count = 50_000;
  const counters = new Set<number>();
  // Half of them are close to each other, the others anywhere.
  for (const at of scattered(countersMax)) {
    if (at === 0) continue;
    counters.add(counters.size % 2 === 0 ? Math.ceil(at / 2 ** 27) : at);
    if (counters.size === count) break;
  }
  const tuples = new TupleStore();
  const bytes = new Uint8Array(8);
  const columns = {
    revision: 1 as LogIndex,
    writtenAtMs: 5 as TimestampMs,
    space,
    slot: 0 as Slot,
  };
  for (const counter of counters)
    tuples.load({ ...columns, ...fresh, id: idOf(counter) }, bytes, 0, 8);
  let listed = 0;
  for (const _ of tuples.finishLoad()) {
    const { ready } = tuples.counts();
    if (ready - listed > 1_024) t.fail(`${ready - listed} tuples in one step`);
    listed = ready;
  }
  t.is(tuples.counts().ready, count);
  tuples.verify();
});

test('rows of removed tuples are reused, and pages do not grow', (t) => {
  const tuples = filled(5_000);
  const { rowCount } = tuples.rows;
  for (let round = 0; round < 5; round += 1) {
    const first = round * 4_000 + 1;
    for (let counter = first; counter < first + 4_000; counter += 1) {
      tuples.remove(rowOf(tuples, counter));
      tuples.add(
        {
          id: idOf(counter + 5_000),
          revision: 1 as LogIndex,
          writtenAtMs: 5 as TimestampMs,
          space,
          slot: 0 as Slot,
          ...fresh,
        },
        content(counter + 5_000),
      );
    }
  }
  t.is(tuples.rows.rowCount, rowCount);
  tuples.verify();
});

test('removed tuples free the memory of their rows, even if a few tuples stay', (t) => {
  const tuples = filled(50_000);
  const fullBytes = tuples.rows.heldBytes;
  for (let counter = 1; counter <= 50_000; counter += 1)
    if (counter % 25_000 !== 0) tuples.remove(rowOf(tuples, counter));
  t.true(tuples.rows.heldBytes < fullBytes / 10);
  tuples.verify();
});

test('compaction in slices frees memory, and changes no tuple, row or order', (t) => {
  const count = 40_000;
  const tuples = filled(count);
  const full = tuples.slabs.heldBytes;
  for (let counter = 1; counter <= count; counter += 1) {
    if (counter % 10 !== 0) tuples.remove(rowOf(tuples, counter));
  }
  const before = tuples.slabs.heldBytes;
  t.true(before > full / 2);
  const rows = Array.from({ length: count / 10 }, (_, i) => rowOf(tuples, (i + 1) * 10));
  let slices = 1;
  while (tuples.compactSlice(1_000)) {
    slices += 1;
    if (slices % 7 === 0) tuples.verify();
  }
  t.true(slices > 30);
  tuples.verify();
  t.true(tuples.slabs.heldBytes < before / 4);
  for (const [i, row] of rows.entries()) {
    const counter = (i + 1) * 10;
    t.is(rowOf(tuples, counter), row);
    if (!Buffer.from(tuples.bytesOf(row)).equals(content(counter))) t.fail(`tuple ${counter}`);
  }
  t.false(tuples.compactSlice(1_000));
});

test('compaction waits while a snapshot uses the bytes, and ignores small amounts of garbage', (t) => {
  const tuples = filled(40_000);
  for (let counter = 1; counter <= 39_000; counter += 1) tuples.remove(rowOf(tuples, counter));
  const dead = tuples.slabs.heldBytes - tuples.slabs.liveBytes;
  t.true(dead < 524_288, 'chunks without live tuples are freed at once');
  t.false(tuples.compactSlice(1e9));
  const held = filled(40_000);
  held.slabs.hold();
  for (let counter = 1; counter <= 40_000; counter += 1) {
    if (counter % 5 > 0) held.remove(rowOf(held, counter));
  }
  t.false(held.compactSlice(1e9));
  const before = held.slabs.heldBytes;
  held.slabs.release();
  held.compactSlice(1e9);
  t.true(held.slabs.heldBytes < before / 2);
  held.verify();
});

test('bytes that are freed while a snapshot uses them stay unchanged', (t) => {
  const tuples = filled(5_000);
  const places = Array.from({ length: 5_000 }, (_, i) => {
    const row = rowOf(tuples, i + 1);
    return { place: tuples.rows.place(row), size: tuples.rows.size(row) };
  });
  tuples.slabs.hold();
  for (let counter = 1; counter <= 5_000; counter += 1) tuples.remove(rowOf(tuples, counter));
  const more = content(9);
  for (let i = 0; i < 5_000; i += 1) tuples.slabs.add(more.fill(255));
  for (const [i, { place, size }] of places.entries()) {
    const same = Buffer.from(tuples.slabs.view(place, size)).equals(content(i + 1));
    if (!same) t.fail(`tuple ${i + 1}`);
  }
  tuples.slabs.release();
  t.throws(() => tuples.slabs.release());
});

test('large tuples have their own memory, which is freed with them', (t) => {
  const tuples = new TupleStore();
  const bytes = new Uint8Array(3 * 1024 * 1024).fill(3);
  const columns = {
    revision: 1 as LogIndex,
    writtenAtMs: 5 as TimestampMs,
    space,
    slot: 0 as Slot,
  };
  const row = tuples.add({ ...columns, ...fresh, id: idOf(1) }, bytes);
  t.true(Buffer.from(tuples.bytesOf(row)).equals(bytes));
  t.is(tuples.slabs.heldBytes, bytes.length);
  tuples.remove(row);
  t.is(tuples.slabs.heldBytes, 0);
  tuples.verify();
});

test('ready tuples are found among handed-over ones, which return to their old places', (t) => {
  const count = 200;
  const tuples = filled(count);
  const handed = new Set<number>();
  const ready = () => {
    const seen: number[] = [];
    const list = tuples.list(space);
    for (let row = list?.oldestReady ?? noRow; row !== noRow; row = list?.nextReady(row) ?? noRow) {
      seen.push(counterOf(tuples.rows.id(row)));
    }
    return seen;
  };
  let steps = 0;
  for (const at of scattered(count)) {
    steps += 1;
    if (steps > 3_000) break;
    const counter = at + 1;
    const row = rowOf(tuples, counter);
    if (handed.delete(counter)) tuples.setState(row, 'ready');
    else {
      handed.add(counter);
      tuples.setState(row, 'handed');
    }
    if (steps % 50 > 0) continue;
    tuples.verify();
    const expected = Array.from({ length: count }, (_, i) => i + 1).filter((c) => !handed.has(c));
    t.deepEqual(ready(), expected);
  }
});

test('a reader whose tuple was handed over in the meantime continues with the next ready one', (t) => {
  const tuples = filled(10);
  for (const counter of [3, 4, 5, 6]) tuples.setState(rowOf(tuples, counter), 'handed');
  const list = tuples.list(space);
  for (const counter of [2, 3, 4, 6]) {
    t.is(list?.nextReady(rowOf(tuples, counter)), rowOf(tuples, 7));
  }
  for (const counter of [7, 8, 9, 10]) tuples.setState(rowOf(tuples, counter), 'handed');
  t.is(list?.nextReady(rowOf(tuples, 4)), noRow);
});

test('due deadlines are returned in any order, with limits on number and bytes', (t) => {
  const tuples = filled(2_000, (counter) => 10 + ((counter * 7_919) % 500));
  t.is(tuples.deadlines.nextMs, 10);
  const due = tuples.due(100 as TimestampMs, 5_000, 1e9);
  const expected = Array.from({ length: 2_000 }, (_, i) => i + 1)
    .filter((counter) => 10 + ((counter * 7_919) % 500) <= 100)
    .map(idOf);
  t.deepEqual([...due].sort((a, b) => a - b) as number[], expected);
  t.is(tuples.due(100 as TimestampMs, 7, 1e9).length, 7);
  t.is(tuples.due(100 as TimestampMs, 7, 1).length, 1);
  for (const id of due) tuples.remove(tuples.rowOf(id));
  t.is(tuples.due(100 as TimestampMs, 7, 1e9).length, 0);
  tuples.verify();
});

test('tuples in answers share memory, and those that are kept have their own', (t) => {
  const count = 1_000;
  const tuples = filled(count);
  const large = tuples.add(
    {
      id: idOf(count + 1),
      revision: 1 as LogIndex,
      writtenAtMs: 5 as TimestampMs,
      space,
      slot: 0 as Slot,
      ...fresh,
    },
    new Uint8Array(2_000).fill(7),
  );
  const stored = Array.from({ length: count }, (_, i) => tuples.stored(rowOf(tuples, i + 1)));
  for (let counter = 1; counter <= count; counter += 1) tuples.remove(rowOf(tuples, counter));
  for (const [i, { bytes }] of stored.entries()) t.deepEqual(bytes, content(i + 1));
  t.is(new Set(stored.map(({ bytes }) => bytes.buffer)).size, 6, 'chunks of 16 KiB');
  t.is(tuples.stored(large).bytes.buffer.byteLength, 2_000);
  const own = filled(1);
  t.is(own.kept(rowOf(own, 1)).bytes.buffer.byteLength, content(1).length);
});

test('the tuple after any other is found in few steps, also if that one and most around it are gone', (t) => {
  const count = 60_000;
  const tuples = filled(count);
  const gone = (counter: number): boolean =>
    counter % 2 === 0 || (counter > 20_000 && counter < 40_000);
  for (let counter = 1; counter <= count; counter += 1)
    if (gone(counter)) tuples.remove(rowOf(tuples, counter));
  const { rows } = tuples;
  const next = rows.next.bind(rows);
  let steps = 0;
  rows.next = (row) => {
    steps += 1;
    return next(row);
  };
  const after = (counter: number): number => {
    const row = tuples.after(space, counter === 0 ? 0 : idOf(counter));
    return row === noRow ? noRow : counterOf(rows.id(row));
  };
  let searches = 0;
  for (let counter = 0; counter < count; counter += 997) {
    let expected = counter + 1;
    while (gone(expected)) expected += 1;
    t.is(after(counter), expected);
    searches += 1;
  }
  t.is(after(count), noRow);
  t.true(steps < searches * 2_000, `${steps} steps in ${searches} searches`);
});
