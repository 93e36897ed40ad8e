/** Converts errors of gRPC to `TupletError`, and decides which of them mean a lost connection. */
import { type StatusObject, status } from '@grpc/grpc-js';
import { decodeStatus, STATUS_TRAILER } from '@tuplet/proto';
import { errorFor, type TupletError } from '../base/error.ts';
import { errorOf } from '../engine/server-errors.ts';

/** The codes that gRPC itself reports if a connection cannot be opened or breaks. */
const brokenCodes: ReadonlySet<number> = new Set([
  status.UNAVAILABLE,
  status.CANCELLED,
  status.INTERNAL,
  status.UNKNOWN,
  status.RESOURCE_EXHAUSTED,
]);

/**
 * Converts the error of a gRPC call. Errors of Tuplet servers have a reason. Any other error comes
 * from gRPC, a proxy or another service, so the connection counts as lost.
 */
export function errorOfStatus(error: StatusObject): TupletError {
  const trailer = error.metadata.get(STATUS_TRAILER)[0];
  const failure = typeof trailer === 'object' ? decodeStatus(trailer) : undefined;
  if (failure !== undefined && failure.reasonText !== '') return errorOf(failure);
  const details = readable(error.details || `${error.code} ${status[error.code]}`);
  if (error.code === status.DEADLINE_EXCEEDED) return errorFor('DEADLINE', details);
  const message = brokenCodes.has(error.code) ? details : `another service answered: ${details}`;
  const lost = errorFor('CONNECTION_LOST', message);
  // With this message, grpc-js never sent the call.
  return /^No connection established/.test(error.details) ? lost.asDefinite() : lost;
}

/** Replaces the texts in which grpc-js reports the state of its connections. */
function readable(details: string): string {
  if (/^Deadline exceeded/.test(details)) return 'no server answered in time';
  const [, reason = details] =
    /Last error: (?:Error: )?([\s\S]*?)\s*\.? Resolution note/.exec(details) ?? [];
  // Remove the numbers and the line of source code that OpenSSL adds.
  return /:SSL routines:[^:]*:([^:]+)/.exec(reason)?.[1] ?? reason;
}

/** The server has ended the stream normally. */
export function streamEnded(): TupletError {
  return errorFor('CONNECTION_LOST', 'the server ended the stream');
}
