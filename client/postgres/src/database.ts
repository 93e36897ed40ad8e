/** What `load`, `writeBehind` and `pump` share: their types, their tables, and how they retry. */
import { setTimeout as sleep } from 'node:timers/promises';
import { TupletError } from '@tuplet/client';

/** The row of a table: a value for each column. */
export type Row = Readonly<Record<string, unknown>>;

export interface Queries {
  query(text: string, values?: unknown[]): Promise<{ readonly rows: readonly Row[] }>;
}

/** A connection of a pool. */
export interface Connection extends Queries {
  on(event: 'error', listener: (error: Error) => void): unknown;
  release(destroy: boolean): void;
}

/** A `Pool` of the package `pg`. */
export interface Database extends Queries {
  connect(): Promise<Connection>;
  on(event: 'error', listener: (error: Error) => void): unknown;
  listenerCount(event: 'error'): number;
}

/** Options of `load`, `writeBehind` and `pump`. */
export interface TransferOptions {
  /** A `Pool` of the package `pg`. Keep it open until `done` resolves. */
  readonly database: Database;
  /** Name of the table. If several schemas have one, with its schema: `shop.prices`. */
  readonly table: string;
  /**
   * Called once for each outage of the database or the space, and when rows are rejected. The transfer
   * continues by itself. Default: prints a warning.
   */
  readonly onFailure?: (error: unknown) => void;
}

/** A running `writeBehind` or `pump`. */
export interface Transfer extends AsyncDisposable {
  /**
   * How far the copy can be behind, in ms: up to 5,000 while nothing changes. It grows while the
   * database or the space cannot be reached, until the first copy is complete, and while a row is behind.
   * If several processes run the same transfer, one of them works: use the lowest value.
   */
  readonly lagMs: number;
  /**
   * Resolves when the transfer has ended. Rejects if it cannot continue, for example because a column
   * is missing. If your program does not handle the rejection, Node.js ends the process.
   */
  readonly done: Promise<void>;
  /**
   * Ends the transfer. Call it before you close the client and the pool. A write-behind first copies all earlier
   * changes, unless another process does the work, and rejects if the database or the space is down.
   */
  close(): Promise<void>;
}

/**
 * The tables that transfers need themselves. The id in `tuplet_database` tells equal tables of several
 * databases apart.
 */
const ownTables = `
  create table if not exists tuplet_database as select gen_random_uuid() as id;
  create table if not exists tuplet_write_behind
    (name text primary key, template text not null, position text, complete_at timestamptz);
  create table if not exists tuplet_rows (name text not null, key text not null, is_seen boolean not null);
  create unique index if not exists tuplet_rows_by_key on tuplet_rows (name, md5(key));
  create table if not exists tuplet_rejected (name text, id text, content json not null,
    reason text not null, at timestamptz not null default now(), key text, retry_at timestamptz, primary key (name, id));
  create index if not exists tuplet_rejected_by_age on tuplet_rejected (name, at);
  create index if not exists tuplet_rejected_by_retry on tuplet_rejected (name, retry_at)`;

/** Pause before another try, in ms. */
const retryMs = 1_000;
/** If the database does not answer for this time, `onFailure` is called, in ms. */
const answerMs = 5_000;
/** `close` rejects if it has copied nothing for this time, in ms. Long enough for an election or a lock timeout. */
const stalledMs = 15_000;

/** SQLSTATE classes of errors that a retry repeats, such as a wrong password or a missing column. */
const finalClasses: ReadonlySet<string> = new Set(['0A', '28', '3D', '3F', '42']);
/** SQLSTATE classes of errors that concern the data: invalid values, constraints, limits, and triggers. */
const dataClasses: ReadonlySet<string> = new Set(['22', '23', '54', 'P0']);

/** A table that exists. */
export interface TableName {
  /** Its canonical name, as the `tuplet_` tables store it. It includes the schema, unless that is `public`. */
  readonly name: string;
  /** Quoted and with its schema, so that no type or part of a query can hide it. */
  readonly sql: string;
}

/**
 * Creates the tables of transfers if they are missing. Throws if the user's table is missing.
 * `columns` returns its columns for the error.
 */
export async function prepare(
  database: Queries,
  table: string,
  columns: () => Promise<string> | string,
): Promise<TableName> {
  const given = table.split('.').map(quoted).join('.');
  const { rows } = await database.query(
    `select own, nspname, relname from to_regclass('tuplet_rows') as own
      left join (pg_class join pg_namespace on pg_namespace.oid = relnamespace) on pg_class.oid = to_regclass($1)`,
    [given],
  );
  const { own, nspname, relname } = rows[0] ?? {};
  // With the lock, several processes can start at once.
  if (own === null) await database.query(`select pg_advisory_xact_lock(${0x7447}); ${ownTables}`);
  if (typeof nspname === 'string' && typeof relname === 'string')
    return {
      name: nspname === 'public' ? relname : `${nspname}.${relname}`,
      sql: `${quoted(nspname)}.${quoted(relname)}`,
    };
  const create = `create table ${given} (${await columns()})`;
  const message = `the table ${table} does not exist. Create it, for example: ${create}`;
  throw Object.assign(new Error(message), { code: '42P01' });
}

/** Runs `work` on a connection of its own, and then ends its transaction and releases its locks. */
export async function withConnection<Result>(
  { database, signal }: Run,
  work: (connection: Connection) => Promise<Result>,
): Promise<Result> {
  signal.throwIfAborted();
  const connection = await database.connect();
  // Without a listener, Node.js would end the process. The next query reports the error.
  connection.on('error', () => {});
  const destroy = (): void => connection.release(true);
  signal.addEventListener('abort', destroy);
  try {
    // If this machine fails, the server notices within 25 s, and another process can continue. Values must be read
    // exactly, and compiling a query would take longer than running it.
    await connection.query(`set tcp_keepalives_idle = 10; set tcp_keepalives_interval = 5; set tcp_keepalives_count = 3;
      set extra_float_digits = 3; set bytea_output = hex; set jit = off`);
    return await work(connection);
  } finally {
    // The end of the connection releases them too, but the next transfer could start before that.
    await connection.query('rollback; select pg_advisory_unlock_all()').catch(() => {});
    signal.removeEventListener('abort', destroy);
    if (!signal.aborted) destroy();
  }
}

/** Returns false if another connection changes the rows of this table. The lock lasts as long as the connection. */
export async function lockTable(connection: Connection, table: string): Promise<boolean> {
  const lock = `select pg_try_advisory_lock(${0x7447}, hashtext($1)) as mine`;
  return (await connection.query(lock, [table])).rows[0]?.['mine'] === true;
}

/** An error that no retry can repair. Its SQLSTATE means "invalid definition". */
export function misuse(message: string): Error {
  return Object.assign(new Error(message), { code: '42P17' });
}

/** What a running transfer shares with its caller. */
export interface Run {
  /** Aborts when the transfer must stop. */
  readonly signal: AbortSignal;
  /** Aborts when the program calls `close`. */
  readonly closing: AbortSignal;
  /** The copy has all changes up to this time. */
  completeMs: number;
  /** The pool. Its calls report if they wait for long, and reject if the transfer must stop. */
  readonly database: Pick<Database, 'query' | 'connect'>;
  /**
   * Runs `work` until it succeeds. Resolves with undefined if the transfer must stop. Rejects if a
   * retry would not help.
   */
  retry<Result>(work: () => Promise<Result>): Promise<Result | undefined>;
  /** Call it after changes were copied. */
  progressed(): void;
  /** Calls `onFailure`. */
  report(error: unknown): void;
}

/** Starts a transfer. `close` either stops it, or waits until it has flushed and ended by itself. */
export function start(
  options: TransferOptions,
  onClose: 'stop' | 'flush',
  transfer: (run: Run) => Promise<void>,
): Transfer {
  const { database, onFailure = warn } = options;
  const stopping = new AbortController();
  const closing = onClose === 'stop' ? stopping : new AbortController();
  const { signal } = stopping;
  // A pool without a listener ends the process when the database restarts.
  if (database.listenerCount('error') === 0) database.on('error', () => {});
  let told: string | undefined;
  let stalled: NodeJS.Timeout | undefined;
  const retry: Run['retry'] = async (work) => {
    while (!signal.aborted) {
      const isLastTry = closing.signal.aborted;
      try {
        return await work();
      } catch (error) {
        if (signal.aborted) break;
        if (isFinal(error)) throw explained(error);
        if (isLastTry) throw unflushed(reasonOf(error), error);
        // After progress, the same error is a new outage.
        const outage = `${(error as Error).message} at ${Math.round(run.completeMs)}`;
        if (outage !== told) onFailure(error);
        told = outage;
        await pause(retryMs, signal);
      }
    }
    return undefined;
  };
  const patient = async <Result>(answer: Promise<Result>): Promise<Result> => {
    let stop = (): void => {};
    const stopped = new Promise<never>((_, reject) => {
      stop = () => reject(new Error('the transfer was stopped'));
    });
    signal.addEventListener('abort', stop);
    const late = setTimeout(() => onFailure(new Error(noAnswer)), answerMs);
    try {
      return await Promise.race([answer, stopped]);
    } finally {
      clearTimeout(late);
      signal.removeEventListener('abort', stop);
    }
  };
  const patientDatabase: Run['database'] = {
    query: (text, values) => patient(database.query(text, values)),
    connect: () => {
      const connecting = database.connect();
      return patient(connecting).catch((error: unknown) => {
        void connecting.then(
          (late) => late.release(false),
          () => {},
        );
        throw error;
      });
    },
  };
  const run: Run = {
    signal,
    closing: closing.signal,
    retry,
    completeMs: Date.now(),
    database: patientDatabase,
    report: onFailure,
    progressed: () => {
      told = undefined;
      stalled?.refresh();
    },
  };
  let hasEnded = false;
  let giveUp = (): void => {};
  const done = new Promise<void>((resolve, reject) => {
    giveUp = () => {
      reject(unflushed(`the database or the space has not answered for ${stalledMs / 1_000} s`));
      stopping.abort();
    };
    transfer(run).then(resolve, reject);
  }).finally(() => {
    hasEnded = true;
    clearTimeout(stalled);
  });
  const close = async (): Promise<void> => {
    closing.abort();
    if (hasEnded || onClose === 'stop') return await done.catch(() => {});
    stalled ??= setTimeout(giveUp, stalledMs);
    await done;
  };
  return {
    done,
    close,
    [Symbol.asyncDispose]: close,
    get lagMs() {
      return Date.now() - run.completeMs;
    },
  };
}

/** The error of a `close` that could not flush. */
export function unflushed(reason: string, cause?: unknown): Error {
  const message = `the last changes may not be in the table yet, and the next writeBehind will copy them: ${reason}`;
  return new Error(message, { cause });
}

const noAnswer = `the database has not answered for ${answerMs / 1_000} s. If all connections of the pool are in use, raise its \`max\`: each writeBehind keeps one`;

/** Whether a retry would fail again. */
export function isFinal(error: unknown): boolean {
  if (!(error instanceof TupletError)) return finalClasses.has(classOf(error));
  // A space or a server that is full will have room again.
  return !error.retryable && error.code !== 'RESOURCE_EXHAUSTED';
}

function explained(error: unknown): unknown {
  if (codeOf(error) !== '42501') return error;
  const help = `grant the right to the user of this program. If the tables of the transfer are missing, their owner can create them:${ownTables}`;
  return new Error(`${(error as Error).message}: ${help}`, { cause: error });
}

function warn(error: unknown): void {
  const detail = (error as Error).stack;
  process.emitWarning(`a transfer has a problem: ${(error as Error).message}`, {
    type: 'TupletWarning',
    ...(detail === undefined ? {} : { detail }),
  });
}

function codeOf(error: unknown): string {
  return String((error as { code?: unknown }).code);
}

function classOf(error: unknown): string {
  return codeOf(error).slice(0, 2);
}

/** Whether the content of rows is the reason: the database rejects it, or it is no JSON or too long. */
export function isAboutData(error: unknown): boolean {
  if (error instanceof TypeError || error instanceof RangeError) return true;
  return !(error instanceof TupletError) && dataClasses.has(classOf(error));
}

/** Resolves after `ms` milliseconds, or when the signal aborts. */
export async function pause(ms: number, signal: AbortSignal): Promise<void> {
  await sleep(ms, undefined, { signal }).catch(() => undefined);
}

/** The message of an error without zero bytes, which PostgreSQL cannot store. */
export function reasonOf(error: unknown): string {
  return String((error as Error).message ?? error).replaceAll('\0', '');
}

/** Quotes the name of a table or column. */
export function quoted(name: string): string {
  return `"${name.replaceAll('"', '""')}"`;
}
