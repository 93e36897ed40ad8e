/**
 * Cancels, deletes or retries all jobs that match a template (protocol B1).
 *
 * A running job can write its next stage before the sweep reaches it. So a sweep also changes
 * the matches that appear while it lasts. It does that in the turn in which they appear, and so before any
 * worker can complete them.
 */

import { callKey, type RouterId, type SpaceId, type TupleId } from '../../../base/ids.ts';
import type { Answer, Sweep as SweepMessage } from '../../../schema/gen/coordination.ts';
import type { Intent } from '../../../schema/gen/log.ts';
import { namesTupleState } from '../../../schema/gen/results.ts';
import { totalsOf } from '../../partition/change-counts.ts';
import { firstJobs, isSelectable } from '../../partition/jobs/cancel.ts';
import { type Row, stateNumbers } from '../../partition/store/rows.ts';
import type { RowObserver } from '../../partition/store/tuple-store.ts';
import {
  isDropped,
  rejectionOfFields,
  rejectionOfMemory,
  spaceDropped,
} from '../context/admission.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { chargeOf } from '../context/message-bytes.ts';
import { awaitIntents } from '../context/park-call.ts';
import { rowBytes } from '../search/comparison-costs.ts';
import { Search } from '../search/search.ts';
import type { OutboxMessages } from '../tuples/outbox-delivery.ts';

/** How many sweeps of one space a leader has at a time. Each one compares every tuple of the space that changes. */
const sweepsMax = 256;

interface Sweep {
  readonly from: RouterId;
  message: SweepMessage;
  /** Undefined when it has ended. */
  search: Search | undefined;
  /** The matches that the search has found and no command has named yet, the oldest last. */
  backlog: TupleId[];
  /** Tuples that have changed since the sweep began, and were not compared yet. */
  readonly arrived: Set<TupleId>;
  /** The tuples that it has changed. */
  readonly done: Set<TupleId>;
  /** How often it waits for intents, which lock its matches or may add some. */
  blocked: number;
  /** The revision of its last command for the backlog. The next one follows when that is durable. */
  backlogRevision: number;
  /** Whether its present round is answered. */
  isAnswered: boolean;
}

export class Sweeps implements RowObserver {
  readonly #context: LeaderContext;
  readonly #outboxMessages: OutboxMessages;
  /** By router and call. */
  readonly #sweeps = new Map<string, Sweep>();
  /** Whether `flush` has more work for the next turn. */
  hasSlices = false;

  constructor(context: LeaderContext, outboxMessages: OutboxMessages) {
    this.#context = context;
    this.#outboxMessages = outboxMessages;
  }

  get count(): number {
    return this.#sweeps.size;
  }

  receive(from: RouterId, message: SweepMessage): void {
    const { call, round, selection } = message;
    const known = this.#sweeps.get(callKey(from, call));
    const answer = (its: Answer): void => this.#context.answer(from, call, its);
    if (round === 'last' && known !== undefined) {
      known.message = message;
      known.isAnswered = false;
      this.#awaitChangers(known);
      return;
    }
    if (known !== undefined) this.#drop(known);
    if (round === 'cancelled') return;
    const mismatch = rejectionOfFields(this.#context, selection);
    if (round === 'last') answer({ kind: 'nothing' });
    else if (isDropped(this.#context, selection.space)) answer(spaceDropped);
    else if (mismatch !== undefined) answer(mismatch);
    else if (this.#countIn(selection.space) < sweepsMax) {
      const noRoom = rejectionOfMemory(this.#context, selection.space, 'requests', true);
      if (noRoom === undefined) this.#begin(from, message);
      else answer(noRoom);
    } else {
      const text = `${sweepsMax} calls change jobs of the space by template in this partition, which is the limit; retry when one has finished`;
      answer({ kind: 'rejected', reason: 'WAITERS_EXHAUSTED', message: text });
    }
  }

  #countIn(space: SpaceId): number {
    const all = [...this.#sweeps.values()];
    return all.filter(({ message }) => message.selection.space === space).length;
  }

  #begin(from: RouterId, message: SweepMessage): void {
    const { state, allMatcher, searches, limits } = this.#context;
    const { space, template, states: bits } = message.selection;
    const states = namesTupleState.filter((each) => (bits & (1 << stateNumbers[each])) !== 0);
    const filter = (row: Row): boolean =>
      message.change.kind !== 'retry' ||
      state.tuples.rows.failures(row) > 0 ||
      state.tuples.rows.state(row) === 'waiting';
    const query = { space, template, states, filter, max: Number.POSITIVE_INFINITY };
    const search = new Search(state, allMatcher, query);
    const sweep: Sweep = {
      from,
      message,
      search,
      backlog: [],
      arrived: new Set(),
      done: new Set(),
      blocked: 0,
      backlogRevision: 0,
      isAnswered: false,
    };
    const found = (): void => {
      sweep.search = undefined;
      sweep.backlog = search.rows().map((row) => state.tuples.idOf(row));
      sweep.backlog.reverse();
      this.hasSlices = true;
    };
    this.#sweeps.set(callKey(from, message.call), sweep);
    this.#context.charges.set(sweep, chargeOf(message));
    this.#awaitChangers(sweep);
    state.tuples.observers.add(this);
    const begin = (): void => {
      if (this.#sweeps.get(callKey(from, message.call)) !== sweep) return;
      if (search.begin(limits.searchSliceRows * rowBytes)) found();
      else searches.add({ router: from, call: message.call, outlivesRouter: true }, search, found);
    };
    // T14: a retry ignores the tuples that change later, so its search must see what has committed.
    const earlier =
      message.change.kind === 'retry' ? state.intents.changersOf(space, template) : [];
    awaitIntents(this.#context, earlier, Number.POSITIVE_INFINITY, begin);
  }

  changed(row: Row): void {
    const { state } = this.#context;
    for (const { message, arrived } of this.#sweeps.values()) {
      // A retried job can fail again at once, and would be retried forever.
      if (message.change.kind !== 'retry' && isSelectable(state, row, message.selection))
        arrived.add(state.tuples.idOf(row));
    }
  }

  /** Changes the next matches, and answers the sweeps that are complete. */
  flush(): void {
    const { state, gate } = this.#context;
    this.hasSlices = false;
    for (const sweep of this.#sweeps.values()) {
      this.#changeArrived(sweep);
      if (sweep.search !== undefined || sweep.backlogRevision > gate.durable) continue;
      if (sweep.backlog.length > 0) {
        this.#change(sweep, sweep.backlog);
        sweep.backlogRevision = state.revision;
      }
      // Returning tuples count as handed over until more commands have returned them (semantics 4.20).
      const open = sweep.backlog.length + sweep.arrived.size + sweep.blocked + state.returns.count;
      if (open === 0 && !sweep.isAnswered) this.#answer(sweep);
    }
  }

  /** Drops the sweeps of a router that has disconnected. */
  dropRouter(from: RouterId): void {
    for (const sweep of this.#sweeps.values()) if (sweep.from === from) this.#drop(sweep);
  }

  #changeArrived(sweep: Sweep): void {
    const { state, ports } = this.#context;
    const { selection } = sweep.message;
    const matches: TupleId[] = [];
    for (const id of sweep.arrived) {
      if (this.#context.comparisons.isSpent || !ports.hasRoom()) break;
      this.#context.comparisons.add(rowBytes);
      sweep.arrived.delete(id);
      const row = state.tuples.rowOf(id);
      if (sweep.done.has(id) || !isSelectable(state, row, selection)) continue;
      if (state.tuples.matches(row, selection.template)) matches.push(id);
    }
    this.hasSlices ||= sweep.arrived.size > 0 && ports.hasRoom();
    matches.reverse();
    while (matches.length > 0) this.#change(sweep, matches);
  }

  /** Applies one command, for tuples that it removes from the end of the list. */
  #change(sweep: Sweep, ids: TupleId[]): void {
    const { state, limits, budgets } = this.#context;
    const { selection, request, change: wanted } = sweep.message;
    const change =
      wanted.kind === 'cancel'
        ? { ...wanted, reason: budgets.fittingReason(selection.space, wanted.reason) }
        : wanted;
    const next = ids.slice(-limits.batchTuplesMax).reverse();
    const tuples = firstJobs(state, next, selection);
    ids.length -= tuples.length;
    const outcome = this.#context.apply({
      kind: 'change-jobs',
      selection,
      tuples,
      change,
      request,
    });
    if (outcome.kind !== 'changed') return;
    const { count } = outcome;
    for (const id of outcome.tuples) {
      sweep.done.add(id);
      sweep.arrived.delete(id);
    }
    // Report it at once, because a split can end this leadership before the sweep ends.
    if (count > 0) this.#context.answer(sweep.from, sweep.message.call, { kind: 'counted', count });
    for (const id of outcome.unreached) {
      const intent = state.intents.protectorOf(state.tuples.rowOf(id));
      this.#awaitIntents(sweep, intent ? [intent] : [], id);
    }
  }

  /** T4: waits for the intents that could change the matches, because their transactions may have committed. */
  #awaitChangers(sweep: Sweep): void {
    const { space, template } = sweep.message.selection;
    this.#awaitIntents(sweep, this.#context.state.intents.changersOf(space, template));
  }

  /** Afterwards, the sweep looks at `tuple` again. */
  #awaitIntents(sweep: Sweep, intents: readonly Intent[], tuple?: TupleId): void {
    sweep.blocked += 1;
    awaitIntents(this.#context, intents, Number.POSITIVE_INFINITY, () => {
      sweep.blocked -= 1;
      if (tuple !== undefined) sweep.arrived.add(tuple);
    });
  }

  #answer(sweep: Sweep): void {
    const { state } = this.#context;
    const { from, message } = sweep;
    for (const [totalOf, count] of message.request ? totalsOf(state, message.request) : [])
      if (count > 0) this.#context.answer(from, message.call, { kind: 'counted', count, totalOf });
    sweep.isAnswered = true;
    // An outdated leader may have found too few jobs (L2).
    const answer = (): void => this.#context.answerConfirmed(from, message.call, { kind: 'done' });
    if (message.round !== 'first') {
      this.#drop(sweep);
      answer();
      return;
    }
    // The next stages of jobs that were completed here must arrive while their partitions still sweep.
    if (!this.#outboxMessages.whenAllDelivered(answer)) sweep.isAnswered = false;
  }

  #drop(sweep: Sweep): void {
    const { from, message, search } = sweep;
    this.#context.charges.release(sweep);
    const { state, searches } = this.#context;
    if (search !== undefined) searches.drop(search);
    this.#sweeps.delete(callKey(from, message.call));
    if (this.count === 0) state.tuples.observers.delete(this);
  }
}
