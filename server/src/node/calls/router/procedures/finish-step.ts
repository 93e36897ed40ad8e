/** Finishes the step that a job waits in, with a transaction that takes its matches (protocol A3). */
import { limits, manyMax } from '@tuplet/proto';
import { assert, present } from '../../../../base/assert.ts';
import { stepOfWait } from '../../../../core/partition/jobs/steps.ts';
import { untakenStates } from '../../../../core/partition/store/rows.ts';
import { type Failure, invalid, isFailure } from '../../../../schema/failure.ts';
import { fromByteString } from '../../../../schema/fields.ts';
import type { StepDue, StepFailed } from '../../../../schema/gen/coordination.ts';
import type { Need, ReadId } from '../../../../schema/gen/log.ts';
import { type Answer, commitOf, type RequestedChange } from '../requests/request.ts';
import { type OwnTransaction, readsOf } from './own-transaction.ts';
import { type Calls, isConflict, perform } from './procedure.ts';

const tooLargeReasons = new Set(['TUPLE_TOO_LARGE', 'REQUEST_TOO_LARGE']);

/** What the takes of a transaction have found. */
interface Matches {
  readonly tuples: Uint8Array[];
  readonly takes: RequestedChange[];
  readonly reads: ReadId[];
}

/** The answer is `nothing` if there are too few matches, and the job has not timed out. */
export function* finishStep(own: OwnTransaction, { job, wait, sinceMs }: StepDue): Calls {
  const need = present(wait.need, 'a step must wait for tuples');
  const { priority, hasTimedOut = false } = wait;
  own.place = { owner: job.tuple, isJob: true, priority, sinceMs, need };
  for (; ; own.conflict()) {
    // After the timeout, do not defer to earlier waiters: they may never take their match.
    const matches = yield* takeMatches(own, need, !hasTimedOut);
    if ('reason' in matches && isConflict(matches)) continue;
    if ('reason' in matches) return matches;
    const { tuples, takes, reads } = matches;
    const isEnough = tuples.length === need.count;
    if (!isEnough && !hasTimedOut) {
      own.forget(reads);
      return { kind: 'nothing' };
    }
    const step = { ...stepOfWait(wait), tuples: isEnough ? tuples : [] };
    const claim = { kind: 'claim', claim: job, step, isWait: true } as const;
    const transaction = isEnough
      ? own.attempt([claim, ...takes])
      : { ...own.attempt([claim]), reads };
    const answer = yield* perform(commitOf(own.space, transaction));
    if (!isConflict(answer)) return answer;
  }
}

/** What the leader of the job must learn. Undefined if the step is stored. */
export function failureOfStep(
  { job, wait }: StepDue,
  answer: Answer,
): Omit<StepFailed, 'call'> | undefined {
  const failed = { kind: 'step-failed', job, isShort: answer.kind === 'nothing' } as const;
  if (!isFailure(answer)) return answer.kind === 'committed' ? undefined : failed;
  if (tooLargeReasons.has(answer.reason)) return { ...failed, failure: matchesTooLarge(wait.name) };
  return answer.reason === 'FIELD_MISMATCH' ? { ...failed, failure: answer.message } : failed;
}

function* takeMatches(
  own: OwnTransaction,
  need: Need,
  willWait: boolean,
): Calls<Matches | Failure> {
  const matches: Matches = { tuples: [], takes: [], reads: [] };
  const template = fromByteString(need.template);
  const search = { space: own.space, template, waitMs: 0, states: untakenStates, takes: true };
  for (;;) {
    const max = Math.min(manyMax, need.count - matches.tuples.length);
    const transaction = own.attempt([...matches.takes]);
    const read = { kind: 'read', ...search, max, min: max, willWait, transaction } as const;
    const answer = yield* perform(read);
    if (isFailure(answer) || (answer.kind === 'found' && answer.isCut && isFull(matches, answer))) {
      own.forget([...matches.reads, ...readsOf(answer)]);
      return isFailure(answer) ? answer : invalid('REQUEST_TOO_LARGE', 'template', 'too large');
    }
    assert(answer.kind === 'found', 'the read of a transaction must answer with its matches');
    matches.tuples.push(...answer.tuples.map(({ bytes }) => bytes));
    matches.takes.push({ kind: 'take', reads: readsOf(answer) });
    matches.reads.push(...readsOf(answer));
    if (answer.tuples.length === 0 || matches.tuples.length === need.count) return matches;
  }
}

/** Whether the matches so far are too large for a job. */
function isFull({ tuples }: Matches, answer: Extract<Answer, { kind: 'found' }>): boolean {
  const all = [...tuples, ...answer.tuples.map(({ bytes }) => bytes)];
  return all.reduce((sum, { length }) => sum + length, 0) > limits.tupleBytesMax;
}

function matchesTooLarge(step: string): string {
  return `the tuples that step ${JSON.stringify(step)} waits for are too large: the limit is 3 MiB together with the job, and 16 MiB of work; wait for small tuples, and read the large data by their keys`;
}
