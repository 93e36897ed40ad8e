/** Reads several parts of indexes as one list, by age. */
import { noRow, type Row } from '../../partition/store/rows.ts';
import type { RowCursor } from '../../partition/store/sorted-rows.ts';
import type { TupleStore } from '../../partition/store/tuple-store.ts';

/** It reads as many rows ahead as it has returned, but at most so many. */
const aheadRowsMax = 64;

/** The rows with one hash in an index. */
export interface Chain {
  readonly cursor: RowCursor;
  readonly hash: number;
}

/** A row can be in several chains. A single chain can have any order. */
export class MergedChains {
  readonly #tuples: TupleStore;
  // Invariant: none is at its end, and the last one has the oldest row.
  readonly #chains: Chain[];
  /** The rows that were read ahead, the next one last. */
  readonly #ahead: Row[] = [];
  #returned = 0;
  #last = noRow;

  constructor(chains: readonly Chain[], tuples: TupleStore) {
    this.#tuples = tuples;
    this.#chains = chains.filter((chain) => headOf(chain) !== noRow);
    this.#chains.sort((one, other) => this.#ageOf(other) - this.#ageOf(one));
  }

  /** Returns `noRow` at the end. */
  next(): Row {
    if (this.#ahead.length === 0) this.#readAhead(Math.min(this.#returned + 1, aheadRowsMax));
    this.#returned += 1;
    return this.#ahead.pop() ?? noRow;
  }

  #readAhead(count: number): void {
    while (this.#ahead.length < count && this.#chains.length > 0) {
      const chain = this.#chains.pop() as Chain;
      const row = headOf(chain);
      if (row !== this.#last) this.#ahead.push(row);
      this.#last = row;
      chain.cursor.advance();
      if (headOf(chain) !== noRow) this.#insert(chain);
    }
    this.#tuples.prefetch(this.#ahead.reverse());
  }

  #insert(chain: Chain): void {
    const chains = this.#chains;
    let at = chains.length;
    for (; at > 0 && this.#ageOf(chains[at - 1] as Chain) < this.#ageOf(chain); at -= 1)
      chains[at] = chains[at - 1] as Chain;
    chains[at] = chain;
  }

  /** Lower is older. */
  #ageOf(chain: Chain): number {
    return this.#tuples.rows.id(headOf(chain));
  }
}

function headOf({ cursor, hash }: Chain): Row {
  return cursor.rowIn(hash);
}
