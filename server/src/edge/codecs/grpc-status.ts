/** Converts failures to gRPC errors: a code, a message, and `google.rpc.Status` with details. */
import { Metadata, type StatusObject } from '@grpc/grpc-js';
import {
  type ErrorReason,
  encodeStatus,
  errorRow,
  ProblemError,
  STATUS_TRAILER,
  shortMessage,
  type Failure as WireFailure,
  statusOf as wireStatusOf,
} from '@tuplet/proto';
import type * as contract from '@tuplet/proto/contract';
import { rejectedArgument } from '../../node/calls/router/routing/routing.ts';
import type { Failure } from '../../schema/failure.ts';
import { encodePlace } from './check-codec.ts';
import { RejectedError } from './rejected.ts';

/**
 * Converts a failure to a `google.rpc.Status`, for replies of Exchange and for single writes of a
 * batch.
 */
export function statusOf(failure: Failure): contract.Status {
  return wireStatusOf(wireFailureOf(failure));
}

/** Converts a failure to the final status of a unary call or stream. */
export function grpcStatusOf(failure: Failure): StatusObject {
  const wire = wireFailureOf(failure);
  const metadata = new Metadata();
  metadata.set(STATUS_TRAILER, Buffer.from(encodeStatus(wire)));
  return { code: wireStatusOf(wire).code, details: wire.message, metadata };
}

/** Converts a failure to an Error that ends a grpc-js stream. */
export function grpcErrorOf(failure: Failure): Error & StatusObject {
  const status = grpcStatusOf(failure);
  return Object.assign(new Error(status.details), status);
}

/**
 * Converts any thrown error into a failure. A RejectedError keeps its reason. Any other error
 * becomes INTERNAL, without details for the caller (semantics 10.6).
 */
export function failureOf(error: unknown): Failure {
  if (error instanceof RejectedError) return error.failure;
  if (error instanceof ProblemError) return rejectedArgument(error.problem, '');
  return { reason: 'INTERNAL', message: 'the server failed to handle the call' };
}

/** Whether the caller made the mistake. Such errors are not logged. */
export function isRejection(error: unknown): boolean {
  return error instanceof RejectedError || error instanceof ProblemError;
}

/** Invalid arguments whose messages are clear without the name of the field. */
const clearReasons: ReadonlySet<ErrorReason> = new Set(['SPACE_NAME', 'ACCESS_INVALID']);

function wireFailureOf({
  reason,
  message,
  field,
  limit,
  partition,
  place,
  retryMs,
}: Failure): WireFailure {
  const metadata = new Map<string, string>();
  if (field !== undefined && field !== '') metadata.set('field', shortMessage(field));
  if (limit !== undefined) metadata.set('limit', String(limit));
  if (partition !== undefined) metadata.set('partition', String(partition));
  const encoded = encodePlace(place);
  if (encoded !== undefined) metadata.set('place', Buffer.from(encoded).toString('base64'));
  const isNamed = errorRow(reason).code === 'INVALID_ARGUMENT' && !clearReasons.has(reason);
  const text = isNamed && metadata.has('field') ? `${field}: ${message}` : message;
  const wire = { reason, message: shortMessage(text), metadata };
  return retryMs === undefined ? wire : { ...wire, retryAfterMs: retryMs };
}
