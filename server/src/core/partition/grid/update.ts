/** Computes the tuple after an update (semantics 3.12). */

import { ELEMENT_TAG, encodeValue, FieldOffsets, Writer } from '@tuplet/proto';
import type { StoredRejection, UpdateAction } from '../../../schema/gen/log.ts';
import { rejected } from '../../../schema/rejections.ts';
import type { NamedFields } from './fields.ts';

const offsets = new FieldOffsets();
const nothing = encodeValue(null);

/** Sets fields of a tuple. A tuple that is older than some nullable fields is padded with null. */
export function updated(
  tuple: Uint8Array,
  { fields, tupleBytesMax }: UpdateAction,
  named: NamedFields | undefined,
): { readonly bytes: Uint8Array } | StoredRejection {
  const { arity } = offsets.scan(tuple);
  const values = new Map(fields.map(({ field, value }) => [field, value]));
  const last = Math.max(...values.keys());
  if (last >= arity && named === undefined) return rejected('no-such-field', last, arity);
  const writer = new Writer(tuple.length + 64);
  for (let field = 0; field < Math.max(arity, last + 1); field += 1) {
    const old = field < arity ? tuple.subarray(offsets.start(field), offsets.end(field)) : nothing;
    writer.byte(ELEMENT_TAG);
    writer.lengthDelimited(values.get(field) ?? old);
  }
  const bytes = writer.finish();
  if (bytes.length > tupleBytesMax)
    return rejected('sum-too-large', last, bytes.length, tupleBytesMax);
  return named?.checkTuple(bytes, offsets.scan(bytes)) ?? { bytes };
}

/** The size of the new values, in bytes. */
export function bytesOfUpdate({ fields }: Pick<UpdateAction, 'fields'>): number {
  return fields.reduce((sum, { value }) => sum + value.length, 0);
}
