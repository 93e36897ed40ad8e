/** An index that is built in slices while its tuples change, and catches up in slices after a burst of changes. */
import type { FieldPath } from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import type { TupleState } from '../../../schema/gen/results.ts';
import type { ComparisonMeter } from '../../partition/store/comparison-meter.ts';
import { noRow, type Row } from '../../partition/store/rows.ts';
import type { CountedTag } from '../../partition/store/tag-counts.ts';
import { type OldTuple, TupleIndex } from '../../partition/store/tuple-index.ts';
import { type TupleStore, totalOf } from '../../partition/store/tuple-store.ts';
import { rowBytes, skippedRowBytes } from './comparison-costs.ts';

/** Adding or removing a row costs as much as comparing this many bytes, in addition to its keys. */
export const updateBytes: number = 6 * rowBytes;

/** Which tuples of a space an index has: the ready ones, or all. */
export class IndexScope {
  readonly tuples: TupleStore;
  readonly #isReadyOnly: boolean;

  constructor(tuples: TupleStore, states: 'ready' | 'all') {
    this.tuples = tuples;
    this.#isReadyOnly = states === 'ready';
  }

  has(row: Row): boolean {
    return !this.#isReadyOnly || this.tuples.rows.isReady(row);
  }

  hasState(state: TupleState): boolean {
    return !this.#isReadyOnly || state === 'ready';
  }

  /** The number of its tuples in a space, or of those with a tag. */
  count(space: SpaceId, tag?: CountedTag): number {
    const counts = tag?.counts ?? this.tuples.counts(space);
    return this.#isReadyOnly ? counts.ready : totalOf(counts);
  }

  /** The oldest row of a space, or `noRow`. */
  oldest(space: SpaceId): Row {
    return this.#isReadyOnly ? this.tuples.oldestReady(space) : this.tuples.oldest(space);
  }

  /** The next newer row, or `noRow`. */
  after(row: Row): Row {
    return this.#isReadyOnly ? this.tuples.nextReady(row) : this.tuples.rows.next(row);
  }
}

/** What identifies an index within its space. */
export interface IndexShape {
  readonly scope: IndexScope;
  /** The tag of its tuples. Undefined: any. */
  readonly tag: CountedTag | undefined;
  /** The fields that a template must fix. */
  readonly fields: readonly FieldPath[];
  /** Undefined: by age. */
  readonly sortedBy: FieldPath | undefined;
}

export class LiveIndex {
  readonly index: TupleIndex;
  /** The work of keeping it up to date since a search last used it (see `ComparisonMeter`). */
  upkeepBytes = 0;
  readonly #scope: IndexScope;
  readonly #tag: CountedTag | undefined;
  /** This row and all newer ones are missing. `noRow` if the index has reached the newest. */
  #next: Row;
  /** Older rows that are missing. */
  readonly #postponed = new Set<Row>();
  /** No row in the index has a higher id. */
  #idMax = 0;
  #wasComplete = false;
  readonly #comparisons: ComparisonMeter;

  constructor(space: SpaceId, { scope, tag, fields, sortedBy }: IndexShape) {
    this.#comparisons = scope.tuples.comparisons;
    this.index = new TupleIndex(scope.tuples, fields, sortedBy);
    this.#scope = scope;
    this.#tag = tag;
    this.#next = scope.oldest(space);
  }

  get isComplete(): boolean {
    return this.#next === noRow && this.backlog === 0;
  }

  /** The number of postponed updates that need memory. */
  get backlog(): number {
    return this.#postponed.size + this.index.stale.size;
  }

  /** Makes postponed updates and adds missing rows, until the meter reaches `end`. */
  build(end: number): void {
    const begin = this.#comparisons.bytes;
    for (const row of this.index.stale.keys()) {
      if (this.#comparisons.bytes >= end) break;
      this.#remove(row);
    }
    for (const row of this.#postponed) {
      if (this.#comparisons.bytes >= end) break;
      this.#postponed.delete(row);
      this.#add(row);
    }
    for (
      ;
      this.#next !== noRow && this.#comparisons.bytes < end;
      this.#next = this.#scope.after(this.#next)
    )
      if (this.covers(this.#next)) this.#add(this.#next);
      else this.#comparisons.add(skippedRowBytes);
    if (this.#wasComplete) this.upkeepBytes += this.#comparisons.bytes - begin;
    this.#wasComplete ||= this.isComplete;
  }

  /** Whether a row has the tag of this index. */
  covers(row: Row): boolean {
    return this.#tag === undefined || this.#scope.tuples.tags.ofRow(row) === this.#tag;
  }

  /** Call it when a row of any tag leaves the scope. */
  skip(row: Row): void {
    if (this.#next === row) this.#next = this.#scope.after(row);
  }

  /** Adds a row now, or leaves that to `build`. */
  insert(row: Row, hasTime: boolean): void {
    const { rows } = this.#scope.tuples;
    if (this.#next !== noRow && rows.id(row) >= rows.id(this.#next)) return;
    if (hasTime) this.#add(row);
    else if (rows.id(row) > this.#idMax) this.#next = row;
    else this.#postponed.add(row);
  }

  /** Removes a row now, or leaves that to `build`. For `copy`, see `TupleIndex.removeLater`. */
  delete(row: Row, hasTime: boolean, copy: () => OldTuple): void {
    this.skip(row);
    if (this.#scope.tuples.rows.id(row) > this.#idMax) return;
    this.#postponed.delete(row);
    if (hasTime) this.#remove(row);
    else this.index.removeLater(row, copy);
  }

  #remove(row: Row): void {
    this.#comparisons.add(updateBytes);
    this.index.remove(row);
  }

  #add(row: Row): void {
    this.#comparisons.add(updateBytes);
    this.index.add(row);
    this.#idMax = Math.max(this.#idMax, this.#scope.tuples.rows.id(row));
  }
}
