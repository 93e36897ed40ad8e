/** Finds the nodes that are much slower than the others, and says what to do. */
import type { ClusterDescription } from '@tuplet/client/admin';
import { type ClusterSample, durationCounts, durationText, quantileMs, sumOf } from './rates.ts';

/** A node counts as slow only if the median of its times is at least this, in ms. */
const slowMsMin = 16;
/** A node counts as slow if it takes this many times as long as the others. */
const slowFactor = 4;
/** Fewer measurements of a node are not compared, because a single slow one would decide. */
const measuredMin = 8;

/** Something that takes much longer on one node. */
export interface Slowness {
  readonly node: number;
  /** See `CallDurations`. */
  readonly kind: string;
  /** The median on this node, in ms. */
  readonly ms: number;
  /** That of most other nodes. */
  readonly usualMs: number;
}

/** Names and fixes by kind, the likeliest causes first. */
const causes: Readonly<Record<string, { readonly name: string; readonly fix: string }>> = {
  loop: {
    name: 'a turn of its event loop',
    fix: 'find out what uses the CPU of its machine, for instance with top',
  },
  sync: {
    name: 'a write to its disk',
    fix: 'move other programs away from this disk, or replace it: start with tuplet cluster add',
  },
};
const others = 'compare its CPU, disk and network with those of the other nodes';

/** Compares what all nodes have done between two descriptions. */
export function slownesses(before: ClusterSample, now: ClusterSample): readonly Slowness[] {
  const nodes = now.cluster.nodes.map(({ node }) => ({
    node,
    counts: durationCounts(before, now, [node]),
  }));
  const kinds = new Set(nodes.flatMap(({ counts }) => [...counts.keys()]));
  return [...kinds].flatMap((kind) => {
    const times = nodes.flatMap(({ node, counts }) => {
      const its = counts.get(kind) ?? [];
      const ms = sumOf(its) < measuredMin ? undefined : quantileMs(its, 0.5);
      return ms === undefined ? [] : [{ node, ms }];
    });
    return times.flatMap(({ node, ms }) => {
      const rest = times.filter((each) => each.node !== node).map((each) => each.ms);
      const usualMs = rest.toSorted((one, other) => one - other)[(rest.length - 1) >> 1];
      const isSlow =
        usualMs !== undefined && ms > usualMs && ms >= Math.max(slowMsMin, usualMs * slowFactor);
      return isSlow ? [{ node, kind, ms, usualMs }] : [];
    });
  });
}

/** The slow nodes, each with its likeliest cause. Leaves out those whose alarm says the same. */
export function slowProblems(
  { nodes }: ClusterDescription,
  slow: readonly Slowness[],
): readonly { readonly message: string; readonly fix: string }[] {
  return nodes.flatMap(({ node, name, alarms }) => {
    const its = slow.filter((each) => each.node === node);
    const order = [...Object.keys(causes), ...its.map(({ kind }) => kind)];
    const [first] = its.toSorted((a, b) => order.indexOf(a.kind) - order.indexOf(b.kind));
    const hasAlarm = alarms.some(({ kind }) => kind === 'SLOW_FSYNC' || kind === 'CPU_STARVED');
    if (first === undefined || hasAlarm) return [];
    const { name: what, fix } = causes[first.kind] ?? { name: `a ${first.kind}`, fix: others };
    const [ms, usualMs] = [first.ms, first.usualMs].map(durationText);
    return [{ message: `${name} is slow: ${what} takes ${ms}, on the others ${usualMs}`, fix }];
  });
}
