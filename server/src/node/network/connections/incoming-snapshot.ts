/** Receives a snapshot from another node. */
import { status } from '@grpc/grpc-js';
import { malformed } from '@tuplet/proto';
import { assert, InvariantError } from '../../../base/assert.ts';
import { decodeMessage } from '../../../base/wire-fields.ts';
import { readSendSnapshotRequest } from '../../../schema/gen/peer.ts';
import type { IncomingCall } from './incoming-call.ts';

/**
 * Receives a snapshot. It reads the chunks at its own speed and resolves when the whole snapshot is
 * stored. To abort the transfer, it rejects or stops reading. The iteration throws if the sender
 * aborts or the connection breaks. Each chunk is a view of memory that no other code uses.
 */
export type TakeSnapshot = (header: Uint8Array, chunks: AsyncIterable<Uint8Array>) => Promise<void>;

type Piece = IteratorResult<Uint8Array, undefined>;

/** A snapshot being received. It is read at the speed of the iteration. */
export class IncomingSnapshot implements AsyncIterator<Uint8Array, undefined> {
  readonly #call: IncomingCall;
  #waiting: { resolve(piece: Piece): void; reject(error: Error): void } | undefined;
  #bytes = 0;
  #isWhole = false;
  #failure: Error | undefined;

  constructor(call: IncomingCall) {
    this.#call = call;
    call.handTo({
      message: (bytes) => this.#message(bytes),
      // A reset stream ends in the same way as a complete one. So a snapshot is complete only after
      // its last message.
      ended: () => this.#fail(new Error('the sender stopped sending the snapshot')),
      gone: () => this.#fail(new Error('the connection closed before the snapshot was complete')),
    });
  }

  /** Passes the snapshot to `take` and answers the sender. */
  async run(header: Uint8Array, take: TakeSnapshot): Promise<void> {
    try {
      await take(header, { [Symbol.asyncIterator]: () => this });
    } catch (error) {
      // Never swallow an InvariantError: let it crash the process.
      if (error instanceof InvariantError) throw error;
      this.#giveUp();
      return;
    }
    if (!this.#isWhole || this.#failure !== undefined) {
      this.#giveUp();
      return;
    }
    this.#call.send(Buffer.alloc(0));
    this.#call.end(status.OK, 'OK');
  }

  next(): Promise<Piece> {
    assert(this.#waiting === undefined, 'only one chunk can be requested at a time');
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    if (this.#isWhole) return Promise.resolve({ done: true, value: undefined });
    return new Promise((resolve, reject) => {
      this.#waiting = { resolve, reject };
      this.#call.read();
    });
  }

  return(): Promise<Piece> {
    if (!this.#isWhole) this.#giveUp();
    return Promise.resolve({ done: true, value: undefined });
  }

  #giveUp(): void {
    this.#failure ??= new Error('the receiver does not want the snapshot');
    this.#call.end(status.ABORTED, 'the receiver stopped reading the snapshot');
  }

  #message(bytes: Buffer): void {
    try {
      this.#take(bytes);
    } catch (error) {
      this.#fail(error instanceof Error ? error : new Error(String(error)));
      this.#call.end(status.INVALID_ARGUMENT, 'the snapshot is malformed');
    }
  }

  #take(bytes: Buffer): void {
    const { hello, header, piece, totalBytes } = decodeMessage(readSendSnapshotRequest, bytes);
    if (hello !== undefined || header !== undefined) throw malformed('a snapshot has two headers');
    if ((piece === undefined) === (totalBytes === undefined)) {
      throw malformed('a part of a snapshot must be either a piece or the end');
    }
    if (piece !== undefined) {
      this.#bytes += piece.length;
      this.#give({ done: false, value: piece });
      return;
    }
    if (totalBytes !== this.#bytes)
      throw malformed(`a snapshot has ${this.#bytes} bytes, but its end says ${totalBytes}`);
    this.#isWhole = true;
    this.#give({ done: true, value: undefined });
  }

  #give(piece: Piece): void {
    const waiting = this.#waiting;
    this.#waiting = undefined;
    waiting?.resolve(piece);
  }

  #fail(error: Error): void {
    // After a complete snapshot, the end of the stream is not an error.
    if (this.#isWhole) return;
    this.#failure ??= error;
    this.#waiting?.reject(error);
    this.#waiting = undefined;
  }
}
