import test from 'ava';
import { memoryBudgets } from '../memory-budgets.ts';

test('the budgets of all processes together are those of one', (t) => {
  const memoryBytesMax = 960_000_000;
  t.deepEqual(memoryBudgets({ memoryBytesMax }, 1), {
    largeMemoryBytes: 60_000_000,
    snapshotTailsMemoryBytes: 160_000_000,
  });
  t.deepEqual(memoryBudgets({ memoryBytesMax }, 8), {
    largeMemoryBytes: 7_500_000,
    snapshotTailsMemoryBytes: 20_000_000,
  });
  t.is(memoryBudgets({ memoryBytesMax, largeMemoryBytes: 800 }, 8).largeMemoryBytes, 100);
});
