/**
 * Moves the closed blocks of histories to files, and keeps them out of snapshots for replicas that already
 * have them. The files of a history have the id of its space as their lane.
 */
import type { Reader } from '@tuplet/proto';
import type { FileAddress } from '../../../base/file-address.ts';
import type { SpaceId } from '../../../base/ids.ts';
import { filterOf } from '../../../core/partition/history/block-filter.ts';
import type { Block, SpaceHistory } from '../../../core/partition/history/space-history.ts';
import type { PartitionState } from '../../../core/partition/partition-state.ts';
import { readHistoryItem, type SavedBlock } from '../../../schema/gen/snapshot.ts';
import { type FileWriter, packRecord } from '../../storage/file-store.ts';
import type { PartitionGroup } from '../raft-groups/partition-group.ts';

/** Maximum number of blocks in one write, about 4 MiB. Each write costs a sync. */
const batchBlocks = 32;
/** Each turn gets one block, and one more for each of these bytes that wait, so that they cannot pile up. */
const behindBytes = 2 * 1_024 * 1_024;

/** The history with the most bytes that belong in files. Undefined if none has any. */
export function fullestHistory(
  groups: readonly PartitionGroup[],
): readonly [PartitionGroup, SpaceHistory] | undefined {
  let fullest: readonly [PartitionGroup, SpaceHistory] | undefined;
  for (const group of groups)
    for (const history of group.state.finished.spaces.values())
      if (history.unspilledBytes > (fullest?.[1].unspilledBytes ?? 0)) fullest = [group, history];
  return fullest;
}

/** `pause` lets other work run, and resolves with whether this work can continue. */
export async function spillBlocks(
  history: SpaceHistory,
  append: FileWriter['append'],
  pause: () => Promise<boolean>,
): Promise<void> {
  const { space } = history.options;
  const blocks = history.unspilled().slice(0, batchBlocks);
  const records: Uint8Array[] = [];
  const perTurn = 1 + Math.floor(history.unspilledBytes / behindBytes);
  for (const [at, { place }] of blocks.entries()) {
    const jobs = place.jobs as Uint8Array;
    records.push(packRecord(space, jobs), packRecord(space, filterOf(jobs)));
    if (at % perTurn === 0 && !(await pause())) return;
  }
  const addresses = await append(records);
  if (!(await pause())) return;
  for (const [at, block] of blocks.entries())
    history.move(block, { kind: 'files', jobs: addresses[2 * at], filter: addresses[2 * at + 1] });
}

/** Follows the items of histories in a snapshot, and knows the block that the last one belongs to. */
export class SavedBlocks {
  #space = 0 as SpaceId;
  #block: SavedBlock | undefined;
  #isFilter = false;

  /** Call it with each of these items. Throws DecodeError. */
  see(reader: Reader): void {
    const item = readHistoryItem(reader);
    this.#isFilter = item.kind === 'filter';
    if (item.kind === 'history') this.#space = item.options.space;
    if (item.kind !== 'filter') this.#block = item.kind === 'block' ? item : undefined;
  }

  /** Whether a replica that has applied this entry has the block. */
  isAt(applied: number): boolean {
    return this.#block !== undefined && this.#block.closedAt <= applied;
  }

  /** Whether the last item needs a record: it is a filter, or a block without its jobs. */
  get needsRecord(): boolean {
    const { jobs, size = 0 } = this.#block ?? {};
    return jobs === undefined && size > 0;
  }

  /**
   * This replica's copy of the record of the last item: an address, a new record, or neither if its
   * file was damaged. Undefined if the replica does not know the block.
   */
  own(
    state: PartitionState | undefined,
  ): { readonly address?: FileAddress | undefined; readonly record?: Uint8Array } | undefined {
    const { first = 0, closedAt } = this.#block ?? {};
    const block: Block | undefined = state?.finished.spaces
      .get(this.#space)
      ?.blockBefore(first + 1);
    if (block?.first !== first || block.closedAt !== closedAt) return undefined;
    // The entry that has tainted a state can have added a placeholder to its block.
    if (state?.isTainted && closedAt === state.appliedIndex) return undefined;
    const { place } = block;
    if (place.kind === 'files') return { address: this.#isFilter ? place.filter : place.jobs };
    const contents = this.#isFilter ? filterOf(place.jobs) : place.jobs;
    return { record: packRecord(this.#space, contents) };
  }
}
