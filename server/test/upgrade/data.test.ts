/** Starts this version on the data folder of each released one. */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect, t as m } from '@tuplet/client';
import test from 'ava';
import { ServerProcess } from '../process/server-process.ts';
import { contentsOf } from './contents.ts';
import { releasedFolder, unpack } from './releases.ts';

for (const version of readdirSync(releasedFolder))
  test(`the data of version ${version} is intact, and its waiting job continues`, async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'tuplet-released-'));
    unpack(join(releasedFolder, version, 'data'), folder);
    const server = await ServerProcess.start({ folder, arguments: ['--ignore-long-outage'] });
    t.teardown(() => rmSync(folder, { recursive: true }));
    t.teardown(() => server.dispose());
    await using client = await connect(`tuplet://${server.address}`);
    const saved = readFileSync(join(releasedFolder, version, 'contents.txt'), 'utf8');
    t.deepEqual(await contentsOf(client), saved.trimEnd().split('\n'));

    const jobs = client.space('jobs');
    await using _worker = jobs.worker(['job', 'unapproved'], async (_, claim) => {
      const quote = await claim.step('quote', () => 0);
      return [['approved', quote, await claim.waitFor('approval', ['approval', m.string])]];
    });
    await jobs.write(['approval', 'ann']);
    t.deepEqual(await jobs.take(['approved', m.rest]), ['approved', 17, ['approval', 'ann']]);
    t.deepEqual((await jobs.take(['tuplet/event', 'audit', m.rest]))[3], ['approval', 'ann']);
  });
