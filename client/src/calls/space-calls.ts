/** Runs the public methods of a space, and sends their calls. */

import { manyMax } from '@tuplet/proto';
import type { CallRequestInit, CommitResponse, TransactionInit } from '@tuplet/proto/contract';
import { TupletError } from '../base/error.ts';
import { callerOf, failed, type Method, rejected } from '../base/error-call-site.ts';
import {
  type CallOptions,
  type Checks,
  checkedCount,
  checkOptions,
  timeoutOf,
} from '../base/options.ts';
import type { Engine } from '../engine/engine.ts';
import type { EngineRandom } from '../engine/environment.ts';
import type { CallName, Operation, Requests } from '../engine/operation.ts';
import type { Location } from '../grpc/cluster-url.ts';
import type { ServerStream, UnaryCall } from '../grpc/grpc-calls.ts';
import type { HeartbeatThread } from '../heartbeat/heartbeat.ts';
import type { UnconfirmedListener } from '../heartbeat/last-receipts.ts';
import { converterOf, tupleOf } from '../tuples/answers.ts';
import type { Converter } from '../tuples/template.ts';
import { checkBorrowed } from './borrowed-tags.ts';
import { Call, type ReadResponse } from './call.ts';
import { checkScope } from './nested-call-checks.ts';
import { Traces } from './opentelemetry.ts';
import { allMatches, type FindOptions, prepare, toSearch } from './request-fields.ts';
import type { SpaceAddress } from './space-address.ts';
import { TakePromise } from './take-promise.ts';

/**
 * How many more calls to unknown spaces remember their caller. That is expensive, but the first
 * calls of a program fail most often, and their promises may not be awaited.
 */
let rememberedCallers = 100;

/** Functions of the client that a space uses. */
export interface SpaceHost {
  /** Returns the engine for a call. */
  engineFor(call: Operation): Engine;
  readonly notifyHost: NotifyHost;
  /** Keeps claims while a handler blocks the event loop. */
  readonly heartbeatThread: HeartbeatThread;
  readonly onUnconfirmed: UnconfirmedListener | undefined;
  /** See ConnectOptions. */
  readonly exactValues: boolean;
  readonly location: Location;
}

export class SpaceCalls {
  readonly host: SpaceHost;
  readonly traces: Traces;
  readonly #address: SpaceAddress;

  constructor(host: SpaceHost, address: SpaceAddress, isTraced: boolean) {
    this.host = host;
    this.#address = address;
    this.traces = new Traces(address, isTraced);
  }

  get spaceName(): string {
    return this.#address.name;
  }

  /** Checks the options of a public method, runs its body, and adds its name and caller to errors. */
  run<Result, Options extends object>(
    method: Method,
    options: Options | undefined,
    checks: Checks<Options>,
    body: () => Promise<Result>,
  ): Promise<Result> {
    try {
      checkOptions(options, checks);
      checkScope(method, this);
      const from = !this.#address.isKnown && rememberedCallers-- > 0 ? callerOf(method) : method;
      // Other errors come from a function of the program.
      return body().catch((error) =>
        error instanceof TupletError ? failed(error, from) : Promise.reject(error),
      );
    } catch (error) {
      return rejected(error, method);
    }
  }

  /** Like `run`, for a method that takes or claims. The body must pass the promise to `send`. */
  runTake<Result, Options extends object>(
    method: Method,
    options: Options | undefined,
    checks: Checks<Options>,
    body: (promise: TakePromise<unknown>) => Promise<Result>,
  ): Promise<Result> {
    return TakePromise.of((promise) =>
      this.run(method, options, checks, () => body(promise as TakePromise<unknown>)),
    );
  }

  /** Commits a transaction. One without changes only confirms its reads. */
  commit(transaction: TransactionInit, options?: CallOptions): Promise<CommitResponse | undefined> {
    if (!transaction.changes?.length && !transaction.checks?.length && !transaction.place)
      return Promise.resolve(undefined);
    return this.send('commit', { transaction }, options, (response) => response);
  }

  /** Rejects with CONFLICT when a transaction must run again. Resolves if it has waited in vain. */
  awaitConflict(transaction: TransactionInit, options: CallOptions, waitMs: number): Promise<void> {
    const request = { transaction, awaitConflict: waitMs > 0 || transaction.place !== undefined };
    return this.send('commit', request, options, () => undefined, waitMs);
  }

  /** Sends a call that waits for up to `waitMs`. Throws EncodeError. */
  send<Name extends CallName, Result>(
    name: Name,
    request: Requests[Name],
    options: CallOptions | undefined,
    read: ReadResponse<Name, Result>,
    waitMs = 0,
    promise?: TakePromise<unknown>,
  ): Promise<Result> {
    checkBorrowed(this.spaceName, { kind: name, value: request } as CallRequestInit);
    const timeoutMs = timeoutOf(options, waitMs);
    const call = new Call({ name, request, space: this.#address, waitMs, timeoutMs }, read);
    call.take = promise && {
      promise,
      again: () => this.send(name, request, options, read, waitMs, promise),
    };
    return this.#start(call, options?.signal);
  }

  /** Reads or takes one tuple. Resolves with undefined if there is none within `waitMs`. */
  findOne<Tuple>(
    name: 'read' | 'take',
    template: unknown,
    options: FindOptions | undefined,
    waitMs: number,
    promise?: TakePromise<unknown>,
  ): Promise<Tuple> {
    const prepared = prepare(template);
    const converter = this.converter(prepared);
    const read: ReadResponse<typeof name, unknown> = ({ found: [stored] }) =>
      stored || waitMs === Number.POSITIVE_INFINITY ? tupleOf(stored, converter) : undefined;
    const request = toSearch(prepared, options);
    return this.send(name, request, options, read, waitMs, promise) as Promise<Tuple>;
  }

  /** Reads or takes several tuples. Waits only if the options have `min` or `waitMs`. */
  findMany<Tuple>(
    name: 'read' | 'take',
    template: unknown,
    options: FindOptions | undefined,
    promise?: TakePromise<unknown>,
  ): Promise<Tuple[]> {
    const { min, limit = name === 'take' ? manyMax : allMatches } = options ?? {};
    const waitMs = options?.waitMs ?? (min === undefined ? 0 : Number.POSITIVE_INFINITY);
    checkedCount('min', min, [1, Math.min(limit, manyMax)]);
    const prepared = prepare(template);
    const request = { ...toSearch(prepared, options), limit, min };
    const read: ReadResponse<typeof name, Tuple[]> = ({ found }) =>
      found.map((stored) => tupleOf(stored, this.converter(prepared)) as Tuple);
    return this.send(name, request, options, read, waitMs, promise);
  }

  /** Converts the values of answers to the types of the template. */
  converter<Its extends Converter | undefined>(template: Its): Its | Converter {
    return converterOf(template, this.host.exactValues);
  }

  #start<Result>(call: Call<Result>, signal: AbortSignal | undefined): Promise<Result> {
    // The signal of a claim reports its loss.
    if (!call.claims) call.onUnconfirmed = this.host.onUnconfirmed;
    const start = (): Promise<Result> => call.startOn(this.host.engineFor(call), signal);
    return this.traces.isOn && call.needsTrace ? this.traces.write(call, start) : start();
  }
}

/** Functions of the client that notifications and the history use. */
export interface NotifyHost {
  readonly unary: UnaryCall;
  openStream(path: string, request: Uint8Array): ServerStream;
  /** Resolves after `ms`, or when the signal aborts. */
  pause(ms: number, signal: AbortSignal): Promise<void>;
  readonly random: EngineRandom;
  /** See ConnectOptions. */
  readonly exactValues?: boolean;
  /** Whether the client was closed. */
  readonly isClosed?: boolean;
}
