/** Quotas of spaces over a real node (semantics 10.10 and 10.11). */

import { t as m, metaOf, TupletError } from '@tuplet/client';
import { TupleSpaceService } from '@tuplet/proto/contract';
import test, { type ExecutionContext } from 'ava';
import { template, tuple } from '../router/bench.ts';
import { advanceUntil, BareSession, exactQuotas, type House, jobs, startHouse } from './house.ts';

const { methods } = TupleSpaceService;

async function limited(
  t: ExecutionContext,
  quotas: Parameters<House['client']['admin']['setSpaceQuotas']>[1],
): Promise<House> {
  const house = await startHouse(t, exactQuotas);
  await house.client.admin.setSpaceQuotas('jobs', quotas);
  return house;
}

async function isFull(t: ExecutionContext, call: Promise<unknown>, message: RegExp): Promise<void> {
  const error = await t.throwsAsync(call, { instanceOf: TupletError, message });
  t.like(error, { reason: 'SPACE_FULL', code: 'RESOURCE_EXHAUSTED', retryable: false });
}

test('a full space rejects writes and changes nothing, until a take makes room [10.10]', async (t) => {
  const { client, space } = await limited(t, { maxTuples: 3 });
  // They arrive together, so the quota must count entries in flight.
  const writes = await Promise.allSettled(
    [1, 2, 3, 4, 5].map((each) => space.write(['job', each])),
  );
  t.is(writes.filter(({ status }) => status === 'fulfilled').length, 3);
  const told =
    /space jobs is full: it has 3 tuples, and 1 more would exceed its quota of 3; take tuples, or raise the quota with `tuplet space set jobs --max-tuples NUMBER`/;
  await isFull(t, space.write(['job', 6]), told);
  await isFull(
    t,
    space.transact((tx) => tx.write(['new', 1])),
    /quota of 3/,
  );
  await space.take(['job', m.int]);
  const two = space.writeMany([
    ['job', 7],
    ['job', 8],
  ]);
  await isFull(t, two, /has 2 tuples, and 2 more would exceed its quota of 3/);
  t.is(await space.count(), 2);
  await space.write(['job', 9]);
  await client.admin.setSpaceQuotas('jobs', { maxTuples: 4 });
  await space.write(['job', 10]);
  t.is(await space.count(), 4);
});

test('if only some of many tuples fit, writeMany writes none [3.2]', async (t) => {
  const needsOneNode = 'simultaneous writes at two leaders can exceed a quota (semantics 10.11)';
  const { client, space } = await startHouse(t, { needsOneNode });
  await client.admin.setSpaceQuotas('jobs', { maxTuples: 3 });
  await space.write(['old']);
  // Both tags fit alone, but not together. They belong to different partitions.
  const jobs = [
    ['mail', 1],
    ['page', 1],
    ['page', 2],
  ] as const;
  const error = await t.throwsAsync(space.writeMany(jobs), { instanceOf: TupletError });
  t.like(error, { reason: 'SPACE_FULL', definite: true, retryable: false });
  t.is(await space.count(), 1);
});

test('a writeMany for several partitions passes although it uses up the rate of writes [10.10]', async (t) => {
  const { client, space } = await startHouse(t);
  await client.admin.setSpaceQuotas('jobs', { maxWriteRate: 2 });
  const tuples = Array.from({ length: 40 }, (_, at) => [`tag ${at % 8}`, at]);
  t.is((await space.writeMany(tuples, { timeoutMs: 5_000 })).length, 40);
});

test('in a full space, workers can return results, and tuples can be changed [10.10, 10.11]', async (t) => {
  const { node, space } = await limited(t, { maxTuples: 2, maxBytes: 60 });
  await space.write(['job', 1]);
  await space.write(['job', 2]);
  await space.transact(async (tx) => tx.write(['job', (await tx.take(['job', 2]))[1] + 1]));
  await space.increment(['job', 3], 1, 1);
  const results = [1, 2, 3].map((each) => ['done', each]);
  await (await space.claim(['job', 1])).complete(results);
  const claim = await space.claim(['job', 4]);
  await isFull(
    t,
    claim.complete(results),
    /has 4 tuples, and 2 more would exceed its quota of 2 and the reserve/,
  );
  t.false(claim.isSettled);
  await claim.release();
  await (await space.claim(['job', 4])).fail('no luck');
  await node.advance(2_000);
  await (await space.claim(['job', 4])).complete([['done', 4]]);
  await isFull(t, space.write(['job', 6]), /has 4 tuples, and 1 more would exceed its quota of 2/);
  for (let each = 0; each < 3; each += 1) await space.take(['done', m.any]);
  await space.write(['job', 6]);
});

test('results cannot exceed twice the quota of bytes, and puts not the quota [10.10]', async (t) => {
  const { space } = await limited(t, { maxBytes: 2_000 });
  const large = 'x'.repeat(900);
  await space.define('job', { key: 1, unique: true });
  for (let job = 1; job <= 8; job += 1) await space.write(['job', job]);
  for (let job = 1; job <= 4; job += 1)
    await (await space.claim(['job', job])).complete([['done', large]]);
  const told =
    /has \d+ bytes, and \d+ more would exceed its quota of 2000 and the reserve of the same size; take tuples, or/;
  const claim = await space.claim(['job', 5]);
  await isFull(t, claim.complete([['done', large]]), told);
  await isFull(t, space.put(['job', 6, large]), /would exceed its quota of 2000/);
  await space.transact(async (tx) => tx.write(await tx.take(['done', large])));
  await space.take(['done', m.any]);
  await claim.complete([['done', large]]);
});

test('a worker keeps results that have no room, keeps the order, and runs no job twice [10.4]', async (t) => {
  const { space, node } = await limited(t, { maxBytes: 2_000 });
  const large = 'x'.repeat(1_900);
  for (let job = 1; job <= 5; job += 1) await space.write(['job', job]);
  const runs: number[] = [];
  const failures: unknown[] = [];
  const worker = space.worker(
    ['job', m.int],
    ([, job]) => {
      runs.push(job);
      // Another partition would reject it later, when more jobs have begun.
      return [['job', large]];
    },
    { onFailure: (error) => void failures.push(error) },
  );
  t.teardown(() => worker.close());
  const count = (state: 'ready' | 'claimed'): Promise<number> =>
    space.count(['job', m.int], { states: [state] });
  // The third job has to wait. The fourth one can begin before the worker knows that.
  while (runs.length < 3) await count('ready');
  await node.advance(3_000);
  t.true((await count('ready')) >= 1);
  for (let job = 1; job <= 5; job += 1) await space.take(['job', m.string]);
  t.deepEqual([runs, failures], [[1, 2, 3, 4, 5], []]);
});

test('large results that are in flight together count towards a quota of bytes [10.10]', async (t) => {
  const { space } = await limited(t, { maxBytes: 10_000 });
  await space.writeMany(Array.from({ length: 30 }, (_, job) => ['job', job]));
  const claims = await Promise.all(Array.from({ length: 30 }, () => space.claim(['job', m.int])));
  await Promise.allSettled(claims.map((claim) => claim.complete([['out', 'x'.repeat(3_000)]])));
  t.is(await space.count(['out', m.string]), 6);
});

test('a quota of bytes counts no tuples that were taken [10.10]', async (t) => {
  const { space } = await limited(t, { maxBytes: 1_100 });
  for (let round = 0; round < 20; round += 1) {
    await space.write(['blob', 'x'.repeat(1_000)]);
    await space.take(['blob', m.string]);
  }
  await space.write(['blob', 'x'.repeat(1_000)]);
  await isFull(t, space.write(['blob', 'x'.repeat(1_000)]), /--max-bytes/);
});

test('tuples that a client takes and never acknowledges cannot fill the server [10.10]', async (t) => {
  const { space, bare } = await limited(t, { maxTuples: 2 });
  const session = await BareSession.open(bare);
  for (let job = 1; job <= 4; job += 1) {
    await space.write(['job', job]);
    const operation = session.operation(job);
    await bare.call(methods.take, { space: jobs, template: template('job', job), operation });
  }
  const told = /has 0 tuples and 4 that were taken but not acknowledged, and 1 more would exceed/;
  await isFull(t, space.write(['job', 5]), told);
});

test('more tuples than twice the quota are not worth a retry, also for a worker [10.10]', async (t) => {
  const { space } = await limited(t, { maxTuples: 2 });
  await space.write(['job', 1]);
  const failures: string[] = [];
  const isDone = new Promise<void>((resolve) => {
    const onFailure = (error: unknown): void => {
      failures.push((error as TupletError).reason);
      resolve();
    };
    const results = [1, 2, 3, 4, 5, 6].map((each) => ['result', each]);
    const worker = space.worker(['job', m.int], () => results, { onFailure });
    t.teardown(() => worker.close());
  });
  await isDone;
  t.deepEqual(failures, ['REQUEST_TOO_LARGE']);
  const [job] = await space.readMany([m.rest], { states: ['dead'], min: 1 });
  t.is(metaOf(job ?? [])?.failures, 1);
});

test('writes beyond the rate are rejected, and the SDK repeats them [10.10]', async (t) => {
  const { node, client, space, bare } = await limited(t, { maxWriteRate: 2 });
  const write = { space: jobs, items: [{ tuple: tuple('bare', 1) }] };
  const rejected = async (): Promise<void> => {
    const { reason, message } = await bare.failure(methods.write, write);
    t.is(reason, 'WRITE_RATE');
    t.regex(message, /^space jobs has reached its quota of 2 writes per second; /);
  };
  await space.write(['job', 1]);
  await space.write(['job', 2]);
  await rejected();
  const late = space.write(['job', 3], { timeoutMs: 60_000 });
  await node.advance(500);
  await late;
  // A large batch is accepted whole. The writes after it wait until the average is right again.
  await node.advance(500);
  await space.writeMany([1, 2, 3, 4, 5, 6].map((each) => ['batch', each]));
  await node.advance(2_000);
  await rejected();
  await node.advance(1_000);
  await bare.call(methods.write, write);
  t.like(await client.admin.describeSpace('jobs'), { maxTuples: 0, maxBytes: 0, maxWriteRate: 2 });
});

test('quotas survive a restart, and invalid ones are rejected with value and limits [10.10]', async (t) => {
  const first = await startHouse(t);
  const { admin } = first.client;
  await admin.createSpace('inbox', { maxTuples: 1 });
  await first.client.space('inbox').write(['job', 1]);
  await first.client.close();
  await first.node.close();
  const { client } = await startHouse(t, { disk: first.node.disk });
  await isFull(t, client.space('inbox').write(['job', 2]), /quota of 1/);
  for (const maxTuples of [-1, 1.5, '5' as never])
    await t.throwsAsync(client.admin.setSpaceQuotas('inbox', { maxTuples }), {
      message: /maxTuples must be a whole number from 0 to 9007199254740991, got/,
    });
  const missing = client.admin.setSpaceQuotas('none', { maxTuples: 1 });
  t.like(await t.throwsAsync(missing), { reason: 'SPACE_NOT_FOUND' });
});

test('simultaneous changes of different quotas all apply [10.10]', async (t) => {
  const { client } = await limited(t, { maxWriteRate: 9 });
  const changes = [{ maxTuples: 5 }, { maxBytes: 1_000 }, { maxReaderBytes: 2 ** 16 }];
  await Promise.all(changes.map((change) => client.admin.setSpaceQuotas('jobs', change)));
  t.like(await client.admin.describeSpace('jobs'), {
    maxTuples: 5,
    maxBytes: 1_000,
    maxWriteRate: 9,
    maxReaderBytes: 2 ** 16,
  });
});

test('a transaction that exceeds the quota changes nothing in any partition [10.10, 15.1]', async (t) => {
  const { node, client, space } = await startHouse(t);
  const tags = ['a', 'b', 'c', 'd', 'e', 'f'];
  await space.writeMany(tags.map((tag) => [tag, 'x'.repeat(1_000)]));
  await client.admin.setSpaceQuotas('jobs', { maxBytes: 3_000 });
  await node.advance(2_000);
  const change = (taken: readonly string[]): Promise<void> =>
    space.transact(async (tx) => {
      for (const tag of taken) await tx.take([tag, m.string]);
      tx.write(['a', 'x'.repeat(2_500)]);
    });
  await isFull(t, advanceUntil(node, change(['b', 'c'])), /space jobs is full/);
  t.is(await space.count(), 6);
  await advanceUntil(node, change(tags));
  t.is(await space.count(), 1);
});

for (const quotas of [{ maxTuples: 17 }, { maxBytes: 17_000 }])
  test(`tuples that a transaction replaces count once for ${Object.keys(quotas)} [10.10]`, async (t) => {
    const { node, client, space } = await startHouse(t);
    const [large, ids] = ['x'.repeat(1_000), [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]];
    await space.writeMany(ids.map((id) => ['old', id, large]));
    await client.admin.setSpaceQuotas('jobs', quotas);
    await node.advance(2_000);
    for (const tag of ['a', 'b', 'c', 'd', 'e', 'f']) {
      const change = space.transact(async (tx) => {
        tx.write([tag]);
        for (const id of ids) tx.write(await tx.take(['old', id, m.string]));
      });
      await advanceUntil(node, change);
    }
    t.is(await space.count(), 16);
  });

test('a job can be replaced by a result in another partition, however full its space is [10.10]', async (t) => {
  const { node, client, space } = await startHouse(t);
  const tags = ['a', 'b', 'c', 'd', 'e', 'f'];
  await space.writeMany(tags.map(() => ['job', 'x'.repeat(100)]));
  await client.admin.setSpaceQuotas('jobs', { maxTuples: 1, maxBytes: 100 });
  await node.advance(2_000);
  for (const tag of tags)
    await (await space.claim(['job', m.string])).complete([[tag, 'x'.repeat(50)]]);
  t.deepEqual([await space.count(), await space.count(['job', m.string])], [6, 0]);
});
