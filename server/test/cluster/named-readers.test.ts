import { t as f } from '@tuplet/client';
import test from 'ava';
import { connect } from '../patient-client.ts';
import { ServerCluster } from './server-cluster.ts';

test.serial('a named reader loses no event while nodes are killed [12.4]', async (t) => {
  const cluster = await ServerCluster.start(3, { arguments: ['--partitions', '4'] });
  const client = await connect(cluster.url());
  try {
    await client.admin.createSpace('shop', { rules: [{ tag: 'order', spread: 64, fields: [1] }] });
    const space = client.space('shop');
    const reader = space.notify(['order', f.int], { name: 'billing', kinds: ['written'] });
    await reader.ready;
    const loop = reader[Symbol.asyncIterator]();
    const seen = new Set<number>();
    /** The newest event of each partition. Older ones can come again. */
    const newest = new Map<number, number>();
    const readUntil = async (count: number): Promise<void> => {
      while (seen.size < count) {
        const { tuple, place } = (await loop.next()).value;
        const at = place.revision * 1_000 + place.position;
        if (seen.has(tuple[1])) continue;
        if (at <= (newest.get(place.partition) ?? 0)) t.fail(`order ${tuple[1]} came too late`);
        newest.set(place.partition, at);
        seen.add(tuple[1]);
      }
    };
    let written = 0;
    const write = async (): Promise<void> => {
      await space.writeMany(Array.from({ length: 20 }, (_, at) => ['order', written + at]));
      written += 20;
    };
    for (const node of cluster.nodes.slice(0, 2)) {
      await write();
      // The node dies while the loop has an event.
      await readUntil(written - 12);
      await node.kill();
      await write();
      await readUntil(written - 4);
      await node.restart();
    }
    await readUntil(written);
    await reader.return();
    t.is(seen.size, 80);
  } finally {
    await client.close();
    await cluster.dispose();
  }
});
