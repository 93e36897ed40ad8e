import type { Clock, Disk, Random } from '../base/environment.ts';
import { type NodeId, randomId } from '../base/ids.ts';
import { askToJoin } from '../node/network/connections/join-request.ts';
import type { PeerAddresses } from '../node/network/connections/peer-links.ts';
import type { PeerCredentials } from '../node/network/tls/peer-credentials.ts';
import type { Bootstrap } from '../node/replicas/ports/host-options.ts';
import { initialMemberAt, lone } from '../node/replicas/recovery/bootstrap.ts';
import { StartError } from '../node/system/start-error.ts';
import { type InitialMemberKey, readNodeIdentity } from './identity.ts';
import { Bootstrapper } from './initial-members.ts';
import { begun, expelled, type JoinedIdentity, type JoinOptions, join } from './join.ts';
import { rejoin } from './rejoin-after-damage.ts';

/**
 * Pause between join requests while the initial members of a new cluster search for each other, in
 * ms. Short, because this happens only once.
 */
const foundAgainMs = 100;

/** How a node starts: its number, its cluster and the addresses of other nodes. */
export interface NodeStart {
  /** The node's number, from 1. It never changes. */
  readonly node: NodeId;
  /** Id of the cluster. Empty if the node has none yet. */
  readonly cluster: string;
  /**
   * Known peer addresses. Later the addresses in the map replace them, unless `isCommanded` is set.
   */
  readonly addresses: PeerAddresses;
  /** Whether `addresses` comes from the command line. */
  readonly isCommanded: boolean;
  readonly bootstrap: Bootstrap;
  /** `host:port` of the nodes in `--join`. It is unknown which node has which address. */
  readonly seeds: readonly string[];
  /** The initial members, if this node collected them. Only they may start as initial members. */
  readonly initialMembers: readonly InitialMemberKey[];
  /** The number that this node had before its data was damaged. */
  readonly replaces?: NodeId | undefined;
  readonly ifEmpty: 'bootstrap' | 'join' | 'reject';
  /** Call it when the node has created its log, before it contacts other nodes. */
  readonly begun: () => Promise<void>;
  /** Call it when the cluster has expelled the node. */
  readonly expelled: (why: string) => Promise<void>;
}

/** Options of a node that creates a new cluster with other initial members. */
export interface BootstrapWay {
  readonly kind: 'initialMembers';
  /** The node's number, from 1. */
  readonly node: NodeId;
  /**
   * Peer addresses (`host:port`) of all initial members, including this one. All initial members
   * must have the same list.
   */
  readonly initialMembers: PeerAddresses;
  /** Number of replicas per partition in a new cluster. */
  readonly replicaCount: number;
}

/** Options of a node that joins an existing cluster, or has joined it before. */
export interface JoinWay {
  readonly kind: 'join';
  /** Peer addresses (`host:port`) of nodes in the cluster. */
  readonly seeds: readonly string[];
}

const done = (): Promise<void> => Promise.resolve();

/**
 * Start options of a single node. A new node gets the number `node`. A node that was once part of a
 * larger cluster keeps the number in its log.
 */
export const aloneStart: NodeStart = {
  node: 1 as NodeId,
  cluster: '',
  addresses: new Map(),
  isCommanded: false,
  bootstrap: lone,
  seeds: [],
  initialMembers: [],
  ifEmpty: 'bootstrap',
  begun: done,
  expelled: done,
};

/** The name and addresses of this node. */
export interface NodeSelf {
  /** Name of the node. Undefined derives it from the node's key. */
  readonly name: string | undefined;
  readonly zone: string;
  readonly machine: string | undefined;
  /** Address on which the node listens for other nodes. */
  readonly listen: { readonly host: string; readonly port: number };
  /** `host:port` to which other nodes connect. */
  readonly advertise: string;
  readonly credentials: PeerCredentials;
}

/** What a start uses: disk, network, clock and messages for the operator. */
export interface StartEnvironment {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly random: Random;
  readonly onWaiting: (message: string) => void;
}

/**
 * Starts an initial member. If its folder is empty, it creates a cluster with the other initial
 * members, or joins the cluster that they already have. Rejects with StartError, DiskError, or if
 * its address is not available.
 */
export async function initialMemberStart(
  way: BootstrapWay,
  self: NodeSelf,
  environment: StartEnvironment,
): Promise<NodeStart> {
  const { node, initialMembers, replicaCount } = way;
  const ids = [...initialMembers.keys()].sort((one, other) => one - other);
  const others = ids.filter((id) => id !== node).map((id) => initialMembers.get(id) ?? '');
  const identity = await join({
    ...joinOptions(others, self, environment),
    initialMember: node,
    againMs: foundAgainMs,
    ...(node === ids[0]
      ? { bootstrapper: new Bootstrapper({ ...environment, ...self, self: node, initialMembers }) }
      : {}),
  });
  const { joined, isBegun } = identity;
  if (joined.cluster !== '') return startOf(identity, others, environment);
  if (joined.node !== node) {
    const message = `the data belongs to node ${joined.node}, but the server was started as node ${node}`;
    throw new StartError('NODE_OTHER', message);
  }
  // All initial members must start with the same log entries, so their lists must be equal.
  const agreed = joined.nodes.map((each) => each.node).join(', ');
  if (agreed !== ids.join(', ')) {
    const message = `the initial members of this cluster are the nodes ${agreed}, but --initial-members lists ${ids.join(', ')}`;
    throw new StartError('INITIAL_MEMBERS_OTHER', message);
  }
  const machines = new Map(joined.machines?.map((each) => [each.node, each.machine]));
  return {
    node,
    cluster: '',
    addresses: initialMembers,
    isCommanded: true,
    bootstrap: {
      replica: node,
      initialMembers: ids.map((id) => ({
        ...initialMemberAt(id, initialMembers.get(id) ?? ''),
        machine: machines.get(id),
      })),
      replicaCount,
    },
    // Not needed: the command line already contains the initial members' addresses.
    seeds: [],
    initialMembers: identity.initialMembers ?? [],
    ifEmpty: isBegun ? 'reject' : 'bootstrap',
    begun: () => begun(environment.disk, identity),
    expelled: (why) => expelled(environment.disk, identity, why),
  };
}

/**
 * Starts a node that joins a cluster. Resolves when the cluster has admitted it. Rejects with
 * StartError or DiskError.
 */
export async function joinerStart(
  { seeds }: JoinWay,
  self: NodeSelf,
  environment: StartEnvironment,
): Promise<NodeStart> {
  const identity = await join(joinOptions(seeds, self, environment));
  // An initial member whose log exists is an ordinary node of its cluster.
  if (identity.joined.cluster !== '' || identity.isBegun)
    return startOf(identity, seeds, environment);
  throw new StartError(
    'NOT_JOINED',
    `the data belongs to node ${identity.joined.node}, an initial member whose cluster does not exist yet`,
  );
}

/** The start options of a running single node that begins to accept other nodes. `begun` saves them. */
export async function grownStart(
  node: NodeId,
  peerAddress: string,
  environment: Pick<StartEnvironment, 'disk' | 'random'>,
): Promise<NodeStart> {
  const {
    key = randomId(environment.random),
    joined = { cluster: '', node, nodes: [{ node, address: peerAddress }] },
  } = (await readNodeIdentity(environment.disk)) ?? {};
  return startOf({ key, joined, peerAddress, isBegun: false }, [], environment);
}

/** Like `rejoin`, for a node that is started in this way. */
export function rejoinStart(
  way: BootstrapWay | JoinWay,
  self: NodeSelf,
  environment: StartEnvironment,
  damage: string,
): Promise<boolean> {
  const seeds =
    way.kind === 'join'
      ? way.seeds
      : [...way.initialMembers].filter(([id]) => id !== way.node).map(([, address]) => address);
  return rejoin(joinOptions(seeds, self, environment), damage);
}

function joinOptions(
  seeds: readonly string[],
  { name, zone, machine, advertise, credentials }: NodeSelf,
  environment: StartEnvironment,
): JoinOptions {
  const { clock } = environment;
  return {
    ...environment,
    seeds,
    describe: (key) => ({
      name: name ?? `node-${key.slice(0, 8)}`,
      zone,
      machine,
      peerAddress: advertise,
    }),
    ask: (address, request) => askToJoin({ address, credentials, clock }, request),
  };
}

/** The start options of a node that already belongs to a cluster. */
function startOf(
  identity: JoinedIdentity,
  seeds: readonly string[],
  { disk }: Pick<StartEnvironment, 'disk'>,
): NodeStart {
  const { node, cluster, nodes } = identity.joined;
  return {
    node,
    cluster,
    addresses: new Map(nodes.map((each) => [each.node, each.address])),
    isCommanded: false,
    bootstrap: { replica: node, initialMembers: [], replicaCount: 1 },
    seeds,
    initialMembers: [],
    replaces: identity.replaces,
    ifEmpty: cluster === '' ? 'reject' : 'join',
    begun: () => begun(disk, identity),
    expelled: (why) => expelled(disk, identity, why),
  };
}
