import test, { type ExecutionContext } from 'ava';
import {
  any,
  RouterBench,
  space,
  stored,
  template,
  tuple,
} from '../../../../../../test/router/bench.ts';
import {
  idIn,
  type PartitionId,
  type Sequence,
  type SessionId,
  type SpaceId,
} from '../../../../../base/ids.ts';
import type { ToLeader } from '../../../../../schema/gen/coordination.ts';
import type { SessionOperation } from '../../../../../schema/gen/log.ts';
import type { Answer, Request } from '../../requests/request.ts';

const jobs = { name: 'jobs' };
const tuples = [stored(1, 1, tuple('job', 1))];
const handed = { kind: 'handed', tuples } as const;

function operation(): SessionOperation {
  return {
    kind: 'session',
    session: idIn(1 as PartitionId, 1) as SessionId,
    sequence: 3 as Sequence,
    lowWatermark: 3 as Sequence,
  };
}

type TakeOptions = Partial<Extract<Request, { kind: 'take' }>>;

function take(options: TakeOptions = {}): Request {
  return {
    kind: 'take',
    space: jobs,
    operation: operation(),
    template: template('job', any),
    max: 1,
    min: 1,
    waitMs: 1_000,
    ...options,
  };
}

function reasonOf(answer: Answer | undefined): string {
  return `${answer?.kind ?? answer?.reason}`;
}

test('a take without a wait says so in its first message', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(take({ waitMs: 0 }));
  const sent = bench.one('take');
  t.true(sent.waitEnded);
  bench.reply(sent, sent.to, { kind: 'nothing' });
  t.deepEqual(answers, [{ kind: 'nothing' }]);
});

test('a take without a wait does not fail after 50 ms, but has as much time as a write', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(take({ waitMs: 0 }));
  bench.clock.advance(9_999);
  t.deepEqual(answers, []);
  bench.clock.advance(1);
  t.is(reasonOf(answers[0]), 'OUTCOME_UNKNOWN');
});

test('3.20 a waiting take is answered within 50 ms after its wait', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(take());
  bench.clock.advance(1_050);
  t.is(reasonOf(answers[0]), 'OUTCOME_UNKNOWN');
  t.is(bench.router.openCalls, 0);
});

const offer = {
  kind: 'offer',
  operation: operation(),
  offer: 1,
  rank: { alternative: 0, key: new Uint8Array(), writtenAtMs: 0, id: 0 },
  isByAge: true,
} as const;

/** One of the four partitions makes an offer, and the others pass. */
function offerAlone(bench: RouterBench, call: ToLeader, partition: number): void {
  for (const each of [1, 2, 3, 4])
    bench.reply(call, each, each === partition ? offer : { kind: 'pass', isByAge: true });
}

test('C2 an unpinned take accepts one offer and declines the others', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(take({ template: template(any, any) }));
  const registered = bench.sent();
  t.deepEqual(
    registered.map(({ message }) => message.kind),
    ['take', 'take', 'take', 'take'],
  );
  const call = registered[0]?.message as ToLeader;
  offerAlone(bench, call, 2);
  t.is(bench.one('accept').to as number, 2);
  bench.reply(call, 3, offer);
  t.is(bench.one('decline').to as number, 3);
  bench.reply(call, 2, { kind: 'result', result: handed });
  t.is(answers[0]?.kind, 'found');
  bench.sent();
  bench.reply(call, 4, offer);
  t.is(bench.one('withdraw').to as number, 4, 'an offer to a completed take is answered, too');
});

test('C5 a take that is abandoned while accepting removes its waiters, and ignores later offers', (t) => {
  const bench = new RouterBench();
  const { number, answers } = bench.call(take({ template: template(any, any) }));
  const call = bench.sent()[0]?.message as ToLeader;
  offerAlone(bench, call, 2);
  t.is(bench.one('accept').to as number, 2);
  bench.router.abandon(number);
  t.deepEqual(
    bench.sent().map(({ to, message }) => [message.kind, to as number]),
    [1, 2, 3, 4].map((to) => ['withdraw', to]),
  );
  bench.reply(call, 3, offer);
  t.is(bench.one('withdraw').to as number, 3, 'a late offer is answered, too');
  bench.reply(call, 2, { kind: 'result', result: handed });
  t.deepEqual(answers, []);
});

interface Own {
  readonly bench: RouterBench;
  readonly session: SessionId;
  readonly home: number;
}

/** A bench whose router has its own session, with takes in it. */
function own(...requests: TakeOptions[]): Own & { readonly answers: Answer[][] } {
  const bench = new RouterBench();
  const answers = requests.map(
    (options) => bench.call(take({ operation: undefined, ...options })).answers,
  );
  const open = bench.one('open-session');
  const session = idIn(open.to as PartitionId, 9) as SessionId;
  bench.reply(open, open.to, { kind: 'session-opened', session, leaseMs: 10_000 });
  return { bench, session, home: open.to, answers };
}

const overloaded = { kind: 'rejected', reason: 'TOO_MANY_IN_FLIGHT', message: 'full' } as const;

/** Checks that the node closes its session, and answers its request for another one. */
function replaceSession(t: ExecutionContext, bench: RouterBench): SessionId {
  const sent = bench.sent();
  t.like(sent, [{ message: { kind: 'close-session' } }, { message: { kind: 'open-session' } }]);
  const { to, message } = sent[1] as (typeof sent)[number];
  const session = idIn(to as PartitionId, 10) as SessionId;
  bench.reply(message, to, { kind: 'session-opened', session, leaseMs: 10_000 });
  return session;
}

test('4.23 takes without a session share a session of the node, which the first one opens', (t) => {
  const { bench, session, answers } = own({}, {});
  const sent = bench.sent();
  t.deepEqual(
    sent.map(({ message }) =>
      message.kind === 'take'
        ? [message.operation.session, message.operation.sequence as number]
        : [],
    ),
    [
      [session, 1],
      [session, 2],
    ],
  );
  const [first] = sent;
  if (first === undefined) return t.fail();
  bench.reply(first.message, first.to, { kind: 'result', result: handed });
  const [answer] = answers[0] ?? [];
  if (answer?.kind !== 'found') return t.fail();
  bench.clock.turn();
  t.deepEqual(bench.sent(), [], 'the receipt waits until the connection has accepted the answer');
  answer.delivery?.delivered();
  bench.clock.turn();
  const receipt = bench.one('acknowledge');
  t.deepEqual(receipt.receipts, [{ sequence: 1 as Sequence, tuple: tuples[0]?.id as never }]);
  t.is(receipt.lowWatermark as number, 1, 'the sequence stays open until the receipt is confirmed');
  bench.reply(receipt, receipt.to, overloaded);
  bench.clock.advance(250);
  t.is(
    bench.one('acknowledge').receipts.length,
    1,
    '4.19 the receipt is resent until it is confirmed',
  );
});

for (const reason of ['TOO_MANY_IN_FLIGHT', 'INTERNAL'] as const)
  test(`receipts that fail with ${reason} are resent together`, (t) => {
    const { bench, answers } = own({}, {}, {});
    for (const [at, { message, to }] of bench.sent().entries()) {
      bench.reply(message, to, { kind: 'result', result: handed });
      const [answer] = answers[at] ?? [];
      if (answer?.kind === 'found') answer.delivery?.delivered();
      bench.clock.turn();
      const receipt = bench.one('acknowledge');
      bench.reply(receipt, receipt.to, { ...overloaded, reason });
    }
    bench.clock.advance(250);
    t.is(bench.one('acknowledge').receipts.length, 3);
  });

test('a message has at most as many receipts as a leader accepts', (t) => {
  const { bench, answers } = own({ max: 600 }, { max: 600 });
  const many = Array.from({ length: 600 }, (_, at) => stored(1, 1 + at, tuple('job', 1)));
  for (const { message, to } of bench.sent())
    bench.reply(message, to, { kind: 'result', result: { kind: 'handed', tuples: many } });
  for (const [answer] of answers) if (answer?.kind === 'found') answer.delivery?.delivered();
  bench.clock.turn();
  const counts = bench
    .sent()
    .map(({ message }) => (message.kind === 'acknowledge' ? message.receipts.length : 0));
  t.deepEqual(counts, [600, 600]);
});

test('4.23 a tuple that a client did not get returns at once, even while an older take waits', (t) => {
  const { bench, answers } = own({ waitMs: Number.POSITIVE_INFINITY }, {});
  const [, lost] = bench.sent();
  if (!lost) return t.fail();
  bench.reply(lost.message, lost.to, { kind: 'result', result: handed });
  const [answer] = answers[1] ?? [];
  if (answer?.kind !== 'found') return t.fail();
  answer.delivery?.lost();
  bench.clock.turn();
  const first = bench.one('acknowledge');
  t.deepEqual(
    [first.to as number, first.returned.map(Number), first.lowWatermark as number],
    [1, [2], 1],
  );
  bench.reply(first, first.to, overloaded);
  bench.clock.advance(250);
  const again = bench.one('acknowledge');
  t.deepEqual(again.returned.map(Number), [2], 'until the partition confirms it');
  bench.reply(again, again.to, { kind: 'done' });
  bench.clock.advance(1_000);
  t.deepEqual(bench.sent(), []);
  t.deepEqual(answers[0], [], 'the older take still waits');
});

test('K3 a take with an unknown outcome is returned', (t) => {
  const { bench, answers } = own({ waitMs: Number.POSITIVE_INFINITY }, {}, {});
  const [, ...rejected] = bench.sent();
  for (const { to, message } of rejected) {
    bench.breakLink(to);
    bench.lead(to, 1);
    bench.sent();
    bench.reply(message, to, overloaded);
  }
  t.deepEqual(answers[1]?.map(reasonOf), ['OUTCOME_UNKNOWN']);
  t.deepEqual(bench.sent(), [], 'the overloaded partition gets one message for all of them');
  bench.clock.advance(100);
  t.deepEqual(bench.one('acknowledge').returned.map(Number), [2, 3]);
});

test("the node's session is kept alive, and its takes restart if it ends", (t) => {
  const { bench, session, answers } = own({ waitMs: Number.POSITIVE_INFINITY });
  const first = bench.one('take');
  bench.clock.advance(4_000);
  const keep = bench.one('keep-session');
  t.is(keep.session, session);
  bench.reply(keep, keep.to, { kind: 'stop', why: 'ended' });
  const [cancel] = bench.sent();
  if (cancel?.message.kind !== 'end-wait') return t.fail();
  bench.reply(first, first.to, { kind: 'stop', why: 'ended' });
  t.deepEqual(answers[0], []);
  t.not(replaceSession(t, bench), session);
});

for (const why of ['was paused', 'was suspended', 'got no keep-alive answers']) {
  test(`S4 a node that ${why} for a lease delivers nothing from its session, since others may have it`, (t) => {
    const { bench, answers } = own({ waitMs: Number.POSITIVE_INFINITY });
    let sent = bench.one('take');
    if (why === 'was paused') bench.clock.stall(10_000);
    else if (why === 'was suspended') bench.clock.suspendedMs = 10_000;
    else {
      bench.clock.advance(10_000);
      const takes = bench
        .sent()
        .flatMap(({ to, message }) => (message.kind === 'take' ? [{ ...message, to }] : []));
      sent = takes[0] ?? sent;
    }
    bench.reply(sent, sent.to, { kind: 'result', result: handed });
    t.deepEqual(answers[0], []);
    const open = bench.one('open-session');
    const session = idIn(open.to as PartitionId, 10) as SessionId;
    bench.reply(open, open.to, { kind: 'session-opened', session, leaseMs: 10_000 });
    t.is(bench.one('take').operation.session, session, 'the take starts again in a new session');
  });
}

test('K2 an expired session confirms the tuples that clients have received, however long an outage lasts', (t) => {
  const { bench, session, answers } = own({}, {});
  const [first, second] = bench.sent();
  if (first === undefined || second === undefined) return t.fail();
  bench.reply(first.message, first.to, { kind: 'result', result: handed });
  const [answer] = answers[0] ?? [];
  if (answer?.kind !== 'found') return t.fail();
  answer.delivery?.delivered();
  bench.clock.suspendedMs = 10_000;
  bench.reply(second.message, second.to, { kind: 'result', result: handed });
  const kinds = bench.sent().map(({ message }) => message.kind);
  t.deepEqual(kinds, ['acknowledge', 'open-session']);
  // No partition has a leader for a minute.
  bench.clock.advance(60_000);
  const resent = bench.sent();
  const later = new Map(resent.map(({ to, message }) => [message.kind, { to, message }]));
  const [receipt, keep] = [later.get('acknowledge'), later.get('keep-session')];
  if (receipt === undefined || keep === undefined) return t.fail();
  bench.reply(keep.message, keep.to, { kind: 'session-opened', session, leaseMs: 10_000 });
  for (const { to, message } of resent)
    if (message.kind === 'acknowledge') bench.reply(message, to, { kind: 'done' });
  bench.clock.advance(1_000);
  const close = bench.sent().find(({ message }) => message.kind === 'close-session');
  t.like(close?.message, { session });
});

test('a stopping node waits a limited time for the receipts of delivered tuples', async (t) => {
  for (const isAnswered of [true, false]) {
    const { bench, answers } = own({});
    const [first] = bench.sent();
    if (first === undefined) return t.fail();
    bench.reply(first.message, first.to, { kind: 'result', result: handed });
    const [answer] = answers[0] ?? [];
    if (answer?.kind !== 'found') return t.fail();
    answer.delivery?.delivered();
    bench.router.drain();
    let isSettled = false;
    const settled = bench.router.settled().then(() => (isSettled = true));
    const pass = async (ms: number): Promise<void> => {
      for (let passed = 0; passed < ms; passed += 1_000) {
        bench.clock.advance(1_000);
        await new Promise((resolve) => setImmediate(resolve));
      }
    };
    await pass(3_000);
    t.false(isSettled);
    const [receipt] = bench.sent().slice(-1);
    if (receipt === undefined) return t.fail();
    if (isAnswered) bench.reply(receipt.message, receipt.to, { kind: 'done' });
    await pass(isAnswered ? 1_000 : 7_000);
    await settled;
  }
});

test('a take that timed out before the node had a session takes nothing afterwards', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(take({ operation: undefined, waitMs: 10 }));
  const open = bench.one('open-session');
  bench.clock.advance(1_100);
  t.deepEqual(answers.map(reasonOf), ['NO_LEADER']);
  const session = idIn(open.to as PartitionId, 9) as SessionId;
  bench.reply(open, open.to, { kind: 'session-opened', session, leaseMs: 10_000 });
  t.deepEqual(bench.sent(), []);
});

test('a take keeps waiting for a session of the node until its own wait ends', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(take({ operation: undefined, waitMs: 60_000 }));
  bench.clock.advance(59_000);
  t.deepEqual(answers, []);
  t.true(bench.sent().length > 1, 'the node tries again to open a session');
  bench.clock.advance(2_100);
  t.like(answers, [{ reason: 'NO_LEADER' }]);
  bench.sent();
  bench.clock.advance(60_000);
  t.deepEqual(bench.sent(), []);
});

test('3.20 a take whose wait ends while its session is opened is answered within 1 s', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(take({ operation: undefined, waitMs: 100 }));
  const open = bench.one('open-session');
  bench.clock.advance(120);
  const session = idIn(open.to as PartitionId, 9) as SessionId;
  bench.reply(open, open.to, { kind: 'session-opened', session, leaseMs: 10_000 });
  const sent = bench.one('take');
  t.true(sent.waitEnded, 'the take tries only once');
  bench.clock.advance(979);
  t.deepEqual(answers, []);
  bench.clock.advance(1);
  t.deepEqual(answers.map(reasonOf), ['NO_LEADER']);
  bench.reply(sent, sent.to, { kind: 'result', result: handed });
  bench.clock.turn();
  t.deepEqual(bench.one('acknowledge').returned.map(Number), [1], 'the tuple is given back');
  t.is(answers.length, 1);
});

test('3.20 a take without a session waits up to 1 s for a slow partition', (t) => {
  const { bench, answers } = own({ waitMs: 30 });
  const sent = bench.one('take');
  bench.clock.advance(1_029);
  bench.reply(sent, sent.to, { kind: 'result', result: handed });
  t.deepEqual(answers[0]?.map(reasonOf), ['found']);
});

test('a take whose session has ended restarts in another session at once', (t) => {
  const { bench, answers } = own({ waitMs: Number.POSITIVE_INFINITY });
  const sent = bench.one('take');
  bench.reply(sent, sent.to, { kind: 'stop', why: 'ended' });
  const session = replaceSession(t, bench);
  t.is(bench.one('take').operation.session, session);
  t.deepEqual(answers[0], []);
});

test('a take that restarts in another session keeps its place in the queue [16.2]', (t) => {
  const { bench } = own({ waitMs: Number.POSITIVE_INFINITY });
  const sent = bench.one('take');
  bench.clock.advance(600);
  bench.reply(sent, sent.to, { kind: 'stop', why: 'ended' });
  replaceSession(t, bench);
  t.is(bench.one('take').query.waitedMs, 600);
});

test('a take whose session ends after its last deadline is answered, and does not restart', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(take({ operation: undefined, waitMs: 0 }));
  const open = bench.one('open-session');
  bench.clock.advance(100);
  const session = idIn(open.to as PartitionId, 9) as SessionId;
  bench.reply(open, open.to, { kind: 'session-opened', session, leaseMs: 60_000 });
  const sent = bench.one('take');
  bench.clock.advance(9_950);
  t.deepEqual(answers, []);
  bench.reply(sent, sent.to, { kind: 'stop', why: 'ended' });
  t.deepEqual(answers.map(reasonOf), ['NO_LEADER']);
});

test('a long-waiting take does not use up the sequence numbers of later ones', (t) => {
  const { bench, session } = own({ waitMs: Number.POSITIVE_INFINITY });
  const waiting = bench.one('take');
  let used: SessionId = session;
  let takes = 0;
  while (used === session && takes <= 4_096) {
    bench.call(take({ operation: undefined, waitMs: 0 }));
    const [sent] = bench.sent();
    if (sent?.message.kind === 'open-session') {
      const next = idIn(sent.to as PartitionId, 10) as SessionId;
      bench.reply(sent.message, sent.to, {
        kind: 'session-opened',
        session: next,
        leaseMs: 10_000,
      });
      used = bench.one('take').operation.session;
    } else if (sent?.message.kind === 'take') {
      bench.reply(sent.message, sent.to, { kind: 'nothing' });
      takes += 1;
    } else return t.fail();
  }
  t.is(takes, 4_095, 'a leader remembers 4,096 sequences above the low watermark');
  t.not(used, session);
  bench.reply(waiting, waiting.to, { kind: 'nothing' });
  bench.clock.advance(30);
  const close = bench.one('close-session');
  t.is(close.session, session, 'the old session closes after its last take');
});

test('a take whose space is dropped while it accepts still gets its tuple', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(take({ template: template(any, 1) }));
  const call = bench.sent()[0]?.message as ToLeader;
  offerAlone(bench, call, 1);
  t.is(bench.one('accept').to as number, 1);
  bench.drop('jobs');
  t.deepEqual(answers, []);
  bench.reply(call, 1, { kind: 'result', result: handed });
  t.deepEqual(answers, [{ kind: 'found', tuples, delivery: undefined, backlogs: [1] }]);
});

test('a waiting take ends when its space is dropped, and its waiters are removed', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(
    take({ template: template(any, 1), waitMs: Number.POSITIVE_INFINITY }),
  );
  const others = bench.call(take({ template: template(any, 1), waitMs: 0 }));
  bench.sent();
  bench.drop('jobs');
  t.is(reasonOf(answers[0]), 'SPACE_NOT_FOUND');
  t.deepEqual(
    bench.sent().map(({ message }) => message.kind),
    ['withdraw', 'withdraw', 'withdraw', 'withdraw'],
  );
  t.deepEqual(others.answers, [], 'a take that does not wait gets its answer anyway');
});

test('a take that waits for a session of the node ends when its space is dropped', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(take({ operation: undefined }));
  const opening = bench.one('open-session');
  bench.drop('jobs');
  t.is(reasonOf(answers[0]), 'SPACE_NOT_FOUND');
  // Another space has its name now.
  bench.spaces.push({ ...space, id: 2 as SpaceId });
  const session = idIn(opening.to, 1) as SessionId;
  bench.reply(opening, opening.to, { kind: 'session-opened', session, leaseMs: 10_000 });
  t.deepEqual(bench.sent(), [], 'it takes nothing from a new space of that name');
});

test('a late delivery on a slow connection is still acknowledged if the session may still exist', (t) => {
  const bench = new RouterBench();
  const { answers } = bench.call(take({ operation: undefined }));
  const opening = bench.one('open-session');
  const session = idIn(opening.to, 1) as SessionId;
  bench.reply(opening, opening.to, { kind: 'session-opened', session, leaseMs: 10_000 });
  const sent = bench.one('take');
  bench.reply(sent, sent.to, { kind: 'result', result: handed });
  // The home does not answer, so the node abandons its session.
  bench.clock.advance(10_100);
  bench.sent();
  const [answer] = answers;
  if (answer?.kind === 'found') answer.delivery?.delivered();
  bench.clock.turn();
  t.like(bench.one('acknowledge'), { session, receipts: [{ tuple: idIn(1 as PartitionId, 1) }] });
});
