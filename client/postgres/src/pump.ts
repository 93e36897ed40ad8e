/**
 * `pump`: moves the rows of a table into a space, each exactly once. The tuple
 * `['tuplet/pump', table, database, ids]` lists the rows that were written last. The server writes
 * their tuples and this list in one commit. The rows are deleted after that, and before any others are
 * written.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  type Claim,
  type Space,
  TupletError,
  t,
  type Writable,
  type WritableTuple,
} from '@tuplet/client';
import {
  misuse,
  pause,
  prepare,
  type Row,
  type Run,
  reasonOf,
  start,
  type TableName,
  type Transfer,
  type TransferOptions,
} from './database.ts';

/** Options of `pump`. */
export interface PumpOptions<Columns> extends TransferOptions {
  /**
   * Returns the tuple of a row. Default: the column `tuple`, which contains a list as JSON.
   *
   * ```ts
   * tuple: ({ id, item }: { id: string; item: string }) => ['ship', id, item],
   * ```
   */
  readonly tuple?: (row: Columns) => WritableTuple;
}

const tag = 'tuplet/pump';
/** Maximum number of rows in one commit. More would make the search for a rejected row longer. */
const rowsMax = 100;
/** An added column with the whole row as JSON, if it may contain a large int. */
const jsonColumn = 'tuplet/json';
/** Pause before the next poll of an empty table, in ms. */
const idleMs = 50;

/**
 * Moves the rows of a table into a space, in the order of their column `id`. The tuple of each row is
 * written exactly once, and then the row is deleted. So you can store a row here in a transaction of
 * your database, together with your other changes.
 *
 * ```ts
 * // create table outbox (id bigint generated always as identity primary key, tuple jsonb not null)
 * const moving = pump(space, { database: new pg.Pool(), table: 'outbox' });
 * ```
 *
 * If the server rejects a tuple, for example because its unique key exists, its row moves to the table
 * `tuplet_rejected`, and the others continue. If several processes call this for a table, one of them does the work.
 */
export function pump<Columns = Row>(space: Space, options: PumpOptions<Columns>): Transfer {
  return start(options, 'stop', (run) => new Pump(run, space, options as PumpOptions<Row>).run());
}

class Pump {
  readonly #run: Run;
  readonly #space: Space;
  readonly #options: PumpOptions<Row>;
  /** Set at the start of `run`. */
  #table: TableName = { name: '', sql: '' };
  /** The list without its ids. */
  #head: readonly [string, string, string] = [tag, '', ''];
  /** How many rows to write at once. Smaller while it searches for a tuple that is rejected. */
  #max = rowsMax;

  constructor(run: Run, space: Space, options: PumpOptions<Row>) {
    this.#run = run;
    this.#space = space;
    this.#options = options;
  }

  async run(): Promise<void> {
    const { table } = this.#options;
    const { database, retry } = this.#run;
    const columns = 'id bigint generated always as identity primary key, tuple jsonb not null';
    await retry(async () => {
      this.#table = await prepare(database, table, () => columns);
      await this.#checkId();
      // With the schema, because the search path can lead to equal tables.
      const { rows } = await database.query(
        `select id::text, relnamespace::regnamespace || '.' || relname as name
          from tuplet_database, pg_class where pg_class.oid = $1::regclass`,
        [this.#table.sql],
      );
      this.#head = [tag, String(rows[0]?.['name']), String(rows[0]?.['id'])];
      await this.#space.transact(async (tx) => {
        if (!(await tx.readIfExists([...this.#head, t.any]))) tx.write([...this.#head, []]);
      });
    });
    for (let isOpen = true; isOpen;) isOpen = (await retry(() => this.#claimAndMove())) ?? false;
  }

  /** Rows are deleted by id. A repeated id would lose a row, and a null or rounded one would write a row twice. */
  async #checkId(): Promise<void> {
    const { rows } = await this.#run.database.query(
      `select from pg_attribute join pg_type on pg_type.oid = atttypid
        where attrelid = $1::regclass and attname = 'id' and attnotnull
          and coalesce(nullif(typbasetype, 0), atttypid) = any('{int2,int4,int8,numeric,text,varchar,uuid}'::regtype[])
          and (pg_get_serial_sequence(attrelid::regclass::text, 'id') is not null or exists (select from pg_index
            where indrelid = attrelid and indisunique and indnkeyatts = 1 and indkey[0] = attnum and indpred is null))`,
      [this.#table.sql],
    );
    if (rows.length === 0)
      throw misuse(
        `the table ${this.#table.name} needs a column id that is an identity column, or a primary key with a number, text or uuid`,
      );
  }

  /**
   * Resolves with false if the client is closed. It uses a plain claim: a worker would give up at the first
   * rejected row.
   */
  async #claimAndMove(): Promise<boolean> {
    const { signal } = this.#run;
    let claim: Claim<unknown[]> | undefined;
    try {
      claim = await this.#space.claim([...this.#head, t.any], { maxErrors: 0, signal });
      await this.#move(claim.tuple[this.#head.length] as unknown[], claim);
    } catch (error) {
      const reason = error instanceof TupletError ? error.reason : undefined;
      if (reason === 'CLIENT_CLOSED') return false;
      // The list shows what was written, also if the claim has ended meanwhile.
      if (reason !== 'CLAIM_LOST' && !claim?.isLost) throw error;
    } finally {
      if (claim?.isSettled === false) await this.#release(claim);
    }
    return true;
  }

  /** Retries, because no pump could work while the claim lasts. Never rejects. */
  async #release(claim: Claim): Promise<void> {
    const release = (): Promise<void> => claim.release();
    await release().catch(() => this.#run.retry(release).catch(() => {}));
  }

  /** Writes the next rows, as soon as there are some. `written` are the ids of the last ones. */
  async #move(written: readonly unknown[], claim: Claim): Promise<void> {
    const { signal, retry } = this.#run;
    const hasOld = written.length > 0;
    while (!signal.aborted && !claim.isLost) {
      const beganMs = Date.now();
      const rows = await retry(() => this.#next(written));
      if (rows === undefined) break;
      const isAll = rows.length < this.#max;
      // An old list must not stay: after the table was created again, new rows have the same ids.
      const isWritten = (rows.length > 0 || hasOld) && (await this.#write(rows, claim));
      if (isAll && (isWritten || rows.length === 0)) this.#run.completeMs = beganMs;
      if (isWritten) return;
      if (rows.length === 0) await pause(idleMs, signal);
    }
  }

  /** Deletes the rows that are in the space, and returns the next ones. */
  async #next(gone: readonly unknown[]): Promise<readonly Row[]> {
    const { database } = this.#run;
    const { sql } = this.#table;
    if (gone.length > 0) {
      await database.query(`delete from ${sql} where id = any($1)`, [gone]);
      await this.#checkGone(gone);
    }
    const { rows } = await database.query(
      `select *, case when to_json(given.*)::text ~ '[0-9]{16}' then to_json(given.*)::text end as "${jsonColumn}"
        from (select * from ${sql} order by id limit ${this.#max}) given order by id`,
    );
    return rows.map(withExactInts);
  }

  /** A row that has survived its delete would be written again. */
  async #checkGone(ids: readonly unknown[]): Promise<void> {
    const { name, sql } = this.#table;
    const kept = `select id from ${sql} where id = any($1) limit 1`;
    const [row] = (await this.#run.database.query(kept, [ids])).rows;
    if (row !== undefined)
      throw new Error(
        `cannot delete the row ${row['id']} of ${name}; remove the trigger, rule or policy that keeps it`,
      );
  }

  /** Resolves with false if no row was written, because one of them is rejected. */
  async #write(rows: readonly Row[], claim: Claim): Promise<boolean> {
    const { tuple = (row: Row) => row['tuple'] as WritableTuple } = this.#options;
    try {
      const ids = rows.map(({ id }) => id as Writable);
      await claim.complete([...rows.map(tuple), [...this.#head, ids]]);
      this.#max = Math.min(2 * this.#max, rowsMax);
      return true;
    } catch (error) {
      if (!isAboutRow(error)) throw error;
      if (rows.length === 1) await this.#run.retry(() => this.#reject(rows[0]?.['id'], error));
      else this.#max = Math.ceil(rows.length / 2);
      return false;
    }
  }

  async #reject(id: unknown, error: unknown): Promise<void> {
    const { name, sql } = this.#table;
    // After the table was truncated, an earlier rejected row can have the same id.
    await this.#run.database.query(
      `with bad as (delete from ${sql} where id = $1 returning *)
        insert into tuplet_rejected select $2, case
          when exists (select from tuplet_rejected old where name = $2 and old.id = bad.id::text)
          then id::text || '#' || txid_current() else id::text end, row_to_json(bad.*), $3 from bad`,
      [id, name, reasonOf(error)],
    );
    await this.#checkGone([id]);
    const message = `moved the row ${id} of ${name} to tuplet_rejected: ${reasonOf(error)}`;
    this.#run.report(new Error(message, { cause: error }));
  }
}

/** `pg` parses JSON with `JSON.parse`, which rounds large ints. So such columns are parsed again. */
function withExactInts({ [jsonColumn]: text, ...row }: Row): Row {
  if (typeof text !== 'string') return row;
  const [rounded, exact] = [JSON.parse(text), JSON.parse(text, exactInt)];
  const parsed = Object.keys(row).filter((name) => isDeepStrictEqual(row[name], rounded[name]));
  return { ...row, ...Object.fromEntries(parsed.map((name) => [name, exact[name]])) };
}

/** The SDK rejects a bigint beyond 64 bits. But `jsonb` also spells out a float such as 1e23, which has few digits. */
function exactInt(_: string, value: unknown, { source = '' }: { source?: string } = {}): unknown {
  if (Number.isSafeInteger(value) || !/^-?\d+$/.test(source)) return value;
  const int = BigInt(source);
  return BigInt.asIntN(64, int) !== int && /^-?\d{1,17}0*$/.test(source) ? value : int;
}

/** Whether a row has caused the error: the program cannot convert it, or the server rejects its tuple. */
function isAboutRow(error: unknown): boolean {
  if (!(error instanceof TupletError)) return true;
  return error.code === 'INVALID_ARGUMENT' || error.reason === 'KEY_EXISTS';
}
