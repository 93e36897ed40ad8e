import { encodeTuple } from '@tuplet/proto';
import test from 'ava';
import type { TimestampMs } from '../../../base/ids.ts';
import type { Original } from '../../../schema/gen/log.ts';
import { writing } from './testing-changes.ts';
import { Driver, home, tuple } from './testing-driver.ts';

const fresh: Original = {
  id: 0,
  writtenAtMs: undefined,
  leaseEndMs: undefined,
  dueMs: undefined,
  failedAtMs: undefined,
  isDead: false,
  endingReason: undefined,
  deliveries: 0,
  failures: 0,
  crashes: 0,
  reasons: [],
  steps: [],
};

/** Writes a copy, and returns the events as `kind state deliveries`. */
function copy(d: Driver, original: Partial<Original>): string[] {
  const copied = { ...tuple(''), bytes: encodeTuple(['job']), original: { ...fresh, ...original } };
  const before = d.allEvents().length;
  d.commit([writing(copied)]);
  const events = d.allEvents().slice(before);
  return events.map(({ kind, tuple }) => `${kind} ${tuple.state} ${tuple.deliveries}`);
}

test('the events of a copy show its deliveries [3.38]', (t) => {
  const d = new Driver();
  t.deepEqual(copy(d, { deliveries: 1 }), ['written ready 1']);
});

test('a copy that waits for its next attempt counts as retrying [3.38]', (t) => {
  const d = new Driver();
  copy(d, { deliveries: 1, failures: 1, dueMs: (d.timestampMs + 1_000) as TimestampMs });
  t.like(d.state.tuples.tags.loads(home, d.timestampMs), [{ delayed: 1, retrying: 1 }]);
});
