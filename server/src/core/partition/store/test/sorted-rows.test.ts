import test from 'ava';
import * as fc from 'fast-check';
import { noRow, type Row } from '../rows.ts';
import { SortedRows } from '../sorted-rows.ts';

const groupOf = (row: Row): number => row % 3;
const valueIn = (row: Row): number => (row * 7) % 11;

/** Adds or deletes a run of rows, so that leaves fill up, split and merge. */
const runs = fc.record({
  adds: fc.boolean(),
  from: fc.nat(1_500),
  count: fc.integer({ min: 1, max: 700 }),
});

test('sorted rows have the same contents and distances as a sorted list', async (t) => {
  const property = fc.property(fc.array(runs, { maxLength: 12 }), (all) => {
    const sorted = new SortedRows<Row>((row, probe) => row - probe);
    const expected = new Set<Row>();
    for (const { adds, from, count } of all)
      for (let row = from as Row; row < from + count; row = (row + 1) as Row) {
        sorted[adds ? 'add' : 'delete'](groupOf(row), valueIn(row), row, row);
        expected[adds ? 'add' : 'delete'](row);
      }
    t.is(sorted.size, expected.size);
    for (const group of [0, 1, 2]) {
      const list = [...expected]
        .filter((row) => groupOf(row) === group)
        .sort((one, other) => valueIn(one) - valueIn(other) || one - other);
      const cursor = sorted.seek(group, Number.NEGATIVE_INFINITY, noRow);
      t.is(cursor.distanceTo(sorted.seek(group, Number.POSITIVE_INFINITY, noRow)), list.length);
      const found: Row[] = [];
      for (; cursor.rowIn(group) !== noRow; cursor.advance()) found.push(cursor.rowIn(group));
      t.is(found.join(), list.join());
    }
  });
  await fc.assert(property);
});

test('the memory of sorted rows follows their number, also after most were deleted', (t) => {
  const sorted = new SortedRows<Row>((row, probe) => row - probe);
  const rows = Array.from({ length: 50_000 }, (_, row) => row as Row);
  for (const row of rows) sorted.add(0, row, row, row);
  t.true(sorted.bytes < 17 * sorted.size, 'rows that arrive in order fill their leaves');
  for (const row of rows) if (row % 100 !== 0) sorted.delete(0, row, row, row);
  t.true(sorted.bytes < 70 * sorted.size, `${sorted.size} rows need ${sorted.bytes} bytes`);
});
