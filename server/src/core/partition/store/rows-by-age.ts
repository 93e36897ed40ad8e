/**
 * Sorts loaded tuples by age, with a radix sort of their ids (Knuth vol. 3 §5.2.5). It can
 * pause anywhere. The built-in sort would block the process for a second if there are millions of
 * tuples.
 */
import type { Row, TupleRows } from './rows.ts';

/**
 * How many tuples of a loaded snapshot are read or moved in one step while they are sorted by age.
 * This takes 0.5 ms.
 */
const sortedSliceRows = 32_768;

const digitValues = 2_048;

/**
 * Rows with their ids. Reading the ids from the rows would be slower, because of cache
 * misses.
 */
class Sorted {
  readonly rows: Uint32Array;
  readonly ids: Float64Array;

  constructor(count: number) {
    this.rows = new Uint32Array(count);
    this.ids = new Float64Array(count);
  }
}

/**
 * Returns all rows that contain a tuple, the oldest first. No id may exceed `idMax`. A
 * step takes about 0.5 ms.
 */
export function* rowsByAge(rows: TupleRows, idMax: number): Generator<void, Uint32Array> {
  let from = new Sorted(rows.rowCount);
  let count = 0;
  for (let row = 0 as Row; row < rows.rowCount; row = (row + 1) as Row) {
    if (row % sortedSliceRows === 0) yield;
    if (rows.isFree(row)) continue;
    from.rows[count] = row;
    from.ids[count] = rows.id(row);
    count += 1;
  }
  let to = new Sorted(count);
  for (let unit = 1; unit <= idMax; unit *= digitValues) {
    const places = yield* placesOf(from.ids.subarray(0, count), unit);
    for (let i = 0; i < count; i += 1) {
      if (i % sortedSliceRows === 0) yield;
      const id = from.ids[i] as number;
      const digit = digitOf(id, unit);
      const place = places[digit] as number;
      places[digit] = place + 1;
      to.rows[place] = from.rows[i] as number;
      to.ids[place] = id;
    }
    [from, to] = [to, from];
  }
  return from.rows.subarray(0, count);
}

/** Returns where the ids with each digit start. */
function* placesOf(ids: Float64Array, unit: number): Generator<void, Uint32Array> {
  const places = new Uint32Array(digitValues + 1);
  for (let i = 0; i < ids.length; i += 1) {
    if (i % sortedSliceRows === 0) yield;
    const next = digitOf(ids[i] as number, unit) + 1;
    places[next] = (places[next] as number) + 1;
  }
  for (let digit = 1; digit < digitValues; digit += 1)
    places[digit] = (places[digit] as number) + (places[digit - 1] as number);
  return places;
}

function digitOf(id: number, unit: number): number {
  return Math.floor(id / unit) % digitValues;
}
