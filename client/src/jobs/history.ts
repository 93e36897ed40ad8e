/** `Space.jobs.history`: searches and removes the jobs of a space that have ended (semantics §13). */
import { isDate } from 'node:util/types';
import {
  encodeTemplate,
  encodeValue,
  type Method,
  manyMax,
  msOfText,
  type SecondsAndNanos,
  Timestamp,
  timestampOfMs,
} from '@tuplet/proto';
import * as contract from '@tuplet/proto/contract';
import { errorFor, TupletError } from '../base/error.ts';
import { blamedOn, type Caller } from '../base/error-call-site.ts';
import {
  type CallOptions,
  type Checks,
  callChecks,
  checkedCount,
  checkOptions,
  checkText,
  numbersOf,
  rejectOption,
  timeoutOf,
  unchecked,
} from '../base/options.ts';
import { type Numbers, nameOf, numbersByName, required } from '../calls/answer-fields.ts';
import type { NotifyHost } from '../calls/space-calls.ts';
import { asStored, converterOf, type Step, timestampOf, tupleOf } from '../tuples/answers.ts';
import { decodeResult } from '../tuples/step-results.ts';
import type { Converter, PreparedTemplate } from '../tuples/template.ts';
import { toStored, type Writable } from '../tuples/value.ts';

const { searchHistory, removeHistory } = contract.JobService.methods;
const outcomeNumbers = numbersByName(contract.JobOutcome);

/**
 * How a job has ended: `completed`, `cancelled`, `deleted`, `expired`, or `taken` without a claim. `failed`:
 * `onDead` has ended it after errors or its deadline. A `dead` job stays in the space, so it can end again.
 * @useDeclaredType
 */
export type JobOutcome = keyof Numbers<typeof contract.JobOutcome>;
export const jobOutcomes = Object.keys(outcomeNumbers) as readonly JobOutcome[];

/** A point in time, or how long ago it was, such as `'90m'`, `'12h'` or `'7d'`. */
export type HistoryTime = Date | Timestamp | string;

/** Options of `history`. A job must meet all conditions. `timeoutMs` applies to each page. */
export interface HistoryOptions extends CallOptions {
  /** Only jobs that ended at this time or later. */
  readonly since?: HistoryTime;
  /** Only jobs that ended before this time. */
  readonly until?: HistoryTime;
  /** Only jobs that ended in one of these ways. */
  readonly outcomes?: readonly JobOutcome[];
  /** Only the tuple with this id. */
  readonly id?: number;
  /**
   * Only tuples that contain one of these values: as a field, or inside a list or record. Up to 8 values
   * that are neither lists nor records.
   */
  readonly containing?: readonly Writable[];
  /** Only jobs whose reason, or the reason of an attempt, contains this string. Case is ignored. */
  readonly reason?: string;
  /** Maximum number of jobs to return. Default: all. */
  readonly limit?: number;
  /** Continues an earlier search with the same conditions, after the page that returned this cursor. */
  readonly cursor?: string;
}

const historyChecks: Checks<HistoryOptions> = {
  ...callChecks,
  since: unchecked,
  until: unchecked,
  outcomes: checkList,
  id: (name, id) => checkedCount(name, id, [1, Number.MAX_SAFE_INTEGER]),
  containing: checkList,
  reason: checkText,
  limit: (name, limit) => checkedCount(name, limit, [1, Number.MAX_SAFE_INTEGER]),
  cursor: checkText,
};

/** A claim of a finished job. */
export interface Attempt {
  readonly startedAt: Timestamp;
  /** Undefined if it lasted until the end of the job. */
  readonly failedAt: Timestamp | undefined;
  /** Name, address and user of the client. Undefined without the right to observe the space. */
  readonly worker: string | undefined;
  /** Why it failed. */
  readonly reason: string | undefined;
}

/** A finished job. Times are those of its partition's clock. */
export interface FinishedJob<Tuple = readonly unknown[]> {
  /** Id of the tuple. */
  readonly id: number;
  /** The tuple as it was at its end. */
  readonly tuple: Tuple;
  readonly outcome: JobOutcome;
  readonly writtenAt: Timestamp;
  readonly endedAt: Timestamp;
  /** Why it failed, or was cancelled or deleted. */
  readonly reason: string | undefined;
  /** The worker of the last attempt. */
  readonly worker: string | undefined;
  /** How often a claim has failed, since the job was written or last retried with `redrive`. */
  readonly failures: number;
  /** The last 10 attempts, the oldest first: the claims that failed, and the claim at its end. */
  readonly attempts: readonly Attempt[];
  /** The finished steps. `finishedAt` is undefined if the space had no history at that time. */
  readonly steps: readonly (Step & { readonly finishedAt: Timestamp | undefined })[];
}

/** A part of a search. It can be empty although more jobs follow. */
export interface HistoryPage<Tuple = readonly unknown[]> {
  readonly jobs: readonly FinishedJob<Tuple>[];
  /** Pass it as the option `cursor` to get the following jobs. Undefined if there are none. */
  readonly cursor: string | undefined;
  /** The history has every job that ended at this time or later. */
  readonly completeSince: Timestamp;
  /** Whether `maxDoneBytes` has removed jobs that are younger than `keepDone`. */
  readonly isCut: boolean;
}

/** A search of the history. Each loop over it searches again, and reads a page when it needs one. */
export class HistorySearch<Tuple = readonly unknown[]>
  implements AsyncIterable<FinishedJob<Tuple>>
{
  readonly #host: NotifyHost;
  readonly #request: contract.SearchHistoryRequestInit;
  readonly #options: HistoryOptions;
  readonly #converter: Converter | undefined;
  readonly #caller: Caller;

  /** Use `Space.jobs.history`. */
  constructor(
    host: NotifyHost,
    space: string,
    template: PreparedTemplate | undefined,
    options: HistoryOptions | undefined,
    caller: Caller,
  ) {
    checkOptions(options, historyChecks);
    const { since, until, outcomes, id, containing, reason } = options ?? {};
    this.#host = host;
    this.#options = { ...options };
    this.#converter = converterOf(template, host.exactValues);
    this.#caller = caller;
    this.#request = {
      space,
      template: template && encodeTemplate(template.specs),
      since: since === undefined ? null : timeOf('since', since),
      until: until === undefined ? null : timeOf('until', until),
      outcomes: numbersOf('outcomes', outcomes, outcomeNumbers),
      tupleId: id,
      containing: containing?.map((value) => encodeValue(toStored(value))),
      reason,
    };
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<FinishedJob<Tuple>, void, undefined> {
    for await (const { jobs } of this.pages()) yield* jobs;
  }

  /** Yields the jobs in pages, at least one. A page also tells whether the history is complete. */
  async *pages(): AsyncGenerator<HistoryPage<Tuple>, void, undefined> {
    let { cursor = '', limit: left = Number.POSITIVE_INFINITY } = this.#options;
    do {
      const request = { ...this.#request, pageToken: cursor, limit: Math.min(left, manyMax) };
      const page = await this.#call(searchHistory, request);
      cursor = page.nextPageToken;
      left -= page.jobs.length;
      yield {
        jobs: page.jobs.map((job) => finishedJobOf(job, this.#converter) as FinishedJob<Tuple>),
        cursor: cursor || undefined,
        completeSince: timeIn(page.completeSince),
        isCut: page.truncated,
      };
    } while (cursor !== '' && left > 0);
  }

  /**
   * Removes all matching jobs from the history, and resolves with their number. If an answer was lost, it
   * removes them all, and rejects with OUTCOME_UNKNOWN. After other errors, some jobs may be removed: call it
   * again. Needs the right to take, and a template or another condition.
   */
  async remove(): Promise<number> {
    let { cursor = '', limit } = this.#options;
    if (this.#options.reason === '') rejectOption('reason', '', 'a string that is not empty');
    let count = 0;
    let isExact = true;
    const onDoubt = (): void => {
      isExact = false;
    };
    do {
      const search = { ...this.#request, pageToken: cursor, limit };
      const page = await this.#call(removeHistory, { search }, onDoubt);
      cursor = page.nextPageToken;
      count += page.count;
    } while (cursor !== '');
    if (isExact) return count;
    const message = `the matching jobs are removed, but an answer was lost, so their number is unknown: at least ${count}`;
    throw blamedOn(this.#caller, errorFor('OUTCOME_UNKNOWN', message).during('history'));
  }

  /** Only a change has `onDoubt`. */
  async #call<Request, Page>(
    method: Method<unknown, Request, Page, never>,
    request: Request,
    onDoubt?: () => void,
  ): Promise<Page> {
    const { signal } = this.#options;
    const options = { timeoutMs: timeoutOf(this.#options), signal, mutates: !!onDoubt, onDoubt };
    try {
      const answer = await this.#host.unary(method.path, method.request.encode(request), options);
      return method.response.decode(answer);
    } catch (error) {
      throw blamedOn(this.#caller, TupletError.from(error).during('history'));
    }
  }
}

function finishedJobOf(job: contract.FinishedJob, converter: Converter | undefined): FinishedJob {
  const tuple = required(job.stored, 'tuple');
  const attempts = job.attempts.map(({ startedAt, failedAt, worker, reason }) => ({
    startedAt: timeIn(startedAt),
    failedAt: timestampOf(failedAt),
    worker: worker || undefined,
    reason: reason || undefined,
  }));
  const steps = job.steps.map(({ name, result, finishedAt }) => ({
    name,
    result: decodeResult(result, converter === asStored) as Step['result'],
    finishedAt: timestampOf(finishedAt),
  }));
  return {
    id: tuple.tupleId,
    tuple: tupleOf(tuple, converter),
    outcome: required(nameOf(outcomeNumbers, job.outcome), 'outcome'),
    writtenAt: timeIn(tuple.writtenAt),
    endedAt: timeIn(job.endedAt),
    reason: job.reason || undefined,
    worker: attempts.at(-1)?.worker,
    failures: tuple.failures,
    attempts,
    steps,
  };
}

function timeIn(message: SecondsAndNanos | null): Timestamp {
  return timestampOf(message) ?? new Timestamp(0, 0);
}

/** A number is rejected, because it could be a time or an age. */
function timeOf(name: string, time: HistoryTime): SecondsAndNanos {
  if (time instanceof Timestamp) return time;
  const agoMs = typeof time === 'string' ? msOfText(time) : undefined;
  const ms = isDate(time) ? time.getTime() : Date.now() - (agoMs ?? Number.NaN);
  if (Number.isNaN(ms)) rejectOption(name, time, "a Date, or how long ago, such as '12h' or '7d'");
  return timestampOfMs(Math.max(0, Math.floor(ms)));
}

/** An empty list would mean no condition to the server, but no job to its author. */
function checkList(name: string, list: unknown): void {
  if (!Array.isArray(list) || list.length === 0)
    rejectOption(name, list, 'a list with at least one element');
}
