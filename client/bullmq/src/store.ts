/** A space with BullMQ's data, and what this process remembers about it. */
import { randomInt } from 'node:crypto';
import {
  type AtomicResult,
  type Client,
  type IndexRange,
  type SelectedTuple,
  type Space,
  type Statement,
  TupletError,
  t,
  type Writable,
} from '@tuplet/client';
import { toLimit } from './numbers.ts';
import {
  decodeEntry,
  decodeMeta,
  type Entry,
  type EntryKey,
  entries,
  entryKey,
  eventTag,
  type Meta,
} from './tuples.ts';

/** How many tuples a call handles at first. If that is too much data, the next attempt has fewer. */
export const pageTuples = 1_000;
/** How many tuples a process remembers. */
const rememberedMax = 20_000;
/** Old events are removed after this many calls with events, on average. Redis also trims them in blocks. */
const trimEveryCalls = 100;
/** BullMQ's default for `streams.events.maxLen`. */
const eventsMaxDefault = 10_000;
/** In a full space, older events make room for jobs, in ms. Listeners have had this long to read them. */
const eventAgeMsFull = 10_000;

export function isTooLarge(error: unknown): boolean {
  return (
    error instanceof TupletError &&
    (error.reason === 'REQUEST_TOO_LARGE' || error.reason === 'TUPLE_TOO_LARGE')
  );
}

export function isFull(error: unknown): boolean {
  return error instanceof TupletError && /^(SPACE|MEMORY|DISK)_FULL$/.test(error.reason);
}

export function shrink(limit: number): number {
  return Math.ceil(limit / 4);
}

/** Makes a call with a limit of tuples, and with lower ones as long as it is too large. */
export async function fitting<Result>(
  limit: number,
  call: (limit: number) => Promise<Result>,
): Promise<[Result, limit: number]> {
  try {
    return [await call(limit), limit];
  } catch (error) {
    if (limit === 1 || !isTooLarge(error)) throw error;
    return fitting(shrink(limit), call);
  }
}

export class Store {
  readonly client: Client;
  readonly space: Space;
  /** The limit of the space. */
  readonly tupleBytesMax: number;
  /** The queues in which the last job that ended was directly followed by another one. */
  readonly backlogs: Set<string> = new Set();
  /** The queues that probably have a counter of ids, because this process has added a job. */
  readonly queuesWithCounter: Set<string> = new Set();
  /** The active jobs of this process, and the settings of queues. Transactions guess that they are unchanged. */
  readonly #remembered = new Map<string, SelectedTuple | undefined>();
  /** The last call for each key of `inTurn`. */
  readonly #turns = new Map<string, Promise<unknown>>();
  /** The calls of `batched` that have not begun. */
  readonly #batches = new Map<string, { items: unknown[]; results: Promise<unknown[]> }>();
  /** The server's time in ms, minus `performance.now()`. Until the first answer, the time of this machine. */
  #clockOffsetMs = Date.now() - performance.now();
  readonly #timeoutMs: number;

  /** `timeoutMs`: for atomic calls. */
  constructor(client: Client, space: Space, tupleBytesMax: number, timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
    this.tupleBytesMax = tupleBytesMax;
    this.client = client;
    this.space = space;
  }

  /** The server's time, or a little less. Locks use it, so the clocks of workers need not agree. */
  get nowMs(): number {
    return this.#clockOffsetMs + performance.now();
  }

  /** `isWork`: the call can use the reserve of a full space. */
  async atomic(statements: readonly Statement[], isWork = true): Promise<AtomicResult> {
    const options = { isWork, timeoutMs: this.#timeoutMs };
    const call = (): Promise<AtomicResult> => this.space.atomic(statements, options);
    const result = await call().catch(async (error) => {
      if (isFull(error) && (await this.#removeOldEvents()) > 0) return await call();
      throw error;
    });
    this.#clockOffsetMs = result.timestampUs / 1_000 - performance.now();
    return result;
  }

  /** Removes the old events of all queues, which could keep a space without jobs full. Returns their number. */
  #removeOldEvents(): Promise<number> {
    return this.batched('old events', undefined, async (calls) => {
      const isOld = t.lessThan(1_000 * (this.nowMs - eventAgeMsFull));
      const count = await this.space.cancel([eventTag, t.any, isOld, t.rest]);
      return calls.map(() => count);
    });
  }

  async select(statement: Statement): Promise<readonly SelectedTuple[]> {
    return (await this.atomic([statement])).tuples(statement);
  }

  /** Counts several ranges at the same moment. */
  async count(statements: readonly Statement[]): Promise<number[]> {
    if (statements.length === 0) return [];
    const result = await this.atomic(statements);
    return statements.map((statement) => result.count(statement));
  }

  async entry(key: EntryKey): Promise<Entry | undefined> {
    const [tuple] = await this.select({ read: key });
    return tuple && decodeEntry(tuple);
  }

  async meta(queue: string): Promise<Meta> {
    return decodeMeta(await this.entry(entryKey(queue, 'meta')));
  }

  /** Reads a range of any size, in as many calls as it needs. Default: all of it. */
  async range(
    read: readonly Writable[],
    range: IndexRange = {},
    fields?: number,
  ): Promise<SelectedTuple[]> {
    const { skip = 0, limit: wanted = Number.POSITIVE_INFINITY } = range;
    const all: SelectedTuple[] = [];
    for (let size = pageTuples; all.length < wanted; ) {
      const [page, limit] = await fitting(Math.min(size, wanted - all.length), (limit) =>
        this.select({ read, range: { ...range, skip: skip + all.length, limit }, fields }),
      );
      all.push(...page);
      if (page.length < limit) break;
      size = limit;
    }
    return all;
  }

  /** Removes a range of any size, in as many calls as it needs. Returns the number of its tuples. */
  async clear(prefix: readonly Writable[], range: IndexRange = {}): Promise<number> {
    let total = 0;
    for (let size = pageTuples; ; ) {
      const [[count = 0], limit] = await fitting(size, (limit) =>
        this.count([{ delete: prefix, range: { ...range, limit } }]),
      );
      total += count;
      if (count < limit) return total;
      size = limit;
    }
  }

  /** Removes what a queue has besides its jobs. As in Redis, a rate limit and deduplication ids last until they expire. */
  async clearQueue(queue: string): Promise<void> {
    await this.clear([eventTag, queue]);
    const kinds = [
      'scheduler',
      'metrics',
      'metrics-count',
      'marker',
      'stalled-check',
      'move',
      'duplicate',
      'counter',
      'meta',
    ] as const;
    await Promise.all(kinds.map((kind) => this.clear(entries(queue, kind))));
  }

  /** Keeps the events of the newest `max` calls. Default: as the queue's settings say. */
  async trimEvents(queue: string, max?: number): Promise<number> {
    const skip = toLimit(max ?? (await this.meta(queue))['opts.maxLenEvents'] ?? eventsMaxDefault);
    return skip === undefined ? 0 : this.clear([eventTag, queue], { descending: true, skip });
  }

  /** Call it after a queue has got events. Trims at random, because a short-lived process would never reach a count. */
  emitted(queue: string): void {
    if (randomInt(trimEveryCalls) > 0) return;
    // If this fails, a later call removes the events.
    this.shared(`events ${queue}`, () => this.trimEvents(queue)).catch(() => undefined);
  }

  recall(name: string): SelectedTuple | undefined {
    return this.#remembered.get(name);
  }

  /** Undefined forgets the tuple. */
  remember(name: string, tuple: SelectedTuple | undefined): void {
    const remembered = this.#remembered;
    remembered.delete(name);
    if (tuple !== undefined) remembered.set(name, tuple);
    if (remembered.size > rememberedMax)
      remembered.delete(remembered.keys().next().value as string);
  }

  /** Runs the calls with the same key one after the other, so that they keep their order as they do in Redis. */
  inTurn<Result>(key: string, call: () => Promise<Result>): Promise<Result> {
    const turn = this.#turns.get(key)?.then(call, call) ?? call();
    this.#turns.set(key, turn);
    const end = (): void => {
      if (this.#turns.get(key) === turn) this.#turns.delete(key);
    };
    turn.then(end, end);
    return turn;
  }

  /** Like `inTurn`, but the items that wait for a turn share it. `call` returns a result for each of them. */
  async batched<Item, Result>(
    key: string,
    item: Item,
    call: (items: Item[]) => Promise<Result[]>,
  ): Promise<Result> {
    let batch = this.#batches.get(key);
    if (batch === undefined) {
      const items: Item[] = [];
      const results = this.inTurn(key, async () => {
        // The caller adds its item first.
        await undefined;
        this.#batches.delete(key);
        return await call(items);
      });
      batch = { items, results };
      this.#batches.set(key, batch);
    }
    const position = batch.items.push(item) - 1;
    return (await batch.results)[position] as Result;
  }

  /** Whether a call of `inTurn` with this key has not ended. */
  isBusy(key: string): boolean {
    return this.#turns.has(key);
  }

  /** For upkeep that many jobs cause at once: all callers that wait share one call. */
  shared(key: string, call: () => Promise<unknown>): Promise<unknown> {
    return this.batched(key, undefined, () => call().then(() => []));
  }
}
