import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { repositoryRoot } from '../repository.ts';

test('the demo renders the right picture although nodes and workers are killed', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-demo-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const main = join(repositoryRoot, 'server/dist/demo/main.js');
  const args = [main, '--nodes', '3', '--out', join(folder, 'picture.png')];
  const { stdout } = await promisify(execFile)(process.execPath, args);
  t.regex(stdout, /^picture +(\w+) .*\nsequential \1$/m);
});
