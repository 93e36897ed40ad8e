/** Drives a Next.js project with the recipe of the guide: `node reload.mjs dev`, `start` or `standalone`. */
import assert from 'node:assert';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';

const [mode, ...options] = process.argv.slice(2);
const recipe = readFileSync('jobs.js', 'utf8');
const next = 'node_modules/next/dist/bin/next';

/** Starts the server, passes a function that calls a route to `use`, and kills the server. */
async function withServer(use) {
  const probe = createServer().listen(0, '127.0.0.1');
  await once(probe, 'listening');
  const { port } = probe.address();
  await once(probe.close(), 'close');
  const args = mode === 'standalone' ? ['standalone/server.js'] : [next, mode, ...options];
  const env = { ...process.env, PORT: port, HOSTNAME: '127.0.0.1' };
  const server = spawn(process.execPath, args, { env, stdio: 'inherit', detached: true });
  const ended = once(server, 'exit');
  const call = async (path) => {
    while (server.exitCode === null) {
      const response = await fetch(`http://127.0.0.1:${port}/${path}`).catch(() => undefined);
      if (response === undefined) await pause(200);
      else return response.ok ? await response.json() : assert.fail(`${path}: ${response.status}`);
    }
    assert.fail('the server has ended');
  };
  try {
    await use(call);
  } finally {
    if (server.exitCode === null) process.kill(-server.pid, 'SIGKILL');
    await ended;
  }
}

rmSync('data', { recursive: true, force: true });
await withServer(async (call) => {
  const ship = async (id) => (await call(`order?id=${id}`)) && (await call(`shipment?id=${id}`));
  assert.equal(await ship(1), 'by post');
  if (mode !== 'dev') return;
  writeFileSync('jobs.js', recipe.replace('by post', 'by air'));
  let id = 2;
  for (; (await ship(id)) !== 'by air'; id += 1) assert.ok(id < 200, 'the old worker still runs');
  for (const more of [1, 2, 3, 4, 5, 6]) assert.equal(await ship(id + more), 'by air');
}).finally(() => writeFileSync('jobs.js', recipe));
await withServer(async (call) => assert.equal(await call('shipment?id=1'), 'by post'));
