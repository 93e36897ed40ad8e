import { float, t as m, type Template } from '@tuplet/client';
import { templateBytes } from '@tuplet/client/internal';
import test from 'ava';
import { formatTemplate } from '../../language/format-template.ts';
import { decodeTemplate } from '../decode-template.ts';

test('a template means the same after its way from a unit to the process that counts its jobs', (t) => {
  const bytes = Uint8Array.of(0, 0xff);
  const templates: Template[] = [
    ['a b', '5', '', 'true', '*', 'a;b', '..', 5, -2.5, float(2), 2n ** 60n, null, false, bytes],
    ['a', new Date(5), [1, ['x']], { 'k k': 1 }, m.rest],
    [m.any, m.null, m.bool, m.bigint, m.float, m.number, m.string, m.bytes, m.timestamp],
    ['a', m.prefix('x y'), m.prefix(bytes), m.oneOf('x', 1), m.not('done'), m.listOf(m.string)],
    ['a', m.contains(), m.contains('x', m.prefix('y'))],
    ['a', m.between('a', 'b'), m.atLeast(1), m.lessThan(2.5), m.greaterThan(new Date(5))],
    ['a', m.list(m.any, m.rest), m.record({ k: m.atMost(-1) })],
    ['a', m.between(1n, 5n), m.greaterThan(float(2)), m.atMost(2n ** 60n), m.lessThan(7n)],
    m.union(['a', m.rest], ['b']),
  ];
  for (const template of templates) {
    const encoded = templateBytes(template);
    t.deepEqual(templateBytes(decodeTemplate(encoded)), encoded, formatTemplate(encoded));
  }
});

test('t.int still excludes floats', (t) => {
  const safe = BigInt(Number.MAX_SAFE_INTEGER);
  const decoded = decodeTemplate(templateBytes([m.int]));
  t.deepEqual(templateBytes(decoded), templateBytes([m.between(-safe, safe)]));
});

test('a prefix of bytes is printed as bytes', (t) => {
  t.is(formatTemplate(templateBytes([m.prefix(Uint8Array.of(0, 0xff))])), '^0x00ff');
});
