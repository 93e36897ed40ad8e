import { tmpdir } from 'node:os';
import test from 'ava';
import { DiskSpace } from '../disk-space.ts';

test('replicas that arrived after the last measurement count as used disk space [6.22]', async (t) => {
  let replicaBytes = 5_000;
  const disk = new DiskSpace(tmpdir(), () => replicaBytes);
  await disk.poll();
  const { sizeBytes = 0, availableBytes = 0 } = disk.space ?? {};
  replicaBytes += 1_000;
  t.is(disk.capacity(false)?.usedBytes, sizeBytes - availableBytes + 1_000);
  t.is(disk.capacity(true)?.usedBytes, sizeBytes);
});
