/** Finds the problems of a cluster and their fixes, and the nodes and machines that can be stopped safely. */
import type {
  ClusterDescription,
  ClusterGroup,
  ClusterNode,
  ClusterReplica,
  NodeAlarm,
} from '@tuplet/client/admin';
import { groupsText } from '@tuplet/proto';
import {
  argumentOf,
  byMachine,
  namesOf,
  numbersOf,
  presentNodes,
  titleOf,
  unitsOf,
} from './machines.ts';

/** A problem that an operator can fix, or that ends by itself. */
export interface Problem {
  /** Stable name for scripts. It stays the same when the message changes. */
  readonly kind:
    | 'CUT_OFF'
    | 'NO_LEADER'
    | 'NODE_UNREACHABLE'
    | 'WRITES_REJECTED'
    | 'ALARM'
    | 'NO_ROOM'
    | 'TOO_FEW_REPLICAS'
    | 'REPLICA_BEHIND';
  readonly message: string;
  readonly fix: string;
}

/**
 * `tuplet cluster status` reports a replica as behind if it lacks more committed entries than this.
 * Fewer may still be in transit.
 */
const lagMax = 1_000;

/**
 * The alarms with which a cluster still accepts writes and counts as healthy. Every other alarm is a
 * problem, also one that only a newer server knows.
 */
const warnings: ReadonlySet<string> = new Set([
  'OLD_COPY',
  'DATA_LOST',
  'DATA_DAMAGED',
  'VERSION_MISMATCH',
  'DISK_NEARLY_FULL',
  'MEMORY_NEARLY_FULL',
  'JOBS_BLOCKED',
  'CANNOT_SPLIT',
  'CPU_STARVED',
  'SLOW_FSYNC',
  'CLOCK_JUMP',
  'LINK_CUT',
  'CERTIFICATE_EXPIRING',
]);

/** Whether replicas of a group are moving between nodes. */
export function isMoving({ replicas }: ClusterGroup): boolean {
  return replicas.some(({ role }) => role === 'joining' || role === 'leaving');
}

/** Number of committed entries that a replica lacks. 0 while that is unknown. */
export function lagOf({ committed }: ClusterGroup, { match }: ClusterReplica): number {
  return Math.max(0, committed - match);
}

/** Whether a replica is silent or far behind its leader. */
export function isBehind(group: ClusterGroup, replica: ClusterReplica): boolean {
  return !replica.active || lagOf(group, replica) > lagMax;
}

/**
 * Whether the cluster is a single node that was started without `--initial-members` and `--join`.
 */
export function isAlone({ nodes }: ClusterDescription): boolean {
  return nodes.every(({ peerAddress }) => peerAddress === '');
}

/**
 * Lists the problems of a cluster, the most urgent first. The list is empty if the cluster is
 * healthy.
 */
export function problemsOf(cluster: ClusterDescription): readonly Problem[] {
  const causes = [
    cutOff,
    leaderless,
    unreachable,
    full,
    alarmed,
    stuckDrains,
    tooFewReplicas,
    behind,
  ];
  return causes.flatMap((find) => find(cluster));
}

/**
 * Returns why nodes must not be stopped together now, or undefined if they can. Every partition
 * must keep a majority of replicas that have caught up, on reachable nodes that accept writes.
 */
export function stopBlocker(
  cluster: ClusterDescription,
  ...nodes: readonly number[]
): string | undefined {
  const here = groupsOf(cluster).filter(({ replicas }) =>
    replicas.some(({ node }) => nodes.includes(node)),
  );
  const leaderless = here.filter(({ leader }) => leader === undefined);
  if (leaderless.length > 0)
    return unanswered(cluster, leaderless) ?? `${have(leaderless)} no leader`;
  const broken = here.filter((group) => !survives(cluster, group, nodes));
  if (broken.length === 0) return undefined;
  return `${textOf(broken)} would lose ${broken.length === 1 ? 'its' : 'their'} majority`;
}

/** While replicas move, both the old and the new ones need a majority (Ongaro 2014 §4.3). */
function survives(
  cluster: ClusterDescription,
  group: ClusterGroup,
  stopped: readonly number[],
): boolean {
  // A leader notices a silent replica only after a while, so check the state of its node as well.
  const unusable = cluster.nodes.filter((each) => each.writesRejected !== '' || !each.reachable);
  const isUsable = (replica: ClusterReplica): boolean =>
    !stopped.includes(replica.node) &&
    !isBehind(group, replica) &&
    !unusable.some((each) => each.node === replica.node);
  const voting = group.replicas.filter(({ role }) => role !== 'learner');
  const halves = [
    voting.filter(({ role }) => role !== 'joining'),
    voting.filter(({ role }) => role === 'voter' || role === 'joining'),
  ];
  return halves.every((half) => half.filter(isUsable).length * 2 > half.length);
}

function cutOff({ nodes, answeringNode }: ClusterDescription): readonly Problem[] {
  const members = nodes.filter(({ state }) => state === 'member');
  const reached = members.filter(({ reachable }) => reachable);
  if (byMachine(reached).length * 2 >= byMachine(members).length) return [];
  const others = nodes
    .filter((each) => each.state !== 'removed' && !each.reachable && each.clientAddress !== '')
    .map(({ clientAddress }) => clientAddress);
  const name = nodes.find(({ node }) => node === answeringNode)?.name ?? `node ${answeringNode}`;
  const message = `${name}, which gave this answer, cannot reach ${members.length - reached.length} of ${members.length} nodes: they are down, or the network between them is broken`;
  const fix =
    others.length === 0
      ? 'start the nodes that are down, or ask another node with -s'
      : `start the nodes that are down; if they run, ask them: tuplet cluster status -s tuplet://${others.join(',')}`;
  return [{ kind: 'CUT_OFF', message, fix }];
}

/**
 * Names the connected nodes that may lead these groups, but whose status came too late. Undefined if
 * there are none, so that the groups really have no leader.
 */
export function unanswered(
  { nodes }: Pick<ClusterDescription, 'nodes'>,
  groups: readonly ClusterGroup[],
): string | undefined {
  const voters = groups.flatMap(({ replicas }) => replicas.filter(isVoter).map(({ node }) => node));
  const late = nodes.filter(
    ({ node, reachable, uptimeMs }) => reachable && uptimeMs === undefined && voters.includes(node),
  );
  return late.length === 0 ? undefined : `${namesOf({ nodes }, late)} did not answer in time`;
}

function leaderless(cluster: ClusterDescription): readonly Problem[] {
  const { nodes } = cluster;
  const found = groupsOf(cluster).filter(({ leader }) => leader === undefined);
  if (found.length === 0) return [];
  const unreachable = nodes.filter(({ reachable }) => !reachable).map(({ node }) => node);
  const votersAway = found.flatMap(({ replicas }) => {
    const voters = replicas.filter(isVoter).map(({ node }) => node);
    const missing = voters.filter((node) => unreachable.includes(node));
    // The other replicas are a majority and will elect a leader.
    return missing.length * 2 < voters.length ? [] : missing;
  });
  const away = nodes.filter(({ node }) => votersAway.includes(node));
  const late = away.length === 0 ? unanswered({ nodes }, found) : undefined;
  if (late !== undefined) {
    const message = `cannot tell the leader of ${textOf(found)}: ${late}`;
    return [
      { kind: 'NO_LEADER', message, fix: 'try again; if it lasts, check the CPU load there' },
    ];
  }
  const message = `${have(found)} no leader: calls wait, then fail`;
  const fix =
    away.length === 0
      ? 'an election takes up to 3 s: try again, then search the logs for "no leader"'
      : `start ${namesOf({ nodes }, away)}: a majority of the replicas must run; if their data is lost for good, save that of a remaining node: tuplet backup --from-folder`;
  return [{ kind: 'NO_LEADER', message, fix }];
}

function unreachable({ nodes, groups, replicaCount }: ClusterDescription): readonly Problem[] {
  // To add or replace a node, the cluster map must change. That needs a leader of group 0.
  const canChange = groups.some(({ group, leader }) => group === 0 && leader !== undefined);
  const usable = byMachine(
    nodes.filter(({ state, reachable }) => reachable && state === 'member'),
  ).length;
  // The other nodes would only reject an older copy again.
  const isCopy = nodes.some(({ alarms }) => alarms.some(({ kind }) => kind === 'OLD_COPY'));
  const start = isCopy
    ? 'if an alarm says that its data is an older copy, do what the alarm says; otherwise start or restart it'
    : 'start or restart it';
  const next = (name: string): string =>
    usable < replicaCount
      ? `${start}; if it is lost for good, add a ${placeWord({ nodes })} first: tuplet cluster add`
      : `${start}; if it is lost for good: tuplet cluster replace ${name}`;
  const away = nodes.filter(
    ({ state, reachable }) => !reachable && (state === 'member' || state === 'draining'),
  );
  return unitsOf({ nodes }, away).map((unit) => ({
    kind: 'NODE_UNREACHABLE',
    message: `${titleOf(unit)} is not reachable at ${unit.nodes[0].peerAddress}`,
    fix: canChange ? next(argumentOf({ nodes }, unit)) : start,
  }));
}

const fullCauses = { DISK_FULL: 'the disk is full', MEMORY_FULL: 'the memory is full' } as const;

function full({ nodes }: ClusterDescription): readonly Problem[] {
  return Object.entries(fullCauses).flatMap(([reason, cause]) => {
    // A node at its limit flaps between full and not full, so also check its alarm.
    const found = nodes.filter((node) => node.writesRejected === reason || hasAlarm(node, reason));
    if (found.length === 0) return [];
    const verb = unitsOf({ nodes }, found).length === 1 ? 'rejects' : 'reject';
    const message = `${namesOf({ nodes }, found)} ${verb} writes: ${cause}`;
    // Only the node knows whether a larger cluster would help.
    const alarm = found.flatMap(({ alarms }) => alarms).find(({ kind }) => kind === reason);
    const fix = alarm?.fix ?? 'take tuples that are no longer needed';
    return [{ kind: 'WRITES_REJECTED', message, fix }];
  });
}

/** Lists the alarms that are problems, except those that `leaderless` and `full` report. */
function alarmed(cluster: ClusterDescription): readonly Problem[] {
  return alarmsOf(cluster)
    .filter(({ kind }) => !warnings.has(kind) && kind !== 'QUORUM_LOST' && !(kind in fullCauses))
    .map((alarm) => ({ ...alarm, kind: alarm.kind === 'NO_ROOM' ? 'NO_ROOM' : 'ALARM' }));
}

/** Lists the alarms that are not problems, such as a disk that is nearly full. */
export function warningsOf(cluster: ClusterDescription): readonly NodeAlarm[] {
  return alarmsOf(cluster).filter(({ kind }) => warnings.has(kind));
}

/** The alarms of all nodes. Each kind appears once for a machine, and machines with the same message share it. */
function alarmsOf({ nodes }: ClusterDescription): readonly NodeAlarm[] {
  const byMessage = new Map<string, NodeAlarm & { readonly having: ClusterNode[] }>();
  for (const unit of byMachine(presentNodes({ nodes })))
    for (const each of distinctAlarms(unit.nodes)) {
      const alarm = byMessage.get(each.message) ?? { ...each, having: [] };
      alarm.having.push(...unit.nodes.filter((node) => hasAlarm(node, each.kind)));
      byMessage.set(each.message, alarm);
    }
  return [...byMessage.values()].map(({ kind, message, fix, having }) => ({
    kind,
    message: `${namesOf({ nodes }, having)}: ${message}`,
    fix,
  }));
}

/** The first alarm of each kind that these nodes have. */
export function distinctAlarms(nodes: readonly ClusterNode[]): NodeAlarm[] {
  const alarms = nodes.flatMap((node) => node.alarms);
  return alarms.filter(({ kind }, at) => alarms.findIndex((each) => each.kind === kind) === at);
}

export function hasAlarm({ alarms }: ClusterNode, kind: string): boolean {
  return alarms.some((alarm) => alarm.kind === kind);
}

/**
 * Lists draining nodes that cannot be emptied. Each replica of a partition needs its own machine, and
 * too few others are left.
 */
function stuckDrains(cluster: ClusterDescription): readonly Problem[] {
  const { nodes, replicaCount } = cluster;
  const members = nodes.filter(({ state }) => state === 'member');
  const staying = byMachine(members).length;
  if (staying >= replicaCount) return [];
  // Other nodes of the same machine can take the replicas.
  const leaving = nodes.filter(
    ({ state, machine }) =>
      isLeaving(state) && !(machine && members.some((each) => each.machine === machine)),
  );
  const what = placeWord(cluster);
  return byMachine(leaving)
    .filter((unit) => partitionsOn(cluster, ...numbersOf(unit)) > 0)
    .map((unit) => ({
      kind: 'NO_ROOM',
      message: `${titleOf(unit)} cannot be emptied: ${replicaCount} replicas of each partition need ${replicaCount} other ${what}s, and there are ${staying}`,
      fix: `add a ${what}: tuplet cluster add; or ${unit.nodes[0].state === 'gone' ? `start ${unit.name} again` : `keep this one: tuplet cluster undrain ${unit.name}`}`,
    }));
}

/**
 * Lists groups that tolerate fewer failures than planned. A new replica counts once it has caught
 * up and votes, and a leaving one until then.
 */
function tooFewReplicas(cluster: ClusterDescription): readonly Problem[] {
  const { nodes, groups, replicaCount } = cluster;
  if (isAlone(cluster)) return [];
  // `unreachable` reports the nodes that are expected to return.
  const replaced = nodes
    .filter(({ state, reachable }) => !reachable && (state === 'gone' || state === 'removed'))
    .map(({ node }) => node);
  const found = groups.filter(({ group, replicas }) => {
    const staying = replicas.filter(({ role }) => role === 'voter' || role === 'joining').length;
    const live = replicas.filter(
      ({ role, node }) => (role === 'voter' || role === 'leaving') && !replaced.includes(node),
    ).length;
    return live < (group === 0 ? staying : replicaCount);
  });
  if (found.length === 0) return [];
  const members = byMachine(nodes.filter(({ state }) => state === 'member')).length;
  const message = `${have(found)} too few live replicas`;
  const fix =
    members < replicaCount
      ? `add a ${placeWord(cluster)}: tuplet cluster add`
      : 'wait until new replicas are ready: tuplet cluster status --wait';
  return [{ kind: 'TOO_FEW_REPLICAS', message, fix }];
}

/**
 * Lists replicas that lag although their node is reachable. Unreachable nodes are reported
 * separately.
 */
function behind({ nodes, groups }: ClusterDescription): readonly Problem[] {
  const fix = 'wait until it has caught up: tuplet cluster status --wait';
  return byMachine(nodes.filter(({ reachable }) => reachable)).flatMap((unit) => {
    const isVoterBehind = (group: ClusterGroup): boolean =>
      group.replicas.some(
        (each) =>
          numbersOf(unit).includes(each.node) && each.role === 'voter' && isBehind(group, each),
      );
    const found = groups.filter((group) => group.leader !== undefined && isVoterBehind(group));
    const message = `${titleOf(unit)} is behind in ${textOf(found)}`;
    return found.length === 0 ? [] : [{ kind: 'REPLICA_BEHIND', message, fix }];
  });
}

/** Includes the closed partitions, because streams, searches of the history and backups need them. */
export function groupsOf({ groups, closedGroups }: ClusterDescription): readonly ClusterGroup[] {
  return [...groups, ...closedGroups];
}

/** Number of partitions with a replica on one of these nodes. */
export function partitionsOn(cluster: ClusterDescription, ...nodes: readonly number[]): number {
  return groupsOf(cluster).filter((group) => group.group > 0 && isOn(group, nodes)).length;
}

/** Whether a group has a replica on one of these nodes. */
export function isOn({ replicas }: ClusterGroup, nodes: readonly number[]): boolean {
  return replicas.some(({ node, role }) => nodes.includes(node) && role !== undefined);
}

/** Number of partitions that these nodes lead. */
export function ledBy(cluster: ClusterDescription, nodes: readonly number[]): number {
  return groupsOf(cluster).filter(({ group, leader = 0 }) => group > 0 && nodes.includes(leader))
    .length;
}

/** Whether a node has neither replicas of partitions nor a vote on changes of the cluster map. */
export function isEmpty(cluster: ClusterDescription, node: number): boolean {
  const map = cluster.groups.find(({ group }) => group === 0);
  const votes = map?.replicas.some((each) => each.node === node && isVoter(each)) === true;
  return !votes && partitionsOn(cluster, node) === 0;
}

function isVoter({ role }: ClusterReplica): boolean {
  return role !== undefined && role !== 'learner';
}

function isLeaving(state: ClusterNode['state']): boolean {
  return state === 'draining' || state === 'gone';
}

/** Such as `partitions 1-4`. */
function textOf(groups: readonly ClusterGroup[]): string {
  return groupsText(groups.map(({ group }) => group));
}

/** Such as `partitions 1-4 have`. */
function have(groups: readonly ClusterGroup[]): string {
  return `${textOf(groups)} ${groups.length === 1 ? 'has' : 'have'}`;
}

/** What another replica needs: another node on a known machine would not help. */
function placeWord({ nodes }: Pick<ClusterDescription, 'nodes'>): string {
  return nodes.some(({ machine }) => machine) ? 'machine' : 'node';
}
