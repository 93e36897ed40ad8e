import { MATCHES, matching, type Template } from '@tuplet/proto';
import type { SpaceId } from '../../../base/ids.ts';
import type { SearchPlan } from '../../../schema/gen/coordination.ts';
import type { TupleState } from '../../../schema/gen/results.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import { noRow, type Row } from '../../partition/tuples/rows.ts';
import type { RowObserver } from '../../partition/tuples/tuple-store.ts';
import { rowBytes, work } from '../comparison-budget.ts';
import type { Chain, TupleMatcher } from './tuple-matcher.ts';
import type { RowFilter } from './walk.ts';

/** A search is costly if its rows cost this many times as much as small ones. */
const costlyShare = 16;
/** A row that is not compared costs as much as comparing this many bytes. */
const skippedRowBytes = rowBytes / 8;

export interface SearchQuery {
  readonly space: SpaceId;
  readonly template: Template;
  readonly states: readonly TupleState[];
  /** Whether to leave out tuples that have never failed. */
  readonly failed?: boolean | undefined;
  /** Leaves out further tuples. The search does not notice if its answer for a tuple changes. */
  readonly filter?: RowFilter;
  /** Ends the search when this many matches were found. */
  readonly max: number;
}

/**
 * Finds the oldest matches of a template, if necessary over several turns. The state can change
 * between them. At its end, the matches are exact for that moment.
 *
 * The search reads all tuples from the oldest to the newest. If one changes that it has already read,
 * it notes the row, and reads it again in its next turn.
 */
export class Search implements RowObserver {
  readonly #state: PartitionState;
  readonly #matcher: TupleMatcher;
  readonly #matcherNow: TupleMatcher;
  readonly #query: SearchQuery;
  /** The matches, if `begin` has found them. */
  #rows: readonly Row[] | undefined;
  /** All tuples up to this one were read. */
  #last = 0;
  /** Rows of such tuples that have changed since. */
  readonly #changed: Row[] = [];
  /** A changed row whose comparison was paused after `#missed` alternatives that do not match. */
  #unfinished = noRow;
  #missed = 0;
  /** For each row: 1 if it matches, 2 if only its state is right. */
  #found = new Uint8Array(0);
  /** Number of matches. */
  count = 0;
  /** Number of tuples with the right state that were read. */
  #seen = 0;
  #looked = 0;
  /** Number of rows that were read, also of those that needed no comparison. */
  #rowsRead = 0;
  #bytes = 0;
  #fields: readonly number[] = [];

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
    this.#state = state;
    this.#matcher = matcher;
    this.#matcherNow = matcherNow;
    this.#query = query;
  }

  /** How many tuples were compared, and by which index they were found. */
  get plan(): SearchPlan {
    return { examined: this.#looked, index: this.#fields };
  }

  /** Whether a row costs much more than usual. */
  get isCostly(): boolean {
    return this.#bytes > this.#rowsRead * costlyShare * rowBytes;
  }

  /**
   * The matches, the oldest first. Use them in the turn in which the search ends. There can be more
   * than `max`.
   */
  rows(): readonly Row[] {
    if (this.#rows !== undefined) return this.#rows;
    const { tuples } = this.#state;
    const rows: Row[] = [];
    for (let row = this.#found.indexOf(1); row >= 0; row = this.#found.indexOf(1, row + 1))
      rows.push(row as Row);
    return rows.sort((one, other) => tuples.idOf(one) - tuples.idOf(other));
  }

  /**
   * Searches with an index, for at most `bytesMax` (see `matching`). Returns whether the search has
   * ended. Otherwise, `resume` starts from the beginning.
   */
  begin(bytesMax: number): boolean {
    const { space, template, max } = this.#query;
    const { bytes } = matching;
    const end = Math.min(bytes + bytesMax, work.comparedEnd);
    const walk = this.#matcherNow.walk(space, template);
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
    }
    const isComplete = walk.isOver || (left === 0 && !walk.isCut) || rows.length >= max;
    this.#looked = walk.looked;
    const hasAll = isComplete && this.#addClaimed(rows, end);
    this.#rowsRead = this.#looked;
    this.#bytes = matching.bytes - bytes;
    this.#fields = walk.fields;
    if (!hasAll) return false;
    this.#rows = rows;
    this.count = rows.length;
    return true;
  }

  /**
   * Adds the claimed matches, unless `matcherNow` finds them. Returns false if that takes longer than until
   * `end`.
   */
  #addClaimed(rows: Row[], end: number): boolean {
    const { space, template, states } = this.#query;
    if (!states.includes('claimed') || this.#matcherNow.states.includes('claimed')) return true;
    const { tuples, jobs } = this.#state;
    const { length } = rows;
    for (const row of jobs.claimed) {
      if (matching.bytes >= end) return false;
      matching.bytes += rowBytes;
      this.#looked += 1;
      if (tuples.rows.space(row) !== space || !this.#isWanted(row)) continue;
      const missed = tuples.missedBy(template, row, 0, end);
      if (missed === MATCHES) rows.push(row);
      else if (missed < template.alternatives.length) return false;
    }
    if (rows.length > length) rows.sort((one, other) => tuples.idOf(one) - tuples.idOf(other));
    return true;
  }

  /** Reads more tuples, for about `bytesMax`. Returns whether the search has ended. */
  resume(bytesMax: number): boolean {
    const { space, template, max } = this.#query;
    const { tuples } = this.#state;
    const chains = this.#matcher.chains(space, template);
    this.#fields = chains?.[0]?.index.fields ?? [];
    const begin = matching.bytes;
    // However many tuples change, the search must also read others.
    const end = begin + bytesMax + this.#changed.length * rowBytes;
    const wanted = this.#wanted;
    let next = tuples.after(space, this.#last);
    let isOver = false;
    while (!isOver && matching.bytes < end) {
      const changed = this.#changed.pop();
      if (changed !== undefined) this.#read(changed, chains, end);
      else if (next !== noRow && this.count < max && this.#seen < wanted) {
        this.#last = tuples.idOf(next);
        this.#read(next, chains, end);
        next = tuples.rows.next(next);
      } else {
        this.#dropExpired();
        isOver = next === noRow || this.count >= max || this.#seen >= wanted;
      }
    }
    this.#bytes += matching.bytes - begin;
    return isOver;
  }

  changed(row: Row): void {
    const { tuples } = this.#state;
    if (tuples.idOf(row) > this.#last || tuples.rows.space(row) !== this.#query.space) return;
    this.#changed.push(row);
    if (row === this.#unfinished) this.#unfinished = noRow;
  }

  removed(row: Row): void {
    this.changed(row);
  }

  /** Call it if the search pauses without learning about changes. It starts from the beginning. */
  restart(): void {
    this.#last = 0;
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

  #read(row: Row, chains: readonly Chain[] | undefined, end: number): void {
    const { tuples } = this.#state;
    const { template } = this.#query;
    // The row may be free by now, or have a newer tuple, which the search will reach later.
    const isSeen =
      !tuples.rows.isFree(row) && tuples.idOf(row) <= this.#last && this.#isWanted(row);
    const isCompared = isSeen && (chains?.some(({ index, hash }) => index.has(row, hash)) ?? true);
    this.#rowsRead += 1;
    matching.bytes += isCompared ? rowBytes : skippedRowBytes;
    if (!isCompared) {
      this.#mark(row, isSeen ? 2 : 0);
      return;
    }
    this.#looked += 1;
    const from = row === this.#unfinished ? this.#missed : 0;
    this.#missed = tuples.missedBy(template, row, from, end);
    const isMatch = this.#missed === MATCHES;
    const isDone = isMatch || this.#missed === template.alternatives.length;
    this.#unfinished = isDone ? noRow : row;
    if (isDone) this.#mark(row, isMatch ? 1 : 2);
    else this.#changed.push(row);
  }

  /** Whether the tuple has one of the states, and its lease is not over (semantics 4.25). */
  #isWanted(row: Row): boolean {
    const { rows } = this.#state.tuples;
    const { states, failed = false, filter } = this.#query;
    if (!states.includes(rows.state(row)) || (failed && rows.failures(row) === 0)) return false;
    if (filter?.(row) === false) return false;
    return !rows.isExpired(row, this.#state.timestampMs);
  }

  /** A lease can end without a change of its tuple. */
  #dropExpired(): void {
    const { tuples, timestampMs } = this.#state;
    tuples.deadlines.visit(timestampMs, (row) => {
      matching.bytes += skippedRowBytes;
      if (tuples.rows.isExpired(row, timestampMs)) this.#mark(row, 0);
      return true;
    });
  }

  #mark(row: Row, to: 0 | 1 | 2): void {
    const before = this.#found[row] ?? 0;
    if (before === to) return;
    if (row >= this.#found.length) {
      const found = new Uint8Array(Math.max(row + 1, this.#state.tuples.rows.rowCount));
      found.set(this.#found);
      this.#found = found;
    }
    this.#found[row] = to;
    this.count += Number(to === 1) - Number(before === 1);
    this.#seen += Number(to > 0) - Number(before > 0);
  }
}
