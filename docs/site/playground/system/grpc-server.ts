/** The parts of the server of grpc-js that a node uses, on a `Wire`. */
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
import type { Wire } from './network.ts';

interface CallListener {
  onReceiveMetadata(metadata: CallMetadata): void;
  onReceiveMessage(bytes: Buffer): void;
  onReceiveHalfClose(): void;
  /** Also called after a normal end. */
  onCancel(): void;
}

class ServerCall {
  /** An HTTP/2 stream without a session, so a node sets no receive windows. */
  readonly stream: object = {};
  /** Messages arrive whole, so a node finds no parts to release. */
  readonly decoder: object = {};
  readonly metadata: CallMetadata;
  readonly #wire: Wire;
  readonly #id: number;
  readonly #calls: Map<number, ServerCall>;
  readonly #inbox = new CallInbox((bytes) => this.#listener?.onReceiveMessage(bytes));
  /** Undefined after the end. */
  #listener: CallListener | undefined;

  constructor(wire: Wire, id: number, metadata: CallMetadata, calls: Map<number, ServerCall>) {
    this.metadata = metadata;
    this.#wire = wire;
    this.#id = id;
    this.#calls = calls.set(id, this);
  }

  getPeer(): string {
    return `${this.#wire.remoteAddress}:${this.#wire.remotePort}`;
  }

  start(listener: CallListener): void {
    this.#listener = listener;
    listener.onReceiveMetadata(this.metadata);
  }

  startRead(): void {
    this.#inbox.read();
  }

  sendMessage(bytes: Uint8Array, taken?: () => void): void {
    if (this.#listener === undefined) return;
    sendFrame(this.#wire, this.#id, messageFrame(bytes));
    if (taken !== undefined) queueMicrotask(taken);
  }

  sendStatus({ code, details, metadata }: CallStatus): void {
    const { headers } = metadata ?? new CallMetadata();
    sendFrame(this.#wire, this.#id, { kind: 'end', code, details, headers });
    this.end();
  }

  receive(frame: CallFrame): void {
    if (frame.kind === 'message') this.#inbox.push(frame.bytes);
    if (frame.kind === 'end') this.#inbox.end(() => this.#listener?.onReceiveHalfClose());
    if (frame.kind === 'cancel') this.end();
  }

  end(): void {
    const listener = this.#listener;
    this.#listener = undefined;
    this.#calls.delete(this.#id);
    queueMicrotask(() => listener?.onCancel());
  }
}

/** What the handler of a method with one request gets. */
class Surface extends EventEmitter {
  readonly request: Buffer;
  readonly metadata: CallMetadata;
  cancelled = false;
  readonly #call: ServerCall;

  constructor(call: ServerCall, request: Buffer) {
    super();
    this.request = request;
    this.metadata = call.metadata;
    this.#call = call;
    this.on('error', (status) => call.sendStatus(status));
  }

  getPeer(): string {
    return this.#call.getPeer();
  }

  getDeadline(): number {
    return Number.POSITIVE_INFINITY;
  }

  write(bytes: Uint8Array, taken?: () => void): boolean {
    this.#call.sendMessage(bytes, taken);
    return true;
  }

  end(): void {
    this.#call.sendStatus(succeeded);
  }
}

type Handler = (call: Surface, answer: (error: CallStatus | null, bytes: Buffer) => void) => void;

function serve(call: ServerCall, handler: Handler): void {
  let surface: Surface | undefined;
  call.start({
    onReceiveMetadata: () => call.startRead(),
    onReceiveMessage: (request) => {
      surface = new Surface(call, request);
      handler(surface, (error, bytes) => {
        if (error === null) call.sendMessage(bytes);
        call.sendStatus(error ?? succeeded);
      });
    },
    onReceiveHalfClose: () => undefined,
    onCancel: () => {
      if (surface === undefined) return;
      surface.cancelled = true;
      surface.emit('cancelled');
    },
  });
}

/** An interceptor returns the call, or takes it over and returns an object that starts it. */
type Interceptor = (method: { readonly path: string }, call: ServerCall) => { start(): void };

/** Stands for `Server`. */
export class WireServer {
  readonly commonServerOptions: object = {};
  readonly #interceptors: readonly Interceptor[];
  readonly #handlers = new Map<string, Handler | undefined>();

  constructor({ interceptors }: { readonly interceptors: readonly Interceptor[] }) {
    this.#interceptors = interceptors;
  }

  addService(methods: Record<string, { path: string }>, handlers: Record<string, Handler>): void {
    for (const [name, { path }] of Object.entries(methods))
      this.#handlers.set(path, handlers[name]);
  }

  createConnectionInjector(): { injectConnection(wire: Wire): void } {
    return { injectConnection: (wire) => this.#accept(wire) };
  }

  tryShutdown(): void {
    // The node closes the connections itself.
  }

  forceShutdown(): void {
    // The same.
  }

  #accept(wire: Wire): void {
    const calls = new Map<number, ServerCall>();
    wire.on('frame', (frame: NumberedFrame) => {
      if (frame.kind !== 'open') return calls.get(frame.call)?.receive(frame);
      const metadata = new CallMetadata(frame.headers);
      this.#begin(frame.path, new ServerCall(wire, frame.call, metadata, calls));
    });
    wire.on('close', () => {
      for (const call of [...calls.values()]) call.end();
    });
  }

  #begin(path: string, call: ServerCall): void {
    for (const interceptor of this.#interceptors) {
      const taken = interceptor({ path }, call);
      if (taken === (call as unknown)) continue;
      taken.start();
      return;
    }
    const handler = this.#handlers.get(path);
    if (handler !== undefined) serve(call, handler);
    else call.sendStatus({ code: GrpcCode.UNIMPLEMENTED, details: `unknown method ${path}` });
  }
}
