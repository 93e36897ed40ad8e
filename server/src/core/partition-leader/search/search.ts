/** A search that can continue over several turns, while its tuples change. */
import { FieldOffsets, type FieldPath, MATCHES, type Template } from '@tuplet/proto';
import { ExactSum } from '../../../base/exact-sum.ts';
import type { SpaceId } from '../../../base/ids.ts';
import type { Order, PartialSum, Position, SearchPlan } from '../../../schema/gen/coordination.ts';
import type { TupleState } from '../../../schema/gen/results.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import type { ComparisonMeter } from '../../partition/store/comparison-meter.ts';
import { comparePositions } from '../../partition/store/field-order.ts';
import { type Summand, summandIn, summandInScanned } from '../../partition/store/numbers.ts';
import { noRow, type Row } from '../../partition/store/rows.ts';
import { rowBytes, skippedRowBytes } from './comparison-costs.ts';
import { FirstMatches } from './first-matches.ts';
import type { IndexChoice } from './index-choice.ts';
import type { SlicedSearch } from './searches.ts';
import type { TupleMatcher, Wanted } from './tuple-matcher.ts';
import type { Candidates, RowFilter } from './walk.ts';

/** A search is costly if its rows cost this many times as much as small ones. */
const costlyShare = 16;
/** With an index, `begin` can read this many slices, because most of these rows match. */
const indexedSlices = 16;

const offsets = new FieldOffsets();

export interface SearchQuery extends Wanted {
  readonly states: readonly TupleState[];
  /** Whether to leave out tuples that have never failed. */
  readonly failed?: boolean | undefined;
  /** Leaves out additional tuples. The search does not notice if its answer for a tuple changes. */
  readonly filter?: RowFilter;
  /** Ends the search when this many matches were found. */
  readonly max: number;
  /** The field that `sum` adds up. */
  readonly summed?: FieldPath | undefined;
}

/**
 * Finds the first matches of a template. At its end, the matches are exact for that moment.
 *
 * The search reads the candidates in their order. If a tuple changes that it may have passed, it notes the row,
 * and reads it again in its next turn. A sorted search without an index reads all candidates by age instead, and
 * keeps the first matches.
 */
export class Search implements SlicedSearch {
  readonly #state: PartitionState;
  readonly #matcher: TupleMatcher;
  readonly #matcherNow: TupleMatcher;
  readonly #query: SearchQuery;
  /** The matches, if `begin` has found them. */
  #rows: readonly Row[] | undefined;
  /** The first matches of a sorted search that `resume` has found. */
  readonly #first: FirstMatches | undefined;
  /** The order in which `resume` reads the candidates. Undefined: by age. */
  #readOrder: Order | undefined;
  /** Whether it has switched from a scan to a new index. It switches only once, so that it terminates. */
  #hasLeftScan = false;
  /** Whether it has ended once since its last start. It then only has to catch up with changes. */
  isNearEnd = false;
  /** All candidates up to this position were read. */
  #last: Position | undefined;
  /** Rows of such tuples that have changed since. */
  readonly #changed: Row[] = [];
  /** A changed row whose comparison was paused after `#missed` alternatives that do not match. */
  #unfinished = noRow;
  #missed = 0;
  /** For each row: 1 if it matches, 2 if only its state is right. */
  #found = new Uint8Array(0);
  /** For each match, its number in the field `summed`. A sum could not forget one without rounding errors. */
  #numbers = new Float64Array(0);
  /** The values that do not fit into `#numbers`. */
  readonly #otherSummands = new Map<Row, Summand>();
  /** Number of matches. */
  count = 0;
  /** Number of tuples with the right state that were read. */
  #seen = 0;
  #looked = 0;
  /** Number of rows that were read, also of those that needed no comparison. */
  #rowsRead = 0;
  #bytes = 0;
  /** The work of this slice for tuples that match, and for others. */
  #matchedBytes = 0;
  #missedBytes = 0;
  #index = '';
  readonly #comparisons: ComparisonMeter;

  /**
   * `matcherNow` is for `begin`, and needs to know only the states that tuples have at that moment. `begin`
   * adds the claimed ones.
   */
  constructor(
    state: PartitionState,
    matcher: TupleMatcher,
    query: SearchQuery,
    matcherNow: TupleMatcher = matcher,
  ) {
    this.#comparisons = state.tuples.comparisons;
    this.#state = state;
    this.#matcher = matcher;
    this.#matcherNow = matcherNow;
    this.#query = query;
    this.#last = query.after;
    this.#readOrder = query.order;
    if (query.order !== undefined && Number.isFinite(query.max))
      this.#first = new FirstMatches(query.order, query.max);
  }

  get template(): Template {
    return this.#query.template;
  }

  get space(): SpaceId {
    return this.#query.space;
  }

  /** How many tuples were compared, and by which index they were found. */
  get plan(): SearchPlan {
    return { examined: this.#looked, index: this.#index ?? '' };
  }

  /** Whether a row costs much more than usual. */
  get isCostly(): boolean {
    return this.#bytes > this.#rowsRead * costlyShare * rowBytes;
  }

  /** The matches in their order. Use them in the turn in which the search ends. There can be more than `max`. */
  rows(): readonly Row[] {
    if (this.#rows !== undefined) return this.#rows;
    if (this.#first !== undefined) return this.#first.rows;
    const rows: Row[] = [];
    for (let row = this.#found.indexOf(1); row >= 0; row = this.#found.indexOf(1, row + 1))
      rows.push(row as Row);
    return this.#sorted(rows);
  }

  /** The sum of the field `summed` in the matches. Call it like `rows`. `added` are tuples that are not stored. */
  sum(added: readonly Uint8Array[] = []): PartialSum {
    const { summed } = this.#query;
    const sum = new ExactSum();
    let hasOther = false;
    const add = (summand: Summand): void => {
      if (summand === 'other') hasOther = true;
      else sum.add(summand ?? 0);
    };
    for (const tuple of added)
      add(summed && summandInScanned(tuple, offsets.scan(tuple), summed, this.#comparisons));
    for (const row of this.#rows ?? []) add(this.#summandIn(row));
    const found = this.#found;
    for (let row = 0; row < found.length; row += 1)
      if (found[row] === 1) sum.add(this.#numbers[row] ?? 0);
    for (const [row, summand] of this.#otherSummands) if (found[row] === 1) add(summand);
    return hasOther ? { ...sum.part, hasOther } : sum.part;
  }

  /**
   * Searches for about `bytesMax` (see `ComparisonMeter`), or longer with an index. Returns whether the search has
   * ended. Otherwise, `resume` starts from the beginning.
   */
  begin(bytesMax: number): boolean {
    const { max, summed } = this.#query;
    const { bytes } = this.#comparisons;
    const walk = this.#matcherNow.walk(this.#query);
    const slices = walk.candidates?.index ? indexedSlices : 1;
    const end = Math.min(bytes + slices * bytesMax, this.#comparisons.end);
    const rows: Row[] = [];
    let left = this.#wanted;
    const filter = (row: Row): boolean => {
      const isWanted = this.#isWanted(row);
      if (isWanted) left -= 1;
      return isWanted;
    };
    while (rows.length < max && left > 0) {
      const row = walk.next(filter, end);
      if (row === noRow) break;
      rows.push(row);
      // This counts the files that `sum` will read.
      if (summed !== undefined) this.#summandIn(row);
    }
    const isComplete = walk.isOver || (left === 0 && !walk.isCut) || rows.length >= max;
    this.#looked = walk.looked;
    const all = isComplete ? this.#withClaimed(rows, end) : undefined;
    this.#rowsRead = this.#looked;
    this.#bytes = this.#comparisons.bytes - bytes;
    this.#index = walk.candidates?.index ?? '';
    this.#rows = all;
    this.count = all?.length ?? 0;
    return all !== undefined;
  }

  /** Adds the claimed matches, unless `matcherNow` finds them. Undefined if that takes longer than until `end`. */
  #withClaimed(rows: Row[], end: number): readonly Row[] | undefined {
    const { space, template, states, after, order } = this.#query;
    if (!states.includes('claimed') || this.#matcherNow.states.includes('claimed')) return rows;
    const { tuples, jobs } = this.#state;
    const { length } = rows;
    for (const row of jobs.claimed) {
      if (this.#comparisons.bytes >= end) return undefined;
      this.#comparisons.add(rowBytes);
      this.#looked += 1;
      if (tuples.rows.space(row) !== space || !this.#isWanted(row)) continue;
      const missed = tuples.missedBy(template, row, 0, end);
      if (missed !== MATCHES && missed < template.alternatives.length) return undefined;
      if (missed !== MATCHES) continue;
      // Even without `after`, this counts the sort key that `#sorted` will read.
      const position = tuples.positionOf(row, order);
      if (!after || comparePositions(position, after, order) > 0) rows.push(row);
    }
    return rows.length > length ? this.#sorted(rows) : rows;
  }

  /** Reads more tuples, for about `bytesMax`. Returns whether the search has ended. */
  resume(bytesMax: number): boolean {
    const { space, states } = this.#query;
    // Otherwise a grid would get each index twice. What changes behind the position is read again anyway.
    const counts = this.#state.tuples.counts(space);
    const areAllReady = states.every((state) => state === 'ready' || counts[state] === 0);
    const matcher = areAllReady ? this.#matcherNow : this.#matcher;
    const choice = matcher.resumedChoice(space);
    const candidates = this.#candidates(matcher, choice);
    const max = this.#isScanning ? Number.POSITIVE_INFINITY : this.#query.max;
    this.#matchedBytes = 0;
    this.#missedBytes = 0;
    const begin = this.#comparisons.bytes;
    // However many tuples change, the search must also read others.
    const end = begin + bytesMax + this.#changed.length * rowBytes;
    const wanted = this.#wanted;
    let isOver = false;
    let last = noRow;
    // Finding that no candidate is left can use up each slice.
    for (let isExhausted = false; !isOver && (isExhausted || this.#comparisons.bytes < end);) {
      const changed = this.#changed.pop();
      if (changed !== undefined) {
        // The row may be free by now, or have a tuple that the search will reach later.
        const isPassed =
          this.#isHere(changed) &&
          this.#isAfter(changed, this.#start, this.#readOrder) &&
          !this.#isAfter(changed, this.#last, this.#readOrder);
        this.#read(changed, isPassed || changed === last, end);
      } else if (!isExhausted && this.count < max && this.#seen < wanted) {
        const next = candidates.next();
        isExhausted = next === noRow;
        if (!isExhausted) this.#read(next, true, end);
        last = isExhausted ? last : next;
      } else {
        this.#dropExpired();
        isOver = isExhausted || this.count >= max || this.#seen >= wanted;
      }
    }
    if (last !== noRow) this.#last = this.#state.tuples.positionOf(last, this.#readOrder);
    this.#index = candidates.index;
    this.#bytes += this.#comparisons.bytes - begin;
    choice.charge(this.#missedBytes, this.#isScanning ? this.#matchedBytes : 0);
    this.isNearEnd ||= isOver;
    if (!isOver || this.#first === undefined) return isOver;
    if (this.#first.rows.length >= Math.min(this.count, this.#query.max)) return true;
    // Too many of the first matches are gone, and the next ones were not kept.
    this.restart();
    return false;
  }

  /** The candidates that were not read yet. A sorted search begins again if its index appears or disappears. */
  #candidates(matcher: TupleMatcher, choice: IndexChoice): Candidates {
    const { space, template, order } = this.#query;
    if (order !== undefined) {
      const after = this.#isScanning ? this.#query.after : this.#last;
      const sorted = matcher.inOrder({ space, template, after }, order, choice);
      const mustScan = sorted === undefined || (this.#isScanning && this.#hasLeftScan);
      if (mustScan !== this.#isScanning) {
        this.#hasLeftScan ||= this.#isScanning;
        this.#readOrder = mustScan ? undefined : order;
        this.restart();
      }
      if (!mustScan) return sorted;
    }
    return matcher.byAge({ space, template, after: this.#last }, choice);
  }

  /** Whether a sorted search reads its candidates by age. */
  get #isScanning(): boolean {
    return this.#readOrder !== this.#query.order;
  }

  /** The position after which it begins to read. */
  get #start(): Position | undefined {
    return this.#isScanning ? undefined : this.#query.after;
  }

  changed(row: Row): void {
    const { tuples } = this.#state;
    const { space } = this.#query;
    if (this.#last === undefined || tuples.rows.space(row) !== space) return;
    if (this.#readOrder === undefined && tuples.idOf(row) > this.#last.id) return;
    this.#changed.push(row);
    if (row === this.#unfinished) this.#unfinished = noRow;
  }

  removed(row: Row): void {
    this.changed(row);
  }

  /** Call it if the search pauses without learning about changes. It starts from the beginning. */
  restart(): void {
    this.isNearEnd = false;
    this.#last = this.#start;
    this.#first?.clear();
    this.#changed.length = 0;
    this.#unfinished = noRow;
    this.#found.fill(0);
    this.count = 0;
    this.#seen = 0;
  }

  /**
   * Number of tuples with the right state. When all were read, the search ends: dead and claimed tuples
   * are usually among the oldest.
   */
  get #wanted(): number {
    const counts = this.#state.tuples.counts(this.#query.space);
    return this.#query.states.reduce((sum, state) => sum + counts[state], 0);
  }

  #read(row: Row, isPassed: boolean, end: number): void {
    const { bytes } = this.#comparisons;
    this.#compare(row, isPassed, end);
    if (this.#found[row] === 1) this.#matchedBytes += this.#comparisons.bytes - bytes;
    else this.#missedBytes += this.#comparisons.bytes - bytes;
  }

  #compare(row: Row, isPassed: boolean, end: number): void {
    const { template } = this.#query;
    const isCompared = isPassed && this.#isWanted(row);
    this.#rowsRead += 1;
    this.#comparisons.add(isCompared ? rowBytes : skippedRowBytes);
    if (!isCompared) {
      this.#mark(row, 0);
      return;
    }
    this.#looked += 1;
    const from = row === this.#unfinished ? this.#missed : 0;
    this.#missed = this.#state.tuples.missedBy(template, row, from, end);
    const isMatch = this.#missed === MATCHES;
    const isDone = isMatch || this.#missed === template.alternatives.length;
    this.#unfinished = isDone ? noRow : row;
    if (isMatch) this.#addMatch(row);
    else if (isDone) this.#mark(row, 2);
    else this.#changed.push(row);
  }

  #addMatch(row: Row): void {
    const { order, after } = this.#query;
    const position = order && this.#state.tuples.positionOf(row, order);
    const isOnEarlierPage = position && after && comparePositions(position, after, order) <= 0;
    this.#mark(row, isOnEarlierPage ? 2 : 1);
    if (position && !isOnEarlierPage) this.#first?.add(row, position);
  }

  #isHere(row: Row): boolean {
    const { rows } = this.#state.tuples;
    return !rows.isFree(row) && rows.space(row) === this.#query.space;
  }

  #isAfter(row: Row, position: Position | undefined, order: Order | undefined): boolean {
    return (
      !position || comparePositions(this.#state.tuples.positionOf(row, order), position, order) > 0
    );
  }

  /** Whether the tuple has one of the states, and its lease is not over (semantics 4.25). */
  #isWanted(row: Row): boolean {
    const { rows } = this.#state.tuples;
    const { states, failed = false, filter } = this.#query;
    if (!states.includes(rows.state(row)) || (failed && rows.failures(row) === 0)) return false;
    if (filter?.(row) === false) return false;
    return !rows.isExpired(row, this.#state.timestampMs);
  }

  #sorted(rows: Row[]): readonly Row[] {
    const { tuples } = this.#state;
    const { order } = this.#query;
    if (order === undefined)
      return rows.sort((one, other) => tuples.idOf(one) - tuples.idOf(other));
    return rows
      .map((row) => ({ row, position: tuples.positionOf(row, order) }))
      .sort((one, other) => comparePositions(one.position, other.position, order))
      .map(({ row }) => row);
  }

  #summandIn(row: Row): Summand {
    const { summed } = this.#query;
    return (summed && summandIn(this.#state.tuples, row, summed)) ?? 0;
  }

  /** A lease can end without a change of its tuple. */
  #dropExpired(): void {
    const { tuples, timestampMs } = this.#state;
    tuples.deadlines.visit(timestampMs, (row) => {
      this.#comparisons.add(skippedRowBytes);
      if (tuples.rows.isExpired(row, timestampMs)) this.#mark(row, 0);
      return true;
    });
  }

  #mark(row: Row, to: 0 | 1 | 2): void {
    const before = this.#found[row] ?? 0;
    if (before === 1) this.#first?.delete(row);
    if (to > 0 && row >= this.#found.length) this.#grow();
    if (to === 1 && this.#query.summed !== undefined) {
      const summand = this.#summandIn(row);
      this.#numbers[row] = typeof summand === 'number' ? summand : 0;
      if (typeof summand === 'number') this.#otherSummands.delete(row);
      else this.#otherSummands.set(row, summand);
    }
    if (before === to) return;
    this.#found[row] = to;
    this.count += Number(to === 1) - Number(before === 1);
    this.#seen += Number(to > 0) - Number(before > 0);
  }

  #grow(): void {
    const { rowCount } = this.#state.tuples.rows;
    const [found, numbers] = [this.#found, this.#numbers];
    this.#found = new Uint8Array(rowCount);
    this.#found.set(found);
    this.#numbers = new Float64Array(this.#query.summed === undefined ? 0 : rowCount);
    this.#numbers.set(numbers);
  }
}
