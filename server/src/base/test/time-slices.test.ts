import { setImmediate as turn } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import test from 'ava';
import { turnSliceMs } from '../limits.ts';
import { TimeSlices } from '../time-slices.ts';

test('work runs at once until it has used a slice, and then in order', (t) => {
  let nowMs = 0;
  const turns: (() => void)[] = [];
  const slices = new TimeSlices({ monotonicMs: () => nowMs, soon: (run) => void turns.push(run) });
  const done: number[] = [];
  const work = (each: number) => (): void => {
    done.push(each);
    nowMs += turnSliceMs / 2;
  };
  for (const each of [1, 2, 3, 4]) slices.now(work(each));
  t.deepEqual(done, [1, 2]);
  turns.shift()?.();
  slices.now(work(5));
  t.deepEqual(done, [1, 2, 3, 4, 5]);
});

test('the work of many streams is spread over several turns, in order', (t) => {
  let nowMs = 0;
  const turns: (() => void)[] = [];
  const slices = new TimeSlices({ monotonicMs: () => nowMs, soon: (run) => void turns.push(run) });
  const done: number[] = [];
  const work = (each: number) => (): void => {
    done.push(each);
    nowMs += turnSliceMs / 2;
    if (each === 2) slices.soon(work(6));
  };
  for (const each of [1, 2, 3, 4, 5]) slices.soon(work(each));
  const counts: number[] = [];
  for (let turn = turns.shift(); turn !== undefined; turn = turns.shift()) {
    turn();
    counts.push(done.length);
  }
  t.deepEqual(done, [1, 2, 3, 4, 5, 6]);
  t.deepEqual(counts, [2, 4, 6]);
});

test('finished work is freed, even if other work is always waiting', async (t) => {
  let nowMs = 0;
  const turns: (() => void)[] = [];
  const slices = new TimeSlices({ monotonicMs: () => nowMs, soon: (run) => void turns.push(run) });
  const begin = (): WeakRef<() => void> => {
    const work = (): void => {
      nowMs += turnSliceMs;
    };
    slices.soon(work);
    return new WeakRef(work);
  };
  const first = begin();
  for (let each = 0; each < 10; each += 1) {
    begin();
    turns.shift()?.();
  }
  setFlagsFromString('--expose-gc');
  await turn();
  runInNewContext('gc')();
  t.is(first.deref(), undefined);
});
