/**
 * Finds the tuples that may match a template, by age or in an order, and decides which index to use for that.
 * No search depends on an index: without one, it reads more tuples.
 */
import { type CompiledPattern, isSamePath, type Run, type Template } from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import type { Order, Position } from '../../../schema/gen/coordination.ts';
import { namesTupleState, type TupleState } from '../../../schema/gen/results.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import { comparePositions } from '../../partition/store/field-order.ts';
import { noRow, type Row } from '../../partition/store/rows.ts';
import type { TupleIndex } from '../../partition/store/tuple-index.ts';
import { rowBytes } from './comparison-costs.ts';
import {
  type Conditions,
  conditionsOf,
  type Equality,
  hashesFor,
  sortKeyRange,
  tagKeys,
} from './conditions.ts';
import { IndexChoice } from './index-choice.ts';
import type { Indexes } from './indexes.ts';
import { IndexScope, updateBytes } from './live-index.ts';
import { type Chain, MergedChains } from './merged-chains.ts';
import { type Candidates, listed, Walk } from './walk.ts';

/** Up to this many candidates are sorted at once. More need an index, or a `Search`. */
const sortedRowsMax = 128;
/** After so many candidates, and at each doubling, a search by age considers the index of a range. */
const rangeAfterRows = 32;
/** It uses that index if the range has at most this many times as many rows, which it must then sort by age. */
const rangeShare = 8;
/** It considers at most this many ranges of a template. */
const rangesMax = 4;

/** What to look for. */
export interface Wanted {
  readonly space: SpaceId;
  readonly template: Template;
  /** Undefined: by age. */
  readonly order?: Order | undefined;
  /** Leaves out the tuples up to this position. */
  readonly after?: Position | undefined;
}

interface SortedCandidates extends Candidates {
  /** True if the index covers all conditions or leaves few rows, so no other index is worth trying. */
  readonly isNarrow: boolean;
}

const noConditions: Conditions = { equalities: [], ranges: [] };

export class TupleMatcher {
  /** The states of the tuples that it finds. */
  readonly states: readonly TupleState[];
  readonly #indexes: Indexes;
  readonly #state: PartitionState;
  readonly #scope: IndexScope;

  constructor(state: PartitionState, indexes: Indexes, finds: 'ready' | 'all') {
    this.#state = state;
    this.#indexes = indexes;
    this.#scope = new IndexScope(state.tuples, finds);
    this.states = finds === 'ready' ? ['ready'] : namesTupleState;
  }

  /** Returns the matching tuples one by one, including expired ones. */
  walk(wanted: Wanted): Walk {
    const { tuples } = this.#state;
    const choice = new IndexChoice(this.#indexes, wanted.space, this.#scope, false);
    const { order } = wanted;
    const candidates = order ? this.#sorted(wanted, order, choice) : this.byAge(wanted, choice);
    return new Walk(tuples, wanted.template, candidates, choice);
  }

  /** Whether a search by age needs only the index of a unique key, which has the tuples in all states. */
  findsByKey({ space, template: { alternatives }, order }: Wanted): boolean {
    const [only] = alternatives;
    if (only === undefined || alternatives.length > 1 || order !== undefined) return false;
    const fixed = conditionsOf(only).equalities.filter(hasOneValue);
    return this.#uniqueIndexFor(space, only, fixed) !== undefined;
  }

  /** Chooses the indexes for another slice of a search that began with a walk. */
  resumedChoice(space: SpaceId): IndexChoice {
    return new IndexChoice(this.#indexes, space, this.#scope, true);
  }

  /** The tuples that may match, in an order. Undefined without a sorted index. */
  inOrder(
    { template, after }: Wanted,
    order: Order,
    choice: IndexChoice,
  ): SortedCandidates | undefined {
    const [only, ...more] = template.alternatives;
    const { equalities, ranges } = only && more.length === 0 ? conditionsOf(only) : noConditions;
    const fixed = equalities.filter(hasOneValue);
    const index = choice.exact(fixed, order.field) ?? choice.narrowest(fixed, order.field);
    if (index === undefined) return undefined;
    const [hash = 0] = hashesFor(fixed, index, this.#state.tuples.comparisons);
    const range = ranges.find(({ path }) => isSamePath(path, order.field));
    const keys = range && sortKeyRange(range);
    const rows = index.read(hash, keys, order.isDescending, after);
    const usedConditions = index.fields.length + (range === undefined ? 0 : 1);
    const usesAll = more.length === 0 && usedConditions === equalities.length + ranges.length;
    return {
      index: indexName(index),
      next: () => rows.next().value ?? noRow,
      isNarrow: usesAll || index.count(hash, keys) <= sortedRowsMax,
    };
  }

  /** Reads a sorted index, or sorts a few candidates. Undefined if neither is possible. */
  #sorted(wanted: Wanted, order: Order, choice: IndexChoice): Candidates | undefined {
    const indexed = this.inOrder(wanted, order, choice);
    if (indexed?.isNarrow) return indexed;
    const { space, template, after } = wanted;
    const { tuples, limits } = this.#state;
    const unsorted = this.byAge({ space, template }, choice);
    const rows: Row[] = [];
    for (let row = unsorted.next(); row !== noRow; row = unsorted.next())
      if (rows.push(row) > sortedRowsMax) return indexed;
    const begin = this.#state.tuples.comparisons.bytes;
    const later: (Position & { readonly row: Row })[] = [];
    for (const row of rows) {
      // The key of a large tuple can take milliseconds.
      if (this.#state.tuples.comparisons.bytes - begin > limits.searchSliceRows * rowBytes)
        return indexed;
      const position = tuples.positionOf(row, order);
      if (after === undefined || comparePositions(position, after, order) > 0)
        later.push({ ...position, row });
    }
    later.sort((one, other) => comparePositions(one, other, order));
    if (rows.length >= limits.tupleIndexRowsMin) choice.charge(0, rows.length * updateBytes);
    return listed(
      later.map(({ row }) => row),
      unsorted.index,
    );
  }

  /** The tuples that may match, the oldest first. */
  byAge({ space, template: { alternatives }, after }: Wanted, choice: IndexChoice): Candidates {
    if (this.#scope.count(space) < this.#state.limits.tupleIndexRowsMin)
      return this.#all(space, after);
    const chains: Chain[] = [];
    let first: TupleIndex | undefined;
    let conditions: Conditions | undefined;
    for (const pattern of alternatives) {
      if (this.#hasUnusedTag(space, pattern)) continue;
      conditions = conditionsOf(pattern);
      const index = this.#indexFor(space, pattern, conditions, choice);
      first = index && (first ?? index);
      if (index === undefined) break;
      for (const hash of hashesFor(conditions.equalities, index, this.#state.tuples.comparisons))
        chains.push({ cursor: index.seek(hash, after), hash });
    }
    if (conditions === undefined) return listed([]);
    const candidates = first === undefined ? this.#all(space, after) : this.#merged(chains, first);
    if (conditions.ranges.length === 0 || alternatives.length > 1) return candidates;
    return this.#withRange(candidates, conditions, choice);
  }

  /** The index of a unique key or of all fixed fields. If there is none, the best one for some of them. */
  #indexFor(
    space: SpaceId,
    pattern: CompiledPattern,
    { equalities }: Conditions,
    choice: IndexChoice,
  ): TupleIndex | undefined {
    if (equalities.length === 0) return undefined;
    const unique = this.#uniqueIndexFor(space, pattern, equalities);
    if (unique !== undefined) return unique;
    const [tag] = pattern.matchers;
    if (equalities.length === 1 && tag?.kind === 'actual' && this.#isDominatedBy(space, tag))
      return choice.narrowest(equalities);
    return choice.exact(equalities) ?? choice.narrowest(equalities);
  }

  /** The index of the unique key that an alternative fixes, if it does. */
  #uniqueIndexFor(
    space: SpaceId,
    pattern: CompiledPattern,
    equalities: readonly Equality[],
  ): TupleIndex | undefined {
    const { definitions } = this.#state;
    if (equalities.length < 2 || !definitions.hasSpace(space)) return undefined;
    const [unique, ...others] =
      tagKeys(pattern)?.map((tag) => definitions.ofKey(space, tag)?.keys?.index) ?? [];
    const hasKey = unique?.fields.every((own) =>
      equalities.some(({ path }) => isSamePath(path, own)),
    );
    return hasKey && others.every((each) => each === unique) ? unique : undefined;
  }

  /** Whether no tuple has the tag of an alternative. A worker that waits for it must not cause an index of all tags. */
  #hasUnusedTag(space: SpaceId, { matchers: [tag] }: CompiledPattern): boolean {
    return tag?.kind === 'actual' && this.#state.tuples.tags.find(space, tag) === 'unused';
  }

  /** Whether a space has so few tuples with other tags that building an index of the tag would save nothing. */
  #isDominatedBy(space: SpaceId, tag: Run): boolean {
    const { tuples, limits } = this.#state;
    const own = tuples.tags.count(space, tag, this.states);
    return own !== undefined && this.#scope.count(space) - own < limits.tupleIndexRowsMin;
  }

  #all(space: SpaceId, after: Position | undefined): Candidates {
    let next =
      after === undefined ? this.#scope.oldest(space) : this.#state.tuples.after(space, after.id);
    if (next !== noRow && !this.#scope.has(next)) next = this.#scope.after(next);
    return {
      index: '',
      next: () => {
        const row = next;
        if (row !== noRow) next = this.#scope.after(row);
        return row;
      },
    };
  }

  #merged(chains: readonly Chain[], index: TupleIndex): Candidates {
    const merged = new MergedChains(chains, this.#state.tuples);
    return {
      index: indexName(index),
      next: () => {
        let row = merged.next();
        // The index of a unique key has tuples in all states.
        while (row !== noRow && !this.#scope.has(row)) row = merged.next();
        return row;
      },
    };
  }

  /** Continues with the index of the range, once that is cheaper. A worker often finds its job before. */
  #withRange(byAge: Candidates, conditions: Conditions, choice: IndexChoice): Candidates {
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
          source = this.#inRange(conditions, choice, last, count * rangeShare) ?? byAge;
          candidates.index = source.index;
        }
        last = source.next();
        return last;
      },
    };
    return candidates;
  }

  /** The rows newer than `last` in a range of at most `max` rows, by age. Undefined if no index has such a range. */
  #inRange(
    { equalities, ranges }: Conditions,
    choice: IndexChoice,
    last: Row,
    max: number,
  ): Candidates | undefined {
    const { rows } = this.#state.tuples;
    const fixed = equalities.filter(hasOneValue);
    for (const range of ranges.slice(0, rangesMax)) {
      const index = choice.exact(fixed, range.path) ?? choice.narrowest(fixed, range.path);
      if (index === undefined) continue;
      const [hash = 0] = hashesFor(fixed, index, this.#state.tuples.comparisons);
      const keys = sortKeyRange(range);
      if (index.count(hash, keys) > max) continue;
      const found = [...index.read(hash, keys)].filter((row) => rows.id(row) > rows.id(last));
      found.sort((one, other) => rows.id(one) - rows.id(other));
      return listed(found, indexName(index));
    }
    return undefined;
  }
}

function hasOneValue({ values }: Equality): boolean {
  return 'bytes' in values;
}

/** What `explain` shows, such as `0, 2` or `0, sorted by 4.age`. */
function indexName({ fields, order }: TupleIndex): string {
  const names = fields.map(({ text }) => text);
  return (order === undefined ? names : [...names, `sorted by ${order.field.text}`]).join(', ');
}
