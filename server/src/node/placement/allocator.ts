import { groupsText } from '@tuplet/proto';
import type { Cancel, Clock } from '../../base/environment.ts';
import { every } from '../../base/every.ts';
import type { GroupId, NodeId, Term } from '../../base/ids.ts';
import type { ClusterMap } from '../../core/cluster/cluster-map.ts';
import { isCutOff } from '../../core/cluster/nodes.ts';
import { isMoving } from '../../core/cluster/placement-table.ts';
import { type LeaderMove, nextLeaderMove } from '../../core/cluster/plan-leaders.ts';
import { nextMove } from '../../core/cluster/plan-replica-moves.ts';
import { RoomForReplicas, type RoomReports } from '../../core/cluster/room-for-replicas.ts';
import type { MapCommand, NodeRecord } from '../../schema/gen/map.ts';
import type { AskRoom } from '../network/requests/room-check.ts';
import type { MapPort } from '../replicas/raft-groups/map-port.ts';
import { BlockedMoves } from './blocked-moves.ts';
import type { LoadWatch } from './load-watch.ts';

/** How often the map leader re-plans replica placement, in ms. */
const allocatorPollMs = 200;
/**
 * How long nodes have to report their room before a move, in ms. An overloaded node needs several seconds, and no
 * replica moves to it without its report.
 */
const roomWaitMs = 10_000;
/**
 * If another node has taken over the address of a missing one, the missing node is marked as gone
 * after this time, in ms. The pause is needed because two nodes with the same address, by mistake,
 * are reachable alternately.
 */
const replacedAfterMs = 5_000;
/** Pause between leadership transfers for balance, in ms. */
const balanceLeadersMs = 1_000;
/**
 * After a node has connected or disconnected, no leadership is transferred for balance for this
 * long, in ms.
 */
const balanceQuietMs = 5_000;
/**
 * If a node did not take over a leadership, or lost it at once, it gets none for balance for this
 * long, in ms.
 */
const balanceRejectedMs = 60_000;

interface AllocatorOptions {
  readonly self: NodeId;
  readonly clock: Clock;
  readonly cluster: ClusterMap;
  /** The epoch in which this node leads the map. Undefined if it does not. */
  readonly epoch: () => Term | undefined;
  /** The nodes that are connected to this one. Need not include this node. */
  readonly linked: () => ReadonlySet<NodeId>;
  /** The node that leads each group. Contains only leaders that this node knows. */
  readonly leaders: () => ReadonlyMap<GroupId, NodeId>;
  /**
   * Whether a node has had room for some time. If not, it gets no leaderships, and is the last
   * choice for replicas.
   */
  readonly hasLastingRoom: (node: NodeId) => boolean;
  readonly askRoom: AskRoom;
  /** The nodes whose disks are slow. */
  readonly slowDisks: () => ReadonlySet<NodeId>;
  readonly watch: Pick<LoadWatch, 'loads' | 'version'>;
  /** Asks the node that leads a group to hand it over. */
  readonly handOver: (move: LeaderMove) => void;
  readonly change: MapPort['change'];
  /**
   * When a node has been unreachable for this long, its replicas are moved to other nodes, in ms.
   */
  readonly replaceAfterMs: number;
  /** Receives a log line for each planned change. */
  readonly onPlanned: (message: string) => void;
  /** Called again and again while replicas must move, but no node has room for them. */
  readonly onNoRoom: (message: string) => void;
}

/**
 * Decides when replicas and leaderships move, and when an unreachable node counts as gone. Runs on
 * the leader of the map. See DESIGN.md.
 */
export class Allocator {
  readonly #options: AllocatorOptions;
  readonly #cancelTick: Cancel;
  #cancelSoon: Cancel = () => undefined;
  /** The epoch that the following fields belong to. */
  #epoch: Term | undefined;
  /** Since when each unreachable node has been unreachable. */
  readonly #awaySinceMs = new Map<NodeId, number>();
  readonly #blockers = new BlockedMoves();
  #linked: ReadonlySet<NodeId> = new Set();
  #isPlacing = false;
  /** The state of map and nodes for which the last plan was empty. */
  #nothingDue = '';
  #balanceAtMs = 0;
  /** The last leadership that was moved. */
  #handedOver: LeaderMove | undefined;
  /** A node that did not keep its last leadership gets no more until this time. */
  readonly #rejectsUntilMs = new Map<NodeId, number>();
  #isClosed = false;

  constructor(options: AllocatorOptions) {
    this.#options = options;
    this.#cancelTick = every(options.clock, allocatorPollMs, () => this.#poll());
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelTick();
    this.#cancelSoon();
  }

  /** `reports`: the current memory and disk figures of the nodes. */
  #poll(reports?: RoomReports): void {
    if (this.#isClosed) return;
    const { epoch, clock, cluster } = this.#options;
    const leadership = epoch();
    if (leadership === undefined || !cluster.bootstrapped) return;
    const nowMs = clock.monotonicMs();
    if (this.#epoch !== leadership) {
      this.#epoch = leadership;
      this.#awaySinceMs.clear();
      this.#blockers.clear();
      this.#handedOver = undefined;
      this.#rejectsUntilMs.clear();
      this.#balanceAtMs = nowMs + balanceQuietMs;
    }
    const reachable = this.#reachable(nowMs);
    if (this.#isPlacing) return;
    const next = this.#nextNode(nowMs, reachable) ?? this.#nextMove(nowMs, reachable, reports);
    if (next === 'ask-room') this.#askRoom();
    else if (next !== undefined) this.#place(next);
    else if (nowMs >= this.#balanceAtMs) this.#balance(nowMs, reachable);
  }

  /**
   * Returns the next move. Skips the planning if the last plan was empty and neither the map, nor
   * the nodes, nor their loads have changed. Each move needs new reports, so that none are stale.
   */
  #nextMove(
    nowMs: number,
    reachable: ReadonlySet<NodeId>,
    reports: RoomReports | undefined,
  ): MapCommand | 'ask-room' | undefined {
    const { cluster, leaders, watch } = this.#options;
    const blockers = this.#blockers.poll(cluster.placements(), leaders(), nowMs);
    const { stuck, unled } = blockers;
    const failed = new Map(blockers.failed);
    // Full nodes, and nodes where replicas have failed to catch up, come last.
    for (const node of this.#withoutRoom(reachable))
      if (!failed.has(node)) failed.set(node, new Set());
    const failures = [...failed].map(([node, groups]) => `${node}:${[...groups].join(':')}`);
    const sets = [reachable, stuck, unled, failures].map((each) => [...each].sort().join());
    const seen = `${cluster.placementVersion} ${watch.version} ${sets.join(' ')}`;
    if (this.#nothingDue === seen) return undefined;
    const measured = reports && { room: new RoomForReplicas(cluster, reports) };
    const next = nextMove(cluster, reachable, { stuck, unled, failed, ...measured }, watch.loads);
    if (next !== undefined) return reports === undefined ? 'ask-room' : next;
    this.#nothingDue = seen;
    if (reports !== undefined) this.#reportShortfall(reports, unled);
    return undefined;
  }

  #askRoom(): void {
    this.#isPlacing = true;
    this.#options.askRoom(roomWaitMs, (reports) => {
      this.#isPlacing = false;
      this.#poll(reports);
    });
  }

  #reportShortfall(reports: RoomReports, unled: ReadonlySet<GroupId>): void {
    const { cluster, onNoRoom } = this.#options;
    // While a copy arrives, a part of it counts twice.
    if (cluster.placements().some((each) => isMoving(each) && !unled.has(each.group))) return;
    const shortfall = RoomForReplicas.shortfall(cluster, reports, {
      replicaCount: cluster.replicaCount,
    });
    if (shortfall?.kind === 'full') onNoRoom(shortfall.message);
  }

  #withoutRoom(nodes: ReadonlySet<NodeId>): readonly NodeId[] {
    return [...nodes].filter((node) => !this.#options.hasLastingRoom(node));
  }

  /** This node and the nodes that are connected to it. */
  #reachable(nowMs: number): ReadonlySet<NodeId> {
    const { self, linked, cluster } = this.#options;
    const reachable = new Set([...linked(), self]);
    const changed = [...reachable, ...this.#linked].some(
      (node) => reachable.has(node) !== this.#linked.has(node),
    );
    if (changed) this.#balanceAtMs = nowMs + balanceQuietMs;
    this.#linked = reachable;
    for (const { id } of cluster.nodes()) {
      if (reachable.has(id)) {
        if (this.#awaySinceMs.delete(id)) this.#blockers.returned(id);
      } else if (!this.#awaySinceMs.has(id)) this.#awaySinceMs.set(id, nowMs);
    }
    return reachable;
  }

  /**
   * Returns the next change of a node's state: it has been unreachable for too long, or has
   * returned.
   */
  #nextNode(nowMs: number, reachable: ReadonlySet<NodeId>): MapCommand | undefined {
    const nodes = this.#options.cluster.nodes();
    const mayBeLost = !isCutOff(nodes, reachable);
    for (const node of nodes) {
      if (this.#awayMs(node, nowMs) >= replacedAfterMs && isReplaced(node, nodes, reachable))
        return { kind: 'set-node', node: node.id, state: 'gone', from: node.state };
      const state = this.#stateOf(node, nowMs);
      if (state === 'member' || (state === 'gone' && mayBeLost))
        return { kind: 'set-node', node: node.id, state, from: node.state };
    }
    return undefined;
  }

  #stateOf(node: NodeRecord, nowMs: number): 'gone' | 'member' | undefined {
    const awayMs = this.#awayMs(node, nowMs);
    if (node.state === 'gone') return awayMs < 0 ? 'member' : undefined;
    // A draining node never becomes `gone`: its replicas leave in any case, and it must still be
    // draining when it returns.
    return node.state === 'member' && awayMs >= this.#options.replaceAfterMs ? 'gone' : undefined;
  }

  /** How long a node has been unreachable, in ms. Negative if it is reachable. */
  #awayMs({ id }: NodeRecord, nowMs: number): number {
    const sinceMs = this.#awaySinceMs.get(id);
    return sinceMs === undefined ? -1 : nowMs - sinceMs;
  }

  #place(command: MapCommand): void {
    const { change, onPlanned } = this.#options;
    this.#isPlacing = true;
    change(command, (outcome) => {
      this.#isPlacing = false;
      if (outcome.kind !== 'rejected') {
        onPlanned(sentenceOf(command));
        // Plan the next step soon, but not in this callback, because the map is just changing.
        this.#cancelSoon = this.#options.clock.after(0, () => this.#poll());
      }
    });
  }

  #balance(nowMs: number, reachable: ReadonlySet<NodeId>): void {
    const { cluster, leaders, handOver, slowDisks, watch } = this.#options;
    this.#noteRejection(nowMs);
    const rejecting = [...this.#rejectsUntilMs].filter(([, untilMs]) => untilMs > nowMs);
    const move = nextLeaderMove(cluster, leaders(), {
      reachable,
      rejecting: new Set([...rejecting.map(([node]) => node), ...this.#withoutRoom(reachable)]),
      slow: slowDisks(),
      loads: watch.loads,
    });
    this.#balanceAtMs = nowMs + balanceLeadersMs;
    this.#handedOver = move;
    if (move !== undefined) handOver(move);
  }

  /**
   * If a node did not keep its last leadership, gives it no more for a while. A node with a hung
   * disk, for example, leads the fewest groups, so it would be chosen again and again.
   */
  #noteRejection(nowMs: number): void {
    if (this.#handedOver === undefined) return;
    const { cluster, leaders } = this.#options;
    const { group, to } = this.#handedOver;
    const asked = cluster.nodeOf(group, to);
    if (asked !== undefined && leaders().get(group) !== asked)
      this.#rejectsUntilMs.set(asked, nowMs + balanceRejectedMs);
  }
}

/**
 * Whether another member now uses the address of an unreachable node. The data of the old node is
 * then lost, so it can be replaced even if many nodes are unreachable. Otherwise a cluster without
 * persistent disks would collect dead members.
 */
function isReplaced(
  { id, state, peerAddress }: NodeRecord,
  nodes: readonly NodeRecord[],
  reachable: ReadonlySet<NodeId>,
): boolean {
  if (state !== 'member') return false;
  return nodes.some(
    (other) => other.id > id && reachable.has(other.id) && other.peerAddress === peerAddress,
  );
}

/** Formats a planned change for the log. */
function sentenceOf(command: MapCommand): string {
  if (command.kind === 'set-node') {
    const { node, state } = command;
    return state === 'gone'
      ? `node ${node} was unreachable for too long: other nodes get its replicas`
      : `node ${node} is back`;
  }
  if (command.kind === 'begin-pair')
    return `adding replicas of ${groupsText([command.group])} on nodes ${command.add.join(' and ')}`;
  if (command.kind !== 'begin-move') return command.kind;
  const { group, add, remove } = command;
  const steps = [
    add === undefined ? '' : `adding a replica on node ${add}`,
    remove === undefined ? '' : `removing replica ${remove}`,
  ].filter((step) => step !== '');
  return `${groupsText([group])}: ${steps.join(', ')}`;
}
