/**
 * Changes the nodes of a cluster: they join, are drained, declared gone and removed, and some are
 * lost for good.
 */

import type { NodeId } from '../../src/base/ids.ts';
import type { ClusterMap } from '../../src/core/cluster/cluster-map.ts';
import { isCutOff } from '../../src/core/cluster/nodes.ts';
import type { MapCommand } from '../../src/schema/gen/map.ts';
import type { Prng } from '../../test/prng.ts';
import type { Changes, Copies } from '../partition/changes.ts';
import type { ClusterNode } from '../partition/cluster-node.ts';
import type { RunRecord } from '../run-record.ts';
import type { MeshCluster } from './mesh-cluster.ts';
import { Versions } from './versions.ts';

/** The actions, with equal probability. Some of them are rarely possible. */
const changeKinds = [
  'join',
  'join',
  'drain',
  'drain',
  'undrain',
  'gone',
  'gone',
  'lose',
  'lose',
  'count',
  'version',
  'version',
  'version',
  'version',
  'version',
  'version',
] as const;

/** Milliseconds until others have taken over its leaderships, and clients have found them. */
const lostDisturbsMs = 6_000;

/** See the top of the file. */
export class Operators implements Changes {
  readonly #cluster: MeshCluster;
  readonly #record: RunRecord;
  readonly #random: Prng;
  readonly #boot: (node: ClusterNode) => void;
  /** Number of initial members of the cluster. */
  readonly #initialMembers: number;
  readonly #machines: readonly string[];
  readonly #isPatient: boolean;
  /** Nodes that are lost with their disks. */
  readonly #lost = new Set<ClusterNode>();
  readonly #versions: Versions;
  /** The last requested action for each group. */
  #replicaCount: number;
  #copies: Copies = 'untouched';
  hasShrunk = false;

  constructor(options: {
    readonly cluster: MeshCluster;
    readonly record: RunRecord;
    readonly random: Prng;
    readonly initialMembers: number;
    readonly machines: readonly string[];
    readonly replicaCount: number;
    /** Whether all nodes support the newest level, and keep it. */
    readonly isNewest: boolean;
    /** Whether the cluster waits longer for a lost node than a run lasts. */
    readonly isPatient: boolean;
    /** Starts a node that has joined. */
    readonly boot: (node: ClusterNode) => void;
  }) {
    this.#cluster = options.cluster;
    this.#record = options.record;
    this.#random = options.random;
    this.#boot = options.boot;
    this.#machines = options.machines;
    this.#initialMembers =
      new Set(options.machines.slice(0, options.initialMembers)).size || options.initialMembers;
    this.#isPatient = options.isPatient;
    this.#replicaCount = options.replicaCount;
    this.hasShrunk = Math.min(options.replicaCount, this.#initialMembers) < 2;
    this.#versions = new Versions({
      record: options.record,
      random: options.random.fork('versions'),
      all: options.cluster.nodes,
      isNewest: options.isNewest,
      nodes: () => options.cluster.nodes.filter((node) => !this.isOver(node)),
      change: (command, done) => this.#place(command, done),
      boot: options.boot,
    });
    for (const node of options.cluster.nodes)
      node.read = (message) => this.#versions.read(node, message);
  }

  change(): void {
    const asked = this.#someMap();
    if (asked === undefined) return;
    const spare = this.#cluster.nodes.find((node) => !this.#cluster.isTold(node));
    const kind = this.#random.pick(changeKinds);
    if (kind === 'join' && spare !== undefined) this.#join(spare);
    else if (kind === 'count') this.#count();
    else if (kind === 'lose') this.#lose(asked);
    else if (kind === 'version') this.#versions.step(asked);
    else this.#setNode(kind, asked);
  }

  /** Removed nodes end for good, and learn of it by themselves or from any other. */
  bury(): void {
    // Operators often try until the node has no replicas any more.
    if (this.#random.chance(1, 4)) {
      const map = this.#someMap();
      if (map !== undefined) this.#setNode('remove', map);
    }
    for (const node of this.#cluster.nodes) {
      if (!node.alive || !this.#isRemoved(node)) continue;
      this.#record.count('a node was removed');
      this.#record.note(`removed ${node.id}`);
      node.crash(false);
    }
  }

  keepCopies(): boolean {
    if (this.#copies === 'untouched') this.#copies = 'kept';
    return this.#copies === 'kept';
  }

  /** Whether it will never run again. */
  isOver(node: ClusterNode): boolean {
    return !this.#cluster.isTold(node) || this.#lost.has(node) || this.#isRemoved(node);
  }

  /** Whether it was lost with its disk. */
  isLost(node: ClusterNode): boolean {
    return this.#lost.has(node);
  }

  /** Declares lost nodes gone if the cluster does not do so by itself in time. */
  finish(): void {
    const map = this.#someMap();
    if (map === undefined) return;
    this.#versions.finish(map);
    const up = new Set(this.#cluster.nodes.flatMap(({ id, host }) => (host ? [id as NodeId] : [])));
    if (!this.#isPatient && !isCutOff(map.nodes(), up)) return;
    for (const { id } of this.#lost) {
      const node = id as NodeId;
      if (map.node(node)?.state !== 'member') continue;
      this.#place({ kind: 'set-node', node, state: 'gone' }, () => undefined);
    }
  }

  #isRemoved(node: ClusterNode): boolean {
    return this.#cluster.nodes.some(
      ({ host }) => host?.map.cluster.node(node.id as NodeId)?.state === 'removed',
    );
  }

  /** Destroys a node, usually one that is the target of a new move. */
  #lose(map: ClusterMap): void {
    if (this.#replicaCount < 3 || this.#copies === 'kept') return;
    const nodes = this.#cluster.nodes.filter(
      (node) => this.#cluster.isTold(node) && !this.isOver(node) && this.#isSpare(node),
    );
    if (nodes.length === 0) return;
    const awaited = nodes.filter(({ id }) =>
      map
        .placements()
        .some(({ replicas }) =>
          replicas.some((place) => place.node === id && place.role === 'joining'),
        ),
    );
    const node = this.#random.pick(awaited.length > 0 ? awaited : nodes);
    this.#lost.add(node);
    this.#copies = 'reduced';
    this.#record.fault('node lost for good', lostDisturbsMs);
    if (node.alive) node.crash(true);
  }

  /** Whether each group keeps a majority without this node and the lost ones. */
  #isSpare(node: ClusterNode): boolean {
    const isLeft = (each: ClusterNode | undefined): boolean =>
      each !== undefined && each !== node && !this.#lost.has(each);
    return this.#cluster
      .everyMajority()
      .every((places) => places.filter(isLeft).length * 2 > places.length);
  }

  /** Joins with the same key each time. The first answer counts. */
  #join(spare: ClusterNode): void {
    const at = this.#random.chance(1, 8) ? 'twice' : 'once';
    for (let each = 0; each < (at === 'twice' ? 2 : 1); each += 1) {
      const key = spare.id.toString(16).padStart(32, '0');
      const zone = this.#random.pick(['', '', 'a', 'b']);
      const machine = this.#machines[spare.id - 1];
      const described = { name: `node-${spare.id}`, zone, machine, clientAddress: '' };
      const peerAddress = `node-${spare.id}:7448`;
      const its = this.#versions.of(spare);
      const command = { kind: 'add-node', key, ...described, peerAddress, ...its } as const;
      this.#place(command, () => {
        if (this.#cluster.isTold(spare)) return;
        this.#record.count('a node joined');
        this.#record.note(`joined ${spare.id}`);
        this.#cluster.tell(
          spare,
          this.#cluster.nodes.map(({ id }) => id),
        );
        this.#boot(spare);
      });
    }
  }

  #count(): void {
    const most = Math.min(3, this.#initialMembers);
    // Two replicas cannot tolerate a loss, and the lost one may be kept until that is noticed.
    const needsAll = this.#lost.size > 0 || this.#copies === 'kept';
    const count = needsAll ? most : this.#random.between(1, most);
    if (count < most) this.#copies = 'reduced';
    this.#replicaCount = count;
    // The answer may be lost although the change was made.
    if (count < 2) this.hasShrunk = true;
    this.#place({ kind: 'set-replicas', count }, () => {
      this.#record.count('the number of replicas changed');
    });
  }

  #setNode(kind: 'join' | 'drain' | 'undrain' | 'gone' | 'remove', map: ClusterMap): void {
    const nodes = map.nodes().filter(({ id, state }) => {
      if (kind === 'undrain' || kind === 'remove') return state === 'draining';
      // A reachable node cannot be declared gone.
      if (kind === 'gone' && this.#isUp(id)) return false;
      return state === 'member';
    });
    if (nodes.length === 0) return;
    const { id } = this.#random.pick(nodes);
    const states = {
      drain: 'draining',
      undrain: 'member',
      gone: 'gone',
      remove: 'removed',
    } as const;
    const state = kind === 'join' ? 'draining' : states[kind];
    // Some node must remain to take over the replicas.
    if (state === 'draining' && nodes.length < 3) return;
    this.#place({ kind: 'set-node', node: id, state }, () => {
      if (state === 'draining') this.#record.count('a node was drained');
      if (state === 'gone') this.#record.count('a node was declared gone');
    });
  }

  #isUp(id: NodeId): boolean {
    return this.#cluster.nodes.find((node) => node.id === id)?.host !== undefined;
  }

  #place(command: MapCommand, done: () => void): void {
    const node = this.#cluster.pickAlive();
    const mesh = node === undefined ? undefined : this.#cluster.meshOf(node);
    mesh?.change(command, (outcome) => {
      this.#record.note(`${command.kind} ${JSON.stringify(outcome).slice(0, 120)}`);
      if (outcome.kind !== 'rejected') done();
    });
  }

  #someMap(): ClusterMap | undefined {
    const map = this.#cluster.pickAlive()?.host?.map.cluster;
    return map?.bootstrapped === true ? map : undefined;
  }
}
