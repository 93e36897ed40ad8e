/** Configures the V8 heap in code, so that the server needs no command-line flags. */
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';

const mib = 1_024 * 1_024;

/**
 * V8 runs a full collection when the heap has grown by this percentage. Garbage counts towards the memory
 * limit, and V8's default of up to 300% lets a burst of rejected calls use 100 MB.
 */
const heapGrowthPercent = 30;
/**
 * A small heap can always grow by this share of the young generation. With half of it or less, V8 runs a full
 * collection several times a second, because the young objects might not fit.
 */
const youngRoomShare = 0.6;
/** The young generation stops growing at this share of the memory limit. V8 would let it reach 128 MiB. */
const youngShare = 1 / 16;
/** On any node it stops at this size, in bytes. */
const youngBytesMax = 32 * mib;
/**
 * V8 keeps the shapes that compiled code uses for this many collections after their last object has died. With
 * its default of 2, each pause between two bursts of jobs discards the code for jobs.
 */
const shapesKeptCollections = 1_000;

/**
 * Sets up the heap for a memory limit in bytes. Call the result regularly. Fixed settings would not do: the right
 * growth depends on the size of the heap, and V8 reads `--max-semi-space-size` only when the process starts.
 */
export function configureHeap(memoryBytesMax: number): () => void {
  setFlagsFromString(`--retain-maps-for-n-gc=${shapesKeptCollections}`);
  const youngMax = Math.min(youngBytesMax, youngShare * memoryBytesMax);
  let current = '';
  return () => {
    const young = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space');
    // `space_size` has only the pages that are in use. Both halves count, in whole MiB.
    const halfBytes = (young?.space_used_size ?? 0) + (young?.space_available_size ?? 0);
    const youngBytes = 2 * mib * Math.ceil(halfBytes / mib);
    const oldBytes = getHeapStatistics().used_heap_size - (young?.space_used_size ?? 0);
    // In steps of 5%, so that the flags rarely change.
    const roomPercent = 5 * Math.ceil((20 * youngRoomShare * youngBytes) / oldBytes);
    const percent = Math.max(heapGrowthPercent, roomPercent);
    const factor = youngBytes < youngMax ? 2 : 1;
    const wanted = `--heap-growing-percent=${percent} --semi-space-growth-factor=${factor}`;
    if (wanted !== current) setFlagsFromString(wanted);
    current = wanted;
  };
}
