/** The operations of the program as promises, which a signal can cancel. */

import { isDeepStrictEqual } from 'node:util';
import type { TakeRequestInit } from '@tuplet/proto/contract';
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
  #isAbandoned = false;
  #engine: Engine | undefined;
  #read: (response: never, operation: Operation) => Result;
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
      this.#engine = engine;
      this.#resolve = resolve;
      this.#reject = reject;
      this.#unlisten = signal && onAbort(signal, () => engine.cancel(this, signal.reason));
      engine.start(this);
    });
  }

  override get isRaced(): boolean {
    return this.#isAbandoned || this.take?.promise.isRaced === true;
  }

  /**
   * A loop with a timeout leaves many lost takes, and a tuple would need a round trip to pass each of them. So a lost
   * take ends the equal ones that have lost too, and gives its tuples to the first whose race is open.
   */
  override accepts(): boolean {
    if (this.#isAbandoned) return false;
    if (this.take?.promise.win() !== false) return true;
    this.#abandon();
    for (const other of this.lane?.operations.values() ?? []) {
      if (!(other instanceof Call && other.take?.promise.isRaced && this.#canServe(other)))
        continue;
      if (other.take?.promise.win()) {
        [this.#read, this.#resolve, this.#reject] = [other.#read, other.#resolve, other.#reject];
        this.#isAbandoned = false;
        other.take = undefined;
      }
      other.#abandon();
      other.#engine?.cancel(other);
      if (!this.#isAbandoned) return true;
    }
    return false;
  }

  #canServe(other: Call<unknown>): boolean {
    const isWaiting = other.stage !== 'unconfirmed' && other.cancelError === undefined;
    return (
      isWaiting && isDeepStrictEqual(searchOf(this), searchOf(other)) && this.space === other.space
    );
  }

  /** Separates the call from its promise. That takes again if the program uses it again. */
  #abandon(): void {
    const [take, resolve] = [this.take, this.#resolve];
    take?.promise.onNextUse(() => resolve?.(take.again()));
    this.#isAbandoned = true;
    this.take = undefined;
    this.#resolve = undefined;
    this.#reject = undefined;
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
    this.#reject?.(error);
  }

  override unconfirmed(tupleIds: readonly number[]): void {
    // Later, because an error of the listener must not keep the engine from ending other calls.
    queueMicrotask(() => this.onUnconfirmed?.(tupleIds));
  }
}

function searchOf({ request }: Operation): unknown {
  const { template, order, limit, min, claimOptions } = request.value as TakeRequestInit;
  return [template, order, limit, min, claimOptions];
}
