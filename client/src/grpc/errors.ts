/** Converts errors of gRPC to `TupletError`, and decides which of them mean a lost connection. */
import { Metadata, type ServiceError, type StatusObject, status } from '@grpc/grpc-js';
import { decodeStatus, STATUS_TRAILER } from '@tuplet/proto';
import { errorOf, olderServer } from '../engine/status.ts';
import { TupletError } from '../error.ts';

/** The codes that gRPC itself reports if a connection cannot be opened or breaks. */
const brokenCodes: ReadonlySet<number> = new Set([
  status.UNAVAILABLE,
  status.CANCELLED,
  status.INTERNAL,
  status.UNKNOWN,
  status.RESOURCE_EXHAUSTED,
]);

/**
 * An older server's answer to a method that it lacks. Lists only newer methods: a service that
 * lacks the old ones is not Tuplet.
 */
const unknownMethod =
  /does not implement the method \/tuplet\.v1\.(AdminService\/SnapshotCluster|HistoryService|WorkerService)/;

function isServiceError(error: unknown): error is ServiceError {
  if (typeof error !== 'object' || error === null) return false;
  return 'code' in error && 'metadata' in error && error.metadata instanceof Metadata;
}

/**
 * Converts the error of a gRPC call. Errors of Tuplet servers have a reason. Any other error comes
 * from gRPC, a proxy or another service, so the connection counts as lost.
 */
export function errorOfCall(error: unknown): TupletError {
  if (!isServiceError(error)) return TupletError.from(error);
  const trailer = error.metadata.get(STATUS_TRAILER)[0];
  const failure = typeof trailer === 'object' ? decodeStatus(trailer) : undefined;
  if (failure !== undefined && failure.reasonText !== '') return errorOf(failure);
  const details = readable(error.details === '' ? error.message : error.details);
  if (unknownMethod.test(details)) return olderServer(details);
  const isLate = error.code === status.DEADLINE_EXCEEDED;
  const isForeign = !isLate && !brokenCodes.has(error.code);
  // Do not set the original error as `cause`. It would only print a long stack of grpc-js.
  return new TupletError({
    reason: isLate ? 'DEADLINE' : 'CONNECTION_LOST',
    code: isLate ? 'DEADLINE_EXCEEDED' : 'UNAVAILABLE',
    // With this message, grpc-js never sent the call.
    definite: /^No connection established/.test(error.details),
    retryable: true,
    message: isForeign ? `another service answered: ${details}` : details,
  });
}

/** Replaces the texts in which grpc-js reports the state of its connections. */
function readable(details: string): string {
  if (/^Deadline exceeded/.test(details)) return 'no server answered in time';
  const [, reason = details] =
    /Last error: (?:Error: )?([\s\S]*?)\s*\.? Resolution note/.exec(details) ?? [];
  // Remove the numbers and the line of source code that OpenSSL adds.
  return /:SSL routines:[^:]*:([^:]+)/.exec(reason)?.[1] ?? reason;
}

/** Converts the status of a failed call to an error. */
export function errorOfStatus(ended: StatusObject): TupletError {
  const message = `${ended.code} ${status[ended.code]}: ${ended.details}`;
  return errorOfCall(Object.assign(new Error(message), ended));
}

/** The server has ended the stream normally. */
export function streamEnded(): TupletError {
  return new TupletError({
    reason: 'CONNECTION_LOST',
    code: 'UNAVAILABLE',
    definite: false,
    retryable: true,
    message: 'the server ended the stream',
  });
}
