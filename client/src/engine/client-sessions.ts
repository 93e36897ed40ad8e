import { durationOfMs, manyMax, msOfDuration, partitionOfId } from '@tuplet/proto';
import {
  type AcknowledgeRequestInit,
  AcknowledgeResponse,
  type CallRequestInit,
  KeepSessionResponse,
  OpenSessionResponse,
  ReplyField,
} from '@tuplet/proto/contract';
import type { TupletError } from '../error.ts';
import { backOffMs } from './back-off.ts';
import type { EngineRandom } from './environment.ts';
import type { Lane } from './lane.ts';
import type { ControlCall, Link } from './link.ts';
import type { Links } from './links.ts';
import type { Operation } from './operation.ts';
import type { Receipt, ReceiptBatch, ReturnedTake } from './receipts.ts';
import { receiptRepeatMs } from './receipts.ts';
import type { ReplyRun } from './replies.ts';
import { Session } from './session.ts';
import { errorIn } from './status.ts';

/** Number of keep-alives per lease. Two can be lost. */
export const keepsPerLease = 3;
/** Minimum pause before a failed keep-alive is resent, in ms. */
const keepRetryMs = 250;
/** Maximum size of a receipt in an Acknowledge, in bytes. */
const receiptBytesMax = 24;

/** Functions of the engine that the sessions call. */
interface SessionsOwner {
  /** The lease of the session of these operations is over by this client's clock. */
  lapsed(operations: readonly Operation[]): void;
  /** The session of these operations has ended. */
  ended(operations: readonly Operation[], cause: TupletError | undefined): void;
  /** All tuples of the operation are confirmed. */
  received(operation: Operation): void;
  /** The server has rejected a new session for this lane. */
  rejected(lane: Lane, error: TupletError): void;
  /** There is something to send. */
  wantFlush(): void;
  /** Requests a call at `atMs` or earlier. */
  wakeBy(atMs: number): void;
  /** See EngineEnvironment. */
  leaseLeftMs(session: number): number;
}

interface SessionOptions {
  readonly leaseMs: number;
  readonly name: string;
}

/** Whether the error means that the session has ended. */
export function isSessionOver(error: TupletError): boolean {
  return error.reason === 'SESSION_EXPIRED';
}

/**
 * Opens a session when a lane needs one, and renews it, which also keeps the client's claims. Stops
 * using it when its lease ends (S4), and closes it when it is no longer needed. Also sends the
 * receipts of all sessions.
 */
export class ClientSessions {
  /** Each session, with the lane that it was opened for. */
  readonly #all = new Map<Session, Lane>();
  readonly #links: Links;
  readonly #random: EngineRandom;
  readonly #options: SessionOptions;
  readonly #owner: SessionsOwner;

  constructor(links: Links, random: EngineRandom, options: SessionOptions, owner: SessionsOwner) {
    this.#links = links;
    this.#random = random;
    this.#options = options;
    this.#owner = owner;
  }

  get size(): number {
    return this.#all.size;
  }

  /** All live sessions. */
  [Symbol.iterator](): IterableIterator<Session> {
    return this.#all.keys();
  }

  /**
   * Stops using the sessions whose lease is over. Call it before you send anything or return tuples
   * (S4). The server may still know them, so their receipts, returned takes and unanswered changes
   * are resent until it reports their end.
   */
  leaveOver(nowMs: number): void {
    for (const session of this.#all.keys()) {
      if (session.hasLapsed || !session.isOver(nowMs)) continue;
      // This thread may have been blocked while the heartbeat thread renewed the session.
      session.expiresAtMs = nowMs + this.#owner.leaseLeftMs(session.id);
      if (!session.isOver(nowMs)) continue;
      session.hasLapsed = true;
      session.retiring = true;
      this.#owner.lapsed(session.open.values());
      session.loseClaims();
      this.#owner.wantFlush();
    }
  }

  /** Drops a session that has ended. Its operations end as well. */
  giveUp(session: Session, nowMs: number, cause?: TupletError): void {
    const lane = this.#all.get(session);
    if (lane === undefined) return;
    this.#all.delete(session);
    session.retiring = true;
    // If sessions keep ending within their first lease, wait longer before each new one.
    if (nowMs - session.openedAtMs >= session.leaseMs) lane.shortSessions = 0;
    else {
      lane.shortSessions += 1;
      lane.openAtMs = Math.max(lane.openAtMs, nowMs + backOffMs(lane.shortSessions, this.#random));
    }
    this.#owner.ended(session.open.values(), cause);
    session.loseClaims();
    session.gaveBackAll();
    this.#owner.wantFlush();
  }

  /**
   * Uses the session for no new operations. It is closed when its last operation and its last claim
   * have ended.
   */
  retire(session: Session): void {
    session.retiring = true;
    this.#owner.wantFlush();
  }

  /** Sends the next keep-alives as soon as possible, for example after a connection broke. */
  renew(nowMs: number): void {
    for (const session of this.#all.keys()) session.keepDueMs = Math.min(session.keepDueMs, nowMs);
  }

  /** Sends all receipts now, because the client is closing. */
  hurryReceipts(): void {
    for (const session of this.#all.keys()) session.receipts.hurry();
  }

  /** Resends receipts that were not confirmed in time. */
  repeatReceipts(nowMs: number): void {
    for (const session of this.#all.keys()) session.receipts.repeat(nowMs);
  }

  /**
   * When the sessions have something to do next. Ignores overdue messages, because they wait for a
   * link and not for a timer.
   */
  nextAtMs(nowMs: number): number {
    let atMs = Number.POSITIVE_INFINITY;
    for (const session of this.#all.keys()) {
      atMs = Math.min(atMs, session.receipts.nextAtMs());
      if (!session.hasLapsed) atMs = Math.min(atMs, session.expiresAtMs);
      if (session.keepDueMs > nowMs) atMs = Math.min(atMs, session.keepDueMs);
      if (session.returnsDueMs > nowMs) atMs = Math.min(atMs, session.returnsDueMs);
    }
    return atMs;
  }

  /** Whether there is something to send now. */
  wantsToSend(nowMs: number): boolean {
    for (const session of this.#all.keys()) {
      if (session.keepDueMs <= nowMs || session.receipts.isDue) return true;
      if (session.isDone && !session.closing) return true;
      if (session.returnsDueMs <= nowMs) return true;
    }
    return false;
  }

  /** Requests a session for the lane, unless there already is a request. */
  open(lane: Lane, nowMs: number): void {
    if (lane.opening) return;
    if (nowMs < lane.openAtMs) {
      this.#owner.wakeBy(lane.openAtMs);
      return;
    }
    const link = this.#links.room(0, this.#options.name.length * 3, nowMs);
    if (link === undefined) return;
    lane.opening = true;
    const failed = (error: TupletError, atMs: number): void => {
      lane.opening = false;
      lane.openError = error;
      lane.openFailures += 1;
      const pauseMs = Math.max(error.retryAfterMs ?? 0, backOffMs(lane.openFailures, this.#random));
      lane.openAtMs = atMs + pauseMs;
      if (!error.retryable) this.#owner.rejected(lane, error);
      this.#owner.wakeBy(lane.openAtMs);
    };
    const call: ControlCall = {
      answered: (reply, bytes, atMs) => {
        if (reply.field === ReplyField.error) failed(errorIn(bytes, reply.start, reply.end), atMs);
        else this.#opened(lane, nowMs, reply, bytes, atMs);
      },
      lost: (atMs, error) => {
        lane.openError = error;
        if (error.retryable) lane.opening = false;
        else failed(error, atMs);
      },
    };
    const { leaseMs, name } = this.#options;
    const value = { lease: durationOfMs(Math.ceil(leaseMs)), name };
    link.outbox.add(link.register(call, nowMs), { kind: 'openSession', value });
  }

  #opened(lane: Lane, sentAtMs: number, reply: ReplyRun, bytes: Uint8Array, nowMs: number): void {
    lane.opening = false;
    lane.openError = undefined;
    lane.openFailures = 0;
    const { sessionId: id, lease } = OpenSessionResponse.decodeRun(bytes, reply.start, reply.end);
    const leaseMs = lease ? msOfDuration(lease) : 0;
    const session = new Session({ id, leaseMs, sentAtMs }, keepsPerLease, (operation) =>
      this.#owner.received(operation),
    );
    if (session.isOver(nowMs)) {
      this.#owner.wantFlush();
      return;
    }
    this.#all.set(session, lane);
    if (lane.session !== undefined) lane.session.retiring = true;
    lane.session = session;
    this.#owner.wakeBy(Math.min(session.keepDueMs, session.expiresAtMs));
    this.#owner.wantFlush();
  }

  /** Sends all keep-alives, receipts and CloseSession calls that are due. */
  send(nowMs: number): void {
    for (const session of this.#all.keys()) {
      if (session.keepDueMs <= nowMs) this.#keep(session, nowMs);
      this.#acknowledge(session, nowMs);
      if (session.isDone && !session.closing) this.#close(session, nowMs);
      if (session.returnsDueMs <= nowMs) this.#return(session, nowMs);
    }
  }

  /** Returns a link for calls to the session's home partition. */
  #linkHome({ id }: Session, nowMs: number): Link | undefined {
    return this.#links.room(partitionOfId(id), 0, nowMs);
  }

  #keep(session: Session, nowMs: number): void {
    const link = this.#linkHome(session, nowMs);
    if (link === undefined) return;
    session.keepSentAtMs = nowMs;
    session.keepDueMs = nowMs + session.leaseMs / keepsPerLease;
    this.#owner.wakeBy(session.keepDueMs);
    const call: ControlCall = {
      answered: (reply, bytes, atMs) => {
        if (!this.#all.has(session)) return;
        if (reply.field !== ReplyField.error) {
          const { lease } = KeepSessionResponse.decodeRun(bytes, reply.start, reply.end);
          session.kept(nowMs, lease ? msOfDuration(lease) : 0);
          return;
        }
        const error = errorIn(bytes, reply.start, reply.end);
        if (isSessionOver(error)) this.giveUp(session, atMs, error);
        else {
          const pauseMs = Math.max(error.retryAfterMs ?? 0, keepRetryMs);
          session.keepDueMs = Math.min(session.keepDueMs, atMs + pauseMs);
          this.#owner.wakeBy(session.keepDueMs);
        }
      },
      lost: (atMs, error) => {
        // The client was rejected, so no server will confirm the session's pending messages.
        if (session.hasLapsed && !error.retryable) this.giveUp(session, atMs, error);
      },
    };
    const value = { sessionId: session.id };
    link.outbox.add(link.register(call, nowMs), { kind: 'keepSession', value });
    if (session.hasLargeResult && session.open.size === 0) {
      session.hasLargeResult = false;
      // An empty Acknowledge sends the low watermark to all partitions.
      this.#sendReturned(link, session, [], nowMs);
    }
  }

  /** Sends each receipt to the leader of the tuple's partition. */
  #acknowledge(session: Session, nowMs: number): void {
    const matters = (receipt: Receipt): boolean => isUnconfirmed(session, receipt);
    const { receipts } = session;
    const links = this.#links;
    while (receipts.isDue) {
      const first = receipts.first(matters);
      if (first === undefined) return;
      const node = links.leaderOf(partitionOfId(first.tupleId));
      const bytes = manyMax * receiptBytesMax;
      const link = links.room(partitionOfId(first.tupleId), bytes, nowMs);
      if (link === undefined) return;
      const goes = ({ tupleId }: Receipt): boolean =>
        links.leaderOf(partitionOfId(tupleId)) === node;
      const batch = receipts.send(nowMs, goes);
      this.#owner.wakeBy(nowMs + receiptRepeatMs);
      const call: ControlCall = {
        answered: (reply, answer, atMs) => this.#received(session, batch, reply, answer, atMs),
        lost: () => receipts.lost(batch),
      };
      const callId = link.register(call, nowMs);
      // A retiring session cannot close before the answer, so the server must not delay it.
      const acknowledgement = { receipts: batch.receipts, canWait: !session.retiring };
      link.outbox.add(callId, acknowledge(session, acknowledgement));
    }
  }

  #received(
    session: Session,
    batch: ReceiptBatch,
    reply: ReplyRun,
    bytes: Uint8Array,
    nowMs: number,
  ): void {
    if (!this.#all.has(session)) return;
    // A session that has ended gets the same answer, although its tuples have returned (4.18). So an
    // answer only counts while the lease is valid. Otherwise the receipts are sent again.
    if (reply.field === ReplyField.acknowledge && !session.isOver(nowMs)) {
      const { received } = AcknowledgeResponse.decodeRun(bytes, reply.start, reply.end);
      for (const { sequence, tupleId } of received) session.received(sequence, tupleId);
    } else if (reply.field === ReplyField.error) {
      const error = errorIn(bytes, reply.start, reply.end);
      if (isSessionOver(error)) {
        this.giveUp(session, nowMs, error);
        return;
      }
    }
    session.receipts.answered(batch, nowMs, (receipt) => isUnconfirmed(session, receipt));
    this.#owner.wakeBy(nowMs + receiptRepeatMs);
  }

  /**
   * Returns the tuples that takes without an answer may have got. Each partition has its own message,
   * because the server answers only when all partitions of a message have confirmed it.
   */
  #return(session: Session, nowMs: number): void {
    const takes = new Map<number, ReturnedTake[]>();
    for (const [sequence, { partition }] of session.returning) {
      const others = takes.get(partition);
      if (others === undefined) takes.set(partition, [{ sequence, partition }]);
      else if (others.length < manyMax) others.push({ sequence, partition });
    }
    for (const [partition, returned] of takes) {
      const link = this.#links.room(partition, returned.length * receiptBytesMax, nowMs);
      if (link === undefined) return;
      this.#sendReturned(link, session, returned, nowMs);
    }
    session.returnsDueMs = takes.size === 0 ? Number.POSITIVE_INFINITY : nowMs + receiptRepeatMs;
    this.#owner.wakeBy(session.returnsDueMs);
  }

  #sendReturned(
    link: Link,
    session: Session,
    returned: readonly ReturnedTake[],
    nowMs: number,
  ): void {
    const repeat = (atMs: number): void => {
      session.returnsDueMs = Math.min(session.returnsDueMs, atMs);
      this.#owner.wakeBy(atMs);
    };
    const call: ControlCall = {
      answered: (reply, answer, atMs) => {
        if (reply.field !== ReplyField.error) {
          const confirmed = AcknowledgeResponse.decodeRun(answer, reply.start, reply.end).returned;
          for (const { sequence } of confirmed) session.gaveBack(sequence);
          if (returned.length === manyMax) repeat(atMs);
          return;
        }
        const error = errorIn(answer, reply.start, reply.end);
        if (isSessionOver(error)) this.giveUp(session, atMs, error);
      },
      lost: repeat,
    };
    const callId = link.register(call, nowMs);
    link.outbox.add(callId, acknowledge(session, { returned }));
    this.#owner.wantFlush();
  }

  #close(session: Session, nowMs: number): void {
    if (session.hasLapsed) {
      // Let the server end it, one lease later. Until then, handlers that have lost their claims can
      // still complete them.
      this.#all.delete(session);
      return;
    }
    const link = this.#linkHome(session, nowMs);
    if (link === undefined) return;
    session.closing = true;
    const call: ControlCall = {
      answered: (reply, bytes) => {
        if (reply.field === ReplyField.error) {
          const error = errorIn(bytes, reply.start, reply.end);
          session.closing = isSessionOver(error) || !error.retryable;
          if (!session.closing) return;
        }
        this.#all.delete(session);
        session.gaveBackAll();
        this.#owner.wantFlush();
      },
      lost: () => {
        session.closing = false;
      },
    };
    const value = { sessionId: session.id };
    link.outbox.add(link.register(call, nowMs), { kind: 'closeSession', value });
  }
}

function acknowledge({ id, lowWatermark }: Session, news: AcknowledgeRequestInit): CallRequestInit {
  return { kind: 'acknowledge', value: { sessionId: id, lowWatermark, ...news } };
}

function isUnconfirmed(session: Session, receipt: Receipt): boolean {
  return session.open.get(receipt.sequence)?.unreceived.includes(receipt.tupleId) ?? false;
}
