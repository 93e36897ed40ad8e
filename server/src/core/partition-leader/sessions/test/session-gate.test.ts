import test from 'ava';
import {
  idIn,
  type LogIndex,
  type PartitionId,
  type Sequence,
  type SessionId,
  type Term,
} from '../../../../base/ids.ts';
import { Lineage } from '../../../cluster/lineage.ts';
import {
  any,
  applyDirectly,
  deliverBetween,
  handed,
  newGroup,
  newTuple,
  openSession,
  operation,
  put,
  query,
  register,
  type TestingPartition,
  take,
  template,
  testSlot,
  withSession,
  write,
} from '../../test/testing-bed.ts';

const job = template('job', any);

interface Pair {
  readonly home: TestingPartition;
  readonly other: TestingPartition;
  readonly session: SessionId;
}

function pair(): Pair {
  const home = newGroup(1);
  const other = newGroup(2);
  return { home, other, session: openSession(home) };
}

test('L1: entries that a leader finds in its log are applied without an answer', (t) => {
  const group = newGroup();
  const session = withSession(group);
  group.receive(1, write(group, operation(session, 1), newTuple('job', 1)));
  group.elect(1);
  t.deepEqual(group.kinds(), []);
  group.receive(1, write(group, operation(session, 1), newTuple('job', 1)));
  group.settle();
  t.deepEqual(group.kinds(), ['result']);
  t.is(group.state.tuples.counts().ready, 1);
});

test('S1: a waiting take costs no entry, and its hand-over also records the session [3.19]', (t) => {
  const { home, other, session } = pair();
  const entries: string[] = [];
  for (const group of [home, other]) group.onApplied = ({ kind }) => entries.push(kind);
  other.receive(1, take(other, operation(session, 1), job));
  other.receive(1, register(other, operation(session, 2), job));
  deliverBetween(home, other);
  t.deepEqual(entries, []);
  t.is(other.leader?.stats().waiters, 2);
  put(other, newTuple('job', 1), newTuple('job', 2));
  t.deepEqual(entries, ['write', 'hand']);
  t.is(handed(other.take('result')[0]).length, 1);
  const [offer] = other.take('offer');
  t.is(offer?.operation.opens, undefined);
  const { epoch } = other;
  const accepted = operation(session, 2);
  other.receive(1, {
    kind: 'accept',
    call: 2,
    operation: accepted,
    epoch,
    offer: offer?.offer ?? 0,
  });
  other.settle();
  t.deepEqual(entries, ['write', 'hand', 'hand']);
  t.like(other.state.tuples.counts(), { ready: 0, handed: 2 });
  t.is(other.state.sessions.state(session), 'known');
  // The next leader finds the session in the log.
  other.elect();
  home.receive(98, { kind: 'close-session', call: 2, session });
  deliverBetween(home, other);
  t.like(other.state.tuples.counts(), { ready: 2, handed: 0 });
  t.is(home.state.sessions.home(session), undefined);
});

test('C3: an offer that is accepted at the next leader is missed, even if its session is unknown there', (t) => {
  const { home, other, session } = pair();
  put(other, newTuple('job', 1));
  const op = operation(session, 1);
  other.receive(1, register(other, op, job));
  deliverBetween(home, other);
  const [offer] = other.take('offer');
  const { epoch } = other;
  other.elect();
  other.receive(1, { kind: 'accept', call: 1, operation: op, epoch, offer: offer?.offer ?? 0 });
  t.deepEqual(other.kinds(), ['miss']);
});

test('S2: the end of a session without an entry needs none, but a confirmed leadership [4.5]', (t) => {
  const { home, other, session } = pair();
  other.receive(1, register(other, operation(session, 1), job));
  deliverBetween(home, other);
  other.kinds();
  other.holdsConfirmations = true;
  home.receive(98, { kind: 'close-session', call: 2, session });
  deliverBetween(home, other);
  t.deepEqual(other.kinds(), ['stop']);
  t.is(other.state.sessions.state(session), 'unknown');
  t.is(home.state.sessions.home(session)?.state, 'ended', 'a newer leader may serve the session');
  for (const confirm of other.confirmations) confirm();
  deliverBetween(home, other);
  t.is(home.state.sessions.home(session), undefined);
  // A late copy of the take.
  other.receive(1, take(other, operation(session, 1), job));
  put(other, newTuple('job', 1));
  deliverBetween(home, other);
  t.like(other.state.tuples.counts(), { ready: 1, handed: 0 });
});

test('S2: the end of a session is logged if its first entry is in flight [4.5]', (t) => {
  for (const isTake of [true, false]) {
    const { home, other, session } = pair();
    if (isTake) put(other, newTuple('job', 1));
    const op = operation(session, 1);
    other.receive(1, isTake ? take(other, op, job) : write(other, op, newTuple('job', 1)));
    for (const { message } of other.between.splice(0)) home.receiveLeader(message);
    for (const { message } of home.between.splice(0)) other.receiveLeader(message);
    other.leader?.flush();
    t.is(other.pending.length, 1);
    other.receiveLeader({ kind: 'deliver-end', session, home: home.partition });
    t.deepEqual(other.between, []);
    other.settle();
    t.is(other.state.sessions.state(session), 'ended');
    t.like(other.state.tuples.counts(), { ready: 1, handed: 0 });
  }
});

test('S2: a partition without a leader does not keep the sessions that it has not served [4.5]', (t) => {
  for (const isNewLeader of [false, true]) {
    const home = newGroup(1);
    const away = newGroup(2);
    const other = newGroup(3);
    home.map.lineage = new Lineage(3);
    const session = openSession(home);
    if (isNewLeader) home.elect();
    other.receive(1, write(other, operation(session, 1), newTuple('job', 1)));
    deliverBetween(home, other);
    home.receive(98, { kind: 'close-session', call: 2, session });
    deliverBetween(home, other);
    t.is(other.state.sessions.state(session), 'ended');
    // A new leader does not know which partitions have served the session.
    t.is(home.state.sessions.home(session)?.state, isNewLeader ? 'ended' : undefined);
    home.pass(1_000);
    deliverBetween(home, away, other);
    t.is(home.state.sessions.home(session), undefined);
  }
});

test('S3: a late OPEN does not answer a later request of the same epoch [4.5]', (t) => {
  const { home, other, session } = pair();
  other.receive(1, register(other, operation(session, 1), job));
  for (const { message } of other.between.splice(0)) home.receiveLeader(message);
  const [open] = home.between;
  deliverBetween(home, other);
  home.receive(98, { kind: 'close-session', call: 2, session });
  deliverBetween(home, other);
  other.kinds();
  other.receive(1, register(other, operation(session, 1), job));
  if (open !== undefined) other.receiveLeader(open.message);
  deliverBetween(home, other);
  t.deepEqual(other.kinds(), ['stop']);
});

/** A layout in which partition 3 has split off partition 2. */
function afterSplit(): Lineage {
  const [parent, child] = [2, 3] as [PartitionId, PartitionId];
  const [index, cut] = [1 as LogIndex, { slot: testSlot }];
  const split = { parent, child, cut, index, revision: index, counter: 1, layout: 1 };
  return new Lineage(2, { layout: 1, splits: [split] });
}

test('S1: a partition that was created after a session, and has served it, learns of its end [4.5]', (t) => {
  for (const isNewLeader of [false, true]) {
    const { home, other, session } = pair();
    const child = newGroup(3);
    home.map.lineage = afterSplit();
    child.receive(1, write(child, operation(session, 1), newTuple('job', 1)));
    t.is(child.pending.length, 0);
    t.like(child.between, [{ to: 1, message: { kind: 'open-query' } }]);
    deliverBetween(home, other, child);
    t.deepEqual(child.kinds(), ['result']);
    if (isNewLeader) home.elect();
    home.receive(98, { kind: 'close-session', call: 2, session });
    deliverBetween(home, other, child);
    t.is(child.state.sessions.state(session), 'ended');
    t.is(home.state.sessions.home(session), undefined);
  }
});

test('Y9: a child that has inherited a session learns of its end, even if the home has an old map [4.5]', (t) => {
  const { home, other, session } = pair();
  const child = newGroup(3);
  const lineage = afterSplit();
  other.receive(1, write(other, operation(session, 1), newTuple('job', 1)));
  deliverBetween(home, other);
  for (const split of lineage.splits) other.state.family.addChild(split);
  applyDirectly(child, { kind: 'know', session });
  home.receive(98, { kind: 'close-session', call: 2, session });
  deliverBetween(home, other, child);
  t.is(home.state.sessions.home(session)?.state, 'ended', 'the home waits for its map');
  home.map.lineage = lineage;
  home.pass(1_000);
  deliverBetween(home, other, child);
  t.is(child.state.sessions.state(session), 'ended');
  t.is(home.state.sessions.home(session), undefined);
});

test('I4: a take that is closed while parked gets nothing when its session becomes known', (t) => {
  const { home, other, session } = pair();
  put(other, newTuple('job', 1));
  other.receive(1, take(other, operation(session, 1), job));
  const lowWatermark = 2 as Sequence;
  other.receive(1, {
    kind: 'acknowledge',
    canWait: false,
    call: 2,
    session,
    lowWatermark,
    receipts: [],
    returned: [],
  });
  deliverBetween(home, other);
  t.is(other.state.sessions.state(session), 'known');
  t.is(other.state.tuples.counts().ready, 1);
});

test('I4: a take that arrives after the low watermark has closed it gets nothing, even if its session was unknown', (t) => {
  const { home, other, session } = pair();
  put(other, newTuple('job', 1));
  const lowWatermark = 2 as Sequence;
  other.receive(1, {
    kind: 'acknowledge',
    canWait: false,
    call: 2,
    session,
    lowWatermark,
    receipts: [],
    returned: [],
  });
  deliverBetween(home, other);
  t.deepEqual(other.kinds(), ['done']);
  other.receive(1, take(other, operation(session, 1), job));
  deliverBetween(home, other);
  t.like(other.state.tuples.counts(), { ready: 1, handed: 0 });
  // The next leader remembers nothing, and finds the low watermark in the log.
  other.elect();
  other.receive(1, take(other, operation(session, 1), job));
  deliverBetween(home, other);
  t.like(other.state.tuples.counts(), { ready: 1, handed: 0 });
});

test('S1: the low watermark of an ended session is confirmed', (t) => {
  const { home, other, session } = pair();
  home.receive(98, { kind: 'close-session', call: 2, session });
  deliverBetween(home, other);
  const lowWatermark = 2 as Sequence;
  other.receive(1, {
    kind: 'acknowledge',
    canWait: false,
    call: 3,
    session,
    lowWatermark,
    receipts: [],
    returned: [],
  });
  deliverBetween(home, other);
  t.deepEqual(other.kinds(), ['done']);
});

test('Y2: a home that is about to split still says that its sessions are open [4.5]', (t) => {
  const { home, other, session } = pair();
  other.receive(1, write(other, operation(session, 1), newTuple('job', 1)));
  t.true(home.leader?.prepareSuccessor().has(session));
  deliverBetween(home, other);
  t.deepEqual(other.kinds(), ['result']);
});

test('S1: an unanswered request to the home is repeated', (t) => {
  const { other, session } = pair();
  other.receive(1, register(other, operation(session, 1), job));
  other.between.length = 0;
  other.pass(190);
  t.is(other.between.length, 0);
  other.pass(30);
  t.deepEqual(
    other.between.map(({ message }) => message.kind),
    ['open-query'],
  );
});

test('S1: if the home does not know a session, or has ended it, its parked requests are stopped [4.5]', (t) => {
  const { home, other, session } = pair();
  home.receive(98, { kind: 'close-session', call: 2, session });
  home.settle();
  deliverBetween(home, other);
  other.receive(1, register(other, operation(session, 1), job));
  deliverBetween(home, other);
  t.deepEqual(
    other.take('stop').map(({ why }) => why),
    ['unknown-session'],
  );
});

test('S1: a session becomes known at its own home in the same way', (t) => {
  const group = newGroup();
  const session = openSession(group);
  group.receive(1, write(group, operation(session, 1), newTuple('job', 1)));
  deliverBetween(group);
  t.deepEqual(group.kinds(), ['result']);
  t.is(group.state.sessions.state(session), 'known');
});

test('unknown session ids leave nothing in memory, whichever ids callers send', (t) => {
  const home = newGroup(1);
  const other = newGroup(2);
  other.limitCalls('requests', 50_000);
  const receipt = (session: SessionId): void => {
    const lowWatermark = 7 as Sequence;
    other.receive(1, {
      kind: 'acknowledge',
      canWait: false,
      call: 1,
      session,
      lowWatermark,
      receipts: [],
      returned: [],
    });
  };
  for (let counter = 1; counter <= 50; counter += 1) {
    const session = idIn(home.partition, counter) as SessionId;
    receipt(session);
    other.receive(1, write(other, operation(session, 1), newTuple('job', 1)));
    other.receive(1, take(other, operation(session, 2), job));
  }
  deliverBetween(home, other);
  t.true(other.take('stop').length > 0 && other.take('rejected').length > 100);
  t.is(other.callMemory.bytes.requests, 0);
  t.is(other.leader?.stats().parked, 0);
  const ended = openSession(home);
  other.receive(1, take(other, operation(ended, 1), job));
  deliverBetween(home, other);
  home.receive(98, { kind: 'close-session', call: 2, session: ended });
  deliverBetween(home, other);
  receipt(ended);
  other.receive(1, write(other, operation(ended, 2), newTuple('job', 2)));
  deliverBetween(home, other);
  t.deepEqual(other.state.sessions.counts, { known: 0, home: 0, ended: 0 });
});

test('C5: a take that ends before its session is known here leaves no waiter', (t) => {
  const { home, other, session } = pair();
  const over = operation(session, 1);
  for (const op of [over, operation(session, 2)])
    other.receive(1, { ...register(other, op, job), waitEnded: true });
  other.receive(1, { kind: 'withdraw', call: 1, operation: over });
  deliverBetween(home, other);
  t.deepEqual(other.kinds(), ['empty', 'empty']);
  t.is(other.leader?.stats().waiters, 1);
});

test('S1: parked requests beyond a limit are rejected, except the first and one in the reserve', (t) => {
  const group = newGroup(2);
  group.limitCalls('requests', 3_000);
  const session = openSession(newGroup(1));
  const bulk = newTuple('job', 'x'.repeat(4_000));
  for (const sequence of [1, 2, 3, 4])
    group.receive(1, write(group, operation(session, sequence), bulk));
  t.deepEqual(
    group.take('rejected').map(({ reason }) => reason),
    ['WAITERS_EXHAUSTED', 'WAITERS_EXHAUSTED'],
  );
  t.is(group.leader?.stats().parked, 2);
});

test('S1: once the session is known, parked requests continue in order as the pipeline has room', (t) => {
  const { home, other, session } = pair();
  other.inFlightMax = 2;
  for (let sequence = 1; sequence <= 5; sequence += 1) {
    other.receive(1, write(other, operation(session, sequence), newTuple('job', sequence)));
  }
  const over = operation(session, 6);
  other.receive(1, { ...register(other, over, template('other', any)), waitEnded: true });
  const ask = other.between.splice(0)[0];
  if (ask !== undefined) home.receiveLeader(ask.message);
  home.settle();
  for (const { message } of home.between.splice(0)) other.receiveLeader(message);
  const counts: number[] = [];
  other.leader?.flush();
  while (other.pending.length > 0) {
    counts.push(other.pending.length);
    if (counts.length === 1) other.receive(1, { kind: 'withdraw', call: 6, operation: over });
    other.commit();
  }
  t.deepEqual(counts, [2, 2, 1]);
  t.is(other.leader?.stats().parked, 0);
  t.deepEqual(
    [other.kinds(), other.leader?.stats().waiters],
    [['result', 'result', 'result', 'result', 'result', 'empty'], 0],
    'the take was withdrawn in its turn',
  );
});

test('S3: an OPEN is accepted only as the answer to a pending request of the same epoch', (t) => {
  const { other, session } = pair();
  other.receiveLeader({ kind: 'session-state', session, epoch: other.epoch, isOpen: true });
  t.is(other.pending.length, 0);
  other.receive(1, register(other, operation(session, 1), job));
  const epoch = (other.epoch - 1) as Term;
  for (const isOpen of [true, false])
    other.receiveLeader({ kind: 'session-state', session, epoch, isOpen });
  t.is(other.pending.length, 0);
  t.deepEqual(other.kinds(), []);
});

test("S3: an OPEN that arrives after the session's end is ignored because of the mark [4.5]", (t) => {
  const { home, other, session } = pair();
  other.receive(1, register(other, operation(session, 1), job));
  const ask = other.between.splice(0)[0];
  if (ask !== undefined) home.receiveLeader(ask.message);
  home.commit();
  const [open] = home.between.splice(0);
  home.receive(98, { kind: 'close-session', call: 2, session });
  deliverBetween(home, other);
  t.is(other.state.sessions.state(session), 'ended');
  if (open !== undefined) other.receiveLeader(open.message);
  other.settle();
  t.is(other.state.sessions.state(session), 'ended');
  t.deepEqual(
    other.take('stop').map(({ why }) => why),
    ['ended'],
  );
});

test('S2: the home ends a session when its lease is over, and not earlier', (t) => {
  const { home, session } = pair();
  home.pass(9_000);
  home.receive(98, { kind: 'keep-session', call: 2, session });
  t.deepEqual(
    home.take('session-opened').map(({ leaseMs }) => leaseMs),
    [10_000],
  );
  home.pass(10_009);
  t.is(home.pending.length, 0, "the home's clock may be 0.1% faster than the client's");
  home.pass(1);
  t.deepEqual(
    home.proposed.map(({ kind }) => kind),
    ['end', 'forget-session'],
  );
});

test('S2: a new leader of the home starts every session with its full lease [4.8]', (t) => {
  const { home, session } = pair();
  home.pass(9_000);
  home.elect();
  home.pass(10_009);
  t.is(home.pending.length, 0);
  home.pass(1);
  home.settle();
  t.is(home.state.sessions.home(session)?.state, 'ended');
});

test('S2: a lease does not run while the process of the leader stands still [4.8]', (t) => {
  const { home, session } = pair();
  home.pass(5_000);
  home.nowMs += 60_000;
  home.pass(10);
  home.receive(98, { kind: 'keep-session', call: 2, session });
  t.is(home.take('session-opened').length, 1, 'the keep-alive had arrived, but was not read');
  home.pass(10_000);
  t.is(home.pending.length, 0);
  home.pass(10);
  home.settle();
  t.is(home.state.sessions.home(session), undefined);
});

test('S2: a keep-alive is confirmed, or rejected if the end of the session is in flight', (t) => {
  const { home, session } = pair();
  home.holdsConfirmations = true;
  home.receive(98, { kind: 'keep-session', call: 2, session });
  t.deepEqual(home.kinds(), []);
  home.holdsConfirmations = false;
  home.pass(10_100);
  home.receive(98, { kind: 'keep-session', call: 3, session });
  t.deepEqual(home.kinds(), [], 'the next leader may not have the end');
  home.commit();
  t.deepEqual(
    home.take('stop').map(({ call }) => call),
    [3],
  );
});

test('S2: END is resent to each touched partition until it is applied there, then forgotten [4.5]', (t) => {
  const { home, other, session } = pair();
  put(other, newTuple('job', 1));
  other.receive(1, take(other, operation(session, 1), job));
  deliverBetween(home, other);
  t.is(other.state.tuples.counts().handed, 1);
  home.receive(98, { kind: 'close-session', call: 2, session });
  home.settle();
  t.deepEqual(home.kinds(), ['done']);
  t.deepEqual(
    home.between.splice(0).map(({ message }) => message.kind),
    ['deliver-end'],
  );
  home.pass(190);
  t.deepEqual(home.between.splice(0), []);
  home.pass(30);
  t.is(home.state.sessions.home(session)?.state, 'ended');
  deliverBetween(home, other);
  t.is(other.state.tuples.counts().ready, 1, 'E4: the tuple is given back');
  t.is(home.state.sessions.home(session), undefined);
});

test('S2: END also reaches a partition that was created after the session [4.5]', (t) => {
  const { home, session } = pair();
  const child = newGroup(200);
  put(child, newTuple('job', 1));
  child.receive(1, take(child, operation(session, 1), job));
  deliverBetween(home, child);
  t.is(child.state.tuples.counts().handed, 1);
  home.receive(98, { kind: 'close-session', call: 2, session });
  home.settle();
  deliverBetween(home, child);
  t.is(child.state.tuples.counts().ready, 1);
});

test('S2: a new leader of the home continues to deliver ends', (t) => {
  const { home, other, session } = pair();
  other.receive(1, write(other, operation(session, 1), newTuple('job', 1)));
  deliverBetween(home, other);
  home.receive(98, { kind: 'close-session', call: 2, session });
  home.settle();
  home.between.length = 0;
  home.elect();
  deliverBetween(home, other);
  t.is(other.state.sessions.state(session), 'ended');
  t.is(home.state.sessions.home(session), undefined);
});

test('S2: an end that is already applied is confirmed again without an entry', (t) => {
  const { home, other, session } = pair();
  other.receive(1, write(other, operation(session, 1), newTuple('job', 1)));
  deliverBetween(home, other);
  const message = { kind: 'deliver-end', session, home: 1 as PartitionId } as const;
  other.receiveLeader(message);
  other.receiveLeader(message);
  t.is(other.pending.length, 1, 'one entry while the first is in flight');
  other.settle();
  other.receiveLeader(message);
  t.is(other.pending.length, 0);
  t.is(other.between.length, 3);
});

test('E4: the end of a session removes its waiters and frees its offered tuples', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const other = withSession(group, 2);
  put(group, newTuple('job', 1));
  group.receive(1, register(group, operation(session, 1), job));
  group.receive(1, take(group, operation(session, 2), template('none')));
  group.receive(1, take(group, operation(other, 3), job));
  group.kinds();
  group.receiveLeader({ kind: 'deliver-end', session, home: 9 as PartitionId });
  group.settle();
  t.deepEqual(
    group.take('stop').map(({ call, why }) => [call, why]),
    [
      [1, 'ended'],
      [2, 'ended'],
    ],
  );
  t.is(handed(group.take('result')[0]).length, 1);
});

test('E4: the tuples of a large session are given back in several entries, also by the next leader [4.20]', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const other = withSession(group, 2);
  for (let n = 0; n < 3; n += 1) {
    put(group, ...Array.from({ length: 1_000 }, (_, i) => newTuple('job', n * 1_000 + i)));
    group.receive(
      1,
      take(group, operation(session, n + 1), job, { query: query(job, { max: 1_000 }) }),
    );
    group.settle();
  }
  t.like(group.state.tuples.counts(), { ready: 0, handed: 3_000 });
  group.receive(1, take(group, operation(other, 1), job));
  group.receiveLeader({ kind: 'deliver-end', session, home: 9 as PartitionId });
  group.kinds();
  t.is(group.state.sessions.state(session), 'ended');
  t.like(group.state.tuples.counts(), { ready: 1_000, handed: 2_000 });
  group.commit();
  t.deepEqual(
    group.between.map(({ message }) => message.kind),
    ['end-applied'],
  );
  // Waiting calls get the available tuples, and the ended session gets nothing more.
  t.deepEqual(group.proposed.map(({ kind }) => kind).sort(), ['give-back', 'hand']);
  group.elect();
  t.is(group.state.returns.count, 2_000);
  group.receive(1, take(group, operation(session, 9), job));
  t.deepEqual(group.kinds(), ['stop']);
  group.pass(10);
  t.like(group.state.tuples.counts(), { ready: 2_000, handed: 1_000 });
  group.settle();
  t.like(group.state.tuples.counts(), { ready: 3_000, handed: 0 });
  t.deepEqual(group.proposed, []);
});

test('E3: a receipt is always an entry, and RECEIVED is sent when it is applied', (t) => {
  const group = newGroup();
  const session = withSession(group);
  const [tuple] = put(group, newTuple('job', 1));
  group.receive(1, take(group, operation(session, 1), job));
  group.settle();
  group.kinds();
  if (tuple === undefined) return;
  const { sequence, lowWatermark } = operation(session, 1);
  const receipts = [{ sequence, tuple }];
  group.receive(1, {
    kind: 'acknowledge',
    canWait: false,
    call: 4,
    session,
    lowWatermark,
    receipts,
    returned: [],
  });
  t.deepEqual(group.kinds(), []);
  group.commit();
  t.deepEqual(group.kinds(), ['done']);
  t.is(group.state.tuples.counts().handed, 0);
});

test('a partition at its limit of ended sessions does not ask any home about new ones', (t) => {
  const home = newGroup(1);
  const other = newGroup(2, { endedSessionsMax: 2 });
  const send = (session: SessionId): void =>
    other.receive(1, write(other, operation(session, 1), newTuple('job', 1)));
  for (let count = 0; count < 2; count += 1) {
    const session = openSession(home);
    send(session);
    deliverBetween(home, other);
    home.receive(98, { kind: 'close-session', call: 2, session });
    deliverBetween(home, other);
  }
  t.deepEqual(other.state.sessions.counts, { known: 0, home: 0, ended: 2 });
  other.kinds();
  const third = openSession(home);
  send(third);
  t.deepEqual(
    other.take('rejected').map(({ reason }) => reason),
    ['SESSIONS_EXHAUSTED'],
  );
  t.deepEqual(other.between, []);
  // S3: the marks are removed after 10 minutes, with the next entry.
  other.nowMs += 600_000;
  put(other, newTuple('job', 2));
  send(third);
  deliverBetween(home, other);
  t.deepEqual(other.take('result').length, 1);
});

test('a home or partition rejects sessions beyond its limit', (t) => {
  const home = newGroup(1, { sessionsMax: 1 });
  const session = openSession(home);
  home.receive(98, { kind: 'open-session', call: 2, leaseMs: 1_000, name: '' });
  t.deepEqual(
    home.take('rejected').map(({ reason }) => reason),
    ['SESSIONS_EXHAUSTED'],
  );
  const other = newGroup(2, { sessionsMax: 1 });
  withSession(other);
  other.receive(1, register(other, operation(session, 1), job));
  deliverBetween(home, other);
  t.deepEqual(
    other.take('rejected').map(({ reason }) => reason),
    ['SESSIONS_EXHAUSTED'],
  );
});
