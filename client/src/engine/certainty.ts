/** Decides whether an operation may have had an effect, and whether it can safely start again. */
import type { TupletError } from '../error.ts';
import type { Operation } from './operation.ts';

/** Whether it may have had an effect under its sequence number, or may still have one. */
export function mayAct(operation: Operation): boolean {
  return operation.kind.acts && (operation.mayHaveActed || operation.stage === 'sent');
}

/** Whether it certainly had no effect. Then an error is definite. */
export function isSurelyUndone(operation: Operation): boolean {
  return !operation.actedBefore && !mayAct(operation);
}

/**
 * Whether the error proves that a change had no effect, even if it was sent several times: the
 * partition has stored the error as the result of the change.
 */
export function speaksForAll({ reason, definite }: TupletError): boolean {
  return definite && decidedReasons.has(reason);
}

const decidedReasons: ReadonlySet<string> = new Set([
  'REVISION_CHANGED',
  'ROUTE_CHANGES',
  'GROUP_CHANGES',
  'FIELD_NOT_NUMERIC',
  'INCREMENT_OVERFLOW',
  'TUPLE_TOO_LARGE',
]);

/** Whether an operation can start again in another session without having an effect twice. */
export function canResume(operation: Operation): boolean {
  if (operation.stage === 'unconfirmed' || operation.cancelError !== undefined) return false;
  return operation.kind.handsOver || !mayAct(operation);
}
