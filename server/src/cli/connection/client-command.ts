/** Runs commands that need a server: their common options, connection, time limit and output. */
import { type Client, connect, type Space, TupletError } from '@tuplet/client';
import { timerMsMax } from '@tuplet/proto';
import { type Command, Option } from 'commander';
import { exitCodes } from '../../base/exit-codes.ts';
import { type Format, table } from '../language/output.ts';
import { parseLimit } from '../terminal/durations-and-sizes.ts';
import { explain } from '../terminal/exit.ts';
import { whenInterrupted } from '../terminal/signals.ts';
import { print, say } from '../terminal/terminal.ts';
import { optionsByVariable } from './environment-variables.ts';

/** Options of every client command. */
export interface ClientOptions {
  readonly server: string;
  readonly output: Format;
  readonly space?: string;
  readonly ca?: string;
  readonly cert?: string;
  readonly key?: string;
  readonly serverName?: string;
  readonly tokenFile?: string;
  readonly exposeToken?: boolean;
  /** Time limit in ms. In `tuplet work`, that of the commands that it runs. */
  readonly timeout?: number;
  /**
   * How long to wait for a server that is still starting, in ms. Default: 10 s, or without a limit if
   * the command has none.
   */
  readonly startingMs?: number;
}

/** What a command can use: a connected client and functions to print results. */
export interface Session {
  readonly client: Client;
  readonly space: Space;
  readonly format: Format;
  /**
   * Aborts when the user interrupts the command, or when the output cannot be written. A command
   * that never reads this property ends at once when it is interrupted.
   */
  readonly signal: AbortSignal;
  /** Call this after each step of a long command. Its time limit then starts again. */
  readonly progress: () => void;
  /** Prints the result as a text, or with `-o json` as one JSON object. */
  show(json: object, text: string): void;
  /** Prints a table with a row for each item, or with `-o json` a JSON object for each. */
  showRows<Item>(
    items: readonly Item[],
    jsonOf: (item: Item) => object,
    heads: readonly string[],
    rowOf: (item: Item) => readonly string[],
  ): void;
  print(text: string): void;
}

export const defaultServer = 'tuplet://localhost:7447';
/** How long commands wait for a server, in ms. Those that run until they are stopped wait without a limit. */
export const connectMs = 10_000;

/**
 * Adds a command that connects to a server. `hasSpace` adds the option `--space`, and `hasOutput`
 * adds `--output`. Without `hasKeyFile`, the command can give `--key` another meaning. `limit` explains
 * `--timeout`. If it is empty, the command has no time limit.
 */
export function clientCommand(
  parent: Command,
  usage: string,
  description: string,
  {
    hasSpace = false,
    hasOutput = true,
    hasKeyFile = true,
    limit = 'give up after this time without progress',
  }: {
    readonly hasSpace?: boolean;
    readonly hasOutput?: boolean;
    readonly hasKeyFile?: boolean;
    readonly limit?: string;
  } = {},
): Command {
  const command = parent.command(usage).description(description);
  const server = new Option(
    '-s, --server <url>',
    'one or more nodes, such as tuplet://a,b,c; tuplets:// for TLS; or a data folder, such as ./data',
  );
  server.env('TUPLET_SERVER').default(defaultServer);
  command.addOption(server);
  for (const [flags, variable, text] of securityOptions) {
    if (variable === 'TUPLET_KEY' && !hasKeyFile) continue;
    const option = new Option(flags, text).helpGroup('Security options:');
    command.addOption(variable === '' ? option : option.env(variable));
  }
  if (hasOutput) command.addOption(outputOption());
  const timeout = new Option('--timeout <duration>', limit).argParser(parseLimit);
  if (limit !== '') command.addOption(timeout.default(60_000, '1m'));
  const space = new Option('--space <name>', 'name of the space').env('TUPLET_SPACE');
  return hasSpace ? command.addOption(space.default('default')) : command;
}

/** The option for the format of the output. */
function outputOption(): Option {
  const formats = ['table', 'json'];
  return new Option('-o, --output <format>', 'output format').choices(formats).default('table');
}

/** Each option with its environment variable, if it has one, and its description. */
const securityOptions = [
  ['--ca <file>', 'TUPLET_CA', 'CA that signs the certificates of the servers'],
  ['--cert <file>', 'TUPLET_CERT', 'certificate of this client'],
  ['--key <file>', 'TUPLET_KEY', 'private key of --cert'],
  [
    '--server-name <name>',
    'TUPLET_SERVER_NAME',
    "name in the servers' certificates (default: the host in --server)",
  ],
  [
    '--token-file <file>',
    'TUPLET_TOKEN_FILE',
    'file with the token of this client; without it, the token in TUPLET_TOKEN is used',
  ],
  [
    '--expose-token',
    '',
    'send the token without encryption, if the network already encrypts traffic',
  ],
] as const;

/** The examples at the end of a help text. `lines` lack the name of the program. */
export function examples(...lines: readonly string[]): string {
  return ['\nExamples:', ...lines.map((line) => `  $ tuplet ${line}`)].join('\n');
}

/**
 * Returns an action for Commander that runs `command` with a connected client. `command` gets the
 * arguments and then the options. It returns an exit code if that is not 0.
 */
export function withClient<Args extends readonly unknown[]>(
  command: (session: Session, ...args: Args) => Promise<void> | Promise<number>,
): (...args: [...Args, ...unknown[]]) => Promise<void> {
  return (...args) => {
    const options = args.at(-2) as ClientOptions;
    return run(options, (session) => command(session, ...(args as unknown as Args)));
  };
}

/**
 * Connects a client, runs a command with it and sets the exit code. Prints an error as one line on
 * standard error. Gives up after `timeout` without a call of `progress`.
 */
export async function run(
  options: ClientOptions,
  command: (session: Session) => Promise<void> | Promise<number>,
): Promise<void> {
  const { timeout: limitMs = Number.POSITIVE_INFINITY, output: format } = options;
  const interrupt = new AbortController();
  const onInterrupt = (): void => interrupt.abort();
  let isWatched = false;
  let isLate = false;
  let close = (): unknown => undefined;
  const giveUp = (): void => {
    isLate = true;
    interrupt.abort();
    // All calls of the command then fail.
    close();
  };
  // The longest timer ends after 25 days, and some commands run for longer.
  const limit = Number.isFinite(limitMs)
    ? setTimeout(giveUp, Math.min(limitMs, timerMsMax))
    : undefined;
  const unconfirmed: number[] = [];
  shareOptions(options);
  try {
    await using client = await connect(options.server, {
      exposeToken: options.exposeToken === true,
      connectTimeoutMs: connectTimeoutOf(options),
      exactValues: true,
      onStatus: ({ reason }) => {
        if (reason !== undefined) say(`tuplet: still connecting: ${reason}`);
      },
      onUnconfirmed: (tupleIds) => unconfirmed.push(...tupleIds),
    });
    close = () => client.close();
    process.stdout.once('error', onInterrupt);
    const code = await command({
      client,
      space: client.space(options.space ?? 'default'),
      format,
      get signal() {
        if (!isWatched) whenInterrupted(onInterrupt);
        isWatched = true;
        return interrupt.signal;
      },
      progress: () => {
        limit?.refresh();
      },
      show: (json, text) => print(format === 'json' ? JSON.stringify(json) : text),
      showRows: (items, jsonOf, heads, rowOf) => {
        if (format === 'table') print(table(heads, items.map(rowOf)));
        else for (const item of items) print(JSON.stringify(jsonOf(item)));
      },
      print,
    });
    const exitCode = code ?? exitCodes.ok;
    // Some commands do not throw when they are interrupted.
    if (isLate && exitCode !== exitCodes.ok) throw new Error('interrupted');
    process.exitCode = exitCode;
  } catch (error) {
    const { code, text } = isLate
      ? explainLate(error, limitMs)
      : explain(error, interrupt.signal.aborted);
    say(`tuplet: ${text}`);
    process.exitCode = code;
  } finally {
    clearTimeout(limit);
    process.stdout.removeListener('error', onInterrupt);
  }
  // The client keeps trying to confirm receipts until it is closed.
  if (unconfirmed.length === 0) return;
  const ids = unconfirmed.join(', ');
  say(
    `tuplet: no server confirmed the receipt, so another client may take these tuples again: ${ids}`,
  );
  process.exitCode = exitCodes.unavailable;
}

/** How long a command waits for a server at its start, in ms. */
export function connectTimeoutOf({
  startingMs,
  timeout = Number.POSITIVE_INFINITY,
}: Pick<ClientOptions, 'startingMs' | 'timeout'>): number {
  if (startingMs !== undefined) return startingMs;
  // A command that runs until it is stopped can start before its server.
  return timeout === Number.POSITIVE_INFINITY ? timeout : Math.min(connectMs, timeout);
}

/**
 * Sets the environment variables of these options. `connect` reads them, and so do the commands that
 * `tuplet work` runs.
 */
export function shareOptions(options: ClientOptions): void {
  for (const [variable, name] of Object.entries(optionsByVariable))
    if (options[name] !== undefined) process.env[variable] = options[name];
  // The file has priority.
  if (options.tokenFile !== undefined) delete process.env['TUPLET_TOKEN'];
}

/** Explains the error of a command that was ended because it was not done in time. */
function explainLate(error: unknown, limitMs: number): ReturnType<typeof explain> {
  if (error instanceof TupletError && error.code === 'UNAVAILABLE') return explain(error);
  const isSurelyUndone = error instanceof TupletError && error.definite;
  const mayHaveHappened = isSurelyUndone ? '' : ' (the operation may have happened)';
  return {
    code: exitCodes.unavailable,
    text: `not done within ${limitMs / 1_000} s${mayHaveHappened}; see \`tuplet cluster status\`, or set a longer --timeout`,
  };
}
