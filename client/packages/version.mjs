/**
 * Sets or checks the version of all packages. Run it in the root of the repository.
 *
 *     node client/packages/version.mjs 0.10.0          sets it, and renames *Unreleased* in the changelog
 *     node client/packages/version.mjs --check         fails unless all files have the changelog's version
 *     node client/packages/version.mjs --check v0.10.0 also fails unless this commit can have that tag
 */
import { readFileSync, writeFileSync } from 'node:fs';

/** The folders of the packages for npm. Private packages have no version. */
const published = ['proto', 'client', 'client/postgres', 'server'];

/** Each file that contains the version, with a pattern for the text just before it. */
const places = [
  ...published.map((folder) => [`${folder}/package.json`, '^  "version": "']),
  ['package-lock.json', `^    "(${published.join('|')})": \\{\\n(.*\\n)?      "version": "`],
  ['client/python/pyproject.toml', '^version = "'],
  ['client/java/pom.xml', '<revision>'],
  ['client/java/README.md', '>tuplet-client</artifactId>\\s*<version>|:mvn/version "'],
  ['server/deploy/chart/Chart.yaml', '^(version|appVersion): '],
].map(([file, before]) => ({ file, pattern: new RegExp(`(?<=${before})\\d[\\w.-]*`, 'gm') }));

const read = (file) => readFileSync(file, 'utf8');
const changelog = read('CHANGELOG.md');
const unreleased = /^## Unreleased$/m;
/** The last release is the first version in the changelog. */
const [, released] = /^## (\d+\.\d+\.\d+)/m.exec(changelog);

const [first = '', tag] = process.argv.slice(2);
if (first === '--check') check(tag);
else set(first);

function check(tag) {
  for (const { file, pattern } of places) {
    const found = read(file).match(pattern) ?? ['no version'];
    const other = found.find((version) => version !== released);
    if (other !== undefined) fail(`${file} has ${other}, but CHANGELOG.md has ${released}`);
    process.stdout.write(`${file}\n`);
  }
  if (tag === undefined) return;
  if (tag !== `v${released}`) fail(`the tag is ${tag}, but the version is ${released}`);
  if (unreleased.test(changelog))
    fail(`CHANGELOG.md has changes after ${released}: set a new version, and tag that commit`);
}

function set(version) {
  if (!/^(0|[1-9]\d*)(\.(0|[1-9]\d*)){2}$/.test(version))
    fail(`invalid version "${version}": expected three numbers, such as 1.2.3`);
  if (version.localeCompare(released, 'en', { numeric: true }) <= 0)
    fail(`${version} must be higher than ${released}: a released version never changes`);
  if (!unreleased.test(changelog))
    fail('CHANGELOG.md has no section "## Unreleased": describe the changes there first');
  for (const { file, pattern } of places) writeFileSync(file, read(file).replace(pattern, version));
  const today = new Date().toISOString().slice(0, 10);
  writeFileSync('CHANGELOG.md', changelog.replace(unreleased, `## ${version} - ${today}`));
}

function fail(message) {
  process.stderr.write(`${message}\n`);
  process.exit(1);
}
