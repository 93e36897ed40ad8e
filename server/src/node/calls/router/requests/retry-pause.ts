/** Decides whether a node repeats a failed call of its own, and after which pause. */
import { errorRow } from '@tuplet/proto';
import { isFailure } from '../../../../schema/failure.ts';
import type { Answer } from './request.ts';

/** Pause before a call is repeated, unless its error names one, in ms. */
const retryMsDefault = 100;

/** The pause before a call is repeated, in ms. Undefined if the call has succeeded, or cannot succeed. */
export function retryPauseMs(answer: Answer): number | undefined {
  if (!isFailure(answer) || !errorRow(answer.reason).retryable) return undefined;
  return answer.retryMs ?? retryMsDefault;
}
