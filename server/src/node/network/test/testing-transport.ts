/** Connects two peer transports directly, without nodes or sockets, for tests. */

import { HandClock } from '../../../../test/router/bench.ts';
import type { Cancel } from '../../../base/environment.ts';
import type {
  GroupId,
  LogIndex,
  NodeId,
  PartitionId,
  RouterId,
  SpaceId,
  Term,
  TimestampMs,
} from '../../../base/ids.ts';
import type { Message } from '../../../core/raft/message.ts';
import type { MapOutcome, ToLeader } from '../../../schema/gen/coordination.ts';
import type { MapCommand, SpaceRecord, SpaceSettings } from '../../../schema/gen/map.ts';
import type { MapAnswer } from '../../replicas/raft-groups/map-group.ts';
import type { MapPort } from '../../replicas/raft-groups/map-port.ts';
import type { RouterPort } from '../../replicas/turn-loop/attached-routers.ts';
import type { Lane } from '../connections/lane.ts';
import type { IndexAnswer } from '../event-sources/replica-ages.ts';
import {
  PeerTransport,
  type PeerTransportHost,
  type PeerTransportLinks,
} from '../peer-transport.ts';

export const one: NodeId = 1 as NodeId;
export const two: NodeId = 2 as NodeId;

/** A created space, with the map epoch of its creation. */
export function created(name: string, epoch: number): MapOutcome {
  const settings: SpaceSettings = {
    like: undefined,
    tupleBytesMax: 1_000,
    failuresMax: undefined,
    quotas: undefined,
  };
  const createdAtMs = 5 as TimestampMs;
  const id = epoch as SpaceId;
  const space: SpaceRecord = { id, name, settings, routingName: name, createdAtMs };
  return { kind: 'created', space, epoch };
}

/** The part of a cluster map that a peer transport uses. */
function fakeCluster(map: FakeMap): MapPort['cluster'] {
  return {
    get epoch() {
      return map.mapEpoch;
    },
    get appliedIndex() {
      return map.appliedIndex;
    },
    get placementVersion() {
      return map.nodes.length;
    },
    node: () => undefined,
    wasRemoved: () => false,
    nodes: () => map.nodes.map((id) => ({ id, state: 'member', peerAddress: `node-${id}:7448` })),
    isDropping: () => false,
    space: (name: string): unknown => (map.names.has(name) ? { name } : undefined),
  } as unknown as MapPort['cluster'];
}

/** A cluster map for tests. The test answers its changes and applies them. */
export class FakeMap implements MapPort {
  /** The requested changes, with the callbacks that answer them. */
  readonly asked: { readonly command: MapCommand; readonly answer: MapAnswer }[] = [];
  readonly names: Set<string> = new Set();
  mapEpoch = 1;
  readonly nodes: NodeId[] = [];
  appliedIndex: LogIndex = 1 as LogIndex;
  led: Term | undefined;
  readonly #observers = new Set<() => void>();
  #serving: ((epoch: Term) => void) | undefined;

  readonly cluster: MapPort['cluster'] = fakeCluster(this);
  /** The number of registered change observers. */
  get observers(): number {
    return this.#observers.size;
  }
  change(command: MapCommand, answer: MapAnswer): void {
    this.asked.push({ command, answer });
  }
  onChange(run: () => void): Cancel {
    this.#observers.add(run);
    return () => void this.#observers.delete(run);
  }
  epoch(): Term | undefined {
    return this.led;
  }
  onServing(run: (epoch: Term) => void): Cancel {
    this.#serving = run;
    return () => undefined;
  }
  /** Makes this node the leader of the map. */
  lead(epoch: number): void {
    this.led = epoch as Term;
    this.#serving?.(this.led);
  }
  /** Creates spaces with these names and sets the map's epoch. */
  apply(epoch: number, ...names: readonly string[]): void {
    this.mapEpoch = epoch;
    this.appliedIndex = epoch as LogIndex;
    for (const name of names) this.names.add(name);
    for (const run of this.#observers) run();
  }
  /** Answers the oldest request. */
  answer(outcome: MapOutcome): void {
    const next = this.asked.shift();
    if (next === undefined) throw new Error('nothing was asked');
    next.answer(outcome);
  }
}

/** A host that records everything it receives. */
export class FakeHost {
  readonly sent: { to: PartitionId; from: RouterId; message: ToLeader }[] = [];
  readonly raft: { group: GroupId; message: Message }[] = [];
  readonly between: PartitionId[] = [];
  readonly attached: Map<RouterId, RouterPort> = new Map();
  readonly map: FakeMap = new FakeMap();
  readonly dispatcher: FakeHost = this;
  isReady = true;
  /** Requests for a committed index, which the test answers. */
  readonly rpc: { readonly group: GroupId; readonly answer: IndexAnswer }[] = [];

  resendTo(): void {}

  readIndex(group: GroupId, answer: IndexAnswer): void {
    this.rpc.push({ group, answer });
  }
  send(to: PartitionId, from: RouterId, message: ToLeader): void {
    this.sent.push({ to, from, message });
  }
  ready(): boolean {
    return this.isReady;
  }
  receiveRaft(group: GroupId, message: Message): void {
    this.raft.push({ group, message });
  }
  /** For each lost node: which of the replicas 1 and 2 of partition 5 it had. */
  readonly lost: number[][] = [];

  nodeFound(): void {}

  nodeLost(livesThere: (group: GroupId, replica: number) => boolean): void {
    this.lost.push([1, 2].filter((replica) => livesThere(5 as GroupId, replica)));
  }
  /** The groups that this host was asked to hand over, and to which replica. */
  readonly handedOver: { readonly group: GroupId; readonly to: number }[] = [];

  /** Replicas that have not caught up with their leader. */
  readonly behind: Set<number> = new Set();

  isCaughtUp(_group: GroupId, replica: number): boolean {
    return !this.behind.has(replica);
  }
  handOver(group: GroupId, to: number): void {
    this.handedOver.push({ group, to });
  }
  async receiveSnapshot(): Promise<void> {}
  receiveLeader(to: PartitionId): void {
    this.between.push(to);
  }
  attach(router: RouterPort): Cancel {
    this.attached.set(router.id, router);
    return () => void this.attached.delete(router.id);
  }
}

interface Frame {
  readonly to: NodeId;
  readonly lane: Lane;
  readonly bytes: Uint8Array;
}

/** One node of the bench. */
export class BenchNode {
  readonly mesh: PeerTransport;
  readonly host: FakeHost = new FakeHost();
  readonly frames: Frame[] = [];
  readonly warnings: string[] = [];
  /** Nodes that have announced their shutdown, once per announcement. */
  readonly leaving: NodeId[] = [];
  readonly connected: Set<NodeId> = new Set();
  /** How full the lanes to all other nodes are, from 0 to 1. */
  fullness = 0;
  readonly links: PeerTransportLinks = {
    isConnected: (peer) => this.connected.has(peer),
    fullness: () => this.fullness,
    send: (to, lane, bytes) => {
      this.frames.push({ to, lane, bytes });
      return true;
    },
    flush: () => undefined,
    sendSnapshot: () => Promise.resolve('lost'),
  };

  constructor(self: NodeId, clock: HandClock) {
    this.mesh = new PeerTransport({
      self,
      clock,
      nodeOf: (_group, replica) => replica as NodeId,
      onWarning: (message) => this.warnings.push(message),
      onBug: (effect) => this.warnings.push(effect),
      onLeaving: (node) => this.leaving.push(node),
    });
    this.mesh.open(this.host as unknown as PeerTransportHost, this.links);
  }
}

const stepMs = 100;

/** Two linked nodes. */
export class Bench {
  readonly clock: HandClock = new HandClock();
  readonly a: BenchNode = new BenchNode(one, this.clock);
  readonly b: BenchNode = new BenchNode(two, this.clock);

  constructor() {
    this.link();
  }

  link(): void {
    this.a.connected.add(two);
    this.b.connected.add(one);
    this.a.mesh.connected(two);
    this.b.mesh.connected(one);
    this.turns();
  }

  break(): void {
    this.a.connected.delete(two);
    this.b.connected.delete(one);
    this.a.mesh.broken(two);
    this.b.mesh.broken(one);
    this.a.frames.length = 0;
    this.b.frames.length = 0;
  }

  /** Delivers frames until none are left. */
  turns(): number {
    let carried = 0;
    for (;;) {
      this.clock.turn();
      const fromA = this.a.frames.splice(0);
      const fromB = this.b.frames.splice(0);
      if (fromA.length + fromB.length === 0) return carried;
      for (const { lane, bytes } of fromA) this.b.mesh.frame(one, lane, bytes);
      for (const { lane, bytes } of fromB) this.a.mesh.frame(two, lane, bytes);
      carried += fromA.length + fromB.length;
    }
  }

  /** Delivers frames until all promises and links are idle. */
  async settle(): Promise<void> {
    for (let round = 0; round < 20; round += 1) {
      this.turns();
      await Promise.resolve();
    }
  }

  /** Advances time in small steps, so that promises can react. */
  async pass(ms: number): Promise<void> {
    await this.settle();
    for (let left = ms; left > 0; left -= stepMs) {
      this.clock.advance(Math.min(left, stepMs));
      await this.settle();
    }
  }

  /** Makes node 2 the leader of a partition. Its host notifies all attached routers. */
  leadsAtB(partition: PartitionId, epoch: number): void {
    for (const port of this.b.host.attached.values()) port.leadership(partition, epoch as Term);
    this.turns();
  }
}
