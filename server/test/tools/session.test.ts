import { mock } from 'node:test';
import { timerMsMax } from '@tuplet/proto';
import test from 'ava';
import {
  type ClientOptions,
  connectTimeoutOf,
  run,
} from '../../src/cli/connection/client-command.ts';
import { startTestNode } from '../../src/lifecycle/test-node.ts';

test('Ctrl-C ends a command at once, unless it can stop cleanly', async (t) => {
  const node = await startTestNode();
  const before = process.listenerCount('SIGINT');
  const options: ClientOptions = { server: node.url, output: 'table' };
  await run(options, async (session) => {
    t.is(process.listenerCount('SIGINT'), before);
    const { signal } = session;
    t.is(process.listenerCount('SIGINT'), before + 1);
    process.emit('SIGINT');
    t.true(signal.aborted && session.signal.aborted);
    return 0;
  });
  await node.close();
});

test('a command ends after its time limit, even if it would wait forever', async (t) => {
  const node = await startTestNode();
  const before = process.exitCode;
  await run({ server: node.url, output: 'table', timeout: 1_000 }, async ({ space }) => {
    await space.take(['none']);
    return 0;
  });
  t.is(process.exitCode, 4);
  process.exitCode = before;
  await node.close();
});

test.serial(
  'a command without a time limit sets no timer that would end it after 25 days',
  async (t) => {
    await using node = await startTestNode();
    const timers = mock.method(globalThis, 'setTimeout');
    // The timer is set before `run` waits for the first time.
    const running = run({ server: node.url, output: 'table' }, async () => 0);
    const delays = timers.mock.calls.map(({ arguments: [, ms] }) => ms);
    timers.mock.restore();
    await running;
    t.false(delays.includes(timerMsMax));
  },
);

test('a command waits for its server until its time limit, and one without a limit for good', (t) => {
  t.is(connectTimeoutOf({}), Number.POSITIVE_INFINITY);
  t.is(connectTimeoutOf({ timeout: 60_000 }), 10_000);
  t.is(connectTimeoutOf({ timeout: 3_000 }), 3_000);
  t.is(connectTimeoutOf({ startingMs: 5_000 }), 5_000);
});
