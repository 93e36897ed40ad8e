/**
 * Bundles the code of the published packages, with all its libraries. Each function returns `files`, a list of names and
 * contents, and `libraries`, the folders of the packages that these contain.
 */
import { readFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import { basename } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';

export const root = fileURLToPath(new URL('../..', import.meta.url));

/** The parts of the SDK that entry points import. */
const sdkParts = ['@tuplet/client', '@tuplet/client/admin', '@tuplet/client/internal'];

/** Jest can replace these globals by fakes that never fire, or by those of a browser. The network still needs real ones. */
const realGlobals = {
  define: {
    'process.nextTick': 'realNextTick',
    'process.hrtime': 'realHrtime',
    'import.meta.url': 'thisFile',
  },
  banner: {
    js: `'use strict';
      const { setTimeout, clearTimeout, setInterval, clearInterval, setImmediate, clearImmediate } = process.getBuiltinModule('timers');
      const { TextDecoder, TextEncoder } = process.getBuiltinModule('util');
      const { performance } = process.getBuiltinModule('perf_hooks');
      const { Date, queueMicrotask } = globalThis;
      const { nextTick: realNextTick, hrtime: realHrtime } = process;
      const thisFile = typeof __filename === 'string' ? __filename : '';`,
  },
};

/**
 * The whole SDK. Bundlers and hot reloads evaluate it several times, but a client accepts only the matchers and errors
 * of its own copy. So all copies of one version export the first one.
 */
export async function bundleSdk(version) {
  const thread = await bundle({
    entryPoints: ['client/dist/src/heartbeat/heartbeat-thread.js'],
    minify: true,
    plugins: [builtins, withoutProtoLoader],
  });
  const startThread = `import { Worker } from 'node:worker_threads';
    export const startThread = (options) =>
      new Worker(${JSON.stringify(thread.files[0][1])}, { ...options, eval: true });`;
  const parts = sdkParts.map(
    (name, at) => `import * as part${at} from '${name}'; export { part${at} as '${name}' };`,
  );
  return await bundle({
    stdin: { contents: parts.join('\n'), resolveDir: root },
    outfile: 'sdk.js',
    ...realGlobals,
    footer: {
      // esbuild renames a class that refers to itself, and `console.log` shows that name.
      js: `Object.defineProperty(module.exports['@tuplet/client'].Timestamp, 'name', { value: 'Timestamp' });
        module.exports = globalThis[Symbol.for('tuplet.sdk@${version}')] ??= module.exports;`,
    },
    plugins: [builtins, withoutProtoLoader, replacing(/[\\/]start-thread\.js$/, () => startThread)],
  });
}

/** An entry point for `import` and `require`. It gets the SDK from `sdk.js`. */
export function bundleEntry(name, file) {
  const fromSdk = sdkParts.map((part) => {
    const url = import.meta.resolve(part);
    const filter = new RegExp(`^${fileURLToPath(url).replace(/\W/g, '\\$&')}$`);
    return replacing(filter, async () => {
      const names = Object.keys(await import(url));
      return `export const { ${names} } = require('./sdk.js')['${part}'];`;
    });
  });
  return bundle({
    entryPoints: [file],
    outfile: `${name}.js`,
    external: ['./sdk.js'],
    ...realGlobals,
    plugins: [builtins, healthProtos, ...fromSdk],
  });
}

/** The command and the thread of `open`. No bundler sees them. In parts, the command starts faster. */
export function bundlePrograms() {
  const globals = `import { createRequire as requireFrom } from 'node:module';
    const require = requireFrom(import.meta.url), __dirname = import.meta.dirname;`;
  return bundle({
    entryPoints: ['server/dist/src/cli/main.js', 'server/dist/src/embedded/node-thread.js'],
    format: 'esm',
    splitting: true,
    outdir: '.',
    entryNames: '[name]',
    outExtension: { '.js': '.mjs' },
    banner: { js: globals },
    plugins: [healthProtos],
  });
}

export function bundleKoffi() {
  return bundle({
    entryPoints: ['node_modules/koffi/index.cjs'],
    outfile: 'koffi.js',
    external: ['@koromix/*'],
  });
}

async function bundle(options) {
  const { outputFiles, metafile } = await build({
    absWorkingDir: root,
    platform: 'node',
    target: 'node26',
    format: 'cjs',
    bundle: true,
    write: false,
    metafile: true,
    legalComments: 'none',
    logLevel: 'warning',
    ...options,
  });
  const inputs = Object.keys(metafile.inputs);
  return {
    files: outputFiles.map(({ path, text }) => [basename(path), text]),
    libraries: inputs.flatMap((path) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? []),
  };
}

/** A plugin that replaces the text of the files whose paths match. */
function replacing(filter, textOf) {
  const load = async ({ path }) => ({ contents: await textOf(path) });
  return { name: `replace ${filter}`, setup: ({ onLoad }) => onLoad({ filter }, load) };
}

/** A client of grpc-js does not need it. It would be a third of the SDK. */
const withoutProtoLoader = replacing(/@grpc[\\/]proto-loader[\\/]/, () => '');

/** The package has the `.proto` file of the health service beside its code. */
const healthProtos = replacing(/grpc-health-check[\\/].*health\.js$/, (path) =>
  readFileSync(path, 'utf8').replaceAll('../../proto', 'proto'),
);

/** Loads the modules of Node.js without `require`, which is missing once a program has bundled them into an ES module. */
const builtins = {
  name: 'builtins',
  setup({ onResolve, onLoad }) {
    const namespace = 'builtin';
    onResolve({ filter: /^[a-z]/ }, ({ path }) => (isBuiltin(path) ? { path, namespace } : null));
    onLoad({ filter: /./, namespace }, ({ path }) => ({
      contents: `module.exports = process.getBuiltinModule('${path}');`,
    }));
  },
};
