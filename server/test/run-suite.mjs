/** `npm run suite NAME` runs one suite of tests. Without a name, it lists them. */
import { spawnSync } from 'node:child_process';
import { probes, suites } from './suites.mjs';

/** The exit status of a suite that cannot run on this machine, as in Automake. */
const skippedStatus = 77;

function print(line) {
  process.stdout.write(`${line}\n`);
}

function succeeds(command, stdio) {
  return spawnSync(command, { shell: true, stdio }).status === 0;
}

function list() {
  print('Usage: npm run suite NAME\n');
  for (const [name, { about, needs }] of Object.entries(suites))
    print(`  ${name.padEnd(11)}${about}${needs.length > 0 ? `. Needs ${needs.join(', ')}` : ''}`);
}

/** Returns the exit status. */
function run(name) {
  const { needs, steps } = suites[name];
  const missing = needs.filter((need) => !succeeds(probes[need], 'ignore'));
  if (missing.length > 0) {
    print(`  - [skip] the suite ${name} needs ${missing.join(', ')}`);
    return skippedStatus;
  }
  const failed = [];
  for (const step of steps) {
    print(`$ ${step}`);
    const begunMs = performance.now();
    const hasPassed = succeeds(step, 'inherit');
    if (!hasPassed) failed.push(step);
    const seconds = Math.round((performance.now() - begunMs) / 1_000);
    print(`The step ${hasPassed ? 'took' : 'failed after'} ${seconds} s.\n`);
  }
  for (const step of failed) print(`Failed step: ${step}`);
  return failed.length === 0 ? 0 : 1;
}

const names = process.argv.slice(2);
if (names.length === 1 && Object.hasOwn(suites, names[0])) {
  process.exitCode = run(names[0]);
} else {
  list();
  process.exitCode = names.length === 0 ? 0 : 2;
}
