/** `tuplet redrive`, `cancel` and `delete`: change the jobs that match a template. */
import { metaOf, type Template, type TupleState } from '@tuplet/client';
import type { Command } from 'commander';
import { defined } from '../../base/defined.ts';
import { exitCodes } from '../../base/exit-codes.ts';
import {
  type ClientOptions,
  clientCommand,
  examples,
  run,
  type Session,
} from '../connection/client-command.ts';
import { testOf } from '../jobs/failures.ts';
import { type Action, changeEach, isCancellable, readAll, type Version } from '../jobs/find.ts';
import { rejectLoneTag, templateIn } from '../language/named-fields.ts';
import { tupleStates } from '../language/output.ts';
import { parseCount, parseDuration, parseTime } from '../terminal/durations-and-sizes.ts';
import { UsageError } from '../terminal/exit.ts';
import { agrees, say, unaskedMax } from '../terminal/terminal.ts';
import { parseValue } from './key-commands.ts';
import { statesOption } from './tuple-commands.ts';

interface ChangeOptions extends ClientOptions {
  readonly reason?: string;
  readonly failedWith?: string;
  readonly since?: Date;
  readonly states?: readonly TupleState[];
  readonly limit?: number;
  readonly delay?: number;
  readonly dryRun?: true;
  readonly yes?: true;
}

/** Tuples in the state `handed` cannot be selected, because a client already has them. */
const presentStates = tupleStates.filter((state) => state !== 'handed');
const retriedStates: readonly TupleState[] = ['dead', 'delayed'];

const reasonHelp = 'a message for workers and the history; it does not select tuples';
const filterHelp = '--failed-with and --since select only dead tuples, unless you add --states.';

export function addChangeCommands(program: Command): void {
  const redrive = 'retry dead tuples (dead letters), and those waiting for their next attempt';
  changeCommand(program, 'redrive', redrive)
    .addOption(statesOption([...retriedStates, 'waiting'], 'dead and delayed'))
    .option('--delay <duration>', 'retry them after this time, such as 5m', parseDuration)
    .addHelpText(
      'after',
      `
A tuple is dead after too many failures, or if its worker says that a retry would not help.
\`tuplet jobs --by reason\` groups the failed tuples.
${examples(
  'redrive thumbnail',
  "redrive pay --failed-with 'connection reset' --since today --dry-run",
  'redrive --limit 1 thumbnail       # only one of them',
  'redrive order --states waiting    # their handlers begin the waits again',
  "redrive --space mail '...'        # the whole space",
)}`,
    );
  changeCommand(program, 'cancel', 'end jobs, and let workers undo their steps')
    .addOption(statesOption(presentStates, 'all'))
    .option('--reason <text>', reasonHelp)
    .addHelpText(
      'after',
      `
A cancelled job can write no results, and its running handler is told to stop. It stays in the space until a worker
has run onDead for it. If the worker has no onDead, a job with steps is dead, and any other one is removed.
${filterHelp}
${examples(
  "cancel 'report,42' --reason 'the customer has left'",
  "cancel 'mail,ann@example.com,...' --dry-run",
  "cancel 'pay,...' --failed-with 'card declined' --since today",
)}`,
    );
  changeCommand(program, 'delete', 'remove tuples for good, even running jobs')
    .argument('[key]', 'remove only the tuple with this unique key; <template> is then its tag')
    .addOption(statesOption(presentStates, 'all'))
    .option('--reason <text>', reasonHelp)
    .addHelpText(
      'after',
      `
No code runs for a deleted job, so its steps are not undone. To let it clean up, use \`tuplet cancel\`.
${filterHelp}
${examples(
  "delete 'thumbnail,...' --states dead",
  "delete 'mail,ann@example.com,...' --dry-run",
  'delete user 42              # by its unique key',
  'delete stock berlin,apple   # a key of two fields',
)}`,
    );
}

async function deleteByKey(
  { space, show }: Session,
  [tag = '', key = '']: readonly string[],
  { states, reason, failedWith, since, limit, dryRun }: ChangeOptions,
): Promise<number> {
  if ((states ?? reason ?? failedWith ?? since ?? limit ?? dryRun) !== undefined)
    throw new UsageError(
      `with this option, pass a template instead of a key, such as '${tag},...'`,
    );
  const count = await space.delete(parseValue(tag) as string, parseValue(key));
  show({ count }, String(count));
  return count === 0 ? exitCodes.nothing : exitCodes.ok;
}

function changeCommand(program: Command, action: Action, description: string): Command {
  const command = clientCommand(program, `${action} <template>`, description, { hasSpace: true });
  return command
    .option('--failed-with <text>', 'only those whose last failure has this text in its reason')
    .option(
      '--since <time>',
      'only those that have failed since this time: today, 12h or 2026-03-01T09:00',
      parseTime,
    )
    .option('--limit <count>', 'at most this many (default: all)', parseCount(1))
    .option('--dry-run', 'only print how many tuples would change')
    .option('-y, --yes', `in a terminal, do not ask before changing more than ${unaskedMax} tuples`)
    .action((text: string) => {
      const { timeout = 0, ...options } = command.opts<ChangeOptions>();
      if (command.args.length > 1)
        return run({ ...options, timeout }, (session) =>
          deleteByKey(session, command.args, options),
        );
      return run(options, async (session) => {
        if (action !== 'redrive') rejectLoneTag(text);
        // The time limit applies to counting. Changing millions of jobs takes longer.
        const plan = await planOf(
          session,
          action,
          await templateIn(session.space, text),
          options,
          timeout,
        );
        const isAsked =
          !options.dryRun && !options.yes && process.stdin.isTTY && process.stderr.isTTY;
        const planned = options.dryRun || isAsked ? await plan.count() : 0;
        const what = `${action} ${planned} tuples in ${session.space.name}`;
        const note = options.reason ? ' (--reason does not select)' : '';
        const needsAnswer = isAsked && planned > unaskedMax;
        if (needsAnswer && !(await agrees(`${what}${note}?`))) {
          say('tuplet: nothing was changed');
          return exitCodes.failed;
        }
        const count = options.dryRun
          ? planned
          : await plan.change(needsAnswer ? planned : undefined);
        session.show({ count }, String(count));
        if (action === 'cancel' && count > 0 && !options.dryRun)
          say(
            'tuplet: a worker will end each cancelled job; `tuplet jobs` lists those that are left',
          );
        return count === 0 ? exitCodes.nothing : exitCodes.ok;
      });
    });
}

/** Both functions return the number of tuples. */
interface Plan {
  count(): Promise<number>;
  /** `agreed`: the number in the question. More tuples can match by the time of the answer. */
  change(agreed: number | undefined): Promise<number>;
}

async function planOf(
  { space }: Session,
  action: Action,
  template: Template,
  options: ChangeOptions,
  timeoutMs: number,
): Promise<Plan> {
  const failed = action === 'redrive';
  const test = testOf({ reason: options.failedWith, from: options.since?.getTime() });
  const usual = failed ? retriedStates : test === undefined ? presentStates : (['dead'] as const);
  const { states = usual, limit = Number.POSITIVE_INFINITY, reason } = options;
  // Waiting jobs have not failed, so the server cannot select them together with those that have.
  const hasWaits = failed && states.includes('waiting');
  const retry = defined({ retryInMs: options.delay });
  const told = defined({ reason });
  const find = async (most: number, among?: ReadonlySet<number>): Promise<Version[]> => {
    const found: Version[] = [];
    for await (const tuple of readAll(space, template, states, failed && !hasWaits)) {
      const { id = 0, revision = 0, state = 'dead', failures, job } = metaOf(tuple) ?? {};
      if (hasWaits && failures === 0 && state !== 'waiting') continue;
      if (action === 'cancel' && !isCancellable(job)) continue;
      if (among?.has(id) === false || test?.(tuple) === false) continue;
      if (found.push({ id, revision, state }) === most) break;
    }
    return found;
  };
  const each = (found: Version[]): Promise<number> =>
    changeEach(space, action, found, { ...retry, ...told });
  if (test !== undefined) {
    const counted = await find(limit);
    return {
      count: async () => counted.length,
      change: async (agreed) => {
        // During the question, another user may have retried some, and a change by id ignores the state.
        const left =
          agreed === undefined ? counted : await find(limit, new Set(counted.map(({ id }) => id)));
        return each(left);
      },
    };
  }
  const count = async (): Promise<number> =>
    hasWaits
      ? (await find(limit)).length
      : Math.min(limit, await space.count(template, { timeoutMs, states, failed }));
  return {
    count,
    change: async (agreed) => {
      // Only the call with a template also reaches the jobs that move meanwhile.
      const most = agreed !== undefined && (await count()) > agreed ? agreed : options.limit;
      if (most !== undefined) return each(await find(most));
      if (failed) return space.jobs.redrive(template, { states, ...retry });
      return space[action](template, defined({ states: options.states, reason }));
    },
  };
}
