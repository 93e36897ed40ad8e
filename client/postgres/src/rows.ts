/**
 * Changes the rows of a table by their keys. The table can have other rows and columns, which must survive. So
 * `tuplet_rows` lists the keys that belong to tuples, and only these are ever deleted. Each written row is read back. A
 * change that fails, or that the table has altered, is undone and waits in `tuplet_rejected` for its next try.
 */
import { createHash } from 'node:crypto';
import { type Connection, isAboutData, quoted, type Row, reasonOf } from './database.ts';
import type { Table } from './table.ts';
import { isSame, jsonOf } from './values.ts';

/** The new state of a row. */
export interface RowChange {
  /** The columns of its key, as `jsonOf` encodes them. */
  readonly key: string;
  /** The key and the columns to change, as parsed JSON. Undefined: the row is deleted. */
  readonly row: Row | undefined;
  /** Set if the program could not make the row, which then only describes the tuple. */
  readonly failure?: string;
}

/** The key of rows whose tag has no unique key. */
export const idColumn = 'tuple_id';
/** How many rows one statement deletes at the end of a copy. */
const deletedMax = 1_000;
/** How many rows are tried again at once. Each that fails costs about ten statements, which delay other changes. */
const retriedMax = 100;
/** A longer id of a rejected row may not fit into an index, so it is hashed. */
const idLengthMax = 500;
/** Maximum number of characters of a value in an error. */
const shownMax = 100;

/** Methods that change rows must run in a transaction. */
export class Rows {
  /** The keys whose last change has failed, and the reasons. */
  readonly behind: Map<string, string> = new Map();
  readonly #connection: Connection;
  readonly #table: Table;
  /** Names its entries in `tuplet_rows`. Keys with other columns must never be used for a delete. */
  readonly #owner: string;
  readonly #keyColumns: readonly string[];

  constructor(connection: Connection, table: Table, keyColumns: readonly string[]) {
    this.#connection = connection;
    this.#table = table;
    this.#keyColumns = keyColumns;
    this.#owner = `${table.name} (${keyColumns})`;
  }

  /** Records that these rows have tuples. */
  async own(keys: readonly string[]): Promise<void> {
    await this.#connection.query(
      `insert into tuplet_rows select $1, unnest($2::text[]), true
        on conflict (name, md5(key)) do update set is_seen = true where not tuplet_rows.is_seen`,
      [this.#owner, keys],
    );
  }

  /** Leaves the present rows alone from now on, because their tuples may be in another space. */
  async disown(): Promise<void> {
    await this.#connection.query('delete from tuplet_rows where name = $1', [this.#owner]);
  }

  /** Starts a full copy. It also retries all rows that are behind, so their entries are deleted. */
  async beginCopy(): Promise<void> {
    const query = (text: string): Promise<unknown> => this.#connection.query(text, [this.#owner]);
    await this.#connection.query('delete from tuplet_rejected where name = $1', [this.#table.name]);
    await query('update tuplet_rows set is_seen = false where name = $1');
    // Only tuples have ids, so all rows are ours.
    if (this.#keyColumns[0] === idColumn)
      await query(`insert into tuplet_rows select $1, '{"${idColumn}":' || ${idColumn} || '}', false
        from ${this.#table.sql} where ${idColumn} is not null on conflict do nothing`);
  }

  /** Ends a full copy: deletes the rows whose tuples no longer exist, and makes all retries due. */
  async endCopy(): Promise<void> {
    await this.#connection.query('update tuplet_rejected set retry_at = now() where name = $1', [
      this.#table.name,
    ]);
    for (;;) {
      const { rows } = await this.#connection.query(
        `select key from tuplet_rows where name = $1 and not is_seen limit ${deletedMax}`,
        [this.#owner],
      );
      if (rows.length === 0) return;
      await this.change(rows.map(({ key }) => ({ key: String(key), row: undefined })));
    }
  }

  /** The key of two rows, as JSON. Undefined if each row has its own. */
  async repeatedKey(): Promise<string | undefined> {
    const key = this.#keyColumns.map(quoted);
    const { rows } = await this.#connection.query(
      `select to_json(repeated.*)::text as key
        from (select ${key} from ${this.#table.sql} group by ${key} having count(*) > 1 limit 1) as repeated`,
    );
    return rows[0]?.['key'] as string | undefined;
  }

  /** A value of the table that writing these rows would change, and its column. Undefined if there is none. */
  async changedBy(rows: readonly Row[]): Promise<Row | undefined> {
    const names = Object.keys(rows[0] ?? {});
    // A key that would change finds no row.
    const cases = names.map((name, at) =>
      this.#keyColumns.includes(name)
        ? `(${at}, coalesce(${stored(name)}::text, ${given(name)}::text), ${differs(name)})`
        : `(${at}, ${stored(name)}::text, ${this.#hasSameKey} and ${differs(name)})`,
    );
    const {
      rows: [found],
    } = await this.#connection.query(
      `select field.at, field.value from ${this.#given(names)} left join ${this.#stored} on ${this.#hasSameKey},
        lateral (values ${cases}) as field (at, value, differs) where field.differs limit 1`,
      [jsonOf(rows)],
    );
    return found && { column: names[Number(found['at'])], value: found['value'] };
  }

  /** Some of the changes whose next try is due. */
  async due(): Promise<RowChange[]> {
    const { rows } = await this.#connection.query(
      `select key, content::text from tuplet_rejected where name = $1 and retry_at <= now()
        order by retry_at limit ${retriedMax}`,
      [this.#table.name],
    );
    return rows.map(({ key, content }) => ({
      key: String(key),
      row: JSON.parse(String(content)) ?? undefined,
    }));
  }

  /** Each key can occur once. A change replaces an earlier one that is behind. */
  async change(changes: readonly RowChange[]): Promise<void> {
    if (changes.length === 0) return;
    for (const { key, failure } of changes)
      if (failure === undefined) this.behind.delete(key);
      else this.behind.set(key, failure);
    const fail = ({ key }: RowChange, error: unknown) => this.behind.set(key, reasonOf(error));
    const removed = changes.filter(({ row }) => row === undefined);
    await this.#tryAll(await this.#withRows(removed), (some) => this.#delete(some), fail);
    for (const alike of byColumns(changes))
      await this.#tryAll(alike, (some) => this.#write(some), fail);
    await this.#record(changes);
  }

  /** The pause before the next try grows from 1 s to 10 s. */
  async #record(changes: readonly RowChange[]): Promise<void> {
    const isBehind = ({ key }: RowChange): boolean => this.behind.has(key);
    const isGone = (change: RowChange): boolean => change.row === undefined && !isBehind(change);
    const failed = changes.filter(isBehind);
    await this.own(keysOf(changes.filter((change) => !isGone(change))));
    await this.#connection.query(
      `with gone as (delete from tuplet_rows where name = $1 and md5(key) in (select md5(unnest($2::text[])))),
        done as (delete from tuplet_rejected where name = $3 and id = any($4))
        insert into tuplet_rejected as earlier (name, id, key, content, reason, retry_at)
          select $3, *, now() + '1 s' from unnest($5::text[], $6::text[], $7::json[], $8::text[])
          on conflict (name, id) do update set content = excluded.content, reason = excluded.reason,
            retry_at = excluded.retry_at + least((now() - earlier.at) / 4, '9 s')`,
      [
        this.#owner,
        keysOf(changes.filter(isGone)),
        this.#table.name,
        changes.filter((change) => !isBehind(change)).map(idOf),
        failed.map(idOf),
        keysOf(failed),
        failed.map(({ row }) => JSON.stringify(row ?? null)),
        failed.map(({ key }) => this.behind.get(key)),
      ],
    );
  }

  /** If the database rejects some changes, searches for them, and makes the others. */
  async #tryAll(
    changes: readonly RowChange[],
    make: (changes: readonly RowChange[]) => Promise<void>,
    fail: (change: RowChange, error: unknown) => void,
  ): Promise<void> {
    const [first] = changes;
    if (first === undefined) return;
    await this.#connection.query('savepoint rows');
    try {
      await make(changes);
      await this.#connection.query('release rows');
    } catch (error) {
      if (!isAboutData(error)) throw error;
      await this.#connection.query('rollback to rows; release rows');
      const half = changes.length / 2;
      if (half < 1) return fail(first, error);
      await this.#tryAll(changes.slice(0, half), make, fail);
      await this.#tryAll(changes.slice(half), make, fail);
    }
  }

  /** The changes whose exact keys have rows. A key that the table would alter can match the row of another key. */
  async #withRows(changes: readonly RowChange[]): Promise<RowChange[]> {
    const present: RowChange[] = [];
    const search = async (some: readonly RowChange[]): Promise<void> => {
      const keys = some.map(({ key }): Row => JSON.parse(key));
      const found = await this.#differences(keys);
      present.push(...some.filter((_, at) => found[at]?.includes(undefined)));
    };
    await this.#tryAll(changes, search, () => {});
    return present;
  }

  async #delete(changes: readonly RowChange[]): Promise<void> {
    const { rows } = await this.#connection.query(
      `delete from ${this.#stored} using ${this.#given(this.#keyColumns)} where ${this.#hasSameKey} returning 1`,
      [`[${keysOf(changes)}]`],
    );
    if (rows.length !== changes.length)
      throw new RangeError(`the delete would remove ${rows.length} rows instead of 1`);
  }

  /**
   * All rows must have the same columns. An upsert would fail for a present row if the table has another column that
   * must not be null.
   */
  async #write(changes: readonly RowChange[]): Promise<void> {
    const rows = changes.map(({ row }) => row ?? {});
    const names = Object.keys(rows[0] ?? {});
    const others = names.filter((name) => !this.#keyColumns.includes(name));
    const values = [JSON.stringify(rows)];
    // An equal value stays as it is written, such as the numeric 1.10.
    const newValue = (name: string): string =>
      `case when ${differs(name)} then ${given(name)} else ${stored(name)}::${this.#table.column(name).type} end`;
    // Equal rows are skipped, so that a copy fires no triggers.
    if (others.length > 0)
      await this.#connection.query(
        `update ${this.#stored} set (${others.map(quoted)}) = row(${others.map(newValue)})
          from ${this.#given(names)} where ${this.#hasSameKey} and (${others.map(differs).join(' or ')})`,
        values,
      );
    await this.#connection.query(
      `insert into ${this.#table.sql} (${names.map(quoted)}) overriding system value select ${names.map(given)}
        from ${this.#given(names)} where not exists (select from ${this.#stored} where ${this.#hasSameKey})`,
      values,
    );
    for (const found of await this.#differences(rows)) {
      const reason =
        found.length === 1 ? found[0] : `the table would have ${found.length} rows with this key`;
      if (reason !== undefined) throw new RangeError(reason);
    }
  }

  /** For each of these rows, how each stored row with its key differs from it. Undefined: it is the same. */
  async #differences(rows: readonly Row[]): Promise<(string | undefined)[][]> {
    const names = Object.keys(rows[0] ?? {});
    const columns = names.map((name) => ({ ...this.#table.column(name), name }));
    // JSON.parse would round long numbers.
    const selected = columns.map(
      ({ name, kind, isArray }) =>
        `to_json(${stored(name)}${kind === 'number' ? `::text${isArray ? '[]' : ''}` : ''})`,
    );
    const answer = await this.#connection.query(
      `select given.${positionColumn} as at, to_json(array[${selected}])::text as fields
        from ${this.#given(names)} join ${this.#stored} on ${this.#hasSameKey}`,
      [JSON.stringify(rows)],
    );
    const found = rows.map((): (string | undefined)[] => []);
    for (const { at, fields } of answer.rows) {
      const row = rows[Number(at) - 1] ?? {};
      const values: unknown[] = JSON.parse(String(fields));
      const wrong = columns.findIndex(
        (each, index) => !isSame(row[each.name], values[index], each),
      );
      const name = names[wrong];
      found[Number(at) - 1]?.push(
        name && `column ${name} would hold ${shown(values[wrong])} instead of ${shown(row[name])}`,
      );
    }
    return found;
  }

  /** These columns of the rows in the first parameter. */
  #given(names: readonly string[]): string {
    const columns = names.map((name) => `${quoted(name)} ${this.#table.column(name).type}`);
    return `rows from (json_to_recordset($1) as (${columns})) with ordinality
      as given (${names.map(quoted)}, ${positionColumn})`;
  }

  get #stored(): string {
    return `${this.#table.sql} as stored`;
  }

  get #hasSameKey(): string {
    return this.#keyColumns.map((name) => `${stored(name)} = ${given(name)}`).join(' and ');
  }
}

/** Numbers the given rows from 1. No table can have a column with this name, because the system reserves it. */
const positionColumn = 'ctid';

/** The rows to write, in groups with the same columns. A statement would set the missing columns of a row to null. */
function byColumns(changes: readonly RowChange[]): Iterable<RowChange[]> {
  const groups = new Map<string, RowChange[]>();
  for (const change of changes) {
    if (change.row === undefined || change.failure !== undefined) continue;
    const columns = JSON.stringify(Object.keys(change.row));
    const group = groups.get(columns) ?? [];
    group.push(change);
    groups.set(columns, group);
  }
  return groups.values();
}

/** For people: the value of a key with one column, or else the whole key. */
function idOf({ key }: RowChange): string {
  const values = Object.values(JSON.parse(key));
  const id = values.length === 1 ? JSON.stringify(values[0]).replace(/^"(.*)"$/s, '$1') : key;
  return id.length <= idLengthMax ? id : createHash('sha256').update(id).digest('hex');
}

function stored(column: string): string {
  return `stored.${quoted(column)}`;
}

function given(column: string): string {
  return `given.${quoted(column)}`;
}

/** Not all types can be compared, but their JSON can. */
function differs(column: string): string {
  return `jsonb_build_array(${stored(column)}) <> jsonb_build_array(${given(column)})`;
}

function keysOf(changes: readonly RowChange[]): string[] {
  return changes.map(({ key }) => key);
}

function shown(value: unknown): string {
  return JSON.stringify(value).slice(0, shownMax);
}
