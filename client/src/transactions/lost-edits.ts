/** Finds a habit from ORMs: a transaction assigns to a field of a tuple that it has read, and does not put it. */
import { firstField, namingOf } from '../tuples/naming.ts';
import { warnOnce } from '../warn-once.ts';

type Fields = Readonly<Record<string, unknown>>;

export class LostEdits {
  /** Each tuple with named fields that the run has read, and a copy of it. */
  readonly #read = new Map<Fields, Fields>();
  readonly #writtenTags = new Set<unknown>();

  onRead(tuples: readonly unknown[]): void {
    for (const tuple of tuples as readonly Fields[])
      if (namingOf(tuple) !== undefined) this.#read.set(tuple, { ...tuple });
  }

  /** The program may have put a copy, so any tuple with the tag counts. */
  onWritten(tuple: unknown): void {
    this.#writtenTags.add(firstField(tuple));
  }

  /** This is not an error, because the program may have changed the object for its own use. */
  warn(): void {
    for (const [tuple, copy] of this.#read) {
      const tag = firstField(tuple);
      const name = Object.keys(tuple).find((each) => !Object.is(tuple[each], copy[each]));
      if (name === undefined || this.#writtenTags.has(tag)) continue;
      const field = `field ${name} of tag ${JSON.stringify(tag)}`;
      warnOnce(`a transaction has assigned to ${field}; to store the change, call tx.put`);
    }
  }
}
