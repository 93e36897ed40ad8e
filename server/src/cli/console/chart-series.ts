/** Keeps the loads of all spaces for the charts. Nodes keep no statistics. */
import type { RatedLoad } from '../cluster-status/rates.ts';
import type { ConsoleCalls, Series } from './api.ts';

/** How long loads are kept, in ms. */
const keptMs = 900_000;
/** Time between two points of a chart, in ms. */
const everyMs = 5_000;
/** Number of points of a trend. */
const trendLength = 45;

interface Point {
  readonly atMs: number;
  readonly spaces: readonly RatedLoad[];
}

export class Charted {
  #points: readonly Point[] = [];
  #count = 0;

  /** Number of points ever added. */
  get count(): number {
    return this.#count;
  }

  /** Adds the present loads if the last ones are old enough. */
  add(spaces: readonly RatedLoad[], atMs: number): void {
    if (atMs - (this.#points.at(-1)?.atMs ?? Number.NEGATIVE_INFINITY) < everyMs) return;
    this.#points = [...this.#points.filter((each) => atMs - each.atMs < keptMs), { atMs, spaces }];
    this.#count += 1;
  }

  /** The series of a space, or those of all together. */
  of(space: string | undefined): Awaited<ReturnType<ConsoleCalls['series']>> {
    return { series: seriesOf(this.#points, space), trends: this.#trends() };
  }

  #trends(): Record<string, readonly number[]> {
    const step = Math.ceil(this.#points.length / trendLength);
    const points = this.#points.filter((_, at) => (this.#points.length - 1 - at) % step === 0);
    const trends: Record<string, number[]> = {};
    for (const { name } of points.at(-1)?.spaces ?? []) trends[name] = points.map(() => 0);
    for (const [at, { spaces }] of points.entries())
      for (const { name, ready } of spaces) {
        const trend = trends[name];
        if (trend !== undefined) trend[at] = ready;
      }
    return Object.fromEntries(Object.entries(trends).filter(([, trend]) => trend.some(Boolean)));
  }
}

function seriesOf(points: readonly Point[], space: string | undefined): Series {
  const loads = points.map(({ spaces }) =>
    spaces.filter(({ name }) => space === undefined || name === space),
  );
  const rates = (rate: 'writes' | 'takes' | 'failures'): readonly (number | null)[] =>
    loads.map((each) =>
      each.some(({ perSecond }) => perSecond === null)
        ? null
        : each.reduce((sum, { perSecond }) => sum + (perSecond?.[rate] ?? 0), 0),
    );
  return {
    times: points.map(({ atMs }) => atMs / 1_000),
    writtenPerSecond: rates('writes'),
    takenPerSecond: rates('takes'),
    failedPerSecond: rates('failures'),
    ready: loads.map((each) => each.reduce((sum, { ready }) => sum + ready, 0)),
    oldest: loads.map(
      (each) => Math.max(0, ...each.map(({ oldestReadyMs = 0 }) => oldestReadyMs)) / 1_000,
    ),
  };
}
