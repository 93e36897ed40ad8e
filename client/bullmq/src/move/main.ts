/** The command `tuplet-bullmq`: its options, progress and final counts. */
import { connect, type Space, TupletError, t } from '@tuplet/client';
import { Command, Option } from 'commander';
import { Redis } from 'ioredis';
import { BackendConnection } from '../connection.ts';
import { entries, entryTag, jobTag, lists } from '../tuples.ts';
import { type Blocker, moveKey } from './chunk.ts';
import type { Arrival } from './deliver.ts';
import { type Blockers, move, otherPrefixesIn, queuesIn, sizeOf } from './move.ts';

interface Options {
  readonly from: string;
  readonly to: string;
  readonly space: string;
  readonly prefix: string;
  readonly queue?: readonly string[];
  readonly dryRun?: boolean;
}

const progressMs = 1_000;
const exitCodes = { done: 0, failed: 1, jobsLeft: 2 } as const;

const kinds = ['wait', 'prioritized', 'delayed', 'waiting-children', 'active', 'failed'] as const;
const columns = [...kinds, 'scheduler'] as const;
const titles = ['waiting', 'prioritized', 'delayed', 'parents', 'active', 'failed', 'schedulers'];

const advice: Record<Blocker, string> = {
  running: 'Workers on Redis are running jobs. These stay there, and so do their flows.',
  damaged:
    'The field opts or parent of some jobs is no JSON object. Repair or remove them in Redis.',
  follower:
    'Jobs with keepLastIfActive stay if another job waits behind them. Let a worker on Redis run them.',
  large:
    "Jobs or results of children are too large for the space's tuples. Let a worker on Redis run them.",
  legacy:
    'BullMQ 6 cannot run repeatable jobs. Replace them with queue.upsertJobScheduler, and remove them from Redis.',
  'other queue': 'Flows also have jobs in other queues. Name all of them with --queue.',
};

const print = (line = ''): void => void process.stdout.write(`${line}\n`);
const number = (count: number): string => count.toLocaleString('en-US');

async function connectRedis(url: string): Promise<Redis> {
  if (!/^rediss?:\/\//.test(url))
    throw new Error('--from must begin with redis:// or rediss://, such as redis://localhost:6379');
  // A part of the password would pass for the host, and appear in messages.
  if (!URL.canParse(url) || /\/\/[^/?#]*[/?#].*@/.test(url))
    throw new Error('--from is not a valid URL. In a password, write / ? # @ as %2F %3F %23 %40');
  const redis = new Redis(url, { lazyConnect: true, retryStrategy: () => null });
  let cause: Error | undefined;
  redis.on('error', (error) => {
    cause ??= error;
  });
  await redis.connect().catch((error) => {
    cause ??= error;
  });
  if (cause === undefined) return redis;
  redis.disconnect();
  // Not the URL, which can contain a password.
  throw new Error(
    `cannot connect to Redis at ${new URL(url).host}: ${cause.message}. Correct --from, or start Redis`,
  );
}

/** One line for each other prefix that has jobs. */
async function otherPrefixHints(redis: Redis, prefix: string): Promise<string[]> {
  return (await otherPrefixesIn(redis, prefix)).map(
    (other) => `The prefix "${other}" has jobs in Redis. Move them with --prefix '${other}'.`,
  );
}

async function chosenQueues(redis: Redis, { prefix, queue: names }: Options): Promise<string[]> {
  const all = await queuesIn(redis, prefix);
  if (all.length === 0)
    throw new Error(
      [
        `Redis has no queues with the prefix "${prefix}". Check --prefix, and the number of the database in --from`,
        ...(await otherPrefixHints(redis, prefix)),
      ].join('\n'),
    );
  const missing = names?.find((name) => !all.includes(`${prefix}:${name}`));
  if (missing === undefined)
    return all.filter((queue) => names?.includes(queue.slice(prefix.length + 1)) ?? true);
  const known = all.map((queue) => queue.slice(prefix.length + 1)).join(', ');
  throw new Error(`Redis has no queue "${missing}". It has: ${known}`);
}

async function countsInRedis(redis: Redis, queue: string): Promise<number[]> {
  const sets = ['paused', ...kinds, 'repeat'];
  const [paused = 0, wait = 0, ...others] = await Promise.all(
    sets.map((set) => sizeOf(redis, queue, set)),
  );
  return [paused + wait, ...others];
}

/** Uses templates, because a dry run does not define the tags. */
async function countsInTuplet(space: Space | undefined, queue: string): Promise<number[]> {
  const templates = kinds.map((kind) => {
    const { state = '', from = 0, to } = lists[kind] ?? {};
    return [jobTag, queue, state, t.any, to === undefined ? t.atLeast(from) : t.atMost(to), t.rest];
  });
  const all = [...templates, [...entries(queue, 'scheduler'), t.rest]];
  return await Promise.all(all.map((template) => space?.count(template as never) ?? 0));
}

function printTable(queue: string, rows: Readonly<Record<string, readonly number[]>>): void {
  const width = Math.max(queue.length, ...Object.keys(rows).map((name) => name.length + 2));
  const line = (name: string, cells: readonly string[]): void =>
    print(
      name.padEnd(width) +
        cells.map((cell, at) => cell.padStart(Math.max(9, `${titles[at]}  `.length))).join(''),
    );
  line(queue, titles);
  for (const [name, row] of Object.entries(rows)) line(`  ${name}`, row.map(number));
}

/** Shows the counts, and creates nothing: not even the space. */
async function dryRun(redis: Redis, queues: readonly string[], options: Options): Promise<number> {
  const client = await connect(options.to);
  try {
    const space = await client.admin.describeSpace(options.space).then(
      () => client.space(options.space),
      (error) =>
        TupletError.from(error).reason === 'SPACE_NOT_FOUND' ? undefined : Promise.reject(error),
    );
    for (const queue of queues) {
      const rows = {
        'in Redis': await countsInRedis(redis, queue),
        'in Tuplet': await countsInTuplet(space, queue),
      };
      printTable(queue, rows);
      if (await redis.hexists(`${queue}:meta`, 'paused'))
        print('  It is paused, and the first move also pauses it on Tuplet.');
      print();
    }
    if (await redis.hexists(moveKey, 'token'))
      print('A move was interrupted or is running. Its last jobs may be in neither count.');
    for (const hint of await otherPrefixHints(redis, options.prefix)) print(hint);
    print('Nothing was changed. To move these jobs, leave out --dry-run.');
    return exitCodes.done;
  } finally {
    await client.close();
  }
}

/** Counts what arrives, and shows the progress. */
class Tally {
  total = 0;
  duplicates = 0;
  readonly #counts = new Map<string, number>();
  readonly #expected: number;
  #shownMs = performance.now();

  constructor(expected: number) {
    this.#expected = expected;
  }

  add(arrivals: readonly Arrival[]): void {
    for (const { queue, kind, id, newId } of arrivals) {
      this.#counts.set(`${kind} ${queue}`, (this.#counts.get(`${kind} ${queue}`) ?? 0) + 1);
      if (newId !== undefined)
        print(`${queue}: job ${id} is now ${newId}, because its id is taken on Tuplet`);
      if (kind === 'duplicate') this.duplicates += 1;
      else if (kind !== 'scheduler') this.total += 1;
    }
    if (performance.now() - this.#shownMs < progressMs) return;
    this.#shownMs = performance.now();
    process.stderr.write(`moved ${number(this.total)} of about ${number(this.#expected)} jobs\n`);
  }

  of(queue: string): number[] {
    return columns.map((kind) => this.#counts.get(`${kind} ${queue}`) ?? 0);
  }
}

const sum = (counts: readonly number[]): number => counts.reduce((all, count) => all + count, 0);

async function realRun(redis: Redis, queues: readonly string[], options: Options): Promise<number> {
  const connection = new BackendConnection({ url: options.to, space: options.space });
  try {
    const store = await connection.run(async (opened) => opened);
    const before = await Promise.all(queues.map((queue) => countsInRedis(redis, queue)));
    const tally = new Tally(sum(before.flatMap((row) => row.slice(0, kinds.length))));
    const onArrivals = (arrivals: readonly Arrival[]): void => tally.add(arrivals);
    const blockers: Blockers = await move({ redis, store, queues, onArrivals }).catch((error) => {
      throw new Error(`${error.message}\nNo job is lost. Run the same command again to continue.`);
    });
    let left = 0;
    for (const [at, queue] of queues.entries()) {
      const now = await countsInRedis(redis, queue);
      left += sum(now);
      printTable(queue, {
        'in Redis before': before[at] ?? [],
        moved: tally.of(queue),
        'in Redis now': now,
        'in Tuplet now': await countsInTuplet(store.space, queue),
      });
      for (const blocker of blockers.get(queue) ?? []) print(`  ${advice[blocker]}`);
      if ((await store.meta(queue))['paused'] !== undefined)
        print('  It is paused on Tuplet. Workers get its jobs after queue.resume().');
      print();
    }
    if (tally.duplicates > 0)
      print(
        `Not added, because Tuplet has the same jobId, deduplication id or scheduler: ${number(tally.duplicates)}. They are kept as tuples. To see them, run:\n  tuplet read --space ${options.space} '"${entryTag}",?string,"","duplicate",...'`,
      );
    const place = `database ${redis.options.db ?? 0} of Redis with the prefix "${options.prefix}"`;
    const rest =
      left === 0
        ? `Nothing${options.queue ? ' of these queues' : ''} is left in ${place}.`
        : `Left in Redis: ${number(left)}. Run this command again later.`;
    print(`Jobs moved: ${number(tally.total)}. ${rest}`);
    const hints = await otherPrefixHints(redis, options.prefix);
    for (const hint of hints) print(hint);
    // With --queue, the caller expects other queues to stay.
    const isDone = left === 0 && (hints.length === 0 || options.queue !== undefined);
    return isDone ? exitCodes.done : exitCodes.jobsLeft;
  } finally {
    await connection.close();
  }
}

async function run(options: Options): Promise<number> {
  const redis = await connectRedis(options.from);
  try {
    const queues = await chosenQueues(redis, options);
    print(`Target: the space "${options.space}" on Tuplet\n`);
    return await (options.dryRun ? dryRun : realRun)(redis, queues, options);
  } finally {
    redis.disconnect();
  }
}

const help = `
Moves waiting, prioritized, delayed and failed jobs, flows and job schedulers, and
removes them from Redis. Running and completed jobs stay. Producers and workers can
run on both sides. If the command is interrupted, run it again with the same --to.

Exit code: 0 if nothing is left in Redis, 2 if jobs are left, 1 after an error.
Jobs with other prefixes count as left, unless you use --queue.

Examples:
  $ npx tuplet-bullmq move --from redis://localhost:6379 --to tuplet://localhost:7447 --dry-run
  $ npx tuplet-bullmq move --from redis://localhost:6379 --to tuplet://localhost:7447
  $ REDIS_URL=rediss://:secret@cache:6380/2 npx tuplet-bullmq move --to tuplet://a,b,c --queue mail`;

const program = new Command('tuplet-bullmq')
  .description('Tools for BullMQ on Tuplet.')
  .showHelpAfterError('Try --help.');
program
  .command('move')
  .description('Move BullMQ 5 or 6 jobs from Redis to Tuplet.')
  .addOption(new Option('--from <url>', 'the Redis server').env('REDIS_URL').makeOptionMandatory())
  .addOption(
    new Option('--to <url>', 'the Tuplet servers').env('TUPLET_SERVER').makeOptionMandatory(),
  )
  .option('--queue <names...>', 'move only these queues (default: all)')
  .option('--prefix <prefix>', "BullMQ's key prefix", 'bull')
  .option('--space <name>', 'the space of the queues on Tuplet', 'bullmq')
  .option('--dry-run', 'show the counts of both sides, and change nothing')
  .addHelpText('after', help)
  .action(async (options: Options) => {
    process.exitCode = await run(options).catch((error: Error) => {
      process.stderr.write(`error: ${error.message}\n`);
      return exitCodes.failed;
    });
  });
await program.parseAsync();
