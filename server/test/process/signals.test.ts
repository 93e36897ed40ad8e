/** How a server reacts to signals, a closed terminal and a killed parent. */
import { spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createConnection } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import { freeClusterPort } from '../cluster/free-ports.ts';
import { Heard } from '../cluster/heard.ts';
import { repositoryRoot } from '../repository.ts';
import { runCommand, startCommand, tupletCommand } from './command.ts';
import { ServerProcess } from './server-process.ts';

function temporary(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

const small = ['--listen', '127.0.0.1:0', '--partitions', '1'];

/** Whether the process that uses a data folder ends within two minutes, which releases the lock. */
async function isReleased(folder: string): Promise<boolean> {
  const lock = join(folder, 'lock');
  const waiting = spawn('flock', ['-w', '120', lock, 'true']);
  const code = await new Promise((resolve) => waiting.once('close', resolve));
  if (code !== 0) process.kill(Number(readFileSync(lock, 'utf8')), 'SIGKILL');
  return code === 0;
}

test('SIGHUP and SIGUSR1 leave a server running, and SIGTERM stops it however often it is sent', async (t) => {
  const heard = new Heard();
  const server = await ServerProcess.start({
    arguments: ['--partitions', '1'],
    log: (text) => heard.add(text),
  });
  t.teardown(() => server.dispose());
  const { pid } = server;
  process.kill(pid, 'SIGUSR1');
  process.kill(pid, 'SIGUSR2');
  process.kill(pid, 'SIGHUP');
  await heard.until(/"signal":"SIGHUP"/);
  const socket = createConnection(Number(server.address.split(':')[1]), '127.0.0.1');
  await new Promise((resolve, reject) => socket.once('connect', resolve).once('error', reject));
  const ended = server.ended();
  process.kill(pid, 'SIGTERM');
  await heard.until(/"signal":"SIGTERM"/);
  process.kill(pid, 'SIGTERM');
  process.kill(pid, 'SIGINT');
  t.is(await ended, 0);
  await heard.until(/"msg":"stopped"/);
  t.notRegex(heard.text, /Debugger/);
  socket.destroy();
});

test('SIGHUP recommends a restart only if the server could start with the changed file', async (t) => {
  const config = join(temporary(t), 'tuplet.yaml');
  writeFileSync(config, '');
  const heard = new Heard();
  const server = await ServerProcess.start({
    arguments: ['--partitions', '1', '--config', config],
    log: (text) => heard.add(text),
  });
  t.teardown(() => server.dispose());
  writeFileSync(config, 'client-auth: none');
  process.kill(server.pid, 'SIGHUP');
  await heard.until(/cannot use the changed configuration: --client-auth needs --client-tls-cert/);
  t.notRegex(heard.text, /restart the node/);
  writeFileSync(config, 'max-client-sessions: 10');
  process.kill(server.pid, 'SIGHUP');
  await heard.until(/max-client-sessions has changed: restart the node to apply it/);
  t.notRegex(heard.text, /client-auth has changed/);
});

test('a server in a terminal prints what to try instead of its log, and stops when the terminal is closed', async (t) => {
  const folder = temporary(t);
  const serve = [process.execPath, tupletCommand, 'serve', '--data', folder, ...small];
  // The outer shell is the user's. The inner one outlives the terminal, and reports the exit code.
  const inner = `trap : HUP; ${serve.join(' ')}; echo $? >&3`;
  const args = ['-qfc', `sh -c '${inner}'; true`, '/dev/null'];
  const terminal = spawn('script', args, { stdio: ['pipe', 'pipe', 'ignore', 'pipe'] });
  const exitCode = text(terminal.stdio[3] as Readable);
  const heard = new Heard();
  terminal.stdout?.on('data', (chunk: Buffer) => heard.add(chunk.toString()));
  await heard.until(/Ctrl-C/);
  terminal.kill('SIGKILL');
  t.regex(heard.text, /^serving at (\S+), data in .*tuplet write -s tuplet:\/\/\1 /ms);
  t.notRegex(heard.text, /INFO|"level"/);
  t.true(await isReleased(folder));
  t.is(await exitCode, '0\n');
});

test('a server keeps running if its log output cannot be written', async (t) => {
  const serve = `"$@" 2>/dev/full`;
  const args = [tupletCommand, 'serve', '--data', temporary(t), ...small];
  const child = spawn('sh', ['-c', `exec ${serve}`, 'sh', process.execPath, ...args]);
  const heard = new Heard();
  child.stdout.on('data', (chunk: Buffer) => heard.add(chunk.toString()));
  const ended = new Promise((resolve) => child.once('exit', resolve));
  await Promise.race([heard.until(/serving at/), ended]);
  child.kill('SIGTERM');
  t.is(await ended, 0);
  t.regex(heard.text, /serving at/);
});

test('the nodes of `cluster up` stop when it is killed', async (t) => {
  const folder = temporary(t);
  const port = String(await freeClusterPort());
  const args = ['--data', folder, '--port', port, '--partitions', '1'];
  const up = startCommand(['cluster', 'up', '--nodes', '1', ...args]);
  await up.lines(2);
  up.child.kill('SIGKILL');
  t.true(await isReleased(join(folder, 'node-1')));
});

test('`cluster up` ends if none of its nodes can start', async (t) => {
  const folder = temporary(t);
  writeFileSync(join(folder, 'node-1'), '');
  const port = String(await freeClusterPort());
  const args = ['--data', folder, '--port', port, '--nodes', '1'];
  const up = await runCommand(['cluster', 'up', ...args], { timeout: 120_000 });
  t.is(up.code, 1);
  t.regex(up.said.join('\n'), /node-1 stopped unexpectedly \(exit code or signal: 78\)/);
});

for (const [signal, what] of [
  ['SIGTERM', 'a supervisor stops `npm start`'],
  ['SIGINT', 'Ctrl-C ends `npm start`'],
] as const) {
  test(`the server hands over and ends when ${what}`, async (t) => {
    const folder = temporary(t);
    const args = ['start', '--', '--data', folder, ...small];
    const npm = spawn('npm', args, { cwd: repositoryRoot, detached: true });
    const heard = new Heard();
    npm.stdout.on('data', (chunk: Buffer) => heard.add(chunk.toString()));
    npm.stderr.on('data', (chunk: Buffer) => heard.add(chunk.toString()));
    await heard.until(/serving at/);
    // A terminal sends Ctrl-C to all its foreground processes, and npm forwards it once more.
    process.kill(signal === 'SIGINT' ? -(npm.pid ?? 0) : (npm.pid ?? 0), signal);
    t.true(await isReleased(folder));
    await heard.until(/"msg":"stopped"/);
    t.pass();
  });
}
