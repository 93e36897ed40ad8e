/** Collects the state of a node for operators: alarms, health checks, metrics and diagnostics. */

import { groupsText } from '@tuplet/proto';
import { register } from 'prom-client';
import type { Durations } from '../../base/duration-histogram.ts';
import type { Cancel, Clock } from '../../base/environment.ts';
import { every } from '../../base/every.ts';
import { type GroupId, type NodeId, partitionOf, type SpaceId } from '../../base/ids.ts';
import { peerPollMs } from '../../base/limits.ts';
import type { ClusterMap } from '../../core/cluster/cluster-map.ts';
import { countMachines } from '../../core/cluster/machines.ts';
import { memoryReserveShare } from '../../core/cluster/room-for-replicas.ts';
import type { Request } from '../../node/calls/router/requests/request.ts';
import type { Router } from '../../node/calls/router/router.ts';
import type { StatusDetails } from '../../node/network/requests/handlers.ts';
import { type NodeLoad, noLoad } from '../../node/network/requests/node-status.ts';
import type { PartitionHost } from '../../node/replicas/partition-host.ts';
import type { HostEvent } from '../../node/replicas/ports/host-event.ts';
import { busyMs } from '../../node/system/busy-time.ts';
import type { MemoryLimit } from '../../node/system/memory-limit.ts';
import type { NodeHealth, NodeStatus } from '../../schema/gen/coordination.ts';
import type { DiagnosticFile, Diagnostics } from '../admin/admin-streams.ts';
import type { CallMeters } from '../api/call-meters.ts';
import type { Gateway } from '../gateway/gateway.ts';
import type { AlarmKind, Alarms, CertificateNotice, NodeCondition } from './alarms.ts';
import { CallLatencies } from './call-latencies.ts';
import { CutLinks } from './cut-links.ts';
import { Delays } from './disk-and-loop-delays.ts';
import { DiskSpace } from './disk-space.ts';
import { notFound, OperatorPort, type Page, type Pages } from './http-port.ts';
import { Meters } from './meters.ts';
import { collect, type Metric, type MetricFamily, metricsText } from './metric.ts';
import { nodeMetrics } from './node-metrics.ts';
import { partitionTagMetrics, partitionTags } from './partition-tags.ts';
import { PeerWatch } from './peer-watch.ts';
import { measureProcess, processInfo } from './process-metrics.ts';
import { checksText, Readiness } from './readiness.ts';
import { SlowCalls } from './slow-calls.ts';
import { loadsOf, type SpaceSources, SpaceTotals, spaceMetrics } from './space-metrics.ts';
import { WantedTags } from './wanted-tags.ts';

/** How often a node checks its alarms, in ms. */
const alarmPollMs = 1_000;
/** How often a node checks after a start whether its replicas have caught up, in ms. */
const readyPollMs = 500;
/**
 * The memory must be nearly full for so many checks in a row, because the garbage collector may
 * free the memory soon.
 */
const memoryAlarmPolls = 10;
/**
 * How long lost finished jobs raise an alarm, in ms. An operator cannot write them again, and searches
 * and backups report the gap as long as it exists.
 */
const lostHistoryAlarmMs = 24 * 3_600_000;

interface MonitorOptions {
  readonly clock: Clock;
  /**
   * `host:port` of the HTTP port, or a function that receives its pages if another process has the
   * port. Undefined if it is off.
   */
  readonly listen: string | ((pages: Pages) => void) | undefined;
  /** Whether the pages can show tags. They need no credentials, and a tag is a field of tuples. */
  readonly showsTags: boolean;
  /** Data folder. Undefined if the data is in memory. */
  readonly folder: string | undefined;
  readonly memory: MemoryLimit;
  readonly alarms: Alarms;
  /** Called once, when all replicas have caught up after the start. */
  readonly onCaughtUp: (tookMs: number) => void;
  /**
   * Calls that take at least this long are reported, in ms. Read for each call, because it can
   * change.
   */
  readonly slowMs: () => number;
  readonly onSlow: (text: string) => void;
}

/** The parts of a running node that the monitor reads. */
export interface ServingNode {
  readonly self: NodeId;
  readonly host: PartitionHost;
  readonly router: Router;
  readonly gateway: Gateway;
  readonly hasLostQuorum: () => boolean;
  readonly linked: () => ReadonlySet<NodeId>;
  /** Length of a Raft tick, in ms. */
  readonly heartbeatMs: () => number;
  /** The names of nodes that are rejected because their data is an older copy. */
  readonly oldCopies: () => readonly string[];
  readonly nodeOf: (group: GroupId, replica: number) => NodeId | undefined;
  readonly statusOf: (node: NodeId, answer: (status: NodeStatus | undefined) => void) => void;
  readonly watch: Pick<NodeCondition, 'cutOff' | 'clockStepMs'>;
  readonly clocks: { readonly mismatch: string | undefined };
}

export class Monitor {
  readonly #meters: Meters;
  readonly #options: MonitorOptions;
  readonly #disk: DiskSpace;
  readonly #beganMs: number;
  readonly #slow: SlowCalls;
  readonly #calls = new CallLatencies();
  #port: OperatorPort | undefined;
  #node: ServingNode | undefined;
  readonly #wantedTags = new WantedTags();
  #totals: SpaceTotals | undefined;
  /** The metrics of the node, without those of spaces. */
  #metrics: readonly Metric[] = [];
  #readiness: Readiness | undefined;
  #peers: PeerWatch | undefined;
  readonly #cancels: Cancel[] = [];
  /** Used shares of the memory limit in the last checks. */
  #memoryShares: readonly number[] = [];
  readonly #delays = new Delays();
  /** How long the event loop had worked and waited at the last check. */
  #loopUse = performance.eventLoopUtilization();
  /** Certificates that have expired or expire soon, by the port that uses them. */
  readonly #certificates = new Map<string, readonly CertificateNotice[]>();
  /** Groups whose data differs on another node, since the alarms were last checked. */
  readonly #contradicted = new Set<GroupId>();
  readonly #mismatches = new Set<string>();

  private constructor(options: MonitorOptions) {
    this.#options = options;
    const { clock, listen, folder } = options;
    this.#beganMs = clock.monotonicMs();
    this.#disk = new DiskSpace(folder, () =>
      (this.#node?.host.replicaSizes() ?? []).reduce((sum, { diskBytes }) => sum + diskBytes, 0),
    );
    this.#slow = new SlowCalls(clock, (text) => options.onSlow(text));
    this.#meters = new Meters(clock);
    if (listen !== undefined) measureProcess();
  }

  /**
   * Opens the HTTP port. Until `serves` is called, the node reports that it is alive but not ready.
   * Rejects if the address is not available.
   */
  static async open(options: MonitorOptions): Promise<Monitor> {
    const monitor = new Monitor(options);
    const { listen, clock } = options;
    const pages: Pages = (path, query) => monitor.#page(path, query);
    if (typeof listen === 'string') monitor.#port = await OperatorPort.open(listen, clock, pages);
    else listen?.(pages);
    monitor.#cancels.push(every(clock, peerPollMs, () => void monitor.#disk.poll()));
    await monitor.#disk.poll();
    return monitor;
  }

  /** `host:port` of the HTTP port. */
  get address(): string | undefined {
    return this.#port?.address;
  }

  /** Undefined without an HTTP port, because nothing would read the measurements. */
  get callMeters(): CallMeters | undefined {
    return this.#options.listen === undefined ? undefined : this.#meters.calls;
  }

  /** Records how long a call took. Not for calls that waited for a match. */
  callEnded(kind: Request['kind'], tookMs: number): void {
    this.#calls.add(kind, tookMs);
    const { slowMs, alarms } = this.#options;
    if (tookMs >= slowMs()) this.#slow.ended(kind, tookMs, alarms.has('CPU_STARVED'));
  }

  /** Records why the versions of two nodes do not fit together. */
  mismatched(why: string): void {
    this.#mismatches.add(why);
  }

  /** Records that the cluster needs a split or a move, but cannot make it. */
  blocked(kind: 'CANNOT_SPLIT' | 'NO_ROOM', message: string): void {
    this.#options.alarms.raise(kind, message, this.#options.clock.monotonicMs());
  }

  /** Records an event of a replica. */
  noticed(event: HostEvent): void {
    const nowMs = this.#options.clock.monotonicMs();
    if (event.kind === 'full') this.#options.alarms.raiseFull(event.full, nowMs);
    if (event.kind === 'contradiction') this.#contradicted.add(event.group);
    if (event.kind === 'damage') this.#options.alarms.raise('DATA_DAMAGED', event.message, nowMs);
    if (event.kind === 'loss' && event.of === 'history')
      this.#options.alarms.raise('DATA_LOST', event.message, nowMs + lostHistoryAlarmMs);
    if (event.kind === 'unreadable')
      this.mismatched(`a newer version has written entries that this one cannot read`);
    if (event.kind === 'slow-sync') this.#slow.delayed('a sync of the log', event.tookMs);
    if (event.kind !== 'role') return;
    const electionMs = this.#meters.led(event.group, event.lead);
    this.#slow.delayed(`an election in ${groupsText([event.group])}`, electionMs);
  }

  /** Counts how long each sync of the log takes. */
  get syncs(): Durations {
    return this.#meters.syncs;
  }

  /** Sets the alarms for the certificates of a port. An empty list clears them. */
  certificatesEnd(port: string, notices: readonly CertificateNotice[]): void {
    this.#certificates.set(port, notices);
  }

  /** Returns the node's resources and alarms, for other nodes and operators. */
  health(): Omit<NodeHealth, 'logFrame'> {
    const { clock, memory, alarms } = this.#options;
    const { availableBytes = 0, sizeBytes = 0 } = this.#disk.space ?? {};
    const { total } = memory;
    const disk = this.#disk.capacity(this.#node?.host.full === 'disk');
    return {
      uptimeMs: Math.floor(clock.monotonicMs() - this.#beganMs),
      busyMs: Math.floor(busyMs()),
      memoryUsedBytes: memory.usage().bytes,
      memoryLimitBytes: memory.bytesMax,
      diskAvailableBytes: availableBytes,
      diskSizeBytes: sizeBytes,
      memory: { ...total, reserveBytes: Math.round(memoryReserveShare * total.limitBytes) },
      ...(disk && { disk }),
      sharesCapacity: memory.isShared,
      alarms: alarms.all().map(({ kind, message, fix }) => ({ kind, message, fix })),
      calls: [
        ...this.#calls.all(),
        { kind: 'sync', counts: [...this.#meters.syncs.counts] },
        { kind: 'loop', counts: [...this.#meters.lags.counts] },
      ],
    };
  }

  /** Returns the nodes with an alarm, as far as this node knows. */
  nodesWith(alarm: AlarmKind): ReadonlySet<NodeId> {
    const nodes = new Set<NodeId>();
    for (const [node, { health }] of this.#peers?.statuses ?? [])
      if (health.alarms.some(({ kind }) => kind === alarm)) nodes.add(node);
    if (this.#node !== undefined && this.#options.alarms.has(alarm)) nodes.add(this.#node.self);
    return nodes;
  }

  /**
   * Returns the load of each space and the clients of the requested sessions, both from the
   * partitions that this node leads, and the waiting calls of this node's clients.
   */
  load({ withSpaces, withWaiting, sessions }: StatusDetails): NodeLoad {
    const node = this.#node;
    if (node === undefined) return noLoad;
    const totals = withSpaces ? this.#totals?.poll() : undefined;
    const nameOf = (id: SpaceId): string => node.host.map.cluster.spaceById(id)?.name ?? '';
    const waiting = withWaiting ? node.router.waitingCalls() : [];
    return {
      spaces: totals === undefined ? [] : loadsOf(totals),
      tags: withSpaces ? partitionTags(spaceSources(node)) : [],
      waiting: waiting.map(({ space, beganMs, ...calls }) => {
        const oldestMs = Math.max(0, Math.floor(this.#options.clock.monotonicMs() - beganMs));
        return { ...calls, space: nameOf(space), oldestMs };
      }),
      sessions: sessions.flatMap((sessionId) => {
        const partition = partitionOf(sessionId);
        // The caller can send any number, also one that belongs to group 0.
        if (!node.host.hasReplica(partition) || node.host.replicaOf(partition)?.leads !== true)
          return [];
        const home = node.host.stateOfPartition(partition).sessions.home(sessionId);
        return home === undefined ? [] : [{ sessionId, name: home.name }];
      }),
    };
  }

  /** Metrics, also without an HTTP port, information about the process, and additional files. */
  async diagnostics(others: Diagnostics | undefined): Promise<readonly DiagnosticFile[]> {
    return [
      { name: 'metrics.txt', text: await metricsText(this.#collect()) },
      { name: 'process.json', text: processInfo() },
      ...((await others?.()) ?? []),
    ];
  }

  /** Call it when the node starts to accept clients. */
  serves(node: ServingNode): void {
    const { clock, alarms, onCaughtUp } = this.#options;
    const { host, linked, statusOf, hasLostQuorum } = node;
    this.#node = node;
    const peers = new PeerWatch({
      clock,
      linked,
      statusOf,
      onTrip: (peer, tookMs) => {
        const name = host.map.cluster.node(peer)?.name ?? `node ${peer}`;
        this.#slow.delayed(`an answer of ${name}`, tookMs);
      },
      pollMs: () => {
        this.#readiness?.checks();
        return this.#readiness?.wasCaughtUp === true ? peerPollMs : readyPollMs;
      },
    });
    this.#peers = peers;
    this.#readiness = new Readiness({
      host,
      peers,
      alarms,
      hasLostQuorum,
      onCaughtUp: () => onCaughtUp(clock.monotonicMs() - this.#beganMs),
    });
    const cutLinks = new CutLinks({ ...node, peers, cluster: host.map.cluster });
    let polledMs = clock.monotonicMs();
    const checkAlarms = (): void => {
      const nowMs = clock.monotonicMs();
      const lateMs = Math.max(0, nowMs - polledMs - alarmPollMs);
      this.#meters.lags.add(lateMs);
      this.#slow.paused(lateMs);
      polledMs = nowMs;
      alarms.poll(this.#condition(node, cutLinks.poll(nowMs), lateMs), nowMs);
    };
    this.#cancels.push(every(clock, alarmPollMs, checkAlarms));
    this.#totals = new SpaceTotals(spaceSources(node));
    const { memory } = this.#options;
    const [meters, disk] = [this.#meters, this.#disk];
    this.#metrics = nodeMetrics({ ...node, meters, peers, alarms, memory, disk });
  }

  /** Call it when the shutdown begins. The HTTP port stays open until `close`. */
  leave(): void {
    this.#readiness?.leave();
    this.#peers?.close();
  }

  async close(): Promise<void> {
    for (const cancel of this.#cancels) cancel();
    this.#peers?.close();
    await this.#port?.close();
  }

  #condition(
    { host, watch, clocks, oldCopies }: ServingNode,
    cutLinks: readonly string[],
    lateMs: number,
  ): NodeCondition {
    const contradicted = [...this.#contradicted];
    this.#contradicted.clear();
    const mismatches = [...this.#mismatches];
    this.#mismatches.clear();
    const { share } = this.#options.memory.usage();
    this.#memoryShares = [...this.#memoryShares, share].slice(-memoryAlarmPolls);
    const isKnown = this.#memoryShares.length === memoryAlarmPolls;
    const { utilization } = performance.eventLoopUtilization(this.#loopUse);
    this.#loopUse = performance.eventLoopUtilization();
    const states = host.partitions().map(({ state }) => state);
    return {
      cutOff: watch.cutOff,
      clockStepMs: watch.clockStepMs,
      clockMismatch: clocks.mismatch,
      oldCopies: oldCopies(),
      contradicted,
      stopped: states.filter(({ isStopped }) => isStopped).map(({ partition }) => partition),
      oldestIntentMs: new Map(
        states.map(({ partition }) => [
          partition,
          host.leaderStats(partition)?.oldestIntentMs ?? 0,
        ]),
      ),
      lacksOfRoom: states.flatMap(({ partition }) => host.leaderStats(partition)?.lackOfRoom ?? []),
      tainted: states
        .filter(({ isTainted, isStopped }) => isTainted && !isStopped)
        .map(({ partition }) => partition),
      withLostTuples: states
        .filter(({ lostTuples }) => lostTuples > 0)
        .map(({ partition }) => partition),
      mismatches,
      isDiskHung: host.isDiskHung,
      // A partition that cannot split has a limit of its own.
      full:
        host.full ?? (states.every(({ tuples }) => tuples.slabs.hasRoom) ? undefined : 'memory'),
      disk: this.#disk.space,
      memoryShare: isKnown ? Math.min(...this.#memoryShares) : 0,
      ...this.#delays.poll(lateMs, this.syncs, utilization),
      cutLinks,
      helpfulNodes:
        this.nodesWith('CANNOT_SPLIT').size > 0 ? 0 : nodesToDivideData(host.map.cluster),
      certificates: [...this.#certificates.values()].flat(),
    };
  }

  #collect(): readonly MetricFamily[] {
    const spaces = this.#totals && spaceMetrics(this.#totals.poll());
    return [...this.#metrics, ...(spaces ?? [])].map(collect);
  }

  async #page(path: string, query: URLSearchParams): Promise<Page> {
    switch (path) {
      case '/livez':
        return { status: 200, text: 'ok\n' };
      case '/readyz': {
        const problem =
          'the node is still starting; if it waits for other nodes, its log names them';
        const starting = [{ name: 'start', problem }];
        const checks = this.#readiness?.checks() ?? starting;
        const isReady = checks.every(({ problem }) => problem === undefined);
        return { status: isReady ? 200 : 503, text: checksText(checks, query.has('verbose')) };
      }
      case '/metrics': {
        const ofProcess = await register.getMetricsAsJSON();
        // Diagnostics leave these out, because a tag is a field of tuples.
        const tags =
          this.#node && this.#options.showsTags ? partitionTags(spaceSources(this.#node)) : [];
        const { host } = this.#node ?? {};
        const wanted = host
          ? this.#wantedTags.metrics(host.map.cluster, host.partitions(), this.#options.showsTags)
          : [];
        const ofTags = [...partitionTagMetrics(tags), ...wanted].map(collect);
        return { status: 200, metrics: [...ofProcess, ...this.#collect(), ...ofTags] };
      }
      default:
        return notFound;
    }
  }
}

/** Until there are more machines than replicas, each one has all data. */
function nodesToDivideData(cluster: ClusterMap): number {
  const machines = countMachines(cluster.nodes().filter(({ state }) => state === 'member'));
  return Math.max(1, cluster.replicaCount + 1 - machines);
}

function spaceSources({ host, router }: ServingNode): SpaceSources {
  return {
    cluster: host.map.cluster,
    partitions: () => host.partitions(),
    waiting: () => router.waitingBySpace(),
    reads: () => router.readsBySpace(),
  };
}
