/**
 * Optimistic transactions (Kung and Robinson 1981). The body reads and changes jobs in memory. One atomic call
 * then writes the changes, if all that the body has read is still true. Otherwise the body runs again.
 *
 * The first attempt *guesses* where it can, instead of reading. So a usual call needs one round trip.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import {
  type AtomicResult,
  type Computed,
  computed,
  type IndexRange,
  type SelectedTuple,
  type Statement,
  TupletError,
  UnmetExpectation,
  type Writable,
} from '@tuplet/client';
import { type Event, EventBatch, placeholderOffset } from './events.ts';
import { isTooLarge, pageTuples, type Store, shrink } from './store.ts';
import {
  column,
  decodeEntry,
  decodeJob,
  type Entry,
  type EntryKey,
  type EntryPrefix,
  entries,
  entryColumn,
  entryKey,
  entryTag,
  headFields,
  idValue,
  type Job,
  type JobKey,
  type JobList,
  jobKey,
  jobTag,
  keyText,
  properties,
} from './tuples.ts';

/** The server's limit for the tuples of a call. A range with this limit is complete, or else the call fails. */
const wholeRange = { limit: 4_000 } as const;
/** Most jobs have at most this many log lines and children. */
const fewEntries = 32;
/** More data would not fit into a request. */
const chunkCharactersMax = 3_000_000;
/** Maximum pause after a conflict, in ms. */
const pauseMsMax = 100;
/** With these pauses, a transaction gives up after about a minute. */
const failuresMax = 1_000;

interface KnownJob {
  readonly key: JobKey;
  /** As it was read or guessed. */
  readonly stored: SelectedTuple | undefined;
  /** As it is in the transaction. */
  job: Job | undefined;
  /** `listed`: the transaction does not depend on it. `found`: only on whether it exists. */
  use: 'listed' | 'found' | 'read' | 'changed';
  /** Whether the stored job was removed, with its entries. Another one can have its id now. */
  isRemoved: boolean;
}

interface KnownEntry {
  readonly key: EntryKey;
  /** Undefined if the transaction has not looked at the stored entry. */
  readonly expect: Statement['expect'];
  /** Null if only its existence is known. */
  entry: Entry | null | undefined;
  isChanged: boolean;
}

/** The contents of a new entry. */
export interface NewEntry {
  readonly number?: number | Computed;
  readonly text?: string | Computed;
  readonly leaseMs?: number | undefined;
}

export interface Attempt {
  /** How many jobs the body should change at most. */
  readonly limit: number;
  /** How many earlier attempts have failed. */
  readonly failures: number;
}

export class Transaction implements Attempt {
  readonly store: Store;
  readonly limit: number;
  readonly failures: number;
  /** False if it adds jobs, which a full space must reject. */
  isWork = true;
  /** In the order of their last changes, which is that of their timestamps. */
  readonly #jobs = new Map<string, KnownJob>();
  readonly #entries = new Map<string, KnownEntry>();
  /** The stored number of entries, and how many more the transaction has, by their prefix. */
  readonly #counts = new Map<string, { stored?: number; added: number }>();
  readonly #guards: Statement[] = [];
  /** They run before and after the statements for events, jobs and entries. */
  readonly #first: Statement[] = [];
  readonly #last: Statement[] = [];
  readonly #events = new Map<string, EventBatch>();
  readonly #woken = new Set<string>();
  /** How many ids each queue's counter skips. */
  readonly #usedIds = new Map<string, number>();
  /** Returns the last id for the placeholders. */
  #counter: Statement | undefined;
  #result: AtomicResult | undefined;

  constructor(store: Store, { limit, failures }: Attempt) {
    this.store = store;
    this.limit = limit;
    this.failures = failures;
  }

  get isGuessing(): boolean {
    return this.failures === 0;
  }

  /** What the statements have selected. Only after the commit. */
  get result(): AtomicResult {
    return this.#result as AtomicResult;
  }

  // Jobs

  /** Undefined if there is none. `isNew` guesses that. */
  async job(key: JobKey, isNew = false): Promise<Job | undefined> {
    const known = await this.#find(key, isNew);
    if (known.use === 'found') known.use = 'read';
    return known.job;
  }

  /** Like `job`, but the job can change meanwhile. The transaction only depends on whether it exists. */
  async find(key: JobKey, isNew = false): Promise<Job | undefined> {
    return (await this.#find(key, isNew)).job;
  }

  async #find(key: JobKey, isNew: boolean): Promise<KnownJob> {
    const name = keyText(key);
    if (!this.#jobs.has(name)) {
      const guess = this.isGuessing ? this.store.recall(name) : undefined;
      if (guess !== undefined || (isNew && this.isGuessing)) this.#know(key, guess);
      else await this.load([key]);
    }
    const known = this.#jobs.get(name) as KnownJob;
    if (known.use === 'listed') known.use = 'found';
    return known;
  }

  /** Reads jobs in one call, so that the methods above need none. Returns those that exist. */
  async load(keys: readonly JobKey[]): Promise<Job[]> {
    const reads = keys.map((key) => ({
      key,
      statement: { read: jobKey(key), fields: headFields },
    }));
    if (reads.length === 0) return [];
    const result = await this.store.atomic(reads.map(({ statement }) => statement));
    return reads.flatMap(
      ({ key, statement }) => this.#know(key, result.tuples(statement)[0]).job ?? [],
    );
  }

  /** Whether a job that the transaction knows is in the space already. */
  isStored(job: JobKey): boolean {
    return this.#jobs.get(keyText(job))?.stored !== undefined;
  }

  /** Reads up to `limit` jobs of a list. Only changing them makes the transaction depend on them. */
  async list(queue: string, { state, from, to }: JobList, range: IndexRange = {}): Promise<Job[]> {
    const limit = Math.min(this.limit, range.limit ?? this.limit);
    const read = [jobTag, queue, state];
    const tuples = await this.store.select({
      read,
      range: { from, to, ...range, limit },
      fields: headFields,
    });
    return tuples.flatMap(
      (tuple) => this.#know({ queue, id: String(tuple.fields[column.id]) }, tuple).job ?? [],
    );
  }

  /** Whether a worker without BullMQ has a job that this transaction has read. */
  isClaimed(job: JobKey): boolean {
    return this.#jobs.get(keyText(job))?.stored?.isClaimed === true;
  }

  /** Writes a job that this transaction has read, or a new one. */
  save(job: Job): void {
    const name = keyText(job);
    const known = this.#know(job, undefined);
    known.job = job;
    known.use = 'changed';
    this.#jobs.delete(name);
    this.#jobs.set(name, known);
  }

  /** Removes a job with its logs and its list of children. */
  remove(job: Job): void {
    const known = this.#know(job, undefined);
    known.job = undefined;
    known.use = 'changed';
    known.isRemoved = true;
  }

  #know(key: JobKey, stored: SelectedTuple | undefined): KnownJob {
    const name = keyText(key);
    const known = this.#jobs.get(name) ?? {
      key,
      stored,
      job: stored && decodeJob(stored.fields),
      use: 'listed',
      isRemoved: false,
    };
    this.#jobs.set(name, known);
    return known;
  }

  // Ids

  /** Counts a job with a custom id, as BullMQ does. */
  skipId(queue: string): void {
    this.#usedIds.set(queue, (this.#usedIds.get(queue) ?? 0) + 1);
  }

  /**
   * Takes the next ids of a queue when the transaction commits. Until then, placeholders stand for them. Guesses that
   * the queue has a counter. Returns the statement that selects it.
   */
  countIds(queue: string, count: number): Statement {
    const set = { [entryColumn.number]: computed.add(count) };
    const fields = entryColumn.number + 1;
    this.#counter = this.before({ update: entryKey(queue, 'counter'), set, expect: 'any', fields });
    this.eventsOf(queue).id = computed.copy(this.#counter, entryColumn.number);
    return this.#counter;
  }

  /** The field for an id or its placeholder. */
  #idField(id: string): string | number | Computed {
    const offset = placeholderOffset(id);
    if (offset === undefined || this.#counter === undefined) return idValue(id);
    return computed.copy(this.#counter, entryColumn.number, offset || undefined);
  }

  // Entries

  /** With `isStable`, guesses that the entry is as this process has last seen it. */
  async entry(key: EntryKey, isStable = false): Promise<Entry | undefined> {
    const name = JSON.stringify(key);
    const known = this.#entries.get(name);
    if (known !== undefined && known.entry !== null) return known.entry;
    let stored = this.store.recall(name);
    if (!isStable || !this.isGuessing) [stored] = await this.store.select({ read: key });
    if (isStable) this.store.remember(name, stored);
    const entry = stored && decodeEntry(stored);
    this.#entries.set(name, { key, expect: stored?.revision ?? 'none', entry, isChanged: false });
    return entry;
  }

  async has(key: EntryKey, guess: boolean): Promise<boolean> {
    if (this.#isOfRemovedJob(key)) return false;
    const name = JSON.stringify(key);
    if (!this.#entries.has(name)) {
      const isThere = this.isGuessing
        ? guess
        : (await this.store.count([{ read: key, fields: 0 }]))[0] === 1;
      const entry = isThere ? null : undefined;
      this.#entries.set(name, { key, expect: isThere ? 'any' : 'none', entry, isChanged: false });
    }
    return this.#entries.get(name)?.entry !== undefined;
  }

  /** Whether any entry has a prefix. Call `has` before you change one of them. */
  async hasAny(prefix: EntryPrefix, guess: boolean): Promise<boolean> {
    if (this.#isOfRemovedJob(prefix)) return false;
    const count = this.#countOf(prefix);
    if (count.added > 0) return true;
    if (!this.isGuessing) count.stored ??= (await this.store.count([{ count: prefix }]))[0] ?? 0;
    const hasAny = count.stored === undefined ? guess : count.stored + count.added > 0;
    this.guard({
      read: prefix,
      range: { skip: Math.abs(count.added), limit: 1 },
      expect: hasAny ? 'any' : 'none',
    });
    return hasAny;
  }

  put(key: EntryKey, { number = 0, text = '', leaseMs }: NewEntry = {}): void {
    this.#change(key, { name: key[entryColumn.name], number, text, leaseMs } as Entry);
  }

  delete(key: EntryKey): void {
    this.#change(key, undefined);
  }

  #change(key: EntryKey, entry: Entry | undefined): void {
    const name = JSON.stringify(key);
    const known = this.#entries.get(name);
    const count = this.#countOf(key.slice(0, entryColumn.name));
    count.added += Number(entry !== undefined) - Number(known?.entry !== undefined);
    this.#entries.set(name, { key, expect: known?.expect, entry, isChanged: true });
  }

  #countOf(prefix: readonly Writable[]): { stored?: number; added: number } {
    const name = JSON.stringify(prefix);
    const count = this.#counts.get(name) ?? { added: 0 };
    this.#counts.set(name, count);
    return count;
  }

  #isOfRemovedJob([, queue, id]: EntryPrefix | EntryKey): boolean {
    return this.#jobs.get(`${queue}:${id}`)?.isRemoved === true;
  }

  // Events and other statements

  emit(queue: string, event: Event): void {
    this.eventsOf(queue).add(event);
  }

  eventsOf(queue: string): EventBatch {
    const batch = this.#events.get(queue) ?? new EventBatch(queue);
    this.#events.set(queue, batch);
    return batch;
  }

  /** Lets one idle worker look for a job. */
  wake(queue: string): void {
    this.#woken.add(queue);
  }

  /** Whether the transaction puts a job into one of these states. */
  moves(queue: string, ...states: Job['state'][]): boolean {
    for (const { job, use } of this.#jobs.values())
      if (use === 'changed' && job?.queue === queue && states.includes(job.state)) return true;
    return false;
  }

  /** Adds a `read` whose expectation must hold. */
  guard(statement: Statement): void {
    this.#guards.push({ ...statement, fields: 0 });
  }

  /** Adds a statement that events can refer to. */
  before(statement: Statement): Statement {
    this.#first.push(statement);
    return statement;
  }

  after(statement: Statement): Statement {
    this.#last.push(statement);
    return statement;
  }

  /** Adds to the number of an entry, or creates it. */
  increment(
    key: EntryKey,
    by: number,
    { ifAny, leaseMs }: { readonly ifAny?: Statement[]; readonly leaseMs?: number } = {},
  ): void {
    const update = this.after({
      update: key,
      set: { [entryColumn.number]: computed.add(by) },
      ifAny,
    });
    this.after({ put: [...key, by, ''], leaseMs, ifAny, ifNone: [update] });
  }

  /**
   * The statements that delete all entries of a job. Guesses that they are few, because the servers let a user have
   * only few calls open that can change many tuples. Each further attempt allows for more.
   */
  deletion(prefix: readonly (Writable | Computed)[], ifAny?: Statement[]): Statement[] {
    const limit = fewEntries * 4 ** this.failures;
    if (limit * this.#jobs.size >= wholeRange.limit)
      return [{ delete: prefix, range: wholeRange, ifAny }];
    return [
      { read: prefix, range: { skip: limit, limit: 1 }, fields: 0, expect: 'none', ifAny },
      { delete: prefix, range: { limit }, ifAny },
    ];
  }

  // The end

  /** Rejects with UnmetExpectation if something that the transaction has read is no longer true. */
  async validate(): Promise<void> {
    const guards = [...this.#guards];
    for (const known of this.#jobs.values())
      if (known.use !== 'listed') guards.push(...this.#jobGuard(known));
    for (const known of this.#entries.values()) guards.push(...entryGuard(known));
    await this.store.count(guards);
  }

  /** Rejects like `validate`. */
  async commit(): Promise<void> {
    for (const [queue, count] of this.#usedIds) this.increment(entryKey(queue, 'counter'), count);
    for (const queue of this.#woken)
      this.after({ put: newMarker(queue), ifNone: [this.after(findMarker(queue))] });
    const statements = [...this.#guards, ...this.#first];
    for (const batch of this.#events.values()) statements.push(batch.finish());
    const changes = new Map<string, Statement>();
    for (const [name, known] of this.#jobs) {
      if (known.use === 'read' || known.use === 'found') statements.push(...this.#jobGuard(known));
      if (known.use !== 'changed') continue;
      const change = this.#jobChange(known);
      statements.push(change);
      if (known.isRemoved) statements.push(...this.deletion(ownedBy(known.key)));
      changes.set(name, change);
    }
    for (const known of this.#entries.values())
      statements.push(
        ...(known.isChanged && !this.#isOfRemovedJob(known.key)
          ? [entryChange(known)]
          : entryGuard(known)),
      );
    statements.push(...this.#last);
    if (statements.length === 0) return;
    const result = await this.store.atomic(statements, this.isWork);
    this.#result = result;
    for (const [name, change] of changes) this.store.remember(name, result.tuples(change)[0]);
    for (const queue of this.#events.keys()) this.store.emitted(queue);
  }

  /**
   * For a transaction that is too large: removes the entries of the jobs that it removes, in calls of their own.
   * Returns whether another attempt can differ.
   */
  async makeRoom(): Promise<boolean> {
    try {
      await this.validate();
    } catch (error) {
      if (error instanceof UnmetExpectation) return true;
      throw error;
    }
    let count = 0;
    for (const { key, isRemoved } of this.#jobs.values())
      if (isRemoved) count += await this.store.clear(ownedBy(key));
    return count > 0;
  }

  #jobKey({ queue, id }: JobKey): (Writable | Computed)[] {
    return [jobTag, queue, this.#idField(id)];
  }

  #jobGuard({ key, stored, use }: KnownJob): Statement[] {
    // No stored job has an id that the counter has yet to give.
    if (typeof this.#idField(key.id) === 'object') return [];
    const expect = stored && (use === 'found' ? 'any' : stored.revision);
    return [{ read: this.#jobKey(key), fields: 0, expect: expect ?? 'none' }];
  }

  #jobChange({ key, stored, job, isRemoved }: KnownJob): Statement {
    const expect = stored?.revision ?? 'none';
    if (job === undefined) return { delete: this.#jobKey(key), expect };
    const values = { ...job, id: this.#idField(job.id), details: JSON.stringify(job.details) };
    if (stored === undefined || isRemoved)
      return { put: [jobTag, ...properties.map((name) => values[name] ?? null)], expect };
    // An update needs at least one field.
    const set: Record<number, Writable | Computed> = { [column.state]: job.state };
    for (const name of properties) {
      const value = values[name];
      if (value !== undefined && value !== stored.fields[column[name]]) set[column[name]] = value;
    }
    return {
      update: this.#jobKey(key),
      set,
      expect,
      fields: job.state === 'active' ? headFields : 0,
    };
  }
}

/** A queue needs only one marker that no worker has taken. */
export function findMarker(queue: string): Statement {
  return { read: entries(queue, 'marker'), range: { limit: 1 }, fields: 0 };
}

export function newMarker(queue: string): (Writable | Computed)[] {
  return [...entries(queue, 'marker'), computed.timestamp, 0, ''];
}

function ownedBy({ queue, id }: JobKey): Writable[] {
  return [entryTag, queue, idValue(id)];
}

function entryGuard({ key, expect }: KnownEntry): Statement[] {
  return expect === undefined ? [] : [{ read: key, fields: 0, expect }];
}

function entryChange({ key, expect, entry }: KnownEntry): Statement {
  if (!entry) return { delete: key, expect };
  return { put: [...key, entry.number, entry.text], leaseMs: entry.leaseMs, expect };
}

/**
 * Runs `body` until its transaction commits. If the body throws, nothing changes. It can return a function, which
 * is called after the commit and can read `result`.
 */
export async function transact<Result>(
  store: Store,
  body: (transaction: Transaction) => Promise<Result | (() => Result | Promise<Result>)>,
  firstLimit: number = pageTuples,
): Promise<Result> {
  for (let [limit, failures] = [firstLimit, 0]; ; failures += 1) {
    const transaction = new Transaction(store, { limit, failures });
    try {
      const outcome = await body(transaction).catch(async (error) => {
        // A wrong guess, or reads from different moments, must not cause an error.
        if (!(error instanceof TupletError)) await transaction.validate();
        throw error;
      });
      await transaction.commit();
      // Not awaited, because its errors must not repeat the transaction.
      return typeof outcome === 'function' ? (outcome as () => Result)() : outcome;
    } catch (error) {
      if (error instanceof UnmetExpectation) {
        if (failures === failuresMax)
          throw new Error(
            `other calls have changed the same jobs during ${failures} attempts; try again`,
            { cause: error },
          );
        // Fewer jobs meet fewer conflicts.
        if (failures > 2) limit = shrink(limit);
        if (failures > 1) await sleep(Math.random() * Math.min(2 ** failures, pauseMsMax));
      } else if (!isTooLarge(error)) throw error;
      else if (limit > 1) limit = shrink(limit);
      else if (!(await transaction.makeRoom())) throw error;
    }
  }
}

/** Calls `body` with as many of the items as fit into a transaction, until all are done. Joins its results. */
export async function inChunks<Item, Result>(
  store: Store,
  items: readonly Item[],
  body: (
    transaction: Transaction,
    chunk: readonly Item[],
    start: number,
  ) => Promise<Result[] | (() => Result[])>,
  lengthOf: (item: Item) => number = () => 0,
): Promise<Result[]> {
  const results: Result[] = [];
  for (let start = 0, end = 0, limit = pageTuples; start < items.length; start = end) {
    const attempt = (transaction: Transaction): ReturnType<typeof body> => {
      limit = transaction.limit;
      let characters = lengthOf(items[start] as Item);
      for (end = start + 1; end < Math.min(items.length, start + limit); end += 1) {
        characters += lengthOf(items[end] as Item);
        if (characters > chunkCharactersMax) break;
      }
      return body(transaction, items.slice(start, end), start);
    };
    const done = await transact<Result[]>(store, attempt, Math.min(pageTuples, 2 * limit));
    results.push(...done);
  }
  return results;
}
