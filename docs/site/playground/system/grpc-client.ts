/** The parts of the client of grpc-js that the SDK and the nodes use, on a `Wire`. */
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

  createCall(path: string, deadline: number): ClientCall {
    this.#lastCall += 1;
    const id = this.#lastCall;
    const send = (frame: CallFrame): void => {
      if (!this.#calls.has(id)) return;
      if (this.#wire === undefined) this.#unsent.push([id, frame]);
      else sendFrame(this.#wire, id, frame);
    };
    const late = (): void => call.cancelWithStatus(GrpcCode.DEADLINE_EXCEEDED, 'Deadline exceeded');
    const timer = Number.isFinite(deadline) ? setTimeout(late, deadline - Date.now()) : undefined;
    const call = new ClientCall(path, send, () => {
      clearTimeout(timer);
      this.#calls.delete(id);
    });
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
}
