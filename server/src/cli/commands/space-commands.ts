/** `tuplet space`: creates, changes, lists, describes and drops spaces, with their quotas. */
import type { SpaceDescription, SpaceLoad, SpaceQuotas, SpaceSettings } from '@tuplet/client/admin';
import { failureLimitMax, limits } from '@tuplet/proto';
import type { Command } from 'commander';
import { defined } from '../../base/defined.ts';
import { notCounted, toldMissing } from '../cluster-status/cluster-status.ts';
import { clientCommand, examples, withClient } from '../connection/client-command.ts';
import { withoutSchedules } from '../jobs/kinds.ts';
import { countedStates, instant } from '../language/output.ts';
import {
  formatAge,
  formatDuration,
  formatSize,
  parseCount,
  parseDuration,
  parseSize,
} from '../terminal/durations-and-sizes.ts';
import { UsageError } from '../terminal/exit.ts';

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
        const heads = ['NAME', 'ID', 'ROUTING', 'QUOTAS', 'CREATED'];
        showRows(await client.admin.listSpaces(), jsonOf, heads, (one) => [
          ...[one.name, String(one.id), one.routingName],
          ...[quotasText(one), instant(one.createdAt) ?? ''],
        ]);
      }),
    );
  clientCommand(space, 'describe <name>', 'show the settings of a space')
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
    'show tuple counts for one or all spaces, and whether workers are keeping up',
  )
    .addHelpText(
      'after',
      `
OLDEST is how long the oldest ready job has been waiting for a take. IDLE counts the calls and
workers that wait for a tuple. WAITING counts the jobs that wait for other tuples, and QUEUED those that an
order or a limit holds back. QUOTA is how much of its quota of tuples or bytes a space uses.
RECORDS counts the tuples with a unique key that are no jobs. To watch them, use \`tuplet top\`.
${examples('space stats', 'space stats mail', "space stats -o json | jq 'select(.dead > 0)'")}`,
    )
    .action(
      withClient(async ({ client: { admin }, showRows }, only: string | undefined) => {
        const [cluster, described] = await Promise.all([
          admin.describeCluster({ withSpaces: true }),
          only === undefined ? admin.listSpaces() : [await admin.describeSpace(only)],
        ]);
        const settings = new Map(described.map((each) => [each.name, each]));
        const states = countedStates.map((state) => state.toUpperCase());
        const loads = cluster.spaces
          .filter(({ name }) => only === undefined || name === only)
          .map(withoutSchedules);
        if (only !== undefined && loads.length === 0 && notCounted(cluster, '') === undefined)
          throw new Error(`you need the right to observe space ${only}`);
        showRows(
          loads,
          (load) => ({ ...load, ...quotasIn(settings.get(load.name) ?? {}) }),
          ['SPACE', ...states, 'SIZE', 'QUOTA', 'OLDEST', 'IDLE'],
          (load) => [
            load.name,
            ...countedStates.map((state) => String(load[state])),
            formatSize(load.tupleBytes),
            usedQuota(load, settings.get(load.name)),
            load.oldestReadyMs === undefined ? '-' : formatAge(load.oldestReadyMs),
            String(load.waitingCalls),
          ],
        );
        return toldMissing(cluster, 'tuples');
      }),
    );
}

function addCreate(space: Command): void {
  const command = clientCommand(
    space,
    'create <name>',
    'create a space; only its quotas and history can be changed later',
  )
    .option('--like <space>', 'put each tag into the same partition as in another space')
    .option('--spread', 'spread the tags over all partitions; most transactions become slower')
    .option('--no-spread', 'begin in one partition (default, except on a test server)')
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
        'space create inboxes --spread    # for thousands of unrelated tags',
        'space create done --like jobs',
        'space create shop --keep-done 30d    # `tuplet history` finds the jobs of the last 30 days',
        'space create inbox --max-tuples 100000 --max-bytes 2GB    # reject writes beyond this',
      ),
    )
    .action(
      withClient(async ({ client, show }, name: string, options: SpaceSettings) => {
        const { like, spread, maxErrors, tupleBytesMax } = options;
        const created = await client.admin.createSpace(name, {
          ...defined({ like, spread, maxErrors, tupleBytesMax }),
          ...quotasIn(options),
        });
        show(jsonOf(created), `created ${created.name} (id ${created.id})`);
      }),
    );
}

function addSet(space: Command): void {
  quotaOptions(
    clientCommand(space, 'set <name>', 'change the quotas and the history of a space'),
    '0: no limit',
  )
    .addHelpText(
      'after',
      examples(
        'space set inbox --max-tuples 200000',
        'space set inbox --max-bytes 0',
        'space set shop --keep-done 90d --max-done-bytes 2GiB',
      ),
    )
    .action(
      withClient(async ({ client, show }, name: string, options: SpaceQuotas) => {
        const changes = quotasIn(options);
        if (Object.keys(changes).length === 0)
          throw new UsageError(
            'add --max-tuples, --max-bytes, --max-write-rate, --max-reader-bytes, --keep-done or --max-done-bytes',
          );
        await client.admin.setSpaceQuotas(name, changes);
        const changed = await client.admin.describeSpace(name);
        show(jsonOf(changed), textOf(changed));
      }),
    );
}

function textOf(space: SpaceDescription): string {
  return [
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
    ...(space.spread ? ['spread           yes, the tags are in all partitions'] : []),
    `created          ${instant(space.createdAt) ?? ''}`,
  ].join('\n');
}

function jsonOf(space: SpaceDescription): object {
  const { name, id, routingName, spread, tupleBytesMax, maxErrors, createdAt } = space;
  return {
    name,
    id,
    routingName,
    spread,
    tupleBytesMax,
    maxErrors,
    ...quotasIn(space),
    createdAt: instant(createdAt),
  };
}

/** Adds the options for quotas. `description`: the meaning of 0 or a missing option. */
function quotaOptions(command: Command, description: string): Command {
  return command
    .option('--max-tuples <count>', `maximum number of tuples; ${description}`, parseCount(0))
    .option(
      '--max-bytes <size>',
      `quota for the size of all tuples, such as 2GB; ${description}`,
      parseSize(0),
    )
    .option(
      '--max-write-rate <count>',
      `maximum tuples written per second; ${description}`,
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
}: SpaceQuotas): SpaceQuotas {
  return defined({
    maxTuples,
    maxBytes,
    maxWriteRate,
    maxReaderBytes,
    keepDone,
    maxDoneBytes,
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
  const { ready, claimed, waiting, delayed, queued, dead, records, tupleBytes } = load;
  const tuples = ready + claimed + waiting + delayed + queued + dead + records;
  const share = Math.max(tuples / (maxTuples || Infinity), tupleBytes / (maxBytes || Infinity));
  return `${Math.floor(100 * share)}%`;
}
