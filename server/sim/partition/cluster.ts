/**
 * The nodes of a simulated cluster, their messages to each other, and the invariants of their
 * groups.
 */

import type { GroupId, NodeId, PartitionId, RouterId } from '../../src/base/ids.ts';
import type { ClusterView } from '../../src/core/cluster/cluster-view.ts';
import { type Message, MessageKind } from '../../src/core/raft/message.ts';
import type { EventSources } from '../../src/node/network/event-sources/event-sources.ts';
import type { Partitions } from '../../src/node/network/leader-access.ts';
import { MapClient } from '../../src/node/network/requests/map-client.ts';
import type { AnswerTo } from '../../src/node/network/requests/peer-rpc.ts';
import type { PartitionHost } from '../../src/node/replicas/partition-host.ts';
import type { Peers } from '../../src/node/replicas/ports/peers.ts';
import type { FromLeader } from '../../src/schema/gen/coordination.ts';
import type { Prng } from '../../test/prng.ts';
import { copiesOf } from '../chunks.ts';
import type { RunRecord } from '../run-record.ts';
import type { Scheduler } from '../scheduler.ts';
import type { PathWatch } from '../watch.ts';
import type { ClusterNode } from './cluster-node.ts';
import { knownRoom } from './known-room.ts';
import type { Wires } from './wires.ts';

/** A router notices a broken link of its node within this time. */
const breakHeardUsMax = 50_000;

/** Messages that only the leader of a term sends. */
const leaderKinds = new Set<number>([
  MessageKind.append,
  MessageKind.heartbeat,
  MessageKind.snapshot,
  MessageKind.timeoutNow,
]);

const mapGroup = 0 as GroupId;
/** Milliseconds after which a query of the map goes to the current leader again. */
const pollAgainMs = 500;

type Router = Parameters<Partitions['attach']>[0];

/**
 * A leadership that a router knows, and how often the link there had broken when the router learned
 * of it.
 */
interface KnownLeader {
  readonly node: ClusterNode;
  readonly epoch: number;
  readonly breaks: number;
}

/** A router as all nodes know it. */
interface RemoteRouter {
  readonly at: ClusterNode;
  readonly router: Router;
  /** The newest leadership that it knows, by partition. */
  readonly leaders: Map<PartitionId, KnownLeader>;
  readonly detach: Map<ClusterNode, () => void>;
  /** How often its link to each node has broken. Each break loses the messages in flight. */
  readonly breaks: Map<ClusterNode, number>;
  /** Nodes whose link has broken without the router knowing it. */
  readonly lost: Set<ClusterNode>;
}

/** The parts of a cluster. */
export interface ClusterParts {
  readonly scheduler: Scheduler;
  readonly wires: Wires;
  readonly record: RunRecord;
  readonly watch: PathWatch;
  readonly random: Prng;
}

/** See the top of the file. */
export class Cluster {
  readonly nodes: ClusterNode[] = [];
  readonly #wires: Wires;
  readonly #record: RunRecord;
  readonly #watch: PathWatch;
  readonly #random: Prng;
  readonly #routers = new Map<RouterId, RemoteRouter>();
  /** The node of each replica, past or present: `group/replica`. */
  readonly #places = new Map<string, ClusterNode>();
  /** Election safety: the leader of each term, by `group/term`. */
  readonly #leaders = new Map<string, number>();
  /** The highest term and commit index seen in each life of a replica. */
  readonly #seen = new Map<string, { term: number; committed: number; applied: number }>();
  /** Removed replicas, which must stay silent: `group/replica`. */
  readonly #buried = new Set<string>();
  /** The newest epoch that any node has served in, by partition. */
  readonly epochs: Map<PartitionId, number> = new Map();
  onEpoch: (partition: PartitionId, epoch: number) => void = () => undefined;

  constructor(options: ClusterParts) {
    this.#wires = options.wires;
    this.#record = options.record;
    this.#watch = options.watch;
    this.#random = options.random;
  }

  /** Records that a node now has this replica. */
  place(group: GroupId, replica: number, node: ClusterNode): void {
    this.#places.set(`${group}/${replica}`, node);
  }

  nodeOf(group: GroupId, replica: number): ClusterNode | undefined {
    return this.#places.get(`${group}/${replica}`);
  }

  /** Records that the replica is deleted: any later message from it is a violation. */
  buried(group: GroupId, replica: number): void {
    this.#buried.add(`${group}/${replica}`);
  }

  /** The view of the cluster that clients of a node get; undefined: the gateway's own. */
  viewOf(_node: ClusterNode): ClusterView | undefined {
    return undefined;
  }

  /** The event logs that a node reports; undefined: those of its own replicas. */
  eventSourcesOf(_node: ClusterNode): EventSources | undefined {
    return undefined;
  }

  /** Whether a node knows that it cannot reach a majority; without meshes none does. */
  hasLostQuorum(_node: ClusterNode): boolean {
    return false;
  }

  /** Whether a node leads a partition. */
  leaderOfAny(node: ClusterNode): boolean {
    return node.partitionsHere().some((partition) => this.leaderOf(partition) === node);
  }

  /** The node that serves a partition in the newest epoch, if it accepts messages. */
  leaderOf(group: GroupId): ClusterNode | undefined {
    let found: ClusterNode | undefined;
    let term = 0;
    for (const node of this.nodes) {
      const replica = node.host?.replicaOf(group);
      if (replica === undefined || !replica.leads || replica.term <= term) continue;
      found = node;
      term = replica.term;
    }
    return found;
  }

  /** How one node's host reaches the other nodes. */
  peersOf(from: () => ClusterNode): Peers {
    return {
      flush: () => {},
      send: (group, message) =>
        this.#sendRaft(from(), group, message, (to) => {
          return (copy) => to.host?.receiveRaft(group, copy);
        }),
      sendSnapshot: async (group, message, chunks) => {
        const copies = await copiesOf(chunks);
        this.#sendRaft(from(), group, message, (to) => {
          // If it fails, the sender notices that no answer comes.
          return (copy) => to.host?.receiveSnapshot(group, copy, copies).catch(() => undefined);
        });
        return undefined;
      },
      sendLeader: (to, message) => {
        const leader = this.leaderOf(to);
        if (leader === undefined) return;
        this.#wires.link(from(), leader, () => leader.host?.dispatcher.receiveLeader(to, message));
      },
      readCopies: async (partition, replica, keys) =>
        this.nodeOf(partition, replica)?.host?.copiesOf(partition, keys),
      steppedDown: () => undefined,
      ...knownRoom(this.nodes, (group, replica) => this.nodeOf(group, replica)),
    };
  }

  /** The partitions as seen by a router on a node. */
  partitionsFor(at: ClusterNode): Partitions {
    const host = at.host;
    if (host === undefined) throw new Error('a gateway opens on a node that runs');
    let own: RemoteRouter | undefined;
    const looks = this.#pollsAtMap(at, host);
    return {
      map: host.map.cluster,
      onMapChange: (run) => host.map.onChange(run),
      checkMap: (run) => looks.poll(run),
      ready: () => true,
      epochOf: (partition) => own?.leaders.get(partition)?.epoch as never,
      send: (to, from, message) => {
        const leader = own?.leaders.get(to);
        if (leader === undefined) return;
        const { node } = leader;
        this.#watch.toLeader(to, from, message);
        if (own === undefined) return;
        this.#over(own, at, node, () => node.host?.dispatcher.send(to, from, message));
      },
      attach: (router) => {
        own = {
          at,
          router,
          leaders: new Map(),
          detach: new Map(),
          breaks: new Map(),
          lost: new Set(),
        };
        const remote = own;
        this.#routers.set(router.id, remote);
        for (const node of this.nodes) if (node.host !== undefined) this.#attach(remote, node);
        return () => {
          this.#routers.delete(router.id);
          for (const [node, detach] of remote.detach) {
            // The connection ends when the other side is told.
            this.#wires.link(at, node, detach);
          }
        };
      },
    };
  }

  /**
   * A node's queries of the cluster map. The map's leader answers them unless it has died by then.
   */
  #pollsAtMap(at: ClusterNode, host: PartitionHost): MapClient {
    const { clock } = at.process;
    const ask = (to: NodeId, _: unknown, answer: AnswerTo<'read-index'>): void => {
      clock.after(pollAgainMs, () => answer(undefined));
      const leader = this.nodes.find(({ id }) => id === to);
      if (leader === undefined) return;
      this.#wires.link(at, leader, () => {
        leader.host?.readIndex(mapGroup, (index) => {
          const found = index === undefined ? undefined : ({ kind: 'read-index', index } as const);
          this.#wires.link(leader, at, () => answer(found));
        });
      });
    };
    return new MapClient({
      clock,
      map: host.map,
      leader: () => this.leaderOf(mapGroup)?.id as NodeId | undefined,
      invoke: ask as never,
    });
  }

  /** A node has started: the routers of all nodes connect to it. */
  running(node: ClusterNode): void {
    for (const remote of this.#routers.values()) this.#attach(remote, node);
    for (const at of this.nodes)
      this.#wires.hear(at, this.#random.below(breakHeardUsMax), () => at.host?.nodeFound());
  }

  /** A node has ended: all routers disconnect from it. */
  ended(node: ClusterNode, _isMachine: boolean): void {
    for (const remote of this.#routers.values()) {
      remote.detach.delete(node);
      // The node may be back before the router notices that it was gone.
      this.#breakLink(remote, node, () => this.#attach(remote, node));
    }
    // A dead process usually closes its connections; a machine without power does not.
    for (const at of this.nodes) if (this.#random.chance(2, 3)) this.#loseNode(at, node);
  }

  /** Tells a host soon that its link to a node broke; that node may already be back. */
  #loseNode(at: ClusterNode, node: ClusterNode): void {
    if (at === node) return;
    this.#wires.hear(at, this.#random.below(breakHeardUsMax), () => {
      at.host?.nodeLost((group, replica) => {
        const livesThere = this.nodeOf(group, replica) === node;
        if (livesThere) this.#record.count('a broken link cost a node its leader');
        return livesThere;
      });
    });
  }

  /**
   * Breaks the links of a node's routers to another node. Both ends notice it and connect again.
   */
  breakLinks(at: ClusterNode, node: ClusterNode, againUs: number): void {
    this.#loseNode(at, node);
    this.#loseNode(node, at);
    for (const remote of this.#routers.values()) {
      const detach = remote.detach.get(node);
      if (remote.at !== at || detach === undefined) continue;
      this.#record.count('a link to a living leader broke');
      remote.detach.delete(node);
      const { lives } = node;
      detach();
      this.#breakLink(remote, node, () => {
        this.#wires.hear(at, againUs, () => {
          const isThere = node.lives === lives && this.#routers.has(remote.router.id);
          if (isThere) this.#attach(remote, node);
        });
      });
    }
  }

  /**
   * Loses all messages in flight on a router's link to a node, in both directions; the router
   * notices it soon.
   */
  #breakLink(remote: RemoteRouter, node: ClusterNode, heard: () => void): void {
    const { at, router, leaders } = remote;
    const breaks = (remote.breaks.get(node) ?? 0) + 1;
    remote.breaks.set(node, breaks);
    remote.lost.add(node);
    this.#wires.hear(at, this.#random.below(breakHeardUsMax), () => {
      if (remote.breaks.get(node) === breaks) remote.lost.delete(node);
      if (!this.#routers.has(router.id)) return;
      for (const [partition, leader] of leaders) {
        if (leader.node !== node || leader.breaks >= breaks) continue;
        leaders.delete(partition);
        router.linkBroken(partition);
      }
      heard();
    });
  }

  /** Delivers a message on a router's link to a node, or back, unless the link breaks first. */
  #over(remote: RemoteRouter, from: ClusterNode, to: ClusterNode, arrive: () => void): void {
    const node = from === remote.at ? to : from;
    const breaks = remote.breaks.get(node);
    if (remote.lost.has(node)) return;
    this.#wires.link(from, to, () => {
      if (remote.breaks.get(node) === breaks) arrive();
    });
  }

  /** Checks the invariants of each replica, and that its term and indexes never decrease. */
  verify(): void {
    for (const node of this.nodes) {
      if (node.host === undefined) continue;
      for (const partition of [0 as PartitionId, ...node.partitionsHere()]) {
        this.#verifyReplica(node, partition);
      }
    }
  }

  #verifyReplica(node: ClusterNode, group: GroupId): void {
    const replica = node.host?.replicaOf(group);
    if (replica === undefined) return;
    replica.verify();
    const { term, committed, applied } = replica.status();
    const key = `${group}/${replica.id}/${node.lives}`;
    const before = this.#seen.get(key) ?? { term: 0, committed: 0, applied: 0 };
    // L3: after a rewind, a replica applies its log again.
    const appliedMin = node.replaying.delete(group) ? 0 : before.applied;
    if (term < before.term || committed < before.committed || applied < appliedMin) {
      const was = `${before.term} ${before.committed} ${before.applied}`;
      this.#record.say(
        'monotonic',
        `${key} went back from ${was} to ${term} ${committed} ${applied}`,
      );
    }
    this.#seen.set(key, { term, committed, applied });
  }

  #attach(remote: RemoteRouter, node: ClusterNode): void {
    const { at, router } = remote;
    const { host } = node;
    if (host === undefined || remote.detach.has(node) || !at.alive) return;
    // A new link begins when the router knows that the old one is broken.
    if (remote.lost.has(node)) return;
    const life = node.lives;
    const detach = host.dispatcher.attach({
      id: router.id,
      finishesSteps: router.finishesSteps && at === node,
      leadership: (partition, epoch) => {
        if ((this.epochs.get(partition) ?? 0) < epoch) {
          this.epochs.set(partition, epoch);
          this.onEpoch(partition, epoch);
        }
        this.#over(remote, node, at, () => {
          if ((remote.leaders.get(partition)?.epoch ?? 0) >= epoch || node.lives !== life) return;
          remote.leaders.set(partition, { node, epoch, breaks: remote.breaks.get(node) ?? 0 });
          if (this.#routers.has(router.id)) router.leadership(partition, epoch);
        });
      },
      deliver: (messages) => {
        for (const message of messages) this.#watch.fromLeader(router.id, message);
        this.#over(remote, node, at, () => this.#deliver(remote, messages));
      },
    });
    remote.detach.set(node, () => {
      if (node.lives === life && node.alive) detach();
    });
  }

  #deliver(remote: RemoteRouter, messages: readonly FromLeader[]): void {
    if (this.#routers.has(remote.router.id)) remote.router.deliver(messages);
  }

  #sendRaft(
    from: ClusterNode,
    group: GroupId,
    message: Message,
    receiver: (to: ClusterNode) => (copy: Message) => void,
  ): void {
    this.judge(group, message);
    const to = this.nodeOf(group, message.to);
    if (to === undefined) return;
    this.#wires.raft({ from, to, group }, message, receiver(to));
  }

  /** Election safety over the whole run (Raft §5.2), and that removed replicas are silent. */
  protected judge(group: GroupId, { kind, from, term }: Message): void {
    if (this.#buried.has(`${group}/${from}`)) {
      this.#record.say(
        'removed',
        `group ${group}: replica ${from} sent a message after its removal`,
      );
    }
    if (!leaderKinds.has(kind)) return;
    const key = `${group}/${term}`;
    const leader = this.#leaders.get(key);
    if (leader === undefined) this.#leaders.set(key, from);
    else if (leader !== from) {
      const message = `group ${group}: both ${leader} and ${from} lead term ${term}`;
      this.#record.say('election safety', message);
    }
  }

  /** Whether messages between two nodes are lost in either direction. */
  isCut(one: ClusterNode, other: ClusterNode): boolean {
    return this.#wires.isCutBetween(one.id, other.id);
  }

  /** One of the running nodes; undefined: none runs. */
  pickAlive(): ClusterNode | undefined {
    const alive = this.nodes.filter((node) => node.alive && node.host !== undefined);
    return alive.length === 0 ? undefined : this.#random.pick(alive);
  }
}
