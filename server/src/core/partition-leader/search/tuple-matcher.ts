/**
 * Finds the tuples that may match a template, by age or in an order, and decides which index to use for that.
 * It asks for an index when it first needs one, and reads more tuples until that is built.
 */
import type { CompiledPattern, Template } from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import type { Order, Position } from '../../../schema/gen/coordination.ts';
import { namesTupleState, type TupleState } from '../../../schema/gen/results.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import { comparePositions } from '../../partition/store/order.ts';
import { noRow, type Row } from '../../partition/store/rows.ts';
import type { TupleIndex } from '../../partition/store/tuple-index.ts';
import {
  type Conditions,
  conditionsOf,
  hashesFor,
  positionsAround,
  tagKeys,
} from './conditions.ts';
import { Indexes, type IndexHost, indexName } from './indexes.ts';
import { type Chain, MergedChains } from './merged-chains.ts';
import { type Candidates, Walk } from './walk.ts';

/**
 * Before each search, an unfinished index grows by the number of rows that the last search has checked,
 * divided by this. Adding a row costs about five times as much as checking one. So building the index takes
 * less time than searching, and it is complete after eight searches.
 */
const paceRows = 8;
/** Up to this many candidates are sorted without an index. */
const sortedRowsMax = 128;
/** After so many candidates, and at each doubling, a search by age considers the index of a range. */
const rangeAfterRows = 32;
/** It uses that index if the range has at most this many times as many rows, which it must then sort by age. */
const rangeShare = 8;

/** What to look for. */
export interface Wanted {
  readonly space: SpaceId;
  readonly template: Template;
  /** Undefined: by age. */
  readonly order?: Order | undefined;
  /** Leaves out the tuples up to this position. */
  readonly after?: Position | undefined;
}

export class TupleMatcher {
  /** The states of the tuples that it finds. */
  readonly states: readonly TupleState[];
  readonly indexes: Indexes;
  readonly #state: PartitionState;
  readonly #isForReady: boolean;
  /** The most recent walk. */
  #latest: Walk | undefined;
  #known: { readonly template: Template; readonly rows: readonly Row[] } | undefined;

  constructor(state: PartitionState, host: IndexHost, finds: 'ready' | 'all') {
    this.#state = state;
    this.#isForReady = finds === 'ready';
    this.states = this.#isForReady ? ['ready'] : namesTupleState;
    this.indexes = new Indexes(state, host, this.#isForReady);
  }

  /** Returns the matching tuples one by one, including expired ones. */
  walk(wanted: Wanted): Walk {
    const { tuples } = this.#state;
    if (this.#known?.template === wanted.template)
      return new Walk(tuples, undefined, listed(this.#known.rows, ''));
    // Otherwise all calls to a new leader would scan everything. This cannot wait until the end of the turn,
    // because one turn can start several walks.
    this.indexes.build(Math.floor((this.#latest?.looked ?? 0) / paceRows));
    this.#latest = new Walk(tuples, wanted.template, this.candidates(wanted));
    return this.#latest;
  }

  /**
   * Decides a call whose search has just ended. While `decide` runs, walks with this template return
   * these rows instead of searching again.
   */
  withKnown(template: Template, rows: readonly Row[], decide: () => void): void {
    this.#known = { template, rows };
    decide();
    this.#known = undefined;
  }

  /** The tuples that may match. Undefined while the index for their order is being built. */
  candidates(wanted: Wanted): Candidates | undefined {
    return wanted.order === undefined ? this.#byAge(wanted) : this.#sorted(wanted, wanted.order);
  }

  #sorted({ space, template, after }: Wanted, order: Order): Candidates | undefined {
    const [only, ...more] = template.alternatives;
    const conditions = only === undefined || more.length > 0 ? undefined : conditionsOf(only);
    const equalities = conditions?.equalities.filter(({ values }) => 'bytes' in values) ?? [];
    const fields = equalities.map(({ path }) => path);
    const index = this.indexes.get(space, fields, order);
    if (index !== undefined) {
      const [hash = 0] = hashesFor(equalities, index) ?? [];
      const range = conditions?.ranges.find(({ path }) => path.text === order.field.text);
      if (range === undefined)
        return this.#merged([{ cursor: index.seek(hash, after), hash }], index);
      const [start, end] = positionsAround(range, order);
      const isInside = after !== undefined && comparePositions(after, start, order) > 0;
      const cursor = index.seek(hash, isInside ? after : start);
      const count = cursor.distanceTo(index.seek(hash, end));
      return limited(this.#merged([{ cursor, hash }], index), count);
    }
    const { tuples } = this.#state;
    const unsorted = this.#byAge({ space, template });
    const few: (Position & { readonly row: Row })[] = [];
    for (let row = unsorted.next(); row !== noRow; row = unsorted.next()) {
      // The key of a large tuple can take milliseconds.
      if (few.length === sortedRowsMax || (tuples.canSpill(row) && few.length > 1)) {
        this.indexes.request(space, fields, order, true);
        return undefined;
      }
      few.push({ ...tuples.positionOf(row, order), row });
    }
    const later = few.filter(
      (each) => after === undefined || comparePositions(each, after, order) > 0,
    );
    later.sort((one, other) => comparePositions(one, other, order));
    return listed(
      later.map(({ row }) => row),
      unsorted.index,
    );
  }

  #byAge({ space, template: { alternatives }, after }: Wanted): Candidates {
    if (!this.indexes.isWorthwhile(space)) return this.#all(space, after);
    const chains: Chain[] = [];
    let first: TupleIndex | undefined;
    let conditions: Conditions | undefined;
    for (const pattern of alternatives) {
      conditions = conditionsOf(pattern);
      const index = this.#indexFor(space, pattern, conditions);
      first = index && (first ?? index);
      if (index === undefined) break;
      for (const hash of hashesFor(conditions.equalities, index) ?? [])
        chains.push({ cursor: index.seek(hash, after), hash });
    }
    const candidates = first === undefined ? this.#all(space, after) : this.#merged(chains, first);
    if (!conditions?.ranges.length || alternatives.length > 1) return candidates;
    return this.#withRange(candidates, space, conditions);
  }

  /** The index of a unique key or of all fixed fields. If there is none yet, the best one for some of them. */
  #indexFor(
    space: SpaceId,
    pattern: CompiledPattern,
    { equalities }: Conditions,
  ): TupleIndex | undefined {
    if (equalities.length === 0) return undefined;
    const { definitions } = this.#state;
    const fields = equalities.map(({ path }) => path);
    if (fields.length > 1 && definitions.hasSpace(space)) {
      const [unique, ...others] =
        tagKeys(pattern)?.map((tag) => definitions.ofKey(space, tag)?.keys?.index) ?? [];
      const hasKey = unique?.fields.every((own) => fields.some(({ text }) => text === own.text));
      if (hasKey && others.every((each) => each === unique)) return unique;
    }
    const index = this.indexes.get(space, fields);
    if (index !== undefined) return index;
    const [tag] = pattern.matchers;
    const isNeedless =
      fields.length === 1 && tag?.kind === 'actual' && this.indexes.isDominatedBy(space, tag);
    if (!isNeedless) this.indexes.request(space, fields);
    return this.indexes.best(space, fields);
  }

  #all(space: SpaceId, after: Position | undefined): Candidates {
    let next =
      after === undefined ? this.indexes.oldest(space) : this.#state.tuples.after(space, after.id);
    if (next !== noRow && !this.#covers(next)) next = this.indexes.after(next);
    return {
      index: '',
      next: () => {
        const row = next;
        if (row !== noRow) next = this.indexes.after(row);
        return row;
      },
    };
  }

  #merged(chains: readonly Chain[], { fields, order }: TupleIndex): Candidates {
    const merged = new MergedChains(chains, this.#state.tuples);
    return {
      index: indexName(fields, order),
      next: () => {
        let row = merged.next();
        // The index of a unique key has tuples in all states.
        while (row !== noRow && !this.#covers(row)) row = merged.next();
        return row;
      },
    };
  }

  /** Continues with the index of the range, once that is cheaper. A worker often finds its job before. */
  #withRange(byAge: Candidates, space: SpaceId, conditions: Conditions): Candidates {
    let source = byAge;
    let last = noRow;
    let count = 0;
    const candidates = {
      index: byAge.index,
      next: () => {
        count += 1;
        const isDoubled = count >= rangeAfterRows && (count & (count - 1)) === 0;
        if (
          source === byAge &&
          isDoubled &&
          last !== noRow &&
          count <= 2 * this.#state.limits.searchSliceRows
        ) {
          source = this.#inRange(space, conditions, last, count * rangeShare) ?? byAge;
          candidates.index = source.index;
        }
        last = source.next();
        return last;
      },
    };
    return candidates;
  }

  /** The rows in a range that are newer than `last`, by age. Undefined without an index, or if there are more. */
  #inRange(
    space: SpaceId,
    { equalities, ranges: [range] }: Conditions,
    last: Row,
    max: number,
  ): Candidates | undefined {
    if (range === undefined) return undefined;
    const { rows } = this.#state.tuples;
    const fixed = equalities.filter(({ values }) => 'bytes' in values);
    const fields = fixed.map(({ path }) => path);
    const order = { field: range.path, isDescending: false };
    const index =
      this.indexes.get(space, fields, order) ??
      this.indexes.get(space, fields, { ...order, isDescending: true });
    if (index === undefined) {
      this.indexes.request(space, fields, order);
      return undefined;
    }
    const [hash = 0] = hashesFor(fixed, index) ?? [];
    const [start, end] = positionsAround(range, index.order ?? order);
    const cursor = index.seek(hash, start);
    const count = cursor.distanceTo(index.seek(hash, end));
    if (count > max) return undefined;
    const found: Row[] = [];
    for (let left = count; left > 0; left -= 1, cursor.advance())
      if (rows.counter(cursor.rowIn(hash)) > rows.counter(last)) found.push(cursor.rowIn(hash));
    found.sort((one, other) => rows.counter(one) - rows.counter(other));
    return listed(found, indexName(fields, index.order));
  }

  #covers(row: Row): boolean {
    return !this.#isForReady || this.#state.tuples.rows.isReady(row);
  }
}

function listed(rows: readonly Row[], index: string): Candidates {
  let at = 0;
  return { index, next: () => rows[at++] ?? noRow };
}

function limited({ index, next }: Candidates, count: number): Candidates {
  let at = 0;
  return { index, next: () => (at++ < count ? next() : noRow) };
}
