/**
 * Publishes the time. Start it several times:
 *
 *     node client/dist/examples/leader.js
 *
 * One process is the leader and publishes. If you stop or kill it, another one becomes the leader.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { type Claim, open, t } from 'tuplet';

const { TUPLET_SERVER = './data' } = process.env;

await using tuplet = await open(TUPLET_SERVER, { name: 'leader' });
const { client } = tuplet;
// Each crash of a leader counts as a failure. 0 means that the tuple survives any number of them.
await client.admin.createSpace('locks', { maxErrors: 0, ifNotExists: true });
const locks = client.space('locks');
await locks.define('time', { key: 1, unique: true });
await locks.transact(async (tx) => {
  if (!(await tx.readIfExists(['leader', 'clock']))) tx.write(['leader', 'clock']);
});

const stopping = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => stopping.abort());

async function lead({ token, signal }: Claim): Promise<void> {
  console.log(`leading with token ${token}`);
  while (!stopping.signal.aborted && !signal.aborted) {
    await locks.transact(async (tx) => {
      if (await tx.readIfExists(['time', 'clock', t.greaterThan(token), t.timestamp]))
        throw new Error('a later leader has published');
      tx.put(['time', 'clock', token, new Date()]);
    });
    await pause(200);
  }
}

try {
  while (!stopping.signal.aborted) {
    const claim = await locks.claim(['leader', 'clock'], { signal: stopping.signal });
    await lead(claim).catch(console.error);
    console.log('no longer the leader');
    await claim.release().catch((error) => {
      if (!claim.isLost) throw error;
    });
  }
} catch (error) {
  if (!stopping.signal.aborted) throw error;
}
