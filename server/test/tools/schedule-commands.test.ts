import test from 'ava';
import { tupletProgram } from '../../src/cli/program.ts';
import { startTestNode } from '../../src/lifecycle/test-node.ts';

test('`schedule` creates, pauses, resumes, runs and removes a schedule', async (t) => {
  const node = await startTestNode();
  const space = (await node.connect()).space('default');
  const before = process.exitCode;
  /** Runs a command and returns its exit code. */
  const run = async (...args: readonly string[]): Promise<typeof process.exitCode> => {
    await tupletProgram().parseAsync(['schedule', ...args, '--server', node.url], { from: 'user' });
    return process.exitCode;
  };
  t.is(await run('create', 'sales', '0 9 * * 1', 'report,1.0', '--time-zone', 'Europe/Berlin'), 0);
  const sales = {
    name: 'sales',
    when: '0 9 * * 1',
    timeZone: 'Europe/Berlin',
    tuple: ['report', 1],
  };
  const [created] = await space.schedules.list();
  t.like(created, sales);
  t.is(String(created?.next), '2026-01-05T08:00:00Z');
  t.is(await run('pause', 'sales'), 0);
  t.like(await space.schedules.list(), [{ ...sales, next: undefined }]);
  t.is(await run('resume', 'sales'), 0);
  t.deepEqual(await space.schedules.list(), [created]);
  t.is(await run('run', 'sales'), 0);
  t.deepEqual(await space.takeIfExists(['report', 1]), ['report', 1]);
  t.is(await run('create', 'poll', '5m', 'poll'), 0);
  t.is(await run('list'), 0);
  t.is(await run('remove', 'sales'), 0);
  t.like(await space.schedules.list(), [{ name: 'poll', when: { every: 300_000 } }]);
  t.is(await run('remove', 'sales'), 3, 'there is none');
  t.is(await run('create', 'sales', '0 9 * *', 'report'), 2, 'invalid');
  process.exitCode = before;
  await node.close();
});
