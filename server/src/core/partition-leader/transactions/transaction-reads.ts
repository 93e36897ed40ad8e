/** Answers the reads of a transaction as if its changes were made, and remembers what each one depends on. */

import { FieldOffsets, hash32, keyOf, type Template } from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import { flatMap } from '../../../base/flat-map.ts';
import {
  addedCounter,
  type CallId,
  callKey,
  idIn,
  type LogIndex,
  type RouterId,
  type SpaceId,
  type TupleId,
} from '../../../base/ids.ts';
import { answerTupleBytesMax } from '../../../base/limits.ts';
import type {
  Count,
  Counted,
  Found,
  Get,
  Order,
  Position,
  Query,
  Rank,
  Read,
  Reading,
  Shortage,
} from '../../../schema/gen/coordination.ts';
import type { Intent, StoredRejection } from '../../../schema/gen/log.ts';
import type { StoredTuple } from '../../../schema/gen/results.ts';
import { describeRejection, type RequestRejection, rejected } from '../../../schema/rejections.ts';
import { holdsBack } from '../../partition/grid/definition.ts';
import { contentBytes, described } from '../../partition/jobs/describe-tuples.ts';
import { canBeTaken } from '../../partition/jobs/job-life.ts';
import { comparePositions, noKey, sortKey } from '../../partition/store/field-order.ts';
import { noRow, type Row, untakenStates } from '../../partition/store/rows.ts';
import { type Draft, exists } from '../../partition/transactions/plan.ts';
import { firstWrittenAtMs } from '../../partition/tuples/write.ts';
import {
  answerTooLarge,
  isDropped,
  lockedTooLong,
  rejectionOfMemory,
  spaceDropped,
} from '../context/admission.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { chargeOf } from '../context/message-bytes.ts';
import {
  noReadSet,
  type OpenRead,
  type ReadSet,
  useOf,
} from '../context/open-transaction-reads.ts';
import { awaitIntents, queuesOfSpace } from '../context/park-call.ts';
import { countAnswerRow, rowBytes } from '../search/comparison-costs.ts';
import { everything } from '../search/conditions.ts';
import type { Search, SearchQuery } from '../search/search.ts';
import type { SlicedSearch } from '../search/searches.ts';
import { SortedRange } from '../search/sorted-range.ts';
import type { RowFilter } from '../search/walk.ts';
import { endingJobs } from '../tuples/ending-jobs.ts';
import { type FreeMatches, FreeMatchFinder } from '../tuples/free-match-finder.ts';
import { rankOf } from '../tuples/offer-rank.ts';
import { type KeyedRow, knownCount, lookUp } from '../tuples/reads.ts';
import { TakeSearch } from '../tuples/take-search.ts';
import { aheadOf, type IsAhead, type Reservation, type Scope } from '../wait-queue/reservations.ts';
import { demandOf } from '../wait-queue/waiter-lane.ts';
import { namesStrictTag, withoutBounds } from '../waiting-transactions/needs.ts';
import { fingerprintOf } from '../waiting-transactions/waiter-searches.ts';
import type { Visitor, WaitingTransactions } from '../waiting-transactions/waiting-transactions.ts';
import { KeptRuns } from './kept-runs.ts';
import { type OwnChanges, PlannedRun } from './planned-run.ts';
import type { Subject } from './read-subjects.ts';

/** A reservation lasts this long, in ms. It doubles with each conflict after the first one, up to the maximum. */
const reservationMs = 200;
const reservationMsMax = 2_000;
/** A slow transaction gets twice the time of its longest run, up to this. The writers that wait for it have 10 s. */
const slowReservationMsMax = 8_000;
/** With more increments, a read reserves nothing: each commit would be compared with all their templates. */
const reservedGuardsMax = 16;
/** Pause before a take looks again in a queue that is being built, in ms. */
const buildPauseMs = 20;

const offsets = new FieldOffsets();

/** A read on its way to an answer. */
interface PendingRead {
  readonly from: RouterId;
  readonly message: Read | Count | Get;
  readonly space: SpaceId;
  readonly arrivalMs: number;
  /** Orders it among the intents. */
  readonly serial: number;
  transaction: Reading;
  readonly visitor: Visitor;
  /** Keeps newer transactions away until the read has its answer. */
  reservation: Reservation | undefined;
  /** Set when it has its answer, or its caller has gone. */
  isOver: boolean;
  /** Set when a take with too few matches has waited for intents that could add more. */
  hasAwaitedIntents?: boolean;
}

/** The changes of a transaction as one of its reads sees them. */
interface View extends OwnChanges {
  readonly run: PlannedRun;
  readonly subject: Subject;
}

/** A tuple as the transaction sees it: unchanged, or with new contents. */
type Seen = Row | Draft;

/** The stored tuples that a take can get. */
interface Choice {
  readonly free: readonly TupleId[];
  /** If they are fewer than the take wants: whether there is another one, or why not. */
  readonly more: FreeMatches | undefined;
}

export class TransactionReads {
  readonly runs: KeptRuns;
  readonly #context: LeaderContext;
  /** By router and call. */
  readonly #pending = new Map<string, PendingRead>();
  readonly #waiters: WaitingTransactions;

  constructor(context: LeaderContext, waiters: WaitingTransactions) {
    this.#context = context;
    this.#waiters = waiters;
    this.runs = new KeptRuns(context);
  }

  receive(from: RouterId, message: Read | Count | Get, transaction: Reading): void {
    const space = message.kind === 'read' ? message.query.space : message.space;
    const arrivalMs = this.#context.nowMs;
    const { age, place, takes, willWait = false } = transaction;
    // Even a take that would not wait must not get what is reserved for a waiter.
    const visitor = this.#waiters.visit(space, age, place, willWait || takes);
    const isInTurn = transaction.conflicts === 0 && !takes && this.#waiters.readsInTurn(visitor);
    const call: PendingRead = {
      from,
      message,
      space,
      arrivalMs,
      serial: this.#context.nextSerial(),
      transaction: isInTurn ? { ...transaction, conflicts: 1 } : transaction,
      visitor,
      reservation: undefined,
      isOver: false,
    };
    this.cancel(from, message.call);
    // A take can free room. The reserve also lets a transaction that has begun reach its commit.
    const freesRoom = takes || transaction.changes.length > 0 || transaction.flushed !== undefined;
    const noRoom = rejectionOfMemory(this.#context, space, useOf(transaction), freesRoom);
    if (noRoom !== undefined) {
      this.#context.answer(from, message.call, noRoom);
      return;
    }
    this.#pending.set(callKey(from, message.call), call);
    const run = takes && this.runs.planRun(space, transaction);
    if (run instanceof PlannedRun) this.#context.openReads.keepOnly(space, age, run.takes);
    if (transaction.takes && transaction.conflicts === 0) this.#plan(call);
    else this.#awaitTurn(call);
    if (transaction.beginsRerun) this.#context.openReads.beginRerun(space, age);
    if (!call.isOver) this.#context.charges.set(call, chargeOf(message, useOf(transaction)));
  }

  /**
   * Drops a read whose caller has gone. Otherwise it would still get a reservation, and block others until the reservation lapses.
   */
  cancel(from: RouterId, call: CallId): void {
    const pending = this.#pending.get(callKey(from, call));
    if (pending !== undefined) this.#end(pending);
  }

  dropRouter(from: RouterId): void {
    for (const call of this.#pending.values()) if (call.from === from) this.#end(call);
  }

  /** Returns false if the read had ended before. */
  #end(call: PendingRead): boolean {
    if (call.isOver) return false;
    call.isOver = true;
    this.#pending.delete(callKey(call.from, call.message.call));
    this.#context.charges.release(call);
    this.#unreserve(call);
    return true;
  }

  #unreserve(call: PendingRead): void {
    if (call.reservation !== undefined) this.#context.reservations.end(call.reservation);
    call.reservation = undefined;
  }

  /**
   * T11: after a conflict, a read waits for older reservations, and then for the intents that could
   * change its answer. Before a conflict, it waits only for intents. It ends if its caller has timed out meanwhile.
   */
  #awaitTurn(call: PendingRead): void {
    if (call.isOver) return;
    const { reservations, nowMs } = this.#context;
    const { space, message, visitor } = call;
    const { age, owner } = visitor;
    const { conflicts, leftMs = Number.POSITIVE_INFINITY } = call.transaction;
    if (nowMs > call.arrivalMs + leftMs) {
      this.#fail(call, describeRejection(rejected('conflict')));
      return;
    }
    const wanted = message.kind === 'get' ? this.#keysOf(message) : matchesOf(templateOf(message));
    if ('cause' in wanted) {
      this.#fail(call, describeRejection(wanted));
      return;
    }
    if (conflicts > 0 && this.#awaitsOthers(call, wanted)) return;
    if (conflicts > 0) {
      const endMs = nowMs + Math.max(reservationMsMax, reservationMsOf(call.transaction));
      call.reservation = reservations.add({ space, age, scope: wanted, endMs, owner });
    }
    this.#afterIntents(call, this.#intentsChanging(space, wanted));
  }

  /** Lets the read wait for a reservation, or for the reads of its record that have more time. False if it need not. */
  #awaitsOthers(call: PendingRead, wanted: ReadSet): boolean {
    const { reservations, parked, nowMs } = this.#context;
    const { space, visitor } = call;
    const again = (): void => this.#awaitTurn(call);
    const givesWay = isLate(call, nowMs);
    const age = givesWay ? Number.POSITIVE_INFINITY : visitor.age;
    const isAhead: IsAhead = givesWay ? (each) => each.age !== visitor.age : aheadOf(visitor);
    const ahead = reservations.onSame(space, wanted, isAhead);
    const watch = ahead && ((go: () => void): void => parked.park(ahead, go, { age }));
    // The wait queue has its own order.
    const isForRecord = wanted.tuples.length === 1 && visitor.owner === undefined;
    const line = isForRecord ? `read ${wanted.tuples[0]}` : undefined;
    if (line === undefined) watch?.(again);
    else if (watch === undefined && !(givesWay && parked.firstAgeIn(line) < age)) return false;
    else parked.joinLine(line, age, again, watch);
    return line !== undefined || watch !== undefined;
  }

  #afterIntents(call: PendingRead, intents: readonly Intent[]): void {
    const giveUp = (): void => this.#fail(call, lockedTooLong);
    awaitIntents(this.#context, intents, call.transaction.age, () => this.#plan(call), giveUp);
  }

  #intentsChanging(space: SpaceId, { tuples, absentHashes, templates }: ReadSet): Intent[] {
    const { intents, tuples: store } = this.#context.state;
    if (intents.count === 0) return [];
    return [
      ...flatMap(tuples, (tuple) => intents.changerOf(store.rowOf(tuple)) ?? []),
      ...flatMap(absentHashes, (key) => intents.changerOfKey(space, key) ?? []),
      ...flatMap(templates, (template) => intents.changersOf(space, template)),
    ];
  }

  #plan(call: PendingRead): void {
    if (call.isOver) return;
    const { space, transaction, message } = call;
    // A definition can change while the read waits, so get the run only now.
    const run = this.runs.planRun(space, transaction);
    if (!(run instanceof PlannedRun)) {
      this.#fail(call, run);
      return;
    }
    const subject =
      message.kind === 'get'
        ? run.subjects.ofKeys(message.keys)
        : run.subjects.ofTemplate(templateOf(message));
    const caller = { router: call.from, call: message.call };
    const { changeCount: end = Number.POSITIVE_INFINITY } = transaction;
    run.plan({ subject, end, caller }, (planned) => {
      if (planned.kind !== 'planned') {
        const rejection = planned.kind === 'veto' ? planned.rejection : rejected('conflict');
        this.#fail(call, describeRejection(rejection));
        return;
      }
      const view = { ...planned, run, subject };
      if (message.kind === 'get') this.#get(call, message, view);
      else if (message.kind === 'count') this.#count(call, message, view);
      else if (transaction.takes) this.#take(call, message.query, view);
      else this.#read(call, message, view);
    });
  }

  // Keys

  /** What a get depends on, with the row of each key. */
  #keysOf(message: Get): (ReadSet & { readonly found: readonly KeyedRow[] }) | StoredRejection {
    const { tuples } = this.#context.state;
    const found = lookUp(this.#context, message);
    if ('cause' in found) return found;
    const absent = found.filter(({ row }) => !this.#isPresent(row));
    return {
      tuples: flatMap(found, ({ row }) => (this.#isPresent(row) ? tuples.idOf(row) : [])),
      absent: absent.map(({ tagAndKey }) => tagAndKey.slice()),
      absentHashes: new Set(absent.map(({ key }) => hash32(key.bytes))),
      templates: [],
      found,
    };
  }

  #isPresent(row: Row): boolean {
    return row !== noRow && this.#context.state.tuples.rows.isPresent(row);
  }

  #get(call: PendingRead, message: Get, view: View): void {
    const keys = this.#keysOf(message);
    if ('cause' in keys) {
      this.#fail(call, describeRejection(keys));
      return;
    }
    const { found, ...set } = keys;
    const seen: Seen[] = [];
    const missing: number[] = [];
    for (const [position, { key, row }] of found.entries()) {
      const draft =
        view.plan.draftOfKey(key) ?? (this.#isPresent(row) ? view.plan.draftOf(row) : undefined);
      if (draft ? exists(draft) : this.#isPresent(row)) seen.push(draft?.contents ? draft : row);
      else missing.push(position);
    }
    const tuples = this.#described(seen);
    if (tuples.length < seen.length) this.#fail(call, answerTooLarge);
    else {
      const revision = this.#context.recent.ofKeys(call.space, found);
      this.#answer(call, view, set, { kind: 'found', tuples, missing }, revision);
    }
  }

  // Templates

  #read(call: PendingRead, { query, states }: Read, view: View): void {
    const { template, max, order } = query;
    // If its own changes decide what it finds, only it can know what it waits for. So it waits for any change.
    const canQueue = call.transaction.willWait && !this.#changesAny(view, withoutBounds(template));
    const isPromised = (row: Row): boolean =>
      canQueue === true &&
      this.#waiters.count > 0 &&
      this.#waiters.isPromised(call.visitor, row, { template, demand: demandOf(template) });
    // With an order, it must not get a later match instead.
    const filter = (row: Row): boolean =>
      order !== undefined || !canQueue || !this.#isMatch(row, template) || !isPromised(row);
    this.#search(call, view, { ...query, states, ...(canQueue && { filter }) }, (search) => {
      const found = this.#first(query, [...search.rows(), ...changedMatches(view, template)]);
      if (canQueue && found.every((seen) => typeof seen === 'number' && isPromised(seen))) {
        const shortage = this.#shortage(query, 0, 0);
        this.#answer(call, view, noReadSet, { kind: 'found', tuples: [], shortage });
        return;
      }
      if (this.#awaitsReaders(call, this.#tuplesOf(found))) return;
      const tuples = this.#described(found);
      const range = found.length === max ? this.#rangeOf(query, found) : undefined;
      // Without an order, any matches will do. So if there are enough, others can come and go.
      const set =
        found.length === max && order === undefined
          ? this.#tuplesOf(found)
          : { ...matchesIn(template, states, query.failed), range };
      this.#answer(call, view, set, {
        kind: 'found',
        tuples,
        isCut: tuples.length < found.length || undefined,
      });
    });
  }

  #isMatch(row: Row, template: Template): boolean {
    return this.#waiters.count > 0 && this.#context.state.tuples.matches(row, template);
  }

  /** Whether the transaction has changed a stored match. */
  #changesAny({ drafts }: View, template: Template): boolean {
    return drafts.some(
      ({ row }) => row !== noRow && this.#context.state.tuples.matches(row, template),
    );
  }

  /**
   * T11: a template can find a tuple that another transaction has read in another way. Lets the read wait for that
   * one if it has had a conflict, or if that one is a waiter ahead. Returns whether it waits.
   */
  #awaitsReaders(call: PendingRead, found: Scope): boolean {
    const { reservations, parked } = this.#context;
    const { visitor, transaction, space } = call;
    const isAhead = aheadOf(visitor);
    const isInTheWay = (each: Reservation): boolean =>
      each !== call.reservation &&
      isAhead(each) &&
      (transaction.conflicts > 0 || each.waiter?.takes === false);
    const mayWait = transaction.conflicts > 0 || (transaction.willWait && !visitor.isServed);
    const ahead = mayWait ? reservations.onSame(space, found, isInTheWay) : undefined;
    if (ahead === undefined) return false;
    // Its own reservation could be older than that of a waiter, and keep it from committing.
    if (ahead.age >= visitor.age) this.#unreserve(call);
    const again = (): void => (call.reservation ? this.#plan(call) : this.#awaitTurn(call));
    parked.park(ahead, again, { age: visitor.age });
    return true;
  }

  #shortage({ space, template }: Query, taken: number, written: number): Shortage {
    const { state, ports } = this.#context;
    const isStrict = namesStrictTag(state, space, template);
    return { nowMs: ports.timestampMs(), taken, written, isStrict };
  }

  #count(call: PendingRead, message: Count, view: View): void {
    const { space, summed, states, failed } = message;
    const template = templateOf(message);
    const set = matchesIn(template, states, failed);
    const count = view.drafts.length === 0 ? knownCount(this.#context.state, message) : undefined;
    if (count !== undefined) {
      this.#answer(call, view, set, { kind: 'counted', count });
      return;
    }
    const query = { space, template, summed, states, failed, max: Number.POSITIVE_INFINITY };
    this.#search(call, view, query, (search) => {
      const own = changedMatches(view, template).map(bytesOf);
      const sum = summed && search.sum(own);
      this.#answer(call, view, set, {
        kind: 'counted',
        count: search.count + own.length,
        sum,
      });
    });
  }

  /** Searches the tuples that the transaction has not changed. */
  #search(call: PendingRead, view: View, query: SearchQuery, done: (search: Search) => void): void {
    const { limits, state, pausedSearches } = this.#context;
    const filter = (row: Row): boolean =>
      view.plan.draftOf(row)?.tuple !== state.tuples.idOf(row) && (query.filter?.(row) ?? true);
    const { procedure } = call.transaction;
    const key =
      procedure === undefined ? undefined : `${call.message.kind} ${callKey(call.from, procedure)}`;
    const kept = key === undefined ? undefined : pausedSearches.get(key);
    const search = kept ?? this.#context.searchFor({ ...query, filter });
    const sliceBytes = limits.searchSliceRows * rowBytes;
    if (kept ? kept.resume(sliceBytes) : search.begin(sliceBytes)) {
      done(search);
      return;
    }
    if (key !== undefined) pausedSearches.drop(key);
    this.#continue(call, view, search, () => {
      done(search);
      if (key !== undefined) pausedSearches.add(key, search);
    });
    if (key !== undefined && !search.isNearEnd) this.#reserveNothing(call);
  }

  /** Runs a search over several turns. */
  #continue(call: PendingRead, view: View, search: SlicedSearch, done: () => void): void {
    const { searches, openReads } = this.#context;
    view.run.detachPlan(view.plan);
    // The plan refers to rows, which can be reused once their tuples are gone. So watch those tuples during the search.
    const planned = openReads.open(call.space, this.#tuplesOf(view.drafts));
    searches.add({ router: call.from, call: call.message.call }, search, () => {
      if (planned.isClosed) this.#fail(call, describeRejection(rejected('conflict')));
      else done();
      openReads.close(planned);
    });
  }

  /** T8: writers must not wait for a long search. If they change its matches, the next attempt only catches up. */
  #reserveNothing(call: PendingRead): void {
    this.#unreserve(call);
    call.transaction = { ...call.transaction, conflicts: 0 };
  }

  // Takes

  #take(call: PendingRead, query: Query, view: View): void {
    const { state, limits, queues } = this.#context;
    const { order, max } = query;
    const { visitor, transaction } = call;
    const finder = this.#finderFor(call, query, view);
    const isUnchanged = (row: Row): boolean => view.plan.draftOf(row) === undefined;
    const isOpen = (row: Row): boolean =>
      isUnchanged(row) &&
      !(transaction.willWait && this.#waiters.isOnItsWay(visitor, state.tuples.idOf(row)));
    const choose = (using: FreeMatchFinder): Choice | undefined =>
      this.#withOwnReservation(call, () => findChoice(using, query, isOpen));
    const atOnce = order === undefined ? choose(finder) : undefined;
    if (atOnce !== undefined) {
      this.#choose(call, query, view, atOnce);
      return;
    }
    const search = new TakeSearch(this.#context, query, {
      filter: (row) => isUnchanged(row) && !finder.excludes(row, query),
      choose: (known) => choose(finder.knowing(known)),
    });
    const done = (): void => {
      const { choice } = search;
      const rows = order ? search.rows.filter((row) => !queues.isHeldBack(row)) : [];
      const last = rows.findIndex((row) => state.tuples.idOf(row) === choice.free.at(-1));
      // A take with an order must not skip a locked tuple, because the call that has it may give it back.
      const locked = this.#withOwnReservation(call, () =>
        rows.slice(0, Math.max(max, last)).find((row) => !finder.isUnlocked(row)),
      );
      if (locked === undefined) this.#choose(call, query, view, choice);
      else this.#awaitTuple(call, state.tuples.idOf(locked));
    };
    if (order !== undefined && search.begin(limits.searchSliceRows * rowBytes)) done();
    else this.#continue(call, view, search, done);
  }

  #finderFor(
    { visitor, transaction, serial }: PendingRead,
    { min, max }: Query,
    view: View,
  ): FreeMatchFinder {
    const { handsOver, isOnlyPartition } = transaction;
    const gone = flatMap(view.drafts, ({ row, isTaken }) => (isTaken ? row : []));
    const reserved = new Set(visitor.waiter?.reservation?.scope.tuples);
    return new FreeMatchFinder(this.#context, {
      isAhead: aheadOf(visitor),
      isBehind: (other, tuple) => !reserved.has(tuple) && this.#waiters.isBehind(visitor, other),
      // G4: the transaction may need all its tuples. But several partitions would compete for the same share.
      wanted: isOnlyPartition ? max : 1,
      gone,
      // Its first read gets what a plain take would.
      needed: handsOver || gone.length === 0 ? 0 : min,
      isLastSearch: isLastSearch(transaction),
      arrival: serial,
    });
  }

  /** Runs a search that can find the tuples which are reserved for its own transaction. */
  #withOwnReservation<Result>({ visitor }: PendingRead, search: () => Result): Result {
    const own = visitor.waiter?.reservation;
    return own?.taken ? this.#context.locks.without(own, own.taken, search) : search();
  }

  /**
   * Chooses and reserves the tuples of a take. Before it answers with too few, it waits for matches that other calls may
   * still release.
   */
  #choose(call: PendingRead, query: Query, view: View, { free, more }: Choice): void {
    const { state } = this.#context;
    const { space, template, max } = query;
    if (this.#buries(call, query, free)) return;
    const waiting = this.#awaitingTurn(space, view);
    const own = changedMatches(view, template).filter((draft) => this.#isReady(draft));
    const runnable = own.filter((draft) => !waiting.has(draft));
    const found = this.#withOwn(query, view, free, runnable, more?.isEnough === true);
    const isShort = found.length < max && more?.isEnough === false;
    if (isShort && this.#awaitsMore(call, more, state.intents.changersOf(space, template))) return;
    if (isShort && this.#awaitsReceipt(call, query)) return;
    const tuples = this.#described(found);
    const { additions } = view.run;
    const taken = found
      .slice(0, tuples.length)
      .map((seen) =>
        typeof seen === 'number'
          ? state.tuples.idOf(seen)
          : (seen.tuple ?? { addedBy: additions.indexOf(seen.position) }),
      );
    const templates = isShort || query.order ? [template] : [];
    const lacking = isShort && {
      lacks: template,
      isHeldBack: runnable.length < own.length || this.#mayHoldBack(query),
    };
    const range = isShort ? undefined : this.#rangeOf(query, found);
    const set = {
      ...this.#tuplesOf(found),
      templates,
      range,
      taken,
      takenTag: view.subject.tag,
      ...lacking,
    };
    // These tuples may hold back others, which its next read then finds.
    const { willWait, handsOver } = call.transaction;
    const mustWait = lacking && willWait && (handsOver || !lacking.isHeldBack || free.length === 0);
    const shortage = mustWait ? this.#shortageOfTake(query, view, found) : undefined;
    const { waiter } = call.visitor;
    if (waiter?.spansPartitions) waiter.seen = fingerprintOf(free);
    // The router must not put later tuples of other partitions in the place of those that do not fit.
    const isCut = tuples.length < (isShort ? found.length : max) || undefined;
    const ranks = query.order
      ? undefined
      : { all: this.#ranksOf(query, view, found.slice(0, tuples.length)) };
    this.#answer(call, view, set, { kind: 'found', tuples, isCut, ranks, shortage });
  }

  /** Semantics 5.27: a commit cannot take an ending job. So the take ends it, and looks again. */
  #buries(call: PendingRead, query: Query, found: readonly TupleId[]): boolean {
    // A hand-over does that itself.
    if (call.transaction.handsOver) return false;
    const tuples = endingJobs(this.#context, query, found);
    if (tuples === undefined) return false;
    this.#context.apply({ kind: 'bury', tuples });
    this.#context.afterSync(() => this.#plan(call));
    return true;
  }

  #shortageOfTake(query: Query, view: View, found: readonly Seen[]): Shortage {
    const { tuples } = this.#context.state;
    const wasMatch = ({ row }: Draft): boolean =>
      row !== noRow && tuples.rows.isReady(row) && tuples.matches(row, query.template);
    const own = new Set(found.filter((seen) => typeof seen !== 'number'));
    const taken = view.drafts.filter((draft) => !own.has(draft) && wasMatch(draft));
    return this.#shortage(query, taken.length, [...own].filter((each) => !wasMatch(each)).length);
  }

  /** In a queue, the transaction's own tuples come last, as in `#withOwn`. */
  #ranksOf(query: Query, view: View, all: readonly Seen[]): Rank[] {
    const { tuples } = this.#context.state;
    const timestampMs = this.#context.ports.timestampMs();
    const isQueue = this.#context.queues.plan(query.space, query.template) !== undefined;
    return all.map((seen) => {
      if (typeof seen === 'number') return rankOf(this.#context, query, tuples.idOf(seen));
      const { row } = seen;
      return {
        alternative: alternativeOf(seen, query, view),
        key: keyOf(0),
        writtenAtMs:
          isQueue || row === noRow ? timestampMs : firstWrittenAtMs(tuples.idOf(row), timestampMs),
        id: this.#idOf(seen),
      };
    });
  }

  /** The first of these tuples and of the transaction's own matches. `isCut`: more stored ones follow these. */
  #withOwn(
    query: Query,
    view: View,
    free: readonly TupleId[],
    own: readonly Draft[],
    isCut: boolean,
  ): readonly Seen[] {
    const { state, queues } = this.#context;
    const { space, template, order, max } = query;
    const all: Seen[] = [...free.map((tuple) => state.tuples.rowOf(tuple)), ...own];
    if (order === undefined) {
      const isQueue = queues.plan(space, template) !== undefined;
      const sorted = isQueue ? all : this.#first({ ...query, max: all.length }, all);
      if (template.ranked === undefined) return sorted.slice(0, max);
      return sorted
        .toSorted(
          (one, other) => alternativeOf(one, query, view) - alternativeOf(other, query, view),
        )
        .slice(0, max);
    }
    const found = this.#first(query, all);
    const last = isCut ? found.findLastIndex((seen) => typeof seen === 'number') : -1;
    return last < 0 ? found : found.slice(0, last + 1);
  }

  /** Lets a take look again when a match may have become free. Returns false if none will. */
  #awaitsMore(call: PendingRead, more: FreeMatches, intents: readonly Intent[]): boolean {
    // T10: steady writers could starve the take, so wait for intents only once, unless a match is locked. The commit
    // checks later intents.
    const mustWait = intents.length > 0 && (!call.hasAwaitedIntents || more.hidden !== 0);
    call.hasAwaitedIntents ||= mustWait;
    if (mustWait) this.#afterIntents(call, intents);
    else if (more.isPending || this.#hasOverdueDelays(call)) this.#awaitQueue(call);
    else if (more.hidden === 0) return false;
    else this.#awaitTuple(call, more.hidden);
    return true;
  }

  #awaitsReceipt(call: PendingRead, query: Query): boolean {
    const finder = new FreeMatchFinder(this.#context);
    return finder.awaitReceipt(query, call.arrivalMs, undefined, () => this.#plan(call));
  }

  /**
   * A3: whether the last search of a timed-out wait must first let overdue delays end. After an outage, the delay of a
   * match can be over although no entry has ended it yet.
   */
  #hasOverdueDelays({ transaction, arrivalMs }: PendingRead): boolean {
    const { state, ports, nowMs } = this.#context;
    const arrivedAtMs = ports.timestampMs() - (nowMs - arrivalMs);
    return isLastSearch(transaction) && state.tuples.deadlines.nextMs <= arrivedAtMs;
  }

  /** G4: a take must use a new share at once, because the limiter soon gives it to other partitions. */
  #awaitQueue(call: PendingRead): void {
    const { parked, nowMs } = this.#context;
    const parking = { untilMs: nowMs + buildPauseMs, age: call.visitor.age };
    parked.park(queuesOfSpace(call.space), () => this.#plan(call), parking);
  }

  #awaitTuple(call: PendingRead, tuple: TupleId): void {
    const { locks, reservations, parked } = this.#context;
    const taker = locks.takerOf(tuple);
    const isAhead = aheadOf(call.visitor);
    // T10: a reservation that is not ahead gives way, or two transactions could each have what the other one needs. A
    // woken waiter keeps its turn while it runs.
    const givesWay =
      reservations.has(taker) &&
      taker.age > 0 &&
      !isAhead(taker) &&
      reservations.ofWaiter(tuple, isAhead) === undefined &&
      reservations.end(taker);
    // At once, or the wait queue would reserve the tuple again.
    if (givesWay) this.#plan(call);
    else parked.park(tuple, () => this.#plan(call));
  }

  #isReady({ row, kind, contents }: Draft): boolean {
    const { state } = this.#context;
    if (contents?.delayMs !== undefined) return false;
    // New fields do not free a job of its steps or its end.
    return (
      row === noRow ||
      kind === 'rewrite' ||
      (state.tuples.rows.isReady(row) && canBeTaken(state, row))
    );
  }

  /** The transaction's new tuples that wait for an older one of their key, and its changed ones whose turn has not come. */
  #awaitingTurn(space: SpaceId, view: View): ReadonlySet<Draft> {
    const { queues } = this.#context;
    const followsOlder = queues.orderOfNew(space);
    return new Set(
      view.drafts.filter(({ row, kind, contents }) => {
        if (contents === undefined) return false;
        if (row === noRow) return followsOlder(contents.bytes);
        return kind !== 'rewrite' && queues.isHeldBack(row);
      }),
    );
  }

  #mayHoldBack({ space, template }: Query): boolean {
    const { queues, matcher } = this.#context;
    if (!queues.plan(space, template)?.queues.some(({ definition }) => holdsBack(definition)))
      return false;
    const walk = matcher.walk({ space, template });
    return walk.next() !== noRow || !walk.isOver;
  }

  // Answers

  /** The first tuples in the order of a query. */
  #first({ order, max, after }: Query, all: readonly Seen[]): readonly Seen[] {
    if (all.every((seen) => typeof seen === 'number') && order === undefined)
      return all.slice(0, max);
    return all
      .map((seen) => ({ seen, position: this.#positionOf(seen, order) }))
      .filter(({ position }) => !after || comparePositions(position, after, order) > 0)
      .sort((one, other) => comparePositions(one.position, other.position, order))
      .slice(0, max)
      .map(({ seen }) => seen);
  }

  #positionOf(seen: Seen, order: Order | undefined): Position {
    if (typeof seen === 'number') return this.#context.state.tuples.positionOf(seen, order);
    const bytes = bytesOf(seen);
    return {
      id: this.#idOf(seen),
      key: order ? sortKey(order, bytes, offsets.scan(bytes), this.#context.comparisons) : noKey,
    };
  }

  /** The matches that can change the answer of a sorted read, if it has found enough. */
  #rangeOf({ template, order }: Query, found: readonly Seen[]): SortedRange | undefined {
    const last = found.at(-1);
    if (order === undefined || last === undefined) return undefined;
    const { tuples } = this.#context.state;
    return new SortedRange(tuples, template, order, this.#positionOf(last, order));
  }

  #idOf({ tuple, position }: Draft): TupleId {
    return tuple ?? (idIn(this.#context.partition, addedCounter + position) as TupleId);
  }

  /** As many as fit into an answer. */
  #described(all: readonly Seen[]): StoredTuple[] {
    const tuples: StoredTuple[] = [];
    let bytes = 0;
    for (const seen of all) {
      const tuple = this.#describe(seen);
      bytes += contentBytes(tuple);
      if (bytes > answerTupleBytesMax && tuples.length > 0) break;
      tuples.push(tuple);
    }
    return tuples;
  }

  #describe(seen: Seen): StoredTuple {
    const { state, load } = this.#context;
    countAnswerRow(this.#context.comparisons);
    if (typeof seen === 'number') {
      load.count(seen);
      return described(state, seen);
    }
    const bytes = bytesOf(seen);
    if (seen.row !== noRow) return { ...described(state, seen.row), bytes };
    const { revision } = state;
    const writtenAtMs = this.#context.ports.timestampMs();
    return {
      id: this.#idOf(seen),
      revision,
      bytes,
      deliveries: 0,
      writtenAtMs,
      leaseEndMs: undefined,
      state: 'ready',
    };
  }

  #tuplesOf(all: readonly Seen[]): ReadSet {
    const { tuples } = this.#context.state;
    const ids = flatMap(all, (seen) =>
      typeof seen === 'number' ? tuples.idOf(seen) : (seen.tuple ?? []),
    );
    return { ...noReadSet, tuples: ids };
  }

  /**
   * Registers the read and answers it. The leadership need not be confirmed (L2), because the commit does that. If it has
   * seen increments or updates, the read also depends on the matches of their templates.
   * `keysRevision` is that of a get for the gate.
   */
  #answer(
    call: PendingRead,
    { run, guards, drafts }: View,
    found: ReadSet,
    answer: Found | Counted,
    keysRevision?: LogIndex,
  ): void {
    const { openReads, recent, state } = this.#context;
    const { space, from, message, reservation } = call;
    const { conflicts, takes, readOnlyUser } = call.transaction;
    if (isDropped(this.#context, space)) {
      this.#fail(call, spaceDropped);
      return;
    }
    // With this answer, the function could see a state that never existed.
    if (run.hasConflict) {
      this.#fail(call, describeRejection(rejected('conflict')));
      return;
    }
    const set = { ...found, templates: [...found.templates, ...guards] };
    if (!this.#end(call)) return;
    this.#waiters.answered(call.visitor);
    const read = openReads.open(space, set, readOnlyUser);
    if ((conflicts > 0 || takes) && guards.length <= reservedGuardsMax) {
      const next = this.#reserve(call, read);
      // The takes that have waited for the first reservation must also wait for this one.
      if (reservation !== undefined) next.serial = reservation.serial;
    }
    // A take depends on the limits of other tags, and the transaction's own changes on other tuples.
    const isPlain = !takes && guards.length + drafts.length === 0;
    const template = message.kind === 'get' ? undefined : templateOf(message);
    const revision = isPlain ? (keysRevision ?? recent.ofMatches(space, template)) : state.revision;
    this.#context.answer(from, message.call, { ...answer, read: openReads.idOf(read) }, revision);
  }

  /**
   * T11: makes newer calls wait if they would change the answer, so that they cannot starve this transaction. The
   * tuples that a woken waiter takes move to this reservation, and return if the run fails.
   */
  #reserve({ visitor, transaction, arrivalMs }: PendingRead, read: OpenRead): Reservation {
    const { openReads, reservations, locks, nowMs } = this.#context;
    const { age, owner, waiter } = visitor;
    const { templates, range, lacks, tuples, absentHashes } = read.set;
    const own = waiter?.reservation;
    if (own !== undefined) locks.leave(own, read.taken ?? []);
    if (transaction.beginsRerun) read.rerunOf = transaction.age;
    // Most takes with too few matches will wait, so they keep new ones away only after a conflict.
    const held = transaction.conflicts > 0 ? templates : templates.filter((each) => each !== lacks);
    return openReads.reserve(read, transaction.age, {
      age,
      owner,
      scope: { tuples, absentHashes, templates: held, range },
      endMs: Math.min(
        nowMs + reservationMsOf(transaction),
        arrivalMs + (transaction.leftMs ?? Number.POSITIVE_INFINITY),
      ),
      onEnd: own && (() => reservations.lock(own)),
    });
  }

  #fail(call: PendingRead, rejection: RequestRejection): void {
    if (!this.#end(call)) return;
    this.#context.answerConfirmed(call.from, call.message.call, { kind: 'rejected', ...rejection });
  }
}

/** A3: whether the server searches for a job whose wait has timed out. */
function isLastSearch({ place, procedure, willWait }: Reading): boolean {
  return place?.isJob === true && procedure !== undefined && !willWait;
}

/**
 * T11: whether a read has waited so long that its run would hardly finish. In a queue that is too long, all would get their
 * turn just before their timeout. A first read needs more time, because later ones can wait too.
 */
function isLate({ transaction, arrivalMs }: PendingRead, nowMs: number): boolean {
  const { leftMs = Number.POSITIVE_INFINITY, lastAttemptMs = 0, beginsRerun } = transaction;
  const waitedMs = nowMs - arrivalMs;
  const neededMs = (beginsRerun ? 3 : 1) * Math.max(lastAttemptMs, reservationMs / 4);
  return leftMs - waitedMs < Math.min(waitedMs, neededMs);
}

function reservationMsOf({ conflicts, lastAttemptMs = 0 }: Reading): number {
  return Math.max(
    Math.min(reservationMsMax, reservationMs * 2 ** Math.max(0, conflicts - 1)),
    Math.min(slowReservationMsMax, 2 * lastAttemptMs),
  );
}

/** Undefined if that needs more than one turn. */
function findChoice(finder: FreeMatchFinder, query: Query, filter: RowFilter): Choice | undefined {
  const free = finder.free(query, filter)?.tuples;
  if (free === undefined) return undefined;
  if (free.length === query.max) return { free, more: undefined };
  const more = finder.free({ ...query, min: free.length + 1 }, filter);
  return more && { free, more };
}

/** The position of the first preferred alternative that matches. 0 without preferences. */
function alternativeOf(seen: Seen, { template }: Query, view: View): number {
  return template.ranked?.findIndex((each) => view.plan.matches(seen, each)) ?? 0;
}

function templateOf(message: Read | Count): Template {
  return message.kind === 'read' ? message.query.template : (message.template ?? everything);
}

function matchesOf(template: Template): ReadSet {
  return { ...noReadSet, templates: [template] };
}

/** The matches among the tuples that a transaction has added or changed. */
function changedMatches(view: View, template: Template): Draft[] {
  return view.drafts.filter(
    (draft) => draft.contents !== undefined && view.plan.matches(draft, template),
  );
}

function bytesOf({ contents }: Draft): Uint8Array {
  return present(contents, 'a draft that is seen must have contents').bytes;
}

function matchesIn(template: Template, states: Read['states'], failed = false): ReadSet {
  const hasStates = failed || untakenStates.some((state) => !states.includes(state));
  return { ...matchesOf(template), hasStates };
}
