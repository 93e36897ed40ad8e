/** The compiled modules of the product and their libraries as one script. See `preload.mjs`. */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';
import { Script } from 'node:vm';

export const root = fileURLToPath(new URL('../../../', import.meta.url));
export const scriptFile = `${root}server/dist/bundle/modules.cjs`;
/** V8's compiled code for the functions that a command or a server needs to start. */
export const cacheFile = `${root}server/dist/bundle/modules.cache`;

/** Tests pass its objects to the product, which checks their classes. */
export const grpcFile = createRequire(import.meta.url).resolve('@grpc/grpc-js');

/** Whether the bundle has the module at this path. `cli/main` awaits at its top level, which a script cannot do. */
export function isBundled(path) {
  if (path === grpcFile) return true;
  const inside = path.startsWith(root) ? path.slice(root.length) : '';
  return (
    /^(proto|client|server)\/dist\/src\/.*\.js$/.test(inside) &&
    !/\/test\/|\.test\.js$|\/cli\/main\.js$|\/console\/page\//.test(inside)
  );
}

/** Returns the script, and for each path a function that runs that module once and returns its exports. */
export function loadBundle(cachedData) {
  const script = new Script(readFileSync(scriptFile, 'latin1'), {
    filename: scriptFile,
    cachedData,
  });
  const importFile = (url) => import(url);
  return { script, modules: script.runInThisContext()(createRequire(scriptFile), importFile) };
}
