/** `tuplet schedule`: creates, lists, pauses, resumes, removes and runs schedules. */
import {
  metaOf,
  type Pattern,
  type Schedule,
  type Space,
  type Value,
  type Writable,
} from '@tuplet/client';
import type { When } from '@tuplet/client/internal';
import { timerMsMax } from '@tuplet/proto';
import { type Command, Option } from 'commander';
import { defined } from '../../base/defined.ts';
import { exitCodes } from '../../base/exit-codes.ts';
import {
  type ClientOptions,
  clientCommand,
  examples,
  run,
  type Session,
  withClient,
} from '../connection/client-command.ts';
import { readSome } from '../jobs/find.ts';
import { type AnyEvent, endKinds } from '../jobs/recent-events.ts';
import { scheduleChanges, whenText } from '../jobs/schedules.ts';
import { formatTuple } from '../language/format.ts';
import { tupleIn } from '../language/named-fields.ts';
import { instant, shortened, tupleStates } from '../language/output.ts';
import { valueToJson } from '../language/value-json.ts';
import { parseDuration } from '../terminal/durations-and-sizes.ts';
import { say } from '../terminal/terminal.ts';
import { statusOf } from './job-story-command.ts';

export function addScheduleCommands(program: Command): void {
  const schedule = program
    .command('schedule')
    .description('manage schedules, which write tuples at set times');
  addCreate(schedule);
  clientCommand(schedule, 'list', 'list the schedules of a space', { hasSpace: true })
    .addHelpText('after', examples('schedule list', 'schedule list --space jobs -o json'))
    .action(
      withClient(async ({ space, showRows }) => {
        const heads = ['NAME', 'WHEN', 'TIME ZONE', 'NEXT RUN', 'TUPLE'];
        showRows(await space.schedules.list(), jsonOf, heads, (one) => [
          ...[one.name, whenText(one.when), typeof one.when === 'string' ? one.timeZone : ''],
          ...[
            instant(one.next) ?? (one.error === undefined ? 'paused' : `stopped: ${one.error}`),
            shortened(formatTuple(one.tuple as Writable[])),
          ],
        ]);
      }),
    );
  addChange(schedule, 'pause', 'stop a schedule until you resume it');
  addChange(schedule, 'resume', 'continue a paused schedule');
  addChange(schedule, 'remove', 'remove a schedule');
  addRun(schedule);
}

function addRun(schedule: Command): void {
  const description = 'run a schedule now, and show the outcome of its job';
  clientCommand(schedule, 'run <name>', description, { hasSpace: true, hasOutput: false })
    .addOption(
      new Option('--wait <duration>', 'how long to wait for the job to finish')
        .argParser(parseDuration)
        .default(3_000, '3s'),
    )
    .addHelpText(
      'after',
      `
Exits with 1 if the job is dead, cancelled or deleted. If it does not finish in time, shows what it is waiting for.
${examples('schedule run sales', 'schedule run backup --wait 10m')}`,
    )
    .action((name: string, options: ClientOptions & { readonly wait: number }) =>
      run(
        { ...options, timeout: (options.timeout ?? Number.POSITIVE_INFINITY) + options.wait },
        async (session) => {
          const known = await scheduleCalled(session.space, name);
          return known === undefined ? exitCodes.nothing : runNow(session, known, options.wait);
        },
      ),
    );
}

async function runNow(
  { client, space, print }: Session,
  { tuple }: Schedule,
  waitMs: number,
): Promise<number> {
  const late = new AbortController();
  await using ends = space.notify(tuple as Pattern, {
    kinds: [...endKinds, 'dead'],
    signal: late.signal,
  });
  // The user may have no right to notify.
  const isFollowed = await ends.ready.then(
    () => true,
    () => false,
  );
  const beganMs = performance.now();
  const { id } = await space.write(tuple as Writable[]);
  print(`written ${id}`);
  if (!isFollowed || waitMs === 0) return exitCodes.ok;
  const timer = setTimeout(() => late.abort(), Math.min(waitMs, timerMsMax));
  try {
    for await (const { kind, tuple: ended, reason } of ends as AsyncIterable<AnyEvent>) {
      if (metaOf(ended)?.id !== id) continue;
      const tookMs = Math.round(performance.now() - beganMs);
      print(`${kind} after ${tookMs} ms${reason === undefined ? '' : `: ${reason}`}`);
      return kind === 'completed' || kind === 'taken' ? exitCodes.ok : exitCodes.failed;
    }
  } catch (error) {
    if (!late.signal.aborted) throw error;
  } finally {
    clearTimeout(timer);
  }
  const { tuples } = await readSome(space, tuple as Pattern, ...tupleStates);
  const job = tuples.find((each) => metaOf(each)?.id === id);
  if (job !== undefined) print(await statusOf(client, space, job));
  say(`tuplet: to see it later, run \`tuplet job --space ${space.name} ${id}\``);
  return exitCodes.ok;
}

/** Says so if there is none. */
async function scheduleCalled(space: Space, name: string): Promise<Schedule | undefined> {
  const known = (await space.schedules.list()).find((each) => each.name === name);
  if (known === undefined)
    say(`tuplet: no schedule has the name ${name}; see \`tuplet schedule list\``);
  return known;
}

function addCreate(schedule: Command): void {
  const description = 'create a schedule, or replace the one with this name';
  clientCommand(schedule, 'create <name> <when> <tuple>', description, { hasSpace: true })
    .option('--time-zone <zone>', 'time zone of the cron expression (default: UTC)')
    .addHelpText(
      'after',
      `
WHEN is a cron expression (minute, hour, day, month, weekday) or an interval such as 5m. The servers write
the tuple at these times. After an outage, they write it once. They skip a run while the last tuple is
unfinished.
${examples(
  "schedule create sales '0 9 * * 1' report,sales --time-zone Europe/Berlin",
  'schedule create poll 5m poll,mail',
)}`,
    )
    .action(
      withClient(
        async (
          { space, show },
          name: string,
          when: string,
          tuple: string,
          { timeZone }: { readonly timeZone?: string },
        ) => {
          const next = await space.schedules.set(
            name,
            parseWhen(when),
            await tupleIn(space, tuple),
            defined({ timeZone }),
          );
          const time = instant(next);
          const text = time === null ? `${name} is paused` : `${name} runs next at ${time}`;
          show({ name, next: time }, text);
        },
      ),
    );
}

function addChange(
  schedule: Command,
  name: keyof typeof scheduleChanges,
  description: string,
): void {
  clientCommand(schedule, `${name} <name>`, description, { hasSpace: true, hasOutput: false })
    .addHelpText('after', examples(`schedule ${name} sales`))
    .action(
      withClient(async ({ space, print }, wanted: string) => {
        const known = await scheduleCalled(space, wanted);
        if (known === undefined) return exitCodes.nothing;
        print(await scheduleChanges[name](space, known));
        return exitCodes.ok;
      }),
    );
}

/** An interval such as `5m`, or a cron expression, which the server checks. */
function parseWhen(text: string): When {
  return /^[\d.]+[a-z]+$/.test(text) ? { every: parseDuration(text) } : text;
}

function jsonOf({ when, tuple, next, ...others }: Schedule): object {
  const every = typeof when === 'string' ? undefined : when.every;
  return {
    ...others,
    ...(every === undefined ? { cron: when } : { everyMs: every }),
    tuple: (tuple as Value[]).map(valueToJson),
    next: instant(next),
  };
}
