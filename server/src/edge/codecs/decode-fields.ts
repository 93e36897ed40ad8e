/** Checks and converts the fields that several kinds of requests share. Throws RejectedError. */

import {
  canonicalValue,
  compileTemplate,
  isProblem,
  isTraceparent,
  isTracestate,
  tracestateMax,
} from '@tuplet/proto';
import type * as contract from '@tuplet/proto/contract';
import type { LogIndex, Sequence, SessionId, TupleId } from '../../base/ids.ts';
import { requestIdBytesMax, resultsMax } from '../../base/limits.ts';
import { inputStep } from '../../core/partition/jobs/job.ts';
import {
  type Identity,
  type RequestedTuple,
  type SpaceRef,
  shortened,
} from '../../node/calls/router/requests/request.ts';
import { digestOf, storedRequestId } from '../../node/calls/router/requests/request-digest.ts';
import { toByteString } from '../../schema/fields.ts';
import type { ClaimKey, Step, StepWait } from '../../schema/gen/log.ts';
import { checkCount, checkLength, checkSize, durationMs, reject } from './rejected.ts';

/** Maximum length of the name of a step, in characters. */
const stepNameMax = 200;
/** Maximum size of the template that a job waits for, in bytes. Up to every partition keeps a copy. */
const waitTemplateBytesMax = 4_096;

/** The id by which a call in an Exchange can name its space. 0: its request has the name. */
export type SpaceById = Pick<contract.Call, 'spaceId' | 'mapEpoch'>;
const noSpaceById: SpaceById = { spaceId: 0, mapEpoch: 0 };

/** Returns the space of a call. Throws RejectedError. */
export function spaceOf(
  name: string,
  { spaceId: id, mapEpoch }: SpaceById = noSpaceById,
): SpaceRef {
  if (id === 0) {
    if (mapEpoch !== 0) reject('REQUEST_INVALID', 'map_epoch', 'needs `space_id`');
    return { name };
  }
  if (name !== '') reject('REQUEST_INVALID', 'space', 'must be empty if the call has a `space_id`');
  return { id, mapEpoch };
}

/** `call`: the kind and the contents of the request that has this id. */
export function operationOf(id: contract.OperationId | null, call: object): Identity | undefined {
  const kind = id?.kind;
  if (kind === null || kind === undefined) return undefined;
  if (kind.kind === 'requestId')
    return { kind: 'request', requestId: requestIdOf(kind.value, call, 'operation.request_id') };
  const sequence: Sequence = positive(kind.value.sequence, 'operation.session.sequence');
  const lowWatermark: Sequence = positive(
    kind.value.lowWatermark,
    'operation.session.low_watermark',
  );
  if (lowWatermark > sequence) {
    const message = `must not exceed the operation's sequence number (${sequence}), got ${lowWatermark}`;
    reject('REQUEST_INVALID', 'operation.session.low_watermark', message);
  }
  const session: SessionId = positive(kind.value.sessionId, 'operation.session.session_id');
  return { kind: 'session', session, sequence, lowWatermark, digest: digestOf(call) };
}

/** See `storedRequestId`. Throws RejectedError. */
export function requestIdOf(bytes: Uint8Array, request: object, field: string): string {
  checkLength(field, bytes.length, [1, requestIdBytesMax], 'bytes');
  return storedRequestId(bytes, request);
}

export function tupleOf(
  bytes: Uint8Array | null,
  lease: contract.DurationMessage | null,
  delay: contract.DurationMessage | null,
  path: string,
  trace: string | undefined,
): RequestedTuple {
  const leaseMs = lease === null ? undefined : durationMs(lease, `${path}lease`, 1);
  const delayMs = delay === null ? 0 : durationMs(delay, `${path}delay`, 0);
  return { bytes: required(bytes, `${path}tuple`), leaseMs, delayMs: delayMs || undefined, trace };
}

/** `trace` applies unless the tuple has its own. */
export function decodeNewTuple(
  message: contract.NewTuple,
  path: string,
  trace: string | undefined,
): RequestedTuple {
  const { tuple, lease, delay } = message;
  return tupleOf(tuple, lease, delay, path, traceOf(message.trace, path) ?? trace);
}

/** Converts a trace to the form in which it is stored: see NewTuple. */
export function traceOf(trace: contract.TraceContext | null, path: string): string | undefined {
  if (trace === null) return undefined;
  const { traceparent, tracestate } = trace;
  if (!isTraceparent(traceparent)) {
    const message =
      'must be 00-TRACE-SPAN-FLAGS with 32, 16 and 2 lower-case hex digits, and ids other than zero';
    reject('REQUEST_INVALID', `${path}trace.traceparent`, message);
  }
  if (!isTracestate(tracestate)) {
    const message = `must be a list of key=value with up to ${tracestateMax} printable ASCII characters, got ${tracestate.length} characters`;
    reject('REQUEST_INVALID', `${path}trace.tracestate`, message, tracestateMax);
  }
  // Unlike `+`, this makes a flat string, which needs less memory.
  return [traceparent, tracestate].join('');
}

export function claimKeyOf(claim: contract.ClaimToken | null, path: string): ClaimKey {
  if (claim === null)
    reject('REQUEST_INVALID', path, 'missing; set the id and revision of the claimed tuple');
  return {
    tuple: positive(claim.tupleId, `${path}.tuple_id`),
    revision: positive(claim.revision, `${path}.revision`),
  };
}

export function stepOf({ name, result, waitFor, inner }: contract.Step, path: string): Step {
  stepNameOf(name, `${path}.name`);
  if (waitFor !== null) {
    const wait = decodeStepWait(waitFor, `${path}.wait_for`);
    return { kind: 'step', name, result: undefined, wait };
  }
  // A result that is not a value would fail everybody who reads the job, or a page of the history.
  const value = result === null || result.length === 0 ? undefined : canonicalValue(result);
  if (value !== undefined && isProblem(value))
    reject(value.reason, `${path}.result`, value.message);
  return { kind: 'step', name, result: value, ...(inner && { inner }) };
}

export function stepNameOf(name: string, field: string): string {
  checkLength(field, name.length, [1, stepNameMax], 'characters');
  if (name === inputStep)
    reject(
      'REQUEST_INVALID',
      field,
      `the step ${inputStep} belongs to the server; use another name`,
    );
  return name;
}

function decodeStepWait(wait: contract.Wait, path: string): StepWait {
  const count = checkedWaitCount(wait, path);
  if (wait.template === null) return { template: '', count };
  const compiled = compileTemplate(wait.template);
  if (isProblem(compiled)) reject(compiled.reason, `${path}.template`, compiled.message);
  return { template: toByteString(wait.template), count };
}

/** Checks the limits of a wait, and returns its count. */
export function checkedWaitCount({ template, count }: contract.Wait, path: string): number {
  checkSize(`${path}.template`, template?.length ?? 0, [0, waitTemplateBytesMax], 'bytes');
  checkCount(`${path}.count`, count, resultsMax);
  return template === null ? 1 : count || 1;
}

/** Returns an id, sequence number or revision. Throws RejectedError if it is missing. */
export function positive<Id extends LogIndex | Sequence | SessionId | TupleId>(
  value: number,
  field: string,
): Id {
  if (value < 1) reject('REQUEST_INVALID', field, `must be at least 1, got ${value}`);
  return value as Id;
}

export function required(bytes: Uint8Array | null, field: string): Uint8Array {
  if (bytes === null) reject('REQUEST_INVALID', field, 'missing');
  return bytes;
}

/** The shortened reason for a cancel or a delete, or a default text if it is empty. */
export function cancelReasonOf(reason: string, deletes = false): string {
  return shortened(reason) || (deletes ? 'the tuple was deleted' : 'the job was cancelled');
}
