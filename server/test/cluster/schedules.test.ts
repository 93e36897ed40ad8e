import { metaOf } from '@tuplet/client';
import test from 'ava';
import { connect } from '../patient-client.ts';
import { ServerCluster } from './server-cluster.ts';

test.serial('a schedule continues while each node in turn is killed [11.1, 11.2]', async (t) => {
  const cluster = await ServerCluster.start(3);
  const client = await connect(cluster.url());
  try {
    const space = client.space('default');
    const begunMs = Date.now();
    await space.schedules.set('it', { every: 1_000 }, ['tick']);
    const times: number[] = [];
    const takeTwo = async (): Promise<void> => {
      for (let each = 0; each < 2; each += 1)
        times.push(metaOf(await space.take(['tick']))?.writtenAt?.toMilliseconds() ?? 0);
    };
    await takeTwo();
    for (const node of cluster.nodes) {
      await node.kill();
      await takeTwo();
      await node.restart();
    }
    // If a run had happened twice, there would be more of them than seconds. Each can be late.
    t.true(times.length <= Math.round(((times.at(-1) ?? 0) - begunMs) / 1_000), String(times));
  } finally {
    await client.close();
    await cluster.dispose();
  }
});
