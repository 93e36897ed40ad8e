/** The suites of AVA tests. The folder of a test decides its suite. `npm run suite` lists them. */
export const suites = {
  core: {
    about: '`npm test`: Raft, partitions, and checks of this repository',
    folders: [
      'server/dist/src/{base,schema}',
      'server/dist/src/core/{cluster,partition,raft}',
      'server/dist/test/project',
    ],
  },
  sdk: {
    about: 'values, templates and the SDK for TypeScript',
    folders: ['proto/dist/src', 'client/dist/src', 'server/dist/test/sdk'],
  },
  node: {
    about: 'leaders, storage, groups, routing, connections and the API, in one process',
    folders: ['server/dist/src/{core/partition-leader,node,edge,lifecycle,cli}'],
  },
  contract: {
    about: 'each rule of the semantics, against a real node',
    folders: ['server/dist/test/contract'],
  },
  pairs: {
    about: 'random programs in which the features of jobs meet, against a plain model',
    folders: ['server/dist/test/pairs'],
  },
  documents: {
    about: 'the example of a document service, with 20 kills. Takes a minute',
    folders: ['server/dist/test/documents'],
  },
  tools: {
    about: 'the code behind commands, console, mirrors and benchmarks',
    folders: ['tools/dist/src', 'server/dist/test/tools', 'bench/dist/src'],
  },
  simulator: {
    about: 'the simulator and the checkers themselves',
    folders: [
      'server/dist/{sim,torture}',
      'server/dist/test/{coordination,raft-conformance,split-model,transport}',
    ],
  },
  process: {
    about: 'the command `tuplet` as a process: output, signals and failed starts',
    folders: ['server/dist/test/process'],
  },
  guides: {
    about: 'the programs in the documentation',
    folders: ['server/dist/test/{guides,recipes}'],
  },
  cluster: {
    about: 'clusters of real processes, whose nodes fail, join and drain',
    folders: ['server/dist/test/cluster'],
  },
  linearizable: {
    about:
      'histories of put, get and transactions while nodes fail, checked by Porcupine. Needs Go',
    folders: ['server/dist/test/linearizable'],
  },
  operators: {
    about: 'what operators do with real processes: back up, move, secure',
    folders: ['server/dist/test/operators'],
  },
  upgrade: {
    about: 'data and clusters of released versions. Needs the history of git',
    folders: ['server/dist/test/upgrade'],
  },
  console: {
    about: 'the web page. Needs Chromium',
    folders: ['server/dist/test/console'],
  },
  deploy: {
    about: 'the chart, the unit for systemd and the dashboard. Needs Prometheus',
    folders: ['server/dist/test/deploy'],
    setup: 'npm ci --prefix server/deploy/tools',
    concurrency: 1,
  },
  alerts: {
    about: 'each alert fires for its fault. Needs Prometheus',
    folders: ['server/dist/test/alerts'],
  },
  image: {
    about: 'the Dockerfile. Needs root, buildah and busybox-static',
    folders: ['server/dist/test/image'],
  },
  languages: {
    about: 'workers in Python, Java and Go, together with TypeScript',
    folders: ['server/dist/test/languages'],
  },
  conformance: {
    about: 'the same cases for each SDK, also under faults. Needs Python and Maven',
    folders: ['server/dist/test/conformance'],
  },
  postgres: {
    about: '@tuplet/postgres. Needs PostgreSQL',
    folders: ['client/postgres/dist/test'],
    setup: 'tsc -p client/examples/database',
  },
};

// Without a suite, `npx ava FILE` can run any test.
const chosen = process.env.SUITE in suites ? [suites[process.env.SUITE]] : Object.values(suites);

export default {
  files: chosen.flatMap(({ folders }) => folders.map((folder) => `${folder}/**/*.test.js`)),
  concurrency: Math.min(...chosen.map(({ concurrency = 3 }) => concurrency)),
  timeout: '240s',
  workerThreads: false,
  require: ['./server/test/exit.mjs'],
  nodeArguments: ['--enable-source-maps'],
};
