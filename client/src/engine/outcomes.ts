import { DecodeError, limits } from '@tuplet/proto';
import { ReplyField } from '@tuplet/proto/contract';
import { TupletError } from '../error.ts';
import type { Alarm } from './alarm.ts';
import { backOffMs } from './back-off.ts';
import { canResume, isSurelyUndone, mayAct, speaksForAll } from './certainty.ts';
import { type ClientSessions, isSessionOver } from './client-sessions.ts';
import type { EngineClock, EngineRandom } from './environment.ts';
import type { Lane } from './lane.ts';
import type { Lanes } from './lanes.ts';
import type { Decoded, Operation } from './operation.ts';
import * as reasons from './reasons.ts';
import type { ReplyRun } from './replies.ts';
import type { Sender } from './sender.ts';
import { errorIn } from './status.ts';

/**
 * A receipt waits this many ms for another call. Most programs soon take the next tuple, and a
 * message less saves client and server a fifth of their work for a take.
 */
const receiptWaitMs = 10;
/**
 * Delay before the receipt of a claimed tuple is sent, in ms. Most claims end earlier, and then
 * no receipt is needed. Until then, the tuple counts towards the server's limit of 64 MiB per
 * session (semantics 4.17).
 */
const claimReceiptMs = 100;

/**
 * A write without a session is not resent later than this after its first sending, in ms. Its partition
 * remembers it for 2 minutes even if it is busy, and usually for 5 (semantics 4.16).
 */
const aloneRepeatMs = 100_000;

/** The server's error if a request used an outdated version of the cluster map. */
const staleReason = 'STALE_MAP';

/** Functions of the engine that this class uses. */
interface OutcomesParts {
  readonly clock: EngineClock;
  readonly random: EngineRandom;
  readonly lanes: Lanes;
  readonly sessions: ClientSessions;
  readonly alarm: Alarm;
  /** Flushes receipts for which no other call has come. */
  readonly receiptAlarm: Alarm;
  readonly sender: Sender;
  /** Whether the engine accepts new operations. */
  isOpen(): boolean;
  /** Requests a flush soon. */
  wantFlush(): void;
}

/** Results of this many bytes are acknowledged even by an idle client (semantics 10.13). */
const largeResultBytes = 16_384;

/**
 * Decides what to do after each answer, error, timeout and cancellation: end the operation, resend
 * it or cancel it. Only this class ends operations, each exactly once.
 */
export class Outcomes {
  readonly #parts: OutcomesParts;

  constructor(parts: OutcomesParts) {
    this.#parts = parts;
  }

  // Answers

  /** Handles the answer to the operation's latest call. */
  answered(operation: Operation, reply: ReplyRun, bytes: Uint8Array, nowMs: number): void {
    if (operation.stage !== 'sent') return;
    operation.callId = 0;
    if (reply.field === ReplyField.error) {
      this.#rejected(operation, errorIn(bytes, reply.start, reply.end), nowMs);
      return;
    }
    const decoded = this.#decode(operation, reply, bytes);
    if (decoded === undefined) return;
    if (decoded instanceof TupletError) {
      // One part of the operation has failed, and the others have succeeded. In another session, a
      // retry would repeat them.
      operation.mayHaveActed = true;
      this.#rejected(operation, decoded, nowMs);
      return;
    }
    const handed = decoded === 'cancelled' ? [] : decoded;
    if (handed.length > 0 && operation.kind.handsOver) this.#handOut(operation, handed, nowMs);
    else if (decoded === 'cancelled' || operation.cancelError !== undefined) {
      this.fail(operation, operation.cancelError ?? reasons.cancelled(true, undefined));
    } else {
      const { session, kind } = operation;
      if (session !== undefined && kind.mutates && reply.end - reply.start >= largeResultBytes)
        session.hasLargeResult = true;
      this.settle(operation);
      operation.succeed();
    }
  }

  /**
   * Decodes the whole answer before anything is acknowledged. Undefined if the operation has ended.
   */
  #decode(operation: Operation, reply: ReplyRun, bytes: Uint8Array): Decoded | undefined {
    const { kind } = operation;
    let cause: unknown;
    if (reply.field === ReplyField[kind.name]) {
      try {
        return operation.decode(bytes, reply.start, reply.end);
      } catch (error) {
        if (!(error instanceof DecodeError)) throw error;
        cause = error;
      }
    } else cause = `the reply to ${kind.name} has the unexpected field ${reply.field}`;
    operation.mayHaveActed = kind.acts;
    this.#giveUp(operation, reasons.answerUnreadable(cause));
    return undefined;
  }

  /**
   * Returns the taken tuples to the program, and acknowledges them with the next batch, or after
   * `receiptWaitMs` (K2). The sequence number stays open until the server confirms that. Claimed
   * tuples are acknowledged later, because their claims may end before.
   */
  #handOut(operation: Operation, handed: readonly number[], nowMs: number): void {
    const { session, sequence } = operation;
    const { receiptAlarm } = this.#parts;
    if (session === undefined) return;
    operation.stage = 'unconfirmed';
    operation.mayHaveActed = false;
    operation.deadlineMs = Number.POSITIVE_INFINITY;
    operation.unreceived = handed;
    if (operation.kind.claims && this.#parts.isOpen()) {
      const atMs = nowMs + claimReceiptMs;
      for (const tupleId of handed) session.receipts.addClaimed({ sequence, tupleId }, atMs);
      this.#parts.alarm.by(atMs, nowMs);
    } else {
      for (const tupleId of handed) session.receipts.add({ sequence, tupleId });
      if (this.#parts.isOpen()) receiptAlarm.by(nowMs + receiptWaitMs, nowMs);
      else this.#parts.wantFlush();
    }
    operation.succeed();
  }

  // Errors

  /** Handles the error of the operation's latest call. */
  #rejected(operation: Operation, error: TupletError, nowMs: number): void {
    if (!error.definite) operation.mayHaveActed = operation.kind.acts;
    operation.lastError = error;
    operation.stage = 'backing-off';
    const { session } = operation;
    if (session !== undefined && isSessionOver(error)) {
      this.#parts.sessions.giveUp(session, nowMs, error);
      if (operation.stage === 'backing-off') this.fail(operation, error);
    } else if (error.reason === staleReason) this.#retryStale(operation, error, nowMs);
    else if (error.reason === 'CLOSED_OPERATION' && operation.kind.handsOver) {
      // It was handed a tuple, but the answer was lost, and the claim has timed out since then.
      operation.mayHaveActed = true;
      this.#takeAgain(operation, 0);
    } else if (!error.retryable) this.#giveUp(operation, error);
    // The server has waited for the tuple already.
    else if (error.reason === 'TUPLE_BUSY') this.#giveUp(operation, error);
    else if (operation.kind.handsOver && operation.mayHaveActed)
      this.#takeAgain(operation, this.#pauseAfter(operation, error));
    else this.#backOff(operation, error, nowMs);
  }

  /**
   * Fails an operation with this error. If it may have had an effect before, the error is not
   * definite.
   */
  #giveUp(operation: Operation, error: TupletError): void {
    const isSure = !operation.mayHaveActed || speaksForAll(error);
    const isUndone = isSure && !operation.actedBefore;
    this.fail(operation, isUndone ? error.asDefinite() : error.asIndefinite());
  }

  /**
   * K3: a take that got no answer may have taken tuples. They return to the space, and then the take
   * starts again as a new operation after a pause. If it started earlier, it could get a newer tuple
   * than the one that returns. A take that waits for a tuple of any partition starts at once, because
   * a single partition without a leader would delay it.
   */
  #takeAgain(operation: Operation, pauseMs: number): void {
    if (operation.cancelError !== undefined) {
      this.fail(operation, operation.cancelError.asIndefinite());
      return;
    }
    const { clock, lanes, alarm } = this.#parts;
    const { space, request } = operation;
    const isPinned = space.partitionOf(request) !== 0;
    const startsNow = !isPinned && operation.waitEndMs > clock.nowMs();
    const pausedUntilMs = clock.nowMs() + pauseMs;
    const start = (): void => {
      operation.retryAtMs = pausedUntilMs;
      alarm.by(pausedUntilMs, clock.nowMs());
    };
    operation.stage = 'backing-off';
    operation.retryAtMs = Number.POSITIVE_INFINITY;
    this.#giveBack(operation, startsNow ? undefined : start);
    this.#leaveSession(operation, undefined);
    lanes.hold(operation);
    if (startsNow) start();
  }

  /**
   * Returns the tuples that a take may have got without an answer, then calls `done`. Returns false
   * if it certainly got none.
   */
  #giveBack(operation: Operation, done?: () => void): boolean {
    const { kind, session, sequence, space, request, mayHaveActed } = operation;
    if (session === undefined || !kind.handsOver || !mayHaveActed) return false;
    session.giveBack(sequence, space.partitionOf(request), done ?? (() => {}));
    this.#parts.wantFlush();
    return true;
  }

  #backOff(operation: Operation, error: TupletError, nowMs: number): void {
    operation.stage = 'backing-off';
    if (operation.cancelError !== undefined && !operation.mayHaveActed) {
      this.fail(operation, operation.cancelError);
      return;
    }
    operation.retryAtMs = nowMs + this.#pauseAfter(operation, error);
    this.#parts.alarm.by(operation.retryAtMs, nowMs);
  }

  #pauseAfter(operation: Operation, error: TupletError): number {
    operation.failures += 1;
    return Math.max(error.retryAfterMs ?? 0, backOffMs(operation.failures, this.#parts.random));
  }

  /** Retries at once. After a second failure it pauses, because nodes can have different maps. */
  #retryStale(operation: Operation, stale: TupletError, nowMs: number): void {
    if (operation.failures > 0) this.#backOff(operation, stale, nowMs);
    else {
      operation.failures += 1;
      this.#resend(operation);
    }
  }

  /** Replaces a stale map at the last moment, because each new space makes it stale again. */
  #resend(operation: Operation): void {
    if (operation.lastError?.reason !== staleReason) {
      this.#parts.sender.again(operation);
      return;
    }
    this.#refresh(operation, () => {
      // The name may now belong to another space.
      operation.partition = undefined;
      this.#parts.sender.again(operation);
    });
  }

  /** Looks up the operation's space, then calls `next` unless the operation has timed out. */
  #refresh(operation: Operation, next: () => void): void {
    operation.stage = 'refreshing';
    operation.space.refresh((error) => {
      if (operation.stage !== 'refreshing') return;
      if (error === undefined) next();
      else if (error.retryable) {
        operation.lastError = error;
        this.#backOff(operation, error, this.#parts.clock.nowMs());
      } else this.#giveUp(operation, error);
    });
  }

  /** Continues an operation after a pause, or when its space is known. */
  again(operation: Operation): void {
    const place = (): void => {
      this.#parts.lanes.place(operation);
      this.#parts.wantFlush();
    };
    if (operation.sends > 0) this.#resend(operation);
    else if (operation.space.isKnown === false) this.#refresh(operation, place);
    else place();
  }

  /** The connection of the operation's latest call broke. */
  lost(operation: Operation, error: TupletError): void {
    operation.callId = 0;
    if (operation.stage !== 'sent') return;
    operation.lastError = error;
    // Only a definite CONNECTION_LOST proves that the call was never sent.
    const wasSent = !error.definite || error.reason !== 'CONNECTION_LOST';
    if (wasSent) operation.mayHaveActed = operation.kind.acts;
    if (!error.retryable) this.#giveUp(operation, error);
    else if (operation.kind.handsOver && operation.mayHaveActed) this.#takeAgain(operation, 0);
    else this.#parts.sender.again(operation);
  }

  /**
   * Fails writes without a session that have waited too long for a connection. They may have been
   * written, and their partition may no longer know it.
   */
  leaveForgotten(nowMs: number): void {
    for (const { due } of this.#parts.lanes.all) {
      if (due.size === 0) continue;
      for (const operation of due.items()) {
        const { requestId, stage, mayHaveActed, firstSentMs, lastError } = operation;
        if (requestId === undefined || stage !== 'due' || !mayHaveActed) continue;
        const sinceMs = nowMs - firstSentMs;
        if (sinceMs > aloneRepeatMs)
          this.fail(operation, reasons.timedOut(false, Math.round(sinceMs), lastError));
      }
    }
  }

  /** The lane cannot send anything. Fails all operations that wait in it. */
  reject(lane: Lane, error: TupletError): void {
    for (const operation of lane.queue.items()) {
      if (operation.stage === 'queued') this.#giveUp(operation, error);
    }
  }

  // Sessions

  /**
   * The lease of a session is over by this client's clock, but the server may still know it (S4).
   * Receipts, and changes without an answer, stay in the session until a server answers. All other
   * operations leave it, as if it had ended.
   */
  lapsed(operations: readonly Operation[]): void {
    const left = operations.filter((operation) => {
      if (operation.stage === 'unconfirmed') return false;
      return operation.kind.handsOver || !mayAct(operation);
    });
    this.ended(left, undefined);
  }

  /**
   * Handles the end of a session (S4). A take that has returned no tuples continues in the next
   * session. Tuples that the old session took for it return to the space, and late answers are
   * ignored (K1). A change also continues if it certainly had no effect. All other operations fail.
   */
  ended(operations: readonly Operation[], cause: TupletError | undefined): void {
    for (const operation of operations) operation.mayHaveActed = mayAct(operation);
    this.#resume(operations, cause);
    for (const operation of operations) {
      // Skip operations that continue in the next session, and those that have ended during this
      // loop.
      if (operation.session === undefined || operation.stage === 'settled') continue;
      const expired = reasons.sessionExpired(isSurelyUndone(operation), cause);
      this.fail(operation, operation.cancelError?.asIndefinite() ?? expired);
    }
  }

  /**
   * Moves the operations that can safely start again out of the session. They wait for the next
   * one.
   */
  #resume(operations: readonly Operation[], cause: TupletError | undefined): void {
    if (!this.#parts.isOpen()) return;
    const resume = operations.filter(canResume);
    for (const operation of resume) {
      this.#giveBack(operation);
      this.#leaveSession(operation, cause);
    }
    // All operations of a session are in the same lane. They are older than those in its queue, so
    // they go first.
    this.#parts.lanes.putBack(resume);
  }

  /**
   * Resets the operation as if it had never been sent. Its timeout continues. It still stores
   * whether it may have had an effect before.
   */
  #leaveSession(operation: Operation, cause: TupletError | undefined): void {
    if (operation.callId !== 0) operation.link?.forget(operation.callId);
    if (mayAct(operation)) operation.actedBefore = true;
    operation.lane?.open.delete(operation.number);
    operation.session?.leave(operation.sequence);
    operation.session = undefined;
    operation.sequence = 0;
    operation.sends = 0;
    operation.callId = 0;
    operation.mayHaveActed = false;
    operation.lastError = cause ?? operation.lastError;
  }

  // Cancellations and deadlines

  /**
   * Cancels the operation. `errorOf` creates its error. The argument says whether it is definite.
   */
  cancel(operation: Operation, errorOf: (definite: boolean) => TupletError): void {
    const { stage } = operation;
    if (operation.lane === undefined || operation.cancelError !== undefined) return;
    if (stage === 'settled' || stage === 'unconfirmed') return;
    if (operation.kind.handsOver && mayAct(operation)) {
      this.#beginCancel(operation, errorOf(!operation.actedBefore));
      return;
    }
    if (stage === 'sent' && operation.kind.canWait) this.#parts.sender.endCall(operation);
    this.fail(operation, errorOf(isSurelyUndone(operation)));
  }

  /** The operation has timed out. */
  late(operation: Operation): void {
    const { kind, timeoutMs, lastError = operation.lane?.openError } = operation;
    if (operation.cancelError !== undefined) {
      operation.mayHaveActed = true;
      const { cancelError } = operation;
      const isClosing = !this.#parts.isOpen();
      this.fail(
        operation,
        isClosing ? reasons.closedWhileWaiting(false) : reasons.outcomeUnknown(cancelError),
      );
    } else if (kind.handsOver && mayAct(operation)) {
      this.#beginCancel(operation, reasons.timedOut(!operation.actedBefore, timeoutMs, lastError));
    } else {
      const { sender } = this.#parts;
      if (operation.stage === 'sent' && kind.canWait) sender.endCall(operation);
      this.fail(operation, reasons.timedOut(isSurelyUndone(operation), timeoutMs, lastError));
    }
  }

  #beginCancel(operation: Operation, error: TupletError): void {
    const { clock, alarm, sender } = this.#parts;
    const nowMs = clock.nowMs();
    operation.cancelError = error;
    const graceMs = operation.session?.leaseMs ?? limits.sessionLeaseMsDefault;
    operation.deadlineMs = nowMs + graceMs;
    alarm.by(operation.deadlineMs, nowMs);
    sender.endCall(operation);
  }

  // The end of an operation

  /** Fails an operation. The program gets the error, unless it already has the tuples. */
  fail(operation: Operation, error: TupletError): void {
    const { stage } = operation;
    this.settle(operation);
    if (stage === 'unconfirmed') operation.unconfirmed(operation.unreceived);
    else operation.fail(error);
  }

  /** Closes the operation, so that the low watermark can pass its sequence number. */
  settle(operation: Operation): void {
    const { lanes } = this.#parts;
    const { lane, session } = operation;
    if (operation.sends === 0) {
      lanes.dequeued(operation);
      lane?.unplaced.delete(operation.number);
    }
    operation.stage = 'settled';
    lane?.open.delete(operation.number);
    if (operation.callId !== 0) operation.link?.forget(operation.callId);
    operation.callId = 0;
    if (!this.#giveBack(operation)) session?.leave(operation.sequence);
    const hasRoomForOthers = (lane?.queue.size ?? 0) > 0;
    if (session?.retiring || hasRoomForOthers || !this.#parts.isOpen()) this.#parts.wantFlush();
  }
}
