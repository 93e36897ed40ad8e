/**
 * Semantics §5 and §7 against a real node: claims, delays, ordered jobs, and results in other
 * partitions.
 */
import { t as m, metaOf } from '@tuplet/client';
import * as contract from '@tuplet/proto/contract';
import { EventKind, TupleState } from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import { methods } from '../gateway/client.ts';
import { any, template, tuple } from '../router/bench.ts';
import {
  advanceUntil,
  BareSession,
  completion,
  countOf,
  fromNow,
  type House,
  ifExists,
  jobs,
  startHouse,
} from './house.ts';

const { READY, CLAIMED, DELAYED, DEAD } = TupleState;
const job = template('job', any);
const bySession = {};

interface Claimed {
  readonly tupleId: number;
  readonly revision: number;
  readonly failures: number;
  readonly deliveries: number;
}

/** A worker with its own session. */
class Worker {
  readonly #house: House;
  readonly session: BareSession;
  #sequence = 0;

  private constructor(house: House, session: BareSession) {
    this.#house = house;
    this.session = session;
  }

  static async start(house: House): Promise<Worker> {
    return new Worker(house, await BareSession.open(house.bare));
  }

  /** Claims a tuple and sends its receipt. */
  async claim(
    claim: contract.ClaimOptionsInit = bySession,
    of = job,
    wait: { seconds: number } = ifExists,
  ): Promise<Claimed | undefined> {
    this.#sequence += 1;
    const { bare } = this.#house;
    const lowWatermark = this.#sequence;
    const operation = this.session.operation(this.#sequence, { lowWatermark });
    const request = { space: jobs, template: of, wait, operation, claimOptions: claim };
    const { found } = await bare.call(methods.take, request);
    const [stored] = found;
    if (stored === undefined) return undefined;
    const receipts = [{ sequence: this.#sequence, tupleId: stored.tupleId }];
    await bare.call(methods.acknowledge, { sessionId: this.session.id, lowWatermark, receipts });
    return stored;
  }
}

function settleRequest(
  { tupleId, revision }: Claimed,
  outcome: contract.SettlementActionInit,
): contract.SettleRequestInit {
  return { space: jobs, settlement: { claim: { tupleId, revision }, action: outcome } };
}

function completeRequest(
  claimed: Claimed | undefined,
  ...results: readonly Uint8Array[]
): contract.CommitRequestInit {
  if (claimed === undefined) throw new Error('nothing was claimed');
  const { tupleId, revision } = claimed;
  return { space: jobs, transaction: completion({ tupleId, revision }, ...results) };
}

async function settle(
  { bare }: House,
  claimed: Claimed | undefined,
  outcome: contract.SettlementActionInit,
): Promise<void> {
  if (claimed === undefined) throw new Error('nothing was claimed');
  await bare.call(methods.settle, settleRequest(claimed, outcome));
}

function present<T>(t: ExecutionContext, value: T | undefined): T {
  t.not(value, undefined);
  return value as T;
}

test('a claimed tuple stays in the space, and completing it writes the results at once [5.1, 5.3, 5.6]', async (t) => {
  const house = await startHouse(t);
  const { bare, space } = house;
  const worker = await Worker.start(house);
  await space.write(['job', 1]);
  const claimed = present(t, await worker.claim());
  t.is(await countOf(bare, CLAIMED), 1);
  t.is(await worker.claim(), undefined, 'no other worker gets the job');
  // Each tag has its own partition, so that most results belong to others.
  const results = Array.from({ length: 40 }, (_, at) => tuple(`tag-${at}`, at));
  await bare.call(methods.commit, completeRequest(claimed, ...results));
  t.is(await space.count(), 40, 'all results are visible after the answer');
  t.is(await countOf(bare, CLAIMED), 0);
});

test('one invalid result rejects the whole completion [5.6]', async (t) => {
  const house = await startHouse(t);
  const { bare, space } = house;
  const worker = await Worker.start(house);
  await space.write(['job', 1]);
  const claimed = present(t, await worker.claim());
  const wrong = completeRequest(claimed, tuple('done', 1), new Uint8Array(0));
  t.is((await bare.failure(methods.commit, wrong)).reason, 'VALUE_INVALID');
  const many = completeRequest(claimed, ...new Array(10_001).fill(tuple('done', 1)));
  const tooMany = await bare.failure(methods.commit, many);
  t.is(tooMany.reason, 'REQUEST_TOO_LARGE');
  t.deepEqual([await countOf(bare, READY), await countOf(bare, CLAIMED)], [0, 1]);
});

test('a worker that dies loses its claim, and its late result is rejected [5.2, 5.4, 5.7, 3.25]', async (t) => {
  const house = await startHouse(t);
  const { node, bare, space } = house;
  const [dying, next] = [await Worker.start(house), await Worker.start(house)];
  await space.writeMany([
    ['job', 1],
    ['job', 2],
  ]);
  const old = present(t, await dying.claim());
  for (let each = 0; each < 3; each += 1) {
    await node.advance(4_000);
    await bare.call(contract.SessionService.methods.keepSession, { sessionId: next.session.id });
  }
  const again = present(t, await next.claim());
  t.is(again.tupleId, old.tupleId, 'the tuple has its old place');
  t.deepEqual([again.failures, again.deliveries], [1, 1]);
  t.true(again.revision > old.revision);
  const late = await bare.failure(methods.commit, completeRequest(old, tuple('done', 1)));
  t.is(late.reason, 'CLAIM_LOST');
  const outcomes: contract.SettlementActionInit[] = [
    { kind: 'fail', value: { reason: 'late' } },
    { kind: 'release', value: {} },
    { kind: 'extend', value: { seconds: 9 } },
  ];
  for (const outcome of outcomes) {
    const failure = await bare.failure(methods.settle, settleRequest(old, outcome));
    t.is(failure.reason, 'CLAIM_LOST');
  }
  await bare.call(methods.commit, completeRequest(again));
  t.is(await space.count(), 1);
});

test('a claim without a session needs a timeout, and survives the end of the connection [5.5]', async (t) => {
  const house = await startHouse(t);
  const { node, bare, space } = house;
  await space.write(['job', 1]);
  const request = { space: jobs, template: job, wait: ifExists, claimOptions: {} };
  t.is((await bare.failure(methods.take, request)).reason, 'REQUEST_INVALID');
  const other = house.bareClient();
  const timeout = { seconds: 60 };
  const taken = await other.call(methods.take, { ...request, claimOptions: { timeout } });
  t.is(taken.found.length, 1);
  other.close();
  await node.advance(50_000);
  t.is(await countOf(bare, CLAIMED), 1, 'the claim outlives any session');
  await settle(house, taken.found[0], { kind: 'extend', value: { seconds: 60 } });
  await node.advance(50_000);
  t.is(await countOf(bare, CLAIMED), 1);
  await node.advance(10_200);
  t.deepEqual([await countOf(bare, READY), await countOf(bare, CLAIMED)], [1, 0]);
});

test('a tuple that fails waits longer each time, and finally is dead with its reasons [5.8, 5.10, 5.11]', async (t) => {
  const house = await startHouse(t);
  const { node, bare, client } = house;
  await client.admin.dropSpace('jobs');
  const settings = { errorsMax: 2 };
  await bare.call(contract.AdminService.methods.createSpace, { name: 'jobs', settings });
  const space = client.space('jobs');
  const worker = await Worker.start(house);
  await space.write(['job', 1]);
  await settle(house, await worker.claim(), { kind: 'fail', value: { reason: 'x'.repeat(600) } });
  t.is(await countOf(bare, DELAYED), 1);
  await node.advance(1_400);
  const second = present(t, await worker.claim());
  await settle(house, second, { kind: 'fail', value: { reason: 'no disk' } });
  t.is(await countOf(bare, DEAD), 1);
  const read = { space: jobs, template: job, wait: ifExists, states: [DEAD] };
  const { found } = await bare.call(methods.read, read);
  t.deepEqual(found[0]?.job?.reasons, ['x'.repeat(500), 'no disk']);
  t.is(found[0]?.failures, 2);
  await settle(house, found[0], { kind: 'release', value: {} });
  t.is((await worker.claim())?.failures, 0);
  t.is(await countOf(bare, DEAD), 0);
});

test('work that cannot succeed is dead after one failure, and its group continues [5.8, 5.10]', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.createSpace('mail', { maxErrors: 0 });
  await client.space('mail').define('mail', { key: 1, ordered: true });
  const mail = client.space('mail');
  await mail.writeMany([
    ['mail', 'ann', 1],
    ['mail', 'ann', 2],
  ]);
  const claim = await mail.claim(['mail', 'ann', m.int]);
  await claim.fail('no such user', { retry: false });
  const dead = await mail.readIfExists(['mail', 'ann', m.int], { states: ['dead'] });
  t.like(metaOf(dead), { failures: 1, job: { reasons: ['no such user'] } });
  t.deepEqual((await mail.claim(['mail', 'ann', m.int])).tuple, ['mail', 'ann', 2]);
  t.is(await mail.jobs.redrive(['mail', 'ann', m.int]), 1);
});

test('each of several tuples can have its own delay and lease [5.6, 7.2]', async (t) => {
  const { node, space } = await startHouse(t);
  const states = async (): Promise<readonly number[]> =>
    Promise.all(
      (['ready', 'delayed'] as const).map((state) => space.count(undefined, { states: [state] })),
    );
  await space.writeMany([['job'], ['job'], ['job']], {
    delayMs: [0, 5_000, 0],
    leaseMs: [1_000, 9_000, undefined],
  });
  t.deepEqual(await states(), [2, 1]);
  await node.advance(1_100);
  t.deepEqual(await states(), [1, 1]);
  const claim = await space.claim(['job']);
  await claim.complete([['done'], ['tick']], { delayMs: [0, 3_000] });
  t.deepEqual(await states(), [1, 2]);
  for (const options of [{ leaseMs: null }, { leaseMs: null, delayMs: [0] }])
    await t.throwsAsync(space.writeMany([['job']], options as never), {
      message: /leaseMs must be a number of milliseconds/,
    });
  await t.throwsAsync(space.writeMany([['job'], ['job']], { delayMs: [5] }), {
    message: /delayMs must be one number, or a list with one for each of the 2 tuples, got \[ 5 \]/,
  });
});

test('a delayed tuple appears on time, even to a waiting call [7.1, 7.2]', async (t) => {
  const house = await startHouse(t);
  const { node, bare, space } = house;
  const write = { space: jobs, items: [{ tuple: tuple('job', 1), delay: { seconds: 5 } }] };
  await bare.call(methods.write, write);
  await space.write(['job', 2]);
  const waiting = bare.call(methods.take, { space: jobs, template: template('job', 1) });
  t.is(await countOf(bare, DELAYED), 1);
  await node.advance(5_150);
  t.is((await waiting).found.length, 1);
  await bare.call(methods.write, write);
  await space.write(['job', 3]);
  await node.advance(5_150);
  const order = await space.readMany(['job', 1]);
  t.is(order.length, 1);
  t.deepEqual(await space.readIfExists(['job', 2]), ['job', 2]);
  const long = await bare.failure(methods.write, {
    ...write,
    items: [{ ...write.items[0], lease: { seconds: 5 } }],
  });
  t.is(long.reason, 'REQUEST_INVALID');
});

test('an ordered key hands out one tuple at a time, and skips a dead one [7.10]', async (t) => {
  const house = await startHouse(t);
  const { node, client } = house;
  await client.admin.dropSpace('jobs');
  await client.admin.createSpace('jobs', { maxErrors: 1 });
  const space = client.space('jobs');
  await space.define('job', { key: 1, ordered: true });
  const worker = await Worker.start(house);
  for (const step of [1, 2, 3]) {
    for (const customer of ['a', 'b']) await space.write(['job', customer, step]);
  }
  const of = (customer: string): Uint8Array => template('job', customer, any);
  const first = present(t, await worker.claim(bySession, of('a')));
  t.is(await worker.claim(bySession, of('a')), undefined, 'the second job of the key waits');
  t.not(await worker.claim(bySession, of('b')), undefined, 'another key continues');
  await settle(house, first, { kind: 'fail', value: { reason: 'no' } });
  const second = present(t, await worker.claim(bySession, of('a')));
  t.true(second.tupleId > first.tupleId);
  await settle(house, second, { kind: 'release', value: { retryIn: { seconds: 2 } } });
  t.is(await worker.claim(bySession, of('a')), undefined, 'also during the retry delay');
  await node.advance(2_150);
  t.is((await worker.claim(bySession, of('a')))?.tupleId, second.tupleId);
});

test('an increment waits for a claimed match [15.6]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.write(['count', 1]);
  await space.claim(['count', m.int]);
  const busy = t.throwsAsync(space.increment(['count', m.int], 1));
  t.like(await advanceUntil(node, busy), { reason: 'TUPLE_BUSY' });
});

test('results in other partitions are written once, even after a restart [15.8]', async (t) => {
  const first = await startHouse(t);
  const worker = await Worker.start(first);
  await first.space.write(['job', 1]);
  const claimed = present(t, await worker.claim());
  const results = Array.from({ length: 30 }, (_, at) => tuple(`tag-${at}`, at));
  const operation = { kind: { kind: 'requestId', value: Buffer.from('once') } } as const;
  const request = { ...completeRequest(claimed, ...results), operation };
  await first.bare.call(methods.commit, request);
  await first.client.close();
  await first.node.close();
  const second = await startHouse(t, { disk: first.node.disk });
  await second.bare.call(methods.commit, request);
  t.is(await second.space.count(), 30, 'a repeated completion has no additional effect');
});

test('results in the partition of the claim are in the log entry of its end [15.8]', async (t) => {
  const house = await startHouse(t);
  const { bare, client, space } = house;
  await client.admin.createSpace('shop', { together: true });
  const events = ['jobs', 'shop'].map((name) =>
    bare.notify({
      space: name,
      template: template(any, any),
      kinds: [EventKind.COMPLETED, EventKind.WRITTEN],
      from: fromNow,
    }),
  );
  const tags = ['job', ...Array.from({ length: 20 }, (_, at) => `tag-${at}`)];
  t.teardown(() => {
    for (const { stream } of events) stream.cancel();
  });
  for (const [at, stream] of events.entries()) {
    await stream.until(() => stream.cursors.length > 0);
    const where = at === 0 ? space : client.space('shop');
    await where.write(['job', 1]);
    const claim = await where.claim(['job', 1]);
    await claim.complete(tags.map((tag) => [tag, 2]));
    await stream.until(() => stream.events.length === tags.length + 2);
    const end = stream.events.find(({ kind }) => kind === EventKind.COMPLETED);
    const together = stream.events.filter(
      ({ kind, place }) =>
        kind === EventKind.WRITTEN &&
        place?.partition === end?.place?.partition &&
        place?.revision === end?.place?.revision,
    );
    if (at === 1) t.is(together.length, tags.length, 'one log entry contains all results');
    else t.true(together.length >= 1, 'the result with the tag of the job');
  }
});

test('notify reports a claim from its start to its end [8.1]', async (t) => {
  const house = await startHouse(t);
  const { bare, space } = house;
  const events = bare.notify({ space: jobs, template: job, kinds: [], from: fromNow });
  await events.until(() => events.cursors.length > 0);
  const worker = await Worker.start(house);
  await space.write(['job', 1]);
  const retryIn = { seconds: 0 };
  await settle(house, await worker.claim(), { kind: 'fail', value: { reason: 'no', retryIn } });
  await bare.call(methods.commit, completeRequest(await worker.claim()));
  await events.until(() => events.events.length === 5);
  t.deepEqual(
    events.events.map(({ kind }) => kind),
    [
      EventKind.WRITTEN,
      EventKind.CLAIMED,
      EventKind.FAILED,
      EventKind.CLAIMED,
      EventKind.COMPLETED,
    ],
  );
  events.stream.cancel();
});
