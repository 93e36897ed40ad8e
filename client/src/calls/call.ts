/**
 * Calls of the program as promises: reads, takes, `writeMany` and all others, and how a signal
 * cancels them.
 */
import { malformed } from '@tuplet/proto';
import type { Engine } from '../engine/engine.ts';
import {
  type Decoded,
  nothingHanded,
  Operation,
  type OperationInput,
} from '../engine/operation.ts';
import { cancelled } from '../engine/reasons.ts';
import { TupletError } from '../error.ts';
import { type Found, readFound } from '../tuples/answers.ts';
import type { Converter } from '../tuples/template.ts';
import type { Written } from '../tuples/written.ts';
import { type Caller, callerOf, failed, type Method } from './caller.ts';
import { onAbort } from './on-abort.ts';
import { resultOf, WriteOutcomes } from './write-outcomes.ts';

/**
 * The resolve function of the newest promise. The constructor copies it before another promise is
 * created.
 */
let resolveNewest: (result: never) => void = () => {};

/**
 * The executor of every promise. It is shared, because a closure for each call would cost memory.
 */
function keepResolver(resolve: (result: never) => void): void {
  resolveNewest = resolve;
}

/**
 * How many more calls to unknown spaces remember their caller. That is expensive, but the first
 * calls of a program fail most often, and their promises may not be awaited.
 */
let rememberedCallers = 100;

/** The arguments of a call. */
export interface CallInput extends OperationInput {
  /** The public method that the program has called. */
  readonly method: Method;
}

/** An operation whose result is a promise. */
export abstract class Call<Result> extends Operation {
  /** Resolved or rejected by the engine, exactly once. */
  readonly promise: Promise<Result>;
  readonly #resolve: (result: Result | Promise<never>) => void;
  #caller: Method | Caller;
  #unlisten: (() => void) | undefined;

  constructor(input: CallInput) {
    super(input);
    this.promise = new Promise<Result>(keepResolver);
    this.#resolve = resolveNewest as (result: Result | Promise<never>) => void;
    this.#caller = input.method;
  }

  /** Starts the operation. If the signal aborts, it is cancelled. */
  startOn(engine: Engine, signal: AbortSignal | undefined): Promise<Result> {
    if (this.space.isKnown === false && rememberedCallers > 0) {
      rememberedCallers -= 1;
      this.#caller = callerOf(this.#caller as Method);
    }
    if (signal === undefined) engine.start(this);
    else if (signal.aborted) this.fail(cancelled(true, signal.reason));
    else {
      const abort = (): void => engine.cancel(this, signal.reason);
      this.#unlisten = onAbort(signal, abort);
      engine.start(this);
    }
    return this.promise;
  }

  override succeed(): void {
    this.#unlisten?.();
    this.#resolve(this.result());
  }

  override fail(error: TupletError): void {
    this.#unlisten?.();
    this.#resolve(failed(error, this.#caller));
  }

  /** Returns the result that `decode` stored. */
  protected abstract result(): Result;
}

export type ReadAnswer<Result> = (bytes: Uint8Array, start: number, end: number) => Result;

/** A call that takes no tuples. A function decodes its answer. */
export class PlainCall<Result> extends Call<Result> {
  readonly #read: ReadAnswer<Result>;
  #result: Result | undefined;

  constructor(input: CallInput, read: ReadAnswer<Result>) {
    super(input);
    this.#read = read;
  }

  override decode(bytes: Uint8Array, start: number, end: number): Decoded {
    this.#result = this.#read(bytes, start, end);
    return nothingHanded;
  }

  protected override result(): Result {
    return this.#result as Result;
  }
}

/**
 * A `writeMany` call. The engine retries it while the failure of a partition is retryable. If some
 * tuples are not written, it rejects with the outcomes that are known.
 */
export class WriteManyCall extends Call<readonly Written[]> {
  readonly #outcomes = new WriteOutcomes(this);
  #written: readonly Written[] = [];

  override decode(bytes: Uint8Array, start: number, end: number): Decoded {
    return this.#outcomes.hear(bytes, start, end) ?? nothingHanded;
  }

  override succeed(): void {
    const result = resultOf(this.#outcomes.known ?? []);
    if (result instanceof TupletError) super.fail(result);
    else {
      this.#written = result;
      super.succeed();
    }
  }

  override fail(error: TupletError): void {
    if (this.#outcomes.known === undefined) super.fail(error);
    else this.succeed();
  }

  protected override result(): readonly Written[] {
    return this.#written;
  }
}

/** What a call returns. `one`: a tuple. `maybe`: a tuple or undefined. `many`: a list. */
export type Pick = 'one' | 'maybe' | 'many';

/** Receives the ids of tuples that the program has taken but that other clients may get as well. */
export type UnconfirmedListener = (tupleIds: readonly number[]) => void;

/** A read or a take. */
export class FindCall<Result> extends Call<Result> {
  readonly #template: Converter;
  readonly #pick: Pick;
  readonly #onUnconfirmed: UnconfirmedListener | undefined;
  #found: Found | undefined;

  constructor(
    input: CallInput,
    template: Converter,
    pick: Pick,
    onUnconfirmed: UnconfirmedListener | undefined,
  ) {
    super(input);
    this.#template = template;
    this.#pick = pick;
    this.#onUnconfirmed = onUnconfirmed;
  }

  override unconfirmed(tupleIds: readonly number[]): void {
    // Call the listener later. If it threw an error here, the engine would not complete other
    // calls.
    queueMicrotask(() => this.#onUnconfirmed?.(tupleIds));
  }

  override decode(bytes: Uint8Array, start: number, end: number): Decoded {
    const found = readFound(bytes, start, end, this.#template);
    if (found.isCancelled) return 'cancelled';
    if (this.#pick === 'one' && found.tuples.length === 0 && this.cancelError === undefined) {
      throw malformed('the answer has no tuple, although the call waits until there is one');
    }
    this.#found = found;
    return found.ids;
  }

  protected override result(): Result {
    const tuples = this.#found?.tuples ?? [];
    return (this.#pick === 'many' ? tuples : tuples[0]) as Result;
  }
}
