/** Reads and writes the messages of an Exchange on the internal call object of grpc-js. */
import { EventEmitter } from 'node:events';
import { Metadata, type ServerInterceptor, type StatusObject, status } from '@grpc/grpc-js';
import { releaseLastMessage } from '@tuplet/proto/grpc-internals';
import { type GrpcCall, takeCalls } from '../../node/network/connections/raw-grpc-calls.ts';
import type { Caller } from '../access/caller-rights.ts';
import { callerOf, clientNameIn } from './authenticate.ts';
import type { ExchangeStream } from './exchange.ts';

/**
 * Runs an Exchange stream on the internal call object of grpc-js. The usual Duplex stream would
 * cost more per batch than the rest of gRPC. This class has the same events and methods, but no
 * buffer: it reads a message only after the previous one was processed.
 */
class ExchangeCall extends EventEmitter implements ExchangeStream {
  caller: Caller | undefined;
  clientName = '';
  readonly #call: GrpcCall;
  #held: Buffer | undefined;
  #paused = false;
  /** Whether the stream was paused while it handled the last message, so that `resume` must request the next one. */
  #isTaken = false;
  #ended = false;
  /**
   * `#wants`: the reader is ready for a message. `#asks`: `startRead` is running, which may deliver
   * a message before it returns.
   */
  #wants = false;
  #asks = false;

  constructor(call: GrpcCall) {
    super();
    this.#call = call;
    this.on('error', (error: Partial<StatusObject>) => {
      const { code = status.UNKNOWN, details = '', metadata = new Metadata() } = error;
      this.#end({ code, details, metadata });
    });
  }

  /** Starts to read. Attach the listeners before. */
  start(): void {
    this.#call.start({
      onReceiveMetadata: (metadata) => {
        this.caller = callerOf(metadata);
        this.clientName = clientNameIn(metadata);
        this.#next();
      },
      onReceiveMessage: (bytes: Buffer) => {
        releaseLastMessage(this.#call);
        if (this.#paused) this.#held = bytes;
        else this.#take(bytes);
      },
      onReceiveHalfClose: () => void this.emit('end'),
      onCancel: () => {
        this.#ended = true;
        this.emit('cancelled');
      },
    });
  }

  getPeer(): string {
    return this.#call.getPeer();
  }

  /**
   * Calls `taken` when the connection has accepted the message. Never calls it if the connection
   * was closed.
   */
  write(message: Buffer, taken: () => void): void {
    this.#call.sendMessage(message, taken);
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    const held = this.#held;
    this.#held = undefined;
    if (held !== undefined) this.#take(held);
    else if (this.#isTaken) this.#next();
  }

  isPaused(): boolean {
    return this.#paused;
  }

  end(): void {
    this.#end({ code: status.OK, details: 'OK', metadata: new Metadata() });
  }

  #take(bytes: Buffer): void {
    this.emit('data', bytes);
    this.#isTaken = true;
    if (!this.#paused) this.#next();
  }

  /** A loop, because recursion would overflow the stack with thousands of buffered messages. */
  #next(): void {
    this.#isTaken = false;
    this.#wants = true;
    if (this.#asks) return;
    this.#asks = true;
    while (this.#wants && !this.#ended) {
      this.#wants = false;
      this.#call.startRead();
    }
    this.#asks = false;
  }

  #end(ended: StatusObject): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#call.sendStatus(ended);
  }
}

/** Takes over the calls of `path`. `begin` attaches the listeners. */
export function exchangeInterceptor(
  path: string,
  begin: (stream: ExchangeStream) => void,
): ServerInterceptor {
  return takeCalls((called, call) => {
    if (called !== path) return undefined;
    return () => {
      const stream = new ExchangeCall(call);
      begin(stream);
      stream.start();
    };
  });
}
