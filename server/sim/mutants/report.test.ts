import test from 'ava';
import { tableOf } from './report.ts';
import type { Mutant } from './table.ts';

test('a report lists what has killed each mutant, and the survivors', (t) => {
  const odd: Mutant = { name: 'a | b < c', edits: [] };
  const profiled: Mutant = { name: 'odd', profile: 'contended', edits: [] };
  const killed = { outcome: 'killed', checker: 'one-tuple', message: '' } as const;
  const page = tableOf([
    { mutant: odd, seed: 38, ...killed },
    { mutant: profiled, seed: 6, ...killed },
    { mutant: { ...profiled, name: 'alive' }, ...killed, seed: 0, outcome: 'alive' },
  ]);
  t.regex(page, /^2 of 3 killed\.$/m);
  t.deepEqual(page.split('\n').slice(-4, -1), [
    '| a \\| b &lt; c | any | one-tuple | 38 |',
    '| odd | contended | one-tuple | 6 |',
    '| alive | contended | alive |  |',
  ]);
});
