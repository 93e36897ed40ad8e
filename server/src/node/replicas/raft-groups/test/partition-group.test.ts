import test from 'ava';
import { defaultSpace, tupleOf } from '../../../../../sim/host-world.ts';
import { Prng } from '../../../../../test/prng.ts';
import { rethrow } from '../../../../base/assert.ts';
import { CallMemory } from '../../../../base/call-memory.ts';
import type { Clock } from '../../../../base/environment.ts';
import type {
  LogIndex,
  PartitionId,
  SessionId,
  Slot,
  SpaceId,
  Term,
  TimestampMs,
} from '../../../../base/ids.ts';
import { Lineage } from '../../../../core/cluster/lineage.ts';
import { PartitionState } from '../../../../core/partition/partition-state.ts';
import { query, read, template } from '../../../../core/partition-leader/test/testing-bed.ts';
import { Message, MessageKind } from '../../../../core/raft/message.ts';
import type { FromLeader, Full } from '../../../../schema/gen/coordination.ts';
import { levels } from '../../../../schema/levels.ts';
import { bootstrapStart } from '../../recovery/bootstrap.ts';
import { PartitionGroup } from '../partition-group.ts';
import { Payloads } from '../payloads.ts';
import { Replica, type TurnBatch } from '../replica.ts';
import { Slice } from '../turn-slice.ts';
import { type MakeGroup, Members } from './testing-groups.ts';

const partition = 1 as PartitionId;
/** The bootstrap has term 1, the first election term 2. */
const term = 2 as Term;

/** A clock that does not move, so that no slice ends. */
const clock: Clock = {
  monotonicMs: () => 0,
  wallMs: () => 1_000,
  after: () => () => undefined,
  soon: () => undefined,
};

const room = {
  fullFor: () => undefined,
  mayGetRoom: () => false,
  usedReserveBytes: 0,
  doneBytesMax: Number.POSITIVE_INFINITY,
};

/** One partition with its log, and a disk that writes when the test says so. */
class Fixture {
  readonly sent: FromLeader[] = [];
  readonly serving: Term[] = [];
  readonly steppedDown: Term[] = [];
  /** Why there is no room, if there is none. */
  full: Full | undefined;
  readonly slice = new Slice(clock);
  readonly #state = new PartitionState({ partition });
  readonly #replica = new Replica(
    bootstrapStart(partition, 1, [1]),
    { send: () => undefined },
    { random: new Prng(1, 'partition-group') },
  );
  readonly group = new PartitionGroup({
    replica: this.#replica,
    around: {
      payloads: new Payloads({ isKept: false }),
      wallMs: () => 1_000,
      map: { level: levels.levelMax },
    },
    state: this.#state,
    past: { tailBytes: 0, olderTailBytes: 0, snapshotBytes: 0, appliedTerm: 0, dataLevel: 0 },
    hooks: {
      send: (_to, message) => this.sent.push(message),
      sendLocal: () => undefined,
      sendLeader: () => undefined,
      callMemory: new CallMemory(),
      damaged: new Set(),
      onBug: rethrow,
      room: { ...room, fullFor: () => this.full },
      map: {
        ...{
          spaceById: () => undefined,
          wasDropped: () => false,
          level: levels.levelMax,
          lineage: new Lineage(1),
        },
        ...{ quotas: new Map(), timestampMs: 0 as TimestampMs, epoch: 0, spaces: () => [] },
      },
      serving: (_partition, epoch) => this.serving.push(epoch),
      steppedDown: (_partition, epoch) => this.steppedDown.push(epoch),
    },
    pipeline: { commands: 3, bytes: 1_000 },
    inboxTotal: { bytes: 0 },
    hashesCuts: false,
  });
  /** Elects the only replica. The first entries of its term wait for the disk. */
  lead(): void {
    this.#state.pass(1 as LogIndex);
    this.slice.begin(1);
    this.#replica.campaign();
    while (this.group.leadTerm === undefined) this.#writeAll();
  }

  /** Makes all entries durable, and returns how many there were. */
  write(): number {
    const count = this.#writeAll();
    this.#replica.collect({ writes: [], pending: [] });
    return count;
  }

  #writeAll(): number {
    const batch: TurnBatch = { writes: [], pending: [] };
    this.#replica.collect(batch);
    for (const { write } of batch.pending) this.#replica.written(write);
    this.group.settleRole(0);
    return batch.writes[0]?.entries?.length ?? 0;
  }

  /** Fills the pipeline: of five writes, three are in flight. */
  fill(): void {
    this.lead();
    this.write();
    this.group.applyCommitted(this.slice, 10);
    for (const call of [1, 2, 3, 4, 5]) this.ask(call);
    this.group.drain(this.slice, 10);
  }

  /** Adds a write of one small tuple to the inbox. */
  ask(call: number): void {
    const change = {
      kind: 'write',
      space: defaultSpace,
      tuples: [tupleOf(partition, [call])],
    } as const;
    const message = {
      kind: 'mutate',
      call,
      operation: undefined,
      epoch: term,
      change,
    } as const;
    this.group.inbox.push(1, message);
  }
}

test('a leader answers nothing until the first entry of its term is applied (L1)', (t) => {
  const fixture = new Fixture();
  const { group, slice } = fixture;
  fixture.lead();
  fixture.ask(1);
  t.is(group.epoch, undefined);
  t.false(group.wantsDrain);
  t.is(group.waitingCount, 1, 'the message waits');
  t.is(fixture.write(), 2, 'only the first entries of the term and of the leadership');
  t.is(group.epoch, undefined, 'the entry is written, but not applied');
  group.applyCommitted(slice, 10);
  t.is(group.epoch, term);
  t.deepEqual(fixture.serving, [term]);
  group.drain(slice, 10);
  t.is(fixture.write(), 1);
  t.deepEqual(fixture.sent, []);
  group.applyCommitted(slice, 10);
  t.deepEqual(
    fixture.sent.map(({ kind }) => kind),
    ['result'],
  );
});

test('the changes of a turn share an entry, and are answered when it is durable (L3)', (t) => {
  const fixture = new Fixture();
  const { group, slice } = fixture;
  fixture.lead();
  fixture.write();
  group.applyCommitted(slice, 10);
  for (const call of [1, 2, 3]) fixture.ask(call);
  group.drain(slice, 10);
  group.flush(0);
  t.is(group.state.tuples.count, 3);
  t.deepEqual(fixture.sent, []);
  t.is(fixture.write(), 1);
  group.applyCommitted(slice, 1);
  t.deepEqual(
    fixture.sent.map(({ call }) => call),
    [1, 2, 3],
  );
});

test('a full pipeline pauses the inbox until entries are durable', (t) => {
  const fixture = new Fixture();
  const { group, slice } = fixture;
  fixture.fill();
  t.is(group.state.tuples.count, 3);
  t.is(group.waitingCount, 2);
  t.false(group.wantsDrain);
  fixture.write();
  group.applyCommitted(slice, 1);
  t.true(group.wantsDrain);
  group.drain(slice, 10);
  t.is(group.waitingCount, 0);
});

/** A leader whose inbox has five reads and then a write. Returns a slice that each read uses up. */
function withSlowReads(): { fixture: Fixture; slice: Slice } {
  const fixture = new Fixture();
  fixture.lead();
  fixture.write();
  fixture.group.applyCommitted(fixture.slice, 10);
  // The answers for the space of the write would wait for its sync.
  const count = { kind: 'count', space: 2 as SpaceId, template: undefined } as const;
  for (const call of [1, 2, 3, 4, 5])
    fixture.group.inbox.push(2, { ...count, call, states: ['ready'] });
  fixture.ask(6);
  return { fixture, slice: new Slice({ ...clock, monotonicMs: () => 100 * fixture.sent.length }) };
}

test('a write overtakes slow reads, which keep their order', (t) => {
  const { fixture, slice } = withSlowReads();
  const { group } = fixture;
  const proposedByTurn: number[] = [];
  while (group.waitingCount > 0) {
    slice.begin(2);
    group.drain(slice, 10);
    proposedByTurn.push(group.inFlightEntries);
  }
  t.deepEqual(proposedByTurn, [0, 1, 1, 1, 1]);
  t.deepEqual(
    fixture.sent.map(({ call }) => call),
    [1, 2, 3, 4, 5],
  );
});

test('a read that waits keeps its place among slow reads', (t) => {
  const { fixture, slice } = withSlowReads();
  const { inbox } = fixture.group;
  inbox.push(
    2,
    read(7, template('signal'), { query: { ...query(template('signal')), space: defaultSpace } }),
  );
  fixture.ask(8);
  slice.begin(2);
  fixture.group.drain(slice, 10);
  t.deepEqual(
    [1, 2, 3, 4].map(() => inbox.shift()?.message?.call),
    [6, 7, 8, 2],
  );
});

test('slow reads are dropped when their router disconnects', (t) => {
  const { fixture, slice } = withSlowReads();
  const { group } = fixture;
  group.inbox.push(2, undefined);
  for (const _ of [1, 2]) {
    slice.begin(2);
    group.drain(slice, 10);
  }
  t.is(group.inbox.size, 0);
  t.is(group.inbox.bytesAhead(), 0);
  t.is(fixture.sent.length, 1);
});

test('clients can open sessions even if the pipeline is full', (t) => {
  const fixture = new Fixture();
  const { group, slice } = fixture;
  fixture.fill();
  group.inbox.push(9, { kind: 'keep-session', call: 9, session: 1 as SessionId });
  group.drain(slice, 10);
  t.is(group.waitingCount, 3);
  group.keepSessions(slice.nowMs);
  t.is(group.waitingCount, 2);
  // That a session has ended must be durable. A live one gets its answer at once.
  fixture.write();
  group.applyCommitted(slice, 10);
  t.like(fixture.sent.at(-1), { call: 9, kind: 'stop' });
});

test('messages in the inbox when a leadership ends get a definite not-leader', (t) => {
  const fixture = new Fixture();
  const { group, slice } = fixture;
  fixture.lead();
  fixture.write();
  group.applyCommitted(slice, 10);
  fixture.ask(1);
  group.drain(slice, 10);
  fixture.ask(2);
  fixture.ask(3);
  group.inbox.push(1, undefined);
  group.replica.resign();
  group.settleRole(0);
  t.is(group.waitingCount, 0);
  t.is(group.leader, undefined);
  t.deepEqual(fixture.steppedDown, [term]);
  const rejected = fixture.sent.filter(({ kind }) => kind === 'not-leader');
  t.deepEqual(
    rejected.map((each) => [each.call, each.kind === 'not-leader' && each.definite]),
    [
      [2, true],
      [3, true],
    ],
  );
  t.false(
    fixture.sent.some(({ call }) => call === 1),
    'a proposed change may still take effect, so it gets no answer',
  );
  for (const { epoch } of rejected) t.is(epoch, term, 'the answer names the old leadership');
});

test('a rejection never names an older leadership than the one that was asked', (t) => {
  const fixture = new Fixture();
  const { group, sent } = fixture;
  const message = {
    kind: 'mutate',
    call: 1,
    operation: undefined,
    epoch: 9 as Term,
    change: { kind: 'write', space: defaultSpace, tuples: [tupleOf(partition, ['a'])] },
  } as const;
  group.sayNotLeader(1, message);
  t.is(sent.pop()?.epoch, 9 as Term);
  group.sayNotLeader(1, { ...message, epoch: 0 as Term });
  t.is(sent.pop()?.epoch, group.replica.term);
});

/** Three replicas of a partition. Their answers go to `sent`. */
function threeReplicas(sent: FromLeader[] = []): Members<PartitionGroup> {
  const make: MakeGroup<PartitionGroup> = (replica, around, passed, past) => {
    const state = new PartitionState({ partition });
    for (let index = 1; index <= passed; index += 1) state.pass(index as LogIndex);
    const hooks = {
      send: (_to: unknown, message: FromLeader) => void sent.push(message),
      sendLocal: () => undefined,
      sendLeader: () => undefined,
      callMemory: new CallMemory(),
      damaged: new Set(),
      onBug: rethrow,
      room,
      map: {
        ...{
          spaceById: () => undefined,
          wasDropped: () => false,
          level: levels.levelMax,
          lineage: new Lineage(1),
        },
        ...{ quotas: new Map(), timestampMs: 0 as TimestampMs, epoch: 0, spaces: () => [] },
      },
      serving: () => undefined,
      steppedDown: () => undefined,
    };
    const pipeline = { commands: 100, bytes: 100_000 };
    const inboxTotal = { bytes: 0 };
    const parts = { replica, around, state, past, hooks, pipeline, inboxTotal };
    return new PartitionGroup({ ...parts, hashesCuts: false });
  };
  return new Members<PartitionGroup>(3, make);
}

test('a new leader continues with a clock that was set back, even if it has not applied that yet [4.33]', (t) => {
  const members = threeReplicas();
  for (const member of members.all) member.wallMs = 9_000_000;
  const { group } = members.lead(1);
  members.tick(1);
  for (const member of members.all) member.wallMs = 1_000;
  members.of(2).isApplyHeld = true;
  group.setClock(1_000 - group.timestampMs(members.nowMs), members.nowMs);
  members.exchange();
  members.cut.add(1);
  const next = members.lead(2).group;
  members.of(2).isApplyHeld = false;
  members.tick(1);
  t.true(next.takesWork);
  t.true(next.state.timestampMs < 60_000);
});

test('a leader that was replaced since its last turn logs no command, and does not set its clock', (t) => {
  const replaced = (): PartitionGroup => {
    const { group, replica } = threeReplicas().lead(1);
    replica.step(new Message(MessageKind.heartbeat, 2, 1, replica.term + 1));
    return group;
  };
  const outcomes: boolean[] = [];
  replaced().logCommand({ kind: 'accept-loss' }, 0, (isDone) => outcomes.push(isDone));
  t.deepEqual(outcomes, [false]);
  t.notThrows(() => replaced().setClock(1_000, 0));
});

test('a leader with a slow disk shows what other replicas have applied (I5)', (t) => {
  const sent: FromLeader[] = [];
  const members = threeReplicas(sent);
  const leader = members.lead(1);
  const { group, slice } = leader;
  const write = {
    kind: 'write',
    space: defaultSpace,
    tuples: [tupleOf(partition, ['a'])],
  } as const;
  const mutate = { kind: 'mutate', operation: undefined, change: write } as const;
  const count = { kind: 'count', space: defaultSpace, template: undefined } as const;
  group.inbox.push(1, { ...mutate, call: 1, epoch: group.epoch as Term });
  group.drain(slice, 10);
  // Its own disk is slow, but a majority has the entry, and readers of another replica see the
  // tuple.
  leader.isDiskHeld = true;
  members.exchange();
  members.tick(1);
  t.is(members.of(2).group.state.tuples.counts(defaultSpace).ready, 1);
  group.inbox.push(1, { ...count, call: 2, states: ['ready'] });
  group.drain(slice, 10);
  members.tick(1);
  t.deepEqual(sent, []);
  leader.isDiskHeld = false;
  members.exchange();
  members.tick(1);
  const counted = sent.find(({ call }) => call === 2);
  t.is(counted?.kind === 'counted' ? counted.count : undefined, 1);
});

test('a parent writes no snapshot until the map has its child [6.17]', (t) => {
  const { group } = new Fixture();
  group.state.pass(1 as LogIndex);
  t.true(group.canSnapshot);
  const split = { parent: partition, child: 2 as PartitionId, cut: { slot: 9 as Slot } };
  const index = 1 as LogIndex;
  group.state.family.addChild({ ...split, index, revision: index, counter: 1, layout: 1 });
  t.false(group.canSnapshot);
});

test('a parent writes no snapshot until its node has stored the child [6.17]', (t) => {
  const { group } = new Fixture();
  group.state.pass(1 as LogIndex);
  t.true(group.canSnapshot);
  group.unstoredChildren = 1;
  t.false(group.canSnapshot);
});

test('a follower lags until it has applied most of what its leader has', (t) => {
  const { group } = new Fixture();
  Object.defineProperty(group, 'soundIndex', { value: 5_000 });
  const laggingAfter = (soundIndex: number, taintedIndex = 0): number[] => {
    group.onHeartbeatAnswer(
      Object.assign(new Message(MessageKind.heartbeatAnswer, 2, 1, 1), {
        soundIndex,
        taintedIndex,
      }),
    );
    return [...group.lagging];
  };
  t.deepEqual([laggingAfter(100), laggingAfter(4_900)], [[2], []]);
  t.deepEqual(laggingAfter(4_999, 5_000), [2], 'a tainted one lags until it has a new state');
  Object.defineProperty(group, 'durableRevision', { value: 2_000 });
  t.deepEqual(laggingAfter(4_990), [2], 'ten entries can have thousands of commands');
});
