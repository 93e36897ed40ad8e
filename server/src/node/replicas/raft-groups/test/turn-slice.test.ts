import test from 'ava';
import { HandClock } from '../../../../../test/router/bench.ts';
import { inTurn, Slice } from '../turn-slice.ts';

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

test('a group with few but costly calls has the higher load [6.6]', (t) => {
  const clock = new HandClock();
  const slice = new Slice(clock);
  const groups = [
    { calls: 100, callMs: 1, busyMs: 0 },
    { calls: 2, callMs: 400, busyMs: 0 },
  ];
  slice.begin(1_000);
  inTurn(groups, 0, slice, {
    wants: ({ calls }) => calls > 0,
    work: (group) => {
      group.calls -= 1;
      clock.advance(group.callMs);
    },
  });
  t.like(groups, [{ busyMs: 100 }, { busyMs: 800 }]);
});
