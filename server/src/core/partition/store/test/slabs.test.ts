import test from 'ava';
import { type SlabPlace, Slabs } from '../slabs.ts';

test('compaction empties the chunks that a split has thinned out, but none with a single tuple', (t) => {
  const slabs = new Slabs();
  const alone: SlabPlace[] = [];
  for (let count = 0; count < 20; count += 1) alone.push(slabs.add(new Uint8Array(20_000)));
  // A chunk holds eight of them. A split removes about four, and sometimes only three.
  const places = Array.from({ length: 512 }, () => slabs.add(new Uint8Array(8_192)));
  for (const [at, place] of places.entries()) if (at % 8 < 1) slabs.remove(place, 8_192);
  t.deepEqual([...slabs.victims()], []);
  for (const [at, place] of places.entries())
    if (at % 8 === 1 || at % 8 === 2) slabs.remove(place, 8_192);
  const victims = slabs.victims();
  t.is(victims.size, 63, 'all but the open chunk');
  t.false(alone.some((place) => victims.has(slabs.chunkNumberOf(place))));
});
