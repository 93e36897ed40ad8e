import test from 'ava';
import { entryOf, markOf } from '../../../../sim/disk-world.ts';
import type { GroupId } from '../../../base/ids.ts';
import { halvesOf, writeBytes } from '../frame-recorder.ts';

const group = 1 as GroupId;
const hardState = { term: 7, vote: 2, commit: 8 };

test('each half of a write has term and vote, and the commit index as far as it applies', (t) => {
  const entries = [5, 6, 7, 8, 9].map((index) => entryOf(1, index, 1, new Uint8Array(100)));
  const beginning = { replica: { replica: 3, state: 'living' }, mark: markOf(1, 4, 6) } as const;
  const write = { group, ...beginning, entries, hardState };
  t.is(writeBytes(write), 3 * 24 + 5 * 124);
  const [first, second] = halvesOf(write);
  t.deepEqual(first, {
    group,
    ...beginning,
    entries: entries.slice(0, 2),
    hardState: { ...hardState, commit: 6 },
  });
  t.deepEqual(second, { group, entries: entries.slice(2), hardState });
  t.is(halvesOf(second ?? write)[0]?.hardState?.commit, 7);
});

test('a write without a hard state, or with a single entry, is not divided', (t) => {
  const entries = [entryOf(1, 1), entryOf(1, 2)];
  t.deepEqual(halvesOf({ group, entries }), []);
  t.deepEqual(halvesOf({ group, entries: entries.slice(1), hardState }), []);
});
