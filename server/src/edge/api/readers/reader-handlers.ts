/** Handles the calls of ReaderService: decodes them, checks rights, and sends their answers. */
import type { ServerWritableStream } from '@grpc/grpc-js';
import * as contract from '@tuplet/proto/contract';
import type { Cancel, Clock } from '../../../base/environment.ts';
import type { CallId, PartitionId } from '../../../base/ids.ts';
import type { Slices } from '../../../base/time-slices.ts';
import { type Failure, isFailure } from '../../../node/router/failure.ts';
import type { Answer, AnswerListener, SpaceRef } from '../../../node/router/request.ts';
import type { Router } from '../../../node/router/router.ts';
import type { Caller } from '../../access/caller.ts';
import { callerOf } from '../authenticate.ts';
import { RejectedError, receivedBytes, spaceOf } from '../decode.ts';
import { type Receiver, receiverOf, type UnsentBytes } from '../limits/unsent-bytes.ts';
import type { SendAway } from '../lost-quorum.ts';
import { failureOf, grpcErrorOf, isRejection } from '../status.ts';
import { type ReaderClient, readerMethods } from './reader-methods.ts';

/** What these calls use of their gateway. */
export interface ReaderPorts {
  readonly router: Router;
  readonly clock: Clock;
  readonly unsent: UnsentBytes;
  readonly slices: Slices;
  /** The open streams. They are ended if the node loses quorum. */
  readonly streams: Set<SendAway>;
  /** Logs an internal error. */
  failed(error: unknown): void;
}

type Stream = ServerWritableStream<Buffer, Buffer>;
type Name = keyof typeof contract.ReaderService.methods;

const apart: Failure = {
  reason: 'NO_LEADER',
  message: 'this node has lost quorum; try another node',
};

/** Returns the handler of a method. Over the network, a unary reply is a stream of one message. */
export function readerHandler(ports: ReaderPorts, name: Name): (stream: Stream) => void {
  return (stream) => {
    const call = new OpenReaderCall(ports, stream);
    call.serve(name).then(
      () => call.end(),
      (error: unknown) => {
        if (!isRejection(error)) ports.failed(error);
        call.end(failureOf(error));
      },
    );
  };
}

/** One call of a client. After it has ended, its open requests never get an answer. */
class OpenReaderCall implements SendAway {
  readonly #ports: ReaderPorts;
  readonly #stream: Stream;
  readonly #caller: Caller | undefined;
  readonly #asked = new Set<CallId>();
  readonly #timers = new Set<Cancel>();
  #unsentBytes = 0;
  readonly #receiver: Receiver;
  #isOver = false;

  constructor(ports: ReaderPorts, stream: Stream) {
    this.#ports = ports;
    this.#stream = stream;
    this.#caller = callerOf(stream.metadata);
    this.#receiver = receiverOf(this.#caller, stream.getPeer());
    stream.on('cancelled', () => this.#close());
    stream.on('close', () => this.#close());
  }

  async serve(name: Name): Promise<void> {
    const method = contract.ReaderService.methods[name];
    const request = method.request.decode(receivedBytes(this.#stream.request), 'reject');
    const ref = spaceOf('reader' in request ? (request.reader?.space ?? null) : request.space);
    const rejection = this.#caller?.rejectionOf(name, ref);
    if (rejection !== undefined) throw new RejectedError(rejection);
    const { spaces } = this.#ports.router;
    const failure = await new Promise<Failure | undefined>((done) => spaces.settle(ref, done));
    const space = failure ?? spaces.resolve(ref);
    if (isFailure(space)) throw new RejectedError(space);
    if (this.#isOver) return;
    if (name === 'openReader') this.#ports.streams.add(this);
    // By name, because the version of the map can change while the call is open.
    const named = { name: space.record.name };
    await readerMethods[name](request as never, {
      space,
      user: this.#caller?.owner?.name,
      ask: (partition, request) => this.#ask(named, partition, request),
      send: (message: unknown) => this.#send(method.response.encode(message as never)),
      inTurn: (bytes, work) => this.#inTurn(bytes, work),
      pause: (ms) => this.#pause(ms),
    });
  }

  sendAway(): boolean {
    const wasOpen = !this.#isOver;
    this.end(apart);
    return wasOpen;
  }

  end(failure?: Failure): void {
    if (this.#isOver) return;
    this.#close();
    if (failure === undefined) this.#stream.end();
    else this.#stream.emit('error', grpcErrorOf(failure));
  }

  #ask(
    space: SpaceRef,
    partition: PartitionId,
    request: Parameters<ReaderClient['ask']>[1],
  ): ReturnType<ReaderClient['ask']> {
    return new Promise((resolve, reject) => {
      if (this.#isOver) return;
      let number = 0;
      let isAnswered = false;
      const answered = (answer: Answer): void => {
        isAnswered = true;
        this.#asked.delete(number);
        if (isFailure(answer)) reject(new RejectedError(answer));
        else if (answer.kind === 'readers') resolve(answer);
        else reject(new Error(`a call about readers got the answer ${answer.kind}`));
      };
      const listener: AnswerListener = Object.assign(answered, { isInternal: true });
      const owner = this.#caller?.owner;
      const waitMs = request.kind === 'watch' ? Number.POSITIVE_INFINITY : 0;
      const routed = { space, partition, user: owner?.name, request, waitMs };
      number = this.#ports.router.call({ kind: 'reader', ...routed }, listener, 0, owner);
      if (!isAnswered) this.#asked.add(number);
    });
  }

  #send({ buffer, byteOffset, length }: Uint8Array): Promise<void> {
    return new Promise((resolve) => {
      if (this.#isOver) return;
      this.#reserve(length);
      this.#stream.write(Buffer.from(buffer, byteOffset, length), () => {
        this.#sent();
        resolve();
      });
    });
  }

  #inTurn<Result>(bytes: number, work: () => Result): Promise<Result> {
    return new Promise((resolve, reject) => {
      if (this.#isOver) return;
      this.#reserve(bytes);
      this.#ports.slices.soon(() => {
        this.#sent();
        try {
          if (!this.#isOver) resolve(work());
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  /** Counts bytes as an unsent reply until `#sent`. Throws RejectedError if there are too many. */
  #reserve(bytes: number): void {
    const { unsent } = this.#ports;
    const rejection = unsent.rejection(this.#receiver, bytes);
    if (rejection !== undefined) throw new RejectedError(rejection);
    unsent.add(this.#receiver, bytes);
    this.#unsentBytes = bytes;
  }

  #sent(): void {
    if (this.#unsentBytes > 0) this.#ports.unsent.remove(this.#receiver, this.#unsentBytes);
    this.#unsentBytes = 0;
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => {
      if (this.#isOver) return;
      const cancel = this.#ports.clock.after(ms, () => {
        this.#timers.delete(cancel);
        resolve();
      });
      this.#timers.add(cancel);
    });
  }

  #close(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#sent();
    this.#ports.streams.delete(this);
    for (const cancel of this.#timers) cancel();
    this.#ports.router.abandonAll([...this.#asked]);
  }
}
