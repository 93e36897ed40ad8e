/** Checks whether the process has memory for more tuples. */
import { totalmem } from 'node:os';
import { getHeapStatistics } from 'node:v8';
import type { Clock } from '../../base/environment.ts';

/**
 * How often a node measures its memory use, in ms. In between, it can write only a small part of
 * its memory.
 */
const memoryPollMs = 50;
/** Usable share of the available memory. The rest is for requests, snapshots and garbage. */
const share = 0.75;
/**
 * Resident memory of a process that V8 does not report, in bytes: 50 MB of code, 20 MB for threads, and
 * 30 MB of gaps between buffers.
 */
const runtimeBytes = 100_000_000;
/** Heap and buffers can always use this much, in bytes. With less, an empty node would be full. */
const usableBytesMin = 100_000_000;

/** Default memory limit in bytes: three quarters of the memory of the container or machine. */
export function memoryBytesDefault(): number {
  // Without a container limit, this value is meaningless.
  const constrained = process.constrainedMemory();
  return Math.floor(share * (constrained > 0 ? Math.min(constrained, totalmem()) : totalmem()));
}

/** Memory used by the process. */
export interface Taken {
  readonly bytes: number;
  /**
   * Used share of the JavaScript heap. V8 ends the process when its heap is full, even if the
   * machine has free memory.
   */
  readonly heapShare: number;
}

/** Measures the used memory from time to time. */
export class MemoryLimit {
  /** Whether the server has other processes, which count towards the same limit. */
  readonly isShared: boolean;
  /** What this process can use for objects if all processes use the same, in bytes. */
  readonly usableBytes: number;
  readonly #clock: Clock;
  readonly #bytesMax: number;
  readonly #runtimeBytes: number;
  readonly #taken: () => Taken;
  readonly #othersBytes: () => number;
  #polledMs = Number.NEGATIVE_INFINITY;
  #isFull = false;

  /** `othersBytes` returns the sum of `Taken.bytes` of the other `processes` of the server. */
  constructor(
    clock: Clock,
    bytesMax: number,
    taken: () => Taken = memoryTaken,
    othersBytes: () => number = () => 0,
    processes = 1,
  ) {
    this.isShared = processes > 1;
    this.#clock = clock;
    this.#bytesMax = bytesMax;
    const spareBytes = Math.floor(bytesMax / processes) - usableBytesMin;
    this.#runtimeBytes = Math.min(runtimeBytes, Math.max(0, spareBytes));
    const heapBytes = share * getHeapStatistics().heap_size_limit;
    const ownBytes = Math.max(usableBytesMin, bytesMax / processes - this.#runtimeBytes);
    this.usableBytes = Math.min(heapBytes, ownBytes);
    this.#taken = taken;
    this.#othersBytes = () => othersBytes() + (processes - 1) * this.#runtimeBytes;
  }

  /**
   * This process's part of the limit, in bytes. It follows what the processes use. With equal parts, a
   * backlog in one partition could use only a fraction of the machine.
   */
  get bytesMax(): number {
    const othersBytes = this.#othersBytes();
    if (othersBytes === 0) return this.#bytesMax;
    const { bytes } = this.usage();
    return Math.floor(this.#bytesMax * (bytes / (bytes + othersBytes)));
  }

  /**
   * Whether the process uses more than its limit, or too much of its heap. Garbage counts until V8
   * collects it. But V8 collects it early enough that at least half of a full heap is live data.
   */
  get isFull(): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#polledMs < memoryPollMs) return this.#isFull;
    this.#polledMs = nowMs;
    this.#isFull = this.usage().share > 1;
    return this.#isFull;
  }

  /** The usage and the limit of all processes of the server. A full heap counts as a full memory. */
  get total(): { readonly usedBytes: number; readonly limitBytes: number } {
    return {
      usedBytes: Math.ceil(this.usage().share * this.#bytesMax),
      limitBytes: this.#bytesMax,
    };
  }

  /** The usage and the limit, for errors. */
  get text(): string {
    const { bytes, heapShare } = this.#taken();
    if (heapShare > share)
      return `${Math.round(100 * heapShare)} % of the JavaScript heap is used, limit ${100 * share} %`;
    const usedBytes = bytes + this.#runtimeBytes + this.#othersBytes();
    return `${Math.ceil(usedBytes / 1e6)} MB are used, limit ${Math.floor(this.#bytesMax / 1e6)} MB`;
  }

  /** Used bytes, and the share of the limit that is used: of memory or of the heap. */
  usage(): { readonly bytes: number; readonly share: number } {
    const taken = this.#taken();
    const bytes = taken.bytes + this.#runtimeBytes;
    const allBytes = bytes + this.#othersBytes();
    return { bytes, share: Math.max(allBytes / this.#bytesMax, taken.heapShare / share) };
  }
}

/**
 * Counts all pages of the heap, also their free parts, and all buffers. The resident size would also
 * count memory that malloc keeps for reuse: where that cannot be returned, a node would stay full forever.
 */
export function memoryTaken(): Taken {
  const heap = getHeapStatistics();
  return {
    bytes: heap.total_physical_size + heap.external_memory,
    heapShare: heap.used_heap_size / heap.heap_size_limit,
  };
}
