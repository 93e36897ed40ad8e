/** Builds released versions from their commits, and unpacks their saved data folders. */
import { execFileSync, spawnSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { brotliDecompressSync } from 'node:zlib';
import { repositoryRoot } from '../repository.ts';

/** The commit of each version from which this one can upgrade. */
export const releases: Readonly<Record<string, string>> = {
  '0.8.0': '73383f2c0e49e58142990a39b897d23cbed0dd24',
  '0.9.0': 'f16551e7eaf3618bb050b4f8b7aa20bd318058d4',
  '0.10.0': '9871aa479a171e115a5aaa29ea0110b4a4a89c5b',
  '0.11.0': '5bdd3bc56f42adb56a5056687267baad519a9a90',
  '0.12.0': 'd18b1ce08befe98303315f5609fcabd8b7c61c09',
  '0.13.0': 'c3d9567fb3a165a450861370bb8c9d17342878d9',
  '0.14.0': '6b248aab62ba63c4b7d1f8007587c335cb71b716',
  '0.15.0': '8aedc430404cd9b868659afd9e38af9b38d2bc5a',
  '0.16.0': '4be9b314c4343e27eb5a2581bb245dfdc1751c75',
  '0.17.0': '7dcbd38fc5ffc7a335e63d6bf178b14f088cbbe4',
};

/** Has a folder for each version, with `data` and the `contents.txt` that clients see in it. */
export const savedFolder: string = join(repositoryRoot, 'server/test/upgrade/released');

/** Returns a built checkout of a version. The first call builds it in `build/releases`. */
export function buildRelease(version: string): string {
  const commit = releases[version];
  if (commit === undefined)
    throw new Error(`unknown version ${version}: use one of ${Object.keys(releases).join(', ')}`);
  const folder = join(repositoryRoot, 'build/releases', commit);
  if (existsSync(folder)) return folder;
  if (spawnSync('git', ['cat-file', '-e', commit], { cwd: repositoryRoot }).status !== 0)
    throw new Error(
      `this clone lacks commit ${commit} of version ${version}: run \`git fetch --unshallow\``,
    );
  // The folder gets its name last, so that an interrupted build is never used.
  mkdirSync(dirname(folder), { recursive: true });
  const unfinished = mkdtempSync(`${folder}-`);
  try {
    const archive = join(unfinished, 'source.tar');
    run(repositoryRoot, 'git', 'archive', '--output', archive, commit);
    run(unfinished, 'tar', '-xf', archive);
    // Only what the server needs to run. The compiler and the generator's packages are this
    // checkout's, because the folder is inside it.
    const install = 'ci --workspace=server --omit=dev --ignore-scripts --prefer-offline --no-audit';
    run(unfinished, 'npm', ...install.split(' '));
    // Versions up to 0.9.0 have their generated code in git.
    if (!existsSync(join(unfinished, 'proto/src/gen'))) {
      // The generator starts the formatter by its path.
      const formatter = 'node_modules/@biomejs';
      symlinkSync(join(repositoryRoot, formatter), join(unfinished, formatter));
      run(unfinished, 'node', 'proto/tools/generate.mjs');
    }
    run(unfinished, 'npx', 'tsc', '-b', 'server', '--noCheck');
    renameSync(unfinished, folder);
  } finally {
    rmSync(unfinished, { recursive: true, force: true });
  }
  return folder;
}

function run(cwd: string, program: string, ...args: readonly string[]): void {
  execFileSync(program, args, { cwd, encoding: 'utf8' });
}

/** Writes the saved data of a version into a folder. */
export function unpackData(version: string, folder: string): void {
  const data = join(savedFolder, version, 'data');
  for (const path of readdirSync(data, { recursive: true, encoding: 'utf8' })) {
    if (!path.endsWith('.br')) continue;
    const target = join(folder, path.slice(0, -'.br'.length));
    mkdirSync(dirname(target), { recursive: true });
    writeFileSync(target, brotliDecompressSync(readFileSync(join(data, path))));
  }
}

/** What `contentsOf` returned for the saved data of a version, without the `rules` of spaces up to 0.12.0. */
export function savedContents(version: string): string[] {
  return readFileSync(join(savedFolder, version, 'contents.txt'), 'utf8')
    .replaceAll(/ rules: \[.*\],/g, '')
    .trimEnd()
    .split('\n');
}
