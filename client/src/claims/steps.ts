/**
 * Runs the steps of long work, and skips those that an earlier attempt has finished (semantics
 * 5.20 and 5.21).
 */
import { decodeValue, encodeValue } from '@tuplet/proto';
import { failed, type Method } from '../calls/caller.ts';
import type { BodyWriter } from '../calls/request-body.ts';
import { stepBlocked, stepRepeated } from '../engine/reasons.ts';
import type { Step, TupleMeta } from '../tuples/answers.ts';
import type { ReadBack } from '../tuples/template.ts';
import {
  fromStored,
  invalidArgument,
  toStored,
  type Value,
  type Writable,
} from '../tuples/value.ts';

// biome-ignore lint/suspicious/noConfusingVoidType: `() => {}` returns void.
export type Returned = Writable | undefined | void;

/** What `Claim.step` resolves with: the stored result. */
export type StepResult<Result> = Result extends void ? undefined : ReadBack<Result>;

/** A step of an earlier attempt: see `Claim.steps`. */
export interface BegunStep {
  /** False if the step has begun, but its result was never stored. It may have had its effect. */
  readonly isDone: boolean;
  /** What it returned. Undefined if it returned nothing, or is not done. */
  readonly result: Value | undefined;
  /** The key that its function got. */
  readonly key: string;
}

/** The steps of the SDK have names that begin with this. */
export const ownStepPrefix = 'tuplet/';
/** Lists the steps that were unfinished when the last one began, including that one. */
export const begunStep = 'tuplet/begun';
/** Says why the job has ended: see termination.ts. */
export const endStep = 'tuplet/end';

/** The key of a step is the same in each attempt, also in a copy of the job. */
export function stepKeyOf(job: TupleMeta | undefined, name: string): string {
  // The key includes the write time, because ids are unique only within a cluster.
  const id = job?.originalId ?? job?.id;
  return `${id}-${job?.writtenAt?.toMilliseconds()}-${encodeURIComponent(name)}`;
}

/** See `Claim.steps`. */
export function begunStepsOf(job: TupleMeta | undefined): ReadonlyMap<string, BegunStep> {
  const stored = job?.job?.steps ?? [];
  const steps = new Map<string, BegunStep>();
  for (const { name, result } of stored)
    if (!name.startsWith(ownStepPrefix))
      steps.set(name, { isDone: true, result, key: stepKeyOf(job, name) });
  const begun = stored.find(({ name }) => name === begunStep)?.result ?? [];
  for (const name of begun as readonly string[])
    if (!steps.has(name))
      steps.set(name, { isDone: false, result: undefined, key: stepKeyOf(job, name) });
  return steps;
}

/** Stores a step. Resolves when it is on disk. Rejects if the claim has ended. */
type StoreStep = (write: (step: BodyWriter) => void) => Promise<void>;

/** The steps of a claimed tuple. */
export class Steps {
  /** Number of steps that have begun, and have neither stored their result nor failed. */
  open = 0;
  /** The results of earlier attempts, by name. */
  readonly #stored: ReadonlyMap<string, Value | undefined>;
  /** The steps that this claim has begun, except those that have failed. */
  readonly #begun = new Set<string>();
  /** The errors of steps that have failed, and have not succeeded since. */
  readonly #failed = new Map<string, unknown>();
  readonly #store: StoreStep;

  constructor(stored: readonly Step[], store: StoreStep) {
    this.#stored = new Map(stored.map(({ name, result }) => [name, result]));
    this.#store = store;
  }

  /** Runs a step, unless an earlier attempt has finished it. `method`: for errors. */
  async run(method: Method, name: string, body: () => unknown): Promise<Value | undefined> {
    if (this.#begun.has(name)) return failed(stepRepeated(name), method);
    this.#begun.add(name);
    if (this.#stored.has(name)) return this.#stored.get(name);
    const [before] = this.#failed;
    if (before !== undefined && !this.#failed.has(name)) {
      // The failed step can still succeed in a retry, so no other step may compensate for it.
      this.#begun.delete(name);
      return failed(stepBlocked(name, ...before), method);
    }
    this.open += 1;
    try {
      const result = await this.#finish(method, name, await body());
      this.#failed.delete(name);
      return result;
    } catch (error) {
      this.#begun.delete(name);
      this.#failed.set(name, error);
      throw error;
    } finally {
      this.open -= 1;
    }
  }

  async #finish(method: Method, name: string, returned: unknown): Promise<Value | undefined> {
    if (returned === undefined) {
      await this.#store((step) => step.string(1, name));
      return undefined;
    }
    const result = await encoded(method, returned as Writable);
    await this.#store((step) => step.string(1, name).bytes(2, result));
    // Return the decoded value, so that the first attempt sees the same result as a retry.
    return fromStored(decodeValue(result));
  }
}

async function encoded(method: Method, value: Writable): Promise<Uint8Array> {
  try {
    return encodeValue(toStored(value));
  } catch (error) {
    return failed(invalidArgument(error), method);
  }
}
