import test from 'ava';
import { inTurn, type Slice } from '../slice.ts';

test('a group that waits behind a busy one gets its turn in the next slice', (t) => {
  const done = [0, 0, 0, 0];
  let left = 0;
  const slice = { over: () => left === 0, charge: () => undefined } as unknown as Slice;
  // The second group uses up its whole slice.
  const worker = {
    wants: () => true,
    work: ({ group }: { readonly group: number; busyMs: number }) => {
      done[group] = (done[group] ?? 0) + 1;
      left = group === 1 ? 0 : left - 1;
    },
  };
  const groups = [0, 1, 2, 3].map((group) => ({ group, busyMs: 0 }));
  let first = 0;
  for (let turn = 0; turn < 20; turn += 1) {
    left = 2;
    first = inTurn(groups, first, slice, worker);
  }
  t.deepEqual(done, [10, 10, 10, 10]);
});
