/** Says how far a job has come, and why it must not continue. */
import type { Ending, Job, Value, Writable } from '@tuplet/client';
import { restoredResult, type Step } from '@tuplet/client/internal';
import { formatTuple, formatValue } from '../language/format.ts';

/** Not a step of the handler: the server stores in it the tuple that a debounced put has replaced. */
const inputStep = 'tuplet/input';

const causeTexts: Readonly<Record<Ending['cause'], string>> = {
  cancelled: 'being cancelled',
  failed: 'ending after failures',
  late: 'ending after its deadline',
  expired: 'ending after its lease',
};

/** Such as `being cancelled: the customer has left`. A dead job does not end until a client retries it. */
export function endingText({ cause, reason }: Ending, isDead: boolean): string {
  return `${isDead ? cause : causeTexts[cause]}${reason && `: ${reason}`}`;
}

/** The steps that handlers have finished. */
export function finishedSteps<Its extends Step>(
  job: { readonly steps: readonly Its[] } | undefined,
): readonly Its[] {
  return job?.steps.filter(({ name }) => name !== inputStep) ?? [];
}

/** The result of a step, without the records in which the SDK stores the types of some values. */
export function resultText(result: Step['result']): string {
  return result === undefined ? '' : formatValue(restoredResult(result as Value) as Writable);
}

/** The tuple that the current run began with. Undefined unless a debounced put has replaced it. */
export function inputText(job: Job | undefined): string | undefined {
  const [input] = job?.steps.find(({ name }) => name === inputStep)?.tuples ?? [];
  return input && formatTuple(input as Writable[]);
}
