/** Finds the tags that make a partition large or busy, for the status and for metrics. */
import { decodeValue } from '@tuplet/proto';
import type { PartitionTag } from '../../schema/gen/coordination.ts';
import { type Metric, values } from './metric.ts';
import type { SpaceSources } from './space-metrics.ts';

/** A partition reports this many of its largest tags, and as many of its busiest. */
const topCount = 5;

/** The tags of the partitions that this node leads. The busiest tag of each comes first, and then the largest. */
export function partitionTags({ cluster, partitions }: SpaceSources): PartitionTag[] {
  return partitions().flatMap(({ partition, clockMs, state }) => {
    if (clockMs === undefined) return [];
    const all = cluster.spaces().flatMap(({ id, name: space }) =>
      state.tuples.tags
        .sizes(id, clockMs)
        .filter(({ tuples, workPerS }) => tuples + workPerS > 0)
        .map(({ tag, ...size }) => ({ partition, space, tag: String(decodeValue(tag)), ...size })),
    );
    const largest = all.sort((one, other) => other.bytes - one.bytes).slice(0, topCount);
    return all
      .sort((one, other) => other.workPerS - one.workPerS)
      .filter((each, rank) => rank < topCount || largest.includes(each));
  });
}

export function partitionTagMetrics(tags: readonly PartitionTag[]): readonly Metric[] {
  const each = (field: 'bytes' | 'workPerS') => () =>
    tags.map(
      ({ partition, space, tag, [field]: value }) =>
        [{ partition: String(partition), space, tag }, value] as const,
    );
  const which = `the ${topCount} largest and the ${topCount} busiest tags of each partition that this node leads`;
  return [
    values('tuplet_partition_tag_bytes', `Size of the tuples of ${which}.`, each('bytes')),
    values(
      'tuplet_partition_tag_load',
      `Changed and read tuples a second in the last 10 s, for ${which}.`,
      each('workPerS'),
    ),
  ];
}
