/**
 * Has saved this folder: the log of a killed server of rc.2, with calls that now have other results, and its backup.
 * Run it in a compiled checkout of that version.
 */
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';

const load = (path) => import(join(process.cwd(), path));
const { connect, t } = await load('client/dist/src/index.js');
const { ServerProcess } = await load('server/dist/test/process/server-process.js');
const { contentsOf, fill } = await load('server/dist/test/upgrade/contents.js');
const { pack } = await load('server/dist/test/upgrade/releases.js');

const decadesMs = 20 * 365 * 86_400_000;
const server = await ServerProcess.start();
const client = await connect(`tuplet://${server.address}`);
await fill(client);
await client.admin.createSpace('changed', { maxTuples: 1_000 });
const space = client.space('changed');
await space.define('job', { key: 1, unique: true });
const job = (key) => ['job', key, t.int];

async function claimWithStep(key, step = () => 1) {
  await space.write(['job', key, 1]);
  const claim = await space.claim(job(key));
  await claim.step('charge', step).catch(() => undefined);
  return claim;
}

const refuse = () => Promise.reject(new Error('no answer'));
await (await claimWithStep('updated')).release();
await space.update(job('updated'), { 2: 2 });
await space.increment(job('updated'), 2);
await space.write(['job', 'leased', 1], { leaseMs: decadesMs });
await space.update(job('leased'), { 2: 2 });
for (const [key, step] of [['revived'], ['revived with an open step', refuse]]) {
  await (await claimWithStep(key, step)).fail('broken', { retry: false });
  await space.put(['job', key, 2], { delayMs: 0 });
}
const dying = await claimWithStep('dead before its next run', refuse);
await space.put(['job', 'dead before its next run', 2], { delayMs: 0 });
await dying.fail('broken', { retry: false });

await space.write(['job', 'waiting', 1]);
const worker = space.worker(job('waiting'), (_, claim) => claim.waitFor('answer', ['answer']));
await space.read(job('waiting'), { states: ['waiting'], waitMs: 60_000 });
await worker.close();
await space.update(job('waiting'), { 2: 2 });

// The results of a job had a depth in a space with a quota.
await space.write(['stage', 1]);
await (await space.claim(['stage', 1])).complete([['stage', 2]]);
await (await space.claim(['stage', 2])).complete([['stage', 3]]);

const here = import.meta.dirname;
writeFileSync(join(here, 'contents.txt'), `${(await contentsOf(client)).join('\n')}\n`);
await client.close();
await server.kill();
pack(server.folder, join(here, 'data'));
const again = await ServerProcess.start({ folder: server.folder });
const backup = join(server.folder, 'backup');
execFileSync('node', ['server/bin/tuplet.js', 'backup', backup, '-s', `tuplet://${again.address}`]);
await again.kill();
pack(backup, join(here, 'backup'));
await server.dispose();
