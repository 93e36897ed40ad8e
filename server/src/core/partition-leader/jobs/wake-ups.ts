/** Wakes the waiting jobs of this partition, and lets this node's router finish their steps (protocol A2, A3). */
import type { CallId, TupleId } from '../../../base/ids.ts';
import type { StepFailed, Wake } from '../../../schema/gen/coordination.ts';
import type { ClaimKey } from '../../../schema/gen/log.ts';
import { waitExists } from '../../partition/jobs/job-life.ts';
import { jobsWork } from '../../partition/jobs/job-work.ts';
import { keyOfWait } from '../../partition/jobs/wait-requests.ts';
import { batches } from '../../partition/store/batches.ts';
import type { LeaderBasics } from '../context/leader-basics.ts';

/** How many steps the router works on at a time. A million waits can time out together. */
const stepsAtOnceMax = 256;
/** A step that has neither ended nor failed by then is tried again, in ms. Longer than the timeout of a call. */
const stepMsMax = 12_000;
/** Pause after a failure that may pass, in ms. */
const stepPauseMs = 200;

/** STEP-DUE answers no call, so its number does not matter. */
const noCall = 1 as CallId;

/** A step that the router works on. */
interface Attempt {
  readonly job: ClaimKey;
  endMs: number;
}

export class WakeUps {
  readonly #context: LeaderBasics;
  readonly #attempts = new Map<TupleId, Attempt>();

  constructor(context: LeaderBasics) {
    this.#context = context;
  }

  get needsTicks(): boolean {
    return this.#context.state.jobs.dueWaits.size > 0;
  }

  /** Ignores the jobs that are elsewhere or no longer wait. The end of their wait is on its way to the sender. */
  receive({ from, jobs }: Wake): void {
    const { state, ports, limits } = this.#context;
    const confirm = (woken: readonly ClaimKey[]): void =>
      this.#context.sendLeader(from, { kind: 'woken', jobs: woken });
    const isWoken = ({ tuple }: ClaimKey): boolean =>
      state.jobs.of(state.tuples.rowOf(tuple)).wait?.isWoken === true;
    const known = jobs.filter((job) => waitExists(state, job));
    if (known.some(isWoken)) confirm(known.filter(isWoken));
    const asleep = known.filter((job) => !isWoken(job));
    for (const batch of batches(limits, asleep, ({ tuple }) => jobsWork(state, [tuple]))) {
      if (!ports.hasRoom()) return;
      this.#context.apply({ kind: 'wake', jobs: batch });
      confirm(batch);
    }
  }

  /** Starts the steps that are due. */
  flush(): void {
    const { state, nowMs, partition, epoch } = this.#context;
    const { jobs, tuples } = state;
    if (jobs.dueWaits.size + this.#attempts.size === 0) return;
    for (const [tuple, { job, endMs }] of this.#attempts)
      if (endMs <= nowMs || !waitExists(state, job)) this.#attempts.delete(tuple);
    for (const row of jobs.dueWaits) {
      if (this.#attempts.size >= stepsAtOnceMax) return;
      const { wait } = jobs.of(row);
      if (wait === undefined || this.#attempts.has(tuples.idOf(row))) continue;
      const job = keyOfWait(state, row, wait);
      const [space, sinceMs] = [tuples.rows.space(row), tuples.rows.writtenAtMs(row)];
      this.#attempts.set(job.tuple, { job, endMs: nowMs + stepMsMax });
      this.#context.sendLocal({
        kind: 'step-due',
        call: noCall,
        partition,
        epoch,
        space,
        job,
        wait,
        sinceMs,
      });
    }
  }

  /** The router could not store a step. */
  failed({ job, isShort, failure }: StepFailed): void {
    const attempt = this.#attempts.get(job.tuple);
    if (attempt?.job.revision !== job.revision) return;
    if (isShort || failure !== undefined) this.#context.apply({ kind: 'wait-again', job, failure });
    attempt.endMs = this.#context.nowMs + stepPauseMs;
  }
}
