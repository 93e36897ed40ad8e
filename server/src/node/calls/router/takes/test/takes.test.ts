import { keyOf } from '@tuplet/proto';
import test from 'ava';
import type { PartitionId, Slot, Term } from '../../../../../base/ids.ts';
import {
  any,
  operation,
  query,
  template,
} from '../../../../../core/partition-leader/test/testing-bed.ts';
import type {
  Answer as LeaderAnswer,
  Query,
  Rank,
  ToLeader,
} from '../../../../../schema/gen/coordination.ts';
import type { Result } from '../../../../../schema/gen/results.ts';
import { takeCall } from '../../create-call.ts';
import type { Call } from '../../requests/call.ts';
import type { Answer } from '../../requests/request.ts';

const one = 1 as PartitionId;
const two = 2 as PartitionId;
const epoch = 5 as Term;
const result: Result = { kind: 'handed', tuples: [] };
const found: Answer = { kind: 'found', tuples: [], delivery: undefined };
const nothing: Answer = { kind: 'nothing' };
const cancelled: Answer = { kind: 'cancelled' };
const session = 1 as Parameters<typeof operation>[0];

interface Caller {
  readonly take: ReturnType<typeof takeCall>;
  readonly sent: { readonly to: PartitionId; readonly message: ToLeader }[];
  readonly answers: Answer[];
  pass(ms: number): void;
  /** Removes and returns the sent messages as text. */
  kinds(): string[];
  /** The reason and the partition of each failure. */
  told(): (string | number | undefined)[];
}

function begin(
  partitions: readonly PartitionId[],
  isLed = true,
  more: Partial<Query> = {},
): Caller {
  let nowMs = 0;
  let timer: { readonly dueMs: number; run(): void } | undefined;
  const matching = template('job', any);
  const ports = {
    send: (to: PartitionId, message: ToLeader) => caller.sent.push({ to, message }),
    answer: (_: number, answer: Answer) => caller.answers.push(answer),
    epochOf: () => (isLed ? epoch : undefined),
    afterLayout: () => undefined,
    after: (delayMs: number, run: () => void) => {
      timer = { dueMs: nowMs + delayMs, run };
      return () => {
        timer = undefined;
      };
    },
    nowMs: () => nowMs,
    ageOfNow: () => nowMs,
    uniqueId: (call: number) => call,
  };
  const caller: Caller = {
    take: takeCall(ports, 3, {
      operation: operation(session, 1),
      partitions,
      query: query(matching, more),
      waits: true,
    }),
    sent: [],
    answers: [],
    pass: (ms) => {
      nowMs += ms;
      if (timer !== undefined && timer.dueMs <= nowMs) timer.run();
    },
    kinds: () => caller.sent.splice(0).map(({ to, message }) => `${message.kind} ${to}`),
    told: () =>
      caller.answers.flatMap((answer) =>
        answer.kind === undefined ? [answer.reason, answer.partition] : [],
      ),
  };
  caller.take.start();
  return caller;
}

const unpinned = (): Caller => begin([one, two]);
const direct = (): Caller => begin([one]);

function receive(
  { take }: Caller,
  from: PartitionId,
  answer: LeaderAnswer,
  of: Term = epoch,
): void {
  take.receive({ ...answer, call: 3, partition: from, epoch: of });
}

function rankedOffer(caller: Caller, from: PartitionId, n: number, more: Partial<Rank> = {}): void {
  const age = { writtenAtMs: 50, id: 5 };
  const rank = { alternative: 0, key: keyOf(0), ...age, ...more };
  receive(caller, from, {
    kind: 'offer',
    operation: operation(session, 1),
    offer: n,
    rank,
    isByAge: true,
  });
}

/** The other partition passes. */
function offer(caller: Caller, from: PartitionId, n: number): void {
  receive(caller, from === one ? two : one, { kind: 'pass', isByAge: true });
  rankedOffer(caller, from, n);
}

test('C6: a take accepts the best offer, whichever comes first [3.24]', (t) => {
  const turn = (load: number, restedAtMs: number, slot = 1) => ({
    turn: { slot: slot as Slot, load, restedAtMs },
  });
  const pairs: readonly (readonly [
    better: Partial<Rank>,
    worse: Partial<Rank>,
    Partial<Query>?,
  ])[] = [
    [{ writtenAtMs: 49, id: 6 }, {}],
    [{ id: 4 }, {}],
    [{ key: keyOf(0.5), writtenAtMs: 51 }, {}],
    [{}, { key: keyOf(9), alternative: 1 }],
    [{ ...turn(0, 9), writtenAtMs: 51 }, turn(2, 0)],
    [{ ...turn(1, 8), writtenAtMs: 51 }, turn(0, 9)],
    [{ ...turn(2, 9, 2), writtenAtMs: 49 }, turn(0, 0)],
  ];
  for (const [better, worse, more] of pairs)
    for (const order of [
      [one, two],
      [two, one],
    ]) {
      const caller = begin([one, two], true, more);
      caller.kinds();
      for (const from of order) rankedOffer(caller, from, 7, from === one ? better : worse);
      t.deepEqual(caller.kinds(), ['decline 2', 'accept 1']);
    }
});

test('C6: a silent partition delays an offer for 100 ms, but not beyond the wait or a broken link', (t) => {
  const ends = [
    (caller: Caller) => caller.pass(1),
    (caller: Caller) => caller.take.endWait(),
    (caller: Caller) => caller.take.linkBroken(two),
  ];
  for (const end of ends) {
    const caller = unpinned();
    caller.kinds();
    rankedOffer(caller, one, 7);
    caller.pass(99);
    t.deepEqual(caller.kinds(), []);
    end(caller);
    t.is(caller.kinds()[0], 'accept 1');
  }
});

test('C6: an offer that arrives after the wait is accepted at once', (t) => {
  const caller = unpinned();
  caller.take.endWait();
  caller.kinds();
  rankedOffer(caller, one, 7);
  t.deepEqual(caller.kinds(), ['accept 1']);
});

test('C6: if the best offer loses its leader, the take asks those that it has beaten again', (t) => {
  const caller = begin([one, two, 3 as PartitionId]);
  rankedOffer(caller, one, 7, { writtenAtMs: 1 });
  rankedOffer(caller, two, 7);
  caller.kinds();
  caller.take.linkBroken(one);
  rankedOffer(caller, two, 8);
  caller.pass(100);
  t.deepEqual(caller.kinds(), ['decline 1', 'take 2', 'accept 2']);
});

test('C6: a take that has ended accepts no offer', (t) => {
  const caller = unpinned();
  rankedOffer(caller, one, 7);
  caller.take.cancel();
  caller.kinds();
  caller.pass(100);
  t.deepEqual([caller.kinds(), caller.answers], [[], [cancelled]]);
});

test('C1, C2: a take goes to every partition, accepts one offer, and declines the others', (t) => {
  const caller = unpinned();
  t.deepEqual(caller.kinds(), ['take 1', 'take 2']);
  offer(caller, one, 7);
  t.deepEqual(caller.kinds(), ['accept 1']);
  offer(caller, two, 9);
  const [declined] = caller.sent;
  t.is(declined?.message.kind === 'decline' && declined.message.offer, 9);
  caller.kinds();
  receive(caller, one, { kind: 'miss', offerEpoch: epoch, offer: 7 });
  t.deepEqual(caller.kinds(), ['take 1', 'take 2'], 'C1');
});

test('C3: only an answer to the accepted offer ends an acceptance', (t) => {
  const caller = unpinned();
  offer(caller, one, 7);
  caller.kinds();
  receive(caller, one, { kind: 'miss', offerEpoch: 4 as Term, offer: 7 });
  receive(caller, one, { kind: 'miss', offerEpoch: epoch, offer: 6 });
  receive(caller, two, { kind: 'miss', offerEpoch: epoch, offer: 7 });
  t.deepEqual(caller.kinds(), []);
});

test('C3: after a new epoch or a restored link, the acceptance is repeated there, and nothing is sent elsewhere', (t) => {
  const caller = unpinned();
  offer(caller, one, 7);
  caller.kinds();
  caller.take.newEpoch(one, 6 as Term);
  const [again] = caller.sent.splice(0);
  t.deepEqual(again?.message.kind === 'accept' && [again.message.epoch, again.message.offer], [
    epoch,
    7,
  ]);
  caller.take.linkBroken(one);
  t.deepEqual(caller.kinds(), []);
  caller.take.newEpoch(one, 6 as Term);
  t.deepEqual(caller.kinds(), ['accept 1']);
});

test('C1: a new epoch at another partition gets the open request again', (t) => {
  const caller = unpinned();
  offer(caller, one, 7);
  caller.kinds();
  caller.pass(20);
  caller.take.newEpoch(two, 6 as Term);
  const [again] = caller.sent;
  t.is(again?.message.kind === 'take' && again.message.query.waitedMs, 20);
  caller.take.newEpoch(two, 5 as Term);
  t.is(caller.sent.length, 1, 'an older epoch is ignored');
});

test('C4: "nothing" is returned when the wait has ended and every partition has sent EMPTY [3.28]', (t) => {
  const caller = unpinned();
  caller.take.endWait();
  t.is(caller.sent.filter(({ message }) => message.kind === 'end-wait').length, 2);
  receive(caller, one, { kind: 'empty' });
  t.deepEqual(caller.answers, []);
  receive(caller, two, { kind: 'empty' });
  t.deepEqual(caller.answers, [nothing]);
});

test('C4: an EMPTY still counts after an acceptance that is a MISS', (t) => {
  const caller = unpinned();
  receive(caller, one, { kind: 'empty' });
  receive(caller, two, { kind: 'empty' });
  offer(caller, one, 7);
  caller.take.endWait();
  t.deepEqual(caller.answers, []);
  receive(caller, one, { kind: 'miss', offerEpoch: epoch, offer: 7 });
  t.deepEqual(caller.answers, [nothing]);
});

test('C4: at its time limit, a take fails with NO_LEADER, or OUTCOME_UNKNOWN while accepting [3.20]', (t) => {
  const waiting = unpinned();
  receive(waiting, one, { kind: 'empty' });
  const accepting = unpinned();
  offer(accepting, one, 7);
  const answers = [waiting, accepting].map((caller) => {
    caller.take.endWait();
    t.deepEqual(caller.answers, []);
    caller.take.giveUp();
    return caller.told();
  });
  t.deepEqual(answers, [
    ['NO_LEADER', two],
    ['OUTCOME_UNKNOWN', one],
  ]);
});

test('C5: a cancel is answered at once while waiting, and after MISS while accepting [3.22]', (t) => {
  const waiting = unpinned();
  waiting.take.cancel();
  t.deepEqual(waiting.answers, [cancelled]);

  const accepting = unpinned();
  offer(accepting, one, 7);
  accepting.take.cancel();
  t.deepEqual(accepting.answers, []);
  receive(accepting, one, { kind: 'miss', offerEpoch: epoch, offer: 7 });
  t.deepEqual(accepting.answers, [cancelled]);

  const late = unpinned();
  offer(late, one, 7);
  late.take.cancel();
  receive(late, one, { kind: 'result', result });
  t.deepEqual(late.answers, [{ ...found, backlogs: [] }]);
});

test('C5: STOP ends the take, and the other partitions are notified', (t) => {
  const caller = unpinned();
  caller.kinds();
  receive(caller, two, { kind: 'stop', why: 'closed' });
  t.deepEqual(caller.told(), ['CLOSED_OPERATION', undefined]);
  t.deepEqual(caller.kinds(), ['withdraw 1', 'withdraw 2']);
});

test('a rejection ends a take unless an acceptance is in flight', (t) => {
  const rejected = { kind: 'rejected', reason: 'SESSION_BUSY', message: '' } as const;
  const caller = unpinned();
  offer(caller, one, 7);
  receive(caller, two, rejected);
  t.deepEqual(caller.answers, []);
  receive(caller, one, { kind: 'miss', offerEpoch: epoch, offer: 7 });
  t.deepEqual(caller.told(), ['SESSION_BUSY', two]);
});

test('C1: at its time limit, a take that was never sent fails with NO_LEADER, and any other is unknown', (t) => {
  const silent = begin([one], false);
  silent.take.giveUp();
  const sent = direct();
  sent.take.giveUp();
  t.deepEqual([silent.told()[0], sent.told()[0]], ['NO_LEADER', 'OUTCOME_UNKNOWN']);
  t.deepEqual(sent.kinds(), ['take 1', 'withdraw 1'], 'the answer may still arrive');
});

test('C1: a take that only one partition can serve is sent again to a new leader and over a new link', (t) => {
  const { take, sent } = direct();
  take.newEpoch(one, 6 as Term);
  take.linkBroken(one);
  take.endWait();
  take.newEpoch(one, 6 as Term);
  t.deepEqual(
    sent.map(({ message }) =>
      message.kind === 'take' ? [message.epoch, message.direct, message.waitEnded] : [],
    ),
    [
      [5, true, false],
      [6, true, false],
      [6, true, true],
    ],
  );
});

test('C4: the end of the wait and a cancel are sent to the leader that has the take', (t) => {
  const { take, sent } = direct();
  take.endWait();
  take.cancel();
  take.cancel();
  take.newEpoch(one, 6 as Term);
  t.deepEqual(
    sent.map(({ message }) => [message.kind, message.kind === 'end-wait' && message.cancelled]),
    [
      ['take', false],
      ['end-wait', false],
      ['end-wait', true],
      ['end-wait', true],
    ],
  );
});

test('C4: a take that was never sent is cancelled at once', (t) => {
  const caller = begin([one], false);
  caller.take.cancel();
  t.deepEqual(caller.answers, [cancelled]);
});

test('C4: "nothing" counts only from the latest leader, a result from any', (t) => {
  const caller = direct();
  caller.take.endWait();
  caller.take.newEpoch(one, 6 as Term);
  receive(caller, one, { kind: 'nothing' });
  t.deepEqual(caller.answers, []);
  receive(caller, one, { kind: 'nothing' }, 6 as Term);
  t.deepEqual(caller.answers, [{ kind: 'nothing' }]);
  const taken = direct();
  taken.take.newEpoch(one, 6 as Term);
  receive(taken, one, { kind: 'result', result });
  t.deepEqual(taken.answers, [found]);
});

test('C1: a rejected take has an unknown outcome if it was sent before [10.1]', (t) => {
  const rejected = { kind: 'rejected', reason: 'SESSION_BUSY', message: '' } as const;
  const [first, second] = [direct(), direct()];
  receive(first, one, rejected);
  second.take.linkBroken(one);
  second.take.newEpoch(one, epoch);
  receive(second, one, rejected);
  t.deepEqual(
    [first, second].map((caller) => caller.told()[0]),
    ['SESSION_BUSY', 'OUTCOME_UNKNOWN'],
  );
});

test('C3: a take is not rerouted while it accepts an offer [3.5]', (t) => {
  const caller = unpinned();
  const take: Call = caller.take;
  t.false(take.moved?.(two, 1));
  offer(caller, one, 1);
  t.true(take.moved?.(two, 1));
  receive(caller, one, { kind: 'result', result });
  t.like(caller.answers, [{ kind: 'found' }]);
});
