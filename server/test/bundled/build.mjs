/** Writes the bundle and its cache for `preload.mjs`. Run it again after each compilation. */
import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { pathToFileURL } from 'node:url';
import { build } from 'esbuild';
import { cacheFile, grpcFile, isBundled, loadBundle, root, scriptFile } from './bundle.mjs';

const paths = globSync(`${root}{proto,client,server}/dist/src/**/*.js`)
  .filter(isBundled)
  .concat(grpcFile);
const entries = paths
  .map((path) => JSON.stringify(path))
  .map((at) => `${at}: () => require(${at})`);
await build({
  absWorkingDir: root,
  stdin: { contents: `modules = { ${entries} };`, resolveDir: root },
  outfile: scriptFile,
  platform: 'node',
  format: 'cjs',
  bundle: true,
  conditions: ['import'],
  supported: { 'dynamic-import': false },
  minifyWhitespace: true,
  lineLimit: 200,
  logLevel: 'warning',
  plugins: [{ name: 'places', setup: keepPlaces }],
  banner: { js: "(function (require, importFile) { 'use strict'; let modules;" },
  footer: { js: 'return modules; })' },
});

// The cache has the functions that have run so far.
const { script, modules } = loadBundle();
const load = (name) => modules[`${root}server/dist/src/${name}.js`]();
load('cli/program').tupletProgram();
const node = await load('testing').startTestNode();
const space = (await node.connect()).space('default');
await space.write(['job', 1]);
await space.transact((tx) => tx.take(['job', 1]));
await node.close();
writeFileSync(cacheFile, script.createCachedData());

/** Modules find threads, pages and `.proto` files relative to their own file. A script cannot import a user's file. */
function keepPlaces({ onLoad }) {
  onLoad({ filter: /\.js$/ }, ({ path }) => ({
    contents: readFileSync(path, 'utf8')
      .replaceAll('import.meta.url', JSON.stringify(pathToFileURL(path)))
      .replaceAll(/\bimport\((?!['"])/g, 'importFile(')
      .replaceAll('__dirname', JSON.stringify(dirname(path))),
  }));
}
