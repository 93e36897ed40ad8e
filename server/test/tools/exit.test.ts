import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { TupletError } from '@tuplet/client';
import test from 'ava';
import { exitCodes } from '../../src/base/exit-codes.ts';
import { exitCodesHelp, explain } from '../../src/cli/terminal/exit.ts';
import { repositoryRoot } from '../repository.ts';

const info = {
  reason: 'SESSION_EXPIRED',
  code: 'FAILED_PRECONDITION',
  message: 'it ended',
} as const;

test('an unknown outcome gives exit code 4 and is reported, even if the user interrupts the command', (t) => {
  const error = new TupletError({ ...info, definite: false, retryable: false });
  const expected = { code: 4, text: 'SESSION_EXPIRED: it ended (the operation may have happened)' };
  t.deepEqual(explain(error), expected);
  t.deepEqual(explain(error, true), expected);
});

test('a definite failure gives exit code 1, with "interrupted" if the user ended the command', (t) => {
  const error = new TupletError({ ...info, definite: true, retryable: false });
  t.deepEqual(explain(error), { code: 1, text: 'SESSION_EXPIRED: it ended' });
  t.deepEqual(explain(error, true), { code: 1, text: 'interrupted' });
});

test('a file system error says what to do', (t) => {
  const error = Object.assign(new Error("EROFS: read-only file system, open '/x'"), {
    code: 'EROFS',
  });
  const text = `${error.message}; choose a path on a writable disk`;
  t.deepEqual(explain(error), { code: 1, text });
});

test('the help of all commands and the reference page list every exit code', (t) => {
  const page = readFileSync(join(repositoryRoot, 'docs/reference/processes.md'), 'utf8');
  const codes = Object.values(exitCodes).map(String);
  const listed = (text: string, line: RegExp) => [...text.matchAll(line)].map(([, code]) => code);
  t.deepEqual(listed(exitCodesHelp, /^ +(\d+) /gm), codes);
  t.deepEqual(listed(page, /^\| (\d+) \|/gm), codes);
});
