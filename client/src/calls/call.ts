/** The operations of the program as promises, which a signal can cancel. */

import type { TupletError } from '../base/error.ts';
import { onAbort } from '../base/on-abort.ts';
import { cancelled } from '../engine/client-errors.ts';
import type { Engine } from '../engine/engine.ts';
import {
  type CallName,
  Operation,
  type OperationInput,
  type Responses,
} from '../engine/operation.ts';
import type { UnconfirmedListener } from '../heartbeat/last-receipts.ts';
import type { TakePromise } from './take-promise.ts';

/** Converts a response to the result of its call. Throws DecodeError. */
export type ReadResponse<Name extends CallName, Result> = (
  response: Responses[Name],
  operation: Operation,
) => Result;

/** A take of the program. */
interface Take<Result> {
  readonly promise: TakePromise<unknown>;
  /** Sends the same request as a new call. */
  again(): Promise<Result>;
}

const resolved = Promise.resolve();

export class Call<Result, Name extends CallName = CallName> extends Operation<Name> {
  onUnconfirmed: UnconfirmedListener | undefined;
  take: Take<Result> | undefined;
  #hasLostRaces = false;
  readonly #read: (response: never, operation: Operation) => Result;
  #result: Result | undefined;
  #resolve: ((result: Result | Promise<Result>) => void) | undefined;
  #reject: ((error: TupletError) => void) | undefined;
  #unlisten: (() => void) | undefined;

  constructor(input: OperationInput<Name>, read: ReadResponse<Name, Result>) {
    super(input);
    this.#read = read;
  }

  startOn(engine: Engine, signal: AbortSignal | undefined): Promise<Result> {
    return new Promise((resolve, reject) => {
      if (signal?.aborted) throw cancelled(true, signal.reason);
      this.#resolve = resolve;
      this.#reject = reject;
      this.#unlisten = signal && onAbort(signal, () => engine.cancel(this, signal.reason));
      engine.start(this);
    });
  }

  override get isRaced(): boolean {
    return this.take?.promise.isRaced === true;
  }

  override accepts(): boolean {
    this.#hasLostRaces = this.take?.promise.win() === false;
    return !this.#hasLostRaces;
  }

  override read(response: Responses[Name]): void {
    this.#result = this.#read(response as never, this);
  }

  override succeed(): void {
    this.#unlisten?.();
    // The result needs three microtasks to pass `SpaceCalls.runTake`, so this is set just before the program continues.
    if (this.effect === 'takes')
      void resolved
        .then()
        .then()
        .then(() => this.#delivered());
    this.#resolve?.(this.#result as Result);
  }

  #delivered(): void {
    this.isDelivered = true;
  }

  override fail(error: TupletError): void {
    this.#unlisten?.();
    const { take } = this;
    // A loop can race the same promise again.
    if (take && this.#hasLostRaces) take.promise.onNextUse(() => this.#resolve?.(take.again()));
    else this.#reject?.(error);
  }

  override unconfirmed(tupleIds: readonly number[]): void {
    // Later, because an error of the listener must not keep the engine from ending other calls.
    queueMicrotask(() => this.onUnconfirmed?.(tupleIds));
  }
}
