import { Writer } from '@tuplet/proto';
import { type CallRequestInit, ExchangeRequest } from '@tuplet/proto/contract';
import { envelopeBytesMax } from './envelope.ts';

/** Combines calls into as few messages as the size limit allows, and sends them. */
export class CallBatcher {
  readonly #writer = new Writer(16_384);
  readonly #send: (bytes: Uint8Array) => boolean;
  readonly #messageBytesMax: number;
  #isTopologyWanted = false;

  /** `send` accepts a message. It returns false if no more can follow now. */
  constructor(send: (bytes: Uint8Array) => boolean, messageBytesMax: number) {
    this.#send = send;
    this.#messageBytesMax = messageBytesMax;
  }

  /** Whether there is something to send. */
  get isDue(): boolean {
    return this.#isTopologyWanted || this.#writer.position > 0;
  }

  /** Requests the topology with the next message. */
  wantTopology(): void {
    this.#isTopologyWanted = true;
  }

  /**
   * Returns true if a call of this size can be written now. If the message would become too large,
   * first sends the collected calls. Returns false if the channel accepts no more.
   */
  room(requestBytes: number): boolean {
    const size = this.#writer.position;
    if (size === 0 || size + requestBytes + envelopeBytesMax <= this.#messageBytesMax) return true;
    return this.finish();
  }

  /** Adds a call, after `room` has returned true. Protobuf merges messages that follow each other. */
  add(callId: number, request: CallRequestInit): void {
    ExchangeRequest.write(this.#writer, { calls: [{ callId, request }] });
  }

  /** Sends the collected calls. Returns false if no more messages can follow now. */
  finish(): boolean {
    if (!this.isDue) return true;
    if (this.#isTopologyWanted) ExchangeRequest.write(this.#writer, { topology: true });
    this.#isTopologyWanted = false;
    const message = this.#writer.finish();
    this.#writer.reset();
    return this.#send(message);
  }

  /** Drops the collected calls. */
  clear(): void {
    this.#writer.reset();
    this.#isTopologyWanted = false;
  }
}
