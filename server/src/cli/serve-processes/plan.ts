/** Decides how many processes a server runs, and the folder, ports and name of each. */
import { resolve } from 'node:path';
import { blockCount } from '@tuplet/proto';
import { addressOf, withPort } from '../../base/address.ts';
import { defined } from '../../base/defined.ts';
import type { NodeId } from '../../base/ids.ts';
import { replicasDefault } from '../../base/limits.ts';
import type { ClusterOptions } from '../../lifecycle/node.ts';
import { folderOf, identityIn, isNew, otherProcessesIn } from '../../lifecycle/process-folders.ts';
import type { StartPlace } from '../../lifecycle/start-failure.ts';
import { memoryBytesDefault } from '../../node/system/memory-limit.ts';
import { memoryBytesMin, type ServeOptions } from '../serve/serve-options.ts';
import { UsageError } from '../terminal/exit.ts';
import { autoProcesses } from './cores.ts';

/** Maximum of `--processes`. */
export const processesMax = 32;
/** Process 2 accepts clients at this port plus 2, unless the operator chooses another one. */
export const processPortsDefault = 7_500;
/** An additional process accepts other nodes at its client port plus this number. */
export const processPeerPortsAbove = 50;

export interface ProcessPlan {
  readonly options: ServeOptions;
  /** Undefined if the server runs alone. */
  readonly cluster: ClusterOptions | undefined;
  readonly dataDir: string;
  /** How many processes stay. */
  readonly count: number;
  /** The numbers of all processes. Those above `count` have data, and run until it has moved. */
  readonly processes: readonly number[];
  /** The memory limit of all processes together, in bytes. */
  readonly memoryBytes: number;
}

/** Returns the plan, or undefined if this process is the only one. Throws UsageError. */
export function planProcesses(
  options: ServeOptions,
  cluster: ClusterOptions | undefined,
): ProcessPlan | undefined {
  const dataDir = resolve(options.data);
  const found = otherProcessesIn(dataDir);
  const before = found.at(-1) ?? 1;
  const { processes: wanted = before, memoryBytes = memoryBytesDefault() } = options;
  // Only a number removes processes, because their data must move.
  const count = wanted === 'auto' ? Math.max(before, autoProcesses(memoryBytes)) : wanted;
  if (count === 1 && before === 1) return undefined;
  if (count > before && memoryBytes < count * memoryBytesMin)
    throw new UsageError(
      `${count} processes need a memory limit of at least ${(count * memoryBytesMin) / 1e6}MB, got ${Math.floor(memoryBytes / 1e6)}MB: lower --processes, or raise --memory-bytes`,
    );
  const staying = Array.from({ length: count }, (_, at) => at + 1);
  const processes = [...staying, ...found.filter((process) => process > count)];
  return { options, cluster, dataDir, count, processes, memoryBytes };
}

/** The addresses at which these processes listen, by the option that sets them. */
export function listensOf(
  plan: ProcessPlan,
  processes: readonly number[] = plan.processes,
): StartPlace['listens'] {
  const additional = processes
    .filter((process) => process > 1)
    .flatMap((process) => [
      clientAddressOf(plan, plan.options.listen, process),
      ...(plan.cluster === undefined ? [] : [peerAddressOf(plan, 'listen', process)]),
    ]);
  return {
    '--listen': plan.options.listen,
    '--listen-http': plan.options.listenHttp,
    '--listen-peer': plan.cluster?.listen,
    '--process-ports': additional,
  };
}

/** What the cluster map calls the node of process 1, and its machine. */
export interface FirstNames {
  readonly name: string;
  readonly machine: string;
}

/** The options of one process's node. */
export interface ProcessOptions {
  readonly options: ServeOptions;
  readonly cluster: ClusterOptions;
  readonly partitionsDefault: number;
}

/**
 * Returns the options of a process. `first` is undefined until process 1 has reported its names.
 * `socketFolder` is used by a server that runs alone.
 */
export function optionsOf(
  plan: ProcessPlan,
  process: number,
  { first, socketFolder }: { readonly first?: FirstNames; readonly socketFolder: string },
): ProcessOptions {
  const { listenHttp: _, ...flags } = { ...plan.options, memoryBytes: plan.memoryBytes };
  const siblings = plan.processes
    .filter((other) => other !== process)
    .map((other) => {
      const { key = '', joined } = identityIn(folderOf(plan.dataDir, other));
      return { key, node: joined?.node, address: peerAddressOf(plan, 'advertise', other) };
    });
  const cluster: ClusterOptions = {
    ...(plan.cluster ?? clusterOfOne(plan, socketFolder)),
    listen: peerAddressOf(plan, 'listen', process),
    advertise: peerAddressOf(plan, 'advertise', process),
    siblings,
  };
  const initialMembers =
    cluster.way.kind === 'initialMembers' ? cluster.way.initialMembers.size : 1;
  const partitionsDefault = Math.min(blockCount, plan.count * Math.max(1, initialMembers));
  if (process === 1) return { options: flags, cluster, partitionsDefault };
  // Only process 1 bootstraps a cluster.
  const {
    restore: _restore,
    partitions: _partitions,
    replicas: _replicas,
    advertise,
    ...others
  } = flags;
  const { way } = plan.cluster ?? {};
  // A node that has joined only needs these addresses if all servers have moved.
  const named =
    way?.kind === 'initialMembers' ? [...way.initialMembers.values()] : (way?.seeds ?? []);
  const seeds = isNew(plan.dataDir, process) ? [peerAddressOf(plan, 'advertise', 1)] : named;
  const name = cluster.name ?? (first?.name || undefined);
  return {
    options: {
      ...others,
      data: folderOf(plan.dataDir, process),
      listen: clientAddressOf(plan, flags.listen, process),
      ...defined({ advertise: advertise && clientAddressOf(plan, advertise, process) }),
    },
    cluster: {
      ...cluster,
      way: { kind: 'join', seeds },
      ...defined({
        name: name && `${name}.${process}`,
        machine: cluster.machine ?? (first?.machine || undefined),
      }),
    },
    partitionsDefault,
  };
}

/** A server that runs alone is a cluster whose only initial member is process 1. */
function clusterOfOne(
  plan: ProcessPlan,
  socketFolder: string,
): Pick<ClusterOptions, 'credentials' | 'way'> {
  const credentials = { kind: 'insecure', socketFolder } as const;
  const { isBegun, joined } = identityIn(plan.dataDir);
  // The last node of a larger cluster keeps its number.
  if (isBegun === true && joined?.nodes.length !== 1)
    return { credentials, way: { kind: 'join', seeds: [] } };
  const node = 1 as NodeId;
  const initialMembers = new Map([[node, peerAddressOf(plan, 'advertise', 1)]]);
  return {
    credentials,
    way: { kind: 'initialMembers', node, initialMembers, replicaCount: replicasDefault },
  };
}

function clientAddressOf({ options }: ProcessPlan, address: string, process: number): string {
  const isAnyPort = options.processPorts === undefined && addressOf(address).port === 0;
  return withPort(address, isAnyPort ? 0 : (options.processPorts ?? processPortsDefault) + process);
}

function peerAddressOf(
  { cluster, options }: ProcessPlan,
  which: 'listen' | 'advertise',
  process: number,
): string {
  if (cluster === undefined) return `local:${process}`;
  const port = (options.processPorts ?? processPortsDefault) + processPeerPortsAbove + process;
  return process === 1 ? cluster[which] : withPort(cluster[which], port);
}
