/**
 * The fake server behind real gRPC: Exchange, DescribeSpace, and a Notify that the test defines.
 */
import { Buffer } from 'node:buffer';
import {
  status as codes,
  Metadata,
  Server,
  ServerCredentials,
  type ServerDuplexStream,
  type ServerUnaryCall,
  type ServerWritableStream,
  type sendUnaryData,
} from '@grpc/grpc-js';
import { type ErrorReason, encodeStatus, STATUS_TRAILER } from '@tuplet/proto';
import { DescribeSpaceRequest, DescribeSpaceResponse, NotifyRequest } from '@tuplet/proto/contract';
import { nodeClock } from '../src/grpc/clock.ts';
import { FakeServer } from './fake-server.ts';

const serialize = (bytes: Uint8Array): Buffer =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
const deserialize = (bytes: Buffer): Uint8Array => bytes;

type NotifyCall = ServerWritableStream<Uint8Array, Uint8Array>;

export interface GrpcFake {
  readonly url: string;
  readonly space: FakeServer;
  /** The decoded requests of Notify, in order. */
  readonly notifies: NotifyRequest[];
  /** The behaviour of Notify for each call in turn; the last one is used for all subsequent calls. */
  onNotify: ((call: NotifyCall) => void)[];
  /** The answer of DescribeSpace. */
  readonly spaces: Map<string, { id: number; mapEpoch: number }>;
  /** Number of DescribeSpace calls. */
  described: number;
  /** Whether DescribeSpace gets no answer, as from a process that hangs. */
  isSilent: boolean;
  /** How long DescribeSpace takes, in ms. */
  describeMs: number;
  /** Whether Exchange is rejected, as for a client without a token. */
  isLocked: boolean;
  /**
   * Ends all Exchange streams, by default like a crash. Other codes come from a proxy, because they
   * have no details of Tuplet.
   */
  breakAll(code?: codes): void;
  stop(): void;
}

export function failWith(call: Pick<NotifyCall, 'emit'>, reason: ErrorReason, code: codes): void {
  const metadata = new Metadata();
  metadata.set(STATUS_TRAILER, serialize(encodeStatus({ reason, message: 'by the test' })));
  call.emit('error', { code, details: 'by the test', metadata });
}

function exchange(fake: GrpcFake, ended: { readonly code: codes }) {
  return (call: ServerDuplexStream<Uint8Array, Uint8Array>): void => {
    if (fake.isLocked) {
      failWith(call, 'UNAUTHENTICATED', codes.UNAUTHENTICATED);
      return;
    }
    const channel = fake.space.connect({
      message: (bytes) => {
        call.write(bytes);
      },
      drained: () => {},
      closed: () => {
        const metadata = new Metadata();
        call.emit('error', { ...ended, details: 'broken', metadata });
      },
    });
    call.on('data', (bytes: Uint8Array) => channel.send(bytes));
    call.on('end', () => call.end());
    call.on('cancelled', () => channel.close());
    call.on('error', () => channel.close());
  };
}

function describe(fake: GrpcFake) {
  return (
    call: ServerUnaryCall<Uint8Array, Uint8Array>,
    answer: sendUnaryData<Uint8Array>,
  ): void => {
    // `connect` asks whether this is a Tuplet server.
    const isGreeting = call.request.length === 0;
    if (!isGreeting) fake.described += 1;
    if (isGreeting) answerTo(call, answer);
    else if (!fake.isSilent) setTimeout(() => answerTo(call, answer), fake.describeMs);
  };
  function answerTo(
    call: ServerUnaryCall<Uint8Array, Uint8Array>,
    answer: sendUnaryData<Uint8Array>,
  ): void {
    const { name } = DescribeSpaceRequest.decode(call.request);
    const space = fake.spaces.get(name);
    if (space !== undefined) {
      const { id, mapEpoch } = space;
      answer(null, DescribeSpaceResponse.encode({ space: { name, id }, mapEpoch, partitions: 1 }));
      return;
    }
    const metadata = new Metadata();
    const bytes = encodeStatus({ reason: 'SPACE_NOT_FOUND', message: `no space ${name}` });
    metadata.set(STATUS_TRAILER, serialize(bytes));
    answer({ code: codes.NOT_FOUND, details: `no space ${name}`, metadata });
  }
}

const method = { requestSerialize: serialize, requestDeserialize: deserialize } as const;
const answers = { responseSerialize: serialize, responseDeserialize: deserialize } as const;

/** Starts it, by default on a free loopback port. */
export async function startGrpcFake(address = '127.0.0.1:0'): Promise<GrpcFake> {
  const space = new FakeServer(nodeClock());
  // Sessions must not expire on a machine that is busy for longer than the default lease.
  space.leaseMs = 3_600_000;
  // The lowest limit of streams that HTTP/2 peers should set (RFC 9113 §6.5.2), as many proxies do.
  const server = new Server({ 'grpc.max_concurrent_streams': 100 });
  const port = await new Promise<number>((resolve, reject) => {
    server.bindAsync(address, ServerCredentials.createInsecure(), (error, bound) =>
      error === null ? resolve(bound) : reject(error),
    );
  });
  const ended = { code: codes.UNAVAILABLE };
  const fake: GrpcFake = {
    url: `tuplet://127.0.0.1:${port}`,
    space,
    notifies: [],
    onNotify: [],
    spaces: new Map([['jobs', { id: 3, mapEpoch: 1 }]]),
    described: 0,
    isSilent: false,
    describeMs: 0,
    isLocked: false,
    breakAll: (code = codes.UNAVAILABLE) => {
      ended.code = code;
      for (const connection of space.connections) if (connection.isOpen) connection.break();
    },
    stop: () => server.forceShutdown(),
  };
  const stream = { ...method, ...answers, requestStream: true, responseStream: true };
  server.addService(
    {
      exchange: { ...stream, path: '/tuplet.v1.SessionService/Exchange' },
      notify: { ...stream, requestStream: false, path: '/tuplet.v1.TupleSpaceService/Notify' },
    },
    {
      exchange: exchange(fake, ended),
      notify: (call: NotifyCall) => {
        fake.notifies.push(NotifyRequest.decode(call.request));
        const run = fake.onNotify.length > 1 ? fake.onNotify.shift() : fake.onNotify[0];
        run?.(call);
      },
    },
  );
  const unary = { ...method, ...answers, requestStream: false, responseStream: false };
  server.addService(
    { describeSpace: { ...unary, path: '/tuplet.v1.AdminService/DescribeSpace' } },
    { describeSpace: describe(fake) },
  );
  return fake;
}
