/** `tuplet put`, `get` and `delete`: work with the tuples of a tag that has a unique key. */
import type { Writable } from '@tuplet/client';
import { type Command, Option } from 'commander';
import { clientCommand, examples, withClient } from '../client-command.ts';
import { defined } from '../defined.ts';
import { parseCount, parseLimit } from '../duration.ts';
import { exitCodes } from '../exit.ts';
import { parseTuple } from '../language/language.ts';
import { instant, showTuple } from '../output.ts';

interface ChangeOptions {
  readonly ifRevision?: number;
  /** In ms. */
  readonly lease?: number;
}

export function addKeyCommands(program: Command): void {
  const add = (usage: string, description: string, ...lines: readonly string[]): Command =>
    clientCommand(program, usage, description, { hasSpace: true }).addHelpText(
      'after',
      `\nThe tag needs a unique key: \`tuplet define user --key 1 --unique\`.\n${examples(...lines)}`,
    );
  add(
    'put <tuple>',
    'write a tuple in place of the one with the same key',
    "put 'user,42,{name: Ann}'",
    "put --lease 30m 'session,f3a9,42'",
    "put --if-revision 0 'user,43,{name: Bob}'    # only if the key is new",
  )
    .option('--lease <duration>', 'delete the tuple after this time (default: never)', parseLimit)
    .addOption(revisionOption())
    .action(
      withClient(async ({ space, show }, text: string, { lease, ifRevision }: ChangeOptions) => {
        const options = defined({ leaseMs: lease, ifRevision });
        const { id, partition, revision, leaseEnd } = await space.put(parseTuple(text), options);
        show({ id, partition, revision, leaseEnd: instant(leaseEnd) }, `written ${id}`);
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
  add('delete <tag> <key>', 'remove the tuple with a key', 'delete user 42')
    .addOption(revisionOption())
    .action(
      withClient(async ({ space, show }, tag: string, key: string, options: ChangeOptions) => {
        const condition = defined({ ifRevision: options.ifRevision });
        const deleted = await space.delete(parseValue(tag) as string, parseValue(key), condition);
        show({ deleted }, deleted ? 'deleted' : 'no tuple has this key');
        return deleted ? exitCodes.ok : exitCodes.nothing;
      }),
    );
}

function revisionOption(): Option {
  const description =
    'fail unless the tuple has this revision, as in `get -o json`; 0: unless there is no tuple';
  return new Option('--if-revision <revision>', description).argParser(parseCount(0));
}

/** Several values become a list. */
function parseValue(text: string): Writable {
  const values = parseTuple(text);
  return values.length === 1 ? (values[0] as Writable) : values;
}
