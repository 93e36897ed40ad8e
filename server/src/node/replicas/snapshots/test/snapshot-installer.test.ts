/** A snapshot from a leader arrives at a node with power cuts or a full disk. */

import { Writer } from '@tuplet/proto';
import test from 'ava';
import { HostWorld } from '../../../../../sim/host-world.ts';
import type { DiskFile } from '../../../../base/environment.ts';
import type {
  GroupId,
  LogIndex,
  PartitionId,
  Slot,
  SpaceId,
  TimestampMs,
} from '../../../../base/ids.ts';
import { PartitionState } from '../../../../core/partition/partition-state.ts';
import { SnapshotCut } from '../../../../core/partition/snapshot/snapshot.ts';
import { writeRawItem } from '../../../../core/partition/snapshot/snapshot-items.ts';
import { stateHashOf } from '../../../../core/partition/snapshot/state-hash.ts';
import { AgeList } from '../../../../core/partition/store/age-list.ts';
import { configurationOf } from '../../../../core/raft/configuration.ts';
import {
  Entry,
  EntryKind,
  Message,
  MessageKind,
  noBytes,
  type Snapshot,
} from '../../../../core/raft/message.ts';
import { levels } from '../../../../schema/levels.ts';
import type { PartitionHost } from '../../partition-host.ts';
import type { HostOptions } from '../../ports/host-options.ts';

const p2 = 2 as PartitionId;
const leader = 1;
const leaderTerm = 7;
/** This node's replica of the partition: a learner of another node's group. */
const replica = 5;

interface Content {
  readonly snapshot: Snapshot;
  readonly chunks: readonly Uint8Array[];
  readonly stateHash: bigint;
}

/** The state of a remote leader with `count` tuples. */
async function contentOf(count: number): Promise<Content> {
  const world = new HostWorld(7);
  const host = await world.start({ partitions: 2 });
  const router = world.router(host);
  let call = 0;
  for (let each = 0; each < count; each += 1)
    call = router.write(p2, ['job', each, 'x'.repeat(100)]);
  await world.answer(router, call);
  const content = contentIn(host.stateOfPartition(p2));
  await world.close(host);
  return content;
}

function contentIn(state: PartitionState): Content {
  const cut = new SnapshotCut(state);
  const chunks: Uint8Array[] = [];
  for (let chunk = cut.next(4_096); chunk !== undefined; chunk = cut.next(4_096))
    chunks.push(chunk);
  const configuration = configurationOf([leader], [replica]);
  const snapshot = { index: state.appliedIndex, term: 2, configuration, payload: noBytes };
  return { snapshot, chunks, stateHash: stateHashOf(state) };
}

/** A node with its own map, and an empty replica of a partition with a remote leader. */
class Receiver extends HostWorld {
  readonly sent: { readonly group: GroupId; readonly message: Message }[] = [];
  /** Creating files with this prefix never completes. */
  held: string | undefined;
  readonly #options: Partial<HostOptions> = {
    disk: new Proxy(this.disk, {
      get: (disk, key) => {
        if (key === 'create') return (name: string) => this.#create(name);
        const value: unknown = Reflect.get(disk, key, disk);
        return typeof value === 'function' ? value.bind(disk) : value;
      },
    }),
    snapshotTailBytes: 100_000,
    peers: {
      send: (group, message) => void this.sent.push({ group, message }),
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
  };

  #create(name: string): Promise<DiskFile> {
    if (this.held === undefined || !name.startsWith(this.held)) return this.disk.create(name);
    return new Promise(() => undefined);
  }

  /** Starts the host. */
  async life(): Promise<PartitionHost> {
    return await this.start(this.#options);
  }

  /** Starts the host with a replica that is ready for the leader's snapshot. */
  async joined(): Promise<PartitionHost> {
    await this.close(await this.start({ partitions: 2 }));
    const host = await this.life();
    await this.time.until(host.replicas.remove(p2));
    await this.time.until(host.replicas.create(p2, replica));
    return host;
  }

  /** Delivers a copy of the leader's message. */
  receive(host: PartitionHost, { snapshot, chunks }: Content, term = leaderTerm): void {
    const message = new Message(MessageKind.snapshot, leader, replica, term);
    message.snapshot = { ...snapshot };
    void host.receiveSnapshot(p2, message, chunks);
  }

  /** Gives the replica a log of uncommitted entries from a deposed leader. */
  async diverge(host: PartitionHost): Promise<void> {
    const append = new Message(MessageKind.append, 2, replica, leaderTerm - 1);
    append.entries = [1, 2, 3].map(
      (index) => new Entry(leaderTerm - 1, index, EntryKind.normal, noBytes),
    );
    host.receiveRaft(p2, append);
    await this.time.run(20);
    if (host.replicaOf(p2)?.lastIndex !== 3) throw new Error('it has no such log');
  }

  /** Whether the replica has acknowledged everything up to an index. */
  hasAcknowledged(index: number): boolean {
    return this.sent.some(
      ({ group, message }) =>
        group === p2 &&
        message.kind === MessageKind.appendAnswer &&
        !message.reject &&
        message.index === index,
    );
  }

  /** Runs until the snapshot is installed, for at most a second. */
  async untilInstalled(host: PartitionHost, content: Content): Promise<void> {
    for (
      let steps = 0;
      steps < 5_000 && !this.hasAcknowledged(content.snapshot.index);
      steps += 1
    ) {
      if (!(await this.time.step())) break;
    }
    await this.time.run(5);
    if (host.installedCount(p2) !== 1) throw new Error('it was not installed');
  }

  /** The partition's snapshot files, including unfinished ones. */
  snapshotFiles(): readonly string[] {
    return this.disk.files().filter((name) => name.startsWith('snapshots/002-'));
  }
}

// Serial, because it counts the work of all lists in this process.
test.serial(
  'a large snapshot from a leader is loaded in slices, including its lists',
  async (t) => {
    const state = new PartitionState({ partition: p2 });
    const tuple = { slot: 0 as Slot, bytes: new Uint8Array([1]), leaseMs: undefined };
    const tuples = new Array<typeof tuple>(1_000).fill(tuple);
    const write = {
      kind: 'write',
      operation: undefined,
    } as const;
    for (let index = 1; index <= 10; index += 1) {
      const command = { ...write, space: 1 as SpaceId, tuples };
      state.apply(index as LogIndex, {
        level: levels.levelMax,
        timestampMs: 1 as TimestampMs,
        command,
      });
    }
    const content = contentIn(state);
    const world = new Receiver(1);
    const host = await world.joined();
    const { append } = AgeList.prototype;
    let [listed, most] = [0, 0];
    AgeList.prototype.append = function (row) {
      listed += 1;
      append.call(this, row);
    };
    world.receive(host, content);
    while (!world.hasAcknowledged(content.snapshot.index)) {
      const before = listed;
      await world.time.step();
      most = Math.max(most, listed - before);
    }
    AgeList.prototype.append = append;
    t.is(listed, 10_000);
    t.true(most <= 1_024, `${most} tuples in one turn`);
    await world.close(host);
  },
);

test('a snapshot from a leader replaces the state, is acknowledged, and survives a restart', async (t) => {
  const content = await contentOf(200);
  t.true(content.chunks.length > 3);
  const world = new Receiver(1);
  const host = await world.joined();
  world.receive(host, content);
  await world.untilInstalled(host, content);
  t.is(stateHashOf(host.stateOfPartition(p2)), content.stateHash);
  t.deepEqual(host.replicaOf(p2)?.configuration, content.snapshot.configuration);
  t.is(world.snapshotFiles().length, 1);
  // The log continues after the snapshot.
  const { index, term } = content.snapshot;
  const append = new Message(MessageKind.append, leader, replica, leaderTerm);
  append.index = index;
  append.logTerm = term;
  append.entries = [new Entry(leaderTerm, index + 1, EntryKind.normal, noBytes)];
  host.receiveRaft(p2, append);
  await world.time.run(10);
  t.true(world.hasAcknowledged(index + 1));
  world.crash();
  const again = await world.life();
  t.is(again.replicaOf(p2)?.lastIndex, (index + 1) as LogIndex);
  t.is(stateHashOf(again.stateOfPartition(p2)), content.stateHash);
  t.is(again.stateOfPartition(p2).appliedIndex, content.snapshot.index as LogIndex);
  t.deepEqual(again.replicaOf(p2)?.configuration, content.snapshot.configuration);
  t.is(again.replicaOf(p2)?.term, leaderTerm as never, 'the snapshot has the term');
  t.deepEqual(world.fatal, []);
});

test('a power cut at any step leaves the old or the new state, and the new one if it was acknowledged', async (t) => {
  const content = await contentOf(200);
  const seen = { old: 0, whole: 0, acknowledged: 0 };
  let isDone = false;
  for (let cut = 1; !isDone; cut += 1) {
    const world = new Receiver(cut);
    const host = await world.joined();
    await world.diverge(host);
    let calls = 0;
    world.disk.onCall = () => {
      calls += 1;
    };
    world.receive(host, content);
    while (calls < cut && !isDone) {
      await world.time.step();
      isDone = host.installedCount(p2) === 1 && world.hasAcknowledged(content.snapshot.index);
    }
    world.disk.onCall = undefined;
    const wasAcknowledged = world.hasAcknowledged(content.snapshot.index);
    world.crash();
    const again = await world.life();
    const state = again.stateOfPartition(p2);
    const { index } = content.snapshot;
    if (state.appliedIndex === 0) {
      seen.old += 1;
      t.false(wasAcknowledged, `cut ${cut}`);
      t.deepEqual(world.snapshotFiles(), [], 'the unfinished snapshot is gone');
      world.sent.length = 0;
      world.receive(again, content);
      await world.untilInstalled(again, content);
    } else {
      seen.whole += 1;
      if (wasAcknowledged) seen.acknowledged += 1;
      t.is(state.appliedIndex, index as LogIndex, `cut ${cut}`);
      t.is(
        again.replicaOf(p2)?.term,
        leaderTerm as never,
        "the term is at least that of the log's last entry",
      );
    }
    t.is(stateHashOf(again.stateOfPartition(p2)), content.stateHash, `cut ${cut}`);
    t.deepEqual(again.replicaOf(p2)?.configuration, content.snapshot.configuration);
    again.replicaOf(p2)?.verify();
    t.deepEqual(world.fatal, []);
  }
  t.true(seen.old > 3, `only ${seen.old} power cuts left the old state`);
  t.true(seen.whole > 1, `only ${seen.whole} power cuts left the new state`);
  t.true(seen.acknowledged > 0, 'no power cut came after the acknowledgement');
});

test('a snapshot that arrives twice is installed once, and a late copy creates no file', async (t) => {
  const content = await contentOf(50);
  const world = new Receiver(1);
  const host = await world.joined();
  world.receive(host, content);
  world.receive(host, content);
  await world.time.run(1);
  world.receive(host, content);
  await world.untilInstalled(host, content);
  const names: string[] = [];
  world.disk.onCall = (_call, name) => names.push(name);
  world.sent.length = 0;
  world.receive(host, content);
  await world.time.run(5);
  t.true(world.hasAcknowledged(content.snapshot.index), 'the late copy is acknowledged, too');
  t.false(
    names.some((name) => name.startsWith('snapshots/002-')),
    names.join(),
  );
  t.is(host.installedCount(p2), 1);
  t.deepEqual(world.fatal, []);
});

test('copies of a snapshot can arrive at any time during its installation', async (t) => {
  const content = await contentOf(200);
  const world = new Receiver(1);
  const host = await world.joined();
  for (let steps = 0; steps < 400; steps += 1) {
    world.receive(host, content);
    await world.time.step();
  }
  t.deepEqual(world.fatal, []);
  t.is(host.installedCount(p2), 1);
  t.is(stateHashOf(host.stateOfPartition(p2)), content.stateHash);
});

test('a snapshot from a new leader replaces the unfinished one from the old leader', async (t) => {
  const content = await contentOf(300);
  const receiver = new Receiver();
  const host = await receiver.joined();
  receiver.receive(host, content);
  await receiver.time.run(0.1);
  // The snapshot arrives as the next term begins.
  const heartbeat = new Message(MessageKind.heartbeat, leader, replica, leaderTerm + 1);
  host.receiveRaft(p2, heartbeat);
  receiver.receive(host, content, leaderTerm + 1);
  await receiver.untilInstalled(host, content);
  t.is(stateHashOf(host.stateOfPartition(p2)), content.stateHash);
  await receiver.close(host);
});

test('a snapshot is abandoned if there is no room, and accepted when it is resent', async (t) => {
  const content = await contentOf(200);
  const world = new Receiver(1);
  const host = await world.joined();
  let hits = 0;
  // Not even the reserve for snapshots is enough.
  world.disk.onCall = (call, name) => {
    if (call !== 'write' || !name.startsWith('snapshots/002-')) return;
    hits += 1;
    world.disk.failNext('write', 'full');
  };
  world.receive(host, content);
  await world.time.run(200);
  world.disk.onCall = undefined;
  t.true(hits > 0);
  t.is(host.installedCount(p2), 0);
  t.false(world.hasAcknowledged(content.snapshot.index));
  t.deepEqual(world.fatal, [], 'the node continues');
  world.receive(host, content);
  await world.untilInstalled(host, content);
  t.is(stateHashOf(host.stateOfPartition(p2)), content.stateHash);
  t.is(world.snapshotFiles().length, 1);
});

test('a snapshot that does not fit on a full disk is not loaded, and leaves the reserve free', async (t) => {
  const { snapshot } = await contentOf(1);
  const world = new Receiver(1);
  const host = await world.joined();
  await world.time.run(1_000);
  world.disk.capacityBytes = world.disk.usedBytes();
  const calls: string[] = [];
  world.disk.onCall = (call, name) => calls.push(`${call} ${name}`);
  // Loading this chunk would fail with a warning.
  const writer = new Writer();
  writeRawItem(writer, 99, new Uint8Array(1_000_000));
  world.receive(host, { snapshot, chunks: [writer.view()], stateHash: 0n });
  await world.time.run(200);
  t.true(calls.some((call) => call.startsWith('write snapshots/002-')));
  t.false(calls.includes('remove snapshots/reserve'));
  t.deepEqual(world.warnings, []);
  t.deepEqual(world.snapshotFiles(), []);
});

test('an installation does not wait for the snapshots that other groups write', async (t) => {
  const content = await contentOf(50);
  const world = new Receiver(1);
  const host = await world.joined();
  await world.time.run(3_500);
  const router = world.router(host);
  const p1 = 1 as PartitionId;
  world.held = 'snapshots/001-';
  for (let each = 0; each < 150; each += 1) {
    await world.answer(router, router.write(p1, ['a', each, 'y'.repeat(1_000)]));
  }
  await world.time.run(100);
  t.is(host.stats().snapshots, 0, 'a snapshot is waiting for the disk');
  world.receive(host, content);
  await world.untilInstalled(host, content);
  t.is(stateHashOf(host.stateOfPartition(p2)), content.stateHash);
});

test('a snapshot that the replica no longer needs leaves no files', async (t) => {
  const content = await contentOf(50);
  const world = new Receiver(1);
  const host = await world.joined();
  world.receive(host, content);
  // Its leader is deposed before the snapshot is written.
  const heartbeat = new Message(MessageKind.heartbeat, 2, replica, leaderTerm + 1);
  host.receiveRaft(p2, heartbeat);
  await world.time.run(200);
  t.is(host.installedCount(p2), 0);
  t.deepEqual(world.snapshotFiles(), []);
  t.deepEqual(world.fatal, []);
});

test('a snapshot with impossible members is reported, and does not end the process', async (t) => {
  const content = await contentOf(50);
  const world = new Receiver(1);
  const host = await world.joined();
  const configuration = { ...content.snapshot.configuration, learners: [leader] };
  world.receive(host, { ...content, snapshot: { ...content.snapshot, configuration } });
  await world.time.run(200);
  t.deepEqual(world.fatal, []);
  t.regex(world.warnings.join(), /cannot read a snapshot .*: a learner must not be a voter/);
});

test('an unreadable snapshot is reported, and the existing data stays intact', async (t) => {
  const content = await contentOf(50);
  const world = new Receiver(1);
  const host = await world.joined();
  const chunks = content.chunks.map((chunk) => chunk.map((byte) => byte ^ 0xff));
  world.receive(host, { ...content, chunks });
  await world.time.run(200);
  t.deepEqual(world.fatal, []);
  t.deepEqual(world.snapshotFiles(), []);
  t.regex(world.warnings.join(), /cannot read a snapshot from the leader of group 2: /);
  world.receive(host, content);
  await world.untilInstalled(host, content);
  t.is(stateHashOf(host.stateOfPartition(p2)), content.stateHash);
});

/** An append of one empty entry after an index, initially 0. */
function appendAfter(index: number): Message {
  const append = new Message(MessageKind.append, leader, replica, leaderTerm);
  append.index = index;
  append.logTerm = index === 0 ? 0 : leaderTerm;
  append.entries = [new Entry(leaderTerm, index + 1, EntryKind.normal, noBytes)];
  return append;
}

for (const waitMs of [0, 0.05, 0.5, 1, 1.5, 2, 3, 5]) {
  test(`a replica that is removed ${waitMs} ms after a snapshot arrived leaves no files`, async (t) => {
    const content = await contentOf(200);
    const world = new Receiver(1);
    const host = await world.joined();
    world.receive(host, content);
    await world.time.run(waitMs);
    await world.time.until(host.replicas.remove(p2));
    await world.time.run(50);
    t.deepEqual(world.fatal, []);
    t.deepEqual(world.snapshotFiles(), []);
    world.crash();
    const again = await world.life();
    t.is(again.replicaOf(p2), undefined);
    t.deepEqual(world.fatal, []);
  });
}

test('a replica that is removed during a write sends and writes nothing more', async (t) => {
  const world = new Receiver(1);
  const host = await world.joined();
  host.receiveRaft(p2, appendAfter(0));
  await world.time.run(0.2);
  host.receiveRaft(p2, appendAfter(1));
  world.sent.length = 0;
  await world.time.until(host.replicas.remove(p2));
  await world.time.run(2_500);
  t.deepEqual(world.fatal, []);
  t.deepEqual(
    world.sent.filter(({ group }) => group === p2),
    [],
  );
  world.crash();
  t.is((await world.life()).replicaOf(p2), undefined);
});

for (const waitMs of [0, 0.05, 0.5, 1, 1.5, 2, 3]) {
  test(`a node that closes ${waitMs} ms after a snapshot arrived starts from its old state or the new one`, async (t) => {
    const content = await contentOf(200);
    const world = new Receiver(1);
    const host = await world.joined();
    await world.diverge(host);
    world.receive(host, content);
    await world.time.run(waitMs);
    await world.time.until(host.close());
    t.deepEqual(world.fatal, []);
    const { writes, syncs } = world.disk.counts;
    await world.time.run(50);
    t.deepEqual(
      [world.disk.counts.writes, world.disk.counts.syncs],
      [writes, syncs],
      'the disk is idle',
    );
    world.time.forget();
    const again = await world.life();
    const { appliedIndex } = again.stateOfPartition(p2);
    t.true([0, content.snapshot.index].includes(appliedIndex), `${appliedIndex}`);
    t.is(again.replicaOf(p2)?.committed, appliedIndex, 'no other entry is committed');
  });
}
