import test from 'ava';
import { ComparisonMeter } from '../comparison-meter.ts';
import { WorkMeter } from '../work-meter.ts';

test('an entry that only compares tuples also reaches the limit of its meter [10.16]', (t) => {
  const comparisons = new ComparisonMeter();
  const meter = new WorkMeter(comparisons);
  comparisons.add(10_000);
  meter.limit(1_000);
  t.notThrows(() => meter.add(1));
  comparisons.add(10_000);
  t.throws(() => meter.add(1), { message: /far more work/ });
});
