/** Notifications (semantics §8): a stream of events that reconnects and resumes automatically. */

import * as contract from '@tuplet/proto/contract';
import { TupletError } from '../base/error.ts';
import { blamedOn, type Caller } from '../base/error-call-site.ts';
import { onAbort } from '../base/on-abort.ts';
import {
  type Checks,
  callChecks,
  checkFlag,
  checkOptions,
  numbersOf,
  rejectOption,
  type TupleState,
  toStates,
  unchecked,
} from '../base/options.ts';
import type { NotifyHost } from '../calls/space-calls.ts';
import { backOffMs } from '../engine/back-off.ts';
import { clientClosed } from '../engine/client-errors.ts';
import { readStream } from '../grpc/grpc-calls.ts';
import { warnOfRetries } from '../grpc/retry-warning.ts';
import type { PreparedTemplate } from '../tuples/template.ts';
import {
  EventDecoder,
  type EventKind,
  kindNumbers,
  type SyncKind,
  syncEvent,
  type TupleEvent,
} from './event.ts';

/** The kinds of events that come with `from`. A saved position can come from `all`. */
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
   * - The `position` of an earlier notification with the same template and kinds: continue after it.
   * - `oldest`: begin with the oldest events that the server keeps: by default those of the last 10
   *   minutes. On a busy server, they can be removed before they are read. The loop then rejects with
   *   CURSOR_COMPACTED: try again.
   */
  readonly from?: From;
  /**
   * With a position in `from`: sends the event `synced` as soon as the notification has delivered the events of all
   * operations that were answered before it began.
   */
  readonly sync?: boolean;
  /** Aborts the notification. Its loop then rejects with CANCELLED. */
  readonly signal?: AbortSignal;
}

const notifyChecks: Checks<NotifyOptions> = {
  kinds: unchecked,
  from: unchecked,
  sync: checkFlag,
  signal: callChecks.signal,
};

/** Which present tuples a notification from `all` sends. Default: all but `handed`. */
export interface Listing {
  readonly states?: readonly TupleState[] | undefined;
  readonly failed?: boolean | undefined;
  /** Whether it sends no events. */
  readonly isOnly?: boolean;
  /** It rejects if no server has sent anything for this long, in ms. Default: it continues to try. */
  readonly silentMsMax?: number;
}

const { path, request, response } = contract.TupleSpaceService.methods.notify;
const onlyPresent = [contract.EventKind.PRESENT];

/**
 * A running notification. Iterate over it with `for await`. After `ready` has resolved, it misses
 * no event. It reads events as fast as your loop handles them. After a lost connection it continues
 * without gaps or duplicates.
 */
export class Subscription<Tuple, Kind extends EventKind | SyncKind = EventKind>
  implements AsyncIterableIterator<TupleEvent<Tuple, Kind>>
{
  /**
   * Resolves when the notification has started, or when its first event is `restarted`. Rejects if it ended before
   * that.
   */
  readonly ready: Promise<void>;
  readonly #host: NotifyHost;
  readonly #space: string;
  readonly #decoder: EventDecoder;
  /** The parts of the request that are the same for each stream. */
  readonly #filter: contract.NotifyRequestInit;
  readonly #silentMsMax: number;
  /** Whether it began with `all`, perhaps in another process. */
  readonly #isWhole: boolean;
  /** A list cannot begin again, because its reader would get tuples twice. */
  readonly #canRestart: boolean;
  readonly #stop = new AbortController();
  readonly #events: AsyncGenerator<TupleEvent<Tuple, Kind>, undefined>;
  /**
   * The first event. It is requested at once, so that the server starts the stream. Undefined after
   * the loop has received it.
   */
  #first: Promise<IteratorResult<TupleEvent<Tuple, Kind>>> | undefined;
  /** Where the next stream begins. A cursor, as soon as a server has sent one. */
  #from: contract.NotifyRequestFromInit;
  /** For each partition, the last event since the cursor. */
  readonly #seen = new Map<number, contract.EventPlace>();
  /** The position before the first event. Used until the loop asks for that event. */
  #beforeFirst: string | undefined;
  /** When the last message arrived, or the notification began (`performance.now`). */
  #heardMs = performance.now();
  /** True from a start with `sync` until `synced` arrives. */
  #sync: boolean;
  #began: () => void = () => {};
  readonly #caller: Caller | undefined;

  /** Use `Space.notify`. */
  constructor(
    host: NotifyHost,
    space: string,
    template: PreparedTemplate | undefined,
    options: NotifyOptions,
    caller?: Caller,
    listing: Listing = {},
  ) {
    checkOptions(options, notifyChecks);
    this.#host = host;
    this.#caller = caller;
    this.#space = space;
    this.#decoder = new EventDecoder(template, host.exactValues);
    this.#filter = {
      template: this.#decoder.template,
      kinds: listing.isOnly ? onlyPresent : numbersOf('kinds', options.kinds, kindNumbers),
      states: toStates(listing.states),
      failed: listing.failed,
    };
    this.#silentMsMax = listing.silentMsMax ?? Number.POSITIVE_INFINITY;
    const { from, seen, isWhole } = parseFrom(options.from);
    this.#from = from;
    this.#sync = options.sync ?? false;
    if (this.#sync && (from.kind === 'now' || from.kind === 'oldest'))
      rejectOption('from', options.from, "a position or 'all' if sync is set");
    this.#isWhole = isWhole;
    this.#canRestart = isWhole && !listing.isOnly;
    for (const place of seen) this.#seen.set(place.partition, place);
    this.#events = this.#run(options.signal) as AsyncGenerator<TupleEvent<Tuple, Kind>, undefined>;
    this.ready = new Promise((resolve, reject) => {
      this.#began = resolve;
      this.#first = this.#events.next();
      this.#first.then(({ done }) => {
        if (done !== true) return;
        const unbegun = new Error('the notification was ended before it started');
        reject(this.#error(host.isClosed ? clientClosed(true) : TupletError.cancelled(unbegun)));
      }, reject);
    });
    // If the program does not use `ready`, the loop reports the error. Avoid an unhandled
    // rejection.
    this.ready.catch(() => {});
  }

  /**
   * Pass this text as `from` to continue with the next event, also in another process. Can be undefined
   * until the notification has started. The position also changes while no event matches. If you save
   * it, save it every few minutes, and not only after an event.
   */
  get position(): string | undefined {
    if (this.#first !== undefined && this.#beforeFirst !== undefined) return this.#beforeFirst;
    if (this.#from.kind === 'all') return 'all';
    if (this.#from.kind !== 'cursor') return undefined;
    // A position is the request that continues there, without the space and template.
    const kinds = this.#isWhole ? onlyPresent : [];
    const bytes = request.encode({ from: this.#from, seen: [...this.#seen.values()], kinds });
    return Buffer.from(bytes).toString('base64url');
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

  /** Opens one stream after the other, until reconnecting cannot help. */
  async *#run(signal: AbortSignal | undefined): AsyncGenerator<unknown, undefined> {
    const stop = this.#stop.signal;
    if (signal?.aborted) this.#stop.abort();
    const unlisten = signal && onAbort(signal, () => this.#stop.abort());
    const wasOpen = !this.#host.isClosed;
    /** When the program asked for the next event. Only the time since then counts as silence. */
    let askedMs = this.#heardMs;
    /** Why the last stream has ended. Undefined if its server has ended it, for example to shut down. */
    let failure: TupletError | undefined;
    try {
      for (let failures = 1; !stop.aborted; failures += 1) {
        try {
          for await (const event of this.#connect()) {
            failures = 1;
            yield event;
            askedMs = performance.now();
          }
          failure = undefined;
        } catch (error) {
          failure = TupletError.from(error);
          if (stop.aborted || (failure.reason === 'CLIENT_CLOSED' && wasOpen)) break;
          if (failure.reason === 'CURSOR_COMPACTED' && this.#canRestart) {
            this.#beforeFirst ??= this.position;
            this.#from = { kind: 'all', value: {} };
            this.#seen.clear();
            // The program may await `ready` before it reads this event.
            this.#began();
            yield syncEvent('restarted');
            continue;
          }
          const silentMs = performance.now() - Math.max(this.#heardMs, askedMs);
          if (!failure.retryable || silentMs > this.#silentMsMax) throw this.#error(failure);
          warnOfRetries(failures, failure);
        }
        const pauseMs = backOffMs(failures, this.#host.random);
        await this.#host.pause(Math.max(failure?.retryAfterMs ?? 0, pauseMs), stop);
      }
    } finally {
      unlisten?.();
    }
    if (signal?.aborted) throw this.#error(TupletError.cancelled(signal.reason));
  }

  /** Returns the error with the stack of the program's call of `notify`. */
  #error(error: TupletError): TupletError {
    return blamedOn(this.#caller, error.during(this.#caller?.method.name ?? 'notify'));
  }

  /** Yields the events of one stream, and advances the position. */
  async *#connect(): AsyncGenerator<unknown> {
    const stop = this.#stop.signal;
    const seen = [...this.#seen.values()];
    const start = { ...this.#filter, space: this.#space, from: this.#from, seen, sync: this.#sync };
    const open = () => this.#host.openStream(path, request.encode(start));
    const begun = new Map<number, contract.Event[]>();
    for await (const bytes of readStream(open, stop)) {
      const { events, cursor, synced } = response.decode(bytes);
      this.#heardMs = performance.now();
      for (const message of wholeRevisions(events, begun)) {
        const event = this.#decoder.eventOf(message);
        this.#beforeFirst ??= this.position;
        if (message.place) this.#seen.set(message.place.partition, message.place);
        yield event;
      }
      if (cursor.length === 0) continue;
      if (synced) this.#beforeFirst ??= this.position;
      this.#from = { kind: 'cursor', value: new Uint8Array(cursor) };
      this.#seen.clear();
      this.#began();
      if (!synced) continue;
      this.#sync = false;
      yield syncEvent('synced');
    }
  }
}

/**
 * Yields the events of a revision when its last one has arrived, so that a lost connection does not leave a
 * view with half of a commit (semantics 8.5). Until then they wait in `begun`, by partition.
 */
function* wholeRevisions(events: readonly contract.Event[], begun: Map<number, contract.Event[]>) {
  for (const event of events) {
    const partition = event.place?.partition ?? 0;
    const revision = begun.get(partition) ?? [];
    // A replacement that does not fit into one message comes in two parts, the old tuple first.
    const firstPart = revision.at(-1)?.stored === null ? revision.pop() : undefined;
    revision.push(firstPart === undefined ? event : { ...event, old: firstPart.old });
    begun.set(partition, event.last ? [] : revision);
    if (event.last) yield* revision;
  }
}

/** Reads the option `from`. Throws INVALID_ARGUMENT. */
function parseFrom(text: string | undefined) {
  if (text === undefined || text === 'all' || text === 'oldest')
    return { from: { kind: text ?? 'now', value: {} }, seen: [], isWhole: text === 'all' } as const;
  try {
    const { from, seen, kinds } = request.decode(Buffer.from(text, 'base64url'));
    if (from?.kind === 'cursor' && from.value.length > 0)
      return { from, seen, isWhole: kinds.length > 0 };
  } catch {
    // The error below says more than that of the decoder.
  }
  return rejectOption('from', text, "'all', 'oldest', or the position of an earlier notification");
}
