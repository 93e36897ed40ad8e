import { connect } from '@tuplet/client';
import test from 'ava';
import type { PartitionId, SpaceId } from '../../../base/ids.ts';
import { loggedEventKinds } from '../../../core/partition/events/event-codec.ts';
import { startNode } from '../../../lifecycle/node.ts';
import { hostClock } from '../../../node/system/clock.ts';
import { MemoryDisk } from '../../../node/system/memory-disk.ts';
import { collect, metricsText } from '../metric.ts';
import { type SpaceSources, SpaceTotals, spaceMetrics } from '../space-metrics.ts';

const quotas = { tuplesMax: 5, bytesMax: 0, writeRateMax: 9 };

/** Two partitions with two spaces. Each space has one ready tuple in each. */
function bench() {
  const written = new Map<number, number>();
  const leads = new Map([
    [1, true],
    [2, true],
  ]);
  const stateOfPartition = (partition: number) => ({
    eventLog: {
      countsOf: () => {
        const counts = new Array(12).fill(0);
        counts[loggedEventKinds.written] = written.get(partition) ?? 0;
        return counts;
      },
    },
    definitions: { hasSpace: () => false },
    finished: { spaces: new Map() },
    readers: {
      spaces: new Map([
        [1, { bytesMax: 100, readers: new Map([['billing', { bytes: 10 * partition }]]) }],
        [2, { bytesMax: 100, readers: new Map([['old', { bytes: 0, overflowed: true }]]) }],
      ]),
    },
    readySinceMs: () => partition * 1_000,
    tuples: {
      bytesIn: () => 10,
      counts: () => ({
        ready: 1,
        handed: 0,
        claimed: 0,
        delayed: 0,
        waiting: 0,
        queued: 0,
        dead: 0,
      }),
    },
  });
  const sources = {
    cluster: {
      spaces: () => [
        { id: 1, name: 'a', settings: { quotas } },
        { id: 2, name: 'b', settings: { quotas } },
      ],
    },
    partitions: () =>
      [1, 2].map((partition) => ({
        partition: partition as PartitionId,
        clockMs: leads.get(partition) === true ? 9_000 : undefined,
        state: stateOfPartition(partition),
      })),
    waiting: () => new Map([[2 as SpaceId, 3]]),
    reads: () => new Map([[2 as SpaceId, 7]]),
  };
  return { written, leads, sources: sources as unknown as SpaceSources };
}

test('the values of a space are added up over its partitions, but not its quotas', async (t) => {
  const totals = new SpaceTotals(bench().sources).poll();
  const { tuples, bytes, oldestReadyMs, waitingCalls, reads } = totals.get('b') ?? {};
  t.deepEqual([tuples?.ready, bytes, oldestReadyMs, waitingCalls, reads], [2, 20, 8_000, 3, 7]);
  const text = await metricsText(spaceMetrics(totals).map(collect));
  t.deepEqual(text.match(/^tuplet_space_reader.*$/gm), [
    'tuplet_space_reader_backlog_ratio{space="a",reader="billing"} 0.2',
    'tuplet_space_reader_backlog_ratio{space="b",reader="old"} 1',
  ]);
  t.deepEqual(text.match(/^tuplet_space_quota.*"a".*$/gm), [
    'tuplet_space_quota{space="a",quota="tuples"} 5',
    'tuplet_space_quota{space="a",quota="writes"} 9',
  ]);
});

test('events are counted on the leader, and only since the start', (t) => {
  const { written, leads, sources } = bench();
  written.set(1, 100);
  const totals = new SpaceTotals(sources);
  const count = (): number | undefined => totals.poll().get('a')?.events.written;
  t.is(count(), 0);
  written.set(1, 105);
  t.is(count(), 5);
  leads.set(1, false);
  written.set(1, 205);
  t.is(count(), 5, 'the new leader counts the events');
  leads.set(1, true);
  written.set(1, 206);
  t.is(count(), 6);
  // A snapshot has replaced the replica's state, which restarts its counters.
  written.set(1, 2);
  t.is(count(), 8);
});

test('the age of ready tuples does not include their delay', async (t) => {
  const node = await startNode({ disk: new MemoryDisk(), listen: '127.0.0.1:0', partitions: 1 });
  const client = await connect(`tuplet://${node.address}`);
  const jobs = client.space('default');
  const beganMs = performance.now();
  await jobs.write(['job', 1], { delayMs: 1_500 });
  await jobs.read(['job', 1], { waitMs: 60_000, states: ['ready'] });
  const { spaces } = await client.admin.describeCluster({ withSpaces: true });
  t.like(spaces, { length: 1, 0: { name: 'default', ready: 1, delayed: 0, waitingCalls: 0 } });
  const readyMs = performance.now() - beganMs - 1_500;
  t.true((spaces[0]?.oldestReadyMs ?? 1e9) < readyMs + 50, `${spaces[0]?.oldestReadyMs} ms`);
  await client.close();
  await node.close();
});

test('the age of ready tuples does not depend on the system clock', async (t) => {
  const clock = { ...hostClock };
  const disk = new MemoryDisk();
  const node = await startNode({ clock, disk, listen: '127.0.0.1:0', partitions: 1 });
  const client = await connect(`tuplet://${node.address}`);
  const beganMs = performance.now();
  await client.space('default').write(['job', 1]);
  for (const stepMs of [86_400_000, -3_600_000]) {
    clock.wallMs = () => hostClock.wallMs() + stepMs;
    await client.space('default').write(['job', 2]);
    const { spaces } = await client.admin.describeCluster({ withSpaces: true });
    const ageMs = spaces[0]?.oldestReadyMs ?? 1e9;
    t.true(ageMs >= 0 && ageMs < performance.now() - beganMs + 50, `${ageMs} ms`);
  }
  await client.close();
  await node.close();
});
