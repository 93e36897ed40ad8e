import { Metadata, type ServerInterceptor, type StatusObject, status } from '@grpc/grpc-js';
import { http2Stream } from '@tuplet/proto/grpc-internals';
import type { Rejection } from './handshake.ts';
import { joinPath, linkPath, rejectionTrailer, sendSnapshotPath } from './peer-service.ts';
import { type GrpcCall, takeCalls } from './raw-grpc-calls.ts';

/** Events for the owner of a call. */
interface IncomingEvents {
  /** A message requested with `read`. */
  message(bytes: Buffer): void;
  /** The caller sends no more messages. This also happens if it cancelled the call. */
  ended(): void;
  /** The call is over. This is the last event. Do not call `end` or `reject` after it. */
  gone(): void;
}

/** The kind of call for each path. */
const kinds: ReadonlyMap<string, IncomingCall['kind']> = new Map([
  [linkPath, 'lane'],
  [sendSnapshotPath, 'snapshot'],
  [joinPath, 'join'],
]);

/**
 * A gRPC stream that another node has opened to this one. It reads only messages that were
 * requested.
 */
export class IncomingCall {
  readonly kind: 'lane' | 'snapshot' | 'join';
  /** The caller's address. All calls of a connection share it, and no others. */
  readonly peer: string;
  readonly #call: GrpcCall;
  #events: IncomingEvents | undefined;
  /** Once the call is over, nothing can be sent. */
  #isOver = false;

  constructor(call: GrpcCall, kind: IncomingCall['kind']) {
    this.#call = call;
    this.kind = kind;
    this.peer = call.getPeer();
  }

  /** Starts the call and requests the first message. */
  start(events: IncomingEvents): void {
    this.#events = events;
    this.#call.start({
      onReceiveMetadata: () => this.#call.startRead(),
      onReceiveMessage: (bytes: Buffer) => {
        if (!this.#isOver) this.#events?.message(bytes);
      },
      onReceiveHalfClose: () => {
        if (!this.#isOver) this.#events?.ended();
      },
      onCancel: () => {
        if (this.#isOver) return;
        this.#isOver = true;
        this.#events?.gone();
      },
    });
  }

  /** Replaces the receiver of events. */
  handTo(events: IncomingEvents): void {
    this.#events = events;
  }

  /**
   * Sets the receive windows of this call's connection and of all its streams. grpc-js has no option for
   * the windows of a server (github.com/grpc/grpc-node/pull/3058).
   */
  setWindows(connectionBytes: number, streamBytes: number): void {
    const { session } = http2Stream(this.#call);
    if (session === undefined || session.destroyed) return;
    session.setLocalWindowSize(connectionBytes);
    session.settings({ initialWindowSize: streamBytes });
  }

  /** Requests the next message. */
  read(): void {
    if (!this.#isOver) this.#call.startRead();
  }

  /** `taken` is called when the connection has accepted the message. */
  send(bytes: Buffer, taken: () => void = () => {}): void {
    if (!this.#isOver) this.#call.sendMessage(bytes, taken);
  }

  end(code: status, details: string): void {
    this.#end({ code, details, metadata: new Metadata() });
  }

  /** Ends the call and tells the caller why it was rejected. */
  reject({ reason, message }: Rejection): void {
    const metadata = new Metadata();
    metadata.set(rejectionTrailer, reason);
    this.#end({ code: status.FAILED_PRECONDITION, details: message, metadata });
  }

  #end(ended: StatusObject): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#call.sendStatus(ended);
  }
}

/** Takes over the calls of `PeerService`. */
export function peerInterceptor(begin: (call: IncomingCall) => void): ServerInterceptor {
  return takeCalls((path, call) => {
    const kind = kinds.get(path);
    return kind && (() => begin(new IncomingCall(call, kind)));
  });
}
