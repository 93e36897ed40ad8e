/**
 * How `tuplet serve` bootstraps or joins a cluster: its options for names, addresses, certificates
 * and replicas.
 */

import { type Command, InvalidArgumentError } from 'commander';
import { addressOf, advertisedAddress, isLoopback, withPort } from '../../base/address.ts';
import { defined } from '../../base/defined.ts';
import type { NodeId } from '../../base/ids.ts';
import {
  heartbeatMsMax,
  nodesMax,
  nodeTextBytesMax,
  raftTickMs,
  replicasDefault,
  replicasMax,
} from '../../base/limits.ts';
import { isNodeName } from '../../core/cluster/nodes.ts';
import type { ClusterOptions } from '../../lifecycle/node.ts';
import { parseCount, parseDuration } from '../terminal/durations-and-sizes.ts';
import { UsageError } from '../terminal/exit.ts';
import type { ServeOptions } from './serve-options.ts';

/** Parses the number of replicas of each partition. */
export const parseReplicas: (text: string) => number = parseCount(1, replicasMax);

export interface ClusterFlags {
  readonly node?: NodeId;
  readonly initialMembers?: ReadonlyMap<NodeId, string>;
  readonly replicas?: number;
  readonly join?: readonly string[];
  readonly name?: string;
  readonly zone?: string;
  readonly machine?: string;
  /** Address that clients connect to. Also valid for a single node. */
  readonly advertise?: string;
  readonly listenPeer?: string;
  readonly advertisePeer?: string;
  readonly replaceAfter?: number;
  readonly heartbeat?: number;
  readonly tlsCa?: string;
  readonly tlsCert?: string;
  readonly tlsKey?: string;
  readonly insecure?: boolean;
}

export function addClusterOptions(command: Command): Command {
  return addPeerOptions(addPlaceOptions(command));
}

/** Which cluster the node belongs to, and where it is. */
function addPlaceOptions(command: Command): Command {
  return command
    .optionsGroup('Cluster options:')
    .option(
      '--node <number>',
      'number of this node in --initial-members (default: the entry with the address of --advertise-peer or --listen-peer)',
      parseNode,
    )
    .option(
      '--initial-members <list>',
      '1=host:port,2=host:port,...: the first nodes of a cluster, with their peer addresses. Keep it in the command: an initial member with an empty folder joins the existing cluster',
      initialMembersArgument,
    )
    .option(
      '--replicas <count>',
      `replicas of each partition of a new cluster, 1 to ${replicasMax} (default: ${replicasDefault})`,
      parseReplicas,
    )
    .option(
      '--join <list>',
      'host:port,...: join an existing cluster through these nodes (their --listen-peer addresses)',
      seedsArgument,
    )
    .option(
      '--name <name>',
      'name of the node, unique in its cluster (default: node-1 for --node 1, or a random name for a node that joins)',
      nameArgument,
    )
    .option(
      '--zone <name>',
      'zone that the node runs in; replicas of a partition are spread over zones',
      nameArgument,
    )
    .option(
      '--machine <name>',
      'machine that the node runs on; a partition never gets two replicas on one machine',
      nameArgument,
    );
}

/** How the node and the others reach each other. */
function addPeerOptions(command: Command): Command {
  return command
    .option(
      '--listen-peer <host:port>',
      'address to listen on for other nodes (default: its address in --initial-members)',
      listenArgument,
    )
    .option(
      '--advertise-peer <host:port>',
      'address that other nodes connect to (default: its address in --initial-members, or --listen-peer)',
      listenArgument,
    )
    .option(
      '--replace-after <duration>',
      'move the replicas of an unreachable node to others after this time (default: 10m)',
      parseDuration,
    )
    .option(
      '--heartbeat <duration>',
      'interval of the heartbeats between nodes, 100ms to 500ms; a node that misses 10 of them counts as failed. If the nodes have different values, all use the largest (default: 100ms)',
      parseHeartbeat,
    )
    .option(
      '--tls-ca <file>',
      'CA that signs the node certificates of this cluster and no other certificates',
    )
    .option(
      '--tls-cert <file>',
      "this node's certificate; it must be valid for the host that other nodes connect to, and for server and client use",
    )
    .option(
      '--tls-key <file>',
      'private key of --tls-cert; the three --tls files are in PEM format and are reloaded when they change',
    )
    .option(
      '--insecure',
      'allow unprotected ports: without --tls-ca, anyone who can reach --listen-peer can act as a node; without TLS and access control for clients, anyone who can reach --listen can do everything',
    );
}

/** Returns the options of a cluster node, or undefined for a single node. Throws UsageError. */
export function clusterOf(flags: ClusterFlags): ClusterOptions | undefined {
  const way = wayOf(flags);
  if (way === undefined) {
    const stray = clusterOnly.find((name) => flags[name] !== undefined);
    if (stray === undefined) return undefined;
    throw new UsageError(
      `${flagOf(stray)} only applies to a cluster: add --initial-members or --join`,
    );
  }
  const credentials = credentialsOf(flags);
  const own = way.kind === 'initialMembers' ? way.initialMembers.get(way.node) : undefined;
  const listen = flags.listenPeer ?? own;
  if (listen === undefined)
    throw new UsageError('--join needs --listen-peer, the address that other nodes connect to');
  const advertise = flags.advertisePeer ?? own ?? advertisedAddress(listen);
  if (advertise === undefined)
    throw new UsageError(
      `other nodes cannot connect to ${listen}: set the address of this node with --advertise-peer`,
    );
  if (addressOf(advertise).port === 0)
    throw new UsageError(
      `other nodes cannot connect to ${advertise}: choose a port from 1 to 65535`,
    );
  const { name, zone, machine, replaceAfter: replaceAfterMs, heartbeat: heartbeatMs } = flags;
  return {
    way,
    credentials,
    listen,
    advertise,
    ...defined({ name, zone, machine, replaceAfterMs, heartbeatMs }),
  };
}

/**
 * How a single node protects its peer port, if an operator opens it. Undefined if the port would give
 * more access than the one for clients. Throws UsageError.
 */
export function peerCredentialsOf(flags: ServeOptions): ClusterOptions['credentials'] | undefined {
  const { listen, adminTokenFile, clientTlsCa, tlsCa, tlsCert, tlsKey } = flags;
  if (flags.insecure === true || (tlsCa ?? tlsCert ?? tlsKey) !== undefined)
    return credentialsOf(flags);
  const isOpen = isLoopback(listen) && (adminTokenFile ?? clientTlsCa) === undefined;
  return isOpen ? { kind: 'insecure' } : undefined;
}

/** Adds the options of a single node that has opened its peer port at `peerAddress`. */
export function withPeerPort(flags: ServeOptions, peerAddress: string | undefined): ClusterFlags {
  if (peerAddress === undefined || (flags.join ?? flags.initialMembers) !== undefined) return flags;
  const { listenPeer } = flags;
  return {
    ...(listenPeer === undefined && {
      listenPeer: withPort(flags.listen, addressOf(peerAddress).port),
      advertisePeer: peerAddress,
    }),
    ...flags,
    join: [],
    // `--listen-peer` can be on any host, so it needs `--insecure` as usual.
    insecure:
      flags.insecure ?? (listenPeer === undefined && peerCredentialsOf(flags)?.kind === 'insecure'),
  };
}

/** Options that need a cluster. */
const clusterOnly = [
  ...(['replicas', 'name', 'zone', 'machine', 'listenPeer', 'advertisePeer'] as const),
  ...(['replaceAfter', 'heartbeat'] as const),
];

/** The option with this name, such as `--listen-peer` for `listenPeer`. */
function flagOf(name: string): string {
  return `--${name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
}

function credentialsOf(flags: ClusterFlags): ClusterOptions['credentials'] {
  const { tlsCa: authority, tlsCert: certificate, tlsKey: key, insecure = false } = flags;
  if (authority !== undefined && certificate !== undefined && key !== undefined)
    return { kind: 'files', authority, certificate, key };
  const names = ['tlsCa', 'tlsCert', 'tlsKey'] as const;
  const missing = names.filter((name) => flags[name] === undefined).map(flagOf);
  if (insecure && missing.length === 3) return { kind: 'insecure' };
  throw new UsageError(
    missing.length < 3
      ? `TLS between nodes needs ${missing.join(' and ')}, too`
      : 'a cluster needs --tls-ca, --tls-cert and --tls-key, or --insecure if only its own nodes can reach --listen-peer',
  );
}

function wayOf(flags: ClusterFlags): ClusterOptions['way'] | undefined {
  const { initialMembers, replicas, join, advertisePeer, listenPeer } = flags;
  const reached = advertisePeer ?? listenPeer;
  if (join !== undefined) {
    if (flags.node !== undefined || initialMembers !== undefined)
      throw new UsageError(
        '--join cannot be combined with --node or --initial-members: leave them out',
      );
    if (replicas !== undefined)
      throw new UsageError('--replicas only applies to a new cluster: leave it out with --join');
    return { kind: 'join', seeds: join };
  }
  if (initialMembers === undefined) {
    if (flags.node === undefined) return undefined;
    throw new UsageError('--node needs --initial-members, the list that contains this node');
  }
  if (flags.node === undefined && reached === undefined)
    throw new UsageError(
      '--initial-members needs --node, the number of this node in the list, or its address as --advertise-peer',
    );
  const node = flags.node ?? [...initialMembers].find(([, address]) => address === reached)?.[0];
  // In Kubernetes all pods run the same command. A pod that is not in the list was added later.
  if (node === undefined) return { kind: 'join', seeds: [...initialMembers.values()] };
  if (!initialMembers.has(node))
    throw new UsageError(
      `--node ${node} is not in --initial-members: ${[...initialMembers.keys()].join(', ')}`,
    );
  // `--replicas` can exceed the number of initial members, because other nodes can join later.
  return {
    kind: 'initialMembers',
    node,
    initialMembers,
    replicaCount: replicas ?? replicasDefault,
  };
}

export function listenArgument(text: string): string {
  try {
    addressOf(text);
    return text;
  } catch {
    const message = `Expected host:port with a port up to 65535, got "${text}".`;
    throw new InvalidArgumentError(message);
  }
}

/** Parses an address to connect to. Unlike in `--listen`, port 0 is invalid. */
export function dialArgument(text: string): string {
  if (addressOf(listenArgument(text)).port > 0) return text;
  throw new InvalidArgumentError(`Expected a port from 1 to 65535, got "${text}".`);
}

function parseHeartbeat(text: string): number {
  const ms = parseDuration(text);
  if (Number.isInteger(ms) && ms >= raftTickMs && ms <= heartbeatMsMax) return ms;
  throw new InvalidArgumentError(`Expected ${raftTickMs}ms to ${heartbeatMsMax}ms.`);
}

function parseNode(text: string): NodeId {
  return parseCount(1, nodesMax)(text) as NodeId;
}

/** Parses the name of a node, a machine or a zone. */
function nameArgument(text: string): string {
  if (isNodeName(text)) return text;
  throw new InvalidArgumentError(
    `Use at most ${nodeTextBytesMax} characters: letters, digits, '.', '_' and '-'. The first must be a letter or digit.`,
  );
}

function seedsArgument(text: string): readonly string[] {
  return text.split(',').map(dialArgument);
}

function initialMembersArgument(text: string): ReadonlyMap<NodeId, string> {
  const initialMembers = new Map<NodeId, string>();
  for (const part of text.split(',')) {
    const [, number, address] = /^(\d+)=(.+)$/.exec(part) ?? [];
    if (number === undefined || address === undefined)
      throw new InvalidArgumentError(
        `Expected the number and the address of a node, such as 2=10.0.0.2:7448, got "${part}".`,
      );
    const node = parseNode(number);
    if (initialMembers.has(node)) throw new InvalidArgumentError(`Node ${node} is listed twice.`);
    initialMembers.set(node, dialArgument(address));
  }
  return initialMembers;
}
