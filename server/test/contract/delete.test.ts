/** Deleting tuples in any state, against a real node (semantics 3.14, 5.17 and 5.18). */
import { once } from 'node:events';
import { setTimeout as pause } from 'node:timers/promises';
import { type Claim, t as m, TupletError } from '@tuplet/client';
import { type ClaimTokenInit, SessionService } from '@tuplet/proto/contract';
import test from 'ava';
import { methods } from '../gateway/client.ts';
import { template } from '../router/bench.ts';
import { advanceUntil, BareSession, ifExists, jobs, shareNodes, startHouse } from './house.ts';

shareNodes();

const all = { states: ['ready', 'claimed', 'delayed', 'dead'] } as const;
const job = ['job', m.any] as const;

/** Resolves with the reason when the claim's signal aborts. */
function aborted({ signal }: Claim<unknown>): Promise<unknown> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve(signal.reason);
    signal.addEventListener('abort', () => resolve(signal.reason));
  });
}

function versionOf({ id, token }: Claim<unknown>): ClaimTokenInit {
  return { tupleId: id, revision: token };
}

test('`delete` removes all matching tuples, whatever their state [5.17]', async (t) => {
  const { client } = await startHouse(t);
  await client.admin.createSpace('mail');
  await client.space('mail').define('mail', { key: 1, ordered: true });
  const space = client.space('mail');
  const events = space.notify(['job', m.rest], { kinds: ['deleted'] });
  await events.ready;
  await space.write(['job', 'failed']);
  await (await space.claim(job)).fail('no luck');
  await space.write(['job', 'dead']);
  await (await space.claim(job)).fail('no luck', { retry: false });
  await space.write(['job', 'claimed']);
  const claim = await space.claim(job);
  await space.write(['job', 'delayed'], { delayMs: 60_000 });
  await space.write(['job', 'ready']);
  await space.writeMany([1, 2, 3].map((n) => ['mail', 'ann', n]));
  t.is(await space.delete(['job', m.string], { states: ['dead'] }), 1);
  t.is(await space.delete(['job', m.string]), 4);
  t.is(await space.delete(['job', m.string]), 0);
  t.is(await space.delete(['mail', 'ann', m.atLeast(2)]), 2, 'also those that wait for their turn');
  t.deepEqual(await space.readMany([m.rest], all), [['mail', 'ann', 1]]);
  t.like(await t.throwsAsync(claim.complete([['result']])), { reason: 'CLAIM_LOST' });
  t.is(await space.count(undefined, all), 1);
  const names = new Set<unknown>();
  for await (const { tuple } of events) if (names.add(tuple[1]).size === 5) break;
  t.deepEqual([...names].sort(), ['claimed', 'dead', 'delayed', 'failed', 'ready']);
});

test('a worker stops at once if its tuple is deleted, and reports no failure [5.17, 5.18]', async (t) => {
  const { space, sdkClient } = await startHouse(t);
  const other = await sdkClient();
  const reasons: unknown[] = [];
  const worker = other.space('jobs').worker(
    job,
    async (_, claim) => {
      await space.write(['started']);
      reasons.push(await aborted(claim));
      claim.signal.throwIfAborted();
    },
    { onFailure: (error) => t.fail(String(error)) },
  );
  for (const reason of ['the order was withdrawn', undefined]) {
    await space.write(['job', 1]);
    await space.take(['started']);
    t.is(await space.delete(job, reason === undefined ? {} : { reason }), 1);
  }
  // The worker is free for the next tuple only after it has stopped.
  await space.write(['job', 2]);
  await space.take(['started']);
  await space.delete(job);
  await worker.close();
  t.like(reasons, [
    { reason: 'TUPLE_DELETED', message: 'the order was withdrawn' },
    { reason: 'TUPLE_DELETED', message: 'the tuple was deleted' },
    { reason: 'TUPLE_DELETED' },
  ]);
  t.true(reasons.every((reason) => reason instanceof TupletError));
  t.is(await space.count(undefined, all), 0);
});

test('a handler that ignores the deletion writes nothing, and has not failed [5.17]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job', 1]);
  const worker = space.worker(
    job,
    async () => {
      await space.delete(job, { reason: 'enough' });
      return [['result']];
    },
    { onFailure: (error) => t.fail(String(error)) },
  );
  while ((await space.count(undefined, all)) > 0) await new Promise(setImmediate);
  await worker.close();
  t.is(await space.count(undefined, all), 0);
});

test('the error of a lost claim says that the tuple was deleted, and why [5.18]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job', 1]);
  const claim = await space.claim(job);
  await space.delete(job, { reason: 'enough' });
  const error = await t.throwsAsync(claim.complete());
  t.like(error, { reason: 'CLAIM_LOST', cause: { reason: 'TUPLE_DELETED', message: 'enough' } });
  t.regex(error?.message ?? '', /^complete: the tuple was deleted: enough$/);
  t.like(claim.signal.reason, { message: 'enough' });
});

test('`delete` also accepts a single tuple, and then counts it if it existed [3.14, 5.17]', async (t) => {
  const { space } = await startHouse(t);
  const first = await space.write(['job', 1]);
  await space.write(['job', 1]);
  const claim = await space.claim(job);
  t.is(claim.id, first.id);
  t.is(await space.delete(first), 1);
  t.is(await space.delete(first), 0);
  t.is(await space.delete({ id: first.id }, { reason: 'again' }), 0);
  t.like(await t.throwsAsync(claim.complete()), { reason: 'CLAIM_LOST' });
  await space.write(['job', 1]);
  const read = (await space.readIfExists(job)) ?? [];
  t.is(await space.delete(read), 1, 'only this one, although the other is equal');
  t.is(await space.count(job), 1);
  const taken = await space.take(job);
  t.is(await space.delete(taken), 0);
  t.is(await space.delete([...taken]), 0, 'a copy is a template');
});

test('without `delete`, Cancel leaves a claimed tuple to its worker [3.14]', async (t) => {
  const { bare, space } = await startHouse(t);
  const { id: tupleId } = await space.write(['job', 1]);
  const claim = await space.claim(job);
  const watch = () => bare.failure(methods.watchClaim, { space: jobs, claim: versionOf(claim) });
  const request = { space: jobs, tupleId, reason: 'x'.repeat(600) };
  const message = 'x'.repeat(500);
  t.true((await bare.call(methods.cancel, request)).cancelled);
  t.like(await watch(), { reason: 'JOB_CANCELLED', message });
  t.is(await space.count(job, { states: ['claimed'] }), 1);
  t.true((await bare.call(methods.cancel, { ...request, delete: true })).cancelled);
  t.like(await watch(), { reason: 'TUPLE_DELETED', message });
});

test('WatchClaim waits until a claim has ended [5.18]', async (t) => {
  const { bare, client, node, space } = await startHouse(t);
  await space.write(['job', 1]);
  const first = await space.claim(job);
  const request = { space: jobs, claim: versionOf(first) };
  t.deepEqual(await bare.call(methods.watchClaim, { ...request, wait: ifExists }), {});
  const short = bare.call(methods.watchClaim, { ...request, wait: { seconds: 1 } });
  t.deepEqual(await advanceUntil(node, short), {}, 'the wait ends before the claim');
  const released = bare.failure(methods.watchClaim, request);
  await first.release();
  t.is((await released).reason, 'CLAIM_LOST');
  t.is((await bare.failure(methods.watchClaim, request)).reason, 'CLAIM_LOST');
  const second = await space.claim(job, { claimTimeoutMs: 60_000 });
  const late = bare.failure(methods.watchClaim, { space: jobs, claim: versionOf(second) });
  await node.advance(60_200);
  t.is((await late).reason, 'CLAIM_LOST');
  await client.admin.createSpace('other');
  const third = await space.claim(job);
  const elsewhere = { space: 'other', claim: versionOf(third) };
  await space.delete(job, { reason: 'a secret' });
  t.is((await bare.failure(methods.watchClaim, elsewhere)).reason, 'CLAIM_LOST');
});

test('deletes that wait in one space do not keep out those of another [5.29]', async (t) => {
  const { bare, client, space } = await startHouse(t);
  await space.write(['account', 5]);
  // A tuple that is taken and not acknowledged makes them wait.
  const session = await BareSession.open(bare);
  const take = { space: jobs, template: template('account', 5), operation: session.operation(1) };
  await bare.call(methods.take, take);
  const deletes = Array.from({ length: 256 }, () => space.delete([m.any, 5]));
  await client.admin.createSpace('other');
  t.is(await client.space('other').delete([m.rest], { timeoutMs: 30_000 }), 0);
  await bare.call(SessionService.methods.closeSession, { sessionId: session.id });
  await Promise.all(deletes);
});

test('a delete leaves nothing of a pipeline that runs in several partitions [5.29]', async (t) => {
  const { space } = await startHouse(t);
  const tags = ['a', 'b', 'c', 'd', 'e'];
  for (const [at, tag] of tags.entries()) {
    const next = tags[(at + 1) % tags.length] as string;
    space.worker([tag, m.int], ([, tenant]) => [[next, tenant]], {
      concurrency: 8,
      onFailure() {},
    });
  }
  for (let tenant = 0; tenant < 10; tenant += 1) {
    await space.writeMany(Array.from({ length: 40 }, () => ['a', tenant]));
    await space.read(['c', tenant], { waitMs: Number.POSITIVE_INFINITY });
    t.is(await space.delete([m.string, tenant]), 40);
    t.is(await space.count([m.string, tenant]), 0);
  }
});

test('a worker notices the deletion of a job whose handler hangs without using its signal [5.18]', async (t) => {
  const { space } = await startHouse(t);
  await space.write(['job', 1]);
  const hanging = new AbortController();
  const claim = await new Promise<Claim<unknown>>((begun) => {
    space.worker(
      job,
      async (_, its) => {
        begun(its);
        await once(hanging.signal, 'abort');
      },
      { onFailure: () => {} },
    );
  });
  await space.delete(job);
  while (!claim.isLost) await pause(20);
  hanging.abort();
  t.like(claim.signal.reason, { reason: 'TUPLE_DELETED' });
});
