/** Converts the router's answers into replies for clients. */

import { durationOfMs, encodeValue, timestampOfMs, traceparentLength } from '@tuplet/proto';
import type * as contract from '@tuplet/proto/contract';
import { EndingCause, TupleState } from '@tuplet/proto/contract';
import { assert } from '../../base/assert.ts';
import type {
  ReaderSummary,
  Success,
  WaitQueueListing,
} from '../../node/calls/router/requests/request.ts';
import { fromByteString } from '../../schema/fields.ts';
import type { ListedWaiter } from '../../schema/gen/coordination.ts';
import type { StepWait } from '../../schema/gen/log.ts';
import type { JobInfo, StoredTuple, WrittenTuple } from '../../schema/gen/results.ts';
import { reasonText } from '../../schema/job-reasons.ts';
import { encodeCheck, encodePlace } from './check-codec.ts';
import { type RouterCall, readerKindBits } from './decode.ts';
import { definitionMessage } from './definition-codec.ts';

type ReplyInit = Exclude<contract.ReplyResponseInit, { readonly kind: 'error' }>;

function readerDescription({
  options,
  events,
  overflowed,
}: ReaderSummary): contract.ReaderDescriptionInit {
  const kinds = [...readerKindBits].flatMap(([kind, bit]) => (options.kinds & bit ? kind : []));
  return { name: options.name, template: options.template, kinds, backlog: events, overflowed };
}

/**
 * Copies the tuples of an answer that is kept for some time. Otherwise it would keep whole shared
 * buffers in memory.
 */
export function withOwnMemory(answer: Success): Success {
  if (answer.kind !== 'found') return answer;
  const tuples = answer.tuples.map((each) => ({ ...each, bytes: each.bytes.slice() }));
  return { ...answer, tuples };
}

/** Encodes the reply to a call. */
export function replyOf(kind: RouterCall['kind'], answer: Success): ReplyInit {
  switch (kind) {
    case 'write':
    case 'importTuples':
      return { kind, value: writeResponse(answer) };
    case 'read': {
      const nextPageToken = answer.kind === 'found' ? answer.cursor : undefined;
      const place = answer.kind === 'found' ? encodePlace(answer.place) : undefined;
      return {
        kind,
        value: { found: foundIn(answer), nextPageToken, check: checkOf(answer), place },
      };
    }
    case 'take': {
      const confirmsReceipt = answer.kind === 'found' && answer.confirmsReceipt;
      return { kind, value: { found: foundIn(answer), confirmsReceipt } };
    }
    case 'count':
      return { kind, value: { count: only(answer, 'counted').count, check: checkOf(answer) } };
    case 'get': {
      const { tuples, missing } = only(answer, 'found');
      return { kind, value: { found: tuples.map(stored), missing, check: checkOf(answer) } };
    }
    case 'aggregate':
      return { kind, value: { value: only(answer, 'aggregated').value, check: checkOf(answer) } };
    case 'flush':
      return { kind, value: { check: encodeCheck(only(answer, 'flushed').check) } };
    case 'define':
      return {
        kind,
        value: { newer: only(answer, 'definitions').definitions.map(definitionMessage)[0] },
      };
    case 'listDefinitions':
      return {
        kind,
        value: { definitions: only(answer, 'definitions').definitions.map(definitionMessage) },
      };
    case 'commit':
      return { kind, value: committed(only(answer, 'committed')) };
    case 'renew': {
      const { found, leaseEndMs } = only(answer, 'renewed');
      return { kind, value: { renewed: found, leaseEnd: instant(leaseEndMs) } };
    }
    case 'cancel':
      return { kind, value: { cancelled: only(answer, 'removed').found } };
    case 'settle':
      return { kind, value: { ending: Boolean(only(answer, 'settled').stopped?.length) } };
    case 'watchClaim':
      only(answer, 'claimed');
      return { kind, value: {} };
    case 'setSchedule':
      return { kind, value: { next: only(answer, 'scheduled').next } };
    case 'deleteSchedule':
    case 'removeReader':
      return { kind, value: { deleted: only(answer, 'removed').found } };
    case 'createReader':
      only(answer, 'reader-created');
      return { kind, value: {} };
    case 'listReaders':
      return {
        kind,
        value: { readers: only(answer, 'readers-listed').readers.map(readerDescription) },
      };
    case 'listWaitQueues':
      return { kind, value: waitQueues(only(answer, 'wait-queues')) };
    case 'changeJobs':
      return { kind, value: { count: only(answer, 'counted').count } };
    case 'acknowledge': {
      const { receipts, returned } = only(answer, 'received');
      const received = receipts.map(({ sequence, tuple }) => ({ sequence, tupleId: tuple }));
      return { kind, value: { received, returned } };
    }
    case 'openSession': {
      const { session, leaseMs } = only(answer, 'session-opened');
      return { kind, value: { sessionId: session, lease: durationOfMs(leaseMs) } };
    }
    case 'keepSession':
      return { kind, value: { lease: durationOfMs(only(answer, 'session-kept').leaseMs) } };
    case 'closeSession':
      only(answer, 'session-closed');
      return { kind, value: {} };
  }
}

function writeResponse(answer: Success): contract.WriteResponseInit {
  if (answer.kind === 'shared') return { written: answer.tuples.map(written) };
  const { ids: tupleIds, single } = only(answer, 'written');
  return { tupleIds, revision: single?.revision, leaseEnd: instant(single?.leaseEndMs) };
}

function waitQueues(listing: WaitQueueListing): contract.ListWaitQueuesResponseInit {
  const { queues, isTruncated, job, ahead, jobs } = listing;
  const waiter = (listed: ListedWaiter): contract.WaiterInit => {
    const { job: jobId, template, count, takes, amount, priority, sinceMs, isWoken } = listed;
    const { tuple, step, dueMs } = (jobId && jobs.get(jobId)) || {};
    return {
      jobId,
      job: tuple,
      step,
      template: template === '' ? undefined : fromByteString(template),
      count,
      takes,
      amount: amount === undefined ? undefined : encodeValue(amount),
      priority: priority === undefined ? undefined : encodeValue(priority),
      since: instant(sinceMs),
      due: instant(dueMs),
      woken: isWoken,
    };
  };
  return {
    queues: queues.map(({ template, waiting, sinceMs, waiters, blockedSinceMs, supply }) => ({
      template: fromByteString(template),
      waiting,
      since: instant(sinceMs),
      waiters: waiters.map(waiter),
      blockedSince: instant(blockedSinceMs),
      supply: supply.count,
      supplyTruncated: supply.isTruncated,
      example: supply.example,
      nearest: supply.nearest?.tuple,
      differingFields: supply.nearest?.fields,
    })),
    truncated: isTruncated,
    job: job && waiter(job),
    ahead,
  };
}

function checkOf(answer: Success): Uint8Array | undefined {
  return 'reads' in answer && answer.reads ? encodeCheck({ reads: answer.reads }) : undefined;
}

function committed({
  written: tuple,
  found,
  sum,
}: Extract<Success, { kind: 'committed' }>): contract.CommitResponseInit {
  if (tuple !== undefined) return { result: { kind: 'written', value: written(tuple) } };
  if (found !== undefined) return { result: { kind: 'deleted', value: found } };
  return sum === undefined ? {} : { result: { kind: 'sum', value: sum } };
}

function foundIn(answer: Success): readonly contract.StoredTupleInit[] {
  return answer.kind === 'nothing' ? [] : only(answer, 'found').tuples.map(stored);
}

function only<Kind extends Success['kind']>(
  answer: Success,
  kind: Kind,
): Extract<Success, { readonly kind: Kind }> {
  assert(answer.kind === kind, 'the answer must have the kind of its call');
  return answer as Extract<Success, { readonly kind: Kind }>;
}

function written({ id, revision, leaseEndMs }: WrittenTuple): contract.WrittenInit {
  return { tupleId: id, revision, leaseEnd: instant(leaseEndMs) };
}

/** Converts a stored tuple into an API message. */
export function stored(tuple: StoredTuple): contract.StoredTupleInit {
  return {
    // The remembered result of a request has no large tuples.
    tuple: tuple.bytes.length === 0 ? undefined : tuple.bytes,
    tupleId: tuple.id,
    revision: tuple.revision,
    deliveries: tuple.deliveries,
    leaseEnd: instant(tuple.leaseEndMs),
    writtenAt: instant(tuple.writtenAtMs),
    state: stateNumbers[tuple.state],
    failures: tuple.failures,
    job: tuple.job === undefined ? undefined : jobOf(tuple.job, tuple),
    trace: tuple.trace === undefined ? undefined : traceOf(tuple.trace),
    originalId: tuple.originalId,
  };
}

/** Converts a trace from the form in which it is stored: see NewTuple. */
export function traceOf(trace: string): contract.TraceContextInit {
  return {
    traceparent: trace.slice(0, traceparentLength),
    tracestate: trace.slice(traceparentLength),
  };
}

const stateNumbers: Readonly<Record<StoredTuple['state'], TupleState>> = {
  ready: TupleState.READY,
  handed: TupleState.HANDED,
  claimed: TupleState.CLAIMED,
  delayed: TupleState.DELAYED,
  waiting: TupleState.WAITING,
  dead: TupleState.DEAD,
  prepared: TupleState.UNSPECIFIED,
};

const causeNumbers = {
  cancelled: EndingCause.CANCELLED,
  expired: EndingCause.EXPIRED,
  failed: EndingCause.FAILED,
  late: EndingCause.LATE,
} as const;

function jobOf(job: JobInfo, { id, writtenAtMs: sinceMs }: StoredTuple): contract.JobInit {
  const { session, claimedAtMs, dueMs, reasons, failedAtMs, crashes, steps, batchMax } = job;
  const { endingReason: reason, cause = 'cancelled', wait } = job;
  const { need, kept, priority } = wait ?? {};
  const hasTurn = wait?.isWoken === true && wait.name === '';
  return {
    sessionId: session,
    claimedAt: instant(claimedAtMs),
    due: instant(dueMs),
    reasons: reasons.map(reasonText),
    crashes,
    steps: steps
      .filter(({ isOpen }) => !isOpen)
      .map(({ name, result, tuples, undoes, inner, wait: waited }) => ({
        name,
        inner,
        undoes,
        result,
        tuples,
        waitFor: waited && encodeStepWait(waited),
      })),
    begunSteps: steps.filter(({ isOpen }) => isOpen).map(({ name }) => name),
    ending:
      reason === undefined ? undefined : { cause: causeNumbers[cause], reason: reasonText(reason) },
    waitFor:
      wait && !hasTurn
        ? { name: wait.name, until: instant(wait.untilMs), ...(need && encodeStepWait(need)) }
        : undefined,
    place: hasTurn
      ? encodePlace(need && { owner: id, isJob: true, priority, sinceMs, need, kept })
      : undefined,
    batchMax,
    canEnd: job.canEnd,
    replaced: job.restartMs !== undefined,
    restartsAt: instant(job.restartMs),
    failedAt: instant(failedAtMs),
  };
}

function encodeStepWait({ template, count }: StepWait): contract.WaitInit {
  return template === '' ? {} : { template: fromByteString(template), count };
}

/** Converts a time of a partition's clock. Undefined means never. */
export function instant(ms: number | undefined): contract.TimestampMessageInit | undefined {
  return ms === undefined || ms === Number.POSITIVE_INFINITY ? undefined : timestampOfMs(ms);
}
