/**
 * Cancels, stops, redrives and discards jobs of other clients, one by one or all that match a template.
 */
import { manyMax } from '@tuplet/proto';
import { CancelResponse } from '@tuplet/proto/contract';
import type { BasicSpace } from '../calls/basic-space.ts';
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
  type DiscardOptions,
  discardChecks,
  type ReadOptions,
  type RedriveOptions,
  redriveChecks,
  rejectOption,
} from '../calls/options.ts';
import { BodyWriter } from '../calls/request-body.ts';
import type { SpaceCalls } from '../calls/space-calls.ts';
import { releaseOf, shortReason } from '../claims/claim.ts';
import type { Body } from '../engine/operation.ts';
import { TupletError } from '../error.ts';
import { idOf, isVersion, metaOf, type TupleMeta, type TupleReference } from '../tuples/answers.ts';
import { type Template, Union } from '../tuples/template.ts';
import type { TupleVersion } from '../tuples/typed.ts';

const bodies = new BodyWriter();
/** The states in which a tuple can be cancelled. */
const cancellable = { states: ['ready', 'claimed', 'delayed', 'queued', 'dead'] } as const;

/** See `Space.cancel`. Resolves with a number for a template, and with a boolean for one tuple. */
export function cancel(
  calls: SpaceCalls,
  method: Method,
  target: unknown,
  options: CancelManyOptions | undefined,
): Promise<number | boolean> {
  if (!isTemplate(target)) return cancelOne(calls, method, target as TupleReference, options);
  const reason = options?.reason ?? '';
  const search = { template: target, options, checks: cancelManyChecks, among: cancellable };
  return changeEach(calls, method, search, (tuple, _, each) =>
    metaOf(tuple)?.state === 'claimed'
      ? sendCancel(calls, method, tuple, each, reason)
      : cancelOne(calls, method, tuple, { ...each, reason }),
  );
}

function isTemplate(target: unknown): target is Template {
  return target instanceof Union || (Array.isArray(target) && !metaOf(target));
}

async function cancelOne(
  calls: SpaceCalls,
  method: Method,
  tuple: TupleReference,
  options: CancelOptions | undefined,
): Promise<boolean> {
  // A request that can remove a claimed tuple always records a reason in the history.
  if (!options?.reason && (await sendCancel(calls, method, tuple, options))) return true;
  return await sendCancel(calls, method, tuple, options, options?.reason ?? '');
}

/** With a reason, also removes a claimed tuple. */
function sendCancel(
  calls: SpaceCalls,
  method: Method,
  tuple: TupleReference,
  options: CancelOptions | undefined,
  reason?: string,
): Promise<boolean> {
  const encode = (): Body => {
    const writer = bodies.begin().number(3, idOf(tuple));
    if (reason !== undefined) writer.message(4, (claim) => claim.string(1, shortReason(reason)));
    return writer.body(false);
  };
  return calls.plain('cancel', method, encode, readCancelled, options, cancelChecks);
}

function readCancelled(bytes: Uint8Array, start: number, end: number): boolean {
  return CancelResponse.decodeRun(bytes, start, end).cancelled;
}

/** See `Space.stop`. Resolves with a number for a template, and with a boolean for one tuple. */
export async function stop(
  { space, calls }: { readonly space: BasicSpace; readonly calls: SpaceCalls },
  method: Method,
  target: unknown,
  reason: string,
  options: CallOptions | undefined,
): Promise<number | boolean> {
  const stopOne = (tuple: TupleReference): Promise<boolean> => {
    const writer = bodies.begin().number(3, idOf(tuple));
    const body = writer.message(5, (why) => why.string(1, shortReason(reason))).body(false);
    return calls.send('cancel', method, body, readCancelled, options);
  };
  let stopped = 0;
  try {
    checkOptions(options, callChecks);
    if (typeof reason !== 'string') rejectOption('reason', reason, 'a string');
    if (!isTemplate(target)) return await stopOne(target as TupleReference);
    const ids = await idsOf(space, target, options);
    for (let at = 0; at < ids.length; at += manyMax) {
      const stops = await Promise.allSettled(ids.slice(at, at + manyMax).map(stopOne));
      stopped += stops.filter((each) => each.status === 'fulfilled' && each.value).length;
      for (const each of stops) if (each.status === 'rejected') throw each.reason;
    }
    return stopped;
  } catch (error) {
    return failedAfter(stopped, error, method);
  }
}

/** The ids of all matches. A job whose worker has just crashed can be `handed`. */
async function idsOf(
  space: BasicSpace,
  template: Template,
  options?: CallOptions,
): Promise<number[]> {
  const all = {
    ...options,
    states: ['ready', 'handed', 'claimed', 'delayed', 'queued', 'dead'],
  } as const;
  // Try `readMany` first: it uses an index, but returns a limited number of tuples.
  const first = await space.readMany(template, all).catch((error: TupletError) => {
    if (error.reason !== 'REQUEST_TOO_LARGE') throw error;
  });
  if (first !== undefined && first.length < manyMax) return first.map(idOf);
  const ids: number[] = [];
  for await (const tuple of space.readEach(template, all)) ids.push(idOf(tuple));
  return ids;
}

/** See `Space.redrive`. Resolves with a number for a template, and with a boolean for one tuple. */
export async function redrive(
  calls: SpaceCalls,
  method: Method,
  target: unknown,
  options: RedriveOptions | undefined,
): Promise<number | boolean> {
  if (isVersion<TupleMeta>(target)) {
    try {
      checkOptions(options, redriveChecks);
      // A redrive is sent as a release, which would end a worker's claim of the tuple.
      if (target.state !== 'dead' && target.state !== 'delayed') return false;
      const { timeoutMs, signal } = options ?? {};
      return await release(calls, target, options?.retryInMs, { timeoutMs, signal } as CallOptions);
    } catch (error) {
      return failed(TupletError.from(error), method);
    }
  }
  const among = { states: ['dead', 'delayed'], failed: true } as const;
  const search = { template: target, options, checks: redriveChecks, among };
  return changeEach(calls, method, search, (tuple, total, each) => {
    const { id = 0, revision = 0, leaseEnd } = metaOf(tuple) ?? {};
    // Large redrives are delayed, except for tuples with a lease, which could expire meanwhile.
    const isMany = total > manyMax && leaseEnd === undefined;
    const retryInMs = options?.retryInMs ?? (isMany ? total : undefined);
    return release(calls, { id, revision }, retryInMs, each);
  });
}

/** Resolves with false if another client has changed the tuple, or if it has not failed. */
async function release(
  { settler }: SpaceCalls,
  { id, revision }: TupleVersion,
  retryInMs: number | undefined,
  options: CallOptions,
): Promise<boolean> {
  try {
    const item = releaseOf(id, revision, retryInMs);
    await settler.settle({ id, item, results: 0 }, options);
    return true;
  } catch (error) {
    if ((error as TupletError).reason === 'CLAIM_LOST') return false;
    throw error;
  }
}

/** See `Space.discard`. */
export function discard(
  calls: SpaceCalls,
  method: Method,
  template: unknown,
  options: DiscardOptions | undefined,
): Promise<number> {
  const search = { template, options, checks: discardChecks, among: { states: ['dead'] } as const };
  return changeEach(calls, method, search, (tuple, _, each) =>
    sendCancel(calls, method, tuple, each),
  );
}

/** Which tuples to change. */
interface Search<Options> {
  readonly template: unknown;
  readonly options: Options | undefined;
  readonly checks: Checks<Options>;
  /** The states of the tuples. */
  readonly among: ReadOptions;
}

/**
 * Changes matching tuples in batches. `change` gets the number of tuples to change. Resolves with
 * the number of successful changes.
 */
async function changeEach<Options extends DiscardOptions & Pick<ReadOptions, 'states'>>(
  calls: SpaceCalls,
  method: Method,
  { template, options, checks, among }: Search<Options>,
  change: (tuple: readonly unknown[], total: number, options: CallOptions) => Promise<boolean>,
): Promise<number> {
  let changed = 0;
  try {
    checkOptions(options, checks);
    const { timeoutMs, signal, max: most = Number.POSITIVE_INFINITY, states } = options ?? {};
    const forEach = { timeoutMs, signal } as CallOptions;
    const found: ReadOptions = { ...forEach, ...among, ...(states && { states }) };
    const all = await calls.count(method, template, found);
    const total = Math.min(all, most);
    let max = manyMax;
    /** Ids of tuples that cannot be changed now, for example because of a transaction. */
    const rejected = new Set<unknown>();
    while (changed < total) {
      // Rejected tuples are read again, so read that many more.
      const wanted = { ...found, max: Math.min(max, total - changed + rejected.size) };
      const reading = calls.find<unknown[][]>('readMany', method, template, wanted);
      const tuples = await reading.catch((error: TupletError) => {
        if (error.reason !== 'REQUEST_TOO_LARGE' || max === 1) throw error;
        max = Math.ceil(max / 4);
      });
      if (tuples === undefined) continue;
      const next = tuples
        .filter((tuple) => !rejected.has(metaOf(tuple)?.id))
        .slice(0, total - changed);
      if (next.length === 0) break;
      const changes = await Promise.allSettled(next.map((tuple) => change(tuple, total, forEach)));
      changed += changes.filter((each) => each.status === 'fulfilled' && each.value).length;
      for (const [at, each] of changes.entries()) {
        if (each.status === 'rejected') throw each.reason;
        if (!each.value) rejected.add(metaOf(next[at])?.id);
      }
    }
    return changed;
  } catch (error) {
    return failedAfter(changed, error, method);
  }
}

/** Rejects with an error that says how many tuples were changed before it. */
function failedAfter(changed: number, error: unknown, method: Method): Promise<never> {
  const failure = TupletError.from(error).during(method.name);
  if (changed === 0) return failed(failure, method);
  const message = `${failure.message}; ${changed} tuples were changed before`;
  return failed(failure.asIndefinite().saying(message), method);
}
