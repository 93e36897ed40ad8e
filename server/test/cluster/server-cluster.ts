import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { PeerProxy } from '../../torture/peer-proxy.ts';
import { ServerProcess } from '../process/server-process.ts';
import { freePorts } from './free-ports.ts';

/** Options for the servers of a cluster. */
export interface ServerClusterOptions {
  /** The parent of the nodes' folders; default: a temporary one. */
  readonly folder?: string;
  /** Additional arguments of `tuplet serve`. */
  readonly arguments?: readonly string[];
  /** Additional arguments of each initial member, by its number. */
  readonly argumentsOf?: (node: number) => readonly string[];
  /** Additional arguments for initial members only. */
  readonly bootstrapArguments?: readonly string[];
  /** Arguments for security between nodes; default: `--insecure`. */
  readonly security?: readonly string[];
  /** Whether initial members are connected through proxies, which can be cut. */
  readonly isProxied?: boolean;
  /** Replaces the product's command: see ServerProcessOptions. */
  readonly script?: string;
  /** Receives the nodes' error output in all their lives. */
  readonly log?: (node: number, text: string) => void;
}

/** Real servers that bootstrap a cluster, each with its own process and folder, on loopback. */
export class ServerCluster {
  readonly nodes: ServerProcess[];
  /** The arguments of each node. */
  readonly arguments: (readonly string[])[];
  /** The id of each node. */
  readonly numbers: number[];
  readonly #options: ServerClusterOptions;
  /** The peer port of each node. */
  readonly #peerPorts: number[];
  /** The proxy from one initial member to another, by `from-to`. */
  readonly #proxies: ReadonlyMap<string, PeerProxy>;
  #lastNumber: number;

  private constructor(
    nodes: readonly ServerProcess[],
    options: ServerClusterOptions,
    parts: Parts,
  ) {
    this.nodes = [...nodes];
    this.numbers = nodes.map((_, at) => at + 1);
    this.#lastNumber = nodes.length;
    this.arguments = [...parts.args];
    this.#options = options;
    this.#peerPorts = [...parts.peerPorts];
    this.#proxies = parts.proxies;
  }

  /**
   * Starts all servers; resolves when all of them serve. A single one does not need other initial
   * members.
   */
  static async start(count: number, options: ServerClusterOptions = {}): Promise<ServerCluster> {
    const peerPorts = count === 1 ? [] : await freePorts(count);
    const proxies = options.isProxied === true ? await proxiesOf(peerPorts) : new Map();
    const together = (each: readonly string[]): string[] => [...each, ...securityOf(options)];
    const args = (count === 1 ? [[]] : bootstrap(peerPorts, proxies).map(together)).map(
      (each, at) => [
        ...each,
        ...(options.argumentsOf?.(at + 1) ?? []),
        ...(options.arguments ?? []),
        ...(options.bootstrapArguments ?? []),
      ],
    );
    const started = await Promise.allSettled(
      args.map((each, at) => startNode(options, { number: at + 1, args: each })),
    );
    const nodes = started.flatMap((each) => (each.status === 'fulfilled' ? [each.value] : []));
    const cluster = new ServerCluster(nodes, options, { args, peerPorts, proxies });
    const failed = started.find((each) => each.status === 'rejected');
    if (failed === undefined) return cluster;
    await cluster.dispose();
    throw failed.reason;
  }

  /** The peer addresses of all nodes. */
  get seeds(): string {
    return this.#peerPorts.map((port) => `127.0.0.1:${port}`).join(',');
  }

  /** The peer port of the node at an index. */
  peerPort(at: number): number {
    return this.#peerPorts[at] ?? 0;
  }

  /** Adds a node; resolves when it serves. */
  async join(more: readonly string[] = []): Promise<ServerProcess> {
    const [port] = await freePorts(1);
    const listen = ['--listen-peer', `127.0.0.1:${port}`, ...securityOf(this.#options)];
    const args = ['--join', this.seeds, ...listen, ...(this.#options.arguments ?? []), ...more];
    this.#lastNumber += 1;
    const number = this.#lastNumber;
    const node = await startNode(this.#options, { number, args });
    this.nodes.push(node);
    this.numbers.push(number);
    this.arguments.push(args);
    this.#peerPorts.push(port ?? 0);
    return node;
  }

  /** Kills a node and deletes its data. */
  async lose(at: number): Promise<void> {
    const [node] = this.nodes.splice(at, 1);
    this.numbers.splice(at, 1);
    this.arguments.splice(at, 1);
    this.#peerPorts.splice(at, 1);
    await node?.dispose();
    if (node !== undefined) rmSync(node.folder, { recursive: true, force: true });
  }

  /** The remaining initial members; they come first. */
  get initialMembersLeft(): number {
    return this.numbers.filter((number) => this.#proxies.has(`${number}-${number === 1 ? 2 : 1}`))
      .length;
  }

  /**
   * Cuts the initial member at an index off from the other initial members: completely, only in the
   * connections that it opens, or from one of them. The returned function heals the cut. Undefined:
   * there are no proxies.
   */
  cut(at: number, how: 'whole' | 'one-way' | 'one-peer'): (() => void) | undefined {
    const number = this.numbers[at];
    const peer = this.numbers[at === 0 ? 1 : 0];
    const ways = [...this.#proxies].filter(([key]) => {
      const [from, to] = key.split('-').map(Number);
      if (how === 'one-peer' && from !== peer && to !== peer) return false;
      return from === number || (to === number && how !== 'one-way');
    });
    if (ways.length === 0) return undefined;
    for (const [, proxy] of ways) proxy.cut();
    return () => {
      for (const [, proxy] of ways) proxy.heal();
    };
  }

  /** A URL with all nodes, or some. */
  url(nodes: readonly ServerProcess[] = this.nodes): string {
    return `tuplet://${nodes.map(({ address }) => address).join(',')}`;
  }

  /** Kills all servers and removes temporary folders. */
  async dispose(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.dispose()));
    await this.closeProxies();
  }

  /** Closes the proxies between initial members. */
  async closeProxies(): Promise<void> {
    await Promise.all([...this.#proxies.values()].map((proxy) => proxy.close()));
  }
}

/** The parts of a cluster. */
interface Parts {
  readonly args: readonly (readonly string[])[];
  readonly peerPorts: readonly number[];
  readonly proxies: ReadonlyMap<string, PeerProxy>;
}

function securityOf({ security = ['--insecure'] }: ServerClusterOptions): readonly string[] {
  return security;
}

function startNode(
  { folder, log, script }: ServerClusterOptions,
  node: { readonly number: number; readonly args: readonly string[] },
): Promise<ServerProcess> {
  const { number } = node;
  return ServerProcess.start({
    arguments: node.args,
    ...(folder === undefined ? {} : { folder: join(folder, `node-${number}`) }),
    ...(log === undefined ? {} : { log: (text: string) => log(number, text) }),
    ...(script === undefined ? {} : { script }),
  });
}

/** Creates a proxy from each initial member to each other one. */
async function proxiesOf(ports: readonly number[]): Promise<Map<string, PeerProxy>> {
  const proxies = new Map<string, PeerProxy>();
  for (const from of ports.keys()) {
    for (const [to, port] of ports.entries()) {
      if (from !== to) proxies.set(`${from + 1}-${to + 1}`, await PeerProxy.open(port));
    }
  }
  return proxies;
}

/** The bootstrap arguments of each node: its id and the other initial members. */
function bootstrap(ports: readonly number[], proxies: ReadonlyMap<string, PeerProxy>): string[][] {
  return ports.map((_own, at) => {
    const initialMembers = ports.map((port, other) => {
      const way = proxies.get(`${at + 1}-${other + 1}`);
      return `${other + 1}=127.0.0.1:${way?.port ?? port}`;
    });
    return ['--node', String(at + 1), '--initial-members', initialMembers.join(',')];
  });
}
