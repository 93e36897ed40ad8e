/** Cases for definitions, unique keys and queries. */
import type { Page } from '@tuplet/client';
import type { Remote } from '../driver.ts';
import { allowMistake, type Features, type Fixture } from '../fixture.ts';

const ann = { tag: 'user', key: 'ann' };
const players = ['player', '...'];
/** The oldest comes first. */
const [cy, dan, eve, fay] = [
  ['player', 'cy', 20],
  ['player', 'dan', 40],
  ['player', 'eve', 10],
  ['player', 'fay', 20],
] as const;

/** Connects a client, which gives the tag `user` a unique key. */
async function connectWithUsers(f: Fixture): Promise<Remote> {
  const client = await f.connect();
  await client.call('define', { tags: ['user'], definition: { key: 1, unique: true } });
  return client;
}

export const gridFeatures: Features = {
  definitions: {
    async 'tags share a definition with all options'(t, f) {
      const [name, tags] = [`${f.name}-new`, ['deposit', 'withdrawal']];
      await (await f.connect()).call('createSpace', { name, spread: false });
      t.like(await f.admin.describeSpace(name), { spread: false });
      const definition = {
        key: [1, '2.id'],
        ordered: true,
        fair: true,
        weights: { acme: 3 },
        priority: 3,
        concurrency: { total: 5, perKey: 1 },
        rate: { total: '9/s', perKey: '2/s' },
        version: 4,
      };
      const client = await f.connect({ space: name });
      await client.call('define', { tags, definition });
      t.deepEqual(await f.spaceNamed(name).definitions(), [{ tags, ...definition }]);
      t.deepEqual(await client.call('definitions'), [{ tags, version: 4 }]);
    },

    async 'only a higher version replaces a definition'(t, f) {
      const client = await f.connect();
      const tags = ['mail'];
      const slow = { rate: { total: '5/s' } };
      const fast = { rate: { total: '20/s' } };
      await client.call('define', { tags, definition: slow });
      await client.call('define', { tags, definition: slow });
      t.is(await client.reject('define', { tags, definition: fast }), 'DEFINITION_DIFFERS');
      await client.call('define', { tags, definition: { ...fast, version: 2 } });
      await client.call('define', { tags, definition: slow });
      t.deepEqual(await f.space.definitions(), [{ tags, ...fast, version: 2 }]);
    },

    async 'a worker gets the most urgent job that order and limit allow'(t, f) {
      const client = await f.connect();
      const definition = { key: 1, ordered: true, priority: 2, concurrency: { total: 2 } };
      await client.call('define', { tags: ['job'], definition });
      const [low, blocked, middle, high] = [
        ['job', 'a', 1],
        ['job', 'a', 9],
        ['job', 'b', 2],
        ['job', 'c', 3],
      ] as const;
      await f.space.writeMany([low, blocked, middle, high]);
      const worker = await client.create('worker', { template: ['job', '...'], concurrency: 4 });
      const [first, second] = [await worker.run(), await worker.run()];
      await allowMistake();
      await f.expect([high, middle], 'claimed');
      t.is(await client.call('count', { template: ['job', 'a', '?'] }), 2);
      first.return();
      const third = await worker.run();
      t.deepEqual(third.tuples, [low]);
      second.return();
      await allowMistake();
      await f.expect([blocked], 'ready');
      third.return();
      (await worker.run()).return();
      await f.expect([]);
    },

    async 'takes without a wait get the tuples of an ordered key one after the other'(t, f) {
      const client = await f.connect();
      await client.call('define', { tags: ['line'], definition: { key: 1, ordered: true } });
      const tuples = Array.from({ length: 10 }, (_, at) => ['line', 'a', at]);
      await client.call('writeMany', { tuples });
      for (const tuple of tuples)
        t.deepEqual(await client.call('take', { template: ['line', 'a', '?'], waitMs: 0 }), tuple);
    },
  },

  'unique keys': {
    async '`put` replaces the tuple of its key, `get` finds it, and `delete` removes it'(t, f) {
      const client = await connectWithUsers(f);
      await client.call('put', { tuple: ['user', 'ann', 1] });
      await client.call('put', { tuple: ['user', 'bob', 2] });
      await client.call('put', { tuple: ['user', 'ann', 3] });
      t.deepEqual(await client.call('get', ann), ['user', 'ann', 3]);
      const found = await client.call('getMany', { tag: 'user', keys: ['x', 'bob', 'y', 'ann'] });
      t.deepEqual(found, [null, ['user', 'bob', 2], null, ['user', 'ann', 3]]);
      t.deepEqual(await client.call('getMany', { tag: 'user', keys: [] }), []);
      t.is(await client.call('delete', ann), 1);
      t.is(await client.call('delete', ann), 0);
      t.is(await client.call('get', ann), null);
      await f.expect([['user', 'bob', 2]]);
    },

    async 'a key of several fields is a list'(t, f) {
      const client = await f.connect();
      const [tuple, key] = [['stock', 'oslo', 7, 5], { tag: 'stock', key: ['oslo', 7] }];
      t.is(await client.reject('put', { tuple }), 'NO_UNIQUE_KEY');
      await client.call('define', { tags: ['stock'], definition: { key: [1, 2], unique: true } });
      await client.call('put', { tuple });
      t.deepEqual(await client.call('get', key), tuple);
      t.is(await client.call('delete', key), 1);
    },

    async '`put` keeps the lease, unless it sets a new one'(_, f) {
      const client = await connectWithUsers(f);
      await client.call('put', { tuple: ['user', 'ann', 1], leaseMs: 2_000 });
      await client.call('put', { tuple: ['user', 'ann', 2], leaseMs: 600_000 });
      await client.call('put', { tuple: ['user', 'bob', 1], leaseMs: 2_000 });
      await client.call('put', { tuple: ['user', 'bob', 2] });
      await f.expect([['user', 'ann', 2]]);
    },

    async '`update` sets a field if its template matches, and keeps the delay'(t, f) {
      const client = await connectWithUsers(f);
      await f.space.write(['user', 'ann', 1, 'oslo'], { delayMs: 600_000 });
      const change = { template: ['user', 'ann', 1, '?'], field: 2, value: 2 };
      t.true(await client.call('update', change));
      t.false(await client.call('update', change));
      await f.expect([['user', 'ann', 2, 'oslo']], 'delayed');
    },

    async '`update` of a record with a lease must say what happens to the lease'(t, f) {
      const client = await connectWithUsers(f);
      await f.space.write(['user', 'ann', 1], { leaseMs: 600_000 });
      const change = { template: ['user', 'ann', '?'], field: 2, value: 2 };
      t.is(await client.reject('update', change), 'UPDATE_AMBIGUOUS');
      t.true(await client.call('update', { ...change, keepLease: true }));
    },

    async 'a write fails with KEY_EXISTS'(t, f) {
      const client = await connectWithUsers(f);
      await client.call('write', { tuple: ['user', 'ann', 1] });
      const tuple = ['user', 'ann', 2];
      t.is(await client.reject('write', { tuple }), 'KEY_EXISTS');
      t.is(await client.reject('writeMany', { tuples: [tuple] }), 'KEY_EXISTS');
      const tuples = [['user', 'bob', 1], tuple];
      t.is(await client.reject('writeMany', { tuples }), 'BATCH_HAS_DUPLICATE');
      await f.expect([['user', 'ann', 1]]);
    },

    async '`get` finds a claimed tuple, and `put` fails with TUPLE_BUSY'(t, f) {
      const client = await connectWithUsers(f);
      const tuple = ['user', 'ann', 1] as const;
      await f.space.put(tuple);
      await f.space.claim(tuple);
      t.deepEqual(await client.call('get', ann), tuple);
      t.is(await client.reject('put', { tuple }), 'TUPLE_BUSY');
    },
  },

  queries: {
    async '`orderBy` sorts reads, takes and claims'(t, f) {
      const client = await f.connect();
      await f.space.writeMany([cy, dan, eve, fay]);
      const lowest = { template: players, orderBy: 2 };
      const highest = { ...lowest, descending: true };
      t.deepEqual(await client.call('readMany', { ...highest, limit: 3 }), [dan, cy, fay]);
      t.deepEqual(await client.call('read', lowest), eve);
      t.deepEqual(await client.call('take', highest), dan);
      t.deepEqual(await client.call('claim', lowest), eve);
    },

    async '`readPage` continues at its cursor'(t, f) {
      const client = await f.connect();
      await f.space.writeMany([cy, dan, eve, fay]);
      const query = { template: players, orderBy: 2, limit: 3 };
      const first = (await client.call('readPage', query)) as Page<unknown>;
      t.deepEqual(first.tuples, [eve, cy, fay]);
      const last = (await client.call('readPage', {
        ...query,
        cursor: first.cursor,
      })) as Page<unknown>;
      t.deepEqual([last.tuples, last.cursor ?? null], [[dan], null]);
      const other = { ...query, orderBy: 1, cursor: first.cursor };
      t.is(await client.reject('readPage', other), 'CURSOR_INVALID');
    },

    async 'only bytes limit lists and records'(t, f) {
      const client = await f.connect();
      const embedding = Array.from({ length: 1_536 }, (_, at) => at + 0.5);
      const tuple = [
        'text',
        embedding,
        Object.fromEntries(embedding.map((each, at) => [`word${at}`, each])),
      ];
      await client.call('write', { tuple });
      t.deepEqual(await client.call('read', { template: ['text', '...'] }), tuple);
    },

    async 'lists never stop silently at 1,000'(t, f) {
      const client = await f.connect();
      const names = Array.from({ length: 1_001 }, (_, at) => `name-${at}`);
      await Promise.all(names.map((name) => f.space.write(['user', name])));
      t.is(await client.reject('readMany', { template: ['user', '...'] }), 'REQUEST_TOO_LARGE');
      const set = (name: string) =>
        f.space.schedules.set(name, { every: 3_600_000 }, ['tick'], { paused: true });
      // All at once would starve the other cases, which share the server.
      for (let at = 0; at < names.length; at += 100)
        await Promise.all(names.slice(at, at + 100).map(set));
      t.is(((await client.call('schedules.list')) as string[]).length, names.length);
    },

    async '`sum`, `min` and `max` cover all matches'(t, f) {
      const client = await f.connect();
      const aggregate = (field: number) =>
        Promise.all(
          ['sum', 'min', 'max'].map((op) => client.call(op, { template: players, field })),
        );
      t.deepEqual(await aggregate(2), [0, null, null]);
      await f.space.writeMany([cy, dan, eve, fay]);
      t.deepEqual(await aggregate(2), [90, 10, 40]);
      const ofNames = (op: string) => client.call(op, { template: players, field: 1 });
      t.deepEqual([await ofNames('min'), await ofNames('max')], ['cy', 'fay']);
      await t.throwsAsync(ofNames('sum'), { message: /^FIELD_MISMATCH/ });
    },
  },
};
