/** Calls a handler with a batch of jobs, and gives each job its outcome. */

import { types } from 'node:util';
import { messageOf } from '../base/error.ts';
import { rejectOption } from '../base/options.ts';
import { checkStep } from '../claims/active-claim.ts';
import type { Claim } from '../claims/claim.ts';
import { BatchFailure, Failure, Postponement, Requeue } from '../claims/failure.ts';
import type { StepResult, Returned as StepReturn } from '../claims/steps.ts';
import type { Results, Returned } from './worker-api.ts';
import { readable, type WorkerJob } from './worker-job.ts';

/**
 * The outcome of one job of a batch: its results, undefined if it is done without results, or an Error
 * if it has failed. A promise stands for its value, or for its error if it rejects.
 */
export type Outcome = Results | Error | PromiseLike<Returned | Error>;

// biome-ignore lint/suspicious/noConfusingVoidType: `() => {}` returns void for TypeScript 5.
type Outcomes = readonly Outcome[] | undefined | void;

/**
 * Does the work for several jobs. Returns one outcome for each, in the same order, or nothing if all are
 * done without results. If it throws a Failure with `retryInMs`, that is the outcome of each job. After any
 * other error, or the wrong number of outcomes, the jobs are retried in smaller batches, and only a job that
 * fails alone counts an error.
 */
export type BatchHandler<Tuple> = (
  tuples: readonly Tuple[],
  claims: readonly Claim<Tuple>[],
  batch: BatchSteps<Tuple>,
) => Outcomes | Promise<Outcomes>;

/** Runs steps for all jobs of a batch together. */
export interface BatchSteps<Tuple> {
  /**
   * Like `Claim.step`, with one call for the whole batch. `run` gets the jobs that have not finished this step
   * yet, and their keys. It returns one result for each, which is stored with that job. So the jobs can be
   * retried in any batch. Resolves with the results of all jobs of the batch.
   *
   * ```ts
   * const vectors = await batch.step('embed', (jobs) => embed(jobs.map(([, text]) => text)));
   * ```
   */
  step<Result extends StepReturn>(
    name: string,
    run: (
      tuples: readonly Tuple[],
      keys: readonly string[],
    ) => readonly Result[] | Promise<readonly Result[]>,
  ): Promise<StepResult<Result>[]>;
}

type Handle = (tuples: readonly unknown[], claims: readonly unknown[], batch: object) => unknown;
type StepFunction = (tuples: readonly unknown[], keys: readonly string[]) => unknown;

/** Runs the handler. Resolves with a promise of the results for each job, or rejects with the error of all. */
export async function runBatch(jobs: readonly WorkerJob[], handler: Handle): Promise<unknown[]> {
  for (const job of jobs) job.isInBatch = jobs.length > 1;
  // If the handler sorted these lists, its outcomes would belong to other jobs.
  const claims = Object.freeze(jobs.map(({ claim }) => claim));
  const tuples = Object.freeze(claims.map(({ tuple }) => tuple));
  const batch = {
    step: (name: string, run: StepFunction, ...others: never[]) =>
      jobs.reduce((step, job) => job.track(step), stepTogether(jobs, name, run, others)),
  };
  try {
    const returned = (await handler(tuples, claims, batch)) ?? jobs.map(() => undefined);
    const results = Array.isArray(returned) ? Array.from(returned, resultsOf) : [];
    await Promise.allSettled(results);
    if (results.length === jobs.length) return results;
    const wanted = `a list with one outcome for each of the ${jobs.length} jobs`;
    return rejectOption('what the handler returns', returned, wanted);
  } catch (thrown) {
    const error = readable(thrown);
    const isPause = error instanceof Failure && error.retry && error.retryInMs !== undefined;
    if (jobs.length === 1 || isPause || error instanceof Postponement) throw error;
    const message = `a batch of ${jobs.length} jobs has failed, and is retried in smaller ones: ${messageOf(error)}`;
    throw new BatchFailure(message, { cause: error });
  }
}

/** See `BatchSteps.step`. Each claim runs the step, and all of them wait for one call of `run`. */
async function stepTogether(
  jobs: readonly WorkerJob[],
  name: string,
  run: StepFunction,
  others: readonly unknown[],
): Promise<unknown[]> {
  checkStep(run, others);
  const claims = jobs.map(({ claim }) => claim);
  const keys = new Map<unknown, string>();
  const each: Promise<unknown>[] = [];
  // A job either begins the step, has finished it before, or cannot begin it.
  const arrivals = claims.map(
    (claim) =>
      new Promise((arrive) => {
        const result = claim.runStep(name, async (key) => {
          keys.set(claim, key);
          arrive(undefined);
          // This can be called at once, before `results` exists.
          await Promise.resolve();
          return (await results).get(claim);
        });
        each.push(result);
        result.then(arrive, arrive);
      }),
  );
  const results: Promise<Map<unknown, unknown>> = Promise.all(arrivals).then(async () => {
    const begun = claims.filter((claim) => keys.has(claim));
    if (begun.length === 0) return new Map();
    const all = await run(
      begun.map(({ tuple }) => tuple),
      begun.map((claim) => keys.get(claim) as string),
    );
    const wanted = `a list with one result for each of its ${begun.length} jobs`;
    if (!Array.isArray(all) || all.length !== begun.length)
      rejectOption('what the step returns', all, wanted);
    return new Map(begun.map((claim, at) => [claim, all[at]]));
  });
  await Promise.allSettled([results, ...each]);
  await results;
  const isCut = claims.length > 1 && claims.some(({ interruption }) => interruption);
  if (isCut) throw new Requeue('another job of its batch was cancelled or lost');
  return await Promise.all(each);
}

async function resultsOf(outcome: Outcome): Promise<Returned> {
  const results = await outcome;
  // Errors of Node.js are no instances of Error in the sandbox of Jest.
  if (results instanceof Error || types.isNativeError(results)) throw results;
  return results;
}
