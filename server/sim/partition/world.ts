/** One run of a cluster: its nodes, their clients and their faults. DESIGN.md describes it. */

import type { GroupId, PartitionId } from '../../src/base/ids.ts';
import { partitionIds } from '../../src/core/cluster/partition-ids.ts';
import type { PartitionState } from '../../src/core/partition/partition-state.ts';
import { Prng } from '../../test/prng.ts';
import { Bank } from '../bank/bank.ts';
import { Backups } from '../cluster/backups.ts';
import { judgePlacement } from '../cluster/judge-placement.ts';
import { MeshCluster } from '../cluster/mesh-cluster.ts';
import { Operators } from '../cluster/operators.ts';
import { Outage } from '../cluster/outage.ts';
import { SideSpaces } from '../cluster/side-spaces.ts';
import { Splits } from '../cluster/splits.ts';
import { Crowd } from '../crowd.ts';
import { SimNetwork } from '../network.ts';
import { drainOutboxes, noteDelayedOutcomes } from '../outboxes.ts';
import { type RunListeners, RunRecord, type RunReport, type Seen } from '../run-record.ts';
import { Scheduler } from '../scheduler.ts';
import { Shop, type ShopPlace } from '../shop/shop.ts';
import { noSpilling, spillingOf } from '../spilling.ts';
import { Tap } from '../tap.ts';
import { Waiting } from '../waiting/waiting.ts';
import { PathWatch } from '../watch.ts';
import { allSpaces, spaceSettingsOf } from '../workload.ts';
import type { Changes } from './changes.ts';
import { Cluster } from './cluster.ts';
import type { ClusterNode } from './cluster-node.ts';
import { inflict } from './faults.ts';
import { Gateways } from './gateways.ts';
import { isBehind, judgeAtRest, lagOf } from './judge.ts';
import { Machines } from './machines.ts';
import { PartitionMembership } from './membership.ts';
import { Onlookers } from './onlookers.ts';
import { ReplicaTaps } from './replica-taps.ts';
import { RoomTrial } from './room-trial.ts';
import {
  type ClusterProfile,
  type ClusterSettings,
  clusterSettingsOf,
  electionDisturbsMs,
  meshSettingsOf,
} from './settings.ts';
import { Wires } from './wires.ts';

/** Virtual time within which a new cluster must serve. */
const bootstrapMs = 30_000;
/** Time without faults before the final checks: longer than any lease and back-off. */
const settleMs = 20_000;
/** Replicas that lack more entries than these after the quiet phase get more time. */
const lagMax = 20;
/** Programs that work without a session. */
const callers = 2;
/** Events between two checks of the invariants of all replicas. */
const verifyEvery = 50;

/** In runs with waiters, faults and splits only come in the last part of each period, in ms. */
const storms = { everyMs: 13_000, forMs: 3_000 };

/** A cluster with meshes and placement, and its operators. */
interface Meshed {
  readonly cluster: MeshCluster;
  readonly operators: Operators;
  readonly spaces: SideSpaces;
  readonly backups: Backups;
  readonly splits: Splits;
  readonly outage: Outage | undefined;
}

/** Options of a run. */
export interface ClusterRunOptions extends RunListeners {
  readonly profile?: ClusterProfile | undefined;
}

/** See the top of the file. */
export class ClusterWorld {
  readonly settings: ClusterSettings;
  readonly cluster: Cluster;
  readonly wires: Wires;
  readonly machines: Machines;
  readonly membership: Changes;
  /** With meshes and placement between the nodes; undefined: without. */
  readonly #meshed: Meshed | undefined;
  readonly record: RunRecord;
  readonly crowd: Crowd;
  readonly #onlookers: Onlookers;
  readonly #shop: Shop;
  readonly #bank: Bank;
  readonly #waiting: Waiting;
  readonly network: SimNetwork;
  readonly random: Prng;
  readonly #scheduler: Scheduler;
  readonly #tap: Tap;
  readonly #watch: PathWatch;
  readonly #gateways: Gateways;
  readonly #taps: ReplicaTaps;
  readonly #servers = new Map<PartitionId, { readonly node: ClusterNode; readonly life: number }>();
  #working = true;
  /** The number of faults when `#isCalm` was last called. */
  #knownFaults = 0;

  constructor(seed: number, fabric: Fabric, { profile, ...listeners }: ClusterRunOptions = {}) {
    const settings = (fabric === 'mesh' ? meshSettingsOf : clusterSettingsOf)(seed, profile);
    this.settings = settings;
    this.#scheduler = new Scheduler(seed);
    this.random = new Prng(seed, 'cluster-world');
    this.record = new RunRecord(listeners, () => this.#scheduler.nowUs * 1000);
    this.network = new SimNetwork(
      this.#scheduler,
      new Prng(seed, 'network'),
      settings.base.network,
      this.record.trace,
    );
    this.wires = new Wires({
      scheduler: this.#scheduler,
      random: new Prng(seed, 'wires'),
      wires: settings.wires,
      fault: (name, forMs) =>
        forMs === undefined ? this.record.count(name) : this.record.fault(name, forMs),
    });
    this.#watch = new PathWatch(
      this.record.counts,
      () => this.#scheduler.nowMs,
      (partition) => this.cluster.epochs.get(partition),
    );
    this.#tap = new Tap(this.record.recorder, this.#watch, settings.base.eventBytesMax);
    const { record, wires } = this;
    const [watch, scheduler] = [this.#watch, this.#scheduler];
    const parts = { scheduler, wires, record, watch, random: new Prng(seed, 'picks') };
    const meshes = fabric === 'mesh' ? new MeshCluster({ ...settings, ...parts }) : undefined;
    this.cluster = meshes ?? new Cluster(parts);
    this.cluster.onEpoch = (partition, epoch) => {
      // The tap must see the first event of a child in time.
      if (partition > settings.partitions) for (const node of cluster.nodes) this.#taps.poll(node);
      if (this.#servesStill(partition)) record.count('a leadership ended without a crash');
      record.note(`epoch ${partition} ${epoch}`);
      record.count('a leadership began');
      record.recorder.fault('leader changed', { forMs: electionDisturbsMs });
    };
    const { cluster, network } = this;
    this.#gateways = new Gateways({ scheduler: this.#scheduler, network, record, cluster, watch });
    this.#taps = new ReplicaTaps(this.#tap, record, cluster);
    this.machines = new Machines({
      settings,
      scheduler: this.#scheduler,
      random: this.random,
      record,
      network,
      cluster,
      gateways: this.#gateways,
      taps: this.#taps,
      isOver: (node) => this.#meshed?.operators.isOver(node) === true,
    });
    for (let id = 1; id <= settings.nodes; id += 1) this.machines.add(id);
    this.#bank = new Bank(this.#placeOf(seed), settings.base);
    if (meshes !== undefined) this.#meshed = this.#operated(meshes, seed);
    const random = new Prng(seed, 'membership');
    this.membership = this.#meshed?.operators ?? this.#changed(random);
    const place = {
      settings: settings.base,
      scheduler: this.#scheduler,
      network,
      record,
      closed: (session: number, sequence: number) => watch.closed(session, sequence),
    };
    this.crowd = new Crowd({
      ...place,
      partitions: settings.partitions,
      isSpread: spreadsSpaces(settings),
      addresses: () => this.#addresses(),
      restarts: () => this.machines.restarts,
    });
    this.#onlookers = new Onlookers(place);
    this.#shop = new Shop(this.#placeOf(seed));
    this.#waiting = new Waiting(this.#placeOf(seed), () => this.#isCalm());
  }

  /** Runs everything. */
  async run(): Promise<RunReport> {
    const rejected = (error: unknown): void => this.record.bug(error);
    process.on('unhandledRejection', rejected);
    try {
      await this.#course();
    } catch (error) {
      this.record.bug(error);
    } finally {
      process.off('unhandledRejection', rejected);
    }
    return this.record.report({
      seed: this.settings.base.seed,
      events: this.#scheduler.eventsRun,
      virtualMs: this.#scheduler.nowMs,
    });
  }

  /** Nodes with meshes, and their operators. */
  #operated(cluster: MeshCluster, seed: number): Meshed {
    const { initialMembers, machines, replicaCount, replaceAfterMs, splitsMax } = this.settings;
    const { record } = this;
    for (const node of this.#initialMembers) {
      cluster.tell(
        node,
        this.#initialMembers.map(({ id }) => id),
      );
    }
    const random = new Prng(seed, 'membership');
    const boot = (node: ClusterNode): void => this.machines.boot(node);
    const splits = new Splits(this, cluster, () => this.#gateways.all);
    return {
      cluster,
      operators: new Operators({
        cluster,
        record,
        random,
        initialMembers,
        machines,
        replicaCount,
        isNewest: machines.length > 0 || splitsMax > 0,
        isPatient: replaceAfterMs > settleMs / 2,
        boot,
      }),
      spaces: new SideSpaces(cluster, record, new Prng(seed, 'side-spaces')),
      backups: new Backups({
        cluster,
        record,
        random: new Prng(seed, 'backups'),
        bank: this.#bank,
      }),
      splits,
      outage: this.settings.hasOutage ? new Outage(this, cluster, splits) : undefined,
    };
  }

  #placeOf(seed: number): ShopPlace {
    return {
      seed,
      scheduler: this.#scheduler,
      record: this.record,
      tap: this.#tap,
      gateways: () => this.#gateways.all,
      leaderOf: (group) => this.cluster.leaderOf(group as GroupId)?.host,
      seen: () => this.#seen(),
      hasKeys: this.settings.hasKeys,
    };
  }

  #changed(random: Prng): Changes {
    return new PartitionMembership({
      cluster: this.cluster,
      record: this.record,
      scheduler: this.#scheduler,
      random,
      initialMembers: this.settings.initialMembers,
      partitions: this.partitions,
    });
  }

  /** The nodes that exist from the start: all without meshes, otherwise the initial members. */
  get #initialMembers(): readonly ClusterNode[] {
    const { nodes } = this.cluster;
    return this.#isMeshed ? nodes.slice(0, this.settings.initialMembers) : nodes;
  }

  /** The addresses that clients are given: those of all remaining nodes. */
  #addresses(): readonly string[] {
    const operators = this.#meshed?.operators;
    return this.cluster.nodes
      .filter((node) => operators?.isOver(node) !== true)
      .map(({ address }) => address);
  }

  get #isMeshed(): boolean {
    return this.cluster instanceof MeshCluster;
  }

  /** The partitions in the newest map of a running node. */
  get partitions(): readonly PartitionId[] {
    const [newest] = this.cluster.nodes
      .flatMap(({ host }) => (host?.map.cluster.bootstrapped ? host.map.cluster.lineage : []))
      .sort((one, other) => other.layout - one.layout);
    return newest?.partitions ?? partitionIds(this.settings.partitions);
  }

  /** False from the quiet phase on. */
  get isWorking(): boolean {
    return this.#working;
  }

  /** Whether faults and splits can begin now. */
  get isStormy(): boolean {
    const { everyMs, forMs } = storms;
    return !this.settings.hasWaiters || this.nowMs % everyMs >= everyMs - forMs;
  }

  /** Whether no fault has begun since the last call, and none keeps a node from working. */
  #isCalm(): boolean {
    const { cluster, record } = this;
    const isNew = record.faultCount > this.#knownFaults;
    this.#knownFaults = record.faultCount;
    const map = this.#seen()?.map;
    if (isNew || map === undefined || map.pendingChange || this.wires.mayHoldMessages) return false;
    const isHindered = (node: ClusterNode): boolean =>
      node.isPaused ||
      // Y4: its router holds calls until its map has caught up, which takes 10 s if it has lost a snapshot.
      (node.host?.map.cluster.lineage.layout ?? Infinity) < map.lineage.layout ||
      this.machines.isStopping(node) ||
      node.disk.isHung ||
      Number.isFinite(node.disk.capacityBytes) ||
      cluster.nodes.some((other) => cluster.isCut(node, other));
    return !cluster.nodes.some(isHindered);
  }

  get nowMs(): number {
    return this.#scheduler.nowMs;
  }

  after(delayMs: number, run: () => void): void {
    this.#scheduler.after(delayMs * 1000, run);
  }

  /**
   * Adds an onlooker to a gateway for a while, and counts if another node leads the partition
   * meanwhile.
   */
  onlook(node: ClusterNode, partition: PartitionId, forMs: number): void {
    let isDeposed = false;
    this.#onlookers.add(node.address, forMs, () => {
      if (isDeposed || node.host?.epochOf(partition) === undefined) return;
      isDeposed = this.cluster.leaderOf(partition) !== node;
      if (isDeposed) this.record.count('a deposed leader was asked');
    });
  }

  /** Operators create, query or drop a space, where that is possible. */
  changeSpaces(): void {
    this.#meshed?.spaces.change();
  }

  async #course(): Promise<void> {
    const { base } = this.settings;
    const { seed, eventBytesMax } = base;
    this.record.recorder.start({
      seed,
      eventBytesMax,
      spaces: allSpaces,
      partitions: this.settings.partitions,
      wayMs: this.#wayMs(),
    });
    for (const { name } of allSpaces) this.#tap.observe(name);
    for (const node of this.#initialMembers) this.machines.boot(node);
    this.#scheduler.afterEvent = () => this.#afterEvent();
    if (!(await this.#found())) {
      this.record.say('liveness', `no cluster was bootstrapped within ${bootstrapMs} ms`);
      return;
    }
    if (this.settings.hasWaiters) this.#waiting.open();
    else this.#addClients();
    this.#scheduleFault();
    this.#buryNowAndThen();
    this.#backUpNowAndThen();
    // Before that, the partitions have hardly any tuples.
    if (this.settings.splitsMax > 0) this.after(800, () => this.#meshed?.splits.run());
    const untilUs = this.#scheduler.nowUs + base.workMs * 1000;
    const asked = (): number =>
      this.record.recorder.operations - this.#onlookers.operations - this.crowd.othersAsked;
    const enough = (): boolean =>
      asked() >= base.operations || this.#meshed?.splits.isDone === true || this.record.hasFailed;
    const outage = this.#meshed?.outage;
    await this.#scheduler.run(untilUs, () => enough() || outage?.isDue() === true);
    this.#stopWork();
    await outage?.run(this.#scheduler);
    await this.#settle();
    if (!this.record.hasFailed) for (const each of [this.#shop, this.#bank]) each.judge();
    this.record.judge({ seen: this.#seen(), tap: this.#tap, watch: this.#watch });
  }

  #addClients(): void {
    for (let each = 0; each < this.settings.base.clients; each++) this.crowd.addClient();
    for (let each = 0; each < callers; each++) this.crowd.addCaller();
    this.crowd.addWorkers(() => this.#gateways.all);
    if (this.settings.hasShop) this.#shop.open();
    this.#bank.open();
    const isStill =
      this.#isMeshed ||
      (this.settings.nodes === this.settings.initialMembers && this.settings.faults.change === 0);
    if (isStill) this.crowd.addFollowers();
  }

  /** The cluster bootstraps itself and creates its spaces; all nodes learn of them. */
  async #found(): Promise<boolean> {
    const endUs = this.#scheduler.nowUs + bootstrapMs * 1000;
    this.#makeSpaces();
    const ready = (): boolean =>
      this.#initialMembers.every((node) => node.knowsSpaces) &&
      this.partitions.every((partition) => this.cluster.epochs.has(partition));
    const outcome = await this.#scheduler.run(endUs, () => ready() || this.record.hasFailed);
    const map = this.cluster.nodes[0]?.host?.map.cluster;
    if (outcome !== 'done' || map === undefined || this.record.hasFailed) return false;
    this.#tap.learn(map);
    for (const node of this.#initialMembers) this.#gateways.open(node);
    return true;
  }

  /** Asks the leader of group 0 until every space exists. */
  #makeSpaces(): void {
    const host = this.cluster.leaderOf(0 as GroupId)?.host;
    for (const space of allSpaces) {
      const { name } = space;
      if (host === undefined || !host.map.cluster.bootstrapped) break;
      if (host.map.cluster.space(name) !== undefined) continue;
      const { doneBlockBytes } =
        this.#meshed === undefined ? spillingOf(this.settings.base.seed) : noSpilling;
      const settings = spaceSettingsOf(space, doneBlockBytes !== undefined);
      const isSpread = settings.like === undefined ? spreadsSpaces(this.settings) : undefined;
      host.map.change(
        { kind: 'create-space', name, settings: { ...settings, isSpread } },
        () => undefined,
      );
      break;
    }
    if (this.#initialMembers.every((node) => node.knowsSpaces)) return;
    this.after(50, () => this.#makeSpaces());
  }

  #afterEvent(): void {
    this.#meshed?.splits.poll();
    for (const { host } of this.cluster.nodes)
      if (host !== undefined) this.#tap.layouts.learn(host.map.cluster);
    if (this.#scheduler.eventsRun % verifyEvery !== 0) return;
    for (const node of this.cluster.nodes) this.#taps.poll(node);
    this.cluster.verify();
    noteDelayedOutcomes(this.record, this.#seen());
  }

  /**
   * Records which node serves a partition. Returns whether the previous one is still in the same
   * life.
   */
  #servesStill(partition: PartitionId): boolean {
    const before = this.#servers.get(partition);
    const node = this.cluster.leaderOf(partition);
    if (node !== undefined) this.#servers.set(partition, { node, life: node.lives });
    return before?.node.alive === true && before.node.lives === before.life;
  }

  #scheduleFault(): void {
    const { faultEveryMs } = this.settings;
    this.after(this.random.between(1, 2 * faultEveryMs), () => {
      if (!this.#working) return;
      if (this.isStormy) inflict(this);
      this.#scheduleFault();
    });
  }

  #backUpNowAndThen(): void {
    const { backupEveryMs } = this.settings;
    const backups = this.#meshed?.backups;
    if (backupEveryMs === 0 || backups === undefined) return;
    this.after(backups.random.between(1, 2 * backupEveryMs), () => {
      if (!this.#working) return;
      backups.begin();
      this.#backUpNowAndThen();
    });
  }

  #buryNowAndThen(): void {
    this.after(500, () => {
      this.membership.bury();
      if (!this.#working) this.membership.finish();
      this.#buryNowAndThen();
    });
  }

  /** Stops new operations and faults. */
  #stopWork(): void {
    this.#working = false;
    this.crowd.stop();
    this.#shop.close();
    this.#bank.close();
    this.#waiting.close();
    this.#onlookers.stop();
    this.machines.calm();
    this.wires.calm();
    this.record.note('settle');
    for (const node of this.cluster.nodes) {
      node.disk.capacityBytes = Number.POSITIVE_INFINITY;
      node.disk.faults.slowSync = 0;
      node.disk.answer();
    }
  }

  /** Lets open operations end, and waits until all replicas agree. */
  async #settle(): Promise<void> {
    this.record.recorder.fault('settling', { forMs: electionDisturbsMs });
    const end = this.#scheduler.nowUs + settleMs * 1000;
    await this.#scheduler.run(end, () => this.record.hasFailed);
    // The run may have stopped early, when open calls had no time to end.
    if (this.record.hasFailed) return;
    await this.#waiting.settle();
    await this.#shop.settle();
    // The trials of the bank measure times, and their outcomes would wait behind a backlog.
    await drainOutboxes(this.#scheduler, () => this.#seen());
    await this.#bank.settle();
    // With many partitions, the trial takes longer than the run.
    const triesRoom = this.random.chance(1, this.partitions.length > 8 ? 8 : 2);
    if (triesRoom && !this.settings.hasWaiters) await this.#tryRoom();
    await drainOutboxes(this.#scheduler, () => this.#seen());
    await this.#awaitFollowers();
    if (this.record.hasFailed) return;
    this.record.recorder.quiet();
    await this.#scheduler.run(this.#scheduler.nowUs + 1_000_000);
    // Followers learn late that an entry is committed, and an idle leader also logs one now and then.
    for (let tries = 0; tries < 20 && isBehind(this.cluster, this.partitions); tries += 1)
      await this.#scheduler.run(this.#scheduler.nowUs + 50_000);
    if (this.record.hasFailed) return;
    const { cluster, record } = this;
    // Semantics 4.24: a single wrong clock cannot make a partition's clock jump, if it always had
    // at least two voters.
    const isBound =
      this.machines.jumpedCount <= 1 &&
      this.settings.initialMembers >= 2 &&
      !this.membership.hasShrunk;
    const latestMs = isBound ? this.machines.latestWallMs() : undefined;
    const isLost = (node: ClusterNode): boolean => this.#meshed?.operators.isLost(node) === true;
    judgeAtRest({ cluster, record, partitions: this.partitions, latestMs, isLost });
    if (this.#meshed === undefined) return;
    judgePlacement(this.#meshed.cluster, record, isLost);
    this.#meshed.spaces.judge();
    this.#meshed.splits.judge();
  }

  /**
   * Continues the run while replicas are far behind and get closer. With a window of a few hundred bytes, that can
   * outlast the quiet phase. A replica that is stuck ends the wait.
   */
  async #awaitFollowers(): Promise<void> {
    const scheduler = this.#scheduler;
    for (let lag = lagOf(this.cluster, this.partitions); lag > lagMax;) {
      await scheduler.run(scheduler.nowUs + settleMs * 1000, () => this.record.hasFailed);
      const before = lag;
      lag = lagOf(this.cluster, this.partitions);
      if (lag >= before) return;
      // A move can continue only now.
      if (lag <= lagMax) await scheduler.run(scheduler.nowUs + settleMs * 1000);
    }
  }

  /** Fills disks without any other fault; then all replicas catch up once more. */
  async #tryRoom(): Promise<void> {
    const { cluster, record } = this;
    const random = new Prng(this.settings.base.seed, 'room');
    const scheduler = this.#scheduler;
    await new RoomTrial({ cluster, record, scheduler, random, partitions: this.partitions }).run();
    await scheduler.run(scheduler.nowUs + settleMs * 1000, () => record.hasFailed);
  }

  #seen(): Seen | undefined {
    const map = this.cluster.leaderOf(0 as GroupId)?.host?.map.cluster;
    const spaces = new Map<PartitionId, PartitionState>();
    for (const partition of this.partitions) {
      const host = this.cluster.leaderOf(partition)?.host;
      if (host?.epochOf(partition) === undefined) return undefined;
      spaces.set(partition, host.stateOfPartition(partition));
    }
    if (map === undefined) return undefined;
    const stateOfPartition = (partition: PartitionId): PartitionState =>
      spaces.get(partition) as PartitionState;
    return { map, partitions: this.partitions, stateOfPartition };
  }

  /** Time that an undisturbed call may take: some late messages and some syncs on three nodes. */
  #wayMs(): number {
    const { base, wires } = this.settings;
    const lateMs = wires.lateOneIn === 0 ? 0 : wires.lateUsMax / 1000;
    const roundMs = (4 * wires.delayUsMax) / 1000;
    return 400 + 6 * (lateMs + roundMs) + 20 * base.syncMsMax + (2 * base.network.lateUsMax) / 1000;
  }
}

/**
 * The network between the nodes: the simulator's own links, or the product's mesh and placement.
 */
export type Fabric = 'wires' | 'mesh';

/** Runs one seed. */
export function runClusterSeed(
  seed: number,
  fabric: Fabric,
  options: ClusterRunOptions = {},
): Promise<RunReport> {
  return new ClusterWorld(seed, fabric, options).run();
}

/** Some runs leave it to their splits to divide the spaces of the clients, as in production. */
function spreadsSpaces({ partitions, splitsMax, base }: ClusterSettings): boolean {
  return partitions > 1 && (splitsMax === 0 || base.seed % 3 !== 0);
}
