/** The machines of a simulated cluster: how their processes start, pause, fail and end. */
import type { GroupId } from '../../src/base/ids.ts';
import type { Bootstrap } from '../../src/node/replicas/ports/host-options.ts';
import { bootstrapAll } from '../../src/node/replicas/recovery/bootstrap.ts';
import { Prng } from '../../test/prng.ts';
import { MeshCluster } from '../cluster/mesh-cluster.ts';
import { SimDisk } from '../disk.ts';
import { sectorBytes } from '../disk-image.ts';
import type { SimNetwork } from '../network.ts';
import type { RunRecord } from '../run-record.ts';
import type { Scheduler } from '../scheduler.ts';
import { spillingOf } from '../spilling.ts';
import type { Cluster } from './cluster.ts';
import { ClusterNode } from './cluster-node.ts';
import type { Gateways } from './gateways.ts';
import type { ReplicaTaps } from './replica-taps.ts';
import { type ClusterSettings, electionDisturbsMs, skewMsMax, wallOriginMs } from './settings.ts';

/** How long a stopping node can take, in ms. */
const closeMsMax = 10_000;

const segmentBytes = 65_536;

/** See the top of the file. */
export class Machines {
  /** Number of lives that ended and were followed by another. */
  restarts = 0;
  readonly #settings: ClusterSettings;
  readonly #scheduler: Scheduler;
  readonly #random: Prng;
  readonly #record: RunRecord;
  readonly #network: SimNetwork;
  readonly #cluster: Cluster;
  readonly #gateways: Gateways;
  readonly #taps: ReplicaTaps;
  readonly #isOver: (node: ClusterNode) => boolean;
  /** Nodes whose wall clock has jumped. */
  readonly #jumped = new Set<ClusterNode>();
  /** Nodes that will crash at a later sync. */
  readonly #armed = new Map<ClusterNode, { readonly downMs: number; readonly above: number }>();
  /** Nodes that do not start until they are switched on. */
  readonly #off = new Set<ClusterNode>();
  /** Nodes that an operator is stopping, and in which life. */
  readonly #stopping = new Map<ClusterNode, number>();

  constructor(place: {
    settings: ClusterSettings;
    scheduler: Scheduler;
    random: Prng;
    record: RunRecord;
    network: SimNetwork;
    cluster: Cluster;
    gateways: Gateways;
    taps: ReplicaTaps;
    /** Whether a node must not start again. */
    isOver: (node: ClusterNode) => boolean;
  }) {
    this.#settings = place.settings;
    this.#scheduler = place.scheduler;
    this.#random = place.random;
    this.#record = place.record;
    this.#network = place.network;
    this.#cluster = place.cluster;
    this.#gateways = place.gateways;
    this.#taps = place.taps;
    this.#isOver = place.isOver;
  }

  /** How many wall clocks have jumped. */
  get jumpedCount(): number {
    return this.#jumped.size;
  }

  /** The latest time on any wall clock that has not jumped. */
  latestWallMs(): number {
    const { nowMs } = this.#scheduler;
    return wallOriginMs + nowMs + (skewMsMax + nowMs * 0.001);
  }

  /** Cancels the crashes that wait for a sync. */
  calm(): void {
    this.#armed.clear();
  }

  /** Ends a node now and starts it again after `downMs`. */
  crash(node: ClusterNode, how: 'power' | 'process', downMs: number): void {
    if (!node.alive) return;
    this.#armed.delete(node);
    const torn = node.disk.counts.tornWrites;
    this.#record.fault('node crashed', downMs + electionDisturbsMs);
    node.crash(how === 'power');
    this.restarts += 1;
    if (node.disk.counts.tornWrites > torn) this.#record.count('crash with torn writes');
    if (this.#settings.base.wallJumps && this.#random.chance(1, 4)) this.#jumpWall(node);
    this.#after(downMs, () => this.boot(node));
  }

  /** Cuts the power of a machine until `switchOn`. */
  switchOff(node: ClusterNode): void {
    this.#off.add(node);
    this.crash(node, 'power', 0);
  }

  switchOn(node: ClusterNode): void {
    this.#off.delete(node);
    this.boot(node);
  }

  /**
   * Crashes a machine during its next sync. Most frames are empty and small, so it sometimes waits
   * for one that can be torn.
   */
  crashBeforeSync(node: ClusterNode, downMs: number): void {
    this.#armed.set(node, { downMs, above: this.#random.chance(3, 4) ? sectorBytes : 0 });
  }

  /** An operator stops a node's process cleanly; it starts again after `downMs`. */
  stop(node: ClusterNode, downMs: number): void {
    const { host, lives } = node;
    const meshes = this.#meshes;
    if (meshes === undefined || host === undefined || this.#stopping.get(node) === lives) return;
    this.#stopping.set(node, lives);
    this.#record.fault('node stopped', closeMsMax + downMs + electionDisturbsMs);
    const course = async (): Promise<void> => {
      await meshes.leave(node);
      if (!meshes.leaderOfAny(node)) this.#record.count('a node stopped without leaderships');
      await this.#gateways.drain(node);
      meshes.left(node);
      await host.close();
      if (node.lives !== lives || !node.alive) return;
      this.#record.count('a node stopped cleanly');
      node.crash(false);
      this.restarts += 1;
      this.#after(downMs, () => this.boot(node));
    };
    course().catch((error: unknown) => {
      // Its disk failed while it stopped.
      if (node.lives === lives && node.alive) this.#record.bug(error);
    });
    // Kills a process that takes too long to stop.
    this.#after(closeMsMax, () => {
      if (node.lives === lives) this.crash(node, 'process', downMs);
    });
  }

  /** Whether a node has begun to stop, and has not ended yet. */
  isStopping(node: ClusterNode): boolean {
    return node.alive && this.#stopping.get(node) === node.lives;
  }

  /** Ends the gateway of a node and discards its router's state. */
  killGateway(node: ClusterNode, downMs: number): void {
    if (!this.#gateways.close(node)) return;
    this.#record.fault('gateway killed', downMs + 2_000);
    this.#after(downMs, () => this.#gateways.open(node));
  }

  /** Creates a machine without starting it. */
  add(id: number): void {
    const { base, partitions, splitsMax, raft } = this.#settings;
    const random = new Prng(base.seed, `node/${id}`);
    const node: ClusterNode = new ClusterNode({
      id,
      scheduler: this.#scheduler,
      disk: this.#makeDisk(random),
      random,
      skew: {
        driftPpm: random.between(0, 400) - 200,
        wallOriginMs: wallOriginMs + random.below(skewMsMax),
      },
      bootstrap: () => this.#bootstrapOf(id),
      ifEmpty:
        this.#meshes !== undefined && id > this.#settings.initialMembers ? 'join' : 'bootstrap',
      partitions,
      // Late commands can begin a few more splits.
      splitsMax: 2 * splitsMax,
      raft,
      snapshotTailBytes: base.snapshotTailBytes,
      spilling: spillingOf(base.seed),
      segmentBytes,
      eventBytesMax: base.eventBytesMax,
      batchTuplesMax: base.batchTuplesMax,
      peers: this.#cluster.peersOf(() => node),
      onFatal: (failed, error) => {
        this.#record.note(`fatal ${failed.id} ${error.message}`);
        this.crash(failed, 'process', this.#random.between(5, 500));
      },
      onRunning: () => this.#running(node),
      onEnded: (_, isMachine) => {
        this.#gateways.close(node);
        this.#network.processGone(node.process);
        this.#cluster.ended(node, isMachine);
      },
      onWarning: (message) => this.#record.note(`warning ${id} ${message}`),
    });
    node.disk.onCall = (call, name) => {
      if (call === 'sync') this.#syncs(node, name);
      if (call === 'remove' && name.startsWith('files/')) this.#record.count('a file was removed');
    };
    this.#cluster.nodes.push(node);
    for (let group = 0; group <= partitions; group += 1) {
      this.#cluster.place(group as GroupId, id, node);
    }
  }

  /** The initial members of the groups, and the nodes of the partitions' first replicas. */
  #bootstrapOf(id: number): Bootstrap {
    const { initialMembers, nodes, machines, replicaCount } = this.#settings;
    const all = Array.from({ length: nodes }, (_, at) => at + 1);
    if (this.#meshes !== undefined) {
      if (id > initialMembers) return { replica: id, initialMembers: [], replicaCount };
      const first = bootstrapAll(id, all.slice(0, initialMembers)).initialMembers;
      const housed = first.map((each) => ({ ...each, machine: machines[each.id - 1] }));
      return { replica: id, initialMembers: housed, replicaCount };
    }
    return {
      ...bootstrapAll(id, all),
      // All nodes have the map; the partitions start on some.
      replicasOf: (group) => (group === 0 ? all : all.slice(0, initialMembers)),
    };
  }

  #syncs(node: ClusterNode, name: string): void {
    const armed = this.#armed.get(node);
    if (armed === undefined || !node.alive) return;
    const bytes = node.disk.unsyncedBytes(name);
    // A new segment has only zeros, which cannot be lost.
    if (bytes <= armed.above || bytes >= segmentBytes) return;
    this.#armed.delete(node);
    this.#record.count('crash before a sync');
    this.#after(0, () => this.crash(node, 'power', armed.downMs));
  }

  #makeDisk(random: Prng): SimDisk {
    return new SimDisk({
      schedule: (delayMs, run) => void this.#scheduler.after(delayMs * 1000, run),
      random: random.fork('disk'),
      delays: { writeMs: [0.01, 0.1], syncMs: [0.05, this.#settings.base.syncMsMax] },
    });
  }

  #running(node: ClusterNode): void {
    this.#record.note(`running ${node.id}`);
    this.#cluster.running(node);
    this.#taps.poll(node);
    this.#gateways.open(node);
  }

  /** Begins a life as soon as the disk allows it. */
  boot(node: ClusterNode): void {
    if (node.alive || this.#off.has(node) || this.#isOver(node)) return;
    this.#record.note(`boot ${node.id}`);
    node.boot().catch((error: unknown) => {
      const name = error instanceof Error ? error.name : '';
      if (name !== 'DiskError') {
        this.#record.bug(error);
        return;
      }
      this.#record.note(`boot failed ${node.id} ${String(error)}`);
      node.crash(false);
      this.#after(300, () => this.boot(node));
    });
  }

  /**
   * Pauses a node. Afterwards the gateway receives its messages before its timers run, as in
   * Node.js.
   */
  pause(node: ClusterNode, forMs: number): void {
    node.pause(forMs);
    this.#gateways.pause(node, forMs + 1);
  }

  #jumpWall(node: ClusterNode): void {
    const byMs = this.#random.between(1, this.#random.pick([2_000, 3_600_000]));
    node.skew.wallOriginMs += this.#random.chance(1, 2) ? -byMs : byMs;
    this.#jumped.add(node);
    this.#record.fault('wall clock jumped');
  }

  /** With meshes between the nodes; undefined: without. */
  get #meshes(): MeshCluster | undefined {
    return this.#cluster instanceof MeshCluster ? this.#cluster : undefined;
  }

  #after(delayMs: number, run: () => void): void {
    this.#scheduler.after(delayMs * 1000, run);
  }
}
