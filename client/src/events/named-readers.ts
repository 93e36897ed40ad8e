/** Named readers (semantics §12): notifications whose events the servers keep until they are done. */
import { randomUUID } from 'node:crypto';
import { clearTimeout, setTimeout } from 'node:timers';
import { type Method, type Timestamp, timerMsMax } from '@tuplet/proto';
import {
  OpenReaderRequest,
  OpenReaderResponse,
  type ReaderRefInit,
  ReaderService,
} from '@tuplet/proto/contract';
import { blamedOn, type Caller } from '../calls/caller.ts';
import { onAbort } from '../calls/on-abort.ts';
import {
  type CallOptions,
  type Checks,
  callChecks,
  checkOptions,
  numbersOf,
  rejectOption,
  timeoutOf,
} from '../calls/options.ts';
import { backOffMs } from '../engine/back-off.ts';
import { clientClosed } from '../engine/reasons.ts';
import { TupletError } from '../error.ts';
import { timestampOf } from '../tuples/answers.ts';
import type { PreparedTemplate } from '../tuples/template.ts';
import {
  EventDecoder,
  type EventKind,
  kindNumbers,
  type NotifyHost,
  type TupleEvent,
} from './notify.ts';

const { methods } = ReaderService;
/** How many events a loop fetches at a time. After a kill, up to so many come again. */
const batchMax = 100;
/** How often a loop reports its progress within a batch, in ms. The servers wait 10 s for it. */
const reportMs = 2_000;
/** How long a loop that ends tries to report its progress, in ms. */
const lastReportMsMax = 5_000;

/** Options of `notify` for a named reader. */
export interface NamedNotifyOptions<Kind extends EventKind = EventKind> {
  /**
   * The reader's name in this space, such as `billing`. The first call creates the reader, and it gets
   * all events from then on. Later calls must have the same template and kinds.
   */
  readonly name: string;
  /** Kinds of events to receive. Default: all. */
  readonly kinds?: readonly Kind[];
  /** Ends the loop after the current event. It then rejects with CANCELLED. */
  readonly signal?: AbortSignal;
}

/** A named reader, and how far behind it is. */
export interface ReaderDescription {
  readonly name: string;
  /** The user that has created it. Undefined: an administrator. */
  readonly owner: string | undefined;
  /** The encoded template. Undefined: all tuples. */
  readonly template: Uint8Array | undefined;
  readonly kinds: readonly EventKind[];
  /** Number of events that wait. Those with the template's tag count, even if other fields differ. */
  readonly events: number;
  /** When the oldest of them happened. */
  readonly oldestAt: Timestamp | undefined;
  /** Their size in the partition that has the most. Compare it with `maxBytes`. */
  readonly bytes: number;
  /** How many bytes each partition keeps for all readers of the space. */
  readonly maxBytes: number;
  /** Whether it has exceeded the limit. It has lost events, and must be removed. */
  readonly isOverflowed: boolean;
}

const namedChecks: Checks<NamedNotifyOptions> = {
  name: checkName,
  kinds: (name, kinds) => numbersOf(name, kinds, kindNumbers),
  signal: callChecks.signal,
};

/**
 * A named reader in this process. Iterate over it with `for await`.
 *
 * An event is done when the loop asks for the next one. If the loop's body throws, leaves with `break`
 * or is killed, the event comes again. So an event can come twice, but none is lost. The events of
 * each partition come in order, and to one process at a time.
 *
 * The loop rejects with READER_OVERFLOWED if the reader was too far behind, and has lost events.
 */
export class NamedSubscription<Tuple, Kind extends EventKind = EventKind>
  implements AsyncIterable<TupleEvent<Tuple, Kind>>
{
  /** Resolves when the servers keep all events for this reader. Rejects if it ended before that. */
  readonly ready: Promise<void>;
  readonly #host: NotifyHost;
  readonly #space: { readonly name: string };
  readonly #name: string;
  readonly #decoder: EventDecoder;
  readonly #caller: Caller;
  readonly #consumer = randomUUID();
  /** Aborts when the loop must end. Its reason is an error, or `left`. */
  readonly #stop = new AbortController();
  /** Ends the stream. It stays open until the last report, which needs its connection. */
  readonly #hangUp = new AbortController();
  /** Partitions with events, in the order in which they get their turn. */
  readonly #due = new Set<number>();
  readonly #unlisten: (() => void) | undefined;
  #events: AsyncGenerator<TupleEvent<Tuple, Kind>, undefined> | undefined;
  #readerId = 0;
  #wake: () => void = () => {};

  /** Use `Space.notify`. */
  constructor(
    host: NotifyHost,
    space: string,
    template: PreparedTemplate | undefined,
    options: NamedNotifyOptions,
    caller: Caller,
  ) {
    checkOptions(options, namedChecks);
    const { name, signal } = options;
    checkName('name', name);
    const kinds = numbersOf('kinds', options.kinds, kindNumbers);
    this.#host = host;
    this.#space = { name: space };
    this.#name = name;
    this.#decoder = new EventDecoder(host, template);
    this.#caller = caller;
    const abort = (): void => this.#end(TupletError.cancelled(signal?.reason));
    if (host.isClosed) this.#end(clientClosed(true));
    if (signal?.aborted) abort();
    this.#unlisten = signal && onAbort(signal, abort);
    this.ready = new Promise((resolve, reject) => {
      const ended = (error: unknown): void => {
        const failure = TupletError.from(error);
        this.#end(failure.reason === 'CLIENT_CLOSED' ? left : failure);
        const { reason } = this.#stop.signal;
        reject(this.#error(reason === left ? failure : reason));
      };
      retried(host, this.#hangUp.signal, (worked) =>
        this.#listen(kinds, () => {
          worked();
          resolve();
        }),
      ).catch(ended);
    });
    // If the program does not use `ready`, the loop reports the error.
    this.ready.catch(() => {});
  }

  [Symbol.asyncIterator](): AsyncIterator<TupleEvent<Tuple, Kind>> {
    // A second loop would mark the events of the first one as done.
    if (this.#events !== undefined)
      throw new TypeError('a named reader can have only one loop: call notify again for another');
    const events = this.#run();
    this.#events = events;
    return { next: () => events.next(), return: () => this.return() };
  }

  /** Ends the loop in this process. The reader and its events stay. Leaving the loop calls this. */
  async return(): Promise<IteratorResult<TupleEvent<Tuple, Kind>>> {
    this.#end(left);
    await this.#events?.return(undefined);
    this.#close();
    return { done: true, value: undefined };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  #end(reason: TupletError | typeof left): void {
    this.#stop.abort(reason);
    this.#wake();
    if (this.#events === undefined) this.#close();
  }

  #close(): void {
    this.#hangUp.abort();
    this.#unlisten?.();
  }

  #error(error: TupletError): TupletError {
    return blamedOn(this.#caller, error.during('notify'));
  }

  /** Learns which partitions have events. Rejects when the stream ends. */
  async #listen(kinds: OpenReaderRequest['kinds'], heard: () => void): Promise<never> {
    const { template } = this.#decoder;
    const reader = { space: this.#space, name: this.#name, readerId: this.#readerId };
    const request = OpenReaderRequest.encode({ ...reader, template, kinds });
    const { signal } = this.#hangUp;
    for await (const bytes of streamed(this.#host, methods.openReader.path, request, signal)) {
      const { readerId, partitions } = OpenReaderResponse.decode(bytes);
      this.#readerId = readerId;
      for (const partition of partitions) this.#due.add(partition);
      heard();
      this.#wake();
    }
    throw endedEarly();
  }

  async *#run(): AsyncGenerator<TupleEvent<Tuple, Kind>, undefined> {
    const { signal } = this.#stop;
    try {
      while (!signal.aborted) {
        const [partition] = this.#due;
        if (partition === undefined)
          await new Promise<void>((resolve) => {
            this.#wake = resolve;
          });
        else {
          this.#due.delete(partition);
          yield* this.#batch(partition);
        }
      }
    } catch (error) {
      this.#failed(error);
    } finally {
      this.#close();
    }
    if (signal.reason !== left) throw this.#error(signal.reason);
    return undefined;
  }

  /** Ends the loop, unless a retry can help. */
  #failed(error: unknown): void {
    const failure = TupletError.from(error);
    if (!failure.retryable) this.#end(failure.reason === 'CLIENT_CLOSED' ? left : failure);
  }

  /** Yields the oldest events of a partition, and reports which of them are done. */
  async *#batch(partition: number): AsyncGenerator<TupleEvent<Tuple, Kind>, undefined> {
    const host = this.#host;
    const { signal } = this.#stop;
    const ids = { readerId: this.#readerId, partition, consumer: this.#consumer };
    const reader: ReaderRefInit = { space: this.#space, name: this.#name, ...ids };
    const fetch = () => called(host, methods.fetchEvents, { reader, max: batchMax }, signal);
    const parts = await retried(host, signal, fetch).catch((error) => {
      this.#failed(error);
      return [];
    });
    const through = parts.at(-1)?.through ?? 0;
    if (through === 0) return undefined;
    const events = parts.flatMap((part) => part.events);
    let done = 0;
    let holds = true;
    const report = (continues: boolean, until: AbortSignal) =>
      called(host, methods.acknowledgeEvents, { reader, through: done, continues }, until);
    const over = new AbortController();
    const keep = async (): Promise<void> => {
      for (;;) {
        await host.pause(reportMs, over.signal);
        if (over.signal.aborted || host.isClosed) return;
        await report(true, over.signal).then(
          ([answer]) => {
            holds &&= answer?.holds === true;
          },
          (error) => over.signal.aborted || this.#failed(error),
        );
      }
    };
    void keep();
    try {
      this.#decoder.begin();
      for (const { number, event: message } of events) {
        if (host.isClosed) this.#end(left);
        if (signal.aborted || !holds) return undefined;
        const event = message === null ? undefined : this.#decoder.eventOf(message);
        if (event === undefined) continue;
        // Events that the template did not match are done, too.
        done = number - 1;
        yield event as TupleEvent<Tuple, Kind>;
        done = number;
      }
      done = through;
      return undefined;
    } finally {
      over.abort();
      await this.#release((until) => report(false, until));
    }
  }

  /** Sends the last report of a batch. If that fails, its events come again. */
  async #release(report: (until: AbortSignal) => Promise<unknown>): Promise<void> {
    const late = new AbortController();
    let timer: NodeJS.Timeout | undefined;
    const hurry = (): void => {
      timer = setTimeout(() => late.abort(), lastReportMsMax);
    };
    const { signal } = this.#stop;
    if (signal.aborted) hurry();
    const unlisten = onAbort(signal, hurry);
    await retried(this.#host, late.signal, () => report(late.signal)).catch((error) =>
      this.#failed(error),
    );
    unlisten();
    clearTimeout(timer);
  }
}

/** The reason for the end of a loop that the program has left, or whose client it has closed. */
const left = Symbol('left');

function checkName(option: string, name: unknown): void {
  if (typeof name !== 'string') rejectOption(option, name, 'a string such as "billing"');
}

/** See `Space.readers`. */
export async function listReaders(
  host: NotifyHost,
  space: string,
  options: CallOptions | undefined,
): Promise<ReaderDescription[]> {
  const { readers } = await unary(host, methods.listReaders, { space: { name: space } }, options);
  const names = Object.keys(kindNumbers) as EventKind[];
  return readers.map(({ name, owner, template, kinds, events, bytes, ...more }) => ({
    name,
    owner: owner === '' ? undefined : owner,
    template: template ?? undefined,
    kinds: names.filter((kind) => kinds.includes(kindNumbers[kind])),
    events,
    oldestAt: timestampOf(more.oldestAt),
    bytes,
    maxBytes: more.bytesMax,
    isOverflowed: more.overflowed,
  }));
}

/** See `Space.removeReader`. */
export async function removeReader(
  host: NotifyHost,
  space: string,
  name: string,
  options: CallOptions | undefined,
): Promise<boolean> {
  checkName('name', name);
  return (await unary(host, methods.removeReader, { space: { name: space }, name }, options)).found;
}

/** Makes a call, and repeats it until its timeout. */
export async function unary<Request, Init, Response, ResponseInit>(
  host: NotifyHost,
  method: Method<Request, Init, Response, ResponseInit>,
  request: Init,
  options: CallOptions | undefined,
): Promise<Response> {
  checkOptions(options, callChecks);
  const late = AbortSignal.timeout(Math.min(Math.ceil(timeoutOf(options)), timerMsMax));
  const signal = options?.signal ? AbortSignal.any([late, options.signal]) : late;
  try {
    const [answer] = await retried(host, signal, () => called(host, method, request, signal));
    return answer as Response;
  } catch (error) {
    if (!signal.aborted) throw error;
    if (!late.aborted) throw TupletError.cancelled(signal.reason).asIndefinite();
    const info = { code: 'DEADLINE_EXCEEDED', definite: false, retryable: true } as const;
    const message = 'no server answered in time; see `tuplet cluster status`';
    throw new TupletError({ reason: 'DEADLINE', ...info, message });
  }
}

/** Repeats an attempt while a retry can help. The attempt calls `worked` to shorten the next pause. */
async function retried<Result>(
  host: NotifyHost,
  signal: AbortSignal,
  attempt: (worked: () => void) => Promise<Result>,
): Promise<Result> {
  let failures = 0;
  for (;;) {
    try {
      return await attempt(() => {
        failures = 0;
      });
    } catch (error) {
      const failure = TupletError.from(error);
      if (!failure.retryable) throw failure;
      failures += 1;
      const pauseMs = Math.max(failure.retryAfterMs ?? 0, backOffMs(failures, host.random));
      await host.pause(pauseMs, signal);
    }
  }
}

/** Returns all messages of a call, at least one. */
async function called<Request, Init, Response, ResponseInit>(
  host: NotifyHost,
  method: Method<Request, Init, Response, ResponseInit>,
  request: Init,
  signal: AbortSignal,
): Promise<Response[]> {
  const messages: Response[] = [];
  for await (const bytes of streamed(host, method.path, method.request.encode(request), signal))
    messages.push(method.response.decode(bytes));
  if (messages.length === 0) throw endedEarly();
  return messages;
}

/** The messages of a call. Rejects with CANCELLED if the signal aborts. */
async function* streamed(
  host: NotifyHost,
  path: string,
  request: Uint8Array,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  if (signal.aborted) throw TupletError.cancelled(signal.reason);
  const stream = host.openStream(path, request);
  const unlisten = onAbort(signal, () => stream.cancel());
  try {
    yield* stream;
  } finally {
    unlisten();
    stream.cancel();
  }
  if (signal.aborted) throw TupletError.cancelled(signal.reason);
}

function endedEarly(): TupletError {
  const info = { code: 'UNAVAILABLE', definite: false, retryable: true } as const;
  return new TupletError({ reason: 'CONNECTION_LOST', ...info, message: 'the stream has ended' });
}
