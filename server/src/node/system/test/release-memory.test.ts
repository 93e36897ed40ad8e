import test from 'ava';
import { FreedMemory } from '../release-memory.ts';

/** A process that returns all `freeBytes` when its memory is released. */
function processOf({ busy = 0 } = {}) {
  return {
    busy,
    usedBytes: 100_000_000,
    freeBytes: 0,
    /** The part of `freeBytes` that a collection of the young generation frees. */
    youngBytes: 0,
    /** Collections of the whole heap. */
    releases: 0,
    residentBytes() {
      return this.usedBytes + this.freeBytes;
    },
    busyShare() {
      return this.busy;
    },
    release(collection: string) {
      if (collection !== 'young') this.releases += 1;
      this.freeBytes = collection === 'young' ? this.freeBytes - this.youngBytes : 0;
      this.youngBytes = 0;
    },
  };
}

test('an idle process returns its memory to the system after data was removed', (t) => {
  const process = processOf();
  const memory = new FreedMemory(process);
  for (let poll = 0; poll < 10; poll += 1) memory.poll(0);
  t.is(process.releases, 0, 'there is no unused memory');
  process.usedBytes += 300_000_000;
  memory.poll(300_000_000);
  t.is(process.releases, 0, 'data is in use');
  process.usedBytes -= 300_000_000;
  process.freeBytes = 300_000_000;
  for (let poll = 0; poll < 10; poll += 1) memory.poll(0);
  t.is(process.residentBytes(), 100_000_000);
  t.is(process.releases, 2);
  process.freeBytes = 30_000_000;
  memory.poll(0);
  t.is(process.releases, 2, 'too little memory is unused');
});

test('a process keeps a little free memory during a short pause', (t) => {
  const process = processOf({ busy: 0.5 });
  const memory = new FreedMemory(process);
  memory.poll(0);
  process.freeBytes = 80_000_000;
  process.busy = 0;
  for (let poll = 0; poll < 12; poll += 1) memory.poll(0);
  t.is(process.releases, 0);
  memory.poll(0);
  t.is(process.releases, 1, 'a minute has passed');
});

test('a busy process returns only large amounts of memory', (t) => {
  const process = processOf({ busy: 0.5 });
  const memory = new FreedMemory(process);
  memory.poll(0);
  process.freeBytes = 500_000_000;
  memory.poll(0);
  t.is(process.releases, 0);
  process.freeBytes = 600_000_000;
  memory.poll(0);
  t.is(process.releases, 1);
});

test('near its limit, a busy process returns small amounts too', (t) => {
  const process = processOf({ busy: 1 });
  const memory = new FreedMemory(process);
  process.freeBytes = 100_000_000;
  memory.keepWithin(300_000_000, 0);
  t.is(process.releases, 0, 'the limit is far away');
  process.usedBytes += 180_000_000;
  process.freeBytes = 20_000_000;
  memory.keepWithin(300_000_000, 180_000_000);
  t.is(process.releases, 1);
  process.usedBytes += 40_000_000;
  memory.keepWithin(300_000_000, 220_000_000);
  t.is(process.releases, 1, 'data is in use');
});

test('near its limit, short-lived garbage causes no collection of the whole heap', (t) => {
  const process = processOf({ busy: 1 });
  const memory = new FreedMemory(process);
  process.usedBytes += 180_000_000;
  for (let poll = 0; poll < 10; poll += 1) {
    process.freeBytes = process.youngBytes = 20_000_000;
    memory.keepWithin(300_000_000, 180_000_000);
    t.is(process.freeBytes, 0);
  }
  t.is(process.releases, 0);
});
