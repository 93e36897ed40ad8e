/** Groups failed jobs by their reason, and selects jobs by reason and age. */
import { metaOf, type Space, type Template } from '@tuplet/client';
import type { Tuple } from '../language/output.ts';
import { midnightMs } from '../terminal/durations-and-sizes.ts';
import { readAll, writtenMsOf } from './find.ts';

/** Length of a cause, in characters. */
const causeLengthMax = 160;
/** Number of causes. Additional ones would be ids that `causeOf` does not recognize. */
const causesMax = 200;

/** The first line of a reason, with `#` for each word that has a digit or an `@`. */
export function causeOf(reason: string): string {
  const [line = ''] = reason.trim().split('\n');
  return (
    line
      .replace(/[\p{L}\p{N}_@+-]+(?:[.:][\p{L}\p{N}_@+-]+)*/gu, (word) =>
        /[\d@]/.test(word) ? '#' : word,
      )
      .slice(0, causeLengthMax)
      // The cause must survive the address of a page, which drops spaces and halves of characters.
      .replace(/\p{Surrogate}$/u, '')
      .trimEnd()
  );
}

/** The reason for the last failure. Undefined if the job has not failed. */
export function reasonOf(tuple: Tuple): string | undefined {
  const { failures = 0, job } = metaOf(tuple) ?? {};
  return failures === 0 ? undefined : (job?.reasons.at(-1) ?? '');
}

/** When a job has last failed, in Unix ms. If it has not, when it was written. */
function failedMsOf(tuple: Tuple): number {
  return metaOf(tuple)?.job?.failedAt?.toMilliseconds() ?? writtenMsOf(tuple);
}

/** Conditions that templates cannot express. */
export interface Filter {
  /** A part of the last reason or of its cause, in upper or lower case. */
  readonly reason?: string | undefined;
  /** The whole cause, see `causeOf`. */
  readonly cause?: string | undefined;
  /** Only jobs that were written or have failed within this many ms. */
  readonly since?: number | undefined;
  /** Instead of `since`: the beginning of the period, in Unix ms. */
  readonly from?: number | undefined;
}

/** Returns whether a tuple meets the conditions, or undefined if there are none. */
export function testOf({
  reason,
  cause,
  since,
  from,
}: Filter): ((tuple: Tuple) => boolean) | undefined {
  if ((reason ?? cause ?? since ?? from) === undefined) return undefined;
  const fromMs = since === undefined ? (from ?? 0) : Date.now() - since;
  const part = reason?.toLowerCase();
  return (tuple) => {
    if (failedMsOf(tuple) < fromMs) return false;
    if ((part ?? cause) === undefined) return true;
    const its = reasonOf(tuple);
    if (its === undefined || (cause !== undefined && causeOf(its) !== cause)) return false;
    return [its, causeOf(its)].some((text) => text.toLowerCase().includes(part ?? ''));
  };
}

/** The failed jobs with the same cause. */
export interface FailureGroup {
  readonly cause: string;
  /** The reason for the newest failure. */
  example: string;
  dead: number;
  /** Number of those that wait for their next attempt. */
  retrying: number;
  /** Number of those whose last failure was today. */
  today: number;
  /** The time of the newest failure, in Unix ms. */
  newestMs: number;
  /** Their first fields, up to five. */
  readonly tags: string[];
}

/** The largest group comes first. Looks at up to `max` jobs. `todayMs`: when the user's day began. */
export async function failureGroups(
  space: Space,
  template: Template,
  filter: Filter,
  {
    max = Number.POSITIVE_INFINITY,
    todayMs = midnightMs(),
  }: { readonly max?: number; readonly todayMs?: number } = {},
): Promise<{ readonly groups: readonly FailureGroup[]; readonly isAll: boolean }> {
  const groups = new Map<string, FailureGroup>();
  const test = testOf(filter);
  let [left, isAll] = [max, true];
  for await (const tuple of readAll(space, template, ['dead', 'delayed'], true)) {
    if (left === 0) isAll = false;
    if (left === 0) break;
    left -= 1;
    const example = reasonOf(tuple);
    if (example === undefined || test?.(tuple) === false) continue;
    const cause = causeOf(example);
    const group = groups.get(cause) ?? {
      cause,
      example,
      dead: 0,
      retrying: 0,
      today: 0,
      newestMs: 0,
      tags: [],
    };
    if (groups.has(cause) || groups.size < causesMax) groups.set(cause, group);
    else isAll = false;
    group[metaOf(tuple)?.state === 'dead' ? 'dead' : 'retrying'] += 1;
    const failedMs = failedMsOf(tuple);
    if (failedMs >= todayMs) group.today += 1;
    if (failedMs >= group.newestMs) Object.assign(group, { example, newestMs: failedMs });
    const [tag] = tuple;
    if (typeof tag === 'string' && group.tags.length < 5 && !group.tags.includes(tag))
      group.tags.push(tag);
  }
  const sizeOf = ({ dead, retrying }: FailureGroup): number => dead + retrying;
  return { groups: [...groups.values()].sort((one, other) => sizeOf(other) - sizeOf(one)), isAll };
}
