import { encodeTuple } from '@tuplet/proto';
import test from 'ava';
import * as fc from 'fast-check';
import type { Slot } from '../../../../base/ids.ts';
import type { Effect } from '../../../../schema/gen/log.ts';
import { Driver, home } from '../../test/testing-driver.ts';
import { expanded, patched } from '../field-patches.ts';

const large = 'x'.repeat(1_000);

/** Stores a tuple, and returns the effect that replaces it. */
function replacing(old: unknown[], fields: unknown[]) {
  const driver = new Driver();
  const tupleOf = (values: unknown[]) => ({
    slot: 0 as Slot,
    bytes: encodeTuple(values as []),
    leaseMs: undefined,
  });
  driver.do({ kind: 'write', operation: undefined, space: home, tuples: [tupleOf(old)] });
  const { tuples } = driver.state;
  const tuple = tuples.idOf(tuples.oldest(home));
  return { tuples, effect: { kind: 'put', tuple, contents: tupleOf(fields) } as Effect };
}

test('the log has only the changed field of a large tuple', (t) => {
  const { tuples, effect } = replacing(['stock', large, 5], ['stock', large, 4]);
  const { contents, fields } = patched(tuples, effect);
  t.is(contents?.bytes.length, 0);
  t.like(fields, [{ field: 2 }]);
  t.is(fields?.length, 1);
});

test('followers get exactly the new contents, whichever fields change, come or go', (t) => {
  const values = fc.array(fc.constantFrom<unknown>(0, 1, '', null, large, [large]), {
    minLength: 1,
    maxLength: 5,
  });
  const property = fc.property(values, values, (old, fields) => {
    const { tuples, effect } = replacing(old, fields);
    const { contents } = expanded(tuples, patched(tuples, effect));
    return Buffer.from(contents?.bytes ?? []).equals(encodeTuple(fields as []));
  });
  t.notThrows(() => fc.assert(property, { seed: 1, numRuns: 300 }));
});
