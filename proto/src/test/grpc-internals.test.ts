import { EventEmitter, once } from 'node:events';
import http2 from 'node:http2';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import {
  Client,
  credentials,
  experimental,
  Server,
  ServerCredentials,
  ServerInterceptingCall,
  type ServerInterceptor,
  type ServerUnaryCall,
  type sendUnaryData,
} from '@grpc/grpc-js';
import test, { type ExecutionContext } from 'ava';
import {
  abortableAddress,
  http2Stream,
  ignoreNewStreams,
  setRemoteAddress,
  setResetLimit,
  skipPings,
  takeOverReading,
  watchSockets,
} from '../grpc-internals.ts';

const host = '127.0.0.1';

/** An echo server and its client. `onCall` gets each call, wrapped by an interceptor. */
async function start(t: ExecutionContext, onCall?: (call: ServerInterceptingCall) => void) {
  // If the library has changed, an event may never come.
  t.timeout(30_000);
  const calls: ServerInterceptingCall[] = [];
  const interceptor: ServerInterceptor = (_method, base) => {
    const call = new ServerInterceptingCall(base);
    calls.push(call);
    onCall?.(call);
    return call;
  };
  const server = new Server({ interceptors: [interceptor], 'grpc.keepalive_time_ms': 10 });
  const held = new EventEmitter();
  const handler = ({ request }: ServerUnaryCall<string, string>, answer: sendUnaryData<string>) => {
    if (request === 'hold') held.emit('call', () => answer(null, request));
    else answer(null, request);
  };
  server.register('/t/echo', handler, encode, String, 'unary');
  const injector = server.createConnectionInjector(ServerCredentials.createInsecure());
  const listener = createServer((socket) => injector.injectConnection(socket));
  await once(listener.listen(0, host), 'listening');
  const { port } = listener.address() as AddressInfo;
  const insecure = credentials.createInsecure();
  const client = new Client(`${host}:${port}`, insecure);
  t.teardown(() => {
    client.close();
    server.forceShutdown();
    listener.close();
  });
  /** Starts a call that stays open until `answer`. */
  const hold = async () => {
    const reply = echo(client, 'hold');
    const [answer] = await once(held, 'call');
    const session = calls[0] && http2Stream(calls[0]).session;
    if (session === undefined) throw new Error('the call has no connection');
    return { reply, answer, session };
  };
  return { client, insecure, listener, port, calls, hold };
}

function encode(text: string): Buffer {
  return Buffer.from(text);
}

/** Resolves with the reply, or with the message of the error. */
function echo(client: Client, text: string): Promise<string | undefined> {
  return new Promise((resolve) => {
    client.makeUnaryRequest('/t/echo', encode, String, text, (error, reply) =>
      resolve(error?.message ?? reply),
    );
  });
}

test('a client sees its socket, and how many bytes have arrived on it', async (t) => {
  const { client, insecure } = await start(t);
  let socket: Socket | undefined;
  watchSockets(insecure, (connected) => (socket = connected));
  await echo(client, 'a'.repeat(1_000));
  t.true((socket?.bytesRead ?? 0) > 1_000);
});

test('the signal of a resolved address ends the attempt to connect', async (t) => {
  const { insecure, port } = await start(t);
  const addresses = [abortableAddress({ host, port }, () => AbortSignal.abort())];
  class Resolver {
    static getDefaultAuthority = (): string => host;
    readonly destroy = (): void => undefined;
    readonly updateResolution: () => void;

    constructor(_target: unknown, listener: experimental.ResolverListener) {
      this.updateResolution = () =>
        setImmediate(() => listener({ ok: true, value: [{ addresses }] }, {}, null, ''));
    }
  }
  experimental.registerResolver('aborted', Resolver);
  const client = new Client('aborted:server', insecure);
  t.teardown(() => client.close());
  t.regex(String(await echo(client, 'a')), /operation was aborted/);
});

test('a call reports the address that was set for its socket', async (t) => {
  const { listener, calls, hold } = await start(t);
  listener.prependListener('connection', (socket) => setRemoteAddress(socket, 'local', 7));
  await hold();
  t.is(calls[0]?.getPeer(), 'local:7');
});

test.serial('the limit for resets reaches the HTTP/2 server', (t) => {
  t.plan(1);
  const limit = { streamResetBurst: 3, streamResetRate: 2 };
  const create = http2.createServer;
  t.teardown(() => Object.assign(http2, { createServer: create }));
  Object.assign(http2, {
    createServer: (options: http2.ServerOptions) => {
      t.like(options, limit);
      return create(options);
    },
  });
  const server = new Server();
  setResetLimit(server, limit);
  server.createConnectionInjector(ServerCredentials.createInsecure());
});

test('after reading is taken over, grpc-js gets only the bytes that are passed to it', async (t) => {
  const { client } = await start(t, (call) => {
    const deliver = takeOverReading(call);
    http2Stream(call).on('data', (bytes) => deliver(encode(String(bytes).toUpperCase())));
  });
  t.is(await echo(client, 'abc'), 'ABC');
});

test('a connection that ignores new streams starts no call, and finishes its open one', async (t) => {
  const { client, calls, hold } = await start(t);
  const { reply, answer, session } = await hold();
  ignoreNewStreams(session);
  void echo(client, 'ignored');
  await once(session, 'stream');
  answer();
  t.is(await reply, 'hold');
  t.is(calls.length, 1);
});

test('with skipped pings, a closing connection finishes its open call', async (t) => {
  const { hold } = await start(t);
  const { reply, answer, session } = await hold();
  skipPings(session);
  session.close();
  // grpc-js only sends the second ping if the first one has succeeded.
  let pings = 0;
  session.ping = new Proxy(session.ping, {
    apply: (...call) => {
      pings += 1;
      if (pings === 2) answer();
      return Reflect.apply(...call);
    },
  });
  t.is(await reply, 'hold');
});
