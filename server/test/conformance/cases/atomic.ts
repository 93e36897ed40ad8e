/** Cases for `atomic`. */
import type { Space } from '@tuplet/client';
import type { Features, Fixture } from '../fixture.ts';

interface Answer {
  readonly counts: number[];
  readonly tuples: [fields: unknown[], hasLease: boolean, isClaimed: boolean][];
  readonly revision: number;
}

interface Shop {
  readonly space: Space;
  atomic(...statements: object[]): Promise<Answer>;
  reject(...statements: object[]): Promise<unknown>;
}

/** A space with counters, and with orders that are sorted by their state and their time. */
async function openShop(f: Fixture): Promise<Shop> {
  const name = `${f.name}-shop`;
  await f.admin.createSpace(name, { together: true });
  const client = await f.connect({ space: name });
  const keyed = { key: 1, unique: true };
  await client.call('define', { tags: ['counter'], definition: keyed });
  await client.call('define', { tags: ['order'], definition: { ...keyed, index: [2, 3] } });
  return {
    space: f.spaceNamed(name),
    atomic: (...statements) => client.call('atomic', { statements }) as Promise<Answer>,
    reject: (...statements) => client.reject('atomic', { statements }),
  };
}

export const atomicFeatures: Features = {
  '`atomic`': {
    async 'a statement uses the values that an earlier one has computed'(t, f) {
      const { space, atomic } = await openShop(f);
      await space.put(['counter', 'orders', 6, 0]);
      const { counts, tuples } = await atomic(
        { update: ['counter', 'orders'], set: { 2: { add: 1 }, 3: { timestamp: 1 } }, fields: 3 },
        { put: ['order', { copy: [0, 2] }, 'open', { timestamp: -1 }, { copy: [0, 2, 10] }] },
        { read: ['counter', 'orders'] },
      );
      t.deepEqual(counts, [1, 1, 1]);
      t.deepEqual(tuples, [
        [['counter', 'orders', 7], false, false],
        [['counter', 'orders', 6, 0], false, false],
      ]);
      const timeUs = Number((await space.get('counter', 'orders'))?.[3]);
      t.deepEqual(await space.get('order', 7), ['order', 7, 'open', -timeUs - 1, 17]);
      const removal = await atomic(
        { read: ['counter', 'orders'], fields: 0 },
        { delete: ['order', { copy: [0, 2] }] },
      );
      t.deepEqual([removal.counts, removal.tuples], [[1, 1], []]);
    },

    async 'a range follows the index, and a change of it leaves out claimed tuples'(t, f) {
      const { space, atomic } = await openShop(f);
      const order = (id: number) => ['order', id, 'open', 50 - 10 * id] as const;
      await space.writeMany([order(1), order(2), order(3), order(4), ['order', 5, 'sent', 0]]);
      await space.claim(order(4));
      const open = ['order', 'open'];
      const found = await atomic(
        { count: open },
        { count: open, range: { from: 20, to: 30 } },
        { read: open, range: { limit: 2, skip: 2, descending: true } },
      );
      t.deepEqual(found.counts, [4, 2, 2]);
      t.deepEqual(found.tuples, [
        [order(3), false, false],
        [order(4), false, true],
      ]);
      const pack = { update: open, range: { limit: 1 }, set: { 2: 'packed' }, fields: 3 };
      t.deepEqual((await atomic(pack)).tuples, [[['order', 3, 'packed'], false, false]]);
    },

    async '`ifAny` and `ifNone` skip statements'(t, f) {
      const { atomic } = await openShop(f);
      const visit = [
        { update: ['counter', 'visits'], set: { 2: { add: 1 } }, fields: 3 },
        { put: ['counter', 'visits', 1], leaseMs: 600_000, ifNone: [0] },
        { put: ['counter', 'returned', 1], ifAny: [0] },
      ];
      t.like(await atomic(...visit), { counts: [0, 1, 0] });
      const { counts, tuples } = await atomic(...visit);
      t.deepEqual([counts, tuples], [[1, 0, 1], [[['counter', 'visits', 2], true, false]]]);
    },

    async 'an unmet expectation names its statement, and nothing changes'(t, f) {
      const { space, atomic, reject } = await openShop(f);
      const [tuple, other] = [['counter', 'a', 1], { put: ['counter', 'b', 1] }];
      const read = { read: ['counter', 'a'] };
      t.deepEqual<unknown, unknown>(await atomic(other, { ...read, expect: 'any' }), {
        unmet: 1,
        tuples: [],
      });
      const { revision } = await atomic({ put: tuple, expect: 'none' });
      const unmet = { unmet: 1, tuples: [[tuple, false, false]] };
      for (const expect of ['none', revision + 1])
        t.deepEqual<unknown, unknown>(await atomic(other, { ...read, expect }), unmet);
      t.is(await reject(other, { read: ['plain', 1] }), 'NO_UNIQUE_KEY');
      t.is(await space.get('counter', 'b'), undefined);
      t.like(await atomic(other, { ...read, expect: revision }), { counts: [1, 1] });
    },
  },
};
