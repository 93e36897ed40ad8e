/** `tuplet redrive` and `cancel`: retry and delete jobs. */
import { metaOf, type Template, type TupleState } from '@tuplet/client';
import { type Command, Option } from 'commander';
import {
  type ClientOptions,
  clientCommand,
  examples,
  run,
  type Session,
} from '../client-command.ts';
import { defined } from '../defined.ts';
import { parseCount, parseDuration, parseTime } from '../duration.ts';
import { exitCodes, UsageError } from '../exit.ts';
import { testOf } from '../jobs/failures.ts';
import { changeEach, readAll, type Version } from '../jobs/find.ts';
import { templateIn } from '../language/named.ts';
import { tupleStates } from '../output.ts';
import { agrees, say, unaskedMax } from '../terminal.ts';
import { statesOption } from './tuple-commands.ts';

interface ChangeOptions extends ClientOptions {
  readonly reason?: string;
  readonly failedWith?: string;
  readonly since?: Date;
  readonly states?: readonly TupleState[];
  readonly limit?: number;
  readonly delay?: number;
  readonly stop?: true;
  readonly dryRun?: true;
  readonly yes?: true;
}

type Action = 'redrive' | 'cancel';

/** Tuples in the state `handed` cannot be cancelled, because a client already has them. */
const cancelledStates = tupleStates.filter((state) => state !== 'handed');
const retriedStates: readonly TupleState[] = ['dead', 'delayed'];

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
  "redrive 'thumbnail,...'",
  "redrive 'pay,...' --failed-with 'connection reset' --since today --dry-run",
  "redrive --limit 1 'thumbnail,...'       # only one of them",
  "redrive 'order,...' --states waiting    # their handlers begin the waits again",
  "redrive --space mail '...'              # the whole space",
)}`,
    );
  changeCommand(program, 'cancel', 'delete tuples, even running jobs; this cannot be undone')
    .addOption(statesOption(cancelledStates, 'all'))
    .option('--reason <text>', 'a message for workers and the history; it does not select tuples')
    .addOption(
      new Option('--stop', 'stop the jobs instead, so that workers can undo their steps').conflicts(
        ['limit', 'states', 'failedWith', 'since'],
      ),
    )
    .addHelpText(
      'after',
      `
Also deletes tuples that are delayed, waiting or dead, and those that workers have claimed. The workers
are told to stop, and cannot write results. --failed-with and --since select only dead tuples, unless you add --states.
${examples(
  "cancel 'thumbnail,cat.png,...'",
  "cancel 'mail,ann@example.com,...' --dry-run",
  "cancel 'thumbnail,...' --states dead",
  "cancel 'pay,...' --failed-with 'card declined' --since today",
  "cancel 'report,42' --reason 'the customer has left'",
  "cancel 'order,42,...' --stop    # its worker runs onDead; without one, the job is dead",
)}`,
    );
}

function changeCommand(program: Command, action: Action, description: string): Command {
  return clientCommand(program, `${action} <template>`, description, { hasSpace: true })
    .option('--failed-with <text>', 'only those whose last failure has this text in its reason')
    .option(
      '--since <time>',
      'only those that have failed since this time: today, 12h or 2026-03-01T09:00',
      parseTime,
    )
    .option('--limit <count>', 'at most this many (default: all)', parseCount(1))
    .option('--dry-run', 'only print how many tuples would change')
    .option('-y, --yes', `in a terminal, do not ask before changing more than ${unaskedMax} tuples`)
    .action((text: string, { timeout = 0, ...options }: ChangeOptions) =>
      run(options, async (session) => {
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
        const what = `${options.stop ? 'stop' : action} ${planned} tuples in ${session.space.name}`;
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
        return count === 0 ? exitCodes.nothing : exitCodes.ok;
      }),
    );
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
  const usual = failed ? retriedStates : test === undefined ? cancelledStates : (['dead'] as const);
  const { states = usual, limit = Number.POSITIVE_INFINITY, reason } = options;
  // Waiting jobs have not failed, so the server cannot select them together with those that have.
  const hasWaits = failed && states.includes('waiting');
  const retry = defined({ retryInMs: options.delay });
  const told = defined({ reason });
  const find = async (most: number, among?: ReadonlySet<number>): Promise<Version[]> => {
    const found: Version[] = [];
    for await (const tuple of readAll(space, template, states, failed && !hasWaits)) {
      const { id = 0, revision = 0, state = 'dead', failures } = metaOf(tuple) ?? {};
      if (hasWaits && failures === 0 && state !== 'waiting') continue;
      if (among?.has(id) === false || test?.(tuple) === false) continue;
      if (found.push({ id, revision, state }) === most) break;
    }
    return found;
  };
  const each = (found: Version[]): Promise<number> =>
    changeEach(space, failed ? 'redrive' : 'cancel', found, { ...retry, ...told });
  if (test !== undefined) {
    const counted = await find(limit);
    return {
      count: async () => counted.length,
      change: async (agreed) => {
        // During the question, another user may have retried some, and a cancel ignores the state.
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
      if (options.stop) {
        // A stop has no maximum.
        const now = agreed === undefined ? 0 : await count();
        if (now > (agreed ?? 0))
          throw new UsageError(
            `${now} tuples match now, so nothing was stopped; repeat the command, or add --yes`,
          );
        return space.cancel(template, { reason: reason ?? '' });
      }
      // Only the call with a template also reaches the jobs that move meanwhile.
      const most = agreed !== undefined && (await count()) > agreed ? agreed : options.limit;
      if (most !== undefined) return each(await find(most));
      if (failed) return space.jobs.redrive(template, { states, ...retry });
      return space.delete(template, { states, ...told });
    },
  };
}
