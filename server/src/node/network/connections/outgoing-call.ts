import { type ChannelInterface, Metadata, type StatusObject, status } from '@grpc/grpc-js';

/** The call object that grpc-js's client uses internally, below interceptors and Node streams. */
type GrpcCall = ReturnType<ChannelInterface['createCall']>;

/** Events for the owner of a call. */
export interface OutgoingEvents {
  message(bytes: Buffer): void;
  /** The connection has accepted the last message, so the next one can be sent. */
  taken(): void;
  /**
   * The peer or the network has ended the call. This is the last event. Do not call `cancel` after
   * it.
   */
  ended(ended: StatusObject): void;
}

/**
 * A gRPC stream that this node has opened to another one. Send one message at a time, and the next
 * one after `taken`.
 */
export class OutgoingCall {
  readonly #call: GrpcCall;
  readonly #events: OutgoingEvents;
  #isSending = false;
  #isOver = false;

  constructor(channel: ChannelInterface, path: string, events: OutgoingEvents) {
    this.#events = events;
    this.#call = channel.createCall(path, Number.POSITIVE_INFINITY, null, null, null);
    this.#call.start(new Metadata(), {
      onReceiveMetadata: () => {},
      onReceiveMessage: (bytes: Buffer) => {
        if (this.#isOver) return;
        events.message(bytes);
        this.#call.startRead();
      },
      // Not at once: Node.js can hang if another call is cancelled from here (DESIGN.md).
      onReceiveStatus: (ended) =>
        // biome-ignore lint/style/noRestrictedGlobals: a real socket needs the real event loop, whatever the clock is
        setImmediate(() => {
          if (this.#isOver) return;
          this.#isOver = true;
          events.ended(ended);
        }),
    });
    this.#call.startRead();
  }

  /** Whether the connection has not accepted the last message yet. */
  get isSending(): boolean {
    return this.#isSending;
  }

  send(bytes: Buffer): void {
    this.#isSending = true;
    this.#call.sendMessageWithContext(this.#context, bytes);
  }

  /** Tells the peer that no more messages follow. */
  halfClose(): void {
    this.#call.halfClose();
  }

  /** Ends the call from this side. */
  cancel(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#call.cancelWithStatus(status.CANCELLED, 'the connection was closed');
  }

  readonly #context = {
    callback: (): void => {
      this.#isSending = false;
      if (!this.#isOver) this.#events.taken();
    },
  };
}
