/**
 * For `node --import`: serves the product's modules from one script with V8's compiled code, which `build.mjs` writes.
 * CI starts thousands of processes, and each would spend most of its time finding and compiling 700 files.
 */
import { readFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { fileURLToPath } from 'node:url';
import { cacheFile, isBundled, loadBundle } from './bundle.mjs';

let modules;

/** Runs a module once, and returns its exports. */
export function exportsOf(path) {
  modules ??= loadBundle(readFileSync(cacheFile)).modules;
  return modules[path]();
}

registerHooks({
  load(url, context, next) {
    const path = url.startsWith('file:') ? fileURLToPath(url) : '';
    if (!isBundled(path)) return next(url, context);
    const source = `import { exportsOf } from ${JSON.stringify(import.meta.url)};
      export const { ${Object.keys(exportsOf(path))} } = exportsOf(${JSON.stringify(path)});`;
    return { format: 'module', source, shortCircuit: true };
  },
});
