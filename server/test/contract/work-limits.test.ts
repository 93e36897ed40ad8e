/** Small requests that would cause much work, or a large log entry (semantics 10.15). */
import { once } from 'node:events';
import { t as m, metaOf } from '@tuplet/client';
import { encodeTemplate, encodeTuple, matching } from '@tuplet/proto';
import { TupleSpaceService, TupleState } from '@tuplet/proto/contract';
import test from 'ava';
import { advanceUntil, type House, startHouse } from './house.ts';

const { settleMany, take, writeMany } = TupleSpaceService.methods;

const wideRecord = new Map(Array.from({ length: 60_000 }, (_, at) => [`${at}`, 1])).set('z', 1);
/** What `matching` counts for finding the key `z` in it. */
const wideKeyBytes = 8 * wideRecord.size;

test('thousands of claimed versions keep a key from becoming unique, and nothing else [7.3]', async (t) => {
  const { space } = await startHouse(t);
  for (const batch of [1, 2, 3, 4]) {
    const doc = ['doc', 1, batch] as const;
    await space.writeMany(new Array(1_000).fill(doc));
    await space.claimMany(doc, 1_000);
    await space.write(doc, { replaces: doc });
    await space.cancel(doc, { states: ['delayed'] });
  }
  await t.throwsAsync(space.define('doc', { key: 1, unique: true }), {
    message: /several tuples have the key 1/,
  });
});

test('small results cannot replace any number of large records in one step [10.15]', async (t) => {
  const { space } = await startHouse(t, { partitions: 1 });
  const keys = Array.from({ length: 20 }, (_, key) => key);
  await space.define('doc', { key: 1, unique: true });
  for (const key of keys) await space.put(['doc', key, new Uint8Array(1_000_000)]);
  await space.write(['job']);
  const claim = await space.claim(['job']);
  await t.throwsAsync(claim.complete(keys.map((key) => ['doc', key, 'small'])), {
    message: /would touch at least \d+ bytes .* limit 16777216/,
  });
  t.is(await space.count(['doc', m.int, m.bytes]), 20);
});

test('a get counts the work of each key, even if the key is repeated [10.15]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('doc', { key: 1, unique: true });
  await space.put(['doc', 1, new Uint8Array(1_000_000)]);
  await t.throwsAsync(space.getMany('doc', new Array(100).fill(1)), { message: /would touch/ });
});

test('the last search of a wait pauses between the tuples that other jobs have [5.32]', async (t) => {
  const { node, space } = await startHouse(t, { partitions: 1 });
  for (let held = 0; held < 12; held += 1) {
    await space.writeMany([['job'], ['list', new Array(200_000).fill(1), 0]]);
    await (await space.claim(['job'])).take(['list', m.rest]);
  }
  await space.write(['order']);
  const comparedByTurn = [];
  let isDone = false;
  space.worker(['order'], async (_, claim) => {
    await claim.waitFor('list', ['list', m.listOf(m.int), m.string], { timeoutMs: 0 });
    return [['done']];
  });
  const done = advanceUntil(node, space.take(['done'])).then(() => (isDone = true));
  while (!isDone) {
    const before = matching.bytes;
    await new Promise(setImmediate);
    comparedByTurn.push(matching.bytes - before);
  }
  await done;
  t.true(
    Math.max(...new Set(comparedByTurn)) < comparedByTurn.reduce((sum, each) => sum + each) / 2,
  );
});

/** Imports jobs whose `onDead` has failed, all with one unique key. Returns the items that revive them. */
async function importDeadVersions({ space, bare }: House, tuple: Uint8Array, count: number) {
  await space.define('doc', { key: 1, unique: true });
  const job = { canEnd: true, ending: { cause: 2, reason: 'failed' } } as const;
  const atOnce = count < 100 ? 1 : 100;
  const items = new Array(atOnce).fill({
    tuple,
    original: { state: TupleState.DEAD, failures: 1, job },
  });
  for (let at = 0; at < count; at += atOnce)
    await bare.call(writeMany, { space: { name: space.name }, items });
  const dead = [];
  for await (const each of space.readEach(['doc', m.rest], { states: ['dead'] })) dead.push(each);
  return dead.map(metaOf).map((meta) => ({
    claim: { tupleId: meta?.id, revision: meta?.revision },
    outcome: { kind: 'release', value: {} } as const,
  }));
}

test('a key stays usable however many of its dead versions are revived [7.3]', async (t) => {
  const house = await startHouse(t, { partitions: 1 });
  const { space, bare } = house;
  const large = encodeTuple(['doc', 1, new Uint8Array(500_000)]);
  for (const revival of await importDeadVersions(house, large, 40))
    await bare.call(settleMany, { space: { name: space.name }, items: [revival] });
  await space.put(['doc', 1, 'new']);
  t.deepEqual(await space.get('doc', 1), ['doc', 1, 'new']);
  t.is(await space.count(['doc', 1, m.bytes], { states: ['ready'] }), 40);
});

test('a get pays for the dead jobs that it passes over [10.15]', async (t) => {
  const house = await startHouse(t, { partitions: 1 });
  await importDeadVersions(house, encodeTuple(['doc', 1]), 200);
  t.is(await house.space.get('doc', 1), undefined);
  await t.throwsAsync(house.space.getMany('doc', new Array(1_000).fill(1)), {
    message: /would touch/,
  });
});

test('a delete removes all revived versions of its key [7.4]', async (t) => {
  const house = await startHouse(t, { partitions: 1 });
  const { space, bare } = house;
  const items = await importDeadVersions(house, encodeTuple(['doc', 1]), 10);
  await bare.call(settleMany, { space: { name: space.name }, items });
  await space.write(['doc', 1], { replaces: ['doc', 1] });
  t.true(await space.delete('doc', 1));
  t.is(await space.count(['doc', 1], { states: ['ready', 'delayed'] }), 0);
});

test('a new tuple waits for a running version, however many stopped ones came in between [7.5]', async (t) => {
  const { space } = await startHouse(t, { partitions: 1 });
  await space.define('doc', { key: 1, unique: true });
  const doc = ['doc', 1, m.int] as const;
  await space.write(['doc', 1, 0]);
  const running = await space.claim(doc);
  const undo = new AbortController();
  const onDead = async () => void (await once(undo.signal, 'abort'));
  const worker = space.worker(doc, () => {}, { onDead, concurrency: 8 });
  for (let version = 1; version <= 6; version += 1) {
    await space.write(['doc', 1, version], { replaces: doc });
    await space.jobs.stop(['doc', 1, version], 'enough');
    await space.read(['doc', 1, version], { states: ['claimed'], waitMs: 60_000 });
  }
  await space.write(['job']);
  await (await space.claim(['job'])).complete([['doc', 1, 99]]);
  const closed = worker.close();
  undo.abort();
  await closed;
  t.is(await space.takeIfExists(doc), undefined);
  await running.complete();
  t.deepEqual(await space.takeIfExists(doc), ['doc', 1, 99]);
});

test('a wait cannot take matches whose own steps are too much for one entry [10.15]', async (t) => {
  const { space } = await startHouse(t, { partitions: 1 });
  for (let part = 0; part < 80; part += 1) {
    await space.write(['part', part]);
    const claim = await space.claim(['part', part]);
    await claim.step('load', () => new Uint8Array(250_000));
    await claim.release();
  }
  await space.write(['job']);
  space.worker(
    ['job'],
    async (_, claim) => void (await claim.waitFor('parts', ['part', m.int], { count: 80 })),
  );
  const dead = await space.read(['job'], { states: ['dead'], waitMs: 60_000 });
  t.regex(String(metaOf(dead)?.job?.reasons), /16 MiB for their own steps/);
  t.is(await space.count(['part', m.int]), 80);
});

test('a wait can take thousands of small tuples up to its limit of bytes [5.32]', async (t) => {
  const { space } = await startHouse(t, { partitions: 1 });
  for (const _ of [1, 2, 3])
    await space.writeMany(new Array(1_000).fill(['part', new Uint8Array(1_020)]));
  await space.write(['job']);
  space.worker(['job'], async (_, claim) => {
    await claim.waitFor('parts', ['part', m.bytes], { count: 3_000 });
    return [['done']];
  });
  t.truthy(await space.take(['done'], { waitMs: 60_000 }));
});

test('a debounced write fails if it would leave a version of its unique key [7.5]', async (t) => {
  const house = await startHouse(t, { partitions: 1 });
  const { space, bare } = house;
  const large = encodeTuple(['doc', 1, new Uint8Array(900_000)]);
  const items = await importDeadVersions(house, large, 6);
  await bare.call(settleMany, { space: { name: space.name }, items });
  await t.throwsAsync(space.write(['doc', 1, 'new'], { replaces: ['doc', 1, m.any] }), {
    message: /would touch/,
  });
});

test('a debounced write waits for its running key behind any number of dead jobs [7.5]', async (t) => {
  const house = await startHouse(t, { partitions: 1 });
  const { space } = house;
  await importDeadVersions(house, encodeTuple(['doc', 1, 'dead']), 1_000);
  await space.write(['doc', 1, 'old']);
  await space.claim(['doc', m.rest]);
  await space.write(['doc', 1, 'new'], { replaces: ['doc', 1, m.any] });
  t.is(await space.takeIfExists(['doc', m.rest]), undefined);
});

test('a count does not compare the waiting versions of other spaces [7.5]', async (t) => {
  const { client, space } = await startHouse(t, { partitions: 1 });
  await space.define('doc', { key: 1, unique: true });
  await space.write(['doc', 1, []]);
  await space.claim(['doc', m.rest]);
  await space.write(['doc', 1, new Array(100_000).fill(1)], { replaces: ['doc', 1, m.any] });
  await client.admin.createSpace('other');
  const before = matching.bytes;
  t.is(await client.space('other').count(['doc', m.int, m.listOf(m.int)]), 0);
  t.true(matching.bytes - before < 100_000, `${matching.bytes - before} bytes`);
});

test('imported copies pay for the earlier ones with their key [10.15]', async (t) => {
  const { space, bare } = await startHouse(t, { partitions: 1 });
  await space.define('doc', { key: 1, unique: true });
  const copy = (size: number) => ({
    tuple: encodeTuple(['doc', 1, new Uint8Array(size)]),
    original: {},
  });
  const items = [copy(500_000), ...new Array(100).fill(copy(1))];
  const { outcomes } = await bare.call(writeMany, { space: { name: space.name }, items });
  t.regex(JSON.stringify(outcomes[0]), /would touch/);
});

test('results pay for the dead versions that the same call revives [10.15]', async (t) => {
  const house = await startHouse(t, { partitions: 1 });
  const { space, bare } = house;
  const { name } = space;
  const tuple = encodeTuple(['doc', 'k'.repeat(10_000)]);
  const revivals = await importDeadVersions(house, tuple, 20);
  await space.write(['job']);
  const { id, token } = await space.claim(['job']);
  const outcome = { kind: 'complete', value: { results: new Array(200).fill({ tuple }) } } as const;
  const completion = { claim: { tupleId: id, revision: token }, outcome };
  const call = bare.call(settleMany, { space: { name }, items: [...revivals, completion] });
  await t.throwsAsync(call, { message: /would touch/ });
});

for (const kind of ['step', 'wait'] as const)
  test(`one call cannot compare a large step with the template of a ${kind} many times [10.15]`, async (t) => {
    const { space, bare } = await startHouse(t, { partitions: 1 });
    await space.writeMany([['job'], ['list', new Array(250_000).fill(1)]]);
    const template = encodeTemplate([
      { matchers: [{ kind: 'actual', value: 'list' }], rest: true },
    ]);
    const wait = { name: 'list', template, count: 1 };
    const outcome =
      kind === 'step' ? { kind, value: { name: 'list', wait } } : { kind, value: wait };
    space.worker(['job'], async (_, claim) => {
      await claim.waitFor('list', ['list', m.any]);
      const item = { claim: { tupleId: claim.id, revision: claim.token }, outcome };
      const check = (times: number) =>
        bare.call(settleMany, { space: { name: space.name }, items: new Array(times).fill(item) });
      if (kind === 'step') await check(1);
      return [['done', await check(8).then(() => 'accepted', String)]];
    });
    t.regex((await space.take(['done', m.string]))[1], /would touch/);
  });

test('the leader stops looking up the keys of results at the limit of work [10.15]', async (t) => {
  const { space } = await startHouse(t, { partitions: 1 });
  await space.define('doc', { key: '1.z', unique: true });
  await space.put(['doc', Object.fromEntries(wideRecord)]);
  await space.write(['job']);
  const claim = await space.claim(['job']);
  const before = matching.bytes;
  const results = new Array(5_000).fill(['doc', { z: 1 }]);
  await t.throwsAsync(claim.complete(results), { message: /would touch/ });
  t.true(matching.bytes - before < 100 * wideKeyBytes, `${matching.bytes - before} bytes`);
});

test('an entry reads the key of a job once, even if its first result makes that job large [10.15]', async (t) => {
  const { space, bare } = await startHouse(t, { partitions: 1 });
  const inSpace = { space: { name: space.name } };
  await space.define('doc', { key: '1.z', unique: true });
  await space.write(['doc', { z: 1 }]);
  const template = encodeTemplate([{ matchers: [{ kind: 'actual', value: 'doc' }], rest: true }]);
  const options = { timeout: { seconds: 600 }, canEnd: true };
  const { found } = await bare.call(take, { ...inSpace, template, claim: options });
  const claim = { tupleId: found?.tupleId, revision: found?.revision };
  // With a step to undo, the job stays when a result replaces it.
  const step = { kind: 'step', value: { name: 'charge' } } as const;
  const large = { tuple: encodeTuple(['doc', wideRecord]), replaces: claim.tupleId };
  const small = { tuple: encodeTuple(['doc', new Map([['z', 1]])]) };
  const results = [large, ...new Array(1_000).fill(small)];
  const end = { kind: 'complete', value: { results } } as const;
  const before = matching.bytes;
  await bare.call(settleMany, {
    ...inSpace,
    items: [step, end].map((outcome) => ({ claim, outcome })),
  });
  t.true(matching.bytes - before < 100 * wideKeyBytes, `${matching.bytes - before} bytes`);
  t.deepEqual(await space.get('doc', 1), ['doc', { z: 1 }]);
});

test('a key cannot contain a value several times [10.15]', async (t) => {
  const { space } = await startHouse(t);
  await t.throwsAsync(space.define('doc', { key: ['1.a', '1.a.b'] }), {
    message: /field 1.a.b is inside another field/,
  });
  await space.define('doc', { key: ['1.a', '1.ab'] });
});

test('only a tag that always stays in memory can have a definition [7.3]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('t'.repeat(128), { key: 1 });
  await t.throwsAsync(space.define('t'.repeat(129), { key: 1 }), { message: /at most 128 bytes/ });
});

test('a change of jobs by template limits the template, which each of its entries contains [10.15]', async (t) => {
  const { space } = await startHouse(t);
  await t.throwsAsync(space.cancel(['job', 'x'.repeat(70_000)]), { message: /65536/ });
});
