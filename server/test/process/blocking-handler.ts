/**
 * A worker whose first handler blocks the event loop at once. Its arguments are the URL of the
 * servers and, in milliseconds, the session lease and how long it blocks. It prints `claimed` before
 * that, and then `completed`, or the error.
 */
import { connect, t } from '@tuplet/client';

const [url = '', leaseMs, blockMs] = process.argv.slice(2);
const client = await connect(url, { sessionLeaseMs: Number(leaseMs) });
const worker = client.space('default').worker(
  ['job', t.int],
  ([, n]) => {
    process.stdout.write('claimed\n');
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, Number(blockMs));
    return [['done', n]];
  },
  { onFailure: (error) => process.stdout.write(`${error}\n`) },
);
await client.space('default').read(['done', t.int], { waitMs: 60_000 });
process.stdout.write('completed\n');
await worker.close();
await client.close();
