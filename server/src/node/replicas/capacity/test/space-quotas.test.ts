/** Quotas of a space whose tuples are on three nodes. */

import test from 'ava';
import { HostCluster } from '../../../../../sim/host-cluster.ts';
import { defaultSpace } from '../../../../../sim/host-world.ts';
import { present } from '../../../../base/assert.ts';
import type { PartitionId } from '../../../../base/ids.ts';
import { Lineage } from '../../../../core/cluster/lineage.ts';
import { deletion } from '../../../../core/partition/test/testing-changes.ts';
import type { Growth } from '../../../../core/partition-leader/context/growth.ts';
import type { MapOutcome } from '../../../../schema/gen/coordination.ts';
import type { SpaceQuotas, Split } from '../../../../schema/gen/map.ts';
import { levels } from '../../../../schema/levels.ts';
import { Quotas, type QuotasOptions } from '../space-quotas.ts';

const p1 = 1 as PartitionId;
const p2 = 2 as PartitionId;
const p3 = 3 as PartitionId;
const none: SpaceQuotas = { tuplesMax: 0, bytesMax: 0, writeRateMax: 0 };

/** A cluster in which each node leads one partition. */
async function start(quotas: Partial<SpaceQuotas>): Promise<HostCluster> {
  const cluster = await HostCluster.start({ partitions: 3 });
  for (const partition of [p1, p2, p3]) {
    const wanted = cluster.node(partition);
    const leader = await cluster.leaderOf(partition);
    if (leader !== wanted) cluster.host(leader).handOver(partition, wanted.id);
    await cluster.leaderOf(partition, [wanted]);
  }
  let outcome: MapOutcome | undefined;
  const { map } = present(
    cluster.nodes.map((node) => cluster.host(node)).find((host) => host.map.epoch() !== undefined),
    'a node leads the map',
  );
  const command = { kind: 'set-quotas', name: 'default', quotas: { ...none, ...quotas } } as const;
  map.change(command, (made) => {
    outcome = made;
  });
  await cluster.until(() => outcome?.kind === 'done', 'the quotas are set');
  await cluster.run(200);
  return cluster;
}

/** Writes tuples in a partition, and answers how many were accepted. */
async function write(cluster: HostCluster, partition: PartitionId, count: number): Promise<number> {
  const router = cluster.router(await cluster.leaderOf(partition));
  const calls = Array.from({ length: count }, (_, at) => router.write(partition, ['job', at]));
  let accepted = 0;
  for (const call of calls)
    if ((await cluster.answer(router, call)).kind === 'result') accepted += 1;
  router.detach();
  return accepted;
}

test.serial(
  'applied entries no longer count as in flight while the level is not the newest [10.10]',
  async (t) => {
    const cluster = await start({ tuplesMax: 10 });
    const { levelMax } = levels;
    Object.assign(levels, { levelMax: levelMax + 1 });
    t.teardown(() => Object.assign(levels, { levelMax }));
    t.deepEqual([await write(cluster, p1, 6), await write(cluster, p1, 6)], [6, 4]);
  },
);

test('the tuples on all nodes count, and none count twice when leaders change [10.11]', async (t) => {
  const cluster = await start({ tuplesMax: 100 });
  const router = cluster.router(cluster.node(1));
  const first = await cluster.answer(router, router.write(p1, ['first']));
  if (first.kind !== 'result' || first.result.kind !== 'written') throw new Error(first.kind);
  t.is(await write(cluster, p1, 59), 59);
  await cluster.run(1_100);
  t.is(await write(cluster, p2, 60), 40);
  await cluster.run(1_100);
  t.is(await write(cluster, p3, 1), 0);
  const tuple = present(first.result.tuples[0], 'one tuple was written').id;
  await cluster.answer(router, router.mutate(p1, deletion(tuple)));
  await cluster.run(1_100);
  cluster.host(cluster.node(1)).handOver(p1, 3);
  await cluster.leaderOf(p1, [cluster.node(3)]);
  t.is(await write(cluster, p3, 5), 1);
  t.is(cluster.host(cluster.node(3)).stateOfPartition(p1).tuples.counts(defaultSpace).ready, 59);
});

test('writes on several nodes exceed the rate for about a second, and then keep it [10.11]', async (t) => {
  const cluster = await start({ writeRateMax: 10 });
  const rounds: number[] = [];
  for (let second = 0; second < 20; second += 1) {
    let accepted = 0;
    for (const partition of [p1, p2, p3]) accepted += await write(cluster, partition, 30);
    rounds.push(accepted);
    await cluster.run(1_000);
  }
  const sum = rounds.reduce((one, other) => one + other, 0);
  t.is(rounds[0], 30, 'each node accepts the writes of one second');
  t.true(sum >= 150 && sum <= 250, rounds.join());
});

/** Why a change is rejected in a space that can have 2 tuples, has this many, and was written too fast. */
function rejectionWith(
  tuples: number,
  change: Pick<Growth, 'tuples' | 'hasJob' | 'isAwaited'>,
): string | undefined {
  const cluster = {
    quotas: new Map([[defaultSpace, { ...none, tuplesMax: 2, writeRateMax: 1 }]]),
    spaceById: () => ({ id: defaultSpace, name: 'default' }),
    lineage: new Lineage(1),
  };
  const options = { cluster, groups: () => [], nowMs: () => 0, peers: undefined };
  const quotas = new Quotas(options as unknown as QuotasOptions);
  quotas.heard(p1, [{ space: defaultSpace, tuples, bytes: 0, writes: 100 }]);
  const sizes = { bytes: 0, addedBytes: 0, fileBytes: 0, stored: [] };
  return quotas.rejectionOf({ space: defaultSpace, writes: 1, ...sizes, ...change })?.reason;
}

test('the results of work can use twice the quota, and are never too fast [10.10]', (t) => {
  t.is(rejectionWith(2, { tuples: 2, hasJob: true }), undefined);
  t.is(rejectionWith(3, { tuples: 2, hasJob: true }), 'SPACE_FULL');
  t.is(rejectionWith(3, { tuples: 2, hasJob: false, isAwaited: true }), 'SPACE_FULL');
  t.is(rejectionWith(0, { tuples: 3, hasJob: true }), undefined);
  t.is(rejectionWith(0, { tuples: 5, hasJob: true }), 'REQUEST_TOO_LARGE');
  t.is(rejectionWith(2, { tuples: 1, hasJob: false }), 'SPACE_FULL');
});

test('a transaction that adds no tuple fits into a space that is full [10.10]', (t) => {
  t.is(rejectionWith(4, { tuples: 0, hasJob: true }), undefined);
  t.is(rejectionWith(4, { tuples: 0, hasJob: false }), 'WRITE_RATE');
});

test('a space does not look full while one node still reports the tuples from before a split [10.11]', (t) => {
  const [parent, child] = [p1, 2 as PartitionId];
  const cluster = {
    quotas: new Map([[defaultSpace, { ...none, tuplesMax: 10 }]]),
    lineage: new Lineage(1),
    pendingChange: undefined as object | undefined,
  };
  const quotas = new Quotas({ cluster, groups: () => [] } as unknown as QuotasOptions);
  const report = (partition: PartitionId, tuples: number): void =>
    quotas.heard(partition, [{ space: defaultSpace, tuples, bytes: 0, writes: 0 }]);
  report(parent, 8);
  cluster.pendingChange = { parent, child };
  report(child, 4);
  t.false(quotas.isExceeded(defaultSpace));
  cluster.pendingChange = undefined;
  cluster.lineage = new Lineage(1, { layout: 1, splits: [{ parent, child, layout: 1 } as Split] });
  t.false(quotas.isExceeded(defaultSpace));
  report(parent, 7);
  t.true(quotas.isExceeded(defaultSpace));
  cluster.lineage = new Lineage(1, { layout: 2 });
  t.false(
    quotas.isExceeded(defaultSpace),
    'after the merge, the last report of the child is ignored',
  );
});
