/** What both ends of a gRPC call share: its frames, its metadata, and the queue of its messages. */
import { GrpcCode } from '@tuplet/proto';
import type { Wire } from './network.ts';

type Headers = Map<string, string | Uint8Array>;

/** Stands for `Metadata` of grpc-js. */
export class CallMetadata {
  readonly headers: Headers;

  constructor(headers: Headers = new Map()) {
    this.headers = headers;
  }

  set(key: string, value: string | Uint8Array): void {
    this.headers.set(key, value);
  }

  get(key: string): (string | Buffer)[] {
    const value = this.headers.get(key);
    if (value === undefined) return [];
    return [typeof value === 'string' ? value : Buffer.from(value)];
  }
}

export interface CallStatus {
  readonly code: number;
  readonly details: string;
  readonly metadata?: CallMetadata | null;
}

export const succeeded: CallStatus = { code: GrpcCode.OK, details: 'OK' };

/** `end`: the sender has no more messages. From the server, it ends the call. */
export type CallFrame =
  | { readonly kind: 'open'; readonly path: string; readonly headers: Headers }
  | { readonly kind: 'message'; readonly bytes: Uint8Array }
  | { readonly kind: 'end'; readonly code: number; readonly details: string; headers?: Headers }
  | { readonly kind: 'cancel' };

export type NumberedFrame = CallFrame & { readonly call: number };

export function sendFrame(wire: Wire, call: number, frame: CallFrame): void {
  wire.send({ ...frame, call });
}

/** Copies the bytes, because a message would otherwise carry the whole buffer around them. */
export function messageFrame(bytes: Uint8Array): CallFrame {
  return { kind: 'message', bytes: new Uint8Array(bytes) };
}

/** Delivers one message for each `read`, and the end after the last message. */
export class CallInbox {
  readonly #messages: Uint8Array[] = [];
  readonly #deliver: (bytes: Buffer) => void;
  #end: (() => void) | undefined;
  #isWanted = false;

  constructor(deliver: (bytes: Buffer) => void) {
    this.#deliver = deliver;
  }

  push(bytes: Uint8Array): void {
    this.#messages.push(bytes);
    this.#flush();
  }

  end(then: () => void): void {
    this.#end = then;
    this.#flush();
  }

  read(): void {
    this.#isWanted = true;
    queueMicrotask(() => this.#flush());
  }

  #flush(): void {
    const bytes = this.#isWanted ? this.#messages.shift() : undefined;
    if (bytes !== undefined) {
      this.#isWanted = false;
      this.#deliver(Buffer.from(bytes.buffer));
    }
    const end = this.#end;
    if (this.#messages.length > 0 || end === undefined) return;
    this.#end = undefined;
    end();
  }
}
