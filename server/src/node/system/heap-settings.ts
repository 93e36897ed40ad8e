/** The settings of V8's heap. They are made in code, because nobody should need flags to start a server. */
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8';

/**
 * V8 collects garbage when the heap has grown by this many percent. By itself it can wait for 300%, so that
 * a burst of rejected calls needs 100 MB. With much less, it collects a small heap several times a second,
 * because the young objects might not fit into it.
 */
const heapGrowthPercent = 80;
/**
 * V8 keeps the shapes that compiled code uses for this many collections after their last object has died. With
 * its default of 2, each pause between two bursts of jobs discards the code for jobs.
 */
const shapesKeptCollections = 1_000;
/** The young generation stops growing at this share of the memory limit. Node.js 24 lets it reach 128 MiB. */
const youngShare = 1 / 16;
/** On any node it stops at this size, in bytes, as with Node.js 20. */
const youngBytesMax = 32 * 1_024 * 1_024;

/**
 * Sets up the heap for a memory limit in bytes. Call the result regularly: it limits the young generation.
 * That cannot be a fixed setting, because V8 reads `--max-semi-space-size` only when the process starts.
 */
export function configureHeap(memoryBytesMax: number): () => void {
  setFlagsFromString(`--heap-growing-percent=${heapGrowthPercent}`);
  setFlagsFromString(`--retain-maps-for-n-gc=${shapesKeptCollections}`);
  const bytesMax = Math.min(youngBytesMax, youngShare * memoryBytesMax);
  let couldGrow = true;
  return () => {
    const young = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space');
    const canGrow = (young?.space_size ?? 0) < bytesMax;
    if (canGrow !== couldGrow) setFlagsFromString(`--semi-space-growth-factor=${canGrow ? 2 : 1}`);
    couldGrow = canGrow;
  };
}
