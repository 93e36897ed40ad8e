/** CI runs each test file on each commit, and each of its repeats in some turn. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, matchesGlob } from 'node:path';
import { pathToFileURL } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import { repositoryRoot } from '../repository.ts';
import { all, isTest, text } from './files.ts';

const load = (name: string) =>
  import(pathToFileURL(join(repositoryRoot, 'server/test', name)).href);
const suites: Record<string, { steps: string[] }> = (await load('suites.mjs')).suites;
const { turn, turns, turnOf } = (await load('turns.mjs')) as {
  turn: number;
  turns: string[];
  turnOf(checkout: string, chosen?: string): number;
};

const sourceOf = (compiled: string): string => compiled.replace('dist/', '').replace(/js$/, 'ts');

test('each test file belongs to one suite that runs on each commit', (t) => {
  const globs = Object.entries(suites)
    .flatMap(([name, { steps }]) => (name === 'long' ? [] : steps))
    .flatMap((step) => step.match(/[^']+\*\*\/\*\.test\.js/g) ?? [])
    .map(sourceOf);
  // The lint runs the first folder. The site, pytest and Maven find their own files.
  globs.push('server/test/project/*', 'docs/site/playground/test/*', 'client/python/tests/**');
  globs.push('client/java/{client,spring}/src/test/java/**');
  const tests = all.filter((path) => isTest(path) || /\/test_\w+\.py$|Test\.java$/.test(path));
  t.deepEqual(
    tests.filter((path) => globs.filter((glob) => matchesGlob(path, glob)).length !== 1),
    [],
  );
});

test('CI runs the suites', (t) => {
  const ci = text('.ci/run');
  t.deepEqual(
    Object.keys(suites).filter((name) => !new RegExp(`^[^#\\n]*\\bsuite ${name}\\b`, 'm').test(ci)),
    // `npm test` runs the first, and the other has its own workflow.
    ['core', 'long'],
  );
});

test('each repeat has one turn, and each turn has files', (t) => {
  const filesOf = (command: string): string[] =>
    (command.match(/\S+\.test\.js/g) ?? []).map(sourceOf);
  const repeated = { 'three-nodes': '{contract,layout}', churning: 'contract' };
  for (const [setup, folders] of Object.entries(repeated)) {
    const isRepeated = (path: string): boolean =>
      matchesGlob(path, `server/test/${folders}/**/*.test.ts`);
    const files = turns.filter((each) => each.startsWith(`TEST_SETUP=${setup} `)).flatMap(filesOf);
    t.deepEqual(files.filter(isRepeated).sort(), all.filter(isRepeated).sort(), setup);
  }
  // Without a file, AVA would run all tests.
  for (const files of turns.filter((each) => each.includes(' ava ')).map(filesOf))
    t.true(files.length > 0 && files.every((path) => all.includes(path)), files.join());
});

test('CI runs one turn and names it, and the suite long runs all', (t) => {
  const turnsOf = (name: string) => suites[name]?.steps.filter((step) => turns.includes(step));
  t.deepEqual(turnsOf('repeats'), [turns[turn]]);
  t.regex(suites['repeats']?.steps[0] ?? '', new RegExp(`TEST_TURN=${turn} `));
  t.deepEqual(turnsOf('long'), turns);
});

function emptyCheckout(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-turns-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  return folder;
}

test('the files of a commit choose its turn', (t) => {
  const cwd = emptyCheckout(t);
  const settings = ['user.name=test', 'user.email=test@example.org', 'commit.gpgSign=false'];
  const git = (...args: string[]) =>
    execFileSync('git', [...settings.flatMap((each) => ['-c', each]), ...args], { cwd });
  git('init', '--quiet');
  const chosen = ['a', 'b', 'c', 'a'].map((content) => {
    writeFileSync(join(cwd, 'file'), content);
    git('add', 'file');
    git('commit', '--message', content);
    return turnOf(cwd);
  });
  t.true(new Set(chosen).size > 1);
  t.is(chosen[3], chosen[0]);
});

test('without git, the changelog chooses among all turns', (t) => {
  const checkout = emptyCheckout(t);
  const chosen = new Set<number>();
  for (let version = 0; chosen.size < turns.length && version < 1_000; version += 1) {
    writeFileSync(join(checkout, 'CHANGELOG.md'), `${version}`);
    chosen.add(turnOf(checkout));
  }
  t.deepEqual(chosen.symmetricDifference(new Set(turns.keys())), new Set());
});

test('TEST_TURN replays a turn, and must name one', (t) => {
  for (const index of turns.keys()) t.is(turnOf(repositoryRoot, `${index}`), index);
  for (const wrong of ['-1', '1.5', 'all', `${turns.length}`])
    t.throws(() => turnOf(repositoryRoot, wrong), { message: /TEST_TURN must be a number/ });
});
