/**
 * Adds 1 to the number in a file. Only one process at a time does this:
 *
 *     node client/dist/examples/lock.js counter.txt
 *
 * Start it several times at once, and kill some of the processes: the others count on.
 */
import { readFile, rename, writeFile } from 'node:fs/promises';
import { setTimeout as pause } from 'node:timers/promises';
import { open } from 'tuplet';

const { TUPLET_SERVER = './data' } = process.env;
const [, , file = 'counter.txt'] = process.argv;

await using tuplet = await open(TUPLET_SERVER, { name: 'lock' });
const { client } = tuplet;
// Each crash of a holder counts as a failure. 0 means that a lock survives any number of them.
await client.admin.createSpace('locks', { maxErrors: 0, ifNotExists: true });
const locks = client.space('locks');

await withLock(file, async () => {
  const count = Number(await readFile(file, 'utf8').catch(() => 0)) + 1;
  console.log(`counting ${count}`);
  await pause(500); // the work
  // If the process dies while it writes, the old file is still complete.
  await writeFile(`${file}.new`, String(count));
  await rename(`${file}.new`, file);
});

/** Waits for the lock and keeps it until the function has finished. */
async function withLock(name: string, run: (signal: AbortSignal) => Promise<void>): Promise<void> {
  await locks.transact(async (tx) => {
    if (!(await tx.readIfExists(['lock', name]))) tx.write(['lock', name]);
  });
  const lock = await locks.claim(['lock', name]);
  try {
    await run(lock.signal);
  } finally {
    await lock.release(); // rejects with CLAIM_LOST if another process may have the lock
  }
}
