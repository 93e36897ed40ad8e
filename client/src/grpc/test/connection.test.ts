import { once } from 'node:events';
import {
  type AddressInfo,
  connect as connectSocket,
  createServer,
  type Server,
  type Socket,
} from 'node:net';
import { status as codes, credentials } from '@grpc/grpc-js';
import { DescribeSpaceRequest, NotifyResponse } from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import { startFrozen } from '../../../test/frozen-server.ts';
import { failWith, type GrpcFake, startGrpcFake } from '../../../test/grpc-server.ts';
import { TupletError } from '../../base/error.ts';
import { Connection, Dialer, firstServer } from '../connection.ts';
import { DialedClient } from '../dialed-client.ts';

const path = '/tuplet.v1.TupleSpaceService/Notify';
const nobody = { message: () => {}, drained: () => {}, closed: () => {} };
const dialer = new Dialer({ tls: undefined });
const quiet = (): void => {};

async function start(t: ExecutionContext, count = 2) {
  const fakes = [await startGrpcFake(), await startGrpcFake()] as const;
  const addresses = fakes.slice(0, count).map(({ url }) => url.replace('tuplet://', ''));
  const connection = new Connection(addresses, dialer, dialer.dial(addresses[0] ?? ''));
  t.teardown(() => {
    connection.close();
    for (const fake of fakes) fake.stop();
  });
  return { fakes, connection };
}

/** A server that sends its cursor and then stays silent. */
function sendOnlyCursor(fake: GrpcFake): void {
  fake.onNotify = [(call) => call.write(NotifyResponse.encode({ cursor: Uint8Array.of(1) }))];
}

async function endOf(stream: AsyncIterable<Uint8Array>, heard?: () => void): Promise<string> {
  try {
    for await (const _message of stream) heard?.();
    return 'its end';
  } catch (error) {
    return error instanceof TupletError ? error.reason : String(error);
  }
}

test('a stream is lost if its server stays silent, and the next one uses another server', async (t) => {
  const { fakes, connection } = await start(t);
  for (const fake of fakes) sendOnlyCursor(fake);
  // Long enough for a busy machine to open a connection.
  const silentMsMax = 1_500;
  let heard = 0;
  const stream = connection.openStream(path, new Uint8Array(), { silentMsMax });
  t.is(await endOf(stream, () => (heard += 1)), 'CONNECTION_LOST');
  t.is(heard, 1);
  await endOf(connection.openStream(path, new Uint8Array(), { silentMsMax }));
  t.deepEqual(
    fakes.map(({ notifies }) => notifies.length),
    [1, 1],
  );
});

for (const count of [1, 2]) {
  test(`a stream ends when Exchange disconnects from its server, with ${count}`, async (t) => {
    const { fakes, connection } = await start(t, count);
    sendOnlyCursor(fakes[0]);
    const stream = connection.openStream(path, new Uint8Array());
    const channel = connection.exchange(nobody);
    t.is(await endOf(stream, () => channel.close()), 'CONNECTION_LOST');
  });
}

for (const reason of ['NO_LEADER', 'SHUTTING_DOWN'] as const) {
  test(`the client leaves a server that rejects with ${reason} and tries the next one`, async (t) => {
    const { fakes, connection } = await start(t);
    fakes[0].onNotify = [(call) => failWith(call, reason, codes.UNAVAILABLE)];
    sendOnlyCursor(fakes[1]);
    t.is(await endOf(connection.openStream(path, new Uint8Array())), reason);
    const second = connection.openStream(path, new Uint8Array());
    t.is(await endOf(second, () => second.cancel()), 'its end');
    t.is(fakes[1].notifies.length, 1);
  });
}

test('a stream to a server that never answers ends', async (t) => {
  const { connection } = await start(t);
  const frozen = await startFrozen();
  t.teardown(() => frozen.stop());
  const { address } = frozen;
  t.is(await endOf(connection.openStream(path, new Uint8Array(), { address })), 'CONNECTION_LOST');
});

test('streams stay with their server when another node leaves the cluster', async (t) => {
  const { fakes, connection } = await start(t, 1);
  const second = fakes[1].url.replace('tuplet://', '');
  connection.learned(['127.0.0.1:1', second]);
  fakes[0].onNotify = [(call) => failWith(call, 'SHUTTING_DOWN', codes.UNAVAILABLE)];
  sendOnlyCursor(fakes[1]);
  t.is(await endOf(connection.openStream(path, new Uint8Array())), 'SHUTTING_DOWN');
  t.is(await endOf(connection.openStream(path, new Uint8Array())), 'CONNECTION_LOST');
  connection.learned([second]);
  const stream = connection.openStream(path, new Uint8Array());
  t.is(await endOf(stream, () => stream.cancel()), 'its end');
});

test('a change is not definite if its first answer was lost', async (t) => {
  const { fakes, connection } = await start(t);
  // The fake has only this unary call, so it stands for a change.
  const describe = '/tuplet.v1.AdminService/DescribeSpace';
  const request = DescribeSpaceRequest.encode({ name: 'nobody' });
  const options = { timeoutMs: 10_000, signal: undefined, mutates: true };
  const ask = () => connection.unary(describe, request, options);
  t.like(await t.throwsAsync(ask), { reason: 'SPACE_NOT_FOUND', definite: true });
  Object.assign(fakes[0], { isSilent: true, described: 0 });
  const change = ask();
  while (fakes[0].described === 0) await new Promise(setImmediate);
  fakes[0].stop();
  t.like(await t.throwsAsync(change), { reason: 'SPACE_NOT_FOUND', definite: false });
});

test('a change stays definite if the first server did not listen', async (t) => {
  const { fakes, connection } = await start(t);
  fakes[0].stop();
  const request = DescribeSpaceRequest.encode({ name: 'nobody' });
  const options = { timeoutMs: 10_000, signal: undefined, mutates: true };
  const change = connection.unary('/tuplet.v1.AdminService/DescribeSpace', request, options);
  t.like(await t.throwsAsync(change), { reason: 'SPACE_NOT_FOUND', definite: true });
});

test('a change keeps its answer if the server rejects the Exchange stream meanwhile', async (t) => {
  const { fakes, connection } = await start(t);
  Object.assign(fakes[0], { isLocked: true, describeMs: 300 });
  const request = DescribeSpaceRequest.encode({ name: 'nobody' });
  const options = { timeoutMs: 5_000, signal: undefined, mutates: true };
  const asked = connection.unary('/tuplet.v1.AdminService/DescribeSpace', request, options);
  const rejected = new Promise((resolve) =>
    connection.exchange({ ...nobody, closed: (error) => resolve(error) }),
  );
  t.like(await t.throwsAsync(asked), { reason: 'SPACE_NOT_FOUND', definite: true });
  t.like(await rejected, { reason: 'UNAUTHENTICATED' });
  t.is(fakes[1].described, 0);
});

/** A proxy that passes nothing on until the test opens it. */
async function startGate(t: ExecutionContext, url: string) {
  const { port } = new URL(url.replace('tuplet:', 'http:'));
  const sockets: Socket[] = [];
  const gate = { address: '', accepted: 0, open: (): void => undefined };
  const opened = new Promise<void>((resolve) => {
    gate.open = resolve;
  });
  const server = createServer((socket) => {
    gate.accepted += 1;
    sockets.push(socket.on('error', () => undefined));
    void opened.then(() => {
      const target = connectSocket(Number(port), '127.0.0.1').on('error', () => undefined);
      sockets.push(target);
      socket.pipe(target).pipe(socket);
    });
  });
  t.teardown(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  gate.address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  return gate;
}

test('a client continues a handshake that has begun while it tries the next server', async (t) => {
  const fakes = [await startGrpcFake(), await startGrpcFake()];
  t.teardown(() => fakes.forEach((fake) => void fake.stop()));
  const [first, second] = [
    await startGate(t, fakes[0]?.url ?? ''),
    await startGate(t, fakes[1]?.url ?? ''),
  ];
  const beganMs = performance.now();
  const ready = firstServer([first.address, second.address], dialer, 60_000, quiet);
  while (second.accepted === 0) await new Promise(setImmediate);
  t.true(performance.now() - beganMs >= 3_000, 'a server that accepts connections gets more time');
  first.open();
  const client = await ready;
  client.hangUp();
  t.deepEqual([first.accepted, second.accepted], [1, 1]);
  t.is(client.address, first.address);
});

test('the bytes with which a server confirms a large message are counted', async (t) => {
  const fake = await startGrpcFake();
  t.teardown(() => fake.stop());
  const client = dialer.dial(fake.url.replace('tuplet://', ''));
  t.teardown(() => client.hangUp());
  await new Promise((resolve) => client.waitForReady(Number.POSITIVE_INFINITY, resolve));
  const before = client.bytesReceived;
  t.true(before > 0);
  const channel = client.call('/tuplet.v1.SessionService/Exchange', nobody);
  // An unknown field, so that there is no answer.
  const bytes = new Uint8Array(1_000_000);
  new DataView(bytes.buffer).setUint32(0, 0xfa_7f_bc_84);
  bytes[4] = 0x3d;
  channel.send(bytes);
  // Each confirmation needs 13 bytes.
  while (client.bytesReceived < before + 130) await new Promise(setImmediate);
  t.pass();
});

test('a client with TLS says that the server has none, and ends at once', async (t) => {
  const fake = await startGrpcFake();
  t.teardown(() => fake.stop());
  const address = fake.url.replace('tuplet://', '');
  t.like(await t.throwsAsync(firstServer([address], new Dialer({ tls: {} }), 60_000, quiet)), {
    reason: 'CONNECTION_LOST',
    message: `no connection to ${address}: wrong version number; the server does not use TLS: begin the URL with tuplet://`,
  });
});

/** Sockets of this thread, also those that are still connecting. */
const sockets = (): number =>
  process.getActiveResourcesInfo().filter((each) => each === 'TCPSocketWrap').length;

for (const [what, tls, isCutOff] of [
  ['is cut off', undefined, true],
  ['does not answer the TLS handshake', {}, false],
] as const)
  test.serial(`a timeout ends the attempt to connect to a server that ${what}`, async (t) => {
    const frozen = await startFrozen();
    t.teardown(() => frozen.stop());
    if (isCutOff) await frozen.cutOff();
    const before = sockets();
    const failed = t.throwsAsync(firstServer([frozen.address], new Dialer({ tls }), 1_000, quiet));
    while (sockets() <= before) await new Promise(setImmediate);
    await failed;
    while (sockets() > before) await new Promise(setImmediate);
    t.pass();
  });

test('a client that keeps trying to connect leaves no listeners behind', async (t) => {
  const leaks: Error[] = [];
  const warned = (warning: Error): void => {
    if (warning.name === 'MaxListenersExceededWarning') leaks.push(warning);
  };
  process.on('warning', warned);
  t.teardown(() => process.off('warning', warned));
  const server = createServer((socket) => socket.destroy());
  t.teardown(() => server.close());
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const { port } = server.address() as AddressInfo;
  const client = new DialedClient(
    `127.0.0.1:${port}`,
    credentials.createInsecure(),
    dialer.metadata,
    {
      'grpc.initial_reconnect_backoff_ms': 1,
      'grpc.max_reconnect_backoff_ms': 1,
    },
  );
  t.teardown(() => client.hangUp());
  client.waitForReady(Number.POSITIVE_INFINITY, () => undefined);
  for (let attempts = 0; attempts < 20; attempts += 1) await once(server, 'connection');
  t.deepEqual(leaks, []);
});

/** Returns a port on which nothing listens. It is below those that the system assigns, so it stays free. */
async function freePort(from: number): Promise<number> {
  const server = createServer().listen(from, '127.0.0.1');
  try {
    await once(server, 'listening');
  } catch {
    return freePort(from + 1);
  }
  await once(server.close(), 'close');
  return from;
}

test('a connection that was given up does not keep trying, unlike others', async (t) => {
  const first = await freePort(8_000 + (process.pid % 1_000));
  const ports = [first, await freePort(first + 1)] as const;
  const other = dialer.dial(`127.0.0.1:${ports[1]}`);
  t.teardown(() => other.hangUp());
  other.waitForReady(Number.POSITIVE_INFINITY, quiet);
  const over = firstServer([`127.0.0.1:${ports[0]}`], dialer, 200, quiet);
  t.like(await t.throwsAsync(over), { reason: 'CONNECTION_LOST' });
  const listen = (port: number): Server => {
    const listener = createServer((socket) => socket.destroy()).listen(port, '127.0.0.1');
    t.teardown(() => listener.close());
    return listener;
  };
  const [givenUp, kept] = [listen(ports[0]), listen(ports[1])];
  const twoAttempts = async (): Promise<void> => {
    await once(kept, 'connection');
    await once(kept, 'connection');
  };
  // For each client that `firstServer` has closed, grpc-js completes the attempt for which it was waiting.
  await twoAttempts();
  let lateAttempts = 0;
  givenUp.on('connection', () => (lateAttempts += 1));
  await twoAttempts();
  t.is(lateAttempts, 0);
});

test('a failed call that only reads is always definite', async (t) => {
  const { fakes, connection } = await start(t, 1);
  const describe = '/tuplet.v1.AdminService/DescribeSpace';
  const request = DescribeSpaceRequest.encode({ name: 'nobody' });
  const ask = (timeoutMs: number, signal?: AbortSignal) =>
    connection.unary(describe, request, { timeoutMs, signal, mutates: false });
  t.like(await t.throwsAsync(ask(10_000)), { reason: 'SPACE_NOT_FOUND' });
  fakes[0].stop();
  t.like(await t.throwsAsync(ask(200)), { definite: true });
  const cancelled = await t.throwsAsync(ask(30_000, AbortSignal.timeout(20)));
  t.like(cancelled, { reason: 'CANCELLED', definite: true });
});

test('a read with a short timeout still asks another server if the first one is silent', async (t) => {
  const { fakes, connection } = await start(t);
  const describe = '/tuplet.v1.AdminService/DescribeSpace';
  const request = DescribeSpaceRequest.encode({ name: 'jobs' });
  const ask = (timeoutMs: number) =>
    connection.unary(describe, request, { timeoutMs, signal: undefined, mutates: false });
  fakes[0].isSilent = true;
  // The second server gets half of the time.
  await t.notThrowsAsync(ask(10_000));
  t.deepEqual([fakes[0].described, fakes[1].described], [1, 1]);
  fakes[1].isSilent = true;
  t.like(await t.throwsAsync(ask(1_000)), {
    reason: 'DEADLINE',
    message: 'no server answered in time',
  });
});

test('an Exchange stream that the server ends normally counts as lost', async (t) => {
  const { fakes, connection } = await start(t);
  const end = new Promise((closed) => connection.exchange({ ...nobody, closed }));
  while (fakes[0].space.connections.length === 0) await new Promise(setImmediate);
  fakes[0].breakAll(codes.OK);
  t.like(await end, { reason: 'CONNECTION_LOST', message: 'the server ended the stream' });
});

test.serial(
  'up to 10,000 streams share connections, which close with their last stream',
  async (t) => {
    const dialed: DialedClient[] = [];
    const counting = new Dialer({ tls: undefined });
    counting.dial = (address) => {
      const client = dialer.dial(address);
      dialed.push(client);
      return client;
    };
    const connection = new Connection(['127.0.0.1:1'], counting, dialer.dial('127.0.0.1:1'));
    t.teardown(() => connection.close());
    const open = () => connection.openStream(path, new Uint8Array());
    const streams = Array.from({ length: 10_000 }, open);
    t.is(dialed.length, 100);
    const error = t.throws(open, {
      message: /already has 10000 open workers and notify streams: end some/,
    });
    t.like(error, { reason: 'TOO_MANY_IN_FLIGHT', definite: true, retryable: false });
    for (const stream of streams) stream.cancel();
    while (!dialed.every(({ isClosed }) => isClosed)) await new Promise(setImmediate);
    t.notThrows(open);
  },
);
