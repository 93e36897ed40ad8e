/** Finds a habit from ORMs: a transaction assigns to a field of a tuple that it has read, and does not put it. */
import { isDeepStrictEqual } from 'node:util';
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

  /** This is not an error, because the program may have changed the object for its own use. */
  warn(): void {
    for (const [tuple, copy] of this.#copies) {
      if (mismatchOf(tuple)) continue;
      const name = Object.keys(tuple).find((each) => !isSame(tuple[each], copy[each]));
      if (name === undefined) continue;
      const tag = firstField(tuple);
      const copies = this.#built.filter((each) => firstField(each) === tag);
      if ([...copies, ...this.#updates].some((each) => isSame(each[name], tuple[name]))) continue;
      const field = `field ${name} of tag ${JSON.stringify(tag)}`;
      warnOnce(`a transaction has assigned to ${field}; to store the change, call tx.put`);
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

function isSame(one: unknown, other: unknown): boolean {
  return Object.is(one, other) || (typeof one === 'object' && isDeepStrictEqual(one, other));
}
