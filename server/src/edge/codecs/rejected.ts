/** How the checks of requests reject one. */
import { durationMsMax, type ErrorReason } from '@tuplet/proto';
import type * as contract from '@tuplet/proto/contract';
import { type Failure, invalid } from '../../schema/failure.ts';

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

/** Throws RejectedError if a number is above `max`. */
export function checkCount(field: string, count: number, max: number, unit = ''): void {
  if (count > max)
    reject('REQUEST_INVALID', field, `must be at most ${max}${unit}, got ${count}`, max);
}

type Range = readonly [min: number, max: number];

/** Throws RejectedError if the length of a list, a text or bytes is out of range. */
export function checkLength(
  field: string,
  length: number,
  range: Range,
  unit: string,
  reason: ErrorReason = 'REQUEST_INVALID',
): void {
  const [min, max] = range;
  if (length >= min && length <= max) return;
  const allowed = min === 0 ? `at most ${max}` : `${min} to ${max}`;
  reject(reason, field, `must have ${allowed} ${unit}, got ${length}`, max);
}

/** Like `checkLength`, but too much is REQUEST_TOO_LARGE. */
export function checkSize(field: string, size: number, range: Range, unit: string): void {
  checkLength(field, size, range, unit, size > range[1] ? 'REQUEST_TOO_LARGE' : 'REQUEST_INVALID');
}

/**
 * Converts a duration to ms, rounded up. Throws RejectedError if it is below `leastMs` or above 100
 * years.
 */
export function durationMs(
  { seconds, nanos }: contract.DurationMessage,
  field: string,
  leastMs: number,
): number {
  const ms = seconds * 1_000 + Math.ceil(nanos / 1_000_000);
  const whole = nanos >= 0 && nanos <= 999_999_999 && seconds >= 0;
  if (whole && ms >= leastMs && ms <= durationMsMax) return ms;
  const message = `must be ${leastMs} ms to 100 years, got ${seconds} s and ${nanos} ns`;
  return reject('REQUEST_INVALID', field, message, durationMsMax);
}
