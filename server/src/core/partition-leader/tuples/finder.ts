/** Finds the unlocked tuples that a take can get, and says whether locked ones would match, too. */

import { counterOf, type SessionId, type TupleId } from '../../../base/ids.ts';
import { answerTupleBytesMax } from '../../../base/limits.ts';
import type { Query } from '../../../schema/gen/coordination.ts';
import { rowContentBytes } from '../../partition/jobs/described.ts';
import { isReserved } from '../../partition/jobs/job-life.ts';
import { noRow, type Row } from '../../partition/store/rows.ts';
import type { IsAhead } from '../context/holds.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { QueueWalk } from '../search/queues/queue-walk.ts';
import { type Known, listed, type RowFilter, Walk } from '../search/walk.ts';

/** `newest` looks at so many tuples, because no index helps it. About as many as a worker can claim. */
const newestRowsMax = 4_096;
/**
 * A take without a wait waits up to this many ms for the receipt of a job that holds others back. Its client
 * may have got that job just now, and the job is gone as soon as the receipt arrives.
 */
const receiptMs = 1_000;

/** The result of a search for a take. */
export interface Found {
  /** Unlocked matches in their order: at most `max`, and as many as fit into an answer. */
  readonly tuples: readonly TupleId[];
  /** Whether there are at least `min` matches. */
  readonly isEnough: boolean;
  /**
   * The tuple to wait for if the take would have enough when locked or expiring matches are counted, or else 0. If it
   * is set, the answer must not be "nothing found" (W2).
   */
  readonly hidden: TupleId | 0;
  /** Whether a queue is still being built or waits for its share, and may have more matches. */
  readonly isPending: boolean;
  /** Set if it has `max` tuples, or no more fit into an answer. */
  readonly isFull?: boolean;
}

const nothing: Found = { tuples: [], isEnough: false, hidden: 0, isPending: false };

export class Finder {
  readonly #context: LeaderContext;
  readonly #isAhead: IsAhead;
  /** G4: for how many tuples it demands a share. Undefined: the `min` of the take. */
  readonly #wanted: number | undefined;
  #known: Known | undefined;

  /** It passes over the tuples of the holds for which `isAhead` is true. */
  constructor(context: LeaderContext, isAhead: IsAhead = () => false, wanted?: number) {
    this.#wanted = wanted;
    this.#context = context;
    this.#isAhead = isAhead;
  }

  /** Returns a finder that uses the results of earlier turns. */
  knowing(known: Known): Finder {
    const finder = new Finder(this.#context, this.#isAhead, this.#wanted);
    finder.#known = known;
    return finder;
  }

  /** Whether a take can get a ready tuple now. */
  isFree(row: Row): boolean {
    return this.isUnlocked(row) && this.#context.queues.admits(row);
  }

  /** A tuple that would expire before a new entry is applied counts as locked. */
  isUnlocked(row: Row, timestampMs: number = this.#context.ports.timestampMs()): boolean {
    const { state, locks, blocked } = this.#context;
    if (state.tuples.rows.leaseEndMs(row) <= timestampMs) return false;
    return !locks.isLocked(state.tuples.idOf(row)) && !blocked.keepsFromTake(row, this.#isAhead);
  }

  /**
   * Semantics 7.10: a take without a wait looks again after the receipt of a job that holds its matches back. Returns
   * false if there is none to wait for. `session` is that of the take.
   */
  awaitReceipt(
    { space, template }: Query,
    arrivalMs: number,
    session: SessionId | undefined,
    resume: () => void,
  ): boolean {
    const { queues, busy, nowMs, state } = this.#context;
    let own: ReadonlySet<Row> | undefined;
    for (const queue of queues.plan(space, template)?.queues ?? [])
      for (const [tuple, takenMs] of queue.blocked > 0 ? queue.handed : []) {
        if (Math.floor(takenMs) > arrivalMs) continue;
        own ??= new Set(session === undefined ? [] : state.sessions.handedTo(session));
        // Another session's client may be dead, so its time runs from when it took the job. This take's own client is
        // alive, so its time runs from this take's arrival.
        const endMs = (own.has(state.tuples.rowOf(tuple)) ? arrivalMs : takenMs) + receiptMs;
        if (endMs <= nowMs) continue;
        busy.wait(tuple, { endMs, resume });
        return true;
      }
    return false;
  }

  /** Whether a take must leave a tuple to workers that can end its job. */
  isReserved(row: Row, { claim }: Query): boolean {
    const job = this.#context.state.jobs.get(row);
    return job !== undefined && isReserved(job, claim);
  }

  /**
   * Finds the next matches. If the template prefers its first alternatives, their matches come first, unless
   * the take has an order. Undefined if the search needs more than one turn. `filter` leaves out tuples altogether.
   */
  free(query: Query, filter?: RowFilter): Found | undefined {
    // Most takes that wait for work find no ready tuple in the space.
    if (this.#context.state.tuples.counts(query.space).ready === 0) return nothing;
    const ranked = query.order === undefined ? query.template.ranked : undefined;
    let better: readonly TupleId[] = [];
    for (const rank of ranked?.keys() ?? []) {
      const found = this.#next(query, rank, filter, better);
      if (found === undefined || found.isPending || found.isFull) return found;
      better = found.tuples;
    }
    return this.#next(query, -1, filter, better);
  }

  /** `rank` is the position of the only alternative to use, or -1. The result begins with `better`. */
  #next(
    query: Query,
    rank: number,
    filter: RowFilter | undefined,
    better: readonly TupleId[],
  ): Found | undefined {
    const { queues } = this.#context;
    const template = query.template.ranked?.[rank] ?? query.template;
    const plan = query.order === undefined ? queues.plan(query.space, template) : undefined;
    if (plan !== undefined) {
      const walk = new QueueWalk(this.#context, query, rank, plan, this.#known);
      const found = this.#collect(query, walk, filter, better);
      if (found !== undefined || !(walk.lacksIndex || this.#known?.isStalled)) return found;
    }
    return this.#first({ ...query, template }, filter, better);
  }

  /** Finds the matches by age or in the query's order, without priorities, fairness and preferred alternatives. */
  #first(
    query: Query,
    filter?: RowFilter,
    better: readonly TupleId[] = [],
    matches?: Walk,
  ): Found | undefined {
    const { queues, matcher } = this.#context;
    const plan = queues.plan(query.space, query.template);
    const isPending = plan?.queues.some(({ isBuilt }) => !isBuilt) ?? false;
    // A partial queue admits only its oldest jobs, and the first one in the order can be any.
    if (isPending && query.order !== undefined) return { ...nothing, isPending };
    const walk = matches ?? this.#known?.walk(query.template) ?? matcher.walk(query);
    const found = this.#collect(query, walk, filter, better);
    return isPending && found !== undefined && !found.isFull ? { ...found, isPending } : found;
  }

  #collect(
    query: Query,
    walk: Walk | QueueWalk,
    filter: RowFilter | undefined,
    better: readonly TupleId[],
  ): Found | undefined {
    const { min, max } = query;
    const { state, ports, queues } = this.#context;
    const timestampMs = ports.timestampMs();
    const tuples = [...better];
    const betterRows =
      better.length > 0 ? new Set(better.map((id) => state.tuples.rowOf(id))) : undefined;
    const locked: Row[] = [];
    // Whether a limit may keep a match from the take. Some walks leave such jobs out.
    let hasHeldBack = walk instanceof QueueWalk || this.#known?.isExact === false;
    // Skip locked tuples without comparing them. Takes in flight lock the oldest matches, and every
    // search would compare them again.
    const passes = (row: Row): boolean => {
      if (filter?.(row) === false || betterRows?.has(row)) return false;
      if (!this.isUnlocked(row, timestampMs)) locked.push(row);
      else if (this.isReserved(row, query)) return false;
      else if (queues.admits(row)) return true;
      else hasHeldBack = true;
      return false;
    };
    let bytes = 0;
    for (const row of betterRows ?? []) {
      bytes += rowContentBytes(state, row);
      queues.suppose(row, 'reserved');
    }
    let isFull = false;
    for (let row = walk.next(passes); row !== noRow; row = walk.next(passes)) {
      bytes += rowContentBytes(state, row);
      isFull = bytes > answerTupleBytesMax && tuples.length > 0;
      if (isFull || tuples.push(state.tuples.idOf(row)) === max) break;
      queues.suppose(row, 'reserved');
    }
    queues.endSuppositions();
    const isEnough = isFull || tuples.length === max || (walk.isOver && tuples.length >= min);
    isFull ||= tuples.length === max;
    const usesQueues = walk instanceof QueueWalk;
    const mayHaveMore = usesQueues && walk.isPending && !isFull;
    if (isEnough) return { tuples, isEnough, hidden: 0, isPending: mayHaveMore, isFull };
    if (!walk.isOver) return undefined;
    const hidden = this.#hidden(
      walk,
      usesQueues ? [...locked, ...walk.reserved()].filter((row) => filter?.(row) ?? true) : locked,
      min - tuples.length,
    );
    if (hidden === undefined) return undefined;
    const isPending = mayHaveMore || (hasHeldBack && this.#demandsShare(query, tuples.length));
    return { tuples, isEnough, hidden, isPending };
  }

  /** G4: whether a larger share of a total limit would give the take more jobs. If so, asks for it. */
  #demandsShare({ space, template, min }: Query, found: number): boolean {
    const { queues } = this.#context;
    if (queues.shared.size === 0) return false;
    const own = queues.plan(space, template)?.queues ?? [];
    return own.filter((queue) => queue.demandShare(found, this.#wanted ?? min)).length > 0;
  }

  /**
   * Returns the match to wait for if at least `lacking` of these rows match, or else 0. Picks the last locked match:
   * older locks are usually released first, so the take searches again only once. Without a locked match, picks the
   * first expiring one, because expired tuples are removed together. Undefined if comparing needs more than one turn.
   */
  #hidden(walk: Walk | QueueWalk, rows: readonly Row[], lacking: number): TupleId | 0 | undefined {
    const { state, locks } = this.#context;
    let hidden: TupleId | 0 = 0;
    let count = 0;
    for (const row of rows) {
      // After an outage, a million expired tuples may not be removed yet.
      if (!state.tuples.rows.visible(row, state.timestampMs)) continue;
      if (walk.matches(row)) {
        const id = state.tuples.idOf(row);
        if (hidden === 0 || locks.isLocked(id)) hidden = id;
        count += 1;
      } else if (walk.isCut) return undefined;
    }
    return count >= lacking ? hidden : 0;
  }

  /** Finds the newest unlocked matches whose ids have a higher counter. Undefined if there are too few. */
  newest(query: Query, counter: number): readonly TupleId[] | undefined {
    const { state } = this.#context;
    const { rows } = state.tuples;
    let next = state.tuples.list(query.space)?.youngest ?? noRow;
    const walk: Walk = new Walk(state.tuples, query.template, {
      index: '',
      next: () => {
        const row = next;
        if (row === noRow || counterOf(rows.id(row)) <= counter || walk.looked === newestRowsMax)
          return noRow;
        next = rows.previous(row);
        return row;
      },
    });
    const found: Row[] = [];
    while (found.length < query.max) {
      const row = walk.next((each) => rows.isReady(each) && this.isFree(each));
      if (row === noRow) break;
      found.push(row);
    }
    // The usual search knows how many fit into an answer.
    const matches = new Walk(state.tuples, undefined, listed(found.reverse()));
    const fitting = this.#first(query, undefined, [], matches);
    return fitting?.isEnough === true ? fitting.tuples : undefined;
  }
}
