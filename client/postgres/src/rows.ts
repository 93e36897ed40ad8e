/**
 * Changes the rows of a table by their keys. The table can have other rows and columns, which must survive. So
 * `tuplet_rows` lists the keys that belong to tuples, and only these are ever deleted.
 */
import { createHash } from 'node:crypto';
import {
  type Connection,
  isAboutData,
  quoted,
  quotedTable,
  type Row,
  reasonOf,
} from './database.ts';

/** The new state of a row. */
export interface RowChange {
  /** The columns of its key, as `jsonOf` encodes them. */
  readonly key: string;
  /** Undefined: the row is deleted. */
  readonly row: Row | undefined;
  /** What is stored if the change is rejected. */
  readonly content: unknown;
}

/** The key of rows whose tag has no unique key. */
export const idColumn = 'tuple_id';
/** How many rows one statement deletes at the end of a copy. */
const deletedMax = 1_000;
/** A longer id of a rejected row may not fit into an index, so it is hashed. */
const idLengthMax = 500;

/** All methods must run in a transaction. */
export class Rows {
  /** The keys whose changes were rejected. */
  readonly rejected: Set<string> = new Set();
  readonly #connection: Connection;
  /** As the program has passed it. */
  readonly #table: string;
  readonly #quoted: string;
  /** Names its entries in `tuplet_rows`. Keys with other columns must never be used for a delete. */
  readonly #owner: string;
  readonly #keyColumns: readonly string[];

  constructor(connection: Connection, table: string, keyColumns: readonly string[]) {
    this.#connection = connection;
    this.#table = table;
    this.#quoted = quotedTable(table);
    this.#keyColumns = keyColumns;
    this.#owner = `${table} (${keyColumns})`;
  }

  get #isById(): boolean {
    return this.#keyColumns[0] === idColumn;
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

  /** Starts a full copy. */
  async beginCopy(): Promise<void> {
    const query = (text: string): Promise<unknown> => this.#connection.query(text, [this.#owner]);
    await this.#connection.query('delete from tuplet_rejected where name = $1', [this.#table]);
    await query('update tuplet_rows set is_seen = false where name = $1');
    // Only tuples have ids, so all rows are ours.
    if (this.#isById)
      await query(`insert into tuplet_rows select $1, '{"${idColumn}":' || ${idColumn} || '}', false
        from ${this.#quoted} on conflict do nothing`);
  }

  /** Ends a full copy: deletes the rows whose tuples no longer exist. */
  async endCopy(): Promise<void> {
    for (;;) {
      const { rows } = await this.#connection.query(
        `select key from tuplet_rows where name = $1 and not is_seen limit ${deletedMax}`,
        [this.#owner],
      );
      if (rows.length === 0) return;
      const keys = rows.map(({ key }) => String(key));
      await this.change(keys.map((key) => ({ key, row: undefined, content: JSON.parse(key) })));
    }
  }

  /** The key of two rows, as JSON. Undefined if each row has its own. */
  async repeatedKey(): Promise<string | undefined> {
    const key = this.#keyColumns.map(quoted);
    const { rows } = await this.#connection.query(
      `select to_json(repeated)::text as key
        from (select ${key} from ${this.#quoted} group by ${key} having count(*) > 1 limit 1) as repeated`,
    );
    return rows[0]?.['key'] as string | undefined;
  }

  /** A value of the table that writing these rows would change, and its column. Undefined if there is none. */
  async changedBy(rows: readonly Row[]): Promise<Row | undefined> {
    const names = Object.keys(rows[0] ?? {});
    // A key that would change finds no row.
    const cases = names
      .map(quoted)
      .map((column, at) =>
        this.#keyColumns.includes(names[at] as string)
          ? `(${at}, coalesce(stored.${column}, given.${column})::text, ${differs(column)})`
          : `(${at}, stored.${column}::text, ${this.#hasSameKey} and ${differs(column)})`,
      );
    const {
      rows: [found],
    } = await this.#connection.query(
      `select field.at, field.value from ${this.#given} left join ${this.#quoted} as stored on ${this.#hasSameKey},
        lateral (values ${cases}) as field (at, value, differs) where field.differs limit 1`,
      [jsonOf(rows)],
    );
    return found && { column: names[Number(found['at'])], value: found['value'] };
  }

  /** Each key can occur once. */
  async change(changes: readonly RowChange[]): Promise<void> {
    if (changes.length === 0) return;
    const deleted = changes.filter(({ row }) => row === undefined);
    const written = changes.filter(({ row }) => row !== undefined);
    await this.#connection.query(
      `with gone as (delete from tuplet_rows where name = $1 and md5(key) in (select md5(unnest($2::text[]))))
        delete from tuplet_rejected where name = $3 and id = any($4)`,
      [this.#owner, keysOf(deleted), this.#table, changes.map(idOf)],
    );
    await this.own(keysOf(written));
    await this.#tryAll(deleted, (some) => this.#delete(some));
    await this.#tryAll(written, (some) => this.#write(some));
  }

  /** Stores why a row cannot change. A row of an existing table keeps its old values. */
  async reject(change: RowChange, error: unknown): Promise<void> {
    this.rejected.add(change.key);
    if (this.#isById && change.row !== undefined) await this.#delete([change]);
    // The next full copy then tries a delete again.
    await this.own([change.key]);
    await this.#connection.query('insert into tuplet_rejected values ($1, $2, $3, $4)', [
      this.#table,
      idOf(change),
      jsonOf(change.content),
      reasonOf(error),
    ]);
  }

  /** If the database rejects some changes, searches for them, and makes the others. */
  async #tryAll(
    changes: readonly RowChange[],
    make: (changes: readonly RowChange[]) => Promise<void>,
  ): Promise<void> {
    const [first] = changes;
    if (first === undefined) return;
    await this.#connection.query('savepoint rows');
    try {
      await make(changes);
    } catch (error) {
      if (!isAboutData(error)) throw error;
      await this.#connection.query('rollback to savepoint rows');
      const half = changes.length / 2;
      if (half < 1) return this.reject(first, error);
      await this.#tryAll(changes.slice(0, half), make);
      await this.#tryAll(changes.slice(half), make);
    }
  }

  async #delete(changes: readonly RowChange[]): Promise<void> {
    await this.#connection.query(
      `delete from ${this.#quoted} as stored using ${this.#given} where ${this.#hasSameKey}`,
      [`[${keysOf(changes)}]`],
    );
  }

  /** An upsert would fail for a present row if the table has another column that must not be null. */
  async #write(changes: readonly RowChange[]): Promise<void> {
    const rows = changes.map(({ row }) => row ?? {});
    const names = [...new Set(rows.flatMap(Object.keys))];
    const all = names.map(quoted);
    const others = names.filter((name) => !this.#keyColumns.includes(name)).map(quoted);
    const values = [jsonOf(rows)];
    // Equal rows are skipped, so that a copy fires no triggers.
    if (others.length > 0)
      await this.#connection.query(
        `update ${this.#quoted} as stored set (${others}) = row(${others.map(newValue)})
          from ${this.#given} where ${this.#hasSameKey} and (${others.map(differs).join(' or ')})`,
        values,
      );
    await this.#connection.query(
      `insert into ${this.#quoted} (${all}) overriding system value select ${all} from ${this.#given}
        where not exists (select from ${this.#quoted} as stored where ${this.#hasSameKey})`,
      values,
    );
  }

  /** The rows in the first parameter, with the types of the table. */
  get #given(): string {
    return `json_populate_recordset(null::${this.#quoted}, $1) as given`;
  }

  get #hasSameKey(): string {
    return this.#keyColumns
      .map((name) => `stored.${quoted(name)} = given.${quoted(name)}`)
      .join(' and ');
  }
}

/** For people: the value of a key with one column, or else the whole key. */
function idOf({ key }: RowChange): string {
  const values = Object.values(JSON.parse(key));
  const id = values.length === 1 ? String(values[0]).replaceAll('\0', '\\0') : key;
  return id.length <= idLengthMax ? id : createHash('sha256').update(id).digest('hex');
}

/** Not all types can be compared, but their JSON can. The column must be quoted. */
function differs(column: string): string {
  return `jsonb_build_array(stored.${column}) <> jsonb_build_array(given.${column})`;
}

/** An equal value stays as it is written, such as the numeric 1.10. The column must be quoted. */
function newValue(column: string): string {
  return `case when ${differs(column)} then given.${column} else stored.${column} end`;
}

function keysOf(changes: readonly RowChange[]): string[] {
  return changes.map(({ key }) => key);
}

/** JSON that PostgreSQL converts to the type of each column. */
export function jsonOf(value: unknown): string {
  return JSON.stringify(value, function json(this: Row, key, converted: unknown) {
    // `converted` is the result of `toJSON`, which a Buffer has, too.
    const given = this[key];
    if (given instanceof Uint8Array) return `\\x${Buffer.from(given).toString('hex')}`;
    if (typeof given === 'bigint' && Number.isSafeInteger(Number(given))) return Number(given);
    const isPlain = typeof given === 'number' ? Number.isFinite(given) : typeof given !== 'bigint';
    return isPlain ? converted : String(given);
  });
}
