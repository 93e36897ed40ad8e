import { encodeTuple, encodeValue } from '@tuplet/proto';
import test from 'ava';
import { incremented } from '../increment.ts';

test('an increment copies the other fields without decoding them [3.11]', (t) => {
  // A list with an invalid element, which no decoder accepts.
  const list = encodeTuple([[1]]).with(-2, 0xff);
  const around = (value: number): Uint8Array =>
    Uint8Array.of(...list, ...encodeTuple([value]), ...list);
  t.deepEqual(incremented(around(1), 1, encodeValue(300)), { bytes: around(301) });
  t.like(incremented(encodeTuple([1, 'x'.repeat(100)]), 1, encodeValue(1)), {
    reason: 'FIELD_NOT_NUMERIC',
  });
});
