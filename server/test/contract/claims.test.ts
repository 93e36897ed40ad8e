/**
 * Claims, workers and delays against a real node in this process (semantics §5 and §7). Bare calls send requests that
 * the SDK would not.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  type Claim,
  type ClaimOptions,
  connect,
  t as m,
  metaOf,
  type TupleMeta,
  TupletError,
} from '@tuplet/client';
import {
  EventKind,
  SessionService,
  type SettlementActionInit,
  TupleState,
} from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import { MemoryDisk } from '../../src/node/system/memory-disk.ts';
import { methods } from '../gateway/client.ts';
import { repositoryRoot } from '../repository.ts';
import { any, template, tuple } from '../router/bench.ts';
import {
  advanceUntil,
  completion,
  countOf,
  fromNow,
  type House,
  ifExists,
  jobs,
  shareNodes,
  startHouse,
} from './house.ts';
import { startServer } from './setups.ts';

shareNodes();

const { READY, CLAIMED } = TupleState;
const job = ['job', m.int] as const;

/** A claim, as bare calls name it. */
function tokenOf({ id, token }: Claim<unknown>) {
  return { tupleId: id, revision: token };
}

/** Resolves when the claim's signal aborts, to the reason. */
function lost({ signal }: Claim<unknown>): Promise<unknown> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve(signal.reason);
    signal.addEventListener('abort', () => resolve(signal.reason));
  });
}

async function isLost(t: ExecutionContext, call: Promise<unknown>): Promise<void> {
  const error = await t.throwsAsync(call, { instanceOf: TupletError });
  t.like(error, { reason: 'CLAIM_LOST', definite: true, retryable: false });
}

test('a claim can be completed, failed or released [5.1, 5.2, 5.3, 5.6]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job', 7]);
  const first = await space.claim(job);
  t.deepEqual(first.tuple, ['job', 7]);
  t.like(metaOf(first.tuple), { id: first.id, revision: first.token, state: 'claimed' });
  t.is(await space.claim(job, { waitMs: 0 }), undefined);
  await first.fail('no luck', { retryInMs: 0 });
  const second = await space.claim(job);
  t.deepEqual([first.failures, second.failures], [0, 1]);
  t.true(second.token > first.token);
  await isLost(t, first.complete([['result', 1]]));
  t.true(first.signal.aborted);
  await second.release();
  const third = await space.claim(job);
  const [read] = await space.readMany(job, { states: ['claimed'] });
  t.like(metaOf(read ?? []), { state: 'claimed', failures: 1, job: { reasons: ['no luck'] } });
  t.is(typeof metaOf(read ?? [])?.job?.session, 'number');
  await third.complete([['result', 2], ['other']], { leaseMs: 60_000 });
  t.true(third.isSettled);
  t.false(third.signal.aborted);
  t.is(await space.count(undefined, { states: ['ready', 'claimed', 'delayed'] }), 2);
  t.not(metaOf(await space.take(['result', 2]))?.leaseEnd, undefined);
});

test('an invalid result changes nothing, and the claim can still be failed [5.6]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job', 7]);
  const claim = await space.claim(job);
  const wrong = [['result'], ['result', new Map()]] as never;
  for (const results of [wrong, 5 as never, null as never, [[]]]) {
    const error = await t.throwsAsync(claim.complete(results), { instanceOf: TupletError });
    t.is(error.code, 'INVALID_ARGUMENT');
    t.false(claim.isSettled);
  }
  // A handler that returns one tuple instead of a list.
  await t.throwsAsync(claim.complete(['result', 7] as never), {
    message: /must be a list of tuples/,
  });
  for (const call of [
    () => claim.complete([], 5 as never),
    () => claim.fail('reason', 5_000 as never),
    () => claim.release(5_000 as never),
    () => claim.extend(undefined as never),
  ]) {
    t.like(await t.throwsAsync(call()), { reason: 'REQUEST_INVALID', definite: true });
    t.false(claim.isSettled);
  }
  await claim.release({ retryInMs: 0 });
  t.is(await space.count(), 1);
});

test('a claim rejects an unknown option, and can then still be completed [5.3]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job']);
  const claim = await space.claim(['job'], { claimTimeoutMs: 60_000 });
  for (const call of [
    () => claim.complete([['done']], { lease: 5 } as never),
    () => claim.fail('broken', { retryIn: 5 } as never),
    () => claim.release({ retryIn: 5 } as never),
    () => claim.extend(5_000, { timeout: 5 } as never),
  ])
    await t.throwsAsync(call, { message: /unknown option \w+: did you mean \w+Ms\?/ });
  await claim.complete();
  t.is(await space.count(), 0);
});

test('a claim that times out aborts its signal, unless it was extended [5.4, 5.7]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.writeMany([
    ['job', 1],
    ['job', 2],
  ]);
  const short = await space.claim(job, { claimTimeoutMs: 200 });
  const long = await space.claim(job, { claimTimeoutMs: 200 });
  await long.extend(60_000);
  t.like(await lost(short), { reason: 'CLAIM_LOST' });
  await node.advance(400);
  await isLost(t, short.complete());
  t.false(long.signal.aborted);
  await long.complete();
  t.is(await space.count(), 1);
});

test('`extend` does not limit a claim that has no timeout [5.3]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.write(['job', 1]);
  const claim = await space.claim(job);
  await claim.extend(100);
  await node.advance(1_000);
  await claim.complete();
  await isLost(t, claim.extend(100));
  t.is(await space.count(), 0);
});

test('a client loses its claims when its session ends [5.2, 5.4, 5.7]', async (t) => {
  const { space, bare } = await startHouse(t);
  await space.write(['job', 1]);
  const claim = await space.claim(job);
  const [claimed] = await space.readMany(job, { states: ['claimed'] });
  const sessionId = metaOf(claimed ?? [])?.job?.session ?? 0;
  await bare.call(SessionService.methods.closeSession, { sessionId });
  const next = await space.claim(job);
  t.deepEqual([next.tuple, next.failures], [['job', 1], 1]);
  t.true(next.token > claim.token);
  t.like(await lost(claim), { reason: 'CLAIM_LOST' }, 'the next claim notices the loss');
  await isLost(t, claim.complete([['result']]));
  await next.complete();
  t.is(await space.count(), 0);
});

test('closing a client ends its claims [5.4]', async (t) => {
  const { node, space, sdkClient } = await startHouse(t);
  const other = await sdkClient({ sessionLeaseMs: 10_000 });
  await space.write(['job', 1]);
  const claim = await other.space('jobs').claim(job);
  await other.close();
  t.true(claim.signal.aborted);
  // The clock must advance only if this machine is so busy that the client could not close its
  // session in time.
  t.is((await advanceUntil(node, space.claim(job))).failures, 1);
});

test('a claim that is completed just before its client closes stays complete [5.3]', async (t) => {
  const { space, sdkClient } = await startHouse(t);
  const other = await sdkClient();
  await space.write(['job', 1]);
  const claim = await other.space('jobs').claim(job);
  const completed = claim.complete([['result', 1]]);
  await other.close();
  await completed;
  t.deepEqual(await space.takeIfExists(['result', 1]), ['result', 1]);
  t.is(await space.count(undefined, { states: ['ready', 'claimed'] }), 0);
});

test('a claim ends when its space is dropped [5.7]', async (t) => {
  const { client, space } = await startHouse(t);
  await space.write(['job', 1]);
  const claim = await space.claim(job);
  await client.admin.dropSpace('jobs');
  t.like(await t.throwsAsync(claim.complete()), { reason: 'SPACE_NOT_FOUND' });
  t.true(claim.isSettled);
  t.true(claim.signal.aborted);
});

/** Resolves when `open` is called. */
function gate(): { readonly opened: Promise<void>; readonly open: () => void } {
  let open = (): void => {};
  const opened = new Promise<void>((resolve) => {
    open = resolve;
  });
  return { opened, open };
}

test('a worker handles each tuple once, up to its limit at a time [5.3, 5.6]', async (t) => {
  const { space } = await startHouse(t);
  await space.writeMany(Array.from({ length: 40 }, (_, n) => ['job', n]));
  let [running, most] = [0, 0];
  // The first handlers wait for each other, however slow the machine is.
  const full = gate();
  const handler = async ([, n]: ['job', number]): Promise<(string | number)[][]> => {
    running += 1;
    most = Math.max(most, running);
    if (running === 4) full.open();
    await full.opened;
    await new Promise(setImmediate);
    running -= 1;
    return [['squared', n, n * n]];
  };
  const worker = space.worker(job, handler, { concurrency: 4 });
  for (let n = 0; n < 40; n += 1)
    t.deepEqual(await space.take(['squared', n, m.int]), ['squared', n, n * n]);
  await worker.close();
  await worker.done;
  t.is(most, 4);
  t.is(await space.count(undefined, { states: ['ready', 'claimed', 'delayed'] }), 0);
});

test('a handler that throws fails its claim with the message, and the tuple is retried [5.8, 5.11]', async (t) => {
  const { node, space } = await startHouse(t);
  const failures: unknown[] = [];
  // The message has a lone surrogate, which cannot be stored.
  const error = new Error(`no luck \ud800${'x'.repeat(1_000)}`);
  const reported = gate();
  const done = gate();
  const worker = space.worker(
    job,
    (_, { failures: before }) => {
      if (before === 0) throw error;
      done.open();
      return undefined;
    },
    {
      onFailure: (...failure) => {
        failures.push(...failure);
        reported.open();
      },
    },
  );
  await space.write(['job', 1]);
  await reported.opened;
  const [dead] = await space.readMany(job, { states: ['delayed'], min: 1 });
  t.deepEqual(metaOf(dead ?? [])?.job?.reasons, [`no luck \ufffd${'x'.repeat(491)}`]);
  await node.advance(1_400);
  await done.opened;
  await worker.close();
  t.is(failures.length, 2);
  t.is(failures[0], error);
  t.deepEqual((failures[1] as Claim).tuple, ['job', 1]);
});

test('results that can never be stored make the tuple dead at once, with the reason [5.8]', async (t) => {
  const { space } = await startHouse(t);
  const results = [
    [['result', new Map()]],
    [['result', Promise.resolve(1)]],
    [Promise.resolve(['result'])],
    ['result', 1],
    [['result', 'x'.repeat(1_100_000)]],
  ];
  const worker = space.worker(job, ([, n]) => results[n] as never, { onFailure: () => {} });
  const reasons: unknown[] = [];
  for (const n of results.keys()) {
    await space.write(['job', n]);
    const dead = await space.read(['job', n], {
      states: ['dead'],
      waitMs: Number.POSITIVE_INFINITY,
    });
    reasons.push(metaOf(dead)?.job?.reasons.join());
  }
  await worker.close();
  t.regex(String(reasons[0]), /cannot store an instance of Map/);
  t.regex(String(reasons[1]), /cannot store a Promise; await it first/);
  t.regex(String(reasons[2]), /must be a list of tuples.* got \[ Promise/);
  t.regex(String(reasons[3]), /must be a list of tuples.* got \[ 'result', 1 \]/);
  t.regex(String(reasons[4]), /1048576/);
});

test('a handler can settle its claim itself [5.3]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job', 1]);
  await using worker = space.worker(job, async (_, claim) => {
    await claim.complete([['result', 'own']]);
    return [['result', 'returned']];
  });
  t.deepEqual(await space.take(['result', m.any]), ['result', 'own']);
  await worker.close();
  t.is(await space.count(), 0);
});

test('a handler that takes too long is aborted, and its late result is rejected and reported [5.4, 5.7]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.write(['job', 1]);
  const failures: unknown[] = [];
  const reported = gate();
  const slow = space.worker(
    job,
    async (_, claim) => {
      // The clock of the server has to be moved by hand.
      await Promise.all([lost(claim), node.advance(300)]);
      // The tuple is ready again, and this worker must not claim it a second time.
      await slow.close();
      return [['result', 'late']];
    },
    {
      claimTimeoutMs: 200,
      onFailure: (error) => {
        failures.push(error);
        reported.open();
      },
    },
  );
  await reported.opened;
  await slow.close();
  t.like(failures, [{ reason: 'CLAIM_LOST' }]);
  t.is(await space.count(['result', m.any]), 0);
  t.is((await space.claim(job)).failures, 1);
});

test('when a worker process is killed, another one gets its tuple [5.4]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.write(['job', 1]);
  const program = `
    import { connect, t } from '@tuplet/client';
    const client = await connect('${node.url}');
    client.space('jobs').worker(['job', t.int], () => {
      console.log('working');
      return new Promise(() => {});
    });`;
  const child = spawn(process.execPath, ['--input-type=module', '--eval', program], {
    cwd: repositoryRoot,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  t.teardown(() => child.kill('SIGKILL'));
  await once(child.stdout, 'data');
  child.kill('SIGKILL');
  await once(child, 'exit');
  await using _worker = space.worker(job, ([, n], { failures }) => [['done', n, failures]]);
  const done = space.take(['done', m.int, m.int]);
  t.deepEqual(await advanceUntil(node, done), ['done', 1, 1]);
});

for (const [what, downMs, sessionLeaseMs] of [
  ['a restart of the server', 100, 60_000],
  ['an outage that ends all sessions', 2_500, 1_000],
] as const) {
  // Serial, because these servers run on real time: other tests would slow them down.
  test.serial(`${what} only pauses a worker [5.4, 5.6]`, async (t) => {
    const disk = new MemoryDisk();
    const start = (listen: string): ReturnType<typeof startServer> =>
      startServer(t, { disk, listen, segmentBytes: 8_388_608 });
    const first = await start('127.0.0.1:0');
    const client = await connect(`tuplet://${first.address}`, { sessionLeaseMs: 60_000 });
    const workers = await connect(`tuplet://${first.address}`, { sessionLeaseMs });
    const space = client.space('default');
    const [begun, down] = [gate(), gate()];
    const handler = async ([, n]: ['job', number]): Promise<[['done', number]]> => {
      begun.open();
      await down.opened;
      return [['done', n]];
    };
    const worker = workers.space('default').worker(job, handler, { concurrency: 2 });
    await space.write(['job', 1]);
    await begun.opened;
    await first.close();
    // The worker tries to complete its claim while there is no server.
    down.open();
    await new Promise((resolve) => setTimeout(resolve, downMs));
    const second = await start(first.address);
    t.teardown(async () => {
      await workers.close();
      await client.close();
      await second.close();
    });
    await space.write(['job', 2]);
    for (const n of [1, 2]) t.deepEqual(await space.take(['done', n]), ['done', n]);
    await worker.close();
    t.is(await space.count(undefined, { states: ['ready', 'claimed', 'delayed'] }), 0);
  });
}

test('a worker ends when its space is dropped or its client closes [5.4]', async (t) => {
  const { client, space, sdkClient } = await startHouse(t);
  const other = await sdkClient();
  const closed = other.space('jobs').worker(job, () => undefined, { concurrency: 2 });
  await other.close();
  await closed.done;
  const dropped = space.worker(job, () => undefined, { concurrency: 2 });
  await space.write(['job', 1]);
  await client.admin.dropSpace('jobs');
  t.like(await t.throwsAsync(dropped.done), { reason: 'SPACE_NOT_FOUND' });
  await dropped.close();
});

test('dead tuples can be read, revived and discarded, however large they are [5.10, 5.11]', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.createSpace('mortal', { maxErrors: 1 });
  t.is((await client.admin.describeSpace('mortal')).maxErrors, 1);
  const space = client.space('mortal');
  // Together they exceed the limit of an answer.
  const large = 'x'.repeat(900_000);
  for (let n = 0; n < 5; n += 1) {
    await space.write(['job', n, large]);
    await (await space.claim(['job', n, m.any])).fail('no luck');
  }
  await space.write(['other', 1]);
  await (await space.claim(['other', 1])).fail('no luck');
  const [dead] = await space.readMany(['job', 3, m.any], { states: ['dead'] });
  t.like(metaOf(dead ?? []), { state: 'dead', failures: 1, job: { reasons: ['no luck'] } });
  t.is(await space.jobs.redrive(['job', m.lessThan(2), m.any]), 2);
  t.deepEqual((await space.claim(['job', m.int, m.any])).failures, 0);
  t.is(await space.delete(['job', m.rest], { states: ['dead'] }), 3);
  t.is(await space.jobs.redrive(['job', m.rest]), 0);
  t.is(await space.count(undefined, { states: ['dead'] }), 1);
});

test('`redrive` reaches each dead tuple, even if the first ones fail again at once [5.10]', async (t) => {
  const { client, node } = await startHouse(t);
  await client.admin.createSpace('strict', { maxErrors: 1 });
  const space = client.space('strict');
  const count = 2_100;
  for (let at = 0; at < count; at += 700)
    await space.writeMany(Array.from({ length: 700 }, (_, each) => ['job', at + each]));
  const tried = new Set<unknown>();
  const worker = space.worker(
    ['job', m.int],
    ([, number], claim) => {
      tried.add(number);
      return claim.fail('still broken');
    },
    { concurrency: 100 },
  );
  t.teardown(() => worker.close());
  const dead = () => space.count(undefined, { states: ['dead'] });
  while ((await dead()) < count) await node.advance(100);
  tried.clear();
  t.is(await space.jobs.redrive(['job', m.int]), count);
  while (tried.size < count) await node.advance(100);
  t.pass();
});

test('`redrive` does not delay tuples with a lease, which could expire meanwhile [5.10]', async (t) => {
  const { space } = await startHouse(t);
  const count = 1_001;
  const numbered = (from: number, to: number) =>
    Array.from({ length: to - from }, (_, each) => ['job', from + each] as const);
  await space.writeMany(numbered(0, 500), { leaseMs: 60_000 });
  await space.writeMany(numbered(500, count), { leaseMs: 60_000 });
  const worker = space.worker(job, (_, claim) => claim.fail('broken', { retry: false }), {
    concurrency: 100,
  });
  while ((await space.count(job, { states: ['dead'] })) < count)
    await new Promise((resolve) => setTimeout(resolve, 20));
  await worker.close();
  t.is(await space.jobs.redrive(job), count);
  t.is(await space.count(job, { states: ['ready'] }), count);
});

test('`redrive` can retry tuples later [5.10]', async (t) => {
  const { node, space } = await startHouse(t);
  for (const number of [1, 2, 3]) {
    await space.write(['job', number]);
    await (await space.claim(job)).fail('broken', { retry: false });
  }
  t.is(await space.jobs.redrive(['job', 1], { retryInMs: 5_000 }), 1);
  t.is(await space.delete(['job', 2], { states: ['dead'] }), 1);
  t.deepEqual(await space.readMany(job, { states: ['dead'] }), [['job', 3]]);
  t.is(await space.count(job, { states: ['ready'] }), 0);
  await node.advance(5_150);
  t.deepEqual(await space.take(job), ['job', 1]);
});

test('a claim can have its own failure limit [5.10]', async (t) => {
  const { client, space } = await startHouse(t);
  const dead = () => space.count(undefined, { states: ['dead'] });
  await space.write(['job', 1]);
  await (await space.claim(job, { maxErrors: 1 })).fail('broken');
  t.is(await dead(), 1);
  await client.admin.createSpace('strict', { maxErrors: 1 });
  const strict = client.space('strict');
  await strict.write(['job', 2]);
  await (await strict.claim(job, { maxErrors: 0 })).fail('broken', { retryInMs: 0 });
  await (await strict.claim(job)).fail('broken');
  t.is(await strict.count(undefined, { states: ['dead'] }), 1);
  t.like(await t.throwsAsync(space.claim(job, { maxErrors: 251 })), {
    reason: 'REQUEST_INVALID',
  });
});

/** A worker gets the tuple, and then its claim times out. */
async function crash(
  { node, space }: Pick<House, 'node' | 'space'>,
  options: Pick<ClaimOptions, 'maxCrashes' | 'maxErrors'> = {},
): Promise<Claim<unknown[]>> {
  const claim = await space.claim(job, { claimTimeoutMs: 1_000, ...options });
  await node.advance(1_100);
  return claim;
}

test('crashes do not count as errors, but after 30 of them a tuple is dead [5.4, 5.10, 5.11]', async (t) => {
  const { node, client } = await startHouse(t);
  await client.admin.createSpace('orders', { maxErrors: 2 });
  const house = { node, space: client.space('orders') };
  await house.space.write(['job', 1]);
  await (await house.space.claim(job)).fail('no luck', { retryInMs: 0 });
  for (let crashes = 0; crashes < 4; crashes += 1) await crash(house);
  const fifth = await crash(house);
  const reasons = ['no luck', ...Array<string>(4).fill('the claim has timed out')];
  t.like(fifth, { failures: 5, errors: 1, crashes: 4 });
  t.deepEqual(fifth.reasons, reasons);
  t.like(metaOf(fifth.tuple)?.job, { errors: 1, crashes: 4, reasons });
  for (let crashes = 5; crashes < 30; crashes += 1) await crash(house);
  const dead = await house.space.readIfExists(job, { states: ['dead'] });
  t.like(metaOf(dead)?.job, { errors: 1, crashes: 30 });
});

test('errors do not count as crashes, and a claim can have its own limit for crashes [5.10]', async (t) => {
  const house = await startHouse(t);
  const { space } = house;
  const dead = () => space.count(job, { states: ['dead'] });
  await space.write(['job', 1]);
  for (let errors = 0; errors < 3; errors += 1)
    await (await space.claim(job, { maxCrashes: 2 })).fail('no luck', { retryInMs: 0 });
  await crash(house, { maxCrashes: 2 });
  t.is(await dead(), 0);
  await crash(house, { maxCrashes: 2 });
  t.is(await dead(), 1);
  await space.jobs.redrive(job);
  // Such work must not be repeated, whatever has happened.
  await crash(house, { maxErrors: 1 });
  t.is(await dead(), 1);
  t.like(await t.throwsAsync(space.claim(job, { maxCrashes: 251 })), {
    reason: 'REQUEST_INVALID',
  });
});

test('`redrive` also retries tuples at once that wait for their next attempt [5.10]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job', 1]);
  const claim = await space.claim(job);
  await claim.fail('busy', { retryInMs: 60_000 });
  await space.write(['job', 2]);
  await (await space.claim(job)).fail('broken', { retry: false });
  await space.write(['job', 3], { delayMs: 60_000 });
  const failed = { states: ['dead', 'delayed'], failed: true } as const;
  t.deepEqual(await space.readMany(job, failed), [
    ['job', 1],
    ['job', 2],
  ]);
  await isLost(t, claim.release());
  t.is(await space.jobs.redrive(job), 2);
  t.is(await space.count(job, failed), 0);
  t.is((await space.claim(job)).failures, 0);
  t.deepEqual(await space.take(job), ['job', 2]);
  t.is(await space.jobs.redrive(job), 0, 'a tuple that has never failed keeps its delay');
  t.like(await t.throwsAsync(space.count(job, { failed: true })), { field: 'failed' });
});

test('`redrive` can retry one version of a tuple, or only tuples in one state [5.10]', async (t) => {
  const { space } = await startHouse(t);
  await space.writeMany([1, 2, 3].map((id) => ['job', id]));
  for (const retry of [false, false, true])
    await (await space.claim(job)).fail('broken', retry ? { retryInMs: 60_000 } : { retry });
  const [first] = await space.readMany(job, { states: ['dead'] });
  const dead = metaOf(first) as TupleMeta;
  t.is(await space.jobs.redrive(dead), 1);
  t.is(await space.jobs.redrive(dead), 0, 'it has changed');
  const claim = await space.claim(job);
  const [claimed] = await space.readMany(job, { states: ['claimed'] });
  t.is(await space.jobs.redrive(metaOf(claimed) as TupleMeta), 0, 'a worker has it');
  await claim.complete();
  t.is(await space.jobs.redrive(job, { states: ['delayed'] }), 1);
  t.deepEqual(await space.takeMany(job), [['job', 3]]);
  t.is(await space.delete(job, { states: ['ready', 'delayed'] }), 0);
  t.is(await space.delete(job, { states: ['dead'] }), 1);
});

test('a space can have no failure limit [5.10]', async (t) => {
  const { client } = await startHouse(t);
  const { maxErrors } = await client.admin.createSpace('immortal', { maxErrors: 0 });
  t.is(maxErrors, 0);
  t.is((await client.admin.describeSpace('jobs')).maxErrors, 10);
});

test('tuples and results with a delay appear later [5.6, 7.1]', async (t) => {
  const { node, space } = await startHouse(t);
  const delayMs = 5_000;
  await space.write(['job', 1], { delayMs });
  await space.writeMany([['job', 2]], { delayMs });
  await space.transact((tx) => tx.write(['job', 3], { delayMs }));
  await space.write(['now']);
  await (await space.claim(['now'])).complete([['job', 4]], { delayMs });
  t.is(await space.count(job, { states: ['delayed'] }), 4);
  t.is(await space.takeIfExists(job), undefined);
  await node.advance(5_150);
  t.is(await space.count(job, { states: ['ready'] }), 4);
});

test('an ordered tag hands out one tuple of each key at a time [7.10]', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.createSpace('orders');
  const space = client.space('orders');
  await space.define('job', { key: 1, ordered: true });
  for (const step of [1, 2])
    for (const who of ['ann', 'bob']) await space.write(['job', who, step]);
  const first = await space.claim(['job', 'ann', m.int]);
  t.is(await space.claim(['job', 'ann', m.int], { waitMs: 0 }), undefined);
  t.deepEqual(await space.takeIfExists(['job', 'bob', m.int]), ['job', 'bob', 1]);
  await first.complete();
  t.deepEqual((await space.claim(['job', 'ann', m.int])).tuple, ['job', 'ann', 2]);
});

test('`notify` reports what happens to a claimed tuple, and why it has failed [8.1]', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.createSpace('mortal', { maxErrors: 2 });
  const space = client.space('mortal');
  const events = space.notify(job);
  await events.ready;
  await space.write(['job', 1]);
  await (await space.claim(job)).fail('busy', { retryInMs: 0 });
  await (await space.claim(job)).fail('broken');
  await space.jobs.redrive(job);
  await (await space.claim(job)).complete();
  const told: string[] = [];
  for await (const { kind, reason } of events) {
    told.push(reason === undefined ? kind : `${kind}: ${reason}`);
    if (kind === 'completed') break;
  }
  t.deepEqual(told, [
    'written',
    'claimed',
    'failed: busy',
    'claimed',
    'dead: broken',
    'returned',
    'claimed',
    'completed',
  ]);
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

test('the server rejects a lease that ends with the delay [7.2]', async (t) => {
  const { bare } = await startHouse(t);
  const items = [{ tuple: tuple('job', 1), delay: { seconds: 5 }, lease: { seconds: 5 } }];
  t.is((await bare.failure(methods.write, { space: jobs, items })).reason, 'REQUEST_INVALID');
});

test('one invalid result rejects the whole completion [5.6]', async (t) => {
  const { bare, space } = await startHouse(t);
  await space.write(['job', 1]);
  const claim = tokenOf(await space.claim(job));
  const reasonFor = async (...results: Uint8Array[]) =>
    (
      await bare.failure(methods.commit, {
        space: jobs,
        transaction: completion(claim, ...results),
      })
    ).reason;
  t.is(await reasonFor(tuple('done', 1), new Uint8Array(0)), 'VALUE_INVALID');
  t.is(await reasonFor(...new Array(10_001).fill(tuple('done', 1))), 'REQUEST_TOO_LARGE');
  t.deepEqual([await countOf(bare, READY), await countOf(bare, CLAIMED)], [0, 1]);
});

test('a failed job keeps its place and 500 characters of the reason, and its old claim is lost [3.25, 5.7, 5.11]', async (t) => {
  const { bare, space } = await startHouse(t);
  await space.writeMany([1, 2].map((number) => ['job', number]));
  const claim = tokenOf(await space.claim(job));
  const settling = (action: SettlementActionInit) => ({
    space: jobs,
    settlement: { claim, action },
  });
  const value = { reason: 'x'.repeat(600), retryIn: { seconds: 0 } };
  await bare.call(methods.settle, settling({ kind: 'fail', value }));
  t.like(await space.claim(job), { id: claim.tupleId, failures: 1, reasons: ['x'.repeat(500)] });
  const late: SettlementActionInit[] = [
    { kind: 'fail', value },
    { kind: 'release', value: {} },
    { kind: 'extend', value: { seconds: 9 } },
  ];
  for (const action of late)
    t.is((await bare.failure(methods.settle, settling(action))).reason, 'CLAIM_LOST');
  const transaction = completion(claim, tuple('done', 1));
  t.is((await bare.failure(methods.commit, { space: jobs, transaction })).reason, 'CLAIM_LOST');
});

test('a claim without a session needs a timeout, and survives the end of the connection [5.5]', async (t) => {
  const { node, bare, bareClient, space } = await startHouse(t);
  await space.write(['job', 1]);
  const request = { space: jobs, template: template('job', any), wait: ifExists, claimOptions: {} };
  t.is((await bare.failure(methods.take, request)).reason, 'REQUEST_INVALID');
  const other = bareClient();
  const timeout = { seconds: 60 };
  const taken = await other.call(methods.take, { ...request, claimOptions: { timeout } });
  t.is(taken.found.length, 1);
  other.close();
  await node.advance(50_000);
  t.is(await countOf(bare, CLAIMED), 1, 'the claim outlives any session');
  const [{ tupleId = 0, revision = 0 } = {}] = taken.found;
  const action = { kind: 'extend', value: timeout } as const;
  await bare.call(methods.settle, {
    space: jobs,
    settlement: { claim: { tupleId, revision }, action },
  });
  await node.advance(50_000);
  t.is(await countOf(bare, CLAIMED), 1);
  await node.advance(10_200);
  t.deepEqual([await countOf(bare, READY), await countOf(bare, CLAIMED)], [1, 0]);
});

test('work that cannot succeed is dead after one failure, and its group continues [5.8, 5.10, 7.10]', async (t) => {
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

test('an increment waits for a claimed match [15.6]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.write(['count', 1]);
  await space.claim(['count', m.int]);
  const busy = t.throwsAsync(space.increment(['count', m.int], 1));
  t.like(await advanceUntil(node, busy), { reason: 'TUPLE_BUSY' });
});

test('results in other partitions are there at once, and are written once, even after a restart [5.6, 15.8]', async (t) => {
  const first = await startHouse(t);
  await first.space.write(['job', 1]);
  const claim = tokenOf(await first.space.claim(job));
  const results = Array.from({ length: 30 }, (_, at) => tuple(`tag-${at}`, at));
  const operation = { kind: { kind: 'requestId', value: Buffer.from('once') } } as const;
  const request = { space: jobs, transaction: completion(claim, ...results), operation };
  await first.bare.call(methods.commit, request);
  t.is(await first.space.count(), 30, 'all results are visible after the answer');
  await first.client.close();
  await first.node.close();
  const second = await startHouse(t, { disk: first.node.disk });
  await second.bare.call(methods.commit, request);
  t.is(await second.space.count(), 30, 'a repeated completion has no additional effect');
});

test('results in the partition of the claim are in the log entry of its end [15.8]', async (t) => {
  const house = await startHouse(t);
  const { bare, client, space } = house;
  await client.admin.createSpace('shop', { spread: false });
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
