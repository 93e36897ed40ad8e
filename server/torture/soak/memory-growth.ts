/** Decides whether a series of measurements shows a leak. */

/** Memory may grow by this factor, because the number of partitions varies. */
const growthMax = 1.1;

/**
 * Compares the last quarter of the measurements with the second one; the first is the warm-up. It uses their
 * medians, because a backlog raises single values, and an idle node returns memory to the system for a moment.
 */
export function hasGrown(bytes: readonly number[]): boolean {
  const quarter = Math.floor(bytes.length / 4);
  const early = medianOf(bytes.slice(quarter, 2 * quarter));
  const late = medianOf(bytes.slice(-quarter));
  return late > growthMax * early;
}

function medianOf(values: readonly number[]): number {
  return values.toSorted((one, other) => one - other)[(values.length - 1) >> 1] ?? Number.NaN;
}
