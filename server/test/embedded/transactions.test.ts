/** Transactions that need a real clock, or two handles of one folder. */
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import test from 'ava';
import { t as m, open } from '../../src/index.ts';
import { patiently, temporaryFolder } from './program.ts';

test('a slow transaction commits beside a busy writer, or names the record [15.3]', async (t) => {
  await using space = await open(temporaryFolder(t), patiently);
  await space.define('cell', { key: 1, unique: true });
  await space.put(['cell', 0, 0]);
  let isOver = false;
  const writer = (async () => {
    while (!isOver) await space.increment(['cell', 0, m.int], 2);
  })();
  const slow = (timeoutMs: number) =>
    space.transact(
      async (tx) => {
        const [, , count = 0] = (await tx.get('cell', 0)) ?? [];
        await pause(3_000);
        tx.put(['cell', 1, count]);
      },
      { timeoutMs },
    );
  await t.throwsAsync(slow(5_900), { message: /conflicts: "cell" 0 has changed/ });
  await t.notThrowsAsync(slow(60_000));
  isOver = true;
  await writer;
});

test('a transaction cannot call its space through another handle of the folder [15.11]', async (t) => {
  const folder = temporaryFolder(t);
  await using space = await open(join(folder, 'data'), patiently);
  symlinkSync(join(folder, 'data'), join(folder, 'link'));
  await using other = await open(join(folder, 'link'), patiently);
  const call = space.transact(() => other.write(['outside']));
  await t.throwsAsync(call, { message: /was called inside a transaction/ });
});
