/** `tuplet cluster up`, as a process. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import test from 'ava';
import { freeClusterPort } from '../cluster/free-ports.ts';
import { connect } from '../patient-client.ts';
import { startCommand } from './command.ts';

test('a cluster is announced when every partition has a leader', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-up-'));
  const port = await freeClusterPort();
  const up = startCommand(['cluster', 'up', '--data', folder, '--port', String(port)]);
  t.teardown(async () => {
    up.child.kill('SIGTERM');
    await up.ended;
    rmSync(folder, { recursive: true });
  });
  // First comes one line per node.
  const ready = (await up.lines(4))[3] ?? '';
  const [, url = ''] = /^cluster ready: (\S+)$/.exec(ready) ?? [];
  await using client = await connect(url);
  let { nodes, groups } = await client.admin.describeCluster();
  // On a busy machine, a node may answer too late to say which partitions it leads.
  while (nodes.some(({ version }) => version === '')) {
    await pause(100);
    ({ nodes, groups } = await client.admin.describeCluster());
  }
  t.is(groups.length, 4);
  t.deepEqual(
    groups.filter(({ leader }) => leader === undefined),
    [],
  );
});

test('if all nodes were stopped by hand, the command says why it ends', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-up-'));
  const port = await freeClusterPort();
  const args = ['cluster', 'up', '--nodes', '1', '--data', folder, '--port', String(port)];
  const up = startCommand(args);
  t.teardown(() => rmSync(folder, { recursive: true }));
  const stop = (await up.lines(4)).find((line) => line.includes('kill -9')) ?? '';
  process.kill(Number(/kill -9 (\d+)/.exec(stop)?.[1]), 'SIGKILL');
  const { code, said } = await up.ended;
  t.is(code, 1);
  t.regex(
    said.at(-1) ?? '',
    /all nodes .* have stopped\. If you have started node-1 again, stop it yourself/,
  );
});
