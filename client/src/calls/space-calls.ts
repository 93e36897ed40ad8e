/** Checks the options of reads, takes, writes and counts, then encodes and sends the calls. */
import { manyMax } from '@tuplet/proto';
import { type CallRequestInit, CountResponse } from '@tuplet/proto/contract';
import { readSettled, Settler } from '../claims/settler.ts';
import { callKinds, type OperationName, type OperationRequests } from '../engine/calls.ts';
import type { Engine } from '../engine/engine.ts';
import type { Operation } from '../engine/operation.ts';
import type { NotifyHost } from '../events/notify.ts';
import type { HeartbeatThread } from '../heartbeat/heartbeat.ts';
import { Traces } from '../tracing/traces.ts';
import { asStored } from '../tuples/answers.ts';
import { type Converter, PreparedTemplate, type Template } from '../tuples/template.ts';
import {
  type Call,
  type CallInput,
  FindCall,
  PlainCall,
  type ReadAnswer,
  type UnconfirmedListener,
} from './call.ts';
import { type Method, rejected } from './caller.ts';
import {
  type CallOptions,
  type Checks,
  callChecks,
  checkedCount,
  checkOptions,
  countChecks,
  type ManyOptions,
  manyChecks,
  numbersOf,
  type ReadOneOptions,
  type ReadOptions,
  readChecks,
  readOneChecks,
  stateNumbers,
  timeoutOf,
  waitChecks,
} from './options.ts';
import type { SpaceAddress } from './space-address.ts';

/** How `find` reads or takes tuples. */
type Find = 'read' | 'readMany' | 'take' | 'takeIfExists' | 'takeMany';
/** The call and option checks of each method. `waits`: whether it waits by default. */
const finds: Readonly<
  Record<Find, { kind: Find & OperationName; checks: object; waits: boolean }>
> = {
  read: { kind: 'read', checks: readOneChecks, waits: false },
  readMany: { kind: 'readMany', checks: { ...readChecks, ...manyChecks }, waits: false },
  take: { kind: 'take', checks: waitChecks, waits: true },
  takeIfExists: { kind: 'take', checks: callChecks, waits: false },
  takeMany: { kind: 'takeMany', checks: { ...waitChecks, ...manyChecks }, waits: false },
};

/** Functions of the client that a space uses. */
export interface SpaceHost {
  /** Returns the engine for a call. */
  engineFor(call: Operation): Engine;
  readonly notifyHost: NotifyHost;
  /** Keeps claims while a handler blocks the event loop. */
  readonly heartbeatThread: HeartbeatThread;
  readonly onUnconfirmed: UnconfirmedListener | undefined;
  /** See Settler. */
  readonly unsent: Set<() => void>;
  /** See Pool. */
  readonly soon: (run: () => void) => void;
  /** See ConnectOptions. */
  readonly exactValues: boolean;
  /** Whether `close` was called. */
  readonly isClosed: boolean;
}

/** Sends calls. `method` is the public method that the program has called: errors contain it. */
export class SpaceCalls {
  readonly host: SpaceHost;
  /** Ends and extends claims. Its callers must add their method to errors. */
  readonly settler: Settler;
  readonly traces: Traces;
  readonly #address: SpaceAddress;

  constructor(host: SpaceHost, address: SpaceAddress, isTraced: boolean) {
    this.host = host;
    this.#address = address;
    this.traces = new Traces(address, isTraced);
    this.settler = new Settler((items, options) => {
      const { settle } = Settler.prototype;
      return this.send('settleMany', settle, { items }, readSettled, options);
    }, host);
  }

  get spaceName(): string {
    return this.#address.name;
  }

  /** Checks the options, and sends a call that never waits. */
  plain<Name extends OperationName, Result, Options extends CallOptions>(
    name: Name,
    method: Method,
    encode: () => OperationRequests[Name],
    read: ReadAnswer<Result>,
    options: Options | undefined,
    checks: Checks<Options>,
  ): Promise<Result> {
    try {
      checkOptions(options, checks);
      return this.send(name, method, encode(), read, options);
    } catch (error) {
      return rejected(error, method);
    }
  }

  /** Sends a call that never waits. */
  send<Name extends OperationName, Result>(
    name: Name,
    method: Method,
    value: OperationRequests[Name],
    read: ReadAnswer<Result>,
    options: CallOptions | undefined,
  ): Promise<Result> {
    const call = new PlainCall(this.input(name, method, value, options), read);
    return this.start(call, options?.signal);
  }

  /** The arguments of a call, which waits for up to `waitMs`. */
  input<Name extends OperationName>(
    name: Name,
    method: Method,
    value: OperationRequests[Name],
    options: CallOptions | undefined,
    waitMs = 0,
  ): CallInput {
    const timeoutMs = timeoutOf(options, waitMs);
    const kind = callKinds[name];
    const request = { kind: kind.name, value } as CallRequestInit;
    return { kind, method, space: this.#address, request, waitMs, timeoutMs };
  }

  /** Reads or takes tuples. With `isExact`, it returns values as they are stored. */
  find<Result>(
    name: Find,
    method: Method,
    template: unknown,
    options: (ReadOneOptions & ManyOptions) | undefined,
    isExact = false,
  ): Promise<Result> {
    const { kind, checks, waits } = finds[name];
    try {
      checkOptions(options, checks as Checks<ReadOptions & ManyOptions>);
      const isWaiting = waits || options?.min !== undefined;
      const waitMs = options?.waitMs ?? (isWaiting ? Number.POSITIVE_INFINITY : 0);
      const prepared = new PreparedTemplate(template as Template);
      const converter = isExact ? asStored : this.converter(prepared);
      const isMany = 'max' in checks;
      const { max = manyMax, min, failed, id: tupleId } = options ?? {};
      if (isMany) checkedCount('min', min, [1, max]);
      const states = numbersOf('states', options?.states, stateNumbers);
      const request = { template: prepared.encode(), max, min, states, failed, tupleId };
      const input = this.input(kind, method, request, options, waitMs);
      const pick = isMany ? 'many' : waitMs === Number.POSITIVE_INFINITY ? 'one' : 'maybe';
      const call = new FindCall<Result>(input, converter, pick, this.host.onUnconfirmed);
      return this.start(call, options?.signal);
    } catch (error) {
      return rejected(error, method);
    }
  }

  /** Counts matching tuples, or all tuples without a template. */
  count(
    method: Method,
    template: unknown,
    options: (CallOptions & Omit<ReadOptions, 'waitMs'>) | undefined,
  ): Promise<number> {
    const encode = () => ({
      template: template === undefined ? null : new PreparedTemplate(template as Template).encode(),
      states: numbersOf('states', options?.states, stateNumbers),
      failed: options?.failed,
    });
    return this.plain('count', method, encode, readCount, options, countChecks);
  }

  /** Converts the values of answers to the types of the template. */
  converter<Its extends Converter | undefined>(template: Its): Its | Converter {
    return this.host.exactValues ? asStored : template;
  }

  start<Result>(call: Call<Result>, signal: AbortSignal | undefined): Promise<Result> {
    if (call.kind.writes && this.traces.isOn) return this.#startTraced(call, signal);
    return call.startOn(this.host.engineFor(call), signal);
  }

  #startTraced<Result>(call: Call<Result>, signal: AbortSignal | undefined): Promise<Result> {
    const engine = this.host.engineFor(call);
    return this.traces.write(call, () => call.startOn(engine, signal));
  }
}

function readCount(bytes: Uint8Array, start: number, end: number): number {
  return CountResponse.decodeRun(bytes, start, end).count;
}
