/** The errors that the client itself creates. */
import { type Code, messageOf, type Reason, TupletError } from '../error.ts';

function make(
  reason: Reason,
  code: Code,
  message: string,
  info: { definite: boolean; retryable: boolean; cause?: unknown },
): TupletError {
  return new TupletError({ reason, code, message, ...info });
}

/** The program has aborted the call. `definite`: it had no effect and never will. */
export function cancelled(definite: boolean, cause: unknown): TupletError {
  const message = definite
    ? 'cancelled by the caller'
    : 'cancelled by the caller after the call was sent; the operation may have happened';
  return make('CANCELLED', 'CANCELLED', message, { definite, retryable: false, cause });
}

export function timedOut(definite: boolean, timeoutMs: number, cause: unknown): TupletError {
  const message = definite
    ? `timed out after ${timeoutMs} ms; the operation did not happen`
    : `no answer within ${timeoutMs} ms; the operation may have happened`;
  // Show the reason of the last attempt, such as a full disk: the caller can fix that.
  const why = cause instanceof TupletError ? ` (${cause.reason}: ${cause.message})` : '';
  return make('DEADLINE', 'DEADLINE_EXCEEDED', message + why, { definite, retryable: true, cause });
}

/**
 * The client does not know whether a cancelled take has got a tuple. If so, the tuple returns to
 * the space.
 */
export function outcomeUnknown(cause: unknown): TupletError {
  const message =
    'cancelled, but the server did not confirm in time whether a tuple was taken; if so, it returns to the space';
  return make('OUTCOME_UNKNOWN', 'UNAVAILABLE', message, {
    definite: false,
    retryable: true,
    cause,
  });
}

/** The session has ended before the call was answered. */
export function sessionExpired(definite: boolean, cause?: unknown): TupletError {
  const message = `the session ended before the call was answered; ${definite ? 'the operation did not happen' : 'the operation may have happened'}`;
  return make('SESSION_EXPIRED', 'FAILED_PRECONDITION', message, {
    definite,
    retryable: true,
    cause,
  });
}

/** `cause`: the error TUPLE_CANCELLED if the tuple was cancelled. */
export function claimLost(
  message = 'the claim has ended: it was already settled, its tuple was cancelled, it timed out, or its session ended',
  cause?: TupletError,
): TupletError {
  const info = { definite: true, retryable: false, cause };
  return make('CLAIM_LOST', 'FAILED_PRECONDITION', message, info);
}

/** `claim.take` has found no tuple in time. `isBusy`: other claims have one. */
export function noneJoined(template: string, isBusy: boolean, waitMs: number): TupletError {
  const info = { definite: true, retryable: isBusy };
  const message = isBusy
    ? `other claims have had all tuples that match ${template} for ${Math.round(waitMs)} ms`
    : `no tuple matches ${template}; waited ${Math.round(waitMs)} ms`;
  return isBusy
    ? make('TUPLE_BUSY', 'ABORTED', message, info)
    : make('TUPLE_MISSING', 'NOT_FOUND', message, info);
}

const uncertain = { definite: true, retryable: false } as const;

/** A worker has the only tuple that matches. */
export function hasAlready(): TupletError {
  const message =
    'this job or transaction already has the tuple: take or update it only once, and use other templates for other tuples';
  return make('REQUEST_INVALID', 'INVALID_ARGUMENT', message, uncertain);
}

/** A retry skips finished steps, and would then not change the tuple. */
export function inStep(): TupletError {
  const message =
    'a step cannot take or update tuples, because a retry skips it: call claim.take and claim.update outside of steps';
  return make('REQUEST_INVALID', 'INVALID_ARGUMENT', message, uncertain);
}

/** A handler has ended while `claim.update` or `claim.take` was still running. */
export function changeRuns(): TupletError {
  const message =
    'claim.update or claim.take is still running: wait for it before the function returns';
  return make('CHANGE_FAILED', 'ABORTED', message, uncertain);
}

/** A worker has caught the error of a change, but made others. */
export function changeFailed(cause: unknown): TupletError {
  const message = `a change of another tuple has failed, and it is not clear whether the others should remain: ${messageOf(cause)}; let the error end the function, or call claim.undo() to take all of them back`;
  return make('CHANGE_FAILED', 'ABORTED', message, { ...uncertain, cause });
}

/** A handler has used the name of a step twice. The second step would get the result of the first. */
export function stepRepeated(name: string): TupletError {
  const message = `this handler has already run step ${JSON.stringify(name)}: give each step its own name, for example with the id of its item`;
  return make('REQUEST_INVALID', 'INVALID_ARGUMENT', message, { definite: true, retryable: false });
}

/** A handler has begun step `name` although step `before` has failed. */
export function stepBlocked(name: string, before: string, cause: unknown): TupletError {
  const [step, other] = [JSON.stringify(name), JSON.stringify(before)];
  const message = `step ${step} cannot begin, because step ${other} has failed and will be repeated: ${messageOf(cause)}; to continue without ${other}, let its function return the failure instead of throwing it`;
  return make('STEP_FAILED', 'ABORTED', message, { definite: true, retryable: true, cause });
}

/** A worker no longer waits for a handler whose claim was lost. */
export function handlerHangs(): TupletError {
  return claimLost(
    'the claim has ended, but its handler still runs, so the worker no longer waits for it; pass claim.signal to the calls in the handler, so that they stop in time',
  );
}

/** A worker cannot end its handlers, so the process should end. */
export function tooManyHang(count: number): TupletError {
  return claimLost(
    `${count} handlers still run although their claims have ended, so the worker has stopped; restart the process`,
  );
}

/** The client was closed, or is closing. */
export function clientClosed(definite: boolean): TupletError {
  const message =
    'the client was closed before this call had ended; call close() after the last call';
  return make('CLIENT_CLOSED', 'FAILED_PRECONDITION', message, { definite, retryable: false });
}

/** The client was closed while the call waited for a tuple. */
export function closedWhileWaiting(definite: boolean): TupletError {
  const message =
    'the client was closed while this call waited; to handle tuples until then, use a worker';
  return make('CLIENT_CLOSED', 'FAILED_PRECONDITION', message, { definite, retryable: false });
}

/** Too many calls are waiting in this client. */
export function clientBusy(message: string): TupletError {
  return make('TOO_MANY_IN_FLIGHT', 'RESOURCE_EXHAUSTED', message, {
    definite: true,
    retryable: true,
  });
}

/**
 * Too many server streams are open. Not retryable, because a notification that retries would hang
 * without an error.
 */
export function streamsFull(streamsMax: number): TupletError {
  const message = `this client already has ${streamsMax} open notify streams: end some, combine templates with t.union, or connect another client`;
  return make('TOO_MANY_IN_FLIGHT', 'RESOURCE_EXHAUSTED', message, {
    definite: true,
    retryable: false,
  });
}

/** The request does not fit into a batch. */
export function requestTooLarge(bytes: number, bytesMax: number): TupletError {
  const message = `request has ${bytes} bytes, limit ${bytesMax}`;
  return make('REQUEST_TOO_LARGE', 'INVALID_ARGUMENT', message, {
    definite: true,
    retryable: false,
  });
}

/** The server's answer is invalid. */
export function answerUnreadable(cause: unknown): TupletError {
  const message =
    'cannot read the answer; the operation may have happened, but tuples that it took return to the space';
  return make('ANSWER_UNREADABLE', 'INTERNAL', message, {
    definite: false,
    retryable: false,
    cause,
  });
}

/** One of the servers belongs to another cluster. */
export function otherCluster(): TupletError {
  const message = 'the server belongs to a different cluster than the one that this client uses';
  return make('CONNECTION_LOST', 'UNAVAILABLE', message, { definite: false, retryable: true });
}

/** The server has not answered a probe. */
export function silent(): TupletError {
  const message = 'the server does not answer';
  return make('CONNECTION_LOST', 'UNAVAILABLE', message, { definite: false, retryable: true });
}

/** The server has not accepted the results or the wait of a job that is ending. */
export function jobStopped(): TupletError {
  return new TupletError({
    reason: 'TUPLE_STOPPED',
    code: 'FAILED_PRECONDITION',
    definite: true,
    retryable: false,
    message: 'the job was stopped or has missed its deadline, so its work must not go on',
  });
}

/** A program has called `sleep` or `waitFor` where its job cannot leave the worker. */
export function cannotWait(why: string): TupletError {
  return new TupletError({
    reason: 'REQUEST_INVALID',
    code: 'INVALID_ARGUMENT',
    definite: true,
    retryable: false,
    message: `the job cannot wait, because ${why}`,
  });
}

export function tooLarge(count: number, max: number, unit: string): TupletError {
  const message = `a request can have at most ${max} ${unit}, got ${count}`;
  return make('REQUEST_TOO_LARGE', 'INVALID_ARGUMENT', message, {
    definite: true,
    retryable: false,
  });
}

export function endUnknown(): TupletError {
  const message = 'the claim has ended, probably by this call, whose first answer was lost';
  return make('OUTCOME_UNKNOWN', 'UNAVAILABLE', message, { definite: false, retryable: false });
}
