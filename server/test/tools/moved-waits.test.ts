/** The waits of jobs mean the same after an import or a restore. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect, t as m, metaOf, type Space } from '@tuplet/client';
import test from 'ava';
import { startRealTimeNode } from '../example.ts';
import { runCommand } from '../process/command.ts';
import { ServerProcess } from '../process/server-process.ts';

const monthMs = 30 * 86_400_000;
const reminder = ['reminder', m.timestamp] as const;

/** Runs both jobs until they wait. Returns the end of the timeout. */
async function work(space: Space): Promise<number | undefined> {
  space.worker(reminder, async ([, at], claim) => {
    await claim.sleep('due', { until: at.toDate() });
    return [['reminded']];
  });
  space.worker(['order'], async (_, claim) => {
    await claim.waitFor('approval', ['approval'], { waitMs: monthMs });
  });
  await space.read(reminder, { states: ['delayed'], waitMs: 60_000 });
  const order = await space.read(['order'], { states: ['waiting'], waitMs: 60_000 });
  return metaOf(order)?.job?.due?.toMilliseconds();
}

const folder = mkdtempSync(join(tmpdir(), 'tuplet-waits-'));
const [file, backup] = [join(folder, 'all.ndjson'), join(folder, 'backup')];
const source = await startRealTimeNode();
const first = await connect(source.url);
await first.space('default').writeMany([['reminder', new Date(Date.now() + monthMs)], ['order']]);
const timeoutMs = await work(first.space('default'));
await first.close();
await runCommand(['export', file, '-s', source.url]);
await runCommand(['backup', backup, '-s', source.url]);
await source.close();
test.after.always(() => rmSync(folder, { recursive: true }));

for (const how of ['an import', 'a restore'])
  test(`after ${how}, a timeout continues, and a sleep follows its date`, async (t) => {
    const restores = how === 'a restore';
    const server = await ServerProcess.start({ arguments: restores ? ['--restore', backup] : [] });
    t.teardown(() => server.dispose());
    const url = `tuplet://${server.address}`;
    if (!restores) t.like(await runCommand(['import', file, '-s', url]), { code: 0 });
    await using client = await connect(url);
    const space = client.space('default');
    t.truthy(timeoutMs);
    t.is(await work(space), timeoutMs);
    await space.update(reminder, { 1: new Date() });
    t.deepEqual(await space.take(['reminded'], { waitMs: 30_000 }), ['reminded']);
  });
