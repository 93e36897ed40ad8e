/**
 * Downloads pages, at most three at a time:
 *
 *     node client/dist/examples/semaphore.js https://example.org/ https://example.com/
 *
 * Start it several times, and kill some of the processes: together, they still keep the limit.
 */
import { open, t } from 'tuplet';

const { TUPLET_SERVER = './data' } = process.env;
const downloadsMax = 3;

await using tuplet = await open(TUPLET_SERVER, { name: 'semaphore' });
const { client } = tuplet;
// Each crash of a holder counts as a failure. 0 means that a permit survives any number of them.
await client.admin.createSpace('locks', { maxErrors: 0, ifNotExists: true });
const locks = client.space('locks');
await locks.transact(async (tx) => {
  for (let n = 1; n <= downloadsMax; n += 1)
    if (!(await tx.readIfExists(['permit', 'download', n]))) tx.write(['permit', 'download', n]);
});

await Promise.all(process.argv.slice(2).map(download));

async function download(url: string): Promise<void> {
  const permit = await locks.claim(['permit', 'download', t.int]);
  try {
    const response = await fetch(url, { signal: permit.signal });
    console.log(`${url}: ${(await response.arrayBuffer()).byteLength} bytes`);
  } finally {
    await permit.release();
  }
}
