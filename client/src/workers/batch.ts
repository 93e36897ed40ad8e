/**
 * Collects claimed jobs into batches, and gives each job its outcome.
 *
 * If a whole batch fails, any of its jobs can be the cause. So they return without a failure, and come
 * back in smaller batches, until the cause fails alone. The size follows from what the server counts
 * for each job, so this also works across workers and crashes.
 */
import { types } from 'node:util';
import { rejectOption } from '../calls/options.ts';
import { type Claim, hasOpenStep } from '../claims/claim.ts';
import { Failure, Interruption, Postponement } from '../claims/failure.ts';
import { messageOf } from '../error.ts';
import { pause } from '../grpc/pause.ts';
import { metaOf } from '../tuples/answers.ts';
import type { WritableTuple } from '../tuples/typed.ts';
import type { Handler, Results, Returned } from './worker-options.ts';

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
 * done without results. If it throws, or returns the wrong number of outcomes, the jobs are retried in
 * smaller batches, and only a job that fails alone counts an error.
 */
export type BatchHandler<Tuple, Result = WritableTuple> = (
  tuples: readonly Tuple[],
  claims: readonly Claim<Tuple, Result>[],
) => Outcomes<Result> | Promise<Outcomes<Result>>;

/** How the handler has ended for one job. */
export type Ending<Result> = PromiseSettledResult<Returned<Result>>;

/** Each time a job returns without an error, the size of its batches is divided by this. */
const shrinking = 4;
/** A batch waits up to this many ms until the jobs that do not fit into it have returned. */
const releaseMsMax = 1_000;
/** How often an interrupted batch checks whether its steps have ended, in ms. */
const stepPollMs = 50;

/** The jobs of one call of the handler. */
export class Batch<Tuple, Result> {
  readonly claims: readonly Claim<Tuple, Result>[];

  constructor(claims: readonly Claim<Tuple, Result>[]) {
    this.claims = claims;
  }

  /** Whether the handler can no longer complete any of the jobs. */
  get isLost(): boolean {
    const { claims } = this;
    return (
      claims.some(({ isLost }) => isLost) && claims.every((one) => one.isLost || one.isSettled)
    );
  }

  /**
   * Runs the handler, and resolves with the ending of each claim. `begin` can return a function that
   * runs instead for a job. Never rejects.
   */
  async run(
    handler: BatchHandler<Tuple, Result>,
    begin: (claim: Claim<Tuple, Result>) => Promise<Handler<Tuple, Result> | undefined>,
  ): Promise<Map<Claim<Tuple, Result>, Ending<Result>>> {
    const endings = new Map<Claim<Tuple, Result>, Ending<Result>>();
    const claims = this.claims.filter(({ isLost }) => !isLost);
    const begun = await Promise.allSettled(claims.map(begin));
    const usual: Claim<Tuple, Result>[] = [];
    const others: (() => Promise<void>)[] = [];
    for (const [at, claim] of claims.entries()) {
      const each = begun[at] as (typeof begun)[number];
      if (each.status === 'rejected') endings.set(claim, each);
      else if (each.value === undefined) usual.push(claim);
      else {
        const instead = each.value;
        others.push(async () => {
          endings.set(claim, await endingOf(() => instead(claim.tuple, claim)));
        });
      }
    }
    const together = async (): Promise<void> => {
      for (const [at, ending] of (await handled(handler, usual)).entries())
        endings.set(usual[at] as Claim<Tuple, Result>, ending);
    };
    await Promise.all([...(usual.length > 0 ? [together] : []), ...others].map((run) => run()));
    return endings;
  }
}

async function endingOf<Result>(
  run: () => Returned<Result> | PromiseLike<Returned<Result>>,
): Promise<Ending<Result>> {
  try {
    return { status: 'fulfilled', value: await run() };
  } catch (reason) {
    return { status: 'rejected', reason };
  }
}

/** Calls the handler, and resolves with an ending for each claim. */
async function handled<Tuple, Result>(
  handler: BatchHandler<Tuple, Result>,
  claims: readonly Claim<Tuple, Result>[],
): Promise<Ending<Result>[]> {
  try {
    // If the handler sorted these lists, its outcomes would belong to other jobs.
    const tuples = Object.freeze(claims.map(({ tuple }) => tuple));
    const outcomes =
      (await handler(tuples, Object.freeze([...claims]))) ?? claims.map(() => undefined);
    const all = Array.isArray(outcomes) ? Array.from(outcomes) : [];
    const endings = await Promise.all(all.map((each) => endingOf(() => resultsOf<Result>(each))));
    if (endings.length === claims.length) return endings;
    const wanted = `a list with one outcome for each of the ${claims.length} jobs`;
    return rejectOption('what the handler returns', outcomes, wanted);
  } catch (error) {
    const isInterrupted = types.isNativeError(error) && error instanceof Interruption;
    // The steps of the other jobs would run again if these jobs returned now.
    while (isInterrupted && claims.some(hasOpenStep)) await pause(stepPollMs);
    if (claims.length === 1 || isInterrupted)
      return claims.map(() => ({ status: 'rejected', reason: error }));
    const message = `a batch of ${claims.length} jobs has failed, and is retried in smaller ones: ${messageOf(error)}`;
    const retryInMs = (isFailure(error) && error.retryInMs) || 0;
    const reason = new Postponement(message, retryInMs, error);
    return claims.map(() => ({ status: 'rejected', reason }));
  }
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
  /** The jobs that wait for further ones. */
  waiting: readonly Claim<Tuple, Result>[] = [];

  constructor(host: CollectorHost<Tuple, Result>, size: number, waitMs: number) {
    this.#host = host;
    this.#size = size;
    this.#nextSize = size;
    this.#waitMs = waitMs;
  }

  /** Waits for a job, and then up to `waitMs` for further ones. */
  async collect(signal: AbortSignal): Promise<Batch<Tuple, Result>> {
    const claims = [...(await this.#host.claim(this.#nextSize, signal))];
    this.waiting = claims;
    const endMs = performance.now() + this.#waitMs;
    while (claims.length < this.#sizeFor(claims) && !signal.aborted) {
      const waitMs = Math.max(0, endMs - performance.now());
      const room = this.#sizeFor(claims) - claims.length;
      // Run the jobs claimed so far despite an error. If it lasts, the next batch reports it.
      const more = await this.#host.claim(room, signal, waitMs).catch(() => []);
      if (more.length === 0) break;
      claims.push(...more);
    }
    this.waiting = [];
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
    return new Batch(claims);
  }

  /** The size of the largest batch that can have these jobs. */
  #sizeFor(claims: readonly Claim<Tuple, Result>[]): number {
    const sizes = claims.map(({ tuple, errors, crashes }) => {
      const returns = (metaOf(tuple as unknown[])?.deliveries ?? 0) - errors;
      return crashes > 0 ? 1 : Math.ceil(this.#size / shrinking ** Math.max(0, returns));
    });
    return Math.max(1, Math.min(this.#size, ...sizes));
  }
}
