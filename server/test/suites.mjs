/** The suites of tests. `npm run suite` lists them. The folder of a test decides its suite. */
import { fuzz, newSeed, node, sim, torture } from './searches.mjs';
import { turn, turns } from './turns.mjs';

/** What a suite can need besides Node.js, and a shell command that succeeds if this machine has it. */
export const probes = {
  buildah: 'command -v buildah && command -v busybox',
  Chromium: 'test -x "$CHROMIUM" || test -x /usr/bin/chromium',
  Go: 'go version',
  grpcurl: 'command -v grpcurl',
  Linux: 'test -r /proc/self/schedstat -a -r /proc/self/io',
  Maven: 'command -v mvn',
  nginx: 'command -v nginx',
  OpenSSL: 'openssl version',
  PostgreSQL: 'ls /usr/lib/postgresql/*/bin/initdb',
  Prometheus: 'command -v prometheus && command -v promtool',
  protoc: 'command -v protoc && command -v protoc-gen-go-grpc',
  Python: 'python3 -m pip --version',
  root: 'unshare --mount --net ip link set lo up',
  Rust: 'cargo --version',
  systemd: 'command -v systemd-analyze',
};

/** The command that runs all test files below some folders. */
const ava = (...folders) => `ava ${folders.map((each) => `'${each}/**/*.test.js'`).join(' ')}`;
/** For tests that see the files of modules or the names of classes, which `bundled/preload.mjs` changes in CI. */
const unbundled = (command) => `NODE_OPTIONS= ${command}`;

/** The steps of a suite are shell commands. They run in order, also after one has failed. */
export const suites = {
  core: {
    about: '`npm test`: values, Raft, partitions, and the SDK against real servers',
    needs: [],
    steps: [
      ava('server/dist/test/end-to-end'),
      ava('proto/dist/src', 'server/dist/src/{base,schema,core}'),
    ],
  },
  node: {
    about: 'storage, groups, routing, connections and the API, in one process',
    needs: ['OpenSSL'],
    steps: [
      ava('server/dist/src/{node,edge}', 'server/dist/test/transport'),
      unbundled(ava('server/dist/src/lifecycle')),
    ],
  },
  contract: {
    about: 'the SDK for TypeScript, the semantics on one node, and pairs of features',
    needs: [],
    steps: [
      unbundled(ava('client/dist/src', 'server/dist/test/{sdk,pairs,layout}')),
      `TEST_SETUP=one-partition ${ava('server/dist/test/contract')}`,
      // These tests exist only on a cluster.
      "TEST_SETUP=three-nodes ava server/dist/test/contract/wait-queue.test.js --match '*failover*'",
    ],
  },
  repeats: {
    about: 'in turns: some tests on another layout, or a short simulation, torture or fuzzer',
    needs: ['Linux', 'OpenSSL', 'Python', 'Maven'],
    steps: [
      `echo 'Turn ${turn} of 0 to ${turns.length - 1}. To replay it: TEST_TURN=${turn} npm run suite repeats'`,
      turns[turn],
    ],
  },
  queries: {
    about: 'random queries over real data, with SQLite as the judge',
    needs: [],
    steps: [
      'npm ci --prefix server/test/queries/packages',
      `SEED=$(date +%s) ${ava('server/dist/test/queries')}`,
    ],
  },
  commands: {
    about: 'the command `tuplet`, `open`, and the benchmarks',
    needs: ['OpenSSL'],
    steps: [
      ava('server/dist/src/cli', 'bench/dist/src', 'server/dist/test/{tools,process,entries}'),
      ava('server/dist/test/embedded'),
    ],
  },
  guides: {
    about: 'the programs in the documentation, and the examples',
    needs: ['OpenSSL'],
    steps: [ava('server/dist/test/{guides,recipes,documents}')],
  },
  simulator: {
    about: 'Raft under simulated faults, the checkers themselves, and the cases of etcd-io/raft',
    needs: [],
    steps: [
      ava('server/dist/{sim,torture}', 'server/dist/test/raft-conformance'),
      `${sim} --world raft --seeds 200 ${newSeed}`,
    ],
  },
  cluster: {
    about: 'real nodes that fail, join and drain, and a check of linearizability',
    needs: ['OpenSSL', 'Go'],
    steps: [ava('server/dist/test/{cluster,linearizable}')],
  },
  operators: {
    about: 'backups, TLS, moves, rolling upgrades and a full disk, with real nodes',
    needs: ['OpenSSL', 'Prometheus'],
    steps: [
      ava('server/dist/test/{operators,full-disk}'),
      unbundled(ava('server/dist/test/upgrade')),
    ],
  },
  languages: {
    about: 'Python, Java, Go and grpcurl, their lint, and the same conformance cases for each SDK',
    needs: ['OpenSSL', 'Python', 'Maven', 'Go', 'protoc', 'grpcurl', 'nginx'],
    steps: [
      [
        'python3 -m venv --clear build/venv',
        "build/venv/bin/pip install -q --no-compile -e 'client/python[test]'",
        'build/venv/bin/pytest -q -rA --show-capture=no client/python',
      ].join(' && '),
      // These must not run in parallel: each builds client/java.
      'mvn -B -ntp -f client/java test dependency:build-classpath -Dmdep.outputFile=target/classpath',
      ava('server/dist/test/lint'),
      ava('server/dist/test/languages'),
      ava('server/dist/test/conformance'),
    ],
  },
  packages: {
    about: 'the published packages in new projects, and tuplet/postgres with a database',
    needs: ['Python', 'PostgreSQL'],
    steps: [
      'npm ci --prefix client/packages && node client/packages/build.mjs',
      'node client/packages/check.mjs',
      'tsc -p client/examples/database',
      ava('client/postgres/dist/test'),
    ],
  },
  browser: {
    about: 'the console, and the site with its links and its playground',
    needs: ['OpenSSL', 'Chromium'],
    steps: [
      'npm ci --prefix docs/site && npm run build --prefix docs/site',
      'npm test --prefix docs/site',
      ava('server/dist/test/console'),
    ],
  },
  deploy: {
    about: 'the image, the chart, the unit for systemd, the dashboard and each alert',
    needs: ['root', 'OpenSSL', 'Python', 'Prometheus', 'systemd', 'buildah'],
    steps: [
      'npm ci --prefix server/deploy/tools',
      // One test expects that no alert fires, and a lack of CPU time fires one.
      `${ava('server/dist/test/{deploy,alerts,image}')} --concurrency 1`,
    ],
  },
  long: {
    about:
      'all repeats, mutants, long simulations and torture, damage and a hostile user. Takes hours',
    needs: ['Linux', 'Python', 'Maven', 'Go', 'protoc', 'Rust', 'nginx'],
    steps: [
      ...['raft', 'storage', 'node', 'partition', 'cluster'].map(
        (world) => `${sim} --world ${world} --minutes 10 ${newSeed}`,
      ),
      `${sim} --world cluster --profile waiting --minutes 10 ${newSeed}`,
      `${torture} --rounds 20 ${newSeed}`,
      `${torture} --rounds 20 --nodes 3 ${newSeed}`,
      `${torture} --outages --seconds 120`,
      `${torture} --upgrade --nodes 3 --clients 3`,
      `${torture} --splits 20`,
      `${torture} --spikes 20`,
      ...turns,
      'TUPLET_PAIRS_PROGRAMS=500 ava server/dist/test/pairs/pairs.test.js',
      'npm run -s packages && node client/packages/check.mjs --long',
      `${torture} --damage 200`,
      `${fuzz} --minutes 30`,
      `${fuzz} --hostile`,
      'npm ci --prefix server/test/queries/packages',
      "FULL_LENGTH=on ava --concurrency 1 --timeout 30m $(grep -rl --include '*.test.js' FULL_LENGTH server/dist)",
      `${node} server/dist/sim/mutants/run.js --seconds 120 --tests`,
    ],
  },
};
