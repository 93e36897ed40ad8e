/** Whether a server returns the memory of taken tuples to the system. */
import { setTimeout as pause } from 'node:timers/promises';
import { t as type } from '@tuplet/client';
import test from 'ava';
import { memoryOf } from '../full-disk/refill.ts';
import { connect } from '../patient-client.ts';
import { ServerProcess } from '../process/server-process.ts';

/** Twice the memory of an empty node. */
const drainedBytesMax = 2 * 95_000_000;
const tupleBytes = 20_000;
const batch = 100;

test('a server needs little memory after all tuples were taken and their events have expired', async (t) => {
  const server = await ServerProcess.start({
    arguments: ['--event-age', '5s', '--large-memory-bytes', '1GB'],
  });
  const client = await connect(`tuplet://${server.address}`);
  try {
    const space = client.space('default');
    for (let at = 0; at < 10_000; at += batch) {
      const content = new Uint8Array(tupleBytes);
      await space.writeMany(Array.from({ length: batch }, (_, i) => [at + i, content]));
    }
    const fullBytes = memoryOf(server);
    t.true(fullBytes > drainedBytesMax, `${fullBytes} bytes when full`);
    const take = () => space.takeMany([type.int, type.bytes], { limit: 1_000, waitMs: 0 });
    while ((await take()).length > 0);
    const endMs = performance.now() + 90_000;
    while (memoryOf(server) >= drainedBytesMax && performance.now() < endMs) await pause(100);
    const drainedBytes = memoryOf(server);
    t.true(drainedBytes < drainedBytesMax, `${drainedBytes} bytes after the drain`);
    t.log(`${fullBytes} bytes when full, ${drainedBytes} after the drain`);
  } finally {
    await client.close();
    await server.dispose();
  }
});
