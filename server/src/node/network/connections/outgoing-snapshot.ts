/** Sends snapshots to another node, a few at a time. */
import { status } from '@grpc/grpc-js';
import { assert } from '../../../base/assert.ts';
import { groupMax } from '../../../base/limits.ts';
import { type SendSnapshotRequest, writeSendSnapshotRequest } from '../../../schema/gen/peer.ts';
import type { OutgoingCall } from './outgoing-call.ts';
import type { PeerClient } from './peer-client.ts';
import { encodeBuffer } from './peer-codec.ts';
import { linkSnapshotsAtOnce } from './peer-server.ts';

/**
 * Maximum size of a part of a snapshot in a message to a peer, in bytes. This takes 2 ms on a
 * gigabit network.
 */
const linkPieceBytesMax = 256 * 1_024;

/**
 * The outcome of a transfer. `arrived`: the receiver has stored the whole snapshot. `lost`: it may
 * or may not have.
 */
export type SnapshotEnd = 'arrived' | 'lost';

export interface SnapshotSource {
  /** The header. It must not be empty. */
  readonly header: Uint8Array;
  /** Read as fast as the connection accepts them. `return` is called when the transfer ends. */
  readonly chunks: AsyncIterable<Uint8Array>;
}

/** The transfer of one snapshot. */
class OutgoingSnapshot {
  readonly #source: SnapshotSource;
  readonly #onEnd: (end: SnapshotEnd) => void;
  #call: OutgoingCall | undefined;
  #taken: (() => void) | undefined;
  #isAnswered = false;
  #isOver = false;

  constructor(source: SnapshotSource, onEnd: (end: SnapshotEnd) => void) {
    this.#source = source;
    this.#onEnd = onEnd;
  }

  async begin(client: PeerClient): Promise<void> {
    this.#call = client.openSnapshot({
      message: () => {
        this.#isAnswered = true;
      },
      taken: () => this.#proceed(),
      ended: ({ code }) => this.#end(code === status.OK && this.#isAnswered ? 'arrived' : 'lost'),
    });
    const { header, chunks } = this.#source;
    let totalBytes = 0;
    try {
      await this.#send({ hello: client.snapshotHello, header });
      for await (const chunk of chunks) {
        totalBytes += chunk.length;
        await this.#sendChunk(chunk);
        if (this.#isOver) return;
      }
    } catch {
      // Reading the source has failed. The source has already reported the error to its owner.
      this.lose();
      return;
    }
    await this.#send({ totalBytes });
    if (!this.#isOver) this.#call.halfClose();
  }

  /** Aborts the transfer. */
  lose(): void {
    this.#end('lost');
  }

  async #sendChunk(chunk: Uint8Array): Promise<void> {
    for (let at = 0; at < chunk.length && !this.#isOver; at += linkPieceBytesMax) {
      await this.#send({ piece: chunk.subarray(at, at + linkPieceBytesMax) });
    }
  }

  /** Resolves when the connection has accepted the part, or when the transfer is over. */
  #send(part: SendSnapshotRequest): Promise<void> {
    if (this.#isOver) return Promise.resolve();
    return new Promise((resolve) => {
      this.#taken = resolve;
      this.#call?.send(encodeBuffer(writeSendSnapshotRequest, part));
    });
  }

  #proceed(): void {
    const taken = this.#taken;
    this.#taken = undefined;
    taken?.();
  }

  #end(end: SnapshotEnd): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#call?.cancel();
    this.#proceed();
    this.#onEnd(end);
  }
}

/** All snapshots of one connection. A limited number is sent at once; the others wait. */
export class OutgoingSnapshots {
  readonly #client: PeerClient;
  readonly #running: Set<OutgoingSnapshot> = new Set();
  readonly #waiting: Set<OutgoingSnapshot> = new Set();
  #isOver = false;

  constructor(client: PeerClient) {
    this.#client = client;
  }

  send(source: SnapshotSource): Promise<SnapshotEnd> {
    assert(source.header.length > 0, 'a snapshot must have a header');
    if (this.#isOver || this.#waiting.size > groupMax) return Promise.resolve('lost');
    return new Promise((resolve) => {
      const snapshot = new OutgoingSnapshot(source, (end) => {
        this.#running.delete(snapshot);
        this.#waiting.delete(snapshot);
        this.#beginNext();
        resolve(end);
      });
      this.#waiting.add(snapshot);
      this.#beginNext();
    });
  }

  /** Aborts all transfers. */
  close(): void {
    this.#isOver = true;
    for (const snapshot of [...this.#running, ...this.#waiting]) snapshot.lose();
  }

  #beginNext(): void {
    if (this.#isOver) return;
    for (const snapshot of this.#waiting) {
      if (this.#running.size === linkSnapshotsAtOnce) return;
      this.#waiting.delete(snapshot);
      this.#running.add(snapshot);
      void snapshot.begin(this.#client);
    }
  }
}
