import test from 'ava';
import { HandClock } from '../../../../test/router/bench.ts';
import { MemoryLimit, memoryBytesDefault } from '../memory-limit.ts';

test('memory is full above its limit, and has room again below it', (t) => {
  const clock = new HandClock();
  let bytes = 101;
  const room = new MemoryLimit(clock, 100, () => ({ bytes, heapShare: 0 }));
  t.true(room.isFull);
  bytes = 100;
  clock.advance(250);
  t.false(room.isFull);
});

test('memory also counts as full shortly before the heap is, whatever the machine has', (t) => {
  const clock = new HandClock();
  let heapShare = 0.8;
  const room = new MemoryLimit(clock, 100, () => ({ bytes: 0, heapShare }));
  t.true(room.isFull);
  heapShare = 0.7;
  clock.advance(250);
  t.false(room.isFull);
});

test('the text for errors has the usage and the limit that is reached', (t) => {
  const textAt = (heapShare: number): string =>
    new MemoryLimit(new HandClock(), 300e6, () => ({ bytes: 210e6, heapShare })).text;
  t.is(textAt(0.1), '310 MB are used, limit 300 MB');
  t.is(textAt(0.8), '80 % of the JavaScript heap is used, limit 75 %');
});

test('the default limit is a share of the memory that the process can use', (t) => {
  const bytes = memoryBytesDefault();
  t.true(Number.isSafeInteger(bytes) && bytes > 100_000_000, `${bytes}`);
  t.false(new MemoryLimit(new HandClock(), bytes).isFull);
  t.true(new MemoryLimit(new HandClock(), 1_000).isFull);
});

test('the processes of a server share one limit, and one of them can use most of it', (t) => {
  const clock = new HandClock();
  let othersBytes = 10;
  const room = new MemoryLimit(
    clock,
    100,
    () => ({ bytes: 70, heapShare: 0 }),
    () => othersBytes,
  );
  t.false(room.isFull);
  t.is(room.bytesMax, 87);
  othersBytes = 31;
  clock.advance(250);
  t.true(room.isFull);
});

test('the limit includes the memory that V8 does not report, for each process', (t) => {
  const isFull = (bytesMax: number, bytes: number, processes = 1): boolean => {
    const [taken, others] = [() => ({ bytes, heapShare: 0 }), () => (processes - 1) * bytes];
    return new MemoryLimit(new HandClock(), bytesMax, taken, others, processes).isFull;
  };
  t.deepEqual([isFull(300e6, 199e6), isFull(300e6, 201e6)], [false, true]);
  t.deepEqual([isFull(600e6, 199e6, 2), isFull(600e6, 201e6, 2)], [false, true]);
  t.false(isFull(200e6, 99e6, 2), 'the smallest limit leaves room for data');
});
