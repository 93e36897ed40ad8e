import { noMeter, Writer } from '@tuplet/proto';
import test from 'ava';
import { hashKeys } from '../tuple-index.ts';

function hashOf(key: number, salt: number): number {
  const writer = new Writer();
  writer.raw(new TextEncoder().encode(`customer ${key}`));
  return hashKeys(writer, salt, noMeter);
}

test('keys that collide with one salt do not collide with another', (t) => {
  // With the salt 1, the hash only adds up the bytes.
  const keys = Array.from({ length: 20_000 }, (_, key) => key);
  const colliding = keys.filter((key) => hashOf(key, 1) === hashOf(12_345, 1));
  t.true(colliding.length > 10);
  t.is(new Set(colliding.map((key) => hashOf(key, 3_141_592_653))).size, colliding.length);
});
