import type { ClusterDescription, ClusterNode } from '@tuplet/client/admin';
import test from 'ava';
import { type ClusterSample, latencies, spaceRates } from '../../src/cli/cluster-status/rates.ts';
import { startHouse } from '../contract/house.ts';

test('rates count what happened between two samples', async (t) => {
  const { client, space } = await startHouse(t);
  const poll = async (atMs: number): Promise<ClusterSample> => ({
    cluster: await client.admin.describeCluster({ withSpaces: true }),
    atMs,
  });
  await space.write(['job', 0]);
  const before = await poll(0);
  for (const each of [1, 2, 3, 4]) await space.write(['job', each]);
  await space.readIfExists(['job', 1]);
  await space.readMany(['job', 2], { limit: 5, waitMs: 0 });
  await space.take(['job', 1]);
  await (await space.claim(['job', 2])).fail('no disk');
  const now = await poll(2_000);
  t.deepEqual(spaceRates(before, now)?.get('jobs'), {
    writes: 2,
    takes: 1,
    reads: 1,
    failures: 0.5,
  });
  const kinds = latencies(before, now).filter(({ p99Ms }) => p99Ms !== undefined);
  t.deepEqual(
    kinds.map(({ kind }) => kind),
    ['write', 'read', 'settle', 'sync'],
  );
});

/** A measurement of nodes with these uptimes. Undefined: the node did not answer. */
function measured(
  uptimes: readonly (number | undefined)[],
  written: number,
  counts: readonly number[] = [],
): ClusterSample {
  const nodes = uptimes.map((uptimeMs, at) => {
    const calls = uptimeMs === undefined ? [] : [{ kind: 'write', counts }];
    return { node: at + 1, uptimeMs, calls } as unknown as ClusterNode;
  });
  const spaces = [{ name: 'a', written, taken: 0, read: 0, failed: 0 }];
  return { cluster: { nodes, spaces } as unknown as ClusterDescription, atMs: written };
}

test('rates are unknown when a node has come, gone or restarted', (t) => {
  const before = measured([5_000, 5_000], 1_000);
  t.is(spaceRates(before, measured([7_000, 7_000], 3_000))?.get('a')?.writes, 1_000);
  t.is(spaceRates(before, measured([7_000, undefined], 3_000)), undefined);
  t.is(spaceRates(before, measured([7_000, 1_000], 3_000)), undefined);
  t.is(spaceRates(measured([5_000, undefined], 1_000), measured([7_000, 7_000], 3_000)), undefined);
  const known = spaceRates(
    measured([5_000, undefined], 1_000),
    measured([7_000, undefined], 3_000),
  );
  t.is(known?.get('a')?.writes, 1_000);
});

test('latencies are upper bounds, without nodes that have restarted', (t) => {
  const before = measured([5_000, 5_000], 0, [7, 0, 0, 0]);
  const now = measured([7_000, 1_000], 2_000, [7, 0, 98, 2]);
  t.deepEqual(latencies(before, now), [
    { kind: 'write', medianMs: 1, p99Ms: Number.POSITIVE_INFINITY },
  ]);
  t.deepEqual(latencies(before, before), [
    { kind: 'write', medianMs: undefined, p99Ms: undefined },
  ]);
});
