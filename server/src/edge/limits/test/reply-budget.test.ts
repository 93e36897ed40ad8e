import test from 'ava';
import { parkMs, ReplyBudget } from '../reply-budget.ts';

/** Starts calls while there is room. */
function fill(budget: ReplyBudget, nowMs: number, waits: boolean, from: number): number {
  let callId = from;
  for (; budget.hasRoom && callId < from + 100_000; callId += 1) budget.begin(callId, waits, nowMs);
  return callId;
}

test('thousands of waiting calls start within a few checks, and only a few once there are answers', (t) => {
  const budget = new ReplyBudget(4 * 2 ** 20);
  let begun = fill(budget, 0, true, 1);
  t.is(begun - 1, 64);
  let looks = 0;
  for (; begun < 8_192; looks += 1) {
    budget.park((looks + 1) * parkMs);
    begun = fill(budget, (looks + 1) * parkMs, true, begun);
  }
  t.true(looks <= 7, `${looks}`);
  budget.park((looks + 1) * parkMs);
  budget.end(1, 100);
  const few = fill(budget, 0, true, begun) - begun;
  t.true(few <= 256, `${few}`);
});

test('calls to a partition that does not answer make room for others after a while', (t) => {
  const budget = new ReplyBudget(4 * 2 ** 20);
  fill(budget, 0, false, 1);
  t.false(budget.hasRoom);
  budget.park(10 * parkMs);
  t.true(budget.hasRoom);
});
