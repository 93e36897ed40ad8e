/** Converts the errors of servers to TupletErrors (semantics §10). */
import { errorRow, type ReceivedFailure } from '@tuplet/proto';
import { type Code, codeOf, errorFor, type Reason, TupletError } from '../base/error.ts';

/**
 * Errors with these codes prove that nothing has happened. Used for reasons that are not in
 * errors.json.
 */
const definiteCodes: ReadonlySet<Code> = new Set<Code>([
  'INVALID_ARGUMENT',
  'NOT_FOUND',
  'ALREADY_EXISTS',
  'PERMISSION_DENIED',
  'RESOURCE_EXHAUSTED',
  'FAILED_PRECONDITION',
  'ABORTED',
  'OUT_OF_RANGE',
  'UNIMPLEMENTED',
  'UNAUTHENTICATED',
]);

/** Interprets an error without a Tuplet reason. It comes from a proxy or from gRPC itself. */
function infoOfCode(code: Code): { readonly definite: boolean; readonly retryable: boolean } {
  return {
    definite: definiteCodes.has(code),
    retryable: code === 'UNAVAILABLE' || code === 'RESOURCE_EXHAUSTED',
  };
}

/**
 * Converts a status to an error. Uses the reason's row in errors.json, or the status code if there
 * is none.
 */
export function errorOf(failure: ReceivedFailure): TupletError {
  const { reason, reasonText, message, metadata, retryAfterMs } = failure;
  // Only a server that is older than this SDK does not know a part of its requests.
  if (reason === 'UNKNOWN_FIELD' || reason === 'ENUM_UNKNOWN') return olderServer(message);
  const code = codeOf(failure.code);
  const info = reason === undefined ? infoOfCode(code) : errorRow(reason);
  const place = metadata.get('place');
  return new TupletError({
    reason: reasonText === '' ? code : (reasonText as Reason),
    code,
    message,
    definite: info.definite,
    retryable: info.retryable,
    field: metadata.get('field'),
    retryAfterMs,
    place: place === undefined ? undefined : Buffer.from(place, 'base64'),
  });
}

/** The server is too old for a call or an option. `why` is its own message. */
function olderServer(why: string): TupletError {
  const message = `the server is older than this program and does not know this call or an option of it: upgrade all servers, then run \`tuplet cluster upgrade\` (${why})`;
  return errorFor('NEEDS_UPGRADE', message);
}
