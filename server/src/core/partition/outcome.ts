/**
 * The outcome of an applied entry, the same on every replica. The leader answers callers with it.
 */

import type { SessionId, TupleId } from '../../base/ids.ts';
import type { Intent } from '../../schema/gen/log.ts';
import type { Rejection, Result } from '../../schema/gen/results.ts';
import type { DefineOutcome } from './grid/apply-definition.ts';

/** The outcome of an operation: its result, new or stored, or why it was rejected. */
export type OperationOutcome =
  | { readonly kind: 'result'; readonly result: Result }
  | { readonly kind: 'stop'; readonly why: Rejection };

export type Outcome =
  /** The result of the operation, new or stored. */
  | {
      readonly kind: 'result';
      readonly result: Result;
      /** For a write that hands tuples over: the outcomes, in the order of the command. */
      readonly handOvers?: readonly OperationOutcome[];
    }
  /** The operation was rejected, and nothing has changed. */
  | { readonly kind: 'stop'; readonly why: Rejection }
  /**
   * The entry had no effect, because the state had changed since the leader's decision. The leader
   * must decide again, and first wait if a client has the tuple `busy`, or an `intent` is in the way.
   */
  | { readonly kind: 'miss'; readonly busy?: TupleId; readonly intent?: Intent }
  | DefineOutcome
  | { readonly kind: 'received' }
  /** The jobs that were cancelled, deleted or retried, and those that need another entry. */
  | {
      readonly kind: 'changed';
      readonly tuples: readonly TupleId[];
      readonly unreached: readonly TupleId[];
      /** How many of `tuples` were not stopped already. */
      readonly count: number;
    }
  | { readonly kind: 'session-opened'; readonly session: SessionId; readonly leaseMs: number }
  /**
   * KNOW: whether the partition now knows the session.
   */
  | { readonly kind: 'session'; readonly open: boolean }
  | { readonly kind: 'done' };
