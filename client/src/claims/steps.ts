/**
 * Runs the steps of long work, and skips those that an earlier attempt has finished (semantics
 * 5.20 and 5.21).
 */
import { decodeValue, encodeValue } from '@tuplet/proto';
import type { StepInit, WaitInit } from '@tuplet/proto/contract';
import { failed, type Method } from '../calls/caller.ts';
import { rejectOption } from '../calls/options.ts';
import { cannotWait } from '../engine/reasons.ts';
import { errorFor, messageOf, TupletError } from '../error.ts';
import type { Step, TupleMeta } from '../tuples/answers.ts';
import type { ReadBack } from '../tuples/matched.ts';
import {
  fromStored,
  invalidArgument,
  toStored,
  type Value,
  type Writable,
} from '../tuples/value.ts';

/** The server accepts names of steps with up to so many characters. */
const stepNameMax = 200;

// biome-ignore lint/suspicious/noConfusingVoidType: `() => {}` returns void.
export type Returned = Writable | undefined | void;

/** What `Claim.step` resolves with: the stored result. */
export type StepResult<Result> = Result extends void ? undefined : ReadBack<Result>;

/** A step of an earlier attempt: see `Claim.steps`. */
export interface BegunStep {
  /** False if the step has begun, but its result was never stored. It may have had its effect. */
  readonly isDone: boolean;
  /** What it returned, or the list of tuples that a wait has taken. Undefined if there is nothing. */
  readonly result: Value | undefined;
  /** The key that its function got. */
  readonly key: string;
}

/** The key of a step is the same in each attempt, also in a copy of the job. */
export function stepKeyOf(job: TupleMeta | undefined, name: string): string {
  // The key includes the write time, because ids are unique only within a cluster.
  const id = job?.originalId ?? job?.id;
  return `${id}-${job?.writtenAt?.toMilliseconds()}-${encodeURIComponent(name)}`;
}

/** See `Claim.steps`. */
export function begunStepsOf(job: TupleMeta | undefined): ReadonlyMap<string, BegunStep> {
  const steps = new Map<string, BegunStep>();
  for (const { name, result, tuples } of job?.job?.steps ?? [])
    steps.set(name, { isDone: true, result: tuples ?? result, key: stepKeyOf(job, name) });
  for (const name of job?.job?.begunSteps ?? [])
    steps.set(name, { isDone: false, result: undefined, key: stepKeyOf(job, name) });
  return steps;
}

/** Stores a step. Resolves when it is on disk. Rejects if the claim has ended. */
type StoreStep = (step: StepInit) => Promise<void>;

/** The steps of a claimed tuple. */
export class Steps {
  /** Number of steps that have begun, and have neither stored their result nor failed. */
  #open = 0;
  /** Number of waits that have begun in this turn. */
  #waits = 0;
  /** The finished steps of earlier attempts, by name. */
  readonly #stored: ReadonlyMap<string, Step>;
  /** The steps that this claim has begun, except those that have failed. */
  readonly #begun = new Set<string>();
  /** The errors of steps that have failed, and have not succeeded since. */
  readonly #failed = new Map<string, unknown>();
  readonly #store: StoreStep;

  constructor(stored: readonly Step[], store: StoreStep) {
    this.#stored = new Map(stored.map((step) => [step.name, step]));
    this.#store = store;
  }

  /** Begins a step. Returns it if an earlier attempt has finished it. Throws if it cannot begin. */
  begin(name: string): Step | undefined {
    if (typeof name !== 'string' || name.length < 1 || name.length > stepNameMax)
      rejectOption('name', name, `a text of 1 to ${stepNameMax} characters`);
    if (this.#begun.has(name)) {
      const message = `this handler has already run step ${JSON.stringify(name)}: give each step its own name, for example with the id of its item`;
      throw errorFor('REQUEST_INVALID', message);
    }
    const stored = this.#stored.get(name);
    const [before] = this.#failed;
    // The failed step can still succeed in a retry, so no new step may compensate for it.
    if (stored === undefined && before !== undefined && !this.#failed.has(name)) {
      const [other, cause] = [JSON.stringify(before[0]), before[1]];
      const message = `step ${JSON.stringify(name)} cannot begin, because step ${other} has failed and will be repeated: ${messageOf(cause)}; to continue without ${other}, let its function return the failure instead of throwing it`;
      throw errorFor('STEP_FAILED', message, { cause });
    }
    this.#begun.add(name);
    return stored;
  }

  /** Like `begin`, for a step that ends the claim. Rejects if anything else runs. */
  async beginWait(name: string): Promise<Step | undefined> {
    const stored = this.begin(name);
    if (stored !== undefined) return stored;
    this.#waits += 1;
    // In a `Promise.race` of two waits, the job would wait only for the first.
    await Promise.resolve();
    queueMicrotask(() => {
      this.#waits -= 1;
    });
    if (this.#waits === 1 && this.#open === 0) return undefined;
    throw cannotWait(
      'a step or another wait runs; await one after the other, or use `timeoutMs`, `count` or `t.oneOf`',
    );
  }

  /**
   * Rejects with STEP_CHANGED unless a stored step fits what the handler asks for now: this wait, or without
   * one, a function. If they differ, the server decides (semantics 5.34).
   */
  async check({ name, wait: stored }: Step, wait?: WaitInit): Promise<void> {
    if (isSameWait(stored, wait)) return;
    try {
      await this.#store({ name, waitFor: wait });
    } catch (error) {
      this.#failed.set(name, error);
      throw error;
    }
  }

  /** Runs a step that has begun, and stores its result. `method`: for errors. */
  run(method: Method, name: string, body: () => unknown): Promise<Value | undefined> {
    return this.#track(name, async () => this.#finish(method, name, await body()));
  }

  /** Runs a step that stores its result itself. If it certainly had no effect, other steps can follow. */
  async runTransaction(
    name: string,
    body: () => Promise<Value | undefined>,
  ): Promise<Value | undefined> {
    try {
      return await this.#track(name, body);
    } catch (error) {
      if (!(error instanceof TupletError) || error.definite) this.#failed.delete(name);
      throw error;
    }
  }

  /** Whether a step can end the claim to wait. */
  canWait(ownSteps: number): boolean {
    return this.#open === ownSteps && this.#waits === 0;
  }

  async #track(name: string, body: () => Promise<Value | undefined>): Promise<Value | undefined> {
    this.#open += 1;
    try {
      const result = await body();
      this.#failed.delete(name);
      return result;
    } catch (error) {
      this.#begun.delete(name);
      this.#failed.set(name, error);
      throw error;
    } finally {
      this.#open -= 1;
    }
  }

  async #finish(method: Method, name: string, returned: unknown): Promise<Value | undefined> {
    if (returned === undefined) {
      await this.#store({ name });
      return undefined;
    }
    const result = await encoded(method, returned as Writable);
    await this.#store({ name, result });
    // Return the decoded value, so that the first attempt sees the same result as a retry.
    return fromStored(decodeValue(result));
  }
}

function isSameWait(stored: Step['wait'], asked: WaitInit | undefined): boolean {
  if (stored === undefined || asked === undefined) return stored === asked;
  if (!stored.template || !asked.template) return !stored.template && !asked.template;
  return stored.count === asked.count && Buffer.compare(stored.template, asked.template) === 0;
}

async function encoded(method: Method, value: Writable): Promise<Uint8Array> {
  try {
    return encodeValue(toStored(value));
  } catch (error) {
    return failed(invalidArgument(error), method);
  }
}
