import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { repositoryRoot } from '../repository.ts';

function run(cwd: string, ...args: string[]): { stdout: string; stderr: string } {
  const script = join(repositoryRoot, 'client/packages/version.mjs');
  const result = spawnSync(process.execPath, [script, ...args], { cwd, encoding: 'utf8' });
  if ((result.status === 0) !== (result.stderr === ''))
    throw new Error(`exit status ${result.status} with the errors "${result.stderr}"`);
  return result;
}

const checked = run(repositoryRoot, '--check');

/** A copy of the files that contain the version. Its changelog has unreleased changes after 9.9.0. */
function checkout(t: ExecutionContext): string {
  const root = mkdtempSync(join(tmpdir(), 'tuplet-version-'));
  t.teardown(() => rmSync(root, { recursive: true }));
  for (const file of checked.stdout.trim().split('\n'))
    cpSync(join(repositoryRoot, file), join(root, file));
  writeFileSync(join(root, 'CHANGELOG.md'), '## Unreleased\n\n## 9.9.0 - 2026-01-01\n');
  return root;
}

test('all packages have the same version', (t) => {
  t.is(checked.stderr, '');
});

test('our packages depend on each other as "*", which needs no change in a release', (t) => {
  const lock = readFileSync(join(repositoryRoot, 'package-lock.json'), 'utf8');
  t.is(lock.match(/"(@tuplet\/\w+|tuplet)": "[\d^~].*/g), null);
});

test('one command sets the version everywhere, and only its tag can be released', (t) => {
  const root = checkout(t);
  t.regex(run(root, '--check', 'v9.9.0').stderr, /but CHANGELOG.md has 9.9.0/);
  run(root, '9.10.0');
  t.is(run(root, '--check', 'v9.10.0').stderr, '');
  t.regex(run(root, '--check', 'v9.11.0').stderr, /the version is 9.10.0/);
  const changelog = join(root, 'CHANGELOG.md');
  writeFileSync(changelog, `## Unreleased\n\n${readFileSync(changelog, 'utf8')}`);
  t.regex(run(root, '--check', 'v9.10.0').stderr, /has changes after 9.10.0/);
});

test('development versions and release candidates precede their release', (t) => {
  const root = checkout(t);
  const read = (file: string): string => readFileSync(join(root, file), 'utf8');
  for (const [version, python, maven] of [
    ['10.0.0-dev', '10.0.0.dev0', '10.0.0-SNAPSHOT'],
    ['10.0.0-rc.1', '10.0.0rc1', '10.0.0-rc.1'],
    ['10.0.0-dev', '10.0.0.dev0', '10.0.0-SNAPSHOT'],
    ['10.0.0', '10.0.0', '10.0.0'],
  ] as const) {
    t.is(run(root, version).stderr, '');
    t.is(run(root, '--check').stderr, '');
    t.true(read('client/python/pyproject.toml').includes(`version = "${python}"`));
    t.true(read('client/java/pom.xml').includes(`<revision>${maven}<`));
    const canBeTagged = run(root, '--check', `v${version}`).stderr === '';
    t.is(canBeTagged, version !== '10.0.0-dev');
    if (canBeTagged)
      writeFileSync(join(root, 'CHANGELOG.md'), `## Unreleased\n\n${read('CHANGELOG.md')}`);
  }
});

test('the check names a file with another version', (t) => {
  const root = checkout(t);
  writeFileSync(join(root, 'client/java/pom.xml'), '<revision>9.8.0</revision>');
  t.regex(run(root, '--check').stderr, /pom.xml has 9.8.0/);
});

test('a new version must be higher than the last release', (t) => {
  const root = checkout(t);
  for (const version of ['9.9.0', '9.8.10', '9.9.0-rc.1', '9.9.0-dev'])
    t.regex(run(root, version).stderr, /must be higher/);
});
