/**
 * Squares numbers until you stop it with Ctrl-C:
 *
 *     node client/dist/examples/worker.js
 *
 * Start as many as you like, and kill some of them: every number is still squared.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { open, t } from 'tuplet';

const { TUPLET_SERVER = './data' } = process.env;

await using space = await open(TUPLET_SERVER, { name: 'worker' });
const worker = space.worker(
  ['square', t.int],
  async ([, n]) => {
    console.log(`squaring ${n}`);
    await pause(200); // the work
    return [['squared', n, n * n]];
  },
  { concurrency: 4 },
);
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => worker.close());
await worker.done;
