/** `tuplet serve`: starts a server, applies changed settings, and stops it. */

import { resolve } from 'node:path';
import { isatty } from 'node:tty';
import { blockCount } from '@tuplet/proto';
import { type Command, InvalidArgumentError, Option } from 'commander';
import type { Logger } from 'pino';
import { defaultListen } from '../../base/address.ts';
import { defined } from '../../base/defined.ts';
import { exitCodes } from '../../base/exit-codes.ts';
import type { ClusterOptions, NodeOptions, RunningNode } from '../../lifecycle/node.ts';
import { identityIn } from '../../lifecycle/process-folders.ts';
import { explainStart, listenEntries, type StartPlace } from '../../lifecycle/start-failure.ts';
import { restoredBefore } from '../../node/system/start-error.ts';
import { openServiceManager } from '../../node/system/systemd.ts';
import { addClientPortOptions, clientPortFrom } from '../serve/client-port-options.ts';
import {
  addClusterOptions,
  clusterOf,
  listenArgument,
  peerCredentialsOf,
  withPeerPort,
} from '../serve/cluster-options.ts';
import { Configuration } from '../serve/configuration.ts';
import { loadNode, messageOf, startWith, stop } from '../serve/run-node.ts';
import { memoryBytesMin, type ServeOptions } from '../serve/serve-options.ts';
import { openLog, RecentLog } from '../serve/server-log.ts';
import type { Reloaded } from '../serve-processes/messages.ts';
import {
  listensOf,
  type ProcessPlan,
  planProcesses,
  processesMax,
  processPeerPortsAbove,
  processPortsDefault,
} from '../serve-processes/plan.ts';
import { parseCount, parseDuration, parseSize } from '../terminal/durations-and-sizes.ts';
import { UsageError } from '../terminal/exit.ts';
import { watchSignals } from '../terminal/signals.ts';
import { print, say } from '../terminal/terminal.ts';

const examples = `
Examples:
  $ tuplet serve
  $ tuplet serve --data /var/lib/tuplet
  $ tuplet serve --listen 0.0.0.0:7447 --client-tls-cert server.crt --client-tls-key server.key \\
      --admin-token-file admin-token      # for clients on other machines
  $ tuplet serve --processes auto         # use all cores; see docs/guides/cores.md
  $ tuplet serve --listen 127.0.0.1:0     # choose a free port and print it
  $ tuplet serve --event-bytes 0        # keep no events: less memory, but no notify
  $ tuplet serve --restore /backups/monday
                                          # restore a backup into an empty data folder
  $ tuplet serve --config tuplet.yaml     # a file with a line for each option: "memory-bytes: 8GB"
  $ TUPLET_MEMORY_BYTES=8GB tuplet serve  # each option has an environment variable
  $ tuplet serve --config tuplet.yaml --check
                                          # check the options and print them

Clusters (--insecure is for tests only; for production see docs/guides/secure.md):
  $ tuplet serve --node 1 --initial-members 1=a:7448,2=b:7448,3=c:7448 --listen a:7447 --insecure
                                          # on host a; on b and c with --node 2 and --node 3
  $ tuplet serve --join a:7448,b:7448 --listen-peer d:7448 --listen d:7447 --insecure
                                          # add host d to the cluster
Always start a node with the same command.`;

/** Parts of a node that tests replace to simulate failures. */
type ServeEnvironment = (
  dataDir: string,
) => Promise<Pick<NodeOptions, 'disk' | 'clock' | 'segmentBytes' | 'scrubPauseMs' | 'onStarted'>>;

/** Hidden, because partitions split by themselves. Tests need it. With several, spaces are spread by default. */
export function partitionsOption(): Option {
  return new Option('--partitions <count>', 'partitions of a new cluster')
    .argParser(parseCount(1, blockCount))
    .hideHelp();
}

function parseMemory(text: string): number {
  const bytes = parseSize(0)(text);
  if (bytes >= memoryBytesMin) return bytes;
  throw new InvalidArgumentError(
    `Expected at least ${memoryBytesMin / 1e6}MB, with a unit, such as 8GB.`,
  );
}

function parseProcesses(text: string): number | 'auto' {
  if (text === 'auto') return text;
  if (/^[1-9]\d*$/.test(text) && Number(text) <= processesMax) return Number(text);
  throw new InvalidArgumentError(`Expected auto, or a number from 1 to ${processesMax}.`);
}

/** The `--log-level` option. */
export function logLevelOption(description: string): Option {
  const levels = ['trace', 'debug', 'info', 'warn', 'error', 'fatal', 'silent'];
  return new Option('--log-level <level>', description).choices(levels);
}

export function addServe(program: Command, environment?: ServeEnvironment): void {
  const serving = program
    .command('serve')
    .description('start a server')
    .option('-d, --data <folder>', 'data folder (created if missing)', './tuplet-data')
    .option(
      '-l, --listen <host:port>',
      'address for client connections',
      listenArgument,
      defaultListen,
    )
    .option(
      '--advertise <host:port>',
      'address that clients connect to (default: --listen)',
      listenArgument,
    )
    .option(
      '--listen-http <host:port>',
      'address of the HTTP port for operators: /livez, /readyz and /metrics, such as 127.0.0.1:7449 (default: off)',
      listenArgument,
    )
    .addOption(partitionsOption())
    .addOption(new Option('--spread-keys', 'split each tag with a key, for tests').hideHelp())
    .option(
      '--restore <folder>',
      'restore a backup into a new cluster; use the same backup on all initial members',
    )
    .option(
      '--event-bytes <size>',
      'total size of the events that each partition keeps, so that notify can resume after an interruption; 0 keeps none; use the same value on all nodes (default: 8MiB; in total at most 1/8 of --memory-bytes)',
      parseSize(0),
    )
    .option(
      '--event-age <duration>',
      'how long each partition keeps events, such as 30s or 2h; 0: not at all; use the same value on all nodes (default: 10m)',
      parseDuration,
    )
    .option(
      '--memory-bytes <size>',
      'reject writes when the resident memory of the server exceeds this, such as 8GB (default: 3/4 of the machine or container)',
      parseMemory,
    )
    .option(
      '--large-memory-bytes <size>',
      'memory for tuples of 1 KiB or more; above this, the oldest move to files (default: 1/16 of --memory-bytes, at most 64 MiB)',
      parseSize(0),
    )
    .addOption(eraseOption())
    .option(
      '--ignore-long-outage',
      'do not count an outage of more than 4 days for leases and delays, as in a cluster; a clock that is far ahead then expires nothing',
    )
    .option(
      '--config <file>',
      'read options from a YAML or JSON file; the command line and TUPLET_ variables take precedence',
    )
    .option('--check', 'check the options, print them as a file for --config, and exit');
  addProcessOptions(serving);
  addLogOptions(serving);
  addClientPortOptions(serving);
  addClusterOptions(serving).addHelpText('after', examples);
  const configuration = new Configuration(serving);
  serving.action(async () => {
    try {
      const options = (await configuration.read()).options as ServeOptions;
      if (options.check === true) await check(options, configuration);
      else await serve(options, configuration, environment);
    } catch (error) {
      if (!(error instanceof UsageError)) throw error;
      say(`tuplet: cannot serve: ${error.message}`);
      process.exitCode = exitCodes.usage;
    }
  });
}

function eraseOption(): Option {
  const text = 'how often the node rewrites the files that contain deleted data (default: 1h)';
  return new Option('--erase-every <duration>', text).argParser(parseDuration);
}

function addProcessOptions(serving: Command): Command {
  return serving
    .option(
      '--processes <count>',
      `processes that share the partitions, 1 to ${processesMax}, or auto for one per core (default: same as last time, or 1)`,
      parseProcesses,
    )
    .option(
      '--process-ports <port>',
      `base port of processes 2 and higher: process N accepts clients at this port + N, and other nodes at this port + ${processPeerPortsAbove} + N (default: ${processPortsDefault})`,
      parseCount(1, 65_535 - processPeerPortsAbove - processesMax),
    );
}

function addLogOptions(serving: Command): Command {
  return serving
    .addOption(
      logLevelOption(
        'log messages of this level and above; in a terminal, the default is warn',
      ).default(isatty(2) ? 'warn' : 'info'),
    )
    .addOption(
      new Option(
        '--log-format <format>',
        'write log lines as JSON or as text (default: text in a terminal, otherwise json)',
      ).choices(['json', 'text']),
    )
    .addOption(
      new Option(
        '--slow <duration>',
        'log calls that take longer than this, excluding time spent waiting for a tuple; 0: none',
      )
        .argParser(parseDuration)
        .default(300, '300ms'),
    );
}

/**
 * Prints the effective options. Fails like a start if their files are invalid. Throws UsageError.
 */
async function check(options: ServeOptions, configuration: Configuration): Promise<void> {
  const { cluster, clients, listens } = checkServeOptions(options);
  const { listen, advertise, restore } = options;
  const dataDir = resolve(options.data);
  const [{ checkFiles }, { openBackup }] = await loadNode();
  try {
    await checkFiles({ dataDir, listen, ...clients, ...defined({ advertise, cluster }) });
    if (restore !== undefined) await openBackup(resolve(restore));
  } catch (error) {
    failed(error, { dataDir, listens });
    return;
  }
  for (const warning of configuration.warnings()) say(warning);
  print(await configuration.text());
}

/** Prints why the server cannot start, and sets the exit code. */
function failed(error: unknown, place: StartPlace): void {
  const { code, text } = explainStart(error, place);
  say(`tuplet: cannot serve: ${text}`);
  process.exitCode = code;
}

interface CheckedOptions {
  readonly cluster: ClusterOptions | undefined;
  /** Undefined if the server has one process. */
  readonly plan: ProcessPlan | undefined;
  readonly clients: Pick<NodeOptions, 'clientTls' | 'access' | 'gatewayLimits' | 'peerSecurity'>;
  readonly listens: StartPlace['listens'];
  /** Functions that reload certificates. The node fills this list when it starts. */
  readonly reloads: (() => void)[];
}

/** Checks the combination of options. Throws UsageError. */
function checkServeOptions(options: ServeOptions): CheckedOptions {
  if (options.restore !== undefined && options.join !== undefined)
    throw new UsageError(
      '--restore only applies to a new cluster: leave it out with --join, the other nodes send the data',
    );
  const reloads: (() => void)[] = [];
  const onReload = (run: () => void): void => void reloads.push(run);
  const found = clusterOf(withPeerPort(options, identityIn(resolve(options.data)).peerAddress));
  const cluster = found && { ...found, onReload };
  const credentials = peerCredentialsOf(options);
  const clients = {
    ...clientPortFrom(options, onReload),
    ...(credentials && { peerSecurity: { credentials, onReload } }),
  };
  const plan = planProcesses(options, found);
  const listens = {
    '--listen': options.listen,
    '--listen-http': options.listenHttp,
    '--listen-peer': cluster?.listen,
    '--process-ports': plan && listensOf(plan)['--process-ports'],
  };
  checkListens(listens);
  return { cluster, plan, clients, listens, reloads };
}

/** Throws UsageError if two options have the same address. With port 0, each gets its own port. */
function checkListens(addresses: StartPlace['listens']): void {
  const options = new Map<string, string>();
  for (const [option, address] of listenEntries(addresses)) {
    if (address.endsWith(':0')) continue;
    const other = options.get(address);
    if (other !== undefined)
      throw new UsageError(
        `${other} and ${option} are both ${address}: choose another port for one of them`,
      );
    options.set(address, option);
  }
}

async function serve(
  options: ServeOptions,
  configuration: Configuration,
  environment: ServeEnvironment | undefined,
): Promise<void> {
  const checked = checkServeOptions(options);
  const { cluster, plan } = checked;
  // Log to standard error. Standard output contains only the line `serving at …`, which scripts
  // read.
  const recent = new RecentLog();
  const logger = await openLog({ level: options.logLevel, format: options.logFormat, recent });
  for (const warning of configuration.warnings()) logger.warn(warning);
  if (options.initialMembers !== undefined && cluster?.way.kind === 'join')
    logger.info(
      `joining the cluster as a new node, because --initial-members does not contain ${cluster.advertise}`,
    );
  const tellStarted = openServiceManager((problem) =>
    logger.warn({ problem }, 'cannot notify systemd, which may stop this server after a timeout'),
  );
  const onServing = (started: Started): void => {
    tellServing(started, options, logger);
    tellStarted();
  };
  const server = { options, configuration, logger, onServing };
  try {
    await (plan === undefined
      ? runOne(server, { ...checked, recent, environment })
      : runMany(server, plan));
  } catch (error) {
    failed(error, { dataDir: resolve(options.data), listens: checked.listens });
  }
}

type Started = Pick<RunningNode, 'address' | 'isNew' | 'wasRestored'>;

interface Server {
  readonly options: ServeOptions;
  readonly configuration: Configuration;
  readonly logger: Logger;
  /** Call it when the server accepts clients. */
  readonly onServing: (started: Started) => void;
}

/** Starts the server's only node in this process. */
async function runOne(
  server: Server,
  checked: CheckedOptions & {
    readonly recent: RecentLog;
    readonly environment: ServeEnvironment | undefined;
  },
): Promise<void> {
  const { options, configuration, logger } = server;
  const { cluster, clients, reloads, recent, environment } = checked;
  let node: RunningNode | undefined;
  let { slow } = options;
  // Install the handlers before the node starts. As process 1 of a container, Node.js would ignore
  // the signals without them.
  watchSignals({
    stop: (reason) => void stop(node, logger, reason),
    reload: (signal) => {
      void reload(server, signal).then((changed) => {
        slow = changed?.slow ?? slow;
      });
      for (const reload of reloads) reload();
    },
  });
  node = await startWith(options, {
    logger,
    recent,
    slow: () => slow,
    configuration: () => configuration.text(),
    node: { ...(await environment?.(resolve(options.data))), ...clients, ...defined({ cluster }) },
  });
  server.onServing(node);
}

/** Runs a node in each of several child processes, and exits when they have ended. */
async function runMany(server: Server, plan: ProcessPlan): Promise<void> {
  const { options, configuration, logger, onServing } = server;
  const { ServerSupervisor } = await import('../serve-processes/supervisor.ts');
  const settingsOf = async ({ logLevel, slow }: ServeOptions): Promise<Reloaded> => ({
    logLevel,
    slow,
    configuration: await configuration.text(),
  });
  const settings = await settingsOf(options);
  const supervisor = new ServerSupervisor({ plan, logger, settings, onServing });
  watchSignals({
    stop: (signal) => {
      logger.info({ signal }, 'stopping all processes');
      supervisor.stop();
    },
    reload: async (signal) => {
      const changed = await reload(server, signal);
      supervisor.reload(changed && (await settingsOf(changed)));
    },
  });
  const { code = exitCodes.ok, text } = (await supervisor.run()) ?? {};
  if (text !== undefined && supervisor.hasServed) logger.fatal(text);
  else if (text !== undefined) say(`tuplet: cannot serve: ${text}`);
  process.exit(code);
}

function tellServing(
  { address, isNew, wasRestored }: Started,
  options: ServeOptions,
  logger: Logger,
): void {
  const bootstrapped = isNew ? ' (a new cluster, because the data folder was empty)' : '';
  const ignored = wasRestored ? ` (${restoredBefore})` : '';
  print(`serving at ${address}, data in ${resolve(options.data)}${bootstrapped}${ignored}`);
  const server = `${options.clientTlsCert === undefined ? 'tuplet' : 'tuplets'}://${address}`;
  const target = address === defaultListen ? '' : ` -s ${server}`;
  if (isatty(2)) say(nextSteps(target, options.logLevel));
  else logger.info(`to see its tuples in a browser, run: tuplet console${target}`);
}

/** What a person at a terminal can do next. `target`: the option that names this server, if needed. */
function nextSteps(target: string, logLevel: string): string {
  // npm and npx set this variable. Their users have no `tuplet` in the PATH.
  const tuplet = process.env['npm_command'] === undefined ? 'tuplet' : 'npx tuplet';
  return `
Try it in a second terminal:
  ${tuplet} write${target} 'hello,world'
  ${tuplet} take${target} 'hello,*'
  ${tuplet} console${target}

Press Ctrl-C to stop.${logLevel === 'warn' ? ' To log more than warnings and errors, add --log-level info.' : ''}`;
}

/**
 * Reads the settings again, and sets the log level. Logs those that need a restart. Returns
 * undefined if the settings are invalid.
 */
async function reload(
  { configuration, logger }: Server,
  signal: string,
): Promise<ServeOptions | undefined> {
  logger.info({ signal }, 'reloading certificates and configuration');
  try {
    const found = await configuration.read((options) => checkServeOptions(options as ServeOptions));
    const options = found.options as ServeOptions;
    logger.level = options.logLevel;
    for (const name of found.changed.filter((each) => each !== 'log-level' && each !== 'slow'))
      logger.warn(`${name} has changed: restart the node to apply it`);
    return options;
  } catch (error) {
    logger.error(`cannot use the changed configuration: ${messageOf(error)}`);
    return undefined;
  }
}
