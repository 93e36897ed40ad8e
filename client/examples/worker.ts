/**
 * Squares numbers until you stop it with Ctrl-C:
 *
 *     node client/dist/examples/worker.js
 *
 * Start as many as you like, and kill some of them: every number is still squared.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { connect, t } from '@tuplet/client';

const { TUPLET_SERVER = 'tuplet://localhost:7447' } = process.env;

await using client = await connect(TUPLET_SERVER, { name: 'worker' });
const worker = client.space('default').worker(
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
