/** What a stream needs to follow its partitions through splits and merges (protocol Y10). */
import type { Template } from '@tuplet/proto';
import { present } from '../../../base/assert.ts';
import { idIn, type LogIndex, type PartitionId } from '../../../base/ids.ts';
import { beforeMerge } from '../../../core/partition/splits/family.ts';
import type { Cut, Merge, Split } from '../../../schema/gen/map.ts';
import type { StoredTuple } from '../../../schema/gen/results.ts';
import type { EventReader } from '../../network/event-sources/event-sources.ts';
import type { RoutedSpace } from '../router/routing/routing.ts';
import { type Branch, type CursorPlace, type Side, sidesMax } from './cursor.ts';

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

  /** Whether the child of this split had been removed when the stream began. */
  isRemoved({ child, layout }: Split): boolean {
    const merge = this.#space.lineage.mergeOf(child);
    return merge?.removal !== undefined && merge.layout > layout;
  }

  /** Call it for each merge that gives a place sides. */
  remember({ layout, split }: Merge): void {
    this.#cuts.set(layout, split.cut);
  }

  /** False if the map no longer has a merge that a cursor names. */
  knowsSides({ sides = [] }: CursorPlace): boolean {
    return sides.every(({ path }) => path.every(({ layout }) => this.#cuts.has(layout)));
  }

  /** Whether the client has got a tuple as a present one, or would have if it had existed. */
  isListed({ listed, sides }: CursorPlace, { id, bytes }: StoredTuple): boolean {
    if (id <= listed) return true;
    if (sides === undefined) return false;
    const wasIn = ({ layout, isChild }: Branch): boolean => {
      const cut = present(this.#cuts.get(layout), 'a stream must know the merges of its sides');
      return this.#space.moves(cut, bytes) === isChild;
    };
    return sides.some((side) => id <= side.listed && side.path.every(wasIn));
  }
}

/** Where a stream begins in a child. */
export function placeAtBirth(
  { child, counter, layout }: Split,
  { listed, sides }: CursorPlace,
): CursorPlace {
  return { revision: idIn(child, counter) as LogIndex, position: 0, listed, layout, sides };
}

/** Where a stream continues in a parent. Undefined if that would need too many sides. */
export function afterMerge(
  merge: Merge,
  parent: CursorPlace,
  child: CursorPlace = parent,
): CursorPlace | undefined {
  const { layout } = merge;
  // A parent without listed tuples skips its events, but those after the merge can be about the child's tuples.
  const hasSkipped = parent.listed === 0 && child.listed > 0;
  // A client that has resumed can already have events of the merge's own entry.
  const isAhead = parent.revision >= merge.revision && !hasSkipped;
  const place = isAhead ? parent : { revision: beforeMerge(merge), position: 0 };
  if (child === parent || (child.listed === parent.listed && !child.sides && !parent.sides))
    return { ...parent, ...place, layout };
  const least = Math.min(child.listed, parent.listed);
  const all = [...sidesAfter(merge, parent, false), ...sidesAfter(merge, child, true)];
  // Both places can have the same sides from before their split.
  const distinct = new Map(all.map((side) => [JSON.stringify(side), side]));
  const sides = [...distinct.values()].filter((side) => side.listed > least);
  if (sides.length > sidesMax || sides.some(({ path }) => path.length > sidesMax)) return undefined;
  if (sides.length === 0) return { ...place, listed: least, layout };
  // Above 0, because a stream that has listed nothing skips events.
  return { ...place, listed: Math.max(1, least), layout, sides };
}

/** What a place knows about its own tuples, in a form that also holds among those of the other partition. */
function sidesAfter(
  { layout, split }: Merge,
  place: CursorPlace,
  isChild: boolean,
): readonly Side[] {
  const { listed, sides = [] } = place;
  return [...sides, { path: [], listed }].map((side) => {
    const isFromBeforeSplit = (side.path[0]?.layout ?? layout) < split.layout;
    const path = isFromBeforeSplit ? side.path : [...side.path, { layout, isChild }];
    return { path, listed: side.listed };
  });
}
