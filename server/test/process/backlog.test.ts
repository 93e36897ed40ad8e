/** Real servers that keep every large tuple in a file. */

import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { t as f, type Matcher } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { freePorts } from '../cluster/free-ports.ts';
import { connect } from '../patient-client.ts';
import { runCommand } from './command.ts';
import { ServerProcess } from './server-process.ts';

const count = 80;
const bodyOf = (number: number): string => `${'dear customer, '.repeat(100)}${number}.`;
const mail = (number: number) =>
  ['mail', number, { to: `user ${number % 2}`, body: bodyOf(number) }] as const;
const mails = Array.from({ length: count }, (_, number) => mail(number));

/** Starts a server. `spilled` resolves when at least so many tuples are in files. */
async function serve(t: ExecutionContext, firstArguments: readonly string[] = []) {
  const [port] = await freePorts(1);
  const http = `127.0.0.1:${port}`;
  const server = await ServerProcess.start({
    arguments: ['--partitions', '1', '--large-memory-bytes', '0', '--listen-http', http],
    firstArguments,
  });
  t.teardown(() => server.dispose());
  const spilled = async (tuples: number): Promise<void> => {
    for (; ; await pause(20)) {
      const metrics = await (await fetch(`http://${http}/metrics`)).text();
      const bytes = Number(/^tuplet_files_tuple_bytes (\S+)/m.exec(metrics)?.[1]);
      if (bytes > (tuples - 1) * (bodyOf(0).length + 45)) return;
    }
  };
  return { server, spilled, url: `tuplet://${server.address}` };
}

test('templates, changes and events see the whole content of tuples in files [4.1]', async (t) => {
  const { url, spilled } = await serve(t);
  await using client = await connect(url);
  const space = client.space('default');
  await space.writeMany([...mails, ['text', bodyOf(1)], ['text', bodyOf(2)]]);
  await spilled(count + 2);
  const withBody = (body: Matcher<string> | string) => ['mail', f.int, f.record({ body })];
  t.is(await space.count(['mail', f.int, f.record({ to: 'user 1', body: f.string })]), count / 2);
  t.is(await space.count(withBody(f.prefix(bodyOf(7).slice(0, -1)))), 11);
  t.deepEqual(await space.readMany(withBody(bodyOf(70))), [mail(70)]);
  // The first search builds an index of the large field, and later ones use it.
  for (let round = 0; round < 3; round += 1) {
    t.is(await space.count(['text', bodyOf(2)]), 1);
    t.is(await space.count([f.string, bodyOf(1)]), 1);
  }
  t.truthy(await space.transact((tx) => tx.readIfExists(['text', bodyOf(2)])));
  await using events = space.notify(['mail', 1_003, f.any]);
  await events.ready;
  await space.increment(['mail', 3, f.any], 1, 1_000);
  const changed = ['mail', 1_003, mail(3)[2]];
  for await (const { tuple } of events) {
    t.deepEqual(tuple, changed);
    break;
  }
  await (await space.claim(mail(0))).release();
  const taken = await space.takeMany(['mail', f.int, f.any], { limit: 1_000 });
  t.deepEqual(taken, [...mails.slice(0, 3), changed, ...mails.slice(4)]);
});

test('backups, exports and rescues contain the tuples in files [4.31]', async (t) => {
  const { server, url, spilled } = await serve(t);
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-backlog-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  {
    await using client = await connect(url);
    await client.space('default').writeMany(mails);
  }
  await spilled(count);
  t.is((await runCommand(['backup', join(folder, 'backup'), '-s', url])).code, 0);
  t.is((await runCommand(['export', join(folder, 'lines'), '-s', url])).code, 0);
  const lines = readFileSync(join(folder, 'lines'), 'utf8');
  t.true(mails.every((_, number) => lines.includes(bodyOf(number))));

  await server.stop();
  const [name = ''] = readdirSync(join(server.folder, 'files'));
  const path = join(server.folder, 'files', name);
  writeFileSync(path, readFileSync(path).fill(7, 20, 24));
  const rescue = ['backup', join(folder, 'rescue'), '--from-folder', server.folder];
  t.regex((await runCommand(rescue)).said.join(), /partition 1 has lost 1 of its tuples/);
  t.is((await runCommand([...rescue, '--accept-loss'])).code, 0);

  // The server finds the damage during this backup, and continues without the tuple.
  await server.restart();
  const incomplete = ['backup', join(folder, 'incomplete'), '-s', url];
  const failed = await runCommand(incomplete);
  t.is(failed.code, 1);
  t.regex(failed.said.join(), /partition 1 has lost 1 tuples.*--accept-loss/);
  t.is((await runCommand([...incomplete, '--accept-loss'])).code, 0);

  // Backups fail until an operator accepts the loss, also after a restart.
  await server.stop();
  await server.restart();
  const later = ['backup', join(folder, 'later'), '-s', url];
  t.is((await runCommand(later)).code, 1);
  t.is((await runCommand(['cluster', 'accept-loss', '-s', url])).code, 0);
  t.is((await runCommand(later)).code, 0);

  for (const [backup, expected] of [
    ['backup', mails],
    ['rescue', mails.slice(1)],
    ['incomplete', mails.slice(1)],
  ] as const) {
    const restored = await serve(t, ['--restore', join(folder, backup)]);
    await using client = await connect(restored.url);
    const all = await client.space('default').readMany(['mail', f.int, f.any], { limit: 1_000 });
    t.deepEqual(all, expected);
    const again = ['backup', join(folder, `${backup}-again`), '-s', restored.url];
    if (backup === 'incomplete') t.is((await runCommand(again)).code, 0, 'a restore has no loss');
  }
});
