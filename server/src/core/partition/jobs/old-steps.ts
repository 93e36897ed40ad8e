/**
 * Up to version 0.10.0, the SDK for TypeScript ended jobs itself, and kept what it knew in two steps. Their
 * names have a meaning only in data from below the level `jobLife`.
 */
import { canonicalValue, decodeValue, isProblem, type Value } from '@tuplet/proto';
import type { Step } from '../../../schema/gen/log.ts';
import type { Ending, Job } from './job.ts';

const endStep = 'tuplet/end';
const begunStep = 'tuplet/begun';
/** A larger result of these steps is not from the SDK, and is not decoded. In bytes. */
const resultBytesMax = 4_096;

/** Why the SDK has ended a job. Undefined if it has not. */
export function oldEnding(steps: readonly Step[]): Ending | undefined {
  const end = resultOf(steps, endStep);
  if (!(end instanceof Map)) return undefined;
  const [kind, reason] = [end.get('kind'), end.get('reason')];
  const cause = kind === 'stop' ? 'stopped' : kind === 'deadline' ? 'late' : 'failed';
  return { cause, reason: typeof reason === 'string' ? reason : '', hasBegun: false };
}

/** Converts these steps to what the server now keeps. Returns the same job if it has none. */
export function withoutOldSteps(job: Job): Job {
  const steps = job.steps.filter(({ name }) => name !== endStep && name !== begunStep);
  if (steps.length === job.steps.length) return job;
  const begun = resultOf(job.steps, begunStep);
  for (const name of Array.isArray(begun) ? begun : [])
    if (typeof name === 'string' && name !== '' && steps.every((step) => step.name !== name))
      steps.push({ kind: 'step', name, result: undefined, isOpen: true });
  const ending = job.ending ?? oldEnding(job.steps);
  // A worker with only a deadline has stored begun steps, too.
  const rules = oldEnding(job.steps) === undefined ? job.rules : { ...job.rules, canEnd: true };
  return { ...job, steps, ending, rules };
}

function resultOf(steps: readonly Step[], name: string): Value | undefined {
  const result = steps.find((step) => step.name === name)?.result;
  if (result === undefined || result.length > resultBytesMax) return undefined;
  // Older versions have stored results without a check.
  return isProblem(canonicalValue(result)) ? undefined : decodeValue(result);
}
