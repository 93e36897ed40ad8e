import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect, t as m } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { levels } from '../../src/schema/levels.ts';
import { freeClusterPort } from '../cluster/free-ports.ts';
import { ServerProcess } from '../process/server-process.ts';
import { contentsOf } from './contents.ts';
import { releases, savedContents, unpackData } from './releases.ts';

/** Returns a new folder with the data of a version. */
function unpack(t: ExecutionContext, version: string): string {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-released-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  unpackData(version, folder);
  return folder;
}

for (const version of Object.keys(releases)) {
  test(`the data of version ${version} can be read, and its rule or definition stays [7.15]`, async (t) => {
    const server = await ServerProcess.start({ folder: unpack(t, version) });
    t.teardown(() => server.dispose());
    await using client = await connect(`tuplet://${server.address}`);
    t.deepEqual(await contentsOf(client), savedContents(version));
    const orders = client.space('orders');
    t.is(await client.admin.setLevel(), levels.levelMax);
    const definitions = await orders.definitions();
    t.is(definitions.find(({ tags }) => tags[0] === 'order')?.key, 1);
    t.deepEqual(await contentsOf(client), savedContents(version));
    // Each of these reads asks only the partition of its key.
    for (const order of await orders.readMany(['order', m.int, m.string]))
      t.deepEqual(await orders.read(order, { waitMs: 0 }), order);
    await orders.write(['written by a later version']);
  });
}

test('a job that waits in the data of version 0.11.0 wakes, and its reader continues', async (t) => {
  const server = await ServerProcess.start({ folder: unpack(t, '0.11.0') });
  t.teardown(() => server.dispose());
  await using client = await connect(`tuplet://${server.address}`);
  const jobs = client.space('jobs');
  await using _worker = jobs.worker(['job', 'unapproved'], async (_, claim) => {
    const quote = await claim.step('quote', () => 0);
    return [['approved', quote, await claim.waitFor('approval', ['approval', m.string])]];
  });
  await jobs.write(['approval', 'ann']);
  t.deepEqual(await jobs.take(['approved', m.rest]), ['approved', 17, ['approval', 'ann']]);
  t.deepEqual((await jobs.take(['tuplet/event', 'audit', m.rest]))[3], ['approval', 'ann']);
});

test('an upgrade right after the start of the new version raises the level', async (t) => {
  // With a second process, the node accepts clients before the cluster map has a leader.
  const server = await ServerProcess.start({
    folder: unpack(t, '0.8.0'),
    arguments: ['--processes', '2', '--process-ports', String(await freeClusterPort())],
  });
  t.teardown(() => server.dispose());
  await using client = await connect(`tuplet://${server.address}`);
  t.is(await client.admin.setLevel(), levels.levelMax);
});
