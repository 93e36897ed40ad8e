import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { testWith } from '../../../../test/test-with.ts';
import { lockFolder } from '../folder-lock.ts';

function folder(t: ExecutionContext): string {
  const root = fs.mkdtempSync(join(tmpdir(), 'tuplet-lock-'));
  t.teardown(() => fs.rmSync(root, { recursive: true, force: true }));
  return root;
}

/** A command that locks the folder, prints a line, and runs until its input ends. */
function holder(root: string): string[] {
  const script = `import { lockFolder } from '${new URL('../folder-lock.js', import.meta.url)}';
    lockFolder(${JSON.stringify(root)});
    console.log('locked');
    process.stdin.resume();`;
  return [process.execPath, '--input-type=module', '-e', script];
}

/** Resolves when the command prints something. */
async function start(
  t: ExecutionContext,
  [command = '', ...args]: string[],
): Promise<ChildProcess> {
  const child = spawn(command, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  t.teardown(() => child.stdin.end());
  await once(child.stdout, 'readable');
  return child;
}

const locked = { message: /^another process .*uses the data folder/ };

test('two processes cannot share a folder, and a killed process unlocks it', async (t) => {
  const root = folder(t);
  const child = await start(t, holder(root));
  t.throws(() => lockFolder(root), { message: new RegExp(`pid ${child.pid}`) });
  child.kill('SIGKILL');
  await once(child, 'exit');
  t.notThrows(() => lockFolder(root).unlock());
});

test('two servers in one process cannot share a folder, and a failed attempt keeps the lock', (t) => {
  const root = folder(t);
  const { unlock } = lockFolder(root);
  t.throws(() => lockFolder(root), locked);
  t.throws(() => lockFolder(root), locked);
  unlock();
  t.notThrows(() => lockFolder(root).unlock());
});

test('a folder stays locked if its lock file is removed', (t) => {
  const root = folder(t);
  t.teardown(lockFolder(root).unlock);
  fs.rmSync(join(root, 'lock'));
  t.throws(() => lockFolder(root), locked);
});

test('two folders cannot share a log through a symbolic link', (t) => {
  const [one, copy, log] = [folder(t), folder(t), folder(t)];
  for (const root of [one, copy]) fs.symlinkSync(log, join(root, 'log'));
  t.teardown(lockFolder(one).unlock);
  t.throws(() => lockFolder(copy), { message: /log through another data folder$/ });
});

const container = ['unshare', '--map-root-user', '--pid', '--net', '--mount', '--fork'];

testWith([...container, 'true'], 'a server in another container locks the folder', async (t) => {
  const root = folder(t);
  await start(t, [...container, ...holder(root)]);
  t.throws(() => lockFolder(root), { message: /\(pid 1\)/ });
});

testWith(['flock', '--version'], 'old and new servers exclude each other', async (t) => {
  const root = folder(t);
  const path = join(root, 'lock');
  const { unlock } = lockFolder(root);
  t.is(spawnSync('flock', ['-n', path, 'true']).status, 1);
  unlock();
  await start(t, ['flock', '-n', path, 'sh', '-c', 'echo locked; cat']);
  t.throws(() => lockFolder(root), locked);
});

test("a folder is locked even if the full disk cannot store the owner's name", (t) => {
  const root = folder(t);
  // This device rejects every write, like a full disk.
  fs.symlinkSync('/dev/full', join(root, 'lock'));
  t.notThrows(() => lockFolder(root).unlock());
});
