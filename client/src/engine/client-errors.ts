/** The errors that the client itself creates. */
import { errorFor, TupletError } from '../base/error.ts';

/** The program has aborted the call. `definite`: it had no effect and never will. */
export function cancelled(definite: boolean, cause: unknown): TupletError {
  const message = definite
    ? 'cancelled by the caller'
    : 'cancelled by the caller after the call was sent; the operation may have happened';
  return errorFor('CANCELLED', message, { definite, cause });
}

export function timedOut(definite: boolean, timeoutMs: number, cause: unknown): TupletError {
  const message = definite
    ? `timed out after ${timeoutMs} ms; the operation did not happen`
    : `no answer within ${timeoutMs} ms; the operation may have happened`;
  // Show the reason of the last attempt, such as a full disk: the caller can fix that.
  const why = cause instanceof TupletError ? ` (${cause.reason}: ${cause.message})` : '';
  return errorFor('DEADLINE', message + why, { definite, cause });
}

/** A take has ended with `error`, but no server has confirmed that it got no tuple. */
export function takeUnconfirmed(error: TupletError): TupletError {
  const end = { DEADLINE: 'timed out', CANCELLED: 'cancelled by the caller' }[
    error.reason as string
  ];
  const message = `${end ?? error.message}; if a tuple was taken meanwhile, it returns to the space`;
  return error.saying(message).asIndefinite();
}

/** The session has ended before the call was answered. */
export function sessionExpired(definite: boolean, cause?: unknown): TupletError {
  const message = `the session ended before the call was answered; ${definite ? 'the operation did not happen' : 'the operation may have happened'}`;
  return errorFor('SESSION_EXPIRED', message, { definite, retryable: true, cause });
}

/** `cause`: the error TUPLE_DELETED if the tuple was deleted. */
export function claimLost(
  message = 'the claim has ended: it was already settled, its tuple was deleted, it timed out, or its session ended',
  cause?: TupletError,
): TupletError {
  return errorFor('CLAIM_LOST', message, { cause });
}

/** The client was closed, or is closing. */
export function clientClosed(definite: boolean): TupletError {
  const message =
    'the client was closed before this call had ended; call close() after the last call';
  const code = 'FAILED_PRECONDITION';
  return new TupletError({ reason: 'CLIENT_CLOSED', code, message, definite, retryable: false });
}

/** The client was closed while the call waited for a tuple. */
export function closedWhileWaiting(definite: boolean): TupletError {
  const message =
    'the client was closed while this call waited; to handle tuples until then, use a worker';
  return clientClosed(definite).saying(message);
}

/** The server's answer is invalid. */
export function answerUnreadable(cause: unknown): TupletError {
  const message =
    'cannot read the answer; the operation may have happened, but tuples that it took return to the space';
  return errorFor('INTERNAL', message, { reason: 'ANSWER_UNREADABLE', cause });
}

/** The server has not accepted the results or the wait of a job that is ending. */
export function jobCancelled(): TupletError {
  const message = 'the job was cancelled or has missed its deadline, so its work must not go on';
  return errorFor('JOB_CANCELLED', message);
}

/** A program has called `sleep` or `waitFor` where its job cannot leave the worker. */
export function cannotWait(why: string): TupletError {
  return errorFor('REQUEST_INVALID', `the job cannot wait, because ${why}`);
}

export function tooLarge(count: number, max: number, unit: string): TupletError {
  const message = `a request can have at most ${max} ${unit}, got ${count}`;
  return errorFor('REQUEST_TOO_LARGE', message);
}
