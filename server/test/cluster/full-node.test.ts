import test from 'ava';
import { memoryBytesMin } from '../../src/cli/serve-options.ts';
import { connect } from '../patient-client.ts';
import { ServerCluster } from './server-cluster.ts';

test.serial('describeCluster names the nodes that reject writes, with the reason', async (t) => {
  const cluster = await ServerCluster.start(2);
  try {
    await cluster.join(['--memory-bytes', String(memoryBytesMin), '--large-memory-bytes', '1GB']);
    await using client = await connect(cluster.url());
    // The third node gets a replica of each partition, so it is full first.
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
