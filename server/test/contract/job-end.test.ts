/** How a job ends early: Failure, onDead and deadlines (semantics 5.23 and 5.24). */
import { once } from 'node:events';
import { type Claim, Failure, t as m, metaOf } from '@tuplet/client';
import test from 'ava';
import { advanceUntil, shareNodes, startHouse } from './house.ts';

shareNodes();

const job = ['job', m.rest] as const;
const ended = ['ended', m.rest] as const;
const states = ['ready', 'claimed', 'delayed', 'waiting', 'dead'] as const;
const dead = { states: ['dead'], waitMs: Number.POSITIVE_INFINITY } as const;
const delayed = { states: ['delayed'], waitMs: Number.POSITIVE_INFINITY } as const;
const onFailure = (): void => {};
const onDead = (_: unknown, reason: string): [string, string][] => [['ended', reason]];
const never = new Promise<never>(() => {});

/** A promise, and the function that resolves it. */
function event(): [Promise<void>, () => void] {
  let happen = (): void => {};
  const happened = new Promise<void>((resolve) => {
    happen = resolve;
  });
  return [happened, happen];
}

function stepsOf({ steps }: Claim<unknown>): string[] {
  return [...steps].map(([name, { isDone, result }]) => `${name}: ${isDone ? result : 'begun'}`);
}

function writtenAtMs(tuple: readonly unknown[]): number {
  return Number(metaOf(tuple)?.writtenAt?.toMilliseconds());
}

test('an invalid transaction of the space is an ordinary error of a handler [5.8]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job']);
  space.worker(job, () => space.transact((tx) => tx.write([] as never)), { onFailure });
  const failed = await space.read(job, { states: ['delayed', 'dead'] });
  t.like(metaOf(failed), { state: 'delayed', failures: 1 });
});

test('a Failure says when its job is retried, or that it is dead [5.8, 5.10]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.write(['job']);
  const handler = (_: unknown, { errors }: Claim<unknown>): never => {
    if (errors === 0) throw new Failure('busy', { retryInMs: 2_000 });
    throw new Failure('no such user', { retry: false });
  };
  space.worker(job, handler, { onFailure });
  const { job: { due } = {}, writtenAt } = metaOf(await space.read(job, delayed)) ?? {};
  t.is(Number(due?.toMilliseconds()) - Number(writtenAt?.toMilliseconds()), 2_000);
  await node.advance(2_200);
  t.deepEqual(metaOf(await space.read(job, dead))?.job?.reasons, ['busy', 'no such user']);
  t.throws(() => new Failure('a', { retryInMs: -5 }), { message: /retryInMs must be/ });
});

test('onDead runs instead of the death of a job, however it has failed [5.23]', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.createSpace('two', { maxErrors: 2 });
  const space = client.space('two');
  const ways: Record<string, (claim: Claim<unknown>) => unknown> = {
    limit: ({ errors }) => Promise.reject(new Failure(`error ${errors + 1}`, { retryInMs: 0 })),
    final: () => Promise.reject(new Failure('final', { retry: false })),
    fail: (claim) => claim.fail('failed', { retry: false }),
    unawaited: (claim) => void claim.fail('not awaited', { retry: false }),
    results: () => [['done', new Map()]],
  };
  const handler = ([, way]: unknown[], claim: Claim<unknown>): never =>
    ways[way as string]?.(claim) as never;
  const worker = space.worker(job, handler, { onDead, onFailure });
  const reasons: unknown[] = [];
  for (const way of Object.keys(ways)) {
    await space.write(['job', way]);
    reasons.push((await space.take(ended))[1]);
  }
  t.regex(String(reasons.pop()), /Map/);
  t.deepEqual(reasons, ['error 2', 'final', 'failed', 'not awaited']);
  await worker.close();
  t.is(await space.count(undefined, { states }), 0);
});

test('after crashes, onDead sees finished and begun steps, and survives its own crash [5.23]', async (t) => {
  const { space, sdkClient } = await startHouse(t);
  await space.write(['job']);
  const log: string[] = [];
  for (const diesIn of ['ship', 'refund', 'result', 'nothing']) {
    const [died, die] = event();
    const act = (name: string) => (key: string) => {
      log.push(`${name} ${key.endsWith(name)}`);
      if (name !== diesIn) return name.length;
      die();
      return never;
    };
    const client = await sdkClient();
    const handler = async (_: unknown, claim: Claim<unknown>): Promise<void> => {
      await claim.step('charge', act('charge'));
      await claim.step('ship', act('ship'));
    };
    client.space('jobs').worker(job, handler, {
      maxCrashes: 1,
      onFailure,
      onDead: async (_, _reason, claim) => {
        await claim.step('refund', act('refund'));
        if (diesIn === 'result') await act('result')('result');
        die();
        return [['ended', stepsOf(claim)]];
      },
    });
    await died;
    if (diesIn !== 'nothing') await client.close();
  }
  t.deepEqual(await space.take(ended), ['ended', ['charge: 6', 'refund: 6', 'ship: begun']]);
  t.deepEqual(log, ['charge true', 'ship true', 'refund true', 'refund true', 'result true']);
  t.is(await space.count(undefined, { states }), 0);
});

test('once a job has ended, no handler gets it again, whatever happens to onDead [5.23]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.writeMany([['job'], ['stock', 1]]);
  let runs = 0;
  const handler = async (_: unknown, claim: Claim<unknown>): Promise<void> => {
    runs += 1;
    await claim.complete((tx) => {
      tx.increment(['stock', m.int], 1, -1);
      throw new Failure('rejected', { retry: false });
    });
  };
  const failing = space.worker(job, handler, {
    maxErrors: 2,
    onFailure,
    onDead: (_tuple, _reason, { errors }) => {
      throw new Failure('no refund', { retry: errors < 7, retryInMs: 0 });
    },
  });
  t.is(metaOf(await space.read(job, dead))?.failures, 8);
  await failing.close();
  await space.jobs.redrive(job);

  // Other takes leave the job to a worker with `onDead`, even if they have waited longer.
  t.is(await space.takeIfExists(job), undefined);
  space.worker(job, handler, { onFailure });
  await node.advance(1_000);
  space.worker(job, handler, { onDead });
  t.deepEqual(await space.take(ended), ['ended', 'rejected']);
  t.is(runs, 1);
  t.deepEqual(await space.readMany([m.rest], { states }), [['stock', 1]]);
});

test('a job whose steps are full can still be ended [5.23]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job']);
  const handler = async (_: unknown, claim: Claim<unknown>): Promise<void> => {
    await claim.step('large', () => 'x'.repeat(256 * 1_024 - 600));
    throw new Failure('rejected', { retry: false });
  };
  space.worker(job, handler, { onDead, onFailure });
  t.deepEqual(await space.take(ended), ['ended', 'rejected']);
});

test('after the deadline, no step begins, and no results are written [5.24]', async (t) => {
  const { node, space } = await startHouse(t);
  const late = async ({ signal }: Claim<unknown>): Promise<void> => {
    if (!signal.aborted) await once(signal, 'abort');
  };
  const ways: Record<string, (claim: Claim<unknown>) => Promise<unknown>> = {
    step: (claim) => late(claim).then(() => claim.step('ship', () => void t.fail())),
    returns: late,
    empty: (claim) => late(claim).then(() => []),
    finishes: (claim) => late(claim).then(() => [['ended', 'finished']]),
  };
  space.worker(job, ([, way], claim) => ways[way as string]?.(claim) as never, {
    deadlineMs: 1_000,
    onFailure: (error) => t.fail(String(error)),
    onDead: (_, _reason, claim) => [['ended', claim.signal.aborted, ...stepsOf(claim)]],
  });
  for (const way of Object.keys(ways)) {
    await space.write(['job', way]);
    await space.read(job, { ...dead, states: ['claimed'] });
    await node.advance(1_200);
    t.deepEqual(await advanceUntil(node, space.take(ended)), ['ended', false]);
  }
});

test('a worker whose date is wrong ends no job early, also beside a similar job [5.24]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.writeMany([
    ['job', {}],
    ['job', {}],
  ]);
  await space.claim(job);
  await node.advance(200);
  // The clock of the test node is far behind the date of this process.
  const deadlineMs = 3_600_000;
  t.true(Date.now() > writtenAtMs((await space.readIfExists(job)) ?? []) + deadlineMs);
  space.worker(job, () => [['ended', 'done']], { deadlineMs, onDead });
  t.deepEqual(await space.take(ended), ['ended', 'done']);
});

test('a deadline ends waiting and failed jobs, by the clock of the server [5.24]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.write(['job', 'old']);
  await node.advance(2_200);
  await space.write(['job', 'failing']);
  const [tried, tries] = event();
  const handler = ([, name]: unknown[]): never => {
    t.is(name, 'failing');
    tries();
    throw new Failure('busy', { retryInMs: 3_600_000 });
  };
  space.worker(job, handler, {
    deadlineMs: 2_000,
    onFailure,
    onDead: ([, name], _, { ending }) => [['ended', ending?.cause === 'late' && String(name)]],
  });
  const first = await space.take(ended);
  t.deepEqual(first, ['ended', 'old']);
  await tried;
  const last = await advanceUntil(node, space.take(ended));
  t.deepEqual(last, ['ended', 'failing']);
  t.true(writtenAtMs(last) - writtenAtMs(first) < 3_000_000);
});

test('a deadline stops a running handler, and without onDead the job is dead [5.24]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.write(['job']);
  const handler = async (_: unknown, { signal }: Claim<unknown>): Promise<void> => {
    await space.read(['packed'], { ...dead, signal });
  };
  const worker = space.worker(job, handler, { deadlineMs: 200, onFailure });
  const reasons = metaOf(await advanceUntil(node, space.read(job, dead)))?.job?.reasons;
  t.deepEqual(reasons, ['the job has missed its deadline of 200 ms']);
  await worker.close();
  // The deadline is no error, which this limit would not allow.
  space.worker(job, handler, { deadlineMs: 200, maxErrors: 1, onDead });
  await space.write(['job']);
  t.deepEqual(await advanceUntil(node, space.take(ended)), ['ended', reasons?.[0]]);
});

test('a job that misses its deadline while it is ready is late, whatever finds it next [5.24]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.define('job', { key: 1, unique: true });
  await space.writeMany(
    ['taken', 'cancelled', 'replaced', 'debounced', 'transacted'].map((how) => ['job', how]),
  );
  const [isHeld, hold] = event();
  const release = async (_: unknown, claims: readonly Claim<unknown>[]): Promise<void> => {
    void first.close();
    await Promise.all(claims.map((claim) => claim.release()));
    hold();
  };
  const first = space.worker(job, release, { batch: 5, onDead, deadlineMs: 60_000 });
  await isHeld;
  await node.advance(61_000);
  t.is(await space.takeIfExists(['job', 'taken']), undefined);
  t.is(await space.transact((tx) => tx.cancel(['job', 'cancelled'])), 0);
  t.is(await space.cancel(['job', 'cancelled'], { reason: 'enough' }), 0);
  t.is(await space.transact((tx) => tx.takeIfExists(['job', 'transacted'])), undefined);
  await space.put(['job', 'replaced']);
  await space.put(['job', 'debounced'], { delayMs: 0 });
  space.worker(job, () => {}, { onDead: (_, __, { ending }) => [['ended', ending?.cause ?? '']] });
  while ((await space.count(job)) > 0);
  t.deepEqual(await space.readMany(ended), Array(5).fill(['ended', 'late']));
});

test('fair sharing keeps the place of a job that waits for a worker with onDead [5.27, 7.11]', async (t) => {
  const { space, changes } = await startHouse(t);
  await space.define('job', { key: 1, fair: true });
  await space.writeMany([1, 2, 3, 4, 5].map((number) => ['job', 'ann', number]));
  const [isHeld, hold] = event();
  const giveUp = async (_: unknown, claim: Claim<unknown>): Promise<void> => {
    void first.close();
    await claim.fail('no', { retry: false });
    hold();
  };
  const first = space.worker(job, giveUp, { onDead });
  await isHeld;
  t.deepEqual(await space.take(job), ['job', 'ann', 2]);
  // A split can undo the take of the first job, and the next take then passes over it (3.24).
  space.worker(job, () => never, { onDead, concurrency: changes() === 0 ? 1 : 5 });
  await space.read(['job', 'ann', 3], { states: ['claimed'], waitMs: Number.POSITIVE_INFINITY });
  // The next claim can be quicker than the commit of the result.
  await space.read(ended, { waitMs: Number.POSITIVE_INFINITY });
  t.deepEqual(await space.readMany(ended), [['ended', 'no']]);
});
