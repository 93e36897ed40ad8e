/** Long work that continues where it stopped: saved progress and steps (semantics 5.20, 5.21 and 15.9). */

import { on } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type Claim, float, t as m, metaOf, type Space } from '@tuplet/client';
import { decodeValue, encodeValue, partitionOfId } from '@tuplet/proto';
import test, { type ExecutionContext } from 'ava';
import { methods } from '../gateway/client.ts';
import { any, template, tuple } from '../router/bench.ts';
import { BareSession, commitOf, ifExists, jobs, startHouse } from './house.ts';

const job = ['job', m.rest] as const;

/** Claims the tuple again after its worker has failed or released it. */
async function retried(space: Space, claim: Claim<unknown>, how?: string): Promise<Claim> {
  if (how === undefined) await claim.release();
  else await claim.fail(how, { retryInMs: 0 });
  return await space.claim(job);
}

/** Saves progress in the job itself. Its tag must have a unique key. */
function save(claim: Claim<unknown>, page: number): Promise<void> {
  return claim.transact(`page ${page}`, (tx) => tx.put(['job', 'a', page]));
}

test('saved progress is the new content of the tuple, and the claim continues [15.6, 15.9]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.define('job', { key: 1, unique: true });
  await space.write(['job', 'a', 1]);
  const claim = await space.claim(job, { claimTimeoutMs: 60_000 });
  await save(claim, 2);
  await save(claim, 3);
  const [saved] = await space.readMany(job, { states: ['claimed'] });
  t.deepEqual(saved, ['job', 'a', 3]);
  t.like(metaOf(saved), { id: claim.id, revision: claim.token });
  await node.advance(60_200);
  const next = await space.claim(job);
  t.deepEqual(next.tuple, ['job', 'a', 3]);
  t.is(next.crashes, 1);
  await t.throwsAsync(save(claim, 4), { message: /the claim has ended/ });
  t.true(claim.isLost);
  t.true(next.steps.has('page 2') && next.steps.has('page 3'));
  await save(next, 5);
  await next.complete([['done']]);
  t.is(await space.count(job, { states: ['ready', 'claimed', 'delayed'] }), 0);
});

test('a worker that has lost its claim cannot save, even if the tuple is free again [5.7, 15.9]', async (t) => {
  const { space, bare } = await startHouse(t);
  await space.define('job', { key: 1, unique: true });
  await space.write(['job', 'a', 1]);
  const claim = await space.claim(job);
  await save(claim, 2);
  await claim.release();
  const step = { claim: { tupleId: claim.id, revision: claim.token }, step: { name: 'late' } };
  const late = commitOf(
    { kind: 'saveStep', value: step },
    { kind: 'put', value: { tuple: tuple('job', 'a', 3) } },
  );
  t.is((await bare.failure(methods.commit, late)).reason, 'CLAIM_LOST');
  t.deepEqual(await space.readIfExists(job), ['job', 'a', 2]);
});

test('a retry skips finished steps and gets their results [5.20]', async (t) => {
  const { node, space } = await startHouse(t);
  await space.write(['job', 1]);
  const keys: string[] = [];
  const results = [
    undefined,
    null,
    7,
    { id: 'pay_1', parts: [1.5, 'x'], at: new Date(5), none: undefined },
    float(2),
    2n ** 60n,
  ];
  const work = async (claim: Claim): Promise<unknown[]> => {
    const all: unknown[] = [];
    for (const [at, result] of results.entries())
      all.push(
        await claim.step(`step ${at}`, (key) => {
          keys.push(key);
          return result;
        }),
      );
    return all;
  };
  let claim: Claim = await space.claim(job, { claimTimeoutMs: 60_000 });
  const first = await work(claim);
  await node.advance(60_200);
  claim = await space.claim(job);
  t.deepEqual(await work(claim), first);
  t.is(first[0], undefined);
  t.like(first[3], { id: 'pay_1', parts: [1.5, 'x'] });
  t.deepEqual(first.slice(4), [2, 2n ** 60n]);
  claim = await retried(space, claim, 'no luck');
  claim = await retried(space, claim);
  t.deepEqual(await work(claim), first);
  t.is(keys.length, results.length);
  t.is(new Set(keys).size, results.length);
  t.regex(keys[0] ?? '', /^[\w-]+%200$/);
  const seen = await space.readIfExists(job, { states: ['claimed'] });
  t.like(metaOf(seen)?.job?.steps[2], { name: 'step 2', result: 7 });
  await claim.complete([['job', 1]]);
  t.is(metaOf((await space.claim(job)).tuple)?.job, undefined);
});

test('a step that has failed runs again, with the same key [5.20]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job', 1]);
  const keys: string[] = [];
  const broken = new Error('no answer');
  const charge = (claim: Claim): Promise<string> =>
    claim.step('charge', (key) => {
      keys.push(key);
      if (keys.length < 4) throw broken;
      return 'paid';
    });
  let claim: Claim = await space.claim(job);
  for (let attempt = 0; attempt < 2; attempt += 1) t.is(await t.throwsAsync(charge(claim)), broken);
  claim = await retried(space, claim, 'no answer');
  t.is(await t.throwsAsync(charge(claim)), broken);
  claim = await retried(space, claim, 'no answer');
  t.is(await charge(claim), 'paid');
  t.is(new Set(keys).size, 1);
});

/** Work whose step `ship` fails at first. Returns the steps that have run. */
async function runTwice(
  t: ExecutionContext,
  handle: (step: (name: string) => Promise<void>) => Promise<unknown>,
): Promise<string[]> {
  const { space } = await startHouse(t);
  await space.write(['job', 1]);
  const ran: string[] = [];
  const attempt = (claim: Claim): Promise<unknown> =>
    handle((name) =>
      claim.step(name, async () => {
        await nextTurn();
        ran.push(name);
        if (name === 'ship' && !ran.includes('|')) throw new Error('no answer');
      }),
    );
  const claim = await space.claim(job);
  await t.throwsAsync(attempt(claim), { message: /no answer/ });
  ran.push('|');
  await attempt(await retried(space, claim, 'no answer'));
  return ran;
}

test('a step that failed once succeeds in a retry, although other steps continued beside it [5.21]', async (t) => {
  const ran = await runTwice(t, async (step) => {
    const branches = [step('ship'), step('mail').then(() => step('print'))];
    for (const end of await Promise.allSettled(branches))
      if (end.status === 'rejected') throw end.reason;
  });
  t.deepEqual(ran, ['ship', 'mail', '|', 'ship', 'print']);
});

test('a handler cannot undo earlier steps for a step that a retry would repeat [5.21]', async (t) => {
  const ran = await runTwice(t, async (step) => {
    await step('charge');
    try {
      await step('ship');
    } catch {
      const refund = step('refund');
      const message =
        /step "refund" cannot begin, because step "ship" has failed .*: no answer; to continue without "ship", let its function return/;
      t.like(await t.throwsAsync(refund, { message }), { reason: 'STEP_FAILED' });
      await refund;
    }
  });
  t.deepEqual(ran, ['charge', 'ship', '|', 'ship']);
});

test('a handler can repeat a failed step, and steps within it, before it continues [5.21]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job', 1]);
  const claim = await space.claim(job);
  let left = 3;
  const send = (): Promise<string> =>
    claim.step('send', async () => {
      await claim.step('connect', () => {
        left -= 1;
        if (left > 0) throw new Error('no answer');
      });
      return 'sent';
    });
  await t.throwsAsync(send(), { message: 'no answer' });
  await t.throwsAsync(
    claim.step('note', () => {}),
    { message: /has failed/ },
  );
  await t.throwsAsync(send(), { message: 'no answer' });
  t.is(await send(), 'sent');
  await claim.step('note', () => {});
});

test('a step that cannot be stored makes the tuple dead, and the error says how to fix it [5.20]', async (t) => {
  const { space } = await startHouse(t);
  const bad: readonly ((claim: Claim) => Promise<unknown>)[] = [
    (claim) => claim.step('page', () => new Map() as never),
    (claim) => claim.step('file', () => 'x'.repeat(300_000)),
    async (claim) => {
      await claim.step('mail', () => {});
      await claim.step('mail', () => {});
    },
    (claim) => claim.step('', () => {}),
  ];
  const handle = ([, n]: ['job', number], claim: Claim): Promise<void> =>
    bad[n]?.(claim).then(() => {}) ?? Promise.resolve();
  const worker = space.worker(['job', m.int], handle as never, { onFailure: () => {} });
  const reasons: string[] = [];
  for (const n of bad.keys()) {
    await space.write(['job', n]);
    const dead = await space.read(['job', n], { states: ['dead'], waitMs: 60_000 });
    reasons.push(metaOf(dead)?.job?.reasons.join() ?? '');
  }
  await worker.close();
  t.regex(reasons[0] ?? '', /step: cannot store an instance of Map; use a plain object/);
  t.regex(reasons[1] ?? '', /step "file", .* limit 262144; return less/);
  t.regex(reasons[2] ?? '', /has already run step "mail": give each step its own name/);
  t.regex(reasons[3] ?? '', /name must be a text of 1 to 200 characters/);
});

test('a job is dead if its handler does not await a step, and the process continues [5.20]', async (t) => {
  const { space } = await startHouse(t);
  const isDead = (n: number) => space.read(['job', n], { states: ['dead'], waitMs: 60_000 });
  const twoSteps = async (claim: Claim): Promise<void> => {
    await claim.step('charge', () => 'paid');
    await claim.step('ship', () => t.fail('the job has ended'));
  };
  const options = { onFailure: () => {} };
  await using _single = space.worker(['job', 1], (_, claim) => void twoSteps(claim), options);
  await using _batch = space.worker(
    ['job', m.atLeast(2)],
    (jobs, _, batch) => void batch.step('embed', () => jobs.map(() => 1)),
    { ...options, batch: 2 },
  );
  await space.writeMany([1, 2, 3].map((n) => ['job', n]));
  for (const n of [1, 2, 3])
    t.regex(metaOf(await isDead(n))?.job?.reasons.join() ?? '', /await each step/);
});

test('a handler that does not await a wait is reported, whenever it returns [5.32, 5.35]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job', 0]);
  const error = await new Promise((onFailure) => {
    const handle = (_: unknown, claim: Claim) => void claim.waitFor('approval', ['approval', 0]);
    const worker = space.worker(['job', 0], handle, { onFailure });
    t.teardown(() => worker.close());
  });
  t.regex(String(error), /await each step, sleep and waitFor/);
  await space.write(['job', 1]);
  await using _ = space.worker(['job', 1], async (_, claim) => {
    void claim.waitFor('approval', ['approval', 1]);
    await space.read(['job', 1], { states: ['waiting'], waitMs: 60_000 });
    await space.count();
  });
  for await (const [warning] of on(process, 'warning'))
    if (/has continued after its job began to wait/.test(warning.message)) break;
});

test('parallel steps can store 256 KiB together, and a later one replaces its name [5.20]', async (t) => {
  const { space, bare } = await startHouse(t);
  await space.write(['job', 1]);
  const claim = await space.claim(job);
  const steps = [1, 2, 3, 4].map((n) => claim.step(`s${n}`, () => 'x'.repeat(100_000)));
  const ended = await Promise.allSettled(steps);
  t.is(ended.filter(({ status }) => status === 'fulfilled').length, 2);
  const version = { tupleId: claim.id, revision: claim.token };
  const session = await BareSession.open(bare);
  for (const [at, value] of [1, 2].entries())
    await bare.call(methods.settle, {
      space: jobs,
      operation: session.operation(at + 1),
      settlement: {
        claim: version,
        action: { kind: 'step', value: { name: 'n', result: encodeValue(value) } },
      },
    });
  await claim.release();
  const request = { space: jobs, template: template('job', any), wait: ifExists };
  const { found } = await bare.call(methods.take, {
    ...request,
    claimOptions: { timeout: { seconds: 5, nanos: 0 } },
  });
  t.is(found[0]?.job?.steps.length, 3);
  t.is(found[0]?.job?.steps.at(-1)?.name, 'n');
  t.is(decodeValue(found[0]?.job?.steps.at(-1)?.result ?? new Uint8Array()), 2);
});

test('reads and streams of several partitions count steps towards the size of a message [1.20]', async (t) => {
  const { space } = await startHouse(t, { partitions: 16 });
  // One job in each partition, so that no partition alone has too much.
  const partitions = new Set<number | undefined>();
  for (let at = 0; partitions.size < 16; at += 1) {
    await space.write([`job ${at}`]);
    const claim = await space.claim([`job ${at}`]);
    const partition = partitionOfId(claim.id);
    if (partitions.has(partition)) await claim.complete();
    else await claim.step('large', () => new Uint8Array(250_000));
    partitions.add(partition);
  }
  const states = ['claimed'] as const;
  const failure = await t.throwsAsync(space.readMany([m.string], { states }));
  t.like(failure, { reason: 'REQUEST_TOO_LARGE' });
  let count = 0;
  for await (const { kind } of space.notify([m.string], { from: 'all' })) {
    if (kind === 'synced') break;
    count += 1;
  }
  t.is(count, 16);
});

test('a step rejects options instead of ignoring them [5.20]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job']);
  const claim = await space.claim(['job']);
  // @ts-expect-error: only JavaScript can pass them.
  const step = claim.step('call', () => 1, { rate: '1/s' });
  await t.throwsAsync(step, { message: /a step has none/ });
});
