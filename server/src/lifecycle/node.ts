/**
 * Starts and stops one node, connects its parts, and defines its options. Only this file connects
 * all parts of the server.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { type Logger, pino } from 'pino';
import { addressOf, advertisedAddress, defaultListen, isLoopback } from '../base/address.ts';
import { type Cancel, type Clock, type Disk, DiskError, type Random } from '../base/environment.ts';
import { every } from '../base/every.ts';
import { exitCodes } from '../base/exit-codes.ts';
import { routerIds } from '../base/ids.ts';
import { connectionsMax, limits, raftTickMs } from '../base/limits.ts';
import type { ClusterMap } from '../core/cluster/cluster-map.ts';
import type { PartitionState } from '../core/partition/partition-state.ts';
import type { Diagnostics } from '../edge/admin/admin-streams.ts';
import type { ClusterPorts } from '../edge/admin/cluster-admin.ts';
import { Gateway, type GatewayLimits, type GatewayOptions } from '../edge/gateway/gateway.ts';
import { Alarms } from '../edge/monitoring/alarms.ts';
import type { Pages } from '../edge/monitoring/http-port.ts';
import { Monitor } from '../edge/monitoring/monitor.ts';
import { historyPage, type PageSources } from '../node/calls/history-page.ts';
import { DroppedSpaces } from '../node/calls/router/dropped-spaces.ts';
import { Router } from '../node/calls/router/router.ts';
import { Schedules } from '../node/calls/schedule-runner.ts';
import type { PeerTransport } from '../node/network/peer-transport.ts';
import { certificatesFrom } from '../node/network/tls/certificate-files.ts';
import type { CertificatePaths } from '../node/network/tls/parse-certificates.ts';
import {
  type PeerCredentials,
  socketFolderOf,
  type WithoutTls,
} from '../node/network/tls/peer-credentials.ts';
import { TagArranger } from '../node/placement/tag-arranger.ts';
import { PartitionHost } from '../node/replicas/partition-host.ts';
import type { HostOptions, Restore } from '../node/replicas/ports/host-options.ts';
import { logSegmentBytes } from '../node/storage/write-ahead-log.ts';
import { checkAddresses } from '../node/system/check-addresses.ts';
import { checkFolder } from '../node/system/check-folder.ts';
import { hostClock } from '../node/system/clock.ts';
import { HostDisk } from '../node/system/disk.ts';
import { MemoryLimit, memoryBytesDefault, memoryTaken } from '../node/system/memory-limit.ts';
import { connectionsAllowed } from '../node/system/open-files.ts';
import { hostRandom } from '../node/system/random.ts';
import { restoredBefore, StartError } from '../node/system/start-error.ts';
import { version } from '../node/system/version.ts';
import type { NodeRecord } from '../schema/gen/map.ts';
import type { Sibling } from './address-book.ts';
import {
  type AccessOptions,
  accessControlOf,
  type CertificateEnvironment,
  type ClientTlsOptions,
  certificateLog,
  clientTlsOf,
  tokenChecksOf,
} from './client-security.ts';
import { ClockWatch } from './clock-watch.ts';
import { diskBytesOf, smallDiskWarning } from './disk-size-warning.ts';
import { endEarlierPrograms, watchPrograms } from './ended-programs.ts';
import { checkFolderFormat } from './folder-format.ts';
import { ClusterChangeLog } from './logging/cluster-changes.ts';
import { NodeLog } from './logging/node-events.ts';
import { Membership, type PeerPort } from './membership.ts';
import { memoryBudgets } from './memory-budgets.ts';
import {
  aloneStart,
  type BootstrapWay,
  initialMemberStart,
  type JoinWay,
  joinerStart,
  type NodeSelf,
  rejoinStart,
  type StartEnvironment,
} from './node-start.ts';
import { peerPortOpener } from './open-peer-port.ts';
import { damageIn } from './rejoin-after-damage.ts';
import { recordStart } from './start-record.ts';

/**
 * How long a node waits at shutdown for its disk, in ms. A hung disk must not prevent the process
 * from exiting.
 */
const closeMsMax = 10_000;
/**
 * The wait for the disk ends at the latest this long after the shutdown began, in ms. Servers stop
 * within 20 s. The steps before it take at most 15 s, if there is no quorum.
 */
const shutdownMsMax = 18_000;
/**
 * When a node has been unreachable for this long, its replicas are moved to other nodes, in ms.
 * Operators can change this.
 */
const replaceAfterMsDefault = 600_000;
/** How long a node waits at shutdown for open calls, in ms. */
const drainMs = 2_000;
/** How often a node checks that its folder is still in place, in ms. Each write of the log checks its file too. */
const folderPollMs = 500;

/** Options of a node in a cluster. */
export interface ClusterOptions extends Omit<PeerPort, 'credentials' | 'heartbeatMs'> {
  /** Certificates for connections between nodes, or none. */
  readonly credentials: WithoutTls | ({ readonly kind: 'files' } & CertificatePaths);
  /** Whether the node creates a cluster with other initial members, or joins an existing one. */
  readonly way: BootstrapWay | JoinWay;
  /**
   * Name of the node, unique in the cluster. Default: the name in the cluster map, or a generated
   * one.
   */
  readonly name?: string;
  /**
   * Zone of the node. The replicas of a partition are spread over zones. Default: the zone in the
   * cluster map, or none.
   */
  readonly zone?: string;
  /**
   * The machine that the node runs on. A partition has at most one replica on a machine. Default: the
   * machine in the cluster map, or none.
   */
  readonly machine?: string;
  /**
   * The nodes in the other processes of this server. With them, a machine without a name is called
   * like this node.
   */
  readonly siblings?: readonly Sibling[];
  /**
   * When a node has been unreachable for this long, its replicas are moved to other nodes, in ms.
   * Default: 10 minutes.
   */
  readonly replaceAfterMs?: number;
  /**
   * Interval of the heartbeats between nodes, in ms. A node that misses 10 of them counts as failed.
   * If the nodes have different values, all use the largest. Default: 100.
   */
  readonly heartbeatMs?: number;
  /**
   * Whether the cluster splits, merges and balances partitions by itself while this node leads its map. A test that must
   * know the time of each change turns it off. Default: true.
   */
  readonly followsLoad?: boolean;
  /**
   * Called when the cluster has removed this node, or when another process runs as the same node.
   * This process must then exit. Default: log the message and exit with `exitCodes.permanent`.
   */
  readonly onExpelled?: (message: string) => void;
  /**
   * Receives a function that reloads the certificates at once. The node also reloads them when the
   * files change.
   */
  readonly onReload?: (reload: () => void) => void;
}

/** Options of a node. Set exactly one of `dataDir` and `disk`. */
export interface NodeOptions {
  /** Data folder of the node (created if missing). */
  readonly dataDir?: string;
  /** A disk to use instead of a folder, for example one in memory. */
  readonly disk?: Disk;
  /**
   * `host:port` on which the node accepts clients. Port 0 picks a free port. Default:
   * `127.0.0.1:7447`.
   */
  readonly listen?: string;
  /**
   * Whether the node runs in a program. It then opens no port, and accepts clients only at the socket in `dataDir`. Its
   * start also erases deleted data and writes snapshots, which a short run would never finish.
   */
  readonly isLocal?: boolean;
  /**
   * `host:port` to which clients connect. Other nodes tell it to their clients. Default: `listen`,
   * unless that is a wildcard such as `0.0.0.0`.
   */
  readonly advertise?: string;
  /** TLS for client connections. Default: not encrypted. */
  readonly clientTls?: ClientTlsOptions;
  /** Access control for clients. Default: every client can do everything. */
  readonly access?: AccessOptions;
  /** Number of partitions of a new cluster, 1 to 256. Default: one for each initial member. */
  readonly partitions?: number;
  /** Whether `define` spreads a tag with a key over several partitions, as load would in production. */
  readonly spreadsKeys?: boolean;
  /** The value of `--replicas`, if it was given. The node warns if its cluster keeps another one. */
  readonly replicas?: number;
  /** Replaces the default of `partitions`. An existing cluster can have another number. */
  readonly partitionsDefault?: number;
  /** Backup to restore into a new cluster. All initial members must use the same one. */
  readonly restore?: Restore;
  /** Options of a node in a cluster. Default: a single node. */
  readonly cluster?: ClusterOptions;
  /** How a single node protects its peer port, if an operator opens it. Default: it cannot be opened. */
  readonly peerSecurity?: Pick<ClusterOptions, 'credentials' | 'onReload'>;
  /** Default: no log output. */
  readonly logger?: Logger;
  readonly clock?: Clock;
  readonly random?: Random;
  /** Size of a log segment in bytes. Default: 64 MiB. */
  readonly segmentBytes?: number;
  /**
   * Size of the events that each partition keeps for `notify`, in bytes (semantics 8.8). 0 keeps
   * none. Default: 8 MiB, but at most 1/128 of `memoryBytesMax`, and 1/8 for all partitions.
   */
  readonly eventBytesMax?: number;
  /**
   * How long each partition keeps events for `notify`, in ms (semantics 8.8). 0 keeps none.
   * Default: 10 minutes.
   */
  readonly eventAgeMs?: number;
  /**
   * The node rejects writes while the process uses more memory than this, in bytes. Default: 3/4 of
   * the memory of the container or machine.
   */
  readonly memoryBytesMax?: number;
  /** Returns the memory of other processes that counts towards `memoryBytesMax`, in bytes. */
  readonly othersMemoryBytes?: () => number;
  /** Memory for large tuples, in bytes. Above this, they move to files. Default: see `largeMemoryBytesMax`. */
  readonly largeMemoryBytes?: number;
  /** See `HostOptions`. */
  readonly eraseMs?: number;
  /** Whether a single server treats an outage of more than 4 days as a cluster does (semantics 4.33). Default: no. */
  readonly ignoreLongOutage?: boolean;
  /** Gets the warning about such an outage, and must append the option to set. Default: log it. */
  readonly onLongOutage?: (text: string) => void;
  /**
   * `host:port` of the HTTP port for operators, with health checks and metrics. Port 0 picks a free
   * port. Default: none.
   */
  readonly listenHttp?: string;
  /** Receives the pages for operators, if another process has the HTTP port. */
  readonly onPages?: (pages: Pages) => void;
  /**
   * Calls that take at least this long are logged, in ms. The time spent waiting for a tuple does
   * not count. Default: none.
   */
  readonly slowMs?: () => number;
  /** Additional files for `tuplet support`, such as the configuration. Default: none. */
  readonly diagnostics?: Diagnostics;
  /** The limits of each client, and lower limits for tests. */
  readonly gatewayLimits?: Partial<GatewayLimits>;
  /** Pause between two checks of all files, in ms. Default: at least a minute. */
  readonly scrubPauseMs?: number;
  /** How long `close` waits for the disk at most, in ms. Default: 10,000. */
  readonly closeMs?: number;
  /**
   * Called when the node can no longer write to its disk. The process must exit; after a restart,
   * the node recovers from its log. Default: log the error and exit with code 1.
   */
  readonly onFatal?: (error: Error) => void;
  /** Lets a test control a node that the command line has started. */
  readonly onStarted?: (node: RunningNode) => void;
}

export interface RunningNode {
  /** `host:port` on which the node accepts clients. Empty if it is local. */
  readonly address: string;
  readonly clusterId: string;
  /** Whether this start found an empty disk and created a new cluster. */
  readonly isNew: boolean;
  /** Whether `restore` was ignored, because the data already comes from that backup. */
  readonly wasRestored: boolean;
  /** Memory that tuples, events, results and indexes use, in bytes. */
  readonly dataBytes: number;
  /** This node in the cluster map. Undefined while a new node's map is behind. */
  readonly record: NodeRecord | undefined;
  /** This node's copy of the cluster map. */
  readonly map: ClusterMap;
  /** Plans splits, and changes the map. For tests. */
  readonly peerTransport: Pick<PeerTransport, 'planSplit' | 'change'>;
  /** The states of the partitions with a replica on this node. For the test clock. */
  states(): readonly PartitionState[];
  /** The node that leads each group, as far as this node knows. For tests. */
  leaders(): ReadonlyMap<number, number>;
  /** In how many ms the next lease, delay, claim or wait ends, or Infinity. For the test clock. */
  dueInMs(): number;
  /** Begins to move all replicas away. The node then removes itself, and `onExpelled` is called. */
  retire(): void;
  /**
   * Shuts the node down: ends waiting calls, answers running ones and closes the log. Can be called
   * more than once.
   *
   * Rejects if the disk takes longer than `closeMs`. The process can still exit safely, because
   * every acknowledged write is on disk.
   */
  close(): Promise<void>;
}

async function openFolder(folder: string, closers: Closers): Promise<HostDisk> {
  const disk = await HostDisk.open(folder);
  closers.push(() => disk.close());
  await checkFolder(folder);
  await checkFolderFormat(disk);
  return disk;
}

/**
 * Checks the data folder, certificates, tokens and keys of a node, and changes nothing. Rejects like
 * `startNode`.
 */
export async function checkFiles(options: NodeOptions): Promise<void> {
  const logger = pino({ enabled: false });
  const environment = { clock: hostClock, logger, monitor: { certificatesEnd: () => undefined } };
  await clientTlsOf(options, environment);
  await tokenChecksOf(options, () => undefined);
  if (options.cluster !== undefined) await credentialsOf(options.cluster, environment);
  try {
    await checkFolder(dataDirOf(options));
    await checkFolderFormat(await HostDisk.open(dataDirOf(options)));
  } catch (error) {
    // The start creates a missing folder.
    if (!(error instanceof DiskError && error.kind === 'missing')) throw error;
  }
}

/**
 * Starts a node and accepts clients when its data is ready. If this fails, releases everything and
 * rejects with the reason.
 */
export async function startNode(options: NodeOptions): Promise<RunningNode> {
  const { clock = hostClock, logger = pino({ enabled: false }) } = options;
  const log = new NodeLog(logger, clock);
  // Check the addresses first. Otherwise a start could create a cluster on disk and fail
  // afterwards.
  await checkAddresses(listensAt(options));
  const memory = new MemoryLimit(
    clock,
    options.memoryBytesMax ?? memoryBytesDefault(),
    memoryTaken,
    options.othersMemoryBytes,
    1 + (options.cluster?.siblings?.length ?? 0),
  );
  const monitor = await Monitor.open({
    clock,
    listen: options.listenHttp ?? options.onPages,
    showsTags: options.access === undefined,
    folder: options.dataDir,
    memory,
    alarms: new Alarms((kind, alarm) => log.alarm(kind, alarm)),
    onCaughtUp: (tookMs) => log.caughtUp(tookMs),
    slowMs: options.slowMs ?? (() => Number.POSITIVE_INFINITY),
    onSlow: (text) => logger.warn(text),
  });
  const { address: http } = monitor;
  if (http !== undefined) logger.info({ http }, `health checks and metrics at http://${http}`);
  const closers: Closers = [() => monitor.close()];
  try {
    const node = await startMonitored(options, { clock, logger, log, memory, monitor }, closers);
    options.onStarted?.(node);
    return node;
  } catch (error) {
    for (const close of closers.reverse()) await close();
    throw error;
  }
}

/** How to release the parts that a start has opened so far. If it fails, the last one goes first. */
type Closers = (() => void | Promise<void>)[];

async function startMonitored(
  options: NodeOptions,
  base: BaseParts,
  closers: Closers,
): Promise<RunningNode> {
  const { clock, logger, log, monitor } = base;
  const { random = hostRandom } = options;
  const tls = await clientTlsOf(options, { clock, logger, monitor });
  const tokenChecks = await tokenChecksOf(options, (message) => log.warning(message));
  const disk = options.disk ?? (await openFolder(dataDirOf(options), closers));
  const startedMs = clock.monotonicMs();
  const { membership, host } = await openOrRejoin(options, { ...base, random, disk });
  closers.push(
    () => host.close(),
    () => membership.close(),
  );
  const parts = { ...base, host, membership };
  log.nameOf = (node) => host.map.cluster.node(node)?.name;
  await membership.open(host);
  const { self } = membership;
  // From now on, each log line contains the name of the node.
  logger.setBindings({ node: options.cluster?.name ?? log.nameOf(self) ?? `node-${self}` });
  const partitions = membership.peerTransport.partitions();
  const [id, idOfDrops] = routerIds(random, membership.self);
  const droppedSpaces = new DroppedSpaces({ id: idOfDrops, partitions, map: host.map, clock });
  const onEnded = monitor.callEnded.bind(monitor);
  const [{ cluster }, { callMemory }] = [host.map, host];
  const arranger = arrangerOf(options, parts);
  const router = new Router({ id, partitions, clock, arranger, onEnded, callMemory });
  const access = accessControlOf(tokenChecks, { cluster, router, log }, processBytes(options));
  const schedules = new Schedules({ router, map: host.map, clock });
  closers.push(() => {
    access?.close();
    droppedSpaces.close();
    schedules.close();
    router.close();
  });
  const unwatch = await tendFolder(disk, options, { ...parts, router });
  closers.push(unwatch);
  const isSingleFolder = disk instanceof HostDisk && options.cluster === undefined;
  const openPeerPort = openerOf(options, parts, () => gateway);
  const gateway: Gateway = await Gateway.open({
    router,
    eventSources: membership.peerTransport.eventSources(),
    starts: isSingleFolder ? await recordStart(disk, host) : undefined,
    historyPage: (request) => historyPage(pageSources(parts), request),
    admin: adminOf(parts, openPeerPort, startedMs),
    stateOf: (...group) => membership.peerTransport.stateOf(...group),
    snapshotCluster: () => membership.peerTransport.snapshotCluster(),
    diagnostics: () => monitor.diagnostics(options.diagnostics),
    clock,
    view: membership.peerTransport.directory,
    hasLostQuorum: () => membership.peerTransport.hasLostQuorum(),
    listen: clientAddress(options),
    tls,
    access,
    ...log.gateway,
    meters: monitor.callMeters,
    limits: { connectionsMax: connectionsOf(logger), ...options.gatewayLimits },
  });
  closers.push(() => {
    gateway.leave();
    return gateway.close(0);
  });
  if (disk instanceof HostDisk) await tryFolderSocket(disk, options, parts, gateway);
  // Clients of a single node already know its address.
  if (options.cluster !== undefined) shareGateway(options, parts, gateway);
  tellStart(options, parts, gateway);
  warnOfIgnored(options, host, logger);
  const watch = logClusterChanges(parts);
  const monitored = membership.monitored();
  const clocks = new ClockWatch({ clock, log, host, cluster, statusOf: monitored.statusOf });
  closers.push(
    () => watch.close(),
    () => clocks.close(),
  );
  if (options.isLocal) await clocks.recall(disk);
  monitor.serves({ host, router, gateway, watch, clocks, ...monitored });
  const serving = { router, droppedSpaces, schedules, gateway, watch, clocks, unwatch, disk };
  return runningNode(options, parts, serving);
}

function pageSources({ clock, host, membership }: NodeParts): PageSources {
  const { directory, invoke } = membership.peerTransport;
  const leaderOf: PageSources['leaderOf'] = (partition) => directory.leaderOf(partition)?.node;
  return { clock, map: host.map.cluster, leaderOf, invoke };
}

/** Runs the work that became due while the folder was closed, and then watches the folder and its programs. */
async function tendFolder(
  disk: Disk,
  { cluster, isLocal }: NodeOptions,
  { clock, host, router }: NodeParts & { readonly router: Router },
): Promise<Cancel> {
  if (!(disk instanceof HostDisk)) return () => undefined;
  const programs = { folder: disk.root, clock, host, router };
  if (cluster === undefined) await endEarlierPrograms(programs);
  if (isLocal) await host.catchUp();
  const unwatchPrograms = watchPrograms(programs);
  // Otherwise a node without writes would answer reads with data that the user no longer sees.
  const unwatchFolder = every(clock, folderPollMs, () => {
    try {
      disk.check();
    } catch (error) {
      host.fail(error as Error);
    }
  });
  return () => {
    unwatchPrograms();
    unwatchFolder();
  };
}

/** A server with a port also runs in a folder that cannot have a socket. */
async function tryFolderSocket(
  { root }: HostDisk,
  options: NodeOptions,
  { logger, log }: BaseParts,
  gateway: Gateway,
): Promise<void> {
  await gateway.listenInFolder(root, log.gateway.failed).catch((error) => {
    if (options.isLocal) throw error;
    logger.info(`clients cannot connect by naming the data folder: ${error.message}`);
  });
}

function arrangerOf({ spreadsKeys = false }: NodeOptions, parts: NodeParts): TagArranger {
  const { host, logger, membership } = parts;
  return new TagArranger({
    partitions: membership.peerTransport.partitions(),
    peerTransport: membership.peerTransport,
    isChanging: () => host.map.cluster.pendingChange !== undefined,
    spreadsKeys,
    pause: (ms) => sleep(ms),
    onMerge: (message) => logger.info(message),
  });
}

function logClusterChanges({ clock, log, host, membership }: NodeParts): ClusterChangeLog {
  return new ClusterChangeLog({
    clock,
    log,
    cluster: host.map.cluster,
    replicaOf: (group) => host.replicaOf(group),
    isReachable: (node) => membership.peerTransport.reachable().has(node),
    heartbeatMs: () => membership.heartbeatMs,
  });
}

/** Tells the other nodes about the gateway, and the gateway about them. */
function shareGateway(options: NodeOptions, parts: NodeParts, gateway: Gateway): void {
  const { clock, logger, membership } = parts;
  advertise(membership, options, { gateway, logger });
  gateway.watchQuorum(clock, () => membership.peerTransport.hasLostQuorum());
}

function openerOf(
  options: NodeOptions,
  parts: NodeParts,
  gateway: () => Gateway,
): ClusterPorts['openPeerPort'] {
  const { cluster, peerSecurity } = options;
  return peerPortOpener({
    membership: parts.membership,
    hasProcesses: cluster !== undefined,
    clientAddress: () => gateway().address,
    credentialsFor: (advertise) =>
      peerSecurity && credentialsOf({ ...peerSecurity, advertise }, parts),
    onOpen: () => shareGateway(options, parts, gateway()),
  });
}

/** An equal share of the memory limit for each of a server's processes, in bytes. */
function processBytes({ memoryBytesMax = memoryBytesDefault(), cluster }: NodeOptions): number {
  return memoryBytesMax / (1 + (cluster?.siblings?.length ?? 0));
}

/** The parts that a node has before it opens its data. */
interface BaseParts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly log: NodeLog;
  readonly memory: MemoryLimit;
  readonly monitor: Monitor;
}

/** What a node uses to open its data. */
type OpeningParts = BaseParts & { readonly random: Random; readonly disk: Disk };

/** The parts of a node whose data is open. */
type NodeParts = BaseParts & { readonly host: PartitionHost; readonly membership: Membership };

/** Opens the data of the node. If it is damaged and other nodes have it, begins again as a new node. */
async function openOrRejoin(
  options: NodeOptions,
  parts: OpeningParts,
): Promise<Pick<NodeParts, 'membership' | 'host'>> {
  const { cluster } = options;
  const { logger, monitor } = parts;
  const self = cluster && (await selfOf(cluster, parts));
  const environment = { ...parts, onWaiting: (text: string) => logger.warn(text) };
  const open = async (): ReturnType<typeof openOrRejoin> => {
    const membership = await membershipOf(cluster, self, environment);
    return { membership, host: await openHost(options, { ...parts, membership }) };
  };
  try {
    return await open();
  } catch (error) {
    const damage = damageIn(error);
    // The processes of a server that runs alone share no replicas.
    const isAlone = self === undefined || socketFolderOf(self.credentials) !== undefined;
    if (damage === undefined || cluster === undefined || isAlone) throw error;
    if (!(await rejoinStart(cluster.way, self, environment, damage))) throw error;
    monitor.noticed({ kind: 'damage', message: damage });
    return await open();
  }
}

/** Opens the groups of the node. */
async function openHost(
  options: NodeOptions,
  parts: OpeningParts & { readonly membership: Membership },
): Promise<PartitionHost> {
  const { clock, random, disk, logger, log, memory, monitor, membership } = parts;
  return await PartitionHost.open({
    isMemoryFull: () => memory.isFull,
    usableMemoryBytes: memory.usableBytes,
    memoryText: () => memory.text,
    ...memoryBudgets(options, 1 + (options.cluster?.siblings?.length ?? 0)),
    disk,
    clock,
    random,
    segmentBytes: options.segmentBytes ?? logSegmentBytes,
    ...(options.partitions === undefined ? {} : { partitions: options.partitions }),
    partitionsDefault: options.partitionsDefault,
    scrubPauseMs: options.scrubPauseMs,
    ...(options.restore === undefined ? {} : { restore: options.restore }),
    ...eventLimits(options),
    eraseMs: options.eraseMs,
    countsLongOutage: () => !options.ignoreLongOutage && membership.peerAddress === undefined,
    onLongOutage: longOutageWarning(options, logger),
    onFatal: options.onFatal ?? ((error) => endProcess(logger, error)),
    onWarning: (message) => log.warning(message),
    onBug: (effect, error) => log.bug(effect, error),
    onEvent: (event) => {
      monitor.noticed(event);
      log.detail(event);
    },
    syncs: monitor.syncs,
    ...membership.hostOptions,
  });
}

/** Warns once, although each partition reports the outage. */
function longOutageWarning({ onLongOutage }: NodeOptions, logger: Logger): (ms: number) => void {
  let hasWarned = false;
  return (outageMs) => {
    if (hasWarned) return;
    hasWarned = true;
    const days = Math.round(outageMs / 86_400_000);
    const text = `the data was last used ${days} days ago by the system clock, so the leases and delays of that time have ended; to keep their remaining time after such outages`;
    if (onLongOutage === undefined) logger.warn(`${text}, start with --ignore-long-outage`);
    else onLongOutage(text);
  };
}

/** Connects the node to its cluster. Resolves when the cluster has admitted it. */
async function membershipOf(
  options: ClusterOptions | undefined,
  self: NodeSelf | undefined,
  environment: OpeningParts & StartEnvironment,
): Promise<Membership> {
  const { logger } = environment;
  const onExpelled = options?.onExpelled ?? ((message) => endExpelled(logger, message));
  const { name, zone, machine, siblings, replaceAfterMs = replaceAfterMsDefault } = options ?? {};
  const followsLoad = options?.followsLoad ?? true;
  const common = { name, zone, machine, siblings, replaceAfterMs, followsLoad, onExpelled };
  if (options === undefined || self === undefined)
    return new Membership({ ...common, start: aloneStart, peers: undefined }, environment);
  const { way, listen, advertise, heartbeatMs = raftTickMs } = options;
  const { credentials } = self;
  const start = await (way.kind === 'initialMembers'
    ? initialMemberStart(way, self, environment)
    : joinerStart(way, self, environment));
  return new Membership(
    { ...common, start, peers: { credentials, listen, advertise, heartbeatMs } },
    environment,
  );
}

async function selfOf(
  options: ClusterOptions,
  environment: CertificateEnvironment,
): Promise<NodeSelf> {
  const { name, zone = '', machine, listen, advertise } = options;
  const credentials = await credentialsOf(options, environment);
  return { name, zone, machine, listen: addressOf(listen), advertise, credentials };
}

function credentialsOf(
  {
    credentials,
    advertise,
    onReload,
  }: Pick<ClusterOptions, 'credentials' | 'advertise' | 'onReload'>,
  { clock, logger, monitor }: CertificateEnvironment,
): PeerCredentials | Promise<PeerCredentials> {
  if (credentials.kind === 'insecure') return credentials;
  return certificatesFrom(credentials, {
    host: addressOf(advertise).host,
    wallMs: () => clock.wallMs(),
    ...certificateLog('nodes', { logger, monitor }),
    ...(onReload === undefined ? {} : { onReload }),
  });
}

function runningNode(
  { closeMs = closeMsMax }: NodeOptions,
  { host, membership, clock, logger, monitor }: NodeParts,
  serving: {
    readonly router: Router;
    readonly droppedSpaces: DroppedSpaces;
    readonly schedules: Schedules;
    readonly gateway: Gateway;
    readonly watch: ClusterChangeLog;
    readonly clocks: ClockWatch;
    readonly unwatch: Cancel;
    readonly disk: Disk;
  },
): RunningNode {
  const { router, droppedSpaces, schedules, gateway, watch, clocks } = serving;
  let closing: Promise<void> | undefined;
  const close = async (): Promise<void> => {
    const endMs = clock.monotonicMs() + shutdownMsMax;
    serving.unwatch();
    watch.close();
    clocks.close();
    monitor.leave();
    gateway.leave();
    droppedSpaces.close();
    schedules.close();
    await Promise.all([membership.leave(), gateway.drainWorkers()]);
    const closed = gateway.close(drainMs);
    // The SDK's waiting calls have already moved to other nodes. The rest come from clients without
    // the SDK.
    router.drain();
    await closed;
    await router.settled();
    router.close();
    membership.left();
    // If the process was suspended, `endMs` can be over although the disk is healthy.
    const leftMs = Math.round(endMs - clock.monotonicMs());
    const diskMs = leftMs > 0 ? Math.min(closeMs, leftMs) : closeMs;
    try {
      await within(clock, diskMs, host.close(), `the disk has not answered for ${diskMs} ms`);
    } catch (error) {
      host.abandon();
      throw error;
    } finally {
      await membership.close();
      await monitor.close();
    }
    if (serving.disk instanceof HostDisk) serving.disk.close();
    logger.info('stopped');
  };
  return {
    address: gateway.address,
    clusterId: host.map.cluster.clusterId,
    isNew: host.starter.isNew,
    wasRestored: host.starter.wasRestored,
    get dataBytes() {
      return dataBytesOf(host);
    },
    get record() {
      return host.map.cluster.node(membership.self);
    },
    map: host.map.cluster,
    peerTransport: membership.peerTransport,
    states: () => host.partitions().map(({ state }) => state),
    leaders: () => membership.peerTransport.directory.leaders(),
    dueInMs: () => {
      const nowMs = clock.monotonicMs();
      return Math.min(host.dueInMs(nowMs), router.dueMs - nowMs);
    },
    retire: () => membership.retire(),
    close: () => {
      closing ??= close();
      return closing;
    },
  };
}

/** Resolves with the result of `work`, or rejects after the timeout. */
async function within(
  clock: Clock,
  ms: number,
  work: Promise<void>,
  message: string,
): Promise<void> {
  let cancel: Cancel = () => undefined;
  const late = new Promise<never>((_resolve, reject) => {
    cancel = clock.after(ms, () => reject(new Error(message)));
  });
  try {
    await Promise.race([work, late]);
  } finally {
    cancel();
  }
}

/**
 * Returns how many client connections the node accepts. Logs a warning if the process can open too
 * few files.
 */
function connectionsOf(logger: Logger): number {
  const allowed = connectionsAllowed();
  if (allowed < connectionsMax)
    logger.warn(
      `accepting only ${allowed} client connections instead of ${connectionsMax}, because the limit of open files is too low: raise it (ulimit -n, or LimitNOFILE with systemd)`,
    );
  return allowed;
}

/** Publishes this node's client address to other nodes, which tell it to their clients. */
function advertise(
  { peerTransport }: Membership,
  { advertise: wanted, cluster }: NodeOptions,
  { gateway, logger }: { readonly gateway: Gateway; readonly logger: Logger },
): void {
  const address = wanted ?? advertisedAddress(gateway.address);
  if (address === undefined) {
    logger.warn(
      `clients cannot learn the address of this node, because it listens at ${gateway.address}: set --advertise`,
    );
    return;
  }
  const isAlone = cluster === undefined || socketFolderOf(cluster.credentials) !== undefined;
  if (!isAlone && isLoopback(address) && !isLoopback(cluster.advertise))
    logger.warn(
      `clients on other machines cannot connect to ${address}: set another address with --listen or --advertise`,
    );
  peerTransport.advertise(address);
}

/** The limits of events for `notify`. */
function eventLimits(options: NodeOptions): Pick<HostOptions, 'stateLimits' | 'allEventsBytesMax'> {
  const { memoryBytesMax = memoryBytesDefault(), eventBytesMax, eventAgeMs } = options;
  const age = eventAgeMs === undefined ? {} : { eventAgeMs };
  if (eventBytesMax !== undefined) return { stateLimits: { ...age, eventBytesMax } };
  // Takes add events, which must not keep a node full. So events get an eighth of the memory.
  const allEventsBytesMax = memoryBytesMax / 8;
  // A start replays the log before it knows the number of partitions. Up to 16 of them fit.
  const eachBytes = Math.min(limits.eventBytesMax, Math.floor(allEventsBytesMax / 16));
  return { stateLimits: { ...age, eventBytesMax: eachBytes }, allEventsBytesMax };
}

/**
 * Logs that the node is ready, whether its data is new or restored, and a warning if the disk is too
 * small for the events that `notify` keeps.
 */
function tellStart(
  { dataDir = 'the disk', disk, restore, eventAgeMs }: NodeOptions,
  { host, logger, log }: NodeParts,
  gateway: Gateway,
): void {
  const { clusterId, lineage } = host.map.cluster;
  const { length: partitions } = lineage.partitions;
  const { address } = gateway;
  logger.info({ address, clusterId, partitions, version }, 'serving');
  if (host.starter.wasRestored) logger.warn(restoredBefore);
  if (host.starter.isNew) logger.info(`starting a new cluster, because ${dataDir} is empty`);
  if (host.starter.isNew && restore !== undefined) log.restored(restore.map);
  const diskBytes = disk === undefined ? diskBytesOf(dataDir) : undefined;
  if (diskBytes === undefined) return;
  const warning = smallDiskWarning({
    diskBytes,
    partitions: host.partitions().length,
    eventBytes: eventAgeMs === 0 ? 0 : host.eventBytesMax,
  });
  if (warning !== undefined) logger.warn(warning);
}

/**
 * Warns of options that only apply to a new cluster, if this one has other values. The node starts in any
 * case, because it has already joined, or has run with these options before.
 */
function warnOfIgnored(options: NodeOptions, { map }: PartitionHost, logger: Logger): void {
  const { lineage, replicaCount } = map.cluster;
  const { initialPartitions: partitions } = lineage;
  const { replicas = replicaCount } = options;
  if (replicas !== replicaCount)
    logger.warn(
      `ignored --replicas ${replicas}, which only applies to a new cluster: this one keeps ${replicaCount}; to change that, run \`tuplet cluster replicas ${replicas}\``,
    );
  if ((options.partitions ?? partitions) !== partitions)
    logger.warn(
      `ignored --partitions ${options.partitions}: the cluster began with ${partitions}, and they split by themselves; leave it out, otherwise the next start fails`,
    );
}

function adminOf(
  { host, membership, clock, log }: NodeParts,
  openPeerPort: ClusterPorts['openPeerPort'],
  startedMs: number,
): GatewayOptions['admin'] {
  return {
    map: host.map.cluster,
    version,
    uptimeMs: () => clock.monotonicMs() - startedMs,
    change: membership.peerTransport.change,
    sent: () => membership.peerTransport.sent,
    cluster: { ...membership.admin(), openPeerPort },
    changed: (client, change) => log.administered(client, change),
    partitionStates: () =>
      host.partitions().map(({ partition, state }) => {
        const { waiters, sessions } = host.leaderStats(partition) ?? { waiters: 0, sessions: 0 };
        const term = host.epochOf(partition) ?? 0;
        const applied = state.appliedIndex;
        return { partition, term, applied, ...state.tuples.counts(), waiters, sessions };
      }),
  };
}

function dataBytesOf(host: PartitionHost): number {
  let bytes = 0;
  for (const { partition, state } of host.partitions()) {
    const { tuples, eventLog, requests } = state.heldBytes;
    bytes += tuples + eventLog + requests + (host.leaderStats(partition)?.indexBytes ?? 0);
  }
  return bytes;
}

/** The addresses to listen on: for clients, for operators and, in a cluster, for other nodes. */
function listensAt(options: NodeOptions): ReturnType<typeof addressOf>[] {
  const { listenHttp, cluster } = options;
  const peer =
    cluster && socketFolderOf(cluster.credentials) === undefined ? cluster.listen : undefined;
  return [clientAddress(options), listenHttp, peer]
    .filter((each) => each !== undefined)
    .map(addressOf);
}

function clientAddress({ listen = defaultListen, isLocal }: NodeOptions): string | undefined {
  return isLocal ? undefined : listen;
}

function dataDirOf({ dataDir }: NodeOptions): string {
  if (dataDir === undefined) throw new Error('a node needs a data folder or a disk');
  return dataDir;
}

function endExpelled(logger: Logger, message: string): never {
  logger.fatal(message);
  process.exit(exitCodes.permanent);
}

function endProcess(logger: Logger, error: Error): void {
  if (error instanceof StartError) endExpelled(logger, `${error.message}; the process exits`);
  logger.fatal({ error }, 'cannot write to the data folder; the process exits');
  process.exit(1);
}
