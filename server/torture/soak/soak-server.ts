/** A server whose partitions split and merge all the time, and that prints its memory use when it gets a message. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

process.on('message', () => {
  // The second collection waits until the buffers of the first have been freed.
  collectGarbage();
  collectGarbage();
  const { heapUsed, external, rss } = process.memoryUsage();
  process.stderr.write(`memory ${heapUsed + external} ${rss}\n`);
});

// Slow enough that the cluster does not run out of partition numbers.
process.env['CHURN_PAUSE_MS'] = '60000';
await import('../../test/layout/churning-server.ts');
