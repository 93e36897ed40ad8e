/** What a partition knows about its ancestors and its children. */

import { countersPerPartition, KeyedTags, keyOf, type Value } from '@tuplet/proto';
import {
  counterOf,
  idIn,
  type PartitionId,
  partitionOf,
  type SpaceId,
  type TupleId,
} from '../../../base/ids.ts';
import type { OutboxMessage } from '../../../schema/gen/log.ts';
import type { KeyCut, Split } from '../../../schema/gen/map.ts';
import { ancestry, rootOf } from '../../cluster/lineage.ts';
import type { TupleIds } from '../store/tuple-store.ts';

export class Family implements TupleIds {
  /** The splits of this partition, and the earlier ones of its ancestors. The oldest first. */
  splits: readonly Split[];
  /** Its own splits. */
  children: readonly Split[];
  /** 0 if it has none. */
  newestChild: PartitionId | 0;
  readonly #partition: PartitionId;
  readonly #ancestry: readonly Split[];

  constructor(partition: PartitionId, splits: readonly Split[] = []) {
    this.#partition = partition;
    this.#ancestry = ancestry(splits, partition);
    this.splits = splits;
    this.children = splits.filter(({ parent }) => parent === partition);
    this.newestChild = this.children.at(-1)?.child ?? 0;
  }

  /** The initial partition from which this one descends. */
  get root(): PartitionId {
    return rootOf(this.splits, this.#partition);
  }

  addChild(split: Split): void {
    this.splits = [...this.splits, split];
    this.children = [...this.children, split];
    this.newestChild = split.child;
  }

  /**
   * The id of the tuple with this counter. A child continues the counter of its parent, so a newer tuple
   * always has a higher id.
   */
  idOf(counter: number): TupleId {
    for (const split of this.#ancestry)
      if (counter <= split.counter) return idIn(split.parent, counter) as TupleId;
    return idIn(this.#partition, counter) as TupleId;
  }

  /** The highest counter in this partition whose id is at most `id`. Any partition can have written `id`. */
  counterUpTo(id: number): number {
    const [writer, counter] = [partitionOf(id as TupleId), counterOf(id)];
    let older = 0;
    for (const split of this.#ancestry) {
      if (writer < split.parent) return older;
      if (writer === split.parent) return Math.max(older, Math.min(counter, split.counter));
      older = split.counter;
    }
    if (writer === this.#partition) return Math.max(older, counter);
    return writer < this.#partition ? older : countersPerPartition;
  }

  /** The children that can have tuples of a message's space, and that its sender has not known. */
  unknownChildren({
    space,
    layout = 0,
  }: Pick<OutboxMessage, 'space' | 'layout'>): readonly Split[] {
    return this.children.filter(
      ({ child, cut }) => child > layout && (cut.keys?.space ?? space) === space,
    );
  }

  /** G4: the child of the first split between the keys of a tag. Undefined if there is none. */
  limiterOf(space: SpaceId, tag: Value): PartitionId | undefined {
    const [first] = this.keyCutsOf(space, tag);
    return first && this.splits.find(({ cut }) => cut.keys === first)?.child;
  }

  /** The splits between the keys of a tag. Empty if all its tuples are in one partition. */
  keyCutsOf(space: SpaceId, tag: Value): readonly KeyCut[] {
    return this.splits.flatMap(({ cut: { keys } }) =>
      keys?.space === space && new KeyedTags(keys).hasTag(keyOf(tag)) ? keys : [],
    );
  }

  /** The hashes of a tag's keys that this partition has: from the first number up to, but without, the second. */
  hashesOf(space: SpaceId, tag: Value): readonly [number, number] {
    const cuts = this.keyCutsOf(space, tag);
    const own = this.#ancestry.at(-1)?.cut.keys;
    const from = own?.hash ?? 0;
    return [from, Math.min(2 ** 32, ...cuts.map(({ hash }) => hash).filter((hash) => hash > from))];
  }
}
