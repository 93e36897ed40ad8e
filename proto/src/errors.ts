/** Encodes and decodes errors as `google.rpc.Status`, and shortens long messages. */
import { type AnyMessage, ErrorInfo, RetryInfo, Status } from './gen/contract.ts';
import { type ErrorReason, errorRows } from './gen/errors.ts';
import { DecodeError } from './problem.ts';
import { durationOfMs, msOfDuration } from './time.ts';

export { type ErrorReason, errorRows } from './gen/errors.ts';

/** The numbers of the gRPC status codes. */
export const GrpcCode = {
  OK: 0,
  CANCELLED: 1,
  UNKNOWN: 2,
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  NOT_FOUND: 5,
  ALREADY_EXISTS: 6,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  ABORTED: 10,
  OUT_OF_RANGE: 11,
  UNIMPLEMENTED: 12,
  INTERNAL: 13,
  UNAVAILABLE: 14,
  DATA_LOSS: 15,
  UNAUTHENTICATED: 16,
} as const;
/** A name of `GrpcCode`. */
type GrpcCodeName = keyof typeof GrpcCode;

/** One row of `errors.json`: what an error's reason means for the caller. */
export interface ErrorRow {
  /** The gRPC status code. */
  readonly code: GrpcCodeName;
  /** Whether servers create the error, or only clients. */
  readonly by: 'server' | 'client';
  /** True if the operation certainly did not happen. */
  readonly definite: boolean;
  /** True if a retry of the same request can succeed without a change elsewhere. */
  readonly retryable: boolean;
  /** Explains the error in one or two sentences. */
  readonly text: string;
  /** What the caller can do. */
  readonly action: string;
}

/** The contents of one error, as sent in `google.rpc.Status`. */
export interface Failure {
  readonly reason: ErrorReason;
  /**
   * A readable description: lower-case, with the relevant values, and without data of other
   * callers.
   */
  readonly message: string;
  /** More facts by name: `field`, `limit`, `partition`. Names have at most 64 characters. */
  readonly metadata?: ReadonlyMap<string, string>;
  /** Milliseconds to wait before a retry. */
  readonly retryAfterMs?: number;
}

/** A failure that a client received. It may come from a newer server or from a proxy. */
export interface ReceivedFailure {
  /** A reason of `errors.json`. Undefined if the status has none or an unknown one. */
  readonly reason: ErrorReason | undefined;
  /** The reason as sent. `''` if it is missing or not from our domain. */
  readonly reasonText: string;
  /** The number of the gRPC status code. */
  readonly code: number;
  readonly message: string;
  readonly metadata: ReadonlyMap<string, string>;
  /** Milliseconds to wait before a retry. Undefined if the server did not set it. */
  readonly retryAfterMs: number | undefined;
}

/** The domain of our reasons in `google.rpc.ErrorInfo`. */
const ERROR_DOMAIN = 'tuplet.dev';
/** The trailer that contains an encoded `google.rpc.Status`. */
export const STATUS_TRAILER = 'grpc-status-details-bin';

const TYPE_PREFIX = 'type.googleapis.com/';

/**
 * Maximum length of a message, in characters. gRPC sends it twice, in up to 13 bytes for each
 * character, and many clients accept only 8 KiB.
 */
const messageCharactersMax = 500;
/** A shortened message ends with this many of its last characters: they often name the fix. */
const messageEndCharacters = 150;

/**
 * Shortens a long message in the middle, and replaces lone surrogates, which cannot be encoded. They
 * come from users, or from cutting a long text. Every error message that can contain input of a user
 * must pass through this function.
 */
export function shortMessage(message: string): string {
  if (message.length <= messageCharactersMax) return message.toWellFormed();
  const beginning = message.slice(0, messageCharactersMax - messageEndCharacters - 3);
  return `${beginning} … ${message.slice(-messageEndCharacters)}`.toWellFormed();
}

/** Returns the row of a reason. */
export function errorRow(reason: ErrorReason): ErrorRow {
  return errorRows[reason];
}

/** True if the text is a reason of `errors.json`. */
export function isErrorReason(text: string): text is ErrorReason {
  return Object.hasOwn(errorRows, text);
}

/** Converts a failure to a status with ErrorInfo, and with RetryInfo if it has a retry time. */
export function statusOf(failure: Failure): Status {
  const { reason, message, metadata = new Map<string, string>(), retryAfterMs } = failure;
  const info = ErrorInfo.encode({ reason, domain: ERROR_DOMAIN, metadata });
  const details = [{ typeUrl: TYPE_PREFIX + ErrorInfo.name, value: info }];
  if (retryAfterMs !== undefined) {
    const value = RetryInfo.encode({ retryDelay: durationOfMs(retryAfterMs) });
    details.push({ typeUrl: TYPE_PREFIX + RetryInfo.name, value });
  }
  return { code: GrpcCode[errorRow(reason).code], message, details };
}

/** Encodes a failure as the value of `STATUS_TRAILER`. */
export function encodeStatus(failure: Failure): Uint8Array {
  return Status.encode(statusOf(failure));
}

/** Reads a status. Ignores damaged details and those of other types or domains. */
export function readStatus(status: Status): ReceivedFailure {
  let reasonText = '';
  let metadata: ReadonlyMap<string, string> = new Map();
  let retryAfterMs: number | undefined;
  for (const detail of status.details) {
    const info = detailOf(detail, ErrorInfo);
    if (info?.domain === ERROR_DOMAIN) {
      reasonText = info.reason;
      metadata = info.metadata;
    }
    const delay = detailOf(detail, RetryInfo)?.retryDelay;
    if (delay) retryAfterMs = msOfDuration(delay);
  }
  const reason = isErrorReason(reasonText) ? reasonText : undefined;
  const { code, message } = status;
  return { reason, reasonText, code, message, metadata, retryAfterMs };
}

/** Decodes the value of `STATUS_TRAILER`. Undefined if it is not a valid status. */
export function decodeStatus(bytes: Uint8Array): ReceivedFailure | undefined {
  try {
    return readStatus(Status.decode(bytes));
  } catch (error) {
    if (error instanceof DecodeError) return undefined;
    throw error;
  }
}

function detailOf<T>(
  detail: AnyMessage,
  codec: { readonly name: string; decode(bytes: Uint8Array): T },
): T | undefined {
  if (detail.typeUrl !== TYPE_PREFIX + codec.name) return undefined;
  try {
    return codec.decode(detail.value);
  } catch (error) {
    if (error instanceof DecodeError) return undefined;
    throw error;
  }
}
