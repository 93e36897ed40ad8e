/**
 * Checks the requests of clients, sets defaults (a tuple without a lease never expires), and
 * converts them into router requests. Rejects missing and out-of-range fields.
 */

import {
  canonicalTuple,
  failureLimitMax,
  isProblem,
  keyOf,
  limits,
  manyMax,
  noFailureLimit,
} from '@tuplet/proto';
import type * as contract from '@tuplet/proto/contract';
import { AggregateKind, EndingCause, EventKind, TupleState } from '@tuplet/proto/contract';
import { assert } from '../../base/assert.ts';
import { nodeProgram, type PartitionId, type TimestampMs, type TupleId } from '../../base/ids.ts';
import {
  backPressureMsMax,
  heartbeatMsMax,
  listedBytesMax,
  listedQueuesMax,
  nameBytesMax,
  readerTemplateBytesMax,
  readMax,
  resultsMax,
  sessionLeaseMsMax,
} from '../../base/limits.ts';
import { loggedEventKinds } from '../../core/partition/events/event-codec.ts';
import { inputStep } from '../../core/partition/jobs/job.ts';
import { reasonsMax } from '../../core/partition/jobs/job-life.ts';
import { roomBytes, stepsProblem } from '../../core/partition/jobs/steps.ts';
import { timeMsMax } from '../../core/partition/store/deadlines.ts';
import { failuresCounted, untakenStates } from '../../core/partition/store/rows.ts';
import { electionTicks } from '../../core/raft/election-timeout.ts';
import {
  type ClaimRequest,
  type Identity,
  type Receipt,
  type Request,
  type RequestedTuple,
  type RequestedWait,
  type SettleItem,
  type SpaceRef,
  type States,
  shortened,
  type TakeRequest,
  waitOfTransaction,
} from '../../node/calls/router/requests/request.ts';
import { textLengthMax } from '../../node/calls/schedules/schedule.ts';
import type { JobChange, Original, Step } from '../../schema/gen/log.ts';
import { describeRejection } from '../../schema/rejections.ts';
import { decodeChecks, decodePlace } from './check-codec.ts';
import {
  cancelReasonOf,
  checkedWaitCount,
  claimKeyOf,
  decodeNewTuple,
  operationOf,
  positive,
  requestIdOf,
  required,
  type SpaceById,
  spaceOf,
  stepNameOf,
  stepOf,
  traceOf,
  tupleOf,
} from './decode-fields.ts';
import {
  commitOf,
  flushOf,
  readingTransaction,
  searchingTransaction,
} from './decode-transaction.ts';
import { definitionOf, fieldPathOf, orderOf } from './definition-codec.ts';
import {
  checkCount,
  checkLength,
  checkSize,
  durationMs,
  RejectedError,
  reject,
} from './rejected.ts';

/** Each log entry of a sweep contains its template, and one turn can log hundreds. In bytes. */
const sweepTemplateBytesMax = 64 * 1_024;
/** As many wait queues as fit on a screen. */
const listedQueuesDefault = 20;
/** Minimum lease of a session, in ms (semantics 4.5). */
const sessionLeaseMsMin = 1_000;
assert(
  limits.sessionLeaseMsDefault >= 2 * electionTicks * heartbeatMsMax,
  'a session must survive the failure of a node',
);
assert(backPressureMsMax * 4 <= sessionLeaseMsMin, 'a paused stream must not lose its sessions');

/** Every call of Exchange except `end_call`, which the gateway handles itself. */
export type RouterCall = Exclude<contract.CallRequest, { readonly kind: 'endCall' }>;

/**
 * Converts a call into a router request. The result contains views of the message, not copies.
 * Throws RejectedError.
 *
 * Frequent requests list their properties one by one. Spreading an object into a larger one costs
 * 1.5 µs for each property that follows (V8 11).
 */
export function requestOf(call: RouterCall, byId?: SpaceById): Request {
  switch (call.kind) {
    case 'acknowledge':
      return acknowledgeOf(call.value);
    case 'openSession':
      return openSessionOf(call.value);
    case 'keepSession':
      return { kind: 'keep-session', session: positive(call.value.sessionId, 'session_id') };
    case 'closeSession':
      return { kind: 'close-session', session: positive(call.value.sessionId, 'session_id') };
    default:
      return requestIn(spaceOf(call.value.space, byId), call);
  }
}

type SpaceCall = Extract<RouterCall, { readonly value: { readonly space: string } }>;

function requestIn(space: SpaceRef, call: SpaceCall): Request {
  const { kind, value } = call;
  if (kind === 'commit') return commitOf(value, space, () => operationOf(value.operation, call));
  const operation = 'operation' in value ? operationOf(value.operation, call) : undefined;
  switch (kind) {
    case 'write':
      return { kind, space, operation, tuples: itemsOf(value), isShared: value.isShared };
    case 'importTuples':
      return { kind: 'write', space, operation, tuples: copiesOf(value) };
    case 'read':
      return readOf(value, space);
    case 'take':
      return takeOf(value, space, operation);
    case 'get':
      return getOf(value, space);
    case 'count':
      return countOf(value, space);
    case 'aggregate':
      return aggregateOf(value, space);
    case 'flush':
      return flushOf(value, space);
    case 'define':
      return { kind, space, definition: definitionOf(value.definition), canChange: true };
    case 'listDefinitions':
      return { kind: 'list-definitions', space };
    case 'renew': {
      const leaseMs = value.lease === null ? undefined : durationMs(value.lease, 'lease', 1);
      return { kind, space, operation, tuple: positive(value.tupleId, 'tuple_id'), leaseMs };
    }
    case 'settle':
      if (value.settlement === null) reject('REQUEST_INVALID', 'settlement', 'missing');
      return { kind, space, operation, items: [settleItemOf(value.settlement)], many: false };
    case 'watchClaim': {
      const waitMs = value.wait === null ? Infinity : durationMs(value.wait, 'wait', 0);
      return { kind: 'watch-claim', space, ...claimKeyOf(value.claim, 'claim'), waitMs };
    }
    case 'cancel':
      return cancelOf(value, space, operation);
    case 'changeJobs':
      return changeJobsOf(value, space);
    case 'listWaitQueues':
      return listWaitQueuesOf(value, space);
    case 'setSchedule':
      return scheduleOf(value, space);
    case 'deleteSchedule':
      return { kind: 'delete-schedule', space, name: textOf(value.name, 'name') };
    case 'createReader':
      return readerOf(value, space);
    case 'listReaders':
      return { kind: 'list-readers', space };
    case 'removeReader':
      return { kind: 'remove-reader', space, name: readerNameOf(value.name) };
  }
}

function listWaitQueuesOf(message: contract.ListWaitQueuesRequest, space: SpaceRef): Request {
  const { template, jobId, limit } = message;
  checkCount('limit', limit, listedQueuesMax);
  checkSize('template', template?.length ?? 0, [0, listedBytesMax], 'bytes');
  return {
    kind: 'list-wait-queues',
    space,
    template: template ?? undefined,
    job: jobId === 0 ? undefined : positive<TupleId>(jobId, 'job_id'),
    limit: limit || listedQueuesDefault,
  };
}

function getOf(message: contract.GetRequest, space: SpaceRef): Request {
  const { tag, keys } = message;
  checkLength('keys', keys.length, [1, manyMax], 'keys');
  const transaction = message.transaction ? readingTransaction(message.transaction) : undefined;
  return { kind: 'get', space, tag: required(tag, 'tag'), keys, transaction };
}

function countOf(message: contract.CountRequest, space: SpaceRef): Request {
  const { template, states } = message;
  return {
    kind: 'count',
    space,
    template: template ?? undefined,
    states: statesOf(states),
    failed: hasFailedOnly(message, template),
    transaction: searchingTransaction(message),
  };
}

/** A sum is a count that also adds, and the others are reads of the first match. */
function aggregateOf(message: contract.AggregateRequest, space: SpaceRef): Request {
  const { kind } = message;
  const field = fieldPathOf(message.field, 'field');
  const asked = {
    space,
    template: required(message.template, 'template'),
    states: statesOf(message.states),
    transaction: searchingTransaction(message),
  };
  if (kind === AggregateKind.SUM) return { kind: 'count', ...asked, summed: field };
  if (kind !== AggregateKind.MIN && kind !== AggregateKind.MAX)
    reject('REQUEST_INVALID', 'kind', 'must be SUM, MIN or MAX');
  const order = { field, isDescending: kind === AggregateKind.MAX };
  const after = order.isDescending ? undefined : { key: keyOf(null), id: Number.MAX_SAFE_INTEGER };
  return { kind: 'read', ...asked, max: 1, min: 1, waitMs: 0, order, after, returns: 'value' };
}

function cancelOf(
  { tupleId, reason, delete: deletes }: contract.CancelRequest,
  space: SpaceRef,
  operation: Identity | undefined,
): Request {
  return {
    kind: 'cancel',
    space,
    operation,
    tuple: positive(tupleId, 'tuple_id'),
    reason: cancelReasonOf(reason, deletes),
    deletes,
  };
}

function changeJobsOf(message: contract.ChangeJobsRequest, space: SpaceRef): Request {
  const { states, wait } = message;
  const template = required(message.template, 'template');
  checkSize('template', template.length, [0, sweepTemplateBytesMax], 'bytes');
  const change = jobChangeOf(message.change);
  // Semantics 5.34: waiting jobs have not failed, so a retry must ask for them.
  const usual: States =
    change.kind === 'retry' ? ['delayed', 'dead'] : [...untakenStates, 'handed'];
  return {
    kind: 'change-jobs',
    space,
    template,
    states: states.length === 0 ? usual : statesOf(states),
    change,
    requestId:
      message.requestId.length === 0
        ? undefined
        : requestIdOf(message.requestId, message, 'request_id'),
    waitMs: wait === null ? Infinity : durationMs(wait, 'wait', 1),
  };
}

function scheduleOf(message: contract.SetScheduleRequest, space: SpaceRef): Request {
  const { when, change, ifSame } = message;
  if (when === null) reject('REQUEST_INVALID', 'when', 'missing; set `cron` or `every`');
  return {
    kind: 'set-schedule',
    space,
    name: textOf(message.name, 'name'),
    when: when.kind === 'cron' ? textOf(when.value, 'when') : durationMs(when.value, 'when', 0),
    timeZone: textOf(message.timeZone, 'time_zone') || 'UTC',
    tuple: required(message.tuple, 'tuple').slice(),
    isPaused: change?.value,
    ifSame,
    nextMs: instantMs(message.next, 'next'),
  };
}

export function textOf(text: string, field: string): string {
  if (text.length <= textLengthMax) return text;
  const message = `can have at most ${textLengthMax} characters, got ${text.length}`;
  return reject('REQUEST_INVALID', field, message, textLengthMax);
}

/** The kinds of events that a named reader can get, with their bits in its options. */
export const readerKindBits: ReadonlyMap<contract.EventKind, number> = new Map(
  Object.entries(loggedEventKinds).map(([name, number]) => [
    EventKind[name.toUpperCase() as keyof typeof EventKind],
    1 << number,
  ]),
);

function readerOf(message: contract.CreateReaderRequest, space: SpaceRef): Request {
  const template = message.template?.slice();
  if (template !== undefined && template.length > readerTemplateBytesMax) {
    const text = `the template of a named reader can have at most ${readerTemplateBytesMax} bytes, got ${template.length}`;
    reject('REQUEST_TOO_LARGE', 'template', text, readerTemplateBytesMax);
  }
  if (message.kinds.some((kind) => !readerKindBits.has(kind)))
    reject('REQUEST_INVALID', 'kinds', 'a named reader cannot get PRESENT');
  const wanted = message.kinds.length > 0 ? message.kinds : [...readerKindBits.keys()];
  const kinds = wanted.reduce<number>((bits, kind) => bits | (readerKindBits.get(kind) ?? 0), 0);
  return { kind: 'create-reader', space, name: readerNameOf(message.name), template, kinds };
}

function readerNameOf(name: string): string {
  if (/^\w[\w.:@/-]{0,99}$/.test(name)) return name;
  const message = `must have 1 to 100 letters, digits and characters of _.:@/-, and begin with a letter or a digit, got ${JSON.stringify(name.slice(0, 110))}`;
  return reject('REQUEST_INVALID', 'name', message);
}

function jobChangeOf(change: contract.ChangeJobsRequest['change']): JobChange {
  if (change === null)
    reject('REQUEST_INVALID', 'change', 'missing; set one of cancel, delete and retry');
  if (change.kind !== 'retry')
    return {
      kind: change.kind,
      reason: cancelReasonOf(change.value.reason, change.kind === 'delete'),
    };
  const { retryIn } = change.value;
  return {
    kind: 'retry',
    retryMs: retryIn === null ? 0 : durationMs(retryIn, 'retry.retry_in', 0),
  };
}

function readOf(message: contract.ReadRequest, space: SpaceRef): Request {
  const { limit, page, forTake, tupleId, willWait } = message;
  const { template, waitMs, max, min } = searchOf(message, Math.min(limit, manyMax));
  const states = statesOf(message.states);
  const failed = hasFailedOnly(message, template);
  const order = orderOf(message.order);
  const read = { kind: 'read', space, states, failed, template, waitMs, max, min, order } as const;
  // One more match than a response can hold shows that there are too many.
  const allMax = limit > manyMax ? readMax : max;
  if (message.transaction !== null) {
    if (page !== null || tupleId !== 0)
      reject('REQUEST_INVALID', 'transaction', 'cannot have `page_token` or `tuple_id`');
    if (min > 1 && !(forTake && willWait))
      reject('REQUEST_INVALID', 'min', 'in a transaction, it needs `for_take` and `will_wait`');
    if (willWait && !forTake && limit > 1)
      reject('REQUEST_INVALID', 'will_wait', 'needs `for_take`, or a limit of 1');
    const transaction = searchingTransaction(message);
    return {
      ...read,
      max: forTake ? max : allMax,
      waitMs: 0,
      transaction,
      takes: forTake,
      willWait,
    };
  }
  if (willWait) reject('REQUEST_INVALID', 'will_wait', 'needs `transaction`');
  if (forTake) reject('REQUEST_INVALID', 'for_take', 'needs `transaction`; or call Take');
  if (page !== null) {
    if (waitMs > 0 || min > 1 || tupleId !== 0)
      reject('REQUEST_INVALID', 'page_token', 'needs a wait of zero, and no `min` or `tuple_id`');
    return { ...read, cursor: page.value };
  }
  if (tupleId === 0) return allMax === max ? read : { ...read, max: allMax };
  if (waitMs > 0 || min > 1)
    reject('REQUEST_INVALID', 'tuple_id', 'needs a wait of zero, and no `min`');
  return { ...read, max: 1, id: tupleId as TupleId };
}

function takeOf(
  message: contract.TakeRequest,
  space: SpaceRef,
  operation: Identity | undefined,
): Request {
  checkCount('limit', message.limit, manyMax);
  const { template, waitMs, max, min } = searchOf(message, message.limit);
  const claim = message.claimOptions === null ? undefined : claimOf(message.claimOptions);
  const order = orderOf(message.order);
  const receipt = message.receipt === null ? undefined : decodeReceipt(message.receipt, 'receipt');
  if (receipt !== undefined && operation?.kind !== 'session')
    reject('REQUEST_INVALID', 'receipt', 'only a take in a session can carry a receipt');
  return { kind: 'take', space, operation, template, waitMs, max, min, claim, order, receipt };
}

function decodeReceipt({ sequence, tupleId }: contract.Receipt, field: string): Receipt {
  return {
    sequence: positive(sequence, `${field}.sequence`),
    tuple: positive(tupleId, `${field}.tuple_id`),
  };
}

export function claimOf(options: contract.ClaimOptions): ClaimRequest {
  const { timeout, errorsMax, crashesMax, canEnd, deadline, batch } = options;
  return {
    detached: false,
    timeoutMs: timeout === null ? undefined : durationMs(timeout, 'claim_options.timeout', 1),
    failuresMax: failureLimitOf(errorsMax, 'claim_options.errors_max'),
    crashesMax: failureLimitOf(crashesMax, 'claim_options.crashes_max'),
    canEnd: canEnd || undefined,
    deadlineMs: deadline === null ? undefined : durationMs(deadline, 'claim_options.deadline', 1),
    batch: batchSizeOf(batch, 'claim_options.batch'),
  };
}

function batchSizeOf(size: number, field: string): number | undefined {
  checkCount(field, size, manyMax);
  return size || undefined;
}

/** Returns a limit of a claim: 0 for none, and undefined for the default. */
function failureLimitOf(max: number, field: string): number | undefined {
  if (max === noFailureLimit) return 0;
  if (max > failureLimitMax) {
    const message = `must be 1 to ${failureLimitMax}, or ${noFailureLimit} for no limit, got ${max}`;
    reject('REQUEST_INVALID', field, message, failureLimitMax);
  }
  return max === 0 ? undefined : max;
}

function searchOf(
  message: contract.ReadRequest | contract.TakeRequest,
  limit: number,
): Pick<TakeRequest, 'template' | 'waitMs' | 'max' | 'min'> {
  const template = required(message.template, 'template');
  const waitMs = message.wait === null ? Infinity : durationMs(message.wait, 'wait', 0);
  const [max, min] = [limit || 1, message.min || 1];
  if (min > max) {
    const text = `must not exceed \`limit\` or ${manyMax}, so it can be at most ${max}, got ${min}`;
    reject('REQUEST_INVALID', 'min', text, max);
  }
  return { template, waitMs, max, min };
}

function itemsOf({ items, trace }: contract.WriteRequest): readonly RequestedTuple[] {
  checkSize('items', items.length, [1, manyMax], 'tuples');
  const shared = traceOf(trace, '');
  return items.map((item, at) => decodeNewTuple(item, `items[${at}].`, shared));
}

function copiesOf({ originals }: contract.ImportRequest): readonly RequestedTuple[] {
  checkSize('originals', originals.length, [1, manyMax], 'tuples');
  return originals.map((original, at) => copyOf(original, `originals[${at}]`));
}

/** A copy is never claimed. A claim of the original counts as returned, but not as failed. */
function copyOf(stored: contract.StoredTuple, field: string): RequestedTuple {
  const { tuple, state, deliveries, failures, writtenAt, leaseEnd, job, trace } = stored;
  const steps = job === null ? [] : copiedSteps(job, tuple?.length ?? 0, `${field}.job`);
  const isHeld = state === TupleState.CLAIMED || state === TupleState.HANDED;
  const original: Original = {
    id: stored.originalId || stored.tupleId,
    writtenAtMs: instantMs(writtenAt, `${field}.written_at`),
    leaseEndMs: instantMs(leaseEnd, `${field}.lease_end`),
    dueMs: isHeld ? undefined : instantMs(job?.due ?? null, `${field}.job.due`),
    isWaiting: state === TupleState.WAITING || undefined,
    waitName: job?.waitFor ? shortened(job.waitFor.name) : undefined,
    untilMs: instantMs(job?.waitFor?.until ?? null, `${field}.job.wait_for.until`),
    isDead: state === TupleState.DEAD,
    // Takes return the steps only of a tuple that has returned.
    deliveries: Math.min(Math.max(deliveries + Number(isHeld), steps.length > 0 ? 1 : 0), 2 ** 31),
    failures,
    crashes: Math.min(job?.crashes ?? 0, failures, failuresCounted),
    reasons: job?.reasons.slice(-reasonsMax).map(shortened) ?? [],
    failedAtMs: instantMs(job?.failedAt ?? null, `${field}.job.failed_at`),
    steps,
    endingReason: job?.ending ? cancelReasonOf(job.ending.reason) : undefined,
    restartMs: job?.replaced
      ? (instantMs(job.restartsAt, `${field}.job.restarts_at`) ?? 0)
      : undefined,
    cause: causeOf.get(job?.ending?.cause),
    canEnd: job?.canEnd || undefined,
  };
  return { ...tupleOf(tuple, null, null, `${field}.`, traceOf(trace, `${field}.`)), original };
}

const causeOf: ReadonlyMap<EndingCause | undefined, Original['cause']> = new Map([
  [EndingCause.CANCELLED, 'cancelled'],
  [EndingCause.EXPIRED, 'expired'],
  [EndingCause.FAILED, 'failed'],
  [EndingCause.LATE, 'late'],
]);

function copiedSteps(job: contract.Job, tupleBytes: number, field: string): readonly Step[] {
  const finished = job.steps.map((step, at): Step => {
    const path = `${field}.steps[${at}]`;
    const tuples = step.tuples.map((tuple) => {
      const bytes = canonicalTuple(tuple, limits);
      return isProblem(bytes) ? reject(bytes.reason, `${path}.tuples`, bytes.message) : bytes;
    });
    checkSize(`${path}.tuples`, tuples.length, [0, resultsMax], 'tuples');
    if (step.name === inputStep)
      return { kind: 'step', name: inputStep, result: undefined, tuples };
    return {
      ...stepOf(step, path),
      ...(tuples.length > 0 && { tuples }),
      ...(step.undoes && { undoes: true }),
    };
  });
  const begun = job.begunSteps.map((name, at): Step => {
    const path = `${field}.begun_steps[${at}]`;
    return { kind: 'step', name: stepNameOf(name, path), result: undefined, isOpen: true };
  });
  const steps = [...finished, ...begun];
  const rejection = stepsProblem(tupleBytes, steps, job.ending !== null);
  const problem = rejection && describeRejection(rejection);
  if (problem !== undefined) reject(problem.reason, `${field}.steps`, problem.message);
  if (steps.some(({ tuples }) => tuples) && roomBytes(tupleBytes, steps) < 0) {
    const message = `with the tuples of its steps, a job can have ${limits.tupleBytesMax} bytes`;
    reject('REQUEST_TOO_LARGE', `${field}.steps`, message, limits.tupleBytesMax);
  }
  return steps;
}

/** Converts a time to Unix ms. Throws RejectedError if a partition cannot store it. */
function instantMs(time: contract.TimestampMessage | null, field: string): TimestampMs | undefined {
  if (time === null) return undefined;
  const ms = time.seconds * 1_000 + Math.ceil(time.nanos / 1_000_000);
  if (ms > 0 && ms < timeMsMax) return ms as TimestampMs;
  return reject('REQUEST_INVALID', field, `must be in the years 1970 to 9999, got ${ms} ms`);
}

export function settleItemOf({ claim, action }: contract.Settlement): SettleItem {
  const { tuple, revision } = claimKeyOf(claim, 'claim');
  if (action === null)
    reject(
      'REQUEST_INVALID',
      'action',
      'missing; set one of fail, release, extend, step, begin and wait_for',
    );
  return { tuple, revision, outcome: outcomeOf(action) };
}

function outcomeOf(outcome: NonNullable<contract.Settlement['action']>): SettleItem['outcome'] {
  switch (outcome.kind) {
    case 'fail': {
      const { reason, retryIn, final: isFinal, skipsEnd } = outcome.value;
      const retryMs = retryIn === null ? undefined : durationMs(retryIn, 'fail.retry_in', 0);
      const failure = { kind: 'fail', reason: shortened(reason), retryMs, isFinal } as const;
      return skipsEnd ? { ...failure, skipsOnDead: true } : failure;
    }
    case 'release': {
      const { retryIn, unstarted } = outcome.value;
      const retryMs = retryIn === null ? 0 : durationMs(retryIn, 'release.retry_in', 0);
      const batchMax = batchSizeOf(outcome.value.batchMax, 'release.batch_max');
      return { kind: 'release', retryMs, batchMax, isUnstarted: unstarted || undefined };
    }
    case 'step':
      return stepOf(outcome.value, 'step');
    case 'begin':
      return { kind: 'begin', name: stepNameOf(outcome.value, 'begin') };
    case 'waitFor':
      return waitOf(outcome.value, 'wait_for');
    default:
      return { kind: 'extend', timeoutMs: durationMs(outcome.value, 'extend', 1) };
  }
}

function waitOf(wait: contract.Wait, path: string): RequestedWait {
  const { name, template, timeout, until, checks, place } = wait;
  if (checks.length + place.length > 0) {
    if (name !== '' || (template ?? timeout ?? until) !== null)
      reject('REQUEST_INVALID', `${path}.checks`, 'cannot be combined with any field but `place`');
    return waitOfTransaction(
      decodeChecks(checks, `${path}.checks`),
      decodePlace(place, `${path}.place`),
    );
  }
  if ((template ?? timeout ?? until) === null)
    reject('REQUEST_INVALID', path, 'needs `template`, `timeout`, `until`, `checks` or `place`');
  // A program that computes the time until a date gets a negative one if it is late.
  const isOver =
    (timeout !== null && Math.min(timeout.seconds, timeout.nanos) < 0) ||
    (until !== null && until.seconds <= 0);
  const timeoutMs = isOver ? 0 : timeout && durationMs(timeout, `${path}.timeout`, 0);
  return {
    kind: 'wait',
    name: stepNameOf(name, `${path}.name`),
    template: template ?? undefined,
    count: checkedWaitCount(wait, path),
    timeoutMs: timeoutMs ?? undefined,
    untilMs: isOver ? undefined : instantMs(until, `${path}.until`),
  };
}

function acknowledgeOf(message: contract.AcknowledgeRequest): Request {
  const { receipts, returned } = message;
  checkSize('receipts', receipts.length, [0, manyMax], 'entries');
  checkSize('returned', returned.length, [0, manyMax], 'entries');
  return {
    kind: 'acknowledge',
    session: positive(message.sessionId, 'session_id'),
    lowWatermark: positive(message.lowWatermark, 'low_watermark'),
    receipts: receipts.map((receipt, position) => decodeReceipt(receipt, `receipts[${position}]`)),
    returned: returned.map(({ sequence, partition }, position) => ({
      sequence: positive(sequence, `returned[${position}].sequence`),
      partition: partition as PartitionId,
    })),
    canWait: message.canWait,
  };
}

export function sessionLeaseOf(lease: contract.DurationMessage | null): number {
  const leaseMs = lease === null ? limits.sessionLeaseMsDefault : durationMs(lease, 'lease', 1);
  if (leaseMs < sessionLeaseMsMin || leaseMs > sessionLeaseMsMax) {
    const message = `must be ${sessionLeaseMsMin} to ${sessionLeaseMsMax} ms, got ${leaseMs} ms`;
    reject('REQUEST_INVALID', 'lease', message, sessionLeaseMsMax);
  }
  return leaseMs;
}

/** Decodes `program_id`. A number that `open` cannot have chosen names no program. */
export function programOf(id: number): number | undefined {
  return id > nodeProgram && Number.isSafeInteger(id) ? id : undefined;
}

function openSessionOf({ lease, name, programId }: contract.OpenSessionRequest): Request {
  const leaseMs = sessionLeaseOf(lease);
  checkLength('name', Buffer.byteLength(name), [0, nameBytesMax], 'bytes');
  return { kind: 'open-session', leaseMs, name, program: programOf(programId) };
}

/** The states that a call names, or the default (semantics 3.16). */
export function statesOf(states: readonly contract.TupleState[]): States {
  if (states.length === 0) return untakenStates;
  const nameOf = (state: contract.TupleState): States[number] =>
    stateOf.get(state) ?? reject('REQUEST_INVALID', 'states', 'must not contain UNSPECIFIED');
  return [...new Set(states.map(nameOf))];
}

/** Whether a search leaves out tuples that have never failed. */
function hasFailedOnly(
  { failed, states }: { readonly failed: boolean; readonly states: readonly TupleState[] },
  template: Uint8Array | null,
): boolean {
  if (failed && template === null) reject('REQUEST_INVALID', 'failed', 'needs a template');
  if (failed && statesOf(states).includes('ready'))
    reject('REQUEST_INVALID', 'failed', 'needs states other than READY');
  return failed;
}

const stateOf: ReadonlyMap<contract.TupleState, States[number]> = new Map([
  [TupleState.READY, 'ready'],
  [TupleState.HANDED, 'handed'],
  [TupleState.CLAIMED, 'claimed'],
  [TupleState.DELAYED, 'delayed'],
  [TupleState.WAITING, 'waiting'],
  [TupleState.DEAD, 'dead'],
]);

/**
 * Returns the bytes of a request for decoding. Throws RejectedError if it exceeds 3.5 MiB
 * (semantics 1.20); the limit of gRPC is a little higher.
 *
 * The result is a plain Uint8Array, because decoded fields are views of it, and code that keeps a
 * field copies it with `slice`. `slice` copies a Uint8Array, but not a Buffer.
 */
export function receivedBytes({ buffer, byteOffset, length }: Buffer): Uint8Array {
  const limit = limits.messageBytesMax;
  if (length > limit) {
    const message = `a request can have at most ${limit} bytes, got ${length}`;
    throw new RejectedError({ reason: 'REQUEST_TOO_LARGE', message, limit });
  }
  return new Uint8Array(buffer, byteOffset, length);
}
