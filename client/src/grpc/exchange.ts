/** The SDK's side of the streams `Exchange` and `Work`, on the low-level calls of grpc-js. */
import { Buffer } from 'node:buffer';
import { type ChannelInterface, type Metadata, status } from '@grpc/grpc-js';
import { Fifo } from '@tuplet/proto';
import type { Channel, ChannelEvents } from '../engine/environment.ts';
import type { TupletError } from '../error.ts';
import { errorOfStatus, streamEnded } from './errors.ts';

/**
 * If this many messages of a stream wait for gRPC, the engine sends no more. A few keep the
 * connection busy. More would only spread the same calls over more messages.
 */
const messagesWaitingMax = 16;

const exchangePath = '/tuplet.v1.TupleSpaceService/Exchange';
const workPath = '/tuplet.v1.WorkerService/Work';

/** The stream of a worker. */
export interface WorkChannel {
  send(bytes: Uint8Array): void;
  /** Cancels the stream. `closed` is not called. `isSilent`: the next stream should use another server. */
  close(isSilent: boolean): void;
}

export interface WorkEvents {
  message(bytes: Uint8Array): void;
  /** No other event follows. Without an error, the server has ended the stream with OK. */
  closed(error?: TupletError): void;
}

type DuplexEvents = WorkEvents & Partial<Pick<ChannelEvents, 'drained'>>;

/** A low-level call of grpc-js, without interceptors and Node.js streams. */
type GrpcCall = ReturnType<ChannelInterface['createCall']>;

/** A channel of grpc-js, which creates calls. */
type CallMaker = Pick<ChannelInterface, 'createCall'>;

/** Converts bytes for grpc-js without copying them. */
export function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/**
 * Converts bytes to a Uint8Array of this realm. Loops are faster if all arrays have the same class.
 */
export function plainBytes(bytes: Buffer): Uint8Array {
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/**
 * A stream in both directions. It uses the low-level call of grpc-js, because the Duplex stream around it
 * would cost more per batch than the whole engine.
 */
class DuplexCall implements Channel, WorkChannel {
  readonly #call: GrpcCall;
  readonly #events: DuplexEvents;
  /** Messages that wait until gRPC has accepted the previous one. */
  readonly #waiting: Fifo<Uint8Array> = new Fifo();
  #isSending = false;
  #isFull = false;
  #isOver = false;

  constructor(path: string, channel: CallMaker, metadata: Metadata, events: DuplexEvents) {
    this.#events = events;
    this.#call = channel.createCall(path, Number.POSITIVE_INFINITY, null, null, null);
    this.#call.start(metadata, {
      onReceiveMetadata: () => {},
      onReceiveMessage: (bytes: Buffer) => {
        if (this.#isOver) return;
        this.#events.message(plainBytes(bytes));
        this.#call.startRead();
      },
      onReceiveStatus: (ended) => {
        if (this.#isOver) return;
        this.#isOver = true;
        this.#events.closed(ended.code === status.OK ? undefined : errorOfStatus(ended));
      },
    });
    this.#call.startRead();
  }

  send(bytes: Uint8Array): boolean {
    if (this.#isOver) return false;
    this.#waiting.push(bytes);
    if (!this.#isSending) this.#sendNext();
    this.#isFull = this.#waiting.size >= messagesWaitingMax;
    return !this.#isFull;
  }

  close(): void {
    this.#isOver = true;
    this.#call.cancelWithStatus(status.CANCELLED, 'closed by the client');
  }

  #sendNext(): void {
    const bytes = this.#waiting.shift();
    this.#isSending = bytes !== undefined;
    if (bytes !== undefined) this.#call.sendMessageWithContext(this.#context, asBuffer(bytes));
    else if (this.#isFull) {
      this.#isFull = false;
      this.#events.drained?.();
    }
  }

  readonly #context = {
    callback: (): void => {
      if (!this.#isOver) this.#sendNext();
    },
  };
}

/** Opens the Exchange stream on a grpc-js channel. */
export function openExchange(
  channel: CallMaker,
  metadata: Metadata,
  events: ChannelEvents,
): Channel {
  const closed = (error = streamEnded()): void => events.closed(error);
  return new DuplexCall(exchangePath, channel, metadata, { ...events, closed });
}

export function openWork(channel: CallMaker, metadata: Metadata, events: WorkEvents): WorkChannel {
  return new DuplexCall(workPath, channel, metadata, events);
}
