import { Reader } from '@tuplet/proto';
import test from 'ava';
import { PayloadMemory } from '../payload-memory.ts';

test('entries of the cluster map keep no other data in memory', (t) => {
  const memory = new PayloadMemory();
  const small = (): Reader => new Reader(new Uint8Array(10));
  const entry = memory.takeRest(small(), 0).bytes;
  t.is(memory.takeRest(small(), 0).bytes, entry);
  t.not(memory.takeRest(small()).bytes, entry);
  t.not(memory.takeRest(small(), 1).bytes, entry);
});
