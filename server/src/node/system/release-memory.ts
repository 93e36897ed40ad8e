/** Returns unused memory to the system, and keeps garbage within the memory limit. */

import { performance } from 'node:perf_hooks';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { configureHeap } from './heap-settings.ts';
import { libcFunction } from './libc.ts';

/** An idle node returns memory to the system if at least this many bytes are free. */
const freedBytesMin = 32 * 1_024 * 1_024;
/** How often a node checks whether it can return memory to the system, in ms. */
const freedMemoryPollMs = 5_000;
/** A node counts as idle if it uses at most this share of a CPU. */
const idleShareMax = 0.1;
/** Without any calls, a node uses less than this share of a CPU. */
const restingShareMax = 0.03;
/** Approximate memory of a node without data, in bytes. */
const emptyNodeBytes = 96 * 1_024 * 1_024;
/** After this idle time, `freedBytesMin` applies, in ms. */
const shortPauseMs = 60_000;
/**
 * Used instead of `freedBytesMin` if the node was busy within `shortPauseMs`. Returning memory slows
 * down the next calls, because V8 must compile many functions again.
 */
const freedBytesMinPause = 80 * 1_024 * 1_024;
/**
 * A busy node returns memory to the system if at least this many bytes are free. This blocks the
 * node for up to a millisecond per MiB, so it must not wait until gigabytes are free.
 */
const freedBytesMinBusy = 512 * 1_024 * 1_024;
/** The largest heap on which the node forces each kind of collection, in bytes. On a larger one, the pause is too long. */
const heapBytesMax: Readonly<Record<Collection, number>> = {
  young: Number.POSITIVE_INFINITY,
  all: 96 * 1_024 * 1_024,
  // Higher, because compaction mostly runs on idle nodes.
  compact: 256 * 1_024 * 1_024,
};

/** How often a node compares its resident memory with its limit, in ms. */
const limitPollMs = 50;
/** Memory only grows under load, so the node polls less often below this share of a CPU. */
const quiet = { shareMax: 0.15, pollMs: 250 };
/** Above this share of the limit, the node forces collections, so that garbage does not cause rejected writes. */
const nearLimitShare = 0.8;
/** Near the limit, garbage may use this share of it. By default, V8 lets 64 MB of dead buffers pile up. */
const garbageShare = 1 / 16;
/** Lower bound of that allowance, in bytes. Without it, a small node would collect constantly. */
const garbageBytesMin = 16 * 1_024 * 1_024;
/** The young generation is collected when buffers have grown by this many bytes. That takes about 1 ms. */
const youngBufferBytes = 8 * 1_024 * 1_024;

/** V8 shrinks its heap only in the second of two collections. */
const releasesInRow = 2;

/** From fastest to slowest: a minor collection, a full one, and a full one with compaction. */
type Collection = 'young' | 'all' | 'compact';

/** Measures this process and releases its unused memory. */
interface ProcessMemory {
  /** Resident memory in bytes. */
  residentBytes(): number;
  /** The share of the time since the last call in which the process has worked. */
  busyShare(): number;
  /** Collects garbage, and returns free memory to the system. */
  release(collection: Collection): void;
}

/**
 * Decides when to release memory. Without this, a process keeps it: V8 collects hardly any garbage
 * while the process is idle, and glibc returns free memory only from the end of its heap.
 */
export class FreedMemory {
  readonly #process: ProcessMemory;
  /** The lowest resident memory since the last release, without the stored data. */
  #otherBytes = emptyNodeBytes;
  /** Number of releases still to do while the process is idle. */
  #releases = 0;
  /** Number of polls since the process was last busy. */
  #idlePolls = 0;

  constructor(process: ProcessMemory) {
    this.#process = process;
  }

  /** Call this every `freedMemoryPollMs` with the size of the stored data in bytes. */
  poll(dataBytes: number): void {
    const isIdle = this.#process.busyShare() <= idleShareMax;
    this.#idlePolls = isIdle ? this.#idlePolls + 1 : 0;
    if (this.#freedBytes(dataBytes) >= this.#freedBytesMin()) this.#releases = releasesInRow;
    else if (!isIdle || this.#releases === 0) return;
    this.#releases -= 1;
    this.#release(dataBytes, 'compact');
  }

  /**
   * Call this every `limitPollMs`. Releases memory near the limit, however busy the process is.
   * `othersBytes` is what the other processes of the server use of the same limit.
   */
  keepWithin(bytesMax: number, dataBytes: number, othersBytes = 0): void {
    if (this.#process.residentBytes() + othersBytes < nearLimitShare * bytesMax) return;
    const garbageBytes = Math.max(garbageBytesMin, garbageShare * bytesMax);
    if (this.#freedBytes(dataBytes) < garbageBytes) return;
    // Under load, this happens several times a second, and most garbage is short-lived buffers. Collecting
    // the whole heap each time would take half of the CPU.
    this.#process.release('young');
    if (this.#freedBytes(dataBytes) >= garbageBytes / 2) this.#release(dataBytes, 'all');
  }

  #freedBytes(dataBytes: number): number {
    const otherBytes = this.#process.residentBytes() - dataBytes;
    this.#otherBytes = Math.min(this.#otherBytes, otherBytes);
    return otherBytes - this.#otherBytes;
  }

  #release(dataBytes: number, collection: Collection): void {
    this.#process.release(collection);
    this.#otherBytes = this.#process.residentBytes() - dataBytes;
  }

  #freedBytesMin(): number {
    if (this.#idlePolls === 0) return freedBytesMinBusy;
    return this.#idlePolls * freedMemoryPollMs > shortPauseMs ? freedBytesMin : freedBytesMinPause;
  }
}

/** Releases unused memory of the process regularly, until it ends. Call it before data is loaded. */
export function releaseFreedMemory(
  bytesMax: number,
  dataBytes: () => number,
  othersBytes?: () => number,
): void {
  const adjustHeap = configureHeap(bytesMax);
  // The limit for growth only applies after a full collection. V8 would wait with the first one until the heap has 160 MB.
  adjustHeap();
  collectGarbage('all');
  const memory = new FreedMemory(thisProcess());
  const collectBuffers = bufferCollector();
  setInterval(() => memory.poll(dataBytes()), freedMemoryPollMs).unref();
  const cpuShare = cpuMeter();
  const poll = (): void => {
    adjustHeap();
    collectBuffers();
    memory.keepWithin(bytesMax, dataBytes(), othersBytes?.());
    setTimeout(poll, cpuShare() < quiet.shareMax ? quiet.pollMs : limitPollMs).unref();
  };
  poll();
}

/** Returns a function that frees short-lived buffers. V8 would wait until they have 64 MB or more. */
function bufferCollector(): () => void {
  let lowestBytes = Number.POSITIVE_INFINITY;
  return () => {
    const bytes = getHeapStatistics().external_memory;
    lowestBytes = Math.min(lowestBytes, bytes);
    if (bytes - lowestBytes < youngBufferBytes) return;
    collectGarbage('young');
    lowestBytes = bytes;
  };
}

/** Returns a function that tells the CPU time since its last call, as a share of the time that has passed. */
function cpuMeter(): () => number {
  let last = { cpuMs: 0, atMs: 0 };
  return () => {
    const { user, system } = process.cpuUsage();
    const now = { cpuMs: (user + system) / 1_000, atMs: performance.now() };
    const share = (now.cpuMs - last.cpuMs) / (now.atMs - last.atMs);
    last = now;
    return share;
  };
}

function thisProcess(): ProcessMemory {
  const cpuShare = cpuMeter();
  let loopUse = performance.eventLoopUtilization();
  let trim: (() => void) | undefined;
  return {
    residentBytes: () => process.memoryUsage.rss(),
    busyShare: () => {
      const share = cpuShare();
      const { utilization } = performance.eventLoopUtilization(loopUse);
      loopUse = performance.eventLoopUtilization();
      // A process with a CPU limit can be busy with a small share. But on a crowded machine, the
      // utilization of the event loop is high even without work.
      return share > restingShareMax ? Math.max(share, utilization) : share;
    },
    release: (collection) => {
      trim ??= heapTrimmer();
      const fits = getHeapStatistics().used_heap_size <= heapBytesMax[collection];
      if (fits) collectGarbage(collection);
      trim();
    },
  };
}

/** V8's `gc`, which only exists in contexts created after the flag is set. */
let gc: ((options?: { readonly type: 'minor' }) => void) | undefined;

function collectGarbage(what: Collection): void {
  if (gc === undefined) setFlagsFromString('--expose-gc');
  gc ??= runInNewContext('gc') as NonNullable<typeof gc>;
  // Without this, V8 keeps most pages of which only a small part is still in use.
  if (what === 'compact') setFlagsFromString('--compact-on-every-full-gc');
  if (what === 'young') gc({ type: 'minor' });
  else gc();
  if (what === 'compact') setFlagsFromString('--no-compact-on-every-full-gc');
}

/** glibc's `malloc_trim`. Does nothing with other C libraries. */
function heapTrimmer(): () => void {
  try {
    const trim = libcFunction('int malloc_trim(size_t pad)');
    return () => void trim(0);
  } catch {
    // The memory then stays with the process, which reuses it for later tuples.
    return () => undefined;
  }
}
