/** Builds the playground as one HTML file. The site and the playground's test call this. */
import { readFileSync } from 'node:fs';
import { createRequire, isBuiltin } from 'node:module';
import { basename } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';

const here = (path) => fileURLToPath(new URL(path, import.meta.url));
const read = (path) => readFileSync(here(path), 'utf8');

/** Libraries that need Node.js. `system/modules.ts` stands in for them. */
const replaced = /^(@grpc\/.*|grpc-health-check|jose|pino|prom-client)$/;
/** Files of the server that it stands in for, too: they need Node.js, or only make the page larger. */
const replacedFile =
  /\/(version|reflection|access-control|admin-tokens|json-web-tokens|certificate-files|tls-server|node-metrics|process-metrics|operator-port)\.ts$/;

const withoutNode = {
  name: 'without-node',
  setup(bundler) {
    bundler.onResolve({ filter: /^[^./]/ }, ({ path }) => {
      const [, library] = /^node:(buffer|events)$/.exec(path) ?? [];
      if (library) return { path: createRequire(import.meta.url).resolve(`${library}/`) };
      return isBuiltin(path) || replaced.test(path) ? { path, namespace: 'replaced' } : undefined;
    });
    bundler.onResolve({ filter: replacedFile }, ({ path }) => ({
      path: basename(path),
      namespace: 'replaced',
    }));
    // Only the documentation uses these two columns of the table of errors.
    bundler.onLoad({ filter: /\/gen\/errors\.js$/ }, ({ path }) => ({
      contents: readFileSync(path, 'utf8').replace(/^ +(text|action): .*\n/gm, ''),
    }));
    bundler.onLoad({ filter: /./, namespace: 'replaced' }, ({ path }) => ({
      contents: `module.exports = require('./system/modules.ts').moduleNamed('${path}');`,
      resolveDir: here('.'),
    }));
  },
};

async function bundle(path, options = {}) {
  const { outputFiles } = await build({
    entryPoints: [here(path)],
    bundle: true,
    minify: true,
    write: false,
    legalComments: 'none',
    // Browsers of 2024 and later.
    target: ['chrome123', 'firefox124', 'safari17.5'],
    logLevel: 'error',
    ...options,
  });
  return outputFiles[0].text;
}

/** The programs of Getting started, each with the heading above it. */
function examples() {
  const found = [
    { id: 'kill', title: 'Kill a node, lose nothing', code: read('first-example.txt') },
  ];
  let title = '';
  const part = /^#+ (.+)$|^```(.*)\n([\s\S]*?)^```$/gm;
  for (const [, heading, info, code] of read('../../start.md').matchAll(part)) {
    title = heading ?? title;
    if (info === 'ts run') found.push({ id: exampleId(title), title, code });
  }
  return found;
}

/** What follows the # in the address of the example below a heading. */
export function exampleId(heading) {
  return heading.toLowerCase().replace(/\W+/g, '-');
}

/** Returns the page. `head`: additional elements for its head, as HTML. */
export async function playgroundPage(head = '') {
  const [style, page, process] = await Promise.all([
    bundle('page/style.css'),
    bundle('page/main.tsx'),
    bundle('process/main.ts', {
      plugins: [withoutNode],
      define: { __dirname: '""' },
    }),
  ]);
  const scripts = [
    `<script type="application/json" id="examples">${JSON.stringify(examples()).replaceAll('<', '\\u003c')}</script>`,
    `<script type="text/plain" id="process">${process}</script>`,
    `<script>${page}</script>`,
  ];
  return read('page/index.html')
    .replace('<!-- head -->', () => `${head}<style>${style}</style>`)
    .replace('<!-- scripts -->', () => scripts.join(''));
}
