import type { CallRequestInit, SpaceRefInit, TraceContextInit } from '@tuplet/proto/contract';
import type { TupletError } from '../error.ts';
import type { CallKind } from './calls.ts';
import { encodedBytes } from './envelope.ts';
import type { Lane } from './lane.ts';
import type { Link } from './link.ts';
import type { Session } from './session.ts';

/** The space of an operation. All operations in a space share this object. */
export interface SpaceReference {
  /** How requests name the space. `refresh` replaces it. */
  readonly reference: SpaceRefInit;
  /**
   * False until the first `refresh` is complete. Before that, the engine sends no calls to the
   * space. Undefined means known.
   */
  readonly isKnown?: boolean;
  /**
   * Looks up the space, replaces `reference` and calls `done` once. The engine calls this if the
   * space is not known yet, or if the server reports that the map version is out of date. The
   * operation waits, and its timeout continues. After a retryable error, the engine calls this
   * again later.
   */
  refresh(done: (error: TupletError | undefined) => void): void;
  /**
   * Returns the partition of a request. 0 if it is unknown or there can be several. A wrong
   * partition only costs an extra network trip. Called only if the cluster has several nodes.
   */
  partitionOf(request: CallRequestInit): number;
}

/**
 * The result of decoding an answer: `cancelled`, the ids of the taken tuples, or an error. The
 * error means that a part of the operation has failed, and that a retry can help.
 */
export type Decoded = 'cancelled' | readonly number[] | TupletError;

/** The result for answers without taken tuples. */
export const nothingHanded: readonly number[] = [];

/**
 * The state of an operation. `queued`: not yet sent in a session. `sent`: waits for the answer.
 * `due`: must be resent. `backing-off`: waits until `retryAtMs`, or until its tuples are returned.
 * `refreshing`: its space is being looked up. `unconfirmed`: the program has the tuples, but the
 * server has not confirmed their receipts. `settled`: finished.
 */
type Stage =
  | 'new'
  | 'queued'
  | 'sent'
  | 'due'
  | 'backing-off'
  | 'refreshing'
  | 'unconfirmed'
  | 'settled';

export interface OperationInput {
  readonly kind: CallKind;
  readonly space: SpaceReference;
  /** Belongs to the operation: the engine sets its space, identity and wait each time that it sends it. */
  readonly request: CallRequestInit;
  /**
   * How long to wait for a match, in ms. 0 to return at once, Infinity for no limit. Ignored by
   * calls that never wait.
   */
  readonly waitMs: number;
  /** The call fails after this many ms, including retries. Infinity for no limit. */
  readonly timeoutMs: number;
}

/**
 * A call of the program as the engine sees it: its request, its state and its timeout. A subclass
 * decodes the answer and returns the result. The engine calls `succeed` or `fail` exactly once for
 * each operation.
 */
export abstract class Operation {
  readonly kind: CallKind;
  readonly space: SpaceReference;
  readonly request: CallRequestInit;
  /** The size of the encoded request, without the fields that the engine sets. */
  requestBytes: number;
  readonly waitMs: number;
  readonly timeoutMs: number;

  // Only the engine changes the following fields.
  stage: Stage = 'new';
  lane: Lane | undefined;
  /** Number of the operation. Sorted by `start`. */
  number = 0;
  /** Session of the operation, from when it is first sent there. Reads have none. */
  session: Session | undefined;
  /** Sequence number. Invariant: never used for another operation of the session. */
  sequence = 0;
  /** Identifies a write without a session. */
  requestId: Uint8Array | undefined;
  /** Time of the earliest attempt that may have had an effect. */
  firstSentMs = 0;
  /** How often it was sent under this sequence number. */
  sends = 0;
  /** Number of its latest call. 0 if that was answered or lost. */
  callId = 0;
  /** The link of its latest call. */
  link: Link | undefined;
  /** Partition of the operation. 0 if unknown or several. Undefined until it was looked up. */
  partition: number | undefined;
  waitEndMs: number = Number.POSITIVE_INFINITY;
  deadlineMs: number = Number.POSITIVE_INFINITY;
  retryAtMs = 0;
  failures = 0;
  /** How many servers were silent when they should have answered this operation. */
  silences = 0;
  /** Whether it may have had an effect under this sequence number. */
  mayHaveActed = false;
  /**
   * Whether it may have had an effect under an earlier sequence number. If it took a tuple, the tuple
   * returns to the space, but until then it is invisible to other clients.
   */
  actedBefore = false;
  lastError: TupletError | undefined;
  cancelError: TupletError | undefined;
  /** Tuples that the program has received, but whose receipts are not confirmed. */
  unreceived: readonly number[] = nothingHanded;

  /** Throws EncodeError if the request is invalid. */
  constructor(input: OperationInput) {
    this.kind = input.kind;
    this.space = input.space;
    this.request = input.request;
    this.requestBytes = encodedBytes(input.request);
    this.waitMs = input.kind.canWait ? input.waitMs : 0;
    this.timeoutMs = input.timeoutMs;
  }

  /** Adds a trace to a request that writes. Only before the operation starts. */
  addTrace(trace: TraceContextInit): void {
    Object.assign(this.request.value, { trace });
    this.requestBytes = encodedBytes(this.request);
  }

  /**
   * Decodes the answer and stores it for `succeed`. The engine calls this before it acknowledges
   * the tuples. If it throws DecodeError, nothing is acknowledged.
   */
  abstract decode(bytes: Uint8Array, start: number, end: number): Decoded;

  /** Returns the stored result to the program. Must not throw. */
  abstract succeed(): void;

  /**
   * The session has ended before the receipts of these tuples were confirmed. The program has them,
   * but other clients may get them as well. Must not throw.
   */
  unconfirmed(_tupleIds: readonly number[]): void {}

  /** Fails the call. Must not throw. */
  abstract fail(error: TupletError): void;
}
