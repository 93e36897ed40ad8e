import { matching } from '@tuplet/proto';
import test from 'ava';
import { WorkMeter } from '../work-meter.ts';

test('an entry that only compares tuples also reaches the limit of its meter [10.16]', (t) => {
  const meter = new WorkMeter();
  matching.bytes += 10_000;
  meter.limit(1_000);
  t.notThrows(() => meter.add(1));
  matching.bytes += 10_000;
  t.throws(() => meter.add(1), { message: /far more work/ });
});
