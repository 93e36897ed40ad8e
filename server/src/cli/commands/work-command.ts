/** `tuplet work` runs any program as a worker. */
import type { Claim, Template, TupletError, Writable, WritableTuple } from '@tuplet/client';
import { failureLimitMax, limits, timerMsMax } from '@tuplet/proto';
import type { Command } from 'commander';
import { defined } from '../../base/defined.ts';
import { exitCodes } from '../../base/exit-codes.ts';
import {
  type ClientOptions,
  clientCommand,
  connectMs,
  examples,
  run,
  type Session,
} from '../connection/client-command.ts';
import { formatTuple } from '../language/format.ts';
import { templateIn } from '../language/named-fields.ts';
import { shortened, type Tuple, tupleJson } from '../language/output.ts';
import { valueFromJson } from '../language/value-json.ts';
import { runCommand, SpawnError } from '../terminal/command-process.ts';
import { parseCount, parseLimit } from '../terminal/durations-and-sizes.ts';
import { whenInterruptedAgain } from '../terminal/signals.ts';
import { say } from '../terminal/terminal.ts';

interface WorkOptions extends ClientOptions {
  readonly concurrency: number;
  /** Maximum duration of the command, in ms. */
  readonly timeout?: number;
  readonly results?: true;
  readonly prefer?: true;
  readonly maxErrors?: number;
  readonly maxCrashes?: number;
  /** In ms. */
  readonly exitWhenIdle?: number;
  /** In ms. */
  readonly offlineTimeout?: number;
}

/** A command exits with this code to have its tuple retried later: EX_TEMPFAIL of sysexits.h. */
const laterCode = 75;
/** How long the tuple is then delayed, in ms. */
const laterMs = 10_000;
/** A command exits with this code if a retry would not help: EX_DATAERR of sysexits.h. */
const uselessCode = 65;
/**
 * Maximum size of a command's results, in bytes. JSON can be several times larger than the encoded
 * tuples.
 */
const outputBytesMax: number = 8 * limits.messageBytesMax;
/** Each command is a process. A larger number is probably a typing mistake. */
const concurrencyMax = 1_000;

const help = `
The command runs once for each tuple. It reads the tuple from its standard input, as one line of JSON:
  {"tuple":["thumbnail","cat.png"],"id":42,"failures":0,...}

It has these environment variables:
  TUPLET_ID                     the tuple's id
  TUPLET_IDEMPOTENCY_KEY        for other systems: the same in each attempt, and new for each job
  TUPLET_FENCING_TOKEN          a number that is higher for each claim of the tuple
  TUPLET_FAILURES               how many times the tuple has failed
  TUPLET_SERVER, TUPLET_SPACE   so that the command can run tuplet itself; the security
                                options are passed on too

The tuple stays in the space until the command ends:
  exit code 0     the tuple is done and is removed
  exit code ${laterCode}    the tuple is available again after ${laterMs / 1_000} s
  exit code ${uselessCode}    the tuple is dead at once, because a retry would not help
  any other       the tuple has failed. It is retried with backoff until it is dead (see \`tuplet jobs\`).
                  The last line of the command's error output is kept as the reason.

After \`tuplet cancel\` or \`tuplet delete\` of its tuple, the command gets SIGTERM. This is not a failure.

After Ctrl-C or SIGTERM, the worker waits for the running commands and then stops. A second signal stops the
commands and returns their tuples to the space.

If the worker is killed with SIGKILL, its commands keep running, and other workers get the same tuples. To prevent
this, run the worker in a container. Or have the downstream system reject stale values of
TUPLET_FENCING_TOKEN.
${examples(
  "work 'thumbnail,?string' --concurrency 4 -- ./resize.sh",
  "work mail --timeout 30s -- sh -c 'jq -r .tuple[1] | xargs ./send-mail'",
  "work 'mail,urgent,...;mail,...' --prefer -- ./send-mail    # urgent mail first",
  'work report --exit-when-idle 10s -- ./report     # for cron',
  `work 'square,?int' --results -- jq -c '["squared", .tuple[1], .tuple[1] * .tuple[1]]'`,
)}`;

export function addWork(program: Command): void {
  const description = 'run a command for each matching tuple, until interrupted';
  const usage = 'work <template> <command...>';
  clientCommand(program, usage, description, { hasSpace: true, hasOutput: false, limit: '' })
    .usage('<template> [options] -- <command> [args...]')
    .option(
      '-j, --concurrency <count>',
      'run up to this many commands at the same time',
      parseCount(1, concurrencyMax),
      1,
    )
    .option(
      '--timeout <duration>',
      'stop a command that runs longer than this; this counts as a failure',
      parseLimit,
    )
    .option(
      '--offline-timeout <duration>',
      'stop the running commands if no server answers for this long (default: 60s)',
      parseLimit,
    )
    .option(
      '--prefer',
      'take matches of the first template before those of the next, as in "job,urgent,...;job,..."',
    )
    .option(
      '--exit-when-idle <duration>',
      'stop after this time without a matching tuple, such as 10s',
      parseLimit,
    )
    .option(
      '--max-errors <count>',
      'a tuple is dead after this many errors; 0: never (default: the limit of the space)',
      parseCount(0, failureLimitMax),
    )
    .option(
      '--max-crashes <count>',
      'a tuple is dead after this many worker crashes; 0: never (default: 30, or the limit for errors if that is 0 or 1)',
      parseCount(0, failureLimitMax),
    )
    .option('--results', 'write the tuples that the command prints, one JSON list per line')
    .addHelpText('after', help)
    .action((text: string, words: readonly string[], { timeout, ...options }: WorkOptions) =>
      // With --exit-when-idle, the next start may follow soon.
      run(
        options.exitWhenIdle ? { ...options, startingMs: connectMs } : options,
        async (session) => {
          const killed = new AbortController();
          const kill = (): void => killed.abort();
          session.signal.addEventListener('abort', () => whenInterruptedAgain(kill));
          // The terminal does not end the commands, because they have their own process groups.
          process.once('SIGHUP', kill).once('SIGQUIT', kill);
          return work(session, {
            template: await templateIn(session.space, text, options.prefer),
            command: words,
            concurrency: options.concurrency,
            timeoutMs: timeout && Math.min(timeout, timerMsMax),
            idleMs: options.exitWhenIdle && Math.min(options.exitWhenIdle, timerMsMax),
            offlineTimeoutMs: options.offlineTimeout,
            maxErrors: options.maxErrors,
            maxCrashes: options.maxCrashes,
            hasResults: options.results === true,
            killed: killed.signal,
          });
        },
      ),
    );
}

/** What to run, and for which tuples. */
export interface Work {
  readonly template: Template;
  readonly command: readonly string[];
  readonly concurrency: number;
  readonly timeoutMs: number | undefined;
  /** Stop after this time without work. Undefined: never. */
  readonly idleMs?: number | undefined;
  /** See WorkerOptions. */
  readonly offlineTimeoutMs?: number | undefined;
  /** See ClaimOptions. */
  readonly maxErrors?: number | undefined;
  /** See ClaimOptions. */
  readonly maxCrashes?: number | undefined;
  /** Whether the command prints results. */
  readonly hasResults: boolean;
  /** Aborts to stop the running commands and return their tuples to the space. */
  readonly killed: AbortSignal;
}

/**
 * Runs a command for each matching tuple until the session's signal aborts. Resolves with the exit
 * code when all commands have ended. Rejects if the command cannot be started.
 */
export async function work(
  { space, signal }: Pick<Session, 'space' | 'signal'>,
  options: Work,
): Promise<number> {
  const { template, concurrency, timeoutMs = timerMsMax, idleMs, killed } = options;
  const { maxErrors, maxCrashes, offlineTimeoutMs } = options;
  let running = 0;
  let idleTimer: NodeJS.Timeout | undefined;
  const becomeIdle = (): void => {
    if (idleMs !== undefined) idleTimer = setTimeout(() => void stopIfDone(), idleMs);
  };
  const stopIfDone = async (): Promise<void> => {
    // On a busy machine, the first tuples may arrive later than this.
    const left = await space
      .count(template, { states: ['ready'] })
      .catch(({ reason }: TupletError) =>
        // A worker needs no right to read.
        reason === 'PERMISSION_DENIED' ? 0 : 1,
      );
    if (running > 0) return;
    if (left === 0) void worker.close();
    else becomeIdle();
  };
  let startError: SpawnError | undefined;
  const handle = async (claim: Claim): Promise<readonly WritableTuple[] | undefined> => {
    const late = AbortSignal.timeout(timeoutMs);
    running += 1;
    clearTimeout(idleTimer);
    try {
      return await runFor(claim, AbortSignal.any([claim.signal, killed, late]), options);
    } catch (error) {
      if (error instanceof SpawnError) {
        // The command itself is broken. Stop the worker, so that not every tuple fails.
        startError = error;
        void worker.close();
      } else if (!killed.aborted)
        throw late.aborted ? new Error(`timed out after ${timeoutMs / 1_000} s`) : error;
      await claim.release();
      return undefined;
    } finally {
      running -= 1;
      if (running === 0) becomeIdle();
    }
  };
  const worker = space.worker(template, (_, claim) => handle(claim as Claim), {
    concurrency,
    ...defined({ maxErrors, maxCrashes, offlineTimeoutMs }),
    onFailure: sayFailure,
  });
  becomeIdle();
  signal.addEventListener('abort', () => {
    void worker.close();
    if (running > 0)
      say(`tuplet: waiting for running commands (${running}); interrupt again to end them`);
  });
  killed.addEventListener('abort', () => void worker.close());
  try {
    await worker.done;
  } finally {
    clearTimeout(idleTimer);
    await worker.close();
  }
  if (startError !== undefined) throw startError;
  return killed.aborted ? exitCodes.failed : exitCodes.ok;
}

function sayFailure(error: unknown, { tuple }: Claim<unknown>): void {
  const { message } = error as Error;
  say(`tuplet: ${shortened(formatTuple(tuple as readonly Writable[]))} failed: ${message}`);
}

/** Runs the command for one tuple and returns its results. Throws if the tuple has failed. */
async function runFor(
  claim: Claim,
  signal: AbortSignal,
  { command, hasResults }: Work,
): Promise<readonly WritableTuple[] | undefined> {
  const output: Buffer[] = [];
  let outputBytes = 0;
  const onOutput = (chunk: Buffer): void => {
    outputBytes += chunk.length;
    if (outputBytes <= outputBytesMax) output.push(chunk);
  };
  const { code, reason } = await runCommand({
    command,
    input: JSON.stringify(tupleJson(claim.tuple as Tuple)),
    environment: {
      TUPLET_ID: String(claim.id),
      TUPLET_IDEMPOTENCY_KEY: claim.idempotencyKey,
      TUPLET_FENCING_TOKEN: String(claim.token),
      TUPLET_FAILURES: String(claim.failures),
    },
    onOutput: hasResults ? onOutput : undefined,
    signal,
  });
  signal.throwIfAborted();
  if (code === laterCode) {
    await claim.release({ retryInMs: laterMs });
    return undefined;
  }
  if (code === uselessCode) {
    await claim.fail(reason, { retry: false });
    return undefined;
  }
  if (code !== 0) throw new Error(reason);
  if (outputBytes > outputBytesMax)
    throw new Error(`the results have ${outputBytes} bytes, more than ${outputBytesMax}`);
  return parseResults(Buffer.concat(output));
}

/** Parses the output of a command: one tuple per line. */
function parseResults(output: Uint8Array): readonly WritableTuple[] {
  const lines = new TextDecoder('utf-8', { fatal: true }).decode(output).split('\n');
  return lines.flatMap((line, at) => {
    if (line.trim() === '') return [];
    try {
      const json: unknown = JSON.parse(line);
      // `tuplet read -o json` prints objects with the tuple and its metadata.
      const fields: unknown = Array.isArray(json) ? json : Object(json).tuple;
      if (!Array.isArray(fields)) throw new TypeError('expected a list such as ["done",1]');
      return [fields.map(valueFromJson)];
    } catch (error) {
      const { message } = error as Error;
      throw new Error(
        `line ${at + 1} of the command's output is not a tuple: got '${shortened(line)}': ${message}`,
      );
    }
  });
}
