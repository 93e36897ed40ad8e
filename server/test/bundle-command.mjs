/**
 * Bundles the `tuplet` command into `server/dist/bundle/main.js`, for TESTED_COMMAND. CI starts the
 * command more than a thousand times, and a bundle needs half the CPU time to load.
 */
import { cp, readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';

const root = fileURLToPath(new URL('../..', import.meta.url));
const outdir = join(root, 'server/dist/bundle');

await build({
  absWorkingDir: root,
  // The SDK starts the second one as a thread.
  entryPoints: ['server/dist/src/cli/main.js', 'client/dist/src/heartbeat/heartbeat-thread.js'],
  entryNames: '[name]',
  outdir,
  platform: 'node',
  format: 'esm',
  bundle: true,
  splitting: true,
  logLevel: 'warning',
  plugins: [{ name: 'folders of packages', setup: keepFolders }],
  // Other packages are CommonJS modules, and call `require`.
  banner: {
    js: "import { createRequire as requireFrom } from 'node:module'; const require = requireFrom(import.meta.url);",
  },
});
// `tuplet console` expects its page beside its code.
await cp(join(root, 'server/dist/src/cli/console/page'), join(outdir, 'page'), {
  recursive: true,
});

/** Packages with `.proto` files find them relative to their own folder. */
function keepFolders({ onLoad }) {
  onLoad({ filter: /\/node_modules\/(@grpc|grpc-health-check)\/.*\.js$/ }, async ({ path }) => {
    const text = await readFile(path, 'utf8');
    return { contents: text.replaceAll('__dirname', JSON.stringify(dirname(path))), loader: 'js' };
  });
}
