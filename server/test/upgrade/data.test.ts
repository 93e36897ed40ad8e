/** Starts this version on the data folders and backups of released ones. */
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect, t as m } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { dataFormat } from '../../src/base/format-error.ts';
import { ServerProcess } from '../process/server-process.ts';
import { contentsOf } from './contents.ts';
import { releasedFolder, unpack } from './releases.ts';

const versions = readdirSync(releasedFolder);

function unpacked(t: ExecutionContext, version: string, part: string): string {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-released-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  unpack(join(releasedFolder, version, part), folder);
  return folder;
}

/** `restored.txt` exists if a restore changes more than the waiting jobs. */
function savedContents(version: string, names = ['contents.txt']): string[] {
  const [path = ''] = names.map((name) => join(releasedFolder, version, name)).filter(existsSync);
  return comparable(readFileSync(path, 'utf8').trimEnd().split('\n'));
}

/** The intents on these records end after the start, so their revisions are new. */
function comparable(lines: readonly string[]): string[] {
  return lines.map((line) =>
    line.includes("[ 'credit',") ? line.replace(/revision: \d+/, '') : line,
  );
}

for (const version of versions.filter((each) => existsSync(join(releasedFolder, each, 'backup'))))
  test(`the backup of version ${version} is restored whole`, async (t) => {
    const backup = unpacked(t, version, 'backup');
    const server = await ServerProcess.start({ arguments: ['--restore', backup] });
    t.teardown(() => server.dispose());
    await using client = await connect(`tuplet://${server.address}`);
    // A restored job is ready until its worker begins the wait again.
    const expected = savedContents(version, ['restored.txt', 'contents.txt']).map((line) =>
      line.replace("state: 'waiting'", "state: 'ready'"),
    );
    t.deepEqual(comparable(await contentsOf(client)), expected);
  });

for (const version of versions)
  test(`the data of version ${version} is intact, and its waiting job continues`, async (t) => {
    const folder = unpacked(t, version, 'data');
    const server = await ServerProcess.start({ folder, arguments: ['--ignore-long-outage'] });
    t.teardown(() => server.dispose());
    await using client = await connect(`tuplet://${server.address}`);
    t.deepEqual(comparable(await contentsOf(client)), savedContents(version));
    const identity = readFileSync(join(folder, 'log/identity'));
    t.is(identity.readUInt32LE(4), dataFormat, 'the old version must refuse the folder');

    const jobs = client.space('jobs');
    await using _worker = jobs.worker(['job', 'unapproved'], async (_, claim) => {
      const quote = await claim.step('quote', () => 0);
      return [['approved', quote, await claim.waitFor('approval', ['approval', m.string])]];
    });
    await jobs.write(['approval', 'ann']);
    t.deepEqual(await jobs.take(['approved', m.rest]), ['approved', 17, ['approval', 'ann']]);
    t.deepEqual((await jobs.take(['tuplet/event', 'audit', m.rest]))[3], ['approval', 'ann']);
  });
