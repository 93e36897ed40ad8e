/** Compares tuples with the templates that transactions lock, up to a limit (protocol T4). */
import { FieldOffsets, matchTuple, matchValue, type Template } from '@tuplet/proto';
import { tagBytesMax } from '../../../base/limits.ts';
import type { Effect } from '../../../schema/gen/log.ts';
import type { LockBudget } from './comparison-meter.ts';
import { noRow, type Row } from './rows.ts';
import { isComplete } from './stub.ts';
import type { TupleStore } from './tuple-store.ts';

/** Each comparison counts as this many more bytes. Replicas must agree on it. */
const comparisonBytes = 32;

const offsets = new FieldOffsets();

/** Beyond its budget, every tuple counts as a match. So a caller may wait because of a match, but must not skip work. */
export class LockMatcher {
  readonly #tuples: TupleStore;
  readonly #budget: LockBudget;

  constructor(tuples: TupleStore, budget: LockBudget = tuples.comparisons.lockBudget) {
    this.#tuples = tuples;
    this.#budget = budget;
  }

  get isExhausted(): boolean {
    return this.#budget.bytesLeft < 0;
  }

  /** Counts comparisons that the caller makes by itself. */
  count(comparisons: number): void {
    this.countBytes(comparisons * comparisonBytes);
  }

  countBytes(bytes: number): void {
    this.#budget.bytesLeft -= bytes;
    this.#tuples.comparisons.add(bytes);
  }

  matchesRow(templates: readonly Template[], row: Row): boolean {
    if (templates.length === 0 || row === noRow) return false;
    if (this.isExhausted) return true;
    const tuples = this.#tuples;
    const candidates = this.#withTag(templates, tuples.scan(row, offsets), tuples.rows.size(row));
    return this.isExhausted || candidates.some((template) => tuples.matches(row, template));
  }

  /** Whether a tuple matches before or after one of the effects. */
  matchesEffects(templates: readonly Template[], effects: readonly Effect[]): boolean {
    if (templates.length === 0) return false;
    return effects.some(
      ({ tuple, contents }) =>
        (tuple !== undefined && this.matchesRow(templates, this.#tuples.rowOf(tuple))) ||
        (contents !== undefined && this.#matchesBytes(templates, contents.bytes)),
    );
  }

  #matchesBytes(templates: readonly Template[], bytes: Uint8Array): boolean {
    // A prepared tuple has its bytes in its row.
    if (bytes.length === 0) return false;
    if (this.isExhausted) return true;
    offsets.scan(bytes);
    const candidates = this.#withTag(templates, bytes, bytes.length);
    return (
      this.isExhausted ||
      candidates.some((template) => matchTuple(template, bytes, offsets, this.#tuples.comparisons))
    );
  }

  /**
   * Returns the templates that can match the tag of the tuple or stub in `offsets`. Each costs the size of the whole
   * tuple, because replicas differ in which tuples they have in files.
   */
  #withTag(templates: readonly Template[], bytes: Uint8Array, size: number): Template[] {
    const [start, end] = [offsets.start(0), offsets.end(0)];
    const isTagKnown = end - start <= tagBytesMax && isComplete(bytes, start);
    return templates.filter(({ alternatives, passes }) => {
      this.count(alternatives.length);
      const hasOtherTag = alternatives.every(
        ({ matchers: [tag] }) =>
          isTagKnown &&
          tag?.kind === 'actual' &&
          !matchValue(tag, bytes, start, end, this.#tuples.comparisons),
      );
      if (!hasOtherTag) this.#budget.bytesLeft -= passes * size;
      return !hasOtherTag;
    });
  }
}
