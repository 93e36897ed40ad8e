/** What a stream needs to follow its partitions through splits and merges (protocol Y10). */
import type { Template } from '@tuplet/proto';
import { idIn, type LogIndex, type PartitionId } from '../../base/ids.ts';
import { beforeMerge } from '../../core/partition/splits/family.ts';
import type { Cut, Merge, Split } from '../../schema/gen/map.ts';
import type { StoredTuple } from '../../schema/gen/results.ts';
import type { RoutedSpace } from '../router/routing.ts';
import { type Place, sidesMax } from './cursor.ts';
import type { EventReader } from './event-sources.ts';

export class Relatives {
  readonly open: (partition: PartitionId) => EventReader;
  readonly #space: RoutedSpace;
  readonly #template: Template | undefined;
  /** What the merges have moved that sides can name, by their layouts. */
  readonly #cuts: Map<number, Cut>;

  constructor(space: RoutedSpace, template: Template | undefined, open: Relatives['open']) {
    this.open = open;
    this.#space = space;
    this.#template = template;
    this.#cuts = new Map(space.lineage.merges.map(({ layout, split }) => [layout, split.cut]));
  }

  /** Whether a child can have matches. */
  mayMatch(cut: Cut): boolean {
    return this.#space.mayMove(cut, this.#template);
  }

  /** Call it for each merge that gives a place sides. */
  remember({ layout, split }: Merge): void {
    this.#cuts.set(layout, split.cut);
  }

  /** False if the map no longer has a merge that a cursor names. */
  knowsSides({ sides = [] }: Place): boolean {
    return sides.every(({ layout }) => layout === 0 || this.#cuts.has(layout));
  }

  /** Whether the client has got a tuple as a present one, or would have if it had existed. */
  isListed({ listed, sides }: Place, { id, bytes }: StoredTuple): boolean {
    if (id <= listed) return true;
    const side = sides?.find(({ layout }) => {
      const cut = this.#cuts.get(layout);
      return cut === undefined || this.#space.moves(cut, bytes);
    });
    return side !== undefined && id <= side.listed;
  }
}

/** Where a stream begins in a child. */
export function placeAtBirth({ child, counter, layout }: Split, { listed, sides }: Place): Place {
  return { revision: idIn(child, counter) as LogIndex, position: 0, listed, layout, sides };
}

/** Where a stream continues in a parent. Undefined if that would need too many sides. */
export function afterMerge(merge: Merge, parent: Place, child: Place = parent): Place | undefined {
  const { layout } = merge;
  // A client that has resumed can already have events of the merge's own entry.
  const isAhead = parent.revision >= merge.revision;
  const place = isAhead ? parent : { revision: beforeMerge(merge), position: 0 };
  if (child === parent || (child.listed === parent.listed && !child.sides && !parent.sides))
    return { ...parent, ...place, layout };
  // The sides of the child come first, because its cut also covers them.
  const sides = [...sidesOf(child, layout), ...sidesOf(parent, 0)];
  // Above 0, because a stream that has listed nothing skips events.
  const listed = Math.max(1, Math.min(child.listed, parent.listed));
  return sides.length > sidesMax ? undefined : { ...place, listed, layout, sides };
}

/** All sides of a place. The one for its other tuples gets this layout. */
function sidesOf(
  { listed, sides = [{ layout: 0, listed }] }: Place,
  layout: number,
): NonNullable<Place['sides']> {
  return sides.map((side) => ({
    layout: side.layout || layout,
    listed: Math.max(listed, side.listed),
  }));
}
