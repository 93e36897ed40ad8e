/**
 * Sets or checks the version of all packages. Run it in the root of the repository.
 *
 *     node client/packages/version.mjs 1.2.3          sets it, and renames *Unreleased* in the changelog
 *     node client/packages/version.mjs 1.2.3-rc.1     does the same for a release candidate
 *     node client/packages/version.mjs 1.2.3-dev      sets a version that is never released
 *     node client/packages/version.mjs --check        fails unless all files have the same version
 *     node client/packages/version.mjs --check v1.2.3 also fails unless this commit can have that tag
 */
import { readFileSync, writeFileSync } from 'node:fs';

/** The folders of the packages for npm. Private packages have no version. */
const published = ['client', 'server'];

/** Python (PEP 440) and Maven have their own spellings for versions that precede a release. */
const forPython = (version) => version.replace('-dev', '.dev0').replace('-rc.', 'rc');
const forMaven = (version) => version.replace('-dev', '-SNAPSHOT');

/** Each file that contains the version, with a pattern for the text just before it, and its spelling. */
const places = [
  ...published.map((folder) => [`${folder}/package.json`, '^  "version": "']),
  ['package-lock.json', `^    "(${published.join('|')})": \\{\\n(.*\\n)?      "version": "`],
  ['client/python/pyproject.toml', '^version = "', forPython],
  ['client/java/pom.xml', '<revision>', forMaven],
  ['client/java/README.md', '>tuplet-client</artifactId>\\s*<version>|:mvn/version "', forMaven],
  ['server/deploy/chart/Chart.yaml', '^(version|appVersion): '],
].map(([file, before, spell = (version) => version]) => ({
  file,
  spell,
  pattern: new RegExp(`(?<=${before})\\d[\\w.-]*`, 'gm'),
}));

const read = (file) => readFileSync(file, 'utf8');
const changelog = read('CHANGELOG.md');
const unreleased = /^## Unreleased$/m;
/** The last release is the first version in the changelog. Undefined before the first release. */
const released = /^## (\d\S*)/m.exec(changelog)?.[1];

const [first = '', tag] = process.argv.slice(2);
if (first === '--check') check(tag);
else set(first);

function check(tag) {
  const { version } = JSON.parse(read('server/package.json'));
  for (const { file, pattern, spell } of places) {
    const found = read(file).match(pattern) ?? ['no version'];
    const other = found.find((each) => each !== spell(version));
    if (other !== undefined) fail(`${file} has ${other}, but server/package.json has ${version}`);
    process.stdout.write(`${file}\n`);
  }
  if (tag === undefined && version.endsWith('-dev')) return;
  if (version !== released)
    fail(`the version is ${version}, but CHANGELOG.md has ${released ?? 'no release'}`);
  if (tag === undefined) return;
  if (tag !== `v${released}`) fail(`the tag is ${tag}, but the version is ${released}`);
  if (unreleased.test(changelog))
    fail(`CHANGELOG.md has changes after ${released}: set a new version, and tag that commit`);
}

function set(version) {
  if (!/^(0|[1-9]\d*)(\.(0|[1-9]\d*)){2}(-dev|-rc\.[1-9]\d*)?$/.test(version))
    fail(`invalid version "${version}": expected the form 1.2.3, 1.2.3-rc.1 or 1.2.3-dev`);
  if (released !== undefined && !isHigher(version.replace('-dev', ''), released))
    fail(`${version} must be higher than ${released}: a released version never changes`);
  if (!unreleased.test(changelog))
    fail('CHANGELOG.md has no section "## Unreleased": describe the changes there first');
  for (const { file, pattern, spell } of places)
    writeFileSync(file, read(file).replace(pattern, spell(version)));
  if (version.endsWith('-dev')) return;
  const today = new Date().toISOString().slice(0, 10);
  writeFileSync('CHANGELOG.md', changelog.replace(unreleased, `## ${version} - ${today}`));
}

function isHigher(version, other) {
  // The suffixes dev, rc and release are in alphabetical order.
  const withSuffix = (each) => (each.includes('-') ? each : `${each}-release`);
  return withSuffix(version).localeCompare(withSuffix(other), 'en', { numeric: true }) > 0;
}

function fail(message) {
  process.stderr.write(`${message}\n`);
  process.exit(1);
}
