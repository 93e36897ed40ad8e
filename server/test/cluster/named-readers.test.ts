import { type Claim, t as f } from '@tuplet/client';
import test from 'ava';
import { connect } from '../patient-client.ts';
import { ServerCluster } from './server-cluster.ts';

test.serial('a named reader loses no event while nodes are killed [12.4]', async (t) => {
  const cluster = await ServerCluster.start(3, { arguments: ['--partitions', '4'] });
  const client = await connect(cluster.url());
  try {
    await client.admin.createSpace('shop');
    const space = client.space('shop');
    await space.readers.create('billing', [f.prefix('order'), f.int], { kinds: ['written'] });
    const details = f.as<{ place: [number, number, number] }>();
    const events = [
      'tuplet/event',
      'billing',
      f.any,
      f.list(f.string, f.int),
      f.any,
      details,
    ] as const;
    let last: Claim<unknown> | undefined;
    const seen = new Set<number>();
    /** The newest event of each partition. Older ones can come again. */
    const newest = new Map<number, number>();
    const readUntil = async (count: number): Promise<void> => {
      while (seen.size < count) {
        // If the claim is lost, its event comes again.
        await last?.complete().catch(() => undefined);
        const claim = await space.claim(events);
        last = claim;
        const [, , , tuple, , { place }] = claim.tuple;
        const [partition, revision, position] = place;
        const at = revision * 1_000 + position;
        if (seen.has(tuple[1])) continue;
        if (at <= (newest.get(partition) ?? 0)) t.fail(`order ${tuple[1]} came too late`);
        newest.set(partition, at);
        seen.add(tuple[1]);
      }
    };
    let written = 0;
    const write = async (): Promise<void> => {
      // Different tags are in different partitions.
      await space.writeMany(Array.from({ length: 20 }, (_, at) => [`order-${at}`, written + at]));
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
    t.is(seen.size, 80);
  } finally {
    await client.close();
    await cluster.dispose();
  }
});
