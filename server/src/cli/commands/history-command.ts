/** `tuplet history`: shows, exports and removes the jobs of a space that have ended. */
import type { FinishedJob, JobOutcome, Space, Value, Writable } from '@tuplet/client';
import { type HistoryPage, type HistorySearch, jobOutcomes } from '@tuplet/client/internal';
import type { Command } from 'commander';
import { defined } from '../../base/defined.ts';
import { exitCodes } from '../../base/exit-codes.ts';
import {
  type ClientOptions,
  clientCommand,
  examples,
  type Session,
  withClient,
} from '../connection/client-command.ts';
import { momentsOf, valuesFor } from '../jobs/finished-jobs.ts';
import { formatTuple } from '../language/format.ts';
import { rejectLoneTag, templateIn } from '../language/named-fields.ts';
import { instant, shortened, table } from '../language/output.ts';
import { valueToJson } from '../language/value-json.ts';
import { formatAge, parseCount, parseNames, parseTime } from '../terminal/durations-and-sizes.ts';
import { UsageError } from '../terminal/exit.ts';
import { agrees, printed, say, unaskedMax } from '../terminal/terminal.ts';

/** Number of jobs in a table, unless the user wants another. */
const tableMax = 50;
/** Up to this many jobs are shown with their attempts and steps. */
const storiesMax = 5;

interface HistoryCommandOptions extends ClientOptions {
  readonly since?: Date;
  readonly until?: Date;
  readonly outcomes?: readonly JobOutcome[];
  readonly containing?: readonly Writable[];
  readonly reason?: string;
  readonly id?: number;
  readonly limit?: number;
  readonly remove?: true;
  readonly dryRun?: true;
  readonly yes?: true;
}

export function addHistory(program: Command): void {
  const description = 'search finished jobs, newest first';
  clientCommand(program, 'history [template]', description, { hasSpace: true })
    .option(
      '--since <time>',
      'ended since this time: today, 12h, 7d or 2026-03-01T09:00',
      parseTime,
    )
    .option('--until <time>', 'ended before this time', parseTime)
    .option('--outcomes <list>', `any of ${jobOutcomes.join(', ')}`, parseNames(jobOutcomes))
    .option('--containing <value>', 'with this value in any field, list or record', valuesFor)
    .option('--reason <text>', 'with this text in the reason of a failure or a cancellation')
    .option('--id <id>', 'only the tuple with this id', parseCount(1))
    .option('--limit <count>', `at most this many (default: ${tableMax}; JSON: all)`, parseCount(1))
    .option('--remove', 'remove all these jobs from the history, instead of showing them')
    .option('--dry-run', 'with --remove: only print how many jobs would be removed')
    .option('-y, --yes', `in a terminal, do not ask before removing more than ${unaskedMax} jobs`)
    .addHelpText(
      'after',
      `
The space must keep finished jobs: see \`tuplet space set --keep-done\`. Up to ${storiesMax} jobs are shown with
their attempts and steps. With -o json, each job is one line with all its details.
${examples(
  "history --space shop 'order,17,...'",
  'history --space shop --containing olga@example.com --since 7d',
  'history --space shop --outcomes dead,failed --reason timeout',
  'history --space shop -o json > shop.jsonl    # export all jobs',
  'history --space shop --containing olga@example.com --remove',
)}`,
    )
    .action(
      withClient(async (session, text: string | undefined, options: HistoryCommandOptions) => {
        const { space, format, print, progress, signal } = session;
        const { since, until, outcomes, containing, reason, id } = options;
        const { remove, limit = format === 'table' && !remove ? tableMax : undefined } = options;
        const wanted = defined({ since, until, outcomes, containing, reason, id, limit, signal });
        const search: HistorySearch =
          text === undefined
            ? space.jobs.history(undefined, wanted)
            : (space.jobs.history(await templateIn(space, text), wanted) as HistorySearch);
        if (remove) {
          if ((text ?? since ?? until ?? outcomes ?? containing ?? reason ?? id) === undefined)
            throw new UsageError(
              "--remove needs a template or a condition; '...' matches all jobs",
            );
          if (text !== undefined) rejectLoneTag(text);
          return await removeJobs(session, search, options);
        }
        const shown: FinishedJob[] = [];
        let count = 0;
        let last: HistoryPage | undefined;
        try {
          for await (const page of search.pages()) {
            last = page;
            count += page.jobs.length;
            progress();
            if (format === 'table') shown.push(...page.jobs);
            else if (page.jobs.length > 0) {
              const lines = page.jobs.map((job) => JSON.stringify(finishedJson(job)));
              // A slow reader of the output slows the search down.
              if (!(await printed(lines.join('\n')))) return exitCodes.ok;
            }
          }
        } finally {
          if (shown.length > storiesMax) print(tableOf(shown));
          else if (shown.length > 0) print(shown.map(finishedStory).join('\n\n'));
        }
        if (last !== undefined) for (const note of notesOf(space, last, count, since)) say(note);
        return count === 0 ? exitCodes.nothing : exitCodes.ok;
      }),
    );
}

/** Also removes jobs that finish while it asks. Resolves with the exit code. */
async function removeJobs(
  { space, show, progress }: Session,
  search: HistorySearch,
  { dryRun, yes }: HistoryCommandOptions,
): Promise<number> {
  const isAsked = !dryRun && !yes && process.stdin.isTTY && process.stderr.isTTY;
  let planned = 0;
  if (dryRun || isAsked)
    for await (const { jobs } of search.pages()) {
      planned += jobs.length;
      progress();
    }
  const question = `remove ${planned} jobs from the history of ${space.name}?`;
  if (isAsked && planned > unaskedMax && !(await agrees(question))) {
    say('tuplet: nothing was changed');
    return exitCodes.failed;
  }
  const removed = dryRun ? planned : await search.remove();
  show({ removed, dryRun }, `${removed} jobs ${dryRun ? 'would be ' : ''}removed from the history`);
  return removed === 0 ? exitCodes.nothing : exitCodes.ok;
}

/** Tells what the output can lack. */
function notesOf(
  { name }: Space,
  { cursor, completeSince, isCut }: HistoryPage,
  count: number,
  since: Date | undefined,
): readonly string[] {
  const more =
    cursor === undefined ? [] : ['tuplet: more jobs may match: raise --limit, or use --until'];
  const begins = `the history of ${name} begins at ${instant(completeSince)}`;
  const isEnough = since !== undefined && since.getTime() >= completeSince.toMilliseconds();
  if (isCut && !isEnough)
    return [
      ...more,
      `tuplet: ${begins}, because it has reached its size limit; to keep more, use \`tuplet space set ${name} --limit-done-bytes SIZE\``,
    ];
  if (count > 0) return more;
  return [
    `tuplet: no finished job matches${isEnough ? '' : `, and ${begins}`}; for jobs that have not ended, see \`tuplet jobs\``,
  ];
}

export function finishedJson(job: FinishedJob): object {
  const { id, outcome, reason = null, worker = null, failures } = job;
  return {
    id,
    tuple: (job.tuple as readonly Value[]).map(valueToJson),
    outcome,
    writtenAt: instant(job.writtenAt),
    endedAt: instant(job.endedAt),
    reason,
    worker,
    failures,
    attempts: job.attempts.map((attempt) => ({
      startedAt: instant(attempt.startedAt),
      failedAt: instant(attempt.failedAt),
      worker: attempt.worker ?? null,
      reason: attempt.reason ?? null,
    })),
    steps: job.steps.map(({ name, result, finishedAt }) => ({
      name,
      result: result === undefined ? undefined : valueToJson(result as Value),
      finishedAt: instant(finishedAt),
    })),
  };
}

function tableOf(jobs: readonly FinishedJob[]): string {
  const rows = jobs.map(({ id, tuple, outcome, writtenAt, endedAt, failures, reason = '' }) => [
    ...[instant(endedAt) ?? '', outcome, String(id), shortened(formatTuple(tuple as Writable[]))],
    formatAge(endedAt.toMilliseconds() - writtenAt.toMilliseconds()),
    ...[String(failures), shortened(reason)],
  ]);
  return table(['ENDED', 'OUTCOME', 'ID', 'TUPLE', 'AFTER', 'FAILURES', 'REASON'], rows);
}

export function finishedStory(job: FinishedJob): string {
  const head = `${shortened(formatTuple(job.tuple as Writable[]), 200)}  (id ${job.id})`;
  const lines = momentsOf(job).map(({ atMs, what, detail }) =>
    `  ${new Date(atMs).toISOString()}  ${what.padEnd(9)}  ${shortened(detail, 200)}`.trimEnd(),
  );
  return [head, ...lines].join('\n');
}
