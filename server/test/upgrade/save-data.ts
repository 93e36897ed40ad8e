/** Saves a data folder of this version for the tests of later ones. Part of `npm run save-release`. */
import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from '@tuplet/client';
import { version } from '../../src/node/system/version.ts';
import { ServerProcess } from '../process/server-process.ts';
import { contentsOf, fill } from './contents.ts';
import { pack, releasedFolder } from './releases.ts';

const server = await ServerProcess.start({ arguments: ['--partitions', '4'] });
try {
  const client = await connect(`tuplet://${server.address}`);
  await fill(client);
  await client.admin.splitPartition({ space: 'orders', tag: 'order' });
  // Both formats must be covered: some tuples are in a snapshot, and the last one only in the log.
  const jobs = client.space('jobs');
  const ballast = ['job', 'ballast', 'ballast '.repeat(8_000)] as const;
  const snapshotCount = (): number =>
    readdirSync(join(server.folder, 'snapshots')).filter((name) => /\d$/.test(name)).length;
  for (const before = snapshotCount(); snapshotCount() <= before;) {
    await jobs.write(ballast);
    await jobs.take(ballast);
  }
  await client.space('orders').write(['after the snapshot']);
  const contents = await contentsOf(client);
  await client.close();
  await server.stop();
  const folder = join(releasedFolder, version.replace(/\+.*/, ''));
  rmSync(folder, { recursive: true, force: true });
  pack(server.folder, join(folder, 'data'));
  writeFileSync(join(folder, 'contents.txt'), `${contents.join('\n')}\n`);
  process.stdout.write(`wrote ${folder}\n`);
} finally {
  await server.dispose();
}
