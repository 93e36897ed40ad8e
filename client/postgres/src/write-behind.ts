/**
 * `writeBehind`: keeps a row of a table equal to each matching tuple of a space. The position of the notification is
 * stored in the transaction that changes the rows, so each change has its effect once.
 */
import { isDate } from 'node:util/types';
import {
  type EventKind,
  type MatchedTuple,
  metaOf,
  type Pattern,
  type Space,
  type Subscription,
  type SyncKind,
  type Template,
  Timestamp,
  type TupleEvent,
  TupletError,
  t,
  templateBytes,
} from '@tuplet/client';
import {
  type ColumnOptions,
  columnsOf,
  journalMarker,
  keyColumnsOf,
  type Loaded,
  lastLoad,
  loadMarker,
  type NamedType,
  rowOf,
} from './columns.ts';
import {
  type Connection,
  lockTable,
  misuse,
  pause,
  prepare,
  quoted,
  type Row,
  type Run,
  start,
  type Transfer,
  type TransferOptions,
} from './database.ts';
import { idColumn, jsonOf, type RowChange, Rows } from './rows.ts';

/** Options of `writeBehind` for a template. */
export interface RowOptions<Tuple> extends TransferOptions {
  /**
   * Returns the row of a tuple: a value for each column except `tuple_id`. Undefined: it has no row.
   * If the function throws, the tuple is rejected.
   */
  readonly row: (tuple: Tuple) => Row | undefined;
}

type Event = TupleEvent<unknown[], EventKind | SyncKind>;
/** An event with the key of its row. */
type KeyedEvent = readonly [string, Event];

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
 * Keeps a row for each tuple of a tag with named fields. Each field has the column of its name. With a unique key, rows
 * are found by that key, so the table can be an existing one: its other rows and columns stay as they are. Without one,
 * the table needs the primary key `tuple_id bigint`.
 *
 * ```ts
 * const writing = writeBehind(space, Seat, { database: new pg.Pool(), table: 'seats' });
 * ```
 *
 * A tuple has a row in every state, also while a worker has claimed it. If the database rejects a row,
 * its tuple is in the table `tuplet_rejected`, and the others continue. If several processes call this
 * for a table, one of them does the work.
 */
export function writeBehind(space: Space, type: NamedType, options: ColumnOptions): Transfer;
/** The same for the matches of a template. `row` makes their rows, and the table needs the primary key `tuple_id bigint`. */
export function writeBehind<const From extends Template>(
  space: Space,
  template: From,
  options: RowOptions<MatchedTuple<From>>,
): Transfer;
export function writeBehind(
  space: Space,
  source: unknown,
  options: ColumnOptions & Partial<RowOptions<never>>,
): Transfer {
  return start(options, async (run) => {
    await run.retry(async () => {
      const mapping = await mappingOf(space, source, options as RowOptions<unknown[]>);
      await new Writer(run, space, options.table, mapping).run();
    });
  });
}

/** How tuples become rows. */
interface Mapping {
  readonly template: Template;
  readonly keyColumns: readonly string[];
  /** All columns, if they are known before the first tuple. */
  readonly columns?: readonly string[];
  /** The tuple that shows that this space has loaded the table. */
  readonly marker?: readonly string[];
  /** The tuples of a load that is not complete. */
  readonly journal?: Pattern;
  key(tuple: unknown[]): Row;
  row(tuple: unknown[]): Row | undefined;
}

async function mappingOf(
  space: Space,
  source: unknown,
  options: ColumnOptions & Partial<RowOptions<unknown[]>>,
): Promise<Mapping> {
  const byId = {
    keyColumns: [idColumn],
    key: (tuple: unknown[]) => ({ [idColumn]: metaOf(tuple)?.id }),
  };
  const isType = typeof source === 'function';
  if (isType === (options.row !== undefined))
    throw misuse('pass either a type such as Seat, or a template and the option `row`');
  if (options.row !== undefined) return { ...byId, template: source as Template, row: options.row };
  const type = source as NamedType;
  const columns = columnsOf(type, options);
  const key = await keyColumnsOf(space, type, columns);
  const byKey = {
    keyColumns: key.map(({ column }) => column),
    key: (tuple: unknown[]) => rowOf(key, tuple),
  };
  const template = type.where() as Template;
  return {
    ...(key.length > 0 ? byKey : byId),
    template,
    marker: loadMarker(type, options.table),
    journal: [...journalMarker(type, options.table), t.string, t.any] as Pattern,
    columns: columns.map(({ column }) => column),
    row: (tuple) => rowOf(columns, tuple),
  };
}

/** The row of a table in `tuplet_write_behind`. */
interface Progress {
  /** See `Writer.#key` and `Loaded.id`. */
  readonly template?: string;
  readonly position?: string;
  readonly completeMs?: number;
}

class Writer {
  readonly #run: Run;
  readonly #space: Space;
  readonly #table: string;
  readonly #mapping: Mapping;
  /** Whether all tuples have come since the copy began. */
  #isSynced = false;

  constructor(run: Run, space: Space, table: string, mapping: Mapping) {
    this.#run = run;
    this.#space = space;
    this.#table = table;
    this.#mapping = mapping;
  }

  async run(): Promise<void> {
    const connection = await this.#run.database.connect();
    // Without a listener, Node.js would end the process. The next query reports the error.
    connection.on('error', () => {});
    try {
      const stored = await this.#begin(connection);
      if (this.#run.signal.aborted) return;
      const loaded = await this.#checkedLoad();
      const position = stored.template === this.#key() ? stored.position : undefined;
      if (position === undefined && !(await this.#ownsRows(stored, loaded)))
        await this.#rows(connection).disown();
      await this.#follow(connection, position).catch(async (error) => {
        // The position comes from a different cluster, or from an earlier space with this name.
        if (TupletError.from(error).reason !== 'CURSOR_INVALID') throw error;
        await this.#rows(connection).disown();
        await this.#follow(connection, undefined);
      });
    } finally {
      // This also gives back the lock.
      connection.release(true);
    }
  }

  /** Whether this space was the last one to load or write the rows. */
  async #ownsRows({ template, position }: Progress, loaded: Loaded | undefined): Promise<boolean> {
    if (position === undefined) return loaded !== undefined && template === loaded.id;
    const events = this.#space.notify(this.#mapping.template, { from: position });
    try {
      await events.ready;
      return true;
    } catch (error) {
      if (TupletError.from(error).reason !== 'CURSOR_INVALID') throw error;
      return false;
    } finally {
      await events.return();
    }
  }

  /** Throws if the first load was interrupted, or if a field was added after it, whose nulls would erase the column. */
  async #checkedLoad(): Promise<Loaded | undefined> {
    const { marker, journal, columns = [] } = this.#mapping;
    const loaded = marker && (await lastLoad(this.#space, marker));
    if (loaded === undefined && journal && (await this.#space.readIfExists(journal)))
      throw misuse(`the load of ${this.#table} is not complete; await load before writeBehind`);
    const added = loaded && columns.find((column) => !loaded.columns.includes(column));
    if (added === undefined) return loaded;
    throw misuse(
      `the space has not loaded the column ${added} of ${this.#table}; await load before writeBehind`,
    );
  }

  /** Waits until no other process does the work. */
  async #begin(connection: Connection): Promise<Progress> {
    const table = this.#table;
    const { signal } = this.#run;
    // If this machine fails, the server notices within 25 s, and another process can continue.
    await connection.query(`select set_config('tcp_keepalives_idle', '10', false),
      set_config('tcp_keepalives_interval', '5', false), set_config('tcp_keepalives_count', '3', false)`);
    await prepare(connection, table, () => this.#columns());
    // A row that another program keeps locked must not stop the copy without a message.
    await connection.query("set lock_timeout = '5s'");
    while (!(await lockTable(connection, table)) && !signal.aborted) {
      const { template, position } = await this.#progress(connection);
      if (position !== undefined && template !== this.#key())
        throw new Error(`another writeBehind for ${table} has other fields; waiting until it ends`);
      await pause(standbyMs, signal);
    }
    const stored = await this.#progress(connection);
    const completeMs = stored.template === this.#key() ? stored.completeMs : undefined;
    this.#isSynced = completeMs !== undefined;
    this.#run.completeMs = completeMs ?? this.#run.completeMs;
    return stored;
  }

  async #progress(connection: Connection): Promise<Progress> {
    const { rows } = await connection.query(
      `select template, position, extract(epoch from complete_at)::float8 * 1000 as "completeMs"
        from tuplet_write_behind where name = $1`,
      [this.#table],
    );
    return Object.fromEntries(Object.entries(rows[0] ?? {}).filter(([, value]) => value !== null));
  }

  /** Reads events, and stores them at the same time. */
  async #follow(connection: Connection, from: string | undefined): Promise<void> {
    const { signal } = this.#run;
    if (signal.aborted) return;
    const events = this.#space.notify(this.#mapping.template, {
      from: from ?? 'all',
    }) as Subscription<unknown[], EventKind | SyncKind>;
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
    const table = this.#table;
    const rows = this.#rows(connection);
    // Deferred constraints would otherwise reject the whole batch at the end.
    await connection.query('begin; set constraints all immediate');
    if (events[0]?.kind === 'restarted') {
      this.#isSynced = false;
      await rows.beginCopy();
    }
    await this.#change(rows, events);
    if (events.some(({ kind }) => kind === 'synced')) {
      this.#isSynced = true;
      await rows.endCopy();
    }
    const changedMs = events.at(-1)?.at?.toMilliseconds() ?? Date.now() - silentMs;
    await connection.query(
      `insert into tuplet_write_behind values ($1, $2, $3, to_timestamp($4)) on conflict (name) do update
        set (template, position, complete_at) = row(excluded.template, excluded.position, excluded.complete_at)`,
      [table, this.#key(), position, this.#isSynced ? changedMs / 1_000 : null],
    );
    await connection.query('commit');
    if (this.#isSynced) this.#run.completeMs = changedMs;
  }

  async #change(rows: Rows, events: readonly Event[]): Promise<void> {
    const keyed = events.flatMap((event): KeyedEvent[] =>
      event.tuple === undefined ? [] : [[jsonOf(this.#mapping.key(event.tuple)), event]],
    );
    // Usually only the last event of a row matters. Their order is kept for the unique constraints of other columns.
    const last = new Map<string, Event>();
    for (const [key, event] of keyed) {
      last.delete(key);
      last.set(key, event);
    }
    await this.#changeAtOnce(rows, [...last]);
    // Two rows can only swap a unique value step by step.
    const again = keyed.filter(([key]) => rows.rejected.has(key));
    if (again.length > rows.rejected.size)
      for (const each of again) await this.#changeAtOnce(rows, [each]);
  }

  /** Each key can occur once. */
  async #changeAtOnce(rows: Rows, events: readonly KeyedEvent[]): Promise<void> {
    const failures = new Map<RowChange, unknown>();
    const changes = events.map(([key, event]): RowChange => {
      const { tuple = [] } = event;
      const removal = { key, row: undefined, content: tuple };
      try {
        const row = isThere(event) ? this.#mapping.row(tuple) : undefined;
        return row === undefined
          ? removal
          : { ...removal, row: { ...row, ...this.#mapping.key(tuple) } };
      } catch (error) {
        failures.set(removal, error);
        return removal;
      }
    });
    await rows.change(changes);
    for (const [change, error] of failures) await rows.reject(change, error);
  }

  #rows(connection: Connection): Rows {
    return new Rows(connection, this.#table, this.#mapping.keyColumns);
  }

  /** With another template, key or columns, the copy must begin again. */
  #key(): string {
    const { template, keyColumns, columns = [] } = this.#mapping;
    return `${Buffer.from(templateBytes(template)).toString('base64')} ${keyColumns} ${columns}`;
  }

  /** The columns of a table for these tuples. */
  async #columns(): Promise<string> {
    const tuple = await this.#space.readIfExists(this.#mapping.template);
    const row = tuple && this.#mapping.row(tuple as unknown[]);
    const columns = Object.entries(row ?? {}).map(
      ([name, value]) => `${quoted(name)} ${typeOf(value)}`,
    );
    const { keyColumns } = this.#mapping;
    const all = columns.length > 0 ? columns : ['…'];
    return keyColumns[0] === idColumn
      ? `${idColumn} bigint primary key, ${all.join(', ')}`
      : `${all.join(', ')}, primary key (${keyColumns.map(quoted).join(', ')})`;
  }
}

function isThere(event: Event): boolean {
  return !removals.has(event.kind) && !('matches' in event && !event.matches);
}

/** The type of a column for this value. */
function typeOf(value: unknown): string {
  if (value instanceof Uint8Array) return 'bytea';
  if (value instanceof Timestamp || isDate(value)) return 'timestamptz';
  if (typeof value === 'number' || typeof value === 'bigint') return 'numeric';
  if (typeof value === 'boolean') return 'boolean';
  return typeof value === 'string' ? 'text' : 'jsonb';
}
