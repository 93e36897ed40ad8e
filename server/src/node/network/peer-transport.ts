import type { ProblemError } from '@tuplet/proto';
import { assert, type BugListener, present, rethrow, unreachable } from '../../base/assert.ts';
import type { Cancel, Clock } from '../../base/environment.ts';
import type { GroupId, NodeId, PartitionId, RouterId, Term } from '../../base/ids.ts';
import { hasLostQuorum } from '../../core/cluster/nodes.ts';
import { mapGroup, votersOf } from '../../core/cluster/placement-table.ts';
import type { LeaderMove } from '../../core/cluster/plan-leaders.ts';
import type { RoomReports } from '../../core/cluster/room-for-replicas.ts';
import type { Message } from '../../core/raft/message.ts';
import { type Failure, invalid } from '../../schema/failure.ts';
import {
  type Announcement,
  type BetweenLeaders,
  type CoordinationItem,
  type Copy,
  type CopyKey,
  type FromLeader,
  type Full,
  type LossAccepted,
  type NodeHealth,
  type NodeStatus,
  type PlanSplit,
  type SpaceUse,
  type SplitPlanned,
  type ToLeader,
  writeRpcRequest,
  writeToLeader,
} from '../../schema/gen/coordination.ts';
import { writeMapCommand } from '../../schema/gen/map.ts';
import { levelProblem } from '../../schema/levels.ts';
import type { PartitionHost } from '../replicas/partition-host.ts';
import type { Peers } from '../replicas/ports/peers.ts';
import { BatchWriter, readBatch } from './codecs/batch.ts';
import { readCoordinationItems } from './codecs/coordination-batch.ts';
import type { Envelope } from './codecs/envelope.ts';
import { PayloadMemory } from './codecs/payload-memory.ts';
import { raftBatch } from './codecs/raft-codec.ts';
import { Lane } from './connections/lane.ts';
import type { PeerLinks } from './connections/peer-links.ts';
import { ClusterEventSources } from './event-sources/cluster-event-sources.ts';
import type { EventSources } from './event-sources/event-sources.ts';
import { FrameBatcher, type OutboxLinks } from './frame-batcher.ts';
import type { Partitions } from './leader-access.ts';
import { PeerDirectory } from './peer-directory.ts';
import { GroupReads, stateAt } from './requests/group-reads.ts';
import {
  type AnsweringHost,
  noDetails,
  type PeerHandlersOptions,
  peerHandlers,
  type StatusDetails,
} from './requests/handlers.ts';
import { MapClient } from './requests/map-client.ts';
import { type AnswerTo, PeerRpc } from './requests/peer-rpc.ts';
import { snapshotCluster } from './requests/snapshot-cluster.ts';
import { framedChunks, readChunks } from './snapshot-stream.ts';

/**
 * When the coordination lane is this full, routers slow down. This is above the share for large
 * results, but before any answer is rejected.
 */
const laneReadyShare = 1 / 8;

/** Functions of the node's host that the peer transport uses. */
export type PeerTransportHost = AnsweringHost &
  Pick<
    PartitionHost,
    'dispatcher' | 'receiveRaft' | 'receiveSnapshot' | 'receiveQuotaUse' | 'nodeFound' | 'nodeLost'
  >;

/** Functions of the links that the peer transport uses. */
export type PeerTransportLinks = OutboxLinks & Pick<PeerLinks, 'sendSnapshot'>;

interface PeerTransportOptions {
  readonly self: NodeId;
  readonly clock: Clock;
  /** The node of a replica. If it is undefined, messages to the replica are dropped. */
  readonly nodeOf: (group: GroupId, replica: number) => NodeId | undefined;
  /** Called with warnings for the operator's log. */
  readonly onWarning: (message: string) => void;
  /** Called for a message that cannot be encoded or decoded. Default: `rethrow`. */
  readonly onBug?: BugListener;
  /** Called when another node announces its shutdown. */
  readonly onLeaving?: (node: NodeId) => void;
  /** The resources and alarms of this node, for operators. Undefined: unknown. */
  readonly health?: () => NodeHealth;
  /** The load of the spaces and the waiting calls, as far as this node knows them. */
  readonly load?: PeerHandlersOptions['load'];
}

type RouterPort = Parameters<Partitions['attach']>[0];

/** A node with a link to this one, from its start until it breaks. */
interface Peer {
  /** Its routers, which are attached to this node's host. */
  readonly routers: Map<RouterId, Cancel>;
}

/** What the peer transport has after it was opened. */
interface OpenedTransport {
  readonly host: PeerTransportHost;
  readonly links: PeerTransportLinks | undefined;
  readonly outbox: FrameBatcher | undefined;
  readonly rpc: PeerRpc;
  readonly reads: GroupReads;
  readonly reader: ClusterEventSources;
  readonly map: MapClient;
}

/**
 * Connects the nodes of a cluster: sends each message to the right node, and handles those that
 * arrive. It carries the messages of replicas, routers and leaders over the links, and gives this
 * node's routers access to all partitions, wherever their leaders are.
 */
export class PeerTransport implements Peers {
  readonly #options: PeerTransportOptions;
  readonly #peers = new Map<NodeId, Peer>();
  /** Routers of this node. */
  readonly #routers = new Map<RouterId, RouterPort>();
  readonly #payloads = new PayloadMemory();
  /** What the other nodes know about this one. */
  #own: Announcement = {
    kind: 'announcement',
    routers: [],
    leads: [],
    isLeaving: false,
    full: undefined,
    clientAddress: '',
  };
  /** What the nodes have announced. */
  readonly directory: PeerDirectory;
  /** Number of messages from local routers to leaders: here, and on other nodes. */
  readonly sent = { here: 0, elsewhere: 0 };
  #parts: OpenedTransport | undefined;

  constructor(options: PeerTransportOptions) {
    this.#options = options;
    this.directory = new PeerDirectory(options);
  }

  /**
   * Call this once, after the host has started and before the links connect. `links` is undefined on
   * a single node.
   */
  open(host: PeerTransportHost, links: PeerTransportLinks | undefined): void {
    assert(this.#parts === undefined, 'a peer transport must be opened only once');
    const { self, clock, nodeOf, health, load } = this.#options;
    const { directory, invoke } = this;
    directory.map = host.map.cluster;
    const leaderOf = (group: GroupId): NodeId | undefined => directory.leaderOf(group)?.node;
    const isLinked = (node: NodeId): boolean => this.#peers.has(node);
    const reader = new ClusterEventSources({ self, clock, host, invoke, leaderOf, isLinked });
    const canLead = (group: GroupId, replica: number): boolean => {
      const node = nodeOf(group, replica) ?? self;
      return !directory.isLeaving(node) && directory.fullOf(node) === undefined;
    };
    const reads = new GroupReads(clock, host);
    const answers = peerHandlers({
      clock,
      host,
      keepsUp: (partition) => reader.ages.keepsUp(partition),
      reads,
      canLead,
      health,
      load,
      reachable: () => this.reachable(),
      askRoom: (waitMs, answer) => this.askRoom(waitMs, answer),
    });
    const say = (to: NodeId, item: CoordinationItem): void => this.#say(to, item);
    const rpc = new PeerRpc({ self, clock, answers, isLinked, say });
    const map = new MapClient({ clock, map: host.map, leader: () => leaderOf(mapGroup), invoke });
    this.#parts = { host, links: undefined, outbox: undefined, rpc, reads, reader, map };
    if (links !== undefined) this.link(links);
    const epoch = host.map.epoch();
    if (epoch !== undefined) this.#leads(mapGroup, epoch);
    host.map.onServing((begun) => this.#leads(mapGroup, begun));
  }

  /** Gives a transport that was opened without links its links, before they connect. */
  link(links: PeerTransportLinks): void {
    const { self, clock } = this.#options;
    const { cluster } = this.#open.host.map;
    const outbox = new FrameBatcher({
      self,
      clock,
      links,
      level: () => cluster.level,
      onInvalid: (to, envelope, error) => this.#failCall(self, to, envelope, error),
    });
    this.#parts = { ...this.#open, links, outbox };
  }

  /** Stops sending changes of the cluster map. */
  leave(): void {
    this.#parts?.map.leave();
  }

  /** Ends the requests to other nodes. */
  close(): void {
    this.leave();
    this.#parts?.reader.ages.close();
    this.#parts?.rpc.close();
    this.#parts?.reads.close();
  }

  // What other parts of this node use.

  /** The partitions that this node's routers can reach, which is all of them. */
  partitions(): Partitions {
    const { directory } = this;
    const { host, map } = this.#open;
    return {
      map: host.map.cluster,
      onMapChange: (run) => host.map.onChange(run),
      checkMap: (run) => map.poll(run),
      epochOf: (partition) => directory.leaderOf(partition)?.epoch,
      ready: this.#isReady.bind(this),
      send: this.#sendToLeader.bind(this),
      attach: this.#attach.bind(this),
    };
  }

  /** The event logs of all partitions, from local or remote replicas. */
  eventSources(): EventSources {
    return this.#open.reader.eventSources();
  }

  /** Changes the cluster map, through its leader. */
  get change(): MapClient['change'] {
    const { host, map } = this.#open;
    return (command, answer) => {
      const message = levelProblem(writeMapCommand, command, host.map.cluster.level);
      if (message === undefined) map.change(command, answer);
      else answer({ kind: 'rejected', problem: { reason: 'NEEDS_UPGRADE', field: '', message } });
    };
  }

  /** The nodes with a link to this one. */
  linked(): ReadonlySet<NodeId> {
    return new Set(this.#peers.keys());
  }

  /** This node and those with a link to it. */
  reachable(): ReadonlySet<NodeId> {
    return new Set([...this.#peers.keys(), this.#options.self]);
  }

  /** Whether this node has lost quorum. */
  hasLostQuorum(): boolean {
    const cluster = this.#parts?.host.map.cluster;
    const voters = votersOf(cluster?.placement(mapGroup));
    return hasLostQuorum(cluster?.nodes() ?? [], voters, this.reachable());
  }

  /** Asks a node for its status. Undefined: the node did not answer. */
  statusOf(
    node: NodeId,
    answer: (status: NodeStatus | undefined) => void,
    details: StatusDetails = noDetails,
    timeoutMs?: number,
  ): void {
    const { rpc } = this.#open;
    const heard: AnswerTo<'read-status'> = (found) => answer(found?.status);
    rpc.invoke(node, { kind: 'read-status', ...details }, heard, timeoutMs);
  }

  /** Asks all reachable nodes for their room. Answers once, within `waitMs`. */
  askRoom(waitMs: number, answer: (reports: RoomReports) => void): void {
    const nodes = this.reachable();
    const reports = new Map<NodeId, NodeStatus | undefined>();
    for (const node of nodes) {
      const heard = (status: NodeStatus | undefined): void => {
        reports.set(node, status);
        if (reports.size === nodes.size) answer(reports);
      };
      this.statusOf(node, heard, noDetails, waitMs);
    }
  }

  /**
   * Asks the leader of a group to hand over to another replica. It does so only if that replica has
   * caught up and its node is neither shutting down nor full.
   */
  handOver({ group, from, to }: LeaderMove): void {
    const request = { kind: 'transfer-leadership', group, to } as const;
    this.#open.rpc.invoke(from, request, () => undefined);
  }

  /** Resets a partition's count of lost tuples, or skips the entry that has stopped it. */
  async acceptLoss(partition: PartitionId, skips: boolean): Promise<LossAccepted | Failure> {
    const { host, rpc } = this.#open;
    const request = { kind: 'accept-loss', partition, skips } as const;
    const problem = levelProblem(writeRpcRequest, request, host.map.cluster.level);
    if (problem !== undefined) return invalid('NEEDS_UPGRADE', '', problem);
    const leader = this.directory.leaderOf(partition)?.node;
    // The Raft leader of a stopped partition does not announce itself.
    for (const node of leader === undefined ? this.reachable() : [leader]) {
      const answer = await new Promise<LossAccepted | undefined>((resolve) =>
        rpc.invoke<'accept-loss'>(node, request, resolve),
      );
      if (answer !== undefined) return answer;
    }
    // The entry may be in the log already, and commit later.
    const fix = skips ? '' : ', recover it if it has the alarm PARTITION_STOPPED';
    const message = `partition ${partition} has not confirmed: start all its nodes${fix}, and try again`;
    return { reason: 'OUTCOME_UNKNOWN', message };
  }

  /** Asks the leader of a partition where it should split. Resolves with undefined if none answers. */
  planSplit(plan: Omit<PlanSplit, 'kind'>): Promise<SplitPlanned | undefined> {
    const leader = this.directory.leaderOf(plan.partition)?.node ?? this.#options.self;
    const request = { kind: 'plan-split', ...plan } as const;
    return new Promise((resolve) => this.#open.rpc.invoke<'plan-split'>(leader, request, resolve));
  }

  /** Takes a snapshot of all partitions at one instant. */
  snapshotCluster(): ReturnType<typeof snapshotCluster> {
    const { self, clock } = this.#options;
    const { host } = this.#open;
    return snapshotCluster({
      self,
      clock,
      map: host.map.cluster,
      reachable: () => this.reachable(),
      isLeaving: () => this.directory.isLeaving(self),
      invoke: this.invoke,
    });
  }

  /** Like `PartitionHost.stateOf`. If another node has the group, its chunks pass through this one. */
  async stateOf(group: GroupId, snapshot = 0): ReturnType<PartitionHost['stateOf']> {
    const own = await this.#open.host.stateOf(group, snapshot);
    const request = { kind: 'read-group-part', group, snapshot, read: 0 } as const;
    if (own !== 'not-led') return own;
    return await stateAt(this.invoke, [...this.linked()], request);
  }

  /** Sends a request to a node, which can be this one. */
  readonly invoke: PeerRpc['invoke'] = (...request) => this.#open.rpc.invoke(...request);

  /** Announces the address at which clients reach this node, as `host:port`. */
  advertise(clientAddress: string): void {
    this.#announce({ clientAddress });
  }

  /** Tells the other nodes that this one is shutting down, so that they do not make it a leader. */
  tellLeaving(): void {
    this.#announce({ isLeaving: true });
  }

  // What the host uses, see `Peers`.

  send(group: GroupId, message: Message): void {
    const to = this.#options.nodeOf(group, message.to);
    if (to !== undefined) this.#parts?.outbox?.raft(to, group, message);
  }

  flush(): void {
    this.#parts?.outbox?.flush();
  }

  async sendSnapshot(
    group: GroupId,
    message: Message,
    chunks: AsyncIterable<Uint8Array>,
  ): Promise<'lost' | undefined> {
    const to = this.#options.nodeOf(group, message.to);
    const links = this.#parts?.links;
    if (to === undefined || links === undefined) return 'lost';
    const header = new BatchWriter(raftBatch, this.#options.self, to);
    header.add({ group, message });
    const end = await links.sendSnapshot(to, header.finish(), framedChunks(chunks));
    // The receiver may still reject a snapshot that has arrived, so the host must wait for its
    // answer.
    return end === 'arrived' ? undefined : 'lost';
  }

  async readCopies(
    partition: PartitionId,
    replica: number,
    keys: readonly CopyKey[],
  ): Promise<readonly Copy[] | undefined> {
    const to = this.#options.nodeOf(partition, replica);
    const parts = this.#parts;
    const request = { kind: 'read-copies', partition, keys } as const;
    if (to === undefined || parts === undefined) return undefined;
    if (levelProblem(writeRpcRequest, request, parts.host.map.cluster.level)) return undefined;
    return await new Promise((resolve) =>
      parts.rpc.invoke<'read-copies'>(to, request, (found) => resolve(found?.copies)),
    );
  }

  sendLeader(to: PartitionId, message: BetweenLeaders): void {
    const leader = this.directory.leaderOf(to);
    if (leader === undefined || leader.node === this.#options.self) return;
    this.#say(leader.node, { kind: 'between-leaders', partition: to, message });
  }

  steppedDown(partition: PartitionId, epoch: Term): void {
    const leads = this.#own.leads.filter(
      (each) => each.group !== partition || each.epoch !== epoch,
    );
    if (leads.length < this.#own.leads.length) this.#announce({ leads });
  }

  roomChanged(full: Full | undefined): void {
    this.#announce({ full });
  }

  tellQuotaUse(partition: PartitionId, spaces: readonly SpaceUse[]): void {
    for (const peer of this.#peers.keys())
      this.#say(peer, { kind: 'quota-use', partition, spaces });
  }

  hasFull(): boolean {
    return this.directory.hasFull;
  }

  roomAt(group: GroupId, replica: number): 'room' | Full | 'away' {
    const node = this.#options.nodeOf(group, replica);
    if (node === undefined || !this.#peers.has(node)) return 'away';
    return this.directory.fullOf(node) ?? 'room';
  }

  mayLead(group: GroupId, replica: number): boolean {
    const node = this.#options.nodeOf(group, replica);
    if (node === undefined || !this.#peers.has(node)) return false;
    return !this.directory.isLeaving(node) && this.directory.hasLastingRoom(node);
  }

  // Events from the links.

  connected(peer: NodeId): void {
    this.#peers.set(peer, { routers: new Map() });
    this.#say(peer, this.#own);
    this.#open.host.nodeFound();
  }

  broken(peer: NodeId): void {
    for (const detach of this.#peers.get(peer)?.routers.values() ?? []) detach();
    this.#peers.delete(peer);
    const { nodeOf } = this.#options;
    const { host, outbox, rpc } = this.#open;
    outbox?.drop(peer);
    for (const group of this.directory.lost(peer))
      if (group !== mapGroup)
        for (const router of this.#routers.values()) router.linkBroken(group as PartitionId);
    host.nodeLost((group, replica) => nodeOf(group, replica) === peer);
    rpc.broken(peer);
  }

  /** Handles a frame. Throws DecodeError if it is malformed, unless only the contents of a call are. */
  frame(peer: NodeId, lane: Lane, bytes: Uint8Array): void {
    if (lane !== Lane.coordination) {
      for (const { group, message } of readBatch(raftBatch, bytes, this.#payloads).items)
        if (this.#comesFrom(peer, group, message)) this.#open.host.receiveRaft(group, message);
      return;
    }
    const answers = new Map<RouterId, FromLeader[]>();
    for (const item of readCoordinationItems(bytes, this.#payloads)) {
      if (item.kind === 'invalid')
        this.#failCall(peer, this.#options.self, item.envelope, item.error);
      else if (item.kind !== 'from-leader') this.#receive(peer, item);
      else {
        const messages = answers.get(item.router) ?? [];
        messages.push(item.message);
        answers.set(item.router, messages);
      }
    }
    for (const [router, messages] of answers) this.#routers.get(router)?.deliver(messages);
  }

  async snapshot(
    peer: NodeId,
    header: Uint8Array,
    pieces: AsyncIterable<Uint8Array>,
  ): Promise<void> {
    const [item] = readBatch(raftBatch, header, this.#payloads).items;
    if (item !== undefined && this.#comesFrom(peer, item.group, item.message))
      await this.#open.host.receiveSnapshot(item.group, item.message, readChunks(pieces));
  }

  #receive(peer: NodeId, item: Exclude<CoordinationItem, { kind: 'from-leader' }>): void {
    const { host, outbox, rpc } = this.#open;
    const link = this.#peers.get(peer);
    switch (item.kind) {
      case 'to-leader':
        // The calls of a router that is gone have ended.
        if (link?.routers.has(item.router) !== true) return;
        if (item.message.kind === 'withdraw') outbox?.withdrawn(peer, item);
        host.dispatcher.send(item.partition, item.router, item.message);
        return;
      case 'between-leaders':
        host.dispatcher.receiveLeader(item.partition, item.message);
        return;
      case 'announcement':
        if (link !== undefined) this.#announced(peer, link, item);
        return;
      case 'quota-use':
        host.receiveQuotaUse(item.partition, item.spaces);
        return;
      case 'rpc-call':
        rpc.asked(item, (reply) => {
          // After a restart, the node may use the number for another request.
          if (this.#peers.get(peer) === link) this.#say(peer, reply);
        });
        return;
      case 'reply':
        rpc.replied(peer, item);
        return;
      default:
        unreachable(item);
    }
  }

  /**
   * Ends the call of a request or an answer that cannot get from one node to another. Closing the link
   * would not help: the caller would send the same message over the next one.
   */
  #failCall(from: NodeId, to: NodeId, envelope: Envelope, error: ProblemError): void {
    const { self, onBug = rethrow } = this.#options;
    const isCallersFault =
      envelope.kind === 'to-leader' && error.problem.reason === 'REQUEST_TOO_LARGE';
    if (!isCallersFault) onBug(`dropped an invalid message from node ${from} to node ${to}`, error);
    const isRequest = envelope.kind === 'to-leader' || envelope.kind === 'rpc-call';
    const [caller, callee] = isRequest ? [from, to] : [to, from];
    const reject = (
      router: RouterId,
      call: Pick<FromLeader, 'call' | 'partition' | 'epoch'>,
    ): void => {
      const reason = isCallersFault ? 'REQUEST_TOO_LARGE' : 'INTERNAL';
      const message = { ...call, kind: 'rejected', reason, message: error.message } as const;
      if (caller === self) this.#routers.get(router)?.deliver([message]);
      else this.#say(caller, { kind: 'from-leader', router, message });
    };
    switch (envelope.kind) {
      case 'to-leader': {
        const { router, partition, message } = envelope;
        const epoch = this.directory.leaderOf(partition)?.epoch;
        // Without a known leader, the router resends the call, and it fails then.
        if (epoch !== undefined) reject(router, { call: message.call, partition, epoch });
        return;
      }
      case 'from-leader':
        reject(envelope.router, envelope.message);
        return;
      case 'rpc-call':
      case 'reply': {
        const reply = {
          kind: 'reply',
          call: envelope.call,
          answer: { kind: 'no-answer' },
        } as const;
        if (caller === self) this.#open.rpc.replied(callee, reply);
        else this.#say(caller, reply);
        return;
      }
      default: // The other messages belong to no call, and can get lost.
    }
  }

  // What the nodes announce to each other.

  #announced(peer: NodeId, { routers }: Peer, now: Announcement): void {
    for (const [id, detach] of routers) {
      if (now.routers.includes(id)) continue;
      detach();
      routers.delete(id);
    }
    for (const id of now.routers)
      if (!routers.has(id)) routers.set(id, this.#attachRemote(peer, id));
    if (now.isLeaving && !this.directory.isLeaving(peer)) this.#options.onLeaving?.(peer);
    this.#heard(peer, now);
  }

  /** Stores an announcement, and tells this node's routers and leaders about new leaders. */
  #heard(node: NodeId, announcement: Announcement): void {
    for (const { group, epoch } of this.directory.announced(node, announcement)) {
      if (group === mapGroup) continue;
      for (const router of this.#routers.values()) router.leadership(group as PartitionId, epoch);
      this.#parts?.host.dispatcher.resendTo(group as PartitionId);
    }
  }

  #announce(change: Partial<Announcement>): void {
    this.#own = { ...this.#own, ...change };
    for (const peer of this.#peers.keys()) this.#say(peer, this.#own);
    this.#heard(this.#options.self, this.#own);
  }

  #leads(group: GroupId, epoch: Term): void {
    // The host tells each attached router.
    if (this.#own.leads.some((each) => each.group === group && each.epoch >= epoch)) return;
    const others = this.#own.leads.filter((each) => each.group !== group);
    this.#announce({ leads: [...others, { group, epoch }] });
  }

  // Routers and leaders.

  /** Attaches a router of this node to the hosts of all nodes. */
  #attach(router: RouterPort): Cancel {
    const { host, reader } = this.#open;
    const { id } = router;
    reader.ages.begin();
    this.#routers.set(id, router);
    this.#announce({ routers: [...this.#routers.keys()] });
    const detach = host.dispatcher.attach({
      id,
      finishesSteps: router.finishesSteps,
      deliver: (messages) => router.deliver(messages),
      leadership: (partition, epoch) => this.#leads(partition, epoch),
    });
    return () => {
      detach();
      this.#routers.delete(id);
      this.#announce({ routers: [...this.#routers.keys()] });
    };
  }

  /** Attaches a router of another node to this node's host. */
  #attachRemote(peer: NodeId, id: RouterId): Cancel {
    return this.#open.host.dispatcher.attach({
      id,
      deliver: (messages) => {
        for (const message of messages)
          this.#say(peer, { kind: 'from-leader', router: id, message });
      },
      leadership: (partition, epoch) => this.#leads(partition, epoch),
    });
  }

  #sendToLeader(to: PartitionId, from: RouterId, message: ToLeader): void {
    const { host } = this.#open;
    const leader = this.directory.leaderOf(to);
    // The router resends its calls as soon as a leader is known.
    if (leader === undefined) return;
    const problem = levelProblem(writeToLeader, message, host.map.cluster.level);
    if (problem !== undefined) {
      const rejected = { kind: 'rejected', reason: 'NEEDS_UPGRADE', message: problem } as const;
      const answer = { ...rejected, call: message.call, partition: to, epoch: leader.epoch };
      this.#options.clock.soon(() => this.#routers.get(from)?.deliver([answer]));
      return;
    }
    if (leader.node === this.#options.self) {
      this.sent.here += 1;
      host.dispatcher.send(to, from, message);
    } else {
      this.sent.elsewhere += 1;
      this.#say(leader.node, { kind: 'to-leader', partition: to, router: from, message });
    }
  }

  /** For a remote leader, only the backlog of the lane to its node is known. */
  #isReady(partition: PartitionId): boolean {
    const { host, links } = this.#open;
    const node = this.directory.leaderOf(partition)?.node;
    if (node === undefined || node === this.#options.self) return host.dispatcher.ready(partition);
    return (links?.fullness(node, Lane.coordination) ?? 0) < laneReadyShare;
  }

  get #open(): OpenedTransport {
    return present(this.#parts, 'the peer transport must be open');
  }

  #say(to: NodeId, item: CoordinationItem): void {
    this.#parts?.outbox?.coordination(to, item);
  }

  /** Accepts a message only from the node that has the sending replica. */
  #comesFrom(peer: NodeId, group: GroupId, { from }: Message): boolean {
    const node = this.#options.nodeOf(group, from);
    if (node === peer) return true;
    // The local map may be outdated. Drop the message; it will be resent.
    if (node === undefined) return false;
    // A split that was rejected frees its child's number for a split on other nodes.
    if (this.#parts?.host.map.cluster.pendingChange?.child === group) return false;
    this.#options.onWarning(
      `dropped a message from node ${peer}: the sender, replica ${from} of group ${group}, is not on that node`,
    );
    return false;
  }
}
