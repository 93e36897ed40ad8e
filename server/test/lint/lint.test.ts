/**
 * Lints each file in Python and Java that is not in exempt.txt. Needs the virtual environment and the classes that the
 * earlier steps of the suite `languages` leave.
 */
import { spawnSync } from 'node:child_process';
import { globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import test from 'ava';
import { all, text } from '../project/files.ts';
import { repositoryRoot } from '../repository.ts';

interface Linter {
  readonly files: RegExp;
  /** The name and the text of a file with one finding, and how the linter reports that. */
  readonly mistake: readonly [string, string, RegExp];
  command(): readonly string[];
}

const folder = mkdtempSync(join(tmpdir(), 'tuplet-lint-'));
test.after.always(() => rmSync(folder, { recursive: true }));
const exempt = new Set(text('server/test/lint/exempt.txt').split('\n'));

const linters: Record<string, Linter> = {
  ruff: {
    files: /\.pyi?$/,
    mistake: ['unused.py', 'import os\n', /F401/],
    command: () => ['build/venv/bin/ruff', 'check', '--no-cache', '--target-version=py315'],
  },
  mypy: {
    // client/python/tests/test_types.py runs it on the whole package.
    files: /^(?!client\/python\/tuplet\/|.*\btests?\/).*\.py$/,
    mistake: ['untyped.py', 'def same(value):\n    return value\n', /no-untyped-def/],
    command: () => ['build/venv/bin/mypy', '--strict', `--cache-dir=${folder}`],
  },
  javac: {
    files: /\.java$/,
    mistake: ['Raw.java', 'class Raw { java.util.List list; }\n', /rawtypes/],
    command: () => [
      ...['javac', '-J-XX:TieredStopAtLevel=1', '-Xlint', '-proc:none', '-implicit:none'],
      ...['-d', folder, '-cp', classPath()],
    ],
  },
};

/** The classes of all modules and of their tests, and their libraries. */
function classPath(): string {
  const parts = globSync(join(repositoryRoot, 'client/java/*/target/classpath')).flatMap((file) => [
    ...['classes', 'test-classes'].map((name) => join(dirname(file), name)),
    readFileSync(file, 'utf8'),
  ]);
  return parts.join(delimiter);
}

/** Returns the output of a linter if it rejects the files, and otherwise an empty string. */
function findings(linter: Linter, files: readonly string[]): string {
  if (files.length === 0) return '';
  const [program = '', ...args] = [...linter.command(), ...files];
  const env = { ...process.env, MYPYPATH: 'client/python' };
  const run = spawnSync(program, args, { cwd: repositoryRoot, env, encoding: 'utf8' });
  if (run.error) throw run.error;
  const output = `exit status ${run.status}\n${run.stdout}${run.stderr}`;
  // With -Werror, javac would also fail for its warnings about the jars of Spring.
  return run.status !== 0 || /\.java:\d+: warning/.test(output) ? output : '';
}

for (const [name, linter] of Object.entries(linters)) {
  test(`${name} accepts each file that is not exempt`, (t) => {
    const files = all.filter((path) => linter.files.test(path) && !exempt.has(path));
    t.log(`${files.length} files`);
    t.is(findings(linter, files), '');
  });

  test(`${name} rejects a file with a mistake`, (t) => {
    const [file, code, report] = linter.mistake;
    writeFileSync(join(folder, file), code);
    t.regex(findings(linter, [join(folder, file)]), report);
  });
}
