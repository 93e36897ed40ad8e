/** Keeps the finished jobs of one space in blocks, and removes old blocks (semantics 13.3). */

import { Writer } from '@tuplet/proto';
import { assert } from '../../../base/assert.ts';
import type { FileAddress } from '../../../base/file-address.ts';
import type { LogIndex } from '../../../base/ids.ts';
import type { StateLimits } from '../../../base/limits.ts';
import type { KeepDoneCommand, RemoveDoneCommand } from '../../../schema/gen/log.ts';
import { type FinishedJob, writeFinishedJob } from '../../../schema/gen/results.ts';
import type { PartitionFiles } from '../store/file-references.ts';

/**
 * A block is closed after this share of `keepMs`, because its jobs are removed together. Replicas must
 * agree on this number and the next, so they can only change with a new format.
 */
const blockShare = 8;
/** But not earlier than this, in ms. */
const blockMsMin = 60_000;

/** Jobs that have ended one after the other. */
interface JobRange {
  /** The number of the first job. */
  readonly first: number;
  /** How many numbers the range has. After a removal, it has fewer jobs. */
  readonly count: number;
  readonly firstMs: number;
  readonly lastMs: number;
  /** Size of the encoded jobs in bytes. */
  readonly size: number;
  /** The log entry that has closed the block, or has last removed jobs from it. 0 while it is open. */
  readonly closedAt: number;
  /** `lastMs` by the partition's present clock, if that was set since. */
  readonly agesFromMs?: number | undefined;
}

/** Where a block is. Replicas differ in this. */
export type BlockPlace =
  | { readonly kind: 'memory'; readonly jobs: Uint8Array }
  | {
      readonly kind: 'files';
      /** Undefined if its file was damaged, and no other replica has sent a copy. */
      readonly jobs: FileAddress | undefined;
      readonly filter: FileAddress | undefined;
    };

/** Never changed, only replaced, because snapshots and searches share it. */
export interface Block extends JobRange {
  readonly place: BlockPlace;
}

export interface HistoryState {
  readonly files: PartitionFiles;
  readonly limits: StateLimits;
  readonly appliedIndex: LogIndex;
}

export class SpaceHistory {
  options: KeepDoneCommand;
  /** The history has every job that has ended at this time or later. */
  sinceMs: number;
  /** The end of the newest job that the size limit has removed. 0 if there is none. */
  cutMs = 0;
  readonly #state: HistoryState;
  /** The closed blocks, the oldest first. */
  readonly #blocks: Block[] = [];
  /** Size of the closed blocks, and of those among them that are in memory. */
  #closedBytes = 0;
  #unspilledBytes = 0;
  #missingCount = 0;
  /** The open block. Bytes are only added, so that views of it stay valid. */
  #writer = newWriter();
  #open = { first: 1, count: 0, firstMs: 0, lastMs: 0 };

  constructor(options: KeepDoneCommand, sinceMs: number, state: HistoryState) {
    this.options = options;
    this.sinceMs = sinceMs;
    this.#state = state;
  }

  /** The closed blocks, the oldest first. */
  get blocks(): readonly Block[] {
    return this.#blocks;
  }

  /** The open block as it is now. It can be empty. */
  get open(): Block {
    const { bytes, position: size } = this.#writer;
    return {
      ...this.#open,
      size,
      closedAt: 0,
      place: { kind: 'memory', jobs: bytes.subarray(0, size) },
    };
  }

  /** Number of jobs, including removed ones whose neighbours are still there. */
  get count(): number {
    const { first, count } = this.#open;
    return first + count - (this.#blocks[0]?.first ?? first);
  }

  /** Size of all jobs before compression, in bytes. */
  get bytes(): number {
    return this.#closedBytes + this.#writer.position;
  }

  /** Size of the jobs that are in memory, in bytes. */
  get heldBytes(): number {
    return this.#unspilledBytes + this.#writer.position;
  }

  /** Size of the closed blocks that are still in memory, in bytes. */
  get unspilledBytes(): number {
    return this.#unspilledBytes;
  }

  /** Whether this replica has no copy of some block. */
  get isIncomplete(): boolean {
    return this.#missingCount > 0;
  }

  /** The closed blocks that are still in memory, the oldest first. */
  unspilled(): readonly Block[] {
    const found: Block[] = [];
    for (let [at, left] = [this.#blocks.length - 1, this.#unspilledBytes]; left > 0; at -= 1) {
      const block = this.#blocks[at] as Block;
      if (block.place.kind !== 'memory') continue;
      found.push(block);
      left -= block.size;
    }
    return found.reverse();
  }

  /** When `trim` has something to do. Infinity if there are no jobs. */
  get dueMs(): number {
    const [oldest] = this.#blocks;
    const oldestMs = oldest === undefined ? Number.POSITIVE_INFINITY : endMs(oldest);
    return Math.min(this.#closeMs, oldestMs + this.options.keepMs);
  }

  get #isFull(): boolean {
    return this.#writer.position >= this.#state.limits.doneBlockBytes;
  }

  get #closeMs(): number {
    if (this.#open.count === 0) return Number.POSITIVE_INFINITY;
    return this.#open.firstMs + Math.max(blockMsMin, Math.floor(this.options.keepMs / blockShare));
  }

  /** Whether the size limit has removed jobs that are not old enough yet. */
  isCut(timestampMs: number): boolean {
    return this.cutMs > 0 && this.cutMs + this.options.keepMs > timestampMs;
  }

  /** The newest block with a job below this number. */
  blockBefore(number: number): Block | undefined {
    if (this.#open.count > 0 && this.#open.first < number) return this.open;
    return this.#blocks[this.#countBefore(number) - 1];
  }

  add(job: FinishedJob): void {
    const [writer, open] = [this.#writer, this.#open];
    const mark = writer.open();
    writeFinishedJob(writer, job);
    writer.close(mark);
    if (open.count === 0) open.firstMs = job.endedAtMs;
    open.count += 1;
    open.lastMs = job.endedAtMs;
    if (this.#isFull) this.trim(job.endedAtMs);
  }

  /** Closes the open block if it is full or old, and removes the blocks beyond the limits. */
  trim(timestampMs: number): void {
    if (this.#isFull || this.#closeMs <= timestampMs) this.#close();
    const { keepMs, bytesMax } = this.options;
    let count = 0;
    for (const block of this.#blocks) {
      const isOld = endMs(block) + keepMs <= timestampMs;
      // One job that is larger than the limit must not remove itself.
      const isNewest = count === this.#blocks.length - 1;
      if (!isOld && (this.#closedBytes <= bytesMax || isNewest)) break;
      if (!isOld) this.cutMs = endMs(block);
      this.sinceMs = Math.max(this.sinceMs, endMs(block) + 1);
      this.#release(block);
      count += 1;
    }
    if (count > 0) this.#blocks.splice(0, count);
  }

  /**
   * Keeps the age of the jobs that ended after `afterMs` while the partition's clock is set. `moved`
   * converts a time to the new clock. The jobs keep their dates.
   */
  moveTimes(moved: (timeMs: number) => number, afterMs: number): void {
    if (this.#open.count > 0) this.#close();
    for (const [at, block] of this.#blocks.entries())
      if (endMs(block) > afterMs) this.#blocks[at] = { ...block, agesFromMs: moved(endMs(block)) };
    if (this.sinceMs > afterMs) this.sinceMs = Math.min(this.sinceMs, moved(this.sinceMs));
    if (this.cutMs > afterMs) this.cutMs = moved(this.cutMs);
  }

  /** Replaces the jobs of a block by fewer ones. Returns false if the block has changed meanwhile. */
  remove({ first, closedAt, size, jobs: kept }: RemoveDoneCommand): boolean {
    const read = this.blockBefore(first + 1);
    if (read?.first !== first || read.closedAt !== closedAt) return false;
    // An open block may have grown.
    const later = closedAt === 0 ? this.#writer.view().subarray(size) : [];
    const jobs = new Uint8Array(kept.length + later.length);
    jobs.set(kept);
    jobs.set(later, kept.length);
    if (closedAt === 0) this.#close();
    const at = this.#countBefore(first);
    const [before, block] = [this.#blocks[at - 1], this.#blocks[at] as Block];
    this.#release(block);
    if (jobs.length > 0) {
      const changed = { size: jobs.length, closedAt: this.#state.appliedIndex };
      this.#blocks[at] = this.#kept({ ...block, ...changed, place: { kind: 'memory', jobs } });
      return true;
    }
    // Only the open block can be empty, and the numbers must have no gaps.
    if (before !== undefined)
      this.#blocks[at - 1] = { ...before, count: before.count + block.count };
    this.#blocks.splice(at, 1);
    return true;
  }

  /** Releases all blocks. Discard the history afterwards. */
  clear(): void {
    for (const block of this.#blocks.splice(0)) this.#release(block);
  }

  /** Records that a closed block is in another place now. Does nothing if it was removed or moved. */
  move(block: Block, place: BlockPlace): void {
    const at = this.#countBefore(block.first);
    if (this.#blocks[at] !== block) return;
    this.#blocks[at] = this.#kept({ ...block, place });
    this.#release(block);
  }

  /** Loading: adds a block. Returns false if it does not continue the last one. */
  load(block: Block): boolean {
    const { place, size, closedAt, agesFromMs: _, ...range } = block;
    const last = this.#blocks.at(-1);
    if (last !== undefined && last.first + last.count !== block.first) return false;
    if (place.kind === 'memory' && place.jobs.length !== size) return false;
    if (closedAt > 0) this.#blocks.push(this.#kept(block));
    else if (place.kind === 'memory') {
      this.#open = range;
      this.#writer.reserve(size);
      this.#writer.bytes.set(place.jobs);
      this.#writer.position = size;
    } else return false;
    return true;
  }

  /** Checks the counters. Expensive, for tests. */
  verify(): void {
    const sum = (blocks: readonly Block[]): number =>
      blocks.reduce((bytes, { size }) => bytes + size, 0);
    assert(sum(this.#blocks) === this.#closedBytes, 'wrong size of a history');
    // Replicas call `trim` at different entries, so it must have nothing to do before `dueMs`.
    const isTrimmed = this.#closedBytes <= this.options.bytesMax || this.#blocks.length <= 1;
    assert(isTrimmed, 'a history must not exceed its limit');
    const unspilled = this.#blocks.filter(({ place }) => place.kind === 'memory');
    assert(sum(unspilled) === this.#unspilledBytes, 'wrong memory size of a history');
    const counts = this.#blocks.reduce((all, { count }) => all + count, this.#open.count);
    assert(counts === this.count, 'the jobs of a history must be numbered without gaps');
  }

  #close(): void {
    const { open } = this;
    const place = { kind: 'memory', jobs: this.#writer.finish() } as const;
    this.#blocks.push(this.#kept({ ...open, closedAt: this.#state.appliedIndex, place }));
    this.#writer = newWriter();
    this.#open = { first: open.first + open.count, count: 0, firstMs: 0, lastMs: 0 };
  }

  #kept(block: Block): Block {
    const { place, size } = block;
    this.#closedBytes += size;
    if (place.jobs === undefined) this.#missingCount += 1;
    if (place.kind === 'memory') this.#unspilledBytes += size;
    else
      for (const address of [place.jobs, place.filter]) if (address) this.#state.files.use(address);
    return block;
  }

  #release({ place, size }: Block): void {
    this.#closedBytes -= size;
    if (place.jobs === undefined) this.#missingCount -= 1;
    if (place.kind === 'memory') this.#unspilledBytes -= size;
    else
      for (const address of [place.jobs, place.filter])
        if (address) this.#state.files.release(address);
  }

  /** How many closed blocks begin below this number. */
  #countBefore(number: number): number {
    let [low, high] = [0, this.#blocks.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#blocks[middle] as Block).first < number) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/** When the last job of a block ended, by the partition's present clock. */
function endMs({ lastMs, agesFromMs }: Block): number {
  return agesFromMs ?? lastMs;
}

/** Blocks are part of the state, so their format must not depend on the level of the cluster. */
const blockFormatLevel = 1;

function newWriter(): Writer {
  const writer = new Writer(256);
  writer.level = blockFormatLevel;
  return writer;
}
