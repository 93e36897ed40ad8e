/** How the checks of requests reject one. */
import type { ErrorReason } from '@tuplet/proto';
import { type Failure, invalid } from '../../node/router/failure.ts';

/** Thrown for a request with an invalid field, and caught where calls start. */
export class RejectedError extends Error {
  override readonly name = 'RejectedError';
  readonly failure: Failure;
  constructor(failure: Failure) {
    super(failure.message);
    this.failure = failure;
  }
}

/** Throws RejectedError for an invalid argument. */
export function reject(reason: ErrorReason, field: string, message: string, limit?: number): never {
  throw new RejectedError(invalid(reason, field, message, limit));
}
