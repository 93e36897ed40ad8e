import test from 'ava';
import { SlowCalls } from '../slow-calls.ts';

test('a slow call is reported with the slowest work at the same time, longest first', (t) => {
  const said: string[] = [];
  let nowMs = 0;
  const slow = new SlowCalls({ monotonicMs: () => nowMs }, (text) => said.push(text));
  slow.delayed('a sync of the log', 700);
  nowMs = 1_000;
  slow.delayed('the answer of node-2', 120);
  slow.delayed('a sync of the log', 400);
  slow.delayed('a sync of the log', 1);
  slow.ended('write', 500);
  t.deepEqual(said.splice(0), [
    'slow call: write took 500 ms; meanwhile a sync of the log took 400 ms, the answer of node-2 took 120 ms',
  ]);
  for (let each = 0; each < 1_000; each += 1) slow.ended('write', 500);
  t.deepEqual(said, []);
  nowMs = 60_000;
  slow.ended('take', 350);
  t.deepEqual(said, [
    'slow call: take took 350 ms, and 1000 others since the last report; the cause was not the disk of this node, the network or an election: look for transactions on the same tuples, at the CPU load, and at the alarms of the other nodes',
  ]);
});

test('a call that was slow because the process did not run is not blamed on the disk', (t) => {
  const said: string[] = [];
  const slow = new SlowCalls({ monotonicMs: () => 10_000 }, (text) => said.push(text));
  slow.paused(5_800);
  slow.delayed('a sync of the log', 6_808);
  slow.ended('write', 6_887);
  t.deepEqual(said, [
    'slow call: write took 6887 ms; meanwhile this process was paused, busy or without CPU for 5800 ms',
  ]);
});

test('while a node lacks CPU, its slow calls are not blamed on the disk', (t) => {
  const said: string[] = [];
  const slow = new SlowCalls({ monotonicMs: () => 10_000 }, (text) => said.push(text));
  slow.delayed('a sync of the log', 412);
  slow.ended('write', 424, true);
  t.deepEqual(said, ['slow call: write took 424 ms; this node lacks CPU']);
});
