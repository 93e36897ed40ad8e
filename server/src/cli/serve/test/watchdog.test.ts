import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { setTimeout as pause } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';

const limitMs = 500;

/** Runs code in a process with a watchdog. The process exits with 0 when the code has run. */
function run(t: ExecutionContext, code: string): ChildProcess & { readonly log: Promise<string> } {
  const script = `
    import { startWatchdog } from '${new URL('../watchdog.js', import.meta.url)}';
    startWatchdog('json', (error) => { throw error; }, ${limitMs});
    ${code}`;
  const child = spawn(process.execPath, ['--input-type=module', '-e', script], { timeout: 60_000 });
  t.teardown(() => child.kill('SIGKILL'));
  return Object.assign(child, { log: text(child.stderr) });
}

test('a process that loops ends by itself, and logs where it stood', async (t) => {
  const child = run(t, 'function spin() { for (;;); } spin();');
  t.deepEqual(await once(child, 'exit'), [null, 'SIGKILL']);
  const { level, msg, stack } = JSON.parse(await child.log);
  t.is(level, 'fatal');
  t.regex(msg, /main thread has stood still for 0.5 s/);
  t.regex(stack, /^ +at spin /);
});

test('a process that blocks in a system call ends by itself', async (t) => {
  const child = run(t, "(await import('node:fs')).readFileSync(0);");
  t.deepEqual(await once(child, 'exit'), [null, 'SIGKILL']);
  t.regex(await child.log, /stood still for 0.5 s in a system call/);
});

test('a process that is paused or gets little CPU is not ended', async (t) => {
  // One turn of the event loop, which needs half of the limit as CPU time.
  const child = run(
    t,
    `await new Promise((resolve) => setTimeout(resolve, ${limitMs}));
    console.log('working');
    const before = process.cpuUsage();
    const usedMs = ({ user, system } = process.cpuUsage(before)) => (user + system) / 1000;
    while (usedMs() < ${limitMs / 2});`,
  );
  const exited = once(child, 'exit');
  await once(child.stdout ?? child, 'data');
  for (let stopMs = 2 * limitMs; child.kill('SIGSTOP'); stopMs = 30) {
    await pause(stopMs);
    child.kill('SIGCONT');
    await pause(3);
  }
  t.deepEqual(await exited, [0, null]);
});
