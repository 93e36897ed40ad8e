/** `TupletError`, the only error of the SDK: its properties, reasons and codes. */
import { EncodeError, type ErrorReason, errorRow, shortMessage } from '@tuplet/proto';

/** The names of the gRPC status codes from 1, in numerical order. OK is left out. */
const codes = [
  'CANCELLED',
  'UNKNOWN',
  'INVALID_ARGUMENT',
  'DEADLINE_EXCEEDED',
  'NOT_FOUND',
  'ALREADY_EXISTS',
  'PERMISSION_DENIED',
  'RESOURCE_EXHAUSTED',
  'FAILED_PRECONDITION',
  'ABORTED',
  'OUT_OF_RANGE',
  'UNIMPLEMENTED',
  'INTERNAL',
  'UNAVAILABLE',
  'DATA_LOSS',
  'UNAUTHENTICATED',
] as const;

/** A gRPC status code by name. */
export type Code = (typeof codes)[number];

/** Returns the name of a status code. Unknown numbers become UNKNOWN. */
export function codeOf(number: number): Code {
  return codes[number - 1] ?? 'UNKNOWN';
}

/**
 * Why a call failed. docs/reference/errors.md explains each reason. Errors of a proxy have the name
 * of their gRPC status code. A newer server can send reasons that are not in this type.
 */
export type Reason = ErrorReason | Code | 'CLIENT_CLOSED' | 'ANSWER_UNREADABLE';

/** The properties of a new TupletError. */
export type TupletErrorInfo = Pick<
  TupletError,
  'reason' | 'code' | 'definite' | 'retryable' | 'message' | 'cause'
> & {
  readonly [Name in 'field' | 'retryAfterMs' | 'operation' | 'condition' | 'place']?:
    | TupletError[Name]
    | undefined;
};

/**
 * The only error that the SDK rejects with. Check `reason`, not the message.
 *
 * ```ts
 * try {
 *   await space.write(['job', 1]);
 * } catch (error) {
 *   if (!(error instanceof TupletError) || error.reason !== 'SPACE_NOT_FOUND') throw error;
 *   await client.admin.createSpace(space.name);
 * }
 * ```
 *
 * The message starts with the name of the method, and the stack shows the line in your program.
 */
export class TupletError extends Error {
  override readonly name = 'TupletError';
  /** Why the call failed, for example `SPACE_NOT_FOUND` or `CANCELLED`. */
  readonly reason: Reason;
  /** The gRPC status code. */
  readonly code: Code;
  /**
   * True if the operation certainly changed nothing. If false, it may have had an effect: a tuple
   * may have been written. If a tuple was taken, it returns to the space.
   */
  readonly definite: boolean;
  /**
   * True if the same call can succeed later without any other change. The SDK has already retried it
   * until the timeout.
   */
  readonly retryable: boolean;
  /** Path of the invalid argument, such as `fields[2].string_value`. */
  declare readonly field?: string;
  /** How long to wait before the next try, in ms. Set by the server. */
  declare readonly retryAfterMs?: number;
  /** The method that failed, such as `write` or `createSpace`. */
  declare readonly operation?: string;
  /** In a transaction: the template or tuple that you passed to the change that failed. */
  declare readonly condition?: unknown;
  /** Only for MUST_WAIT, which the SDK handles: the transaction's place in a wait queue. */
  declare readonly place?: Uint8Array;

  constructor(info: TupletErrorInfo) {
    super(shortMessage(info.message), info.cause === undefined ? undefined : { cause: info.cause });
    this.reason = info.reason;
    this.code = info.code;
    this.definite = info.definite;
    this.retryable = info.retryable;
    if (info.field !== undefined) this.field = info.field;
    if (info.retryAfterMs !== undefined) this.retryAfterMs = info.retryAfterMs;
    if (info.operation !== undefined) this.operation = info.operation;
    if (info.condition !== undefined) this.condition = info.condition;
    if (info.place !== undefined) this.place = info.place;
  }

  /** Returns a TupletError unchanged. Wraps any other error: it is a bug in this client. */
  static from(error: unknown): TupletError {
    if (error instanceof TupletError) return error;
    return errorFor('INTERNAL', String(error), { cause: error });
  }

  /** The program aborted the call before the client sent anything. */
  static cancelled(cause: unknown): TupletError {
    return errorFor('CANCELLED', 'cancelled by the caller', { definite: true, cause });
  }

  /** The same error with `definite: false`, because an earlier attempt may have succeeded. */
  asIndefinite(): TupletError {
    return this.definite ? this.#with({ definite: false }) : this;
  }

  /** The same error with `definite: true`, because no attempt can have had an effect. */
  asDefinite(): TupletError {
    return this.definite ? this : this.#with({ definite: true });
  }

  /** A copy of the error with the name of the method that failed. */
  during(operation: string): TupletError {
    const prefix = `${this.operation}: `;
    const text = this.message.startsWith(prefix) ? this.message.slice(prefix.length) : this.message;
    return this.#with({ operation, message: `${operation}: ${text}` });
  }

  /** The same error with another message. */
  saying(message: string): TupletError {
    return this.#with({ message });
  }

  /** The same error with the condition that has failed. */
  about(condition: unknown): TupletError {
    return this.#with({ condition });
  }

  #with(changes: Partial<TupletErrorInfo>): TupletError {
    const { message, cause } = this;
    return new TupletError({ ...this, message, cause, ...changes });
  }
}

/** Creates an error with the properties that errors.json has for its reason, unless `info` has others. */
export function errorFor(
  reason: ErrorReason,
  message: string,
  info?: Partial<TupletErrorInfo>,
): TupletError {
  const { code, definite, retryable } = errorRow(reason);
  return new TupletError({ reason, code: code as Code, definite, retryable, message, ...info });
}

/** Returns the message of anything that a program can throw. */
export function messageOf(error: unknown): string {
  try {
    const { message } = Object(error) as Partial<Error>;
    return String(message || error);
  } catch {
    // The value cannot be converted, for example because it is an object without a prototype.
    return 'the program threw a value that cannot be converted to a string';
  }
}

/** Returns the error for invalid arguments. The client has sent nothing. */
export function invalidArgument(error: unknown): TupletError {
  if (error instanceof TupletError) return error;
  if (error instanceof EncodeError)
    return errorFor(error.problem.reason, error.message, {
      field: error.problem.field || undefined,
    });
  // An argument has the wrong type, or a getter in it has thrown.
  return errorFor('REQUEST_INVALID', `invalid argument: ${error}`, { cause: error });
}

/** Converts encoding errors to INVALID_ARGUMENT. */
export function checked<Result>(encode: () => Result): Result {
  try {
    return encode();
  } catch (error) {
    throw invalidArgument(error);
  }
}
