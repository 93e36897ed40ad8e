import { limits } from '@tuplet/proto';
import type { TupletError } from '../error.ts';
import { Alarm } from './alarm.ts';
import { isSurelyUndone } from './certainty.ts';
import { ClientSessions } from './client-sessions.ts';
import { envelopeBytesMax } from './envelope.ts';
import type { EngineEnvironment } from './environment.ts';
import { Lanes } from './lanes.ts';
import type { LinkOwner } from './link.ts';
import { lateMs, suspectMs } from './link.ts';
import { Links } from './links.ts';
import type { Operation } from './operation.ts';
import { Outcomes } from './outcomes.ts';
import * as reasons from './reasons.ts';
import { Sender } from './sender.ts';

/**
 * Messages with at least this many replies are handled in two halves, so that client and server
 * work at the same time. With fewer replies, another batch costs more than it gains (0.2 ms on
 * either side).
 */
const repliesHalvedDefault = 48;
/**
 * `close` gives up if no server has sent anything for this many ms, unless the program has tuples
 * whose receipts are not confirmed.
 */
const closeSilentMs = 2_000;
/** `close` gives up after this many ms. By then, open calls have timed out by default. */
const closeTimeoutMs = 30_000;

export interface EngineOptions {
  /** Session lease in ms, 1,000 to 3,600,000. Default: 10,000. */
  readonly leaseMs?: number;
  /** Name of the client for operators, up to 128 bytes. Default: none. */
  readonly name?: string;
  /** Maximum number of operations that wait to be sent. Default: 65,536. */
  readonly queuedMax?: number;
  /** Messages with at least this many replies are handled in two halves. Default: 48. */
  readonly repliesHalvedMin?: number;
}

export interface Lease {
  readonly session: number;
  /** The full lease in ms. */
  readonly leaseMs: number;
  /** Remaining time of the lease in ms (S4). */
  readonly leftMs: number;
  /** Identifies the oldest claim of the session. Undefined if it has none. */
  readonly oldestClaim: object | undefined;
}

/**
 * Accepts, cancels and times out the operations of a client, and connects the parts that send and
 * answer them. It is synchronous. You can call `start`, `cancel` and `close` at any time, even from
 * an operation's `succeed` or `fail`.
 */
export class Engine {
  readonly #environment: EngineEnvironment;
  readonly #lanes: Lanes;
  readonly #links: Links;
  readonly #sessions: ClientSessions;
  readonly #alarm: Alarm;
  readonly #receiptAlarm: Alarm;
  readonly #sender: Sender;
  readonly #outcomes: Outcomes;
  #flushAsked = false;
  /** Whether code outside the engine needs the topology. Then one link always stays open. */
  #learns = false;
  #state: 'open' | 'draining' | 'closed' = 'open';
  /** If no server sends anything until then, `close` gives up. */
  #closeByMs = Number.POSITIVE_INFINITY;
  /** When `close` gives up even if servers still answer. */
  #closeEndMs = Number.POSITIVE_INFINITY;
  #closed: (() => void)[] = [];

  constructor(environment: EngineEnvironment, options: EngineOptions = {}) {
    const { clock, random } = environment;
    const { leaseMs = limits.sessionLeaseMsDefault, name = '' } = options;
    const wantFlush = (): void => this.#wantFlush();
    this.#environment = environment;
    this.#lanes = new Lanes(options.queuedMax);
    this.#alarm = new Alarm(clock, () => this.#ring());
    this.#receiptAlarm = new Alarm(clock, () => this.#flush(clock.nowMs()));
    const linkOwner: LinkOwner = {
      arriving: (nowMs) => {
        this.#sessions.leaveOver(nowMs);
        if (this.#state === 'draining' && this.#lanes.underWay > 0)
          this.#closeByMs = nowMs + closeSilentMs;
      },
      answered: (operation, reply, bytes, nowMs) =>
        this.#outcomes.answered(operation, reply, bytes, nowMs),
      lost: (operation, error) => this.#outcomes.lost(operation, error),
      topology: (_link, _message, nowMs) => {
        // A server may be suspected now, so set the timer for its check.
        this.#alarm.by(this.#links.nextWatchMs(), nowMs);
        wantFlush();
      },
      broken: (_link, error, nowMs) => this.#broken(error, nowMs),
      writable: wantFlush,
    };
    const halvedMin = options.repliesHalvedMin ?? repliesHalvedDefault;
    this.#links = new Links(environment, linkOwner, halvedMin);
    this.#sessions = new ClientSessions(
      this.#links,
      random,
      { leaseMs, name },
      {
        lapsed: (operations) => this.#outcomes.lapsed(operations),
        ended: (operations, cause) => this.#outcomes.ended(operations, cause),
        received: (operation) => this.#outcomes.settle(operation),
        rejected: (lane, error) => this.#outcomes.reject(lane, error),
        wantFlush,
        wakeBy: (atMs) => this.#alarm.by(atMs, clock.nowMs()),
        leaseLeftMs: environment.leaseLeftMs ?? (() => 0),
      },
    );
    const shared = {
      clock,
      random,
      lanes: this.#lanes,
      links: this.#links,
      sessions: this.#sessions,
      alarm: this.#alarm,
      receiptAlarm: this.#receiptAlarm,
      wantFlush,
    };
    this.#sender = new Sender({ ...shared, requestId: environment.requestId });
    const isOpen = (): boolean => this.#state === 'open';
    this.#outcomes = new Outcomes({ ...shared, sender: this.#sender, isOpen });
  }

  /**
   * Number of operations that are not finished: they wait to be sent, for their answer, or for the
   * confirmation of their receipts.
   */
  get underWay(): number {
    return this.#lanes.underWay;
  }

  /** The leases of all open sessions. */
  leases(): Lease[] {
    const nowMs = this.#environment.clock.nowMs();
    const renewed = [...this.#sessions].filter(({ hasLapsed }) => !hasLapsed);
    return renewed.map(({ id, leaseMs, expiresAtMs, claims }) => {
      const [oldestClaim] = claims;
      return { session: id, leaseMs, leftMs: expiresAtMs - nowMs, oldestClaim };
    });
  }

  /** False if the operation would have to wait for calls that can wait without a limit. */
  hasRoomFor(operation: Operation): boolean {
    if (operation.waitMs === 0 || this.#state !== 'open') return true;
    return this.#lanes.hasRoomFor(operation);
  }

  /** Starts an operation. If the engine rejects it, the operation fails at once. */
  start(operation: Operation): void {
    const rejection = this.#rejectionOf(operation);
    if (rejection !== undefined) {
      operation.fail(rejection);
      return;
    }
    const nowMs = this.#environment.clock.nowMs();
    operation.waitEndMs = nowMs + operation.waitMs;
    operation.deadlineMs = nowMs + operation.timeoutMs;
    this.#lanes.add(operation);
    if (operation.stage !== 'queued') this.#outcomes.again(operation);
    this.#alarm.by(operation.deadlineMs, nowMs);
    this.#wantFlush();
  }

  /** Renews all sessions now. */
  renew(): void {
    this.#sessions.renew(this.#environment.clock.nowMs());
    this.#wantFlush();
  }

  /** From now on, keeps the topology up to date for calls that do not use the engine. */
  learn(): void {
    if (this.#state !== 'open') return;
    this.#learns = true;
    const nowMs = this.#environment.clock.nowMs();
    this.#keepLink(nowMs);
    this.#alarm.by(this.#nextAtMs(nowMs), nowMs);
  }

  #keepLink(nowMs: number): void {
    if (!this.#learns || this.#state !== 'open' || this.#links.isUp) return;
    this.#links.open(nowMs);
    this.#wantFlush();
  }

  #rejectionOf(operation: Operation): TupletError | undefined {
    if (this.#state !== 'open') return reasons.clientClosed(true);
    const bytes = operation.requestBytes;
    const bytesMax = limits.messageBytesMax - envelopeBytesMax;
    if (bytes > bytesMax) return reasons.requestTooLarge(bytes, bytesMax);
    const fullness = this.#lanes.fullness(bytes);
    return fullness === undefined ? undefined : reasons.clientBusy(fullness);
  }

  /**
   * Cancels an operation because of `cause`. If it is a take that was already sent, the server's
   * answer decides: "cancelled" or the tuple. Any other operation fails at once.
   */
  cancel(operation: Operation, cause?: unknown): void {
    this.#outcomes.cancel(operation, (definite) => reasons.cancelled(definite, cause));
  }

  /**
   * Closes the engine, then calls `done`. Waiting calls end with CLIENT_CLOSED, all others are
   * completed. Received tuples are acknowledged, and the sessions are closed. This continues while
   * servers answer, because they may be busy, but not longer than `closeTimeoutMs`.
   */
  close(done: () => void): void {
    if (this.#state === 'closed') {
      done();
      return;
    }
    this.#closed.push(done);
    if (this.#state === 'draining') return;
    this.#state = 'draining';
    const nowMs = this.#environment.clock.nowMs();
    this.#closeByMs = nowMs + closeSilentMs;
    this.#closeEndMs = nowMs + closeTimeoutMs;
    this.#alarm.by(this.#closeByMs, nowMs);
    this.#sessions.hurryReceipts();
    for (const lane of this.#lanes.all) {
      for (const operation of lane.operations()) {
        if (operation.stage === 'settled' || operation.waitMs === 0) continue;
        const { closedWhileWaiting } = reasons;
        if (operation.sends > 0) this.#outcomes.cancel(operation, closedWhileWaiting);
        else this.#outcomes.fail(operation, closedWhileWaiting(isSurelyUndone(operation)));
      }
    }
    this.#wantFlush();
  }

  // Turns

  #wantFlush(): void {
    if (this.#flushAsked || this.#state === 'closed') return;
    this.#flushAsked = true;
    this.#environment.clock.soon(this.#flushNow, this.#mayHurry);
  }

  readonly #flushNow = (): void => {
    this.#flushAsked = false;
    this.#flush(this.#environment.clock.nowMs());
    // Allow only one urgent batch for each received message, even if the batch was empty. Otherwise
    // the event loop would never read the sockets.
    this.#links.batchDone();
  };

  /**
   * Whether new calls can be sent before the end of the turn. False while the server has not
   * answered the last batch. So if many events of a turn each start a call, these calls share one
   * or two batches.
   */
  readonly #mayHurry = (): boolean => this.isHeard;

  /** Whether a message has arrived, and the calls that follow from it are not sent yet. */
  get isHeard(): boolean {
    return this.#links.isHeard;
  }

  #flush(nowMs: number): void {
    if (this.#state === 'closed') return;
    this.#sessions.leaveOver(nowMs);
    this.#outcomes.leaveForgotten(nowMs);
    if (this.#state === 'draining' && !this.#lanes.areQueued) {
      const isQuiet = this.#lanes.all.every((lane) => lane.open.size === 0);
      for (const session of this.#sessions) {
        session.retiring = true;
        // Claims stay valid while calls are open, so that the program can still complete them.
        if (isQuiet) session.loseClaims();
      }
      if (isQuiet && this.#sessions.size === 0) {
        this.#finish();
        return;
      }
    }
    this.#sender.flush(nowMs);
  }

  #broken(error: TupletError, nowMs: number): void {
    this.#sessions.renew(nowMs);
    if (!error.retryable && !this.#links.isUp) {
      for (const lane of this.#lanes.all) this.#outcomes.reject(lane, error);
    }
    if (this.#sessions.size > 0 || this.#learns) this.#alarm.by(this.#links.retryAtMs, nowMs);
    this.#wantFlush();
  }

  // Time

  #ring(): void {
    const nowMs = this.#environment.clock.nowMs();
    if (this.#isCloseLate(nowMs)) {
      this.#finish();
      return;
    }
    this.#sessions.leaveOver(nowMs);
    this.#sessions.repeatReceipts(nowMs);
    for (const lane of this.#lanes.all) {
      for (const operation of lane.operations()) this.#poll(operation, nowMs);
      // Remove settled operations here. Usually they are removed when the lane sends, but a full
      // lane sends nothing.
      lane.queue.keep(({ stage }) => stage === 'queued');
    }
    this.#links.watch(nowMs);
    this.#keepLink(nowMs);
    this.#flush(nowMs);
    if (this.#state === 'closed') return;
    this.#alarm.by(this.#nextAtMs(nowMs), nowMs);
  }

  #poll(operation: Operation, nowMs: number): void {
    if (operation.stage === 'settled') return;
    if (operation.deadlineMs <= nowMs) this.#outcomes.late(operation);
    else if (operation.stage === 'backing-off' && operation.retryAtMs <= nowMs) {
      this.#outcomes.again(operation);
    }
  }

  #nextAtMs(nowMs: number): number {
    const links = this.#links;
    const closeAtMs = Math.min(this.#closeByMs, this.#closeEndMs);
    let atMs = Math.min(this.#sessions.nextAtMs(nowMs), closeAtMs, links.nextWatchMs());
    const wantsLink = this.#learns || this.#sender.wantsToSend(nowMs);
    if (!links.isUp && links.retryAtMs > nowMs && wantsLink) {
      atMs = Math.min(atMs, links.retryAtMs);
    }
    for (const lane of this.#lanes.all) {
      if (lane.queue.size > 0 && lane.openAtMs > nowMs) atMs = Math.min(atMs, lane.openAtMs);
      for (const operation of lane.operations()) {
        atMs = Math.min(atMs, operation.deadlineMs);
        if (operation.stage === 'backing-off') atMs = Math.min(atMs, operation.retryAtMs);
      }
    }
    return Math.max(atMs, nowMs);
  }

  // Closing

  /** Whether `close` gives up. */
  #isCloseLate(nowMs: number): boolean {
    if (nowMs < this.#closeByMs || nowMs >= this.#closeEndMs) return nowMs >= this.#closeEndMs;
    // If this process itself was suspended, first read the messages that have arrived since.
    const wasSuspended = nowMs - this.#closeByMs > lateMs;
    if (!wasSuspended && !this.#owesReceipts) return true;
    this.#closeByMs = nowMs + suspectMs;
    return false;
  }

  /** Whether the program has taken tuples that the server would give to another client. */
  get #owesReceipts(): boolean {
    const isOwed = ({ stage, kind }: Operation): boolean => stage === 'unconfirmed' && !kind.claims;
    return this.#lanes.all.some((lane) => lane.open.values().some(isOwed));
  }

  #finish(): void {
    for (const lane of this.#lanes.all) {
      for (const operation of lane.operations()) {
        this.#outcomes.fail(operation, reasons.clientClosed(isSurelyUndone(operation)));
      }
    }
    for (const session of this.#sessions) session.loseClaims();
    this.#state = 'closed';
    this.#alarm.stop();
    this.#receiptAlarm.stop();
    this.#links.close();
    const closed = this.#closed;
    this.#closed = [];
    for (const done of closed) done();
  }
}
