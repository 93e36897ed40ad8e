/** What a partition knows about its ancestors and its children. */

import { KeyedTags, keyOf, type Value } from '@tuplet/proto';
import { flatMap } from '../../../base/collections.ts';
import type { LogIndex, PartitionId, SpaceId, TimestampMs } from '../../../base/ids.ts';
import type { OutboxMessage } from '../../../schema/gen/log.ts';
import type { KeyCut, Merge, Split } from '../../../schema/gen/map.ts';
import { rootOf } from '../../cluster/lineage.ts';

/** The part of a family that snapshots contain. */
export interface SavedFamily {
  readonly splits?: readonly Split[] | undefined;
  readonly merges?: readonly Merge[] | undefined;
  readonly layout?: number | undefined;
  readonly forgottenLayout?: number | undefined;
}

/** Where a stream is in a parent when it has reached a merge. No entry has this revision. */
export function beforeMerge({ revision }: Merge): LogIndex {
  return (revision - 1) as LogIndex;
}

export class Family {
  /** The splits of this partition, and the earlier ones of its ancestors, unless it has undone them. The oldest first. */
  splits: readonly Split[];
  /** Its own splits. */
  children: readonly Split[] = [];
  /** The recent merges of its children, and at last its own. The oldest first. */
  merges: readonly Merge[];
  /** The layout that its last split or merge has created, or else its birth. */
  layout: number;
  /** The layout of the newest merge that was dropped from `merges`. 0: none. */
  forgottenLayout: number;
  /** The split that has created it. Undefined for an initial partition. */
  readonly birth: Split | undefined;
  readonly #partition: PartitionId;

  constructor(partition: PartitionId, saved: SavedFamily = {}) {
    const { splits = [], merges = [], layout, forgottenLayout = 0 } = saved;
    this.#partition = partition;
    // Use the last match: an earlier child of an ancestor may have had the same number.
    this.birth = splits.findLast(({ child }) => child === partition);
    this.splits = splits;
    this.merges = merges;
    this.layout = layout ?? splits.at(-1)?.layout ?? 0;
    this.forgottenLayout = forgottenLayout;
    this.#setSplits(splits);
  }

  /** The initial partition from which this one descends. */
  get root(): PartitionId {
    return this.birth === undefined ? this.#partition : rootOf(this.splits, this.birth.parent);
  }

  /** Set once it has returned its tuples to its parent. */
  get closing(): Merge | undefined {
    const last = this.merges.at(-1);
    return last?.split.child === this.#partition ? last : undefined;
  }

  addChild(split: Split): void {
    this.#setSplits([...this.splits, split]);
    this.layout = split.layout;
  }

  /** Records the merge of a child, or of this partition. */
  addMerge(merge: Merge): void {
    if (merge.split.parent === this.#partition)
      this.#setSplits(this.splits.filter(({ layout }) => layout !== merge.split.layout));
    this.merges = [...this.merges, merge];
    this.layout = merge.layout;
  }

  /** When the oldest merge happened that it can forget, or Infinity. The map may not have its last change yet. */
  get oldestMergeMs(): number {
    const [oldest] = this.merges;
    return oldest && oldest.layout < this.layout ? oldest.timestampMs : Number.POSITIVE_INFINITY;
  }

  /** Forgets that merge, if it has happened until this time. Returns it. */
  forgetMerge(untilMs: TimestampMs): Merge | undefined {
    if (this.oldestMergeMs > untilMs) return undefined;
    const [oldest] = this.merges;
    this.merges = this.merges.slice(1);
    this.forgottenLayout = oldest?.layout ?? 0;
    return oldest;
  }

  #setSplits(splits: readonly Split[]): void {
    this.splits = splits;
    this.children = splits.filter(({ parent }) => parent === this.#partition);
  }

  /** The children that can have tuples of a message's space, and that its sender has not known. */
  unknownChildren({
    space,
    layout = 0,
  }: Pick<OutboxMessage, 'space' | 'layout'>): readonly Split[] {
    return this.children.filter(
      (split) => split.layout > layout && (split.cut.keys?.space ?? space) === space,
    );
  }

  /** Whether no split between slots has left this slot to another partition. */
  hasSlot(slot: number): boolean {
    return this.#hasSlotAfter(slot, this.splits);
  }

  /** Whether undoing one of its splits returns a slot to this partition. */
  regainsSlot(slot: number, undone: Split): boolean {
    const others = this.splits.filter(({ layout }) => layout !== undone.layout);
    return !this.hasSlot(slot) && this.#hasSlotAfter(slot, others);
  }

  #hasSlotAfter(slot: number, splits: readonly Split[]): boolean {
    const first = this.birth?.cut.slot ?? 0;
    // An ancestor's cut above the first slot had moved these slots before this partition was born.
    const isUpperBound = ({ parent, cut }: Split): boolean =>
      cut.keys === undefined && (parent === this.#partition || cut.slot > first);
    return slot >= first && !splits.some((split) => isUpperBound(split) && slot >= split.cut.slot);
  }

  /** G4: the child of the first split between the keys of a tag. Undefined if there is none. */
  limiterOf(space: SpaceId, tag: Value): PartitionId | undefined {
    const [first] = this.keyCutsOf(space, tag);
    return first && this.splits.find(({ cut }) => cut.keys === first)?.child;
  }

  /** The splits between the keys of a tag. Empty if all its tuples are in one partition. */
  keyCutsOf(space: SpaceId, tag: Value): readonly KeyCut[] {
    return flatMap(this.splits, ({ cut: { keys } }) =>
      keys?.space === space && new KeyedTags(keys).hasTag(keyOf(tag)) ? keys : [],
    );
  }

  /** The hashes of a tag's keys that this partition has: from the first number up to, but without, the second. */
  hashesOf(space: SpaceId, tag: Value): readonly [number, number] {
    const cuts = this.keyCutsOf(space, tag);
    const from = this.birth?.cut.keys?.hash ?? 0;
    return [from, Math.min(2 ** 32, ...cuts.map(({ hash }) => hash).filter((hash) => hash > from))];
  }
}
