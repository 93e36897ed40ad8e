/** Accepts the operations of a client, sends what is due in one flush for each turn, and closes. */
import { limits } from '@tuplet/proto';
import type { AcknowledgeRequest } from '@tuplet/proto/contract';
import { errorFor, type TupletError } from '../base/error.ts';
import {
  cancelled,
  clientClosed,
  closedWhileWaiting,
  timedOut,
  tooLarge,
} from './client-errors.ts';
import type { Cancel, EngineClock, EngineEnvironment } from './environment.ts';
import { lateMs, suspectMs } from './link.ts';
import { Links } from './links.ts';
import { envelopeBytesMax, type Operation } from './operation.ts';
import { type LaneHost, OperationLane, openPerLaneMax } from './operation-lane.ts';
import { Outcomes } from './retry-decisions.ts';
import type { Session } from './session.ts';

/**
 * `close` gives up if no server has sent anything for this many ms, unless the program has tuples
 * whose receipts are not confirmed.
 */
const closeSilentMs = 2_000;
/** `close` gives up after this many ms. By then, open calls have timed out by default. */
const closeTimeoutMs = 30_000;
/** Maximum number and size of the operations that wait to be sent. */
const queuedMaxDefault = 65_536;
const queuedBytesMax = 67_108_864;
/**
 * A write without a session is not resent later than this after its first sending, in ms. Its partition
 * remembers it for 2 minutes even if it is busy, and usually for 5 (semantics 4.16).
 */
const sessionlessRepeatMs = 100_000;

export interface EngineOptions {
  /** Session lease in ms, 1,000 to 3,600,000. Default: 10,000. */
  readonly leaseMs?: number;
  /** Name of the client for operators, up to 128 bytes. Default: none. */
  readonly name?: string;
  /** Maximum number of operations that wait to be sent. Default: 65,536. */
  readonly queuedMax?: number;
}

export interface Lease {
  readonly session: number;
  /** The full lease in ms. */
  readonly leaseMs: number;
  /** Remaining time of the lease in ms (S4). */
  readonly leftMs: number;
  /** Identifies one claim of the session, the oldest if it has no worker. Undefined if it has none. */
  readonly oldestClaim: object | undefined;
}

interface Closing {
  /** If no server sends anything until then, `close` gives up. */
  silentAtMs: number;
  /** When it gives up even if servers still answer. */
  readonly endMs: number;
  readonly done: () => void;
}

/** It is synchronous. You can call its methods at any time, even from an operation's `succeed` or `fail`. */
export class Engine {
  readonly #clock: EngineClock;
  readonly #links: Links;
  readonly #outcomes: Outcomes;
  readonly #sessions = new Set<Session>();
  /**
   * They send in this order. Each has its own limit, and `changes` and `takes` each have a session,
   * so that waiting takes can neither delay
   * a write nor hold back its low watermark.
   */
  readonly #lanes: readonly [
    sessions: OperationLane,
    reads: OperationLane,
    changes: OperationLane,
    waits: OperationLane,
    takes: OperationLane,
  ];
  readonly #queued = { count: 0, bytes: 0 };
  readonly #queuedMax: number;
  #state: 'open' | Closing | 'closed' = 'open';
  #isAwake = false;
  /** Calls `#flush`. */
  #timer: { readonly atMs: number; readonly cancel: Cancel } | undefined;
  /** Whether code outside the engine needs the topology. Then one link always stays open. */
  #learns = false;

  constructor(environment: EngineEnvironment, options: EngineOptions = {}) {
    const wake = (atMs?: number): void => (atMs === undefined ? this.#wake() : this.#wakeAt(atMs));
    const isClosing = (): boolean => this.#state !== 'open';
    const outcomes = new Outcomes({ ...environment, wake, isClosing });
    this.#clock = environment.clock;
    this.#queuedMax = options.queuedMax ?? queuedMaxDefault;
    this.#outcomes = outcomes;
    this.#links = new Links({
      ...environment,
      wake,
      arriving: (nowMs) => this.#arriving(nowMs),
      answered: (operation, response, bytes) => outcomes.answered(operation, response, bytes),
      lost: (operation, error) => outcomes.lost(operation, error),
      broken: (error, operations) => this.#broken(error, operations),
    });
    const host: LaneHost = {
      ...environment,
      wake,
      leaseMs: options.leaseMs ?? limits.sessionLeaseMsDefault,
      name: options.name ?? '',
      outcomes,
      sessions: this.#sessions,
      queued: this.#queued,
      start: (call, pauseMs) => this.#begin(call, pauseMs),
      leaderOf: (partition) => this.#links.leaderOf(partition),
      received: (operation) => outcomes.end(operation),
      evict: (operations, cause) => outcomes.evict(operations, cause),
      reject: (lane, error) => this.#reject(lane, error),
    };
    this.#lanes = [
      new OperationLane(host),
      new OperationLane(host),
      new OperationLane(host),
      new OperationLane(host),
      new OperationLane(host),
    ];
  }

  /** Number of the program's operations that have not ended, including those with unconfirmed receipts. */
  get underWay(): number {
    const [, ...lanes] = this.#lanes;
    return lanes.reduce((sum, { operations }) => sum + operations.size, 0);
  }

  /** Whether the program still waits for one of these operations. */
  get isAwaited(): boolean {
    const [, ...lanes] = this.#lanes;
    return lanes.some(({ operations }) =>
      operations.values().some(({ stage }) => stage !== 'unconfirmed'),
    );
  }

  /** See `Session.owedReceipts`. */
  owedReceipts(): AcknowledgeRequest[] {
    return [...this.#sessions].flatMap((session) => session.owedReceipts());
  }

  /** The leases of all open sessions. */
  leases(): Lease[] {
    const nowMs = this.#clock.nowMs();
    const renewed = [...this.#sessions].filter(({ state }) => state !== 'lapsed');
    return renewed.map(({ id, leaseMs, expiresAtMs, claims }) => {
      const [oldestClaim] = claims;
      return { session: id, leaseMs, leftMs: expiresAtMs - nowMs, oldestClaim };
    });
  }

  /** False if the operation would have to wait for calls that can wait without a limit. */
  hasRoomFor(operation: Operation): boolean {
    if (operation.waitMs === 0 || this.#state !== 'open') return true;
    return this.#laneFor(operation).operations.size < openPerLaneMax;
  }

  /** Starts an operation. If the engine rejects it, the operation fails at once. */
  start(operation: Operation): void {
    const rejection = this.#rejection(operation);
    if (rejection === undefined) this.#begin(operation);
    else operation.fail(rejection);
  }

  /** Cancels an operation because of `cause`. A take that was sent can still succeed. */
  cancel(operation: Operation, cause?: unknown): void {
    if (operation.lane === undefined) return;
    this.#outcomes.cancel(operation, (definite) => cancelled(definite, cause));
  }

  /** Renews all sessions now. */
  renew(): void {
    for (const session of this.#sessions) session.renew();
  }

  /** Ends all sessions without telling a server. */
  forgetSessions(): void {
    for (const session of this.#sessions) session.end();
  }

  /** From now on, keeps the topology up to date for calls that do not use the engine. */
  learn(): void {
    if (!this.#learns) this.#wake();
    this.#learns = true;
  }

  /** See `Links.reaches`. */
  reaches(address: string): boolean {
    this.#wake();
    return this.#links.reaches(address, this.#clock.nowMs());
  }

  #rejection({ requestBytes }: Operation): TupletError | undefined {
    const { count, bytes } = this.#queued;
    const bytesMax = limits.messageBytesMax - envelopeBytesMax;
    if (this.#state !== 'open') return clientClosed(true);
    if (requestBytes > bytesMax) return tooLarge(requestBytes, bytesMax, 'bytes');
    if (count < this.#queuedMax && bytes + requestBytes <= queuedBytesMax) return undefined;
    const message = `${count} calls with ${bytes} bytes wait to be sent, limit ${this.#queuedMax} calls or ${queuedBytesMax} bytes`;
    return errorFor('TOO_MANY_IN_FLIGHT', message);
  }

  #begin(operation: Operation, pauseMs?: number): void {
    if (this.#state === 'closed') return;
    this.#laneFor(operation).add(operation);
    this.#outcomes.begin(operation, pauseMs);
  }

  #laneFor({ space, needsIdentity, waitMs }: Operation): OperationLane {
    const [sessions, reads, changes, waits, takes] = this.#lanes;
    if (space === undefined) return sessions;
    if (needsIdentity) return waitMs > 0 ? takes : changes;
    return waitMs > 0 ? waits : reads;
  }

  #operations(): Operation[] {
    return this.#lanes.flatMap(({ operations }) => operations.values());
  }

  // Sending

  /**
   * A flush is urgent only once for each received message. So if many events of a turn each start a call,
   * these calls share a message, and the event loop still reads its sockets.
   */
  #wake(): void {
    if (this.#isAwake) return;
    this.#isAwake = true;
    this.#clock.soon(this.#flush, () => this.#links.isHeard);
  }

  #wakeAt(atMs: number): void {
    if (atMs >= (this.#timer?.atMs ?? Number.POSITIVE_INFINITY)) return;
    this.#timer?.cancel();
    const cancel = this.#clock.after(Math.max(0, atMs - this.#clock.nowMs()), () => {
      this.#timer = undefined;
      this.#flush();
    });
    this.#timer = { atMs, cancel };
  }

  readonly #flush = (): void => {
    const nowMs = this.#clock.nowMs();
    for (const session of this.#sessions) session.checkLease(nowMs);
    if (typeof this.#state === 'object') this.#drain(this.#state, nowMs);
    if (this.#state === 'closed') return;
    // This flush also sends the calls that sessions start now. Only a closing engine needs another
    // one, to notice the sessions that end.
    this.#isAwake = this.#state === 'open';
    for (const lane of this.#lanes) lane.piggybackReceipt();
    for (const session of this.#sessions) this.#wakeAt(session.flush(nowMs));
    this.#isAwake = false;
    for (const lane of this.#lanes) this.#send(lane, nowMs);
    if (this.#learns && this.#state === 'open' && !this.#links.isUp) this.#links.connect(nowMs);
    this.#wakeAt(this.#links.flush(nowMs));
  };

  #send(lane: OperationLane, nowMs: number): void {
    for (let operation = lane.next(); operation !== undefined; operation = lane.next()) {
      const { requestId, mayHaveActed, sentMs, lastError } = operation;
      if (requestId !== undefined && mayHaveActed && nowMs - sentMs > sessionlessRepeatMs)
        this.#outcomes.fail(operation, timedOut(false, Math.round(nowMs - sentMs), lastError));
      else if (!this.#links.send(operation, nowMs)) return;
    }
  }

  // Events of links

  #arriving(nowMs: number): void {
    for (const session of this.#sessions) session.checkLease(nowMs);
    if (typeof this.#state === 'object' && this.underWay > 0)
      this.#state.silentAtMs = nowMs + closeSilentMs;
  }

  #broken(error: TupletError, operations: readonly Operation[]): void {
    for (const operation of operations) this.#outcomes.lost(operation, error);
    if (!error.retryable && !this.#links.isUp)
      for (const lane of this.#lanes) this.#reject(lane, error);
    this.renew();
    this.#wake();
  }

  #reject(lane: OperationLane, error: TupletError): void {
    for (const operation of lane.operations.values())
      if (operation.stage === 'queued') this.#outcomes.giveUp(operation, error);
  }

  // Closing

  /**
   * Closes the engine, then calls `done`. Call it once. Waiting calls end with CLIENT_CLOSED, all others
   * are completed. Received tuples are acknowledged, and the sessions are closed.
   */
  close(done: () => void): void {
    const nowMs = this.#clock.nowMs();
    this.#state = { silentAtMs: nowMs + closeSilentMs, endMs: nowMs + closeTimeoutMs, done };
    for (const operation of this.#operations())
      if (operation.waitMs > 0) this.#outcomes.cancel(operation, closedWhileWaiting);
    this.#wake();
  }

  #drain(closing: Closing, nowMs: number): void {
    const isQuiet = this.underWay === 0;
    for (const session of this.#sessions) {
      if (this.#queued.count === 0) session.retire();
      // Claims stay valid while calls are open, so that the program can still complete them.
      if (isQuiet) session.loseClaims();
    }
    // If this process itself was suspended, first read the messages that have arrived since.
    const overdueMs = nowMs - closing.silentAtMs;
    if (overdueMs > lateMs || (overdueMs >= 0 && this.#owesReceipts))
      closing.silentAtMs = nowMs + suspectMs;
    const endMs = Math.min(closing.silentAtMs, closing.endMs);
    if (nowMs >= endMs || (isQuiet && this.#sessions.size === 0)) this.#finish(closing);
    else this.#wakeAt(endMs);
  }

  /** Whether the program has taken tuples that the server would give to another client. */
  get #owesReceipts(): boolean {
    return this.#operations().some(({ stage, claims }) => stage === 'unconfirmed' && !claims);
  }

  #finish({ done }: Closing): void {
    this.#state = 'closed';
    // The calls of sessions come last, because their failure would end other calls with another error.
    for (const operation of this.#operations().reverse())
      this.#outcomes.giveUp(operation, clientClosed(true));
    for (const session of this.#sessions) session.end();
    this.#timer?.cancel();
    this.#links.close();
    done();
  }
}
