import { encodeTuple } from '@tuplet/proto';
import test from 'ava';
import { stored } from '../../../../test/router/bench.ts';
import { present } from '../../../base/assert.ts';
import {
  type GroupId,
  idIn,
  type PartitionId,
  type RouterId,
  type Sequence,
  type SessionId,
  type Slot,
  type SpaceId,
  type Term,
} from '../../../base/ids.ts';
import { frameBytesMax } from '../../../base/limits.ts';
import { Entry, EntryKind, Message, MessageKind } from '../../../core/raft/message.ts';
import type { FromLeader, ToLeader } from '../../../schema/gen/coordination.ts';
import { Lane } from '../connections/lane.ts';
import { Bench, one, two } from './testing-transport.ts';

const p1 = 1 as PartitionId;
const p2 = 2 as PartitionId;

/** A router that records its messages. */
class FakeRouter {
  readonly id: RouterId;
  readonly delivered: FromLeader[] = [];
  readonly heard: string[] = [];
  constructor(id: RouterId) {
    this.id = id;
  }
  deliver(messages: readonly FromLeader[]): void {
    this.delivered.push(...messages);
  }
  leadership(partition: PartitionId, epoch: Term): void {
    this.heard.push(`${partition}@${epoch}`);
  }
  linkBroken(partition: PartitionId): void {
    this.heard.push(`${partition} broken`);
  }
}

function write(call: number): ToLeader {
  const times = { leaseMs: undefined, delayMs: undefined };
  const rest = {
    ...times,
    schedule: undefined,
    trace: undefined,
    original: undefined,
    counter: undefined,
  };
  const tuples = [{ slot: 1 as Slot, bytes: encodeTuple(['job', call]), ...rest }];
  const change = {
    kind: 'write',
    space: 1 as SpaceId,
    sharedCount: undefined,
    tuples,
  } as const;
  return {
    kind: 'mutate',
    call,
    operation: undefined,
    epoch: 3 as Term,
    change,
    layout: undefined,
    waitedMs: undefined,
  };
}

test('a router reaches a leader on another node, and gets its answer', (t) => {
  const bench = new Bench();
  const router = new FakeRouter(11);
  const partitions = bench.a.mesh.partitions();
  partitions.attach(router);
  bench.turns();
  t.deepEqual([...bench.b.host.attached.keys()], [11]);
  bench.leadsAtB(p1, 3);
  t.deepEqual(router.heard, ['1@3']);
  t.is(partitions.epochOf(p1), 3 as Term);
  partitions.send(p1, 11, write(5));
  bench.turns();
  t.deepEqual(bench.b.host.sent, [{ to: p1, from: 11, message: write(5) }]);
  const answer = { kind: 'done', call: 5, partition: p1, epoch: 3 as Term } as const;
  bench.b.host.attached.get(11)?.deliver([answer]);
  bench.turns();
  t.deepEqual(router.delivered, [answer]);
});

const about = { call: 5, partition: p1, epoch: 3 as Term } as const;

test('each router of a node gets only its own answers', (t) => {
  const bench = new Bench();
  const routers = [new FakeRouter(11), new FakeRouter(12)];
  for (const router of routers) bench.a.mesh.partitions().attach(router);
  bench.turns();
  bench.b.host.attached.get(11)?.deliver([{ kind: 'done', ...about }]);
  bench.turns();
  t.deepEqual(
    routers.map(({ delivered }) => delivered.length),
    [1, 0],
  );
});

/** The result of a take with a tuple of about this many bytes. */
function taken(call: number, size: number): FromLeader {
  const tuples = [stored(1, call, encodeTuple(['x'.repeat(size)]))];
  return { ...about, call, kind: 'result', result: { kind: 'handed', tuples } };
}

/** Two linked nodes, and a router of the first one that both know. */
function linkedRouter(): { bench: Bench; router: FakeRouter; say: (all: FromLeader[]) => void } {
  const bench = new Bench();
  const router = new FakeRouter(11);
  bench.a.mesh.partitions().attach(router);
  bench.turns();
  const say = (all: FromLeader[]): void => {
    bench.b.host.attached.get(11)?.deliver(all);
    bench.turns();
  };
  return { bench, router, say };
}

test('on a congested link, large reads are rejected and small ones are not', (t) => {
  const { bench, router, say } = linkedRouter();
  const large = stored(1, 1, encodeTuple(['x'.repeat(5_000)]));
  const small = stored(1, 2, encodeTuple(['x']));
  const found = { ...about, kind: 'found', tuples: [large], missing: [] } as const;
  const other = { ...found, tuples: [small] };
  for (const fullness of [0, 0.5]) {
    bench.b.fullness = fullness;
    say([found, other]);
    const [read, ...rest] = router.delivered.splice(0);
    t.like(read, fullness > 0 ? { kind: 'rejected', reason: 'OVERLOADED', call: 5 } : found);
    t.like(rest, [other]);
    t.is(rest.length, 1);
  }
});

test('results of takes wait for room in the lane, in order, and small ones are sent first', (t) => {
  const { bench, router, say } = linkedRouter();
  const calls = (): number[] => router.delivered.splice(0).map(({ call }) => call);
  const large = 5_000;
  const { timers } = bench.clock;
  bench.b.fullness = 0.1;
  say([taken(1, large), taken(2, large), taken(3, 1)]);
  t.deepEqual(calls(), [3]);
  bench.b.fullness = 0.5;
  say([taken(4, 1), { ...about, kind: 'empty' }]);
  t.deepEqual(calls(), [5], 'many small results fill the lane, too');
  bench.clock.advance(1_000);
  bench.turns();
  t.deepEqual(calls(), [], 'the lane is still full');
  bench.b.fullness = 0;
  say([taken(6, large)]);
  t.deepEqual(calls(), [], 'new results do not overtake waiting ones');
  bench.clock.advance(5);
  bench.turns();
  t.deepEqual(calls(), [1, 2, 4, 6]);
  t.is(bench.clock.timers, timers, 'no timer is left');
});

test('a waiting result is dropped if its link breaks or its call is withdrawn', (t) => {
  const { bench, router, say } = linkedRouter();
  bench.leadsAtB(p1, 3);
  bench.b.fullness = 1;
  say([taken(1, 1), taken(2, 1)]);
  const numbers = { session: 1 as SessionId, sequence: 1 as Sequence, lowWatermark: 1 as Sequence };
  const operation = { kind: 'session', ...numbers } as const;
  bench.a.mesh.partitions().send(p1, 11, { kind: 'withdraw', call: 1, operation });
  bench.turns();
  bench.b.fullness = 0;
  bench.clock.advance(5);
  bench.turns();
  t.deepEqual(router.delivered.splice(0), [taken(2, 1)]);
  bench.b.fullness = 1;
  say([taken(3, 1)]);
  bench.break();
  bench.b.fullness = 0;
  bench.link();
  bench.clock.advance(5);
  bench.turns();
  t.deepEqual(router.delivered, [], 'the router repeats its call and gets a new result');
});

test('groups take turns with large appends on a congested link, and small ones overtake them', (t) => {
  const bench = new Bench();
  const say = (group: number, index: number, size: number): void => {
    const message = new Message(MessageKind.append, 1, 2, 3);
    message.index = index;
    message.entries = [new Entry(3, index + 1, EntryKind.normal, new Uint8Array(size))];
    bench.a.mesh.send(group as GroupId, message);
  };
  const newAppends = (): string[] =>
    bench.b.host.raft.splice(0).map(({ group, message }) => `${group}@${message.index}`);
  const { timers } = bench.clock;
  bench.a.fullness = 1;
  for (const index of [1, 2]) for (const group of [4, 5]) say(group, index, 20_000);
  say(4, 3, 1);
  say(6, 1, 1);
  bench.turns();
  t.deepEqual(newAppends(), ['6@1']);
  bench.a.fullness = 0;
  say(4, 4, 1);
  bench.clock.advance(5);
  bench.turns();
  t.deepEqual(
    newAppends(),
    ['4@1', '5@1', '4@2', '5@2', '4@3', '4@4'],
    'each group keeps its order',
  );
  t.is(bench.clock.timers, timers);
  bench.a.fullness = 1;
  say(4, 5, 20_000);
  bench.break();
  bench.a.fullness = 0;
  bench.link();
  bench.clock.advance(5);
  bench.turns();
  t.deepEqual(newAppends(), [], 'a waiting append is dropped with its link');
  for (let index = 6; index < 16; index += 1) say(4, index, 131_072);
  bench.turns();
  t.is(newAppends().length, 4, 'only four are sent at once');
});

test('large appends wait for room on a slow link, whatever the size of the previous one', (t) => {
  const bench = new Bench();
  bench.a.fullness = 1;
  for (const group of [4, 5, 6]) {
    const message = new Message(MessageKind.append, 1, 2, 3);
    message.entries = [new Entry(3, 1, EntryKind.normal, new Uint8Array(600_000))];
    bench.a.mesh.send(group as GroupId, message);
  }
  const newAppends = (): number[] => {
    bench.clock.advance(5);
    bench.turns();
    return bench.b.host.raft.splice(0).map(({ group }) => group);
  };
  t.deepEqual(newAppends(), []);
  bench.a.fullness = 0;
  t.deepEqual(newAppends(), [4], 'one append fills the link');
  bench.a.fullness = 1;
  t.deepEqual([...newAppends(), ...newAppends()], [], 'the append is still in flight');
  bench.a.fullness = 0;
  t.deepEqual([...newAppends(), ...newAppends()], [5, 6]);
});

test('the messages of one turn to a node are sent as one frame per lane', (t) => {
  const bench = new Bench();
  const partitions = bench.a.mesh.partitions();
  partitions.attach(new FakeRouter(11));
  bench.turns();
  bench.leadsAtB(p1, 3);
  for (let call = 1; call <= 50; call += 1) partitions.send(p1, 11, write(call));
  for (let group = 0; group < 20; group += 1) {
    bench.a.mesh.send(group as GroupId, new Message(MessageKind.append, 1, 2, 3));
    bench.a.mesh.send(group as GroupId, new Message(MessageKind.heartbeat, 1, 2, 3));
  }
  bench.clock.turn();
  t.deepEqual(
    bench.a.frames.map(({ lane }) => lane).sort(),
    [Lane.raft, Lane.heartbeat, Lane.coordination].sort(),
  );
  bench.turns();
  t.is(bench.b.host.sent.length, 50);
  t.is(bench.b.host.raft.length, 40);
});

test('the newest leadership counts, whether it is local or remote', (t) => {
  const bench = new Bench();
  const router = new FakeRouter(11);
  const partitions = bench.a.mesh.partitions();
  partitions.attach(router);
  bench.turns();
  bench.a.host.attached.get(11)?.leadership(p1, 4 as Term);
  bench.leadsAtB(p1, 3);
  t.deepEqual(router.heard, ['1@4'], 'older leaderships are ignored');
  partitions.send(p1, 11, write(1));
  t.is(bench.a.host.sent.length, 1);
  bench.a.host.isReady = false;
  t.false(partitions.ready(p1), 'the local inbox is full');
  bench.leadsAtB(p1, 5);
  t.true(partitions.ready(p1));
  bench.a.fullness = 0.2;
  t.false(partitions.ready(p1), 'the link to the leader is full');
  partitions.send(p2, 11, write(1));
  bench.turns();
  t.is(bench.a.host.sent.length + bench.b.host.sent.length, 1, 'the leader is unknown');
});

test('a broken link removes its leaders and routers, and both return with the next link', (t) => {
  const bench = new Bench();
  const router = new FakeRouter(11);
  const partitions = bench.a.mesh.partitions();
  partitions.attach(router);
  bench.turns();
  bench.leadsAtB(p1, 3);
  partitions.send(p1, 11, write(1));
  bench.break();
  t.deepEqual(router.heard, ['1@3', '1 broken']);
  t.is(partitions.epochOf(p1), undefined);
  t.is(bench.b.host.attached.size, 0);
  partitions.send(p1, 11, write(2));
  bench.link();
  t.deepEqual(bench.b.host.sent, [], 'messages that waited for the old link are dropped');
  bench.leadsAtB(p1, 3);
  t.deepEqual(
    router.heard,
    ['1@3', '1 broken', '1@3'],
    'the router learns of the same leadership again',
  );
});

test('a detached router is also detached at the other node, and its messages are dropped', (t) => {
  const bench = new Bench();
  const partitions = bench.a.mesh.partitions();
  const detach = partitions.attach(new FakeRouter(11));
  bench.turns();
  bench.leadsAtB(p1, 3);
  detach();
  partitions.send(p1, 11, write(1));
  bench.turns();
  t.is(bench.b.host.attached.size, 0);
  t.deepEqual(bench.b.host.sent, []);
});

test('a message between leaders goes to the current leader', (t) => {
  const bench = new Bench();
  bench.a.mesh.partitions().attach(new FakeRouter(11));
  bench.turns();
  const request = {
    kind: 'open-query',
    session: idIn(1 as PartitionId, 1),
    from: p2,
    epoch: 3,
  } as never;
  bench.a.mesh.sendLeader(p1, request);
  bench.turns();
  t.deepEqual(bench.b.host.between, [], 'the leader is unknown');
  bench.leadsAtB(p1, 3);
  bench.a.mesh.sendLeader(p1, request);
  bench.turns();
  t.deepEqual(bench.b.host.between, [p1]);
});

test('messages of a replica are accepted only from the node that has it', (t) => {
  const bench = new Bench();
  bench.a.mesh.send(4 as GroupId, new Message(MessageKind.append, 3, 2, 7));
  bench.turns();
  t.deepEqual(bench.b.host.raft, []);
  t.regex(
    present(bench.b.warnings[0], 'it is told'),
    /node 1: the sender, replica 3 of group 4, is not on that node/,
  );
});

test('an outdated guess about the child of a pending split causes no warning', (t) => {
  const bench = new Bench();
  Object.assign(bench.b.host.map.cluster, { pendingChange: { child: 4 } });
  bench.a.mesh.send(4 as GroupId, new Message(MessageKind.append, 3, 2, 7));
  bench.turns();
  t.deepEqual([bench.b.host.raft, bench.b.warnings], [[], []]);
});

test('nodes exchange their client addresses when a link comes up and when an address changes', (t) => {
  const bench = new Bench();
  bench.a.mesh.advertise('a:7447');
  bench.turns();
  const told = bench.b.mesh.directory;
  t.deepEqual(told.nodes(), [{ id: one, clientAddress: 'a:7447' }]);
  bench.break();
  t.is(told.nodes().length, 1, 'the node may return');
  bench.b.mesh.advertise('b:7447');
  bench.link();
  for (const { mesh } of [bench.a, bench.b]) {
    t.deepEqual(mesh.directory.nodes(), [
      { id: one, clientAddress: 'a:7447' },
      { id: two, clientAddress: 'b:7447' },
    ]);
  }
});

test('a view contains the reachable leaders, and reports changes', (t) => {
  const bench = new Bench();
  const view = bench.a.mesh.directory;
  bench.a.mesh.partitions().attach(new FakeRouter(11));
  bench.turns();
  let changes = 0;
  const stop = view.onChange(() => {
    changes += 1;
  });
  bench.leadsAtB(p1, 3);
  t.deepEqual(view.leaderOf(p1), { node: two, epoch: 3 as Term });
  t.is(changes, 1);
  bench.leadsAtB(p1, 3);
  t.is(changes, 1, 'a known leader is no change');
  bench.break();
  t.is(view.leaderOf(p1), undefined);
  t.is(changes, 2);
  stop();
  bench.link();
  bench.leadsAtB(p1, 4);
  t.is(changes, 2);
});

test('a leader that steps down is removed from views, even if its link stays up', (t) => {
  const bench = new Bench();
  const router = new FakeRouter(11);
  bench.a.mesh.partitions().attach(router);
  bench.b.mesh.partitions().attach(new FakeRouter(12));
  bench.turns();
  bench.leadsAtB(p1, 3);
  const views = [bench.a.mesh.directory, bench.b.mesh.directory];
  const leaders = (): unknown[] => views.map((view) => view.leaderOf(p1)?.epoch);
  t.deepEqual(leaders(), [3, 3]);
  let changes = 0;
  for (const view of views)
    view.onChange(() => {
      changes += 1;
    });
  bench.b.mesh.steppedDown(p1, 3 as Term);
  bench.turns();
  t.deepEqual(leaders(), [undefined, undefined]);
  t.is(changes, 2, 'clients learn of the change');
  t.deepEqual(router.heard, ['1@3'], 'the router can still get answers to its calls');
  bench.leadsAtB(p1, 5);
  bench.b.mesh.steppedDown(p1, 3 as Term);
  bench.turns();
  t.deepEqual(leaders(), [5, 5], 'the end of an older leadership changes nothing');
});

test('router messages are counted by destination', (t) => {
  const bench = new Bench();
  const partitions = bench.a.mesh.partitions();
  partitions.attach(new FakeRouter(11));
  bench.turns();
  bench.leadsAtB(p1, 3);
  partitions.send(p1, 11, write(5));
  partitions.send(p1, 11, write(6));
  bench.a.host.attached.get(11)?.leadership(p2, 5 as Term);
  partitions.send(p2, 11, write(7));
  t.deepEqual({ ...bench.a.mesh.sent }, { here: 1, elsewhere: 2 });
});

test('when a link breaks, the host learns which replicas the other node had', (t) => {
  const bench = new Bench();
  bench.break();
  t.deepEqual(bench.a.host.lost, [[2]]);
  t.deepEqual(bench.b.host.lost, [[1]]);
});

test('leadership is transferred only to a replica that has caught up', (t) => {
  const bench = new Bench();
  const group = 5 as GroupId;
  bench.a.host.behind.add(3);
  bench.b.host.behind.add(3);
  for (const from of [one, two])
    for (const to of [2, 3]) bench.a.mesh.handOver({ group, from, to });
  bench.turns();
  t.deepEqual(bench.a.host.handedOver, [{ group, to: 2 }]);
  t.deepEqual(bench.b.host.handedOver, [{ group, to: 2 }]);
});

test('no leadership is transferred to a stopping node until it is back', (t) => {
  const bench = new Bench();
  const move = { group: 5 as GroupId, from: one, to: 2 };
  bench.b.mesh.tellLeaving();
  bench.turns();
  t.deepEqual(bench.a.leaving, [two], 'the operator learns of it');
  bench.a.mesh.handOver(move);
  bench.break();
  t.false(bench.a.mesh.directory.isLeaving(two));
  // The node is still stopping, and announces it again on the new link.
  bench.link();
  t.true(bench.a.mesh.directory.isLeaving(two));
  bench.a.mesh.handOver(move);
  t.deepEqual(bench.a.host.handedOver, []);
  bench.break();
  bench.a.mesh.handOver(move);
  t.deepEqual(bench.a.host.handedOver, [{ group: 5, to: 2 }]);
});

test('a node tells the others when it starts and stops rejecting writes', (t) => {
  const bench = new Bench();
  bench.b.mesh.roomChanged('disk');
  bench.turns();
  t.is(bench.a.mesh.directory.fullOf(two), 'disk');
  t.is(bench.b.mesh.directory.fullOf(two), 'disk');
  bench.break();
  t.is(bench.a.mesh.directory.fullOf(two), undefined, 'the node is unreachable');
  bench.link();
  t.is(bench.a.mesh.directory.fullOf(two), 'disk');
  bench.b.mesh.roomChanged(undefined);
  bench.turns();
  t.is(bench.a.mesh.directory.fullOf(two), undefined);
});

test('a full node that reconnects reports that it is full before it can get a leadership', (t) => {
  const bench = new Bench();
  bench.b.mesh.roomChanged('disk');
  bench.turns();
  bench.break();
  bench.a.mesh.connected(two);
  t.is(bench.a.mesh.directory.fullOf(two), undefined);
  t.false(bench.a.mesh.mayLead(5 as GroupId, 2));
});

test('a node that was full gets leaderships again once it has had room for a while', (t) => {
  const bench = new Bench();
  const move = { group: 5 as GroupId, from: one, to: 2 };
  t.true(bench.a.mesh.mayLead(move.group, move.to));
  bench.b.mesh.roomChanged('memory');
  bench.turns();
  t.false(bench.a.mesh.mayLead(move.group, move.to));
  t.is(bench.a.mesh.roomAt(move.group, move.to), 'memory');
  bench.a.mesh.handOver(move);
  t.deepEqual(bench.a.host.handedOver, []);
  bench.b.mesh.roomChanged(undefined);
  bench.turns();
  t.is(bench.a.mesh.roomAt(move.group, move.to), 'room');
  t.false(bench.a.mesh.mayLead(move.group, move.to), 'the node might be full again soon');
  bench.clock.advance(5_000);
  t.true(bench.a.mesh.mayLead(move.group, move.to));
});

/** A router of node 1, while node 2 leads partition 1. */
function withRemoteLeader() {
  const bench = new Bench();
  const router = new FakeRouter(11);
  const partitions = bench.a.mesh.partitions();
  partitions.attach(router);
  bench.turns();
  bench.leadsAtB(p1, 3);
  return { bench, router, partitions };
}

for (const [problem, name, reason] of [
  ['that its receiver rejects', 'x'.repeat(1_000), 'INTERNAL'],
  ['that cannot be encoded', '\ud800', 'INTERNAL'],
  ['that is too large for a frame', 'x'.repeat(frameBytesMax), 'REQUEST_TOO_LARGE'],
] as const)
  test(`a call ${problem} fails alone`, (t) => {
    const { bench, router, partitions } = withRemoteLeader();
    const invalid = { kind: 'open-session', call: 2, leaseMs: 1, name } as const;
    for (const message of [write(1), invalid, write(3)]) partitions.send(p1, router.id, message);
    bench.turns();
    t.deepEqual(
      bench.b.host.sent.map(({ message }) => message.call),
      [1, 3],
    );
    t.like(router.delivered, [{ kind: 'rejected', reason, call: 2, partition: p1, epoch: 3 }]);
    t.is(bench.a.warnings.length + bench.b.warnings.length, reason === 'INTERNAL' ? 1 : 0);
  });

for (const [problem, answer] of [
  ['is rejected', { kind: 'session-opened', session: 1 as SessionId, leaseMs: 0 }],
  ['cannot be encoded', { kind: 'counted', count: -1 }],
] as const)
  test(`a call fails alone if its answer ${problem}`, (t) => {
    const { bench, router } = withRemoteLeader();
    const leader = { partition: p1, epoch: 3 as Term };
    bench.b.host.attached.get(router.id)?.deliver([
      { ...leader, ...answer, call: 1 },
      { ...leader, kind: 'done', call: 2 },
    ]);
    bench.turns();
    t.like(
      router.delivered.toSorted((a, b) => a.call - b.call),
      [{ ...leader, kind: 'rejected', reason: 'INTERNAL' }, { kind: 'done' }],
    );
  });

test('a request that another node rejects ends at once', (t) => {
  const bench = new Bench();
  const answers: unknown[] = [];
  const details = { withSpaces: false, withWaiting: false, sessions: [0 as SessionId] };
  bench.a.mesh.statusOf(two, (status) => answers.push(status), details);
  bench.turns();
  t.deepEqual(answers, [undefined]);
  t.deepEqual(bench.b.warnings, ['dropped an invalid message from node 1 to node 2']);
});
