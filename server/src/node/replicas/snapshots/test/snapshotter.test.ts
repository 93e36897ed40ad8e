/**
 * Which groups write a snapshot to free log segments, and which do not because it would not help.
 */

import test from 'ava';
import { HostWorld } from '../../../../../sim/host-world.ts';
import { HandClock } from '../../../../../test/router/bench.ts';
import { DiskError } from '../../../../base/environment.ts';
import type { PartitionId } from '../../../../base/ids.ts';
import { deletion } from '../../../../core/partition/test/testing-changes.ts';
import { configurationOf } from '../../../../core/raft/configuration.ts';
import { Entry, EntryKind, Message, MessageKind, noBytes } from '../../../../core/raft/message.ts';
import { LevelTooLow } from '../../../../schema/levels.ts';
import type { HostParts } from '../../host-parts.ts';
import type { PartitionHost } from '../../partition-host.ts';
import type { HostOptions } from '../../ports/host-options.ts';
import type { AnyGroup } from '../../raft-groups/groups.ts';
import { tailEntryBytes } from '../../raft-groups/replica.ts';
import { Snapshotter } from '../snapshotter.ts';

/** This partition has a remote leader. */
const followed = 1 as PartitionId;
const idle = 2 as PartitionId;
const busy = 3 as PartitionId;
const leader = 1;
const tailBytes = 20_000;
const replica = 5;

/** An append of `count` entries after `after`, with a commit index. */
function append(after: number, count: number, commit: number, payload = noBytes): Message {
  const message = new Message(MessageKind.append, leader, replica, 7);
  message.index = after;
  message.logTerm = after === 0 ? 0 : 7;
  message.commit = commit;
  message.entries = Array.from(
    { length: count },
    (_, at) => new Entry(7, after + at + 1, EntryKind.normal, payload),
  );
  return message;
}

class FollowerWorld extends HostWorld {
  /** Starts a node that follows in one partition and is the only replica of two others. */
  async following(more: Partial<HostOptions> = {}): Promise<PartitionHost> {
    await this.close(await this.start({ partitions: 3, ...more }));
    const host = await this.startAgain(more);
    await this.follow(host, followed);
    await this.time.run(3_000);
    const router = this.router(host);
    await this.answer(router, router.write(idle, ['alone']));
    router.detach();
    return host;
  }

  async follow(host: PartitionHost, partition: PartitionId): Promise<void> {
    await this.time.until(host.replicas.remove(partition));
    await this.time.until(host.replicas.create(partition, replica));
  }

  async startAgain(more: Partial<HostOptions> = {}): Promise<PartitionHost> {
    return await this.start({
      ...more,
      snapshotTailBytes: tailBytes,
      stateLimits: { eventBytesMax: 0, eventAgeMs: 0 },
      peers: {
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
      },
    });
  }

  /** Fills the log with data that does not remain. */
  async churn(host: PartitionHost): Promise<void> {
    const router = this.router(host);
    for (let round = 0; round < 30; round += 1) {
      let call = 0;
      for (let each = 0; each < 60; each += 1)
        call = router.write(busy, ['job', each, 'x'.repeat(1_000)], { leaseMs: 50 });
      await this.answer(router, call);
      await this.time.run(300);
    }
    router.detach();
    await this.time.run(5_000);
  }

  snapshotsOf(group: number): readonly string[] {
    return this.disk.files().filter((name) => name.startsWith(`snapshots/00${group}-`));
  }

  segments(): readonly string[] {
    return this.disk.files().filter((name) => /^log\/\d/.test(name));
  }
}

for (const applied of [0, 9]) {
  const title = `an entry that is not committed, after ${applied} that are, does not keep the log`;
  test(title, async (t) => {
    const world = new FollowerWorld(1);
    const host = await world.following();
    host.receiveRaft(followed, append(0, 10, applied));
    await world.churn(host);
    t.is(host.stateOfPartition(followed).appliedIndex as number, applied);
    t.true(world.segments().length <= 12, world.segments().join());
    t.not(world.segments()[0], 'log/000000000001');
    t.is(world.snapshotsOf(followed).length, applied === 0 ? 0 : 1, 'no snapshot covers it');
    t.true(world.snapshotsOf(idle).length > 0, 'other groups that need the log got snapshots');
    const { snapshots } = host.stats();
    const { writes } = world.disk.counts;
    await world.time.run(10_000);
    t.is(host.stats().snapshots, snapshots);
    t.is(world.disk.counts.writes, writes, 'the entry is not appended repeatedly');
    // The entry survives a power cut, and is applied once it is committed.
    world.crash();
    const again = await world.startAgain();
    t.is(again.stateOfPartition(followed).appliedIndex as number, applied);
    again.receiveRaft(followed, append(10, 0, 10));
    await world.time.run(1_000);
    t.is(again.stateOfPartition(followed).appliedIndex as number, 10);
    t.deepEqual(world.fatal, []);
    await world.close(again);
  });
}

test('long logs of uncommitted entries are not copied repeatedly', async (t) => {
  const world = new FollowerWorld(1);
  const host = await world.following({ partitions: 19 });
  // Each entry fills more than half a segment, so each has its own.
  for (let partition = 4; partition <= 19; partition += 1) {
    await world.follow(host, partition as PartitionId);
    host.receiveRaft(partition as PartitionId, append(0, 10, 0, new Uint8Array(4_000)));
  }
  await world.churn(host);
  t.not(world.segments()[0], 'log/000000000001');
  const { writes } = world.disk.counts;
  await world.time.run(10_000);
  t.is(world.disk.counts.writes, writes);
  await world.close(host);
});

test('small entries count with their overhead in memory if other replicas may need them', async (t) => {
  const world = new FollowerWorld(1);
  // The size of the log alone requires no snapshot.
  const host = await world.following({ segmentBytes: 16 * 2 ** 20 });
  const batch = 100;
  const enough = Math.ceil((4 * tailBytes) / tailEntryBytes / batch);
  for (let each = 0; each < enough; each += 1) {
    t.is(world.snapshotsOf(followed).length, 0, `${each * batch}`);
    host.receiveRaft(followed, append(each * batch, batch, (each + 1) * batch));
    await world.time.run(100);
  }
  await world.time.run(5_000);
  t.is(world.snapshotsOf(followed).length, 1);
  await world.close(host);
});

test('a snapshot in progress is abandoned when most of its tuples have been taken', async (t) => {
  const world = new HostWorld(1, { delays: { writeMs: [50, 50], syncMs: [1, 1] } });
  const cuts: number[] = [];
  const host = await world.start({
    partitions: 1,
    segmentBytes: 16 * 2 ** 20,
    snapshotTailBytes: 5_000_000,
    stateLimits: { eventBytesMax: 0, eventAgeMs: 0 },
    onEvent: (event) => {
      if (event.kind === 'snapshot-cut' && event.group === 1) cuts.push(event.bytes);
    },
  });
  await world.time.run(20_000);
  const partition = 1 as PartitionId;
  const router = world.router(host);
  const writes = Array.from({ length: 100 }, () =>
    router.write(partition, ['job', 'x'.repeat(60_000)]),
  );
  const removals: number[] = [];
  for (const call of writes) {
    const answer = await world.answer(router, call);
    if (answer.kind !== 'result' || answer.result.kind !== 'written') continue;
    for (const { id: tuple } of answer.result.tuples)
      removals.push(router.mutate(partition, deletion(tuple)));
  }
  t.is(removals.length, 100);
  await world.time.run(5_000);
  t.true(cuts.length > 0);
  t.true(Math.max(...cuts) < 100_000, `${cuts}`);
  await world.close(host);
});

/** The state of a group that needs no snapshot. */
interface Resting {
  readonly id: number;
  readonly appliedIndex?: number;
  readonly stateBytes?: number;
  readonly snapshotBytes?: number;
  readonly olderBytes?: number;
  readonly wantsSnapshot?: boolean;
  /** The level of its data, which its state still needs. By default, the cluster has level 1. */
  readonly dataLevel?: number;
}

/** A snapshotter on a full disk, which has room only for snapshots of up to 100 kB. */
class FullDisk {
  /** What the snapshotter did, in order. */
  readonly steps: string[] = [];
  readonly #clock = new HandClock();
  readonly #groups: readonly AnyGroup[];
  readonly #snapshotter: Snapshotter;

  constructor(groups: readonly Resting[], segments = 1, level = 1) {
    this.#groups = groups.map((group) => this.#group(group, level));
    const older = new Map(groups.map(({ id, olderBytes = 0 }) => [id, olderBytes]));
    const storage = {
      reserveState: () => 'reserve',
      files: { all: new Map(), named: () => new Map(), hold: () => () => undefined },
      snapshots: {
        reserveState: () => 'reserve',
        keepRoom: () => undefined,
        damageOf: () => undefined,
        newest: (id: number) => (older.get(id) === 0 ? undefined : { mark: { index: 1 } }),
        bytesOf: () => 0,
        olderBytes: (id: number) => older.get(id),
        retire: async (id: number) => older.set(id, 0),
        begin: async ({ group }: { group: number }) => this.#begin(group),
      },
      log: {
        segmentCount: () => segments,
        holders: () =>
          segments === 1 ? [] : groups.map(({ id }) => ({ group: id, needs: 'snapshot' })),
        repeat: (id: number) => this.steps.push(`copy ${id}`),
      },
      confirm: async (id: number) => this.steps.push(`confirm ${id}`),
      complete: async () => ({ bytes: 0 }),
    };
    const options = { clock: this.#clock, segmentBytes: 2 ** 20, snapshotTailBytes: tailBytes };
    const parts = {
      storage,
      groups: { all: this.#groups, map: { map: { level } } },
      life: { fail: (error: Error) => this.steps.push(error.message) },
      eraser: { needs: () => undefined },
    };
    this.#snapshotter = new Snapshotter(
      options as unknown as HostOptions,
      parts as unknown as HostParts,
    );
  }

  /** Lets the snapshotter take `steps` steps, with enough time after each. */
  async take(steps: number): Promise<readonly string[]> {
    for (let step = 0; step < steps; step += 1) {
      this.#snapshotter.poke();
      await new Promise((resolve) => setImmediate(resolve));
      this.#clock.stall(1_000);
    }
    return this.steps;
  }

  #group(group: Resting, stateLevel: number) {
    const { id, appliedIndex = 1, stateBytes = 0, snapshotBytes = 0 } = group;
    const { wantsSnapshot, dataLevel = 1 } = group;
    const replica = {
      installation: undefined,
      log: { isSnapshotWanted: wantsSnapshot },
      isWriting: false,
      isAlone: true,
      uncommitted: [new Entry(7, appliedIndex + 1, EntryKind.normal, noBytes)],
      configurationAt: () => configurationOf([1]),
      snapshotCut: () => undefined,
    };
    const cut = (level: number) => ({
      index: 1,
      term: 1,
      stateBytes,
      next: () => {
        if (level < dataLevel) throw new LevelTooLow('a tuple', dataLevel, level);
      },
      end: () => undefined,
    });
    const bytes = { stateBytes, snapshotBytes, drainedBytes: 0, tailBytes: 0, olderTailBytes: 0 };
    const files = { unusedFileBytes: 0, olderFileBytes: 0 };
    const all = {
      id,
      appliedIndex,
      replica,
      cut,
      stateLevel,
      dataLevel,
      canSnapshot: true,
      whenDurable: (done: (isDurable: boolean) => void) => done(true),
      ...bytes,
      ...files,
    };
    return all as unknown as AnyGroup;
  }

  #begin(group: number): void {
    this.steps.push(`cut ${group}`);
    const { stateBytes = 0 } = this.#groups.find(({ id }) => id === group) ?? {};
    if (stateBytes > 100_000) throw new DiskError('full', 'no space');
  }
}

test('on a full disk, uncommitted entries are copied only if that frees a segment', async (t) => {
  const applied = { id: 1, appliedIndex: 9, stateBytes: 1_000_000 };
  const disk = new FullDisk([applied, { id: 2, appliedIndex: 0 }], 10);
  t.deepEqual(await disk.take(1), ['copy 2'], 'the applied entries of group 1 need a snapshot');
});

test('on a full disk, a snapshot that does not fit does not hold up the others', async (t) => {
  const awaited = { id: 1, stateBytes: 1_000_000, wantsSnapshot: true };
  const drained = { id: 2, snapshotBytes: 1_000_000 };
  const disk = new FullDisk([awaited, drained, { id: 3, olderBytes: 1_000_000 }]);
  const steps = ['confirm 3', 'cut 1', 'cut 2', 'nothing', 'cut 1'];
  t.deepEqual(
    await disk.take(steps.length),
    steps.filter((step) => step !== 'nothing'),
  );
});

test('data that needs a higher level than the cluster has does not hold up other snapshots', async (t) => {
  const disk = new FullDisk([
    { id: 1, dataLevel: 2 },
    { id: 2, wantsSnapshot: true, dataLevel: 2 },
  ]);
  t.deepEqual(await disk.take(3), ['cut 1', 'cut 2', 'cut 2']);
});

test('on a full disk, a group can replace a snapshot whose file is smaller than its state', async (t) => {
  const group = { id: 1, appliedIndex: 9, stateBytes: 1_000_000, snapshotBytes: 1_000_000 };
  t.deepEqual(await new FullDisk([group], 10).take(1), ['cut 1']);
});
