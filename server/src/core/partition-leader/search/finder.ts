import { limits as shared, type Template } from '@tuplet/proto';
import type { TupleId } from '../../../base/ids.ts';
import type { Query } from '../../../schema/gen/coordination.ts';
import type { RequeuedTuples } from '../../../schema/gen/log.ts';
import { isReserved } from '../../partition/jobs/job-life.ts';
import { noRow, type Row } from '../../partition/tuples/rows.ts';
import type { LeaderContext } from '../leader-context.ts';
import { type RowFilter, Walk } from './walk.ts';

/** `newest` looks at so many tuples, because no index helps it. About as many as a worker can claim. */
const newestRowsMax = 4_096;

/** The result of a search for a take. */
export interface Found {
  /** Unlocked matches, the oldest first: at most `max`, and as many as fit into an answer. */
  readonly tuples: readonly TupleId[];
  /** If there are enough: the template, or its alternative, that they match. */
  readonly template?: Template;
  /** Whether there are at least `min` matches. */
  readonly isEnough: boolean;
  /**
   * If there are not enough: the newest match that is locked or about to expire. 0 if there is
   * none. Older tuples are usually released first, so a take that waits for the newest searches
   * again only once.
   */
  readonly hidden: TupleId | 0;
  /**
   * Whether there would be enough matches with the hidden ones. Then the answer must not be
   * "nothing found" (W2).
   */
  readonly mayBeEnough: boolean;
}

/**
 * Finds the unlocked tuples that a take can get, preferred ones first, and says whether locked ones
 * would match, too.
 */
export class Finder {
  readonly #context: LeaderContext;
  /** The timestamp of an entry that is proposed by the current search. */
  #timestampMs = 0;
  /** Whether the tuple is neither locked nor about to expire. */
  readonly #passes: RowFilter = (row) => {
    const { tuples } = this.#context.state;
    if (tuples.rows.leaseEndMs(row) <= this.#timestampMs) return false;
    return !this.#context.locks.isLocked(tuples.idOf(row));
  };

  constructor(context: LeaderContext) {
    this.#context = context;
  }

  /**
   * Whether a ready tuple is unlocked. A tuple that would expire before a new entry is applied
   * counts as locked.
   */
  isFree(row: Row): boolean {
    this.#timestampMs = this.#context.ports.timestampMs();
    return this.#passes(row);
  }

  /** Whether a take must leave a tuple to workers that can end its job. */
  isReserved(row: Row, { claim }: Query): boolean {
    const job = this.#context.state.jobs.get(row);
    return job !== undefined && isReserved(job, claim);
  }

  /**
   * Finds the oldest unlocked matches. If the template prefers its first alternatives, returns the
   * matches of the first one that has enough. Undefined if the search needs more than one turn.
   */
  free(query: Query): Found | undefined {
    // Most takes that wait for work find no ready tuple in the space.
    if (this.#context.state.tuples.counts(query.space).ready === 0) return nothing;
    for (const template of query.template.ranked ?? []) {
      const found = this.oldest({ ...query, template });
      if (found === undefined || found.isEnough) return found;
    }
    return this.oldest(query);
  }

  /** Like `free`, but ignores the order of alternatives. */
  oldest(query: Query): Found | undefined {
    const { space, template, min, max } = query;
    const state = this.#context.state;
    this.#timestampMs = this.#context.ports.timestampMs();
    const walk = this.#context.matcher.walk(space, template);
    const tuples: TupleId[] = [];
    let bytes = 0;
    let isFull = false;
    // Skip locked tuples without comparing them. Takes in flight lock the oldest matches, and every
    // search would compare them again.
    const passes: RowFilter = (row) => this.#passes(row) && !this.isReserved(row, query);
    for (let row = walk.next(passes); row >= 0; row = walk.next(passes)) {
      bytes += state.answerBytes(row);
      isFull = bytes > shared.messageBytesMax && tuples.length > 0;
      if (isFull) break;
      tuples.push(state.tuples.idOf(row));
      if (tuples.length === max) break;
    }
    if (isFull || tuples.length === max) return enough(tuples, template);
    if (!walk.isOver) return undefined;
    if (tuples.length >= min) return enough(tuples, template);
    const found = walk.leftOut > 0 ? this.#hidden(query) : nothingHidden;
    if (found === undefined) return undefined;
    const { hidden, count } = found;
    return { tuples, isEnough: false, hidden, mayBeEnough: tuples.length + count >= min };
  }

  /** Finds the newest unlocked matches whose ids have a higher counter. Undefined if there are too few. */
  newest(query: Query, counter: number): readonly TupleId[] | undefined {
    const { state, matcher } = this.#context;
    const { rows } = state.tuples;
    let next = state.tuples.list(query.space)?.youngest ?? noRow;
    const walk: Walk = new Walk(state.tuples, query.template, () => {
      const row = next;
      if (row === noRow || rows.counter(row) <= counter || walk.looked === newestRowsMax)
        return noRow;
      next = rows.previous(row);
      return row;
    });
    const found: Row[] = [];
    while (found.length < query.max) {
      const row = walk.next((each) => rows.isReady(each) && this.isFree(each));
      if (row === noRow) break;
      found.push(row);
    }
    // The usual search knows how many fit into an answer.
    let fitting: Found | undefined;
    matcher.withKnown(query.template, found.reverse(), () => {
      fitting = this.oldest(query);
    });
    return fitting?.isEnough === true ? fitting.tuples : undefined;
  }

  /**
   * Semantics 7.9: if a template prefers queued tuples to the ones that were found, they take the places
   * of these. Both must share a take limit. Undefined if there are none.
   */
  preferred(query: Query, found: readonly TupleId[]): Preferred | undefined {
    const { ranked } = query.template;
    if (ranked === undefined) return undefined;
    const state = this.#context.state;
    const { tuples } = state;
    const bytesOf = (id: TupleId): number => state.answerBytes(tuples.rowOf(id));
    let spareBytes = shared.messageBytesMax - found.reduce((sum, id) => sum + bytesOf(id), 0);
    const requeued: TupleId[] = [];
    const chosen = new Set(found);
    for (const id of found) {
      const row = tuples.rowOf(id);
      if (tuples.rows.limitGroup(row) === 0) continue;
      const better = this.#queued(query, ranked, row, chosen, Math.max(0, spareBytes));
      if (better === undefined) continue;
      spareBytes -= bytesOf(better) - bytesOf(id);
      chosen.delete(id);
      chosen.add(better);
      requeued.push(id);
    }
    return requeued.length === 0
      ? undefined
      : { tuples: [...chosen], requeued: { tuples: requeued } };
  }

  /** The oldest queued tuple that matches an earlier alternative than a ready one, and fits into the answer. */
  #queued(
    query: Query,
    ranked: readonly Template[],
    ready: Row,
    chosen: ReadonlySet<TupleId>,
    spareBytes: number,
  ): TupleId | undefined {
    const state = this.#context.state;
    const { rows } = state.tuples;
    const group = rows.limitGroup(ready);
    const bytesMax =
      chosen.size === 1 ? Number.POSITIVE_INFINITY : state.answerBytes(ready) + spareBytes;
    const canReplace = (row: Row): boolean =>
      rows.limitGroup(row) === group &&
      rows.state(row) === 'queued' &&
      state.answerBytes(row) <= bytesMax &&
      !chosen.has(state.tuples.idOf(row)) &&
      !this.isReserved(row, query) &&
      this.#passes(row);
    for (const template of ranked) {
      if (state.tuples.matches(ready, template)) return undefined;
      const walk = this.#context.allMatcher.walk(query.space, template);
      const row = walk.next(canReplace);
      if (row >= 0) return state.tuples.idOf(row);
      if (!walk.isOver) return undefined;
    }
    return undefined;
  }

  /**
   * Finds the matches that `free` has skipped: their number and the newest locked one. If none is
   * locked, returns the oldest expiring one, because expired tuples are removed together.
   */
  #hidden({ space, template }: Query): Hidden | undefined {
    const state = this.#context.state;
    const walk = this.#context.matcher.walk(space, template);
    let locked: TupleId | 0 = 0;
    let expired: TupleId | 0 = 0;
    let count = 0;
    // Filter before comparing: after an outage, a million expired tuples may not be removed yet.
    const leftOut = (row: Row): boolean =>
      state.tuples.rows.visible(row, state.timestampMs) && !this.#passes(row);
    for (let row = walk.next(leftOut); row >= 0; row = walk.next(leftOut)) {
      if (state.tuples.rows.leaseEndMs(row) > this.#timestampMs) locked = state.tuples.idOf(row);
      else if (expired === 0) expired = state.tuples.idOf(row);
      count += 1;
    }
    if (!walk.isOver) return undefined;
    return { hidden: locked === 0 ? expired : locked, count };
  }
}

/** What a take gets, and the ready tuples whose places queued ones take. */
interface Preferred {
  readonly tuples: readonly TupleId[];
  readonly requeued: RequeuedTuples;
}

/** The number of matches that `free` has skipped, and the one to wait for. */
interface Hidden {
  readonly hidden: TupleId | 0;
  readonly count: number;
}

const nothing: Found = { tuples: [], isEnough: false, hidden: 0, mayBeEnough: false };
const nothingHidden: Hidden = { hidden: 0, count: 0 };

function enough(tuples: readonly TupleId[], template: Template): Found {
  return { tuples, template, isEnough: true, hidden: 0, mayBeEnough: true };
}
