/** Counts what gRPC and HTTP/2 hold for a stream of a user, from its headers until it is closed. */
import type { ServerHttp2Stream } from 'node:http2';
import type { Metadata } from '@grpc/grpc-js';
import type { Account } from '../../../node/client-calls/account.ts';
import type { Failure } from '../../../node/client-calls/failure.ts';
import type { GrpcCall } from '../../../node/connections/taken-calls.ts';

/**
 * What an open stream counts without its headers and messages, in bytes. It needs 20 KiB. With more, the
 * streams that fit into the smallest account are opened in less than 100 ms.
 */
const streamBytes = 32 * 1_024;
/** Memory of a received message without its content, in bytes. */
const messageBytes = 512;

/** The parts of a call that grpc-js does not make public. */
export interface InnerCall {
  readonly stream: ServerHttp2Stream;
  /** Gets each received message with its prefix of five bytes. Returns the content. */
  decompressMessage(framed: Buffer, encoding: string): Buffer | Promise<Buffer>;
}

/** The end of the last decompression of each user. They run one by one, because each can need 4 MiB. */
const decompressions = new WeakMap<Account, Promise<unknown>>();

export class StreamMeter {
  readonly account: Account;
  readonly #use: 'connections' | 'waits';
  /** The stream itself, with its headers. gRPC keeps the request of a call as long as its stream. */
  #ownBytes = 0;
  /** Messages that the server has not handled yet, and those that the client has not accepted. */
  #messageBytes = 0;
  #isClosed = false;

  /** `isExchange`: whether the stream carries many calls. */
  constructor(account: Account, isExchange: boolean) {
    this.account = account;
    this.#use = isExchange ? 'connections' : 'waits';
  }

  /**
   * Begins to count, or returns why the stream must be rejected. Calls `onFull` if the client sends more
   * than the account can hold. Pausing alone would not help, because half a message cannot be freed.
   */
  open(call: GrpcCall, metadata: Metadata, onFull: (why: Failure) => void): Failure | undefined {
    // Any call may be a completion. Those that wait are rejected earlier, when that is known.
    const refusal = this.account.refusal(this.#use, this.#use === 'waits');
    const inner = call as unknown as InnerCall;
    if (refusal !== undefined || inner.stream.destroyed) return refusal;
    this.#addOwn(streamBytes + JSON.stringify(metadata).length);
    let isFull = false;
    const receive = (bytes: number): void => {
      const why = this.account.refusal('messages', true) ?? this.account.refusal(this.#use, true);
      this.addMessage(bytes);
      if (why === undefined || isFull) return;
      isFull = true;
      inner.stream.pause();
      onFull(why);
    };
    inner.stream.prependListener('data', ({ length }: Buffer) => receive(length));
    inner.stream.once('close', () => this.#close());
    const decompress = inner.decompressMessage.bind(inner);
    inner.decompressMessage = async (framed, encoding) => {
      const unpack = async (): Promise<Buffer> => {
        const content = isFull || this.#isClosed ? framed : await decompress(framed, encoding);
        receive(messageBytes + content.length - framed.length);
        return content;
      };
      if (encoding === 'identity') return unpack();
      const content = Promise.allSettled([decompressions.get(this.account)]).then(unpack);
      decompressions.set(this.account, content.then(ignore, ignore));
      return content;
    };
    return undefined;
  }

  /** Call it when the server handles a received message. */
  handled({ length }: Buffer): void {
    this.addMessage(-messageBytes - length);
    if (this.#use === 'waits') this.#addOwn(length);
  }

  /** Counts a message. Call it with the negative size when the client has accepted it. */
  addMessage(bytes: number): void {
    if (this.#isClosed) return;
    this.#messageBytes += bytes;
    this.account.add('messages', bytes);
  }

  #addOwn(bytes: number): void {
    if (this.#isClosed) return;
    this.#ownBytes += bytes;
    this.account.add(this.#use, bytes);
  }

  #close(): void {
    this.#addOwn(-this.#ownBytes);
    this.addMessage(-this.#messageBytes);
    this.#isClosed = true;
  }
}

function ignore(): void {}
