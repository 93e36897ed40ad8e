/**
 * The layouts of a run. A *home* is a set of keys that were in the same partition in each of them. The checkers treat
 * a home as one partition that has always existed.
 */
import { FieldOffsets, Layout } from '@tuplet/proto';
import { present } from '../src/base/assert.ts';
import { idIn } from '../src/base/ids.ts';
import type { ClusterMap } from '../src/core/cluster/cluster-map.ts';
import type { Lineage } from '../src/core/cluster/lineage.ts';
import { routingOf } from '../src/core/cluster/space-checks.ts';
import type { SpaceEvent } from '../src/core/partition/events/event-codec.ts';
import type { Homes, Stay } from './check/history.ts';

type Placed = Pick<SpaceEvent, 'space' | 'slot' | 'tuple'>;

/** Homes that end in the same partition get numbers that differ by this much. */
const homesApart = 1_000;

export class Layouts {
  /** By version. */
  readonly #seen: Lineage[] = [];

  learn({ lineage, bootstrapped }: ClusterMap): void {
    if (bootstrapped) this.#seen[lineage.layout] ??= lineage;
  }

  /** Whether the keys of a tag were ever in several partitions. */
  hasSpread(tag: string): boolean {
    const cuts = this.#seen.flatMap(({ splits }) => splits.flatMap(({ cut }) => cut.tags ?? []));
    return cuts.some(({ tags, hash }) => hash > 0 && tags.includes(tag));
  }

  /** Finds the homes of these tuples. `map` is the last one. */
  homesOf(map: ClusterMap, tuples: Iterable<Placed>): Homes {
    const numbers = new Map<string, number>();
    const stays: Record<number, readonly Stay[]> = {};
    const homes: Record<number, number> = {};
    for (const placed of tuples) {
      const own = this.#staysOf(map, placed);
      const key = JSON.stringify(own);
      let home = numbers.get(key) ?? partitionIn(map, placed);
      while (!numbers.has(key) && home in stays) home += homesApart;
      numbers.set(key, home);
      stays[home] = own;
      homes[placed.tuple.id] = home;
    }
    return { homes, stays };
  }

  #staysOf(map: ClusterMap, placed: Placed): Stay[] {
    const stays: Stay[] = [];
    let partition = partitionIn(map, placed, this.#layout(0));
    let from = 0;
    for (let layout = 1; layout < this.#seen.length; layout += 1) {
      const lineage = this.#layout(layout);
      const next = partitionIn(map, placed, lineage);
      if (next === partition) continue;
      const [until, nextFrom] = revisionsAround(lineage);
      stays.push({ partition, from, until });
      [partition, from] = [next, nextFrom];
    }
    return [...stays, { partition, from, until: Number.MAX_SAFE_INTEGER }];
  }

  #layout(version: number): Lineage {
    return present(this.#seen[version], 'the observer sees each layout');
  }
}

/** The last revision of the partition that the newest change has moved tuples from, and the first of the other one. */
function revisionsAround({ layout, splits, merges }: Lineage): readonly [number, number] {
  const split = splits.find((each) => each.layout === layout);
  if (split !== undefined) return [split.revision, idIn(split.child, split.counter)];
  const merge = present(merges.at(-1), 'a split or a merge has created the layout');
  return [idIn(merge.split.child, merge.counter) - 1, merge.revision];
}

/** The partition that has the place of a tuple. The tuple may have ended in another one. */
export function partitionIn(
  map: ClusterMap,
  { space, slot, tuple: { bytes } }: Placed,
  { initialPartitions, splits }: Lineage = map.lineage,
): number {
  const routing = routingOf(present(map.spaceById(space), 'the space of a tuple exists'));
  const layout = new Layout({ id: space, routing }, initialPartitions, splits);
  return layout.partitionOfTuple(slot, bytes, new FieldOffsets().scan(bytes));
}
