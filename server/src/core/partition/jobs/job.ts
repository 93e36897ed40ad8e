/** What a partition knows about the work on a tuple. Only job-life.ts decides how it changes. */
import type { Sequence, SessionId, TimestampMs, TupleId } from '../../../base/ids.ts';
import type {
  ClaimLoss,
  ClaimOptions,
  EndingCause,
  Room,
  Step,
  Wait,
} from '../../../schema/gen/log.ts';
import type { Attempt } from '../../../schema/gen/results.ts';
import type { RedrivenWait, Restart, SnapshotJob } from '../../../schema/gen/snapshot.ts';

/** Never changed, only replaced, because snapshots share it. */
export interface Job {
  /** Undefined if no worker has the job. */
  readonly claim: Claim | undefined;
  /** The rules of the present claim, or those that outlast the last one. */
  readonly rules: Rules;
  readonly failures: Failures;
  /** The last claims that have failed, and then the present one. Empty unless the space has a history. */
  readonly attempts: readonly Attempt[];
  /** The steps that have begun or finished. They survive every claim. */
  readonly steps: readonly Step[];
  /** What the job waits for. The wait of a transaction lasts through the next claim, so that it keeps its place. */
  readonly wait: Wait | undefined;
  /** The wait that its handler must begin again, after a redrive, a change of its fields or a restore. */
  readonly redrivenWait: RedrivenWait | undefined;
  /** The room that it is delayed for (semantics 10.4). */
  readonly lacks: Room | undefined;
  /** Whether its claim, or its next one, continues after a wait. A rate does not count that (semantics 7.9). */
  readonly isResuming: boolean;
  /** Set if the work must not continue. Nothing undoes that. */
  readonly ending: Ending | undefined;
  /** Set if a debounced put has changed the tuple during this run. The job starts over afterwards. */
  readonly restart: Restart | undefined;
  readonly origin: Origin;
}

export interface Claim {
  /** The session that the claim belongs to, or that must still confirm the tuple. 0: none. */
  readonly session: SessionId | 0;
  /** The take that has claimed the tuple. 0 after the client has confirmed it. */
  readonly sequence: Sequence | 0;
  readonly claimedAtMs: TimestampMs;
  /** Whether the claim continues when the session ends. */
  readonly isDetached: boolean;
  /** Set if the claim has lost its client, but could not end in that entry. */
  readonly loss?: ClaimLoss | undefined;
}

/** When a job is dead or ending. */
export type Rules = Pick<
  ClaimOptions,
  'failuresMax' | 'crashesMax' | 'canEnd' | 'deadlineMs' | 'batch'
>;

/** The number of all failures is in the tuple's row. */
export interface Failures {
  /** How many failures were crashes. The others are errors. */
  readonly crashes: number;
  /** Reasons for the last ones, the oldest first. */
  readonly reasons: readonly string[];
  /** When the job has last failed. Undefined if it has not. */
  readonly lastMs: TimestampMs | undefined;
  /** The largest batch that the job can be part of, because larger ones have failed. Undefined: any. */
  readonly batchMax: number | undefined;
}

export interface Ending {
  readonly cause: EndingCause;
  readonly reason: string;
  /** Whether a worker has claimed the job since then, to end it. */
  readonly hasBegun: boolean;
}

/** Where a tuple comes from. */
export interface Origin {
  /** The name of the schedule that has written it. */
  readonly schedule?: string | undefined;
  /** The trace that it was written with: see NewTuple. */
  readonly trace?: string | undefined;
}

/** The job of a tuple that has none. */
export const noJob: Job = {
  claim: undefined,
  rules: { failuresMax: 0 },
  failures: { crashes: 0, reasons: [], lastMs: undefined, batchMax: undefined },
  attempts: [],
  steps: [],
  wait: undefined,
  redrivenWait: undefined,
  lacks: undefined,
  isResuming: false,
  ending: undefined,
  restart: undefined,
  origin: {},
};

/** The step with the tuple that a run began with. It exists once a debounced put has changed that tuple. */
export const inputStep = 'tuplet/input';

/** The tuple in `inputStep`, if the job has that. */
export function inputOf({ steps }: Job): Uint8Array | undefined {
  return steps.find(({ name }) => name === inputStep)?.tuples?.[0];
}

/** Whether a worker has begun or finished a step of the job. It may then hold something. */
export function hasSteps({ steps }: Job): boolean {
  return steps.some(({ name }) => name !== inputStep);
}

/** Whether a job has steps, or its worker wants to know how it ends. Such a job never just expires. */
export function mayNeedCleanup(job: Job): boolean {
  return job.rules.canEnd === true || hasSteps(job);
}

/** Whether a debounced put has asked for another run, and no client has cancelled that. */
export function runsAgain({ restart }: Job): boolean {
  return restart !== undefined && restart.cancels === undefined;
}

/** Semantics 7.9: whether the next claim of a job begins no work, so that it neither counts for a rate nor waits for it. */
export function skipsRate({ isResuming, ending }: Job): boolean {
  return isResuming || ending !== undefined;
}

/** Whether a job says nothing that `noJob` does not say. */
export function isEmpty(job: Job): boolean {
  const { claim, rules, failures, attempts, steps, wait, ending, restart, origin } = job;
  if (failures.reasons.length + attempts.length + steps.length > 0) return false;
  if (job.isResuming || (job.redrivenWait ?? job.lacks) !== undefined) return false;
  const others = claim ?? rules.canEnd ?? rules.deadlineMs ?? failures.batchMax ?? wait;
  return (others ?? ending ?? restart ?? origin.schedule ?? origin.trace) === undefined;
}

/** Converts a job to the format of snapshots. */
export function savedJob(tuple: TupleId, job: Job): SnapshotJob {
  const { claim, rules, failures, ending } = job;
  return {
    tuple,
    session: claim?.session || undefined,
    sequence: claim?.sequence || undefined,
    claimedAtMs: claim?.claimedAtMs,
    detached: claim?.isDetached ?? false,
    loss: claim?.loss,
    failuresMax: rules.failuresMax,
    crashesMax: rules.crashesMax,
    canEnd: rules.canEnd,
    deadlineMs: rules.deadlineMs,
    batch: rules.batch,
    crashes: failures.crashes,
    reasons: failures.reasons,
    failedAtMs: failures.lastMs,
    batchMax: failures.batchMax,
    attempts: job.attempts,
    steps: job.steps,
    wait: job.wait,
    redrivenWait: job.redrivenWait,
    lacks: job.lacks,
    isResuming: job.isResuming || undefined,
    ending,
    restart: job.restart,
    schedule: job.origin.schedule,
    trace: job.origin.trace,
  };
}

/** The opposite of `savedJob`. Shares the empty parts, because a million jobs can wait. */
export function loadedJob(saved: SnapshotJob): Job {
  const { session, sequence, claimedAtMs, detached: isDetached, loss } = saved;
  const { failuresMax, crashesMax, canEnd, deadlineMs, batch } = saved;
  const { crashes, reasons, failedAtMs: lastMs, batchMax, schedule, trace } = saved;
  const claim: Claim | undefined = claimedAtMs && {
    session: session ?? 0,
    sequence: sequence ?? 0,
    claimedAtMs,
    isDetached,
    loss,
  };
  const hasRules = failuresMax > 0 || (crashesMax ?? canEnd ?? deadlineMs ?? batch) !== undefined;
  const hasFailures = crashes + reasons.length > 0 || (lastMs ?? batchMax) !== undefined;
  return {
    claim,
    rules: hasRules ? { failuresMax, crashesMax, canEnd, deadlineMs, batch } : noJob.rules,
    failures: hasFailures ? { crashes, reasons, lastMs, batchMax } : noJob.failures,
    attempts: saved.attempts?.length ? saved.attempts : noJob.attempts,
    steps: saved.steps.length > 0 ? saved.steps : noJob.steps,
    wait: saved.wait,
    redrivenWait: saved.redrivenWait,
    lacks: saved.lacks,
    isResuming: saved.isResuming ?? false,
    ending: saved.ending,
    restart: saved.restart,
    origin: (schedule ?? trace) === undefined ? noJob.origin : { schedule, trace },
  };
}

/** Whether a job has steps, but its last worker had no `onDead`. If it ends early, it stays dead. */
export function cannotBeUndone(job: Job): boolean {
  return hasSteps(job) && job.rules.canEnd !== true;
}
