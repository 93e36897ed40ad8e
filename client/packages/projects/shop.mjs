/** The program of each project: `order` completes a job in a transaction, and `check` reads its result after a restart. */
import assert from 'node:assert';
import { setTimeout } from 'node:timers/promises';
import { open, t } from 'tuplet';

export async function shop(step, location = './data') {
  const space = await open(location, { sessionLeaseMs: 1_000 });
  if (step === 'order') {
    const worker = space.worker(['order', t.int], async ([, id], claim) => {
      // This outlasts the session, unless the heartbeat thread runs.
      await setTimeout(1_000);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2_000);
      await claim.complete((tx) => tx.write(['shipment', id, claim.failures]));
    });
    await space.write(['order', 7]);
    await space.read(['shipment', t.rest], { waitMs: 30_000 });
    await worker.close();
  } else assert.ok(await space.takeIfExists(['shipment', 7, t.int]), 'no shipment');
  await space.close();
}
