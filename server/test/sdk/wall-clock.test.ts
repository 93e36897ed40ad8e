/** The system clock jumps by an hour or a day for a moment, under a server and its client. */
import { t as f, metaOf } from '@tuplet/client';
import test from 'ava';
import { startNode } from '../../src/lifecycle/node.ts';
import { MemoryDisk } from '../../src/node/system/memory-disk.ts';
import { connect } from '../patient-client.ts';

const hourMs = 3_600_000;

test('calls, claims, leases and delays do not notice that the system clock is wrong', async (t) => {
  const realMs = Date.now;
  let offMs = 0;
  Date.now = () => realMs() + offMs;
  t.teardown(() => {
    Date.now = realMs;
  });
  const node = await startNode({ disk: new MemoryDisk(), listen: '127.0.0.1:0', partitions: 2 });
  await using client = await connect(`tuplet://${node.address}`);
  const space = client.space('default');
  for (const jumpMs of [24 * hourMs, -hourMs, hourMs]) {
    await space.write(['leased'], { leaseMs: 10 * 60_000 });
    await space.write(['delayed'], { delayMs: 10 * 60_000 });
    await space.write(['job']);
    const job = await space.claim(['job'], { timeoutMs: 10 * 60_000 });
    const waiting = space.take(['answer', f.int], { waitMs: 10 * 60_000 });
    offMs = jumpMs;
    // Each end of a turn and each call looks at the clock.
    for (let call = 0; call < 20; call += 1) await space.write(['call', call]);
    offMs = 0;
    t.is(await space.delete(['call', f.int]), 20);
    t.false(job.signal.aborted);
    await job.complete([['answer', jumpMs]]);
    t.deepEqual(await waiting, ['answer', jumpMs]);
    t.truthy(await space.take(['leased']));
    t.is(await space.take(['delayed'], { waitMs: 0 }), undefined);
    const [delayed] = await space.readMany(['delayed'], { states: ['delayed'] });
    const dueMs = metaOf(delayed)?.job?.due?.toMilliseconds() ?? 0;
    t.true(dueMs - realMs() < 10 * 60_000 + 1_000, 'the delay has not changed');
    t.is(await space.delete(['delayed']), 1);
  }
  await node.close();
});
