/** Counts the waiting jobs by the tag that they want, for metrics. */
import {
  countedTagsMax,
  decodeValue,
  initialPartitionOf,
  Reader,
  type Routing,
} from '@tuplet/proto';
import type { PartitionId, SpaceId } from '../../base/ids.ts';
import type { ClusterMap } from '../../core/cluster/cluster-map.ts';
import { layoutOf } from '../../core/cluster/space-checks.ts';
import type { WaitTable } from '../../core/partition/jobs/wait-table.ts';
import { fromByteString } from '../../schema/fields.ts';
import type { Need, WaitRequest } from '../../schema/gen/log.ts';
import { type Metric, values } from './metric.ts';

/** One scrape looks at this many waits, in about 20 ms. The next one continues, and shows the last counts meanwhile. */
const waitsPerScrape = 50_000;
/** Longer tags are ids rather than kinds of things, in bytes of their encoding. */
const tagBytesMax = 66;
/** The tag of `actual` in a Matcher message. */
const actualTag = 0x1a;

type Cluster = Pick<ClusterMap, 'spaceById' | 'lineage'>;

interface Partition {
  readonly partition: PartitionId;
  /** Its clock, if this node leads it. */
  readonly clockMs: number | undefined;
  readonly state: { readonly waits: Waits };
}

type Waits = Pick<WaitTable, 'values' | 'count'>;

interface Wanted {
  /** The label. Empty for the tags that have none of their own. */
  readonly tag: string;
  jobs: number;
  sinceMs: number;
}

/** By space, and then by label. */
type Counts = Map<SpaceId, Map<string, Wanted>>;

/** A walk over the waits of a partition, and the result of the last complete one. */
interface Census {
  waits: Iterator<WaitRequest, undefined> | undefined;
  counts: Counts;
  last: Counts;
}

export class WantedTags {
  readonly #censuses = new WeakMap<Waits, Census>();

  /** Without `showsTags`, each space has one value for all tags. */
  metrics(
    cluster: Cluster,
    partitions: readonly Partition[],
    showsTags: boolean,
  ): readonly Metric[] {
    const { initialPartitions } = cluster.lineage;
    // Protocol A1: an initial partition has the waits of all its descendants.
    const led = partitions.filter(
      ({ partition, clockMs }) => clockMs !== undefined && partition <= initialPartitions,
    );
    const all = led.reduce((sum, { state }) => sum + state.waits.count, 0) || 1;
    const sums = new Map<string, { space: string; tag: string; jobs: number; ageMs: number }>();
    for (const { partition, clockMs = 0, state } of led) {
      const share = Math.ceil((waitsPerScrape * state.waits.count) / all) + 1;
      const counts = this.#count(state.waits, share, ownership(cluster, partition));
      for (const [id, wanted] of counts)
        for (const { tag: name, jobs, sinceMs } of wanted.values()) {
          const [space, tag] = [cluster.spaceById(id)?.name, showsTags ? name : ''];
          if (space === undefined) continue;
          const sum = sums.get(`${id} ${tag}`) ?? { space, tag, jobs: 0, ageMs: 0 };
          sum.jobs += jobs;
          sum.ageMs = Math.max(sum.ageMs, clockMs - sinceMs);
          sums.set(`${id} ${tag}`, sum);
        }
    }
    const rows = [...sums.values()];
    return [
      values(
        'tuplet_wanted_tag_jobs',
        'Number of jobs that wait for tuples with this tag. Each job is counted by one node.',
        () => rows.map(({ space, tag, jobs }) => [{ space, tag }, jobs] as const),
      ),
      values('tuplet_wanted_tag_oldest_wait_seconds', 'The longest wait of these jobs.', () =>
        rows.map(({ space, tag, ageMs }) => [{ space, tag }, ageMs / 1_000] as const),
      ),
    ];
  }

  #count(table: Waits, waitsMax: number, isOwn: IsOwn): Counts {
    const census = this.#censuses.get(table) ?? {
      waits: undefined,
      counts: new Map(),
      last: new Map(),
    };
    this.#censuses.set(table, census);
    census.waits ??= table.values();
    for (let left = waitsMax; left > 0; left -= 1) {
      const { value: wait } = census.waits.next();
      if (wait === undefined) {
        Object.assign(census, { waits: undefined, counts: new Map(), last: census.counts });
        break;
      }
      const tag = wait.need && tagOf(wait.need);
      if (tag !== undefined && isOwn(wait.space, tag)) add(census.counts, wait, tag);
    }
    return census.last;
  }
}

type IsOwn = (space: SpaceId, tag: string) => boolean;

/** A job also waits in the partitions of its other reads. Only that of the wanted tag counts it. */
function ownership(cluster: Cluster, partition: PartitionId): IsOwn {
  const { initialPartitions } = cluster.lineage;
  const routings = new Map<SpaceId, Routing>();
  return (id, tag) => {
    const space = cluster.spaceById(id);
    if (space === undefined) return false;
    const routing = routings.get(id) ?? layoutOf(space, cluster.lineage).routing;
    routings.set(id, routing);
    return initialPartitionOf(routing.slotOfTag(tag), initialPartitions) === partition;
  };
}

function add(
  counts: Counts,
  { space, sinceMs, beganMs = sinceMs }: WaitRequest,
  name: string,
): void {
  const tags = counts.get(space) ?? new Map<string, Wanted>();
  const tag = tags.has(name) || tags.size < countedTagsMax ? name : '';
  const wanted = tags.get(tag) ?? { tag, jobs: 0, sinceMs: beganMs };
  wanted.jobs += 1;
  wanted.sinceMs = Math.min(wanted.sinceMs, beganMs);
  counts.set(space, tags.set(tag, wanted));
}

/** The short text with which the first alternative begins, if any. Compiling the template would take ten times as long. */
function tagOf({ template }: Need): string | undefined {
  const reader = new Reader(fromByteString(template.slice(0, 2 * tagBytesMax)));
  // The alternative, and its first matcher.
  for (let depth = 0; depth < 2; depth += 1) {
    if (reader.position === reader.end || reader.tag() !== 0x0a) return undefined;
    if (reader.uint32() === 0) return undefined;
  }
  if (reader.tag() !== actualTag) return undefined;
  const length = reader.uint32();
  if (length > tagBytesMax) return undefined;
  const tag = decodeValue(reader.bytes.subarray(reader.position, reader.position + length));
  return typeof tag === 'string' ? tag : undefined;
}
