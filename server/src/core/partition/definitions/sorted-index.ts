/**
 * The tuples of a definition in the order of its `index`, for the ranges of statements. Unlike the leader's
 * indexes, every replica has it, because statements select their tuples when the entry is applied.
 */
import {
  FieldOffsets,
  type FieldPath,
  fieldPaths,
  type Hash64,
  hashInto,
  NumberMap,
  Writer,
  writeKey,
  writePathKey,
} from '@tuplet/proto';
import { sortKeyBytesMax } from '../../../base/limits.ts';
import { type ByteString, toByteString } from '../../../schema/fields.ts';
import type { IndexRange } from '../../../schema/gen/log.ts';
import type { PartitionState } from '../partition-state.ts';
import { noRow, type Row } from '../tuples/rows.ts';
import { type RowCursor, SortedRows } from '../tuples/sorted-rows.ts';

const offsets = new FieldOffsets();
const writer = new Writer(1_024);
const hash: Hash64 = { low: 0, high: 0 };
/** No key encoding begins with this byte, and neither does the counter of a tuple. */
const afterAll = '\xff';

/** The positions from `low` up to, but without, `high`. */
export interface Bounds {
  readonly low: ByteString;
  readonly high: ByteString;
}

export class SortedIndex {
  /** The tag, and then the fields of the index. */
  readonly paths: readonly FieldPath[];
  readonly #state: PartitionState;
  /** The position of each row: the key encodings of its fields, and then its age. They compare as strings. */
  readonly #positions = new NumberMap<ByteString>();
  readonly #rows = new SortedRows<ByteString>((row, position) =>
    (this.#positions.get(row) as ByteString) < position ? -1 : 1,
  );
  /** Rows whose fields are in a file that could not be read yet. */
  readonly #unread = new Set<Row>();

  constructor(state: PartitionState, fields: readonly FieldPath[]) {
    this.#state = state;
    this.paths = [fieldPaths[0] as FieldPath, ...fields];
  }

  /** While a snapshot is loaded, its files may not be readable yet. */
  add(row: Row, isLoaded: boolean): void {
    const { tuples, files } = this.#state;
    const { misses } = files;
    const bytes = isLoaded
      ? tuples.scanInMemory(row, this.paths, offsets)
      : tuples.scanWith(row, this.paths, offsets);
    if (bytes === undefined || files.misses > misses) {
      this.#unread.add(row);
      return;
    }
    writer.reset();
    for (const path of this.paths) {
      const start = writer.position;
      writePathKey(writer, path, bytes, offsets);
      shorten(start);
    }
    const counter = tuples.rows.counter(row);
    for (let shift = 40; shift >= 0; shift -= 8) writer.byte((counter / 2 ** shift) & 0xff);
    const position = toByteString(writer.view());
    this.#positions.set(row, position);
    this.#rows.add(0, 0, position, row);
  }

  remove(row: Row): void {
    const position = this.#positions.get(row);
    if (position === undefined) this.#unread.delete(row);
    else {
      this.#rows.delete(0, 0, position, row);
      this.#positions.delete(row);
    }
  }

  count({ low, high }: Bounds): number {
    return Math.max(0, this.#seek(low).distanceTo(this.#seek(high)));
  }

  /** Calls `visit` for the rows of a range, in all states, until it returns false. */
  walk({ low, high }: Bounds, range: IndexRange, visit: (row: Row) => boolean): void {
    const { isDescending, skip } = range;
    const cursor = this.#seek(isDescending ? high : low);
    for (let by = isDescending ? -1 - skip : skip; cursor.move(by); by = isDescending ? -1 : 1) {
      const row = cursor.rowIn(0);
      const position = row === noRow ? high : (this.#positions.get(row) as ByteString);
      if (position < low || position >= high || !visit(row)) return;
    }
  }

  #seek(position: ByteString): RowCursor {
    if (this.#unread.size > 0)
      for (const row of [...this.#unread]) {
        this.#unread.delete(row);
        this.add(row, false);
      }
    return this.#rows.seek(0, 0, position);
  }
}

/** The positions of the tuples that begin with the values of `prefix`, and whose next value is in a range. */
export function boundsOf(prefix: Uint8Array, { from, to }: IndexRange): Bounds {
  const { arity } = offsets.scan(prefix);
  writer.reset();
  for (let field = 0; field < arity; field += 1)
    writeShortKey(prefix, offsets.start(field), offsets.end(field));
  const { position: end } = writer;
  const alone = toByteString(writer.view());
  const followedBy = (value: Uint8Array | undefined): ByteString => {
    if (value === undefined) return alone;
    writer.position = end;
    writeShortKey(value, 0, value.length);
    return toByteString(writer.view());
  };
  return { low: followedBy(from), high: followedBy(to) + afterAll };
}

function writeShortKey(bytes: Uint8Array, from: number, to: number): void {
  const start = writer.position;
  writeKey(writer, bytes, from, to);
  shorten(start);
}

/** Replaces the end of a long key with a hash. It stays different from others, but only its beginning sorts it. */
function shorten(start: number): void {
  if (writer.position - start <= sortKeyBytesMax) return;
  hashInto(writer.bytes, start, writer.position, hash);
  writer.position = start + sortKeyBytesMax;
  writer.fixed32(hash.high);
  writer.fixed32(hash.low);
}
