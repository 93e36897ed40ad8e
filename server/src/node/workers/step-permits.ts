/** Gets and keeps the permits of a worker's steps (semantics 5.28, protocol P1). */
import type { Cancel } from '../../base/environment.ts';
import { type Failure, isFailure } from '../router/failure.ts';
import type { Answer, PermitRequest } from '../router/request.ts';
import { type AssignedJobs, claimName, type Slot } from './assigned-jobs.ts';
import { type PermitReport, workerJobsMax } from './messages.ts';
import { retryPauseMs, type WorkerContext } from './worker-context.ts';

/** How often the partition of a limit learns that a step still runs, in ms. */
const keepEveryMs = 1_000;
/** A step waits this many ms although its worker drains. So a job finishes if its limit has room. */
const graceMs = 1_000;
/** A step that hangs keeps its permit this many ms longer than the worker has its job. */
const hangingMsMax = 60_000;

const jobEnded: Failure = { reason: 'CLAIM_LOST', message: 'the claim has ended' };
const draining: Failure = {
  reason: 'CANCELLED',
  message: 'the worker was closed while a step waited for its limit',
};
const tooMany: Failure = {
  reason: 'TOO_MANY_IN_FLIGHT',
  message: `the worker already has ${workerJobsMax} permits, which is the limit`,
  retryMs: 1_000,
};

interface Permit {
  readonly report: PermitReport;
  /** Undefined if its job has ended. */
  readonly slot: Slot | undefined;
  /** Set while the step waits. */
  cancel: Cancel | undefined;
  /** When the wait began, or when the permit was last kept. */
  sinceMs: number;
  /** How long the step has outlasted its job. */
  hangingMs: number;
}

export class StepPermits {
  readonly #context: WorkerContext;
  readonly #jobs: AssignedJobs;
  /** Those that wait, or count towards `atOnce`. */
  readonly #permits = new Map<string, Permit>();

  constructor(context: WorkerContext, jobs: AssignedJobs) {
    this.#context = context;
    this.#jobs = jobs;
  }

  get count(): number {
    return this.#permits.size;
  }

  receive(report: PermitReport): void {
    const { request } = report;
    const { ports, nowMs } = this.#context;
    const earlier = this.#permits.get(permitName(request));
    if (earlier !== undefined) this.#forget(earlier, jobEnded);
    if (request.action === 'release') {
      ports.call(request, (answer) => this.#reply(report, answer));
      return;
    }
    if (this.#permits.size >= workerJobsMax) {
      this.#reply(report, tooMany);
      return;
    }
    const slot = this.#jobs.get(request.claim)?.slot;
    const permit: Permit = { report, slot, cancel: undefined, sinceMs: nowMs, hangingMs: 0 };
    this.#permits.set(permitName(request), permit);
    const cancel = ports.call(request, (answer) => this.#answered(permit, answer));
    if (request.action === 'keep') return;
    permit.cancel = cancel;
    if (slot !== undefined) slot.waitingSteps += 1;
  }

  /** Keeps the permits of running steps, and ends the waits that are in vain. */
  tick(isDraining: boolean): void {
    const { nowMs, ports } = this.#context;
    for (const permit of this.#permits.values()) {
      const passedMs = nowMs - permit.sinceMs;
      if (permit.cancel !== undefined) {
        const why = blocker(permit) ?? (isDraining && passedMs >= graceMs ? draining : undefined);
        if (why !== undefined) this.#release(permit, why);
      } else if (permit.hangingMs >= hangingMsMax) this.#release(permit, jobEnded);
      else if (passedMs >= keepEveryMs) {
        permit.sinceMs = nowMs;
        if (!permit.slot?.counts.running) permit.hangingMs += passedMs;
        ports.call({ ...permit.report.request, action: 'keep', waitMs: 0 }, () => {});
      }
    }
  }

  /** Releases nothing, because the steps can continue on another stream. */
  disconnect(): void {
    for (const permit of this.#permits.values()) this.#forget(permit, jobEnded);
  }

  #answered(permit: Permit, answer: Answer): void {
    const { report } = permit;
    if (report.request.action === 'acquire' && !this.#endWait(permit)) return;
    const isCurrent = this.#permits.get(permitName(report.request)) === permit;
    if (isCurrent && !(answer.kind === 'permit' && answer.isHeld))
      this.#permits.delete(permitName(report.request));
    // The partition never grants a permit again that was released.
    const isDenied = answer.kind === 'permit' && !answer.isGranted;
    this.#reply(report, isDenied && report.request.action === 'acquire' ? jobEnded : answer);
  }

  #release(permit: Permit, why: Failure): void {
    this.#forget(permit, why);
    // If this fails, the permit ends with the claim.
    this.#context.ports.call({ ...permit.report.request, action: 'release', waitMs: 0 }, () => {});
  }

  /** `why` is the reply if the step still waits. */
  #forget(permit: Permit, why: Failure): void {
    const { cancel, report } = permit;
    this.#permits.delete(permitName(report.request));
    if (!this.#endWait(permit)) return;
    cancel?.();
    this.#reply(report, why);
  }

  /** Returns whether the step has waited. */
  #endWait(permit: Permit): boolean {
    if (permit.cancel === undefined) return false;
    permit.cancel = undefined;
    if (permit.slot !== undefined) permit.slot.waitingSteps -= 1;
    return true;
  }

  #reply({ id, request }: PermitReport, answer: Answer): void {
    const error = isFailure(answer) ? explained(answer, request) : undefined;
    this.#context.ports.send({ kind: 'reply', id, error, resendMs: retryPauseMs(answer) });
  }
}

function permitName({ claim, number }: PermitRequest): string {
  return `${claimName(claim)} ${number}`;
}

/** Why no job needs the permit any more, if that is so. */
function blocker({ slot }: Permit): Failure | undefined {
  let why = jobEnded;
  for (const { state, interruption } of slot?.jobs ?? []) {
    if (state === 'running' && interruption === undefined) return undefined;
    if (state !== 'removed') why = interruption ?? why;
  }
  return why;
}

function explained(failure: Failure, { space, tag }: PermitRequest): Failure {
  // The partition says the same if only the limit is missing.
  if (failure.reason !== 'SPACE_NOT_FOUND' || !('name' in space)) return failure;
  const command = `tuplet space create ${space.name} && tuplet define ${tag} --space ${space.name} --rate 5/s`;
  return {
    reason: 'REQUEST_INVALID',
    message: `it is not defined; run for example \`${command}\``,
  };
}
