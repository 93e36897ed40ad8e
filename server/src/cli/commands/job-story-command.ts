/** `tuplet job`: tells the story of one job. */
import {
  type Client,
  type FinishedJob,
  metaOf,
  type Space,
  type Template,
  t,
  type Writable,
} from '@tuplet/client';
import { templateBytes } from '@tuplet/client/internal';
import { durationMsMax } from '@tuplet/proto';
import type { Command } from 'commander';
import { exitCodes } from '../../base/exit-codes.ts';
import { clientCommand, examples, type Session, withClient } from '../connection/client-command.ts';
import { keyTemplate } from '../jobs/by-key.ts';
import { clientsOf, ifDenied, readById, readSomeWith, writtenMsOf } from '../jobs/find.ts';
import { idleWorkers, kindsOf } from '../jobs/kinds.ts';
import { endingText, finishedSteps, inputText, resultText } from '../jobs/progress.ts';
import { type AnyEvent, atMsOf, endKinds, recentEvents } from '../jobs/recent-events.ts';
import { sayTagHints } from '../jobs/tag-hints.ts';
import { placeOf } from '../jobs/wait-queues.ts';
import { waitText } from '../jobs/wait-text.ts';
import { type Cause, causeOfWait } from '../jobs/why-jobs-wait.ts';
import { formatTuple, formatValue } from '../language/format.ts';
import { formatTemplate } from '../language/format-template.ts';
import {
  instant,
  shortened,
  type Tuple,
  table,
  tupleJson,
  tupleStates,
} from '../language/output.ts';
import { quoted } from '../language/shell-quote.ts';
import { ageText } from '../terminal/durations-and-sizes.ts';
import { UsageError } from '../terminal/exit.ts';
import { say } from '../terminal/terminal.ts';
import { finishedJson, finishedStory } from './history-command.ts';
import { parseValue } from './key-commands.ts';

/** Maximum number of jobs to show for a key. */
const storiesMax = 5;

export function addJob(program: Command): void {
  clientCommand(program, 'job', 'show why a job is waiting, or how it ended', { hasSpace: true })
    .argument('<id|tag>', 'the id of its tuple, or its tag')
    .argument('[key]', 'its key; if the tag has no key, the first fields after the tag')
    .addHelpText(
      'after',
      `
With a key, shows up to ${storiesMax} jobs: those in the space, or else the last finished ones.

\`tuplet write\` prints the id of a new job, and \`tuplet read -o json\` the ids of matches. A space without a
history (--keep-done) forgets a finished job after 10 minutes, or sooner if it is busy.
${examples(
  'job order 17',
  'job stock berlin,apple    # a key of two fields',
  'job --space mail 17592186044417 -o json',
)}`,
    )
    .action(
      withClient(async (session, first: string, key: string | undefined) => {
        if (key !== undefined) return showByKey(session, first, key);
        if (/^[1-9]\d*$/.test(first) && Number.isSafeInteger(Number(first)))
          return showJobs(session, { ids: [Number(first)], isAll: true }, first, 'the id');
        throw new UsageError(
          `expected an id, or a tag and a key, got ${first}; for all jobs with a tag, use \`tuplet jobs TAG\``,
        );
      }),
    );
}

/** `isAll`: the search has not timed out. */
interface Found {
  readonly ids: readonly number[];
  readonly isAll: boolean;
}

async function showByKey(session: Session, tag: string, key: string): Promise<number> {
  const { client, space } = session;
  const template = await keyTemplate(space, parseValue(tag), parseValue(key));
  const text = formatTemplate(templateBytes(template));
  const found = await findJobs(client, space, template);
  const code = await showJobs(session, found, text, 'the key');
  if (found.ids.length > storiesMax)
    say(
      `tuplet: more jobs have this key; pass ${quoted(text)} to \`tuplet read --all\` or \`history\``,
    );
  if (code === exitCodes.nothing) await sayTagHints(client, space.name, template);
  return code;
}

/** The matches in the space. If there are none, the finished ones, newest first. */
async function findJobs(client: Client, space: Space, template: Template): Promise<Found> {
  const limit = storiesMax + 1;
  const { tuples } = await readSomeWith(space, template, { states: tupleStates, limit });
  const ids = tuples.map((tuple) => metaOf(tuple)?.id ?? 0);
  if (ids.length === 0 && (await hasHistory(client, space)))
    for await (const { id } of space.jobs.history(template, { limit })) ids.push(id);
  if (ids.length > 0) return { ids, isAll: true };
  const ended = recentEvents(space, template, { kinds: endKinds, test: () => true });
  const { events, isAll } = await ended.catch(ifDenied({ events: [], isAll: true }));
  return { ids: events.map(({ tuple }) => metaOf(tuple)?.id ?? 0).reverse(), isAll };
}

/** Returns the exit code. If there is no job, the message has its `name` and asks to check `what`. */
async function showJobs(
  { client, space, show }: Session,
  { ids, isAll }: Found,
  name: string,
  what: string,
): Promise<number> {
  const shown = [...new Set(ids)].slice(0, storiesMax);
  const answers = await Promise.all(shown.map((id) => storyOf(client, space, id)));
  const stories = answers.filter((each) => typeof each === 'object');
  for (const [at, { json, text }] of stories.entries()) show(json, at > 0 ? `\n${text}` : text);
  if (stories.length > 0) return exitCodes.ok;
  if (!isAll || answers.includes('unknown')) {
    say(
      `tuplet: job ${name} is not in space ${space.name} now, and the search for its end timed out; check ${what} and --space, or try again`,
    );
    return exitCodes.unavailable;
  }
  say(`tuplet: no job ${name} in space ${space.name}; check ${what} and --space`);
  return exitCodes.nothing;
}

/**
 * Returns what `tuplet job` prints. Undefined if the job is gone, and so are its events. `unknown` if
 * it is gone, and the search for its events timed out.
 */
export async function storyOf(
  client: Client,
  space: Space,
  id: number,
): Promise<{ readonly json: object; readonly text: string } | 'unknown' | undefined> {
  const live = await readById(space, id);
  const finished = live === undefined ? await finishedJob(client, space, id) : undefined;
  if (finished !== undefined)
    return { json: finishedJson(finished), text: finishedStory(finished) };
  const template = live === undefined ? [t.rest] : [live[0] as Writable, t.rest];
  const test = ({ tuple }: AnyEvent): boolean => metaOf(tuple)?.id === id;
  const { events, isAll } = await recentEvents(space, template, { test }).catch(
    ifDenied({ events: [], isAll: true }),
  );
  const hasEnd = endKinds.some((kind) => kind === events.at(-1)?.kind);
  if (live === undefined && !hasEnd && !isAll) return 'unknown';
  const tuple = live ?? events.at(-1)?.tuple;
  if (tuple === undefined) return undefined;
  const status = live === undefined ? endText(events) : await statusOf(client, space, live);
  const job = metaOf(live)?.job;
  const { reasons = [], begunSteps = [] } = job ?? {};
  const [steps, input] = [finishedSteps(job), inputText(job)];
  const parts = [
    `${formatTuple(tuple as Writable[])}  (id ${id})\n${status}`,
    input !== undefined && `this run began with ${input}`,
    reasons.length > 0 &&
      table(
        ['LAST FAILURES'],
        reasons.map((reason) => [shortened(reason, 200)]),
      ),
    steps.length > 0 &&
      table(
        ['FINISHED STEP', 'RESULT'],
        steps.map(({ name, result }) => [name, shortened(resultText(result))]),
      ),
    begunSteps.length > 0 &&
      table(
        ['BEGUN STEP'],
        begunSteps.map((name) => [name]),
      ),
    events.length > 0 &&
      table(
        ['TIME', 'EVENT', 'REASON'],
        events.map(({ at, kind, reason = '' }) => [instant(at) ?? '', kind, shortened(reason)]),
      ),
  ];
  return {
    json: {
      ...tupleJson(tuple),
      ...(live === undefined && { state: 'gone' }),
      status,
      events: events.map(({ at, kind, reason }) => ({ at: instant(at), kind, reason })),
    },
    text: parts.filter(Boolean).join('\n\n'),
  };
}

/** Undefined if the space has no history, or the job is not in it. */
async function finishedJob(
  client: Client,
  space: Space,
  id: number,
): Promise<FinishedJob | undefined> {
  if (!(await hasHistory(client, space))) return undefined;
  for await (const job of space.jobs.history(undefined, { id, limit: 1 })) return job;
  return undefined;
}

async function hasHistory({ admin }: Client, space: Space): Promise<boolean> {
  return (await admin.describeSpace(space.name)).keepDone !== undefined;
}

function endText(events: readonly AnyEvent[]): string {
  const last = events.at(-1) as AnyEvent;
  return `${last.kind} ${ageText(Date.now() - atMsOf(last))} ago`;
}

/** Says what a job that is still in its space waits for. */
export async function statusOf(client: Client, space: Space, tuple: Tuple): Promise<string> {
  const { state, job } = metaOf(tuple) ?? {};
  if (job?.ending === undefined) return stateText(client, space, tuple);
  const next = job.canEnd ? 'a worker with onDead' : 'a worker';
  const text =
    state === 'ready'
      ? `ready, waits for ${next} to end it`
      : await stateText(client, space, tuple);
  return `${endingText(job.ending, state === 'dead')}\n${text}`;
}

async function stateText(client: Client, space: Space, tuple: Tuple): Promise<string> {
  const { id = 0, state = 'ready', job } = metaOf(tuple) ?? {};
  const since = (ms: number): string => ageText(Date.now() - ms);
  const reason = job?.reasons.at(-1);
  switch (state) {
    case 'ready': {
      const cause = await causeFor(client, space, tuple);
      const head = `ready, written ${since(writtenMsOf(tuple))} ago`;
      return cause === undefined ? head : `${head}\n${causeText(tuple, cause)}`;
    }
    case 'claimed': {
      const name = (await clientsOf(client, [tuple])).get(job?.session ?? 0) || 'a worker';
      return `claimed by ${name} ${since(job?.claimedAt?.toMilliseconds() ?? 0)} ago`;
    }
    case 'waiting':
    case 'delayed': {
      const leftMs = (job?.due?.toMilliseconds() ?? 0) - Date.now();
      const left = ageText(leftMs);
      // No program can ask for such a delay.
      if (leftMs > 2 * durationMsMax && job?.wait === undefined)
        return 'waits for room; `tuplet cluster status` names the limit to raise';
      if (job?.wait !== undefined) {
        const end = state === 'waiting' ? `, and times out in ${left}` : `, for ${left} more`;
        const text = waitText(job.wait) + (job.due === undefined ? '' : end);
        const place = state === 'waiting' ? await placeOf(space, id) : undefined;
        return place === undefined ? text : `${text}\n${place.text}`;
      }
      return reason === undefined
        ? `delayed for ${left} more`
        : `failed, next attempt in ${left}: ${reason}`;
    }
    case 'dead':
      return `dead: ${reason ?? ''}`;
    case 'handed':
      return 'taken, but not yet acknowledged';
  }
}

/** Why a ready tuple waits. Undefined for a record, and if the user cannot see the workers. */
export async function causeFor(
  client: Client,
  space: Space,
  tuple: Tuple,
): Promise<Cause | undefined> {
  const asked = client.admin.describeCluster({ withSpaces: true, withWaiting: true });
  const cluster = await asked.catch(ifDenied(undefined));
  if (!cluster?.spaces.some(({ name }) => name === space.name)) return undefined;
  const kinds = kindsOf(undefined, { cluster, atMs: 0 });
  const kind = kinds.find((each) => each.space === space.name && each.tag === tuple[0]);
  if (kind?.role === 'record') return undefined;
  return causeOfWait(client, { space: space.name, tuple }, idleWorkers(cluster), kind);
}

/** The cause, and the job above the template of the nearest worker. */
export function causeText(tuple: Tuple, { text, nearest }: Cause): string {
  if (nearest === undefined) return text;
  const fields = (tuple as Writable[]).map((value) => shortened(formatValue(value), 30));
  const heads = Array.from(
    fields.length < nearest.fields.length ? nearest.fields : fields,
    (_, at) => fields[at] ?? '',
  );
  return `${text}\n${table(['  job', ...heads], [['  worker', ...nearest.fields]])}`;
}
