/** Checks the messages of a worker, and encodes those for it. */
import { durationMsMax, durationOfMs, manyMax } from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import { unreachable } from '../../base/assert.ts';
import {
  type Assignment,
  type Report,
  type ToWorker,
  type WorkerOptions,
  workerJobsMax,
} from '../../node/calls/workers/messages.ts';
import { rejectedEnd } from '../../node/calls/workers/settlements.ts';
import type { ClaimKey } from '../../schema/gen/log.ts';
import { claimOf, programOf, sessionLeaseOf, settleItemOf, textOf } from './decode.ts';
import { claimKeyOf, positive, required } from './decode-fields.ts';
import { transactionOf } from './decode-transaction.ts';
import { stored } from './encode.ts';
import { statusOf } from './grpc-status.ts';
import { checkCount, durationMs, RejectedError, reject } from './rejected.ts';

const concurrencyMax = 4_096;
/** Maximum number of earlier streams whose jobs a worker can still have. The node renews a session for each. */
const inheritedSessionsMax = 1_024;
/** The node counts on from the highest id, and must stay within the exact integers. */
const batchIdMax = 2 ** 52;
/** The longest wait for a batch, in ms: one day. */
const batchWaitMsMax = 86_400_000;

/** The actions that end a claim. */
const endingActions: ReadonlySet<string | undefined> = new Set(['fail', 'release', 'waitFor']);

const defaultClaim = contract.ClaimOptions.decode(new Uint8Array());

/** Throws RejectedError. */
export function decodeOptions(start: contract.WorkStart, name: string): WorkerOptions {
  const { concurrency, batchWait } = start;
  checkCount('concurrency', concurrency, concurrencyMax);
  const claim = claimOf(start.claimOptions ?? defaultClaim);
  if (batchWait !== null && claim.batch === undefined)
    reject('REQUEST_INVALID', 'batch_wait', 'needs `claim_options.batch`');
  const batchWaitMs = batchWait === null ? 0 : durationMs(batchWait, 'batch_wait', 0);
  checkCount('batch_wait', batchWaitMs, batchWaitMsMax, ' ms');
  // The wait for a full batch must not shorten the time of the handler.
  const timeoutMs = claim.timeoutMs && Math.min(claim.timeoutMs + batchWaitMs, durationMsMax);
  return {
    space: { name: textOf(start.space, 'space') },
    template: required(start.template, 'template').slice(),
    concurrency: concurrency || 1,
    claim: { ...claim, timeoutMs },
    batchWaitMs,
    leaseMs: sessionLeaseOf(start.lease),
    name,
    program: programOf(start.programId),
  };
}

/** Throws RejectedError. */
export function decodeRunning({ running }: contract.WorkStart): readonly Assignment[] {
  checkCount('running', running.length, workerJobsMax, ' jobs');
  const sessions = new Set(running.map(({ sessionId }) => sessionId));
  checkCount('running', sessions.size, inheritedSessionsMax, ' sessions');
  return running.map(({ claim, sessionId, sequence, batchSize, batchId }) => {
    const { tuple, revision } = claimKeyOf(claim, 'running.claim');
    checkCount('running.batch_size', batchSize, manyMax);
    checkCount('running.batch_id', batchId, batchIdMax);
    return {
      tuple,
      revision,
      session: positive(sessionId, 'running.session_id'),
      sequence: positive(sequence, 'running.sequence'),
      batchSize,
      batchId,
    };
  });
}

/** Throws RejectedError. */
export function decodeBegun(begun: contract.WorkRequest['begun']): readonly ClaimKey[] {
  checkCount('begun', begun.length, workerJobsMax, ' jobs');
  return begun.map((claim) => claimKeyOf(claim, 'begun'));
}

export function decodeWaitingForRoom({
  settle,
  commit,
  waitingForRoom,
}: contract.Report): ClaimKey {
  if (settle !== null || commit !== null)
    reject('REQUEST_INVALID', 'waiting_for_room', 'not allowed together with `settle` or `commit`');
  return claimKeyOf(waitingForRoom, 'waiting_for_room');
}

/** Throws RejectedError, unless the report can still end its job. */
export function decodeReport(report: contract.Report): Report {
  const { id, settle, commit, batchFailed } = report.id === 0 ? withOwnMemory(report) : report;
  const first = commit?.changes[0]?.kind;
  if ((settle === null) === (commit === null))
    reject('REQUEST_INVALID', 'settle', 'set either this or `commit`');
  if (settle === null && first?.kind !== 'complete')
    reject('REQUEST_INVALID', 'commit.changes[0]', 'must be `complete` with the claim of the job');
  const claim = claimKeyOf(
    first?.kind === 'complete' ? first.value : (settle?.claim ?? null),
    'claim',
  );
  try {
    if (settle !== null) return { id, item: settleItemOf(settle), hasBatchFailed: batchFailed };
    const { age, conflicts, changes, reads, place } = transactionOf(commit as contract.Transaction);
    const outcome = { kind: 'complete', age, conflicts, changes, reads, place } as const;
    return { id, item: { tuple: claim.tuple, revision: claim.revision, outcome } };
  } catch (error) {
    const isEnd = settle === null || endingActions.has(settle.action?.kind);
    if (!(error instanceof RejectedError) || !isEnd) throw error;
    return rejectedEnd({ id, item: claim }, error.failure);
  }
}

/** A report without an id can wait for room for hours, and must not keep its whole message in memory. */
function withOwnMemory(report: contract.Report): contract.Report {
  return contract.Report.decode(contract.Report.encode(report).slice());
}

export function encodeResponse(messages: readonly ToWorker[]): Buffer {
  const response = {
    sessionId: 0,
    jobs: [] as contract.AssignmentInit[],
    interruptions: [] as contract.InterruptionInit[],
    replies: [] as contract.ReportReplyInit[],
    warnings: [] as string[],
    ping: 0,
    move: undefined as contract.MoveInit | undefined,
  };
  for (const message of messages)
    switch (message.kind) {
      case 'session':
        response.sessionId = message.session;
        break;
      case 'job': {
        const { session: sessionId, sequence, batchSize, batchId } = message.assignment;
        response.jobs.push({
          claim: version(message.assignment),
          stored: stored(message.stored),
          batchSize,
          sessionId,
          sequence,
          batchId,
        });
        break;
      }
      case 'interruption':
        response.interruptions.push({ claim: version(message.claim), why: statusOf(message.why) });
        break;
      case 'reply': {
        const { id, error, resendMs } = message;
        const resendIn = resendMs === undefined ? undefined : durationOfMs(resendMs);
        if (id > 0) response.replies.push({ id, error: error && statusOf(error), resendIn });
        else if (error)
          response.warnings.push(`a report had no effect: ${statusOf(error).message}`);
        break;
      }
      case 'warning':
        response.warnings.push(message.text);
        break;
      case 'ping':
        response.ping = message.number;
        response.move = message.move;
        break;
      default:
        unreachable(message);
    }
  const { buffer, byteOffset, byteLength } = contract.WorkResponse.encode(response);
  return Buffer.from(buffer, byteOffset, byteLength);
}

function version({ tuple, revision }: ClaimKey): contract.ClaimTokenInit {
  return { tupleId: tuple, revision };
}
