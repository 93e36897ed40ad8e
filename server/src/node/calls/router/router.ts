import { type Template, timerMsMax } from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';
import { CallMemory, type Charge, Charges } from '../../../base/call-memory.ts';
import { DeadlineHeap } from '../../../base/deadline-heap.ts';
import type { Cancel, Clock } from '../../../base/environment.ts';
import {
  type CallId,
  noSpace,
  type PartitionId,
  partitionOf,
  type RouterId,
  type SessionId,
  type SpaceId,
} from '../../../base/ids.ts';
import {
  agesPerMs,
  backPressureMsMax,
  holdPollMs,
  openBytesMax,
  splitPartitionsMax,
  workerBytesMax,
} from '../../../base/limits.ts';
import { messageBytes } from '../../../core/partition-leader/context/message-bytes.ts';
import {
  aborted,
  type Failure,
  isFailure,
  noLeader,
  noMapLeader,
  partlyDone,
} from '../../../schema/failure.ts';
import type { FromLeader, ToLeader } from '../../../schema/gen/coordination.ts';
import type { Partitions } from '../../network/leader-access.ts';
import { type CallMaker, makeCall } from './create-call.ts';
import type { Arranger } from './definitions/arrange-call.ts';
import { LeaderChanges } from './leader-changes.ts';
import { MapLookupCall } from './map-lookup-call.ts';
import { type OpenCall, OpenCalls, type WaitingGroup } from './open-calls.ts';
import { failureOfStep } from './procedures/finish-step.ts';
import { ProcedureCall, ProcedureSteps } from './procedures/procedure.ts';
import { SearchCall } from './reads/search-call.ts';
import type { Call } from './requests/call.ts';
import {
  type Answer,
  type AnswerListener,
  type Request,
  requestBytes,
  requestWork,
} from './requests/request.ts';
import { digestOf } from './requests/request-digest.ts';
import type { Priority, Use } from './requests/user-account.ts';
import { SpaceDirectory } from './routing/routing.ts';
import { NodeSessions } from './sessions/node-sessions.ts';
import type { SessionOwner } from './sessions/session-owner.ts';

/**
 * Maximum number of open calls of a router, including waiting ones. Each needs 1.5 KiB, so all of
 * them a few hundred MiB at most.
 */
const callsMax = 262_144;
/**
 * Bytes charged to a user's account for each call. Deliberately more than its real memory: a user can then have about
 * 45,000 waiting calls per node.
 */
const accountCallBytes = 4_608;
/** What a call adds for each partition that it asks, in bytes. */
const accountPartitionBytes = 512;
/** Memory of a waiting call in the router and on its Exchange, and what each partition and each read adds, in bytes. */
const waitingCallBytes = 3_072;
const waitingPartBytes = 256;
/** How many reads and takes without room to wait can search at a time. Thousands of retries would fill every queue. */
const searchingCallsMax = 16;
/** Small requests that cause much work: they make more calls, or keep the ids of all their matches. */
const heavyKinds: ReadonlySet<Request['kind']> = new Set([
  'change-jobs',
  'set-schedule',
  'delete-schedule',
  'create-reader',
  'list-readers',
  'list-wait-queues',
  'define',
  'list-definitions',
  'remove-reader',
]);
/** What such a call counts instead of `accountCallBytes`. */
const accountHeavyBytes = 524_288;
/** How often a request is copied on its way into the log, the space and the events. */
const requestCopies = 8;
/**
 * Watches without a time limit can fill only this share of `callsMax`. Otherwise they would keep
 * out the calls that settle their claims, and so never end.
 */
const watchesShare = 0.9;
/** After the end of a wait, a call must be answered within this time, in ms (semantics 3.20). */
const waitGraceMs = 50;
/** The same for a take without a session. An SDK would ask a slow partition again, but this caller cannot. */
const sessionlessGraceMs = 1_000;
/** Timeout of a call that does not wait, in ms, including the search for a leader. */
const callMsMax = 10_000;
/**
 * How long a node tries at shutdown to deliver its last messages to partitions, in ms. No client
 * waits for them.
 */
const settleMsMax = 1_000;
/**
 * Replaces `settleMsMax` while receipts are unconfirmed, in ms. Without its receipt, a tuple that one client has
 * received would be delivered again. Counts towards the 20 s that a shutdown may take.
 */
const settleReceiptsMsMax = 7_000;
/** Interval of a router's ticks while it has deadlines, in ms. */
const routerTickMs = 20;

/** Limits that tests can lower. The defaults are in this file. */
export interface RouterLimits {
  readonly callsMax: number;
  readonly openBytesMax: number;
  readonly ownSessionLeaseMs: number;
}

/**
 * Sends the calls of clients to partitions, returns the answers, and ends calls whose time is up.
 * Each call is a state machine in a table, with a deadline. A waiting call needs nothing else: the
 * router has a single timer, which is set to the earliest deadline.
 */
export class Router {
  readonly id: RouterId;
  /** The memory of waiting calls. Streams add theirs. */
  readonly charges: Charges;
  readonly #partitions: Partitions;
  readonly #clock: Clock;
  readonly #steps = new ProcedureSteps({ soon: (run) => this.#clock.soon(run) });
  readonly #limits: RouterLimits;
  readonly #calls: OpenCalls = new OpenCalls();
  /** Number of tuples read in each space. */
  readonly #reads: Map<SpaceId, number> = new Map();
  /** The earliest time at which a non-waiting call can time out. */
  #nextTimeoutMs = Number.POSITIVE_INFINITY;
  /** Deadlines of waiting calls: first the end of the wait, then the final deadline. */
  readonly #deadlines: DeadlineHeap = new DeadlineHeap();
  readonly #isOpen = (number: CallId): boolean => this.#calls.has(number);
  readonly #sessions: NodeSessions;
  readonly #leaderChanges: LeaderChanges;
  readonly #maker: CallMaker;
  readonly #detach: Cancel;
  readonly #unwatch: Cancel;
  readonly #onEnded: ((kind: Request['kind'], tookMs: number) => void) | undefined;
  #nextCall: CallId = 1;
  /** The reads and takes that had no room to wait, and search once instead. Some may have ended. */
  #searchingCalls: CallId[] = [];
  /** Version of the map when the router last looked for dropped spaces. */
  #mapEpoch: number;
  /** Total size of the messages sent to leaders, in bytes. */
  #sentBytes = 0;
  /** Time of the current event. */
  #nowMs = 0;
  #timer: Cancel | undefined;
  #timerMs = Number.POSITIVE_INFINITY;
  #nextTickMs = Number.POSITIVE_INFINITY;
  #flushing = false;
  #closed = false;
  #overloaded: PartitionId | undefined;
  #settled: (() => void) | undefined;

  constructor(options: {
    /** Identifies this router. Above 0, new after each start, and never reused. */
    readonly id: RouterId;
    readonly partitions: Partitions;
    readonly clock: Clock;
    readonly limits?: Partial<RouterLimits>;
    /** Default: no limit. */
    readonly callMemory?: CallMemory;
    /** Without it, `define` cannot merge a tag. */
    readonly arranger?: Arranger;
    /** Called for each answered call that did not wait for a match. */
    readonly onEnded?: (kind: Request['kind'], tookMs: number) => void;
  }) {
    this.#onEnded = options.onEnded;
    this.id = options.id;
    this.charges = new Charges(options.callMemory ?? new CallMemory());
    this.#partitions = options.partitions;
    this.#clock = options.clock;
    this.#limits = {
      callsMax,
      openBytesMax,
      ownSessionLeaseMs: 10_000,
      ...options.limits,
    };
    this.#sessions = new NodeSessions(
      {
        call: (request, answer) => void this.#begin(request, answer),
        after: (delayMs, run) =>
          void this.#clock.after(delayMs, () => {
            if (!this.#closed) run();
          }),
        nowMs: () => this.#clock.monotonicMs(),
        wallMs: () => this.#clock.wallMs(),
        soon: () => this.#flushSoon(),
      },
      this.#limits.ownSessionLeaseMs,
    );
    this.#maker = this.#makeMaker(options.arranger);
    this.#leaderChanges = new LeaderChanges({
      soon: (run) => this.#clock.soon(run),
      epochOf: (partition) => this.#partitions.epochOf(partition),
      isOpen: this.#isOpen,
      visitAll: (visit, done) =>
        this.#visit(this.#calls.numbers(), ({ number, call }) => visit(number, call), done),
    });
    this.#detach = this.#partitions.attach({
      id: this.id,
      finishesSteps: true,
      deliver: this.#deliver.bind(this),
      leadership: (partition) => this.#leaderChanges.leads(partition),
      linkBroken: (partition) => this.#leaderChanges.linkBroken(partition, this.#nextCall),
    });
    this.#mapEpoch = this.#partitions.map.epoch;
    this.#unwatch = this.#partitions.onMapChange(() => this.#mapChanged());
  }

  /** The number of open calls. */
  get openCalls(): number {
    return this.#calls.size;
  }

  /** The waiting calls, grouped by template and client. The oldest group comes first. */
  waitingCalls(): readonly WaitingGroup[] {
    return this.#calls.waiting();
  }

  /** Number of waiting calls in each space. */
  waitingBySpace(): ReadonlyMap<SpaceId, number> {
    return this.#calls.waitingBySpace();
  }

  /** Number of tuples that were read in each space. It never falls. */
  readsBySpace(): ReadonlyMap<SpaceId, number> {
    return this.#reads;
  }

  /**
   * Starts a call. The listener gets one answer, possibly before this returns. After `abandon` it
   * gets none. Every call that does not wait is answered within `callMsMax`, or its own `timeoutMs`. If the caller has an
   * `owner`, the sessions of other users do not exist for it.
   */
  call(request: Request, listener: AnswerListener, tag = 0, owner?: SessionOwner): CallId {
    this.#overloaded = undefined;
    const noRoom = isWaiting(request) ? this.#noRoomToWait(request) : undefined;
    const searches = request.kind === 'take' || request.kind === 'read';
    if (noRoom !== undefined && searches && this.#hasRoomForSearch()) {
      const once = { ...request, waitMs: 0 };
      const call = this.call(once, failingIfNothing(listener, noRoom), tag, owner);
      this.#searchingCalls.push(call);
      return call;
    }
    const rejection = this.#rejection(request, owner) ?? noRoom;
    if (rejection !== undefined) {
      listener(rejection, tag, 0);
      return this.#newNumber();
    }
    const bytes = requestBytes(request);
    const named = this.#withWorker(request, listener);
    if (owner === undefined) return this.#begin(named, listener, tag, bytes);
    const hears = request.kind === 'open-session' ? owner.opening(listener) : listener;
    return this.#begin(owner.signed(named), hears, tag, bytes, owner);
  }

  /**
   * Semantics 10.17: rejects a wait if the memory of calls is full. Workers can use the reserve, because they free
   * room.
   */
  #noRoomToWait(request: Request): Failure | undefined {
    const isWork =
      request.kind === 'watch-claim' || (request.kind === 'take' && request.claim !== undefined);
    return this.charges.rejection(this.#spaceOf(request), 'waits', isWork);
  }

  #hasRoomForSearch(): boolean {
    this.#searchingCalls = this.#searchingCalls.filter(this.#isOpen);
    return this.#searchingCalls.length < searchingCallsMax;
  }

  /** Names the client in a claim, unless the space is known to have no history (semantics 13.4). */
  #withWorker(request: Request, { client = '' }: AnswerListener): Request {
    if (request.kind !== 'take' || request.claim === undefined) return request;
    const space = this.#maker.spaces.resolve(request.space);
    if (!isFailure(space) && space.record.settings.quotas?.keepDoneMs === undefined) return request;
    // Truncate at the front, so that a long client-chosen name cannot push out the address and the user.
    let worker = client;
    while (Buffer.byteLength(worker) > workerBytesMax) worker = worker.replace(/^.{1,8}/su, '');
    return { ...request, claim: { ...request.claim, worker } };
  }

  /** Returns why a new call must be rejected, or undefined. */
  #rejection(request: Request, owner: SessionOwner | undefined): Failure | undefined {
    if (this.#closed) return closing;
    if (isUpkeep(request)) return owner?.account.rejection('upkeep');
    if (this.#calls.size >= this.#limits.callsMax) return tooManyCalls;
    const isWatch = request.kind === 'watch-claim' && request.waitMs === Number.POSITIVE_INFINITY;
    if (isWatch && this.#calls.size >= watchesShare * this.#limits.callsMax) return tooManyWatches;
    if (this.#calls.bytes >= this.#limits.openBytesMax) return tooManyBytes;
    if (owner === undefined) return undefined;
    const { account } = owner;
    // If the user has too many unread answers, reject now: the reply would be built only to be dropped.
    const findsTuples =
      request.kind === 'read' || request.kind === 'take' || request.kind === 'get';
    const unread = findsTuples ? account.rejection('answers') : undefined;
    return unread ?? account.rejection(useOf(request), priorityOf(request));
  }

  /** What a call counts in the account of its user, in bytes. `bytes` is the size of its request. */
  #accountBytes(request: Request, bytes: number): number {
    // The calls of other users wait behind this one in a partition, so its work counts too.
    const calls = Math.max(1, Math.floor(requestWork(request)));
    const callBytes = heavyKinds.has(request.kind) ? accountHeavyBytes : calls * accountCallBytes;
    const { partitions, template } = this.#targetOf(request);
    const copies = Math.max(requestCopies, partitions.length);
    const contentBytes = copies * bytes + compiledBytes(template);
    return callBytes + partitions.length * accountPartitionBytes + contentBytes;
  }

  /** The memory that a waiting call holds in this router. */
  #chargeOf(request: Request, { streamBytes = 0 }: AnswerListener): Charge {
    const { partitions, template } = this.#targetOf(request);
    const parts =
      partitions.length + (request.kind === 'commit' ? request.transaction.reads.length : 0);
    const bytes =
      waitingCallBytes + streamBytes + parts * waitingPartBytes + 2 * requestBytes(request);
    return {
      space: this.#spaceOf(request),
      use: 'waits',
      bytes,
      templates: template && [template],
    };
  }

  /** `noSpace` if this node does not know the space yet. */
  #spaceOf(request: Request): SpaceId {
    const space = 'space' in request ? this.#maker.spaces.resolve(request.space) : undefined;
    return space === undefined || isFailure(space) ? noSpace : space.id;
  }

  /** The template of a request, and the partitions that get it. All, if that is not known yet. */
  #targetOf(request: Request): { partitions: readonly PartitionId[]; template?: Template } {
    const { spaces } = this.#maker;
    const { partitions } = spaces.lineage;
    if (!('template' in request)) return { partitions: partitions.slice(0, 1) };
    const space = spaces.resolve(request.space);
    if (isFailure(space) || request.template === undefined) return { partitions };
    const target = space.target(request.template, 'template', isWaiting(request));
    return isFailure(target) ? { partitions: [] } : target;
  }

  /**
   * The partition that the latest call was sent to, if it is overloaded. Callers should then slow
   * down.
   */
  get overloaded(): PartitionId | undefined {
    return this.#overloaded;
  }

  /** Whether a partition accepts more messages. If not, callers should slow down. */
  ready(partition: PartitionId): boolean {
    return this.#partitions.ready(partition);
  }

  /**
   * Starts a call of a client, or an internal one. An internal call counts 0 bytes, because its
   * request belongs to a client's call.
   */
  #begin(
    request: Request,
    listener: AnswerListener,
    tag = 0,
    bytes = 0,
    owner?: SessionOwner,
  ): CallId {
    this.#readClock();
    const number = this.#newNumber();
    const session = owner?.doubtful(request);
    const made =
      owner === undefined || session === undefined
        ? this.#make(number, request)
        : this.#prove(number, request, owner, session);
    if (isFailure(made)) {
      listener(made, tag, 0);
      return number;
    }
    const waitMs = 'waitMs' in request ? request.waitMs : 0;
    const now = this.#nowMs;
    const waits = waitMs > 0;
    const waitEndMs = waits && waitMs < Number.POSITIVE_INFINITY ? now + waitMs : undefined;
    const open: OpenCall = {
      number,
      wireNumber: number,
      call: made,
      layout: this.#partitions.map.lineage.layout,
      request: waits ? withoutTemplate(request) : request,
      listener,
      tag,
      beganMs: now,
      // The memory of waiting calls has its own limit, so that they cannot keep out writes.
      bytes: waits || bytes === 0 ? 0 : bytes + compiledBytes(made.query?.template),
      account: owner?.account,
      accountBytes: owner === undefined ? 0 : this.#accountBytes(request, bytes),
      use: useOf(request),
      waits,
      waitEndMs,
      isCancelled: false,
      ending: undefined,
      previous: undefined,
      next: undefined,
    };
    this.#calls.add(open);
    if (waits) this.charges.set(open, this.#chargeOf(request, listener));
    if (!waits) this.#nextTimeoutMs = Math.min(this.#nextTimeoutMs, now + callMsMax);
    else if (waitEndMs !== undefined) this.#deadlines.set(number, waitEndMs);
    made.start();
    this.#schedule();
    return number;
  }

  /**
   * Creates the call for a request. If this node does not know the space, or a partition that an id names, the
   * call first reads the cluster's current map.
   */
  #make(number: CallId, request: Request): Call | Failure {
    const made = makeCall(this.#maker, number, request);
    if (!isFailure(made)) return made;
    const { spaces } = this.#maker;
    const isUnknown = 'space' in request && isFailure(spaces.resolve(request.space));
    const { unknownPartition = 0 } = made;
    const mayLag = isUnknown
      ? spaces.mayLag(request.space)
      : unknownPartition > 0 && unknownPartition <= splitPartitionsMax;
    if (!mayLag) return made;
    return this.#later(number, request, noMapLeader, (run) =>
      spaces.checkMap((isSeen) =>
        run((now) => (isSeen ? makeCall(this.#maker, number, now) : noMapLeader)),
      ),
    );
  }

  #moved(open: OpenCall, partition: PartitionId, layout: number): void {
    if (open.call.moved?.(partition, layout) === true) return;
    if (open.isCancelled) {
      // MOVED promises that the call has had no effect.
      open.call.abandon?.();
      this.#answer(open.number, { kind: 'cancelled' });
    } else this.#reroute(open, partition, layout);
  }

  /** Y4: restarts a call that got MOVED, as soon as this node's map has caught up with `layout`. */
  #reroute(open: OpenCall, partition: PartitionId, layout: number): void {
    const { spaces } = this.#maker;
    const { request: kept, call: old } = open;
    const template = old.query?.template;
    const request = { ...begunAt(kept, open.beganMs, this.#nowMs) };
    if (template !== undefined && 'template' in request)
      request.template = template.bytes.subarray(template.start, template.end);
    old.abandon?.();
    const number = this.#newNumber();
    this.#calls.renumber(open, number);
    const make = (now: Request): Call | Failure => {
      if (!('space' in now)) return makeCall(this.#maker, number, now);
      const id = old.query?.space ?? ('id' in now.space ? now.space.id : undefined);
      return makeCall(
        this.#maker,
        number,
        id === undefined ? now : { ...now, space: spaces.refTo(id) },
      );
    };
    open.call = this.#later(number, request, noLeader(partition), (run) =>
      spaces.afterLayout(layout, () => run(make)),
    );
    if (open.waitEndMs === undefined && this.#deadlines.has(open.number)) open.call.endWait?.();
    open.call.start();
  }

  /** Builds the call once it is known that the session belongs to its owner. */
  #prove(number: CallId, request: Request, owner: SessionOwner, session: SessionId): Call {
    const ask = (request: Request, answer: AnswerListener): void =>
      void this.#begin(request, answer);
    return this.#later(number, request, noLeader(partitionOf(session)), (run) =>
      owner.prove(session, ask, (failure) => run((now) => failure ?? this.#make(number, now))),
    );
  }

  /**
   * Returns a placeholder call that waits for `poll`, such as a map lookup. `make` then builds the real call from the
   * request, with its remaining wait. If the placeholder times out, it fails with `late`.
   */
  #later(
    number: CallId,
    request: Request,
    late: Failure,
    poll: (run: (make: (now: Request) => Call | Failure) => void) => void,
  ): Call {
    const beganMs = this.#nowMs;
    const begin = (make: (now: Request) => Call | Failure): void => {
      const open = this.#calls.get(number);
      if (open === undefined) return;
      this.#readClock();
      const real = make(begunAt(request, beganMs, this.#nowMs));
      if (isFailure(real)) this.#answer(number, rejection(request, real));
      else {
        open.call = real;
        open.layout = this.#partitions.map.lineage.layout;
        real.start();
        if (lookup.isWaitEnded && this.#calls.has(number)) real.endWait?.();
      }
      this.#schedule();
    };
    const lookup = new MapLookupCall(this.#maker.ports, number, () => poll(begin), late);
    return lookup;
  }

  /** Reads the clock once per event. All work for this event uses the same time. */
  #readClock(): void {
    this.#nowMs = this.#clock.monotonicMs();
  }

  #newNumber(): CallId {
    const number = this.#nextCall;
    this.#nextCall += 1;
    return number;
  }

  /** Whether a call waits for a match, and not only for its answer. */
  waits(number: CallId): boolean {
    const open = this.#calls.get(number);
    return open?.waits === true;
  }

  /**
   * Cancels a waiting call. It answers "cancelled", or with its result if there already is one. Has
   * no effect on other calls.
   */
  cancel(number: CallId): void {
    const open = this.#calls.get(number);
    if (open === undefined || !open.waits) return;
    this.#readClock();
    // After a cancel, the call has as much time for its answer as after the end of its wait.
    if (open.waitEndMs !== undefined || !this.#deadlines.has(number))
      this.#deadlines.set(number, this.#nowMs + waitGraceMs);
    open.waitEndMs = undefined;
    open.isCancelled = true;
    open.call.cancel?.();
    this.#schedule();
  }

  /** Like `cancel`, but also ends a read or a count that does not wait, because its search can take long. */
  abort(number: CallId): void {
    const { call, request } = this.#calls.get(number) ?? {};
    if (this.waits(number)) this.cancel(number);
    else if (call instanceof SearchCall) call.abort();
    else if (call instanceof ProcedureCall && isSearch(request)) {
      call.abandon();
      this.#answer(number, aborted);
    }
  }

  /** Drops a call whose client has disconnected. */
  abandon(number: CallId): void {
    this.abandonAll([number]);
  }

  /**
   * Drops any number of calls. This can take several turns. Ignore answers that arrive in the
   * meantime.
   */
  abandonAll(numbers: readonly CallId[]): void {
    this.#visit(numbers, (open) => {
      this.#end(open);
      open.call.abandon?.();
    });
  }

  /** When the next wait of a call ends, in monotonic ms, or Infinity. */
  get dueMs(): number {
    return this.#deadlines.nextMs;
  }

  get spaces(): SpaceDirectory {
    return this.#maker.spaces;
  }

  /**
   * Ends all waiting calls, so that clients retry them at another node, and rejects new calls.
   * Other calls are still answered.
   */
  drain(): void {
    this.#closed = true;
    for (const number of this.#calls.numbers()) {
      const open = this.#calls.get(number);
      if (open !== undefined)
        open.ending ??= open.request.kind === 'change-jobs' ? partlyDone(closing) : closing;
      this.cancel(number);
    }
  }

  /**
   * Call it after `drain`. Closes the node's own sessions, so that tuples that no client has
   * received return to the space at once.
   *
   * Resolves when no call is open, or after `settleMsMax`, because a partition may have no leader.
   * Unconfirmed receipts get `settleReceiptsMsMax`.
   */
  async settled(): Promise<void> {
    this.#sessions.flush();
    this.#sessions.close();
    const sinceMs = this.#clock.monotonicMs();
    const isOver = (): boolean => {
      const { owesReceipts } = this.#sessions;
      if (this.#calls.size === 0 && !owesReceipts) return true;
      const maxMs = owesReceipts ? settleReceiptsMsMax : settleMsMax;
      return this.#clock.monotonicMs() - sinceMs >= maxMs;
    };
    while (!isOver()) {
      await new Promise<void>((resolve) => {
        const late = this.#clock.after(settleMsMax, resolve);
        this.#settled = () => {
          late();
          resolve();
        };
      });
    }
  }

  /** Disconnects the router from the host. Open calls get no answer. */
  close(): void {
    this.#closed = true;
    this.#timer?.();
    this.#detach();
    this.#unwatch();
    this.#calls.clear();
    this.charges.releaseAll();
    this.#steps.clear();
  }

  #makeMaker(arranger: Arranger | undefined): CallMaker {
    const spaces = new SpaceDirectory(this.#partitions.map, (run) =>
      this.#partitions.checkMap(run),
    );
    return {
      spaces,
      arranger,
      sessions: this.#sessions,
      ports: {
        send: this.#send.bind(this),
        epochOf: (partition) => this.#partitions.epochOf(partition),
        nowMs: () => this.#nowMs,
        ageOfNow: () => Math.floor(this.#clock.wallMs()) * agesPerMs + (this.#nextCall % agesPerMs),
        uniqueId: (call) => digestOf({ router: this.id, call }),
        answer: this.#answer.bind(this),
        afterLayout: (layout, run) => spaces.afterLayout(layout, run),
        after: (delayMs, run) =>
          this.#clock.after(delayMs, () => {
            this.#readClock();
            // `close` has removed all calls.
            if (this.#calls.size > 0) run();
          }),
        begin: (call, request, answer) => {
          const client = this.#calls.get(call)?.listener.client;
          const known = client === undefined ? answer : Object.assign(answer, { client });
          return this.#begin(request, known);
        },
        cancel: this.cancel.bind(this),
        abort: this.abort.bind(this),
        giveUp: (call) => this.#calls.get(call)?.call.giveUp(),
        steps: this.#steps,
      },
    };
  }

  #send(to: PartitionId, message: ToLeader): void {
    const { layout } = this.#partitions.map.lineage;
    // Changes and sweeps make new plans by themselves, and know their layouts.
    if (layout > 0 && message.kind !== 'mutate' && message.kind !== 'sweep')
      Object.assign(message, { layout: this.#calls.get(message.call)?.layout ?? layout });
    this.#partitions.send(to, this.id, message);
    this.#sentBytes += messageBytes(message);
    if (this.#overloaded === undefined && !this.#partitions.ready(to)) this.#overloaded = to;
  }

  #answer(number: CallId, answer: Answer): void {
    const open = this.#calls.get(number);
    if (open === undefined) return;
    this.#end(open);
    const { ending, listener, tag } = open;
    const tookMs = this.#nowMs - open.beganMs;
    const { query } = open.call;
    if (
      (open.request.kind === 'read' || open.request.kind === 'get') &&
      answer.kind === 'found' &&
      query !== undefined &&
      // A procedure's reads were already counted as separate calls.
      !(open.call instanceof ProcedureCall)
    )
      this.#reads.set(query.space, (this.#reads.get(query.space) ?? 0) + answer.tuples.length);
    if (!open.waits) this.#onEnded?.(open.request.kind, tookMs);
    // The call may have got a tuple just before it ended: return that. Replace only the answer
    // "cancelled", because the client did not cancel.
    if (ending === undefined || answer.kind !== 'cancelled') listener(answer, tag, tookMs);
    else listener(ending, tag, tookMs);
  }

  /** Ends the calls that wait in a dropped space, because nothing can match there any more. */
  #mapChanged(): void {
    const { epoch } = this.#partitions.map;
    // Skip changes of nodes and replicas. Only spaces and partitions matter here.
    if (epoch === this.#mapEpoch) return;
    this.#mapEpoch = epoch;
    const { spaces } = this.#maker;
    for (const space of this.#reads.keys())
      if (spaces.dropped(space) !== undefined) this.#reads.delete(space);
    this.#visit(this.#calls.numbers(), (open) => {
      const { query } = open.call;
      if (!open.waits || query === undefined || open.ending !== undefined) return;
      open.ending = spaces.dropped(query.space);
      if (open.ending !== undefined) this.cancel(open.number);
      else this.#leaveRemoved(open);
    });
    spaces.changed();
  }

  /**
   * M8: reroutes a call that still waits for a partition that has merged and been removed. This node can miss the MOVED
   * answer if it was cut off for a long time.
   */
  #leaveRemoved(open: OpenCall): void {
    const merge = this.#partitions.map.lineage.merges.find(
      ({ split, layout, removal }) =>
        removal !== undefined && layout > open.layout && open.call.awaits?.(split.child),
    );
    if (merge !== undefined) this.#reroute(open, merge.split.child, merge.layout);
  }

  #end(open: OpenCall): void {
    this.#calls.delete(open);
    if (open.waits) {
      this.#deadlines.delete(open.number);
      this.charges.release(open);
    }
    if (this.#calls.size === 0) this.#settled?.();
  }

  /** A3: runs the transaction that ends the wait of a job. The leader asks again unless the step is stored. */
  #finishStep(due: FromLeader & { readonly kind: 'step-due' }): void {
    const report = (answer: Answer): void => {
      const failed = failureOfStep(due, answer);
      if (failed !== undefined) this.#send(due.partition, { ...failed, call: this.#newNumber() });
    };
    const space = this.#maker.spaces.refTo(due.space);
    if (!this.#closed) this.#begin({ kind: 'finish-step', space, due }, report);
  }

  #deliver(messages: readonly FromLeader[]): void {
    this.#readClock();
    for (const message of messages) {
      const open = this.#calls.get(message.call);
      if (message.kind === 'step-due') this.#finishStep(message);
      else if (open?.wireNumber !== message.call) {
        if (message.kind === 'offer') this.#withdraw(message);
      } else if (message.kind !== 'moved') open.call.receive?.(message);
      else this.#moved(open, message.partition, message.layout);
    }
    this.#schedule();
  }

  /** C2: the call has ended. Withdraw the take, so that the partition releases the offered tuple. */
  #withdraw(offer: FromLeader & { readonly kind: 'offer' }): void {
    const { call, operation, partition } = offer;
    this.#partitions.send(partition, this.id, { kind: 'withdraw', call, operation });
  }

  /**
   * Visits the calls that are still open, with a limit per turn, so that other work can run in
   * between. If the calls send much data, the next turn waits until the partitions accept more.
   */
  #visit(numbers: readonly CallId[], visit: (open: OpenCall) => void, done?: () => void): void {
    const visitFrom = (from: number): void => {
      const end = Math.min(from + visitsPerTurn, numbers.length);
      const endBytes = this.#sentBytes + visitBytesPerTurn;
      this.#readClock();
      this.#overloaded = undefined;
      let at = from;
      for (; at < end && this.#sentBytes < endBytes; at += 1) {
        const open = this.#calls.get(numbers[at] ?? 0);
        if (open !== undefined) visit(open);
      }
      this.#schedule();
      if (at === numbers.length) done?.();
      else if (at === end) this.#clock.soon(() => visitFrom(at));
      else this.#whenReady(this.#overloaded, this.#nowMs + backPressureMsMax, () => visitFrom(at));
    };
    visitFrom(0);
  }

  /** Runs in a later turn, when the partition accepts more messages, but not after `latestMs`. */
  #whenReady(partition: PartitionId | undefined, latestMs: number, run: () => void): void {
    const isReady = partition === undefined || this.#partitions.ready(partition);
    if (isReady || this.#clock.monotonicMs() >= latestMs) this.#clock.soon(run);
    else this.#clock.after(holdPollMs, () => this.#whenReady(partition, latestMs, run));
  }

  #flushSoon(): void {
    if (this.#flushing) return;
    this.#flushing = true;
    this.#clock.soon(() => {
      this.#flushing = false;
      if (!this.#closed) this.#sessions.flush();
    });
  }

  /** Sets the timer to the earliest deadline if that is earlier than before. */
  #schedule(): void {
    const now = this.#nowMs;
    if (!this.#sessions.wantsTicks) this.#nextTickMs = Number.POSITIVE_INFINITY;
    else if (this.#nextTickMs === Number.POSITIVE_INFINITY) this.#nextTickMs = now + routerTickMs;
    const dueMs = Math.min(this.#deadlines.nextMs, this.#nextTimeoutMs, this.#nextTickMs);
    // Keep the timer if the deadline is later. It then fires too early and is set again, which
    // costs less than a new timer for each call.
    if (dueMs >= this.#timerMs || dueMs === Number.POSITIVE_INFINITY) return;
    this.#timer?.();
    this.#timerMs = dueMs;
    const delayMs = Math.min(Math.max(0, dueMs - now), timerMsMax);
    this.#timer = this.#clock.after(delayMs, () => this.#due());
  }

  #due(): void {
    this.#timer = undefined;
    this.#timerMs = Number.POSITIVE_INFINITY;
    this.#readClock();
    const now = this.#nowMs;
    for (let number = this.#deadlines.takeDue(now); number !== undefined;) {
      this.#callDue(number, now);
      number = this.#deadlines.takeDue(now);
    }
    if (this.#nextTimeoutMs <= now) this.#failTimedOutCalls(now);
    if (this.#nextTickMs <= now) {
      this.#nextTickMs = Number.POSITIVE_INFINITY;
      this.#sessions.tick();
    }
    this.#schedule();
  }

  /**
   * Fails the non-waiting calls that have timed out. This scans the open calls, but runs only about once per
   * `callMsMax`, and when a longer timeout expires.
   */
  #failTimedOutCalls(now: number): void {
    this.#nextTimeoutMs = Number.POSITIVE_INFINITY;
    for (const number of this.#calls.numbers()) {
      const open = this.#calls.get(number);
      if (open === undefined || open.waits) continue;
      const usualMs = open.beganMs + callMsMax;
      const dueMs = usualMs > now ? usualMs : open.beganMs + (open.call.timeoutMs ?? callMsMax);
      if (dueMs <= now) open.call.giveUp();
      else this.#nextTimeoutMs = Math.min(this.#nextTimeoutMs, dueMs);
      if (usualMs > now) return;
    }
  }

  #callDue(number: CallId, now: number): void {
    const open = this.#calls.get(number);
    assert(open !== undefined, 'only open calls can have deadlines');
    if (open.waitEndMs === undefined) {
      open.call.giveUp();
      return;
    }
    open.waitEndMs = undefined;
    const { request } = open;
    const isSessionless = request.kind === 'take' && (!request.operation || request.isSessionless);
    this.#deadlines.set(number, now + (isSessionless ? sessionlessGraceMs : waitGraceMs));
    open.call.endWait?.();
  }
}

/**
 * Calls that keep sessions alive or free memory. They are accepted even under overload: rejecting
 * them would expire every session. They are short, and each connection and user has a limit.
 */
function isUpkeep({ kind }: Request): boolean {
  return kind === 'keep-session' || kind === 'acknowledge' || kind === 'close-session';
}

/** Replaces the answer "nothing found", which would be too early for a call that wanted to wait. */
function failingIfNothing(listener: AnswerListener, failure: Failure): AnswerListener {
  const failing: AnswerListener = (answer, tag, tookMs) =>
    listener(answer.kind === 'nothing' ? failure : answer, tag, tookMs);
  return Object.assign(failing, listener);
}

function isWaiting(request: Request): boolean {
  return 'waitMs' in request && request.waitMs > 0;
}

/** Memory of a compiled template without the buffer that it is part of, which can be a whole batch of calls. */
function compiledBytes(template: Template | undefined): number {
  return template === undefined ? 0 : template.memoryBytes - template.bytes.length;
}

function isSearch(request: Request | undefined): boolean {
  return request?.kind === 'read' || request?.kind === 'count' || request?.kind === 'get';
}

/** What a call counts as in the account of its user. */
function useOf(request: Request): Use {
  if (isUpkeep(request)) return 'upkeep';
  // Otherwise a user with many waiting takes could never cancel jobs.
  if (heavyKinds.has(request.kind)) return 'requests';
  return isWaiting(request) ? 'waits' : 'requests';
}

function priorityOf(request: Request): Priority {
  const isWork = request.kind === 'commit' && request.transaction.changes[0]?.kind === 'claim';
  if (isWork || request.kind === 'settle') return 'high';
  return heavyKinds.has(request.kind) ? 'low' : 'normal';
}

/**
 * Drops the template of a waiting read or take, because those bytes pin the whole request buffer in memory. The call
 * has its own compiled copy.
 */
function withoutTemplate(request: Request): Request {
  const isCompiled = request.kind === 'read' || request.kind === 'take';
  return isCompiled ? { ...request, template: noBytes } : request;
}

const noBytes = new Uint8Array(0);

/** Receipts for an unknown session have no effect, and are no error. */
function rejection(request: Request, failure: Failure): Answer {
  if (request.kind === 'acknowledge' && failure.reason === 'SESSION_EXPIRED')
    return { kind: 'received', receipts: request.receipts, returned: request.returned };
  return failure;
}

/**
 * Returns the request with its remaining wait, at least 1 ms. With 0, it would no longer count as a
 * waiting call.
 */
function begunAt(request: Request, beganMs: number, nowMs: number): Request {
  if (!('waitMs' in request) || request.waitMs === 0) return request;
  const waitMs = Math.max(1, request.waitMs - (nowMs - beganMs));
  if (request.kind !== 'take') return { ...request, waitMs };
  return { ...request, waitMs, waitedMs: (request.waitedMs ?? 0) + nowMs - beganMs };
}

/**
 * Number of calls to visit in one turn. This takes a few ms, even if each call sends messages to 16
 * partitions.
 */
const visitsPerTurn = 1_024;

/**
 * Maximum size of the messages that these calls send in one turn, in bytes. A large template goes
 * to all partitions, and each copy must be encoded and decoded.
 */
const visitBytesPerTurn = 1_048_576;

const tooManyCalls: Failure = {
  reason: 'OVERLOADED',
  message: `the node already has ${callsMax} open calls, which is the limit`,
  retryMs: 100,
  limit: callsMax,
};

const tooManyBytes: Failure = {
  reason: 'OVERLOADED',
  message: `the open requests of the node already use ${openBytesMax} bytes, which is the limit`,
  retryMs: 100,
  limit: openBytesMax,
};

const tooManyWatches: Failure = {
  reason: 'OVERLOADED',
  message: `the node already has ${100 * watchesShare}% of the open calls that it can have, which is the limit for WatchClaim; claim fewer tuples at a time`,
  // Thousands of watches can wait for room.
  retryMs: 5_000,
};

const closing: Failure = {
  reason: 'SHUTTING_DOWN',
  message: 'the node is shutting down',
  retryMs: 1_000,
};
