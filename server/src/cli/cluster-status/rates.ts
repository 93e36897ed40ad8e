/** Computes rates and latencies from two descriptions of a cluster. */
import type { ClusterDescription, ClusterNode, SpaceLoad } from '@tuplet/client/admin';

/** A description and its time of arrival, in milliseconds of a monotonic clock. */
export interface ClusterSample {
  readonly cluster: ClusterDescription;
  readonly atMs: number;
}

/** The number of operations on the tuples of a space, per second. */
export interface SpaceRates {
  readonly writes: number;
  /** Tuples taken or claimed. */
  readonly takes: number;
  readonly reads: number;
  /** Claims that failed. */
  readonly failures: number;
}

/** The latency of one kind of call, or of other work. See `CallDurations`. */
interface Latency {
  readonly kind: string;
  /** Half of them took at most this long. Undefined: there were none. */
  readonly medianMs: number | undefined;
  /** 99% of them took at most this long. Infinity: longer than can be measured. */
  readonly p99Ms: number | undefined;
}

/** Durations of up to this many milliseconds are counted by the first number of `CallDurations`. */
const firstBoundMs = 0.25;

/**
 * The rates of each space, by name. Undefined if a node has joined, left or restarted between the
 * two descriptions, because the counts are sums over all nodes.
 */
export function spaceRates(
  before: ClusterSample,
  now: ClusterSample,
): ReadonlyMap<string, SpaceRates> | undefined {
  const known = answering(before.cluster);
  const present = answering(now.cluster);
  if (known.length !== present.length) return undefined;
  if (present.some((node) => !ranOn(before.cluster, node))) return undefined;
  const seconds = (now.atMs - before.atMs) / 1_000;
  const loads = new Map(before.cluster.spaces.map((load) => [load.name, load]));
  return new Map(
    now.cluster.spaces.map((load) => {
      const rate = (counter: 'written' | 'taken' | 'read' | 'failed'): number =>
        // A space that was dropped and created again counts from 0.
        Math.max(0, load[counter] - (loads.get(load.name)?.[counter] ?? 0)) / seconds;
      const [writes, takes] = [rate('written'), rate('taken')];
      return [load.name, { writes, takes, reads: rate('read'), failures: rate('failed') }];
    }),
  );
}

/**
 * The latencies between two descriptions, on all nodes that have not restarted in between, or on some
 * of them.
 */
export function latencies(
  before: ClusterSample,
  now: ClusterSample,
  only?: readonly number[],
): readonly Latency[] {
  return [...durationCounts(before, now, only)].map(([kind, counts]) => ({
    kind,
    medianMs: quantileMs(counts, 0.5),
    p99Ms: quantileMs(counts, 0.99),
  }));
}

/** The numbers behind `latencies`, by kind. */
export function durationCounts(
  before: ClusterSample,
  now: ClusterSample,
  only?: readonly number[],
): ReadonlyMap<string, readonly number[]> {
  const counts = new Map<string, number[]>();
  const ran = answering(now.cluster).filter((each) => ranOn(before.cluster, each));
  for (const node of ran.filter((each) => only?.includes(each.node) ?? true)) {
    const earlier = before.cluster.nodes.find((each) => each.node === node.node);
    for (const { kind, counts: nows } of node.calls) {
      const thens = earlier?.calls.find((each) => each.kind === kind)?.counts ?? [];
      const sums = counts.get(kind) ?? nows.map(() => 0);
      counts.set(kind, sums);
      for (const [at, count] of nows.entries())
        sums[at] = (sums[at] ?? 0) + Math.max(0, count - (thens[at] ?? 0));
    }
  }
  return counts;
}

/**
 * 99% of the calls to these nodes took at most this long, whatever their kind. Undefined: there were none.
 */
export function slowestMs(
  before: ClusterSample,
  now: ClusterSample,
  nodes: readonly number[],
): number | undefined {
  const found = latencies(before, now, nodes)
    .filter(({ kind }) => kind !== 'sync' && kind !== 'loop')
    .flatMap(({ p99Ms }) => p99Ms ?? []);
  return found.length === 0 ? undefined : Math.max(...found);
}

/** Formats a latency as in `slowestMs`. */
export function durationText(ms: number | undefined): string {
  if (ms === undefined) return '-';
  return ms === Number.POSITIVE_INFINITY ? 'over 8 s' : `${ms} ms`;
}

/** Sorts spaces by their rates and then by their number of tuples, the busiest first. */
export function busiestFirst(
  spaces: readonly SpaceLoad[],
  rates: ReadonlyMap<string, SpaceRates> | undefined,
): readonly SpaceLoad[] {
  const activity = ({ name }: SpaceLoad): number => {
    const { writes = 0, takes = 0, reads = 0, failures = 0 } = rates?.get(name) ?? {};
    return writes + takes + reads + failures;
  };
  return spaces.toSorted(
    (one, other) => activity(other) - activity(one) || other.tupleBytes - one.tupleBytes,
  );
}

function answering({ nodes }: ClusterDescription): readonly ClusterNode[] {
  return nodes.filter(({ uptimeMs }) => uptimeMs !== undefined);
}

/** Whether a node has answered in the earlier description and has not restarted since. */
function ranOn(earlier: ClusterDescription, { node, uptimeMs = 0 }: ClusterNode): boolean {
  const known = earlier.nodes.find((each) => each.node === node)?.uptimeMs;
  return known !== undefined && known <= uptimeMs;
}

/** The duration that this share of the measurements did not exceed. Undefined: there were none. */
export function quantileMs(counts: readonly number[], share: number): number | undefined {
  const wanted = sumOf(counts) * share;
  if (wanted === 0) return undefined;
  let passed = 0;
  const at = counts.findIndex((count) => {
    passed += count;
    return passed >= wanted;
  });
  return at === counts.length - 1 ? Number.POSITIVE_INFINITY : firstBoundMs * 2 ** at;
}

export function sumOf(counts: readonly number[]): number {
  return counts.reduce((sum, count) => sum + count, 0);
}

/** The load of a space with its rates, which are null for a moment when a node comes or goes. */
export type RatedLoad = Omit<SpaceLoad, 'tags'> & { readonly perSecond: SpaceRates | null };

export function ratedLoads(
  before: ClusterSample | undefined,
  now: ClusterSample,
): readonly RatedLoad[] {
  const { spaces } = now.cluster;
  const rates = before && spaceRates(before, now);
  return busiestFirst(spaces, rates).map(({ tags: _, ...load }) => ({
    ...load,
    perSecond: rates?.get(load.name) ?? null,
  }));
}
