/**
 * Counts what gRPC and HTTP/2 hold for a stream of a user, and reads a large message only when the account
 * has room for all of it. grpc-js itself would buffer and decompress whatever arrives.
 */
import type { ServerHttp2Stream } from 'node:http2';
import type { Metadata } from '@grpc/grpc-js';
import { http2Stream, takeOverReading } from '@tuplet/proto/grpc-internals';
import { grpcMessageBytesMax } from '../../base/limits.ts';
import type { Account, Use } from '../../node/calls/router/requests/user-account.ts';
import type { GrpcCall } from '../../node/network/connections/raw-grpc-calls.ts';
import type { Failure } from '../../schema/failure.ts';

/**
 * What an open stream counts without its headers and messages, in bytes. It needs only 20 KiB. Counting
 * more limits the smallest account to as many streams as a node opens in 100 ms.
 */
export const streamBytes: number = 32 * 1_024;
/** Memory of a received message without its content, in bytes. */
const messageBytes = 512;
/** Messages up to this size never wait for room, in bytes. So keep-alives always arrive. */
const smallBytesMax = 16 * 1_024;
/** Compressed messages up to this size come first, in bytes. They could be large, but rarely are. */
const keepAliveBytesMax = 256;
/** How often a stream checks whether a larger one has room, in ms. */
const roomPollMs = 20;
/** What Node.js buffers for a stream that is not read: its own limit and the window of HTTP/2, in bytes. */
const backlogBytes = 128 * 1_024;
/** Each message begins with whether it is compressed, and its length (gRPC over HTTP/2). */
const prefixBytes = 5;
/** Deflate cannot compress more than by this factor. */
const compressionMax = 1_032;

export class StreamMeter {
  readonly account: Account;
  readonly #stream: ServerHttp2Stream;
  /** Passes a message with its prefix to grpc-js. */
  readonly #deliver: (bytes: Buffer) => void;
  /** What the stream itself counts as. gRPC keeps the requests of all other streams until they end. */
  readonly #use: Use;
  readonly #counted: Partial<Record<Use, number>> = {};
  /** The prefix of the next message, or, once it has room, the prefix and the message. */
  #buffer: Buffer = Buffer.alloc(prefixBytes);
  #filled = 0;
  /** Size of the earlier requests that gRPC keeps. */
  #keptBytes = 0;
  #state: 'idle' | 'prefix' | 'message' | 'stopped' = 'idle';
  #timer: NodeJS.Timeout | undefined;
  #hasBacklog = false;
  #isClosed = false;
  /** Called if the account has no room for data that waits. The stream must then end. */
  onFull: (why: Failure) => void = () => undefined;

  /** `use`: `connections` for Exchange and Work, otherwise `waits`. The stream must be open. */
  constructor(account: Account, use: Use, call: GrpcCall, metadata: Metadata) {
    this.account = account;
    this.#use = use;
    this.#stream = http2Stream(call);
    this.#deliver = takeOverReading(call);
    this.add(use, streamBytes + JSON.stringify(metadata).length);
    this.#stream.on('readable', this.#read);
    this.#stream.once('close', () => {
      for (const [its, bytes] of Object.entries(this.#counted)) this.add(its as Use, -bytes);
      this.#isClosed = true;
    });
  }

  /** Counts memory until the stream is closed, or until a call with the negative size. */
  add(use: Use, bytes: number): void {
    if (this.#isClosed) return;
    this.#counted[use] = (this.#counted[use] ?? 0) + bytes;
    this.account.add(use, bytes);
  }

  /** Call it with the real size of a message, which is less than expected if it was compressed. */
  unpacked(bytes: number): void {
    this.add('requests', messageBytes + bytes - (this.#counted.requests ?? 0));
  }

  /** Call it when the server has handled the last message, and wants the next one. */
  next(): void {
    if (this.#state !== 'idle') return;
    const { requests = 0 } = this.#counted;
    this.add('requests', -requests);
    if (this.#use === 'waits') {
      this.#keptBytes += requests;
      this.add('waits', requests);
    }
    this.#state = 'prefix';
    this.#read();
  }

  /** Call it when the call is over. Discards additional data, because Node.js closes no unread stream. */
  stop(): void {
    this.#state = 'stopped';
    clearTimeout(this.#timer);
    this.#stream.off('readable', this.#read).on('data', () => undefined);
  }

  readonly #read = (): void => {
    if (this.#state === 'prefix' && this.#fill()) this.#beginMessage();
    if (this.#state === 'message' && this.#fill()) {
      const message = this.#buffer;
      this.#buffer = Buffer.allocUnsafe(prefixBytes);
      this.#filled = 0;
      this.#state = 'idle';
      this.#deliver(message);
    }
    this.#countBacklog();
  };

  #countBacklog(): void {
    const hasBacklog = this.#stream.readableLength > 0;
    if (hasBacklog === this.#hasBacklog) return;
    this.#hasBacklog = hasBacklog;
    const full = hasBacklog ? this.account.rejection('waits', 'high') : undefined;
    this.add('waits', hasBacklog ? backlogBytes : -backlogBytes);
    if (full !== undefined) this.onFull(full);
  }

  /** Returns whether the buffer is full. It copies, because each chunk would keep 64 KiB in memory. */
  #fill(): boolean {
    const stream = this.#stream;
    while (this.#filled < this.#buffer.length) {
      const wanted = Math.min(this.#buffer.length - this.#filled, stream.readableLength);
      const chunk: Buffer | null = stream.read(wanted);
      if (chunk === null) return false;
      this.#filled += chunk.copy(this.#buffer, this.#filled);
    }
    return true;
  }

  #beginMessage(): void {
    const prefix = this.#buffer;
    const length = prefix.readUInt32BE(1);
    // grpc-js rejects such a message when it sees the prefix.
    const readBytes = length > grpcMessageBytesMax ? 0 : length;
    const bytes = Math.min(grpcMessageBytesMax, readBytes * (prefix[0] === 0 ? 1 : compressionMax));
    const isSmall = bytes + this.#keptBytes <= smallBytesMax;
    // Fail instead of waiting for room: the streams that occupy it may be waiting too.
    const full =
      isSmall || this.#use !== 'waits' ? undefined : this.account.rejection('waits', 'high');
    if (full !== undefined) {
      this.onFull(full);
      return;
    }
    const priority = length <= keepAliveBytesMax ? 'high' : 'low';
    if (!isSmall && this.account.rejection('requests', priority) !== undefined) {
      clearTimeout(this.#timer);
      this.#timer = setTimeout(this.#read, roomPollMs);
      return;
    }
    this.add('requests', messageBytes + bytes);
    this.#buffer = Buffer.allocUnsafe(prefixBytes + readBytes);
    prefix.copy(this.#buffer);
    this.#state = 'message';
  }
}
