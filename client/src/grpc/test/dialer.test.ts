import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { TupletError } from '../../base/error.ts';
import { Dialer } from '../dialer.ts';

function fileWith(t: ExecutionContext, content: string): string {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-dialer-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'token');
  writeFileSync(file, content);
  return file;
}

function authorization(file: string): unknown {
  const [value] = new Dialer({ tls: undefined, token: { file } }).metadata().get('authorization');
  return value;
}

test('the token of a client is the first non-empty line of its file', (t) => {
  for (const content of ['one', 'one\n', '\r\n  one \r\ntwo\r\n', '\ufeffone\n\ntwo'])
    t.is(authorization(fileWith(t, content)), 'Bearer one');
});

test('a file without a token is rejected by name, and its content is not shown', (t) => {
  for (const content of ['', '\n', 'secret one', '-----BEGIN PRIVATE KEY-----\nsecret', 'secrét']) {
    const file = fileWith(t, content);
    const error = t.throws(() => authorization(file), { message: /must contain a token/ });
    t.true(error?.message.startsWith(file));
    t.notRegex(error?.message ?? '', /secr|BEGIN/);
  }
});

test('a token or key in place of the path of its file is not shown', (t) => {
  const secret = 'c0ffee'.repeat(10);
  for (const file of [secret, `-----BEGIN PRIVATE KEY-----\n${secret}`, `eyJ${secret}.a.b`]) {
    for (const security of [{ tls: undefined, token: { file } }, { tls: { key: { file } } }]) {
      const error = t.throws(() => new Dialer(security), {
        message: /expected the path of a file/,
      });
      t.false(error?.message.includes(secret));
    }
  }
  t.throws(() => authorization('missing/token'), { message: /missing\/token/ });
});

test('a file that cannot be read is rejected with the names of its option and variable', (t) => {
  const file = '/missing/file';
  for (const [security, names] of [
    [{ tls: undefined, token: { file } }, /--token-file, TUPLET_TOKEN_FILE or .* token: ENOENT/],
    [{ tls: { ca: { file } } }, /--ca, TUPLET_CA or .* tls\.ca: ENOENT.*\/missing\/file/],
    [{ tls: { cert: { file } } }, /--cert, TUPLET_CERT or .* tls\.cert: ENOENT/],
    [{ tls: { key: { file } } }, /--key, TUPLET_KEY or .* tls\.key: ENOENT/],
  ] as const)
    t.throws(() => new Dialer(security), { instanceOf: TupletError, message: names });
});

test('a client keeps its token while the file is being replaced', (t) => {
  const file = fileWith(t, 'one');
  const dialer = new Dialer({ tls: undefined, token: { file } });
  for (const [content, token] of [
    ['', 'one'],
    ['two', 'two'],
  ] as const) {
    writeFileSync(file, content);
    t.deepEqual(dialer.metadata().get('authorization'), [`Bearer ${token}`]);
  }
});
