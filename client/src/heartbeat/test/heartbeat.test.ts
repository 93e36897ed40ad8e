import test from 'ava';
import { HeartbeatThread } from '../heartbeat.ts';
import { HeartbeatMemory } from '../shared-memory.ts';

// Serial, because both tests count the threads of this process.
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
    for (const until = looks + 2; looks < until; ) await new Promise(setImmediate);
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
    await Promise.all([heartbeatThread.start(), heartbeatThread.start()]);
    const closed = new HeartbeatThread(host);
    closed.close();
    await closed.start();
    await new Promise(setImmediate);
    t.is(threads.length, 1);
  },
);

test('the main thread learns which leases the other thread has renewed', (t) => {
  const main = new HeartbeatMemory();
  const thread = new HeartbeatMemory(main.buffer);
  main.turned(
    [
      { session: 7, leaseMs: 10_000, leftMs: 4_000, oldestClaim: undefined },
      { session: 2 ** 53 - 1, leaseMs: 10_000, leftMs: 3_000, oldestClaim: undefined },
    ],
    60_000,
  );
  const [first, second] = thread.sessions();
  t.deepEqual([first?.session, second?.session], [7, 2 ** 53 - 1]);
  t.is(main.leaseLeftMs(7), 0);
  if (first === undefined) return;
  const sent = { atMs: first.endsAtMs - 4_000, atWallMs: Date.now() };
  thread.renewed(first, sent, 10_000);
  const leftMs = main.leaseLeftMs(7);
  t.true(leftMs > 5_000 && leftMs <= 10_000, `${leftMs}`);
  t.is(main.leaseLeftMs(2 ** 53 - 1), 0);
  t.is(thread.sessions()[0]?.endsAtMs, first.endsAtMs + 6_000);
  thread.renewed(first, { ...sent, atMs: sent.atMs - 3_000 }, 10_000);
  t.is(
    thread.sessions()[0]?.endsAtMs,
    first.endsAtMs + 6_000,
    'a late answer to an earlier request does not shorten the lease',
  );
  // The machine has slept for a minute since then: only the wall clock shows it.
  if (second !== undefined) {
    thread.renewed(second, { ...sent, atWallMs: Date.now() - 60_000 }, 10_000);
    t.is(main.leaseLeftMs(second.session), 0);
  }
});
