/** The parts of the client of grpc-js that the SDK and the nodes use, on a `Wire`. */
import { EventEmitter } from 'node:events';
import { GrpcCode } from '@tuplet/proto';
import {
  type CallFrame,
  CallInbox,
  CallMetadata,
  type CallStatus,
  messageFrame,
  type NumberedFrame,
  sendFrame,
  succeeded,
} from './grpc-call.ts';
import { dial, type Wire } from './network.ts';

export const connectivityState = {
  IDLE: 0,
  CONNECTING: 1,
  READY: 2,
  TRANSIENT_FAILURE: 3,
} as const;
const { IDLE, CONNECTING, READY, TRANSIENT_FAILURE } = connectivityState;

interface CallListener {
  onReceiveMessage(bytes: Buffer): void;
  onReceiveStatus(status: CallStatus): void;
}

class ClientCall {
  readonly #path: string;
  readonly #send: (frame: CallFrame) => void;
  readonly #forget: () => void;
  readonly #inbox = new CallInbox((bytes) => this.#listener?.onReceiveMessage(bytes));
  /** Undefined after the end. */
  #listener: CallListener | undefined;

  constructor(path: string, send: (frame: CallFrame) => void, forget: () => void) {
    this.#path = path;
    this.#send = send;
    this.#forget = forget;
  }

  start({ headers }: CallMetadata, listener: CallListener): void {
    this.#listener = listener;
    this.#send({ kind: 'open', path: this.#path, headers });
  }

  startRead(): void {
    this.#inbox.read();
  }

  sendMessageWithContext(
    { callback }: { readonly callback?: () => void },
    bytes: Uint8Array,
  ): void {
    this.#send(messageFrame(bytes));
    if (callback !== undefined) queueMicrotask(callback);
  }

  halfClose(): void {
    this.#send({ kind: 'end', code: succeeded.code, details: succeeded.details });
  }

  cancelWithStatus(code: number, details: string): void {
    this.#send({ kind: 'cancel' });
    this.end({ code, details });
  }

  receive(frame: CallFrame): void {
    if (frame.kind === 'message') this.#inbox.push(frame.bytes);
    if (frame.kind !== 'end') return;
    const { code, details, headers } = frame;
    this.#inbox.end(() => this.end({ code, details, metadata: new CallMetadata(headers) }));
  }

  end(status: CallStatus): void {
    const listener = this.#listener;
    this.#listener = undefined;
    this.#forget();
    setImmediate(() => listener?.onReceiveStatus({ metadata: new CallMetadata(), ...status }));
  }
}

/** Stands for `Channel`. It connects for its first call, and again for the first after a failure. */
export class WireChannel {
  readonly #address: string;
  readonly #calls = new Map<number, ClientCall>();
  readonly #watchers: (() => void)[] = [];
  /** Frames that wait for the connection. */
  readonly #unsent: [number, CallFrame][] = [];
  #wire: Wire | undefined;
  #state: number = IDLE;
  #lastCall = 0;
  #isClosed = false;

  constructor(address: string) {
    this.#address = address.replace(/^tuplet:/, '');
  }

  getConnectivityState(mustConnect: boolean): number {
    if (mustConnect) void this.#connect();
    return this.#state;
  }

  watchConnectivityState(_state: number, _deadline: number, changed: () => void): void {
    this.#watchers.push(changed);
  }

  createCall(path: string): ClientCall {
    this.#lastCall += 1;
    const id = this.#lastCall;
    const send = (frame: CallFrame): void => {
      if (!this.#calls.has(id)) return;
      if (this.#wire === undefined) this.#unsent.push([id, frame]);
      else sendFrame(this.#wire, id, frame);
    };
    const call = new ClientCall(path, send, () => this.#calls.delete(id));
    this.#calls.set(id, call);
    void this.#connect();
    return call;
  }

  close(): void {
    this.#isClosed = true;
    this.#wire?.destroy();
  }

  async #connect(): Promise<void> {
    if (this.#state === CONNECTING || this.#state === READY) return;
    this.#become(CONNECTING);
    const wire = await dial(this.#address);
    if (wire === undefined || this.#isClosed) {
      wire?.destroy();
      const details = `No connection established. Last error: no node runs at ${this.#address}. Resolution note: `;
      this.#lose(TRANSIENT_FAILURE, details);
      return;
    }
    this.#wire = wire;
    wire.on('frame', (frame: NumberedFrame) => this.#calls.get(frame.call)?.receive(frame));
    wire.on('close', () => this.#lose(IDLE, 'Connection dropped'));
    for (const [id, frame] of this.#unsent.splice(0)) sendFrame(wire, id, frame);
    this.#become(READY);
  }

  #lose(state: number, details: string): void {
    this.#wire = undefined;
    this.#unsent.length = 0;
    for (const call of [...this.#calls.values()]) call.end({ code: GrpcCode.UNAVAILABLE, details });
    this.#become(state);
  }

  #become(state: number): void {
    this.#state = state;
    for (const changed of this.#watchers.splice(0)) queueMicrotask(changed);
  }
}

type Request = readonly [
  path: string,
  serialize: unknown,
  deserialize: (bytes: Buffer) => Uint8Array,
  request: Uint8Array,
  metadata: CallMetadata,
];

/** The answers to one request. Emits `status`, and `error` before it if the call has failed. */
class Answers extends EventEmitter {
  readonly received: Uint8Array[] = [];
  readonly #call: ClientCall;
  #end: { readonly error: Error | null } | undefined;
  #wake: (() => void) | undefined;

  constructor(channel: WireChannel, [path, , deserialize, request, metadata]: Request) {
    super();
    this.#call = channel.createCall(path);
    this.#call.start(metadata, {
      onReceiveMessage: (bytes) => {
        this.received.push(deserialize(bytes));
        this.#call.startRead();
        this.#wake?.();
      },
      onReceiveStatus: (status) => {
        const isOk = status.code === GrpcCode.OK;
        const error = isOk ? null : Object.assign(new Error(status.details), status);
        this.#end = { error };
        if (!isOk && this.listenerCount('error') > 0) this.emit('error', error);
        this.emit('status', error);
        this.#wake?.();
      },
    });
    this.#call.sendMessageWithContext({}, request);
    this.#call.halfClose();
    this.#call.startRead();
  }

  cancel(code: number = GrpcCode.CANCELLED, details = 'Cancelled on client'): void {
    this.#call.cancelWithStatus(code, details);
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array> {
    while (this.received.length > 0 || this.#end === undefined) {
      if (this.received.length > 0) yield* this.received.splice(0);
      else await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    if (this.#end.error !== null) throw this.#end.error;
  }
}

type Answered = (error: Error | null, answer?: Uint8Array) => void;

/** Stands for `Client`. */
export class WireClient {
  readonly #channel: WireChannel;

  constructor(address: string) {
    this.#channel = new WireChannel(address);
  }

  getChannel(): WireChannel {
    return this.#channel;
  }

  close(): void {
    this.#channel.close();
  }

  makeServerStreamRequest(...request: Request): Answers {
    return new Answers(this.#channel, request);
  }

  makeUnaryRequest(...all: [...Request, { readonly deadline: number }, Answered]): Answers {
    const [path, serialize, deserialize, request, metadata, { deadline }, answered] = all;
    const answers = new Answers(this.#channel, [path, serialize, deserialize, request, metadata]);
    const late = (): void => answers.cancel(GrpcCode.DEADLINE_EXCEEDED, 'Deadline exceeded');
    const timer = Number.isFinite(deadline) ? setTimeout(late, deadline - Date.now()) : undefined;
    return answers.on('status', (error) => {
      clearTimeout(timer);
      answered(error, answers.received[0]);
    });
  }
}
