import { mkdirSync } from 'node:fs';
import { connect, t } from '@tuplet/client';
import { processCpuUs } from '../process-cpu.ts';
import { MeasuredServer } from '../server-process.ts';
import { filler, type Target } from '../target.ts';
import { beforeName, TupletTarget } from '../tuplet.ts';
import { freePorts } from './processes.ts';

/** The same cluster, with takes that match in every partition. */
export const anyName = 'tuplet any';
/** Enough different tags that every partition has tuples. */
const tags = 64;

/** Options for starting the nodes. */
export interface TupletClusterOptions {
  readonly nodes: number;
  /**
   * The root of another built checkout whose servers to start. It is called `before` in reports.
   */
  readonly before?: string;
  /** A folder for the CPU profile of each node, which is written when it ends. */
  readonly profiles?: string;
  /** More arguments for `tuplet serve`. */
  readonly arguments?: readonly string[];
  /** See `ServerProcessOptions`. */
  readonly probe?: boolean;
}

/** Starts a cluster with the default options (one partition for each node, three replicas). */
export async function startTupletNodes(
  folder: string,
  { nodes: count, before, profiles, probe = false, arguments: more = [] }: TupletClusterOptions,
): Promise<MeasuredServer[]> {
  const ports = await freePorts(count);
  const initialMembers = ports.map((port, at) => `${at + 1}=127.0.0.1:${port}`).join(',');
  const bootstrap = ['--initial-members', initialMembers, '--insecure', ...more];
  return await Promise.all(
    ports.map((_port, at) =>
      MeasuredServer.start(folder, {
        arguments: ['--node', `${at + 1}`, ...bootstrap],
        probe,
        ...(before === undefined ? {} : { checkout: before }),
        ...(profiles === undefined ? {} : { node: profiling(profiles, at + 1) }),
      }),
    ),
  );
}

/**
 * Starts a cluster that serves as two systems. The first is a queue in a single partition. In the
 * second, takers wait in all partitions.
 */
export async function startTupletCluster(
  folder: string,
  options: TupletClusterOptions,
): Promise<Target[]> {
  const { before } = options;
  const nodes = await startTupletNodes(folder, options);
  const url = `tuplet://${nodes.map(({ address }) => address).join(',')}`;
  let round = 0;
  let space = 'default';
  const shared = {
    serverCpuUs: () => nodes.map(({ pid }) => processCpuUs(pid)),
    close: async () => {
      await Promise.all(nodes.map((node) => node.close()));
    },
  };
  const clear = async (): Promise<void> => {
    await using client = await connect(url);
    if (round > 0) await client.admin.dropSpace(space);
    round += 1;
    space = `round-${round}`;
    // Always in the same partition, so that the queue keeps its leader, whose code is warmed up.
    await client.admin.createSpace(space, { like: 'default' });
  };
  const queue: Target = {
    ...shared,
    name: before === undefined ? 'tuplet' : beforeName,
    connect: async () => new TupletTarget(await connect(url), space),
    clear,
  };
  if (before !== undefined) return [queue];
  return [
    queue,
    {
      name: anyName,
      connect: async () => new AnyTarget(await connect(url), space),
      serverCpuUs: shared.serverCpuUs,
      clear: () => Promise.resolve(),
      close: () => Promise.resolve(),
    },
  ];
}

function profiling(folder: string, node: number): string[] {
  mkdirSync(folder, { recursive: true });
  return ['--cpu-prof', '--cpu-prof-dir', folder, '--cpu-prof-name', `node-${node}.cpuprofile`];
}

/** Its tuples can be in any partition, and its takes wait in all of them. */
class AnyTarget extends TupletTarget {
  #sent = 0;

  override async send(stamp: number): Promise<void> {
    this.#sent += 1;
    await this.space.write([`any-${this.#sent % tags}`, stamp, filler, 'any']);
  }

  override async receive(): Promise<number> {
    const [, stamp] = await this.space.take([t.string, t.number, t.any, 'any']);
    return stamp;
  }
}
