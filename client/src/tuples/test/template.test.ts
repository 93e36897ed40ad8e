import { encodeTuple, type Value } from '@tuplet/proto';
import test from 'ava';
import { valuesOf } from '../answers.ts';
import { t as m, PreparedTemplate, type Template } from '../template.ts';
import { float } from '../value.ts';

/** Returns a matching tuple as the template converts it. */
function read(template: Template, tuple: readonly Value[]): unknown[] {
  return valuesOf(encodeTuple(tuple), new PreparedTemplate(template));
}

const large = 2n ** 60n;

test('an int is read as the type that its matcher promises', (t) => {
  t.deepEqual(read([m.bigint, 1n, m.atLeast(1n), m.list(1n)], [1, 1, 1, [1]]), [1n, 1n, 1n, [1n]]);
  t.deepEqual(read([m.number, 2 ** 60, float(2 ** 60)], [large, large, large]), [
    2 ** 60,
    2 ** 60,
    2 ** 60,
  ]);
  t.deepEqual(
    read(
      [m.listOf(m.bigint), m.listOf(m.listOf(5n))],
      [
        [1, 2],
        [[5], []],
      ],
    ),
    [
      [1n, 2n],
      [[5n], []],
    ],
  );
  t.deepEqual(read([m.any], [large]), [large]);
});

test('a template with a misspelled matcher is rejected with a hint', (t) => {
  const { str } = m as unknown as Record<string, never>;
  const message = /correct the name of the matcher, or use t\.any$/;
  t.throws(() => new PreparedTemplate(['order', str as never]), { message });
  t.throws(() => m.list(str as never), { message });
});

test('a matcher cannot contain a union, a preference or t.rest [2.13]', (t) => {
  const union = m.union(['a'], ['b']);
  const prefer = m.prefer(['a'], ['b']);
  for (const inside of [m.listOf, m.not]) {
    t.throws(() => inside(union), { message: /^t\.union and t\.prefer combine whole templates/ });
    t.throws(() => inside(prefer), { message: /^t\.union and t\.prefer combine whole templates/ });
    t.throws(() => inside(m.rest), { message: /^t\.rest can only be the last field/ });
  }
});

test('changing the bytes in a union afterwards does not change how it reads tuples', (t) => {
  const bytes = Uint8Array.of(5);
  const template = new PreparedTemplate(m.union([bytes, m.bigint], [m.bytes, m.int]));
  bytes[0] = 6;
  t.deepEqual(valuesOf(encodeTuple([Uint8Array.of(5), 7]), template), [Uint8Array.of(5), 7n]);
});
