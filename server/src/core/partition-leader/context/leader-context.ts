import { assert } from '../../../base/assert.ts';
import { Charges } from '../../../base/call-memory.ts';
import type { CallId, LogIndex, PartitionId, RouterId, Term, TupleId } from '../../../base/ids.ts';
import { agesPerMs, type StateLimits, skewMsMax } from '../../../base/limits.ts';
import type { Answer, FromLeader, ToLeader } from '../../../schema/gen/coordination.ts';
import type { Command, HandCommand, Intent } from '../../../schema/gen/log.ts';
import type { RequestRejection } from '../../../schema/rejections.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import type { ComparisonMeter } from '../../partition/store/comparison-meter.ts';
import { Indexes } from '../search/indexes.ts';
import { Queues } from '../search/job-queues/queues.ts';
import { Search, type SearchQuery } from '../search/search.ts';
import { Searches } from '../search/searches.ts';
import { TupleMatcher } from '../search/tuple-matcher.ts';
import { Locks } from '../wait-queue/locks.ts';
import { ParkedCalls } from '../wait-queue/parked-calls.ts';
import { PendingAmounts } from '../wait-queue/pending-amounts.ts';
import { Reservations } from '../wait-queue/reservations.ts';
import { WaitQueue } from '../wait-queue/wait-queue.ts';
import { Conflicts } from './conflicts.ts';
import type { LeaderBasics } from './leader-basics.ts';
import { LoadSample } from './load-sample.ts';
import { chargeOf } from './message-bytes.ts';
import { OpenReads } from './open-transaction-reads.ts';
import { PausedSearches } from './paused-searches.ts';
import type { LeaderOptions, LeaderPorts, Settle } from './ports.ts';
import { Budgets } from './space-budgets.ts';

/** How long a log entry that can wait is held back for another one, in ms (thresholds.md). */
const proposalWaitMs = 100;
/** Maximum number of log entries that a leader holds back. */
const waitingProposalsMax = 16;

/**
 * The state that all parts of a leader share, and how they log entries, answer calls and limit what
 * waits.
 */
export class LeaderContext implements LeaderBasics {
  readonly partition: PartitionId;
  readonly epoch: Term;
  readonly leadership: LogIndex;
  /** The monotonic time at which it began, in ms. */
  readonly beganMs: number;
  readonly state: PartitionState;
  readonly ports: LeaderPorts;
  readonly limits: StateLimits;
  readonly comparisons: ComparisonMeter;
  readonly locks: Locks;
  readonly parked: ParkedCalls = new ParkedCalls();
  readonly amounts: PendingAmounts = new PendingAmounts();
  readonly waitQueue: WaitQueue;
  readonly reservations: Reservations = new Reservations(this);
  readonly openReads: OpenReads;
  readonly conflicts: Conflicts = new Conflicts(this);
  readonly indexes: Indexes;
  /** Finds ready tuples. */
  readonly matcher: TupleMatcher;
  /** Finds tuples in any state. */
  readonly allMatcher: TupleMatcher;
  /** The searches of reads, takes and changes that need more than one turn. */
  readonly searches: Searches;
  readonly pausedSearches: PausedSearches = new PausedSearches(this);
  /** Decides which job is next, for tags whose definition needs that. */
  readonly queues: Queues;
  readonly budgets: Budgets = new Budgets(this);
  /** The memory that calls hold at this leader. */
  readonly charges: Charges;
  readonly load: LoadSample;
  /** Tuples that are new, changed or released. Waiters may get them. */
  readonly freed: TupleId[] = [];
  /**
   * T14: shows whether an intent is older than a take, which must then not pass it. The intents of an earlier leader
   * have no serial, and count as older.
   */
  readonly intentSerials: WeakMap<Intent, number> = new WeakMap();
  /** T14: the intents whose homes can answer before they end. */
  readonly earlyIntents: WeakSet<Intent> = new WeakSet();
  /** The intents whose outcome is in an entry in flight. */
  readonly endingIntents: WeakSet<Intent> = new WeakSet();
  /** T10: asks the home of an intent to abort it. */
  readonly wound: (intent: Intent) => void;
  /** Whether the entry of a definition is in flight. It can hold back tuples that are written after it. */
  isDefining = false;
  /** When the entries of `proposeLater` must be proposed. Infinity if there are none. */
  waitEndMs: number = Number.POSITIVE_INFINITY;
  readonly #waiting: [Command, Settle][] = [];
  /** The changes that `keep` has charged. */
  readonly #kept = new Set<ToLeader>();
  #serials = 0;
  /** Numbers of entries since this leader began. */
  #proposed = 0;
  #applied = 0;
  /** Stands for the last entry that was proposed. */
  #lastSettle: Settle | undefined;
  #lastAge = 0;

  constructor({ partition, epoch, state, ports }: LeaderOptions, wound: (intent: Intent) => void) {
    this.partition = partition;
    this.epoch = epoch;
    this.leadership = state.revision;
    this.beganMs = ports.nowMs();
    this.state = state;
    this.ports = ports;
    this.limits = state.limits;
    this.comparisons = state.tuples.comparisons;
    this.wound = wound;
    this.waitQueue = new WaitQueue(this);
    this.openReads = new OpenReads(this);
    this.charges = new Charges(ports.callMemory);
    this.locks = new Locks(this);
    this.load = new LoadSample(state, () => this.ports.timestampMs());
    this.indexes = new Indexes(this);
    this.matcher = new TupleMatcher(state, this.indexes, 'ready');
    this.allMatcher = new TupleMatcher(state, this.indexes, 'all');
    this.queues = new Queues(this);
    this.searches = new Searches(state.tuples, this.charges);
  }

  get nowMs(): number {
    return this.ports.nowMs();
  }

  nextSerial(): number {
    this.#serials += 1;
    return this.#serials;
  }

  /** Returns increasing ages, as of transactions that begin now. */
  nextAge(): number {
    const age = this.ports.timestampMs() * agesPerMs;
    const wasSetBack = this.#lastAge - age > skewMsMax * agesPerMs;
    this.#lastAge = wasSetBack ? age : Math.max(this.#lastAge + 1, age);
    return this.#lastAge;
  }

  propose(command: Command, settle: Settle): void {
    if (this.#waiting.length > 0) this.proposeWaiting();
    this.#propose(command, settle);
  }

  /** Like `propose`. If the last entry of `proposeLater` is a single receipt of the same session, they become one entry. */
  proposeHandOver(command: HandCommand, settle: Settle): void {
    const { operation, tuples, claim, misfit } = command;
    const [last, received] = this.#waiting.at(-1) ?? [];
    const isOwn =
      last?.kind === 'receipt' &&
      last.session === operation.session &&
      last.lowWatermark <= operation.lowWatermark;
    if (!isOwn || last.receipts.length !== 1 || last.returned.length > 0) {
      this.propose(command, settle);
      return;
    }
    this.#waiting.pop();
    this.proposeWaiting();
    const [receipt] = last.receipts;
    this.#propose({ kind: 'hand', operation, tuples, claim, misfit, receipt }, (outcome, index) => {
      received?.({ kind: 'received' }, index);
      settle(outcome, index);
    });
  }

  #propose(command: Command, settle: Settle): void {
    this.#proposed += 1;
    this.#lastSettle = settle;
    this.ports.propose(command, settle);
  }

  /** Call it when an entry of `propose` was applied. */
  applied(settle: Settle): void {
    this.#applied += 1;
    if (this.#lastSettle === settle) this.#lastSettle = undefined;
    this.parked.unpark(settle);
  }

  /** Number of entries that are proposed, but not yet applied. */
  get entriesInFlight(): number {
    return this.#proposed - this.#applied;
  }

  /** Whether an entry would not be the next one that is applied. */
  get hasEntriesInFlight(): boolean {
    return this.entriesInFlight > 0 || this.#waiting.length > 0;
  }

  /** Calls `run` when the entries that are proposed so far are applied. That can be now. */
  afterEntriesInFlight(run: () => void): void {
    if (this.#lastSettle === undefined) run();
    else this.parked.park(this.#lastSettle, run, { age: Number.POSITIVE_INFINITY });
  }

  /** Whether any call waits for a tick. */
  get needsTicks(): boolean {
    const { parked, reservations, openReads, pausedSearches } = this;
    return (
      parked.needsTicks || openReads.needsTicks || reservations.count + pausedSearches.count > 0
    );
  }

  /** A search with the cheapest index for its states. */
  searchFor(query: SearchQuery): Search {
    const { state, matcher, allMatcher, limits } = this;
    const counts = state.tuples.counts(query.space);
    const others = query.states.filter((each) => each !== 'ready');
    const hasFewClaims =
      query.states.includes('ready') && state.jobs.claimed.size < limits.searchSliceRows / 2;
    // An index of all tuples costs more, for example if millions are delayed. So it is only used if the
    // space has tuples in other states. The search compares a few claimed ones without an index.
    const isReadyEnough = others.every(
      (state) => counts[state] === 0 || (state === 'claimed' && hasFewClaims),
    );
    const comparesClaims = others.includes('claimed') && state.jobs.claimed.size > 0;
    const isByKey = isReadyEnough && comparesClaims && allMatcher.findsByKey(query);
    const now = isReadyEnough && !isByKey ? matcher : allMatcher;
    return new Search(state, others.length === 0 ? matcher : allMatcher, query, now);
  }

  /**
   * Proposes an entry together with the next one, or after `proposalWaitMs`. This saves a write to
   * disk and messages to the followers.
   */
  proposeLater(command: Command, settle: Settle): void {
    if (this.#waiting.length === 0) this.waitEndMs = this.nowMs + proposalWaitMs;
    this.#waiting.push([command, settle]);
    if (this.#waiting.length === waitingProposalsMax) this.proposeWaiting();
  }

  /** Proposes the entries of `proposeLater` that have waited long enough, and ends what has timed out. */
  tick(): void {
    const { nowMs } = this;
    this.parked.tick(nowMs);
    this.reservations.tick(nowMs);
    this.openReads.tick();
    this.pausedSearches.tick();
    this.queues.tick();
    this.indexes.tick();
    if (this.nowMs >= this.waitEndMs) this.proposeWaiting();
  }

  /** Proposes the entries of `proposeLater` now. */
  proposeWaiting(): void {
    this.waitEndMs = Number.POSITIVE_INFINITY;
    for (const [command, settle] of this.#waiting.splice(0)) this.#propose(command, settle);
  }

  /**
   * Charges a request that waits for its session, a lock or a search, or returns why there is no room for it. Call
   * `release` when it continues. By default it can use the reserve, because it may complete a job.
   */
  keep(request: ToLeader, freesRoom = true): RequestRejection | undefined {
    const charge = chargeOf(request);
    const rejection = this.charges.rejection(charge.space, charge.use, freesRoom);
    if (rejection !== undefined) return rejection;
    this.charges.set(request, charge);
    if (request.kind === 'mutate') this.#kept.add(request);
    return undefined;
  }

  release(request: ToLeader): void {
    this.charges.release(request);
    this.#kept.delete(request);
  }

  /** Checks what remains while no entry is in flight. `unadmitted`: how many requests wait for their session. */
  verify(unadmitted: number): void {
    const { locks, reservations, queues, parked, searches } = this;
    locks.verify((taker) => reservations.has(taker));
    queues.verify();
    const isAnyWaiting = unadmitted + parked.count + searches.count > 0 || parked.hasResumed;
    assert(
      isAnyWaiting || this.#kept.size === 0,
      'requests that no longer wait must need no memory',
    );
  }

  answer(to: RouterId, call: CallId, answer: Answer): void {
    this.ports.send(to, this.#message(call, answer));
  }

  /**
   * Frequent messages list their fields one by one. Spreading objects with twenty different shapes
   * was the largest cost in this code.
   */
  #message(call: CallId, answer: Answer): FromLeader {
    const { partition, epoch } = this;
    switch (answer.kind) {
      case 'result':
        return { kind: 'result', call, partition, epoch, result: answer.result };
      case 'found':
        if (answer.missing !== undefined || answer.isCut || answer.read) break;
        return { kind: 'found', call, partition, epoch, tuples: answer.tuples };
      case 'offer': {
        const { operation, offer, rank, isByAge } = answer;
        return { kind: 'offer', call, partition, epoch, operation, offer, rank, isByAge };
      }
      case 'pass':
        return { kind: 'pass', call, partition, epoch, isByAge: answer.isByAge };
      case 'empty':
        return { kind: 'empty', call, partition, epoch };
      case 'done':
        return { kind: 'done', call, partition, epoch };
      default:
    }
    return { ...answer, call, partition, epoch };
  }
}
