/**
 * Writes and reads the events of a queue. Each call has one tuple for all of its events: `[tag, queue, timestamp,
 * events in JSON, id, result]`. A reader misses events only if it lags by more calls than the queue keeps.
 */
import {
  type Computed,
  computed,
  type Statement,
  t,
  type Value,
  type Writable,
} from '@tuplet/client';
import { fitting, type Store } from './store.ts';
import { eventTag } from './tuples.ts';

/** The fields of an event, as in Redis. `true` stands for the result in the tuple. */
export type Event = Readonly<Record<string, string | number | true | undefined>>;

export const timestampColumn = 2;
const resultColumn = 5;
/** No call has this many events. */
const eventsPerCall = 100_000;
/** How many tuples a reader gets at once. */
const readTuples = 200;

/**
 * Stands for an id that only the server knows: the `id` of the call's events, minus `before`. BullMQ allows no
 * custom ids that are integers.
 */
export function placeholder(before = 0): string {
  return String(-1 - before);
}

/** What must be added to the `id` of the events. Undefined if this is no placeholder. */
export function placeholderOffset(id: string): number | undefined {
  return /^-[1-9]\d*$/.test(id) ? Number(id) + 1 : undefined;
}

/** The events of one call in one queue. */
export class EventBatch {
  /** For placeholders. If it turns out to be null, the events that need it did not happen. */
  id: Computed | '' = '';
  readonly statement: { put: (Writable | Computed)[]; ifAny?: Statement[]; ifNone?: Statement[] };
  readonly #events: Event[] = [];
  #result = '';

  constructor(queue: string) {
    this.statement = { put: [eventTag, queue, computed.timestamp] };
  }

  add(event: Event): void {
    this.#events.push(event);
  }

  /** Stores a return value, and returns a copy for other tuples. So a request contains it only once. */
  share(result: string): Computed {
    this.#result = result;
    return computed.copy(this.statement, resultColumn);
  }

  finish(): Statement {
    this.statement.put.push(JSON.stringify(this.#events), this.id, this.#result);
    return this.statement;
  }
}

/** An id like those of a Redis stream, for the event at a position in its tuple. Default: the last one. */
export function eventId(timestampUs: number, position: number = eventsPerCall - 1): string {
  return `${Math.floor(timestampUs / 1_000)}-${(timestampUs % 1_000) * eventsPerCall + position}`;
}

/** Returns the events after the one with this id, as BullMQ expects them. Waits if there are none. */
export async function readEvents(
  store: Store,
  queue: string,
  lastId: string,
  wait: { readonly waitMs: number; readonly signal: AbortSignal },
): Promise<[id: string, fields: string[]][]> {
  const [, ms, sequence = '0'] = /^(\d+)(?:-(\d+))?$/.exec(lastId) ?? [];
  if (ms === undefined)
    throw new Error(`lastEventId must be the id of an event, or $, got ${lastId}`);
  const next = Number(sequence) + 1;
  const fromUs = Number(ms) * 1_000 + Math.floor(next / eventsPerCall);
  const template = [eventTag, queue, t.atLeast(fromUs), t.rest] as const;
  const [tuples] = await fitting(readTuples, (limit) =>
    store.space.readMany(template, { ...wait, min: 1, limit, orderBy: timestampColumn }),
  );
  return tuples.flatMap((tuple) =>
    decodeEvents(tuple).slice(tuple[timestampColumn] === fromUs ? next % eventsPerCall : 0),
  );
}

function decodeEvents(tuple: readonly unknown[]): [id: string, fields: string[]][] {
  const [, , timestampUs, json, id, result] = tuple as [
    string,
    string,
    number,
    string,
    Value,
    string,
  ];
  const all: Event[] = JSON.parse(json);
  const events = id === null ? all.filter(({ jobId }) => jobId !== placeholder()) : all;
  const text = (name: string, value: Event[string]): string => {
    if (value === true) return result;
    const isId = id !== '' && (name === 'jobId' || name === 'deduplicatedJobId');
    const offset = isId ? placeholderOffset(String(value)) : undefined;
    if (offset === undefined) return String(value);
    return String(typeof id === 'number' ? id + offset : id);
  };
  return events.map((event, position) => [
    eventId(timestampUs, position + 1 < events.length ? position : undefined),
    Object.entries(event).flatMap(([name, value]) => [name, text(name, value)]),
  ]);
}
