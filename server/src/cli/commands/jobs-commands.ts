/** `tuplet jobs`: counts jobs by state, and lists claims and failures. */
import {
  type Client,
  metaOf,
  type Space,
  type Template,
  type TupleState,
  TupletError,
  t,
  type Writable,
} from '@tuplet/client';
import { type Command, Option } from 'commander';
import { reasonText, serverReason } from '../../schema/job-reasons.ts';
import { notCounted } from '../cluster-status/cluster-status.ts';
import { clientCommand, examples, type Session, withClient } from '../connection/client-command.ts';
import { failureGroups } from '../jobs/failures.ts';
import { clientsOf, readSome, readSomeWith } from '../jobs/find.ts';
import { findRecords, type Records } from '../jobs/records.ts';
import { sayTagHints } from '../jobs/tag-hints.ts';
import { formatTuple } from '../language/format.ts';
import { templateIn } from '../language/named-fields.ts';
import { shortened, type Tuple, table, tupleJson, tupleStates } from '../language/output.ts';
import { formatAge, parseTime } from '../terminal/durations-and-sizes.ts';
import { UsageError } from '../terminal/exit.ts';
import { say } from '../terminal/terminal.ts';
import { addChangeCommands } from './change-commands.ts';
import { addJob } from './job-story-command.ts';

interface Summary {
  readonly state: TupleState;
  readonly count: number;
  /** At most 1,000. */
  readonly tuples: readonly Tuple[];
  /** Whether the state has more tuples than these. */
  readonly isCut: boolean;
  /** When the oldest of these was written, in Unix ms. Infinity if there is none. */
  readonly oldestMs: number;
}

interface JobsOptions {
  readonly by?: 'reason';
  readonly since?: Date;
}

/** Maximum number of claims to list, of failed tuples, and of ending jobs. */
const listed = 20;

export function addJobsCommands(program: Command): void {
  const description = 'count matching tuples by state, and list claims and failures';
  clientCommand(program, 'jobs [template]', description, { hasSpace: true })
    .addOption(new Option('--by <what>', 'group the failed jobs instead').choices(['reason']))
    .option(
      '--since <time>',
      'with --by: only jobs that have failed since this time: today, 12h or 2026-03-01T09:00',
      parseTime,
    )
    .addHelpText(
      'after',
      `
States:
  ready    can be taken or claimed, unless an order or a limit holds it back (\`tuplet explain\`)
  claimed  a worker has claimed it
  waiting  waits for other tuples; \`tuplet job\` shows for which
  delayed  becomes ready later: written with a delay, asleep, or pausing before a retry
  dead     has failed too often or permanently; see \`tuplet redrive\`, \`cancel\` and \`delete\`
  handed   taken, but not yet acknowledged
  records  ready tuples with a unique key that are no jobs; without the observe right, they count as ready

Tuples that have failed are listed with the reason for their last failure, the dead ones first. ERRORS counts
the errors that workers reported. CRASHES counts the times a worker died, lost its connection or timed out. In a
space without an error limit (\`--max-errors 0\`), such as one for locks, a tuple whose worker
has crashed is ready again and not listed.

ENDING lists the jobs that are cancelled, late or expired, or have failed for good. They stay until a worker ends them.
Only up to 1,000 tuples of each state are checked.

CLIENT is the worker's name: by default, its host name and process id. With access control, users without
the observe right see the worker's session id instead. Users with the observe right but not the
read right see only the number of tuples in each state.

OLDEST is the time since the oldest tuple was written. If there are many tuples, only some of them
are checked: "3h+" means that there may be older ones.
${examples(
  'jobs',
  'jobs thumbnail',
  'jobs --by reason --since 12h    # numbers and ids in reasons are shown as #',
  'jobs -o json | jq .states.dead.count',
  'read --states dead --limit 10 -o json thumbnail    # with the last five reasons',
)}`,
    )
    .action(
      withClient(async (session, text: string | undefined, { by, since }: JobsOptions) => {
        if (by !== undefined) return showGroups(session, text, since);
        if (since !== undefined) throw new UsageError('--since needs --by reason');
        const { client, space, show } = session;
        const found = await jobs(client, space, text).catch(async (error: unknown) => {
          const isDenied = error instanceof TupletError && error.reason === 'PERMISSION_DENIED';
          const counts = isDenied && text === undefined && (await observed(client, space.name));
          if (!counts) throw error;
          return counts;
        });
        show(found.json, found.text);
        await sayTagHints(client, space.name, await templateIn(space, text ?? '...'));
      }),
    );
  addJob(program);
  addChangeCommands(program);
}

async function showGroups(
  { space, showRows }: Session,
  text: string | undefined,
  since: Date | undefined,
): Promise<void> {
  const { groups, isAll } = await failureGroups(space, await templateIn(space, text ?? '...'), {
    from: since?.getTime(),
  });
  showRows(
    groups,
    ({ newestMs, ...group }) => ({ ...group, newest: new Date(newestMs).toISOString() }),
    ['DEAD', 'RETRYING', 'TODAY', 'NEWEST', 'JOBS', 'REASON'],
    ({ dead, retrying, today, newestMs, tags, cause }) => [
      ...[String(dead), String(retrying), String(today), formatAge(Date.now() - newestMs)],
      ...[shortened(tags.join(', '), 30), cause],
    ],
  );
  if (!isAll) say('tuplet: there are more reasons; use a narrower template');
}

/** Returns what `tuplet jobs` prints for a template. Undefined: all tuples. */
export async function jobs(
  client: Client,
  space: Space,
  text: string | undefined,
): Promise<{ readonly json: object; readonly text: string }> {
  const template = text === undefined ? undefined : await templateIn(space, text);
  const records = await findRecords(client, space, template ?? [t.rest]);
  const summaries = await Promise.all(
    tupleStates.map((state) =>
      summarize(space, template, state, state === 'ready' ? records : { tags: [], count: 0 }),
    ),
  );
  const since = (tuple: Tuple): number => metaOf(tuple)?.job?.claimedAt?.toMilliseconds() ?? 0;
  const claimed = summaries.find(({ state }) => state === 'claimed')?.tuples ?? [];
  const [names, { maxErrors }] = await Promise.all([
    clientsOf(client, claimed),
    client.admin.describeSpace(space.name),
  ]);
  const claims = claimed
    .toSorted((one, other) => since(one) - since(other))
    .map((tuple) => ({ tuple, client: names.get(metaOf(tuple)?.job?.session ?? 0) }));
  const failed = await failedOf(space, template ?? [t.rest], summaries, maxErrors > 0);
  // Jobs with a unique key count as records until a worker has completed one.
  const keyed =
    records.count === 0 ? [] : (await readSome(space, template ?? [t.rest], 'ready')).tuples;
  const ending = keyed
    .filter(([tag]) => records.tags.includes(tag as string))
    .concat(summaries.flatMap(({ state, tuples }) => (state === 'dead' ? [] : tuples)))
    .filter((tuple) => metaOf(tuple)?.job?.ending !== undefined);
  const states = summaries.map(({ state, count, oldestMs }) => {
    const oldest = Number.isFinite(oldestMs) ? new Date(oldestMs).toISOString() : null;
    return [state, { count, oldest }] as const;
  });
  return {
    json: {
      states: Object.fromEntries(states),
      records: records.count,
      claims: claims.map(({ tuple, client: name }) => ({
        ...tupleJson(tuple),
        client: name ?? null,
      })),
      failed: failed.map(({ state, tuple }) => ({ state, ...tupleJson(tuple) })),
      ending: ending.map(tupleJson),
    },
    text: showJobs(summaries, records.count, claims, failed, ending),
  };
}

/** The matches in a state, without these records. */
async function summarize(
  space: Space,
  template: Template | undefined,
  state: TupleState,
  { tags, count: records }: Records,
): Promise<Summary> {
  const count = Math.max(0, (await space.count(template, { states: [state] })) - records);
  if (count === 0) return { state, count, tuples: [], isCut: false, oldestMs: Infinity };
  // Old records would otherwise fill the sample.
  const all = tags.length === 0 ? [t.rest] : [t.not(t.oneOf(...tags)), t.rest];
  const some = await readSome(space, template ?? all, state);
  const tuples = some.tuples.filter(([tag]) => !tags.includes(tag as string));
  const times = tuples.flatMap((tuple) => metaOf(tuple)?.writtenAt?.toMilliseconds() ?? []);
  const isCut = !some.isAll && count > tuples.length;
  return { state, count, tuples, isCut, oldestMs: Math.min(...times) };
}

/** Returns what a user sees that cannot read the tuples. Undefined: it cannot observe them either. */
async function observed(
  { admin }: Client,
  space: string,
): Promise<Awaited<ReturnType<typeof jobs>> | undefined> {
  const cluster = await admin.describeCluster({ withSpaces: true }).catch(() => undefined);
  const load = cluster?.spaces.find(({ name }) => name === space);
  if (cluster === undefined || load === undefined) return undefined;
  const tuples = { ...load, ready: load.ready + load.queued };
  const states = tupleStates.map(
    (state) => [state, { count: tuples[state], oldest: null }] as const,
  );
  const counts = states.map(([state, { count }]) => [state, String(count)]);
  const missing = notCounted(cluster, 'tuples');
  return {
    json: {
      states: Object.fromEntries(states),
      records: load.records,
      claims: null,
      failed: null,
      ending: null,
    },
    text: [
      table(['STATE', 'TUPLES'], [...counts, ...recordRows(load.records)]),
      ...(missing === undefined ? [] : [missing]),
      'to list claims and failures, you need the right to read',
    ].join('\n\n'),
  };
}

/**
 * The tuples that have failed and that no worker has now, the dead ones first. `countsCrashes`: false
 * in spaces without a limit for failures, because locks and permits survive any number of crashes.
 */
async function failedOf(
  space: Space,
  template: Template,
  summaries: readonly Summary[],
  countsCrashes: boolean,
): Promise<readonly { readonly state: TupleState; readonly tuple: Tuple }[]> {
  const crashReason = reasonText(serverReason('crashed'));
  const hasFailed = (tuple: Tuple): boolean => {
    const { failures = 0, job } = metaOf(tuple) ?? {};
    const isCrashed = job?.reasons.every((reason) => reason === crashReason) === true;
    return failures > 0 && (countsCrashes || !isCrashed);
  };
  const lists = (['dead', 'delayed', 'ready'] as const).map(async (state) => {
    const summary = summaries.find((each) => each.state === state);
    // Servers do not search a backlog for failures.
    const found =
      summary?.isCut && state !== 'ready'
        ? await readSomeWith(space, template, { states: [state], failed: true })
        : summary;
    return (found?.tuples ?? []).filter(hasFailed).map((tuple) => ({ state, tuple }));
  });
  return (await Promise.all(lists)).flat();
}

function showJobs(
  summaries: readonly Summary[],
  records: number,
  claims: readonly { readonly tuple: Tuple; readonly client: string | undefined }[],
  failed: Awaited<ReturnType<typeof failedOf>>,
  ending: readonly Tuple[],
): string {
  const ageOf = (ms: number): string => (Number.isFinite(ms) ? formatAge(Date.now() - ms) : '');
  const counts = summaries.map(({ state, count, isCut, oldestMs }) => [
    state,
    String(count),
    `${ageOf(oldestMs)}${isCut ? '+' : ''}`,
  ]);
  const parts = [table(['STATE', 'TUPLES', 'OLDEST'], [...counts, ...recordRows(records)])];
  if (claims.length > 0) {
    const rows = claims.slice(0, listed).map(({ tuple, client }) => {
      const { claimedAt, session } = metaOf(tuple)?.job ?? {};
      const owner = session === undefined ? 'unknown' : `session ${session}`;
      const age = ageOf(claimedAt?.toMilliseconds() ?? Number.NaN);
      return [age, shortened(client || owner), ...failureCells(tuple)];
    });
    const total = summaries.find(({ state }) => state === 'claimed')?.count ?? 0;
    const more = total > listed ? `\n${total - listed} more claims: use a narrower template` : '';
    parts.push(table(['CLAIMED FOR', 'CLIENT', ...failureHeads], rows) + more);
  }
  if (failed.length > 0) {
    const rows = failed.slice(0, listed).map(({ state, tuple }) => [state, ...failureCells(tuple)]);
    const more =
      failed.length > listed ? '\nthere are more failed tuples: use a narrower template' : '';
    const ready = summaries.find(({ state }) => state === 'ready');
    const note = ready?.isCut
      ? `\nof the ready tuples, only the oldest ${ready.tuples.length} were checked`
      : '';
    parts.push(table(['FAILED', ...failureHeads], rows) + (more || note));
  }
  if (ending.length > 0) {
    const rows = ending.slice(0, listed).map(endingCells);
    const more =
      ending.length > listed ? '\nthere are more ending jobs: use a narrower template' : '';
    parts.push(table(['ENDING', 'STATE', 'BEGUN STEPS', 'TUPLE', 'REASON'], rows) + more);
  }
  return parts.join('\n\n');
}

function endingCells(tuple: Tuple): readonly string[] {
  const { state = '', job } = metaOf(tuple) ?? {};
  const { cause = '', reason = '' } = job?.ending ?? {};
  const texts = [job?.begunSteps.join(', ') ?? '', formatTuple(tuple as Writable[]), reason];
  return [cause, state, ...texts.map((text) => shortened(text))];
}

function recordRows(count: number): readonly (readonly string[])[] {
  return count === 0 ? [] : [['records', String(count)]];
}

const failureHeads = ['ERRORS', 'CRASHES', 'TUPLE', 'LAST FAILURE'];

function failureCells(tuple: Tuple): readonly string[] {
  const { job } = metaOf(tuple) ?? {};
  return [
    String(job?.errors ?? ''),
    String(job?.crashes ?? ''),
    shortened(formatTuple(tuple as readonly Writable[])),
    shortened(
      job?.ending ? `${job.ending.cause}: ${job.ending.reason}` : (job?.reasons.at(-1) ?? ''),
    ),
  ];
}
