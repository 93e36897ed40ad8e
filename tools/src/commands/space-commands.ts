/**
 * `tuplet space`: creates, changes, lists, describes and drops spaces, with their rules and quotas.
 */
import type {
  FairRule,
  RoutingRule,
  SpaceDescription,
  SpaceLoad,
  SpaceQuotas,
  TakeLimit,
} from '@tuplet/client';
import { failureLimitMax, limits } from '@tuplet/proto';
import { type Command, InvalidArgumentError } from 'commander';
import { type ClientOptions, clientCommand, examples, withClient } from '../client-command.ts';
import { defined } from '../defined.ts';
import {
  formatAge,
  formatDuration,
  formatSize,
  parseCount,
  parseDuration,
  parseSize,
} from '../duration.ts';
import { UsageError } from '../exit.ts';
import { withoutSchedules } from '../jobs/kinds.ts';
import { formatValue } from '../language/format.ts';
import { LanguageError, parseTuple } from '../language/language.ts';
import { instant, tupleStates } from '../output.ts';
import { limitToJson, ruleToJson } from '../value-json.ts';
import { notCounted, toldMissing } from './cluster-status.ts';

/** Number of slots for the tuples of an ordered rule. */
const orderedSpread = 256;

/** The options for quotas. */
interface QuotaOptions extends SpaceQuotas {
  readonly takeLimit?: readonly TakeLimit[];
  readonly fair?: readonly FairRule[];
}

interface CreateOptions extends ClientOptions, QuotaOptions {
  readonly like?: string;
  readonly rule?: readonly RoutingRule[];
  readonly ordered?: readonly RoutingRule[];
  readonly together?: boolean;
  readonly maxErrors?: number;
  readonly tupleBytesMax?: number;
}

export function addSpaceCommands(program: Command): void {
  const space = program
    .command('space')
    .description('create, change, list, describe and drop spaces');
  addCreate(space);
  addSet(space);
  clientCommand(space, 'list', 'list the spaces')
    .addHelpText('after', examples('space list', 'space list -o json'))
    .action(
      withClient(async ({ client, showRows }) => {
        const heads = ['NAME', 'ID', 'ROUTING', 'RULES', 'QUOTAS', 'CREATED'];
        showRows(await client.admin.listSpaces(), jsonOf, heads, (one) => [
          ...[one.name, String(one.id), one.routingName, String(one.rules.length)],
          ...[quotasText(one), instant(one.createdAt) ?? ''],
        ]);
      }),
    );
  clientCommand(space, 'describe <name>', 'show a space and its routing rules')
    .addHelpText('after', examples('space describe jobs', 'space describe jobs -o json'))
    .action(
      withClient(async ({ client, show }, name: string) => {
        const described = await client.admin.describeSpace(name);
        show(jsonOf(described), textOf(described));
      }),
    );
  addStats(space);
  clientCommand(space, 'drop <name>', 'delete a space and all its tuples; this cannot be undone')
    .addHelpText('after', examples('space drop jobs'))
    .action(
      withClient(async ({ client, show }, name: string) => {
        await client.admin.dropSpace(name);
        show({ dropped: name }, `dropped ${name}`);
      }),
    );
}

function addStats(space: Command): void {
  clientCommand(
    space,
    'stats [name]',
    'show how many tuples a space or each space has, and whether workers keep up',
  )
    .addHelpText(
      'after',
      `
OLDEST is how long the oldest ready tuple has been waiting for a take. WAITING counts the calls and
workers that wait for a tuple. QUOTA is how much of its quota of tuples or bytes a space uses. To watch
them, use \`tuplet top\`.
${examples('space stats', 'space stats mail', "space stats -o json | jq 'select(.dead > 0)'")}`,
    )
    .action(
      withClient(async ({ client: { admin }, showRows }, only: string | undefined) => {
        const [cluster, described] = await Promise.all([
          admin.describeCluster({ withSpaces: true }),
          only === undefined ? admin.listSpaces() : [await admin.describeSpace(only)],
        ]);
        const settings = new Map(described.map((each) => [each.name, each]));
        const states = tupleStates.map((state) => state.toUpperCase());
        const loads = cluster.spaces
          .filter(({ name }) => only === undefined || name === only)
          .map(withoutSchedules);
        if (only !== undefined && loads.length === 0 && notCounted(cluster, '') === undefined)
          throw new Error(`you need the right to observe space ${only}`);
        showRows(
          loads,
          (load) => ({ ...load, ...quotasIn(settings.get(load.name) ?? {}) }),
          ['SPACE', ...states, 'SIZE', 'QUOTA', 'OLDEST', 'WAITING'],
          (load) => [
            load.name,
            ...tupleStates.map((state) => String(load[state])),
            formatSize(load.tupleBytes),
            usedQuota(load, settings.get(load.name)),
            load.oldestReadyMs === undefined ? '-' : formatAge(load.oldestReadyMs),
            String(load.waiting),
          ],
        );
        return toldMissing(cluster, 'tuples');
      }),
    );
}

function addCreate(space: Command): void {
  const rules =
    (parse: (text: string) => RoutingRule) =>
    (text: string, before: readonly RoutingRule[] = []): readonly RoutingRule[] => [
      ...before,
      parse(text),
    ];
  const command = clientCommand(
    space,
    'create <name>',
    'create a space; only its quotas, take limits, fair rules and history can be changed later',
  )
    .option('--like <space>', 'use the routing rules of another space')
    .option(
      '--rule <tags/n/fields>',
      'spread the tuples of a tag over n slots, by the values of these fields; several tags: keep their tuples with equal values together; may be repeated',
      rules(parseRule),
    )
    .option(
      '--ordered <tags/fields>',
      'hand out tuples of these tags with equal values in these fields one at a time, oldest first; may be repeated',
      rules(parseOrdered),
    )
    .option('--together', 'keep all tuples in one partition')
    .option(
      '--max-errors <count>',
      `number of errors after which a tuple is dead, 1 to ${failureLimitMax}; 0: no limit (default: 10)`,
      parseCount(0, failureLimitMax),
    )
    .option(
      '--tuple-bytes-max <size>',
      'size limit of a tuple, such as 64KB (default: 1 MiB)',
      parseSize(1, limits.tupleBytesMax),
    );
  quotaOptions(command, 'default: no limit')
    .addHelpText(
      'after',
      examples(
        'space create orders',
        "space create jobs --rule job/64/1     # ['job', customer, …] spread by customer",
        'space create mail --ordered mail/1 --max-errors 5    # one mail at a time for each address',
        'space create bank --rule order,account/64/1    # keep the orders and accounts of a customer together',
        'space create shop --together    # the results of a worker appear in one step',
        'space create done --like jobs',
        'space create shop --keep-done 30d    # `tuplet history` finds the jobs of the last 30 days',
        'space create inbox --max-tuples 100000 --max-bytes 2GB    # reject writes beyond this',
        'space create calls --take-limit api=50/1s    # workers start at most 50 jobs per second',
        'space create sync --take-limit sync/1=1    # one job at a time for each customer, in any order',
        'space create mail --fair mail=1    # a tenant (field 1) with many jobs delays no others',
      ),
    )
    .action(
      withClient(async ({ client, show }, name: string, options: CreateOptions) => {
        const { like, rule = [], ordered = [], together, maxErrors, tupleBytesMax } = options;
        const all = [...rule, ...ordered];
        const takeLimits = options.takeLimit?.filter(isSet);
        const created = await client.admin.createSpace(name, {
          ...defined({ like, together, maxErrors, tupleBytesMax }),
          ...(all.length > 0 ? { rules: all } : {}),
          ...quotasIn(options),
          ...defined({ takeLimits, fair: options.fair?.filter(isSet) }),
        });
        show(jsonOf(created), `created ${created.name} (id ${created.id})`);
      }),
    );
}

function addSet(space: Command): void {
  quotaOptions(
    clientCommand(
      space,
      'set <name>',
      'change the quotas, take limits, fair rules and history of a space',
    ),
    '0: no limit',
  )
    .addHelpText(
      'after',
      examples(
        'space set inbox --max-tuples 200000',
        'space set inbox --max-bytes 0',
        'space set shop --keep-done 90d --max-done-bytes 2GiB',
        'space set jobs --take-limit mail=50/1s',
        "space set limits --take-limit payments=5/1s    # for steps with { limit: 'payments' }",
        'space set jobs --take-limit mail=0    # no limit any more',
        'space set jobs --fair mail=1    # also for the jobs that already wait',
      ),
    )
    .action(
      withClient(async ({ client, show }, name: string, options: QuotaOptions) => {
        const changes = quotasIn(options);
        if (Object.keys(changes).length === 0 && options.fair === undefined)
          throw new UsageError(
            'add --max-tuples, --max-bytes, --max-write-rate, --max-reader-bytes, --keep-done, --max-done-bytes, --take-limit or --fair',
          );
        await client.admin.setSpaceQuotas(name, { ...changes, ...defined({ fair: options.fair }) });
        const changed = await client.admin.describeSpace(name);
        show(jsonOf(changed), textOf(changed));
      }),
    );
}

/** Whether a take limit or fair rule has a number other than 0. */
function isSet({ atOnce = 0, max = 0, by = 0 }: TakeLimit & { readonly by?: number }): boolean {
  return atOnce + max + by > 0;
}

function tagTexts({ tag = null, tags = [tag] }: TakeLimit): readonly string[] {
  return tags.map((each) => formatValue(each));
}

/** Parses a fair rule such as `mail=1`: field 1 names the tenant. */
function parseFair(text: string): FairRule {
  const [, tags, by] = /^(.+)=(\d{1,9})$/.exec(text) ?? [];
  const { tag } = tags === undefined ? {} : parseTags(tags);
  if (tag === undefined)
    throw new InvalidArgumentError('A fair rule looks like mail=1, if field 1 names the tenant.');
  return { tag, by: Number(by) };
}

/**
 * Parses a take limit: `mail=50/1s` for 50 tuples per second, `mail/1=1` for one at the same time for
 * each value of field 1, or both, as in `mail/1=1,50/1s`. Tags can share it: `mail,sms=50/1s`.
 */
function parseTakeLimit(text: string): TakeLimit {
  const match =
    /^(.+?)(?:\/(\d{1,2}(?:,\d{1,2})*))?=(?:(\d{1,9})(?:,(\d{1,9}\/\w+))?|(\d{1,9}\/\w+))$/.exec(
      text,
    );
  if (match === null)
    throw new InvalidArgumentError(
      'A take limit looks like mail=50/1s, mail/1=1 or mail/1=1,50/1s.',
    );
  const [, tag = '', fields, atOnce, second, first] = match;
  const [max, period] = (second ?? first)?.split('/') ?? [];
  return {
    ...parseTags(tag),
    ...defined({ fields: fields?.split(',').map(Number) }),
    ...(atOnce === undefined ? {} : { atOnce: Number(atOnce) }),
    ...(period === undefined ? {} : { max: Number(max), perMs: parseDuration(period) }),
  };
}

/**
 * Parses a rule such as `job/64/1,2`: tuples with the tag `job` are spread over 64 slots by the
 * values of fields 1 and 2. There can be several tags, as in `order,account/64/1`.
 */
function parseRule(text: string): RoutingRule {
  const match = /^(.+)\/(\d{1,9})\/(\d{1,9}(?:,\d{1,9})*)$/.exec(text);
  if (match === null) throw new InvalidArgumentError('A rule looks like job/64/1 or job/64/1,2.');
  const [, tags = '', spread, fields = ''] = match;
  return { ...parseTags(tags), spread: Number(spread), fields: fields.split(',').map(Number) };
}

/**
 * Parses an ordered rule such as `job/1,2`: tuples with the tag `job` and equal fields 1 and 2 form
 * a group.
 */
function parseOrdered(text: string): RoutingRule {
  const match = /^(.+)\/(\d{1,9}(?:,\d{1,9})*)$/.exec(text);
  const [, tags = '', fields = ''] = match ?? [];
  // `job/64/1` is a rule for --rule, not an ordered rule for the tag `job/64`.
  if (match === null || /\/\d+$/.test(tags))
    throw new InvalidArgumentError('An ordered rule looks like job/1 or job/1,2.');
  return {
    ...parseTags(tags),
    spread: orderedSpread,
    fields: fields.split(',').map(Number),
    ordered: true,
  };
}

function parseTags(text: string): Pick<RoutingRule, 'tag' | 'tags'> {
  try {
    const tags = parseTuple(text);
    const [tag = null] = tags;
    return tags.length > 1 ? { tags } : { tag };
  } catch (error) {
    if (error instanceof LanguageError) throw new InvalidArgumentError(error.message);
    throw error;
  }
}

function textOf(space: SpaceDescription): string {
  const info = [
    `name             ${space.name}`,
    `id               ${space.id}`,
    `routing name     ${space.routingName}`,
    `max errors       ${space.maxErrors === 0 ? 'no limit' : space.maxErrors}`,
    `largest tuple    ${space.tupleBytesMax === 0 ? '1 MiB' : `${space.tupleBytesMax} bytes`}`,
    `quotas           ${quotasText(space)}`,
    ...(space.maxReaderBytes === 0
      ? []
      : [`named readers    ${formatSize(space.maxReaderBytes)} in each partition`]),
    ...(space.keepDone === undefined
      ? []
      : [
          `history          ${formatDuration(space.keepDone)}, up to ${formatSize(space.maxDoneBytes ?? 0)} in each partition`,
        ]),
    ...(space.together ? ['together         yes, all tuples are in one partition'] : []),
    `created          ${instant(space.createdAt) ?? ''}`,
  ];
  const rules = space.rules.map(
    ({ tag = null, tags = [tag], spread, fields, ordered }) =>
      `rule             ${tags.map(formatValue).join(' and ')} over ${spread} slots by field ${fields.join(', ')}${ordered ? ', in order' : ''}`,
  );
  const takeLimits = space.takeLimits.map((limit) => `take limit       ${limitText(limit)}`);
  const fair = space.fair.map(
    ({ tag, by }) => `fair             ${formatValue(tag)} by field ${by}`,
  );
  return [...info, ...rules, ...takeLimits, ...fair].join('\n');
}

function jsonOf(space: SpaceDescription): object {
  const { name, id, routingName, together, tupleBytesMax, maxErrors, createdAt } = space;
  const [rules, takeLimits] = [space.rules.map(ruleToJson), space.takeLimits.map(limitToJson)];
  return {
    name,
    id,
    routingName,
    rules,
    together,
    tupleBytesMax,
    maxErrors,
    ...quotasIn(space),
    takeLimits,
    fair: space.fair.map(limitToJson),
    createdAt: instant(createdAt),
  };
}

/** Describes a take limit, for example `mail: 1 at once, 50 per 1 s, for each value of field 2`. */
export function limitText(limit: TakeLimit): string {
  const { fields = [], atOnce, max, perMs = 0 } = limit;
  const parts = [
    ...(atOnce === undefined ? [] : [`${atOnce} at once`]),
    ...(max === undefined ? [] : [`${max} per ${perMs / 1_000} s`]),
    ...(fields.length === 0
      ? []
      : [`for each value of field${fields.length === 1 ? '' : 's'} ${fields.join(', ')}`]),
  ];
  return `${tagTexts(limit).join(' and ')}: ${parts.join(', ')}`;
}

/** Adds the options for quotas. `description`: the meaning of 0 or a missing option. */
function quotaOptions(command: Command, description: string): Command {
  return command
    .option('--max-tuples <count>', `quota of tuples; ${description}`, parseCount(0))
    .option(
      '--max-bytes <size>',
      `quota for the size of all tuples, such as 2GB; ${description}`,
      parseSize(0),
    )
    .option(
      '--max-write-rate <count>',
      `quota of tuples written per second; ${description}`,
      parseCount(0),
    )
    .option(
      '--max-reader-bytes <size>',
      'events that each partition keeps for named readers while the space is full, up to 1GiB; 0: the default of 32MiB',
      parseSize(0),
    )
    .option(
      '--keep-done <duration>',
      'keep finished jobs in the history for this time, such as 30d; 0 removes the history and its jobs',
      parseDuration,
    )
    .option(
      '--max-done-bytes <size>',
      'size limit of the history in each partition, 1MiB to 16GiB; beyond it, old jobs are removed early (default: 256MiB)',
      parseSize(1),
    )
    .option(
      '--take-limit <tag/fields=limit>',
      'how many tuples of a tag clients can have at once (mail=5), or take per period (mail=50/1s), for each value of these fields (mail/1=1), or of several tags together (mail,sms=5); 0: no limit; may be repeated',
      (text: string, before: readonly TakeLimit[] = []) => [...before, parseTakeLimit(text)],
    )
    .option(
      '--fair <tag=field>',
      'share workers fairly between the tenants that this field names (mail=1); mail=0 removes the rule; may be repeated',
      (text: string, before: readonly FairRule[] = []) => [...before, parseFair(text)],
    );
}

/** Returns only the quotas of some options or settings. */
function quotasIn({
  maxTuples,
  maxBytes,
  maxWriteRate,
  maxReaderBytes,
  keepDone,
  maxDoneBytes,
  takeLimit,
  takeLimits = takeLimit,
}: Omit<QuotaOptions, 'fair'>): SpaceQuotas {
  return defined({
    maxTuples,
    maxBytes,
    maxWriteRate,
    maxReaderBytes,
    keepDone,
    maxDoneBytes,
    takeLimits,
  });
}

/** Describes quotas, for example `1000 tuples, 2.0 GB`. */
function quotasText({ maxTuples, maxBytes, maxWriteRate }: SpaceDescription): string {
  const parts = [
    ...(maxTuples === 0 ? [] : [`${maxTuples} tuples`]),
    ...(maxBytes === 0 ? [] : [formatSize(maxBytes)]),
    ...(maxWriteRate === 0 ? [] : [`${maxWriteRate} writes/s`]),
  ];
  return parts.join(', ') || '-';
}

/** The used share of the quota of tuples or bytes, whichever is higher, such as `83%`. */
function usedQuota(load: SpaceLoad, space: SpaceQuotas = {}): string {
  const { maxTuples = 0, maxBytes = 0 } = space;
  if (maxTuples + maxBytes === 0) return '-';
  const { ready, claimed, delayed, queued, dead, tupleBytes } = load;
  const tuples = ready + claimed + delayed + queued + dead;
  const share = Math.max(tuples / (maxTuples || Infinity), tupleBytes / (maxBytes || Infinity));
  return `${Math.floor(100 * share)}%`;
}
