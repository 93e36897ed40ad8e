/** `tuplet run` runs the workers of a file in processes, and adapts their number to the load. */
import { statSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { timerMsMax } from '@tuplet/proto';
import { type Command, Option } from 'commander';
import { exitCodes } from '../../base/exit-codes.ts';
import {
  type ClientOptions,
  clientCommand,
  examples,
  shareOptions,
} from '../connection/client-command.ts';
import { Supervisor } from '../run/supervisor.ts';
import {
  parseCount,
  parseDuration,
  parseLimit,
  parseSize,
} from '../terminal/durations-and-sizes.ts';
import { watchSignals, whenInterruptedAgain } from '../terminal/signals.ts';
import { print, say } from '../terminal/terminal.ts';

/** Durations are in ms. */
interface RunOptions extends ClientOptions {
  readonly min: number;
  readonly max?: number;
  readonly maxWait: number;
  readonly idle: number;
  readonly maxMemory?: number;
  readonly stopTimeout: number;
  readonly watch?: true;
}

/** A larger number of processes is probably a typing mistake. */
const processesMax = 1_000;
/** Node.js alone needs more than this, so a smaller limit lacks its unit. */
const memoryBytesMin = 32_000_000;

const help = `
Each function that the file exports is a unit. It gets the space and the client, and starts workers:
  import { t } from 'tuplet';
  export const squares = (space) => space.worker(['square', t.int], ([, n]) => [['squared', n, n * n]]);

Each unit has processes of its own. --min and --max apply to each unit. A process that is no longer
needed finishes its jobs first, however long they take. One that dies is restarted with backoff.

SIGHUP loads new code. If that fails, the old processes continue.

After Ctrl-C or SIGTERM, the processes finish their jobs. After --stop-timeout or a second signal, they
return the unfinished ones to the space. This does not count as a failure of these jobs.

To clean up after the workers of a process have stopped: process.once('beforeExit', () => pool.end())

Scaling requires the read right for the jobs. With the observe right, it ignores jobs that are held back
by an order or a limit.
${examples(
  'run units.mjs',
  'run units.mjs --watch                       # for development',
  'run units.mjs --min 0 --max 20 --max-memory 500MB',
  'run units.mjs squares --min 1 --max 1       # one unit, without scaling',
)}`;

export function addRun(program: Command): void {
  const description = 'run the workers of a file in as many processes as they need';
  const duration = (flags: string, text: string, preset: string, parse = parseLimit): Option =>
    new Option(flags, text).argParser(parse).default(parse(preset), preset);
  clientCommand(program, 'run <file> [units...]', description, {
    hasSpace: true,
    hasOutput: false,
    limit: '',
  })
    .option(
      '--min <count>',
      'minimum number of processes; can be 0',
      parseCount(0, processesMax),
      1,
    )
    .option(
      '--max <count>',
      'maximum number of processes (default: the number of CPU cores)',
      parseCount(1, processesMax),
    )
    .addOption(duration('--max-wait <duration>', 'add processes if a job waits this long', '1s'))
    .addOption(duration('--idle <duration>', 'remove processes not needed for this long', '20s'))
    .option(
      '--max-memory <size>',
      'replace a process that uses more, such as 500MB',
      parseSize(memoryBytesMin),
    )
    .addOption(
      duration(
        '--stop-timeout <duration>',
        'time for jobs to finish after a signal',
        '25s',
        parseDuration,
      ),
    )
    .option('--watch', 'load new code when the file or one of its imports changes')
    .addHelpText('after', help)
    .action(supervise);
}

function supervise(file: string, units: readonly string[], options: RunOptions): void {
  const { min, max = Math.max(min, availableParallelism()) } = options;
  if (min > max) reject(`--min ${min} is more than --max ${max}`);
  if (!isFile(file)) reject(`there is no file ${file}; see \`tuplet help run\` for an example`);
  shareOptions(options);
  const stopTimeoutMs = Math.min(options.stopTimeout, timerMsMax);
  const supervisor = new Supervisor(
    {
      file,
      units,
      min,
      max,
      maxWaitMs: options.maxWait,
      idleMs: options.idle,
      memoryBytesMax: options.maxMemory ?? Number.POSITIVE_INFINITY,
      stopTimeoutMs,
      exposeToken: options.exposeToken === true,
      isWatched: options.watch === true,
    },
    () => process.exit(exitCodes.failed),
  );
  const abandon = (): void => {
    print('returning unfinished jobs to the space');
    supervisor.abandon();
  };
  watchSignals({
    reload: () => {
      print(`loading ${file}`);
      supervisor.load();
    },
    stop: (reason) => {
      print(`stopping after the running jobs: ${reason}`);
      setTimeout(abandon, stopTimeoutMs);
      whenInterruptedAgain(abandon);
      // The client of this process only reads, so it need not be closed.
      void supervisor.stop().then(() => process.exit());
    },
  });
  supervisor.load();
}

function isFile(path: string): boolean {
  try {
    return statSync(path).isFile();
  } catch {
    return false;
  }
}

function reject(message: string): never {
  say(`tuplet: ${message}`);
  process.exit(exitCodes.usage);
}
