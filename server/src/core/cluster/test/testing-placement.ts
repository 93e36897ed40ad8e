/**
 * A simulated cluster for tests of the plans. It carries out the moves in the map at once if the
 * nodes are running.
 */

import { assert, present } from '../../../base/assert.ts';
import type { GroupId, LogIndex, NodeId, TimestampMs } from '../../../base/ids.ts';
import { decodeMessage, encodeMessage } from '../../../base/wire-fields.ts';
import type { MapOutcome } from '../../../schema/gen/coordination.ts';
import {
  type GroupPlacement,
  type MapCommand,
  type NodeDescription,
  readClusterMapState,
  readMapEntry,
  writeClusterMapState,
  writeMapEntry,
} from '../../../schema/gen/map.ts';
import { levels } from '../../../schema/levels.ts';
import { emptyConfiguration } from '../../raft/configuration.ts';
import { ProgressState } from '../../raft/follower-progress.ts';
import type { Loads } from '../balance.ts';
import { ClusterMap } from '../cluster-map.ts';
import { type LeaderStatus, nextChange } from '../membership-change.ts';
import { nextMove } from '../plan-replica-moves.ts';

interface Configuration {
  readonly voters: readonly number[];
  readonly learners: readonly number[];
  readonly index: LogIndex;
}

export function descriptionOf(id: number, zone = ''): NodeDescription {
  const at = `node-${id}.example`;
  return {
    name: `node-${id}`,
    zone,
    peerAddress: `${at}:7448`,
    clientAddress: `${at}:7447`,
    ...levels,
  };
}

/** A cluster that consists only of its map and the members of each group. */
export class PlannedCluster {
  readonly map: ClusterMap = new ClusterMap();
  /** Nodes that are running. */
  readonly alive: Set<NodeId> = new Set();
  /** Nodes on which new replicas never catch up. */
  readonly lagging: Set<NodeId> = new Set();
  loads: Loads = new Map();
  moves = 0;
  readonly #configurations = new Map<GroupId, Configuration>();

  constructor(
    zones: readonly string[],
    partitions: number,
    replicaCount: number,
    machines: readonly string[] = [],
  ) {
    const initialMembers = zones.map((zone, at) => ({
      id: (at + 1) as NodeId,
      ...descriptionOf(at + 1, zone),
      machine: machines[at],
    }));
    this.apply({ kind: 'lead' });
    const clusterId = '0'.repeat(32);
    this.apply({ kind: 'bootstrap', clusterId, partitions, replicaCount, initialMembers });
    for (const { id } of initialMembers) this.alive.add(id);
    for (const { group, replicas } of this.map.placements()) {
      const having = (wanted: string): number[] =>
        replicas.filter(({ role }) => role === wanted).map(({ replica }) => replica);
      const index = replicas.length as LogIndex;
      this.#configurations.set(group, {
        voters: having('voter'),
        learners: having('learner'),
        index,
      });
    }
  }

  /** Encodes, decodes and applies a command, like a replica. */
  apply(command: MapCommand, nowMs = 0): MapOutcome {
    const timestampMs = Math.max(this.map.timestampMs + 1, nowMs) as TimestampMs;
    const entry = decodeMessage(
      readMapEntry,
      encodeMessage(writeMapEntry, { level: levels.levelMax, timestampMs, command }),
    );
    return this.map.apply((this.map.appliedIndex + 1) as LogIndex, entry);
  }

  join(zone = '', machine?: string): NodeId {
    const id = (this.map.nodes().at(-1)?.id ?? 0) + 1;
    const key = id.toString(16).padStart(32, '0');
    const outcome = this.apply({ kind: 'add-node', key, ...descriptionOf(id, zone), machine });
    assert(outcome.kind === 'node', 'the node can join');
    this.alive.add(outcome.node.id);
    return outcome.node.id;
  }

  /** Runs steps until there is nothing left to do. Throws if that takes too long. */
  settle(check: () => void = () => undefined): void {
    for (let round = 0; round < 20_000; round += 1) {
      if (!this.step()) return;
      check();
    }
    throw new Error('the plans do not end');
  }

  /**
   * Runs the next step of a group, or else the next planned move. Returns whether there was one.
   */
  step(): boolean {
    if (this.carryOn()) return true;
    const next = nextMove(this.map, this.alive, undefined, this.loads);
    if (next === undefined) return false;
    const outcome = this.apply(next);
    if (outcome.kind === 'rejected') throw new Error(outcome.problem.message);
    this.moves += 1;
    return true;
  }

  /** Runs the next step of a group towards its placement. Returns whether there was one. */
  carryOn(): boolean {
    return this.map.placements().some((placement) => this.#stepOf(placement));
  }

  configuration(group: GroupId): Configuration {
    return present(this.#configurations.get(group), 'the group must exist');
  }

  /** Whether every group keeps a majority of running nodes if this node fails. */
  canLose(node: NodeId): boolean {
    return this.map.placements().every(({ group }) => {
      const { voters } = this.configuration(group);
      const left = voters.filter((replica) => {
        const its = this.map.nodeOf(group, replica);
        return its !== undefined && its !== node && this.alive.has(its);
      });
      return left.length * 2 > voters.length;
    });
  }

  /** Saves the map as a snapshot and loads it again. */
  reload(): void {
    this.map.restore(
      decodeMessage(readClusterMapState, encodeMessage(writeClusterMapState, this.map.state())),
    );
  }

  #stepOf(placement: GroupPlacement): boolean {
    const { group } = placement;
    const { voters, learners, index } = this.configuration(group);
    const isActive = (replica: number): boolean => {
      const node = this.map.nodeOf(group, replica);
      return node !== undefined && this.alive.has(node);
    };
    const isLagging = (replica: number): boolean =>
      this.lagging.has(this.map.nodeOf(group, replica) ?? (0 as NodeId));
    const self = voters.find(isActive);
    // A group needs a majority to have a leader.
    if (self === undefined || voters.filter(isActive).length * 2 <= voters.length) return false;
    const members = [...voters, ...learners].map((id) => ({
      ...{ id, match: index, next: index + 1, backlogEnd: 0, active: isActive(id) },
      state: isLagging(id) && !voters.includes(id) ? ProgressState.probe : ProgressState.replicate,
    }));
    const led = {
      ...{ id: self, committed: index, applied: index, configurationIndex: index },
      configuration: { ...emptyConfiguration, voters, learners },
      isChangePending: false,
      members: members as unknown as LeaderStatus['members'],
    };
    const isRemoved = (node: NodeId): boolean => this.map.node(node)?.state === 'removed';
    const next = nextChange(placement, led, isRemoved);
    if (next === undefined) return false;
    if (next.kind === 'placed') {
      this.apply(next);
      return true;
    }
    const steps =
      next.kind === 'change'
        ? next
        : present(
            nextChange(placement, { ...led, id: next.to }, isRemoved),
            'the new leader continues the change',
          );
    assert(steps.kind === 'change', 'the leader changes the configuration');
    const gone = new Set([...steps.voters, ...steps.learners, ...steps.removed]);
    this.#configurations.set(group, {
      voters: [...voters.filter((voter) => !gone.has(voter)), ...steps.voters],
      learners: [...learners.filter((learner) => !gone.has(learner)), ...steps.learners],
      index: (index + 1) as LogIndex,
    });
    return true;
  }
}
