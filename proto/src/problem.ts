/** Reasons to reject bytes or values. Each is a row of `errors.json` with code INVALID_ARGUMENT. */
export type InvalidReason =
  | 'ENUM_UNKNOWN'
  | 'MALFORMED_MESSAGE'
  | 'REQUEST_INVALID'
  | 'REQUEST_TOO_LARGE'
  | 'TEMPLATE_INVALID'
  | 'TEMPLATE_TOO_LARGE'
  | 'TUPLE_TOO_LARGE'
  | 'UNKNOWN_FIELD'
  | 'VALUE_INVALID';

/** A problem with an argument: the field, and the limit that it exceeds. */
export interface Problem {
  /** The reason that callers see. */
  readonly reason: InvalidReason;
  /** The path of the field, with the names of the contract: `fields[3].list_value.values[2]`. */
  readonly field: string;
  /** A readable description: lower-case, no full stop, with the relevant values. */
  readonly message: string;
  /** The limit that was exceeded, if there is one. */
  readonly limit?: number;
}

/** Carries a problem to the code that answers the caller. */
export class ProblemError extends Error {
  readonly problem: Problem;
  constructor(problem: Problem) {
    super(problem.field === '' ? problem.message : `${problem.field}: ${problem.message}`);
    this.problem = problem;
  }
}

/** The received bytes are invalid. Decoding throws no other error. */
export class DecodeError extends ProblemError {
  override readonly name = 'DecodeError';
}

/** The caller gave the encoder a value that cannot be encoded. */
export class EncodeError extends ProblemError {
  override readonly name = 'EncodeError';
}

/**
 * True if the result of a check is a problem. Other results are bytes, strings or classes, and only
 * problems have a reason.
 */
export function isProblem(result: unknown): result is Problem {
  return typeof result === 'object' && result !== null && 'reason' in result && 'field' in result;
}

/**
 * Creates the error for bytes that break a rule. Callers that know the field add it with `within`.
 */
export function reject(reason: InvalidReason, message: string, limit?: number): DecodeError {
  const problem = { reason, field: '', message };
  return new DecodeError(limit === undefined ? problem : { ...problem, limit });
}

/** Adds `place` to the field of a DecodeError. Returns any other error unchanged. */
export function within(error: unknown, place: string): unknown {
  if (!(error instanceof DecodeError)) return error;
  return new DecodeError({ ...error.problem, field: place + error.problem.field });
}
