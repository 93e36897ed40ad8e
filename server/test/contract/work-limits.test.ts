/** Small requests that would cause much work, or a large log entry (semantics 10.15). */
import { t as m } from '@tuplet/client';
import { encodeTemplate, encodeTuple } from '@tuplet/proto';
import test from 'ava';
import { comparedBytes } from '../../src/core/partition/store/test/testing-meter.ts';
import { methods } from '../gateway/client.ts';
import { commitOf, startHouse } from './house.ts';

const { commit, take } = methods;

const wideRecord = new Map(Array.from({ length: 60_000 }, (_, at) => [`${at}`, 1])).set('z', 1);
/** What the meter counts for finding the key `z` in it. */
const wideKeyBytes = 8 * wideRecord.size;

test('small puts cannot replace any number of large records in one step [10.15]', async (t) => {
  const { space } = await startHouse(t, { partitions: 1 });
  const keys = Array.from({ length: 20 }, (_, key) => key);
  await space.define('doc', { key: 1, unique: true });
  for (const key of keys) await space.put(['doc', key, new Uint8Array(1_000_000)]);
  await space.write(['job']);
  const claim = await space.claim(['job']);
  await t.throwsAsync(
    claim.complete((tx) => {
      for (const key of keys) tx.put(['doc', key, 'small']);
    }),
    {
      message: /would touch at least \d+ bytes .* limit 16777216/,
    },
  );
  t.is(await space.count(['doc', m.int, m.bytes]), 20);
});

test('a get counts the work of each key, even if the key is repeated [10.15]', async (t) => {
  const { space } = await startHouse(t);
  await space.define('doc', { key: 1, unique: true });
  await space.put(['doc', 1, new Uint8Array(1_000_000)]);
  await t.throwsAsync(space.getMany('doc', new Array(100).fill(1)), { message: /would touch/ });
});

test('matches with large steps are no work for a wait, which skips them [5.22, 10.15]', async (t) => {
  const { space } = await startHouse(t, { partitions: 1 });
  for (let part = 0; part < 80; part += 1) {
    await space.write(['part', part]);
    const claim = await space.claim(['part', part]);
    await claim.step('load', () => new Uint8Array(250_000));
    await claim.release();
  }
  await space.write(['job']);
  space.worker(['job'], async (_, claim) => {
    await claim.waitFor('parts', ['part', m.int], { count: 80 });
    return [['done']];
  });
  await space.read(['job'], { states: ['waiting'], waitMs: 60_000 });
  await space.writeMany(new Array(80).fill(['part', -1]));
  await space.take(['done'], { waitMs: 60_000 });
  t.is(await space.count(['part', m.atLeast(0)]), 80);
});

test('a wait can take thousands of small tuples up to its limit of bytes [5.32]', async (t) => {
  const { space } = await startHouse(t, { partitions: 1 });
  for (const _ of [1, 2, 3])
    await space.writeMany(new Array(1_000).fill(['part', new Uint8Array(1_000)]));
  await space.write(['job']);
  space.worker(['job'], async (_, claim) => {
    await claim.waitFor('parts', ['part', m.bytes], { count: 3_000 });
    return [['done']];
  });
  t.truthy(await space.take(['done'], { waitMs: 60_000 }));
});

test('many puts of one key do not read its large record many times [10.15]', async (t) => {
  const { space } = await startHouse(t, { partitions: 1 });
  await space.define('doc', { key: '1.z', unique: true });
  await space.put(['doc', Object.fromEntries(wideRecord)]);
  await space.write(['job']);
  const claim = await space.claim(['job']);
  const before = comparedBytes();
  const puts = claim.complete((tx) => {
    for (let at = 0; at < 5_000; at += 1) tx.put(['doc', { z: 1 }]);
  });
  await puts.catch((error) => t.regex(String(error), /would touch/));
  t.true(comparedBytes() - before < 100 * wideKeyBytes, `${comparedBytes() - before} bytes`);
});

test('an entry reads the key of a job once, even if its first put makes that job large [10.15]', async (t) => {
  const { space, bare } = await startHouse(t, { partitions: 1 });
  const inSpace = { space: space.name };
  await space.define('doc', { key: '1.z', unique: true });
  await space.write(['doc', { z: 1 }]);
  const template = encodeTemplate([{ matchers: [{ kind: 'actual', value: 'doc' }], rest: true }]);
  const options = { timeout: { seconds: 600 }, canEnd: true };
  const { found } = await bare.call(take, { ...inSpace, template, claimOptions: options });
  const claim = { tupleId: found[0]?.tupleId, revision: found[0]?.revision };
  const put = (record: Map<string, number>) =>
    ({ kind: 'put', value: { tuple: encodeTuple(['doc', record]) } }) as const;
  const puts = [put(wideRecord), ...new Array(1_000).fill(put(new Map([['z', 1]])))];
  const before = comparedBytes();
  await bare.call(commit, commitOf({ kind: 'complete', value: claim }, ...puts));
  t.true(comparedBytes() - before < 100 * wideKeyBytes, `${comparedBytes() - before} bytes`);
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
  await t.throwsAsync(space.delete(['job', 'x'.repeat(70_000)]), { message: /65536/ });
});

test('the work of an increment does not grow with the number of claims [3.11]', async (t) => {
  const { space } = await startHouse(t, { partitions: 1 });
  await space.define('stock', { key: 1, unique: true });
  await space.writeMany(Array.from({ length: 100 }, (_, item) => ['stock', item, 1_000]));
  await space.writeMany(Array.from({ length: 400 }, () => ['order']));
  const workWith = async (moreClaims: number): Promise<number> => {
    await space.claimMany(['order'], { min: moreClaims, limit: moreClaims });
    const before = comparedBytes();
    await space.increment(['stock', 7, m.atLeast(1)], 2, -1);
    return comparedBytes() - before;
  };
  const [few, many] = [await workWith(4), await workWith(396)];
  t.true(many < 1.2 * few, `${few} bytes with 4 claims, and ${many} with 400`);
});
