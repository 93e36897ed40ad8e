import type { Clock, Disk, Random } from '../base/doors.ts';
import type { NodeId } from '../base/ids.ts';
import { askToJoin } from '../node/connections/ask-to-join.ts';
import type { PeerCredentials } from '../node/connections/peer-credentials.ts';
import type { PeerAddresses } from '../node/connections/peer-links.ts';
import type { SocketDoor } from '../node/connections/socket-door.ts';
import { type Founding, founderAt, lone } from '../node/groups/recovery/founding.ts';
import { StartError } from '../node/groups/recovery/start-error.ts';
import { Gathering } from './founders.ts';
import type { FounderKey } from './identity.ts';
import { begun, expelled, type JoinedIdentity, type JoinOptions, join } from './join.ts';
import { rejoin } from './rejoin.ts';

/**
 * Pause between join requests while the founders of a new cluster search for each other, in ms.
 * Short, because this happens only once.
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
  readonly founding: Founding;
  /** `host:port` of the nodes in `--join`. It is unknown which node has which address. */
  readonly seeds: readonly string[];
  /** The founders, if this node collected them. Only they may start as founders. */
  readonly founders: readonly FounderKey[];
  /** The number that this node had before its data was damaged. */
  readonly replaces?: NodeId | undefined;
  readonly ifEmpty: 'found' | 'join' | 'refuse';
  /** Call it when the node has created its log, before it contacts other nodes. */
  readonly begun: () => Promise<void>;
  /** Call it when the cluster has expelled the node. */
  readonly expelled: (why: string) => Promise<void>;
}

/** Options of a node that creates a new cluster with other founders. */
export interface FoundersWay {
  readonly kind: 'founders';
  /** The node's number, from 1. */
  readonly node: NodeId;
  /**
   * Peer addresses (`host:port`) of all founders, including this one. All founders must have the
   * same list.
   */
  readonly founders: PeerAddresses;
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
  founding: lone,
  seeds: [],
  founders: [],
  ifEmpty: 'found',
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
export interface StartDoors {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly random: Random;
  readonly sockets: SocketDoor;
  readonly onWaiting: (message: string) => void;
}

/**
 * Starts a founder. If its folder is empty, it creates a cluster with the other founders, or joins
 * the cluster that they already have. Rejects with StartError, DiskError, or if its address is not
 * available.
 */
export async function founderStart(
  way: FoundersWay,
  self: NodeSelf,
  doors: StartDoors,
): Promise<NodeStart> {
  const { node, founders, replicaCount } = way;
  const ids = [...founders.keys()].sort((one, other) => one - other);
  const others = ids.filter((id) => id !== node).map((id) => founders.get(id) ?? '');
  const identity = await join({
    ...joinOptions(others, self, doors),
    founder: node,
    againMs: foundAgainMs,
    ...(node === ids[0]
      ? { gathering: new Gathering({ ...doors, ...self, self: node, founders }) }
      : {}),
  });
  const { joined, founders: gathered = [], isBegun } = identity;
  if (joined.cluster !== '') return startOf(identity, others, doors);
  if (joined.node !== node) {
    const message = `the data belongs to node ${joined.node}, but the server was started as node ${node}`;
    throw new StartError('NODE_OTHER', message);
  }
  // All founders must start with the same log entries, so their lists must be equal.
  const agreed = joined.nodes.map((each) => each.node).join(', ');
  if (agreed !== ids.join(', ')) {
    const message = `the founders of this cluster are the nodes ${agreed}, but --founders lists ${ids.join(', ')}`;
    throw new StartError('FOUNDERS_OTHER', message);
  }
  const machines = new Map(joined.machines?.map((each) => [each.node, each.machine]));
  return {
    node,
    cluster: '',
    addresses: founders,
    isCommanded: true,
    founding: {
      replica: node,
      founders: ids.map((id) => ({
        ...founderAt(id, founders.get(id) ?? ''),
        machine: machines.get(id),
      })),
      replicaCount,
    },
    // Not needed: the command line already contains the founders' addresses.
    seeds: [],
    founders: gathered,
    ifEmpty: isBegun ? 'refuse' : 'found',
    begun: () => begun(doors.disk, identity),
    expelled: (why) => expelled(doors.disk, identity, why),
  };
}

/**
 * Starts a node that joins a cluster. Resolves when the cluster has admitted it. Rejects with
 * StartError or DiskError.
 */
export async function joinerStart(
  { seeds }: JoinWay,
  self: NodeSelf,
  doors: StartDoors,
): Promise<NodeStart> {
  const identity = await join(joinOptions(seeds, self, doors));
  // A founder whose log exists is an ordinary node of its cluster.
  if (identity.joined.cluster !== '' || identity.isBegun) return startOf(identity, seeds, doors);
  throw new StartError(
    'NOT_JOINED',
    `the data belongs to node ${identity.joined.node}, a founder whose cluster does not exist yet`,
  );
}

/** Like `rejoin`, for a node that is started in this way. */
export function rejoinStart(
  way: FoundersWay | JoinWay,
  self: NodeSelf,
  doors: StartDoors,
  damage: string,
): Promise<boolean> {
  const seeds =
    way.kind === 'join'
      ? way.seeds
      : [...way.founders].filter(([id]) => id !== way.node).map(([, address]) => address);
  return rejoin(joinOptions(seeds, self, doors), damage);
}

function joinOptions(
  seeds: readonly string[],
  { name, zone, machine, advertise, credentials }: NodeSelf,
  doors: StartDoors,
): JoinOptions {
  const { clock } = doors;
  return {
    ...doors,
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
  { disk }: StartDoors,
): NodeStart {
  const { node, cluster, nodes } = identity.joined;
  return {
    node,
    cluster,
    addresses: new Map(nodes.map((each) => [each.node, each.address])),
    isCommanded: false,
    founding: { replica: node, founders: [], replicaCount: 1 },
    seeds,
    founders: [],
    replaces: identity.replaces,
    ifEmpty: cluster === '' ? 'refuse' : 'join',
    begun: () => begun(disk, identity),
    expelled: (why) => expelled(disk, identity, why),
  };
}
