import test from 'ava';
import { explained } from '../../src/cli/commands/explain-command.ts';
import { startHouse } from '../contract/house.ts';

/** What the command prints with `-o json`. */
function jsonOf({ json }: Awaited<ReturnType<typeof explained>>) {
  return JSON.parse(JSON.stringify(json));
}

test('explain names the condition that keeps tuples out', async (t) => {
  const { client, space } = await startHouse(t);
  await space.write(['job', 5, 'eu']);
  await space.write(['job', 7, 'eu']);
  await space.write(['job', 6, 'us', 'extra']);
  const { matches, misses } = jsonOf(await explained(client, space, 'job,"5",eu'));
  t.is(matches.ready, 0);
  t.like(misses, [
    { fields: [1], count: 2, example: { tuple: ['job', 5, 'eu'] } },
    { fields: [1, 2, 'length'], count: 1 },
  ]);
  const { text } = await explained(client, space, 'job,6,us');
  t.regex(text, /\n1 +job,6,us,extra +it has 4 fields, but the template asks for 3\n/);
  await space.write(['size', '640']);
  t.regex(
    (await explained(client, space, 'size,?int')).text,
    /\n1 +size,"640" +field 1 is a text \("640"\), but the template asks for a whole number$/,
  );
});

test('explain does not look for failed conditions if the template matches a ready tuple', async (t) => {
  const { client, space } = await startHouse(t);
  await space.write(['job', 5]);
  t.notRegex((await explained(client, space, 'job,?int')).text, /NO MATCH BECAUSE/);
  const claim = await space.claim(['job', 5]);
  await space.write(['job', 6]);
  t.regex((await explained(client, space, 'job,5')).text, /\n1 +job,6 +field 1 is 6, /);
  await claim.release();
});

test('explain names a list with an element that does not match', async (t) => {
  const { client, space } = await startHouse(t);
  await space.write(['job', ['eu', 7]]);
  const { misses } = jsonOf(await explained(client, space, 'job,[]?string'));
  t.like(misses, [{ fields: [1], count: 1, example: { tuple: ['job', ['eu', 7]] } }]);
});

test('explain counts only what a template with several patterns matches', async (t) => {
  const { client, space } = await startHouse(t);
  await space.write(['job', 5]);
  const { text } = await explained(client, space, 'job,5; job,6');
  t.is(text.split('\n')[1], 'ready    1');
});

test('explain compares tuples with another first field if there are no others', async (t) => {
  const { client, space } = await startHouse(t);
  await space.write(['mail', 1]);
  t.regex(
    (await explained(client, space, 'fax,"5"; fax,7,>1')).text,
    /NO MATCH BECAUSE\n1 +mail,1 +field 0 is mail, [^;]*; field 1 is a whole number [^;]*$/,
  );
});

test('explain tells where and how a take searches', async (t) => {
  const { client, space } = await startHouse(t, { partitions: 4 });
  for (let each = 0; each < 3; each += 1) await space.write(['job', each]);
  const pinned = await client.admin.explainTake('jobs', ['job', 1]);
  t.like(pinned, { length: 1, 0: { matches: 1, examined: 3, index: '' } });
  const { text } = await explained(client, space, '*,1');
  t.regex(text, /\n\nA TAKE ASKS +EXAMINED +INDEX\npartitions 1-4 +3 +none$/);
  await space.writeMany(Array.from({ length: 500 }, (_, at) => ['job', at + 10]));
  // The first search begins to build an index.
  let [search] = await client.admin.explainTake('jobs', ['job', 1]);
  while (search?.index === '') [search] = await client.admin.explainTake('jobs', ['job', 1]);
  t.like(search, { matches: 1, examined: 1, index: '0, 1' });
});

test('explain shows the index of a sorted take', async (t) => {
  const { client, space } = await startHouse(t);
  await space.writeMany(Array.from({ length: 500 }, (_, at) => ['player', at, { age: at % 90 }]));
  const explain = async (): Promise<string> =>
    (await explained(client, space, 'player,...', { orderBy: '2.age' })).text;
  // The first search begins to build the index.
  while ((await explain()).endsWith('none'));
  t.regex(await explain(), / 0, sorted by 2\.age$/);
});

test('explain names the definition that holds jobs back', async (t) => {
  const { client, space } = await startHouse(t);
  await space.define('mail', { key: 1, ordered: true });
  await space.define('call', { rate: { total: '1/d' } });
  await space.define('user', { key: 1, unique: true });
  await space.writeMany([
    ['mail', 'ann', 1],
    ['mail', 'ann', 2],
    ['user', 1],
  ]);
  await space.claim(['mail', 'ann', 1]);
  const found = await explained(client, space, 'mail|user,...');
  t.deepEqual(jsonOf(found).limited, [{ tags: ['mail'], key: 1, ordered: true, version: 1 }]);
  const { text } = await explained(client, space, 'mail,...');
  t.regex(text, /why mail,ann,2 waits:\nA definition holds it back: mail --key 1 --ordered\./);
});
