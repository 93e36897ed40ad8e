import { compileTemplate, encodeTemplate, Template } from '@tuplet/proto';
import test from 'ava';
import { defaultSpace, HostWorld, tupleOf } from '../../../../sim/host-world.ts';
import type {
  GroupId,
  LogIndex,
  PartitionId,
  SpaceId,
  Term,
  TimestampMs,
} from '../../../base/ids.ts';
import { encodeMessage } from '../../../base/wire-fields.ts';
import { comparedBytes } from '../../../core/partition/store/test/testing-meter.ts';
import { Search } from '../../../core/partition-leader/search/search.ts';
import { Entry, EntryKind, Message, MessageKind } from '../../../core/raft/message.ts';
import { writeMapEntry } from '../../../schema/gen/map.ts';
import { levels } from '../../../schema/levels.ts';
import { PartitionHost } from '../partition-host.ts';
import { bootstrapAll } from '../recovery/bootstrap.ts';

const mapGroup = 0 as GroupId;
const p1 = 1 as PartitionId;
const p2 = 2 as PartitionId;
/** Peers that never answer. */
const nobody = {
  send: () => undefined,
  flush: () => undefined,
  sendSnapshot: async () => undefined,
  readCopies: async () => undefined,
  sendLeader: () => undefined,
  steppedDown: () => undefined,
  roomChanged: () => undefined,
  tellQuotaUse: () => undefined,
  hasFull: () => false,
  roomAt: () => 'room' as const,
  mayLead: () => false,
};

const largeBytes = 500_000;
/** An entry of the cluster map with so many bytes. */
function largeChange(): Uint8Array {
  const command = { kind: 'set-access', access: new Uint8Array(largeBytes), revision: 0 } as const;
  return encodeMessage(writeMapEntry, {
    level: levels.levelMax,
    timestampMs: 1 as TimestampMs,
    command,
  });
}

test('an empty data folder becomes a cluster of one partition with the space "default" [6.6]', async (t) => {
  const world = new HostWorld();
  const host = await world.start();
  t.is(host.map.cluster.lineage.partitions.length, 1);
  t.regex(host.map.cluster.clusterId, /^[0-9a-f]{32}$/);
  t.is(host.map.cluster.space('default')?.id, defaultSpace);
  await world.close(host);
});

test('the clock of a new partition begins at the system time [4.24]', async (t) => {
  const world = new HostWorld();
  const host = await world.start();
  t.true(host.stateOfPartition(p1).timestampMs >= world.wallFromMs);
  await world.close(host);
});

test('a bootstrapped cluster keeps its number of partitions, and rejects another [6.6]', async (t) => {
  const world = new HostWorld();
  const first = await world.start({ partitions: 3 });
  const { clusterId } = first.map.cluster;
  await world.close(first);
  const error = await t.throwsAsync(world.start({ partitions: 4 }), { name: 'StartError' });
  t.is(error?.message, 'the cluster began with 3 partitions, not 4');
  for (const more of [{}, { partitions: 3 }]) {
    const again = await world.start(more);
    t.is(again.map.cluster.lineage.partitions.length, 3);
    t.is(again.map.cluster.clusterId, clusterId);
    await world.close(again);
  }
});

test('a partition count outside 1 to 256 is rejected before anything is written [6.6]', async (t) => {
  const world = new HostWorld();
  for (const partitions of [0, 257, 1.5, Number.NaN]) {
    await t.throwsAsync(world.start({ partitions }), { name: 'StartError' }, String(partitions));
  }
  t.deepEqual(world.disk.files(), []);
});

for (const [problem, tuples, cause] of [
  ['cannot be encoded', [tupleOf(p1, ['a'], 0.5)], 'unencodable'],
  ['a restart could not read', [tupleOf(p1, ['a'], 0)], 'unencodable'],
  ['is too large', new Array(5).fill(tupleOf(p1, [new Uint8Array(900_000)])), 'entry-too-large'],
] as const)
  test(`an entry that ${problem} fails its call, and the node continues [10.15]`, async (t) => {
    const world = new HostWorld();
    const host = await world.start({ partitions: 1 });
    const router = world.router(host);
    const failed = await world.answer(
      router,
      router.mutate(p1, { kind: 'write', space: defaultSpace, tuples }),
    );
    t.like(failed, { kind: 'result', result: { kind: 'unchanged', rejection: { cause } } });
    await world.answer(router, router.write(p1, ['a']));
    await world.close(host);
    const restarted = await world.start();
    t.is(restarted.stateOfPartition(p1).tuples.count, 1);
    await world.close(restarted);
  });

test('a bug in the leader fails one call, and the next term applies the entries in flight', async (t) => {
  const world = new HostWorld();
  const bugs: string[] = [];
  const host = await world.start({ partitions: 1, onBug: (effect) => bugs.push(effect) });
  const router = world.router(host);
  router.write(p1, ['in flight']);
  const unknown = router.mutate(p1, { kind: 'unknown', space: defaultSpace } as never);
  t.like(await world.answer(router, unknown), { kind: 'rejected', reason: 'INTERNAL' });
  t.deepEqual(bugs, ['internal error in the leader of partition 1; starting a new term']);
  await world.time.run(200);
  t.like(await world.answer(router, router.write(p1, ['later'])), { result: { kind: 'written' } });
  t.is(host.stateOfPartition(p1).tuples.count, 2);
  await world.close(host);
});

test('a bug in a later slice of a search fails its call', async (t) => {
  const world = new HostWorld();
  const stateLimits = { searchSliceRows: 4 };
  const host = await world.start({ partitions: 1, stateLimits, onBug: () => undefined });
  const router = world.router(host);
  for (let at = 0; at < 100; at += 1) await world.answer(router, router.write(p1, [at]));
  const { observers } = host.stateOfPartition(p1).tuples;
  const add = observers.add.bind(observers);
  observers.add = (observer) => {
    if (observer instanceof Search) throw new Error('a bug');
    return add(observer);
  };
  const template = compileTemplate(encodeTemplate([{ matchers: [], rest: true }])) as Template;
  const count = { kind: 'count', space: defaultSpace, template, states: ['ready'] } as const;
  t.like(await world.answer(router, router.send(p1, count)), { reason: 'INTERNAL' });
  await world.close(host);
});

test('a bug in Raft is fatal, even if a leader has called it', async (t) => {
  const world = new HostWorld();
  const bugs: string[] = [];
  const host = await world.start({ partitions: 1, onBug: (effect) => bugs.push(effect) });
  const fails = (): never => {
    throw new Error('a bug in Raft');
  };
  Object.assign(host.replicaOf(p1) ?? {}, { propose: fails });
  world.router(host).write(p1, ['a']);
  await t.throwsAsync(world.time.run(10), { message: 'a bug in Raft' });
  t.deepEqual(bugs, []);
});

test('a restarted node without events rejects cursors, even those from its previous run [8.9]', async (t) => {
  const world = new HostWorld();
  const write = async (host: PartitionHost): Promise<void> => {
    const router = world.router(host);
    await world.answer(router, router.write(p1, ['a']));
  };
  const first = await world.start({ partitions: 1 });
  await write(first);
  await write(first);
  const { eventLog } = first.stateOfPartition(p1);
  t.is(eventLog.count, 2);
  const place = eventLog.lastPlace;
  await world.close(first);

  const without = await world.start({ stateLimits: { eventBytesMax: 0 } });
  await write(without);
  const none = without.stateOfPartition(p1).eventLog;
  t.is(none.count, 0);
  t.is(none.records(place, 10, 1_000), 'compacted');
  t.deepEqual(none.records(none.lastPlace, 10, 1_000), []);
  await world.close(without);
});

test('all partitions share one limit for events, also after a restart [8.8]', async (t) => {
  const world = new HostWorld();
  for (const options of [{ partitions: 4 }, {}]) {
    const host = await world.start({ ...options, allEventsBytesMax: 4_000 });
    const router = world.router(host);
    for (let job = 0; job < 50; job += 1)
      await world.answer(router, router.write(p1, ['job', job]));
    const { bytes } = host.stateOfPartition(p1).eventLog;
    t.true(bytes > 800 && bytes < 1_100, `${bytes} bytes`);
    await world.close(host);
  }
});

test('a second host cannot open the data folder of a running one', async (t) => {
  const world = new HostWorld();
  const host = await world.start();
  await t.throwsAsync(world.start(), { name: 'DiskError' });
  await world.close(host);
  await world.close(await world.start());
});

test('a write is answered once it is durable and applied, and counted then', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 2 });
  const router = world.router(host);
  const call = router.write(p1, ['a', 1]);
  const answer = await world.answer(router, call);
  t.is(answer.kind, 'result');
  t.is(answer.partition, p1);
  t.deepEqual(host.epochOf(p1), answer.epoch);
  const counted = await world.answer(router, router.count(p1));
  t.is(counted.kind === 'counted' ? counted.count : -1, 1);
  await world.close(host);
});

test('while a sync hangs, no write that depends on it is answered or visible (§4: durable before acknowledged) [4.1]', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 1 });
  const router = world.router(host);
  await world.time.run(100);
  // A slow sync takes at least 50 ms.
  world.disk.faults.slowSync = 1;
  const call = router.write(p1, ['a']);
  await world.time.run(10);
  const count = router.count(p1);
  await world.time.run(35);
  t.deepEqual([router.kinds(call), router.kinds(count)], [[], []]);
  t.is(host.stats().inFlightEntries, 1);
  await world.time.run(3_000);
  t.deepEqual([router.kinds(call), router.kinds(count)], [['result'], ['counted']]);
  await world.close(host);
});

test('a disk does not count as hung because the process was paused during a write', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 1 });
  const router = world.router(host);
  await world.time.run(100);
  world.disk.hang();
  router.write(p1, ['a']);
  await world.time.run(10);
  world.pause(6_000);
  await world.time.run(500);
  t.false(host.isDiskHung);
  await world.time.run(1_000);
  t.true(host.isDiskHung);
  world.disk.answer();
  await world.close(host);
});

test('everything that all groups propose in a turn is written with one frame and one sync', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 16 });
  const router = world.router(host);
  await world.time.run(1_000);
  const { writes, syncs } = world.disk.counts;
  const { batches } = host.stats();
  const calls = [];
  for (let each = 0; each < 320; each += 1) {
    calls.push(router.write(((each % 16) + 1) as PartitionId, [each]));
  }
  await world.time.run(2);
  t.true(calls.every((call) => router.kinds(call).join() === 'result'));
  t.is(world.disk.counts.writes - writes, 1);
  t.is(world.disk.counts.syncs - syncs, 1);
  t.is(host.stats().batches - batches, 1);
  t.deepEqual(router.batches.at(-1), 320, 'the answers of a turn are one batch');
  await world.close(host);
});

test('writes that arrive while another is in flight share the next one: group commit without a timer', async (t) => {
  const world = new HostWorld(1, { delays: { writeMs: [0.1, 0.1], syncMs: [1, 1] } });
  const host = await world.start({ partitions: 1 });
  const router = world.router(host);
  // Wait until the first commit indexes are written.
  await world.time.run(1_500);
  const { syncs } = world.disk.counts;
  const calls = [router.write(p1, [0])];
  for (let each = 1; each <= 50; each += 1) {
    await world.time.run(0.02);
    calls.push(router.write(p1, [each]));
  }
  await world.time.run(3);
  t.true(calls.every((call) => router.kinds(call).join() === 'result'));
  t.is(world.disk.counts.syncs - syncs, 2);
  await world.close(host);
});

test('each start begins a new term in every group, and routers are notified', async (t) => {
  const world = new HostWorld();
  let last = 0;
  for (let start = 0; start < 4; start += 1) {
    const host = await world.start({ partitions: 2 });
    const router = world.router(host);
    t.deepEqual([...router.epochs.keys()], [p1, p2]);
    const epoch: Term | undefined = host.epochOf(p1);
    t.true(epoch !== undefined && epoch > last, `start ${start}`);
    t.is(router.epochs.get(p1), epoch);
    last = epoch ?? 0;
    if (start % 2 === 0) await world.close(host);
    else world.crash();
  }
});

test('a term is durable before anything is proposed in it', async (t) => {
  // The power fails at each disk call of a start. No entry may have a term that is used again.
  let cuts = 0;
  for (let cut = 1; ; cut += 1) {
    const world = new HostWorld(cut);
    await world.close(await world.start({ partitions: 1 }));
    let calls = 0;
    let done = false;
    world.disk.onCall = () => {
      calls += 1;
    };
    const start = PartitionHost.open(world.hostOptions());
    const end = (): void => {
      done = true;
    };
    start.then(end, end);
    while (calls < cut && !done) await world.time.step();
    if (done) break;
    cuts += 1;
    world.disk.onCall = undefined;
    world.crash();
    const { recovered } = await world.open({ bases: new Map() });
    for (const { hardState, entries } of recovered) {
      for (const { term } of entries) t.true(term <= hardState.term);
    }
    world.crash();
    await world.start();
  }
  t.true(cuts > 5, `${cuts} cuts`);
});

test('timestamps never decrease, even if the wall clock jumps back between two starts (§4: time) [4.24]', async (t) => {
  const world = new HostWorld();
  const first = await world.start({ partitions: 1 });
  const router = world.router(first);
  await world.time.run(5_000);
  await world.answer(router, router.write(p1, ['a']));
  const { timestampMs } = first.stateOfPartition(p1);
  t.true(timestampMs >= world.wallFromMs + 5_000);
  await world.close(first);
  world.wallFromMs -= 86_400_000;
  const second = await world.start({ partitions: 1 });
  t.true(second.stateOfPartition(p1).timestampMs >= timestampMs);
  const before = second.stateOfPartition(p1).timestampMs;
  await world.time.run(1_000);
  const again = world.router(second);
  await world.answer(again, again.write(p1, ['b']));
  const passed = second.stateOfPartition(p1).timestampMs - before;
  t.true(passed >= 1_000 && passed < 1_100, `the clock continues: ${passed} ms`);
  await world.close(second);
});

test('timestamps do not follow a wall clock that jumps while the node runs (§4: time) [4.24]', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 1 });
  const router = world.router(host);
  await world.answer(router, router.write(p1, ['a']));
  const before = host.stateOfPartition(p1).timestampMs;
  world.wallFromMs += 3_600_000;
  await world.answer(router, router.write(p1, ['b']));
  t.true(host.stateOfPartition(p1).timestampMs - before < 100);
  await world.close(host);
});

test('timestamps advance to a wall clock that is ahead at the start (§4: time)', async (t) => {
  const world = new HostWorld();
  await world.close(await world.start({ partitions: 1 }));
  world.wallFromMs += 3_600_000;
  const host = await world.start({ partitions: 1 });
  t.true(host.stateOfPartition(p1).timestampMs >= world.wallFromMs);
  await world.close(host);
});

test('after any crash, every acknowledged write exists exactly once (§4) [4.1]', async (t) => {
  let acknowledged = 0;
  for (let seed = 1; seed <= 24; seed += 1) {
    const world = new HostWorld(seed);
    const kept = new Map<PartitionId, number>();
    const sent = new Map<PartitionId, number>();
    for (let life = 0; life < 3; life += 1) {
      const host = await world.start({ partitions: 3, snapshotTailBytes: 2_000 });
      const router = world.router(host);
      const calls: [PartitionId, number][] = [];
      const steps = 20 + (world.random.uint32() % 400);
      for (let step = 0; step < steps; step += 1) {
        if (world.random.uint32() % 4 === 0) {
          const partition = (1 + (world.random.uint32() % 3)) as PartitionId;
          calls.push([partition, router.write(partition, ['job', life, step])]);
          sent.set(partition, (sent.get(partition) ?? 0) + 1);
        }
        await world.time.step();
      }
      for (const [partition, call] of calls) {
        if (router.last(call)?.kind !== 'result') continue;
        acknowledged += 1;
        kept.set(partition, (kept.get(partition) ?? 0) + 1);
      }
      world.crash();
    }
    const host = await world.start();
    for (const partition of [1, 2, 3] as PartitionId[]) {
      const { ready } = host.stateOfPartition(partition).tuples.counts(defaultSpace);
      t.true(ready >= (kept.get(partition) ?? 0), `seed ${seed}`);
      t.true(ready <= (sent.get(partition) ?? 0), `seed ${seed}`);
    }
    await world.close(host);
  }
  t.true(acknowledged > 400, String(acknowledged));
});

test('a closing host admits nothing new, and stores and answers all admitted calls', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 1 });
  const router = world.router(host);
  const before = Array.from({ length: 100 }, (_, each) => router.write(p1, [each]));
  const closing = host.close();
  const late = router.write(p1, ['late']);
  await world.time.until(closing);
  t.true(before.every((call) => router.kinds(call).join() === 'result'));
  const rejected = router.last(late);
  t.true(rejected?.kind === 'not-leader' && rejected.definite);
  world.crash();
  const again = await world.start();
  t.is(again.stateOfPartition(p1).tuples.counts(defaultSpace).ready, 100);
  await world.close(again);
});

test('a disk error ends the host: it is reported once, and nothing is answered after it', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 1 });
  const router = world.router(host);
  await world.time.run(100);
  const answered = await world.answer(router, router.write(p1, ['before']));
  t.is(answered.kind, 'result');
  world.disk.failNext('sync', 'io');
  const lost = router.write(p1, ['lost']);
  await world.time.run(1_000);
  const late = router.write(p1, ['late']);
  const counted = router.count(p1);
  await world.time.run(1_000);
  t.is(world.fatal.length, 1);
  // No call is answered, not even a read: the memory may be ahead of the disk.
  t.deepEqual(
    [lost, late, counted].flatMap((call) => router.kinds(call)),
    [],
  );
});

test('a disk error during close ends the close and is reported', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 1 });
  const router = world.router(host);
  await world.time.run(100);
  world.disk.failNext('sync', 'io');
  const lost = router.write(p1, ['lost']);
  await world.time.until(host.close());
  t.is(world.fatal.length, 1);
  t.deepEqual(router.kinds(lost), []);
});

test('a disk error during the start rejects the start and unlocks the folder', async (t) => {
  const world = new HostWorld();
  world.disk.failNext('sync', 'io');
  await t.throwsAsync(world.start(), { name: 'DiskError' });
  t.deepEqual(world.fatal, []);
  world.time.forget();
  await world.close(await world.start());
});

test('a full inbox rejects new work as definite, and reports that it is busy before that', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 2 });
  const router = world.router(host);
  t.true(host.dispatcher.ready(p1));
  const calls = Array.from({ length: 16_384 + 10 }, () => router.count(p1));
  t.false(host.dispatcher.ready(p1));
  t.true(host.dispatcher.ready(p2));
  const other = router.count(p2);
  await world.time.run(100);
  const rejected = calls.filter((call) => router.last(call)?.kind === 'rejected');
  t.is(rejected.length, 10);
  const answer = router.last(rejected[0] ?? 0);
  t.is(answer?.kind === 'rejected' ? answer.reason : '', 'TOO_MANY_IN_FLIGHT');
  t.is(router.last(other)?.kind, 'counted');
  t.true(host.dispatcher.ready(p1));
  await world.close(host);
});

test('a full inbox accepts the cancellation of a read', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 1 });
  const router = world.router(host);
  const calls = Array.from({ length: 16_384 }, () => router.count(p1));
  const call = calls.length + 1;
  host.dispatcher.send(p1, router.id, { kind: 'cancel-read', call });
  await world.time.run(100);
  t.deepEqual(router.kinds(call), []);
  await world.close(host);
});

test('a full pipeline makes the inbox wait, and no message is lost', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 1 });
  const router = world.router(host);
  world.disk.faults.slowSync = 1;
  const calls = Array.from({ length: 10_000 }, (_, each) => router.write(p1, [each]));
  await world.time.run(20);
  t.is(host.stateOfPartition(p1).tuples.count, 8_192);
  t.is(host.stats().inboxMessages, 10_000 - 8_192);
  world.disk.faults.slowSync = 0;
  await world.time.run(10_000);
  t.true(calls.every((call) => router.kinds(call).join() === 'result'));
  await world.close(host);
});

test('observers of a partition are notified once per turn, however many entries it applied', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 2 });
  const router = world.router(host);
  await world.time.run(100);
  let woken = 0;
  const cancel = host.onApplied(p1, () => {
    woken += 1;
  });
  for (let each = 0; each < 100; each += 1) router.write(p1, [each]);
  router.write(p2, ['other']);
  await world.time.run(50);
  t.is(woken, 1);
  cancel();
  await world.answer(router, router.write(p1, ['again']));
  t.is(woken, 1);
  await world.close(host);
});

test('a detached router gets no more answers, but its sent changes take effect', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 1 });
  const router = world.router(host);
  const call = router.write(p1, ['a']);
  router.detach();
  router.detach();
  await world.time.run(100);
  t.deepEqual(router.kinds(call), []);
  t.is(host.stateOfPartition(p1).tuples.counts(defaultSpace).ready, 1);
  await world.close(host);
});

test('an idle node runs only its coarse ticks, and writes nothing', async (t) => {
  const world = new HostWorld();
  const host = await world.start();
  await world.time.run(5_000);
  const { turns, batches } = host.stats();
  const { writes } = world.disk.counts;
  await world.time.run(10_000);
  t.true(host.stats().turns - turns <= 101);
  t.is(host.stats().batches, batches);
  t.is(world.disk.counts.writes, writes);
  await world.close(host);
});

test('a created space is durable when the call is answered, and observers of the map are notified', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 1 });
  let changes = 0;
  host.map.onChange(() => {
    changes += 1;
  });
  const created = await world.createSpace(host, 'orders');
  t.is(created.kind, 'created');
  t.true(changes > 0);
  const again = await world.createSpace(host, 'orders');
  t.is(again.kind === 'rejected' ? again.problem.reason : '', 'SPACE_EXISTS');
  const invalid = await world.createSpace(host, '');
  t.is(invalid.kind === 'rejected' ? invalid.problem.reason : '', 'SPACE_NAME');
  world.crash();
  const next = await world.start();
  t.truthy(next.map.cluster.space('orders'));
  await world.close(next);
});

test('a change that replicas could not decode is not written to the log of the cluster map', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 1 });
  for (const length of [129, 5_000_000]) {
    const dropped = await world.dropSpace(host, 'n'.repeat(length));
    t.is(dropped.kind === 'rejected' ? dropped.problem.reason : '', 'REQUEST_INVALID');
  }
  t.is((await world.createSpace(host, 'orders')).kind, 'created');
  await world.close(host);
});

test('the tuples of a dropped space are removed from every partition, then the map forgets it (§6)', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 3 });
  const router = world.router(host);
  const created = await world.createSpace(host, 'orders');
  const space = created.kind === 'created' ? created.space.id : (0 as SpaceId);
  const partitions = [1, 2, 3] as PartitionId[];
  for (const partition of partitions) {
    await world.answer(router, router.write(partition, ['a'], { space }));
    await world.answer(router, router.write(partition, ['kept']));
  }
  t.is((await world.dropSpace(host, 'orders')).kind, 'dropped');
  t.deepEqual(host.map.cluster.dropped(), [space]);
  await world.time.run(200);
  for (const partition of partitions) {
    t.is(host.stateOfPartition(partition).tuples.counts(space).ready, 0);
    t.is(host.stateOfPartition(partition).tuples.counts(defaultSpace).ready, 1);
  }
  t.deepEqual(host.map.cluster.dropped(), []);
  await world.close(host);
});

test('a write to a dropped space is rejected, not silently lost [6.12]', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 2 });
  const router = world.router(host);
  const created = await world.createSpace(host, 'orders');
  const space = created.kind === 'created' ? created.space.id : (0 as SpaceId);
  await world.dropSpace(host, 'orders');
  const answer = await world.answer(router, router.write(p1, ['late'], { space }));
  t.like(answer, { kind: 'rejected', reason: 'STALE_MAP' });
  t.is(host.stateOfPartition(p1).tuples.counts(space).ready, 0);
  await world.close(host);
});

test('a drop continues after a restart until every partition has confirmed it', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 3 });
  const router = world.router(host);
  const created = await world.createSpace(host, 'orders');
  const space = created.kind === 'created' ? created.space.id : (0 as SpaceId);
  await world.answer(router, router.write(p2, ['a'], { space }));
  t.is((await world.dropSpace(host, 'orders')).kind, 'dropped');
  world.crash();
  const again = await world.start();
  t.deepEqual(again.map.cluster.dropped(), [space]);
  t.is(again.stateOfPartition(p2).tuples.counts(space).ready, 1);
  await world.time.run(2_000);
  t.is(again.stateOfPartition(p2).tuples.counts(space).ready, 0);
  t.deepEqual(again.map.cluster.dropped(), []);
  await world.close(again);
});

test('a full disk rejects writes as definite, and accepts them again once it has room', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 1 });
  const router = world.router(host);
  await world.time.run(1_000);
  world.disk.capacityBytes = world.disk.usedBytes();
  const change = {
    kind: 'write' as const,
    space: defaultSpace,
    tuples: [tupleOf(p1, ['x'.repeat(8_000)])],
  };
  let written = 0;
  for (let each = 0; each < 100; each += 1) {
    const answer = await world.answer(router, router.mutate(p1, change));
    if (answer.kind === 'rejected') {
      t.is(answer.reason, 'DISK_FULL');
      break;
    }
    written += 1;
  }
  t.is(host.stats().disk, 'reserve');
  t.true(written < 100);
  // Operations that add no data continue in the reserve.
  const open = router.send(p1, { kind: 'open-session', leaseMs: 10_000, name: '' });
  t.is((await world.answer(router, open)).kind, 'session-opened');
  const space = await world.createSpace(host, 'more');
  t.is(space.kind === 'rejected' ? space.problem.reason : '', 'DISK_FULL');
  world.disk.capacityBytes = Number.POSITIVE_INFINITY;
  await world.time.run(3_000);
  t.is((await world.answer(router, router.mutate(p1, change))).kind, 'result');
  t.is(host.full, undefined);
  t.is(host.stateOfPartition(p1).tuples.counts(defaultSpace).ready, written + 1);
  t.deepEqual(world.warnings, [
    'the disk is full: rejecting writes, accepting takes',
    'the disk has room again: accepting writes',
  ]);
  t.deepEqual(world.fatal, []);
  await world.close(host);
});

test('proposals between turns are logged unchanged, whatever a tick writes before them', async (t) => {
  const world = new HostWorld();
  let host: PartitionHost | undefined;
  let router: ReturnType<HostWorld['router']> | undefined;
  let count = 0;
  let isOver = false;
  // A space is created as a tick begins. A write of the same turn is encoded after that.
  const clock = {
    ...world.clock,
    after: (delayMs: number, run: () => void) =>
      world.clock.after(delayMs, () => {
        if (router !== undefined && !isOver) {
          count += 1;
          const settings = { like: undefined, tupleBytesMax: 1_000 };
          const name = `space-${count}`;
          host?.map.change({ kind: 'create-space', name, settings }, () => undefined);
          router.write(p1, ['a', 'x'.repeat(200)]);
        }
        run();
      }),
  };
  host = await world.start({ partitions: 1, clock });
  router = world.router(host);
  await world.time.run(12_000);
  isOver = true;
  t.true(count > 100, `${count} entries, during more than one write of commit indexes`);
  await world.time.run(100);
  world.crash();
  const again = await world.start();
  for (let each = 1; each <= count; each += 1) {
    t.truthy(again.map.cluster.space(`space-${each}`), `space-${each}`);
  }
  t.is(again.stateOfPartition(p1).tuples.counts(defaultSpace).ready, count);
  await world.close(again);
});

/** A host that was a single node, and now has peers. */
async function withPeers(world: HostWorld): Promise<PartitionHost> {
  await world.close(await world.start({ partitions: 2 }));
  const host = await world.start({ peers: nobody });
  await world.time.run(5_000);
  return host;
}

test('after its leadership has ended, the map rejects changes even between turns', async (t) => {
  const world = new HostWorld();
  const host = await withPeers(world);
  t.true(host.replicaOf(mapGroup)?.leads);
  host.receiveRaft(mapGroup, new Message(MessageKind.heartbeat, 2, 1, 99));
  const outcome = await world.createSpace(host, 'late');
  t.is(outcome.kind === 'rejected' ? outcome.problem.reason : outcome.kind, 'NO_LEADER');
});

test('a transfer of the map waits for open changes, and is abandoned if no node takes over', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 2 });
  const first = world.createSpace(host, 'first');
  host.handOver(mapGroup, 2);
  t.is((await first).kind, 'created');
  await world.time.run(5_000);
  t.is((await world.createSpace(host, 'second')).kind, 'created');
});

test('removing a leading replica answers its waiting calls and frees their memory', async (t) => {
  const world = new HostWorld();
  const host = await withPeers(world);
  const router = world.router(host);
  const calls = [1, 2, 3].map((each) => router.write(p2, ['x', each]));
  await world.time.until(host.replicas.remove(p2));
  await world.time.run(100);
  t.deepEqual(
    calls.map((call) => router.kinds(call)),
    [['not-leader'], ['not-leader'], ['not-leader']],
  );
  t.is(host.stats().inboxBytes, 0);
});

test('an initial member that has applied nothing yet writes its snapshot in the term of its first entries', async (t) => {
  const world = new HostWorld();
  const bootstrap = bootstrapAll(1, [1, 2, 3]);
  const options = { peers: nobody, bootstrap, partitions: 2, segmentBytes: 1024 * 1024 };
  const host = await world.start(options);
  // Uncommitted entries fill the log until the bootstrap entries need a snapshot to make room.
  for (let index = 3; index < 17; index += 1) {
    const append = new Message(MessageKind.append, 2, 1, 5);
    append.index = index;
    append.logTerm = index === 3 ? 1 : 5;
    append.commit = 3;
    append.entries = [new Entry(5, index + 1, EntryKind.normal, largeChange())];
    host.receiveRaft(mapGroup, append);
    await world.time.run(300);
  }
  t.deepEqual(world.fatal, []);
  t.true(host.stats().snapshots > 0);
  world.crash();
  const again = await world.start(options);
  t.is(again.replicaOf(mapGroup)?.lastIndex, 17 as LogIndex);
  t.is(again.replicaOf(mapGroup)?.committed, 3 as LogIndex);
});

test("a follower with a stalled disk drops its leaders' entries, and accepts them again afterwards", async (t) => {
  const world = new HostWorld();
  const bootstrap = bootstrapAll(1, [1, 2, 3]);
  const host = await world.start({ peers: nobody, bootstrap, partitions: 2 });
  const send = (index: number): void => {
    const append = new Message(MessageKind.append, 2, 1, 5);
    append.index = index - 1;
    append.logTerm = index === 4 ? 1 : 5;
    append.entries = [new Entry(5, index, EntryKind.normal, largeChange())];
    host.receiveRaft(mapGroup, append);
  };
  world.disk.faults.slowSync = 1;
  for (let index = 4; index < 400; index += 1) {
    send(index);
    await world.time.run(0.01);
  }
  const last = host.replicaOf(mapGroup)?.lastIndex ?? 0;
  t.true(last * largeBytes < 130_000_000, `${last} entries`);
  t.true(last > 10);
  world.disk.faults.slowSync = 0;
  await world.time.run(10_000);
  send(last + 1);
  t.is(host.replicaOf(mapGroup)?.lastIndex, (last + 1) as LogIndex);
  t.deepEqual(world.fatal, []);
});

test('calls are answered while all partitions search for the most expensive template [2.14]', async (t) => {
  const world = new HostWorld();
  // This clock only measures work: a million compared bytes take 1 ms.
  const start = comparedBytes();
  const monotonicMs = (): number => world.nowMs + (comparedBytes() - start) / 1e6;
  const host = await world.start({ partitions: 16, clock: { ...world.clock, monotonicMs } });
  const router = world.router(host);
  const partitions = Array.from({ length: 16 }, (_, at) => (at + 1) as PartitionId);
  const list = Array.from({ length: 10 }, () => Array.from({ length: 1_000 }, () => 'x'));
  for (const partition of partitions) {
    for (let at = 0; at < 8; at += 1)
      await world.answer(router, router.write(partition, ['job', [...list, ['y']]]));
  }
  const not = { kind: 'negation', matcher: { kind: 'actual', value: 'y' } } as const;
  const lists = { kind: 'list-of', matcher: { kind: 'list-of', matcher: not } } as const;
  const alternative = { matchers: [{ kind: 'any' }, lists] } as const;
  const template = compileTemplate(encodeTemplate(Array.from({ length: 8 }, () => alternative)));
  if (!(template instanceof Template)) throw new Error(template.message);
  const count = { kind: 'count', space: defaultSpace, template, states: ['ready'] } as const;
  const before = comparedBytes();
  const searches = partitions.slice(1).map((partition) => router.send(partition, count));
  await world.answer(router, router.count(p1));
  t.true(searches.some((call) => router.last(call) === undefined));
  for (const call of searches) await world.answer(router, call);
  const totalMs = (comparedBytes() - before) / 1e6;
  const { longestTurnMs } = host.stats();
  t.true(longestTurnMs < 50 && totalMs > 200, `${longestTurnMs} ms of ${totalMs} ms`);
  await world.close(host);
});
