/** What a partition knows about its ancestors and its children. */

import { CompiledCut, type HashRange, hashesByPartition, keyOf, type Value } from '@tuplet/proto';
import type { LogIndex, PartitionId, SpaceId, TimestampMs } from '../../../base/ids.ts';
import type { OutboxMessage } from '../../../schema/gen/log.ts';
import type { Merge, Split, TagCut } from '../../../schema/gen/map.ts';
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
  /**
   * The merges of its children, then its own, oldest first. The newest stays after it is forgotten, because the
   * cluster map may not have it yet. So only `merges[0]` can be a forgotten merge.
   */
  merges: readonly Merge[];
  /** The layout that its last split or merge has created, or else its birth. */
  layout: number;
  /** The layout of the newest merge that streams can no longer follow. 0: none. */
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

  /** The merges that streams can follow, the oldest first. The child of an earlier one may have been removed. */
  get recentMerges(): readonly Merge[] {
    return this.merges[0]?.layout === this.forgottenLayout ? this.merges.slice(1) : this.merges;
  }

  /** The time of the oldest merge of a child that streams can still follow, or Infinity. */
  get oldestMergeMs(): number {
    const [oldest] = this.recentMerges;
    return oldest && oldest !== this.closing ? oldest.timestampMs : Number.POSITIVE_INFINITY;
  }

  /** Forgets that merge, if it has happened until this time. Returns it. */
  forgetMerge(untilMs: TimestampMs): Merge | undefined {
    if (this.oldestMergeMs > untilMs) return undefined;
    const [oldest, ...later] = this.recentMerges;
    this.merges = later.length > 0 ? later : this.merges.slice(-1);
    this.forgottenLayout = oldest?.layout ?? 0;
    return oldest;
  }

  /** Call it when the clock is set. A merge with a later time would not expire until then. */
  cutFuture(nowMs: TimestampMs): void {
    this.merges = this.merges.map((merge) =>
      merge.timestampMs > nowMs ? { ...merge, timestampMs: nowMs } : merge,
    );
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
      (split) => split.layout > layout && CompiledCut.of(split.cut).concerns(space),
    );
  }

  /** G4: the child of the first split between the keys of a tag. Undefined if there is none. */
  limiterOf(space: SpaceId, tag: Value): PartitionId | undefined {
    const key = keyOf(tag);
    return this.splits.find(({ cut }) => CompiledCut.of(cut).ofTag(space, key)?.hash)?.child;
  }

  /** The first cut between the keys of a tag. Undefined if all its tuples are in one partition. */
  keyCutOf(space: SpaceId, tag: Value): Pick<TagCut, 'tags' | 'key'> | undefined {
    if (this.splits.length === 0) return undefined;
    const key = keyOf(tag);
    for (const { cut } of this.splits) {
      const moved = CompiledCut.of(cut).ofTag(space, key);
      if (moved?.hash) return moved;
    }
    return undefined;
  }

  /** The hashes of a tag's keys that this partition has, or would have without one of its splits. Undefined if none. */
  hashesOf(space: SpaceId, slot: number, tag: Value, undone?: Split): HashRange | undefined {
    const splits = this.splits.filter(({ layout }) => layout !== undone?.layout);
    return hashesByPartition(splits, this.root, { space, slot, key: keyOf(tag) }).get(
      this.#partition,
    );
  }
}
