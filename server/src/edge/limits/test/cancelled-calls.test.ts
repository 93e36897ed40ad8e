import type { Http2Session } from 'node:http2';
import { setImmediate as turn } from 'node:timers/promises';
import {
  Client,
  credentials,
  Server,
  ServerCredentials,
  type ServerInterceptor,
  type ServerUnaryCall,
  type sendUnaryData,
} from '@grpc/grpc-js';
import { http2Stream } from '@tuplet/proto/grpc-internals';
import test, { type ExecutionContext } from 'ava';
import { drain, limitResets } from '../cancelled-calls.ts';

type Answer = sendUnaryData<Buffer>;
type Call = ServerUnaryCall<Buffer, Buffer>;

/** A connection, as grpc-js pings it. */
interface Pinged extends Omit<Http2Session, 'ping'> {
  ping(done: (error: Error | null) => void): boolean;
}

const same = (bytes: Buffer): Buffer => bytes;
const nothing = Buffer.alloc(0);

/** A server that answers `/t/now` at once, and `/t/wait` when the test says so. */
async function start(t: ExecutionContext) {
  const sessions = new Set<Http2Session>();
  const seen: ServerInterceptor = (_method, call) => {
    const stream = http2Stream(call);
    if (stream.session !== undefined) sessions.add(stream.session);
    return call as never;
  };
  const server = new Server({
    interceptors: [seen],
    // So short that the test sees a ping soon. The timeout allows for a busy machine.
    'grpc.keepalive_time_ms': 50,
    'grpc.keepalive_timeout_ms': 60_000,
  });
  limitResets(server);
  const waiting: Answer[] = [];
  let cancelled = 0;
  const method = (path: string) => ({
    ...{ path, requestStream: false, responseStream: false },
    ...{ requestSerialize: same, requestDeserialize: same },
    ...{ responseSerialize: same, responseDeserialize: same },
  });
  server.addService(
    { now: method('/t/now'), wait: method('/t/wait') },
    {
      now: (_call: Call, answer: Answer) => answer(null, nothing),
      wait: (call: Call, answer: Answer) => {
        waiting.push(answer);
        call.on('cancelled', () => (cancelled += 1));
      },
    },
  );
  const port = await new Promise<number>((resolve, reject) =>
    server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, bound) =>
      error === null ? resolve(bound) : reject(error),
    ),
  );
  const client = new Client(`127.0.0.1:${port}`, credentials.createInsecure());
  t.teardown(() => {
    client.close();
    server.forceShutdown();
  });
  const begin = (path: string) => {
    let cancel = (): void => undefined;
    const ended = new Promise<string>((resolve) => {
      const call = client.makeUnaryRequest(path, same, same, nothing, (error) =>
        resolve(error?.message ?? 'OK'),
      );
      cancel = () => call.cancel();
    });
    return { ended, cancel };
  };
  /** Cancels calls that the server has received. */
  const cancelMany = async (count: number): Promise<void> => {
    const [received, ended] = [waiting.length + count, cancelled + count];
    const calls = Array.from({ length: count }, () => begin('/t/wait'));
    while (waiting.length < received) await turn();
    for (const call of calls) call.cancel();
    while (cancelled < ended) await turn();
  };
  return { sessions, waiting, begin, cancelMany };
}

test('an open call outlives the drain of its connection', async (t) => {
  const { sessions, waiting, begin } = await start(t);
  const open = begin('/t/wait');
  while (waiting.length === 0) await turn();
  const [first] = sessions as Set<Pinged>;
  const [answer] = waiting;
  if (first === undefined) throw new Error('the server has no connection');
  drain(first as Http2Session);
  while (sessions.size === 1) t.is(await begin('/t/now').ended, 'OK');
  // The client has begun to close the first one. The server must not take it for broken.
  while (!first.closed && !first.destroyed) await turn();
  const ping = first.ping.bind(first);
  const pinged = new Promise<void>((resolve) => {
    first.ping = (done) => {
      setImmediate(resolve);
      return ping(done);
    };
  });
  await Promise.race([pinged, open.ended]);
  answer?.(null, nothing);
  t.is(await open.ended, 'OK');
});

test('a client that cancels 2,000 calls keeps its connection', async (t) => {
  const { sessions, waiting, begin, cancelMany } = await start(t);
  const open = begin('/t/wait');
  while (waiting.length === 0) await turn();
  for (let round = 0; round < 8; round += 1) await cancelMany(250);
  waiting[0]?.(null, nothing);
  t.is(await open.ended, 'OK');
  t.is(sessions.size, 1);
});
