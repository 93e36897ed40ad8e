import { Server, ServerCredentials, type sendUnaryData } from '@grpc/grpc-js';
import { SessionService } from '@tuplet/proto/contract';
import test from 'ava';
import { HeartbeatThread } from '../heartbeat.ts';

// Serial, because these tests count the threads of this process.
test.serial(
  'the thread starts once a claim has lasted a moment, not because of many short ones',
  async (t) => {
    // Each short claim ends before the heartbeat thread looks again.
    let lasting: object | undefined;
    let looks = 0;
    const heartbeatThread = new HeartbeatThread({
      leaseMs: 1_000,
      security: { tls: undefined },
      addresses: () => ['127.0.0.1:1'],
      leases: () => {
        looks += 1;
        return [{ session: 7, leaseMs: 1_000, leftMs: 1_000, oldestClaim: lasting ?? {} }];
      },
    });
    t.teardown(() => heartbeatThread.close());
    let threads = 0;
    const count = (): void => {
      threads += 1;
    };
    process.on('worker', count);
    t.teardown(() => process.off('worker', count));
    heartbeatThread.claimed(7);
    while (looks < 5) await new Promise(setImmediate);
    t.is(threads, 0);
    lasting = {};
    while (threads === 0) await new Promise(setImmediate);
    for (const until = looks + 2; looks < until;) await new Promise(setImmediate);
    t.is(threads, 1);
  },
);

test.serial(
  '`start` starts a single thread, even without claims, and none after `close`',
  async (t) => {
    const host = {
      leaseMs: 1_000,
      security: { tls: undefined },
      addresses: () => ['127.0.0.1:1'],
      leases: () => [],
    };
    const threads: unknown[] = [];
    const count = (thread: unknown): void => {
      threads.push(thread);
    };
    process.on('worker', count);
    t.teardown(() => process.off('worker', count));
    const heartbeatThread = new HeartbeatThread(host);
    t.teardown(() => heartbeatThread.close());
    heartbeatThread.start();
    heartbeatThread.start();
    const closed = new HeartbeatThread(host);
    await closed.close();
    closed.start();
    await new Promise(setImmediate);
    t.is(threads.length, 1);
  },
);

test.serial('no thread starts if the lease is far longer than any allowed block', async (t) => {
  const heartbeatThread = new HeartbeatThread({
    leaseMs: 3_600_000,
    security: { tls: undefined },
    addresses: () => ['127.0.0.1:1'],
    leases: () => [],
  });
  t.teardown(() => heartbeatThread.close());
  let threads = 0;
  const count = (): void => {
    threads += 1;
  };
  process.on('worker', count);
  t.teardown(() => process.off('worker', count));
  heartbeatThread.start();
  await new Promise(setImmediate);
  t.is(threads, 0);
  heartbeatThread.start(3_600_000);
  await new Promise(setImmediate);
  t.is(threads, 1);
});

test('the main thread learns which leases the other thread has renewed', async (t) => {
  const { path, response } = SessionService.methods.keepSession;
  const server = new Server();
  t.teardown(() => server.forceShutdown());
  const keep = (_: unknown, answer: sendUnaryData<Uint8Array>): void =>
    answer(null, response.encode({ lease: { seconds: 600, nanos: 0 } }));
  server.register(path, keep, (bytes: Uint8Array) => Buffer.from(bytes), String, 'unary');
  const port = await new Promise((resolve) =>
    server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (_, at) => resolve(at)),
  );
  const lease = { leaseMs: 600_000, oldestClaim: {} };
  const heartbeatThread = new HeartbeatThread({
    leaseMs: 100,
    security: { tls: undefined },
    addresses: () => ['127.0.0.1:1', `127.0.0.1:${port}`],
    leases: () => [
      { ...lease, session: 6, leftMs: 0 },
      { ...lease, session: 7, leftMs: 300_000 },
    ],
  });
  t.teardown(() => heartbeatThread.close());
  // The server needs this event loop. So the beats only look old, as if it were blocked.
  const { hrtime } = process;
  const { now } = Date;
  t.teardown(() => {
    Object.assign(process, { hrtime });
    Object.assign(Date, { now });
  });
  const frozen = hrtime();
  Object.assign(process, { hrtime: () => frozen });
  heartbeatThread.claimed(7);
  while (heartbeatThread.leaseLeftMs(7) === 0) await new Promise(setImmediate);
  Object.assign(process, { hrtime });
  const leftMs = heartbeatThread.leaseLeftMs(7);
  t.true(leftMs > 300_000 && leftMs <= 600_000, `${leftMs}`);
  t.is(heartbeatThread.leaseLeftMs(6), 0, 'an expired session stays expired');
  // The machine has slept for an hour since then: only the wall clock shows it.
  Object.assign(Date, { now: () => now() + 3_600_000 });
  t.is(heartbeatThread.leaseLeftMs(7), 0);
});

test.serial('a thread that is still loading ends by itself, before `close` resolves', async (t) => {
  const heartbeatThread = new HeartbeatThread({
    leaseMs: 1_000,
    security: { tls: undefined },
    addresses: () => [],
    leases: () => [],
  });
  const exitCodes: number[] = [];
  process.once('worker', (thread) =>
    thread.prependListener('exit', (code) => exitCodes.push(code)),
  );
  heartbeatThread.start();
  await heartbeatThread.close();
  t.deepEqual(exitCodes, [0]);
});
