/** `load`: fills a tag from an existing table, once. */
import { type Space, Timestamp, TupletError, type Writable } from '@tuplet/client';
import {
  type Column,
  type ColumnOptions,
  columnsOf,
  keyColumnsOf,
  type NamedType,
  rowOf,
} from './columns.ts';
import {
  type Connection,
  lockTable,
  misuse,
  prepare,
  quoted,
  quotedTable,
  type Row,
  start,
} from './database.ts';
import { jsonOf, Rows } from './rows.ts';

/** Options of `load`. */
export interface LoadOptions extends ColumnOptions {
  /** Called with the number of rows so far, after each 500. */
  readonly onProgress?: (rows: number) => void;
}

/** How many rows are written in one transaction. */
const batchRows = 500;

/**
 * Writes a tuple for each row of a table, unless its key has one. Resolves with the number of rows, or with 0 if the
 * space has loaded this table before. So call it at each start, before `writeBehind` and before your workers.
 *
 * ```ts
 * await load(space, Seat, { database: new pg.Pool(), table: 'seats' });
 * ```
 *
 * The tag needs named fields and a unique key. The call retries while the database or the space is down. It rejects if
 * a column is missing, or a row does not fit the fields. The next call then completes the load.
 */
export async function load<Tuple extends readonly unknown[]>(
  space: Space<Tuple>,
  type: NamedType,
  options: LoadOptions,
): Promise<number> {
  let count = 0;
  await start(options, async ({ database, retry }) => {
    await retry(async () => {
      const connection = await database.connect();
      // Without a listener, Node.js would end the process. The next query reports the error.
      connection.on('error', () => {});
      // This also ends the transaction and gives back the locks.
      count = await loadOnce(space as unknown as Space, type, options, connection).finally(() =>
        connection.release(true),
      );
    });
  }).done;
  return count;
}

async function loadOnce(
  space: Space,
  type: NamedType,
  options: LoadOptions,
  connection: Connection,
): Promise<number> {
  const { table, onProgress } = options;
  // Loading again would bring back the tuples whose removal has not reached the table yet.
  const marker = ['tuplet/load', type.tag as string, table] as const;
  await connection.query(`select pg_advisory_lock(${0x7448}, hashtext($1))`, [table]);
  if ((await space.count(marker)) > 0) return 0;
  const columns = columnsOf(type, options);
  const key = await keyColumnsOf(space, type, columns);
  if (key.length === 0)
    throw misuse(`load needs a unique key; define the tag ${type.tag} with key and unique`);
  await prepare(connection, table, () => '…');
  if (!(await lockTable(connection, table)))
    throw misuse(`writeBehind is running for the table ${table}; stop it, and call load before it`);
  const rows = new Rows(
    connection,
    table,
    key.map(({ column }) => column),
  );
  await connection.query('begin');
  await connection.query('delete from tuplet_write_behind where name = $1', [table]);
  await rows.disown();
  await connection.query(
    `declare given cursor for select ${columns.map(selected)} from ${quotedTable(table)}`,
  );
  let count = 0;
  for (;;) {
    const { rows: batch } = await connection.query(`fetch ${batchRows} from given`);
    if (batch.length === 0) break;
    const tuples = batch.map((row) => tupleOf(columns, row));
    await writeMissing(space, type, key, tuples);
    await rows.own([...new Set(tuples.map((tuple) => jsonOf(rowOf(key, tuple))))]);
    count += batch.length;
    onProgress?.(count);
  }
  await connection.query('commit');
  await space.write(marker);
  return count;
}

/** Writes the tuples whose keys have none. If they are too large or invalid, tries fewer. */
async function writeMissing(
  space: Space,
  type: NamedType,
  key: readonly Column[],
  tuples: readonly Row[],
): Promise<void> {
  const keys = tuples.map((tuple) => key.map(({ name }) => tuple[name] as Writable));
  try {
    await space.transact(async (tx) => {
      const found = await tx.getMany(type.tag as string, key.length > 1 ? keys : keys.flat());
      for (const [at, tuple] of tuples.entries())
        if (found[at] === undefined) tx.write([type.tag, ...Object.values(tuple)] as Writable[]);
    });
  } catch (error) {
    if (!(error instanceof TupletError) || error.code !== 'INVALID_ARGUMENT') throw error;
    const half = tuples.length / 2;
    if (half < 1)
      throw misuse(`cannot load the row ${jsonOf(rowOf(key, tuples[0] ?? {}))}: ${error.message}`);
    await writeMissing(space, type, key, tuples.slice(0, half));
    await writeMissing(space, type, key, tuples.slice(half));
  }
}

/** Selects a column as a text, because `pg` can be configured to return any types. */
function selected({ name, column, kind }: Column): string {
  const casts: Partial<Record<Column['kind'], string>> = {
    string: quoted(column),
    bytes: `encode(${quoted(column)}, 'hex')`,
    timestamp: `(extract(epoch from ${quoted(column)}) * 1000000)::bigint`,
  };
  return `${casts[kind] ?? `to_json(${quoted(column)})`}::text as ${quoted(name)}`;
}

/** The fields by their names. The server rejects those of a wrong kind. */
function tupleOf(columns: readonly Column[], row: Row): Row {
  return Object.fromEntries(
    columns.map(({ name, kind }) => [name, parsedAs(kind, row[name] as string | null)]),
  );
}

function parsedAs(kind: Column['kind'], text: string | null): unknown {
  if (text === null || kind === 'string') return text;
  if (kind === 'bytes') return Buffer.from(text, 'hex');
  if (kind === 'timestamp') {
    const micros = ((BigInt(text) % 1_000_000n) + 1_000_000n) % 1_000_000n;
    return new Timestamp(Number((BigInt(text) - micros) / 1_000_000n), Number(micros) * 1_000);
  }
  return kind === 'int' && /^-?\d+$/.test(text) ? BigInt(text) : JSON.parse(text);
}
