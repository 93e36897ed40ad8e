import test from 'ava';
import { dataFormat } from '../../base/format-error.ts';
import type { NodeId } from '../../base/ids.ts';
import { MemoryDisk } from '../../node/system/memory-disk.ts';
import type { Hello } from '../../schema/gen/peer.ts';
import { levels } from '../../schema/levels.ts';
import { StaleDataCheck } from '../stale-data-check.ts';

const three = 3 as NodeId;

function open(disk = new MemoryDisk(), nowMs = (): number => 0): Promise<StaleDataCheck> {
  return StaleDataCheck.open({
    disk,
    clock: { monotonicMs: nowMs },
    ownFrame: () => 1,
    onWarning: (message) => {
      throw new Error(message);
    },
  });
}

function hello(life: number, logFrame: number): Hello {
  const from = {
    cluster: 'c1',
    from: three,
    address: '',
    heartbeatMs: 100,
    level: 0,
    ...levels,
    format: dataFormat,
  };
  return { ...from, to: 1 as NodeId, life, lane: 1, logFrame };
}

test('a restarted node is accepted, and an older copy of its data is rejected', async (t) => {
  const logs = await open();
  t.true(logs.admits(hello(1, 10)));
  logs.reported(three, 20);
  t.true(logs.admits(hello(1, 20)), 'it reconnects');
  t.true(logs.admits(hello(2, 21)), 'it restarts');
  t.false(logs.admits(hello(3, 11)), 'a copy from its first run');
  t.deepEqual([...logs.oldCopies], [three]);
  t.true(logs.admits(hello(4, 22)), 'the newest data is back');
  t.deepEqual([...logs.oldCopies], []);
});

test('a copy is rejected even if its original has written nothing after its next start', async (t) => {
  const logs = await open();
  // Both start from the same log, and each start writes one frame.
  t.true(logs.admits(hello(1, 11)));
  t.false(logs.admits(hello(2, 11)));
});

test('a virtual machine that continues from an older snapshot is rejected', async (t) => {
  const logs = await open();
  t.true(logs.admits(hello(1, 10)));
  logs.reported(three, 500);
  t.false(logs.admits(hello(1, 80)));
});

test('a late message of an earlier connection does not make a connected node an older copy', async (t) => {
  const logs = await open();
  t.true(logs.admits(hello(1, 20)));
  t.false(logs.admits(hello(1, 10)));
  logs.reported(three, 20);
  t.deepEqual([...logs.oldCopies], []);
});

test('a node remembers the logs of the others after a crash', async (t) => {
  const disk = new MemoryDisk();
  let nowMs = 0;
  const logs = await open(disk, () => nowMs);
  logs.admits(hello(1, 10));
  nowMs = 10_000;
  logs.reported(three, 20);
  await logs.save();
  t.false((await open(disk)).admits(hello(2, 20)));
});
