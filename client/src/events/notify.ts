/** Notifications (semantics §8): a stream of events that reconnects and resumes automatically. */

import {
  type Event as EventMessage,
  NotifyRequest,
  NotifyResponse,
  type EventPlace as PlaceMessage,
  type SpaceRefInit,
} from '@tuplet/proto/contract';
import { blamedOn, type Caller } from '../calls/caller.ts';
import { onAbort } from '../calls/on-abort.ts';
import {
  type Checks,
  callChecks,
  checkOptions,
  numbersOf,
  rejectOption,
  stateNumbers,
  type TupleState,
} from '../calls/options.ts';
import { backOffMs } from '../engine/back-off.ts';
import type { EngineRandom } from '../engine/environment.ts';
import { clientClosed } from '../engine/reasons.ts';
import { TupletError } from '../error.ts';
import type { PreparedTemplate } from '../tuples/template.ts';
import {
  EventDecoder,
  type EventKind,
  kindNumbers,
  present,
  type SyncKind,
  syncEvent,
  type TupleEvent,
} from './event.ts';

/** The kinds of events that come with `from`. A position can be one of a notification from `all`. */
export type KindFrom<Kind extends EventKind, From extends string> = From extends 'oldest'
  ? Kind
  : Kind | SyncKind;

/** Options of `notify`. */
export interface NotifyOptions<Kind extends EventKind = EventKind, From extends string = string> {
  /** Kinds of events to receive. Default: all. */
  readonly kinds?: readonly Kind[];
  /**
   * Default: only new events.
   *
   * - `all`: begin with all tuples that are in the space. See SyncKind.
   * - The `position` of an earlier notification: continue after it.
   * - `oldest`: begin with the oldest events that the server keeps: by default those of the last 10
   *   minutes. On a busy server, they can be removed before they are read. The loop then rejects with
   *   CURSOR_COMPACTED: try again.
   */
  readonly from?: From;
  /** Aborts the notification. Its loop then rejects with CANCELLED. */
  readonly signal?: AbortSignal;
}

const notifyChecks: Checks<NotifyOptions> = {
  kinds: (name, kinds) => numbersOf(name, kinds, kindNumbers),
  from: (name, from) => {
    if (from !== 'oldest' && from !== 'all' && positionIn(from) === undefined)
      rejectOption(name, from, "'all', 'oldest', or the position of an earlier notification");
  },
  signal: callChecks.signal,
};

/** A server stream. Yields messages until it ends, or rejects with TupletError. */
export interface ServerStream extends AsyncIterable<Uint8Array> {
  /** Ends the stream and its iteration. */
  cancel(): void;
}

/** Functions of the client that notifications use. */
export interface NotifyHost {
  openStream(path: string, request: Uint8Array): ServerStream;
  /** Resolves after `ms`, or when the signal aborts. */
  pause(ms: number, signal: AbortSignal): Promise<void>;
  /**
   * Returns the encoded id of a space. Looks it up again if it is out of date. Rejects when the
   * signal aborts.
   */
  spaceRef(name: string, isStale: boolean, signal: AbortSignal): Promise<SpaceRefInit>;
  readonly random: EngineRandom;
  /** See ConnectOptions. */
  readonly exactValues?: boolean;
  /** Whether the client was closed. */
  readonly isClosed?: boolean;
}

/** Which present tuples a notification from `all` sends. Default: all but `handed`. */
export interface Listing {
  readonly states?: readonly TupleState[] | undefined;
  readonly failed?: boolean | undefined;
  /** Whether it sends no events. */
  readonly isOnly?: boolean;
  /** It rejects if no server has sent anything for this long, in ms. Default: it continues to try. */
  readonly silentMsMax?: number;
}

const path = '/tuplet.v1.TupleSpaceService/Notify';

/**
 * A running notification. Iterate over it with `for await`. After `ready` has resolved, it misses
 * no event. It reads events as fast as your loop handles them. After a lost connection it continues
 * without gaps or duplicates.
 */
export class Subscription<Tuple, Kind extends EventKind | SyncKind = EventKind>
  implements AsyncIterableIterator<TupleEvent<Tuple, Kind>>
{
  /** Resolves when the notification has started. Rejects if it ended before that. */
  readonly ready: Promise<void>;
  readonly #host: NotifyHost;
  readonly #space: string;
  readonly #decoder: EventDecoder;
  readonly #kinds: readonly ((typeof kindNumbers)[EventKind] | typeof present)[];
  readonly #listing: Listing;
  /** Whether it began with `all`, perhaps in another process. */
  readonly #isWhole: boolean;
  readonly #options: NotifyOptions;
  readonly #stop = new AbortController();
  readonly #events: AsyncGenerator<TupleEvent<Tuple, Kind>, undefined>;
  /**
   * The first event. It is requested at once, so that the server starts the stream. Undefined after
   * the loop has received it.
   */
  #first: Promise<IteratorResult<TupleEvent<Tuple, Kind>>> | undefined;
  #stream: ServerStream | undefined;
  #cursor: Uint8Array | undefined;
  /** For each partition, the last complete revision since the cursor. */
  readonly #seen = new Map<number, PlaceMessage>();
  /** The position before the first event. Used until the loop asks for that event. */
  #beforeFirst: string | undefined;
  /** When the last message arrived, or the notification began (`performance.now`). */
  #heardMs = performance.now();
  /** When the program asked for the next event. */
  #askedMs = this.#heardMs;
  /**
   * Events of incomplete revisions. The stream cannot continue in the middle of a revision
   * (semantics 8.5).
   */
  readonly #begun = new Map<number, TupleEvent<Tuple, Kind>[]>();
  #began: () => void = () => {};
  #isStale = false;
  readonly #caller: Caller | undefined;
  /** Whether the client was closed before the program called `notify`. */
  readonly #isTooLate: boolean;

  /** Use `Space.notify`. */
  constructor(
    host: NotifyHost,
    space: string,
    template: PreparedTemplate | undefined,
    options: NotifyOptions,
    caller?: Caller,
    listing: Listing = {},
  ) {
    this.#host = host;
    this.#caller = caller;
    this.#isTooLate = host.isClosed === true;
    this.#space = space;
    this.#decoder = new EventDecoder(host, template);
    checkOptions(options, notifyChecks);
    this.#listing = listing;
    this.#kinds = listing.isOnly ? [present] : numbersOf('kinds', options.kinds, kindNumbers);
    this.#options = options;
    const { from } = options;
    const position = positionIn(from);
    this.#isWhole = from === 'all' || position?.isWhole === true;
    this.#cursor = position?.cursor;
    for (const place of position?.seen ?? []) this.#seen.set(place.partition, place);
    let failed: (error: unknown) => void = () => {};
    this.ready = new Promise((resolve, reject) => {
      this.#began = resolve;
      failed = reject;
    });
    // If the program does not use `ready`, the loop reports the error. Avoid an unhandled
    // rejection.
    this.ready.catch(() => {});
    this.#events = this.#run();
    this.#first = this.#events.next();
    // The program has ended the notification before it started. There is neither an event nor an
    // error.
    const unbegun = new Error('the notification was ended before it started');
    this.#first.then(({ done }) => {
      if (done !== true) return;
      failed(this.#error(host.isClosed ? clientClosed(true) : TupletError.cancelled(unbegun)));
    }, failed);
  }

  /**
   * Pass this text as `from` to continue in another notification, also in another process. Undefined
   * until the notification has started. The position also changes while no event matches. If you save
   * it, save it every few minutes, and not only after an event.
   */
  get position(): string | undefined {
    if (this.#first !== undefined && this.#beforeFirst !== undefined) return this.#beforeFirst;
    return this.#cursor && textOf(this.#cursor, [...this.#seen.values()], this.#isWhole);
  }

  /** Time since the last message of a server, in ms. While connected, there is one every 5 s. */
  get silentMs(): number {
    return performance.now() - this.#heardMs;
  }

  async next(): Promise<IteratorResult<TupleEvent<Tuple, Kind>>> {
    const first = this.#first;
    this.#first = undefined;
    return first ?? this.#events.next();
  }

  /** Ends the notification. Leaving a `for await` loop calls this. */
  async return(): Promise<IteratorResult<TupleEvent<Tuple, Kind>>> {
    this.#stop.abort();
    this.#stream?.cancel();
    // The generator ends by itself, and its result does not matter any more.
    this.#events.return(undefined).catch(() => {});
    return { done: true, value: undefined };
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  async *#run(): AsyncGenerator<TupleEvent<Tuple, Kind>, undefined> {
    const { signal } = this.#options;
    const abort = (): void => {
      this.#stop.abort(signal?.reason);
      this.#stream?.cancel();
    };
    if (signal?.aborted) abort();
    const unlisten = signal === undefined ? undefined : onAbort(signal, abort);
    let failures = 0;
    try {
      while (!this.#stop.signal.aborted) {
        try {
          for await (const event of this.#connect()) {
            failures = 0;
            yield event;
            this.#askedMs = performance.now();
          }
          // The server has ended the stream, for example because it is shutting down.
          failures += 1;
          await this.#host.pause(backOffMs(failures, this.#host.random), this.#stop.signal);
        } catch (error) {
          failures += 1;
          const failure = TupletError.from(error);
          const isTooOld = this.#isWhole && failure.reason === 'CURSOR_COMPACTED';
          if (!isTooOld) await this.#afterError(failure, failures);
          else {
            this.#cursor = undefined;
            this.#seen.clear();
            yield syncEvent('restarted') as TupleEvent<Tuple, Kind>;
          }
        }
      }
      if (signal?.aborted) throw this.#error(TupletError.cancelled(signal.reason));
      return undefined;
    } finally {
      this.#stream?.cancel();
      unlisten?.();
    }
  }

  /** Waits before the next connection. Throws the error if reconnecting cannot help. */
  async #afterError(error: TupletError, failures: number): Promise<void> {
    if (this.#stop.signal.aborted) return;
    if (error.reason === 'CLIENT_CLOSED' && !this.#isTooLate) {
      this.#stop.abort();
      return;
    }
    const { silentMsMax = Number.POSITIVE_INFINITY } = this.#listing;
    // The time that the program needs for an event does not count.
    const silentMs = performance.now() - Math.max(this.#heardMs, this.#askedMs);
    if (!error.retryable || silentMs > silentMsMax) throw this.#error(error);
    this.#isStale = error.reason === 'STALE_MAP';
    const pauseMs = Math.max(error.retryAfterMs ?? 0, backOffMs(failures, this.#host.random));
    await this.#host.pause(pauseMs, this.#stop.signal);
  }

  /** Returns the error with the stack of the program's call of `notify`. */
  #error(error: TupletError): TupletError {
    return blamedOn(this.#caller, error.during(this.#caller?.method.name ?? 'notify'));
  }

  async *#connect(): AsyncGenerator<TupleEvent<Tuple, Kind>> {
    const space = await this.#host.spaceRef(this.#space, this.#isStale, this.#stop.signal);
    if (this.#stop.signal.aborted) return;
    this.#isStale = false;
    this.#begun.clear();
    this.#decoder.begin();
    const begin = this.#isWhole ? 'all' : this.#options.from === 'oldest' ? 'oldest' : 'now';
    const { states, failed } = this.#listing;
    const request = NotifyRequest.encode({
      space,
      template: this.#decoder.template,
      kinds: this.#kinds,
      from:
        this.#cursor === undefined
          ? { kind: begin, value: {} }
          : { kind: 'cursor', value: this.#cursor },
      seen: [...this.#seen.values()],
      states: numbersOf('states', states, stateNumbers),
      failed,
    });
    this.#stream = this.#host.openStream(path, request);
    for await (const bytes of this.#stream) {
      const { events, cursor, synced } = NotifyResponse.decode(bytes);
      this.#heardMs = performance.now();
      for (const message of events) {
        const whole = this.#whole(message);
        for (const [index, event] of whole.entries()) {
          this.#beforeFirst ??= this.position;
          const { place } = message;
          if (index === whole.length - 1 && place !== null) this.#seen.set(place.partition, place);
          yield event;
        }
      }
      if (cursor.length === 0) continue;
      if (synced) this.#beforeFirst ??= this.position;
      this.#cursor = new Uint8Array(cursor);
      this.#seen.clear();
      this.#began();
      if (synced) yield syncEvent('synced') as TupleEvent<Tuple, Kind>;
    }
  }

  /**
   * Returns all events of a revision when the last one has arrived. Returns an empty list before
   * that.
   */
  #whole(message: EventMessage): TupleEvent<Tuple, Kind>[] {
    const event = this.#decoder.eventOf(message) as TupleEvent<Tuple, Kind> | undefined;
    if (event === undefined) return [];
    const { partition = 0 } = message.place ?? {};
    const begun = this.#begun.get(partition);
    if (!message.last) {
      if (begun === undefined) this.#begun.set(partition, [event]);
      else begun.push(event);
      return [];
    }
    this.#begun.delete(partition);
    return begun === undefined ? [event] : [...begun, event];
  }
}

interface Position {
  /** The last cursor from the server. */
  readonly cursor: Uint8Array;
  /** The last event of each partition after the cursor. */
  readonly seen: readonly PlaceMessage[];
  /** Whether the notification began with `all`. */
  readonly isWhole: boolean;
}

/** A position is the request that continues there, without the space and template. */
function textOf(value: Uint8Array, seen: readonly PlaceMessage[], isWhole: boolean): string {
  const kinds = isWhole ? ([present] as const) : [];
  const request = NotifyRequest.encode({ from: { kind: 'cursor', value }, seen, kinds });
  return Buffer.from(request).toString('base64url');
}

/** Undefined if the text is not a position. */
function positionIn(text: unknown): Position | undefined {
  if (typeof text !== 'string') return undefined;
  try {
    const { from, seen, kinds } = NotifyRequest.decode(Buffer.from(text, 'base64url'));
    if (from?.kind !== 'cursor' || from.value.length === 0) return undefined;
    return { cursor: from.value, seen, isWhole: kinds.length > 0 };
  } catch {
    return undefined;
  }
}
