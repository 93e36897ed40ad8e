/** A bare gRPC client for tests: grpc-js and our codecs, without retries. */
import {
  type ChannelCredentials,
  Client,
  type ClientDuplexStream,
  type ClientReadableStream,
  type ClientUnaryCall,
  credentials,
  Metadata,
  type ServiceError,
} from '@grpc/grpc-js';
import {
  type Codec,
  decodeStatus,
  encodeValue,
  GrpcCode,
  type Method,
  type ReceivedFailure,
  readStatus,
  STATUS_TRAILER,
} from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import { Transcript } from './transcript.ts';

/** The details of a failed call, from `grpc-status-details-bin`. */
export interface CallFailure extends ReceivedFailure {
  readonly grpcCode: number;
}

/** A running unary call. */
export interface Pending<Response> {
  readonly answer: Promise<Response>;
  cancel(): void;
}

/** The methods that programs use, of all services. */
export const methods: typeof contract.TupleSpaceService.methods &
  typeof contract.GridService.methods &
  typeof contract.JobService.methods &
  typeof contract.SessionService.methods = {
  ...contract.TupleSpaceService.methods,
  ...contract.GridService.methods,
  ...contract.JobService.methods,
  ...contract.SessionService.methods,
};

/** A request that commits these changes. */
export function committing(
  space: string,
  ...kinds: contract.ChangeInit['kind'][]
): contract.CommitRequestInit {
  return { space, transaction: { changes: kinds.map((kind) => ({ kind })) } };
}

/** A change that adds 1 to a field. */
export function adding(template: Uint8Array, field = 1): contract.ChangeInit['kind'] {
  return { kind: 'increment', value: { template, fieldIndex: field, delta: encodeValue(1) } };
}

/** One connection to a server. */
export class BareClient {
  readonly #client: Client;
  readonly #metadata: Metadata = new Metadata();
  readonly #streams: { cancel(): void }[] = [];

  /** `token`: sent with each call. */
  constructor(
    address: string,
    token?: string,
    security: ChannelCredentials = credentials.createInsecure(),
  ) {
    if (token !== undefined) this.#metadata.set('authorization', `Bearer ${token}`);
    this.#client = new Client(address, security, {
      'grpc.use_local_subchannel_pool': 1,
      'grpc.max_receive_message_length': 8 * 1024 * 1024,
    });
  }

  close(): void {
    for (const stream of this.#streams) stream.cancel();
    this.#client.close();
  }

  /** Makes a unary call. */
  begin<Request, RequestInit, Response, ResponseInit>(
    method: Method<Request, RequestInit, Response, ResponseInit>,
    request: RequestInit,
    deadlineMs?: number,
  ): Pending<Response> {
    let call: ClientUnaryCall | undefined;
    const options = deadlineMs === undefined ? {} : { deadline: Date.now() + deadlineMs };
    const answer = new Promise<Response>((resolve, reject) => {
      call = this.#client.makeUnaryRequest(
        method.path,
        serializer(method.request),
        (bytes: Buffer) => method.response.decode(bytes),
        request,
        this.#metadata,
        options,
        (error, response) => {
          if (error !== null) reject(error);
          else if (response !== undefined) resolve(response);
        },
      );
    });
    // A cancelled call's answer may stay unread.
    answer.catch(() => undefined);
    return { answer, cancel: () => call?.cancel() };
  }

  /** Makes a unary call and waits for its answer. */
  call<Request, RequestInit, Response, ResponseInit>(
    method: Method<Request, RequestInit, Response, ResponseInit>,
    request: RequestInit,
    deadlineMs?: number,
  ): Promise<Response> {
    return this.begin(method, request, deadlineMs).answer;
  }

  /** The failure of a call; throws if the call succeeds. */
  async failure<Request, RequestInit, Response, ResponseInit>(
    method: Method<Request, RequestInit, Response, ResponseInit>,
    request: RequestInit,
  ): Promise<CallFailure> {
    try {
      await this.call(method, request);
    } catch (error) {
      return failureOf(error as ServiceError);
    }
    throw new Error('the call did not fail');
  }

  /** Makes a call that names its space by id, as only an Exchange can. Resolves with its failure, if any. */
  async byId(
    space: Pick<contract.CallInit, 'spaceId' | 'mapEpoch'>,
    request: contract.CallRequestInit,
  ): Promise<ReceivedFailure | undefined> {
    const exchange = this.exchange();
    exchange.send({ callId: 1, ...space, request });
    const reply = await exchange.reply(1);
    exchange.stream.end();
    return reply?.kind === 'error' ? readStatus(reply.value) : undefined;
  }

  exchange(): ExchangeClient {
    const stream = this.#client.makeBidiStreamRequest(
      methods.exchange.path,
      serializer(methods.exchange.request),
      (bytes: Buffer) => methods.exchange.response.decode(bytes),
      this.#metadata,
    );
    this.#streams.push(stream);
    return new ExchangeClient(stream);
  }

  work(deadlineMs: number): ClientDuplexStream<contract.WorkRequestInit, contract.WorkResponse> {
    const { path, request, response } = contract.WorkerService.methods.work;
    return this.#client.makeBidiStreamRequest(
      path,
      serializer(request),
      (bytes: Buffer) => response.decode(bytes),
      this.#metadata,
      { deadline: Date.now() + deadlineMs },
    );
  }

  notify(request: contract.NotifyRequestInit): NotifyClient {
    const stream = this.#client.makeServerStreamRequest(
      methods.notify.path,
      serializer(methods.notify.request),
      (bytes: Buffer) => methods.notify.response.decode(bytes),
      request,
      this.#metadata,
    );
    this.#streams.push(stream);
    return new NotifyClient(stream);
  }

  /** Makes a call of any kind, and records all that the server sends. A stream of requests stays open. */
  record(method: { path: string; requestStream: boolean }, request: Uint8Array): Transcript {
    const stream = this.#client.makeBidiStreamRequest(
      method.path,
      (bytes: Uint8Array) => Buffer.from(bytes),
      (bytes: Buffer) => bytes,
      this.#metadata,
    );
    this.#streams.push(stream);
    stream.write(request);
    if (!method.requestStream) stream.end();
    return new Transcript(stream);
  }

  /** Makes a call of any kind. Resolves with its first message, or rejects with its error. */
  first(method: { readonly path: string }, request: Uint8Array): Promise<Buffer | undefined> {
    const stream = this.#client.makeServerStreamRequest(
      method.path,
      (bytes: Uint8Array) => Buffer.from(bytes),
      (bytes: Buffer) => bytes,
      request,
      this.#metadata,
    );
    return new Promise((resolve, reject) => {
      stream.on('error', reject);
      stream.on('end', () => resolve(undefined));
      stream.on('data', (message: Buffer) => {
        resolve(message);
        stream.cancel();
      });
    });
  }
}

/** One Exchange: sends batches, and returns replies by call. */
export class ExchangeClient {
  readonly stream: ClientDuplexStream<contract.ExchangeRequestInit, contract.ExchangeResponse>;
  /** Sizes of the received batches. */
  readonly batches: number[] = [];
  readonly #replies: Map<number, contract.ReplyResponse | null> = new Map();
  readonly #waiting: Map<number, (reply: contract.ReplyResponse | null) => void> = new Map();
  readonly ended: Promise<ServiceError | undefined>;

  constructor(stream: ClientDuplexStream<contract.ExchangeRequestInit, contract.ExchangeResponse>) {
    this.stream = stream;
    stream.on('data', (message: contract.ExchangeResponse) => {
      this.batches.push(message.replies.length);
      for (const { callId, response } of message.replies) {
        const waiting = this.#waiting.get(callId);
        this.#waiting.delete(callId);
        if (waiting === undefined) this.#replies.set(callId, response);
        else waiting(response);
      }
    });
    this.ended = new Promise((resolve) => {
      stream.on('error', (error: ServiceError) => resolve(error));
      stream.on('end', () => resolve(undefined));
    });
  }

  send(...calls: contract.CallInit[]): void {
    this.stream.write({ calls });
  }

  reply(callId: number): Promise<contract.ReplyResponse | null> {
    const reply = this.#replies.get(callId);
    if (reply !== undefined) return Promise.resolve(reply);
    return new Promise((resolve) => this.#waiting.set(callId, resolve));
  }
}

/** One notify stream: its messages in order. */
export class NotifyClient {
  readonly stream: ClientReadableStream<contract.NotifyResponse>;
  readonly events: contract.Event[] = [];
  readonly cursors: { readonly cursor: Uint8Array; readonly after: number }[] = [];
  readonly failed: Promise<CallFailure>;
  #wake: () => void = () => undefined;

  constructor(stream: ClientReadableStream<contract.NotifyResponse>) {
    this.stream = stream;
    stream.on('data', ({ events, cursor }: contract.NotifyResponse) => {
      this.events.push(...events);
      if (cursor.length > 0)
        this.cursors.push({ cursor: cursor.slice(), after: this.events.length });
      this.#wake();
    });
    this.failed = new Promise((resolve) => {
      stream.on('error', (error: ServiceError) => {
        // A cancellation by the test is not a failure.
        if (error.code !== GrpcCode.CANCELLED) resolve(failureOf(error));
      });
    });
  }

  /** Resolves when the condition holds. */
  async until(condition: () => boolean): Promise<void> {
    while (!condition()) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }
}

/** The details in a gRPC error. */
export function failureOf(error: ServiceError): CallFailure {
  const [bytes] = error.metadata?.get(STATUS_TRAILER) ?? [];
  const failure = bytes instanceof Buffer ? decodeStatus(bytes) : undefined;
  if (failure === undefined) throw error;
  return { ...failure, grpcCode: error.code };
}

function serializer<Init>(codec: Codec<unknown, Init>): (message: Init) => Buffer {
  return (message) => Buffer.from(codec.encode(message));
}
