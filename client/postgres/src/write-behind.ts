/**
 * `writeBehind`: keeps a row of a table equal to each matching tuple of a space. The position of the notification is
 * stored in the transaction that changes the rows, so each change has its effect once.
 */
import { isDate } from 'node:util/types';
import {
  type EventKind,
  type MatchedTuple,
  metaOf,
  type Space,
  type Subscription,
  type Template,
  Timestamp,
  type TupleEvent,
  TupletError,
  t,
} from '@tuplet/client';
import { type SyncKind, templateBytes } from '@tuplet/client/internal';
import {
  type ColumnOptions,
  columnsOf,
  isLoadUnfinished,
  journalMarker,
  keyColumnsOf,
  type Loaded,
  lastLoad,
  loadMarker,
  type NamedType,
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
  reasonOf,
  start,
  type Transfer,
  unflushed,
  withConnection,
} from './database.ts';
import { idColumn, type RowChange, Rows } from './rows.ts';
import { inspect, type Table, type TableOptions, type TableUse } from './table.ts';
import { jsonOf } from './values.ts';

/** Options of `writeBehind` for a template. */
export interface RowOptions<Tuple> extends TableOptions {
  /**
   * Returns the row of a tuple: values for columns other than `tuple_id`. A column that is left out or undefined keeps
   * its value. Undefined: the tuple has no row. If the function throws, the row is behind.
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
  isLast: true,
  at: undefined,
  reason: undefined,
};
/** The reader waits while so many events are not in the table yet. */
const waitingMax = 1_000;
/** How often the position is stored while nothing changes, in ms. */
const idleMs = 5_000;
/** Pause between two searches for rows that are behind and can be tried again, in ms. */
const retryMs = 1_000;
/** Pause before checking again whether a different process still does the work, in ms. */
const standbyMs = 1_000;
/** The same while `close` waits for that process, in ms. */
const flushPollMs = 50;
/** After these events, the tuple is not in the space. */
const removals: ReadonlySet<string> = new Set([
  'taken',
  'expired',
  'cancelled',
  'deleted',
  'completed',
]);

/**
 * Keeps a row for each tuple of a tag with named fields. Each field has the column of its name. With a unique key, rows
 * are found by that key, so the table can be an existing one: its other rows and columns stay as they are. Without one,
 * the table needs the primary key `tuple_id bigint`.
 *
 * ```ts
 * const writing = writeBehind(space, Seat, { database: new pg.Pool(), table: 'seats' });
 * ```
 *
 * `done` rejects if the table has anything that could change rows unnoticed, such as a trigger. A row that the table
 * cannot store exactly is reported to `onFailure`, listed in `tuplet_rejected` and tried again, while the others
 * continue. If several processes call this for a table, one of them does the work.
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
  return start(options, 'flush', async (run) => {
    await run.retry(async () => {
      const mapping = await mappingOf(space, source, options as RowOptions<unknown[]>);
      await withConnection(run, async (connection) => {
        const name = await prepare(connection, options.table, () => columnsFor(space, mapping));
        const table = await inspect(connection, name, mapping);
        await new Writer(run, space, connection, table, mapping).run();
      });
    });
  });
}

/** How tuples become rows. */
interface Mapping extends TableUse {
  readonly template: Template;
  /** Undefined if the program makes the rows. */
  readonly type?: NamedType;
  /** Throws if the tag no longer has this key. */
  checkKey?(): Promise<void>;
  key(tuple: unknown[]): Row;
  row(tuple: unknown[]): Row | undefined;
}

async function mappingOf(
  space: Space,
  source: unknown,
  options: ColumnOptions & Partial<RowOptions<unknown[]>>,
): Promise<Mapping> {
  const { allow, row } = options;
  const byId = {
    keyColumns: [idColumn],
    key: (tuple: unknown[]) => ({ [idColumn]: metaOf(tuple)?.id }),
  };
  const isType = typeof source === 'function';
  if (isType === (row !== undefined))
    throw misuse('pass either a type such as Seat, or a template and the option `row`');
  if (row !== undefined) return { ...byId, allow, template: source as Template, row };
  const type = source as NamedType;
  const columns = columnsOf(type, options);
  const names = columns.map(({ column }) => column);
  if (names.includes(idColumn)) throw misuse(`no field can have the column ${idColumn}`);
  const key = await keyColumnsOf(space, type, columns);
  const keyColumns = key.map(({ column }) => column);
  const valuesIn = (some: readonly string[]) => (tuple: unknown[]) =>
    Object.fromEntries(some.map((column) => [column, tuple[names.indexOf(column) + 1]]));
  return {
    ...(keyColumns.length > 0 ? { keyColumns, key: valuesIn(keyColumns) } : byId),
    spelled: key.filter(({ kind }) => kind === 'string').map(({ column }) => column),
    allow,
    type,
    checkKey: async () => {
      const present = (await keyColumnsOf(space, type, columns)).map(({ column }) => column);
      if (`${present}` !== `${keyColumns}`)
        throw new Error(`the key of tag ${type.tag} has changed; starting again`);
    },
    // With names, a field that a tuple lacks would read as null, and erase its column.
    template: [type.tag, t.pad] as Template,
    columns: names,
    row: valuesIn(names),
  };
}

/** The row of a table in `tuplet_write_behind`. */
interface Progress {
  /** See `Writer.#key` and `Loaded.id`. */
  readonly template?: string;
  readonly position?: string;
  readonly completeMs?: number;
  readonly isBehind?: boolean;
}

class Writer {
  readonly #run: Run;
  readonly #space: Space;
  readonly #connection: Connection;
  #table: Table;
  readonly #mapping: Mapping;
  /** The events for which `row` has thrown, by their keys. */
  readonly #unconverted = new Map<string, Event>();
  /** Whether all tuples have come since the copy began. */
  #isSynced = false;
  /** When to retry the rows that are behind (`performance.now`). Infinite if there are none. */
  #retryAtMs = 0;
  /** The last reason for which rows were reported as behind. */
  #told: string | undefined;

  constructor(run: Run, space: Space, connection: Connection, table: Table, mapping: Mapping) {
    this.#run = run;
    this.#space = space;
    this.#connection = connection;
    this.#table = table;
    this.#mapping = mapping;
  }

  async run(): Promise<void> {
    const stored = await this.#begin();
    if (stored === undefined) return;
    const loaded = await this.#checkedLoad();
    // A new version of the program can make other rows from the tuples that are behind.
    const mustConvert = stored.isBehind && this.#mapping.type === undefined;
    const position = this.#canResume(stored.template) && !mustConvert ? stored.position : undefined;
    const rows = this.#rows(this.#table);
    if (position === undefined && !(await this.#ownsRows(stored, loaded))) await rows.disown();
    await this.#copy(position).catch(async (error) => {
      // The position comes from a different cluster, or from an earlier space with this name.
      if (TupletError.from(error).reason !== 'CURSOR_INVALID') throw error;
      await rows.disown();
      await this.#copy(undefined);
    });
  }

  /** Copies changes until `close` is called, and then those that are left. */
  async #copy(from: string | undefined): Promise<void> {
    const { closing } = this.#run;
    const position = closing.aborted ? from : await this.#follow(from, 'until closed');
    if (closing.aborted) await this.#follow(position, 'until synced');
    else this.#run.report(unflushed(clientClosed));
  }

  /** Whether this space was the last one to load or write the rows. */
  async #ownsRows({ template, position }: Progress, loaded: Loaded | undefined): Promise<boolean> {
    if (position === undefined) return loaded !== undefined && template === loaded.id;
    return await this.#knows(position);
  }

  /** Whether a position comes from this space. */
  async #knows(position: string): Promise<boolean> {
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

  /**
   * Throws if the first load was interrupted, or if a field was added after it. Programs would read that field as null,
   * and overwrite its column.
   */
  async #checkedLoad(): Promise<Loaded | undefined> {
    const { type, columns = [] } = this.#mapping;
    const { name } = this.#table;
    const loaded = type && (await lastLoad(this.#space, loadMarker(type, name)));
    if (type && !loaded && (await isLoadUnfinished(this.#space, journalMarker(type, name))))
      throw misuse(`the load of ${name} is not complete; await load before writeBehind`);
    const added = loaded && columns.find((column) => !loaded.columns.includes(column));
    if (added === undefined) return loaded;
    throw misuse(
      `the space has not loaded the column ${added} of ${name}; await load before writeBehind`,
    );
  }

  /** Waits until no other process does the work. Undefined if that process has copied all changes from before `close`. */
  async #begin(): Promise<Progress | undefined> {
    const { name } = this.#table;
    const { closing, signal } = this.#run;
    // A row that another program keeps locked must not stop the copy without a message.
    await this.#connection.query("set lock_timeout = '5s'");
    let awaited: ReadonlySet<string> | undefined;
    let seen: string | undefined;
    let isSameSpace = false;
    while (!(await lockTable(this.#connection, name))) {
      const isClosing = closing.aborted;
      const { template, position } = await this.#progress();
      if (position !== undefined && !this.#hasShape(template))
        throw new Error(`another writeBehind for ${name} has other fields; waiting until it ends`);
      if (position !== undefined && !isSameSpace && !(await this.#knows(position)))
        throw new Error(
          `another writeBehind copies another space to ${name}; waiting until it ends`,
        );
      isSameSpace = position !== undefined;
      if (isClosing && `${template} ${position}` !== seen) {
        seen = `${template} ${position}`;
        this.#run.progressed();
        const pending = await this.#eventsAfter(this.#canResume(template) ? position : undefined);
        awaited ??= pending;
        if (pending !== undefined && ![...pending].some((each) => awaited?.has(each)))
          return undefined;
      }
      await (isClosing ? pause(flushPollMs, signal) : pause(standbyMs, closing));
      signal.throwIfAborted();
      this.#table = await inspect(this.#connection, this.#table, this.#mapping);
    }
    const stored = await this.#progress();
    const completeMs = this.#canResume(stored.template) ? stored.completeMs : undefined;
    this.#isSynced = completeMs !== undefined;
    this.#run.completeMs = completeMs ?? this.#run.completeMs;
    return stored;
  }

  /** The places of the events that follow a stored position. Undefined while the table needs a full copy. */
  async #eventsAfter(position: string | undefined): Promise<ReadonlySet<string> | undefined> {
    if (position === undefined) return undefined;
    const places = new Set<string>();
    const events = this.#space.notify(this.#mapping.template, { from: position, sync: true });
    for await (const { kind, place } of events as Subscription<unknown[], EventKind | SyncKind>) {
      if (kind === 'synced') return places;
      if (kind === 'present' || kind === 'restarted') return undefined;
      places.add(`${place.partition} ${place.revision}`);
    }
    throw new Error(clientClosed);
  }

  async #progress(): Promise<Progress> {
    const { rows } = await this.#connection.query(
      `select template, position, ${progressColumns} from tuplet_write_behind where name = $1`,
      [this.#table.name],
    );
    return Object.fromEntries(Object.entries(rows[0] ?? {}).filter(([, value]) => value !== null));
  }

  /** Reads events, and stores them at the same time. Resolves with the stored position. */
  async #follow(
    from: string | undefined,
    span: 'until closed' | 'until synced',
  ): Promise<string | undefined> {
    const isFlush = span === 'until synced';
    const signal = isFlush ? this.#run.signal : this.#run.closing;
    if (signal.aborted) return from;
    const events = this.#space.notify(this.#mapping.template, {
      from: from ?? 'all',
      sync: isFlush,
    }) as Subscription<unknown[], EventKind | SyncKind>;
    const end = (): unknown => events.return();
    signal.addEventListener('abort', end);
    // Without a position, the next run knows that it begins a new copy.
    const reached = (): string | undefined =>
      events.position === 'all' ? undefined : events.position;
    let position = from;
    let waiting: Event[] = from === undefined ? [restarted] : [];
    const step: Event[] = [];
    let failure: { readonly error: unknown } | undefined;
    let storing: Promise<void> | undefined;
    let storedMs = performance.now();
    const isRetryDue = (): boolean => !signal.aborted && performance.now() >= this.#retryAtMs;
    const store = async (): Promise<void> => {
      try {
        do await this.#store(waiting.splice(0), position, events.silentMs);
        while (waiting.length > 0 || isRetryDue());
        storedMs = performance.now();
        storing = undefined;
      } catch (error) {
        failure = { error };
        await end();
      }
    };
    const timer = setInterval(() => {
      const isIdle = performance.now() - storedMs >= idleMs - retryMs;
      if (storing !== undefined || !(isIdle || isRetryDue())) return;
      position = reached();
      storing = store();
    }, retryMs);
    let isFlushed = false;
    try {
      for await (const event of events) {
        // All tuples follow, so the earlier events do not matter.
        if (event.kind === 'restarted') waiting = [];
        step.push(event);
        if (!event.isLast) continue;
        position = reached();
        waiting.push(...step.splice(0));
        storing ??= store();
        isFlushed = isFlush && event.kind === 'synced';
        if (isFlushed) break;
        if (waiting.length >= waitingMax) await storing;
      }
    } finally {
      clearInterval(timer);
      signal.removeEventListener('abort', end);
      await storing;
    }
    if (failure !== undefined) throw failure.error;
    if (isFlush && !isFlushed) throw new Error(clientClosed);
    return position;
  }

  /** Changes the rows of all tuples in these events, retries rows that are behind, and stores the position. */
  async #store(
    events: readonly Event[],
    position: string | undefined,
    silentMs: number,
  ): Promise<void> {
    const changedMs = events.at(-1)?.at?.toMilliseconds() ?? Date.now() - silentMs;
    const rows = await this.#beginBatch();
    if (events[0]?.kind === 'restarted') {
      this.#isSynced = false;
      this.#unconverted.clear();
      await rows.beginCopy();
    }
    await this.#change(rows, events);
    if (events.some(({ kind }) => kind === 'synced')) {
      this.#isSynced = true;
      this.#retryAtMs = 0;
      this.#told = undefined;
      await rows.endCopy();
    }
    const changed = [...rows.behind.keys()];
    const hasCaughtUp = performance.now() >= this.#retryAtMs && (await this.#retry(rows));
    const answer = await this.#connection.query(
      `insert into tuplet_write_behind values ($1, $2, $3, case when $5 then
          least(to_timestamp($4), (select min(at) from tuplet_rejected where name = $1)) end)
        on conflict (name) do update
        set (template, position, complete_at) = row(excluded.template, excluded.position, excluded.complete_at)
        returning ${progressColumns}`,
      [this.#table.name, this.#key(), position, changedMs / 1_000, this.#isSynced],
    );
    await this.#connection.query('commit');
    const { completeMs, isBehind } = (answer.rows[0] ?? {}) as Progress;
    this.#run.completeMs = completeMs ?? this.#run.completeMs;
    if (events.length > 0 || hasCaughtUp) this.#run.progressed();
    this.#retryAtMs = isBehind
      ? Math.min(this.#retryAtMs, performance.now() + retryMs)
      : Number.POSITIVE_INFINITY;
    if (!isBehind) this.#told = undefined;
    this.#report(rows, this.#told === undefined ? [...rows.behind.keys()] : changed);
  }

  /** Begins a transaction. The table can have been altered since the last one, but not during this one. */
  async #beginBatch(): Promise<Rows> {
    await this.#mapping.checkKey?.().catch((error: unknown) => {
      // The events that have arrived can still be stored.
      if (TupletError.from(error).reason !== 'CLIENT_CLOSED') throw error;
    });
    // Deferred constraints would otherwise reject the whole batch at the end.
    await this.#connection.query(`begin isolation level read committed; set constraints all immediate;
      lock table ${this.#table.sql} in row exclusive mode`);
    const table = await inspect(this.#connection, this.#table, this.#mapping);
    if (!hasAll(table, this.#table.storage))
      throw new Error(`the table ${table.name} was truncated or altered; copying all tuples again`);
    this.#table = table;
    return this.#rows(table);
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
    await rows.change([...last].map((each) => this.#convert(each)));
    // Two rows can only swap a unique value step by step.
    const again = keyed.filter(([key]) => rows.behind.has(key));
    if (again.length > rows.behind.size)
      for (const each of again) await rows.change([this.#convert(each)]);
  }

  #convert([key, event]: KeyedEvent): RowChange {
    const { tuple = [] } = event;
    this.#unconverted.delete(key);
    try {
      const row = isThere(event) ? this.#mapping.row(tuple) : undefined;
      if (row === undefined) return { key, row };
      return { key, row: { ...JSON.parse(jsonOf(row)), ...JSON.parse(key) } };
    } catch (error) {
      this.#unconverted.set(key, event);
      return { key, row: JSON.parse(jsonOf({ tuple })), failure: reasonOf(error) };
    }
  }

  /** Retries some rows that are behind. Resolves with true if one has caught up. The next retry is then due at once. */
  async #retry(rows: Rows): Promise<boolean> {
    const due = (await rows.due()).map((change) => {
      const event = this.#unconverted.get(change.key);
      return event === undefined ? change : this.#convert([change.key, event]);
    });
    await rows.change(due);
    const hasCaughtUp = due.some(({ key }) => !rows.behind.has(key));
    this.#retryAtMs = hasCaughtUp ? 0 : performance.now() + retryMs;
    return hasCaughtUp;
  }

  /** Reports the first of these keys that is behind for a new reason. */
  #report({ behind }: Rows, keys: readonly string[]): void {
    const key = keys.find((each) => behind.has(each) && behind.get(each) !== this.#told);
    if (key === undefined) return;
    this.#told = behind.get(key);
    const { name } = this.#table;
    const message = `the row ${key} of ${name} is behind, and will be tried again: ${this.#told}. To list all such rows: select id, reason from tuplet_rejected where name = '${name}'`;
    this.#run.report(new Error(message));
  }

  #rows(table: Table): Rows {
    return new Rows(this.#connection, table, this.#mapping.keyColumns);
  }

  /** With another template, key or columns, or after a loss of storage, the copy must begin again. */
  #canResume(storedKey = ''): boolean {
    const [, storage = ''] = storedKey.split('\n');
    return this.#hasShape(storedKey) && hasAll(this.#table, storage.split(','));
  }

  #hasShape(storedKey = ''): boolean {
    return storedKey.split('\n')[0] === this.#key().split('\n')[0];
  }

  /** Describes the copy that a stored position belongs to. */
  #key(): string {
    const { template, keyColumns, columns = [] } = this.#mapping;
    const bytes = Buffer.from(templateBytes(template)).toString('base64');
    return `${JSON.stringify([bytes, keyColumns, columns])}\n${this.#table.storage}`;
  }
}

function hasAll({ storage }: Table, ids: readonly string[]): boolean {
  const present = new Set(storage);
  return ids.every((id) => present.has(id));
}

/** Selects parts of `Progress` for the table in the first parameter. */
const progressColumns = `extract(epoch from complete_at)::float8 * 1000 as "completeMs",
  exists (select from tuplet_rejected where name = $1) as "isBehind"`;

const clientClosed = 'the client was closed first; await close() of the write-behind before that';

/** The columns of a table for these tuples. */
async function columnsFor(space: Space, mapping: Mapping): Promise<string> {
  const tuple = await space.readIfExists(mapping.template);
  const row = tuple && mapping.row(tuple as unknown[]);
  const columns = Object.entries(row ?? {}).map(
    ([name, value]) => `${quoted(name)} ${typeOf(value)}`,
  );
  const { keyColumns } = mapping;
  const all = columns.length > 0 ? columns : ['…'];
  return keyColumns[0] === idColumn
    ? `${idColumn} bigint primary key, ${all.join(', ')}`
    : `${all.join(', ')}, primary key (${keyColumns.map(quoted).join(', ')})`;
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
