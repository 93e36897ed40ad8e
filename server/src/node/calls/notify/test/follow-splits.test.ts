import test from 'ava';
import { Prng } from '../../../../../test/prng.ts';
import { present } from '../../../../base/assert.ts';
import type { Cut, Merge, Split } from '../../../../schema/gen/map.ts';
import type { StoredTuple } from '../../../../schema/gen/results.ts';
import type { RoutedSpace } from '../../router/routing/routing.ts';
import { type CursorPlace, decodeCursor, encodeCursor } from '../cursor.ts';
import { afterMerge, placeAtBirth, Relatives } from '../follow-splits.ts';

const slots = 16;
const ids = Array.from({ length: 100 }, (_, at) => at + 2);
/** The only byte of a tuple is its slot. */
const space = {
  lineage: { merges: [] },
  moves: ({ slot }: Cut, [its = 0]: Uint8Array) => its >= slot,
} as unknown as RoutedSpace;

/** A partition with the slots from `split.cut.slot` to those of the next one. */
interface Range {
  readonly split: Split;
  place: CursorPlace;
}

test('a stream knows exactly which tuples it has listed, after any splits and merges [8.15]', (t) => {
  for (let seed = 1; seed <= 200; seed += 1) {
    const random = new Prng(seed);
    const relatives = new Relatives(space, undefined, () => t.fail());
    const first = { revision: 0, position: 0, listed: 1, layout: 0 } as CursorPlace;
    const ranges: Range[] = [{ split: { child: 1, cut: { slot: 0 } } as Split, place: first }];
    /** By slot: the last id that was listed. */
    const listed = new Array<number>(slots).fill(1);
    const wrong: string[] = [];
    for (let layout = 1; layout <= 30; layout += 1) {
      const at = random.below(ranges.length);
      const [range, next] = [present(ranges[at], 'a range'), ranges[at + 1]];
      const [from, to] = [range.split.cut.slot, next?.split.cut.slot ?? slots];
      range.place = { ...range.place, listed: range.place.listed + random.below(6) };
      for (let slot: number = from; slot < to; slot += 1)
        listed[slot] = Math.max(listed[slot] ?? 0, range.place.listed);
      const isLeaf = ranges.every(({ split }) => split.parent !== next?.split.child);
      if (next?.split.parent === range.split.child && isLeaf && random.below(2) === 0) {
        const merge = { split: next.split, layout, revision: 0 } as Merge;
        relatives.remember(merge);
        range.place = throughCursor(afterMerge(merge, range.place, next.place));
        ranges.splice(at + 1, 1);
      } else if (to - from > 1) {
        const cut = { slot: random.between(from + 1, to - 1) };
        const split = {
          parent: range.split.child,
          child: layout + 1,
          counter: 1,
          cut,
          layout,
        } as Split;
        ranges.splice(at + 1, 0, { split, place: placeAtBirth(split, range.place) });
      }
      for (const [slot, last] of listed.entries()) {
        const { place } = ranges.findLast(({ split }) => split.cut.slot <= slot) as Range;
        const isListed = (id: number) =>
          relatives.isListed(place, { id, bytes: Uint8Array.of(slot) } as StoredTuple);
        if (ids.some((id) => isListed(id) !== id <= last)) wrong.push(`slot ${slot} in ${layout}`);
      }
    }
    t.deepEqual(wrong, [], `seed ${seed}`);
  }
});

test('after a merge, a parent that has skipped its events reads them for the tuples of its child [8.12]', (t) => {
  const merge = { split: { layout: 1 }, layout: 2, revision: 500 } as Merge;
  const placeAt = (revision: number, listed: number) =>
    ({ revision, position: 0, listed, layout: 1 }) as CursorPlace;
  const continuesAt = (parentListed: number, childListed: number): number =>
    present(afterMerge(merge, placeAt(900, parentListed), placeAt(400, childListed)), 'a place')
      .revision;
  t.true(continuesAt(0, 70) < merge.revision);
  t.is(continuesAt(30, 70), 900, 'the client has the events of this parent');
  t.is(continuesAt(0, 0), 900, 'no tuple needs events');
});

function throughCursor(place: CursorPlace | undefined): CursorPlace {
  const places = new Map([[1, place]]) as unknown as ReadonlyMap<never, CursorPlace>;
  const [decoded] = decodeCursor(encodeCursor({ fingerprint: '', places }))?.places.values() ?? [];
  return present(decoded, 'a cursor must be decoded');
}
