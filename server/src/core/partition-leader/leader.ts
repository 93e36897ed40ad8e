/**
 * The leader of a partition for one epoch: receives its messages, and passes each to the part that
 * handles it. It has the in-memory state of the protocol and decides what is logged. DESIGN.md
 * describes how its parts work together.
 */

import type { Fifo } from '@tuplet/proto';
import { unreachable } from '../../base/assert.ts';
import type {
  PartitionId,
  RouterId,
  Sequence,
  SessionId,
  SpaceId,
  TimestampMs,
} from '../../base/ids.ts';
import { reportDelayMsMax } from '../../base/limits.ts';
import type {
  Acknowledge,
  Answer,
  BetweenLeaders,
  Count,
  DropSpace,
  Get,
  PlanSplit,
  Read,
  SplitPlanned,
  Take,
  ToLeader,
} from '../../schema/gen/coordination.ts';
import type { Command, Receipt } from '../../schema/gen/log.ts';
import { holdsBack } from '../partition/grid/definition.ts';
import { jobsWork } from '../partition/jobs/job-work.ts';
import type { Outcome } from '../partition/outcome.ts';
import { isQuiet } from '../partition/splits/blockers.ts';
import { batches } from '../partition/store/batches.ts';
import { noRow, type Row } from '../partition/store/rows.ts';
import { type RowObserver, totalOf } from '../partition/store/tuple-store.ts';
import { storedOutcome } from '../partition/transactions/operations.ts';
import { isDropped, lockedTooLong, rejectionOfFields, spaceDropped } from './context/admission.ts';
import type { SpaceConflicts } from './context/conflicts.ts';
import { LeaderContext } from './context/leader-context.ts';
import { awaitIntents, queuesOfSpace } from './context/park-call.ts';
import type { LeaderOptions } from './context/ports.ts';
import { DefineCalls } from './definitions/define-calls.ts';
import { ReaderCalls } from './events/named-reader-calls.ts';
import { Housekeeping } from './housekeeping.ts';
import { Inspections } from './inspection/inspections.ts';
import { ClaimWatches } from './jobs/claim-watches.ts';
import { HistoryLimits } from './jobs/history-limits.ts';
import { RoomWaiters } from './jobs/room-waiters.ts';
import { Sweeps } from './jobs/sweeps.ts';
import { WakeUps } from './jobs/wake-ups.ts';
import { Mutations } from './mutations.ts';
import { rowBytes } from './search/comparison-costs.ts';
import type { Queue } from './search/job-queues/queue.ts';
import type { SearchCaller } from './search/searches.ts';
import { SessionGate } from './sessions/session-gate.ts';
import { SessionHome } from './sessions/session-home.ts';
import { encodedContents, isObsolete } from './splits/close-for-merge.ts';
import { hasMoved } from './splits/layout-checks.ts';
import { Shares } from './splits/limit-shares.ts';
import { Limiter } from './splits/total-limiter.ts';
import { planSplit } from './splits/where-to-split.ts';
import { PartPreparer } from './transactions/part-preparer.ts';
import { TransactionReads } from './transactions/transaction-reads.ts';
import { Validations } from './transactions/validations.ts';
import { OutboxMessages } from './tuples/outbox-delivery.ts';
import { Reads } from './tuples/reads.ts';
import { Takes } from './tuples/takes.ts';
import { CallWaiters } from './waiting-transactions/call-waiters.ts';
import { JobWaiters } from './waiting-transactions/job-waiters.ts';
import { WaitingTransactions } from './waiting-transactions/waiting-transactions.ts';

/** Current numbers of a leader, for operators. */
export interface LeaderStats {
  /** Number of waiting takes and reads. */
  readonly waiters: number;
  /** Number of open offers. */
  readonly offers: number;
  /** Number of open sessions whose home is here. */
  readonly sessions: number;
  /** Number of requests that wait until this partition knows their session. */
  readonly parked: number;
  /** Number of calls that are parked, for example on a locked tuple. */
  readonly blocked: number;
  /** How long it has seen its oldest intent, in ms. 0 if there is none. */
  readonly oldestIntentMs: number;
  /** Why jobs wait for room. Undefined if none does. */
  readonly lackOfRoom: string | undefined;
  readonly indexes: number;
  readonly indexBytes: number;
}

/**
 * Exists while this replica serves calls as leader (L1): from when it has applied an entry of its own term until its
 * epoch ends.
 */
export class Leader implements RowObserver {
  readonly #context: LeaderContext;
  readonly #takes: Takes;
  readonly #mutations: Mutations;
  readonly #reads: Reads;
  readonly #sessionGate: SessionGate;
  readonly #home: SessionHome;
  readonly #housekeeping: Housekeeping;
  readonly #outboxMessages: OutboxMessages;
  readonly #transactionReads: TransactionReads;
  readonly #validations: Validations;
  readonly #claims: ClaimWatches;
  readonly #readers: ReaderCalls;
  readonly #defines: DefineCalls;
  readonly #historyLimits: HistoryLimits;
  readonly #sweeps: Sweeps;
  readonly #preparer: PartPreparer;
  readonly #waiters: WaitingTransactions;
  readonly #jobWaiters: JobWaiters;
  readonly #callWaiters: CallWaiters;
  readonly #wakeUps: WakeUps;
  readonly #roomWaiters: RoomWaiters;
  readonly #inspections: Inspections;
  readonly #shares: Shares;
  readonly #limiter: Limiter;

  constructor(options: LeaderOptions) {
    const context = new LeaderContext(options, {
      wound: (intent) => this.#mutations.coordinator.participant.wound(intent),
      applied: (command, outcome) => this.#applied(command, outcome),
    });
    this.#context = context;
    this.#takes = new Takes(context);
    this.#outboxMessages = new OutboxMessages(context);
    this.#waiters = new WaitingTransactions(context);
    this.#jobWaiters = new JobWaiters(context, this.#waiters);
    this.#callWaiters = new CallWaiters(context, this.#waiters);
    this.#preparer = new PartPreparer(context, this.#waiters);
    this.#mutations = new Mutations(context, this.#preparer, this.#outboxMessages);
    this.#reads = new Reads(context);
    this.#sessionGate = new SessionGate(context, ({ from, message }) =>
      this.#dispatch(from, this.#sessionGate.opening(message)),
    );
    this.#home = new SessionHome(context);
    this.#housekeeping = new Housekeeping(context);
    this.#transactionReads = new TransactionReads(context, this.#waiters);
    this.#validations = new Validations(context, this.#waiters, this.#callWaiters);
    this.#claims = new ClaimWatches(context);
    this.#readers = new ReaderCalls(context, this.#outboxMessages);
    this.#defines = new DefineCalls(context);
    this.#historyLimits = new HistoryLimits(context);
    this.#sweeps = new Sweeps(context, this.#outboxMessages);
    this.#wakeUps = new WakeUps(context);
    this.#roomWaiters = new RoomWaiters(context);
    this.#inspections = new Inspections(context, {
      transactions: this.#waiters,
      jobs: this.#jobWaiters,
      takes: this.#takes,
    });
    this.#shares = new Shares(context);
    this.#limiter = new Limiter(context);
  }

  /**
   * Starts to serve: call it before any other method. Pass `leasesLeftMs` from `prepareSuccessor` only if there was no
   * other leader in between.
   */
  serve(leasesLeftMs?: ReadonlyMap<SessionId, number>): void {
    const { state, recent } = this.#context;
    state.tuples.observers.add(this).add(recent);
    state.jobs.onChanged = (row) => recent.changed(row);
    this.#home.load(leasesLeftMs);
    this.#jobWaiters.load();
    this.#context.state.intents.onEnded = (intent, hasCommitted) =>
      this.#preparer.intentEnded(intent, hasCommitted);
  }

  /**
   * Y2: call it before `stepDown` for a split or a merge, if no entry is in flight. Returns what is left of each lease, so that
   * frequent changes do not keep the sessions of dead clients alive.
   */
  prepareSuccessor(): ReadonlyMap<SessionId, number> {
    this.#mutations.returnUnanswered();
    return this.#home.leasesLeftMs();
  }

  /** Call it last, and then discard this leader. */
  stepDown(): void {
    this.#context.charges.releaseAll();
    this.#context.state.tuples.observers.clear();
    this.#context.state.jobs.onChanged = undefined;
    this.#context.state.waits.onChanged = undefined;
    this.#context.state.intents.onEnded = undefined;
  }

  /** Handles a message from a router. */
  receive(from: RouterId, message: ToLeader): void {
    this.#historyLimits.refresh();
    this.#settle();
    if (hasMoved(this.#context.state.family, message))
      this.#context.answer(from, message.call, this.#moved(message));
    else if (this.#admits(from, message)) this.#dispatch(from, message);
  }

  /**
   * Y4: MOVED promises that a take got no tuple before the split, so a take with a stored outcome gets that instead.
   */
  #moved(message: ToLeader): Answer {
    const { state } = this.#context;
    const isKnown = message.kind === 'take' && state.sessions.known(message.operation.session);
    const { layout } = state.family;
    return (isKnown && storedOutcome(state, message.operation)) || { kind: 'moved', layout };
  }

  /** Decides where the partition should split. */
  planSplit(request: PlanSplit): Omit<SplitPlanned, 'kind'> {
    return planSplit(this.#context, request);
  }

  /**
   * M2: the encoded contents that a merge moves to the parent, or why the partition cannot close. Call it after
   * `windDown`.
   */
  contents(): Uint8Array | string {
    return encodedContents(this.#context);
  }

  /** M8: whether the partition can be removed. */
  isObsolete(mergedAtMs: TimestampMs): boolean {
    return isObsolete(this.#context, mergedAtMs);
  }

  /** Y2: call it in each turn before a split or a close. Returns whether the partition has finished its work for others. */
  windDown(): boolean {
    this.#context.applyPostponed();
    this.#outboxMessages.isPaused = true;
    this.#mutations.coordinator.windDown();
    return isQuiet(this.#context.state) && this.#mutations.coordinator.count === 0;
  }

  /**
   * T14: calls `run` when this partition shows each commit in a space that was answered before. That can be now. Without a
   * space, it waits for all. See `awaitIntents` for the other arguments.
   */
  afterCommits(
    space: SpaceId | undefined,
    run: () => void,
    giveUp: () => void,
    msMax?: number,
  ): void {
    const { intents } = this.#context.state;
    const open = space === undefined ? intents.all() : intents.inSpace(space);
    awaitIntents(this.#context, open, Number.POSITIVE_INFINITY, run, giveUp, msMax);
  }

  /** Applies a command that belongs to no call of a router, such as the removal of finished jobs. */
  logCommand(command: Command): Outcome {
    return this.#context.apply(command);
  }

  /** Handles a message from the leader of another partition (S1 to S3). */
  receiveLeader(message: BetweenLeaders): void {
    this.#settle();
    switch (message.kind) {
      case 'open-query':
        this.#home.askOpen(message);
        return;
      case 'end-applied':
        this.#home.endApplied(message);
        return;
      case 'session-state':
        this.#sessionGate.answered(message);
        return;
      case 'deliver-end':
        this.#sessionGate.deliverEnd(message.session, (session) =>
          this.#takes.dropSession(session),
        );
        return;
      case 'deliver':
        for (const { resolution } of message.outboxMessages)
          if (resolution !== undefined)
            this.#mutations.coordinator.participant.cancel(resolution.attempt);
        this.#outboxMessages.receive(message);
        return;
      case 'delivered':
        this.#outboxMessages.delivered(message);
        return;
      case 'prepare':
        this.#mutations.coordinator.participant.prepare(message);
        return;
      case 'vote':
        this.#mutations.coordinator.vote(message);
        return;
      case 'outcome-query':
        this.#mutations.coordinator.asked(message);
        return;
      case 'wake':
        this.#wakeUps.receive(message);
        return;
      case 'woken':
        this.#jobWaiters.confirmed(message);
        return;
      case 'grant':
        this.#shares.receive(message);
        return;
      case 'usage':
        this.#limiter.receive(message);
        return;
      default:
        unreachable(message);
    }
  }

  /**
   * Resends unanswered messages to `partition` without waiting for a tick, because its new leader or layout means that
   * they are lost. If `partition` is this leader's own, sends the outbox messages that earlier leaders left.
   */
  resendTo(partition: PartitionId): void {
    const { partition: own, state } = this.#context;
    for (const to of partition === own ? state.outbox.receivers() : [partition])
      this.#outboxMessages.resendTo(to);
    if (partition === own) return;
    this.#mutations.coordinator.resendTo(partition);
    this.#sessionGate.resendTo(partition);
    this.#home.resendTo(partition);
  }

  /**
   * Drops the waiters, reads and offers of a router that has disconnected.
   */
  routerGone(from: RouterId): void {
    this.#takes.dropRouter(from);
    this.#reads.dropRouter(from);
    this.#sessionGate.dropRouter(from);
    this.#claims.dropRouter(from);
    this.#callWaiters.dropRouter(from);
    this.#transactionReads.dropRouter(from);
    this.#sweeps.dropRouter(from);
  }

  #applied(command: Command, outcome: Outcome): void {
    const { queues, openReads, recent } = this.#context;
    this.#claims.applied(command, outcome);
    if (command.kind === 'set-clock') {
      queues.reset();
      recent.changedRules();
    }
    if (command.kind === 'drop-space' || (command.kind === 'define' && !command.isPreparation)) {
      openReads.invalidateSpace(command.space);
      recent.changedRules();
    }
    if (command.kind === 'define') this.#context.waitQueue.unblockAll();
    if (command.kind === 'end') this.#sessionEnded(command.session);
  }

  /**
   * Call it at the end of each turn. Gives unlocked tuples to waiters, answers reads, and continues
   * searches.
   */
  flush(): void {
    this.#settle();
    const { state, indexes, searches, queues, limits } = this.#context;
    this.#wakeUps.flush();
    if (state.returns.count > 0) this.#housekeeping.giveBack();
    this.#readers.flush();
    this.#reads.forgetCopies();
    this.#outboxMessages.flush();
    this.#sweeps.flush();
    this.#shares.flush();
    if (this.hasSlices) {
      this.#claims.settle();
      this.#reads.settle();
      // The reads may have used up the limit, and an index that cannot compare a job is broken.
      this.#context.comparisons.beginWork(limits.comparedBytesMax);
      queues.resume(2 * limits.searchSliceRows * rowBytes);
      indexes.build();
      searches.resume(limits.searchSliceRows * rowBytes);
    }
    this.#waiters.flush();
    this.#jobWaiters.flush();
  }

  /**
   * In how many ms a tick must run: when the lease, delay or claim of a tuple ends, a log entry has
   * waited long enough, or a rate limit has room. Infinity if none is known. Everything else can wait for a regular tick.
   */
  dueInMs(): number {
    const { state, ports, queues, waitEndMs, nowMs } = this.#context;
    const deadlineMs = state.tuples.deadlines.nextMs;
    const rateMs = Number.isFinite(queues.nextMs) ? queues.nextMs - ports.timestampMs() : Infinity;
    const waitMs = Math.min(waitEndMs - nowMs, rateMs);
    if (deadlineMs === Number.POSITIVE_INFINITY) return waitMs;
    const leftMs = deadlineMs - ports.timestampMs();
    // If the deadline has passed, `Housekeeping` continues after the next sync.
    return leftMs > 0 ? Math.min(leftMs, waitMs) : waitMs;
  }

  /**
   * Whether no sessions, waiting calls or messages to other partitions need ticks. One tick per second
   * is then enough. Waiting reads need none, and the one for schedules always waits.
   */
  get rests(): boolean {
    const { sessions, outbox } = this.#context.state;
    const { known, home } = sessions.counts;
    const calls = this.#takes.count + this.#sessionGate.parkedCount;
    const others =
      this.#sweeps.count + this.#mutations.coordinator.count + outbox.receivers().length;
    const needsTicks = [
      this.#context,
      this.#limiter,
      this.#waiters,
      this.#jobWaiters,
      this.#wakeUps,
    ].some((part) => part.needsTicks);
    return known + home + calls + others === 0 && !needsTicks;
  }

  /**
   * Call it about every 100 ms, under load more often, and when `dueInMs` has passed. See `rests`.
   */
  tick(): void {
    this.#context.comparisons.beginWork(this.#context.limits.comparedBytesMax);
    this.#historyLimits.refresh();
    this.#housekeeping.tick();
    this.#home.tick();
    this.#sessionGate.tick();
    this.#claims.tick();
    this.#outboxMessages.tick();
    this.#mutations.coordinator.tick();
    this.#waiters.tick();
    this.#jobWaiters.tick();
    this.#roomWaiters.tick();
    this.#readers.tick();
    this.#limiter.tick();
    this.#context.tick();
    this.flush();
  }

  /** Whether `flush` has more work for the next turn. */
  get hasSlices(): boolean {
    const { indexes, searches, queues, parked, waitQueue, freed, ports } = this.#context;
    if (indexes.builds.size > 0 || searches.count > 0 || freed.length > 0) return true;
    if (queues.hasSlices || queues.opened.size + queues.rebuilt.size > 0) return true;
    if (this.#sweeps.hasSlices || this.#jobWaiters.hasSlices || waitQueue.hasDue) return true;
    if (parked.hasResumed && ports.hasRoom()) return true;
    return this.#reads.hasAwake || this.#claims.hasChanged;
  }

  /** After an exception: the call whose search was running, if any. */
  get searchingCall(): SearchCaller | undefined {
    return this.#context.searches.current;
  }

  /** Whether there are open offers. */
  get hasOffers(): boolean {
    return this.#takes.offers > 0;
  }

  /** For statistics. */
  conflictsOf(space: SpaceId): SpaceConflicts | undefined {
    return this.#context.conflicts.of(space);
  }

  /** The queues of a space, for statistics. */
  queuesOf(space: SpaceId): readonly Queue[] {
    return this.#context.queues.of(space);
  }

  stats(): LeaderStats {
    return {
      waiters: this.#takes.count + this.#reads.count,
      offers: this.#takes.offers,
      sessions: this.#home.count,
      parked: this.#sessionGate.parkedCount,
      blocked: this.#context.parked.count,
      oldestIntentMs: this.#mutations.coordinator.participant.oldestIntentMs,
      lackOfRoom: this.#roomWaiters.problem,
      ...this.#context.indexes.stats(),
    };
  }

  /**
   * Checks after `flush` that calls which have ended left nothing behind. Expensive, for tests.
   */
  verify(): void {
    this.#context.verify(this.#sessionGate.parkedCount);
    this.#takes.verify();
    this.#waiters.verify();
    this.#claims.verify();
    this.#sessionGate.verify();
    this.#home.verify();
  }

  // The state calls the following methods from `apply`.

  changed(row: Row): void {
    const { tuples } = this.#context.state;
    this.#context.load.count(row);
    const tuple = tuples.idOf(row);
    this.#context.parked.unpark(tuple);
    // Only calls that already wait must learn about the tuple. Later calls find it in the state.
    if (this.#context.waitQueue.mayWant(row)) this.#context.freed.push(tuple);
  }

  renewed(row: Row): void {
    const { tuples } = this.#context.state;
    if (tuples.rows.isReady(row)) this.#context.locks.release(tuples.idOf(row));
  }

  removed(row: Row): void {
    this.#context.parked.unpark(this.#context.state.tuples.idOf(row));
  }

  /**
   * Whether a message can be handled now. Ignores work that was sent to an earlier leadership, because
   * its router has sent it again. S1: parks messages whose session is unknown, and all later ones
   * of that session.
   */
  #admits(from: RouterId, message: ToLeader): boolean {
    let session: SessionId | undefined;
    let mustBeKnown = false;
    switch (message.kind) {
      case 'take':
      case 'mutate': {
        const { call, epoch, operation } = message;
        if (epoch > this.#context.epoch)
          this.#context.answer(from, call, { kind: 'not-leader', definite: true });
        if (epoch !== this.#context.epoch) return false;
        session = operation?.kind === 'session' ? operation.session : undefined;
        mustBeKnown = true;
        break;
      }
      case 'end-wait':
      case 'withdraw':
        session = message.operation.session;
        break;
      case 'acknowledge':
        session = message.session;
        // The session must be known before its low watermark can be stored. Otherwise a delayed TAKE could get a tuple
        // that is never returned. Plain receipts do not need this.
        mustBeKnown = message.receipts.length === 0 || message.returned.length > 0;
        break;
      default:
        return true;
    }
    if (session === undefined) return true;
    const isUnknown = mustBeKnown && this.#context.state.sessions.state(session) === 'unknown';
    const isWaiting = this.#sessionGate.isWaiting(session);
    if (!isUnknown && !isWaiting) return true;
    if (!isWaiting && this.#sessionGate.isOpen(session))
      this.#dispatch(from, this.#sessionGate.opening(message));
    else this.#sessionGate.park({ from, message, session });
    return false;
  }

  // biome-ignore lint/complexity/noExcessiveLinesPerFunction: one case for each message.
  #dispatch(from: RouterId, message: ToLeader): void {
    switch (message.kind) {
      case 'take':
        this.#take(from, message);
        return;
      case 'mutate':
        this.#mutations.begin({
          from,
          message,
          sentMs: this.#context.nowMs - (message.waitedMs ?? 0),
        });
        return;
      case 'end-wait':
        this.#takes.endWait(from, message);
        return;
      case 'withdraw':
        this.#takes.withdraw(from, message);
        return;
      case 'accept':
        this.#takes.accept(from, message);
        return;
      case 'decline':
        this.#takes.decline(message);
        return;
      case 'read':
      case 'count':
      case 'get':
        this.#read(from, message);
        return;
      case 'flush':
        this.#transactionReads.runs.flush(from, message);
        return;
      case 'validate':
        this.#validations.receive(from, message);
        return;
      case 'end-reads':
        this.#context.openReads.closeAll(message.space, message.reads);
        if (message.place !== undefined) this.#waiters.movedOn(message.space, message.place);
        return;
      case 'step-failed':
        this.#wakeUps.failed(message);
        return;
      case 'cancel-read':
        this.#reads.cancel(from, message.call);
        this.#callWaiters.cancel(from, message.call, message.runsAgain);
        this.#transactionReads.cancel(from, message.call);
        return;
      case 'definitions':
        this.#defines.receive(from, message);
        return;
      case 'acknowledge':
        this.#acknowledge(from, message);
        return;
      case 'open-session':
        this.#home.open(from, message);
        return;
      case 'keep-session':
        this.#home.keep(from, message);
        return;
      case 'close-session':
        this.#home.close(from, message);
        return;
      case 'drop-space':
        this.#dropSpace(from, message);
        return;
      case 'reader-call': {
        const giveUp = (): void => this.#context.answer(from, message.call, lockedTooLong);
        this.afterCommits(message.space, () => this.#readers.ask(from, message), giveUp);
        return;
      }
      case 'inspect': {
        const inspect = (): void => this.#inspections.receive(from, message);
        this.afterCommits(message.space, inspect, inspect, reportDelayMsMax);
        return;
      }
      case 'sweep':
        this.#sweeps.receive(from, message);
        return;
      case 'watch-claim':
        this.#claims.watch(from, message);
        return;
      default:
        unreachable(message);
    }
  }

  #read(from: RouterId, message: Read | Count | Get): void {
    const search = message.kind === 'read' ? message.query : message;
    const rejection = isDropped(this.#context, search.space)
      ? spaceDropped
      : rejectionOfFields(this.#context, search);
    if (rejection !== undefined) this.#context.answer(from, message.call, rejection);
    else if (message.transaction !== undefined)
      this.#transactionReads.receive(from, message, message.transaction);
    else if (message.kind === 'read') this.#reads.read(from, message);
    else if (message.kind === 'count') this.#reads.tally(from, message);
    else this.#reads.get(from, message);
  }

  /** K2: a take can carry the receipt of an earlier one. */
  #take(from: RouterId, message: Take): void {
    const { call, operation, receipt } = message;
    const { session, lowWatermark } = operation;
    if (receipt !== undefined)
      this.#acknowledge(from, {
        kind: 'acknowledge',
        call,
        session,
        lowWatermark,
        receipts: [receipt],
        returned: [],
        canWait: true,
      });
    // The waiters come first if the receipt has freed a job.
    if (receipt !== undefined) this.#settle();
    this.#takes.take(from, message);
  }

  /**
   * E3: logs receipts and returned takes, even if it finds nothing to do. If this leader was replaced, its own state
   * may be outdated.
   */
  #acknowledge(from: RouterId, message: Acknowledge): void {
    const { call, session, lowWatermark, receipts, returned, canWait } = message;
    const { state, limits } = this.#context;
    const first = 1 as Sequence;
    const answer = (): void => this.#context.answer(from, call, { kind: 'done' });
    // Clients repeat a receipt if its answer is slow. A closed operation stays closed, so even a replaced leader knows.
    const isClosed = ({ sequence }: Receipt): boolean =>
      state.sessions.admit({ kind: 'session', session, sequence, lowWatermark: first }) ===
      'closed';
    if (receipts.length > 0 && returned.length === 0 && receipts.every(isClosed)) {
      answer();
      return;
    }
    const parts = [...batches(limits, receipts, ({ tuple }) => jobsWork(state, [tuple]))];
    const last = parts.pop() ?? [];
    const command: Command = { kind: 'receipt', session, lowWatermark, receipts: last, returned };
    // Only the last command raises the low watermark. Otherwise the tuples of later ones would return
    // to the space.
    for (const part of parts)
      this.#context.apply({ ...command, lowWatermark: first, receipts: part, returned: [] });
    this.#takes.dropReturned(session, returned);
    this.#context.applyLater(command, answer);
    if (!canWait || this.#holdsOthersUp(receipts)) this.#context.applyPostponed();
  }

  /** Whether delaying these receipts could block a waiting change, or the next jobs in a queue. */
  #holdsOthersUp(receipts: Acknowledge['receipts']): boolean {
    const { parked, state, queues } = this.#context;
    return receipts.some(({ tuple }) => {
      const row = state.tuples.rowOf(tuple);
      if (row === noRow) return false;
      const queue = queues.queueOf(row);
      return parked.has(tuple) || (queue && holdsBack(queue.definition));
    });
  }

  /** Applies DROP-SPACE once for each sync, until the space is empty. */
  #dropSpace(from: RouterId, message: DropSpace): void {
    const { call, space } = message;
    this.#context.apply({ kind: 'drop-space', space });
    if (this.#isEmpty(space)) this.#context.answer(from, call, { kind: 'done' });
    else this.#context.afterSync(() => this.#dropSpace(from, message));
  }

  /** Whether only tuples are left that were handed over. They are removed when they return. */
  #isEmpty(space: SpaceId): boolean {
    const counts = this.#context.state.tuples.counts(space);
    return totalOf(counts) === counts.handed;
  }

  /** E4: ends the takes and parked requests of a session. */
  #sessionEnded(session: SessionId): void {
    this.#takes.dropSession(session);
    this.#sessionGate.ended(session);
  }

  /** Lets waiters look again in the queues that have changed. */
  #reopen(): void {
    const { queues, waitQueue, parked } = this.#context;
    for (const space of queues.rebuilt) {
      queues.rebuilt.delete(space);
      waitQueue.rebuilt(space);
      parked.unpark(queuesOfSpace(space));
    }
    for (const queue of queues.opened) {
      queues.opened.delete(queue);
      queue.openings += 1;
      waitQueue.open(queue);
      if (parked.count > 0) parked.unpark(queuesOfSpace(queue.defined.space));
    }
  }

  /**
   * Q1: serves the wait queue, and lets parked calls try again, until nothing changes. Has its own limit for
   * comparisons, so that it does not use up that of the next call. Work beyond that limit continues in a later turn.
   */
  #settle(): void {
    const { freed, parked, waitQueue, queues, ports, limits } = this.#context;
    const { early, late } = parked;
    const sliceBytes = limits.searchSliceRows * rowBytes;
    let bytesLeft = limits.comparedBytesMax;
    const canContinue = (): boolean => bytesLeft >= 0 && ports.hasRoom();
    const hasFreed = (): boolean => freed.length + queues.opened.size + queues.rebuilt.size > 0;
    const resumeFirst = (calls: Fifo<() => void>): void => {
      const before = this.#context.comparisons.bytes;
      calls.shift()?.();
      bytesLeft -= this.#context.comparisons.bytes - before;
    };
    this.#context.comparisons.beginWork(limits.comparedBytesMax);
    queues.refresh();
    this.#jobWaiters.resume(8 * sliceBytes);
    do {
      while (early.size > 0 && canContinue()) resumeFirst(early);
      this.#reopen();
      waitQueue.serve();
      // A lane that searches before all waiters are back could pass them.
      if (waitQueue.hasDue && !this.#jobWaiters.isLoading) waitQueue.resume(sliceBytes);
      // Waiters come first, so a call continues only while nothing has become free.
      while (late.size > 0 && early.size === 0 && !hasFreed() && canContinue()) resumeFirst(late);
    } while (hasFreed() || (parked.hasResumed && canContinue()));
    this.#context.comparisons.beginWork(limits.comparedBytesMax);
  }
}
