import test from 'ava';
import { Prng } from '../../../../../test/prng.ts';
import type { SpaceId } from '../../../../base/ids.ts';
import { DroppedSpaceIds } from '../dropped-space-ids.ts';

test('ranges contain every added id, and are as few as possible', (t) => {
  for (let seed = 1; seed <= 20; seed += 1) {
    const prng = new Prng(seed);
    const ids = new DroppedSpaceIds();
    const model = new Set<number>();
    for (let step = 0; step < 60; step += 1) {
      const id = 1 + prng.below(50);
      ids.add(id as SpaceId);
      model.add(id);
      ids.verify();
      for (let each = 0; each <= 52; each += 1) t.is(ids.has(each as SpaceId), model.has(each));
    }
    const begins = [...model].filter((id) => !model.has(id - 1));
    t.is(ids.ranges().length, begins.length * 2);
    const loaded = new DroppedSpaceIds();
    t.true(loaded.load(ids.ranges()));
    t.deepEqual(loaded.ranges(), ids.ranges());
  }
});

test('invalid ranges are rejected when loaded', (t) => {
  for (const bad of [[1], [0, 1], [2, 1], [1, 2, 3, 4], [1, 5, 4, 9]])
    t.false(new DroppedSpaceIds().load(bad as SpaceId[]), `${bad}`);
  t.true(new DroppedSpaceIds().load([1, 2, 4, 4] as SpaceId[]));
});
