/** A program that has opened a folder on a small disk. */
import { rmSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { t as m, open } from '../../src/index.ts';
import { patiently } from '../embedded/program.ts';
import { testOnDisk } from './disk-test.ts';

testOnDisk('a full disk fails `open` or writes, and loses nothing', 120, async (t, disk) => {
  const [folder, ballast] = [join(disk.folder, 'data'), join(disk.folder, 'ballast')];
  const fillDisk = (): void => {
    const { bavail, bsize } = statfsSync(disk.folder);
    writeFileSync(ballast, Buffer.alloc(bavail * bsize));
  };
  fillDisk();
  await t.throwsAsync(open(folder, patiently), { message: /ENOSPC.*free disk space/ });
  rmSync(ballast);

  let written = 0;
  const tuple = ['job', new Uint8Array(100_000)];
  {
    await using space = await open(folder, patiently);
    const fill = async (): Promise<void> => {
      for (; ; written += 1) await space.write(tuple);
    };
    t.like(await t.throwsAsync(fill), { reason: 'DISK_FULL', definite: true });
  }
  await using space = await open(folder, patiently);
  t.is(await space.count(), written);
  while (await space.takeIfExists(['job', m.bytes]));
  while (!(await space.write(tuple).catch(() => undefined))) await pause(100);
});
