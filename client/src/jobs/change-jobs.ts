/** Cancels, stops and redrives jobs of other clients, one by one or all that match a template. */
import { CancelResponse, ChangeJobsResponse } from '@tuplet/proto/contract';
import { PlainCall } from '../calls/call.ts';
import { failed, type Method } from '../calls/caller.ts';
import {
  type CallOptions,
  type CancelManyOptions,
  type CancelOptions,
  type Checks,
  callChecks,
  cancelChecks,
  cancelManyChecks,
  checkOptions,
  checkText,
  numbersOf,
  type RedriveOptions,
  redriveChecks,
  type SelectOptions,
  stateNumbers,
} from '../calls/options.ts';
import { BodyWriter } from '../calls/request-body.ts';
import type { SpaceCalls } from '../calls/space-calls.ts';
import { releaseOf, shortReason } from '../claims/claim.ts';
import { callKinds } from '../engine/calls.ts';
import type { Body } from '../engine/operation.ts';
import { TupletError } from '../error.ts';
import { idOf, isVersion, metaOf, type TupleMeta, type TupleReference } from '../tuples/answers.ts';
import { PreparedTemplate, type Template, Union } from '../tuples/template.ts';

const bodies = new BodyWriter();
/** Default timeout of a call with a template, in ms. It can change millions of jobs. */
const timeoutDefaultMs = 300_000;
/** With these codes, the server has rejected such a call before it changed a job. */
const rejectedCodes: ReadonlySet<string> = new Set([
  'INVALID_ARGUMENT',
  'NOT_FOUND',
  'PERMISSION_DENIED',
  'UNAUTHENTICATED',
]);

/** See `Space.cancel`. Resolves with a number for a template, and with a boolean for one tuple. */
export async function cancel(
  calls: SpaceCalls,
  method: Method,
  target: unknown,
  options: CancelManyOptions | undefined,
): Promise<number | boolean> {
  const reason = options?.reason ?? '';
  const write = (body: BodyWriter): BodyWriter => withReason(body, 4, reason);
  if (isTemplate(target))
    return await changeAll(calls, method, target, write, options, cancelManyChecks);
  // A request that can remove a claimed tuple always records a reason in the history.
  if (reason === '' && (await changeOne(calls, method, target, (body) => body, options)))
    return true;
  return await changeOne(calls, method, target, write, options);
}

/** See `Space.stop`. Resolves with a number for a template, and with a boolean for one tuple. */
export function stop(
  calls: SpaceCalls,
  method: Method,
  target: unknown,
  reason: string,
  options: CallOptions | undefined,
): Promise<number | boolean> {
  const write = (body: BodyWriter): BodyWriter => withReason(body, 5, reason);
  if (isTemplate(target)) return changeAll(calls, method, target, write, options, callChecks);
  return changeOne(calls, method, target, write, options, callChecks);
}

/** See `Space.redrive`. Resolves with a number for a template, and with a boolean for one tuple. */
export async function redrive(
  calls: SpaceCalls,
  method: Method,
  target: unknown,
  options: RedriveOptions | undefined,
): Promise<number | boolean> {
  if (!isVersion<TupleMeta>(target)) {
    const write = (body: BodyWriter): BodyWriter =>
      body.message(6, (retry) => retry.duration(1, options?.retryInMs));
    return await changeAll(calls, method, target, write, options, redriveChecks);
  }
  try {
    checkOptions(options, redriveChecks);
    // A redrive is sent as a release, which would end a worker's claim of the tuple.
    if (target.state !== 'dead' && target.state !== 'delayed') return false;
    const item = releaseOf(target.id, target.revision, options);
    const { timeoutMs, signal } = options ?? {};
    await calls.settler.settle({ id: target.id, item, results: 0 }, {
      timeoutMs,
      signal,
    } as CallOptions);
    return true;
  } catch (error) {
    const failure = TupletError.from(error);
    // Another client has changed the tuple, or it has not failed.
    return failure.reason === 'CLAIM_LOST' ? false : failed(failure, method);
  }
}

function isTemplate(target: unknown): target is Template {
  return target instanceof Union || (Array.isArray(target) && !metaOf(target));
}

function withReason(body: BodyWriter, field: number, reason: string): BodyWriter {
  checkText('reason', reason);
  return body.message(field, (why) => why.string(1, shortReason(reason)));
}

function changeOne(
  calls: SpaceCalls,
  method: Method,
  tuple: unknown,
  write: (body: BodyWriter) => BodyWriter,
  options: CancelOptions | undefined,
  checks: Checks<CallOptions> = cancelChecks,
): Promise<boolean> {
  const encode = (): Body =>
    write(bodies.begin().number(3, idOf(tuple as TupleReference))).body(false);
  const read = (bytes: Uint8Array, start: number, end: number): boolean =>
    CancelResponse.decodeRun(bytes, start, end).cancelled;
  return calls.plain('cancel', method, encode, read, options, checks);
}

async function changeAll(
  calls: SpaceCalls,
  method: Method,
  template: unknown,
  write: (body: BodyWriter) => BodyWriter,
  options: SelectOptions | undefined,
  checks: Checks<CallOptions>,
): Promise<number> {
  let isSent = false;
  try {
    checkOptions(options, checks);
    const { states, signal, timeoutMs = timeoutDefaultMs } = options ?? {};
    // To the server, no states mean all.
    if (states?.length === 0) return 0;
    const prepared = new PreparedTemplate(template as Template);
    const writer = bodies.begin().template(2, prepared);
    for (const state of numbersOf('states', states, stateNumbers)) writer.number(3, state);
    const body = write(writer).body(true);
    const input = calls.input(callKinds.changeJobs, method, body, { timeoutMs }, Infinity);
    isSent = signal?.aborted !== true;
    return await calls.start(new PlainCall(input, readCount), signal);
  } catch (error) {
    const failure = TupletError.from(error);
    const isRejected = !isSent || rejectedCodes.has(failure.code);
    return failed(isRejected ? failure : failure.asIndefinite(), method);
  }
}

function readCount(bytes: Uint8Array, start: number, end: number): number {
  return ChangeJobsResponse.decodeRun(bytes, start, end).count;
}
