/**
 * Computes the tuple after an increment, and rejects wrong types and sums that are too large
 * (semantics 3.11).
 */

import {
  decodeValue,
  encodeTuple,
  FieldOffsets,
  Float,
  floatOf,
  intOf,
  limits,
  numberOf,
  type Value,
} from '@tuplet/proto';
import type { StoredRejection } from '../../../schema/gen/log.ts';
import { rejected } from '../../../schema/rejections.ts';
import type { NamedFields } from './fields.ts';

/** The new tuple, or why the increment is rejected. */
type Increment = { readonly bytes: Uint8Array } | StoredRejection;

const intMin = -(2n ** 63n);
const intMax = 2n ** 63n - 1n;
/** Maximum encoded size of an int or float value, in bytes. */
export const numberBytesMax = 16;
const offsets = new FieldOffsets();

/**
 * Adds `delta`, an encoded value, to a field (semantics 3.11). To an int, only an int can be added.
 * The sum is exact and must fit into 64 bits. To a float, or to a field that is defined as a number, an int or a
 * float can be added.
 */
export function incremented(
  tuple: Uint8Array,
  field: number,
  delta: Uint8Array,
  fields?: NamedFields,
): Increment {
  const { arity } = offsets.scan(tuple);
  const name = fields?.nameAt(field) ?? field;
  if (field >= arity)
    return name === field
      ? rejected('no-such-field', field, arity)
      : rejected('not-a-number', name);
  // Only this field is decoded. A megabyte of small values in others would take more than 100 ms.
  const encoded = tuple.subarray(offsets.start(field), offsets.end(field));
  const old = encoded.length > numberBytesMax ? null : decodeValue(encoded);
  const by = decodeValue(delta);
  const from = numberOf(old);
  const step = numberOf(by);
  if (from === undefined) return rejected('not-a-number', name);
  if (step === undefined) return rejected('delta-not-a-number');
  if (isFloat(old) || (isFloat(by) && fields?.isNumber(field)))
    return withField(tuple, field, floatOf(Number(from) + Number(step)));
  if (isFloat(by)) return rejected('float-delta', name);
  const sum = BigInt(from) + BigInt(step);
  if (sum < intMin || sum > intMax) return rejected('sum-overflows', name);
  return withField(tuple, field, intOf(sum));
}

/** An encoded tuple is the sequence of its encoded fields. `offsets` must have those of this one. */
function withField(tuple: Uint8Array, field: number, value: Value): Increment {
  const before = tuple.subarray(0, field === 0 ? 0 : offsets.end(field - 1));
  const changed = encodeTuple([value]);
  const after = tuple.subarray(offsets.end(field));
  const bytes = new Uint8Array(before.length + changed.length + after.length);
  bytes.set(before);
  bytes.set(changed, before.length);
  bytes.set(after, before.length + changed.length);
  // The encoded int can grow by up to nine bytes. Above the general limit, readers would reject the tuple,
  // whatever its space allows.
  const { tupleBytesMax } = limits;
  if (bytes.length <= tupleBytesMax) return { bytes };
  return rejected('sum-too-large', field, bytes.length, tupleBytesMax);
}

function isFloat(value: Value): boolean {
  if (value instanceof Float) return true;
  return typeof value === 'number' && !Number.isSafeInteger(value);
}
