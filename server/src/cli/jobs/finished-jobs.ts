/** Finds finished jobs by a word, and tells what happened to them. */
import type { FinishedJob, JobOutcome, Timestamp, Writable } from '@tuplet/client';
import { LanguageError, parseTuple } from '../language/parse.ts';
import { finishedSteps, resultText } from './progress.ts';

/** The values that a word can stand for. For example, 17 can be a number or a text. */
export function valuesFor(word: string): readonly Writable[] {
  try {
    const [value = word, ...others] = parseTuple(word);
    const isSimple = typeof value !== 'object' && others.length === 0;
    return isSimple && value !== word ? [value, word] : [word];
  } catch (error) {
    if (error instanceof LanguageError) return [word];
    throw error;
  }
}

/** Something that has happened to a job. */
export interface Moment {
  /** In Unix ms. */
  readonly atMs: number;
  readonly what: 'written' | 'claimed' | 'step' | 'error' | JobOutcome;
  /** The worker, the step with its result, or the reason. Can be empty. */
  readonly detail: string;
}

/** The life of a job, in the order in which it happened. */
export function momentsOf(job: FinishedJob): readonly Moment[] {
  const at = (time: Timestamp, what: Moment['what'], detail = ''): Moment => ({
    atMs: time.toMilliseconds(),
    what,
    detail,
  });
  const steps = finishedSteps(job).map(({ name, result, finishedAt = job.writtenAt }) =>
    at(finishedAt, 'step', result === undefined ? name : `${name}: ${resultText(result)}`),
  );
  // Several things can happen within a millisecond, so sorting by time is not enough.
  const stepsUntil = (time: Timestamp, isIncluded: boolean): Moment[] => {
    const endMs = time.toMilliseconds() + Number(isIncluded);
    return steps.splice(0, steps.filter(({ atMs }) => atMs < endMs).length);
  };
  const attempts = job.attempts.flatMap(({ startedAt, failedAt, worker, reason }) => [
    ...stepsUntil(startedAt, false),
    at(startedAt, 'claimed', worker && `by ${worker}`),
    ...(failedAt ? [...stepsUntil(failedAt, true), at(failedAt, 'error', reason)] : []),
  ]);
  const end = at(job.endedAt, job.outcome, job.reason);
  return [at(job.writtenAt, 'written'), ...attempts, ...steps, end];
}
