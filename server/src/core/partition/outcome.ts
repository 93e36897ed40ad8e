/**
 * The outcome of an applied command, the same on every replica. The leader answers callers with it.
 */

import type { SessionId, TupleId } from '../../base/ids.ts';
import type { Intent } from '../../schema/gen/log.ts';
import type { DefineOutcome } from './grid/apply-definition.ts';
import type { OperationOutcome } from './transactions/operations.ts';

export type Outcome =
  | OperationOutcome
  /**
   * The command had no effect. The leader must decide again, and first wait if a client has the tuple `busy`, or an
   * `intent` is in the way.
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
