/**
 * Shared by tests of replicated hosts: a few nodes with their disks, connections that can be cut,
 * and routers.
 */

import { assert, type BugListener, present } from '../src/base/assert.ts';
import type { CallId, GroupId, PartitionId, RouterId } from '../src/base/ids.ts';
import { stateHashOf } from '../src/core/partition/snapshot/state-hash.ts';
import { type ChangeStep, Transition } from '../src/core/raft/configuration-change.ts';
import { noBytes } from '../src/core/raft/message.ts';
import type { PartitionHost } from '../src/node/replicas/partition-host.ts';
import type { Restore } from '../src/node/replicas/ports/host-options.ts';
import type { Peers } from '../src/node/replicas/ports/peers.ts';
import { bootstrapAll } from '../src/node/replicas/recovery/bootstrap.ts';
import type { FromLeader } from '../src/schema/gen/coordination.ts';
import { Prng } from '../test/prng.ts';
import { copiesOf } from './chunks.ts';
import { SimDisk } from './disk.ts';
import { TestRouter } from './host-world.ts';
import { ClusterNode } from './partition/cluster-node.ts';
import { knownRoom } from './partition/known-room.ts';
import { Wires } from './partition/wires.ts';
import { Scheduler } from './scheduler.ts';
import { noSpilling, type Spilling } from './spilling.ts';

/** How the cluster of a test differs from the default. */
export interface HostClusterOptions {
  readonly seed?: number;
  readonly nodes?: number;
  /**
   * Nodes 1 to `initialMembers` bootstrap the partitions, by default all nodes. Every node has the
   * map.
   */
  readonly initialMembers?: number;
  readonly partitions?: number;
  /** The backup for each node. */
  readonly restoreOf?: (node: number) => Restore | undefined;
  readonly snapshotTailBytes?: number;
  readonly spilling?: Spilling;
  readonly eventBytesMax?: number;
  readonly heartbeatMs?: number;
  /** By node: its wall clock at the start of the run. */
  readonly wallMs?: readonly number[];
  /** By default, a bug ends its node. */
  readonly onBug?: BugListener;
}

const waitMsMax = 60_000;
const wallOriginMs = 1_700_000_000_000;

/** See the top of the file. A replica has the number of its node, unless a test creates more. */
export class HostCluster {
  readonly scheduler: Scheduler;
  readonly nodes: ClusterNode[] = [];
  readonly wires: Wires;
  /** Errors that ended a node. */
  readonly fatal: string[] = [];
  readonly #places = new Map<string, ClusterNode>();
  #routers = 0;

  constructor(options: HostClusterOptions = {}) {
    const { seed = 1, nodes = 3, initialMembers = nodes, partitions = 2 } = options;
    this.scheduler = new Scheduler(seed);
    const never = { lateOneIn: 0, lateUsMax: 1, lostOneIn: 0, twiceOneIn: 0, ghostOneIn: 0 };
    this.wires = new Wires({
      scheduler: this.scheduler,
      random: new Prng(seed, 'wires'),
      wires: { delayUsMin: 100, delayUsMax: 500, ...never },
      fault: () => undefined,
    });
    const ids = Array.from({ length: nodes }, (_, at) => at + 1);
    for (let id = 1; id <= nodes; id += 1) {
      const skew = { driftPpm: 0, wallOriginMs: options.wallMs?.[id - 1] ?? wallOriginMs };
      const replicasOf = (group: GroupId): readonly number[] =>
        group === 0 ? ids : ids.slice(0, initialMembers);
      const restore = options.restoreOf?.(id);
      const node: ClusterNode = new ClusterNode({
        id,
        scheduler: this.scheduler,
        disk: this.#newDisk(seed, id),
        random: new Prng(seed, `node ${id}`),
        skew,
        ifEmpty: 'bootstrap',
        bootstrap: () => ({ ...bootstrapAll(id, ids), replicasOf }),
        partitions,
        ...(restore === undefined ? {} : { restore }),
        raft: {},
        ...(options.heartbeatMs === undefined ? {} : { heartbeatMs: options.heartbeatMs }),
        snapshotTailBytes: options.snapshotTailBytes ?? 1_000_000,
        spilling: options.spilling ?? noSpilling,
        segmentBytes: 65_536,
        eventBytesMax: options.eventBytesMax ?? 100_000,
        batchTuplesMax: 100,
        peers: this.#peersOf(() => node),
        onFatal: (failed, error) => this.fatal.push(`node ${failed.id}: ${error.message}`),
        onRunning: () => undefined,
        onEnded: () => undefined,
        // Mostly torn tails, which a power cut may leave.
        onWarning: () => undefined,
        onBug: options.onBug,
      });
      this.nodes.push(node);
      for (let group = 0; group <= partitions; group += 1) this.place(group, id, node);
    }
  }

  /** Starts the initial members, and runs until every partition has a leader. */
  static async start(options: HostClusterOptions = {}): Promise<HostCluster> {
    const cluster = new HostCluster(options);
    const initialMembers = cluster.nodes.slice(0, options.initialMembers ?? cluster.nodes.length);
    await cluster.boot(...initialMembers);
    const { partitions = 2 } = options;
    for (let id = 1; id <= partitions; id += 1) await cluster.leaderOf(id as PartitionId);
    return cluster;
  }

  node(id: number): ClusterNode {
    return present(this.nodes[id - 1], 'the node exists');
  }

  host(node: ClusterNode): PartitionHost {
    return present(node.host, 'the node runs');
  }

  /** Registers a replica on a node. */
  place(group: number, replica: number, node: ClusterNode): void {
    this.#places.set(`${group}/${replica}`, node);
  }

  /** Starts nodes, and runs until they accept messages. */
  async boot(...nodes: readonly ClusterNode[]): Promise<void> {
    const booting = nodes.map((node) => {
      assert(!node.alive, 'the node is not running yet');
      return node.boot();
    });
    await this.until(() => nodes.every(({ host }) => host !== undefined), 'nodes run');
    await Promise.all(booting);
  }

  /** Runs until a condition holds. Fails after a minute of virtual time. */
  async until(holds: () => boolean, what: string): Promise<void> {
    const endUs = this.scheduler.nowUs + waitMsMax * 1000;
    if ((await this.scheduler.run(endUs, holds)) === 'done') return;
    throw new Error(`timeout after ${waitMsMax} ms: ${what}`);
  }

  /** Advances the time. */
  async run(forMs: number): Promise<void> {
    await this.scheduler.run(this.scheduler.nowUs + forMs * 1000);
  }

  /** Runs until a partition has a leader that others follow. Returns its node. */
  async leaderOf(
    partition: PartitionId,
    among: readonly ClusterNode[] = this.nodes,
  ): Promise<ClusterNode> {
    let found: ClusterNode | undefined;
    await this.until(() => {
      found = among.find((node) => this.#serves(node, partition));
      return found !== undefined;
    }, `partition ${partition} is served`);
    return present(found, 'a node serves the partition');
  }

  /** All nodes except one. */
  others(node: ClusterNode): ClusterNode[] {
    return this.nodes.filter((each) => each !== node);
  }

  /** Isolates a node from the others for a long time. */
  isolate(node: ClusterNode): void {
    for (const other of this.others(node)) {
      this.wires.cut(node.id, other.id, 1_000_000);
      this.wires.cut(other.id, node.id, 1_000_000);
    }
  }

  /** Breaks the links from some nodes to another one, and notifies them. */
  lose(lost: ClusterNode, among: readonly ClusterNode[]): void {
    for (const node of among) {
      this.host(node).nodeLost(
        (group, replica) => this.#places.get(`${group}/${replica}`) === lost,
      );
    }
  }

  /** Blocks all messages of a group to one of its replicas. */
  blockAppends(group: number, replica: number): void {
    this.#places.delete(`${group}/${replica}`);
  }

  /** Ends all blockades. */
  heal(): void {
    this.wires.calm();
  }

  /** A router on a node that only talks to this node. */
  router(node: ClusterNode): TestRouter {
    this.#routers += 1;
    const host = this.host(node);
    const router = new TestRouter(host, (node.id * 1_000 + this.#routers) as RouterId);
    router.detach = host.dispatcher.attach(router);
    return router;
  }

  /** Runs until a call has an answer. Returns the last one. */
  async answer(router: TestRouter, call: CallId): Promise<FromLeader> {
    await this.until(() => router.last(call) !== undefined, `call ${call} is answered`);
    return present(router.last(call), 'the call has an answer');
  }

  /** Proposes a change of a partition's configuration, and runs until its leader has applied it. */
  async change(partition: PartitionId, ...steps: readonly ChangeStep[]): Promise<void> {
    const leader = this.host(await this.leaderOf(partition));
    const before = leader.replicaOf(partition)?.configuration;
    const change = { transition: Transition.auto, steps, context: noBytes };
    const outcome = leader.proposeChange(partition, change);
    assert(outcome?.kind === 'appended', 'the leader appends the change');
    await this.until(() => {
      const configuration = leader.replicaOf(partition)?.configuration;
      return configuration !== before && configuration?.outgoing.length === 0;
    }, 'the change is applied');
  }

  /**
   * Runs until all replicas of a partition have applied the same, and returns the hashes of their
   * states.
   */
  async agree(
    partition: PartitionId,
    nodes: readonly ClusterNode[] = this.nodes,
  ): Promise<bigint[]> {
    const hosts = nodes.map((node) => this.host(node));
    await this.until(() => {
      if (!hosts.every((host) => host.hasReplica(partition))) return false;
      const applied = hosts.map((host) => host.stateOfPartition(partition).appliedIndex);
      const last = hosts.map((host) => host.replicaOf(partition)?.lastIndex);
      return new Set([...applied, ...last]).size === 1;
    }, 'replicas have applied the same');
    return hosts.map((host) => stateHashOf(host.stateOfPartition(partition)));
  }

  #serves({ host }: ClusterNode, partition: PartitionId): boolean {
    const epoch = host?.epochOf(partition);
    if (epoch === undefined) return false;
    return this.nodes.every((node) => (node.host?.replicaOf(partition)?.term ?? 0) <= epoch);
  }

  #newDisk(seed: number, id: number): SimDisk {
    return new SimDisk({
      schedule: (delayMs, run) => void this.scheduler.after(delayMs * 1000, run),
      random: new Prng(seed, `disk ${id}`),
      delays: { writeMs: [0.05, 0.1], syncMs: [0.5, 1] },
    });
  }

  #peersOf(from: () => ClusterNode): Peers {
    const nodeOf = (group: GroupId, replica: number): ClusterNode | undefined =>
      this.#places.get(`${group}/${replica}`);
    return {
      flush: () => {},
      send: (group, message) => {
        const to = nodeOf(group, message.to);
        if (to === undefined) return;
        this.wires.raft({ from: from(), to, group }, message, (copy) =>
          to.host?.receiveRaft(group, copy),
        );
      },
      sendSnapshot: async (group, message, chunks) => {
        const copies = await copiesOf(chunks);
        const to = nodeOf(group, message.to);
        if (to === undefined) return;
        this.wires.raft({ from: from(), to, group }, message, (copy) => {
          // The sender notices that no answer comes.
          to.host?.receiveSnapshot(group, copy, copies).catch(() => undefined);
        });
        return undefined;
      },
      sendLeader: (to, message) => {
        const leader = this.nodes.find((node) => this.#serves(node, to));
        if (leader === undefined) return;
        this.wires.link(from(), leader, () => leader.host?.dispatcher.receiveLeader(to, message));
      },
      readCopies: async (partition, replica, keys) => {
        await new Promise<void>((resolve) => this.scheduler.after(500, resolve));
        return nodeOf(partition, replica)?.host?.copiesOf(partition, keys);
      },
      steppedDown: () => undefined,
      ...knownRoom(this.nodes, nodeOf),
    };
  }
}
