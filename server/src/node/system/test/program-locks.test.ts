import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { socketIn } from '@tuplet/proto';
import test from 'ava';
import { endedPrograms, ProgramLock } from '../program-locks.ts';

test('only a free lock proves that a program has ended, also beside one that cannot be opened [4.34]', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-locks-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  mkdirSync(join(dirname(socketIn(folder)), 'program-7'), { recursive: true });
  const [running, ended] = [new ProgramLock(folder), new ProgramLock(folder)];
  t.teardown(() => running.release());
  ended.release();
  t.deepEqual(endedPrograms(folder), [ended.id]);
});
