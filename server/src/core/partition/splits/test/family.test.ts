import test from 'ava';
import type { LogIndex, PartitionId, Slot, SpaceId } from '../../../../base/ids.ts';
import type { Split } from '../../../../schema/gen/map.ts';
import { Family } from '../family.ts';

function splitAt(slot: number, parent: number, child: number): Split {
  const index = (100 * child) as LogIndex;
  const ids = { parent: parent as PartitionId, child: child as PartitionId };
  return {
    ...ids,
    cut: { slot: slot as Slot },
    index,
    revision: index,
    counter: index,
    layout: child - 1,
  };
}

// Otherwise a child would check searches against its outdated copies of its siblings' definitions.
test('a child has the slots from its cut up to the next cut of a sibling or of its own [7.16]', (t) => {
  const splits = [splitAt(3_000, 1, 2), splitAt(2_000, 1, 3)];
  const family = new Family(3 as PartitionId, { splits });
  const owned = (): number[] =>
    [1_999, 2_000, 2_499, 2_500, 2_999, 3_000].filter((slot) =>
      family.hashesOf(1 as SpaceId, slot, 'job'),
    );
  t.deepEqual(owned(), [2_000, 2_499, 2_500, 2_999]);
  family.addChild(splitAt(2_500, 3, 4));
  t.deepEqual(owned(), [2_000, 2_499]);
});
