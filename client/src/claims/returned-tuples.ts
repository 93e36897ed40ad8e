/** Finds the tuples that the function of `Claim.complete` returns, so that none is silently dropped. */
import { errorFor } from '../base/error.ts';
import { metaOf } from '../tuples/answers.ts';
import { namingOf } from '../tuples/named-fields.ts';

/**
 * Returns a list of new tuples as it is, and undefined for a value that is meant for the caller. Throws if it could be
 * either.
 */
export function resultsIn(returned: unknown): readonly unknown[] | undefined {
  if (wasRead(returned) || !isTuple(returned)) return undefined;
  if (Array.isArray(returned)) {
    // Such as the result of `items.map((item) => tx.write(item))`.
    if (!returned.some(isTuple) && typeof returned[0] !== 'string') return undefined;
    if (returned.every((each) => isTuple(each) && !wasRead(each))) return returned;
  }
  const message =
    'its function can return a list of new tuples to write, but has returned a single tuple, or tuples that it has read; write them with tx.write, or return them in an object';
  throw errorFor('REQUEST_INVALID', message);
}

function isTuple(value: unknown): boolean {
  return Array.isArray(value) || namingOf(value) !== undefined;
}

function wasRead(tuple: unknown): boolean {
  return metaOf(tuple as unknown[]) !== undefined;
}
