/**
 * `mirror`: keeps a table of PostgreSQL equal to the matching tuples of a space. The position of
 * the notification is stored in the transaction that changes the rows, so each change has its
 * effect once.
 *
 * A copy begins with all tuples. The ids of the rows that are already in the table are then in
 * `tuplet_unseen`, until their tuples come. Those that are left at the end have no tuple any more.
 */
import { isDate } from 'node:util/types';
import {
  type EventKind,
  type Fitting,
  type Found,
  metaOf,
  type Space,
  type Subscription,
  type SyncKind,
  type Template,
  type TemplateFor,
  Timestamp,
  type TupleEvent,
  TupletError,
  templateBytes,
} from '@tuplet/client';
import {
  type Connection,
  isAboutData,
  pause,
  prepare,
  quoted,
  quotedTable,
  type Row,
  type Run,
  reasonOf,
  start,
  type Transfer,
  type TransferOptions,
} from './database.ts';

/** Options of `mirror`. */
export interface MirrorOptions<Tuple> extends TransferOptions {
  /**
   * Returns the row of a tuple: a value for each column except `tuple_id`. Undefined: it has no row.
   * If the function throws, the tuple is rejected.
   */
  readonly row: (tuple: Tuple) => Row | undefined;
}

type Event = TupleEvent<unknown[], EventKind | SyncKind>;

/** The first event of a copy. */
const restarted: Event = {
  kind: 'restarted',
  tuple: undefined,
  old: undefined,
  place: undefined,
  at: undefined,
  reason: undefined,
};
/** The reader waits while so many events are not in the table yet. */
const waitingMax = 1_000;
/** How often the position is stored while nothing changes, in ms. */
const idleMs = 5_000;
/** Pause before checking again whether a different process still does the work, in ms. */
const standbyMs = 1_000;
/** After these events, the tuple is not in the space. */
const removals: ReadonlySet<string> = new Set(['taken', 'expired', 'cancelled', 'completed']);

/**
 * Keeps a table that has a row for each matching tuple of a space. The table needs the primary key
 * `tuple_id bigint`.
 *
 * ```ts
 * // create table prices (tuple_id bigint primary key, name text, price numeric)
 * const copying = mirror(space, ['price', t.string, t.number], {
 *   database: new pg.Pool(),
 *   table: 'prices',
 *   row: ([, name, price]) => ({ name, price }),
 * });
 * ```
 *
 * A tuple has a row in every state, also while a worker has claimed it. If the database rejects a row,
 * its tuple is in the table `tuplet_rejected`, and the others continue. If several processes call this
 * for a table, one of them does the work.
 */
export function mirror<Tuple extends readonly unknown[], const From extends TemplateFor<Tuple>>(
  space: Space<Tuple>,
  template: Fitting<Tuple, From>,
  options: MirrorOptions<Found<Tuple, From>>,
): Transfer {
  const untyped = options as unknown as MirrorOptions<unknown[]>;
  return start(options, async (run) => {
    const mirroring = new Mirror(run, space as unknown as Space, template as Template, untyped);
    await run.retry(() => mirroring.run());
  });
}

class Mirror {
  readonly #run: Run;
  readonly #space: Space;
  readonly #template: Template;
  readonly #options: MirrorOptions<unknown[]>;
  /** The quoted name of the table. */
  readonly #name: string;
  /** Whether all tuples have come since the copy began. */
  #isSynced = false;

  constructor(run: Run, space: Space, template: Template, options: MirrorOptions<unknown[]>) {
    this.#run = run;
    this.#space = space;
    this.#template = template;
    this.#options = options;
    this.#name = quotedTable(options.table);
  }

  async run(): Promise<void> {
    const connection = await this.#run.database.connect();
    // Without a listener, Node.js would end the process. The next query reports the error.
    connection.on('error', () => {});
    try {
      const position = await this.#begin(connection);
      await this.#follow(connection, position).catch((error) => {
        // The position comes from a different cluster, or from an earlier space with this name.
        if (TupletError.from(error).reason !== 'CURSOR_INVALID') throw error;
        return this.#follow(connection, undefined);
      });
    } finally {
      // This also gives back the lock.
      connection.release(true);
    }
  }

  /** Waits until no other process does the work. Returns the stored position. */
  async #begin(connection: Connection): Promise<string | undefined> {
    const { table } = this.#options;
    const { signal } = this.#run;
    // If this machine fails, the server notices within 25 s, and another process can continue.
    await connection.query(`select set_config('tcp_keepalives_idle', '10', false),
      set_config('tcp_keepalives_interval', '5', false), set_config('tcp_keepalives_count', '3', false)`);
    await prepare(connection, table, () => this.#columns());
    const lock = `select pg_try_advisory_lock(${0x7447}, hashtext($1)) as mine`;
    while ((await connection.query(lock, [table])).rows[0]?.['mine'] !== true && !signal.aborted)
      await pause(standbyMs, signal);
    const { rows } = await connection.query(
      `select position, extract(epoch from complete_at)::float8 * 1000 as ms
        from tuplet_mirror where name = $1 and template = $2`,
      [table, this.#key()],
    );
    const { position, ms } = rows[0] ?? {};
    this.#isSynced = typeof ms === 'number';
    if (typeof ms === 'number') this.#run.completeMs = ms;
    return typeof position === 'string' ? position : undefined;
  }

  /** Reads events, and stores them at the same time. */
  async #follow(connection: Connection, from: string | undefined): Promise<void> {
    const { signal } = this.#run;
    if (signal.aborted) return;
    const events = this.#space.notify(this.#template, { from: from ?? 'all' }) as Subscription<
      unknown[],
      EventKind | SyncKind
    >;
    const end = (): unknown => events.return();
    signal.addEventListener('abort', end);
    let position = from;
    let waiting: Event[] = from === undefined ? [restarted] : [];
    const step: Event[] = [];
    let failure: { readonly error: unknown } | undefined;
    let storing: Promise<void> | undefined;
    const store = async (): Promise<void> => {
      try {
        do await this.#store(connection, waiting.splice(0), position, events.silentMs);
        while (waiting.length > 0);
        storing = undefined;
      } catch (error) {
        failure = { error };
        await end();
      }
    };
    const timer = setInterval(() => {
      if (storing !== undefined) return;
      position = events.position;
      storing = store();
    }, idleMs);
    try {
      for await (const event of events) {
        // All tuples follow, so the earlier events do not matter.
        if (event.kind === 'restarted') waiting = [];
        step.push(event);
        // The position changes with the last event of an atomic step.
        if (events.position === position) continue;
        position = events.position;
        waiting.push(...step.splice(0));
        storing ??= store();
        if (waiting.length >= waitingMax) await storing;
      }
    } finally {
      clearInterval(timer);
      signal.removeEventListener('abort', end);
      await storing;
    }
    if (failure !== undefined) throw failure.error;
  }

  /** Changes the rows of all tuples in these events, and stores the position after them. */
  async #store(
    connection: Connection,
    events: readonly Event[],
    position: string | undefined,
    silentMs: number,
  ): Promise<void> {
    const { table } = this.#options;
    // Only the last event of a tuple matters.
    const last = new Map(events.map((event) => [metaOf(event.tuple)?.id, event]));
    last.delete(undefined);
    const ids = [...last.keys()];
    // Deferred constraints would otherwise reject the whole batch at the end.
    await connection.query('begin; set constraints all immediate');
    if (events[0]?.kind === 'restarted') await this.#restart(connection);
    await connection.query(
      `with seen as (delete from tuplet_unseen where name = $1 and id = any($2))
        delete from tuplet_rejected where name = $1 and id = any($2)`,
      [table, ids],
    );
    const changed: Changed[] = [];
    const gone: unknown[] = [];
    for (const [id, event] of last) {
      const { tuple = [] } = event;
      try {
        const row = isThere(event) ? this.#options.row(tuple) : undefined;
        if (row === undefined) gone.push(id);
        else changed.push({ id, tuple, row });
      } catch (error) {
        await this.#reject(connection, { id, tuple }, error);
      }
    }
    await connection.query(`delete from ${this.#name} where tuple_id = any($1)`, [gone]);
    await this.#write(connection, changed);
    if (events.some(({ kind }) => kind === 'synced')) await this.#finish(connection);
    const changedMs = events.at(-1)?.at?.toMilliseconds() ?? Date.now() - silentMs;
    await connection.query(
      `insert into tuplet_mirror values ($1, $2, $3, to_timestamp($4)) on conflict (name) do update
        set (template, position, complete_at) = row(excluded.template, excluded.position, excluded.complete_at)`,
      [table, this.#key(), position, this.#isSynced ? changedMs / 1_000 : null],
    );
    await connection.query('commit');
    if (this.#isSynced) this.#run.completeMs = changedMs;
  }

  /** All tuples will come again. Remembers which rows there are. */
  async #restart(connection: Connection): Promise<void> {
    const { table } = this.#options;
    this.#isSynced = false;
    await connection.query(
      `with old as (delete from tuplet_rejected where name = $1)
        insert into tuplet_unseen select $1, tuple_id from ${this.#name} on conflict do nothing`,
      [table],
    );
  }

  /** All tuples have come. Deletes the rows of the others. */
  async #finish(connection: Connection): Promise<void> {
    this.#isSynced = true;
    await connection.query(
      `with unseen as (delete from tuplet_unseen where name = $1 returning id)
        delete from ${this.#name} where tuple_id in (select id::bigint from unseen)`,
      [this.#options.table],
    );
  }

  /** Writes these rows. If the database rejects some, it searches for them. */
  async #write(connection: Connection, changed: readonly Changed[]): Promise<void> {
    const [first] = changed;
    if (first === undefined) return;
    const names = ['tuple_id', ...changed.flatMap(({ row }) => Object.keys(row))];
    const columns = [...new Set(names)].map(quoted);
    const rows = changed.map(({ id, row }) => ({ ...row, tuple_id: id }));
    await connection.query('savepoint rows');
    try {
      await connection.query(
        `insert into ${this.#name} (${columns}) select ${columns}
          from json_populate_recordset(null::${this.#name}, $1) on conflict (tuple_id)
          do update set ${columns.map((column) => `${column} = excluded.${column}`)}`,
        [jsonOf(rows)],
      );
    } catch (error) {
      if (!isAboutData(error)) throw error;
      await connection.query('rollback to savepoint rows');
      const half = changed.length / 2;
      if (half < 1) return this.#reject(connection, first, error);
      await this.#write(connection, changed.slice(0, half));
      await this.#write(connection, changed.slice(half));
    }
  }

  async #reject(
    connection: Connection,
    { id, tuple }: Omit<Changed, 'row'>,
    error: unknown,
  ): Promise<void> {
    await connection.query(
      `with old as (delete from ${this.#name} where tuple_id = $2::text::bigint)
        insert into tuplet_rejected values ($1, $2, $3, $4)`,
      [this.#options.table, id, jsonOf(tuple), reasonOf(error)],
    );
  }

  /** With a different template, the copy must begin again. */
  #key(): string {
    return Buffer.from(templateBytes(this.#template)).toString('base64');
  }

  /** The columns of a table for these tuples. */
  async #columns(): Promise<string> {
    const tuple = await this.#space.read(this.#template);
    const row = tuple && this.#options.row(tuple as unknown[]);
    const columns = Object.entries(row ?? {}).map(
      ([name, value]) => `${quoted(name)} ${typeOf(value)}`,
    );
    return ['tuple_id bigint primary key', ...(columns.length > 0 ? columns : ['…'])].join(', ');
  }
}

/** A tuple and its new row. */
interface Changed {
  readonly id: number | undefined;
  readonly tuple: readonly unknown[];
  readonly row: Row;
}

function isThere(event: Event): boolean {
  return !removals.has(event.kind) && !('matches' in event && !event.matches);
}

/** JSON that PostgreSQL converts to the type of each column. */
function jsonOf(value: unknown): string {
  return JSON.stringify(value, function json(this: Row, key, converted: unknown) {
    // `converted` is the result of `toJSON`, which a Buffer has, too.
    const given = this[key];
    if (given instanceof Uint8Array) return `\\x${Buffer.from(given).toString('hex')}`;
    const isPlain = typeof given === 'number' ? Number.isFinite(given) : typeof given !== 'bigint';
    return isPlain ? converted : String(given);
  });
}

/** The type of a column for this value. */
function typeOf(value: unknown): string {
  if (value instanceof Uint8Array) return 'bytea';
  if (value instanceof Timestamp || isDate(value)) return 'timestamptz';
  if (typeof value === 'number' || typeof value === 'bigint') return 'numeric';
  if (typeof value === 'boolean') return 'boolean';
  return typeof value === 'string' ? 'text' : 'jsonb';
}
