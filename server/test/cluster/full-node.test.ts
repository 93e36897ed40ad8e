import { setTimeout as pause } from 'node:timers/promises';
import { t as m } from '@tuplet/client';
import test from 'ava';
import { memoryBytesMin } from '../../src/cli/serve/serve-options.ts';
import { connect } from '../patient-client.ts';
import { runCommand } from '../process/command.ts';
import { ServerCluster } from './server-cluster.ts';

const small = ['--memory-bytes', String(memoryBytesMin)];
const withoutFiles = ['--large-memory-bytes', '1GB'];

test.serial('describeCluster names the nodes that reject writes, with the reason', async (t) => {
  const cluster = await ServerCluster.start(2);
  try {
    await cluster.join([...small, ...withoutFiles]);
    await using client = await connect(cluster.url());
    // The third node gets a replica of each partition, so it is full first.
    t.like(await runCommand(['cluster', 'status', '--wait', '-s', cluster.url()]), { code: 0 });
    let rejected: readonly string[] = [];
    for (let each = 0; rejected.join('') === ''; each += 1) {
      // Its replicas may lag, so the writes can be done before it is full.
      if (each < 300)
        await client.space('default').write(['large', each, new Uint8Array(1_000_000)]);
      const { nodes } = await client.admin.describeCluster();
      rejected = nodes.map(({ writesRejected }) => writesRejected);
    }
    t.deepEqual(rejected, ['', '', 'MEMORY_FULL']);
  } finally {
    await cluster.dispose();
  }
});

test.serial('a server that has just rejected a write is not healthy', async (t) => {
  const cluster = await ServerCluster.start(1, { arguments: [...small, ...withoutFiles] });
  t.teardown(() => cluster.dispose());
  await using client = await connect(cluster.url());
  const fill = async (): Promise<never> => {
    for (;;) await client.space('default').write(['job', new Uint8Array(1_000_000)]);
  };
  t.like(await t.throwsAsync(fill), { reason: 'MEMORY_FULL' });
  // The garbage collector can make room before the node next checks its alarms.
  const { nodes } = await client.admin.describeCluster();
  t.like(nodes[0]?.alarms[0], { kind: 'MEMORY_FULL' });
  const { code, out } = await runCommand(['cluster', 'status', '-s', cluster.url()]);
  t.is(code, 1);
  t.regex(out, /^1 problem:\n.* rejects writes: the memory is full/);
});

test.serial(
  'a full server rejects a transaction whole, and accepts one that only takes [15.1]',
  async (t) => {
    const cluster = await ServerCluster.start(1, {
      arguments: [...small, ...withoutFiles, '--partitions', '4'],
    });
    t.teardown(() => cluster.dispose());
    await using client = await connect(cluster.url());
    const space = client.space('default');
    const tags = ['a', 'b', 'c', 'd', 'e', 'f'];
    await space.write(['count', 0]);
    let rounds = 0;
    const fill = async (): Promise<never> => {
      for (; ; rounds += 1)
        await space.transact((tx) => {
          tx.increment(['count', rounds], 1);
          tx.writeMany(tags.map((tag) => [tag, new Uint8Array(300_000)]));
        });
    };
    t.like(await t.throwsAsync(fill), { reason: 'MEMORY_FULL', definite: true });
    t.is(await space.count([m.string, m.bytes]), rounds * tags.length);
    await space.transact(async (tx) => {
      await tx.take(['count', rounds]);
      for (const tag of tags) await tx.take([tag, m.bytes]);
    });
    t.is(await space.count(), (rounds - 1) * tags.length);
  },
);

test.serial('neither missing replicas nor drains overfill a small node [6.22]', async (t) => {
  const cluster = await ServerCluster.start(2, { arguments: withoutFiles });
  t.teardown(() => cluster.dispose());
  await using client = await connect(cluster.url());
  const { admin } = client;
  const tuplet = (...args: string[]) => runCommand(['cluster', ...args, '-s', cluster.url()]);
  for (let each = 0; each < 90; each += 1)
    await client.space('default').write(['large', new Uint8Array(1_000_000)]);
  await cluster.join(small);
  const isShort = async (): Promise<boolean> =>
    (await admin.describeCluster()).nodes.some(({ alarms }) =>
      alarms.some(({ kind }) => kind === 'NO_ROOM' || kind === 'MEMORY_FULL'),
    );
  while (!(await isShort())) await pause(100);
  const figures = /no node has room for .* would use \d+ MB of its 100 MB of memory/;
  t.regex((await tuplet('status')).out, figures);

  await admin.setReplicaCount(1);
  const drains = await Promise.all(['1', '2'].map((node) => tuplet('drain', node, '--no-wait')));
  t.deepEqual(drains.map(({ code }) => code).sort(), [0, 1]);
  t.regex(drains.flatMap(({ said }) => said).join(), figures);
  t.log(drains.flatMap(({ said }) => said).join('\n'));
  await client.space('default').write(['large', 'one more']);
});
