/** `npm run suite NAME [-- OPTIONS]` runs one suite of tests. Without a name, it lists them. */
import { spawnSync } from 'node:child_process';
import { suites } from '../ava.config.js';

/** The suites that do not use the configuration of AVA. */
const programs = {
  packages: {
    about: 'installs the packages for npm into new projects, and runs a program in each',
    setup: 'npm run -s packages',
    command: 'node client/packages/check.mjs',
  },
  playground: {
    about: 'the playground of the site. Needs Chromium, and `npm run site` before',
    command: 'npm test --prefix docs/site --',
  },
  'raft-cases': {
    about: 'the test cases of etcd-io/raft, from the folder RAFT_CONFORMANCE_DIR',
    command: 'node --enable-source-maps server/dist/test/raft-conformance/main.js',
  },
  'full-disk': {
    about: 'fills and drains a small disk five times. Needs root',
    command: 'node --enable-source-maps server/dist/test/full-disk/main.js',
  },
  mutants: {
    about: 'puts bugs into the server, and checks that the simulator finds them. Takes hours',
    command: 'node --enable-source-maps server/dist/sim/mutants/run.js',
  },
};

const all = new Map(Object.entries({ ...suites, ...programs }));
const [name, ...options] = process.argv.slice(2);
if (!all.has(name)) {
  const rows = [...all].map(([each, { about }]) => `  ${each.padEnd(14)}${about}\n`);
  const problem = name === undefined ? '' : `there is no suite "${name}"\n`;
  process.stdout.write(`${problem}Usage: npm run suite NAME [-- OPTIONS]\n\n${rows.join('')}`);
  process.exit(name === undefined ? 0 : 2);
}

const { setup = 'true', command = 'ava' } = all.get(name);
const { status } = spawnSync('sh', ['-c', `${setup} && exec ${command} "$@"`, name, ...options], {
  env: { ...process.env, SUITE: name },
  stdio: 'inherit',
});
process.exitCode = status ?? 1;
