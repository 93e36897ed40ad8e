/**
 * All limits that servers and clients share, with units and reasons. The server rejects a request
 * that exceeds one with INVALID_ARGUMENT, which names the field and the limit.
 */
export const limits = {
  /**
   * Fields of a tuple, and matchers of a pattern for tuples (semantics 1.1). Few enough for a small
   * array of offsets.
   */
  arityMax: 64,
  /** Nesting depth of lists and records (semantics 1.11). Bounds every recursion over values. */
  valueDepthMax: 16,
  /** Default maximum size of an encoded tuple in bytes (semantics 1.19). */
  tupleBytesDefault: 1_048_576,
  /** Highest maximum tuple size that a space can set, in bytes (semantics 1.19). */
  tupleBytesMax: 3_145_728,
  /** Size of the largest stored tuple, in bytes: an event with a tuple of `tupleBytesMax` (semantics 12.2). */
  storedBytesMax: 3_153_920,
  /**
   * Bytes of a request, or of an answer such as that of `takeMany` (semantics 1.20). Below gRPC's
   * usual 4 MiB, to leave room for headers.
   */
  messageBytesMax: 3_670_016,
  /** Default lease of a session, in ms (semantics 4.5). */
  sessionLeaseMsDefault: 10_000,
  /**
   * Nesting depth of lists, records and negations in a template: one negation for each level of
   * values.
   */
  matcherDepthMax: 32,
  /** Slots of the routing hash (semantics 6.1). */
  slotCount: 4_096,
} as const;

/** The limits that a space can set for its tuples. */
export interface TupleLimits {
  /** Bytes of an encoded tuple, up to `limits.tupleBytesMax`. */
  readonly tupleBytesMax: number;
}

/** The limits of a space that sets none. */
export const defaultTupleLimits: TupleLimits = { tupleBytesMax: limits.tupleBytesDefault };

/**
 * Maximum number of tuples in a write-many, take-many or read-many (semantics 3.2, 3.6), of the
 * reads of a transaction (semantics 15.11), and of items in other lists.
 */
export const manyMax = 1_000;
/** Maximum lease or wait, in ms: 100 years. Longer ones are rejected. */
export const durationMsMax = 3_155_760_000_000;
/** Default number of failures after which a tuple is dead. */
export const failuresMaxDefault = 10;
/** Maximum value of this setting. A tuple counts up to 255 failures. */
export const failureLimitMax = 250;
/** Longest timer of Node.js, in ms: 24 days. A longer one would fire at once. */
export const timerMsMax: number = 2 ** 31 - 1;
/** The API uses this number for "no limit" of failures, because 0 means the default. */
export const noFailureLimit: number = 2 ** 32 - 1;

/**
 * Default size limit of the history of a space in each partition, in bytes: more than a million small
 * jobs.
 */
export const doneBytesDefault: number = 256 * 1_024 * 1_024;

/** Number of tags that a partition counts for a space. More are ids rather than kinds of jobs. */
export const countedTagsMax = 63;

/** Limits for the values of a named field that can have only some: their number, and the size of each. */
export const listedValuesMax = { count: 256, bytes: 64 } as const;
