import test from 'ava';
import * as fc from 'fast-check';
import { jointVote, majorityReached, majorityVote } from '../quorum.ts';

const reached = fc.array(fc.nat(20), { minLength: 1, maxLength: 9 });

test('the committed index is the highest one that more than half of the voters have', async (t) => {
  await fc.assert(
    fc.property(reached, (values) => {
      const index = majorityReached(
        values.map((match) => ({ match })),
        'match',
      );
      const atLeast = (low: number): number => values.filter((value) => value >= low).length;
      t.true(atLeast(index) * 2 > values.length);
      t.false(atLeast(index + 1) * 2 > values.length);
    }),
  );
});

test('without voters, every index is reached and every vote is won', (t) => {
  t.is(majorityReached([], 'match'), Number.POSITIVE_INFINITY);
  t.is(majorityVote(0, 0, 0), 'won');
});

test('a vote is decided exactly when no other answer can change it', async (t) => {
  await fc.assert(
    fc.property(fc.nat(9), fc.nat(9), fc.nat(9), (granted, rejected, open) => {
      const voters = granted + rejected + open;
      fc.pre(voters > 0);
      const outcome = (yes: number): boolean => yes * 2 > voters;
      const best = outcome(granted + open);
      const worst = outcome(granted);
      const expected = best === worst ? (best ? 'won' : 'lost') : 'pending';
      t.is(majorityVote(voters, granted, rejected), expected);
    }),
  );
});

test('a joint vote is won by both halves and lost by either', (t) => {
  t.is(jointVote('won', 'won'), 'won');
  t.is(jointVote('won', 'pending'), 'pending');
  t.is(jointVote('pending', 'lost'), 'lost');
  t.is(jointVote('lost', 'won'), 'lost');
});
