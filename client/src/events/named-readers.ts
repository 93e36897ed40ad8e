/** Named readers (semantics §12). The servers write a job for each event, and a loop here claims them. */
import { eventTag, type Timestamp } from '@tuplet/proto';
import {
  CreateReaderResponse,
  Event as EventMessage,
  JobOutcome,
  ListReadersResponse,
  RemoveReaderResponse,
} from '@tuplet/proto/contract';
import type { ReadAnswer } from '../calls/call.ts';
import type { Method } from '../calls/caller.ts';
import {
  type CallOptions,
  type Checks,
  callChecks,
  checkOptions,
  numbersOf,
  rejectOption,
  stateNumbers,
  type TupleState,
} from '../calls/options.ts';
import type { SpaceCalls } from '../calls/space-calls.ts';
import type { Claim } from '../claims/claim.ts';
import type { ClaimCalls } from '../claims/claim-calls.ts';
import { encoded } from '../claims/joined-tuples.ts';
import { isRetryable, TupletError } from '../error.ts';
import { pause } from '../grpc/pause.ts';
import { PreparedTemplate, type Template, t } from '../tuples/template.ts';
import type { AnyTuple, Fitting, TemplateFor } from '../tuples/typed.ts';
import { EventDecoder, type EventKind, kindNumbers, type TupleEvent } from './notify.ts';

/** An idle loop checks this often whether its reader was removed or has overflowed, in ms. */
const checkMs = 5_000;
/** Pause before a failed call is repeated, in ms. */
const retryMs = 1_000;

/** Options of `readers.create`. */
export interface ReaderOptions extends CallOptions {
  /** Kinds of events to receive. Default: all. */
  readonly kinds?: readonly EventKind[];
}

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
  /** The encoded template. Undefined: all tuples. */
  readonly template: Uint8Array | undefined;
  readonly kinds: readonly EventKind[];
  /** About how many events are not done, including dead ones. */
  readonly events: number;
  /** Whether it has lost events, because its space or a node was full for too long. */
  readonly isOverflowed: boolean;
}

const checkKinds = (name: string, kinds?: readonly EventKind[]): unknown =>
  numbersOf(name, kinds, kindNumbers);
const readerChecks: Checks<ReaderOptions> = { ...callChecks, kinds: checkKinds };
const namedChecks: Checks<NamedNotifyOptions> = {
  name: checkName,
  kinds: checkKinds,
  signal: callChecks.signal,
};

/** The named readers of a space. */
export class SpaceReaders<Tuple extends readonly unknown[] = AnyTuple> {
  readonly #calls: SpaceCalls;

  /** Use `Space.readers`. */
  constructor(calls: SpaceCalls) {
    this.#calls = calls;
  }

  /**
   * Creates a named reader, unless it exists. From then on, the servers write a job for each matching event:
   *
   * ```ts
   * await space.readers.create('billing', ['order', t.int], { kinds: ['completed'] });
   * space.worker(['tuplet/event', 'billing', t.rest], ([, , kind, order]) => bill(order));
   * ```
   *
   * Without a template, all tuples match. Rejects with READER_DIFFERS if the reader has another template or
   * other kinds, and with READER_OVERFLOWED if it has lost events.
   */
  async create<const From extends TemplateFor<Tuple>>(
    name: string,
    template?: Fitting<Tuple, From>,
    options?: ReaderOptions,
  ): Promise<void> {
    const prepare = () => template && new PreparedTemplate(template as Template);
    await createReader(this.#calls, methods.create, name, prepare, options);
  }

  /** Returns the named readers of the space, and how far behind they are. */
  list(options?: CallOptions): Promise<ReaderDescription[]> {
    const names = Object.keys(kindNumbers) as EventKind[];
    const read: ReadAnswer<ReaderDescription[]> = (...answer) =>
      ListReadersResponse.decodeRun(...answer).readers.map(
        ({ name, template, kinds, events, overflowed }) => ({
          name,
          template: template?.slice(),
          kinds: names.filter((kind) => kinds.includes(kindNumbers[kind])),
          events,
          isOverflowed: overflowed,
        }),
      );
    return this.#calls.plain('listReaders', methods.list, () => ({}), read, options, callChecks);
  }

  /**
   * Removes a named reader and the events that it has not handled. Its loops reject with
   * READER_NOT_FOUND. Resolves with false if there is no reader with this name.
   */
  delete(name: string, options?: CallOptions): Promise<boolean> {
    const encode = () => {
      checkName('name', name);
      return { name };
    };
    const read: ReadAnswer<boolean> = (...answer) =>
      RemoveReaderResponse.decodeRun(...answer).found;
    return this.#calls.plain('removeReader', methods.delete, encode, read, options, callChecks);
  }
}

/** The public methods. Errors contain their names. */
const methods: SpaceReaders = SpaceReaders.prototype;

/** The job of an event (semantics 12.2). */
type EventJob = [
  tag: string,
  name: string,
  kind: EventKind,
  tuple: unknown,
  old: unknown,
  details: {
    readonly reader: number;
    readonly at: Timestamp;
    readonly place: readonly [number, number, number];
    readonly id: number;
    readonly revision: number;
    readonly state: TupleState;
    readonly deliveries: number;
    readonly failures: number;
    readonly writtenAt: Timestamp;
    readonly reason?: string;
    readonly outcome?: 'stopped' | 'failed';
  },
];

/**
 * A named reader in this process. Iterate over it with `for await`.
 *
 * An event is done when the loop asks for the next one. If the loop's body throws, leaves with `break`
 * or is killed, the event comes again. For retries with a pause, dead events and concurrency, use a
 * worker instead: see `Space.readers.create`.
 *
 * The loop rejects with READER_OVERFLOWED if the reader has lost events.
 */
export class NamedSubscription<Tuple, Kind extends EventKind = EventKind>
  implements AsyncIterable<TupleEvent<Tuple, Kind>>
{
  /** Resolves when the servers keep all events for this reader. Rejects if it ended before that. */
  readonly ready: Promise<void>;
  readonly #calls: SpaceCalls;
  readonly #decoder: EventDecoder;
  /** Creates the reader. After that, only checks it. */
  readonly #open: () => Promise<void>;
  readonly #claim: () => Promise<Claim<EventJob> | undefined>;
  /** Aborts when the program leaves the loop. */
  readonly #left = new AbortController();
  /** Also aborts with the program's signal. */
  readonly #stop: AbortSignal;
  #events: AsyncGenerator<TupleEvent<Tuple, Kind>, undefined> | undefined;

  /** Use `Space.notify`. */
  constructor(
    calls: SpaceCalls,
    claims: ClaimCalls,
    method: Method,
    template: PreparedTemplate | undefined,
    options: NamedNotifyOptions,
  ) {
    checkOptions(options, namedChecks);
    const { name, kinds = [] } = options;
    checkName('name', name);
    const signal = AbortSignal.any([
      this.#left.signal,
      ...(options.signal ? [options.signal] : []),
    ]);
    this.#calls = calls;
    this.#decoder = new EventDecoder(calls.host.notifyHost, template);
    this.#stop = signal;
    let id = 0;
    this.#open = async () => {
      id = await createReader(calls, method, name, () => template, { kinds, signal }, id);
    };
    const jobs = [eventTag, name, t.rest];
    this.#claim = () =>
      claims.claim(method, jobs, { waitMs: checkMs, maxErrors: 0, signal }, undefined, {
        isExact: true,
      });
    this.ready = this.#retried(this.#open);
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
    this.#left.abort();
    await this.#events?.return(undefined);
    return { done: true, value: undefined };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  async *#run(): AsyncGenerator<TupleEvent<Tuple, Kind>, undefined> {
    let claim: Claim<EventJob> | undefined;
    try {
      await this.ready;
      for (;;) {
        claim = await this.#retried(this.#claim);
        if (claim === undefined) await this.#retried(this.#open);
        else if (this.#stop.aborted) throw TupletError.cancelled(this.#stop.reason);
        else {
          yield this.#eventOf(claim.tuple);
          await settled(claim, () => claim?.complete());
        }
      }
    } catch (error) {
      if (this.#left.signal.aborted || this.#calls.host.isClosed) return undefined;
      throw error;
    } finally {
      if (claim !== undefined) await settled(claim, () => claim?.release());
    }
  }

  /** A loop outlasts an outage of any length. */
  async #retried<Result>(call: () => Promise<Result>): Promise<Result> {
    for (;;) {
      try {
        return await call();
      } catch (error) {
        if (!isRetryable(error)) throw error;
      }
      await pause(retryMs, this.#stop);
    }
  }

  #eventOf([, , kind, tuple, old, details]: EventJob): TupleEvent<Tuple, Kind> {
    const { at, place, id: tupleId, state, reason, outcome, reader: _, ...meta } = details;
    const [partition, revision, position] = place;
    const message = EventMessage.encode({
      kind: kindNumbers[kind],
      place: { partition, revision, position },
      tuple: { ...meta, tupleId, partition, state: stateNumbers[state], tuple: bytesOf(tuple) },
      old: old === null ? null : bytesOf(old),
      at,
      reason,
      outcome: outcome && (outcome === 'stopped' ? JobOutcome.STOPPED : JobOutcome.FAILED),
    });
    return this.#decoder.eventOf(EventMessage.decode(message)) as TupleEvent<Tuple, Kind>;
  }
}

/** Ends a claim. Otherwise its event would block the later ones while the client is open. Never rejects. */
async function settled(claim: Claim<EventJob>, settle: () => unknown): Promise<void> {
  while (!claim.isSettled && !claim.isLost) {
    try {
      await settle();
    } catch (error) {
      if (!isRetryable(error)) return;
      await pause(retryMs);
    }
  }
}

/** A tuple that is nested too deeply for a list comes as its bytes. */
function bytesOf(tuple: unknown): Uint8Array {
  return tuple instanceof Uint8Array ? tuple : encoded(tuple);
}

function checkName(option: string, name: unknown): void {
  if (typeof name !== 'string') rejectOption(option, name, 'a string such as "billing"');
}

/** See `Space.readers.create`. Resolves with the reader's id. With that, it only checks the reader. */
function createReader(
  calls: SpaceCalls,
  method: Method,
  name: string,
  prepare: () => PreparedTemplate | undefined,
  options: ReaderOptions | undefined,
  id = 0,
): Promise<number> {
  const encode = () => {
    checkName('name', name);
    const kinds = numbersOf('kinds', options?.kinds, kindNumbers);
    return { name, template: prepare()?.encode(), kinds, readerId: id };
  };
  const read: ReadAnswer<number> = (...answer) =>
    CreateReaderResponse.decodeRun(...answer).readerId;
  return calls.plain('createReader', method, encode, read, options, readerChecks);
}
