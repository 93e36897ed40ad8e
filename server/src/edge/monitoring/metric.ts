/**
 * Reads metrics for prom-client, which writes them. Its own counters and histograms would hash their
 * labels at each call, so a node keeps plain numbers, and converts them when Prometheus asks.
 */
import { type Gauge, Registry } from 'prom-client';
import type { Durations } from '../../base/duration-histogram.ts';

type Labels = Readonly<Record<string, string>>;

/** A metric whose values are read only when Prometheus asks for them. */
export interface Metric {
  readonly name: string;
  readonly help: string;
  /** Returns a value for each combination of labels. */
  readonly read: () => Iterable<readonly [Labels, number | Durations]>;
}

/** The present values of a metric, in the form of prom-client's `getMetricsAsJSON`. */
export interface MetricFamily {
  readonly name: string;
  readonly help: string;
  readonly values: readonly Sample[];
}

interface Sample {
  /** Only for the series of a histogram. */
  readonly metricName?: string;
  readonly labels: object;
  readonly value: number;
}

/** A metric with one value. Undefined: it is unknown. */
export function value(name: string, help: string, read: () => number | undefined): Metric {
  const one = (): readonly (readonly [Labels, number])[] => {
    const now = read();
    return now === undefined ? [] : [[{}, now]];
  };
  return { name, help, read: one };
}

/** A metric with a value, or a histogram, for each combination of labels. */
export function values(name: string, help: string, read: Metric['read']): Metric {
  return { name, help, read };
}

/** Reads a metric. Its type follows from its name and its values. */
export function collect({ name, help, read }: Metric): MetricFamily & { readonly type: string } {
  const samples = [...read()];
  const isHistogram = samples.some(([, found]) => typeof found !== 'number');
  const type = isHistogram ? 'histogram' : name.endsWith('_total') ? 'counter' : 'gauge';
  const values = samples.flatMap(([labels, found]) =>
    typeof found === 'number' ? [{ labels, value: found }] : histogram(name, labels, found),
  );
  return { name, help, type, values };
}

function histogram(name: string, labels: Labels, { bounds, counts, sum }: Durations): Sample[] {
  let count = 0;
  const buckets = counts.map((added, at) => {
    count += added;
    const le = bounds[at] ?? '+Inf';
    return { metricName: `${name}_bucket`, labels: { ...labels, le }, value: count };
  });
  return [
    ...buckets,
    { metricName: `${name}_sum`, labels, value: sum },
    { metricName: `${name}_count`, labels, value: count },
  ];
}

/** The text format of Prometheus. Joins families of the same name, and leaves out empty ones. */
export function metricsText(families: readonly MetricFamily[]): Promise<string> {
  const joined = new Map<string, MetricFamily>();
  for (const family of families) {
    const values = [...(joined.get(family.name)?.values ?? []), ...family.values];
    if (values.length > 0) joined.set(family.name, { ...family, values });
  }
  // A registry only needs `get`. `AggregatorRegistry` works this way too, but is slower.
  const registry = new Registry();
  for (const [name, family] of joined)
    registry.registerMetric({ name, get: () => family } as unknown as Gauge);
  return registry.metrics();
}
