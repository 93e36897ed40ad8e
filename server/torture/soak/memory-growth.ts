/** Decides whether a series of measurements shows a leak. */

/** Memory may grow by this factor, because the number of partitions varies. */
const growthMax = 1.1;

/**
 * Compares the last quarter of the measurements with the second one; the first is the warm-up. It uses the lowest
 * value of each, because a backlog or a snapshot raises the others for a moment.
 */
export function hasGrown(bytes: readonly number[]): boolean {
  const quarter = Math.floor(bytes.length / 4);
  const early = Math.min(...bytes.slice(quarter, 2 * quarter));
  const late = Math.min(...bytes.slice(-quarter));
  return late > growthMax * early;
}
