/** Builds the page of `tuplet console` into `server/dist`. `npm run build` runs it. */
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';

const inPackage = (path) => fileURLToPath(new URL(`../../../${path}`, import.meta.url));

await build({
  entryPoints: ['main.ts', 'style.css', 'index.html'].map((name) =>
    inPackage(`src/cli/console/page/${name}`),
  ),
  outdir: inPackage('dist/src/cli/console/page'),
  loader: { '.html': 'copy' },
  format: 'esm',
  bundle: true,
  minify: true,
  legalComments: 'none',
  // Browsers of 2024 and later.
  target: ['chrome123', 'firefox121', 'safari17.5'],
  logLevel: 'warning',
});
