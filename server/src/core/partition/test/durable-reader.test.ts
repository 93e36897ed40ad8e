import test from 'ava';
import type { LogIndex } from '../../../base/ids.ts';
import type { Listing } from '../../../schema/gen/coordination.ts';
import { DurableReader } from '../durable-reader.ts';
import { placeOf } from '../events/event-codec.ts';
import type { NextRead } from '../notify-listing.ts';
import { Driver, home } from './testing-driver.ts';
import { beforeAllEvents } from './testing-events.ts';

const start = { ...beforeAllEvents, layout: 0 };
const listing = { space: home, states: ['ready'], follows: true, after: 0 } as unknown as Listing;

/** The revisions of the events, or the number of present tuples. */
function summary(next: NextRead): unknown {
  if (next.kind === 'events') return next.records.map((record) => placeOf(record).revision);
  return next.kind === 'tuples' ? next.tuples.length : next.kind;
}

test('L3: a stream gets only durable events', (t) => {
  const driver = new Driver();
  for (const text of 'abc') driver.write(text);
  const read = (durable: number) =>
    summary(
      new DurableReader().read(driver.state, durable as LogIndex, start, undefined, [9, 999]),
    );
  t.deepEqual([read(0), read(2), read(3)], [[], [1, 2], [1, 2, 3]]);
});

test('L3: a stream gets the present tuples of a leader that is always ahead, once they are durable', (t) => {
  const driver = new Driver();
  const reader = new DurableReader();
  const read = (durable: number) =>
    summary(reader.read(driver.state, durable as LogIndex, start, listing, [9, 999]));
  driver.write('a');
  driver.write('b');
  t.deepEqual(read(1), []);
  driver.write('c');
  t.deepEqual(read(1), []);
  t.is(read(2), 2);
});
