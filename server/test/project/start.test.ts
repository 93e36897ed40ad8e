import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { repositoryRoot } from '../repository.ts';

const page = readFileSync(join(repositoryRoot, 'docs/start.md'), 'utf8');

test('Getting started has at most 2,000 words, with its code', (t) => {
  const { length } = page.trim().split(/\s+/);
  t.true(length <= 2_000, `it has ${length} words`);
});

test('Getting started needs no word about where tuples are placed', (t) => {
  t.deepEqual(page.match(/partition|pinned|slot|spread/gi), null);
});
