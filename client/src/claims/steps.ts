/**
 * Runs the steps of long work, and skips those that an earlier attempt has finished (semantics
 * 5.20 and 5.21).
 */
import type { Float } from '@tuplet/proto';
import type { StepInit, WaitInit } from '@tuplet/proto/contract';
import { errorFor, messageOf, TupletError } from '../base/error.ts';
import { type Method, rejected } from '../base/error-call-site.ts';
import { rejectOption } from '../base/options.ts';
import { cannotWait } from '../engine/client-errors.ts';
import type { Step } from '../tuples/answers.ts';
import { decodeResult, encodeResult } from '../tuples/step-results.ts';
import type { Writable } from '../tuples/value.ts';
import type { StoredSteps } from './stored-steps.ts';

/** The server accepts names of steps with up to so many characters. */
const stepNameMax = 200;

// biome-ignore lint/suspicious/noConfusingVoidType: `() => {}` returns void.
export type Returned = Writable | undefined | void;

/** What `Claim.step` resolves with: a copy of what its function has returned. */
export type StepResult<Result> = Result extends void
  ? undefined
  : Result extends Float
    ? number
    : Result;

/** Stores a step. Resolves when it is on disk. Rejects if the claim has ended. */
type StoreStep = (step: StepInit) => Promise<void>;

/** The steps of a claimed tuple. */
export class Steps {
  /** Number of steps that have begun, and have neither stored their result nor failed. */
  #open = 0;
  /** Number of waits that have begun in this turn. */
  #waits = 0;
  readonly stored: StoredSteps;
  /** The steps that this claim has begun, except those that have failed. */
  readonly #begun = new Set<string>();
  /** The errors of steps that have failed, and have not succeeded since. */
  readonly #failed = new Map<string, unknown>();
  readonly #store: StoreStep;

  constructor(stored: StoredSteps, store: StoreStep) {
    this.stored = stored;
    this.#store = store;
  }

  /** Begins a step. Returns it if an earlier attempt has finished it. Throws if it cannot begin. */
  begin(name: string): Step | undefined {
    if (typeof name !== 'string' || name.length < 1 || name.length > stepNameMax)
      rejectOption('name', name, `a text of 1 to ${stepNameMax} characters`);
    if (this.#begun.has(name)) {
      const message = `this handler has already run step ${JSON.stringify(name)}: give each step its own name, for example with the id of its item; to look again later, use claim.snooze`;
      throw errorFor('REQUEST_INVALID', message);
    }
    const stored = this.stored.visit(name);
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
    try {
      // This also lets a second wait begin. In a `Promise.race` of two, the job would wait only for the first.
      await this.stored.admit(name);
    } finally {
      queueMicrotask(() => {
        this.#waits -= 1;
      });
    }
    if (this.#waits === 1 && this.#open === 0) return undefined;
    throw cannotWait(
      'a step or another wait runs; await one after the other, or use `waitMs`, `count` or `t.oneOf`',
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
  run(method: Method, name: string, body: () => unknown): Promise<unknown> {
    return this.#track(name, async () => this.#finish(method, name, await body()));
  }

  /** Runs a step that stores its result itself. If it certainly had no effect, other steps can follow. */
  async runTransaction(name: string, body: () => Promise<unknown>): Promise<unknown> {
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

  async #track(name: string, body: () => Promise<unknown>): Promise<unknown> {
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

  async #finish(method: Method, name: string, returned: unknown): Promise<unknown> {
    let result: Uint8Array | undefined;
    try {
      result = encodeResult(returned);
    } catch (error) {
      return rejected(error, method);
    }
    await this.#store({ name, result });
    return decodeResult(result);
  }
}

function isSameWait(stored: Step['wait'], asked: WaitInit | undefined): boolean {
  if (stored === undefined || asked === undefined) return stored === asked;
  if (!stored.template || !asked.template) return !stored.template && !asked.template;
  return stored.count === asked.count && Buffer.compare(stored.template, asked.template) === 0;
}
