/** `tuplet cluster up`: starts a whole cluster on this machine with one command. */

import { mkdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { connect, TupletError } from '@tuplet/client';
import type { Command } from 'commander';
import { exitCodes } from '../../base/exit-codes.ts';
import { checkFormat } from '../../base/format-error.ts';
import { identityIn } from '../../lifecycle/process-folders.ts';
import { checkAddresses } from '../../node/system/check-addresses.ts';
import { memoryBytesDefault } from '../../node/system/memory-limit.ts';
import { examples } from '../connection/client-command.ts';
import { quoted } from '../language/shell-quote.ts';
import { parseReplicas } from '../serve/cluster-options.ts';
import { memoryBytesMin } from '../serve/serve-options.ts';
import { Subprocess } from '../terminal/child-processes.ts';
import { parseCount } from '../terminal/durations-and-sizes.ts';
import { explain, UsageError } from '../terminal/exit.ts';
import { pause } from '../terminal/pause.ts';
import { print, say } from '../terminal/terminal.ts';
import { logLevelOption, partitionsOption } from './serve-command.ts';

interface UpOptions {
  readonly nodes?: number;
  readonly data: string;
  readonly port: number;
  readonly partitions?: number;
  readonly replicas?: number;
  readonly logLevel: string;
}

/** A node's peer port is its client port plus this number. */
const peerPortsAbove = 100;

/** Pause between two checks whether every partition has a leader, in ms. */
const pollMs = 100;

/** Nodes that have not stopped after this time are killed, in ms. Servers stop within 20 s. */
const stopMsMax = 30_000;

/** Maximum number of nodes. */
const nodesMax = 9;

/** Default number of nodes in a new cluster. */
const nodesDefault = 3;

export function addUp(cluster: Command): void {
  cluster
    .command('up')
    .description('run a local cluster for testing, until interrupted; the data is kept')
    .option(
      '-n, --nodes <count>',
      `number of nodes, 1 to ${nodesMax} (default: as before, or ${nodesDefault} for a new cluster)`,
      parseCount(1, nodesMax),
    )
    .option('-d, --data <folder>', 'folder for the data of all nodes', './tuplet-cluster')
    .option(
      '-p, --port <number>',
      `client port of the first node; the other nodes use the next ports. Peer ports are ${peerPortsAbove} higher`,
      parseCount(1, 65_535 - peerPortsAbove - nodesMax),
      7447,
    )
    .addOption(partitionsOption())
    .option('--replicas <count>', 'replicas of each partition of a new cluster', parseReplicas)
    .addOption(logLevelOption('print log messages of this level and above').default('warn'))
    .addHelpText(
      'after',
      examples(
        'cluster up',
        'cluster up --nodes 5 --data /tmp/five --port 8447',
        'cluster up                  # continues with the data of the last run',
      ),
    )
    .action(async (options: UpOptions) => {
      try {
        await up(options);
      } catch (error) {
        const isOfFolder = error instanceof Error && 'code' in error;
        const { code, text } = explain(
          isOfFolder
            ? new Error(
                `cannot use the folder ${resolve(options.data)}: ${error.message}; choose another with --data`,
              )
            : error,
        );
        say(`tuplet: ${text}`);
        process.exitCode = code;
      }
    });
}

async function up(options: UpOptions): Promise<void> {
  const folder = resolve(options.data);
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  const identities = Array.from({ length: nodesMax }, (_, at) =>
    identityIn(join(folder, `node-${at + 1}`)),
  );
  // Otherwise nodes without a folder would create one before the others fail.
  for (const [at, { format }] of identities.entries())
    if (format !== undefined) checkFormat('data', format, join(folder, `node-${at + 1}`));
  // A node that lost its data and joined again stores no list of initial members.
  const initialMembers = identities.flatMap((each) => each.initialMembers?.length ?? [])[0];
  const nodes = options.nodes ?? initialMembers ?? nodesDefault;
  if (initialMembers !== undefined && initialMembers !== nodes)
    throw new UsageError(
      `${folder} has a cluster of ${initialMembers} nodes: leave --nodes out, or choose another folder with --data`,
    );
  const numbers = Array.from({ length: nodes }, (_, at) => at + 1).filter(
    (number) => identities[number - 1]?.expelled === undefined,
  );
  const ports = numbers.map((number) => options.port + number - 1);
  await checkPorts([...ports, ...ports.map((port) => port + peerPortsAbove)]);
  /** Nodes find each other, and elect leaders, before they print that they accept clients. */
  const starting = new Set(numbers);
  const children = numbers.map((number) => {
    const args = serveArguments(number, { ...options, nodes, folder });
    const child = new Subprocess(args, {
      onLine: (line, stream) => {
        if (stream === 'stderr') return say(`node-${number} | ${line}`);
        print(`node-${number} ${line}`);
        starting.delete(number);
      },
    });
    return { number, args, child };
  });
  /** Aborts when the first node ends. */
  const incomplete = new AbortController();
  let isStopping = false;
  const stop = (): void => {
    if (isStopping) return;
    isStopping = true;
    say('stopping');
    for (const { child } of children) child.stop(stopMsMax);
  };
  // Signals can come twice: npm repeats Ctrl-C, and a shell repeats SIGHUP when its terminal is
  // closed.
  process.on('SIGINT', stop).on('SIGTERM', stop).on('SIGHUP', stop);
  const lost: string[] = [];
  const ended = children.map(async ({ number, args, child }) => {
    const { code, signal, reason } = await child.ended;
    incomplete.abort();
    if (isStopping) return;
    lost.push(`node-${number}`);
    const rest = lost.length < children.length ? '; the others continue' : '';
    const how = code ?? signal ?? reason;
    say(`tuplet: node-${number} stopped unexpectedly (exit code or signal: ${how})${rest}`);
    // This exit code means that a restart would fail as well.
    if (code !== exitCodes.permanent)
      say(`  tuplet ${args.map(quoted).join(' ')}    # starts it again`);
    process.exitCode = exitCodes.failed;
  });
  const url = `tuplet://${ports.map((port) => `127.0.0.1:${port}`).join(',')}`;
  while (starting.size > 0 && !incomplete.signal.aborted) await pause(pollMs, incomplete.signal);
  if (await hasLeaders(url, incomplete.signal))
    print(
      `cluster ready: ${url}\n` +
        `  tuplet cluster status -s ${url}\n` +
        `  kill -9 ${children[0]?.child.pid}    # stops node-${numbers[0]}; the others continue\n` +
        'Ctrl-C stops the cluster; its data is kept',
    );
  await Promise.all(ended);
  if (lost.length > 0)
    say(
      `tuplet: all nodes that this command has started have stopped. If you have started ${lost.join(' or ')} again, stop it yourself`,
    );
}

/** Resolves with true when all partitions have a leader, or with false if a node ends before. */
async function hasLeaders(url: string, signal: AbortSignal): Promise<boolean> {
  while (await pause(pollMs, signal))
    try {
      await using client = await connect(url, { connectTimeoutMs: 1_000 });
      const { nodes, groups } = await client.admin.describeCluster({ signal });
      const isWhole = nodes.every(({ state, reachable }) => reachable || state === 'removed');
      if (isWhole && groups.every(({ leader }) => leader !== undefined)) return true;
    } catch (error) {
      if (!(error instanceof TupletError)) throw error;
    }
  return false;
}

/** Throws if another process uses one of these ports. */
async function checkPorts(ports: readonly number[]): Promise<void> {
  for (const port of ports)
    await checkAddresses([{ host: '127.0.0.1', port }]).catch((error: NodeJS.ErrnoException) => {
      // The nodes report other errors when they start.
      if (error.code !== 'EADDRINUSE') return;
      throw new Error(
        `port ${port} is in use by another process, perhaps another server; stop it, or choose other ports with --port`,
      );
    });
}

interface NodePlace extends UpOptions {
  readonly nodes: number;
  /** The folder for the data of all nodes. */
  readonly folder: string;
}

function serveArguments(number: number, place: NodePlace): string[] {
  const { nodes, port, partitions, replicas, logLevel, folder } = place;
  const peer = (each: number): string => `127.0.0.1:${port + peerPortsAbove + each - 1}`;
  const initialMembers = Array.from({ length: nodes }, (_, at) => `${at + 1}=${peer(at + 1)}`);
  // All nodes share the memory of this machine.
  const memoryBytes = Math.max(memoryBytesMin, Math.floor(memoryBytesDefault() / nodes));
  return [
    ...['serve', '--data', join(folder, `node-${number}`), '--log-level', logLevel],
    ...['--listen', `127.0.0.1:${port + number - 1}`, '--memory-bytes', String(memoryBytes)],
    ...['--node', String(number), '--initial-members', initialMembers.join(','), '--insecure'],
    ...(partitions !== undefined ? ['--partitions', String(partitions)] : []),
    ...(replicas !== undefined ? ['--replicas', String(replicas)] : []),
  ];
}
