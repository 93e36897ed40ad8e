/**
 * AdminService methods that describe the cluster, change the state of nodes, and transfer
 * leaderships. They work on any node.
 */

import { decodeValue, durationOfMs, type ErrorReason, groupsText, manyMax } from '@tuplet/proto';
import type * as contract from '@tuplet/proto/contract';
import { ReplicaRole as WireRole, NodeState as WireState } from '@tuplet/proto/contract';
import { addressOf, isNodeAddress } from '../../base/address.ts';
import type { Clock } from '../../base/environment.ts';
import { dataFormat } from '../../base/format-error.ts';
import type { GroupId, NodeId, SessionId } from '../../base/ids.ts';
import { replicasDefault, replicasMax } from '../../base/limits.ts';
import type { ClusterMap } from '../../core/cluster/cluster-map.ts';
import { countMachines } from '../../core/cluster/machines.ts';
import {
  commonLevel,
  isPresent,
  numberProblem,
  reachableProblem,
} from '../../core/cluster/nodes.ts';
import type { PeerTransport } from '../../node/network/peer-transport.ts';
import { noDetails, type StatusDetails } from '../../node/network/requests/handlers.ts';
import { type Failure, invalid, isFailure } from '../../schema/failure.ts';
import type { Full, NodeStatus, SpaceLoad } from '../../schema/gen/coordination.ts';
import type { GroupPlacement, NodeRecord, NodeState, ReplicaRole } from '../../schema/gen/map.ts';
import type { Caller } from '../access/caller-rights.ts';
import { positive } from '../codecs/decode-fields.ts';
import { RejectedError } from '../codecs/rejected.ts';
import type { AdminMethods } from './admin.ts';
import { catchUp, changeMap, problemFailure } from './map-failure.ts';
import { splitByHand } from './split-by-hand.ts';
import { mostContended, summedTags } from './summed-loads.ts';

/** How long a status request waits for the answers of the nodes, in ms. */
const statusWaitMs = 1_000;
/**
 * If a partition seems to have no leader, the nodes are asked again after this pause, in ms. Its
 * leadership may just be moving from one node to another.
 */
const leaderlessAgainMs = 100;
/** The nodes are not asked again after this time, in ms. */
const leaderlessMsMax = 500;
/** Timeout of a leadership transfer that an operator has requested, in ms. */
const transferMsMax = 5_000;
/** How often the node checks whether a requested leadership transfer is complete, in ms. */
const transferPollMs = 50;

/** Functions of the node that these methods call. */
export interface ClusterPorts {
  readonly clock: Clock;
  readonly map: ClusterMap;
  readonly peerTransport: Pick<
    PeerTransport,
    'acceptLoss' | 'change' | 'directory' | 'handOver' | 'planSplit' | 'reachable'
  >;
  /** Whether this node accepts connections from other nodes. */
  readonly hearsOthers: () => boolean;
  /** Makes it accept them. Resolves with its address, or with why it cannot. */
  readonly openPeerPort: (address: string | undefined) => Promise<string | Failure>;
  readonly nodeOf: (group: GroupId, replica: number) => NodeId | undefined;
  readonly statusOf: PeerTransport['statusOf'];
  /** The highest level of the version that a node runs now. Undefined: it is not connected. */
  readonly levelMaxOf: (node: NodeId) => number | undefined;
}

export const clusterMethods: AdminMethods<
  | 'describeCluster'
  | 'setNodeState'
  | 'setReplicaCount'
  | 'openPeerPort'
  | 'transferLeadership'
  | 'setLevel'
  | 'splitPartition'
  | 'acceptLoss'
> = {
  describeCluster: async ({ sessions, ...details }, { cluster }, { caller }) => {
    if (sessions.length > manyMax) {
      const message = `must have at most ${manyMax} sessions, got ${sessions.length}`;
      throw new RejectedError(invalid('REQUEST_TOO_LARGE', 'sessions', message, manyMax));
    }
    const ids = sessions.map((id, at) => positive<SessionId>(id, `sessions[${at}]`));
    const wanted = { ...details, sessions: ids };
    const described = describedOf(cluster, await askUntilLed(cluster, wanted));
    return caller === undefined ? described : visibleTo(caller, described);
  },
  setNodeState: async ({ node, state }, { cluster: { peerTransport } }, { changed }) => {
    const command = { kind: 'set-node', node: node as NodeId, state: stateOf(state) } as const;
    const problem =
      numberProblem(command.node) ?? reachableProblem(command, peerTransport.reachable());
    if (problem !== undefined) throw new RejectedError(problemFailure(problem));
    const { node: record } = await changeMap(peerTransport, command, 'node');
    changed(`set ${record.name} to ${record.state}`);
    return { node: recordOf(record) };
  },
  setReplicaCount: async ({ count }, { cluster: { map, peerTransport }, spaces }, { changed }) => {
    if (count < 1 || count > replicasMax) {
      const message = `must be 1 to ${replicasMax}, got ${count}`;
      throw new RejectedError(invalid('REQUEST_INVALID', 'count', message));
    }
    await catchUp(spaces);
    const machines = countMachines(map.nodes().filter(({ state }) => state === 'member'));
    // A new cluster plans for the default number, too, however small it is.
    if (count > Math.max(map.replicaCount, machines, replicasDefault)) {
      const message = `${count} replicas need ${count} machines, but the cluster has ${machines} that are not draining or gone: first add nodes, see \`tuplet cluster add\``;
      throw new RejectedError(invalid('TOO_FEW_MACHINES', '', message));
    }
    await changeMap(peerTransport, { kind: 'set-replicas', count }, 'done');
    changed(`set the number of replicas to ${count}`);
    return {};
  },
  openPeerPort: async ({ address }, { cluster }, { changed }) => {
    if (address !== '' && !(isNodeAddress(address) && addressOf(address).port > 0)) {
      const message = 'must be host:port, with a port from 1 to 65535';
      throw new RejectedError(invalid('REQUEST_INVALID', 'address', message));
    }
    const opened = await cluster.openPeerPort(address || undefined);
    if (typeof opened !== 'string') throw new RejectedError(opened);
    changed(`accepts other nodes at ${opened}`);
    return { address: opened };
  },
  transferLeadership: async ({ group, node }, { cluster }, { changed }) => {
    await transfer(cluster, group as GroupId, node as NodeId);
    changed(`transferred leadership of ${groupsText([group])} to node ${node}`);
    return { leader: node };
  },
  setLevel: async ({ level: asked }, { cluster, spaces }, { changed }) => {
    const { map, peerTransport } = cluster;
    await catchUp(spaces);
    if (asked === 0 || asked > map.level) checkVersionsKnown(cluster);
    // A node with an older version may have come back after the level was raised.
    const level = asked === 0 ? Math.max(map.level, commonLevel(map.nodes())) : asked;
    // An operator who names a level wants to keep it.
    const held = asked !== 0;
    if (level !== map.level || held !== map.isLevelHeld) {
      await changeMap(peerTransport, { kind: 'set-level', level, held }, 'done');
      changed(`set the level of the cluster to ${level}`);
      // The caller may use a new feature through this node right away.
      await new Promise(spaces.checkMap);
    }
    return { level };
  },
  splitPartition: async (request, { cluster, spaces }, { changed }) => {
    const { parent, child, where } = await splitByHand(
      request,
      cluster,
      spaces,
      await askAll(cluster, noDetails),
    );
    changed(`split partition ${child} off partition ${parent}, ${where}`);
    return { parent, child };
  },
  acceptLoss: async ({ skipEntries }, { cluster: { map, peerTransport } }, { changed }) => {
    const skipped: string[] = [];
    for (const partition of map.lineage.groups) {
      const accepted = await peerTransport.acceptLoss(partition, skipEntries);
      // Earlier skips cannot be undone, so the operator must learn of them.
      if (isFailure(accepted))
        throw new RejectedError({
          ...accepted,
          message: [...skipped, accepted.message].join('; '),
        });
      if (accepted.skipped === '') continue;
      changed(accepted.skipped);
      skipped.push(accepted.skipped);
    }
    if (!skipEntries) changed('accepted the loss of tuples');
    return { skipped };
  },
};

/** Leaves out what the caller has no right to see. */
function visibleTo(
  caller: Caller,
  { spaces = [], waiting = [], ...cluster }: contract.DescribeClusterResponseInit,
): contract.DescribeClusterResponseInit {
  const withVisibleTags = (group: contract.ClusterGroupInit): contract.ClusterGroupInit => ({
    ...group,
    tags: group.tags?.filter(
      ({ space = '' }) => caller.has('observe', space) && caller.has('read', space),
    ),
  });
  return {
    ...cluster,
    nodes: cluster.nodes?.map((node) => ({
      ...node,
      alarms: node.alarms?.map((each) => alarmFor(caller, each)),
    })),
    groups: cluster.groups?.map(withVisibleTags),
    closedGroups: cluster.closedGroups?.map(withVisibleTags),
    // A session belongs to no space, and only a grant for all spaces covers this name.
    sessions: caller.has('observe', '*') ? cluster.sessions : [],
    spaces: spaces
      .filter(({ name = '' }) => caller.has('observe', name))
      // A tag is a field of tuples.
      .map((load) =>
        caller.has('read', load.name ?? '') ? load : { ...load, tags: [], contended: [] },
      ),
    waiting: waiting
      .filter(({ space = '' }) => caller.has('observe', space))
      // A template contains values of the tuple that the call waits for.
      .map(({ template, ...calls }) =>
        caller.has('read', calls.space ?? '') ? { ...calls, template } : calls,
      ),
  };
}

/** CANNOT_SPLIT names a tag, which is tuple data, so only administrators see its message. */
function alarmFor(caller: Caller, alarm: contract.NodeAlarmInit): contract.NodeAlarmInit {
  if (alarm.kind !== 'CANNOT_SPLIT' || caller.permissions.isAdmin) return alarm;
  return {
    ...alarm,
    message: 'a busy or large tag cannot split; only administrators see its name',
  };
}

/**
 * Throws a retryable error until the map has the version that each connected node runs. Otherwise, an
 * upgrade right after the restart of the last node would keep the old level.
 */
function checkVersionsKnown({ map, levelMaxOf }: ClusterPorts): void {
  for (const { id, name, levelMax } of map.nodes().filter(isPresent)) {
    const running = levelMaxOf(id) ?? levelMax;
    if (running === levelMax) continue;
    const message = `${name} supports level ${running}, but the cluster map still has ${levelMax} for it: try again; if the error persists, check the log of ${name}`;
    throw new RejectedError(invalid('NO_LEADER', '', message));
  }
}

const states: Readonly<Record<NodeState, WireState>> = {
  member: WireState.MEMBER,
  draining: WireState.DRAINING,
  gone: WireState.GONE,
  removed: WireState.REMOVED,
};

const roles: Readonly<Record<ReplicaRole, WireRole>> = {
  learner: WireRole.LEARNER,
  joining: WireRole.JOINING,
  voter: WireRole.VOTER,
  leaving: WireRole.LEAVING,
};

/** The error for writes on a node whose disk or memory is full. */
const rejections: Readonly<Record<Full, ErrorReason>> = {
  disk: 'DISK_FULL',
  memory: 'MEMORY_FULL',
};

function stateOf(wire: WireState): NodeState {
  const state = (Object.keys(states) as NodeState[]).find((each) => states[each] === wire);
  if (state !== undefined) return state;
  const message = 'must be member, draining, gone or removed';
  throw new RejectedError(invalid('REQUEST_INVALID', 'state', message));
}

/** Transfers a group's leadership to a node. Resolves when that node leads. */
async function transfer(
  { clock, map, peerTransport }: ClusterPorts,
  group: GroupId,
  node: NodeId,
): Promise<void> {
  const reject = (reason: Failure['reason'], message: string): never => {
    throw new RejectedError(invalid(reason, reason === 'NO_LEADER' ? '' : 'node', message));
  };
  const place = map.placement(group)?.replicas.find((each) => each.node === node);
  if (place?.role !== 'voter')
    return reject('NODE_NOT_FOUND', `node ${node} has no voting replica of ${groupsText([group])}`);
  const full = peerTransport.directory.fullOf(node);
  if (full !== undefined)
    reject(rejections[full], `node ${node} cannot become a leader while its ${full} is full`);
  const untilMs = clock.monotonicMs() + transferMsMax;
  let isAsked = false;
  for (;;) {
    const from = peerTransport.directory.leaderOf(group)?.node;
    if (from === node) return;
    if (clock.monotonicMs() >= untilMs)
      reject(
        'NO_LEADER',
        `node ${node} did not become leader of ${groupsText([group])} within ${transferMsMax} ms`,
      );
    if (!isAsked && from !== undefined) peerTransport.handOver({ group, from, to: place.replica });
    isAsked ||= from !== undefined;
    await new Promise<void>((resolve) => clock.after(transferPollMs, resolve));
  }
}

/** What a node has answered. */
interface Said extends NodeStatus {
  readonly node: NodeId;
  readonly clockOffMs: number;
}

/** Asks all reachable nodes, and for a moment again while a partition has no leader. */
async function askUntilLed(ports: ClusterPorts, details: StatusDetails): Promise<readonly Said[]> {
  const { clock, map } = ports;
  const untilMs = clock.monotonicMs() + leaderlessMsMax;
  for (;;) {
    const said = await askAll(ports, details);
    const led = new Set(said.flatMap(({ groups }) => groups.map(({ group }) => group)));
    if (map.placements().every(({ group }) => led.has(group))) return said;
    if (clock.monotonicMs() >= untilMs) return said;
    await new Promise<void>((resolve) => clock.after(leaderlessAgainMs, resolve));
  }
}

/** Asks nodes, by default all reachable ones. Leaves out those that do not answer within a second. */
async function askAll(
  { clock, peerTransport, statusOf }: ClusterPorts,
  details: StatusDetails,
): Promise<readonly Said[]> {
  const askedMs = clock.wallMs();
  const ask = (node: NodeId): Promise<Said | undefined> =>
    new Promise((resolve) => {
      const heard = (status: NodeStatus | undefined): void => {
        if (status === undefined) resolve(undefined);
        else
          resolve({ ...status, node, clockOffMs: offMs(status.wallMs, askedMs, clock.wallMs()) });
      };
      statusOf(node, heard, details, statusWaitMs);
    });
  const said = await Promise.all([...peerTransport.reachable()].map(ask));
  return said.filter((each) => each !== undefined);
}

/** How many ms a clock is outside the time between the request and the answer. */
function offMs(wallMs: number, fromMs: number, toMs: number): number {
  return Math.floor(Math.max(0, fromMs - 1 - wallMs, wallMs - toMs));
}

function describedOf(
  ports: ClusterPorts,
  said: readonly Said[],
): contract.DescribeClusterResponseInit {
  const { map, peerTransport } = ports;
  const groups = map.placements().map((placement) => groupOf(ports, placement, said));
  const isClosed = (group = 0): boolean => map.lineage.isClosed(group);
  const spaces = new Map<string, SpaceLoad>();
  for (const load of said.flatMap((each) => each.spaces))
    spaces.set(load.name, sumOf(load, spaces.get(load.name)));
  return {
    clusterId: map.clusterId,
    // After a downgrade, versions that do not support the data cannot run yet.
    level: Math.max(map.level, ...said.map(({ dataLevel }) => dataLevel)),
    dataFormat,
    replicaCount: map.replicaCount,
    answeringNode: peerTransport.directory.self,
    nodes: map.nodes().map((node) =>
      nodeOf(
        ports,
        node,
        said.find((each) => each.node === node.id),
      ),
    ),
    groups: groups.filter(({ group }) => !isClosed(group)),
    closedGroups: groups.filter(({ group }) => isClosed(group)),
    sessions: said.flatMap(({ sessions }) => sessions),
    waiting: said
      .flatMap(({ waiting }) => waiting)
      .sort((one, other) => other.oldestMs - one.oldestMs)
      .map(({ oldestMs, ...calls }) => ({ ...calls, oldest: durationOfMs(oldestMs) })),
    spaces: [...spaces.values()]
      .sort((one, other) => (one.name < other.name ? -1 : 1))
      .map(({ tags, ...load }) => ({
        ...withAge(load),
        tags: tags.map((each) => ({ ...withAge(each), tag: String(decodeValue(each.tag)) })),
      })),
  };
}

function withAge<Load extends Pick<SpaceLoad, 'ready' | 'oldestReadyMs'>>({
  oldestReadyMs,
  ...load
}: Load): Omit<Load, 'oldestReadyMs'> & Pick<contract.SpaceLoadInit, 'oldestReady'> {
  return { ...load, oldestReady: load.ready === 0 ? null : durationOfMs(oldestReadyMs) };
}

/** Adds up the load of a space from two nodes. */
function sumOf(one: SpaceLoad, other: SpaceLoad | undefined): SpaceLoad {
  if (other === undefined) return one;
  const sum: { -readonly [K in keyof SpaceLoad]: SpaceLoad[K] } = { ...one };
  sum.tags = summedTags([...one.tags, ...other.tags]);
  sum.contended = mostContended([...one.contended, ...other.contended]);
  for (const [name, count] of Object.entries(other) as [keyof SpaceLoad, number][]) {
    if (name === 'name' || name === 'tags' || name === 'contended') continue;
    sum[name] = name === 'oldestReadyMs' ? Math.max(sum[name], count) : sum[name] + count;
  }
  return sum;
}

function recordOf({ id, state, ...node }: NodeRecord): contract.ClusterNodeInit {
  const { key: _, machine = '', ...published } = node;
  return { node: id, state: states[state], machine, ...published };
}

function nodeOf(
  { peerTransport, hearsOthers }: ClusterPorts,
  record: NodeRecord,
  said: Said | undefined,
): contract.ClusterNodeInit {
  const { id, clientAddress } = record;
  const { directory } = peerTransport;
  const full = directory.fullOf(id);
  const { uptimeMs, ...resources } = said?.health ?? { uptimeMs: undefined };
  return {
    ...recordOf(record),
    ...(hearsOthers() ? {} : { peerAddress: '' }),
    clientAddress: directory.nodes().find((each) => each.id === id)?.clientAddress ?? clientAddress,
    reachable: peerTransport.reachable().has(id),
    writesRejected: full === undefined ? '' : rejections[full],
    version: said?.version ?? '',
    dataLevel: said?.dataLevel ?? 0,
    clockOffMs: said?.clockOffMs ?? 0,
    ...resources,
    uptime: uptimeMs === undefined ? null : durationOfMs(uptimeMs),
  };
}

function groupOf(
  { nodeOf: nodeWith }: ClusterPorts,
  { group, replicas }: GroupPlacement,
  said: readonly Said[],
): contract.ClusterGroupInit {
  // If several nodes report that they lead the group, the one with the newest term counts.
  const led = said
    .flatMap(({ node, groups }) => groups.map((status) => ({ ...status, leader: node })))
    .filter((status) => status.group === group && status.term > 0)
    .sort((one, other) => other.term - one.term)[0];
  const progress = (replica: number): contract.ClusterReplicaInit => {
    const its = led?.replicas.find((each) => each.replica === replica);
    return {
      match: its?.match,
      active: its?.isActive,
      copiedBytes: its?.copiedBytes,
      copyMs: its?.copyMs,
    };
  };
  // Some replicas are still members of their group but no longer in the map.
  const unlisted = (led?.replicas ?? []).flatMap(({ replica }) => {
    const node = nodeWith(group, replica);
    const isListed = replicas.some((each) => each.replica === replica);
    return node === undefined || isListed ? [] : [{ replica, node, role: undefined }];
  });
  return {
    group,
    leader: led?.leader ?? 0,
    term: led?.term ?? 0,
    committed: led?.committed ?? 0,
    bytes: led?.bytes,
    tags: said
      .find(({ node }) => node === led?.leader)
      ?.tags.filter(({ partition }) => partition === group)
      .map(({ workPerS, ...tag }) => ({ ...tag, load: workPerS })),
    replicas: [...replicas, ...unlisted].map(({ replica, node, role }) => ({
      replica,
      node,
      ...progress(replica),
      role: role === undefined ? WireRole.UNSPECIFIED : roles[role],
    })),
  };
}
