/**
 * Builds the packages that are published: `npm run packages` writes them to `build/packages`, and packs them into
 * `tuplet.tgz`, `tuplet-client.tgz` and a `.whl` file for Python. Decision 0037 explains their form.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { rollup } from 'rollup';
import { dts } from 'rollup-plugin-dts';
import { bundleEntry, bundleKoffi, bundlePrograms, bundleSdk, root } from './bundles.mjs';
import { buildWheel } from './wheel.mjs';

const target = join(root, 'build/packages');
const readJson = (path) => JSON.parse(fs.readFileSync(join(root, path), 'utf8'));
const commit = commitOf();

/** The entry points by export name are relative to `dist/src`. */
const packages = [
  {
    folder: 'client',
    archive: 'tuplet-client.tgz',
    entries: { index: 'index', admin: 'admin/index' },
  },
  {
    folder: 'server',
    archive: 'tuplet.tgz',
    entries: { index: 'index', admin: 'admin', postgres: 'postgres', testing: 'testing' },
    addServer,
  },
];

fs.rmSync(target, { recursive: true, force: true });
const wheel = buildWheel(target);
const sdk = await bundleSdk(`${readJson('client/package.json').version}+${commit}`);
for (const each of packages) await buildPackage(each);
process.stdout.write(await wheel);

async function buildPackage({ folder, archive, entries, addServer }) {
  const out = join(target, folder);
  const write = (path, text) => {
    fs.mkdirSync(join(out, path, '..'), { recursive: true });
    fs.writeFileSync(join(out, path), text);
  };
  const sources = Object.entries(entries).map(([name, path]) => [
    name,
    join(root, folder, 'dist/src', path),
  ]);
  const manifest = manifestOf(folder);
  const bundles = [sdk];
  for (const [name, source] of sources) {
    bundles.push(await bundleEntry(name, `${source}.js`));
    const files = { types: `./lib/${name}.d.ts`, default: `./lib/${name}.js` };
    manifest.exports[name === 'index' ? '.' : `./${name}`] = files;
    // TypeScript's oldest way to find modules, which NestJS projects use, ignores `exports`.
    const stub = { main: `../lib/${name}.js`, types: `../lib/${name}.d.ts` };
    if (name !== 'index') write(`${name}/package.json`, JSON.stringify(stub));
  }
  bundles.push(...((await addServer?.(manifest, out)) ?? []));
  for (const [name, text] of bundles.flatMap(({ files }) => files)) write(`lib/${name}`, text);
  await writeTypes(sources, join(out, 'lib'));
  write('LICENSE', fs.readFileSync(join(root, 'LICENSE')));
  write('LICENSES', licensesOf(bundles.flatMap(({ libraries }) => libraries)));
  write('README.md', readmeOf(folder));
  write('package.json', `${JSON.stringify(manifest, undefined, 2)}\n`);
  pack(out, archive);
}

/** Adds the command, the thread of `open`, and the files that they read. Returns their bundles. */
async function addServer(manifest, out) {
  Object.assign(manifest, {
    bin: { tuplet: './lib/main.mjs' },
    imports: { '#koffi': './lib/koffi.js' },
    // Only its binaries: pnpm refuses koffi itself, because that has an install script.
    optionalDependencies: readJson('node_modules/koffi/package.json').optionalDependencies,
    // Yarn would keep the package in a zip file, from which no thread can start.
    preferUnplugged: true,
  });
  manifest.exports['./node-thread'] = './lib/node-thread.mjs';
  const copy = (from, to) => fs.cpSync(join(root, from), join(out, to), { recursive: true });
  copy('server/dist/src/cli/console/page', 'lib/page');
  copy('node_modules/grpc-health-check/proto/health', 'lib/proto/health');
  const page = { files: [], libraries: ['node_modules/preact', 'node_modules/uplot'] };
  return [await bundlePrograms(), await bundleKoffi(), page];
}

function pack(folder, archive) {
  const options = { cwd: folder, encoding: 'utf8' };
  const packed = execFileSync('npm', ['pack', '--json', '--pack-destination', target], options);
  const [{ filename, size, unpackedSize }] = JSON.parse(packed);
  fs.renameSync(join(target, filename), join(target, archive));
  const megabytes = (bytes) => `${(bytes / 1e6).toFixed(1)} MB`;
  process.stdout.write(
    `build/packages/${archive}: ${megabytes(size)}, ${megabytes(unpackedSize)} unpacked\n`,
  );
}

/** `package.json` as it is published, without its entry points. */
function manifestOf(folder) {
  const { name, version, description, license, engines } = readJson(`${folder}/package.json`);
  return {
    name,
    version,
    commit,
    description,
    keywords: ['tuple space', 'job queue', 'workers', 'coordination', 'raft', 'javaspaces'],
    license,
    ...repositoryOf(folder),
    type: 'commonjs',
    engines,
    main: './lib/index.js',
    types: './lib/index.d.ts',
    exports: { './package.json': './package.json' },
    publishConfig: { access: 'public' },
  };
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

/** The licenses of the libraries in these folders. They demand to be copied with their code. */
function licensesOf(folders) {
  const texts = [...new Set(folders)].sort().map((folder) => {
    const { name, version, license } = readJson(`${folder}/package.json`);
    const file = fs.readdirSync(join(root, folder)).find((each) => /^licen[cs]e/i.test(each));
    const text = file === undefined ? license : fs.readFileSync(join(root, folder, file), 'utf8');
    return `${name} ${version}\n\n${text}`;
  });
  return texts.join('\n\n');
}

/** The package's README. Its links into the checkout lead to the repository, if that is public. */
function readmeOf(folder) {
  const { repository } = repositoryOf(folder);
  const base = repository?.url.replace(/^git\+/, '').replace(/\.git$/, '');
  const text = fs.readFileSync(join(root, folder, 'README.md'), 'utf8');
  return text.replace(/\[([^\]]*)\]\((?![a-z]+:|#)([^)]*)\)/g, (_, words, path) =>
    base?.startsWith('https:')
      ? `[${words}](${new URL(path, `${base}/blob/main/${folder}/`)})`
      : words,
  );
}

/** Where the sources are, if the checkout comes from a public address. */
function repositoryOf(folder) {
  const { repository } = readJson('package.json');
  const url = repository?.url ?? repository ?? remote();
  if (url === undefined) return {};
  return { repository: { type: 'git', url, directory: folder } };
}

function remote() {
  const { stdout } = spawnSync('git', ['remote', 'get-url', 'origin'], {
    cwd: root,
    encoding: 'utf8',
  });
  return /^(https:|git@|ssh:)/.test(stdout) ? stdout.trim() : undefined;
}

/** Writes one file of declarations per entry point, with only the types that its users can reach. */
async function writeTypes(sources, folder) {
  const resolveId = (name) =>
    name.startsWith('@tuplet/')
      ? fileURLToPath(import.meta.resolve(name)).replace(/\.js$/, '.d.ts')
      : null;
  const bundle = await rollup({
    input: Object.fromEntries(sources.map(([name, source]) => [name, `${source}.d.ts`])),
    external: (name) => !/^([./]|@tuplet\/)/.test(name),
    plugins: [{ name: 'our packages', resolveId }, dts({ respectExternal: true })],
    onwarn: (warning) => {
      if (warning.code !== 'UNUSED_EXTERNAL_IMPORT') throw new Error(warning.message);
    },
  });
  const isOfSdk = (id) =>
    ['client', 'proto'].some((each) => id.startsWith(join(root, each, 'dist')));
  await bundle.write({
    dir: folder,
    entryFileNames: '[name].d.ts',
    chunkFileNames: '[name].d.ts',
    // In several chunks, helper types would be exported, and TypeScript would try to name them (TS2742).
    manualChunks: (id, { getModuleInfo }) =>
      isOfSdk(id) && !getModuleInfo(id).isEntry ? 'shared' : undefined,
  });
  await bundle.close();
  // The plugin drops the `type` of re-exports, so a program could import a class that is missing at run time.
  for (const [name, source] of sources) {
    const values = await import(pathToFileURL(`${source}.js`));
    const mark = (part) => (part.split(' ').at(-1) in values ? part : `type ${part}`);
    const markAll = (list) => list.split(', ').map(mark).join(', ');
    const file = join(folder, `${name}.d.ts`);
    const text = fs.readFileSync(file, 'utf8');
    fs.writeFileSync(file, text.replace(/(?<=^export \{ ).*(?= \})/gm, markAll));
  }
}
