/**
 * Has saved this folder: a killed server of rc.2 with a claim, a waiting job and two prepared transactions, and its
 * backup. Only the first transaction has committed. The lists of contents are what rc.2 makes of both.
 * Run it in a compiled checkout of that version.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const load = (path) => import(join(process.cwd(), path));
const here = import.meta.dirname;
const lossOf = (kind) => join(here, `lose-${kind}`);

if (process.env.LOSES_MESSAGES) {
  const { prototype } = (await load('server/dist/src/core/partition-leader/leader.js')).Leader;
  const { receiveLeader } = prototype;
  prototype.receiveLeader = function (message) {
    if (!existsSync(lossOf(message.kind))) receiveLeader.call(this, message);
  };
} else await save();

async function save() {
  const { connect, t } = await load('client/dist/src/index.js');
  const { ServerProcess } = await load('server/dist/test/process/server-process.js');
  const { contentsOf, fill } = await load('server/dist/test/upgrade/contents.js');
  const { pack } = await load('server/dist/test/upgrade/releases.js');
  const environment = { LOSES_MESSAGES: 'on', NODE_OPTIONS: `--import=${import.meta.filename}` };
  const server = await ServerProcess.start({ environment });
  const url = `tuplet://${server.address}`;
  const client = await connect(url, { sessionLeaseMs: 300_000 });
  await fill(client);
  await client.admin.createSpace('bank');
  const bank = client.space('bank');
  const keysOf = (name) => [1, 2, 3, 4, 5, 6].map((number) => `${name} ${number}`);
  await bank.define('credit', { key: 1, unique: true });
  await bank.writeMany(['committed', 'undecided'].flatMap(keysOf).map((key) => ['credit', key, 0]));
  await client.admin.splitPartition({ space: 'bank', tag: 'credit' });
  await bank.write(['audit', 'claimed']);
  await (await bank.claim(['audit', t.string])).step('begun', () => 1);
  const transfer = (name) =>
    bank.transact(
      (tx) => {
        for (const key of keysOf(name)) tx.increment(['credit', key, t.int], 2, 5);
      },
      { timeoutMs: 1_000 },
    );

  writeFileSync(lossOf('deliver'), '');
  await transfer('committed');
  const backup = join(server.folder, 'backup');
  execFileSync('node', ['server/bin/tuplet.js', 'backup', backup, '-s', url]);
  pack(backup, join(here, 'backup'));
  writeFileSync(lossOf('vote'), '');
  await transfer('undecided').catch(() => undefined);
  await server.kill();
  // Otherwise it would send the second transaction again.
  await client.close();
  for (const kind of ['deliver', 'vote']) rmSync(lossOf(kind));
  const restored = await ServerProcess.start({ arguments: ['--restore', backup] });
  rmSync(backup, { recursive: true });
  pack(server.folder, join(here, 'data'));

  const again = await ServerProcess.start({ folder: server.folder });
  for (const [name, each] of Object.entries({ contents: again, restored })) {
    const contents = await contentsOf(await connect(`tuplet://${each.address}`));
    writeFileSync(join(here, `${name}.txt`), `${contents.join('\n')}\n`);
    await each.dispose();
  }
  await server.dispose();
  process.exit();
}
