/** Cancels, deletes and redrives jobs of other clients, one by one or all that match a template. */
import { randomBytes } from 'node:crypto';
import type { ChangeJobsRequestInit } from '@tuplet/proto/contract';
import { TupletError } from '../base/error.ts';
import { callerOf, thrown } from '../base/error-call-site.ts';
import {
  type CancelOptions,
  type RedriveOptions,
  redriveChecks,
  rejectOption,
  type SelectOptions,
  toStates,
} from '../base/options.ts';
import { handlerScope } from '../calls/nested-call-checks.ts';
import { prepare, toDuration } from '../calls/request-fields.ts';
import type { SpaceCalls } from '../calls/space-calls.ts';
import { shortReason, toVersion } from '../transactions/changes.ts';
import { idOf, isVersion, metaOf, type TupleMeta, type TupleReference } from '../tuples/answers.ts';
import { type MatchedTuple, Union } from '../tuples/matched-types.ts';
import { PreparedTemplate, type Template } from '../tuples/template.ts';
import type { Written } from '../tuples/written.ts';
import { type HistoryOptions, HistorySearch } from './history.ts';

/** Default timeout of a call with a template, in ms. It can change millions of jobs. */
const timeoutDefaultMs = 300_000;
/** With these codes, the server has rejected such a call before it changed a job. */
const rejectedCodes: ReadonlySet<string> = new Set([
  'INVALID_ARGUMENT',
  'NOT_FOUND',
  'PERMISSION_DENIED',
  'UNAUTHENTICATED',
]);

/** Retries the jobs of a space, and searches those that have ended. */
export class SpaceJobs {
  readonly #calls: SpaceCalls;

  /** Use `Space.jobs`. */
  constructor(calls: SpaceCalls) {
    this.#calls = calls;
  }

  /**
   * Retries matching tuples that have failed, and resolves with their number. It applies to
   * dead tuples (dead letters), and to those that wait for their next attempt. To see them, call
   * `readMany` with `{ states: ['dead', 'delayed'], failed: true }`.
   *
   * With `{ states: ['waiting'] }`, it wakes the jobs that wait for tuples, so that a newly
   * deployed handler can wait for a different template. The timeout of the wait keeps running.
   *
   * By default, they can be taken again at once. Each is retried once, even if it fails again during the
   * call. For timeouts, see `Space.cancel`.
   *
   * Instead of a template, you can pass `metaOf(tuple)` of a tuple that you have read. The call then
   * resolves with 0 if the tuple has changed since, or if it is not dead, delayed or waiting.
   */
  redrive(
    target: Template | Pick<TupleMeta, 'id' | 'revision' | 'state'>,
    options?: RedriveOptions,
  ): Promise<number> {
    return this.#calls.run(methods.redrive, options, redriveChecks, () => {
      const value = { retryIn: toDuration(options?.retryInMs) };
      if (!isVersion<TupleMeta>(target))
        return changeAll(this.#calls, target, { kind: 'retry', value }, options);
      // A redrive is sent as a release, which would end a worker's claim of the tuple.
      if (!['dead', 'delayed', 'waiting'].includes(target.state)) return Promise.resolve(0);
      const claim = { tupleId: target.id, revision: target.revision };
      const request = { settlement: { claim, action: { kind: 'release', value } } } as const;
      return this.#calls
        .send('settle', request, options, () => 1)
        .catch((error) => (error.reason === 'CLAIM_LOST' ? 0 : Promise.reject(error)));
    });
  }

  /**
   * Searches the jobs that have ended, the newest first. The space must keep them: see `keepDone` of
   * `createSpace`. Otherwise the loop rejects with NO_HISTORY. It continues after a lost connection.
   *
   * ```ts
   * for await (const job of space.jobs.history(['order', 17, t.rest], { since: '7d' }))
   *   console.log(job.endedAt, job.outcome, job.worker, job.reason);
   * ```
   */
  history<const From extends Template>(
    template: From,
    options?: HistoryOptions,
  ): HistorySearch<MatchedTuple<From>>;
  history(template?: undefined, options?: HistoryOptions): HistorySearch<unknown[]>;
  history(template?: unknown, options?: HistoryOptions): unknown {
    const { history } = methods;
    try {
      const prepared =
        template === undefined ? undefined : new PreparedTemplate(template as Template);
      const { notifyHost } = this.#calls.host;
      return new HistorySearch(
        notifyHost,
        this.#calls.spaceName,
        prepared,
        options,
        callerOf(history),
      );
    } catch (error) {
      throw thrown(error, history);
    }
  }
}

/** The public methods. Errors contain their names. */
const methods: SpaceJobs = SpaceJobs.prototype;

/** See `Space.cancel` and `Space.delete`. */
export function cancelOrDelete(
  calls: SpaceCalls,
  kind: 'cancel' | 'delete',
  target: unknown,
  options: CancelOptions | undefined,
): Promise<number> {
  const reason = shortReason(options?.reason ?? '');
  if (isTemplate(target)) return changeAll(calls, target, { kind, value: { reason } }, options);
  if (options?.states !== undefined)
    rejectOption('states', options.states, 'omitted for a single tuple');
  const request = { tupleId: idOf(target as TupleReference), reason, delete: kind === 'delete' };
  return calls.send('cancel', request, options, ({ cancelled }) => Number(cancelled));
}

/** A debounced put starts a job over. If that is the handler's own job, and it was cancelled, so is its next run. */
export async function keepCancel(calls: SpaceCalls, written: Written): Promise<Written> {
  const { claim } =
    handlerScope.getStore()?.jobs.find(({ claim }) => claim.id === written.id) ?? {};
  if (claim === undefined || claim.ending !== undefined) return written;
  const watch = calls.send('watchClaim', { claim: toVersion(claim) }, undefined, () => undefined);
  const why = await watch.catch(TupletError.from);
  if (why === undefined || why.reason === 'CLAIM_LOST' || why.reason === 'TUPLE_DELETED')
    return written;
  if (why.reason !== 'JOB_CANCELLED') throw why.asIndefinite();
  await cancelOrDelete(calls, 'cancel', written.id, { reason: why.message });
  throw why;
}

function isTemplate(target: unknown): target is Template {
  return target instanceof Union || (Array.isArray(target) && !metaOf(target));
}

function changeAll(
  calls: SpaceCalls,
  template: unknown,
  change: ChangeJobsRequestInit['change'],
  options: SelectOptions | undefined,
): Promise<number> {
  // To the server, no states mean all.
  if (options?.states?.length === 0) return Promise.resolve(0);
  if (options?.signal?.aborted) throw TupletError.cancelled(options.signal.reason);
  const states = toStates(options?.states);
  const request = {
    template: prepare(template).encode(),
    states,
    change,
    requestId: randomBytes(16),
  };
  const timed = { ...options, timeoutMs: options?.timeoutMs ?? timeoutDefaultMs };
  const counted = calls.send('changeJobs', request, timed, ({ count }) => count, Infinity);
  return counted.catch((error: TupletError) => {
    throw rejectedCodes.has(error.code) ? error : error.asIndefinite();
  });
}
