/** `tuplet define`: lists and changes the definitions of tags. */
import type { Space, Writable } from '@tuplet/client';
import type { Field, Limits } from '@tuplet/client/internal';
import { type Command, InvalidArgumentError } from 'commander';
import { defined } from '../../base/defined.ts';
import {
  type ClientOptions,
  clientCommand,
  examples,
  run,
  type Session,
} from '../connection/client-command.ts';
import {
  type Definition,
  definitionJson,
  definitionsWith,
  definitionText,
  isPlain,
  nameOf,
  optionsText,
  parseField,
  parseRate,
  redefine,
} from '../language/definitions.ts';
import { formatTuple } from '../language/format.ts';
import { parseFields } from '../language/named-fields.ts';
import { parseTuple } from '../language/parse.ts';
import { parseCount } from '../terminal/durations-and-sizes.ts';
import { UsageError } from '../terminal/exit.ts';

/** What the operator has named. 0, false and an empty text remove an option. */
interface DefinitionChanges
  extends Pick<Definition, 'fields' | 'unique' | 'ordered' | 'fair' | 'split' | 'overtake'> {
  readonly key?: readonly Field[];
  readonly weight?: Readonly<Record<string, number>>;
  readonly priority?: Field | false;
  readonly concurrency?: number;
  readonly concurrencyPerKey?: number;
  readonly rate?: string;
  readonly ratePerKey?: string;
  readonly reset?: true;
}

const changeNames = [
  ...['fields', 'key', 'unique', 'ordered', 'fair', 'weight', 'priority', 'split', 'reset'],
  ...['overtake', 'concurrency', 'concurrencyPerKey', 'rate', 'ratePerKey'],
];

const help = `
Changes only the options that you pass. The change also applies to existing tuples.
It raises the version of the definition, so a program with the old one cannot undo it.

To remove an option, use --no-unique, --no-ordered, --no-fair or --no-priority, a limit of 0, or a weight of 1.
--reset removes all options that you do not pass, except --fields.

If you name several tags, they share one order and one limit. Their space must not be spread.
A field is a name or a position: the tag is field 0. Its kind is bool, int, number, string, bytes, timestamp,
list, record or any. Here, --key is the tag's key, so pass the private key of --cert in TUPLET_KEY.
${examples(
  'define                                 # list the definitions of the space',
  'define user --key 1 --unique           # for put, get and delete',
  "define seat --fields 'id:int,state:free|sold,note:string|null' --key id --unique",
  'define webhook --key 1 --ordered --rate-per-key 5/s',
  'define webhook --concurrency 50        # the key, the order and the rate stay',
  'define webhook --rate-per-key 0        # remove the rate limit',
  'define webhook --reset                 # a plain tag again',
  'define mail --key 1.tenant --fair --weight acme=3',
)}`;

export function addDefine(program: Command): void {
  const description = 'give a tag named fields, a key, an order or limits, or list the definitions';
  const rate = (text: string): string => (text === '0' ? '' : parseRate(text));
  const command = clientCommand(program, 'define [tag...]', description, {
    hasSpace: true,
    hasKeyFile: false,
  })
    .option('--fields <list>', 'the names and kinds of all fields after the tag', parseFieldList)
    .option('--key <fields>', 'the fields of the key: id, 1,2 or 4.email', (text) =>
      text.split(',').map(parseField),
    )
    .option('--unique', 'at most one tuple for each key')
    .option('--ordered', 'the jobs of a key run one at a time, the oldest first')
    .option('--fair', 'serve the key with the fewest running jobs first')
    .option('--weight <key=n>', 'with --fair: the share of a key; may be repeated', addWeight)
    .option('--priority <field>', 'jobs with a higher number in this field run first', parseField)
    .option('--split', 'let a busy or large tag split across partitions by key')
    .option('--no-split', 'keep the tag in one partition; merges it if it has split')
    .option('--overtake', 'let a waiter pass an earlier one that asks for more than there is')
    .option('--no-overtake', 'serve waiters strictly in order; implies --no-split')
    .option('--concurrency <count>', 'how many jobs can run at the same time', parseCount(0))
    .option('--concurrency-per-key <count>', 'the same for each key', parseCount(0))
    .option('--rate <rate>', 'how many jobs can start within any period, such as 5/s', rate)
    .option('--rate-per-key <rate>', 'the same for each key', rate)
    .option('--reset', 'remove all options that you do not pass, except --fields')
    .addHelpText('after', help)
    .action(
      (texts: string[], { key, ...options }: Omit<ClientOptions, 'key'> & DefinitionChanges) =>
        run(options, (session) => define(session, texts, { ...options, ...defined({ key }) })),
    );
  for (const name of ['unique', 'ordered', 'fair', 'priority'])
    command.addOption(command.createOption(`--no-${name}`).hideHelp());
}

function parseFieldList(text: string): DefinitionChanges['fields'] {
  try {
    return parseFields(text);
  } catch (error) {
    throw new InvalidArgumentError((error as Error).message);
  }
}

function addWeight(text: string, before: DefinitionChanges['weight']): DefinitionChanges['weight'] {
  const [, key, weight] = /^(.+)=(\d+)$/.exec(text) ?? [];
  if (key === undefined) throw new InvalidArgumentError('A weight looks like acme=3.');
  return { ...before, [key]: Number(weight) };
}

async function define(
  session: Session,
  texts: readonly string[],
  changes: DefinitionChanges,
): Promise<void> {
  const { space, showRows } = session;
  const tags = texts.flatMap(parseTuple);
  if (changeNames.some((name) => name in changes)) await change(space, tags, changes);
  const all = await space.definitions();
  const shown = tags.length === 0 ? all : definitionsWith(all, tags);
  showRows(shown, definitionJson, ['TAGS', 'VERSION', 'OPTIONS'], (each) => [
    formatTuple(each.tags),
    String(each.version),
    optionsText(each) || '-',
  ]);
}

async function change(
  space: Space,
  tags: readonly Writable[],
  changes: DefinitionChanges,
): Promise<void> {
  if (tags.length === 0) throw new UsageError('name the tag, as in: tuplet define mail --rate 5/s');
  const all = await space.definitions();
  const present = definitionsWith(all, tags);
  const kept = changes.reset ? [] : present.filter((each) => !isPlain(each));
  if (kept.length > 1)
    throw new UsageError(
      `these tags have different definitions (${kept.map(definitionText).join('; ')}); to replace them with a shared one, add --reset and all its options`,
    );
  await redefine(space, all, {
    ...changed(kept[0] ?? defined({ fields: present[0]?.fields }), changes),
    tags,
  });
}

function changed(present: Definition, changes: DefinitionChanges): Definition {
  // New fields can have other positions.
  const named =
    changes.fields &&
    defined({
      key: present.key && [present.key].flat().map((field) => nameOf(present, field)),
      priority: present.priority && nameOf(present, present.priority),
    });
  const { fields, key, unique, ordered, fair, priority, split, overtake } = {
    ...present,
    ...named,
    ...changes,
  };
  const weights = Object.entries({ ...(fair && present.weights), ...changes.weight });
  return defined({
    fields,
    key,
    unique,
    ordered,
    fair,
    weights: Object.fromEntries(weights.filter(([, weight]) => weight !== 1)),
    priority: priority === false ? undefined : priority,
    split,
    overtake,
    concurrency: changedLimits(present.concurrency, changes.concurrency, changes.concurrencyPerKey),
    rate: changedLimits(present.rate, changes.rate, changes.ratePerKey),
  });
}

function changedLimits<Limit>(
  present: Limits<Limit> | undefined,
  total = present?.total,
  perKey = present?.perKey,
): Limits<Limit> {
  return { ...(total && { total }), ...(perKey && { perKey }) };
}
