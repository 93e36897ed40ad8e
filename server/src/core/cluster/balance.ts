/**
 * Decides whether a move makes the nodes more even in work, in bytes and in their number of partitions. A move must
 * lower the sum of the squared loads by a margin. That sum cannot fall forever, so nothing moves back and forth.
 */
import type { GroupId, NodeId } from '../../base/ids.ts';

/** What a partition costs each node that has it. */
export interface PartitionLoad {
  readonly bytes: number;
  /** The share of a core that its leader uses to decide and apply its calls. */
  readonly cpuShare: number;
  /** Whether it is a child that is small enough to merge. */
  readonly isSmall?: boolean | undefined;
}

/** A partition that is missing has no load. */
export type Loads = ReadonlyMap<GroupId, PartitionLoad>;

/** Measurements vary, so two nodes count as even if they differ by this share of the average. */
const tolerance: PartitionLoad = { bytes: 0.05, cpuShare: 0.2 };
/** An average below these is treated as if it were this high, so that small loads move nothing. */
const averageMin: PartitionLoad = { bytes: 32 * 1_024 * 1_024, cpuShare: 0.05 };
/** The number of partitions decides only if work and bytes hardly differ. */
const countImportance = 0.02;

interface Measure {
  /** The weight of a partition. An average node has a total of about 1. */
  readonly weightOf: (group: GroupId) => number;
  readonly margin: number;
  readonly importance: number;
  readonly totals: Map<NodeId, number>;
}

export class Balance {
  readonly #measures: Measure[];

  /** `held`: the node of each replica, or of each leader. `nodeCount` nodes should share them. */
  constructor(
    held: readonly (readonly [GroupId, NodeId])[],
    nodeCount: number,
    loads: Loads,
    fields: readonly ('bytes' | 'cpuShare')[],
  ) {
    const each = nodeCount / Math.max(1, held.length);
    this.#measures = [
      { weightOf: () => each, margin: each / 2, importance: countImportance, totals: new Map() },
    ];
    for (const field of fields) {
      const loadOf = (group: GroupId): number => loads.get(group)?.[field] ?? 0;
      const total = held.reduce((sum, [group]) => sum + loadOf(group), 0);
      if (total < tolerance[field] * averageMin[field]) continue;
      const average = Math.max(averageMin[field], total / nodeCount);
      const weightOf = (group: GroupId): number => loadOf(group) / average;
      this.#measures.push({ weightOf, margin: tolerance[field], importance: 1, totals: new Map() });
    }
    for (const [group, node] of held) this.#add(group, node, 1);
  }

  /** For comparing nodes. */
  loadOf(node: NodeId): number {
    return this.#measures.reduce(
      (sum, { totals, importance }) => sum + importance * (totals.get(node) ?? 0),
      0,
    );
  }

  /** Whether a partition alone can make a node uneven. */
  isHeavy(group: GroupId): boolean {
    return this.#measures.slice(1).some(({ weightOf, margin }) => weightOf(group) > margin);
  }

  /** Above 0 if the move is worth it. The higher, the better. */
  gain(group: GroupId, from: NodeId, to: NodeId): number {
    let gain = 0;
    for (const { weightOf, margin, importance, totals } of this.#measures) {
      const weight = weightOf(group);
      gain +=
        importance * weight * ((totals.get(from) ?? 0) - (totals.get(to) ?? 0) - weight - margin);
    }
    return gain;
  }

  move(group: GroupId, from: NodeId, to: NodeId): void {
    this.#add(group, from, -1);
    this.#add(group, to, 1);
  }

  #add(group: GroupId, node: NodeId, sign: 1 | -1): void {
    for (const { weightOf, totals } of this.#measures)
      totals.set(node, (totals.get(node) ?? 0) + sign * weightOf(group));
  }
}
