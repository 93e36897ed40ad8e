/** Finds a habit from ORMs: a transaction assigns to a field of a tuple that it has read, and does not put it. */
import { isDeepStrictEqual } from 'node:util';
import { errorFor } from '../base/error.ts';
import { warnOnce } from '../base/warn-once.ts';
import { firstField, mismatchOf } from '../tuples/named-fields.ts';
import { mapValues } from '../tuples/value.ts';

type Fields = Readonly<Record<string, unknown>>;

export class LostEdits {
  /** Each tuple that the run has read, and a copy of it as it was read or last written. */
  readonly #copies = new Map<Fields, Fields>();
  /** The tuples that the run has built and written. */
  readonly #built: Fields[] = [];
  readonly #updates: Fields[] = [];

  onRead(tuples: readonly unknown[]): void {
    for (const tuple of tuples as readonly (Fields | undefined)[])
      if (tuple !== undefined) this.#copies.set(tuple, mismatchOf(tuple) ? tuple : copyOf(tuple));
  }

  onWritten(tuple: unknown): void {
    if (this.#copies.has(tuple as Fields)) this.onRead([tuple]);
    else if (this.#copies.size > 0) this.#built.push(tuple as Fields);
  }

  /** The program may have assigned these values, too. */
  onUpdated(values: unknown): void {
    this.#updates.push(values as Fields);
  }

  hasRead(tuple: unknown): boolean {
    return this.#copies.has(tuple as Fields);
  }

  /** Throws REQUEST_INVALID if the commit would leave out an edit. `result` is what the function has returned. */
  check(result: unknown, isReadOnly: boolean): void {
    for (const [tuple, copy] of this.#copies) {
      if (mismatchOf(tuple)) continue;
      const tag = firstField(tuple);
      const copies = this.#built.filter((each) => firstField(each) === tag);
      const stored = [copy, ...copies, ...this.#updates];
      // A property that is not a field cannot be meant for the space.
      const name = Object.keys(Array.isArray(tuple) ? tuple : copy).find(
        (key) => !stored.some((each) => isSame(each[key], tuple[key])),
      );
      if (name === undefined) continue;
      const field = `field ${name} of tag ${JSON.stringify(tag)}`;
      const message = `the transaction has changed ${field}, but not stored it; call tx.put, or change a copy`;
      // A query can prepare its result in place, such as by sorting a list.
      if (isReadOnly && (contains(result, tuple) || contains(result, tuple[name])))
        warnOnce(message);
      else throw errorFor('REQUEST_INVALID', message);
    }
  }
}

/** Copies lists and records. All other values are treated as immutable. */
function copyOf<Type>(value: Type): Type {
  if (Array.isArray(value)) return value.map(copyOf) as Type;
  if (typeof value !== 'object' || value?.constructor !== Object) return value;
  // The spread keeps the unknown keys that a record carries, or the copy would differ.
  return { ...value, ...mapValues(value as Fields, copyOf) };
}

/** Whether an object is the result, or in its first levels. */
function contains(result: unknown, part: unknown, depth = 2): boolean {
  if (typeof result !== 'object' || result === null || ArrayBuffer.isView(result)) return false;
  if (result === part) return true;
  return depth > 0 && Object.values(result).some((each) => contains(each, part, depth - 1));
}

function isSame(one: unknown, other: unknown): boolean {
  return Object.is(one, other) || (typeof one === 'object' && isDeepStrictEqual(one, other));
}
