/** Logs only the changed fields of a large tuple, so that an increment does not write a megabyte. */

import { ELEMENT_TAG, equalBytes, FieldOffsets, Writer } from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import type { Effect, FieldValue } from '../../../schema/gen/log.ts';
import type { TupleStore } from '../store/tuple-store.ts';

/** A smaller tuple is logged whole, because that costs less than comparing its fields. In bytes. */
const patchedBytesMin = 512;
const noBytes = new Uint8Array();
const before = new FieldOffsets();
const after = new FieldOffsets();

/** An effect as the log has it. `expanded` must get it while its tuple is unchanged. */
export function patched(tuples: TupleStore, effect: Effect): Effect {
  const { tuple, contents } = effect;
  if (tuple === undefined || contents === undefined || contents.bytes.length < patchedBytesMin)
    return effect;
  const [old, { bytes }] = [tuples.bytesOf(tuples.rowOf(tuple)), contents];
  const [{ arity: oldArity }, { arity }] = [before.scan(old), after.scan(bytes)];
  const fields: FieldValue[] = [];
  for (let field = 0; field < arity; field += 1) {
    const [start, end] = [after.start(field), after.end(field)];
    if (
      field >= oldArity ||
      !equalBytes(old, before.start(field), before.end(field), bytes, start, end)
    )
      fields.push({ field, value: bytes.subarray(start, end) });
  }
  // A patch can neither remove a field nor change the tag.
  if (arity < oldArity || fields[0]?.field === 0) return effect;
  return { ...effect, contents: { ...contents, bytes: noBytes }, fields };
}

/** An effect of the log with the whole new contents of its tuple. */
export function expanded(tuples: TupleStore, effect: Effect): Effect {
  const { tuple, contents, fields = [] } = effect;
  if (tuple === undefined || contents?.bytes.length !== 0) return effect;
  const old = tuples.bytesOf(tuples.rowOf(tuple));
  const { arity } = before.scan(old);
  const values = new Map(fields.map(({ field, value }) => [field, value]));
  const writer = new Writer(old.length + 64);
  for (let field = 0; field < arity || values.has(field); field += 1) {
    const kept = field < arity ? old.subarray(before.start(field), before.end(field)) : undefined;
    writer.byte(ELEMENT_TAG);
    writer.lengthDelimited(present(values.get(field) ?? kept, 'a field must have a value'));
  }
  return { ...effect, contents: { ...contents, bytes: writer.view() } };
}
