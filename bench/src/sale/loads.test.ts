/** Keeps the sale working when the README or the SDK changes. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { DelayedNetwork } from '../cluster/network.ts';
import { measure } from './loads.ts';
import type { Shop } from './shop.ts';
import { startTupletShop } from './tuplet.ts';

const options = { seconds: 0.1, items: 1, waitingOrders: 5, deliveries: 2 };
const delayMs = 10;

test("the README's worker keeps right books in each load, across a delay", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-sale-'));
  const network = new DelayedNetwork(delayMs);
  const shop: Shop = await startTupletShop(folder, { nodes: 1, network });
  t.teardown(async () => {
    await shop.close();
    await network.close();
    rmSync(folder, { recursive: true });
  });
  for (const way of shop.ways) {
    const busy = await measure({ shop, way, load: 'busy' }, options, network);
    t.true(busy.value > 0, `${way}: ${busy.value} orders/s`);
    const { value, runs } = await measure({ shop, way, load: 'sold-out' }, options, network);
    t.true(value > 1.5 * delayMs && runs >= 1, `${way}: ${value} ms, ${runs} runs`);
  }

  const open: Shop['open'] = async (...all) => {
    const sale = await shop.open(...all);
    return { ...sale, close: async () => ({ ...(await sale.close()), stocks: [1] }) };
  };
  const wrong = { shop: { ...shop, open }, way: 'README', load: 'sold-out' } as const;
  await t.throwsAsync(measure(wrong, options, network), { message: /books of tuplet are wrong/ });
});
