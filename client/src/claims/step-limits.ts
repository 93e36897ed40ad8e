/** Lets steps wait for a limit that all workers share (semantics 5.28). */
import { clearInterval, setInterval } from 'node:timers';
import { type Checks, rejectOption } from '../calls/options.ts';
import { claimLost } from '../engine/reasons.ts';
import { isRetryable, messageOf } from '../error.ts';
import { pause } from '../grpc/pause.ts';
import { Interruption, Postponement } from './failure.ts';
import { type Permit, reportMs } from './permits.ts';

/** Options of `Claim.step`. */
export interface StepOptions {
  /**
   * The step waits until this limit allows another call, for all workers together. `payments` is the
   * take limit of this tag in the space `limits`, and `shop/payments` the one in `shop/limits`.
   * Default: no limit.
   */
  readonly limit?: string;
}

export const stepChecks: Checks<StepOptions> = {
  limit: (name, limit) => {
    if (typeof limit !== 'string' || !/^(?:[a-z\d][\w./-]{0,99}\/)?[a-z][\w.-]{0,99}$/i.test(limit))
      rejectOption(name, limit, "the name of a limit, such as 'payments'");
  },
};

/** Time between two checks whether a step must stop waiting, in ms. */
const checkMs = 50;
/** A step waits this many ms although its worker stops. So a job finishes if its limit has room. */
const graceMs = 1_000;
/** Pause of a job whose step cannot use its limit, in ms. */
const postponeMs = 5_000;
/** A function that hangs keeps its permit this many ms longer than its job's claim lasts. */
const hangingMsMax = 60_000;

/** What the limited steps of a claim need from it. */
export interface LimitedClaim {
  readonly claim: {
    readonly isSettled: boolean;
    readonly isLost: boolean;
    extend(timeoutMs: number): Promise<unknown>;
    release(options: { readonly retryInMs: number }): Promise<void>;
  };
  /** Creates a permit for this claim. */
  permit(limit: string, number: number): Permit;
  /** Aborts when the worker stops. Undefined for a claim without a worker. */
  readonly stopping: AbortSignal | undefined;
  /** Aborts when the job must end, for example at its deadline. */
  ending(): AbortSignal;
  /** The time until the claim times out, in ms. Infinity if it never does. */
  leftMs(): number;
  /** Number of steps that wait, run, or store their result. */
  openSteps(): number;
}

/** Runs the limited steps of one claim. */
export class LimitedSteps {
  readonly #host: LimitedClaim;
  #permits = 0;
  #waiting = 0;
  /** The release of the job, because its worker stops or a limit cannot be used. */
  #releasing: Promise<void> | undefined;
  /** The reason for that. */
  #postponement: Postponement | undefined;

  constructor(host: LimitedClaim) {
    this.#host = host;
  }

  /** Waits for the limit, and then calls `body`. */
  async run(limit: string, body: () => unknown): Promise<unknown> {
    this.#permits += 1;
    const permit = this.#host.permit(limit, this.#permits);
    const ended = new AbortController();
    try {
      await this.#acquire(permit, limit);
      void this.#keep(permit, ended.signal);
      return await body();
    } finally {
      ended.abort();
      void permit.release();
    }
  }

  /** Never rejects. */
  async #keep(permit: Permit, ended: AbortSignal): Promise<void> {
    const { claim } = this.#host;
    for (let lateMs = 0; lateMs < hangingMsMax; ) {
      await pause(reportMs, ended);
      if (ended.aborted) return;
      void permit.keep();
      if (claim.isLost || claim.isSettled) lateMs += reportMs;
    }
  }

  async #acquire(permit: Permit, limit: string): Promise<void> {
    const { stopping } = this.#host;
    const waiting = new AbortController();
    const { signal } = waiting;
    const timeout = this.#pauseTimeout();
    const graceEndMs = performance.now() + graceMs;
    const check = (): void => {
      const blocker = performance.now() < graceEndMs ? this.#end() : this.#blocker();
      if (blocker === undefined) timeout.check();
      else waiting.abort(blocker);
    };
    const checks = setInterval(check, checkMs);
    this.#waiting += 1;
    try {
      for (;;) {
        try {
          await permit.acquire(signal);
          timeout.resume();
          if (!signal.aborted && this.#end() === undefined) return;
          check();
        } catch (error) {
          if (!isRetryable(error)) check();
          // Postpone instead of failing: a misconfigured limit would otherwise make every job dead.
          if (!isRetryable(error)) {
            const message = `cannot use the limit ${limit}: ${messageOf(error)}`;
            waiting.abort(new Postponement(message, postponeMs));
          }
          await pause(reportMs, signal);
        }
        if (!signal.aborted) continue;
        if (signal.reason instanceof Postponement && stopping !== undefined) {
          // Release the job here, because the handler might catch the error and continue.
          this.#postponement ??= signal.reason;
          this.#releasing ??= this.#release(signal.reason);
          await this.#releasing;
        }
        throw signal.reason;
      }
    } finally {
      this.#waiting -= 1;
      clearInterval(checks);
    }
  }

  /** Returns the job when its running steps have stored their results. Never rejects. */
  async #release({ retryInMs }: Postponement): Promise<void> {
    const { claim, openSteps } = this.#host;
    // Not forever, because the waiting step can be inside a running one.
    for (let ms = 0; ms < hangingMsMax && openSteps() > this.#waiting; ms += checkMs)
      await pause(checkMs);
    await claim.release({ retryInMs }).catch(() => undefined);
  }

  /** Why no further step can begin, if that is so. */
  #end(): unknown {
    const { claim, ending } = this.#host;
    if (this.#postponement !== undefined) return this.#postponement;
    return claim.isSettled || claim.isLost ? claimLost() : ending().reason;
  }

  /** Why a step must stop waiting, if it must. */
  #blocker(): unknown {
    const { stopping, openSteps } = this.#host;
    // Other steps must store their results before the job returns.
    const isStopped = stopping?.aborted && openSteps() <= this.#waiting;
    const why = 'the worker has stopped while a step waited for its limit';
    return this.#end() ?? (isStopped ? new Interruption(why) : undefined);
  }

  /** Keeps the time that the claim has left, because a timeout would count as a crash. */
  #pauseTimeout(): { check(): void; resume(): void } {
    const { claim, leftMs } = this.#host;
    let keptMs = Number.POSITIVE_INFINITY;
    const extendAfter = (usedMs: number): void => {
      if (!Number.isFinite(keptMs) || keptMs < 1 || leftMs() > keptMs - usedMs) return;
      // Not awaited: a step that starts late would run too close to the next permitted one.
      void claim.extend(keptMs).catch(() => undefined);
    };
    const check = (): void => {
      // While an extension is on its way, the timeout is not known.
      if (!Number.isFinite(keptMs)) keptMs = Math.ceil(leftMs());
      extendAfter(keptMs / 4);
    };
    check();
    return { check, resume: () => extendAfter(checkMs) };
  }
}
