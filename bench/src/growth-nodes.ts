import { setTimeout as delay } from 'node:timers/promises';
import { type Client, type ClusterDescription, connect } from '@tuplet/client';
import { freePorts } from './cluster/processes.ts';
import { processCpuUs } from './process-cpu.ts';
import { MeasuredServer } from './server-process.ts';

/** Milliseconds between two checks of the cluster, and the time limit of each wait. */
const pollMs = 500;
const giveUpMs = 180_000;

/** The distribution of partitions and leaderships, and the open moves. */
export interface Spread {
  /** Number of replicas on each member, in ascending order. */
  readonly replicas: readonly number[];
  readonly leaders: readonly number[];
  /** Number of partitions with replicas that are being added or removed. */
  readonly moves: number;
}

/** The nodes of a cluster, each a process. Some found it, and others join and leave. */
export class GrowthNodes {
  readonly #folder: string;
  readonly #ports: readonly number[];
  readonly #processes: MeasuredServer[];
  readonly #client: Client;

  private constructor(
    folder: string,
    ports: readonly number[],
    processes: MeasuredServer[],
    client: Client,
  ) {
    this.#folder = folder;
    this.#ports = ports;
    this.#processes = processes;
    this.#client = client;
  }

  /** Bootstraps a cluster of `count` nodes with these options of `tuplet serve`. */
  static async found(
    folder: string,
    count: number,
    options: readonly string[] = [],
  ): Promise<GrowthNodes> {
    const ports = await freePorts(count);
    const initialMembers = ports.map((port, at) => `${at + 1}=127.0.0.1:${port}`).join(',');
    const bootstrap = ['--initial-members', initialMembers, '--insecure', ...options];
    const processes = await Promise.all(
      ports.map((_port, at) =>
        MeasuredServer.start(folder, { arguments: ['--node', `${at + 1}`, ...bootstrap] }),
      ),
    );
    return new GrowthNodes(folder, ports, processes, await connect(urlOf(processes)));
  }

  /** The URL of the initial members. */
  get url(): string {
    return urlOf(this.#processes.slice(0, this.#ports.length));
  }

  /** CPU microseconds that each node has used so far. */
  cpuUs(): readonly number[] {
    return this.#processes.map(({ pid }) => processCpuUs(pid));
  }

  /** Adds a node, and resolves when it serves. */
  async join(): Promise<void> {
    const [port = 0] = await freePorts(1);
    const seeds = this.#ports.map((each) => `127.0.0.1:${each}`).join(',');
    const joining = ['--join', seeds, '--listen-peer', `127.0.0.1:${port}`, '--insecure'];
    this.#processes.push(await MeasuredServer.start(this.#folder, { arguments: joining }));
  }

  /** Drains some nodes and removes them. */
  async leave(nodes: readonly number[]): Promise<void> {
    const { admin } = this.#client;
    for (const node of nodes) await admin.setNodeState(node, 'draining');
    await this.#until((described) => nodes.every((node) => isEmpty(described, node)));
    for (const node of nodes) await admin.setNodeState(node, 'removed');
  }

  /** Resolves when no replicas move, and replicas and leaderships are balanced. */
  async even(): Promise<void> {
    await this.#until((described) => isEven(spreadOf(described)));
  }

  async spread(): Promise<Spread> {
    return spreadOf(await this.#client.admin.describeCluster());
  }

  async close(): Promise<void> {
    await this.#client.close();
    await Promise.all(this.#processes.map((node) => node.close()));
  }

  async #until(isSo: (described: ClusterDescription) => boolean): Promise<void> {
    for (const until = performance.now() + giveUpMs; performance.now() < until; ) {
      if (isSo(await this.#client.admin.describeCluster())) return;
      await delay(pollMs);
    }
  }
}

/** Whether no replicas move, and no two nodes differ by more than one. */
export function isEven({ replicas, leaders, moves }: Spread): boolean {
  return moves === 0 && [replicas, leaders].every((counts) => range(counts) <= 1);
}

function range(counts: readonly number[]): number {
  return (counts.at(-1) ?? 0) - (counts[0] ?? 0);
}

function spreadOf({ nodes, groups }: ClusterDescription): Spread {
  const members = nodes.filter(({ state }) => state === 'member').map(({ node }) => node);
  const partitions = groups.filter(({ group }) => group > 0);
  const counted = (isThere: (group: (typeof groups)[number], node: number) => boolean): number[] =>
    members
      .map((node) => partitions.filter((group) => isThere(group, node)).length)
      .sort((one, other) => one - other);
  return {
    replicas: counted(({ replicas }, on) => replicas.some(({ node }) => node === on)),
    leaders: counted(({ leader }, on) => leader === on),
    moves: groups.filter(({ replicas }) => replicas.some(isComingOrGoing)).length,
  };
}

function isComingOrGoing({ role }: { readonly role: string | undefined }): boolean {
  return role === 'joining' || role === 'leaving';
}

/** Whether a node has no partition replicas and no vote in the cluster map. */
function isEmpty({ groups }: ClusterDescription, node: number): boolean {
  return !groups.some(({ group, replicas }) =>
    replicas.some((each) => each.node === node && (group > 0 || each.role !== 'learner')),
  );
}

function urlOf(processes: readonly MeasuredServer[]): string {
  return `tuplet://${processes.map(({ address }) => address).join(',')}`;
}
