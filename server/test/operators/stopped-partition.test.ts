/** Follows "Recover a stopped partition" of docs/guides/repair.md, with servers that have a bug. */

import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { t as m } from '@tuplet/client';
import test, { type ExecutionContext } from 'ava';
import { present } from '../../src/base/assert.ts';
import { ServerCluster } from '../cluster/server-cluster.ts';
import { connect } from '../patient-client.ts';
import { runCommand } from '../process/command.ts';
import type { ServerProcess } from '../process/server-process.ts';

const script = fileURLToPath(new URL('./buggy-server.js', import.meta.url));
/** In another partition than `job`. */
const otherTag = 'mail';

/** Starts nodes with two partitions, and stops that of the tag `job` with a write of this word. */
async function stoppedBy(t: ExecutionContext, count: number, word: string) {
  const log: string[] = [];
  const servers = await ServerCluster.start(count, {
    script,
    bootstrapArguments: ['--partitions', '2'],
    log: (_, text) => log.push(text),
  });
  t.teardown(() => servers.dispose());
  const client = await connect(servers.url());
  t.teardown(() => client.close());
  const space = client.space('default');
  const untilAlarms = async (wanted: number): Promise<void> => {
    for (; ; await pause(200)) {
      const { nodes } = await client.admin.describeCluster();
      const raised = nodes.filter(({ alarms }) =>
        alarms.some(({ kind }) => kind === 'PARTITION_STOPPED'),
      );
      if (raised.length === wanted && nodes.every(({ reachable }) => reachable)) return;
    }
  };
  const untilMissed = async (): Promise<void> => {
    for (; ; await pause(200)) {
      const { groups } = await client.admin.describeCluster();
      const active = groups.map(({ replicas }) => replicas.filter(({ active }) => active).length);
      if (active.every((each) => each === count - 1)) return;
    }
  };
  await space.write(['job', 'before']);
  const failed = space.write(['job', word], { timeoutMs: 600_000 }).catch((error) => error.reason);
  await untilAlarms(count);
  t.regex(log.join(''), /partition \d has stopped at entry \d+ \(write in space default\)/);
  const first = present(servers.nodes[0], 'a node runs');
  const command = (...args: string[]) => runCommand([...args, '--server', servers.url()]);
  const skip = (...args: string[]) => command('cluster', 'accept-loss', '--skip-entries', ...args);
  return { servers, first, space, failed, untilAlarms, untilMissed, command, skip };
}

async function restart(node: ServerProcess): Promise<void> {
  await node.stop();
  await node.restart();
}

/** Backs up the folder of a node that does not run, and returns its number of tuples. */
function tuplesIn(t: ExecutionContext, node: ServerProcess, ...options: string[]) {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-stopped-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const backup = ['backup', join(folder, 'backup'), '--from-folder', node.folder, '-o', 'json'];
  const { status, stdout, stderr } = spawnSync(process.execPath, [script, ...backup, ...options]);
  return status === 0 ? JSON.parse(`${stdout}`).tuples : `${stderr}`;
}

test.serial(
  'an entry that throws stops one partition of a cluster, until it is skipped [10.16]',
  async (t) => {
    const stopped = await stoppedBy(t, 3, 'throws');
    const { servers, first, space, failed, untilAlarms, untilMissed, command, skip } = stopped;
    await space.write([otherTag, 1]);
    t.deepEqual(await space.take([otherTag, m.int]), [otherTag, 1]);
    const status = await command('cluster', 'status');
    t.is(status.code, 1);
    t.regex(status.out, /a log entry failed in partition/);
    const withoutOption = await command('cluster', 'accept-loss', '--timeout', '2s');
    t.is(withoutOption.code, 4, 'only --skip-entries skips');

    await first.stop();
    // Until a leader misses a replica, it trusts that replica's report that it has stopped too.
    await untilMissed();
    t.is((await skip('--timeout', '3s')).code, 4, 'the missing replica may have applied the entry');
    await first.restart();
    await untilAlarms(3);
    t.regex((await skip()).out, /skips its entries from \d+ on: 1 write in space default/);
    await restart(first);
    await untilAlarms(0);

    t.is(await failed, 'INTERNAL');
    await space.write(['job', 'after']);
    // The replicas that have copied the state continue alone.
    await first.stop();
    t.deepEqual(await space.readMany(['job', m.string]), [
      ['job', 'before'],
      ['job', 'after'],
    ]);
    await Promise.all(servers.nodes.slice(1).map((node) => node.kill()));
    for (const node of servers.nodes) t.is(tuplesIn(t, node), 2);
  },
);

test.serial(
  'an entry that never ends stops one partition of a single server, which still restarts',
  async (t) => {
    const { first, space, untilAlarms, skip } = await stoppedBy(t, 1, 'loops');
    await first.stop();
    t.regex(tuplesIn(t, first), /has stopped at entry .* --accept-loss/);
    t.is(tuplesIn(t, first, '--accept-loss'), 1);
    await first.restart();
    await space.write([otherTag, 1]);
    await untilAlarms(1);
    const accepted = await skip();
    t.deepEqual(await skip(), accepted);
    await restart(first);
    t.deepEqual(await space.readMany(['job', m.string]), [['job', 'before']]);
  },
);
