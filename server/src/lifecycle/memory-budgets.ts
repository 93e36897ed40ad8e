/** Divides the memory of a server among its processes, for large tuples and for log entries. */

import { snapshotTailsMemoryBytes } from '../node/replicas/snapshots/snapshotter.ts';
import { largeMemoryBytesMax } from '../node/replicas/spill/spiller.ts';
import { memoryBytesDefault } from '../node/system/memory-limit.ts';

/** The memory that each of a server's processes can use for data that it could also keep on disk. */
export function memoryBudgets(
  options: {
    readonly memoryBytesMax?: number | undefined;
    readonly largeMemoryBytes?: number | undefined;
  },
  processes: number,
): { readonly largeMemoryBytes: number; readonly snapshotTailsMemoryBytes: number } {
  const { memoryBytesMax = memoryBytesDefault() } = options;
  const { largeMemoryBytes = Math.min(largeMemoryBytesMax, memoryBytesMax / 16) } = options;
  return {
    largeMemoryBytes: largeMemoryBytes / processes,
    // With large tuples in files, entries can be much larger than the state. A start needs them twice.
    snapshotTailsMemoryBytes: Math.min(snapshotTailsMemoryBytes, memoryBytesMax / 6 / processes),
  };
}
