import test from 'ava';
import { causeOf } from '../failures.ts';

test('reasons that differ only in numbers, ids and addresses have the same cause', (t) => {
  const causes = {
    'card 4242 declined (ch_3Nx9Lk)': 'card # declined (#)',
    'connect ECONNREFUSED 10.0.0.7:5432': 'connect ECONNREFUSED #',
    'no such user: ann.lee@example.com.': 'no such user: #.',
    'order 0b7e6a1c-9f3d-4c1e-8a57-2f6d1e0c9b44 not found\n    at pay (pay.js:3:1)':
      'order # not found',
    'timed out \r\n    at pay': 'timed out',
    [`${'a'.repeat(159)}😀`]: 'a'.repeat(159),
  };
  for (const [reason, cause] of Object.entries(causes)) t.is(causeOf(reason), cause);
});
