import test from 'ava';
import type { Known } from '../../src/cli/console/api.ts';
import { consoleCalls } from '../../src/cli/console/calls.ts';
import { completionsOf, patternsFor } from '../../src/cli/console/completions.ts';
import { Feed } from '../../src/cli/console/feed.ts';
import { parseTemplate } from '../../src/cli/language/parse.ts';
import { startHouse } from '../contract/house.ts';

const known: Known = {
  shapes: [
    ['order', '?int', '{user: ?string}'],
    ['order', '?string'],
    ['mail', '?string'],
  ],
  kinds: ['int', 'string'],
};

test('templates are completed field by field, and as a whole', (t) => {
  const completions = (text: string): readonly string[] => completionsOf(text, known);
  t.deepEqual(completions('m'), ['mail,...', 'mail,?string']);
  t.deepEqual(completions('order,'), [
    'order,?int,...',
    'order,?int,{user: ?string}',
    'order,?string',
  ]);
  t.deepEqual(completions('order,5, {'), ['order,5, {user: ?string}']);
  t.deepEqual(completions('order,5,{user: ?s'), ['order,5,{user: ?string']);
  t.deepEqual(completions('job,[?'), ['job,[?int', 'job,[?string']);
  t.deepEqual(completions('*,?s'), ['*,?string']);
  t.deepEqual(completions('mail,"a,b"; ord'), [
    'mail,"a,b"; order,...',
    'mail,"a,b"; order,?int,{user: ?string}',
    'mail,"a,b"; order,?string',
  ]);
  t.deepEqual(completions('mail,"or'), [], 'inside quotes');
  t.deepEqual(completions('fax,'), []);
});

test('a word or number becomes a template that finds it in any field', (t) => {
  const template = (text: string): string => patternsFor(text, known).join('; ');
  t.is(template('mail'), 'mail,...');
  t.is(template('ord'), '^ord,...; *,*,{user: ^ord},...; *,^ord,...');
  t.is(
    template('4711'),
    '*,4711,...; *,*,{user: "4711"},...; *,"4711",...',
    'numbers can be stored as texts',
  );
  t.is(template("it's 5"), `*,*,{user: "it's 5"},...; *,"it's 5",...`);
  t.is(template('ann@x.org'), '*,*,{user: "ann@x.org"},...; *,"ann@x.org",...', 'not ann@x.org.br');
  for (const text of ['', '...', '1..5', '*', 'mail,"a"', 'a|b', '?int', '"a b"'])
    t.is(template(text), text);
  t.deepEqual(patternsFor('ann', { shapes: [['tick']], kinds: [] }), ['ann'], 'it is nowhere');
  for (const text of ['ann@x.org', 'true', '-5', '0123', 'a"b\\', 'http://a?b=c'])
    t.notThrows(() => parseTemplate(template(text)), text);
});

test('all tags of a space are known, also those of its newest tuples', async (t) => {
  const { client, space } = await startHouse(t);
  await space.write(['order', '1 "a"', { 'a b': true }]);
  await space.writeMany(Array.from({ length: 1_000 }, (_, at) => ['order', at, { user: 'ann' }]));
  await space.writeMany([['two words', 2.5, [1], null], [5, 'no tag'], ['x'.repeat(1_000)]]);
  const calls = consoleCalls(client, new Feed(client, false));
  const { shapes, kinds } = await calls.known({ space: 'jobs' });
  t.deepEqual(shapes.toSorted(), [
    ['"two words"', '?float', '?list', '?null'],
    ['order', '?int', '{user: ?string}'],
    ['order', '?string', '{"a b": ?bool}'],
  ]);
  for (const template of [
    ...shapes.map((shape) => shape.join()),
    ...kinds.map((kind) => `?${kind}`),
  ])
    t.notThrows(() => parseTemplate(template), template);
});
