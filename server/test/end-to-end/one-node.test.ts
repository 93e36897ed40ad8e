/** What a program does with the SDK, against a `tuplet serve` process with a real data folder. */
import { t as m } from '@tuplet/client';
import { blocksToRun, runBlock } from '../code-blocks.ts';
import { useServers } from './servers.ts';

const test = useServers(1);

test('`read` leaves a written tuple in the space, and `take` removes it', async (t) => {
  const { space } = t.context;
  await space.write(['point', 1, 'near']);
  await space.write(['point', 20, 'far']);
  const far = ['point', m.atLeast(10), m.string] as const;
  t.deepEqual(await space.readIfExists(far), ['point', 20, 'far']);
  t.deepEqual(await space.take(far), ['point', 20, 'far']);
  t.deepEqual(await space.readMany(['point', m.rest]), [['point', 1, 'near']]);
});

test('`take` waits until a match is written', async (t) => {
  const { client, space } = t.context;
  const taken = space.take(['answer', m.int]);
  while ((await client.admin.describeCluster({ withWaiting: true })).waiting.length === 0) {
    // The take is on its way to the server.
  }
  await space.write(['answer', 'no match']);
  await space.write(['answer', 42]);
  t.deepEqual(await taken, ['answer', 42]);
});

test('`notify` reports the changes of matching tuples in order', async (t) => {
  const { space } = t.context;
  await using events = space.notify(['door', 'open'], { kinds: ['written', 'taken'] });
  await events.ready;
  await space.write(['door', 'closed']);
  await space.write(['door', 'open']);
  await space.take(['door', 'open']);
  t.like((await events.next()).value, { kind: 'written', tuple: ['door', 'open'] });
  t.like((await events.next()).value, { kind: 'taken', tuple: ['door', 'open'] });
});

test('the grid keeps one tuple for each key, and finds tuples by key and by content', async (t) => {
  const { space } = t.context;
  await space.define('user', { key: 1, unique: true });
  await space.put(['user', 'ada', 36]);
  await space.put(['user', 'alan', 41]);
  await space.put(['user', 'ada', 37]);
  t.deepEqual(await space.get('user', 'ada'), ['user', 'ada', 37]);
  t.deepEqual(await space.readMany(['user', m.string, m.atLeast(40)]), [['user', 'alan', 41]]);
  await space.delete('user', 'ada');
  t.is(await space.get('user', 'ada'), undefined);
});

test('a worker retries a failed job, and replaces it with its result', async (t) => {
  const { space } = t.context;
  let attempts = 0;
  await using _worker = space.worker(
    ['square', m.int],
    ([, number]) => {
      attempts += 1;
      if (attempts === 1) throw new Error('the first attempt fails');
      return [['squared', number ** 2]];
    },
    { onFailure() {} },
  );
  await space.write(['square', 7]);
  t.deepEqual(await space.take(['squared', m.int]), ['squared', 49]);
  t.is(attempts, 2);
  t.is(await space.count(['square', m.int], { states: ['ready', 'claimed', 'delayed'] }), 0);
});

test('the programs of the README run as printed', async (t) => {
  const programs = blocksToRun('README.md');
  t.true(programs.length > 0);
  for (const program of programs) await runBlock(program, t.context.servers.url());
});

test('acknowledged writes and takes survive `kill -9`, and the client reconnects', async (t) => {
  const { servers, space } = t.context;
  await space.write(['letter', 'taken']);
  await space.take(['letter', 'taken']);
  await space.write(['letter', 'kept']);
  const server = servers.nodes[0] ?? t.fail();
  await server.kill();
  await server.restart();
  t.deepEqual(await space.readMany(['letter', m.string]), [['letter', 'kept']]);
});
