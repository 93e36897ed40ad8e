import test from 'ava';
import { HostWorld } from '../../../../../sim/host-world.ts';
import type { Clock } from '../../../../base/environment.ts';
import type { PartitionId } from '../../../../base/ids.ts';
import { MemoryCompactor } from '../memory-compactor.ts';

const p1 = 1 as PartitionId;

/** A state with `rowsLeft` rows to check. Each check takes some time. */
class Scattered {
  rowsLeft: number;
  readonly state = {
    tuples: {
      compactSlice: (budgetRows: number): boolean => {
        this.looks += 1;
        this.rowsLeft = Math.max(0, this.rowsLeft - budgetRows);
        this.clock.ms += this.pieceMs;
        return this.rowsLeft > 0;
      },
    },
  };
  looks = 0;
  readonly clock: { ms: number };
  readonly pieceMs: number;

  constructor(clock: { ms: number }, rows: number, pieceMs = 0) {
    this.clock = clock;
    this.rowsLeft = rows;
    this.pieceMs = pieceMs;
  }
}

function clockOf(time: { ms: number }): Clock {
  const unused = (): never => {
    throw new Error('compaction has no timers');
  };
  return { monotonicMs: () => time.ms, wallMs: unused, after: unused, soon: unused };
}

test('each tick compacts until its time is over, and the next one continues', (t) => {
  const time = { ms: 0 };
  const state = new Scattered(time, 6_400, 0.25);
  const compactor = new MemoryCompactor(clockOf(time), [state]);
  for (let ticks = 1; ticks <= 25; ticks += 1) {
    compactor.tick();
    t.is(state.looks, 4 * ticks);
  }
  t.is(state.rowsLeft, 0);
});

test('a tick looks at a limited number of rows, whatever the clock says', (t) => {
  const time = { ms: 0 };
  const state = new Scattered(time, 100_000);
  new MemoryCompactor(clockOf(time), [state]).tick();
  t.is(state.rowsLeft, 100_000 - 16_384);
});

test('partitions take turns, and one without work costs one check', (t) => {
  const time = { ms: 0 };
  const spaces = [0, 32_768, 0].map((rows) => new Scattered(time, rows));
  const compactor = new MemoryCompactor(clockOf(time), spaces);
  const worked = [];
  for (let ticks = 0; ticks < 7; ticks += 1) {
    const before = spaces.map(({ looks }) => looks);
    compactor.tick();
    worked.push(spaces.findIndex(({ looks }, at) => looks > (before[at] ?? 0)));
  }
  t.deepEqual(worked, [0, 1, 1, 2, 0, 1, 2]);
  t.is(spaces[0]?.looks, 2);
});

test('when a partition is removed, the others keep their turns', (t) => {
  const time = { ms: 0 };
  const spaces = [0, 0, 0].map((rows) => new Scattered(time, rows));
  const compactor = new MemoryCompactor(clockOf(time), spaces);
  for (let ticks = 0; ticks < 2; ticks += 1) compactor.tick();
  spaces.pop();
  for (let ticks = 0; ticks < 4; ticks += 1) compactor.tick();
  t.deepEqual(
    spaces.map(({ looks }) => looks),
    [3, 3],
  );
});

test('memory shrinks after a peak even if a few of its tuples remain, and their content stays intact', async (t) => {
  const world = new HostWorld();
  const host = await world.start({ partitions: 2 });
  const router = world.router(host);
  let call = 0;
  for (let each = 0; each < 4_000; each += 1) {
    const lease = each % 10 === 0 ? {} : { leaseMs: 5_000 };
    call = router.write(p1, ['job', each, 'x'.repeat(1_000)], lease);
    if (each % 100 === 99) await world.answer(router, call);
  }
  const state = host.stateOfPartition(p1);
  t.is(state.tuples.counts().ready, 4_000);
  const peakBytes = state.heldBytes.tuples;
  t.true(peakBytes > 4_000_000);
  await world.time.run(5_200);
  t.is(state.tuples.counts().ready, 400, 'the other tuples expired');
  await world.time.run(2_000);
  const { tuples } = state.heldBytes;
  t.true(tuples < 400 * 1_100 + 524_288 + 300_000, `${tuples} of ${peakBytes} bytes`);
  state.verify();
  const counted = await world.answer(router, router.count(p1));
  t.is(counted.kind === 'counted' ? counted.count : -1, 400);
  await world.close(host);
});
