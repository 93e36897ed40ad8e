/** `tuplet backup --from-folder` with the data folder of a single server. */

import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { open, readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { connect } from '../patient-client.ts';
import { runCommand } from './command.ts';
import { ServerProcess } from './server-process.ts';

function temporaryFolder(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-rescue-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  return folder;
}

async function flip(path: string, at: number): Promise<void> {
  const file = await open(path, 'r+');
  const { buffer } = await file.read(Buffer.alloc(1), 0, 1, at);
  await file.write(Buffer.from([(buffer[0] ?? 0) ^ 1]), 0, 1, at);
  await file.close();
}

test('a new server can continue with what a damaged folder still has', async (t) => {
  const server = await ServerProcess.start({ arguments: ['--partitions', '1'] });
  t.teardown(() => server.dispose());
  const { folder } = server;
  const backup = join(temporaryFolder(t), 'backup');
  const rescue = ['backup', backup, '--from-folder', folder];
  const client = await connect(`tuplet://${server.address}`);
  // Each write is in a frame of its own.
  for (let each = 0; each < 40; each += 1)
    await client.space('default').write(['job', `number ${each}`]);
  await client.close();
  const used = await runCommand(rescue);
  t.is(used.code, 1);
  t.regex(used.said[0] ?? '', /^tuplet: another process \(pid \d+\) uses .*; stop it first$/);
  await server.stop();

  const log = join(folder, 'log/000000000001');
  await flip(log, (await readFile(log)).indexOf('number 25'));
  const incomplete = await runCommand(rescue);
  t.is(incomplete.code, 1);
  t.regex(
    incomplete.said[0] ?? '',
    /^tuplet: .* is incomplete: the log is damaged: .* \(log\/000000000001, offset \d+, frame \d+\); .* --accept-loss$/,
  );
  const rescued = await runCommand([...rescue, '--accept-loss', '-o', 'json']);
  t.is(JSON.parse(rescued.out).tuples, 25, rescued.said.join('\n'));
  t.regex(rescued.said[0] ?? '', /^the backup is incomplete: the log is damaged/);

  const restored = await ServerProcess.start({ firstArguments: ['--restore', backup] });
  t.teardown(() => restored.dispose());
  await using reader = await connect(`tuplet://${restored.address}`);
  t.is(await reader.space('default').count(), 25);
});

test('a folder without data is not accepted as a data folder', async (t) => {
  const folder = temporaryFolder(t);
  const backup = join(folder, 'backup');
  for (const data of [folder, join(folder, 'none')]) {
    const { code, out, said } = await runCommand(['backup', backup, '--from-folder', data]);
    t.is(code, 1);
    t.is(out, '');
    t.regex(said[0] ?? '', /^tuplet: data folder .*: (it contains no|the folder does not exist)/);
  }
  t.false(existsSync(join(folder, 'none')));
});
