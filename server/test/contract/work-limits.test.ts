/** Small requests that would cause much work, or a large log entry (semantics 10.15). */
import { t as m } from '@tuplet/client';
import test from 'ava';
import { startHouse } from './house.ts';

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
