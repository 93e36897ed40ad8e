import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { brotliCompressSync } from 'node:zlib';
import { connect } from '@tuplet/client';
import { version } from '../../src/version.ts';
import { ServerProcess } from '../process/server-process.ts';
import { contentsOf, fill } from './contents.ts';
import { savedFolder } from './releases.ts';

/** Files that a server does not need. */
const left = new Set(['lock', 'snapshots/reserve']);

const server = await ServerProcess.start({ arguments: ['--partitions', '4'] });
try {
  const client = await connect(`tuplet://${server.address}`);
  await fill(client);
  // Until there is a snapshot. Tuples after it are only in the log.
  const ballast = client.space('jobs');
  const payload = 'ballast '.repeat(8_000);
  const snapshots = join(server.folder, 'snapshots');
  while (!readdirSync(snapshots).some((name) => /\d$/.test(name))) {
    await ballast.write(['job', 'ballast', payload]);
    await ballast.take(['job', 'ballast', payload]);
  }
  await client.space('orders').write(['after the snapshot']);
  const contents = await contentsOf(client);
  await client.close();
  await server.stop();
  const folder = join(savedFolder, version.split('+')[0] ?? version);
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, 'contents.txt'), `${contents.join('\n')}\n`);
  const files = readdirSync(server.folder, { recursive: true, withFileTypes: true });
  for (const file of files) {
    const path = join(file.parentPath, file.name).slice(server.folder.length + 1);
    if (!file.isFile() || left.has(path)) continue;
    const target = join(folder, 'data', `${path}.br`);
    mkdirSync(dirname(target), { recursive: true });
    writeFileSync(target, brotliCompressSync(readFileSync(join(server.folder, path))));
  }
  process.stdout.write(`wrote ${folder}\n`);
} finally {
  await server.dispose();
}
