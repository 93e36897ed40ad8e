/**
 * `npm run torture -- --rounds N`: kills real servers again and again under real clients, and
 * checks the clients' history. See DESIGN.md.
 */

import { copyFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command, InvalidArgumentError } from 'commander';
import { operationsDefault } from './counts.ts';
import { runDamages } from './damage.ts';
import { buildNextVersion } from './next-version.ts';
import { failuresOf, failureText, RoundTotals, roundLine } from './report.ts';
import { runRound } from './round.ts';
import { runSoak } from './soak/soak.ts';
import { runSpikes } from './spikes.ts';
import { runSplits } from './splits.ts';

const examples = `
Each round starts a new server, client processes that call all operations, worker processes, an
observer of all events, and watchers that resume their notifications. The server is repeatedly killed
with SIGKILL and restarted with its data. Clients and workers are killed, or paused for longer than
their session's lease. Then the faults stop, and the remaining tuples are read.
A round fails if an acknowledged write is lost, two clients get the same tuple, an answer says
"nothing" although a tuple matched, a notification has a gap or a repetition, or a job is not done
exactly once and in order. It also fails if it is too small: under 10 s, fewer than --operations, of
which 20% are blocking and 20% unpinned, or fewer than one job for 20 of them.

Examples:
  $ npm run torture -- --rounds 10
  $ npm run torture -- --rounds 1 --seconds 20 --history history.jsonl
  $ npm run torture -- --rounds 1 --seed 7 --keep
  $ npm run torture -- --rounds 5 --nodes 3     # nodes are also paused, isolated, lost and drained
  $ npm run torture -- --outages --seconds 120  # no living client may get a tuple twice
  $ npm run torture -- --damage 200             # three nodes repair their files by themselves
  $ npm run torture -- --splits 20              # partitions split and merge while nodes are killed
  $ npm run torture -- --spikes 20              # each spike splits its queue, and no partition stays
  $ npm run torture -- --soak 120               # two hours of mixed load and faults show leaks
  $ npm run torture -- --upgrade --nodes 3 --clients 3`;

interface Options {
  readonly rounds: number;
  readonly seconds: number;
  readonly operations: number;
  readonly clients: number;
  readonly nodes: number;
  readonly seed: number;
  readonly history?: string;
  readonly keep?: boolean;
  readonly outages?: boolean;
  readonly upgrade?: boolean;
  readonly damage?: number;
  readonly splits?: number;
  readonly spikes?: number;
  readonly soak?: number;
}

function atLeast(least: number): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (Number.isInteger(value) && value >= least) return value;
    throw new InvalidArgumentError(`must be a whole number of at least ${least}`);
  };
}

function tell(problems: readonly string[], success: string, { keep }: Options, base: string): void {
  process.stdout.write(`${problems.slice(0, 20).join('\n') || success}\n`);
  if (problems.length === 0 && keep !== true) rmSync(base, { recursive: true, force: true });
  else process.stdout.write(`kept: ${base}\n`);
  process.exitCode = problems.length === 0 ? 0 : 1;
}

async function torture(options: Options): Promise<void> {
  const base = mkdtempSync(join(tmpdir(), 'tuplet-torture-'));
  if (options.damage !== undefined) {
    const problems = await runDamages(options.damage, options.seed, base);
    return tell(problems, 'nothing is lost, and all folders are whole', options, base);
  }
  if (options.spikes !== undefined) {
    const problems = await runSpikes(options.spikes, base);
    return tell(problems, 'the cluster has grown and shrunk with its load', options, base);
  }
  if (options.soak !== undefined) {
    const problems = await runSoak(options.soak, options.seed, base);
    return tell(problems, 'nothing is lost or doubled, and memory has not grown', options, base);
  }
  if (options.splits !== undefined) {
    const problems = await runSplits(options.splits, options.seed, base);
    return tell(
      problems,
      'nothing is lost, doubled or out of order, and all backups are whole',
      options,
      base,
    );
  }
  const {
    rounds,
    seconds,
    operations,
    clients,
    nodes,
    seed,
    outages: hasOutages = false,
  } = options;
  const next = options.upgrade === true ? buildNextVersion(join(base, 'next')) : undefined;
  const totals = new RoundTotals();
  const failures: string[] = [];
  for (let number = 1; number <= rounds; number++) {
    const begunMs = performance.now();
    const folder = join(base, `round-${number}`);
    const settings = {
      number,
      seed,
      seconds,
      operations,
      clients,
      nodes,
      folder,
      hasOutages,
      next,
    };
    const report = await runRound(settings);
    totals.add(report);
    process.stdout.write(`${roundLine(report, rounds, performance.now() - begunMs)}\n`);
    if (options.history !== undefined) copyFileSync(report.historyPath, options.history);
    if (failuresOf(report).length > 0) {
      const text = `round ${number}:\n${failureText(report)}`;
      process.stdout.write(text);
      failures.push(text);
    } else if (options.keep !== true) rmSync(folder, { recursive: true, force: true });
  }
  // Repeats the failures after the table, so that they are among the last lines.
  process.stdout.write([totals.text(), ...failures].join(''));
  if (totals.failed === 0 && options.keep !== true) {
    rmSync(base, { recursive: true, force: true });
  } else process.stdout.write(`kept: ${base}\n`);
  process.exitCode = totals.failed === 0 ? 0 : 1;
}

await new Command('torture')
  .description('Kill real servers and clients under load, then check what the clients saw.')
  .option('--rounds <count>', 'number of rounds', atLeast(1), 1)
  .option('--seconds <seconds>', 'seconds of work and faults per round', atLeast(1), 12)
  .option(
    '--operations <count>',
    'a round continues until so many have succeeded',
    atLeast(500),
    operationsDefault,
  )
  .option('--clients <count>', 'number of client processes', atLeast(2), 16)
  .option('--nodes <count>', 'number of servers; with several, one at a time fails', atLeast(1), 1)
  .option(
    '--seed <seed>',
    'selects faults and operations, but not their exact timing',
    atLeast(0),
    1,
  )
  .option(
    '--history <file>',
    'save the history of the last round (format: server/sim/check/HISTORY.md)',
  )
  .option(
    '--outages',
    'instead of all faults: kill all servers at once, and restart them after 5 to 60 s',
  )
  .option('--upgrade', 'instead of all faults: upgrade to an artificial next version, and go back')
  .option(
    '--damage <count>',
    'instead of rounds: flip bits in files, cut and delete them',
    atLeast(1),
  )
  .option(
    '--splits <count>',
    'instead of rounds: kill a node and make a backup during each of so many splits and merges',
    atLeast(1),
  )
  .option('--spikes <count>', 'instead of rounds: overload one queue after the other', atLeast(1))
  .option(
    '--soak <minutes>',
    'instead of rounds: a long mixed load with faults, splits and merges; memory must not grow',
    atLeast(5),
  )
  .option('--keep', 'also keep data and histories of successful rounds')
  .addHelpText('after', examples)
  .action(torture)
  .parseAsync();
