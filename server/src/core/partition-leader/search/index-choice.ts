/** Chooses indexes for one search, and charges the work that it wastes to those that are missing. */
import type { FieldPath } from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import type { TupleIndex } from '../../partition/store/tuple-index.ts';
import { rowBytes } from './comparison-costs.ts';
import { type Equality, fixedTag, hashesFor } from './conditions.ts';
import type { Indexes } from './indexes.ts';
import { type IndexScope, type IndexShape, updateBytes } from './live-index.ts';
import { type IndexAccount, serves } from './space-indexes.ts';

/** After this much work (see `ComparisonMeter`), the best index so far is good enough. */
const planningBytesMax = 256 * rowBytes;
/** Counting this many rows of an index costs as much as comparing a byte, because it reads only sizes of leaves. */
const countedRowsPerByte = 64;

/** Valid until the next `apply`. */
export class IndexChoice {
  readonly #indexes: Indexes;
  readonly #space: SpaceId;
  readonly #scope: IndexScope;
  /** The accounts that have counted this search. Undefined if its first slice has done that. */
  readonly #counted: IndexAccount[] | undefined;
  readonly #missing: IndexShape[] = [];

  constructor(indexes: Indexes, space: SpaceId, scope: IndexScope, isResumed: boolean) {
    this.#indexes = indexes;
    this.#space = space;
    this.#scope = scope;
    this.#counted = isResumed ? undefined : [];
  }

  /** The complete index of exactly these fields. If there is none, `charge` asks for one that has only their tag. */
  exact(equalities: readonly Equality[], sortedBy?: FieldPath): TupleIndex | undefined {
    const shape = this.#shape(equalities, sortedBy);
    const own = this.#indexes.of(this.#space);
    const index =
      this.#use(own.find(shape)) ??
      (shape.tag && this.#useIfBuilt(own.find({ ...shape, tag: undefined })));
    if (index !== undefined) return index;
    if (!this.#missing.some((each) => serves(each, shape) && serves(shape, each)))
      this.#missing.push(shape);
    return undefined;
  }

  /** Of the complete indexes for some of these fields, the one that leaves the fewest rows to compare. */
  narrowest(equalities: readonly Equality[], sortedBy?: FieldPath): TupleIndex | undefined {
    const shape = this.#shape(equalities, sortedBy);
    const { built } = this.#indexes.of(this.#space);
    const usable = built.filter((each) => each.live?.isComplete && serves(each, shape));
    if (usable.length <= 1) return this.#use(usable[0]);
    const end = this.#scope.tuples.comparisons.bytes + planningBytesMax;
    let best: { readonly account: IndexAccount; readonly rows: number } | undefined;
    for (const account of usable.sort((one, other) => other.fields.length - one.fields.length)) {
      if (account.live === undefined || this.#scope.tuples.comparisons.bytes >= end) break;
      const { index } = account.live;
      const hashes = hashesFor(equalities, index, this.#scope.tuples.comparisons);
      const rows = hashes.reduce((sum, hash) => sum + index.count(hash), 0);
      this.#scope.tuples.comparisons.add(
        hashes.length * updateBytes + Math.floor(rows / countedRowsPerByte),
      );
      if (best === undefined || rows < best.rows) best = { account, rows };
    }
    return this.#use(best?.account);
  }

  /** Records the work for tuples that did not match, and that for sorting, which only a sorted index saves. */
  charge(missedBytes: number, sortingBytes = 0): void {
    for (const shape of this.#missing) {
      const bytes = missedBytes + (shape.sortedBy === undefined ? 0 : sortingBytes);
      if (bytes > 0) this.#indexes.of(this.#space).charge(shape, bytes);
    }
  }

  #use(account: IndexAccount | undefined): TupleIndex | undefined {
    if (account !== undefined && this.#counted?.includes(account) === false) {
      this.#counted.push(account);
      this.#indexes.of(this.#space).countSearch(account);
    }
    return account?.live?.isComplete ? account.live.index : undefined;
  }

  #useIfBuilt(account: IndexAccount | undefined): TupleIndex | undefined {
    return account?.live && this.#use(account);
  }

  #shape(equalities: readonly Equality[], sortedBy: FieldPath | undefined): IndexShape {
    const scope = this.#scope;
    const stored = fixedTag(equalities);
    const found = stored && scope.tuples.tags.find(this.#space, stored);
    const tag = typeof found === 'object' ? found : undefined;
    return { scope, tag, fields: equalities.map(({ path }) => path), sortedBy };
  }
}
