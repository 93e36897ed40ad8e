/**
 * Builds the packages that are published: `npm run packages` writes them to `build/packages` and
 * packs each into a `.tgz` file there, and the Python package into a `.whl` file. Those for npm have an
 * ES module and a CommonJS build with types, and no tests or source maps.
 */
import { execFile, execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { rollup } from 'rollup';
import { dts } from 'rollup-plugin-dts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const target = join(root, 'build/packages');

/**
 * Entry points by export name, relative to `dist/src` without extension. `files` are copied as they
 * are. `separate` keeps one file per module, so that the classes of all entry points are the same.
 * `untyped` are entry points that only our own code loads.
 */
const packages = [
  {
    folder: 'proto',
    entries: {
      '.': 'index',
      './contract': 'gen/contract',
      './grpc-internals': 'grpc-internals',
      './wire': 'wire',
    },
    separate: true,
    files: ['tuplet/v1', 'google', 'errors.json'],
  },
  {
    folder: 'client',
    entries: { '.': 'index', './admin': 'admin/index' },
    untyped: { './heartbeat-thread': 'heartbeat/heartbeat-thread', './internal': 'internal' },
    separate: true,
  },
  { folder: 'client/postgres', entries: { '.': 'index' } },
  {
    folder: 'server',
    entries: { '.': 'index', './admin': 'admin', './testing': 'testing' },
    untyped: { './node-thread': 'embedded/node-thread' },
    programs: ['cli/main'],
    files: ['bin'],
    hasConsole: true,
  },
];

/** In CommonJS there is no `import.meta`. The banner defines what replaces it. */
const commonJs = {
  define: { 'import.meta.resolve': 'resolveImport', 'import.meta.url': 'undefined' },
  banner: {
    js: "const resolveImport = (name) => require('node:url').pathToFileURL(require.resolve(name)).href;",
  },
};

/** Dependencies that are only ES modules. Jest cannot load them, so the CommonJS build contains them. */
const onlyEsModules = ['jose'];

// `npm install ./tuplet-*.tgz` fails if there are packages of two versions.
rmSync(target, { recursive: true, force: true });
const wheel = buildWheel();
for (const each of packages) await buildPackage(each);
process.stdout.write(await wheel);

async function buildPackage(each) {
  const { folder, entries, untyped = {}, programs = [], separate, files = [], hasConsole } = each;
  const source = join(root, folder);
  const out = join(target, basename(folder));
  rmSync(out, { recursive: true, force: true });
  const about = JSON.parse(readFileSync(join(source, 'package.json'), 'utf8'));
  const built = [...Object.values(entries), ...Object.values(untyped)];
  const contained = new Set(hasConsole ? ['preact'] : []);
  for (const format of ['esm', 'cjs']) {
    const folderOut = join(out, format);
    const common = {
      platform: 'node',
      target: 'node20',
      format,
      outdir: folderOut,
      legalComments: 'none',
      logLevel: 'warning',
      ...(format === 'cjs' ? commonJs : {}),
    };
    const paths = (names) => names.map((name) => join(source, 'dist/src', `${name}.js`));
    if (separate) {
      const modules = modulesOf(paths(built));
      // Jest cannot run `import()`.
      const supported = { 'dynamic-import': format === 'esm' };
      await build({
        ...common,
        supported,
        entryPoints: modules,
        outbase: join(source, 'dist/src'),
      });
    } else {
      const programsToo = format === 'esm' ? programs : [];
      const { metafile } = await build({
        ...common,
        entryPoints: paths([...built, ...programsToo]),
        entryNames: '[name]',
        chunkNames: 'shared-[hash]',
        bundle: true,
        external: dependenciesOf(about, format),
        splitting: format === 'esm',
        metafile: true,
      });
      for (const { inputs } of Object.values(metafile.outputs))
        for (const path of Object.keys(inputs)) {
          const name = /node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(path)?.[1];
          if (name !== undefined) contained.add(name);
        }
    }
    await writeTypes(
      join(source, 'dist/src'),
      Object.values(entries),
      folderOut,
      folder === 'client',
    );
    if (format === 'cjs')
      writeFileSync(join(folderOut, 'package.json'), '{ "type": "commonjs" }\n');
  }
  for (const file of files) cpSync(join(source, file), join(out, file), { recursive: true });
  cpSync(join(root, 'LICENSE'), join(out, 'LICENSE'));
  if (contained.size > 0) writeFileSync(join(out, 'LICENSES'), licensesOf([...contained].sort()));
  writeFileSync(join(out, 'README.md'), readmeOf(folder));
  if (hasConsole)
    cpSync(join(root, 'client/tools/dist/src/console/page'), join(out, 'esm/page'), {
      recursive: true,
    });
  for (const file of Object.values(about.bin ?? {})) {
    const command = join(out, file);
    writeFileSync(command, readFileSync(command, 'utf8').replace(/dist\/src\/\w+\//, 'esm/'));
  }
  writeManifest(each, about, out);
  const packed = execFileSync('npm', ['pack', '--json', '--pack-destination', target], {
    cwd: out,
    encoding: 'utf8',
  });
  const [{ filename, size, unpackedSize, entryCount }] = JSON.parse(packed);
  const kilobytes = (bytes) => `${Math.round(bytes / 1_000).toLocaleString('en-US')} kB`;
  process.stdout.write(
    `build/packages/${filename}: ${kilobytes(size)}, ${entryCount} files, ${kilobytes(unpackedSize)} unpacked\n`,
  );
}

/** Builds the Python package. Container images are built without Python, and do not need it. */
async function buildWheel() {
  const options = ['--quiet', '--no-deps', '--disable-pip-version-check', '--wheel-dir', target];
  try {
    const args = ['-m', 'pip', 'wheel', ...options, join(root, 'client/python')];
    await promisify(execFile)('python3', args);
  } catch (error) {
    if (error.code !== 'ENOENT' && !/No module named pip/.test(error.stderr)) throw error;
    return 'The Python package was not built: install python3 and pip.\n';
  }
  const name = readdirSync(target).find((each) => each.endsWith('.whl'));
  return `build/packages/${name}\n`;
}

/** Writes `package.json` as it is published. */
function writeManifest({ folder, entries, untyped = {}, programs = [], separate }, about, out) {
  const place = (name) => (separate ? name : name.split('/').at(-1));
  const exported = {};
  for (const [name, entry] of Object.entries(entries)) {
    const js = place(entry);
    exported[name] = {
      import: { types: `./esm/${entry}.d.ts`, default: `./esm/${js}.js` },
      require: { types: `./cjs/${entry}.d.ts`, default: `./cjs/${js}.js` },
    };
    // TypeScript's oldest way to find modules, which NestJS projects use, ignores `exports`.
    if (name !== '.') {
      const stub = join(out, name);
      mkdirSync(stub, { recursive: true });
      const up = '../'.repeat(name.split('/').length - 1);
      const main = { main: `${up}cjs/${js}.js`, types: `${up}cjs/${entry}.d.ts` };
      writeFileSync(join(stub, 'package.json'), `${JSON.stringify(main)}\n`);
    }
  }
  for (const [name, entry] of Object.entries(untyped)) {
    exported[name] = { import: `./esm/${place(entry)}.js`, require: `./cjs/${place(entry)}.js` };
  }
  exported['./package.json'] = './package.json';
  const { name, version, description, type, license, engines, bin } = about;
  const { dependencies, optionalDependencies, peerDependencies, peerDependenciesMeta } = about;
  const published = {
    name,
    version,
    commit: commitOf(),
    description,
    keywords: ['tuple space', 'job queue', 'workers', 'coordination', 'raft', 'javaspaces'],
    license,
    ...repositoryOf(folder),
    type,
    engines,
    ...(entries['.'] && { main: './cjs/index.js', types: './cjs/index.d.ts' }),
    ...(bin && { bin }),
    exports: exported,
    sideEffects: programs.length > 0,
    dependencies: pinned(dependencies, version),
    optionalDependencies,
    peerDependencies: pinned(peerDependencies, version),
    peerDependenciesMeta,
    publishConfig: { access: 'public' },
  };
  writeFileSync(join(out, 'package.json'), `${JSON.stringify(published, undefined, 2)}\n`);
}

/** In a checkout, our packages need each other as `*`. Published, they need the same version. */
function pinned(dependencies, version) {
  if (dependencies === undefined) return undefined;
  return Object.fromEntries(
    Object.entries(dependencies).map(([name, range]) => [
      name,
      name.startsWith('@tuplet/') ? version : range,
    ]),
  );
}

/** The commit of the source. A container image is built without the repository, so it sets COMMIT. */
function commitOf() {
  if (process.env.COMMIT) return process.env.COMMIT;
  const { status, stdout } = spawnSync('git', ['rev-parse', 'HEAD'], {
    cwd: root,
    encoding: 'utf8',
  });
  return status === 0 ? stdout.trim() : undefined;
}

/** The licenses of packages whose code is copied into another one. They demand to be copied, too. */
function licensesOf(names) {
  const texts = names.map((name) => {
    const folder = join(root, 'node_modules', name);
    const file = readdirSync(folder).find((each) => /^licen[cs]e/i.test(each));
    return `${name}\n\n${readFileSync(join(folder, file), 'utf8')}`;
  });
  return texts.join('\n\n');
}

/** The package's README. Its links into the checkout lead to the repository, if that is public. */
function readmeOf(folder) {
  const { repository } = repositoryOf(folder);
  const base = repository?.url.replace(/^git\+/, '').replace(/\.git$/, '');
  const text = readFileSync(join(root, folder, 'README.md'), 'utf8');
  return text.replace(/\[([^\]]*)\]\((?![a-z]+:|#)([^)]*)\)/g, (_, words, path) =>
    base?.startsWith('https:')
      ? `[${words}](${new URL(path, `${base}/blob/main/${folder}/`)})`
      : words,
  );
}

function dependenciesOf({ dependencies, optionalDependencies, peerDependencies }, format) {
  const names = Object.keys({ ...dependencies, ...optionalDependencies, ...peerDependencies });
  return format === 'esm' ? names : names.filter((name) => !onlyEsModules.includes(name));
}

/** Where the sources are, if the checkout comes from a public address. */
function repositoryOf(folder) {
  const { repository } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const url = repository?.url ?? repository ?? remote();
  if (url === undefined) return {};
  return { repository: { type: 'git', url, directory: folder } };
}

function remote() {
  try {
    const url = execFileSync('git', ['remote', 'get-url', 'origin'], {
      cwd: root,
      encoding: 'utf8',
    });
    return /^(https:|git@|ssh:)/.test(url) ? url.trim() : undefined;
  } catch {
    return undefined;
  }
}

/** Writes one file of declarations per entry point, with only the types that its users can reach. */
async function writeTypes(source, entries, folder, hasOneChunk) {
  const bundle = await rollup({
    input: Object.fromEntries(entries.map((entry) => [entry, join(source, `${entry}.d.ts`)])),
    external: (name) => !name.startsWith('.') && !name.startsWith('/'),
    plugins: [dts()],
    onwarn: (warning) => {
      if (warning.code !== 'EMPTY_BUNDLE') throw new Error(warning.message);
    },
  });
  await bundle.write({
    dir: folder,
    entryFileNames: '[name].d.ts',
    chunkFileNames: 'shared-[hash].d.ts',
    // In several chunks, helper types would be exported, and TypeScript would try to name them (TS2742).
    ...(hasOneChunk && {
      manualChunks: (id, { getModuleInfo }) => (getModuleInfo(id).isEntry ? undefined : 'all'),
    }),
  });
  await bundle.close();
}

/** The files that these modules import, and the modules themselves. */
function modulesOf(paths, found = new Set()) {
  for (const path of paths) {
    if (found.has(path)) continue;
    found.add(path);
    modulesOf(importsOf(path, '.js'), found);
  }
  return [...found];
}

function importsOf(path, extension) {
  const text = readFileSync(path, 'utf8');
  return [...text.matchAll(/(?:from|import)\s*\(?'(\.[^']+)\.[jt]s'/g)].map(([, name]) =>
    resolve(dirname(path), name + extension),
  );
}
