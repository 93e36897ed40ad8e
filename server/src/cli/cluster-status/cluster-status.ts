/**
 * Formats the state of a cluster for operators: problems first, then nodes and partitions, and hints,
 * for example if nodes run different versions.
 */
import type {
  ClusterDescription,
  ClusterGroup,
  ClusterNode,
  ClusterReplica,
} from '@tuplet/client/admin';
import { groupsText } from '@tuplet/proto';
import { exitCodes } from '../../base/exit-codes.ts';
import { table } from '../language/output.ts';
import { formatAge, formatSize } from '../terminal/durations-and-sizes.ts';
import { say } from '../terminal/terminal.ts';
import {
  distinctAlarms,
  groupsOf,
  hasAlarm,
  isAlone,
  isBehind,
  isEmpty,
  isMoving,
  lagOf,
  ledBy,
  type Problem,
  partitionsOn,
  problemsOf,
  stopBlocker,
  unanswered,
  warningsOf,
} from './cluster-health.ts';
import {
  argumentOf,
  byMachine,
  namesOf,
  numbersOf,
  presentNodes,
  titleOf,
  type Unit,
  unitOf,
  unitsOf,
} from './machines.ts';

type Advice = Pick<Problem, 'message' | 'fix'>;

/** Minimum clock difference to report, in milliseconds. */
const clockOffMin = 1_000;

/**
 * Formats the output of `tuplet cluster status`. `all`: list every partition. `everyNode`: list every
 * node of a machine, not only those that differ from the others.
 */
export function showCluster(
  cluster: ClusterDescription,
  { all, everyNode = false }: { readonly all: boolean; readonly everyNode?: boolean },
): string {
  const { nodes, groups } = cluster;
  const nodeTable = table(
    [
      ...['NODE', 'NAME', 'ZONE', 'STATE', 'PARTITIONS', 'LEADS', 'CAN STOP'],
      ...['VERSION', 'UPTIME', 'MEMORY', 'DISK', 'CLIENTS', 'NODES'],
    ],
    byMachine(presentNodes(cluster)).flatMap((unit) => {
      const listed = everyNode && unit.nodes.length > 1 ? unit.nodes : unusualOf(unit);
      const parts = listed.map((node) => ({ ...unitOf(node), name: `  ${node.name}` }));
      const { machine } = unit.nodes[0];
      const name = machine && machine !== unit.name ? `${unit.name} (${machine})` : unit.name;
      return [{ ...unit, name }, ...parts].map((each) => unitRow(cluster, each));
    }),
  );
  const away = new Set(nodes.filter(({ reachable }) => !reachable).map(({ node }) => node));
  const seen = groups.filter((group) => all || isWorthALine(group, away));
  const names = new Map(nodes.map(({ node, name }) => [node, name]));
  const groupTable = table(
    ['PARTITION', 'LEADER', 'TERM', 'COMMITTED', 'SIZE', 'REPLICAS'],
    seen.map((group) => groupRow(group, names)),
  );
  const verdict = verdictOf(cluster);
  const head = [verdict === 'healthy' ? verdict : `${verdict}\n`, headOf(cluster)];
  const tables = [
    '',
    nodeTable,
    ...(seen.length === 0 ? [] : ['', groupTable]),
    ...tagTable(groups),
  ];
  return [...head, ...hintsOf(cluster), ...tables].join('\n');
}

/** Which tags lie where. Empty unless the description has them. */
function tagTable(groups: readonly ClusterGroup[]): readonly string[] {
  const rows = groups.flatMap(({ group, tags }) =>
    tags.map(({ space, tag, tuples, bytes, load }) => [
      String(group),
      space,
      JSON.stringify(tag),
      String(tuples),
      formatSize(bytes),
      `${load}/s`,
    ]),
  );
  const heads = ['PARTITION', 'SPACE', 'TAG', 'TUPLES', 'SIZE', 'LOAD'];
  return rows.length === 0 ? [] : ['', table(heads, rows)];
}

/**
 * The health of the cluster: `healthy`, or its problems and alarms with their fixes. `others`: problems
 * that the description does not show, such as stuck jobs.
 */
export function verdictOf(cluster: ClusterDescription, others: readonly Advice[] = []): string {
  const problems = [...problemsOf(cluster), ...others];
  const alarms = warningsOf(cluster);
  if (problems.length > 0) return showProblems(problems) + listed(alarms, '\n', 'alarm');
  return `healthy${listed(alarms, ', but ', 'alarm')}`;
}

/**
 * Says which partitions are missing in counts over all partitions. Undefined: none. `what`: what is
 * counted, such as `tuples`.
 */
export function notCounted(cluster: ClusterDescription, what: string): string | undefined {
  const missing = cluster.groups.filter(({ group, leader }) => group !== 0 && leader === undefined);
  if (missing.length === 0) return undefined;
  const where = groupsText(missing.map(({ group }) => group));
  const why = unanswered(cluster, missing) ?? 'no leader';
  return `the ${what} in ${where} are not counted: ${why}; see \`tuplet cluster status\``;
}

/** Says what `notCounted` returns. Returns the exit code. */
export function toldMissing(cluster: ClusterDescription, what: string): number {
  const missing = notCounted(cluster, what);
  if (missing === undefined) return exitCodes.ok;
  say(missing);
  return exitCodes.unavailable;
}

/** The output of `tuplet cluster status -o json`. */
export function clusterJson(cluster: ClusterDescription): object {
  const problems = problemsOf(cluster);
  const nodes = cluster.nodes.map((node) => ({
    ...node,
    canStop: stopBlocker(cluster, node.node) === undefined,
  }));
  const machines = byMachine(presentNodes(cluster).filter(({ machine }) => machine)).map(
    (unit) => ({
      name: unit.nodes[0].machine,
      nodes: numbersOf(unit),
      canStop: stopBlocker(cluster, ...numbersOf(unit)) === undefined,
    }),
  );
  return { healthy: problems.length === 0, problems, ...cluster, nodes, machines };
}

/** Lists each problem with its fix. */
export function showProblems(problems: readonly Advice[]): string {
  return listed(problems, '', 'problem');
}

/** Empty if there are none. */
function listed(all: readonly Advice[], before: string, what: string): string {
  if (all.length === 0) return '';
  const lines = all.map(({ message, fix }) => `\n- ${message}\n  -> ${fix}`);
  return `${before}${all.length} ${what}${all.length === 1 ? '' : 's'}:${lines.join('')}`;
}

/** The cluster in one line. */
export function headOf(cluster: ClusterDescription): string {
  const { clusterId, groups, closedGroups, replicaCount, level } = cluster;
  const copies = isAlone(cluster)
    ? `on a single ${presentNodes(cluster).length > 1 ? 'machine' : 'node'}`
    : `${replicaCount} ${replicaCount === 1 ? 'replica' : 'replicas'} of each`;
  const closed = closedGroups.length === 0 ? '' : ` and ${closedGroups.length} closed by merges`;
  return `cluster ${clusterId}: ${groups.length - 1} partitions${closed}, ${copies}, level ${level}`;
}

/**
 * Lists facts that are not problems: different versions or clocks, moving replicas, empty nodes.
 */
export function hintsOf(cluster: ClusterDescription): readonly string[] {
  const moving = groupsOf(cluster).filter(isMoving);
  const empty = cluster.nodes.filter(
    ({ state, node }) => (state === 'draining' || state === 'gone') && isEmpty(cluster, node),
  );
  return [
    ...versionHint(cluster),
    ...clockHint(cluster),
    ...machineHint(cluster),
    ...(moving.length === 0 ? [] : [movesText(moving)]),
    ...unitsOf(cluster, empty).map(
      (unit) =>
        `${titleOf(unit)} is empty and can be removed: tuplet cluster remove ${argumentOf(cluster, unit)}`,
    ),
  ];
}

function movesText(moving: readonly ClusterGroup[]): string {
  const copies = moving.flatMap(({ replicas }) => replicas).filter(({ copyMs }) => copyMs > 0);
  const bytesPerMs = copies.reduce((sum, { copiedBytes, copyMs }) => sum + copiedBytes / copyMs, 0);
  const left = leftText(bytesToCopy(moving), bytesPerMs, 1);
  return `moving replicas of ${groupsText(moving.map(({ group }) => group))}, ${left}`;
}

/** How many bytes are missing until each group has one new replica. */
export function bytesToCopy(groups: readonly ClusterGroup[]): number {
  return groups.reduce((sum, group) => {
    const joining = group.replicas.find(({ role }) => role === 'joining');
    return sum + group.bytes - (joining === undefined ? 0 : copiedOf(group, joining));
  }, 0);
}

/** A replica has its copy when it has any entry. */
function copiedOf({ bytes }: ClusterGroup, { match, copiedBytes }: ClusterReplica): number {
  return match > 0 ? bytes : Math.min(bytes, copiedBytes);
}

/** Such as `120 MiB and about 40s left`, if `doneBytes` have taken `doneMs`. */
export function leftText(bytes: number, doneBytes: number, doneMs: number): string {
  const time =
    doneBytes > 0 && bytes > 0 ? ` and about ${formatAge((bytes * doneMs) / doneBytes)}` : '';
  return `${formatSize(bytes)}${time} left`;
}

/** Says how to complete an upgrade. */
function versionHint({ nodes, level }: ClusterDescription): readonly string[] {
  const present = nodes.filter(({ state }) => state !== 'removed');
  const common = Math.min(...present.map(({ levelMax }) => levelMax));
  if (common > level)
    return [
      `all nodes support level ${common}: to complete the upgrade, run tuplet cluster upgrade; until then, each node can go back to the version before`,
    ];
  const versions = new Set(nodes.map(({ version }) => version).filter((version) => version !== ''));
  if (versions.size < 2) return [];
  const each = [...versions].map((version) => {
    const running = nodes.filter((node) => node.version === version);
    return `${version} on ${namesOf({ nodes }, running)}`;
  });
  return [`nodes run different versions: ${each.join('; ')}; upgrade all of them`];
}

/**
 * Lists nodes whose clocks differ from the clock of the answering node. That one may be wrong
 * itself.
 */
function clockHint({ nodes, answeringNode }: ClusterDescription): readonly string[] {
  const off = byMachine(nodes.filter(({ clockOffMs }) => clockOffMs >= clockOffMin)).map(
    (unit) => `${titleOf(unit)} by ${(unit.nodes[0].clockOffMs / 1_000).toFixed(1)} s`,
  );
  if (off.length === 0) return [];
  const name = nodes.find(({ node }) => node === answeringNode)?.name ?? 'this node';
  return [`clocks differ from that of ${name}: ${off.join(', ')}; check NTP on all nodes`];
}

/** Names the machines whose failure would stop partitions, unless the whole cluster is on one. */
function machineHint({ nodes, groups, replicaCount }: ClusterDescription): readonly string[] {
  const present = nodes.filter(({ state }) => state !== 'removed');
  const machines = new Map(
    present.map(({ node, machine, peerAddress }) => [
      node,
      machine || peerAddress.replace(/:\d+$/, ''),
    ]),
  );
  const names = new Set(machines.values());
  if (names.size < 2) return [];
  const fix = `use at least ${replicaCount} machines; the replicas then move by themselves`;
  return [...names].flatMap((name) => {
    const crowded = groups.filter((group) => {
      const there = group.replicas.filter(({ node }) => machines.get(node) === name).length;
      return group.group > 0 && !isMoving(group) && there > 1 && 2 * there >= group.replicas.length;
    });
    if (crowded.length === 0) return [];
    const which = groupsText(crowded.map(({ group }) => group));
    return [`a failure of the machine ${name} would stop ${which}: ${fix}`];
  });
}

/**
 * A machine as if it were one node. Memory and disk are those of its fullest node, because each node
 * rejects writes at its own limit. The uptime is the shortest.
 */
export function summaryOf({ name, nodes }: Unit): ClusterNode {
  const highest = (measure: (node: ClusterNode) => number): ClusterNode =>
    nodes.reduce((one, other) => (measure(other) > measure(one) ? other : one));
  const { memoryUsedBytes, memoryLimitBytes } = highest(
    (each) => each.memoryUsedBytes / (each.memoryLimitBytes || 1),
  );
  const { diskAvailableBytes, diskSizeBytes } = highest(
    (each) => each.diskSizeBytes && 1 - each.diskAvailableBytes / each.diskSizeBytes,
  );
  const versions = new Set(nodes.map(({ version }) => version).filter((version) => version !== ''));
  return {
    ...highest((each) => Number(each.reachable) + Number(stateText(each) === 'member')),
    name,
    memoryUsedBytes,
    memoryLimitBytes,
    diskAvailableBytes,
    diskSizeBytes,
    version: [...versions].join(', '),
    uptimeMs: highest(({ uptimeMs = Number.POSITIVE_INFINITY }) => -uptimeMs).uptimeMs,
    alarms: distinctAlarms(nodes),
  };
}

/** The nodes of a machine that are worse off than its best one, or have an alarm that others lack. */
function unusualOf(unit: Unit): readonly ClusterNode[] {
  const usual = stateText(summaryOf(unit));
  const answering = unit.nodes.filter(({ reachable }) => reachable);
  return unit.nodes.filter(
    (node) =>
      stateText(node) !== usual ||
      node.alarms.some(({ kind }) => !answering.every((each) => hasAlarm(each, kind))),
  );
}

function unitRow(cluster: ClusterDescription, unit: Unit): string[] {
  const node = summaryOf(unit);
  const numbers = numbersOf(unit);
  return [
    numbers.length > 1 ? `${numbers.length} nodes` : String(node.node),
    node.name,
    node.zone,
    unitStateText(unit),
    String(partitionsOn(cluster, ...numbers)),
    String(ledBy(cluster, numbers)),
    canStopText(cluster, unit),
    node.version || '-',
    node.uptimeMs === undefined ? '-' : formatAge(node.uptimeMs),
    usedText(node.memoryUsedBytes, node.memoryLimitBytes),
    usedText(node.diskSizeBytes - node.diskAvailableBytes, node.diskSizeBytes),
    node.clientAddress,
    node.peerAddress,
  ];
}

/** The column CAN STOP. */
export function canStopText(cluster: ClusterDescription, unit: Unit): string {
  if (!unit.nodes.some(({ reachable }) => reachable)) return '-';
  return stopBlocker(cluster, ...numbersOf(unit)) === undefined ? 'yes' : 'no';
}

/** Formats the used share of a limit, such as `42%`. */
export function usedText(bytes: number, limit: number): string {
  return limit === 0 ? '-' : `${Math.round((100 * bytes) / limit)}%`;
}

/** The state of a node or a machine. If the nodes of a machine differ: `member (3 of 4)`. */
export function unitStateText(unit: Unit): string {
  const usual = stateText(summaryOf(unit));
  const count = unit.nodes.filter((node) => stateText(node) === usual).length;
  return count === unit.nodes.length ? usual : `${usual} (${count} of ${unit.nodes.length})`;
}

/** The state of a node, and why it cannot be used as usual. */
function stateText({ state, reachable, writesRejected }: ClusterNode): string {
  if (!reachable) return `${state}, unreachable`;
  if (writesRejected === '') return state;
  return `${state}, ${writesRejected === 'DISK_FULL' ? 'disk full' : 'memory full'}`;
}

/**
 * Whether the default output lists a partition: its replicas are moving, or lag on a running node.
 */
function isWorthALine(group: ClusterGroup, away: ReadonlySet<number>): boolean {
  if (group.leader === undefined) return false;
  return (
    isMoving(group) || group.replicas.some((each) => !away.has(each.node) && isBehind(group, each))
  );
}

function groupRow(group: ClusterGroup, names: ReadonlyMap<number, string>): string[] {
  const { leader, term, committed, replicas } = group;
  return [
    group.group === 0 ? 'map' : String(group.group),
    leader === undefined ? '-' : (names.get(leader) ?? String(leader)),
    String(term),
    String(committed),
    group.group === 0 ? '-' : formatSize(group.bytes),
    replicas.map((replica) => replicaText(group, replica, names)).join(', '),
  ];
}

/** The node of a replica, and what is unusual about it: `node-2 (learner, 45%)`. */
export function replicaText(
  group: ClusterGroup,
  replica: ClusterReplica,
  names: ReadonlyMap<number, string>,
): string {
  const { node, role, active } = replica;
  const name = names.get(node) ?? String(node);
  const notes = [
    role === 'voter' ? '' : (role ?? 'leaving'),
    group.leader === undefined || active ? '' : 'silent',
    progressText(group, replica),
  ].filter((text) => text !== '');
  return notes.length === 0 ? name : `${name} (${notes.join(', ')})`;
}

function progressText(group: ClusterGroup, replica: ClusterReplica): string {
  const { committed, bytes } = group;
  const { match, role, active } = replica;
  if (role === 'joining' && match === 0 && bytes > 0)
    return `${Math.floor((100 * copiedOf(group, replica)) / bytes)}%`;
  if (committed === 0 || match === 0) return '';
  return active && isBehind(group, replica) ? `${lagOf(group, replica)} entries behind` : '';
}
