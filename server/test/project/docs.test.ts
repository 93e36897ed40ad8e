import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { conformance } from '../../docgen/conformance.ts';
import { undescribedSources } from '../../docgen/files-page.ts';
import { generatedPages } from '../../docgen/pages.ts';
import { repositoryRoot } from '../repository.ts';

for (const { path, text } of generatedPages()) {
  test(`${path} is up to date (if not, run \`npm run docs\`)`, (t) => {
    t.is(readFileSync(join(repositoryRoot, path), 'utf8'), text);
  });
}

test('every source file begins with a comment that says what it does', (t) => {
  t.deepEqual(undescribedSources(), []);
});

test('no title has an anchor that is missing from the semantics', (t) => {
  t.deepEqual(conformance().unknown, []);
});

test('every rule of the semantics has a test', (t) => {
  t.deepEqual(conformance().unshown, []);
});

test('every contract test names the rule that it shows', (t) => {
  t.deepEqual(conformance().bare, []);
});
