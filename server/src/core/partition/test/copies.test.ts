import test from 'ava';
import type { NewTuple, Original } from '../../../schema/gen/log.ts';
import { Driver, home, tuple } from './testing-driver.ts';

const fresh: Original = {
  id: 0,
  writtenAtMs: undefined,
  leaseEndMs: undefined,
  dueMs: undefined,
  failedAtMs: undefined,
  isDead: false,
  isQueued: false,
  stop: undefined,
  deliveries: 0,
  failures: 0,
  crashes: 0,
  reasons: [],
  steps: [],
};

/** Writes a copy, and returns the events as `kind state deliveries`. */
function copy(d: Driver, original: Partial<Original>, more: Partial<NewTuple> = {}): string[] {
  const tuples = [{ ...tuple('job'), original: { ...fresh, ...original }, ...more }];
  const before = d.allEvents().length;
  const command = { kind: 'write', operation: undefined, space: home, tuples } as const;
  d.do({ ...command, absence: undefined, handOvers: [] });
  const events = d.allEvents().slice(before);
  return events.map(({ kind, tuple }) => `${kind} ${tuple.state} ${tuple.deliveries}`);
}

test('the events of a copy show its deliveries [3.38]', (t) => {
  const d = new Driver();
  t.deepEqual(copy(d, { deliveries: 1 }), ['written ready 1']);
});

test('a tuple has an event if a copy takes its place in an ordered group [3.38]', (t) => {
  const d = new Driver();
  copy(d, {}, { group: 1 });
  const events = copy(d, { deliveries: 1 }, { group: 1 });
  t.deepEqual(events, ['written queued 1', 'returned queued 0', 'ready ready 1']);
});
