/** Describes tuples and their jobs for clients, and says how large that makes an answer. */

import type { Step, Wait } from '../../../schema/gen/log.ts';
import type { StoredTuple } from '../../../schema/gen/results.ts';
import { finite } from '../store/deadlines.ts';
import type { Row } from '../store/rows.ts';
import { inputOf, inputStep, type Job, noJob, runsAgain } from './job.ts';
import { currentJob } from './job-life.ts';
import type { JobParts } from './job-parts.ts';
import { bytesOfSteps, bytesOfWait } from './steps.ts';

/** Maximum size of a tuple in an answer without its fields and its job, in bytes. */
const answerEnvelopeBytes = 96;

type Described = Pick<JobParts, 'tuples' | 'jobs' | 'timestampMs'>;

/** A tuple for the client that takes it. It has its job only if earlier claims or a cancel have left something. */
export function handedTuple(state: Described, row: Row): StoredTuple {
  const { rows } = state.tuples;
  const job = state.jobs.get(row) ?? noJob;
  const { steps, failures, origin } = job;
  // A repeated take can find a job that was cancelled since its claim. That claim must not end it.
  const ending = job.ending?.hasBegun ? job.ending : undefined;
  const input = inputOf(job);
  if (input !== undefined) {
    const own = steps.filter(({ name }) => name !== inputStep);
    return { ...described(state, row, { ...job, ending, steps: own }), bytes: input };
  }
  // Only a tuple that has returned can have steps.
  const hasSteps = rows.deliveries(row) > 0 && steps.length > 0;
  if (hasSteps || rows.failures(row) > 0 || (ending ?? failures.batchMax ?? job.wait) !== undefined)
    return described(state, row, { ...job, ending });
  const tuple = state.tuples.stored(row);
  return origin.trace === undefined ? tuple : { ...tuple, trace: origin.trace };
}

/** A tuple with its claim, delay, failures, steps and trace. */
export function described(
  state: Described,
  row: Row,
  job: Job = currentJob(state, row),
): StoredTuple {
  const { tuples } = state;
  const stored = tuples.stored(row);
  const { claim, rules, failures, steps, wait, ending, restart, origin } = job;
  const tuple = origin.trace === undefined ? stored : { ...stored, trace: origin.trace };
  const dueMs =
    tuples.rows.isReady(row) || tuples.rows.state(row) === 'handed'
      ? undefined
      : finite(tuples.rows.dueMs(row));
  const { crashes, reasons, lastMs, batchMax } = failures;
  const hasDetails =
    (claim ?? dueMs ?? wait ?? ending ?? restart ?? batchMax ?? origin.schedule) !== undefined;
  if (!hasDetails && reasons.length + steps.length === 0) return tuple;
  return {
    ...tuple,
    job: {
      session: claim?.session || undefined,
      claimedAtMs: claim?.claimedAtMs || undefined,
      dueMs,
      reasons,
      crashes: crashes || undefined,
      steps,
      ...(ending && { endingReason: ending.reason, cause: ending.cause }),
      ...(lastMs && { failedAtMs: lastMs }),
      ...(wait && { wait }),
      ...(batchMax && { batchMax }),
      ...(rules.canEnd && { canEnd: true }),
      ...(runsAgain(job) && { restartMs: restart?.dueMs }),
    },
  };
}

/** The parts of a job whose size varies. */
interface Details {
  readonly reasons?: readonly string[];
  readonly steps?: readonly Step[];
  readonly endingReason?: string | undefined;
  readonly wait?: Wait | undefined;
}

/** Maximum size that these details of a tuple add to an answer, in bytes. */
function detailBytes(
  { reasons = noJob.failures.reasons, steps = noJob.steps, endingReason, wait }: Details,
  trace: string | undefined,
): number {
  let bytes = bytesOfSteps(steps);
  // Its fields need 8 more bytes.
  if (trace !== undefined) bytes += trace.length + 8;
  for (const reason of reasons) bytes += 3 * reason.length + 3;
  // The time of the last failure.
  if (reasons.length > 0) bytes += 16;
  if (wait !== undefined) bytes += bytesOfWait(wait);
  return endingReason === undefined ? bytes : bytes + 3 * endingReason.length + 3;
}

/** Maximum size of a tuple's fields and details in an answer, in bytes. */
export function contentBytes({ bytes, job, trace }: StoredTuple): number {
  return bytes.length + detailBytes(job ?? {}, trace);
}

/** Maximum size of a row's tuple in an answer, in bytes. */
export function answerBytes(state: Described, row: Row): number {
  return answerEnvelopeBytes + rowContentBytes(state, row);
}

/** Like `contentBytes`, without reading the tuple. */
export function rowContentBytes(state: Described, row: Row): number {
  const { failures, steps, wait, ending, origin } = currentJob(state, row);
  const { reasons } = failures;
  const details = detailBytes({ reasons, steps, wait, endingReason: ending?.reason }, origin.trace);
  return state.tuples.rows.size(row) + details;
}
