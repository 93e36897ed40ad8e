/** `tuplet write`, `read`, `take`, `count`, `sum`, `min` and `max`: work with tuples on the command line. */
import { metaOf, type Template, type TupleState, type Writable } from '@tuplet/client';
import type { Field, OrderOptions } from '@tuplet/client/internal';
import { manyMax } from '@tuplet/proto';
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
import { parseField } from '../language/definitions.ts';
import { formatValue } from '../language/format.ts';
import { kindNames } from '../language/matcher.ts';
import { positionIn, templateIn, tupleIn } from '../language/named-fields.ts';
import { instant, showTuple, type Tuple, tupleStates } from '../language/output.ts';
import { valueToJson } from '../language/value-json.ts';
import {
  parseCount,
  parseDuration,
  parseLimit,
  parseNames,
} from '../terminal/durations-and-sizes.ts';
import { explain, UsageError } from '../terminal/exit.ts';
import { printed, say } from '../terminal/terminal.ts';

/** In ms. */
interface WriteTimes {
  readonly lease?: number;
  readonly delay?: number;
}

interface FindOptions extends ClientOptions, OrderOptions {
  readonly wait?: number | true;
  readonly limit?: number;
  readonly all?: true;
  readonly states?: readonly TupleState[];
}

const languageHelp = `
Tuples:     job,42,"two words",2.5,true,null,0x00ff,@2026-01-31T12:00:00Z,[1,[2]],{k: v}
Templates:  * any   ?int a kind   >=2 <5 1..9 ranges   ^pre prefix   a|b one of   !x not
            ... more fields may follow   [..] {k: ..} inside lists and records   ; or else
            []?int a list of ints   contains[a,b] a list with a and b
            ...null like ..., but missing fields count as null
Tags:       job   all tuples with this tag, like job,...   job,   those with no other field
            (to remove all matches, you must write job,...)
Names:      seat,id:1,price:30,state:free   seat,price:<50   (see \`tuplet define --fields\`)
Kinds:      ${kindNames.join(', ')};
            640.0 is a float: ?int does not match it. ?float and ?number match both 640.0 and 640`;

export function addTupleCommands(program: Command): void {
  addWrite(program);
  addFind(program, 'read', 'print a matching tuple, or any tuple, without removing it')
    .addOption(statesOption())
    .addOption(
      new Option('-a, --all', 'print all matching tuples, without a limit').conflicts([
        'limit',
        'wait',
        'orderBy',
        'descending',
      ]),
    );
  addFind(program, 'take', 'remove a matching tuple and print it');
  addCount(program);
  addSum(program);
}

function addWrite(program: Command): void {
  clientCommand(program, 'write <tuple...>', 'write tuples, one per argument', { hasSpace: true })
    .option(
      '--lease <duration>',
      'delete the tuples after this time, such as 30s (default: never)',
      parseLimit,
    )
    .option(
      '--delay <duration>',
      'the tuples cannot be taken for this time, such as 5m',
      parseDuration,
    )
    .addHelpText(
      'after',
      examples(
        `write 'job,42,"two words",2.5,true,null'`,
        "write --lease 5m 'lock,printer' 'lock,scanner'",
        "write --delay 1h 'reminder,ann'",
      ),
    )
    .addHelpText('after', languageHelp)
    .action(
      withClient(async ({ space, show }, texts: string[], { lease, delay }: WriteTimes) => {
        const tuples = await Promise.all(texts.map((text) => tupleIn(space, text)));
        rejectSplit(texts, tuples);
        const times = defined({ leaseMs: lease, delayMs: delay });
        for (const tuple of tuples) {
          const { id, revision, leaseEnd } = await space.write(tuple, times);
          show({ id, revision, leaseEnd: instant(leaseEnd) }, `written ${id}`);
        }
      }),
    );
}

/** Rejects `write job 1`, which probably means the tuple `job,1`. */
function rejectSplit(texts: readonly string[], tuples: readonly Tuple[]): void {
  const single = tuples.findIndex(({ length }) => length === 1);
  if (texts.length === 1 || single < 0) return;
  const example = `'${texts.join(',').replaceAll("'", "'\\''")}'`;
  throw new UsageError(
    `${texts[single]} has only one field: separate the fields of a tuple with commas:\n  tuplet write ${example}\nTo write tuples of one field, use one command for each.`,
  );
}

function addFind(program: Command, name: 'read' | 'take', description: string): Command {
  // `take` needs a template, so that it never removes just any tuple.
  const usage = name === 'read' ? 'read [template]' : 'take <template>';
  const command = clientCommand(program, usage, description, {
    hasSpace: true,
    limit: 'give up after this time, in addition to --wait',
  });
  return addOrderOptions(command)
    .option(
      '-w, --wait [duration]',
      'wait for a match; indefinitely if no duration is given',
      parseDuration,
    )
    .option(
      '-n, --limit <count>',
      'return up to this many tuples, 1 to 1,000',
      parseCount(1, manyMax),
    )
    .addHelpText(
      'after',
      examples(
        `${name} 'job,?int,*,>=2,^pre,a|b'`,
        `${name} --wait 5s job`,
        `${name} player --order-by 2 --descending --limit 10`,
      ),
    )
    .addHelpText('after', languageHelp)
    .action((text = '...', { timeout = 0, ...options }: FindOptions) => {
      const { limit, states, descending } = options;
      const waitMs = options.wait === true ? Number.POSITIVE_INFINITY : (options.wait ?? 0);
      return run({ ...options, timeout: waitMs + timeout }, async (session) => {
        const { space, signal, format } = session;
        const template = await templateIn(space, text);
        if (options.all) return await printAll(session, template, states);
        const orderBy = options.orderBy && (await positionIn(space, template, options.orderBy));
        const calls = { waitMs, signal, ...defined({ states, orderBy, descending }) };
        const many = await space[`${name}Many`](template, { ...calls, limit: limit ?? 1 });
        const found = many as readonly Tuple[];
        if (found.length === 0) return exitCodes.nothing;
        if (name === 'take') return await printTaken(found, session);
        for (const tuple of found) session.print(showTuple(tuple, format));
        return exitCodes.ok;
      });
    });
}

export function addOrderOptions(command: Command): Command {
  const description = 'sort by this field, such as price, 2 or 4.age (default: the oldest first)';
  return command
    .option('--order-by <field>', description, parseField)
    .option('--descending', 'with --order-by: begin with the highest value');
}

/** Prints tuples as fast as the output accepts them. Returns the exit code. */
async function printAll(
  { space, signal, format, progress }: Session,
  template: Template,
  states: readonly TupleState[] | undefined,
): Promise<number> {
  let code: number = exitCodes.nothing;
  for await (const tuple of space.readEach(template, { signal, ...defined({ states }) })) {
    code = exitCodes.ok;
    await printed(showTuple(tuple as Tuple, format));
    progress();
  }
  return code;
}

/**
 * Prints taken tuples and returns the exit code. They are already removed from the space, so a
 * tuple that cannot be printed is written back as a new one.
 */
async function printTaken(
  tuples: readonly Tuple[],
  { space, format }: Pick<Session, 'space' | 'format'>,
): Promise<number> {
  const codes = tuples.map(async (tuple) => {
    const line = showTuple(tuple, format);
    if (await printed(line)) return exitCodes.ok;
    const leaseEndMs = metaOf(tuple)?.leaseEnd?.toMilliseconds();
    // At least 10 s, or it could expire at once if the clock of this machine is ahead.
    const leaseMs = leaseEndMs && Math.max(10_000, leaseEndMs - Date.now());
    try {
      await space.write(tuple as readonly Writable[], defined({ leaseMs }));
      say(`tuplet: cannot print a tuple, so it was written back: ${line}`);
      return exitCodes.failed;
    } catch (error) {
      const { code, text } = explain(error);
      say(`tuplet: cannot print a taken tuple or write it back to the space: ${line}: ${text}`);
      return code;
    }
  });
  return Math.max(...(await Promise.all(codes)));
}

/** `usual` describes the default. */
export function statesOption(
  known: readonly TupleState[] = tupleStates,
  usual = 'all but handed',
): Option {
  const description = `tuples in these states: ${known.join(',')} (default: ${usual})`;
  return new Option('--states <list>', description).argParser(parseNames(known));
}

function addCount(program: Command): void {
  const description = 'count matching tuples, or all tuples';
  clientCommand(program, 'count [template]', description, { hasSpace: true })
    .addOption(statesOption())
    .addHelpText('after', examples('count', 'count job', 'count --states claimed,dead job'))
    .addHelpText('after', languageHelp)
    .action(
      withClient(async ({ space, show }, text: string | undefined, { states }: FindOptions) => {
        const template = text === undefined ? undefined : await templateIn(space, text);
        const count = await space.count(template, defined({ states }));
        show({ count }, String(count));
      }),
    );
}

function addSum(program: Command): void {
  clientCommand(program, 'sum', 'add up a field of all matching tuples', { hasSpace: true })
    .argument('<template>')
    .argument('<field>', 'such as price, 2 or 4.age; the tag is field 0', parseField)
    .addOption(statesOption())
    .addHelpText('after', examples('sum player 2', "sum 'order,*,eu,...' 3.price"))
    .addHelpText('after', languageHelp)
    .action(
      withClient(async ({ space, show }, text: string, field: Field, { states }: FindOptions) => {
        const template = await templateIn(space, text);
        const position = await positionIn(space, template, field);
        const sum = await space.sum(template, position, defined({ states }));
        show({ sum: valueToJson(sum) }, formatValue(sum));
      }),
    );
}
