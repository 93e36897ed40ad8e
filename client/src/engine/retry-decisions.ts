/**
 * Decides what follows each answer, error, timeout and cancellation: the operation ends, is sent again, or
 * starts again with a new identity. Only this file ends operations, each exactly once.
 */
import { DecodeError, malformed, readStatus } from '@tuplet/proto';
import type { ReplyResponse } from '@tuplet/proto/contract';
import { errorFor, TupletError } from '../base/error.ts';
import { backOffMs } from './back-off.ts';
import {
  answerUnreadable,
  closedWhileWaiting,
  sessionExpired,
  takeUnconfirmed,
  timedOut,
} from './client-errors.ts';
import type { EngineEnvironment } from './environment.ts';
import type { Operation } from './operation.ts';
import { errorOf } from './server-errors.ts';
import { isSessionOver } from './session.ts';
import { SharedCall, type SharedCallHost } from './shared-call.ts';

/** Even an idle client tells the partitions to drop results of this many bytes (thresholds.md). */
const largeResultBytes = 16_384;
/** A call can wait for days, so its count of consecutive failures starts again after this many ms without one. */
const failureGapMsMax = 60_000;

/** A partition stores these errors as the result of a change. So they also hold for its earlier attempts. */
const storedReasons: ReadonlySet<string> = new Set([
  'CONFLICT',
  'CONDITION_FAILED',
  'MUST_WAIT',
  'KEY_EXISTS',
  'ROUTE_CHANGES',
  'FIELD_MISMATCH',
  'INCREMENT_OVERFLOW',
  'TUPLE_TOO_LARGE',
]);

interface OutcomesHost extends EngineEnvironment {
  /** Whether the client is closing. */
  isClosing(): boolean;
  /** Requests a flush at the end of the turn. */
  wake(): void;
}

export class Outcomes implements SharedCallHost {
  readonly #host: OutcomesHost;

  constructor(host: OutcomesHost) {
    this.#host = host;
  }

  // Time

  /** Starts the timeout of a new operation, and queues it after the pause. */
  begin(operation: Operation, pauseMs = 0): void {
    const nowMs = this.#host.clock.nowMs();
    operation.waitEndMs = nowMs + operation.waitMs;
    operation.deadlineMs = nowMs + pauseMs + operation.timeoutMs;
    if (pauseMs > 0) operation.retryAtMs = nowMs + pauseMs;
    this.#setTimer(operation, nowMs);
    if (pauseMs === 0) this.#resume(operation);
  }

  #pause(operation: Operation, untilMs: number): void {
    if (operation.stage === 'ended') return;
    operation.stage = 'paused';
    operation.retryAtMs = untilMs;
    this.#setTimer(operation, this.#host.clock.nowMs());
  }

  #setTimer(operation: Operation, nowMs: number): void {
    const { stage, deadlineMs, retryAtMs } = operation;
    const atMs = stage === 'paused' ? Math.min(deadlineMs, retryAtMs) : deadlineMs;
    operation.cancelTimer?.();
    if (stage === 'ended' || atMs === Number.POSITIVE_INFINITY) return;
    const delayMs = Math.max(0, atMs - nowMs);
    operation.cancelTimer = this.#host.clock.after(delayMs, () => this.#checkTime(operation));
  }

  #checkTime(operation: Operation): void {
    const nowMs = this.#host.clock.nowMs();
    if (operation.deadlineMs <= nowMs) this.#timeOut(operation);
    else if (operation.stage === 'paused' && operation.retryAtMs <= nowMs) this.#resume(operation);
    this.#setTimer(operation, nowMs);
  }

  /** Queues an operation. A stale map is replaced only now, because each new space makes it stale again. */
  #resume(operation: Operation): void {
    const { space, lane, lastError } = operation;
    if (space === undefined || (space.isKnown !== false && lastError?.reason !== 'STALE_MAP')) {
      lane?.enqueue(operation);
      return;
    }
    operation.stage = 'refreshing';
    // The name may now belong to another space.
    operation.partition = undefined;
    space.refresh((error) => {
      if (operation.stage !== 'refreshing') return;
      // A later timeout must not name the stale map as its cause.
      operation.lastError = undefined;
      if (error === undefined) lane?.enqueue(operation);
      else this.#rejected(operation, error.asDefinite());
    });
  }

  // Answers

  answered(operation: Operation, response: ReplyResponse | null, messageBytes: number): void {
    const { session, cancelError } = operation;
    const isTake = response?.kind === 'take';
    const found = isTake ? response.value.found : [];
    operation.stage = 'paused';
    if (cancelError !== undefined && isTake && found.length === 0) {
      this.fail(operation, cancelError);
      return;
    }
    if (found.length > 0 && !operation.accepts()) {
      // K3: without a receipt, the tuples return.
      operation.mayHaveActed = true;
      this.giveUp(operation, TupletError.cancelled(undefined));
      return;
    }
    const error = read(operation, response);
    // With this error, the server confirms that the take has got no tuple.
    if (operation.effect === 'takes' && error?.reason === 'CANCELLED') {
      this.fail(operation, cancelError ?? TupletError.cancelled(undefined));
      return;
    }
    if (error !== undefined) {
      this.#rejected(operation, error);
      return;
    }
    if (found.length > 0) {
      operation.stage = 'unconfirmed';
      operation.unreceived = found.map(({ tupleId }) => tupleId);
      operation.cancelTimer?.();
      session?.handedOut(
        operation,
        this.#host.clock.nowMs(),
        isTake && response.value.confirmsReceipt,
      );
    } else {
      if (session && !isTake && messageBytes >= largeResultBytes) session.hasLargeResult = true;
      this.end(operation);
    }
    operation.succeed();
  }

  // Members of shared calls

  succeed(member: Operation): void {
    if (member.stage === 'ended') return;
    this.end(member);
    member.succeed();
  }

  detach(member: Operation): void {
    if (member.stage === 'ended') return;
    member.stage = 'paused';
    member.sharedCall = undefined;
    member.partition = undefined;
    if (member.cancelError !== undefined) this.giveUp(member, member.cancelError);
  }

  sendAlone(member: Operation): void {
    if (member.stage !== 'ended') member.lane?.enqueue(member);
  }

  /** The other members continue alone, unless a write may already have had an effect. */
  #cancelMember(
    member: Operation,
    call: SharedCall,
    toError: (definite: boolean) => TupletError,
  ): void {
    if (member.effect === 'takes' || call.isUndone) {
      member.cancelError = toError(true);
      member.cancelTimer?.();
      member.deadlineMs = Number.POSITIVE_INFINITY;
      this.cancel(call, toError);
    } else {
      this.fail(member, toError(false));
      if (!call.removeMember()) this.cancel(call, toError);
    }
  }

  // Errors

  #rejected(operation: Operation, error: TupletError): void {
    const { effect, session } = operation;
    const { reason, retryAfterMs = 0 } = error;
    const { clock, random } = this.#host;
    // The take has got a tuple, but the answer was lost, and the claim has timed out since then.
    const isClosedTake = effect === 'takes' && reason === 'CLOSED_OPERATION';
    // With TUPLE_BUSY, the server has already waited.
    const isTransient = isClosedTake || (error.retryable && reason !== 'TUPLE_BUSY');
    operation.mayHaveActed ||= !error.definite || isClosedTake;
    // There may be room for some members of a shared call, so each one retries alone.
    const membersRetryAlone =
      operation instanceof SharedCall && !operation.mayAct && reason !== 'STALE_MAP';
    const isRetryable = isTransient && !membersRetryAlone;
    operation.lastError = error;
    this.#forgetOldFailures(operation);
    const { mapEpoch = 0 } = operation.space?.reference ?? {};
    // Each split or merge makes the map stale again, although the last refresh has worked.
    if (reason === 'STALE_MAP' && mapEpoch > operation.staleEpoch) {
      operation.staleEpoch = mapEpoch;
      operation.failures = 0;
    }
    operation.failures += 1;
    if (isRetryable) this.#host.warnOfRetries?.(operation.failures, error);
    const retryAtMs = clock.nowMs() + Math.max(retryAfterMs, backOffMs(operation.failures, random));
    if (session !== undefined && isSessionOver(error)) session.end(error);
    else if (!isRetryable) this.giveUp(operation, error);
    else if (operation.cancelError !== undefined) this.giveUp(operation, operation.cancelError);
    else if (effect === 'takes' && operation.mayAct) this.#takeAgain(operation, retryAtMs);
    // After a second failure it pauses, because nodes can have different maps.
    else if (reason === 'STALE_MAP' && operation.failures === 1) this.#resume(operation);
    else this.#pause(operation, retryAtMs);
  }

  #forgetOldFailures(operation: Operation): void {
    const nowMs = this.#host.clock.nowMs();
    if (nowMs - operation.failedMs > failureGapMsMax)
      [operation.failures, operation.losses] = [0, 0];
    operation.failedMs = nowMs;
  }

  /** The link of an operation has broken. */
  lost(operation: Operation, error: TupletError): void {
    if (operation.stage !== 'sent') return;
    operation.stage = 'paused';
    operation.lastError = error;
    this.#forgetOldFailures(operation);
    operation.losses += 1;
    if (error.retryable) this.#host.warnOfRetries?.(operation.losses, error);
    // Only a definite CONNECTION_LOST proves that the call was never sent.
    operation.mayHaveActed ||= !error.definite || error.reason !== 'CONNECTION_LOST';
    if (!error.retryable) this.giveUp(operation, error);
    else if (operation.cancelError !== undefined) this.giveUp(operation, operation.cancelError);
    else if (operation.effect === 'takes' && operation.mayAct) this.#takeAgain(operation, 0);
    else operation.lane?.enqueue(operation);
  }

  /**
   * K3: a take that got no answer may have taken tuples. They return to the space, and then the take
   * starts again as a new operation. If it started earlier, it could get a newer tuple than the one that
   * returns. A take that waits for a tuple of any partition does not wait for that, because a single
   * partition without a leader would delay it.
   */
  #takeAgain(operation: Operation, retryAtMs: number): void {
    const isPinned = operation.space?.partitionOf(operation.request) !== 0;
    const waitsForReturn = isPinned || operation.waitEndMs <= this.#host.clock.nowMs();
    reset(operation, waitsForReturn ? () => this.#pause(operation, retryAtMs) : undefined);
    this.#pause(operation, waitsForReturn ? Number.POSITIVE_INFINITY : retryAtMs);
  }

  /**
   * S4: the session of these operations cannot be used any more. A take without tuples continues in the
   * next session, and so does a change that certainly had no effect. All others fail.
   */
  evict(operations: readonly Operation[], cause?: TupletError): void {
    const canContinue = ({ stage, cancelError, effect, mayAct }: Operation): boolean =>
      stage !== 'unconfirmed' && cancelError === undefined && (effect === 'takes' || !mayAct);
    const continuing = this.#host.isClosing() ? [] : operations.filter(canContinue);
    for (const operation of continuing) reset(operation);
    continuing[0]?.lane?.enqueueFirst(continuing);
    for (const operation of operations.filter(({ isOpen }) => isOpen))
      this.giveUp(operation, operation.cancelError ?? sessionExpired(operation.isUndone, cause));
    this.#host.wake();
  }

  // Cancellations

  /**
   * Fails an operation at once, unless it is a take that was sent. Then the server's answer decides:
   * "cancelled" or the tuple.
   */
  cancel(operation: Operation, toError: (definite: boolean) => TupletError): void {
    const { stage, effect, link, session, waitMs, sharedCall } = operation;
    if (stage === 'ended' || stage === 'unconfirmed' || operation.cancelError !== undefined) return;
    if (sharedCall !== undefined) {
      this.#cancelMember(operation, sharedCall, toError);
      return;
    }
    if (waitMs > 0 || effect === 'takes' || effect === 'reads') link?.endCall(operation);
    if (effect !== 'takes' || stage !== 'sent' || session === undefined) {
      this.fail(operation, toError(operation.isUndone));
      return;
    }
    const nowMs = this.#host.clock.nowMs();
    operation.cancelError = toError(!operation.actedBefore);
    operation.deadlineMs = nowMs + session.leaseMs;
    this.#setTimer(operation, nowMs);
  }

  #timeOut(operation: Operation): void {
    const { timeoutMs, cancelError, lane, sharedCall } = operation;
    const { lastError = lane?.opening?.lastError } = sharedCall ?? operation;
    const unknown =
      'cancelled, but the server did not confirm in time whether a tuple was taken; if so, it returns to the space';
    if (cancelError === undefined)
      this.cancel(operation, (definite) => timedOut(definite, timeoutMs, lastError));
    else if (this.#host.isClosing()) this.fail(operation, closedWhileWaiting(false));
    else this.fail(operation, errorFor('OUTCOME_UNKNOWN', unknown, { cause: cancelError }));
  }

  // The end

  /** Like `fail`, but the error is definite only if no attempt can have had an effect. */
  giveUp(operation: Operation, error: TupletError): void {
    const isUndone = operation.isUndone || (error.definite && storedReasons.has(error.reason));
    if (isUndone) this.fail(operation, error.asDefinite());
    else if (error === operation.cancelError) this.fail(operation, takeUnconfirmed(error));
    else this.fail(operation, error.asIndefinite());
  }

  /** The program gets the error, unless it already has the tuples. */
  fail(operation: Operation, error: TupletError): void {
    const { stage } = operation;
    if (stage === 'ended') return;
    this.end(operation);
    if (stage === 'unconfirmed') operation.unconfirmed(operation.unreceived);
    else operation.fail(error);
  }

  end(operation: Operation): void {
    operation.cancelTimer?.();
    operation.lane?.remove(operation);
    if (this.#host.isClosing()) this.#host.wake();
  }
}

/** Gives a response to its operation. Returns the error in it, if any. */
function read(operation: Operation, response: ReplyResponse | null): TupletError | undefined {
  try {
    if (response?.kind === 'error') return errorOf(readStatus(response.value));
    const { kind } = operation.request;
    if (response?.kind !== kind)
      throw malformed(`this SDK does not understand the reply to ${kind}`);
    operation.read(response.value);
    return undefined;
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
    return answerUnreadable(error);
  }
}

/** Lets an operation start again with a new identity. For `returned`, see `Session.leave`. */
function reset(operation: Operation, returned?: () => void): void {
  operation.lane?.close(operation, returned);
  operation.actedBefore ||= operation.mayAct;
  operation.mayHaveActed = false;
  operation.session = undefined;
}
