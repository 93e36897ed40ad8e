/** The steps of a job, and their limits. Replicas must agree on these, so they cannot change. */

import { FieldOffsets, limits, type Meter, matchTuple } from '@tuplet/proto';
import type { Settlement, Step, StoredRejection, Wait } from '../../../schema/gen/log.ts';
import { rejected } from '../../../schema/rejections.ts';
import { allNeeds, templateOf } from './wait-table.ts';

/** How many bytes the names and results of a job's steps can have, so that the job fits into one answer. */
const resultBytesMax = 256 * 1_024;
/**
 * A job that is ending can store this many more, so that it can undo each step even if they are full. If its
 * tuples are so large that it would not fit into an answer, it gets less, but at least the minimum.
 */
const undoBytesMax = 512 * 1_024;
const undoBytesMin = 128 * 1_024;
/**
 * Counts for each step, in addition to its name and its result. Each new step costs time for all others, so
 * a tuple can have about 1,000.
 */
const stepBytes = 256;
/** Counts for each tuple that a wait has taken: its tag and length in an answer. */
const takenTupleBytes = 5;
/** The same for a need, besides its template. */
const needBytes = 64;

const offsets = new FieldOffsets();

interface Size {
  /** Of the names, results and templates, in bytes. */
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

function added(size: Size, { name, result, wait, tuples = [] }: Step, times: 1 | -1): Size {
  const results = stepBytes + Buffer.byteLength(name) + ((result ?? wait?.template)?.length ?? 0);
  const taken = tuples.reduce((sum, { length }) => sum + takenTupleBytes + length, 0);
  return { results: size.results + times * results, tuples: size.tuples + times * taken };
}

/** The size of steps in an answer, in bytes. */
export function bytesOfSteps(steps: readonly Step[]): number {
  const { results, tuples } = sizeOf(steps);
  return results + tuples;
}

/** A step with its own bytes, because the memory of an entry is reused. */
export function copyOfStep({ result, tuples, ...step }: Step): Step {
  return {
    ...step,
    result: result?.slice(),
    ...(tuples && { tuples: tuples.map((tuple) => tuple.slice()) }),
  };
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
  const { results, tuples } = sizeOf(steps);
  const borrowed = Math.max(0, results - resultBytesMax - undoBytesMin);
  return limits.tupleBytesMax - tupleBytes - tuples - borrowed;
}

/** Returns why the steps of a tuple are too large, or undefined. */
export function stepsProblem(
  tupleBytes: number,
  steps: readonly Step[],
  isEnding: boolean,
): StoredRejection | undefined {
  const { results, tuples } = sizeOf(steps);
  const unused = limits.tupleBytesMax - tupleBytes - tuples;
  const max = resultBytesMax + (isEnding ? Math.min(undoBytesMax, undoBytesMin + unused) : 0);
  if (results <= max) return undefined;
  const { name = '' } = steps.at(-1) ?? {};
  return rejected('steps-too-large', name, results, max);
}

/** The step that a wait leaves, without its matches. */
export function stepOfWait({ name, need }: Pick<Wait, 'name' | 'need'>): Step {
  const { template = '', count = 1 } = need ?? {};
  return { kind: 'step', name, result: undefined, wait: { template, count } };
}

/** The most that a wait adds to an answer, in bytes. */
export function bytesOfWait(wait: Wait): number {
  return allNeeds(wait).reduce(
    (sum, { template }) => sum + template.length + needBytes,
    3 * wait.name.length + needBytes,
  );
}

/** Whether a worker only asks if a stored step fits the wait of its handler. */
export function isStepCheck(settlement: Settlement): boolean {
  return settlement.kind === 'step' && settlement.wait !== undefined;
}

/** Semantics 5.34: returns why a stored step cannot stand for the one that a handler asks for, or undefined. */
export function changedStep(
  stored: Step,
  { name, wait }: Step,
  meter: Meter,
): StoredRejection | undefined {
  if (kindOf(stored.wait) !== kindOf(wait)) return rejected('step-changed', name, 'method');
  if (stored.wait?.count !== wait?.count) return rejected('step-changed', name, 'count');
  if (wait === undefined || stored.wait?.template === wait.template) return undefined;
  // Matches also answer a wider template. A timeout does not: that template may have had a match.
  const { tuples = [] } = stored;
  const template = templateOf(wait);
  const fits =
    tuples.length > 0 &&
    tuples.every((each) => matchTuple(template, each, offsets.scan(each), meter));
  return fits ? undefined : rejected('step-changed', name, 'template');
}

function kindOf(wait: Step['wait']): 'function' | 'sleep' | 'tuples' {
  if (wait === undefined) return 'function';
  return wait.template === '' ? 'sleep' : 'tuples';
}
