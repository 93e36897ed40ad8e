/**
 * The nodes of a simulated cluster, with their peer transports and the code that places replicas.
 */

import type { GroupId, NodeId, PartitionId } from '../../src/base/ids.ts';
import type { ClusterMap } from '../../src/core/cluster/cluster-map.ts';
import type { ClusterView } from '../../src/core/cluster/cluster-view.ts';
import { stayingOf } from '../../src/core/cluster/placement-table.ts';
import { isJoint } from '../../src/core/raft/configuration.ts';
import { DroppedSpaces } from '../../src/node/calls/router/dropped-spaces.ts';
import type { EventSources } from '../../src/node/network/event-sources/event-sources.ts';
import type { Partitions } from '../../src/node/network/leader-access.ts';
import { PeerTransport } from '../../src/node/network/peer-transport.ts';
import { Allocator } from '../../src/node/placement/allocator.ts';
import { LayoutDriver } from '../../src/node/placement/layout-driver.ts';
import { LoadWatch } from '../../src/node/placement/load-watch.ts';
import { Reconciler } from '../../src/node/placement/reconciler.ts';
import { ReplicaLocations } from '../../src/node/placement/replica-locations.ts';
import { transferLeaderships } from '../../src/node/placement/transfer-leaderships.ts';
import type { Peers } from '../../src/node/replicas/ports/peers.ts';
import type { GroupPlacement, MapCommand } from '../../src/schema/gen/map.ts';
import { Cluster, type ClusterParts } from '../partition/cluster.ts';
import type { ClusterNode } from '../partition/cluster-node.ts';
import { SimLinks } from './sim-links.ts';

/** Ids of observers that only ask for leaders. They are above those of gateways. */
const observerIds = 1_000_000;
/** Milliseconds until a node starts placing replicas if it does not have the map yet. */
const pollMs = 20;

/** Milliseconds for which a broken link can delay calls. */
const linkAwayMs = 1_000;

/** What belongs to one run of a node's process. */
interface Life {
  readonly mesh: PeerTransport;
  readonly locations: ReplicaLocations;
  /** Functions that stop placing replicas. */
  readonly ends: (() => void)[];
  watch?: LoadWatch;
}

/** See the top of the file. */
export class MeshCluster extends Cluster {
  readonly #parts: ClusterParts;
  readonly #links: SimLinks;
  readonly #replaceAfterMs: number;
  readonly #machines: readonly string[];
  readonly #lives = new Map<ClusterNode, Life>();
  /**
   * Nodes that know all others before they have a map: initial members, and nodes that have joined.
   */
  readonly #told = new Map<ClusterNode, readonly number[]>();
  /** Replicas that have voted: `group/replica`. */
  readonly #haveVoted = new Set<string>();
  #observers = 0;

  constructor(
    parts: ClusterParts & {
      readonly replaceAfterMs: number;
      readonly laneBytesMax: number;
      readonly machines: readonly string[];
    },
  ) {
    super(parts);
    this.#parts = parts;
    this.#replaceAfterMs = parts.replaceAfterMs;
    this.#machines = parts.machines;
    this.#links = new SimLinks({
      scheduler: parts.scheduler,
      random: parts.random.fork('links'),
      wires: parts.wires,
      laneBytesMax: parts.laneBytesMax,
      onFault: (name) => parts.record.fault(name, linkAwayMs),
      knows: (node, other) => this.#knows(node, other),
    });
  }

  /** The nodes whose addresses a node starts with. */
  tell(node: ClusterNode, others: readonly number[]): void {
    this.#told.set(node, others);
  }

  /** Whether a node is or was part of the cluster. */
  isTold(node: ClusterNode): boolean {
    return this.#told.has(node);
  }

  /** The machine that a node really runs on, whatever the map says. */
  machineOf(node: number): string {
    return this.#machines[node - 1] ?? String(node);
  }

  /** The peer transport of a process, once it is open. */
  meshOf(node: ClusterNode): PeerTransport | undefined {
    return this.#lives.get(node)?.mesh;
  }

  /** What a node has measured while it has led the map. */
  loadsAt(node: ClusterNode): LoadWatch['loads'] {
    return this.#lives.get(node)?.watch?.loads ?? 'unknown';
  }

  /** Transfers all leaderships of a node, and stops changing the map, as far as time allows. */
  async leave(node: ClusterNode): Promise<void> {
    const life = this.#lives.get(node);
    const { host } = node;
    if (life === undefined || host === undefined) return;
    this.left(node);
    life.mesh.tellLeaving();
    const { done, end } = transferLeaderships({
      clock: node.process.clock,
      host,
      standingOf: (group, replica) => {
        const to = life.locations.nodeOf(group, replica);
        if (to === undefined || !life.mesh.linked().has(to) || life.mesh.directory.isLeaving(to))
          return 'away';
        return host.isCaughtUp(group, replica) ? 'ready' : 'behind';
      },
      hasRoom: (group, replica) => life.mesh.roomAt(group, replica) === 'room',
      isNear: (group, replica) =>
        this.machineOf(life.locations.nodeOf(group, replica) ?? 0) === this.machineOf(node.id),
    });
    life.ends.push(end);
    await done;
    life.mesh.leave();
  }

  /** Stops all requests to the node's host, which is about to close its log. */
  left(node: ClusterNode): void {
    for (const end of this.#lives.get(node)?.ends.splice(0) ?? []) end();
  }

  /** Whether a node is isolated from the majority. */
  override hasLostQuorum(node: ClusterNode): boolean {
    return this.meshOf(node)?.hasLostQuorum() === true;
  }

  override viewOf(node: ClusterNode): ClusterView | undefined {
    return this.meshOf(node)?.directory;
  }

  override eventSourcesOf(node: ClusterNode): EventSources | undefined {
    return this.meshOf(node)?.eventSources();
  }

  override nodeOf(group: GroupId, replica: number): ClusterNode | undefined {
    for (const { locations } of this.#lives.values()) {
      const id = locations.nodeOf(group, replica);
      const node = this.nodes.find((each) => each.id === id);
      if (node !== undefined) return node;
    }
    return undefined;
  }

  override peersOf(from: () => ClusterNode): Peers {
    const mesh = (): PeerTransport | undefined => this.meshOf(from());
    return {
      send: (group, message) => {
        this.judge(group, message);
        this.meshOf(from())?.send(group, message);
      },
      flush: () => this.meshOf(from())?.flush(),
      sendSnapshot: async (group, message, chunks) => {
        this.judge(group, message);
        return this.meshOf(from())?.sendSnapshot(group, message, chunks) ?? 'lost';
      },
      readCopies: async (...request) => await mesh()?.readCopies(...request),
      sendLeader: (to, message) => this.meshOf(from())?.sendLeader(to, message),
      steppedDown: (partition, epoch) => this.meshOf(from())?.steppedDown(partition, epoch),
      roomChanged: (full) => mesh()?.roomChanged(full),
      tellQuotaUse: (partition, spaces) => mesh()?.tellQuotaUse(partition, spaces),
      hasFull: () => mesh()?.hasFull() === true,
      roomAt: (group, replica) => mesh()?.roomAt(group, replica) ?? 'away',
      mayLead: (group, replica) => mesh()?.mayLead(group, replica) === true,
    };
  }

  override partitionsFor(at: ClusterNode): Partitions {
    const mesh = this.meshOf(at);
    if (mesh === undefined) throw new Error('a gateway opens on a node that runs');
    const partitions = mesh.partitions();
    const { watch } = this.#parts;
    return {
      ...partitions,
      send: (to, from, message) => {
        watch.toLeader(to, from, message);
        partitions.send(to, from, message);
      },
      attach: (router) =>
        partitions.attach({
          id: router.id,
          finishesSteps: router.finishesSteps,
          leadership: (partition, epoch) => router.leadership(partition, epoch),
          linkBroken: (partition) => router.linkBroken(partition),
          deliver: (messages) => {
            for (const message of messages) watch.fromLeader(router.id, message);
            router.deliver(messages);
          },
        }),
    };
  }

  override running(node: ClusterNode): void {
    const { host } = node;
    if (host === undefined) return;
    const { clock } = node.process;
    const self = node.id as NodeId;
    const locations = new ReplicaLocations(host.map.cluster);
    const mesh = new PeerTransport({
      self,
      clock,
      nodeOf: (group, replica) => locations.nodeOf(group, replica),
      onWarning: (message) => this.#parts.record.say('invariant', message),
    });
    const life: Life = { mesh, locations, ends: [] };
    this.#lives.set(node, life);
    const links = this.#links.open(node, {
      connected: (peer) => mesh.connected(peer),
      broken: (peer) => {
        this.#countLoss(node, locations, peer);
        mesh.broken(peer);
      },
      frame: (peer, lane, bytes) => mesh.frame(peer, lane, bytes),
      snapshot: (peer, header, chunks) => mesh.snapshot(peer, header, chunks),
    });
    mesh.open(host, links);
    mesh.advertise(node.address);
    this.#observers += 1;
    host.dispatcher.attach({
      id: observerIds + this.#observers,
      deliver: () => undefined,
      leadership: (partition, epoch) => {
        if ((this.epochs.get(partition) ?? 0) >= epoch) return;
        this.epochs.set(partition, epoch);
        this.onEpoch(partition, epoch);
      },
    });
    this.#begin(node, life);
  }

  override ended(node: ClusterNode, isMachine = true): void {
    this.#lives.delete(node);
    this.#links.ended(node, isMachine);
  }

  override breakLinks(at: ClusterNode, node: ClusterNode, againUs: number): void {
    if (this.leaderOfAny(node)) this.#parts.record.count('a link to a living leader broke');
    this.#links.break(at, node, againUs);
  }

  override verify(): void {
    super.verify();
    const map = this.#newestMap();
    if (map === undefined) return;
    for (const placement of map.placements()) {
      this.#verifyVotes(placement);
      this.#verifyMachines(placement);
    }
  }

  /**
   * Checks that a machine has at most one vote in a group, in each half of a change. Only the sole
   * replica of a group votes together with its successor, which must be able to take over.
   */
  #verifyMachines(placement: GroupPlacement): void {
    const { group } = placement;
    const configuration = this.leaderOf(group)?.host?.replicaOf(group)?.configuration;
    if (this.#machines.length === 0 || configuration === undefined) return;
    const machinesOf = (replicas: readonly number[]): readonly string[] =>
      replicas
        .flatMap((replica) => this.nodeOf(group, replica) ?? [])
        .map(({ id }) => this.machineOf(id));
    const { voters, outgoing } = configuration;
    const [coming] = machinesOf(voters.filter((replica) => !outgoing.includes(replica)));
    if (coming !== undefined && machinesOf(outgoing).includes(coming))
      this.#parts.record.count('a replica moved within its machine');
    if (stayingOf(placement).length === 1) return;
    for (const half of [voters, outgoing].map(machinesOf))
      if (new Set(half).size < half.length)
        this.#parts.record.say(
          'placement',
          `group ${group} has two voters on one machine: ${half.join(', ')}`,
        );
  }

  /**
   * Checks that no replica stops voting before its replacement votes. Both must happen in one joint
   * change.
   */
  #verifyVotes({ group, replicas }: GroupPlacement): void {
    const leader = this.leaderOf(group)?.host?.replicaOf(group);
    if (leader === undefined || isJoint(leader.configuration)) return;
    // An isolated leader does not know the changes of its successor, which may have crashed since.
    const terms = this.nodes.map(({ host }) => host?.replicaOf(group)?.term ?? 0);
    if (terms.some((term) => term > leader.term)) return;
    const { voters } = leader.configuration;
    for (const voter of voters) this.#haveVoted.add(`${group}/${voter}`);
    // In group 0, a replica may vote, follow for a while, and be lost before it votes again. In any
    // group, one may leave without a replacement, and then be replaced because others are gone.
    const hasNewcomer = replicas.some(({ role }) => role === 'joining');
    for (const { role, replica } of replicas)
      if (role === 'learner' || (role === 'leaving' && !hasNewcomer))
        this.#haveVoted.delete(`${group}/${replica}`);
    const comes = replicas.find(
      ({ role, replica }) => role === 'joining' && !voters.includes(replica),
    );
    // If two replicas leave, one may have voted only until the other left, and then still votes.
    const leaving = replicas.filter(({ role }) => role === 'leaving').map(({ replica }) => replica);
    if (comes === undefined || leaving.some((replica) => voters.includes(replica))) return;
    const left = leaving.find((replica) => this.#haveVoted.has(`${group}/${replica}`));
    if (left === undefined) return;
    const message = `group ${group}: replica ${left} no longer votes, but ${comes.replica} does not vote yet`;
    this.#parts.record.say('placement', message);
  }

  /**
   * The nodes of each group's voters: according to the leader, in both halves of a change, and
   * according to the map. Empty without a leader.
   */
  everyMajority(): readonly (readonly (ClusterNode | undefined)[])[] {
    const placements = this.#newestMap()?.placements() ?? [];
    return placements.flatMap((placement) => {
      const { group } = placement;
      const configuration = this.leaderOf(group)?.host?.replicaOf(group)?.configuration;
      const { voters = [], outgoing = [] } = configuration ?? {};
      const wanted = stayingOf(placement).map(({ replica }) => replica);
      const halves = outgoing.length === 0 ? [voters, wanted] : [voters, outgoing, wanted];
      return halves.map((half) => half.map((replica) => this.nodeOf(group, replica)));
    });
  }

  #newestMap(): ClusterMap | undefined {
    let newest: ClusterMap | undefined;
    for (const { host } of this.nodes) {
      const map = host?.map.cluster;
      if (map?.bootstrapped === true && map.appliedIndex > (newest?.appliedIndex ?? 0))
        newest = map;
    }
    return newest;
  }

  /** Starts its reconciler and allocator once it has the map. */
  #begin(node: ClusterNode, life: Life): void {
    const { host } = node;
    const { record } = this.#parts;
    const { clock } = node.process;
    if (host === undefined || this.#lives.get(node) !== life) return;
    if (!host.starter.hasPartitions) {
      clock.after(pollMs, () => this.#begin(node, life));
      return;
    }
    const { mesh } = life;
    this.#observers += 1;
    new DroppedSpaces({
      id: observerIds + this.#observers,
      partitions: mesh.partitions(),
      map: host.map,
      clock,
    });
    const change: typeof mesh.change = (command, answer) => {
      mesh.change(command, (outcome) => {
        if (outcome.kind !== 'rejected') this.#countPlaced(command);
        answer(outcome);
      });
    };
    const self = node.id as NodeId;
    const reconciler = new Reconciler({
      self,
      clock,
      host,
      change,
      onMade: (partition, replica) => {
        record.note(`made ${partition}/${replica} at ${node.id}`);
        record.count('a replica was added');
        const placed = host.map.cluster.placement(partition)?.replicas;
        if (placed?.find((place) => place.replica === replica)?.role === 'voter')
          record.count('a replica has missed a split');
      },
      onBuried: (partition, replica) => {
        record.note(`buried ${partition}/${replica} at ${node.id}`);
        record.count('a replica was removed from its node');
        this.buried(partition, replica);
      },
    });
    const driver = new LayoutDriver({ clock, host, change, directory: mesh.directory });
    const watch = new LoadWatch({
      clock,
      cluster: host.map.cluster,
      isOn: () => host.map.epoch() !== undefined,
      reachable: () => mesh.reachable(),
      statusOf: (asked, answer) => mesh.statusOf(asked, answer),
      onRound: () => undefined,
    });
    life.watch = watch;
    const allocator = new Allocator({
      self,
      watch,
      clock,
      cluster: host.map.cluster,
      epoch: () => host.map.epoch(),
      linked: () => mesh.linked(),
      leaders: () => mesh.directory.leaders(),
      hasLastingRoom: (node) => mesh.directory.hasLastingRoom(node),
      askRoom: (waitMs, answer) => mesh.askRoom(waitMs, answer),
      onNoRoom: (message) => record.note(message),
      // Nodes learn this from each other's alarms.
      slowDisks: () => {
        const slow = this.nodes.filter(({ disk }) => disk.faults.slowSync > 0);
        return new Set(slow.map(({ id }) => id as NodeId));
      },
      handOver: (move) => {
        record.count('a leadership was balanced');
        mesh.handOver(move);
      },
      change,
      replaceAfterMs: this.#replaceAfterMs,
      onPlanned: (message) => record.note(message),
    });
    life.ends.push(
      () => reconciler.close(),
      () => allocator.close(),
      () => driver.close(),
      () => watch.close(),
    );
  }

  #countPlaced(command: MapCommand): void {
    const { record } = this.#parts;
    const { kind } = command;
    if (kind === 'end-change' && !command.split) record.count('a partition has rejected a split');
    if (kind === 'begin-move' || kind === 'begin-pair') record.count('a move began');
    if (kind === 'placed') record.count('a move was reported');
  }

  #countLoss(node: ClusterNode, locations: ReplicaLocations, peer: NodeId): void {
    for (const partition of node.partitionsHere()) {
      const lead = node.host?.replicaOf(partition)?.lead ?? 0;
      if (locations.nodeOf(partition as PartitionId, lead) === peer)
        this.#parts.record.count('a broken link cost a node its leader');
    }
  }

  #knows(node: ClusterNode, other: ClusterNode): boolean {
    const map = node.host?.map.cluster;
    if (map?.bootstrapped !== true) return this.#told.get(node)?.includes(other.id) === true;
    const record = map.node(other.id as NodeId);
    if (record !== undefined) return record.state !== 'removed';
    // Every node of the cluster that wants a link gets one.
    const its = other.host?.map.cluster.node(node.id as NodeId);
    return its !== undefined && its.state !== 'removed';
  }
}
