import { assert } from '../../../base/assert.ts';
import { Charges } from '../../../base/call-memory.ts';
import { flatMap } from '../../../base/flat-map.ts';
import type { CallId, LogIndex, PartitionId, RouterId, Term, TupleId } from '../../../base/ids.ts';
import { agesPerMs, type StateLimits, skewMsMax } from '../../../base/limits.ts';
import type {
  Answer,
  BetweenLeaders,
  FromLeader,
  ToLeader,
} from '../../../schema/gen/coordination.ts';
import type { Command, Intent } from '../../../schema/gen/log.ts';
import type { RequestRejection } from '../../../schema/rejections.ts';
import type { Outcome } from '../../partition/outcome.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import type { ComparisonMeter } from '../../partition/store/comparison-meter.ts';
import type { Gate } from '../gate/gate.ts';
import { RecentChanges } from '../gate/recent-changes.ts';
import { Indexes } from '../search/indexes.ts';
import { Queues } from '../search/job-queues/queues.ts';
import { Search, type SearchQuery } from '../search/search.ts';
import { Searches } from '../search/searches.ts';
import { TupleMatcher } from '../search/tuple-matcher.ts';
import { Locks } from '../wait-queue/locks.ts';
import { ParkedCalls } from '../wait-queue/parked-calls.ts';
import { Reservations } from '../wait-queue/reservations.ts';
import { ReservedAmounts } from '../wait-queue/reserved-amounts.ts';
import { WaitQueue } from '../wait-queue/wait-queue.ts';
import { Conflicts } from './conflicts.ts';
import type { LeaderBasics } from './leader-basics.ts';
import { LoadSample } from './load-sample.ts';
import { chargeOf } from './message-bytes.ts';
import { OpenReads } from './open-transaction-reads.ts';
import { PausedSearches } from './paused-searches.ts';
import type { InnerPorts, LeaderOptions, LeaderPorts } from './ports.ts';
import { Budgets } from './space-budgets.ts';

/** How long a command that can wait is held back for another one, in ms (thresholds.md). */
const postponedMsMax = 100;
/** Maximum number of commands that a leader holds back. */
const postponedMax = 16;

/** What the context needs of the parts that use it. */
interface LeaderParts {
  wound(intent: Intent): void;
  /** Called after each command. */
  applied(command: Command, outcome: Outcome): void;
}

/**
 * The state that all parts of a leader share, and how they apply commands, answer calls and limit what
 * waits.
 */
export class LeaderContext implements LeaderBasics {
  readonly partition: PartitionId;
  readonly epoch: Term;
  readonly leadership: LogIndex;
  /** The monotonic time at which it began, in ms. */
  readonly beganMs: number;
  readonly state: PartitionState;
  readonly ports: InnerPorts;
  readonly gate: Gate;
  readonly recent: RecentChanges;
  readonly limits: StateLimits;
  readonly comparisons: ComparisonMeter;
  readonly locks: Locks;
  readonly parked: ParkedCalls = new ParkedCalls();
  readonly amounts: ReservedAmounts = new ReservedAmounts();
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
  /** T10: asks the home of an intent to abort it. */
  readonly wound: (intent: Intent) => void;
  /** The revision of the last command for a call. Above that of the gate, the partition is busy. */
  lastCallRevision = 0;
  /** When the commands of `applyLater` must be applied. Infinity if there are none. */
  waitEndMs: number = Number.POSITIVE_INFINITY;
  readonly #ports: LeaderPorts;
  readonly #applied: LeaderParts['applied'];
  readonly #postponed: [Command, (() => void) | undefined][] = [];
  /** The changes that `keep` has charged. */
  readonly #kept = new Set<ToLeader>();
  #serials = 0;
  #lastAge = 0;

  constructor({ partition, epoch, state, gate, ports }: LeaderOptions, parts: LeaderParts) {
    this.partition = partition;
    this.epoch = epoch;
    this.leadership = state.revision;
    this.beganMs = ports.nowMs();
    this.state = state;
    this.ports = ports;
    this.#ports = ports;
    this.gate = gate;
    this.recent = new RecentChanges(state, gate);
    this.limits = state.limits;
    this.comparisons = state.tuples.comparisons;
    this.wound = parts.wound;
    this.#applied = parts.applied;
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

  apply(command: Command): Outcome {
    this.applyPostponed();
    const { meter } = this.state.tuples;
    const before = meter.total;
    const outcome = this.queues.taking(takenBy(command), () =>
      this.comparisons.nested(this.limits.comparedBytesMax, () => this.#ports.apply(command)),
    );
    // One piece of work can serve thousands of waiters, and their tuples can be large.
    this.comparisons.add(meter.total - before);
    if ('operation' in command) this.lastCallRevision = this.state.revision;
    this.#applied(command, outcome);
    return outcome;
  }

  afterSync(run: () => void): void {
    this.gate.after(this.state.revision, () => this.parked.defer(run));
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
   * Applies a command right before the next one, or after `postponedMsMax`. This saves a write to
   * disk and messages to the followers.
   */
  applyLater(command: Command, done?: () => void): void {
    if (this.#postponed.length === 0) this.waitEndMs = this.nowMs + postponedMsMax;
    this.#postponed.push([command, done]);
    if (this.#postponed.length === postponedMax) this.applyPostponed();
  }

  /** Applies the commands of `applyLater` that have waited long enough, and ends what has timed out. */
  tick(): void {
    const { nowMs } = this;
    this.parked.tick(nowMs);
    this.reservations.tick(nowMs);
    this.openReads.tick();
    this.pausedSearches.tick();
    this.queues.tick();
    this.indexes.tick();
    this.recent.tick();
    if (this.nowMs >= this.waitEndMs) this.applyPostponed();
  }

  /** Applies the commands of `applyLater` now. Returns whether there were any. */
  applyPostponed(): boolean {
    if (this.#postponed.length === 0) return false;
    this.waitEndMs = Number.POSITIVE_INFINITY;
    for (const [command, done] of this.#postponed.splice(0)) {
      this.apply(command);
      done?.();
    }
    return true;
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

  /** Checks what remains of calls. `unadmitted`: how many requests wait for their session. */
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

  answer(
    to: RouterId,
    call: CallId,
    answer: Answer,
    revision: LogIndex = this.state.revision,
  ): void {
    const message = this.#message(call, answer);
    // A job becomes late with the timestamp of any command.
    const isLate =
      answer.kind === 'found' && answer.tuples.some(({ job }) => job?.cause === 'late');
    const needed = isLate ? this.state.revision : revision;
    this.gate.after(needed, () => this.#ports.send(to, message));
  }

  /** L2: like `answer`, but also waits until a quorum has confirmed the leadership. */
  answerConfirmed(
    to: RouterId,
    call: CallId,
    answer: Answer,
    revision: LogIndex = this.state.revision,
  ): void {
    this.ports.confirm(() => this.answer(to, call, answer, revision));
  }

  sendLeader(
    to: PartitionId,
    message: BetweenLeaders,
    revision: LogIndex = this.state.revision,
  ): void {
    this.gate.after(revision, () => this.#ports.sendLeader(to, message));
  }

  sendLocal(message: FromLeader): void {
    this.gate.after(this.state.revision, () => this.#ports.sendLocal(message));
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

function takenBy(command: Command): readonly TupleId[] {
  if (command.kind === 'hand') return command.tuples;
  if (command.kind !== 'commit' && command.kind !== 'prepare') return [];
  const { effects } = command.kind === 'commit' ? command : command.intent;
  return flatMap(effects, ({ tuple, isTaken }) => (isTaken && tuple ? [tuple] : []));
}
