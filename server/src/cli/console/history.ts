/** Searches the history of a space for the page *History*. */
import { type FinishedJob, type JobOutcome, type Space, TupletError } from '@tuplet/client';
import type { HistorySearch } from '@tuplet/client/internal';
import { defined } from '../../base/defined.ts';
import { type Moment, momentsOf, valuesFor } from '../jobs/finished-jobs.ts';
import { isTemplate } from './completions.ts';
import { cut, fieldTexts, parseSearch, templateOf } from './tuple-texts.ts';

/** Number of jobs on a page. */
const pageLength = 50;
/** After this time, the page shows what was found so far, in ms. */
const searchMs = 2_000;
/** Maximum length of a field, a result or a reason, in characters. */
const textLength = 500;

export interface WantedJobs {
  readonly space: string;
  /** A template, or a value anywhere in the tuple. Empty: all jobs. */
  readonly text: string;
  readonly outcome?: JobOutcome | undefined;
  /** The cursor of the page before. */
  readonly from?: string | undefined;
  /** Only the tuple with this id. */
  readonly id?: number;
}

/** A job that has ended, from the history or from an event. */
export interface ShownJob {
  readonly space: string;
  readonly id: number;
  readonly outcome: JobOutcome;
  readonly endedMs: number;
  readonly fields: readonly string[];
  /** See `ShownTuple`. */
  readonly template: string;
  readonly failures: number;
  readonly reason: string;
  /** Empty if only an event tells of the job. */
  readonly moments: readonly Moment[];
}

/** See `HistoryPage`. */
export interface ShownJobs {
  readonly jobs: readonly ShownJob[];
  readonly cursor: string | undefined;
  readonly sinceMs: number;
  readonly isCut: boolean;
}

/** Returns null if the space has no history. */
export async function finished(
  space: Space,
  { text, outcome, from, id }: WantedJobs,
): Promise<ShownJobs | null> {
  const containing = isTemplate(text) ? undefined : valuesFor(text);
  const options = defined({
    containing,
    outcomes: outcome && [outcome],
    cursor: from,
    id,
    limit: pageLength,
  });
  const search = space.jobs.history(parseSearch(containing ? '' : text), options) as HistorySearch;
  const endMs = performance.now() + searchMs;
  const jobs: ShownJob[] = [];
  let shown: ShownJobs | null = null;
  try {
    for await (const { cursor, completeSince, isCut, ...page } of search.pages()) {
      jobs.push(...page.jobs.map((job) => shownJob(space.name, job)));
      shown = { jobs, cursor, sinceMs: completeSince.toMilliseconds(), isCut };
      if (performance.now() >= endMs) break;
    }
  } catch (error) {
    // If jobs were found before an error, the next page shows it.
    if (jobs.length === 0 && TupletError.from(error).reason !== 'NO_HISTORY') throw error;
  }
  return shown;
}

function shownJob(space: string, job: FinishedJob): ShownJob {
  const { id, outcome, endedAt, tuple, failures, reason = '' } = job;
  return {
    space,
    id,
    outcome,
    endedMs: endedAt.toMilliseconds(),
    fields: fieldTexts(tuple, textLength),
    template: templateOf(tuple),
    failures,
    reason,
    moments: momentsOf(job).map((moment) => ({
      ...moment,
      detail: cut(moment.detail, textLength),
    })),
  };
}
