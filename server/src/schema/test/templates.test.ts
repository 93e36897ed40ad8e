import { compileTemplate, isProblem, type Template } from '@tuplet/proto';
import test from 'ava';
import { any, template } from '../../../test/router/bench.ts';
import { TemplateCache } from '../templates.ts';

function compiled(bytes: Uint8Array): Template {
  const result = compileTemplate(bytes, 0, bytes.length);
  if (isProblem(result)) throw new Error(result.message);
  return result;
}

test('waiting calls with equal templates share a copy, so their messages can be freed', (t) => {
  const cache = new TemplateCache();
  const message = template('job', any);
  const again = message.slice();
  const kept = cache.compiled(compiled(message), 'shared');
  message.fill(0);
  t.is(cache.compiled(compiled(again), 'shared'), kept);
});

test('different templates are never confused, even in the same hash bucket', (t) => {
  const cache = new TemplateCache();
  const lasting = (value: number) => cache.compiled(compiled(template('job', value)), 'shared');
  for (let i = 0; i < 2_000; i += 1) {
    const found = lasting(i);
    t.is(lasting(i), found);
    t.not(lasting(i + 1), found);
  }
});

test('only the last large template is remembered', (t) => {
  const cache = new TemplateCache();
  const large = (text: string) => cache.compiled(compiled(template(text.repeat(1_000))), 'shared');
  const first = large('x');
  t.is(large('x'), first);
  large('y');
  t.not(large('x'), first);
});

test('small templates share memory, stay unchanged, and do not keep their source in memory', (t) => {
  const cache = new TemplateCache();
  const all = Array.from({ length: 100 }, (_, i) => {
    const source = compiled(template(i));
    const copy = source.bytes.slice(source.start, source.end);
    const found = cache.compiled(source, 'shared') as Template;
    t.not(found.bytes, source.bytes);
    source.bytes.fill(255);
    return { copy, found };
  });
  for (const { copy, found } of all) t.deepEqual(found.bytes.slice(found.start, found.end), copy);
  t.true(new Set(all.map(({ found }) => found.bytes)).size < 5);
});

test('a large template has its own memory', (t) => {
  const found = new TemplateCache().compiled(
    compiled(template('x'.repeat(1_000))),
    'shared',
  ) as Template;
  t.deepEqual([found.start, found.end], [0, found.bytes.length]);
});
