import { Fifo } from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';
import { Charges } from '../../../base/call-memory.ts';
import type { CallId, LogIndex, PartitionId, RouterId, Term, TupleId } from '../../../base/ids.ts';
import type { StateLimits } from '../../../base/limits.ts';
import type { Answer, FromLeader, ToLeader } from '../../../schema/gen/coordination.ts';
import type { Command } from '../../../schema/gen/log.ts';
import type { RequestRejection } from '../../../schema/rejections.ts';
import type { PartitionState } from '../../partition/partition-state.ts';
import { Indexes } from '../search/indexes.ts';
import { Queues } from '../search/queues/queues.ts';
import { Search, type SearchQuery } from '../search/search.ts';
import { Searches } from '../search/searches.ts';
import { TupleMatcher } from '../search/tuple-matcher.ts';
import { BlockedCalls } from './blocked-calls.ts';
import { BusyTuples } from './busy-tuples.ts';
import { Conflicts } from './conflicts.ts';
import { Holds } from './holds.ts';
import { LoadSample } from './load-sample.ts';
import { Locks } from './locks.ts';
import { chargeOf } from './message-bytes.ts';
import { OpenReads } from './open-reads.ts';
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
export class LeaderContext {
  readonly partition: PartitionId;
  readonly epoch: Term;
  /** The applied index at which this leader began. See AttemptId. */
  readonly leadership: LogIndex;
  /** The monotonic time at which it began, in ms. */
  readonly beganMs: number;
  readonly state: PartitionState;
  readonly ports: LeaderPorts;
  readonly limits: StateLimits;
  readonly locks: Locks;
  readonly busy: BusyTuples = new BusyTuples(this);
  readonly blocked: BlockedCalls = new BlockedCalls(this);
  readonly openReads: OpenReads = new OpenReads(this);
  readonly holds: Holds = new Holds(this);
  readonly conflicts: Conflicts = new Conflicts(this);
  readonly indexes: Indexes;
  /** Finds ready tuples. */
  readonly matcher: TupleMatcher;
  /** Finds tuples in any state. */
  readonly allMatcher: TupleMatcher;
  /** The searches of reads, takes and changes that need more than one turn. */
  readonly searches: Searches;
  /** Decides which job is next, for tags whose definition needs that. */
  readonly queues: Queues;
  readonly budgets: Budgets = new Budgets(this);
  /** The memory that calls hold at this leader. */
  readonly charges: Charges;
  readonly load: LoadSample;
  /** Tuples that have become ready or unlocked. Waiting takes may get them. */
  readonly freed: TupleId[] = [];
  /** Calls that no longer need to wait. They are decided again when the pipeline has room. */
  readonly awake: Fifo<() => void> = new Fifo();
  /** Whether the entry of a definition is in flight. It can hold back tuples that are written after it. */
  isDefining = false;
  /** When the entries of `proposeLater` must be proposed. Infinity if there are none. */
  waitEndMs: number = Number.POSITIVE_INFINITY;
  readonly #waiting: [Command, Settle][] = [];
  #serials = 0;
  /** Numbers of entries since this leader began. */
  #proposed = 0;
  #applied = 0;
  /** Calls that wait until a number of entries are applied. */
  readonly #afterEntries = new Fifo<readonly [count: number, run: () => void]>();
  #paused: (readonly [untilMs: number, run: () => void])[] = [];

  constructor({ partition, epoch, state, ports }: LeaderOptions) {
    this.partition = partition;
    this.epoch = epoch;
    this.leadership = state.revision;
    this.beganMs = ports.nowMs();
    this.state = state;
    this.ports = ports;
    this.limits = state.limits;
    this.charges = new Charges(ports.callMemory);
    this.locks = new Locks(this);
    this.load = new LoadSample(state, () => this.ports.timestampMs());
    this.indexes = new Indexes(this);
    this.matcher = new TupleMatcher(state, this.indexes, 'ready');
    this.allMatcher = new TupleMatcher(state, this.indexes, 'all');
    this.queues = new Queues(this);
    this.searches = new Searches(state.tuples.observers, this.charges);
  }

  /** Monotonic time of the current message, entry or tick, in ms. */
  get nowMs(): number {
    return this.ports.nowMs();
  }

  /** Returns increasing numbers for waiting calls and queues. */
  nextSerial(): number {
    this.#serials += 1;
    return this.#serials;
  }

  /** Appends an entry to the log. `settle` receives its outcome if this leader still leads. */
  propose(command: Command, settle: Settle): void {
    if (this.#waiting.length > 0) this.proposeWaiting();
    this.#proposed += 1;
    this.ports.propose(command, settle);
  }

  /** Call it when an entry of `propose` was applied. */
  applied(): void {
    this.#applied += 1;
    for (
      let next = this.#afterEntries.first();
      next && next[0] <= this.#applied;
      next = this.#afterEntries.first()
    ) {
      this.#afterEntries.shift();
      this.busy.woken.push(next[1]);
    }
  }

  /** Whether an entry would not be the next one that is applied. */
  get hasEntriesInFlight(): boolean {
    return this.#applied < this.#proposed || this.#waiting.length > 0;
  }

  /** Calls `run` when the entries that are proposed so far are applied. That can be now. */
  afterEntriesInFlight(run: () => void): void {
    if (this.#applied >= this.#proposed) run();
    else this.#afterEntries.push([this.#proposed, run]);
  }

  /** Calls `run` in the first tick after a pause. */
  later(pauseMs: number, run: () => void): void {
    this.#paused.push([this.nowMs + pauseMs, run]);
  }

  /** Whether any call waits for a tick. */
  get needsTicks(): boolean {
    return (
      this.#paused.length + this.busy.count + this.blocked.count + this.holds.count > 0 ||
      this.openReads.needsTicks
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
    const now = isReadyEnough ? matcher : allMatcher;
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

  /** Proposes the entries of `proposeLater` that have waited long enough, and ends waits for busy tuples. */
  tick(): void {
    const { nowMs } = this;
    for (const [untilMs, run] of this.#paused) if (untilMs <= nowMs) this.awake.push(run);
    this.#paused = this.#paused.filter(([untilMs]) => untilMs > nowMs);
    this.busy.tick();
    this.blocked.tick();
    this.holds.tick();
    this.openReads.tick();
    this.queues.tick();
    this.indexes.tick();
    if (this.nowMs >= this.waitEndMs) this.proposeWaiting();
  }

  /** Proposes the entries of `proposeLater` now. */
  proposeWaiting(): void {
    this.waitEndMs = Number.POSITIVE_INFINITY;
    this.#proposed += this.#waiting.length;
    for (const [command, settle] of this.#waiting.splice(0)) this.ports.propose(command, settle);
  }

  /**
   * Charges a request that waits for its session, a lock or a search, or returns why there is no room for it. Call
   * `release` when it continues. By default it can use the reserve, because it may complete a job.
   */
  keep(request: ToLeader, freesRoom = true): RequestRejection | undefined {
    const charge = chargeOf(request);
    const rejection = this.charges.rejection(charge.space, charge.use, freesRoom);
    if (rejection === undefined) this.charges.set(request, charge);
    return rejection;
  }

  release(request: ToLeader): void {
    this.charges.release(request);
  }

  /** Checks what remains while no entry is in flight. `parked`: how many requests wait for their session. */
  verify(parked: number): void {
    this.locks.verify();
    this.queues.verify();
    const waiting =
      parked +
      this.locks.blockedCount +
      this.busy.count +
      this.blocked.count +
      this.busy.woken.size +
      this.searches.count +
      this.#paused.length +
      this.awake.size;
    assert(
      waiting > 0 || ![...this.charges.holders()].some((holder) => 'change' in holder),
      'requests that no longer wait must need no memory',
    );
  }

  /** Sends an answer to the call's router. */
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
