/** Lets each operation take effect only once, by storing its result (protocol E1, E2). */

import type { Sequence, SessionId } from '../../../base/ids.ts';
import type {
  ClaimOptions,
  Operation,
  SessionOperation,
  UnchangedCommand,
} from '../../../schema/gen/log.ts';
import type { Rejection, Result, StoredTuple } from '../../../schema/gen/results.ts';
import type { GridParts } from '../grid/definition-table.ts';
import { handedTuple } from '../jobs/describe-tuples.ts';
import { claimJob, handTuple, loseClaim, returnTuples } from '../jobs/job-life.ts';
import { isReplayOf27 } from '../jobs/job-parts.ts';
import type { RequestResults } from '../sessions/request-results.ts';
import { type ChangeResult, handedBytes, resultBytes } from '../sessions/sessions.ts';
import type { Row } from '../store/rows.ts';

const noRows: readonly Row[] = [];

/** The parts of a partition's state that an operation changes. */
export interface OperationParts extends GridParts {
  readonly requests: RequestResults;
  readonly level: number;
}

/** The outcome of an operation: its result, new or stored, or why it was rejected. */
export type OperationOutcome =
  | { readonly kind: 'result'; readonly result: Result }
  | { readonly kind: 'stop'; readonly why: Rejection };

/**
 * Raises a session's low watermark. Returns tuples to the space that were handed over below the low
 * watermark and never confirmed.
 */
export function raiseLowWatermark(
  state: OperationParts,
  session: SessionId,
  lowWatermark: Sequence,
): void {
  const held = state.sessions.raiseLowWatermark(session, lowWatermark);
  if (held.length > 0) returnUnreceived(state, held.flat());
}

/**
 * Returns tuples that their client never received. They count neither towards a rate nor as a failure, because no
 * work has begun.
 */
export function returnUnreceived(state: OperationParts, held: readonly Row[]): void {
  const { rows } = state.tuples;
  const claimed = held.filter((row) => rows.isClaimed(row));
  for (const row of isReplayOf27(state) ? [] : held)
    state.definitions.refundTake(row, state.jobs.get(row)?.claim?.claimedAtMs ?? rows.dueMs(row));
  returnTuples(
    state,
    held.filter((row) => !rows.isClaimed(row)),
  );
  for (const row of claimed) loseClaim(state, row, 'unreceived');
}

/**
 * Deduplicates an operation: returns its stored result, or STOP if its session does not admit it. Undefined if the
 * operation can take effect. Results are kept while their session is open, or for a limited time for a request id.
 */
export function storedOutcome(
  state: OperationParts,
  operation: Operation,
): OperationOutcome | undefined {
  if (operation.kind === 'request') {
    const result = state.requests.get(operation);
    return result && { kind: 'result', result };
  }
  const { session, sequence } = operation;
  const admitted = state.sessions.admit(operation);
  // S1: the session's first entry in this partition is yet to come.
  if (admitted === 'unknown-session' && operation.opens === true) return undefined;
  if (admitted !== 'ok') return { kind: 'stop', why: admitted };
  const record = state.sessions.known(session)?.operations.get(sequence);
  if (record === undefined) return undefined;
  const { change, handed } = record;
  if (change !== undefined) return { kind: 'result', result: change };
  const tuples = handed.map((row) => handedTuple(state, row));
  return { kind: 'result', result: { kind: 'handed', tuples } };
}

/** Records the session of an operation if it is new here (S1), and raises its low watermark. */
export function followSession(state: OperationParts, operation: Operation | undefined): void {
  if (operation?.kind !== 'session') return;
  if (operation.opens === true) state.sessions.know(operation.session);
  raiseLowWatermark(state, operation.session, operation.lowWatermark);
}

/** Begins a command. Returns its outcome if it must have no effect. */
export function begin(
  state: OperationParts,
  operation: Operation | undefined,
): OperationOutcome | undefined {
  followSession(state, operation);
  return operation && storedOutcome(state, operation);
}

/** Stores the result of a change and returns it. */
export function finish(
  state: OperationParts,
  { operation, space }: Pick<UnchangedCommand, 'operation' | 'space'>,
  result: ChangeResult,
): OperationOutcome & { readonly kind: 'result' } {
  if (operation?.kind === 'session') {
    const { digest } = operation;
    const record = { handed: noRows, change: result, bytes: resultBytes(result), digest, space };
    state.sessions.add(operation, record);
  } else if (operation !== undefined) state.requests.add(operation, state, result);
  return { kind: 'result', result };
}

/** Hands tuples over to a take, and stores that as its result. */
export function handOver(
  state: OperationParts,
  operation: SessionOperation,
  rows: Row[],
  options: ClaimOptions | undefined,
): Result {
  const { tuples } = state;
  let bytes = 0;
  const handed: StoredTuple[] = [];
  for (const row of rows) {
    if (options === undefined) handTuple(state, row);
    else claimJob(state, row, operation, options);
    bytes += handedBytes(tuples.rows.size(row));
    handed.push(handedTuple(state, row));
  }
  state.sessions.add(operation, {
    handed: rows,
    change: undefined,
    bytes,
    digest: operation.digest,
  });
  return { kind: 'handed', tuples: handed };
}
