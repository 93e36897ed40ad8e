import test from 'ava';
import { any, RouterBench, template, tuple } from '../../../../../test/router/bench.ts';
import {
  idIn,
  type PartitionId,
  type Sequence,
  type SessionId,
  type Term,
} from '../../../../base/ids.ts';
import { backPressureMsMax, holdPollMs } from '../../../../base/limits.ts';
import { LeaderChanges } from '../leader-changes.ts';
import type { Call } from '../requests/call.ts';
import type { Request } from '../requests/request.ts';

const jobs = { name: 'jobs' };

function take(sequence: number): Request {
  const session = idIn(1 as PartitionId, 1) as SessionId;
  const lowWatermark = 1 as Sequence;
  const numbers = { sequence: sequence as Sequence, lowWatermark };
  const operation = { kind: 'session', session, ...numbers } as const;
  const waitMs = Number.POSITIVE_INFINITY;
  const pinned = template('job', any);
  return { kind: 'take', space: jobs, operation, template: pinned, max: 1, min: 1, waitMs };
}

/** More takes than one turn can notify, all waiting at one partition. */
function crowd(): { bench: RouterBench; partition: number; numbers: readonly number[] } {
  const bench = new RouterBench();
  const numbers = Array.from({ length: 4_000 }, (_, at) => bench.call(take(at + 1)).number);
  const [first] = bench.sent();
  return { bench, partition: first?.to ?? 0, numbers };
}

/** The calls that have sent a take since the last check, each with the epoch it was sent to. */
function takesOf(bench: RouterBench): readonly { readonly call: number; readonly epoch: number }[] {
  return bench
    .sent()
    .flatMap(({ message }) => (message.kind === 'take' ? [message] : []))
    .map(({ call, epoch }) => ({ call, epoch }));
}

function turns(bench: RouterBench): void {
  for (let turn = 0; turn < 20; turn += 1) bench.clock.turn();
}

test('many waiting calls move to a new leader over several turns, in order of arrival', (t) => {
  const { bench, partition, numbers } = crowd();
  bench.breakLink(partition, false);
  bench.lead(partition, 2);
  const first = takesOf(bench);
  t.true(first.length > 0);
  t.true(first.length < numbers.length / 2, 'other calls are served in between');
  const [ended = 0, abandoned = 0] = numbers.slice(-2);
  bench.router.cancel(ended);
  bench.reply({ call: ended }, partition, { kind: 'nothing' });
  bench.router.abandon(abandoned);
  bench.sent();
  const late = bench.call(take(5_000)).number;
  turns(bench);
  const told = [...first, ...takesOf(bench)].filter(({ call }) => call !== late);
  t.deepEqual(
    told,
    numbers.slice(0, -2).map((call) => ({ call, epoch: 2 })),
  );
});

test('calls that have not moved to a leader when the next one begins go to the next one', (t) => {
  const { bench, partition, numbers } = crowd();
  bench.lead(partition, 2);
  t.true(takesOf(bench).length < numbers.length);
  bench.breakLink(partition, false);
  bench.lead(partition, 3);
  turns(bench);
  const told = takesOf(bench);
  t.true(told.every(({ epoch }) => epoch === 3));
  const calls = new Set(told.map(({ call }) => call));
  t.true(numbers.every((number) => calls.has(number)));
});

test('many calls with large templates send little per turn, and wait for a busy partition', (t) => {
  const bench = new RouterBench({ partitions: 16 });
  const large = template(any, 'x'.repeat(16_384));
  for (let at = 1; at <= 400; at += 1) bench.call({ ...take(at), template: large } as Request);
  bench.sent();
  for (let partition = 1; partition <= 16; partition += 1) {
    bench.breakLink(partition, false);
    bench.lead(partition, 2, false);
  }
  bench.clock.turn();
  const first = bench.sent().length;
  t.true(first > 0 && first * 16_384 < 2 * 1_048_576, `${first} templates`);
  bench.overloaded.add(3 as PartitionId);
  bench.clock.turn();
  t.is(bench.sent().length, first);
  for (let turn = 0; turn < 20; turn += 1) bench.clock.turn();
  t.deepEqual(bench.sent(), []);
  bench.clock.advance(backPressureMsMax);
  bench.clock.turn();
  t.is(bench.sent().length, first, 'a busy partition delays the others only for a while');
  bench.overloaded.clear();
  bench.clock.advance(holdPollMs);
  for (let turn = 0; turn < 200; turn += 1) bench.clock.turn();
  t.is(bench.sent().length, 400 * 16 - 3 * first);
});

test('a call that begins after a link broke does not count as lost with it', (t) => {
  const bench = new RouterBench();
  const write = (): Request => {
    const written = { bytes: tuple('job', 1), leaseMs: undefined };
    return { kind: 'write', space: jobs, operation: undefined, tuples: [written] };
  };
  const before = bench.call(write());
  const { to } = bench.one('mutate');
  bench.breakLink(to, false);
  bench.lead(to, 1, false);
  const after = bench.call(write());
  bench.clock.turn();
  t.is(before.answers.length, 1, 'the write may have taken effect');
  t.deepEqual(after.answers, []);
  t.is(bench.one('mutate').call, after.number);
});

test('each call learns in one turn of all partitions that a lost node led', (t) => {
  const bench = new RouterBench({ partitions: 4 });
  const anywhere = { ...take(1), template: template(any, any) } as Request;
  bench.call(anywhere);
  bench.sent();
  for (const partition of [1, 3]) bench.breakLink(partition, false);
  for (const partition of [1, 3]) bench.lead(partition, 1, false);
  t.deepEqual(bench.sent(), []);
  bench.clock.turn();
  t.deepEqual(
    bench.sent().map(({ to, message }) => [to, message.kind]),
    [1, 3].map((partition) => [partition, 'take']),
  );
});

test('a call that ends during such a turn gets no more notifications', (t) => {
  const heard: string[] = [];
  const open = new Set([1, 2]);
  const rounds: (() => void)[] = [];
  const callOf = (number: number): Call =>
    ({
      linkBroken: (partition: number) => {
        heard.push(`${number}: link to ${partition}`);
        if (number === 1) open.delete(1);
      },
      newEpoch: (partition: number) => heard.push(`${number}: leader of ${partition}`),
    }) as unknown as Call;
  const news = new LeaderChanges({
    soon: (run) => rounds.push(run),
    epochOf: () => 5 as Term,
    isOpen: (number) => open.has(number),
    visitAll: (visit, done) => {
      for (const number of [...open]) visit(number, callOf(number));
      done();
    },
  });
  for (const partition of [1, 2]) news.linkBroken(partition as PartitionId, 3);
  for (const run of rounds) run();
  t.deepEqual(heard, [
    ...['1: link to 1', '2: link to 1', '2: leader of 1'],
    ...['2: link to 2', '2: leader of 2'],
  ]);
});
