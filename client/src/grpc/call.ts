/** One gRPC call to one server, and an iterator over its answers. */
import { Buffer } from 'node:buffer';
import { clearTimeout, setImmediate, setTimeout } from 'node:timers';
import { type ChannelInterface, type Metadata, status } from '@grpc/grpc-js';
import { Fifo } from '@tuplet/proto';
import type { TupletError } from '../base/error.ts';
import { errorOfStatus } from './errors.ts';
import type { ServerStream } from './grpc-calls.ts';

/**
 * Maximum number of messages that wait in each direction. A few keep the connection busy. More
 * would only spread the same operations over more messages.
 */
const messagesWaitingMax = 16;

export interface CallEvents {
  message(bytes: Uint8Array): void;
  /** The call accepts messages again, after `send` has returned false. */
  drained?(): void;
  /** No other event follows. Without an error, the server has ended the call with OK. */
  closed(error?: TupletError): void;
}

type RawCall = ReturnType<ChannelInterface['createCall']>;

/**
 * A stream in both directions. It uses the low-level call of grpc-js, because the Duplex stream
 * around it would cost more per batch than the whole engine.
 */
export class GrpcCall {
  readonly #call: RawCall;
  readonly #events: CallEvents;
  /** Messages that wait until gRPC has accepted the previous one. */
  readonly #waiting: Fifo<Uint8Array> = new Fifo();
  #isSending = false;
  #isFull = false;
  #isPaused = false;
  #isOver = false;

  /** Calls `ended` after every kind of end, also after `close`. */
  constructor(call: RawCall, metadata: Metadata, events: CallEvents, ended: () => void) {
    this.#call = call;
    this.#events = events;
    call.start(metadata, {
      onReceiveMetadata: () => {},
      onReceiveMessage: (bytes: Buffer) => {
        if (this.#isOver) return;
        // Loops are faster if all arrays have the same class.
        events.message(new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength));
        if (!this.#isPaused) call.startRead();
      },
      // Not at once: Node.js can hang if another call is cancelled from here (client/DESIGN.md).
      onReceiveStatus: (end) =>
        setImmediate(() => {
          ended();
          if (this.#isOver) return;
          this.#isOver = true;
          events.closed(end.code === status.OK ? undefined : errorOfStatus(end));
        }),
    });
    call.startRead();
  }

  /** Queues a message. After false, send no more until `drained` is called. */
  send(bytes: Uint8Array): boolean {
    if (this.#isOver) return false;
    this.#waiting.push(bytes);
    if (!this.#isSending) this.#sendNext();
    this.#isFull = this.#waiting.size >= messagesWaitingMax;
    return !this.#isFull;
  }

  /** Sends the only request of a unary call or a server stream. */
  sendOnly(bytes: Uint8Array): void {
    this.send(bytes);
    this.#call.halfClose();
  }

  /** Call this in `message` to get no more messages until `resume`. */
  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    this.#call.startRead();
  }

  /** Ends the call as if its connection had broken. */
  abort(): void {
    this.#call.cancelWithStatus(status.UNAVAILABLE, 'lost the connection to the server');
  }

  /** Cancels the call. `closed` is not called. */
  close(): void {
    this.#isOver = true;
    this.#call.cancelWithStatus(status.CANCELLED, 'closed by the client');
  }

  #sendNext(): void {
    if (this.#isOver) return;
    const bytes = this.#waiting.shift();
    this.#isSending = bytes !== undefined;
    if (bytes !== undefined) {
      const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
      this.#call.sendMessageWithContext({ callback: () => this.#sendNext() }, buffer);
    } else if (this.#isFull) {
      this.#isFull = false;
      this.#events.drained?.();
    }
  }
}

/**
 * Sends a request, and reads its answers only as fast as the caller iterates. If no message arrives
 * for `silentMsMax` while the loop waits, the connection counts as lost.
 */
export function serverStream(
  start: (events: CallEvents) => GrpcCall,
  request: Uint8Array,
  silentMsMax?: number,
): ServerStream {
  const unread: Uint8Array[] = [];
  let end: TupletError | 'ok' | undefined;
  let wake: (() => void) | undefined;
  const closed = (error?: TupletError): void => {
    end = error ?? 'ok';
    wake?.();
  };
  const message = (bytes: Uint8Array): void => {
    if (unread.push(bytes) >= messagesWaitingMax) call.pause();
    wake?.();
  };
  const call = start({ message, closed });
  call.sendOnly(request);
  return {
    cancel: () => {
      call.close();
      closed();
    },
    async *[Symbol.asyncIterator]() {
      for (;;) {
        for (let bytes = unread.shift(); bytes !== undefined; bytes = unread.shift()) yield bytes;
        if (end === 'ok') return;
        if (end !== undefined) throw end;
        const silence = silentMsMax && setTimeout(() => call.abort(), silentMsMax);
        await new Promise<void>((resolve) => {
          wake = resolve;
          call.resume();
        });
        clearTimeout(silence);
      }
    },
  };
}
