import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { StartError } from '../../../node/system/start-error.ts';
import { AdminTokens, hashOf } from '../admin-tokens.ts';

test('a file without a valid admin token is rejected, and later does not replace the token', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-tokens-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'admin-token');
  const invalid = ['', '\n', 'short'];
  for (const text of invalid) {
    writeFileSync(path, text);
    t.throws(() => new AdminTokens(path), {
      instanceOf: StartError,
      message: /must contain an admin token of at least 20 characters; to create a token: /,
    });
  }
  const token = 'a'.repeat(20);
  writeFileSync(path, token);
  const tokens = new AdminTokens(path);
  for (const text of invalid) {
    writeFileSync(path, text);
    t.regex(tokens.refresh() ?? '', /must contain an admin token/);
    t.true(tokens.has(hashOf(token)));
  }
});
