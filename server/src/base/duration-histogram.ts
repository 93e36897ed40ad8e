/** Counts durations by size, as a histogram for metrics. Adding one costs a few nanoseconds. */
export class Durations {
  /** Upper limits of the buckets in seconds, sorted. */
  readonly bounds: readonly number[];
  /** Number of durations in each bucket. The last one counts those above all limits. */
  readonly counts: number[];
  /** Sum of all durations in seconds. */
  sum = 0;

  constructor(bounds: readonly number[]) {
    this.bounds = bounds;
    this.counts = [...bounds, 0].map(() => 0);
  }

  get count(): number {
    return this.counts.reduce((sum, each) => sum + each, 0);
  }

  add(ms: number): void {
    const seconds = ms / 1_000;
    let at = 0;
    while (seconds > (this.bounds[at] ?? Number.POSITIVE_INFINITY)) at += 1;
    this.counts[at] = (this.counts[at] ?? 0) + 1;
    this.sum += seconds;
  }
}
