/**
 * Accepts orders as long as there is stock:
 *
 *     npx -y tsx stock.mts book lamp book book
 *
 * There are two of each item. Start it several times, and kill some of the processes: no item is sold
 * twice, and none disappears.
 */
import { connect, t } from '@tuplet/client';

const { TUPLET_SERVER = 'tuplet://localhost:7447' } = process.env;

await using client = await connect(TUPLET_SERVER, { name: 'stock' });
await client.admin.createSpace('warehouse', { ifNotExists: true });
const space = client.space('warehouse');
const items = process.argv.slice(2);
for (const item of new Set(items))
  await space.writeIfAbsent(['stock', item, 2], ['stock', item, t.rest]);
for (const item of items) await space.write(['ordered', item]);

const worker = space.worker(['ordered', t.string], async ([, item], claim) => {
  const [, , left] = await claim.update(['stock', item, t.int], ([, , left]) => [
    'stock',
    item,
    Math.max(0, left - 1),
  ]);
  console.log(`${item}: there were ${left}`);
  return [[left > 0 ? 'accepted' : 'rejected', item]];
});
process.once('SIGINT', () => worker.close());
await worker.done;
