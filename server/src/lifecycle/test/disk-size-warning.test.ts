import { tmpdir } from 'node:os';
import test from 'ava';
import { diskBytesOf, smallDiskWarning } from '../disk-size-warning.ts';

const partitions = 16;
const eventBytes = 8_388_608;

test('if events can fill the disk, a warning suggests a limit that fits', (t) => {
  const diskBytes = 300_000_000;
  const warning = smallDiskWarning({ diskBytes, partitions, eventBytes }) ?? '';
  t.regex(warning, /it has 300 MB, expected at least 613 MB/);
  const fitting = Number(/--event-bytes (\d+)/.exec(warning)?.[1]);
  t.true(fitting > 1_000_000, warning);
  t.is(smallDiskWarning({ diskBytes, partitions, eventBytes: fitting }), undefined);
  t.not(smallDiskWarning({ diskBytes, partitions, eventBytes: fitting + 1 }), undefined);
});

test('a disk of 613 MB is large enough for 16 partitions', (t) => {
  t.is(smallDiskWarning({ diskBytes: 613_000_000, partitions, eventBytes }), undefined);
});

test('a disk without room for an empty log is too small, with or without events', (t) => {
  const warning = smallDiskWarning({ diskBytes: 150_000_000, partitions, eventBytes: 0 });
  t.regex(warning ?? '', /expected at least 210 MB. Writes will fail with DISK_FULL/);
});

test('the size of a disk is known', (t) => {
  t.true((diskBytesOf(tmpdir()) ?? 0) > 1_000_000);
});

test('the size of a disk that cannot be queried is unknown', (t) => {
  t.is(diskBytesOf('/no/such/folder'), undefined);
});
