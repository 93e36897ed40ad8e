/** The steps of a job, and their limits. Replicas must agree on these, so they cannot change. */

import { limits } from '@tuplet/proto';
import type { Step, StoredRejection } from '../../../schema/gen/log.ts';
import { rejected } from '../../../schema/rejections.ts';

/** How many bytes the names and results of a job's steps can have, so that the job fits into one answer. */
const resultBytesMax = 256 * 1_024;
/**
 * Counts for each step, in addition to its name and its result. Each new step costs time for all others, so
 * a tuple can have about 1,000.
 */
const stepBytes = 256;
/** Counts for each tuple that a wait has taken: its tag and length in an answer. */
export const takenTupleBytes = 5;

interface Size {
  /** Of the names and results, in bytes. */
  readonly results: number;
  /** Of the tuples that waits have taken, in bytes. */
  readonly tuples: number;
}

const noSize: Size = { results: 0, tuples: 0 };
/** The size of each long list of steps. Adding it up again for each new step would take long. */
const sizes = new WeakMap<readonly Step[], Size>();
/** Shorter lists are added up each time. A million jobs in a weak map would prolong each garbage collection. */
const longSteps = 8;

function sizeOf(steps: readonly Step[]): Size {
  if (steps.length === 0) return noSize;
  const size = sizes.get(steps) ?? steps.reduce((sum, step) => added(sum, step, 1), noSize);
  if (steps.length >= longSteps) sizes.set(steps, size);
  return size;
}

function added(size: Size, { name, result, tuples = [] }: Step, times: 1 | -1): Size {
  const results = stepBytes + Buffer.byteLength(name) + (result?.length ?? 0);
  const taken = tuples.reduce((sum, { length }) => sum + takenTupleBytes + length, 0);
  return { results: size.results + times * results, tuples: size.tuples + times * taken };
}

/** The size of steps in an answer, in bytes. */
export function bytesOfSteps(steps: readonly Step[]): number {
  const { results, tuples } = sizeOf(steps);
  return results + tuples;
}

/** Adds a step, or replaces the one with the same name. */
export function withStep(steps: readonly Step[], step: Step): readonly Step[] {
  const old = steps.find(({ name }) => name === step.name);
  const all = steps.filter((each) => each !== old).concat(step);
  const others = old === undefined ? sizeOf(steps) : added(sizeOf(steps), old, -1);
  if (all.length >= longSteps) sizes.set(all, added(others, step, 1));
  return all;
}

/** How many more bytes a job's tuple and the tuples of its waits can have. Negative: they are too large. */
export function roomBytes(tupleBytes: number, steps: readonly Step[]): number {
  return limits.tupleBytesMax - tupleBytes - sizeOf(steps).tuples;
}

/** Returns why the steps of a tuple are too large, or undefined. */
export function stepsProblem(steps: readonly Step[]): StoredRejection | undefined {
  const { results } = sizeOf(steps);
  if (results <= resultBytesMax) return undefined;
  const { name = '' } = steps.at(-1) ?? {};
  return rejected('steps-too-large', name, results, resultBytesMax);
}
