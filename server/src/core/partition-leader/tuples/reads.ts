import { FieldOffsets, hash32, type Run, type Template } from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import {
  type CallId,
  callKey,
  type LogIndex,
  type RouterId,
  type SpaceId,
  type TupleId,
} from '../../../base/ids.ts';
import { answerTupleBytesMax } from '../../../base/limits.ts';
import type { Answer, Count, Get, Query, Read } from '../../../schema/gen/coordination.ts';
import type { Intent, StoredRejection } from '../../../schema/gen/log.ts';
import type { StoredTuple, TupleState } from '../../../schema/gen/results.ts';
import { describeRejection, rejected } from '../../../schema/rejections.ts';
import { keyWork } from '../../partition/entry-work.ts';
import { encodeKey, type UniqueKey } from '../../partition/grid/key-checks.ts';
import { contentBytes, described, rowContentBytes } from '../../partition/jobs/describe-tuples.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import { noRow, type Row } from '../../partition/store/rows.ts';
import type { RowObserver } from '../../partition/store/tuple-store.ts';
import {
  answerTooLarge,
  isDropped,
  lockedTooLong,
  rejectionOfMemory,
  spaceDropped,
} from '../context/admission.ts';
import type { LeaderContext } from '../context/leader-context.ts';
import { awaitIntents } from '../context/park-call.ts';
import { countAnswerRow, lookupBytes, rowBytes } from '../search/comparison-costs.ts';
import { everything } from '../search/conditions.ts';
import type { Search, SearchQuery } from '../search/search.ts';
import type { SearchCaller } from '../search/searches.ts';
import { WaitingIndex } from '../search/waiting-index.ts';
import { type IntentWait, IntentWaits, type WaitEnd } from './intent-waits.ts';
import { accepts, SkippedTuples } from './skipped-tuples.ts';
import { WaitingCall } from './waiting-takes-and-reads.ts';

/** Reads of the same tuple share a copy if it has at least this many bytes. */
const sharedBytesMin = 16 * 1_024;

/** A read, which waits if it does not find enough. */
class WaitingRead extends WaitingCall {
  readonly states: readonly TupleState[];
  /** A copy of the tuple that has woken this read. Undefined if it still waits. */
  woken: StoredTuple | undefined = undefined;
  /** A match that came while older ones could exist. The read gets it if its search finds none. */
  fallback: StoredTuple | undefined = undefined;
  /** T4: set once intents have kept it from answering. */
  intentWait: IntentWait | undefined = undefined;
  /** Whether it waits for them now. It searches again afterwards. */
  isLocked = false;

  constructor(from: RouterId, read: Read, context: LeaderContext) {
    super(from, read, context);
    this.states = read.states;
  }

  /** Pages need not describe one instant, so a scan never delays writers. */
  get isLaterPage(): boolean {
    return this.query.after !== undefined;
  }

  /** Whether there can be matches that it does not know. */
  get isUnsure(): boolean {
    return this.isLocked || this.search !== undefined;
  }

  /** Whether a new match ends its wait even if it is gone at once. */
  get wantsAnyMatch(): boolean {
    return !this.isWaitEnded && acceptsGoneMatch(this.query);
  }
}

/** The matches. `isTooLarge`: some are missing, because they do not fit into an answer. */
interface Found {
  readonly tuples: readonly StoredTuple[];
  readonly isTooLarge: boolean;
}

/**
 * Reads and counts tuples in the applied state, including locked ones, and lets reads wait for a
 * match. Answers after the leadership is confirmed (L2).
 */
export class Reads implements RowObserver {
  readonly #context: LeaderContext;
  readonly #waiting: WaitingIndex<WaitingRead>;
  readonly #calls = new Map<RouterId, Map<CallId, WaitingRead>>();
  /**
   * Reads that were woken by a tuple, and those that were not compared with a new tuple and must
   * search for it.
   */
  readonly #awake = new Set<WaitingRead>();
  readonly #skipped: SkippedTuples<WaitingRead>;
  readonly #intentWaits: IntentWaits;
  /** The states that reads have waited for since none waited. Most wait for ready tuples, and not for each claim. */
  readonly #states = new Set<TupleState>();
  readonly #offsets = new FieldOffsets();
  /** Size of all tuples that reads have got, in bytes. Each answer is copied and encoded. */
  #answeredBytes = 0;
  /** The large tuples that reads have got since revision `#copiedAt`. So a burst of reads makes one copy. */
  readonly #copies = new Map<Row, StoredTuple>();
  #copiedAt = 0;

  constructor(context: LeaderContext) {
    this.#context = context;
    this.#intentWaits = new IntentWaits(context);
    this.#waiting = new WaitingIndex((read) => {
      this.#awake.add(read);
      if (read.wantsAnyMatch) this.#skipped.add(read);
    }, this.#context.comparisons);
    this.#skipped = new SkippedTuples(context, (read, match) => {
      read.fallback ??= match;
      if (match !== undefined || read.isWaitEnded) this.#awake.add(read);
    });
  }

  get count(): number {
    return this.#waiting.count;
  }

  /** Whether reads remain for the next turn. */
  get hasAwake(): boolean {
    return this.#awake.size > 0 || this.#skipped.hasSlices;
  }

  read(from: RouterId, message: Read): void {
    const waiting = this.#calls.get(from)?.get(message.call);
    const { tuple } = message.query;
    if (tuple !== undefined) {
      const { intents, tuples } = this.#context.state;
      const intent = intents.changerOf(tuples.rowIn(message.query.space, tuple));
      const run = (): void => this.#readOne(from, message, tuple);
      if (intent === undefined) run();
      else this.#afterIntents(from, message, [intent], run);
    } else if (waiting === undefined) this.#poll(new WaitingRead(from, message, this.#context));
    else {
      waiting.isWaitEnded ||= message.waitEnded;
      this.#wake(waiting);
    }
  }

  /** Ends a read or a count without an answer. */
  cancel(router: RouterId, call: CallId): void {
    const waiting = this.#calls.get(router)?.get(call);
    this.#intentWaits.cancel(router, call);
    if (waiting === undefined) this.#context.searches.dropCall({ router, call });
    else this.#remove(waiting);
  }

  #readOne(from: RouterId, { call, query, states }: Read, id: TupleId): void {
    const { state } = this.#context;
    const { rows } = state.tuples;
    const row = state.tuples.rowIn(query.space, id);
    const isFound =
      row !== noRow &&
      states.includes(rows.state(row)) &&
      !rows.isExpired(row, state.timestampMs) &&
      (query.failed !== true || rows.failures(row) > 0) &&
      state.tuples.matches(row, query.template);
    const tuples = isFound ? [this.#described(row)] : undefined;
    this.#confirmed(
      from,
      call,
      query.space,
      tuples ? { kind: 'found', tuples } : { kind: 'nothing' },
      this.#context.recent.ofMatches(query.space, query.template),
    );
  }

  /** T4: a single tuple cannot change while an intent locks it, so its read can ignore the intents that come later. */
  #afterIntents(
    from: RouterId,
    message: Read | Get,
    intents: readonly Intent[],
    run: () => void,
  ): void {
    const done = this.#keep(from, message, run);
    if (done === undefined) return;
    const [resume, giveUp] = [() => done('unlocked'), () => done('timed-out')];
    awaitIntents(this.#context, intents, Number.POSITIVE_INFINITY, resume, giveUp);
  }

  /** Charges a waiting call for its memory, and returns the callback for the end of its wait. Without room, rejects it. */
  #keep(
    from: RouterId,
    message: Read | Count | Get,
    run: () => void,
  ): ((end: WaitEnd) => void) | undefined {
    const context = this.#context;
    const noRoom = context.keep(message, false);
    if (noRoom !== undefined) {
      context.answer(from, message.call, { ...noRoom, kind: 'rejected' });
      return undefined;
    }
    return (end) => {
      context.release(message);
      if (end === 'unlocked') run();
      else if (end === 'timed-out') context.answer(from, message.call, lockedTooLong);
    };
  }

  /** Reads by unique keys, all at one instant. If intents keep preventing that, the router needs a transaction. */
  get(from: RouterId, message: Get, hasWaited = false): void {
    const { call, space, keys } = message;
    const { state } = this.#context;
    const found = lookUp(this.#context, message);
    if ('cause' in found) {
      this.#confirmed(from, call, space, { kind: 'rejected', ...describeRejection(found) });
      return;
    }
    const rows: Row[] = [];
    const missing: number[] = [];
    const intents: Intent[] = [];
    for (const [position, { key, row }] of found.entries()) {
      const intent =
        state.intents.count > 0 &&
        (state.intents.changerOf(row) ?? state.intents.changerOfKey(space, hash32(key.bytes)));
      if (intent) intents.push(intent);
      if (row !== noRow && state.tuples.rows.isPresent(row)) rows.push(row);
      else missing.push(position);
    }
    if (intents.length > 0 && !hasWaited)
      this.#afterIntents(from, message, intents, () => this.get(from, message, true));
    else if (intents.length > 0 && keys.length > 1)
      this.#context.answer(from, call, {
        kind: 'rejected',
        ...describeRejection(rejected('conflict')),
      });
    else {
      const { tuples, isTooLarge } = this.#found(keys.length, rows);
      this.#confirmed(
        from,
        call,
        space,
        isTooLarge ? answerTooLarge : { kind: 'found', tuples, missing },
        this.#context.recent.ofKeys(space, found),
      );
    }
  }

  /** T4: counts at an instant when no intent can change the matches. `wait` is set once it has waited. */
  tally(from: RouterId, message: Count, wait?: IntentWait): void {
    if (this.#awaitsIntentsOfCount(from, message, wait)) return;
    const { call, space, template, states, failed, summed, order, explains = false } = message;
    const known = knownCount(this.#context.state, message);
    if (known !== undefined) {
      const revision = this.#context.recent.ofMatches(space, template);
      this.#confirmed(from, call, space, { kind: 'counted', count: known }, revision);
      return;
    }
    const caller = { router: from, call };
    const query = {
      space,
      template: present(template, 'a count without a template must be known'),
      order,
      summed,
      states,
      failed,
      max: Number.POSITIVE_INFINITY,
    };
    const say = (search: Search): void => {
      if (this.#awaitsIntentsOfCount(from, message, wait)) return;
      const { count, plan } = search;
      const sum = summed && search.sum();
      const answer = {
        kind: 'counted',
        count,
        ...(explains && { plan }),
        ...(sum && { sum }),
      } as const;
      this.#confirmed(from, call, space, answer, this.#context.recent.ofMatches(space, template));
    };
    this.#search(caller, query, say, () => {
      const rejection = rejectionOfMemory(this.#context, space, 'requests');
      if (rejection !== undefined) this.#context.answer(from, call, rejection);
      return rejection === undefined;
    });
  }

  #awaitsIntentsOfCount(router: RouterId, message: Count, earlier?: IntentWait): boolean {
    const { call, space, template } = message;
    if (this.#context.state.intents.changersOf(space, template).length === 0) return false;
    const wait = earlier ?? { caller: { router, call }, space, template: template ?? everything };
    const done = this.#keep(router, message, () => this.tally(router, message, wait));
    if (done !== undefined) this.#intentWaits.wait(wait, done);
    return true;
  }

  /** Asks `mayContinue` if the search needs more than this turn. */
  #search(
    caller: SearchCaller,
    query: SearchQuery,
    done: (search: Search) => void,
    mayContinue: (search: Search) => boolean,
  ): void {
    const { state, searches, pausedSearches } = this.#context;
    const { router, call } = caller;
    const kept = pausedSearches.count > 0 ? pausedSearches.drop(callKey(router, call)) : undefined;
    const search = kept ?? this.#context.searchFor(query);
    const keep = (): void => {
      // A long search that began again after each wait would always meet new intents.
      if (state.intents.changersOf(search.space, search.template).length > 0)
        pausedSearches.add(callKey(router, call), search);
      done(search);
    };
    if (kept?.resume(this.#sliceBytes)) keep();
    else if (kept === undefined && search.begin(this.#sliceBytes)) done(search);
    else {
      if (mayContinue(search)) searches.add(caller, search, keep);
      // Commits must not wait for a whole search.
      if (!search.isNearEnd) this.#intentWaits.cancel(router, call);
    }
  }

  /** Wakes all matching reads. */
  changed(row: Row): void {
    if (!this.#states.has(this.#context.state.tuples.rows.state(row))) return;
    this.#compare(row);
    // The index reports a skipped read only once for each entry, so any later tuple may have skipped it too.
    if (this.#context.comparisons.isSpent) this.#skipped.keep(row);
  }

  #compare(row: Row): void {
    const { state } = this.#context;
    const { rows } = state.tuples;
    // Read a spilled tuple only if a read may want it: one entry can change very many tuples.
    if (rows.stubBytes(row) > 0) {
      if (!this.#waiting.wantsTuple(rows.space(row))) return;
      this.#context.comparisons.add(rows.size(row));
    }
    const bytes = state.tuples.bytesOf(row);
    let stored: StoredTuple | undefined;
    for (const waiting of this.#waiting.all(rows.space(row), bytes, this.#offsets.scan(bytes))) {
      if (!accepts(waiting, rows.state(row), rows.failures(row))) continue;
      // The answer of this read comes from a search, which may find an older match.
      if (waiting.isUnsure || this.#awake.has(waiting) || this.#skipped.has(waiting)) {
        if (!waiting.wantsAnyMatch || (waiting.woken ?? waiting.fallback) !== undefined) continue;
        stored ??= described(state, row);
        waiting.fallback = stored;
        this.#awake.add(waiting);
        continue;
      }
      waiting.lacking -= 1;
      if (waiting.lacking > 0 || waiting.woken !== undefined) continue;
      stored ??= described(state, row);
      waiting.woken = stored;
      this.#awake.add(waiting);
    }
  }

  /** Answers woken reads, as many as fit into a slice. One tuple can wake 100,000 reads. */
  settle(): void {
    let left = this.#context.limits.searchSliceRows;
    const endBytes = this.#answeredBytes + this.#context.limits.batchWorkMax;
    const comparedEnd = this.#context.comparisons.bytes + this.#context.limits.comparedBytesMax;
    for (const waiting of this.#awake) {
      if (
        left === 0 ||
        this.#answeredBytes >= endBytes ||
        this.#context.comparisons.bytes >= comparedEnd
      )
        break;
      left -= 1;
      this.#wake(waiting);
    }
    this.#skipped.resume(comparedEnd);
  }

  /** Answers from the current state, or with the tuple that has woken the read. */
  #wake(waiting: WaitingRead): void {
    this.#awake.delete(waiting);
    if (waiting.entry === undefined || waiting.isUnsure) return;
    const { query, woken } = waiting;
    // An intent can have added an older match.
    const isFirst = woken !== undefined && waiting.intentWait === undefined;
    if (isFirst && query.max === 1 && query.order === undefined)
      this.#decide(waiting, { tuples: [woken], isTooLarge: false });
    else this.#poll(waiting);
  }

  /** Searches for the oldest matches. If that needs more than one turn, the read waits. */
  #poll(waiting: WaitingRead): void {
    const { states, query } = waiting;
    const decide = (search: Search): void => {
      waiting.search = undefined;
      this.#decide(waiting, this.#found(query.max, search.rows()));
    };
    this.#search(waiting, { ...query, states }, decide, (search) => {
      if (!this.#wait(waiting)) return false;
      waiting.search = search;
      return true;
    });
  }

  /** Answers, or waits for more matches. */
  #decide(waiting: WaitingRead, found: Found): void {
    const { router, call, query, woken } = waiting;
    waiting.woken = undefined;
    // The tuple may already be gone, because a waiting take has got it. It was
    // visible in between, so the read gets it.
    const seen = woken ?? waiting.fallback;
    const isGone = found.tuples.length === 0 && seen !== undefined && acceptsGoneMatch(query);
    const { tuples, isTooLarge } = isGone ? { tuples: [seen], isTooLarge: false } : found;
    const isEnough = isTooLarge || tuples.length >= enoughFor(query);
    // A match that came in time beats the end of the wait.
    if (!isEnough && this.#skipped.compare(waiting)) return;
    if ((isEnough || waiting.isWaitEnded) && this.#awaitsIntents(waiting)) {
      waiting.fallback = seen;
      return;
    }
    if (!isEnough && !waiting.isWaitEnded) {
      waiting.intentWait = undefined;
      this.#intentWaits.cancel(router, call);
      waiting.lacking = query.min - tuples.length;
      this.#wait(waiting);
      return;
    }
    this.#remove(waiting);
    for (const tuple of tuples) this.#answeredBytes += contentBytes(tuple);
    const isCut = isTooLarge ? { isCut: true } : undefined;
    const answer: Answer = isEnough ? { kind: 'found', tuples, ...isCut } : { kind: 'nothing' };
    const revision = this.#context.recent.ofMatches(query.space, query.template);
    this.#confirmed(router, call, query.space, answer, revision);
  }

  /** T4: a read answers at an instant when no intent can change its matches. Returns whether it waits. */
  #awaitsIntents(waiting: WaitingRead): boolean {
    const { query, isLaterPage } = waiting;
    if (isLaterPage && waiting.intentWait !== undefined) return false;
    const { space, template } = query;
    const intents = this.#context.state.intents.changersOf(space, template);
    if (intents.length === 0 || !this.#wait(waiting)) return intents.length > 0;
    waiting.isLocked = true;
    waiting.intentWait ??= { caller: waiting, space, template };
    this.#intentWaits.wait(waiting.intentWait, (end) => {
      waiting.isLocked = false;
      // Otherwise it would delay writers again and again while a home is down.
      if (end === 'timed-out') waiting.intentWait = undefined;
      // At once, because the next entry can be another intent.
      if (end !== 'cancelled') this.#wake(waiting);
    });
    return true;
  }

  /** Removes the reads of a router that has disconnected. */
  dropRouter(router: RouterId): void {
    for (const waiting of [...(this.#calls.get(router)?.values() ?? [])]) this.#remove(waiting);
    this.#context.searches.dropRouter(router);
    this.#intentWaits.dropRouter(router);
  }

  /** Adds a read to those that wait. Returns false if it was rejected for lack of memory. */
  #wait(waiting: WaitingRead): boolean {
    if (waiting.entry !== undefined) return true;
    const { router, call, charge } = waiting;
    const rejection = rejectionOfMemory(this.#context, charge.space, charge.use);
    if (rejection !== undefined) {
      this.#context.answer(router, call, rejection);
      return false;
    }
    if (this.#waiting.count === 0) this.#states.clear();
    for (const state of waiting.states) this.#states.add(state);
    this.#waiting.add(waiting);
    this.#context.charges.set(waiting, charge);
    this.#context.state.tuples.observers.add(this);
    const calls = this.#calls.get(router);
    if (calls === undefined) this.#calls.set(router, new Map([[call, waiting]]));
    else calls.set(call, waiting);
    return true;
  }

  #remove(waiting: WaitingRead): void {
    if (waiting.search !== undefined) this.#context.searches.drop(waiting.search);
    this.#waiting.remove(waiting);
    this.#skipped.remove(waiting);
    this.#context.charges.release(waiting);
    if (this.#waiting.count === 0) this.#context.state.tuples.observers.delete(this);
    const calls = this.#calls.get(waiting.router);
    calls?.delete(waiting.call);
    if (calls?.size === 0) this.#calls.delete(waiting.router);
  }

  /** How much a search compares in the turn of its call. */
  get #sliceBytes(): number {
    return this.#context.limits.searchSliceRows * rowBytes;
  }

  #found(max: number, rows: readonly Row[]): Found {
    const { state } = this.#context;
    const tuples: StoredTuple[] = [];
    let bytes = 0;
    for (const row of rows) {
      if (tuples.length === max) break;
      bytes += rowContentBytes(state, row);
      if (bytes > answerTupleBytesMax && tuples.length > 0) return { tuples, isTooLarge: true };
      tuples.push(this.#described(row));
    }
    return { tuples, isTooLarge: false };
  }

  #described(row: Row): StoredTuple {
    const { state } = this.#context;
    const { rows } = state.tuples;
    this.#context.load.count(row);
    countAnswerRow(this.#context.comparisons);
    // A copy from a file can be the placeholder for a damaged one.
    if (rows.size(row) < sharedBytesMin || rows.stubBytes(row) > 0) return described(state, row);
    if (this.#copiedAt !== state.revision) this.forgetCopies();
    this.#copiedAt = state.revision;
    const copy = this.#copies.get(row) ?? described(state, row);
    this.#copies.set(row, copy);
    return copy;
  }

  /** Call it at the end of each turn. */
  forgetCopies(): void {
    if (this.#copies.size > 0) this.#copies.clear();
  }

  /** Rejects the call if its space was dropped while it waited or searched, because it would miss the removed tuples. */
  #confirmed(to: RouterId, call: CallId, space: SpaceId, found: Answer, revision?: LogIndex): void {
    const answer = isDropped(this.#context, space) ? spaceDropped : found;
    this.#intentWaits.cancel(to, call);
    this.#context.answerConfirmed(to, call, answer, revision);
  }
}

/** A unique key, and the row that has it in any state, or `noRow`. */
export interface KeyedRow {
  readonly tagAndKey: Uint8Array;
  readonly key: UniqueKey;
  readonly row: Row;
}

/** Finds the keys of a get, or returns why they are invalid or too much work. */
export function lookUp(
  { state, limits, comparisons }: LeaderContext,
  { space, keys }: Get,
): KeyedRow[] | StoredRejection {
  const found: KeyedRow[] = [];
  let total = 0;
  for (const each of keys) {
    comparisons.add(lookupBytes + each.length);
    total += keyWork(state, space, each);
    if (total > limits.entryWorkMax) return rejected('too-much-work', total, limits.entryWorkMax);
    const key = encodeKey(state, space, each);
    if ('cause' in key) return key;
    found.push({ tagAndKey: each, key, row: key.keys.rowWith(key.bytes) });
  }
  return found;
}

/** The answer to a count that needs no search. Otherwise undefined. */
export function knownCount(
  { tuples, timestampMs }: PartitionState,
  { space, template, states, failed, summed, explains }: Count,
): number | undefined {
  if (states.length === 0) return 0;
  if (template === undefined) {
    const counts = tuples.counts(space);
    const all = states.reduce((sum, state) => sum + counts[state], 0);
    return all - tuples.expiredIn(space, states, timestampMs);
  }
  const tag = failed || explains || summed ? undefined : onlyTagOf(template);
  return tag && tuples.tags.count(space, tag, states, timestampMs);
}

/** The tag of a template that matches all tuples with this tag. */
function onlyTagOf({ alternatives: [only, ...more] }: Template): Run | undefined {
  const [tag, ...others] =
    only?.rest && more.length === 0 ? [...only.matchers, ...only.padded] : [];
  return tag?.kind === 'actual' && others.length === 0 ? tag : undefined;
}

/** Several matches must exist at one instant, and a sorted one must have been the first (semantics 3.27). */
function acceptsGoneMatch(query: Query): boolean {
  return enoughFor(query) === 1 && query.order === undefined;
}

function enoughFor({ min, max }: Query): number {
  return Math.max(1, Math.min(min, max));
}
