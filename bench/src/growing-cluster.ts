/** A cluster of real processes that nodes join and leave, each with a share of a core. */
import { existsSync, mkdirSync, rmdirSync, writeFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { type Client, connect } from '@tuplet/client';
import type { ClusterDescription } from '@tuplet/client/admin';
import { freePorts } from './cluster/processes.ts';
import { processCpuUs } from './process-cpu.ts';
import { MeasuredServer } from './server-process.ts';

const pollMs = 500;
const patiently = { timeoutMs: 60_000 };
/** A process gets its share in periods of this length, in µs. With the usual 100 ms, it would pause for long. */
const periodUs = 25_000;
const isCgroup2 = existsSync('/sys/fs/cgroup/cgroup.controllers');
const cgroups = isCgroup2 ? '/sys/fs/cgroup' : '/sys/fs/cgroup/cpu';

export class GrowingCluster {
  readonly #folder: string;
  readonly #options: readonly string[];
  readonly #seeds: string;
  readonly #nodes: MeasuredServer[];
  readonly #client: Client;
  readonly #groups: string[] = [];

  private constructor(
    folder: string,
    options: readonly string[],
    seeds: string,
    nodes: MeasuredServer[],
    client: Client,
  ) {
    this.#folder = folder;
    this.#options = options;
    this.#seeds = seeds;
    this.#nodes = nodes;
    this.#client = client;
  }

  /** Starts three nodes with these options of `tuplet serve`. */
  static async start(folder: string, options: readonly string[]): Promise<GrowingCluster> {
    const peers = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
    const members = peers.map((peer, at) => `${at + 1}=${peer}`).join(',');
    const common = ['--insecure', ...options];
    const nodes = await Promise.all(
      peers.map((_, at) =>
        MeasuredServer.start(folder, {
          arguments: ['--node', `${at + 1}`, '--initial-members', members, ...common],
        }),
      ),
    );
    return new GrowingCluster(folder, common, peers.join(','), nodes, await connect(urlOf(nodes)));
  }

  /** The URL of the first three nodes. */
  get url(): string {
    return urlOf(this.#nodes.slice(0, 3));
  }

  /** CPU microseconds that each node has used so far. */
  cpuUs(): readonly number[] {
    return this.#nodes.map(({ pid }) => processCpuUs(pid));
  }

  describe(): Promise<ClusterDescription> {
    return this.admin.describeCluster(patiently);
  }

  get admin(): Client['admin'] {
    return this.#client.admin;
  }

  /** Adds a node, and resolves when it serves. */
  async join(): Promise<void> {
    const [port = 0] = await freePorts(1);
    const joining = ['--join', this.#seeds, '--listen-peer', `127.0.0.1:${port}`, ...this.#options];
    this.#nodes.push(await MeasuredServer.start(this.#folder, { arguments: joining }));
  }

  /**
   * Limits the nodes that have no limit yet. Returns false if this user cannot create cgroups. With cgroup v1, it limits only
   * their main threads: on a real machine, V8 compiles and collects garbage on other cores.
   */
  limit(share: number): boolean {
    const quotaUs = Math.round(share * periodUs);
    try {
      for (const { pid } of this.#nodes.slice(this.#groups.length)) {
        const group = `${cgroups}/tuplet-bench-${pid}`;
        mkdirSync(group);
        this.#groups.push(group);
        if (isCgroup2) writeFileSync(`${group}/cpu.max`, `${quotaUs} ${periodUs}`);
        else {
          writeFileSync(`${group}/cpu.cfs_period_us`, `${periodUs}`);
          writeFileSync(`${group}/cpu.cfs_quota_us`, `${quotaUs}`);
        }
        writeFileSync(`${group}/${isCgroup2 ? 'cgroup.procs' : 'tasks'}`, `${pid}`);
      }
      return true;
    } catch {
      return false;
    }
  }

  /** Makes the first `count` nodes members, and drains the others. Resolves when these are empty. They keep running. */
  async resize(count: number): Promise<void> {
    for (const { node, state } of (await this.describe()).nodes) {
      const wanted = node <= count ? 'member' : 'draining';
      if (state !== wanted) await this.admin.setNodeState(node, wanted, patiently);
    }
    const isDone = ({ groups, closedGroups }: ClusterDescription): boolean =>
      [...groups, ...closedGroups].every(({ group, replicas }) =>
        replicas.every(({ node, role }) => node <= count || (group === 0 && role === 'learner')),
      );
    while (!isDone(await this.describe())) await delay(pollMs);
  }

  async close(): Promise<void> {
    await this.#client.close();
    await Promise.all(this.#nodes.map((node) => node.kill().then(() => node.close())));
    for (const group of this.#groups) rmdirSync(group);
  }
}

function urlOf(nodes: readonly MeasuredServer[]): string {
  return `tuplet://${nodes.map(({ address }) => address).join(',')}`;
}
