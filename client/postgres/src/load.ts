/** `load`: fills a tag from an existing table, once. */
import { randomUUID } from 'node:crypto';
import { type Space, Timestamp } from '@tuplet/client';
import {
  type Column,
  type ColumnOptions,
  columnsOf,
  keyColumnsOf,
  lastLoad,
  loadMarker,
  type NamedType,
  rowOf,
} from './columns.ts';
import {
  type Connection,
  isAboutData,
  isFinal,
  lockTable,
  misuse,
  prepare,
  quoted,
  type Row,
  reasonOf,
  start,
  withConnection,
} from './database.ts';
import { LoadedTuples } from './loaded-tuples.ts';
import { Rows } from './rows.ts';
import { inspect, type Table } from './table.ts';
import { jsonOf } from './values.ts';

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
 * the table is not safe for `writeBehind`, or a row does not fit the fields, and then undoes its changes. After
 * you have added a field, it loads only that column.
 */
export async function load(space: Space, type: NamedType, options: LoadOptions): Promise<number> {
  let count = 0;
  await start(options, 'stop', async (run) => {
    await run.retry(async () => {
      try {
        count = await withConnection(run, (connection) =>
          loadOnce({ space, type, options, connection }),
        );
      } catch (error) {
        throw isAboutData(error)
          ? misuse(`cannot load ${options.table}: ${reasonOf(error)}`)
          : error;
      }
    });
  }).done;
  return count;
}

interface Loading {
  readonly space: Space;
  readonly type: NamedType;
  readonly options: LoadOptions;
  readonly connection: Connection;
}

async function loadOnce(loading: Loading): Promise<number> {
  const { space, type, options, connection } = loading;
  const name = await prepare(connection, options.table, () => '…');
  const table = name.name;
  const marker = loadMarker(type, table);
  const columns = columnsOf(type, options);
  await connection.query(`select pg_advisory_lock(${0x7448}, hashtext($1))`, [table]);
  // Loading again would bring back the tuples whose removal has not reached the table yet.
  const last = await lastLoad(space, marker);
  const added = columns.filter(({ column }) => !last?.columns.includes(column));
  const key = await keyColumnsOf(space, type, columns);
  const tuples = new LoadedTuples(space, type, key, table);
  if (last !== undefined) await tuples.removeJournal(last);
  if (added.length === 0) return 0;
  if (key.length === 0)
    throw misuse(`load needs a unique key; define the tag ${type.tag} with key and unique`);
  const checked = await inspect(connection, name, {
    keyColumns: key.map(({ column }) => column),
    columns: columns.map(({ column }) => column),
    allow: options.allow,
  });
  if (last === undefined && !(await lockTable(connection, table)))
    throw misuse(`writeBehind is running for the table ${table}; stop it, and call load before it`);
  // From its old position, `writeBehind` would see the removals of `undo`, and delete their rows.
  if (last === undefined)
    await connection.query(
      "update tuplet_write_behind set template = '' where name = $1 and position is not null",
      [table],
    );
  await tuples.begin(last);
  const id = last?.id ?? randomUUID();
  await connection.query('begin isolation level repeatable read');
  const write = (batch: readonly Row[]) => tuples.write(batch, last === undefined);
  const count = await copyRows(loading, checked, key, last && added, write).catch(async (error) => {
    if (isAboutData(error) || isFinal(error)) await tuples.undo();
    throw error;
  });
  if (last === undefined)
    await connection.query(
      `insert into tuplet_write_behind values ($1, $2) on conflict (name)
        do update set (template, position, complete_at) = row($2, null, null)`,
      [table, id],
    );
  await connection.query('commit');
  const names = [...(last?.columns ?? []), ...added.map(({ column }) => column)];
  await tuples.complete({ id, columns: names });
  return count;
}

/** Passes all rows to `write`, and returns their number. With `added`, they have only these fields and the key. */
async function copyRows(
  loading: Loading,
  table: Table,
  key: readonly Column[],
  added: readonly Column[] | undefined,
  write: (tuples: readonly Row[]) => Promise<void>,
): Promise<number> {
  const { type, options, connection } = loading;
  const columns = added === undefined ? columnsOf(type, options) : [...key, ...added];
  const rows = new Rows(
    connection,
    table,
    key.map(({ column }) => column),
  );
  const repeated = await rows.repeatedKey();
  if (repeated !== undefined)
    throw misuse(`several rows of ${options.table} have the key ${repeated}`);
  if (added === undefined) await rows.disown();
  await connection.query(
    `declare given cursor for select ${columns.map(selected)} from ${table.sql}`,
  );
  for (let count = 0; ;) {
    const { rows: batch } = await connection.query(`fetch ${batchRows} from given`);
    if (batch.length === 0) return count;
    const tuples = batch.map((row) => tupleOf(columns, row));
    // Otherwise `writeBehind` would round or convert values that no program has changed.
    const { column, value } =
      (await rows.changedBy(tuples.map((tuple) => rowOf(columns, tuple)))) ?? {};
    if (column !== undefined)
      throw misuse(
        `the field of column ${column} cannot hold ${String(value).slice(0, 100)} exactly; give it another kind, such as t.string for a numeric, or t.any for JSON`,
      );
    await write(tuples);
    if (added === undefined) await rows.own(tuples.map((tuple) => jsonOf(rowOf(key, tuple))));
    count += batch.length;
    // An error of the program must not be retried like one of the database.
    if (options.onProgress) queueMicrotask(options.onProgress.bind(undefined, count));
  }
}

/** Selects a column as a text, because `pg` can be configured to return any types. */
function selected({ name, column, kind }: Column): string {
  const casts: Partial<Record<Column['kind'], string>> = {
    string: `(to_json(${quoted(column)}) #>> '{}')`,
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
