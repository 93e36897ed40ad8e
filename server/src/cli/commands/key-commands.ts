/** `tuplet put` and `get`: work with the tuples of a tag that has a unique key. */
import type { Writable } from '@tuplet/client';
import type { Command } from 'commander';
import { defined } from '../../base/defined.ts';
import { exitCodes } from '../../base/exit-codes.ts';
import { clientCommand, examples, withClient } from '../connection/client-command.ts';
import { tupleIn } from '../language/named-fields.ts';
import { instant, showTuple } from '../language/output.ts';
import { parseTuple } from '../language/parse.ts';
import { parseDuration, parseLimit } from '../terminal/durations-and-sizes.ts';

/** In ms. */
interface PutTimes {
  readonly lease?: number;
  readonly delay?: number;
  readonly maxDelay?: number;
}

export function addKeyCommands(program: Command): void {
  const add = (usage: string, description: string, ...lines: readonly string[]): Command =>
    clientCommand(program, usage, description, { hasSpace: true }).addHelpText(
      'after',
      `\nThe tag needs a unique key: \`tuplet define user --key 1 --unique\`.\n${examples(...lines)}`,
    );
  add(
    'put <tuple>',
    'write a tuple, replacing any with the same key',
    "put 'user,42,{name: Ann}'",
    "put --lease 30m 'session,f3a9,42'",
    "put --delay 5s --max-delay 1m 'index,home'    # debounces a job",
  )
    .option(
      '--lease <duration>',
      'delete the tuple after this time, or `never` (default: keep its lease)',
      (text) => (text === 'never' ? Number.POSITIVE_INFINITY : parseLimit(text)),
    )
    .option('--delay <duration>', 'restart the job after this time, which can be 0', parseDuration)
    .option(
      '--max-delay <duration>',
      'with --delay: start the job after this time at the latest, even if more puts follow',
      parseDuration,
    )
    .action(
      withClient(async ({ space, show }, text: string, { lease, delay, maxDelay }: PutTimes) => {
        const options = defined({ leaseMs: lease, delayMs: delay, maxDelayMs: maxDelay });
        const { id, revision, leaseEnd } = await space.put(await tupleIn(space, text), options);
        show({ id, revision, leaseEnd: instant(leaseEnd) }, `written ${id}`);
      }),
    );
  add(
    'get <tag> <key...>',
    'print the tuples with these keys',
    'get user 42',
    `get user 42 43 44         # prints those that exist; exit code ${exitCodes.nothing} if one is missing`,
    'get stock berlin,apple    # a key of two fields',
  ).action(
    withClient(async ({ space, print, format }, tag: string, keys: string[]) => {
      const found = await space.getMany(parseValue(tag) as string, keys.map(parseValue));
      for (const tuple of found) if (tuple !== undefined) print(showTuple(tuple, format));
      return found.includes(undefined) ? exitCodes.nothing : exitCodes.ok;
    }),
  );
}

/** Several values become a list. */
export function parseValue(text: string): Writable {
  const values = parseTuple(text);
  return values.length === 1 ? (values[0] as Writable) : values;
}
