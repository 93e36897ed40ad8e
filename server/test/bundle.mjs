/**
 * Bundles what tests load hundreds of times: the `tuplet` command, and with `--tests` also the test
 * files. Loading a few large files takes half as much CPU as loading hundreds of small ones.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { dirname, relative } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { build } from 'esbuild';

const root = fileURLToPath(new URL('../..', import.meta.url)).replace(/\/$/, '');
const common = {
  absWorkingDir: root,
  platform: 'node',
  format: 'esm',
  bundle: true,
  splitting: true,
  sourcemap: true,
  // Each process parses the maps of all files that it loads.
  sourcesContent: false,
  logLevel: 'warning',
};

const [, , mode] = process.argv;

await build({
  ...common,
  entryPoints: [
    'server/dist/src/cli/main.js',
    // The SDK starts this thread.
    'client/dist/src/heartbeat/heartbeat-thread.js',
  ],
  entryNames: '[name]',
  outdir: 'server/dist/bundle',
  // Packages whose exports a bundle hides.
  external: ['pino', 'yaml'],
  plugins: [{ name: 'places of packages', setup: keepFolders }],
  // Other packages are CommonJS modules, and call `require`.
  banner: {
    js: "import { createRequire as requireFrom } from 'node:module'; const require = requireFrom(import.meta.url);",
  },
});

if (mode === '--tests') {
  const files = ['proto', 'client', 'tools', 'server', 'bench'].flatMap(testsOf);
  const small = files.filter(isSmall);
  const groups = new Map([
    ...grouped('steady', small.filter(isSteady), 12),
    ...grouped(
      'timed',
      small.filter((path) => !isSteady(path)),
      6,
    ),
  ]);
  await build({
    ...common,
    entryPoints: [...files.filter((path) => !isSmall(path)), ...groups.keys()],
    outbase: '.',
    outdir: 'server/dist/tests',
    packages: 'external',
    plugins: [
      { name: 'groups of tests', setup: (parts) => keepGroups(parts, groups) },
      { name: 'own places', setup: keepPlaces },
    ],
  });
}

function testsOf(folder) {
  return readdirSync(`${root}/${folder}/dist`, { recursive: true })
    .filter((path) => path.endsWith('.test.js') && !path.startsWith('tests/'))
    .sort()
    .map((path) => `${folder}/dist/${path}`);
}

/**
 * Tests of single modules. Those with hooks stay alone, because hooks are called for all tests of a file.
 * So do those that watch their process, and those of the network, whose calls have deadlines.
 */
function isSmall(path) {
  if (/\/dist\/(test|sim|torture|src\/(edge|grpc))\/|^client\/dist\/src\/[^/]+$/.test(path))
    return false;
  return !/\b(test\.(before|after)|process\.)/.test(readFileSync(`${root}/${path}`, 'utf8'));
}

/**
 * Whether the tests of a file use no real time. They can keep their process busy for seconds, so
 * they must not share it with tests that wait for servers.
 */
function isSteady(path) {
  return /^proto|client\/dist\/src\/engine|\/(base|schema|core|storage)\//.test(path);
}

/**
 * Puts the tests of neighbouring folders into one file. AVA starts a process for each file, which
 * takes longer than most of these tests.
 */
function grouped(name, paths, perGroup) {
  const groups = [];
  for (let at = 0; at < paths.length; at += perGroup)
    groups.push([`${name}-${1 + at / perGroup}.test.js`, paths.slice(at, at + perGroup)]);
  return groups;
}

function keepGroups({ onResolve, onLoad }, groups) {
  onResolve({ filter: /^(steady|timed)-\d+\.test\.js$/ }, ({ path }) => ({
    path,
    namespace: 'group',
  }));
  onLoad({ filter: /.*/, namespace: 'group' }, ({ path }) => {
    const imports = groups.get(path).map((each) => `import ${JSON.stringify(`./${each}`)};`);
    return { contents: imports.join('\n'), resolveDir: root };
  });
  const members = new Set([...groups.values()].flat());
  onLoad({ filter: /\.test\.js$/ }, async ({ path }) => {
    const name = relative(root, path);
    if (!members.has(name)) return undefined;
    const title = name.replace(/\/dist(\/src)?|\/test(?=\/)|\.test\.js/g, '');
    const text = (await placed(path)).replace(
      /^import test from 'ava';/m,
      `import { titled } from '${root}/server/test/titled.mjs'; const test = titled('${title}');`,
    );
    return { contents: text, loader: 'js' };
  });
}

/** Packages with `.proto` files find them relative to their own folder. */
function keepFolders({ onLoad }) {
  onLoad({ filter: /\/node_modules\/(@grpc|grpc-health-check)\/.*\.js$/ }, async ({ path }) => {
    const text = await readFile(path, 'utf8');
    return { contents: text.replaceAll('__dirname', JSON.stringify(dirname(path))), loader: 'js' };
  });
}

function keepPlaces({ onLoad }) {
  onLoad({ filter: /\/dist\/.*\.js$/ }, async ({ path }) => ({
    contents: await placed(path),
    loader: 'js',
  }));
}

/** The text of a module that finds files relative to where it was before. */
async function placed(path) {
  const text = await readFile(path, 'utf8');
  return text.replaceAll('import.meta.url', JSON.stringify(pathToFileURL(path).href));
}
