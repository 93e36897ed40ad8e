/** Sets of a tuple's fields as bits of a number, so that a change touches only the indexes of the fields that it changes. */
import { equalBytes, FieldOffsets, type FieldPath } from '@tuplet/proto';

/** Bit `n` stands for field `n`. The last bit stands for all later fields, too. */
export type FieldMask = number;

export const allFields: FieldMask = -1;
const lastBit = 29;

const oldFields = new FieldOffsets();
const newFields = new FieldOffsets();

/** The fields in which these paths begin. */
export function maskOfPaths(paths: readonly FieldPath[]): FieldMask {
  return paths.reduce((mask, { field }) => mask | bitOf(field), 0);
}

/** The fields in which two canonical tuples differ, and those that only one of them has. */
export function differingFields(before: Uint8Array, after: Uint8Array): FieldMask {
  const { arity: oldArity } = oldFields.scan(before);
  const { arity: newArity } = newFields.scan(after);
  let mask = 0;
  for (let field = 0; field < Math.max(oldArity, newArity); field += 1) {
    const isSame =
      field < Math.min(oldArity, newArity) &&
      equalBytes(
        before,
        oldFields.start(field),
        oldFields.end(field),
        after,
        newFields.start(field),
        newFields.end(field),
      );
    if (!isSame) mask |= bitOf(field);
  }
  return mask;
}

function bitOf(field: number): FieldMask {
  return 1 << Math.min(field, lastBit);
}
