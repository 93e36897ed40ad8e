/** A cluster map whose splits and merges end at once. */
import { present } from '../../../base/assert.ts';
import type { LogIndex, PartitionId, Slot, Term, TimestampMs } from '../../../base/ids.ts';
import type { Cut } from '../../../schema/gen/map.ts';
import { PlannedCluster } from './testing-placement.ts';

/** Begins with three nodes and one partition. */
export class ChangingCluster extends PlannedCluster {
  constructor() {
    super(['', '', ''], 1, 3);
  }

  /** Splits between slots, and returns the child. */
  split(parent: number, slot: number, requestId?: string): PartitionId {
    return present(this.trySplit(parent, { slot: slot as Slot }, requestId), 'the split begins');
  }

  /** Returns the child, or undefined if the map rejects the cut. */
  trySplit(parent: number, cut: Cut, requestId?: string): PartitionId | undefined {
    const begun = { parent: parent as PartitionId, cut };
    this.apply({ kind: 'begin-split', ...begun, requestId });
    if (this.map.pendingChange === undefined) return undefined;
    const { attempt, child } = this.map.pendingChange;
    const layout = this.map.lineage.layout + 1;
    const index = (100 * layout) as LogIndex;
    const split = { ...begun, child, index, counter: index, revision: index, layout };
    this.apply({ kind: 'end-change', attempt, split });
    return child;
  }

  /** Returns false if the map rejects it. */
  merge(child: PartitionId): boolean {
    this.apply({ kind: 'begin-merge', child });
    const { pendingChange, lineage } = this.map;
    const split = lineage.splits.find((each) => each.child === child);
    if (pendingChange === undefined || split === undefined) return false;
    const layout = lineage.layout + 1;
    const counter = 100 * layout;
    const entry = { timestampMs: 1 as TimestampMs, revision: counter as LogIndex };
    const merge = { split, layout, counter, ...entry };
    this.apply({ kind: 'end-change', attempt: pendingChange.attempt, split: undefined, merge });
    return true;
  }

  /** Frees the number of a closed partition. */
  remove(partition: PartitionId): void {
    const { layout } = present(this.map.lineage.mergeOf(partition), 'the partition has merged');
    this.apply({ kind: 'remove-partition', partition, layout, term: 3 as Term });
  }
}
