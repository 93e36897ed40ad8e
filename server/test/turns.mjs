/**
 * The repeats of tests on other layouts, and the random searches. Together they are too slow for CI, so each commit
 * gets one turn of them. The suite `long` runs all turns.
 */
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { searches } from './searches.mjs';

const here = fileURLToPath(new URL('.', import.meta.url));

function testsIn(folder) {
  const sources = readdirSync(join(here, folder), { recursive: true }).sort();
  return sources
    .filter((name) => name.endsWith('.test.ts'))
    .map((name) => `${folder}/${name.replace('.test.ts', '')}`);
}

/** Divides test files among `count` commands. */
function divide(count, command, tests) {
  const files = tests.map((name) => `server/dist/test/${name}.test.js`);
  return Array.from({ length: count }, (_, turn) =>
    [command, ...files.filter((_, at) => at % count === turn)].join(' '),
  );
}

/** The cases of one SDK. The other tests of that file start their own servers. */
function conformance(setup, language) {
  const variables = `TEST_SETUP=${setup} CONFORMANCE_LANGUAGES=${language.toLowerCase()}`;
  return `${variables} ava server/dist/test/conformance/conformance.test.js --match '${language}, *'`;
}

const pages = ['guides/code-blocks', 'recipes/recipes', 'guides/fragments', 'guides/examples'];

/** The shell command of each turn. One should need about a minute of CPU time. */
export const turns = [
  ...divide(16, 'TEST_SETUP=three-nodes ava', [...testsIn('contract'), ...testsIn('layout')]),
  ...divide(19, 'TEST_SETUP=churning ava', testsIn('contract')),
  // These clusters run on real time, and a starved one loses its links.
  ...divide(4, 'TEST_SETUP=churning ava --concurrency 1', pages),
  ...['one-partition', 'churning'].flatMap((setup) =>
    ['TypeScript', 'Python', 'Java'].map((language) => conformance(setup, language)),
  ),
  // They get neither the bundle nor the sparse logs of CI.
  ...searches.map((command) => `NODE_OPTIONS= ${command}`),
];

/**
 * Returns the index of a checkout's turn, or the one that `chosen` names. The files of the commit decide, so a new
 * message keeps the turn. Without git, the changelog decides.
 */
export function turnOf(checkout, chosen) {
  if (chosen) {
    if (/^\d+$/.test(chosen) && Number(chosen) < turns.length) return Number(chosen);
    throw new Error(`TEST_TURN must be a number from 0 to ${turns.length - 1}, got ${chosen}`);
  }
  const git = spawnSync('git', ['rev-parse', 'HEAD^{tree}'], { cwd: checkout });
  const version = git.status === 0 ? git.stdout : readFileSync(join(checkout, 'CHANGELOG.md'));
  return createHash('sha256').update(version).digest().readUInt32BE() % turns.length;
}

/** The turn of this run. */
export const turn = turnOf(join(here, '../..'), process.env.TEST_TURN);
