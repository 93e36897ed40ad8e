/**
 * Collects claimed jobs into batches, and gives each job its outcome.
 *
 * If a whole batch fails, any of its jobs can be the cause. So they return without a failure, and come
 * back in smaller batches, until the cause fails alone. The server keeps that size with each job, so this
 * also works across workers and crashes.
 */
import { types } from 'node:util';
import { checkOptions, rejectOption } from '../calls/options.ts';
import {
  type BatchedSteps,
  type Claim,
  hasOpenStep,
  isStopped,
  joinBatch,
  onWait,
} from '../claims/claim.ts';
import { Failure, Interruption, Postponement } from '../claims/failure.ts';
import { type StepOptions, stepChecks } from '../claims/step-limits.ts';
import type { StepResult, Returned as StepReturn } from '../claims/steps.ts';
import { messageOf } from '../error.ts';
import { pause } from '../grpc/pause.ts';
import { metaOf } from '../tuples/answers.ts';
import type { WritableTuple } from '../tuples/typed.ts';
import type { Results, Returned } from './worker-options.ts';

/**
 * The outcome of one job of a batch: its results, undefined if it is done without results, or an Error
 * if it has failed. A promise stands for its value, or for its error if it rejects.
 */
export type Outcome<Result = WritableTuple> =
  | Results<Result>
  | Error
  | PromiseLike<Returned<Result> | Error>;

// biome-ignore lint/suspicious/noConfusingVoidType: `() => {}` returns void for TypeScript 5.
type Outcomes<Result> = readonly Outcome<Result>[] | undefined | void;

/**
 * Does the work for several jobs. Returns one outcome for each, in the same order, or nothing if all are
 * done without results. If it throws a Failure with `retryInMs`, that is the outcome of each job. After any
 * other error, or the wrong number of outcomes, the jobs are retried in smaller batches, and only a job that
 * fails alone counts an error.
 */
export type BatchHandler<Tuple, Result = WritableTuple> = (
  tuples: readonly Tuple[],
  claims: readonly Claim<Tuple, Result>[],
  batch: BatchSteps<Tuple>,
) => Outcomes<Result> | Promise<Outcomes<Result>>;

/** Runs steps for all jobs of a batch together. */
export interface BatchSteps<Tuple> {
  /**
   * Like `Claim.step`, with one call for the whole batch. `run` gets the jobs that have not finished this step
   * yet, and their keys. It returns one result for each, which is stored with that job. So the jobs can be
   * retried in any batch. Resolves with the results of all jobs of the batch. A `limit` counts the call once.
   *
   * ```ts
   * const vectors = await batch.step('embed', (jobs) => embed(jobs.map(([, text]) => text)), { limit: 'provider' });
   * ```
   */
  step<Result extends StepReturn>(
    name: string,
    run: (
      tuples: readonly Tuple[],
      keys: readonly string[],
    ) => readonly Result[] | Promise<readonly Result[]>,
    options?: StepOptions,
  ): Promise<StepResult<Result>[]>;
}

/** How the handler has ended for one job. */
export type Return<Result> = PromiseSettledResult<Returned<Result>>;

/** After a batch has failed, the batches of its jobs are smaller by this factor. */
const shrinking = 4;
/** A batch waits up to this many ms until the jobs that do not fit into it have returned. */
const releaseMsMax = 1_000;
/** How often an interrupted batch checks whether its steps have ended, in ms. */
const stepPollMs = 50;

/** Whether a worker's batches succeed. Then the cause of earlier failures is probably gone. */
interface Streak {
  /** Number of batches since the last one that has failed as a whole. */
  successes: number;
}

/** The jobs of one call of the handler. */
export class Batch<Tuple, Result> {
  readonly claims: readonly Claim<Tuple, Result>[];
  readonly #streak: Streak;

  constructor(claims: readonly Claim<Tuple, Result>[], streak: Streak) {
    this.claims = claims;
    this.#streak = streak;
  }

  /** Whether the handler can no longer complete any of the jobs. */
  get isLost(): boolean {
    const { claims } = this;
    return (
      claims.some(({ isLost }) => isLost) && claims.every((one) => one.isLost || one.isSettled)
    );
  }

  /** Runs the handler, and `alone` for each job that is ending. Never rejects. */
  async run(
    handler: BatchHandler<Tuple, Result>,
    alone: (claim: Claim<Tuple, Result>) => Promise<Return<Result>>,
  ): Promise<(readonly [Claim<Tuple, Result>, Return<Result>])[]> {
    const claims = this.claims.filter(({ isLost }) => !isLost);
    const usual = claims.filter(({ ending }) => ending === undefined);
    const ending = claims.filter((claim) => claim.ending !== undefined);
    const [together, ...others] = await Promise.all([
      usual.length > 0 ? this.#handle(handler, usual) : [],
      ...ending.map(alone),
    ]);
    const returns = [...together, ...others];
    return [...usual, ...ending].map((claim, at) => [claim, returns[at] as Return<Result>]);
  }

  /** Calls the handler, and resolves with how it has ended for each claim. */
  async #handle(
    handler: BatchHandler<Tuple, Result>,
    claims: readonly Claim<Tuple, Result>[],
  ): Promise<Return<Result>[]> {
    const steps = claims.map((claim) => joinBatch(claim, claims.length));
    const batch = { step: stepTogether.bind(undefined, claims, steps) } as BatchSteps<Tuple>;
    // Only a job that runs alone can wait.
    const leaving = new Promise<undefined>((leave) => {
      for (const claim of claims) onWait(claim, () => leave(undefined));
    });
    try {
      // If the handler sorted these lists, its outcomes would belong to other jobs.
      const tuples = Object.freeze(claims.map(({ tuple }) => tuple));
      const running = handler(tuples, Object.freeze([...claims]), batch);
      const outcomes = (await Promise.race([running, leaving])) ?? claims.map(() => undefined);
      const all = Array.isArray(outcomes) ? Array.from(outcomes) : [];
      const returns = await Promise.all(
        all.map(
          (each) =>
            new Promise<Return<Result>>((resolve) => {
              void leaving.then((value) => resolve({ status: 'fulfilled', value }));
              whenReturned(resolve, () => resultsOf<Result>(each));
            }),
        ),
      );
      if (returns.length !== claims.length) {
        const wanted = `a list with one outcome for each of the ${claims.length} jobs`;
        rejectOption('what the handler returns', outcomes, wanted);
      }
      const isPostponed = returns.some(
        (each) => each.status === 'rejected' && isPostponement(each.reason),
      );
      this.#streak.successes = isPostponed ? 0 : this.#streak.successes + 1;
      return returns;
    } catch (error) {
      this.#streak.successes = 0;
      // The steps of the other jobs would run again if these jobs returned now.
      while (isPostponement(error) && claims.some(hasOpenStep)) await pause(stepPollMs);
      const isPause = isFailure(error) && error.retry && error.retryInMs !== undefined;
      const isForAll = claims.length === 1 || isPause || isPostponement(error);
      const message = `a batch of ${claims.length} jobs has failed, and is retried in smaller ones: ${messageOf(error)}`;
      const smaller = new Postponement(message, 0, error, Math.ceil(claims.length / shrinking));
      return claims.map(() => ({ status: 'rejected', reason: isForAll ? error : smaller }));
    }
  }
}

/** Runs a handler, and resolves a promise with how it has ended. */
export function whenReturned<Result>(
  resolve: (returned: Return<Result>) => void,
  run: () => Returned<Result> | PromiseLike<Returned<Result>>,
): void {
  try {
    // `resolve` must get its own `then`. Otherwise the stack of the handler ends here, and `close` needs it.
    void Promise.resolve(run())
      .then(
        (value): Return<Result> => ({ status: 'fulfilled', value }),
        (reason: unknown): Return<Result> => ({ status: 'rejected', reason }),
      )
      .then(resolve);
  } catch (reason) {
    resolve({ status: 'rejected', reason });
  }
}

/** See `BatchSteps.step`. Each claim runs the step, and all of them wait for one call of `run`. */
async function stepTogether(
  claims: readonly Claim<unknown, unknown>[],
  steps: readonly BatchedSteps[],
  name: string,
  run: (tuples: readonly unknown[], keys: readonly string[]) => unknown,
  options?: StepOptions,
): Promise<unknown[]> {
  if (typeof run !== 'function') rejectOption('run', run, 'a function');
  checkOptions(options, stepChecks);
  const together = async (): Promise<unknown[]> => {
    const begun: { readonly at: number; readonly key: string }[] = [];
    const each: Promise<unknown>[] = [];
    // A job either begins the step, has finished it before, or cannot begin it.
    const arrivals = steps.map(
      (its, at) =>
        new Promise((arrive) => {
          const result = its.step(name, async (key) => {
            const place = begun.push({ at, key }) - 1;
            arrive(undefined);
            // This can be called at once, before `results` exists.
            await Promise.resolve();
            return (await results)[place];
          });
          each.push(result);
          result.then(arrive, arrive);
        }),
    );
    const results: Promise<readonly unknown[]> = Promise.all(arrivals).then(async () => {
      if (begun.length === 0) return [];
      const order = begun.toSorted((one, other) => one.at - other.at);
      const all = await run(
        order.map(({ at }) => claims[at]?.tuple),
        order.map(({ key }) => key),
      );
      if (!Array.isArray(all) || all.length !== order.length)
        rejectOption(
          'what the step returns',
          all,
          `a list with one result for each of its ${order.length} jobs`,
        );
      return begun.map((job) => all[order.indexOf(job)]);
    });
    await Promise.allSettled([results, ...each]);
    await results;
    const isCut = claims.length > 1 && claims.some(isOver);
    if (isCut) throw new Interruption('another job of its batch was stopped or lost');
    return await Promise.all(each);
  };
  const open = [...claims.keys()].filter((at) => claims[at]?.steps.get(name)?.isDone !== true);
  if (options?.limit === undefined) return await together();
  // Claims with a signal learn of a cancel, so that the call leaves out their jobs.
  for (const claim of claims) void claim.signal;
  let hasBegun = false;
  const begin = (): Promise<unknown[]> => {
    hasBegun = true;
    return together();
  };
  // One job waits for the permit. If that job ends, the next one does.
  for (const at of open)
    try {
      return (await steps[at]?.limited(options.limit, begin)) as unknown[];
    } catch (error) {
      if (hasBegun || !isOver(claims[at])) throw error;
    }
  return await together();
}

function isOver(claim: Claim<unknown, unknown> | undefined): boolean {
  return claim === undefined || claim.isLost || isStopped(claim);
}

function isPostponement(error: unknown): error is Postponement {
  return types.isNativeError(error) && error instanceof Postponement;
}

/** `instanceof` alone throws for a revoked Proxy. */
function isFailure(error: unknown): error is Failure {
  return types.isNativeError(error) && error instanceof Failure;
}

async function resultsOf<Result>(outcome: Outcome<Result>): Promise<Returned<Result>> {
  const results = await outcome;
  // Errors of Node.js are no instances of Error in the sandbox of Jest.
  if (results instanceof Error || types.isNativeError(results)) throw results;
  return results;
}

/** What a collector needs from its worker. */
interface CollectorHost<Tuple, Result> {
  /** See WorkerHost. */
  claim(
    max: number,
    signal: AbortSignal,
    waitMs?: number,
  ): Promise<readonly Claim<Tuple, Result>[]>;
  /** Returns a job without a failure. Never rejects. */
  release(claim: Claim<Tuple, Result>): Promise<void>;
}

/** Fills one batch after the other. */
export class Collector<Tuple, Result> {
  readonly #host: CollectorHost<Tuple, Result>;
  readonly #size: number;
  readonly #waitMs: number;
  /** How many jobs the next batch can probably have. */
  #nextSize: number;
  readonly #streak: Streak = { successes: 0 };

  constructor(host: CollectorHost<Tuple, Result>, size: number, waitMs: number) {
    this.#host = host;
    this.#size = size;
    this.#nextSize = size;
    this.#waitMs = waitMs;
  }

  /** Waits for a job, and then up to `waitMs` for further ones, unless one is ending. */
  async collect(signal: AbortSignal): Promise<Batch<Tuple, Result>> {
    const claims = [...(await this.#host.claim(this.#nextSize, signal))];
    const endMs = performance.now() + this.#waitMs;
    const isUrgent = (): boolean => claims.some(({ ending }) => ending !== undefined);
    while (claims.length < this.#sizeFor(claims) && !signal.aborted && !isUrgent()) {
      const waitMs = Math.max(0, endMs - performance.now());
      const room = this.#sizeFor(claims) - claims.length;
      // Run the jobs claimed so far despite an error. If it lasts, the next batch reports it.
      const more = await this.#host.claim(room, signal, waitMs).catch(() => []);
      if (more.length === 0) break;
      claims.push(...more);
    }
    let count = 0;
    let size = this.#size;
    for (const claim of claims) {
      size = Math.min(size, this.#sizeFor([claim]));
      if (count >= size) break;
      count += 1;
    }
    this.#nextSize = size;
    // If the batch crashes the process, that must not count for jobs that are not part of it.
    const surplus = claims.splice(count).map((claim) => this.#host.release(claim));
    if (surplus.length > 0) await Promise.race([Promise.all(surplus), pause(releaseMsMax, signal)]);
    return new Batch(claims, this.#streak);
  }

  /** The size of the largest batch that can have these jobs. */
  #sizeFor(claims: readonly Claim<Tuple, Result>[]): number {
    // One bad job would have failed again within `shrinking` batches.
    const grown = 2 ** Math.max(0, this.#streak.successes - shrinking);
    const sizes = claims.map(({ tuple, crashes }) => {
      const { batchMax = this.#size } = metaOf(tuple as unknown[])?.job ?? {};
      return crashes > 0 ? batchMax : Math.max(batchMax, grown);
    });
    return Math.max(1, Math.min(this.#size, ...sizes));
  }
}
