/** How a claim reaches the servers: over the stream of its worker, or in the session of its client. */
import type { SettlementInit, TransactionInit } from '@tuplet/proto/contract';
import type { TupletError } from '../base/error.ts';
import type { CallOptions } from '../base/options.ts';
import type { Suspension } from './suspension.ts';

export interface ClaimLink {
  /** Whether the claim can time out. */
  readonly hasTimeout: boolean;
  /** Undefined without a worker. */
  readonly worker: ClaimWorker | undefined;
  /**
   * Ends or continues the claim. Throws if the item cannot be sent. Rejects with CLAIM_LOST or
   * TUPLE_DELETED if the claim has ended, and with JOB_CANCELLED if the work must not go on.
   */
  settle(item: SettlementInit, options?: CallOptions): Promise<void>;
  /** Like `settle`, for a transaction whose first change completes the claim. */
  complete(transaction: TransactionInit, options?: CallOptions): Promise<void>;
  /** The program must learn soon if the job is cancelled or deleted. */
  watch?(): void;
  /** The claim has ended. `isSettled`: by a call of this client. */
  ended?(isSettled: boolean): void;
}

/** After these errors of a completion, its claim continues. */
export function leavesClaim({ reason }: TupletError): boolean {
  return (
    reason === 'CONFLICT' ||
    reason === 'CONDITION_FAILED' ||
    reason === 'MUST_WAIT' ||
    reason === 'KEY_EXISTS' ||
    reason === 'TUPLE_BUSY'
  );
}

/** Whether a later change of a commit has failed. Its CLAIM_LOST or JOB_CANCELLED is then about another claim. */
export function isAboutLaterChange({ field = '' }: TupletError): boolean {
  return /changes\[[1-9]/.test(field);
}

/** What only the claim of a worker can do. */
export interface ClaimWorker {
  /** Whether the handler has other jobs, too. */
  readonly isInBatch: boolean;
  /** The job now waits without its worker, so its handler must end. */
  leave(suspension: Suspension): void;
  /** Notes a running step, which the handler must await. Returns the promise for the handler. */
  track<Result>(step: Promise<Result>): Promise<Result>;
  /** Repeats a call until there is room for its data (semantics 10.4). */
  whenRoom(call: () => Promise<unknown>): Promise<unknown>;
}
